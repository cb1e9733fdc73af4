"""Compares the day-ahead market with the whole grid, using none of the factors that regions have disclosed."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import cache, cached_property
from typing import NamedTuple

import numpy as np

from coordinator.commitment.pricing.blocks import TOLERANCE_W
from coordinator.commitment.pricing.certificate import TOLERANCE_PRICE
from coordinator.commitment.pricing.result import Priced
from coordinator.interval.statements.topics import Interval
from coordinator.market.flowgate_program import LOSS_ROW
from coordinator.market.offers import MICRO
from coordinator.market.outages import OutageFactors
from coordinator.market.sites import values_at_sites
from gridaccord.results.checks.verdict import Check
from gridaccord.results.collect import RunRecord
from gridaccord.results.production import RunCase
from topology.arrays import FloatArray
from topology.dc import DcNetwork, PowerTransferFactors
from topology.units import WEIGHT_BITS

_RELATIVE = 1e-6
"""How far a factor may be off."""
_OUTAGE = "/outage/"
_Found = Iterator[tuple[str, str, str] | str]
"""Failures as (region, element, problem), and what could not be checked."""


class _Row(NamedTuple):
    """A limit on `factors @ site_w + fixed_w`."""

    factors: FloatArray
    fixed_w: float
    min_w: int
    max_w: int


class _TrueGrid:
    """The limits of one network. The factors after an outage come from the network without the failing lines."""

    def __init__(self, network: DcNetwork) -> None:
        self._network, self._row = network, cache(self._named)
        self._site = {site: place for place, site in enumerate(network.site_ids)}
        self._line = {line: place for place, line in enumerate(network.branch_ids)}
        self._transfer = PowerTransferFactors(network)

    @cached_property
    def _outages(self) -> OutageFactors:
        return OutageFactors.of(self._network)

    def _named(self, name: str) -> _Row | None:
        """Return the limit that has this name in the coupling, if there is one."""
        network, text = self._network, name.removeprefix("branch/")
        for one in (one for one in network.sums if one.label == name):
            weights = (weight / (1 << WEIGHT_BITS) for weight in one.weights)
            return _Row(*self._sum(dict(zip(one.branches, weights, strict=True))), one.min_w, one.max_w)
        if (at := self._line.get(text)) is not None:
            return _Row(*self._sum({text: 1.0}), network.flow_min_w.item(at), network.flow_max_w.item(at))
        line, _, outage = text.partition(_OUTAGE)
        if network.security is None or (at := self._line.get(line)) is None:
            return None
        rated, ids, named = network.security, network.branch_ids, {*outage.split("+")}
        joint = (one.places(ids, choice) for one in network.joint_outages for choice in range(len(one.choices)))
        for failing in (*np.flatnonzero(rated.can_fail)[:, None], *joint):
            if {part for place in failing for part in ids[place].split("+")} == named:
                after = network.without_branches(failing)
                if np.array_equal(after.components, network.components):
                    limits_w = rated.flow_min_w.item(at), rated.flow_max_w.item(at)
                    return _Row(*_TrueGrid(after)._sum({line: 1.0}), *limits_w)
        return None

    def _sum(self, weight_of: dict[str, float]) -> tuple[FloatArray, float]:
        """Return the factors of all sites on a weighted sum of flows, and what phase shifters add to it."""
        network = self._network
        weights = np.array([weight_of.get(line, 0.0) for line in network.branch_ids])
        factors = self._transfer.solve(np.asarray(network.incidence.T @ (weights * network.susceptance_w_per_rad)))
        fixed_w = factors @ network.shift_injection_w + weights @ network.shift_flow_w
        return values_at_sites(network, factors), float(fixed_w)

    def compare(self, results: Sequence[Priced], number: int, is_whole: bool) -> _Found:
        """Check an interval of regions that share their terms. If these are all regions, the result `is_whole`."""
        network, cleared = self._network, results[0].terms.intervals[number]
        stated, price = results[0].terms.networks[cleared.network], np.zeros(len(self._site))
        for bounds, shadow in [*zip(stated.rows, cleared.row_prices, strict=True)][stated.balances :]:
            if not shadow:
                continue
            if network.feeders and bounds.name.startswith("stated/"):
                yield "day-ahead prices and flows in intervals in which a limit of a feeder has a price"
                return
            if network.resistance is not None and bounds.name.startswith(LOSS_ROW):
                yield "day-ahead prices and flows in intervals with marginal losses; no ledger has the rehearsal"
                return
            if (row := self._row(bounds.name)) is None:
                yield "", bounds.name, "it has a day-ahead price, but is no limit of the grid"
                return
            limit_w, true_w = (bounds.min_w, row.min_w) if shadow > 0 else (bounds.max_w, row.max_w)
            if limit_w != true_w:
                yield "", bounds.name, f"its day-ahead price is for a limit of {limit_w} W, but the grid has {true_w} W"
            price += shadow * row.factors
        given = [(one.book.region, site, own[number]) for one in results for site, own in one.prices]
        if unknown := [(name, site, "the grid has no such site") for name, site, _ in given if site not in self._site]:
            yield from unknown
            return
        # The factors of regions have other reference buses, which adds one constant in each AC component.
        rest, energy = np.full(len(price), np.nan), np.zeros(network.bus_count)
        rest[[self._site[site] for _, site, _ in given]] = [own for *_, own in given]
        rest = (rest - price)[: network.bus_count]
        for component in np.unique(network.components[~np.isnan(rest)]):
            energy[network.components == component] = np.nanmedian(rest[network.components == component])
        price += values_at_sites(network, energy)
        allowed = TOLERANCE_PRICE + _RELATIVE * sum(map(abs, cleared.row_prices))
        for region, site, own in given:
            if not abs(own - (true := price.item(self._site[site]))) <= allowed:
                yield region, site, f"its day-ahead price is {own / MICRO:.6f}, but the grid gives {true / MICRO:.6f}"
        if is_whole:
            yield from self._flows(results, number, price, 2 * allowed)
        else:
            yield "the flows of day-ahead positions in intervals that not all regions have planned together"

    def _flows(self, results: Sequence[Priced], number: int, price: FloatArray, allowed_price: float) -> _Found:
        network, terms, site_w = self._network, results[0].terms, np.zeros(len(price))
        cleared, row_w = terms.intervals[number], terms.total(number).row_w
        stated = terms.networks[cleared.network]
        for position in (position for one in results for position in one.positions):
            site_w[self._site[position.site]] += position.power_w[number]
        allowed_w = TOLERANCE_W * len(results) + _RELATIVE * np.abs(site_w).sum()
        link_w = {link.name: power_w for link, power_w in zip(stated.links, cleared.link_w, strict=True)}
        for at, name in enumerate(network.link_ids):
            ends, power_w = [network.link_from[at], network.link_to[at]], link_w.get(name, 0)
            low_w, high_w, gain = network.link_min_w[at], network.link_max_w[at], price[ends[1]] - price[ends[0]]
            least_w, most_w = high_w if gain > allowed_price else low_w, low_w if gain < -allowed_price else high_w
            if not least_w - allowed_w <= power_w <= most_w + allowed_w:
                yield "", f"link {name}", f"its position of {power_w} W does not fit its limits and the prices"
            np.add.at(site_w, ends, [-power_w, power_w])
        if network.resistance is not None or max(map(abs, row_w[: stated.balances])) > TOLERANCE_W * len(results):
            yield "the flows of day-ahead positions in intervals with losses or with a missed balance"
            return
        count = network.bus_count
        bus_w = site_w[:count] + network.conversions.matrix(count) @ site_w[count:]
        if (missing_w := np.abs(np.bincount(network.components, bus_w)).max()) > 2 * allowed_w:
            yield "", "balance", f"the positions miss it by {missing_w:.0f} W"
        for bounds, flow_w in [*zip(stated.rows, row_w, strict=True)][stated.balances :]:
            if row := self._row(bounds.name):
                true_w = row.factors @ site_w + row.fixed_w
                if not abs(true_w - flow_w) <= allowed_w * (1 + 2 * np.abs(row.factors).max()):
                    yield "", bounds.name, f"the positions load it with {true_w:.0f} W, not with {flow_w} W"
        across_rad = np.asarray(network.incidence @ self._transfer.angles_rad(bus_w), dtype=np.float64)
        line_w: FloatArray = across_rad * network.susceptance_w_per_rad + network.shift_flow_w
        is_over = (np.maximum(line_w - network.flow_max_w, network.flow_min_w - line_w) > 4 * allowed_w).any()
        if is_over or (network.security is not None and self._outages.overloaded(line_w, 4 * allowed_w)[0].size):
            yield "whether day-ahead positions had to overload a line; the market knows only the rehearsed limits"


class GridChecks:
    """Adds the comparison with the grid to a check. `gaps` counts the intervals that it leaves open, by reason.

    Only a run's case says which grid was expected a day ahead. Without it, a result may fit any grid of the ledgers.
    """

    def __init__(self, record: RunRecord, case: RunCase, check: Check, gaps: Counter[str]) -> None:
        self._record, self._check, self._gaps = record, check, gaps
        self._case, self._genesis = case, _TrueGrid(record.study.grid.network)
        self._ended = {one.interval.start_s: one for one in record.hub.ended}

    def run(self, start_s: int, results: Sequence[Priced]) -> None:
        """Check the day of regions that share their terms. These must have passed their certificate."""
        record, terms = self._record, results[0].terms
        may_differ = self._case.is_lost or record.folder.changes or record.hub.has_outages
        for number in range(len(terms.intervals)):
            interval = Interval(start_s + number * terms.duration_s, terms.duration_s)
            for grid in self._grids(interval.start_s):
                found = [*grid.compare(results, number, len(results) == len(record.regions))]
                if not (failures := [one for one in found if not isinstance(one, str)]):
                    break
            if failures and may_differ and not self._case.has_forecast:
                self._gaps["day-ahead results that fit none of the ledgers' grids, and may have expected another"] += 1
                continue
            self._gaps.update(one for one in found if isinstance(one, str))
            self._check.checked += not failures
            for failure in failures:
                self._check.add_condition(False, interval, *failure)

    def _grids(self, start_s: int) -> Iterator[_TrueGrid]:
        """Yield the grids with which an interval may have been planned."""
        varied = self._case.forecast_network(start_s)
        yield self._genesis if varied is None else _TrueGrid(varied)
        if not self._case.has_forecast and (ended := self._ended.get(start_s)):
            for grid in (self._record.study.grid, self._record.at(ended).study.grid):
                network = grid.network.without_branches(grid.branches_of(ended.ties_out))
                works = ~grid.interconnection.links_named(ended.ties_out)
                yield _TrueGrid(
                    replace(network, link_min_w=network.link_min_w * works, link_max_w=network.link_max_w * works)
                )
