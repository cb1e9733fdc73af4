"""Checks each cleared interval for incidents. Causes are sought only in the few intervals that have one."""

from __future__ import annotations

from collections.abc import Iterable

import numpy as np

from actors.fleet.roles import Role
from coordinator.market.limits import LimitResult
from coordinator.market.offers import MICRO
from coordinator.market.voltages import WITH_RESERVE
from coordinator.scheduling.model import Assets
from gridaccord.planning.market import ScenarioMarket
from gridaccord.planning.market_stages import outages_before
from gridaccord.planning.schedules.outages import is_closed_switch
from gridaccord.scenario.cases import SECONDS_PER_HOUR, MarketInterval
from gridaccord.simulation.incidents.causes import ALONE, SAME_PER_MWH, SCARCITY, SURPLUS, Diagnosis
from gridaccord.simulation.incidents.facts import ROUNDING_W, ClearedInterval, Roster
from gridaccord.simulation.incidents.log import Causes, IncidentLog, Kind
from gridaccord.simulation.incidents.shortfall import Shortfall
from gridaccord.simulation.incidents.units import WatchedUnit
from gridaccord_base.diagnostics import Diagnostic
from topology.arrays import BoolArray, FloatArray
from topology.grid import INSIDE, real_bus
from topology.units import W_PER_MW

DAY_AHEAD_MARKET = "the day-ahead market had no other offer left for energy or reserve"
ZONAL_MARKET = "the zonal market had no other offer left within its limits of trade"
_UNSETTLED = "the voltage passes did not settle, as when a tap changer is about to step or a Q(U) curve is steep"
_BLIND_BID_FROM_PER_MWH = 1_000
"""A vehicle that ignores prices bids 5,000 per MWh, and less only for energy that it would get later anyway."""


class Monitor:
    """The incidents of one market. `lacking_mwh` has what the owner of each store lacked in the last interval."""

    def __init__(self, roster: Roster) -> None:
        self.roster = roster
        self._cap = roster.rules.price_cap_micro_per_mwh / MICRO - SAME_PER_MWH
        self._floor = roster.rules.price_floor_micro_per_mwh / MICRO + SAME_PER_MWH
        self._has_converters = any(role.is_converter for role in roster.roles)
        self._price_blind = np.array(
            [place for place, store in roster.stores.items() if store.expected_micro_per_mwh and store.direction < 0],
            dtype=np.int64,
        )
        """The stores that charge as soon as they can, because they expect a very high price."""
        self._planned: dict[int, WatchedUnit] = {}
        self._days_s: set[int] = set()
        self._previous: MarketInterval | None = None
        self._shortfalls = {place: Shortfall() for place in roster.stores}
        self._hindered: dict[int, Causes] = {}
        """Why the market last curtailed a unit, or kept a store from charging. The harm may show only later."""
        self.log = IncidentLog()
        self.lacking_mwh: dict[str, float] = {}

    @property
    def warnings(self) -> tuple[Diagnostic, ...]:
        return tuple(notice.text for notice in self.log.notices())

    @property
    def units(self) -> list[WatchedUnit]:
        """The planned units, as the last interval has left them."""
        return list(self._planned.values())

    def shown(self, resource: str) -> str:
        """Return the name by which the user knows a resource."""
        roster = self.roster
        return roster.shown[roster.place[resource]] if resource in roster.place else resource

    def is_store(self, resource: str) -> bool:
        return self.roster.place.get(resource) in self.roster.stores

    def follow_plan(self, day_s: int, regions: Iterable[Assets]) -> None:
        """Watch the units of the plans that begin at `day_s`, until these end. A repeated call does nothing."""
        if day_s in self._days_s:
            return
        self._days_s.add(day_s)
        roster = self.roster
        rules_of = {rules.id: rules for rules in roster.case.commitment.units} if roster.case else {}
        for assets in regions:
            end_s = day_s + assets.count * assets.duration_s
            for model in assets.units:
                place = roster.place[model.name]
                unit = WatchedUnit(
                    roster, place, model, rules_of.get(roster.shown[place]), day_s, end_s, assets.duration_s
                )
                if earlier := self._planned.get(place):
                    unit.last_w = earlier.last_w
                    unit.is_on = earlier.is_on
                    unit.switched_s = earlier.switched_s
                self._planned[place] = unit

    def check(self, cleared: ClearedInterval, *, has_shed: bool) -> None:
        """Note the incidents of the next interval."""
        diagnosis = None
        if self._previous and self._previous.end_s != cleared.interval.start_s:
            # After a gap, units and stores begin anew.
            self._previous = None
            self._hindered = {}
            self._shortfalls = {place: Shortfall() for place in self._shortfalls}
        if self._planned:
            start_s = cleared.interval.start_s
            self._planned = {place: unit for place, unit in self._planned.items() if unit.day_s <= start_s < unit.end_s}
        # At a bus, curtailment shows in the price.
        is_curtailed = self._has_converters and np.count_nonzero(cleared.power_w < cleared.offers.fixed_w)
        if has_shed or is_curtailed or self._is_extreme(cleared.lmp):
            diagnosis = Diagnosis(self.roster, self._planned, cleared)
            self._check_balance(cleared, diagnosis)
        for limit in cleared.limits:
            if limit.overload_w:
                self._note_overload(cleared, limit)
            elif limit.name.endswith(WITH_RESERVE):
                sizes = {limit.name.removesuffix(WITH_RESERVE): abs(limit.shadow_price_per_mwh)}
                self.log.add(Kind.FEEDER_RESERVE, cleared.interval, sizes, {_UNSETTLED: []})
        if self._price_blind.size:
            self._check_blind_bids(cleared)
        if self._shortfalls:
            self._check_stores(cleared, diagnosis)
        if self._planned:
            self._check_units(cleared, diagnosis)
        self._previous = cleared.interval

    def check_earlier_prices(self, cleared: ClearedInterval, prices: FloatArray, cause: str) -> None:
        """Note the extreme prices by bus of a market before the dispatch, where the LMPs do not show them too."""
        if self._is_extreme(np.nan_to_num(prices)):
            is_shown = self._is_beyond(SCARCITY, np.minimum(prices, cleared.lmp))
            is_shown |= self._is_beyond(SURPLUS, np.maximum(prices, cleared.lmp))
            self._note_prices(cleared, np.where(is_shown, np.nan, prices), {cause: []})

    def check_day_ahead_prices(
        self, cleared: ClearedInterval, prices: FloatArray, market: ScenarioMarket | None
    ) -> None:
        """Note the extreme day-ahead prices by bus, with the forced outages that the plan assumed to last."""
        if not self._is_extreme(np.nan_to_num(prices)):
            return
        causes: dict[str, list[str]] = {DAY_AHEAD_MARKET: []}
        if market and (ahead := market.ahead):
            begun = (day.start for day in ahead.days if ahead.intervals[day.start].start_s <= cleared.interval.start_s)
            outages = outages_before(market, max(begun, default=0))
            for series, name in (key for key, value in outages.items() if not is_closed_switch(key, value)):
                shown = f"line {name}" if series in ("branch_in_service", "link_in_service") else name
                causes.setdefault("its plan assumed that the outage of {} lasts all day", []).append(shown)
        self._note_prices(cleared, prices, causes)

    def _note_prices(self, cleared: ClearedInterval, prices: FloatArray, causes: Causes) -> None:
        for kind, sign in ((Kind.PRICE_CAP, SCARCITY), (Kind.PRICE_FLOOR, SURPLUS)):
            buses = _traded(cleared, self._is_beyond(sign, prices))
            sizes = {real_bus(cleared.network.bus_ids[bus]): abs(prices[bus]) for bus in buses}
            self.log.add(kind, cleared.interval, sizes, causes)

    def _is_extreme(self, prices: FloatArray) -> bool:
        # On short arrays, `argmax` takes a fraction of the time of `max`.
        return bool(prices[prices.argmax()] >= self._cap or prices[prices.argmin()] <= self._floor)

    def _is_beyond(self, sign: int, prices: FloatArray) -> BoolArray:
        return prices >= self._cap if sign == SCARCITY else prices <= self._floor

    def _note_overload(self, cleared: ClearedInterval, limit: LimitResult) -> None:
        """A market that has seen an overload has priced it with the penalty."""
        alone = sorted({barrier.name for barrier in cleared.barriers if barrier.phrase == ALONE})
        penalty = self.roster.rules.line_violation_micro_per_mwh / MICRO
        causes = {"no offer could relieve {} for less than the penalty, `violation_price`": [limit.name]}
        if alone and limit.shadow_price_per_mwh < penalty - SAME_PER_MWH:
            causes = {f"{ALONE}, so no market saw the whole flow": alone}
        self.log.add(Kind.OVERLOAD, cleared.interval, {limit.name: limit.overload_w / W_PER_MW}, causes)

    def _check_balance(self, cleared: ClearedInterval, diagnosis: Diagnosis) -> None:
        """Note shed demand, extreme prices, and the curtailed units that have no plan."""
        roster = self.roster

        def note(kind: Kind, sign: int, rows: Iterable[tuple[int, str, float]]) -> None:
            by_system: dict[int, tuple[int, dict[str, float]]] = {}
            for site, name, size in rows:
                by_system.setdefault(diagnosis.system[site], (site, {}))[1][name] = float(size)
            for site, sizes in by_system.values():
                self.log.add(kind, cleared.interval, sizes, diagnosis.causes(sign, site))

        shed = [place for place in np.flatnonzero(diagnosis.shed_w).tolist() if roster.roles[place] is not Role.STORE]
        if diagnosis.shed_w[shed].sum() > ROUNDING_W:
            shed_mwh = diagnosis.shed_w * cleared.interval.energy_hours / W_PER_MW
            note(Kind.SHED, SCARCITY, ((cleared.site[place], roster.shown[place], shed_mwh[place]) for place in shed))
            guessed = {link: 1.0 for place in shed for link in diagnosis.guessed_links(cleared.site[place])}
            self.log.add(Kind.GUESSED_LINK, cleared.interval, guessed, {"the file has a set point, but no rating": []})
        below_w = cleared.offers.fixed_w - cleared.power_w
        curtailed = (
            (cleared.site[place], roster.shown[place], below_w[place] / W_PER_MW)
            for place in np.flatnonzero(below_w > ROUNDING_W).tolist()
            if roster.is_unit(place) and place not in self._planned
        )
        note(Kind.MINIMUM, SURPLUS, curtailed)
        for kind, sign in ((Kind.PRICE_CAP, SCARCITY), (Kind.PRICE_FLOOR, SURPLUS)):
            buses = _traded(cleared, self._is_beyond(sign, cleared.lmp))
            note(kind, sign, ((bus, real_bus(cleared.network.bus_ids[bus]), abs(cleared.lmp[bus])) for bus in buses))

    def _check_blind_bids(self, cleared: ClearedInterval) -> None:
        """Note the stores whose bid sets their price, although it only stands for "at any price"."""
        offers = cleared.offers
        lmp = cleared.lmp[cleared.site[self._price_blind]]
        sizes = {}
        is_high = lmp >= _BLIND_BID_FROM_PER_MWH
        for place, price in zip(self._price_blind[is_high].tolist(), lmp[is_high].tolist(), strict=True):
            bids = offers.price_micro_per_mwh[offers.owner == place] / MICRO
            if (np.abs(bids - price) <= SAME_PER_MWH).any():
                sizes[self.roster.shown[place]] = price
        cause = "with `plans_ahead: false`, they bid that much, and cannot get all the power that they ask for"
        self.log.add(Kind.UNPLANNED_CHARGING, cleared.interval, sizes, {cause: []})

    def _check_stores(self, cleared: ClearedInterval, diagnosis: Diagnosis | None) -> None:
        interval = cleared.interval
        self.lacking_mwh = {}
        for (place, store), level_mwh in zip(self.roster.stores.items(), cleared.stored_mwh.tolist(), strict=True):
            if diagnosis or place in self._hindered:
                limits = store.limits_in(cleared.number)
                sign = -store.direction
                site = cleared.site[place]
                if limits.solar_w + store.direction * cleared.power_w[place] < limits.charge_w - ROUNDING_W:
                    self._hindered.pop(place, None)
                    if diagnosis and self._is_beyond(sign, diagnosis.site_price[site]):
                        self._hindered[place] = diagnosis.causes(sign, site)
            shortfall = self._shortfalls[place]
            if missing_wh := shortfall.added_wh(store, cleared.number, level_mwh * W_PER_MW, interval.duration_s):
                self.lacking_mwh[store.name] = missing_wh / W_PER_MW
                weighted_mwh = missing_wh / W_PER_MW * interval.energy_hours * SECONDS_PER_HOUR / interval.duration_s
                causes = self._hindered.get(place) or {"the offers of {} bought or kept too little": [store.name]}
                self.log.add(Kind.MISSING, interval, {store.name: weighted_mwh}, causes)

    def _check_units(self, cleared: ClearedInterval, diagnosis: Diagnosis | None) -> None:
        interval = cleared.interval
        previous = self._previous
        power_w = cleared.power_w.tolist()
        fixed_w = cleared.offers.fixed_w.tolist()
        for place, unit in self._planned.items():
            if previous is None:
                unit.begin(interval.start_s, interval.duration_s)
            causes = self._hindered.pop(place, None)
            if diagnosis and power_w[place] < fixed_w[place]:
                causes = self._hindered[place] = diagnosis.causes(SURPLUS, cleared.site[place])
            name = self.roster.shown[place]
            for kind, excess in unit.broken_limits(interval, previous, power_w[place], fixed_w[place]):
                if not causes and unit.is_in_transition(interval, fixed_w[place]):
                    causes = {"gradual start or stop of {}, because other units ramp slowly": [name]}
                self.log.add(kind, interval, {name: excess}, causes or {"the offers of {} ignored this limit": [name]})
        for place, unit in self._planned.items():
            unit.operate(interval, power_w[place], fixed_w[place])


def _traded(cleared: ClearedInterval, is_chosen: BoolArray) -> list[int]:
    """Return the chosen real buses and load sites. An island in which nobody trades or has to has no real price."""
    network = cleared.network
    if not is_chosen.any():
        return []
    active = cleared.site[(cleared.power_w != 0) | (cleared.offers.fixed_w != 0)]
    is_traded = np.isin(network.components, network.components[active[active < network.bus_count]])
    is_traded &= [network.real_id[name] == name or name != real_bus(name) for name in network.bus_ids]
    return [bus for bus in np.flatnonzero(is_chosen & is_traded).tolist() if network.carriers[bus] != INSIDE]
