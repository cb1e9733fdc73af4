"""Fills the tables of `gridaccord.figures` from the outcomes of the loop, and adds up their figures in chunks."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from copy import copy
from dataclasses import replace
from operator import attrgetter
from typing import NamedTuple

import numpy as np

from actors.fleet.roles import Identity, Role
from coordinator.market.offers import MICRO
from coordinator.market.sites import electric_shares, values_at_sites
from gridaccord.figures.definitions import all_figures, congestion_rent
from gridaccord.figures.tables import Resources, Tables, link_shadow_prices, summed_by_group
from gridaccord.figures.totals import joined_totals, totals_of
from gridaccord.scenario.cases import MarketInterval
from gridaccord.simulation.clearing import Dispatch
from gridaccord.simulation.outcome import ClearedOutcome
from gridaccord.simulation.setting import Setting
from gridaccord.simulation.transfers import Transfers
from topology.arrays import FloatArray
from topology.dc import DcNetwork
from topology.series import SECONDS_PER_HOUR
from topology.units import W_PER_MW

_MOST_WAITING = 96
_MOST_WAITING_CELLS = 20_000
"""So many intervals, or resources times intervals, are summed together. One by one, they would slow a small study."""


class _Waiting(NamedTuple):
    outcome: ClearedOutcome
    timed: MarketInterval
    missing_mwh: Mapping[str, float]


class Tally:
    """The figures of the intervals that were added. Unless it `keeps_intervals`, only their totals take memory.

    The value that stores have gained counts in the last interval. `stored_values` has it by the store's name.
    """

    def __init__(self, setting: Setting, *, keeps_intervals: bool = False) -> None:
        market = setting.market
        self._setting = setting
        self._keeps_intervals = keeps_intervals
        region_names = [market.region_of_site[site] for site in setting.tables.sites]
        self.resources = Resources(setting.identities, region_names, list(market.regions))
        self._transfers = Transfers(setting, self.resources)
        kinds = list(zip(region_names, map(_kind_in_mix, setting.identities), strict=True))
        self.mix_columns = {pair: column for column, pair in enumerate(sorted(set(kinds)))}
        self._mix_column_of = np.array([self.mix_columns[pair] for pair in kinds], np.int64)
        self._most_waiting = min(_MOST_WAITING, _MOST_WAITING_CELLS // max(1, len(kinds)))
        self._waiting: list[_Waiting] = []
        """The latest intervals, which are not summed yet. They have the same network."""
        self._totals: list[dict[str, float]] = []
        self._kept: list[tuple[dict[str, FloatArray], FloatArray]] = []
        self._for_loop_flows = np.zeros(len(self.resources.regions))

    def __deepcopy__(self, memo: object) -> Tally:
        """Return a copy that shares all entries, because they never change."""
        twin = copy(self)
        vars(twin).update({name: list(vars(self)[name]) for name in ("_waiting", "_totals", "_kept")})
        return twin

    def add(self, outcome: ClearedOutcome, timed: MarketInterval, missing_mwh: Mapping[str, float]) -> None:
        is_full = len(self._waiting) >= self._most_waiting
        if self._waiting and (is_full or outcome.cleared.network is not self._waiting[0].outcome.cleared.network):
            tables = self._tables(self._waiting)
            self._totals.append(totals_of(all_figures(tables)))
            if self._keeps_intervals:
                self._kept.append(self._by_interval(tables))
                self._for_loop_flows = self._all_for_loop_flows()
            self._waiting = []
        self._waiting.append(_Waiting(outcome, timed, missing_mwh))

    def totals(self, stored_values: Mapping[str, float]) -> dict[str, float]:
        """Return the total of each figure."""
        return joined_totals([*self._totals, totals_of(all_figures(self._last_tables(stored_values)))])

    def by_interval(self, stored_values: Mapping[str, float]) -> tuple[dict[str, FloatArray], FloatArray]:
        """Return the values of each figure, and the injection of electricity in MW for each of `mix_columns`."""
        assert self._keeps_intervals, "the caller has asked for a tally that keeps intervals"
        chunks, mixes_mw = zip(*self._kept, self._by_interval(self._last_tables(stored_values)), strict=True)
        return {name: np.concatenate([chunk[name] for chunk in chunks]) for name in chunks[0]}, np.vstack(mixes_mw)

    def loop_flow_payments(self) -> dict[str, float]:
        """Return the part of each region's `congestion_rent` that is its compensation for loop flows."""
        assert self._keeps_intervals, "the caller has asked for a tally that keeps intervals"
        return dict(zip(self.resources.regions, self._all_for_loop_flows().tolist(), strict=True))

    def _all_for_loop_flows(self) -> FloatArray:
        outcomes = [waiting.outcome for waiting in self._waiting]
        hours = np.array([[waiting.timed.hours] for waiting in self._waiting])
        return self._for_loop_flows + self._transfers.for_loop_flows(outcomes, hours)

    def _by_interval(self, tables: Tables) -> tuple[dict[str, FloatArray], FloatArray]:
        electric_mw = tables.power_mw * tables.electric_share
        return all_figures(tables), summed_by_group(electric_mw, self._mix_column_of, len(self.mix_columns))

    def _last_tables(self, stored_values: Mapping[str, float]) -> Tables:
        names = self._setting.tables.names
        if not self._waiting:
            return Tables(self.resources, 0.0, np.zeros((1, 1)), np.zeros((1, len(names))))
        gained = np.zeros((len(self._waiting), len(names)))
        gained[-1] = [stored_values.get(name, 0.0) for name in names]
        return replace(self._tables(self._waiting), stored_value=gained)

    def rents(self, outcome: ClearedOutcome, timed: MarketInterval) -> dict[str, float]:
        """Return the `congestion_rent` of each region in one interval, before any uplift that its operator pays."""
        tables = self._tables([_Waiting(outcome, timed, {})])
        rents = congestion_rent(tables) + tables.by_region(tables.side_payment) - outcome.pooled_uplift
        return dict(zip(self.resources.regions, rents[0].tolist(), strict=True))

    def _tables(self, intervals: Sequence[_Waiting]) -> Tables:
        setting = self._setting
        outcomes = [waiting.outcome for waiting in intervals]
        dispatches = [outcome.cleared for outcome in outcomes]
        network = dispatches[0].solved_network

        def stack(attribute: str) -> FloatArray:
            return np.array([*map(attrgetter(attribute), outcomes)], np.float64)

        hours = np.array([[waiting.timed.hours] for waiting in intervals])
        discount_factor = np.array([[waiting.timed.discount_factor] for waiting in intervals])
        energy_hours = hours / discount_factor
        lmp = stack("lmp")
        optional = self._of_stores(intervals, stack("spilled_mwh"), energy_hours) if setting.is_store.any() else {}
        if setting.scenario.commitment or outcomes[0].sold:
            optional |= {"switching_cost": stack("switching_cost"), "side_payment": stack("side_payment")}
        if network.resistance is not None:
            optional["line_loss_mw"] = np.array([*map(_loss_mw, dispatches)])
        if network.resistance is not None or setting.market.case.grid.stated_losses:
            optional["loss_refund"] = stack("loss_refund")
        if outcomes[0].zonal:
            at_prices = stack("price_paid") * stack("redispatch_mw") * hours
            optional["redispatch_payment"] = stack("extra_payment") + at_prices
        optional["transfers"] = self._transfers.of_one_stage(dispatches, stack, hours)
        if "side_payment" in optional or "loss_refund" in optional:
            for row, outcome in enumerate(outcomes):
                optional["transfers"][row] += outcome.pooled + outcome.pooled_uplift
        if sold := [(outcome.cleared, outcome.sold) for outcome in outcomes if outcome.sold]:
            optional["transfers"] += np.array([self._transfers.for_positions(*stages) for stages in sold]) * hours
        return Tables(
            self.resources,
            setting.market.parameters.rules.value_of_lost_load_micro_per_mwh / MICRO,
            energy_hours,
            stack("power_mw"),
            discount_factor=discount_factor,
            lmp=values_at_sites(network, lmp)[:, network.real_site[setting.site]],
            electric_share=np.array([*electric_shares(network).values()])[setting.site],
            wanted_mw=stack("honest.fixed_w") / -W_PER_MW,
            shed_mw=stack("shed_w") / W_PER_MW,
            curtailed_mw=stack("curtailed_w") / W_PER_MW,
            redispatch_mw=stack("redispatch_mw"),
            cost=stack("cost"),
            value=stack("value"),
            forgone_value=stack("forgone_value"),
            payment=stack("payment"),
            extra_payment=stack("extra_payment"),
            co2_t=stack("co2_t"),
            highest_shadow_price=np.maximum(
                [[max((limit.shadow_price_per_mwh for limit in one.limits), default=0.0)] for one in dispatches],
                shadow_prices_of_links(network, stack("cleared.link_w"), lmp).max(axis=1, initial=0, keepdims=True),
            ),
            overload_mw=np.array([[sum(limit.overload_w for limit in one.limits)] for one in dispatches]) / W_PER_MW,
            **optional,
        )

    def _of_stores(
        self, intervals: Sequence[_Waiting], spilled_mwh: FloatArray, hours: FloatArray
    ) -> dict[str, FloatArray]:
        """Return the energy that stores spilled and lacked, in the hours that each interval stands for."""
        setting = self._setting
        stores = [site.store.name for site in setting.market.parameters.stores]
        repetitions = hours * SECONDS_PER_HOUR / [[waiting.timed.duration_s] for waiting in intervals]
        spilled, missing = np.zeros((2, len(hours), len(setting.resources)))
        spilled[:, setting.is_store] = spilled_mwh
        missing[:, setting.is_store] = [[one.missing_mwh.get(name, 0.0) for name in stores] for one in intervals]
        return {"spilled_mwh": spilled * repetitions, "missing_mwh": missing * repetitions}


def shadow_prices_of_links(network: DcNetwork, link_w: FloatArray, lmp: FloatArray) -> FloatArray:
    """Return the shadow price of each real link of a network, in one interval or several."""
    difference = lmp[..., network.link_to] - lmp[..., network.link_from]
    prices = link_shadow_prices(link_w, (network.link_min_w, network.link_max_w), difference)
    return prices[..., : network.real_link_count]


def _loss_mw(cleared: Dispatch) -> list[float]:
    """Return the losses of each region. With a single entry, all regions have none."""
    return [int(losses.loss_w.sum()) / W_PER_MW for losses in cleared.regional_losses] or [0.0]


def _kind_in_mix(identity: Identity) -> str:
    if identity.role is Role.LOAD:
        return "load"
    return identity.kind or ("converter" if identity.role.is_converter else "unit")
