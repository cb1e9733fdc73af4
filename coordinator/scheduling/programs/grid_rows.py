"""The limits of the grid in the periods of a look-ahead. A limit gets a row only after a solution has exceeded it.

Rows are on the injections at buses, by power transfer distribution factors (PTDF). The kinds of limits are those of
the market, so they include outages, losses and voltages.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import NamedTuple

import numpy as np
import scipy.sparse as sp

from coordinator.market.clearing import first_limits
from coordinator.market.direct.program import limits_w
from coordinator.market.limits import Limits, Operation
from coordinator.market.losses import Losses
from coordinator.market.offers import MarketRules
from coordinator.market.outages import public_name
from coordinator.market.sites import site_entries
from coordinator.market.voltages import Voltages
from coordinator.scheduling.programs.loss_passes import LossPasses
from gridaccord_base.grouping import grouped
from topology.arrays import BoolArray, FloatArray, IntArray
from topology.dc import DcNetwork

_OVERLOAD_W = 0.01
_LINES_AT_ONCE = 50
_SCREENED_PERIODS = 8
"""From this many periods on, one power flow for all periods of a network saves time."""


class Rows(NamedTuple):
    """The constraints `low_w <= factors @ injection <= high_w` in a period. Rows for losses subtract these.

    Limits have their `places` among the rows of their `kind`, or else among the lines.
    """

    period: int
    factors: FloatArray
    low_w: FloatArray
    high_w: FloatArray
    are_losses: bool = False
    names: Sequence[str] = ()
    kind: type[Limits] | None = None
    places: Sequence[int] = ()


class NetworkModel:
    """The factors of a network, which its periods share. `feeds` turns the power of sites and links into injections."""

    def __init__(self, network: DcNetwork, rules: MarketRules, *, finds_losses: bool) -> None:
        self.network = network
        self._finds_losses = finds_losses
        self._transfer = network.transfer
        self._factors_of: dict[int, FloatArray] = {}
        self.searches = [limits.search(network, rules) for limits in self.first_kinds()]
        self.balances = np.asarray(np.unique(network.components)[:, None] == network.components, dtype=np.float64)
        sites = len(network.site_ids)
        links = sites + np.arange(len(network.link_ids))
        bus, site, ratio = site_entries(network, np.arange(sites))
        places = np.concatenate([bus, network.link_to, network.link_from]), np.concatenate([site, links, links])
        values = np.append(ratio, np.repeat([1.0, -1.0], len(links)))
        self.feeds = sp.csc_matrix((values, places), (network.bus_count, sites + len(links)))
        self.idle_flow_w = self.flow_w(np.zeros(network.bus_count))

    def first_kinds(self) -> list[Limits]:
        return [kind for kind in first_limits(self.network) if self._finds_losses or not isinstance(kind, Losses)]

    def flow_w(self, injection_w: FloatArray) -> FloatArray:
        return self.network.flow_w(self._transfer.angles_rad(injection_w))

    def rows_of_lines(self, period: int, lines: IntArray) -> Rows:
        bounds_w = (limits_w(bound_w[lines]) for bound_w in (self.network.flow_min_w, self.network.flow_max_w))
        low_w, high_w = (bound_w - self.idle_flow_w[lines] for bound_w in bounds_w)
        names = [public_name(self.network, None, line) for line in lines.tolist()]
        return Rows(period, self._factors(lines), low_w, high_w, names=names, places=lines.tolist())

    def rows_of_kind(self, period: int, limits: Limits, first: int = 0) -> Rows:
        # Losses and feeders have few rows, for which a sparse matrix would cost more than it saves.
        matrix_of = limits.dense_matrix if limits.withdrawal or limits.follows_dispatch else limits.matrix
        weights = matrix_of(self.network.branch_count)[first:]
        lines = np.unique(weights.nonzero()[1]).astype(np.int64)
        idle_w = weights @ self.idle_flow_w
        low_w, high_w = (limits_w(bound_w[first:]) - idle_w for bound_w in limits.bounds_w(self.network))
        factors = np.asarray(weights[:, lines] @ self._factors(lines))
        places = range(first, len(limits))
        names = [public_name(self.network, limits, row) for row in places]
        return Rows(period, factors, low_w, high_w, limits.withdrawal is not None, names, type(limits), places)

    def _factors(self, lines: IntArray) -> FloatArray:
        if unknown := [line for line in lines.tolist() if line not in self._factors_of]:
            self._factors_of.update(zip(unknown, self._transfer.rows(np.array(unknown)), strict=True))
        return np.array([self._factors_of[line] for line in lines.tolist()]).reshape(-1, self.network.bus_count)


class GridRows:
    """The rows that the solutions of some periods have needed so far. A line needs one beyond `overload_w`.

    Without `finds_losses`, the program has rows of its own for any losses.
    """

    def __init__(
        self,
        networks: Sequence[DcNetwork],
        rules: MarketRules,
        overload_w: float = _OVERLOAD_W,
        *,
        finds_losses: bool = True,
    ) -> None:
        self._overload_w = overload_w
        distinct = {id(network): network for network in networks}
        model_of = {key: NetworkModel(network, rules, finds_losses=finds_losses) for key, network in distinct.items()}
        self.models = [model_of[id(network)] for network in networks]
        self._periods_of = grouped((model, period) for period, model in enumerate(self.models))
        self.kinds = [model.first_kinds() for model in self.models]
        self.passes = LossPasses(networks, rules) if finds_losses and networks[0].resistance is not None else None
        """Newton's method for the losses, if the grid has any."""
        self._has_row = [np.zeros(network.branch_count, dtype=np.bool_) for network in networks]
        self._safe_w = np.full((len(networks), networks[0].bus_count), np.nan)
        self._final: dict[tuple[int, int], tuple[Limits, Operation]] = {}
        """By period and kind: rows that follow the dispatch, and the last dispatch for which they were final."""
        self._of_feeders: dict[int, tuple[Limits, Rows]] = {}
        """By period: the last rows that follow the dispatch, and the same rows on the injections."""

    def balances(self) -> list[Rows]:
        zeros = (np.zeros(len(model.balances)) for model in self.models)
        return [Rows(period, self.models[period].balances, zero, zero) for period, zero in enumerate(zeros)]

    def limits_in(self, period: int) -> list[Rows]:
        model = self.models[period]
        lines = np.flatnonzero(self._has_row[period])
        of_kinds = [self._rows_of(period, limits) for limits in self.kinds[period] if len(limits)]
        return [model.rows_of_lines(period, lines), *of_kinds] if lines.size else of_kinds

    def _rows_of(self, period: int, limits: Limits) -> Rows:
        if not limits.follows_dispatch:
            return self.models[period].rows_of_kind(period, limits)
        # A pass changes the rows of only a few periods.
        if period not in self._of_feeders or self._of_feeders[period][0] is not limits:
            self._of_feeders[period] = limits, self.models[period].rows_of_kind(period, limits)
        return self._of_feeders[period][1]

    def renew_feeders(self) -> None:
        """Let feeders choose their set points and find their losses anew, as for another dispatch. Their rows stay."""
        if self.passes:
            self.passes.count_anew()
        for kinds in self.kinds:
            for place, kind in enumerate(kinds):
                if isinstance(kind, Voltages) and any(feeder.passes for feeder in kind.feeders):
                    feeders = tuple(feeder._replace(passes=0, trend=None) for feeder in kind.feeders)
                    kinds[place] = replace(kind, feeders=feeders, is_restarted=True)

    def extend(self, injection_w: FloatArray, operations: Mapping[int, Operation]) -> tuple[list[Rows], list[int]]:
        """Return the rows that a solution shows to be missing, and the periods whose earlier rows it has changed.

        `injection_w` is what is left after the losses in each period. Feeders need the `operations` of their periods.
        """
        added = []
        changed = []
        # Most periods keep their flows from one solution to the next.
        is_checked = (np.abs(injection_w - self._safe_w) < _OVERLOAD_W / injection_w.shape[1]).all(axis=1)
        is_checked |= self._lacks_no_line(injection_w, ~is_checked)
        for period, model in enumerate(self.models):
            operation = operations.get(period)
            if is_checked[period] and all(self._is_final(period, at, operation) for at in range(len(model.searches))):
                continue
            flow_w = model.flow_w(injection_w[period])
            if (lines := self._overloaded_lines(period, flow_w)).size:
                added.append(model.rows_of_lines(period, lines))
                continue
            self._safe_w[period] = injection_w[period]
            kinds = self.kinds[period]
            for kind, search in enumerate(model.searches):
                known = kinds[kind]
                if known.withdrawal is not None:
                    continue  # The passes find the losses.
                if known.follows_dispatch:
                    if operation is None or self._is_final(period, kind, operation):
                        continue
                    known = known.at(operation)
                if (better := search(known, flow_w)) is not None:
                    kinds[kind] = better
                    if known.follows_dispatch:
                        changed.append(period)
                    else:
                        added.append(model.rows_of_kind(period, better, len(known)))
                    break
                if known.follows_dispatch and operation is not None:
                    self._final[period, kind] = kinds[kind], operation
        return added, changed

    def _lacks_no_line(self, injection_w: FloatArray, is_asked: BoolArray) -> BoolArray:
        """Mark periods that have only the limits of lines, and clearly keep all those without a row."""
        is_clear = np.zeros(len(self.models), np.bool_)
        for model, own in self._periods_of.items():
            periods = [period for period in own if is_asked[period]]
            if model.searches or len(periods) < _SCREENED_PERIODS:
                continue
            network = model.network
            flow_w = network.transfer.flows(injection_w[periods].T).T + model.idle_flow_w
            # This flow can differ from a period's own by rounding.
            is_over = np.maximum(flow_w - network.flow_max_w, network.flow_min_w - flow_w) > self._overload_w / 2
            is_clear[periods] = ~(is_over & ~np.array([self._has_row[period] for period in periods])).any(axis=1)
        return is_clear

    def _is_final(self, period: int, kind: int, operation: Operation | None) -> bool:
        """Return whether rows were final for the same dispatch before. A feeder then skips its AC power flow."""
        if operation is None or (known := self._final.get((period, kind))) is None:
            return False
        rows, last = known
        if rows is not self.kinds[period][kind] or last.steps is not operation.steps:
            return False
        return all(map(np.array_equal, last[1:], operation[1:]))

    def flows_w(self, injection_w: FloatArray) -> list[FloatArray]:
        """Return the flows of each period."""
        return [model.flow_w(bus_w) for model, bus_w in zip(self.models, injection_w, strict=True)]

    def refine_losses(self, injection_w: FloatArray, loss_w: FloatArray, lmp: FloatArray) -> bool:
        """Make a pass of Newton's method. Return False if the solution is final."""
        if self.passes is None or not self.passes.refine(self.flows_w(injection_w), loss_w, lmp):
            return False
        for kinds, losses in zip(self.kinds, self.passes.losses, strict=True):
            kinds[:] = [losses if isinstance(kind, Losses) else kind for kind in kinds]
        return True

    def _overloaded_lines(self, period: int, flow_w: FloatArray) -> IntArray:
        network = self.models[period].network
        excess_w = np.maximum(flow_w - network.flow_max_w, network.flow_min_w - flow_w)
        lines = np.flatnonzero((excess_w > self._overload_w) & ~self._has_row[period])
        worst = lines[np.argsort(-excess_w[lines], kind="stable")[:_LINES_AT_ONCE]]
        self._has_row[period][worst] = True
        return worst
