"""Plans each day of a simulation, and opens and closes its intervals.

With `day_ahead`, a day is sold from the real state, and its units answer what then happens. `commitment` is the case
without positions: units offer the bands of their plan. With both, idle units answer offers that no plan has expected.

A `period` is an interval of the plans, and `number` counts the intervals of real time.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property, partial
from operator import and_

import numpy as np

from actors.fleet.bidders import Committed, Strategic, as_curve, as_output, held
from actors.fleet.plan import Course, Position
from actors.fleet.previews import Previews
from coordinator.extensions.day_ahead.books import Instruction
from coordinator.interval.statements.responders import PlannedShare, PlannedShares
from coordinator.interval.statements.schedules import Curve
from coordinator.interval.statements.topics import Interval
from coordinator.market.fixed_point import PRICE_BITS
from coordinator.market.offers import MICRO, Offer
from coordinator.scheduling.bands import begun
from coordinator.scheduling.costs import day_cost_micro
from coordinator.scheduling.disclosure import RegionDay
from coordinator.scheduling.model import MILLION, Output, Unit
from coordinator.scheduling.pricing.availability import Derate, derated_w
from coordinator.scheduling.pricing.refinement import Focus, with_focus
from coordinator.scheduling.stage import Say, quiet
from coordinator.scheduling.turn import headed
from gridaccord.planning.market_stages import DayPlanner, forecast_and_actual, outages_before
from gridaccord.planning.schedules.actual import differs
from gridaccord.planning.schedules.inputs import committed_units, region_days, unplanned_holders
from gridaccord.planning.schedules.offered import with_marked_up_stores, with_strategies
from gridaccord.planning.schedules.outages import has_returned, with_outages
from gridaccord.planning.schedules.planning import PlannedDay, plan_warnings
from gridaccord.scenario.cases import MarketInterval
from gridaccord.scenario.shares import Responding
from gridaccord.simulation.book import Book
from gridaccord.simulation.clearing import Dispatch
from gridaccord.simulation.commitment import DayAccounts, Due
from gridaccord.simulation.setting import Setting
from gridaccord.simulation.two_settlement.conflicts import kept_on, with_possible_units
from gridaccord.simulation.two_settlement.instructions import instructions
from gridaccord.simulation.two_settlement.operating import RunningUnit, is_fast_start
from gridaccord.simulation.two_settlement.positions import (
    anchoring_units,
    divided_positions_w,
    planned_costs,
    positions,
)
from gridaccord.simulation.two_settlement.reserve import HeldReserve
from gridaccord.simulation.two_settlement.revised_plan import ClearWith, UnplannedStarts
from gridaccord.simulation.two_settlement.schedules import Expected, Schedule, Standby, schedules
from gridaccord.simulation.two_settlement.stores import RunningStores
from gridaccord.simulation.two_settlement.switching import (
    Clear,
    Trial,
    switch_units,
)
from gridaccord_base.copies import SharedByCopies
from gridaccord_base.diagnostics import Diagnostic
from topology.arrays import FloatArray
from topology.grid import TERMINAL
from topology.units import W_PER_MW, watts
from topology.varying import Values

TOTALS = (
    "planned_cost",
    "forecast_error_cost",
    "day_ahead_payments",
    "reserve_payments",
    "reserve_cost",
    "quick_starts",
)


@dataclass(frozen=True)
class _Commitment(SharedByCopies):
    """A plan that begins with the period `first`, and the outages that it knows."""

    day: PlannedDay
    first: int
    outages: Values
    expected: dict[int, Expected] = field(default_factory=dict)

    @cached_property
    def schedules(self) -> list[Schedule]:
        return list(schedules(self.day))


class MarketDays:
    """The days of one simulation. `bidders` make the real-time offers of the resources with a position.

    `planned` has the days so far. `asked` has the costs for which strategies have offered a day ahead, by their
    resource and by the number of the day's first interval. `has_deviated` tells whether any series has differed from
    its forecast in this day, up to the open interval. `previews` has the offers that stores expect of strategies.
    Without positions, `starts` has the units that leave the plan. `new_shares` has the shares in the pick-up of each
    interval in which they, or the ranges of the responders, differ from the sold ones.
    """

    def __init__(self, setting: Setting, strategic: Collection[str], say: Say = quiet) -> None:
        market = setting.market
        tables = setting.tables
        self._setting = setting
        self._say = say
        self._days = (market.ahead or market).days
        self._parts = market.parts
        self._place = {name: place for place, name in enumerate(tables.names)}
        self.has_positions = market.ahead is not None
        self.previews: Previews | None = None
        self.units: dict[str, RunningUnit] = {}
        self.bidders: dict[str, Committed] = {}
        self.reserve = HeldReserve(market.parameters.rules)
        if self.has_positions:
            self._add_bidders(strategic)
        self.planned: list[PlannedDay] = []
        self.accounts = DayAccounts(self.planned, tables.names, tables.sites, market)
        self.asked: dict[str, dict[int, tuple[tuple[Interval, Curve], ...]]] = {}
        self.new_shares: list[PlannedShares] = []
        self.has_deviated = False
        self._has_new_offers = False
        self._asked_strategies: Mapping[str, Strategic] = {}
        self.starts = UnplannedStarts(setting)
        self._sums = dict.fromkeys(TOTALS, 0.0)
        self._planned_flexed_cost = 0.0
        self._numbers = range(0)
        self._opened = -1
        self._surplus_period = -1
        self._recommitted = -1
        self._known_to_stores: _Commitment | None = None
        self.final_offers: dict[str, Output] = {}
        self._forgotten_days = 0

    def _add_bidders(self, strategic: Collection[str]) -> None:
        market = self._setting.market
        tables = self._setting.tables
        duration_s = market.intervals[0].duration_s
        for rules in committed_units(market.case).values():
            name = market.case.grid.resource_names[rules.id]
            site = tables.site.item(self._place[name])
            self.units[name] = RunningUnit(site, duration_s, self._parts, is_fast_start=is_fast_start(rules))
            if name in strategic:
                self.units[name].as_offered = partial(self._offered, name)
        self.stores = RunningStores(market)
        holders = sorted(
            market.case.grid.resource_names.get(holder, holder) for holder in unplanned_holders(market.case)
        )
        # A resource inside a bidding feeder has no position.
        selling = (name for name in (*strategic, *holders) if name in tables.curves)
        seen = (name for name in selling if tables.sites[self._place[name]] not in market.upper.feeder_sites)
        self.bidders = {name: Committed(tables.curves[name], Course()) for name in seen}
        self.bidders |= {name: unit.bidder for name, unit in self.units.items()}
        forecast_mw, actual_mw = forecast_and_actual(market)
        self._error_mw = np.zeros(len(market.intervals))
        for name, expected_mw in forecast_mw.items():
            key = tuple(name.split(":", 1))
            error_mw = abs(actual_mw[name] - expected_mw)
            error_mw[[number for number, outages in market.forced_outages.items() if key in outages]] = 0
            self._error_mw += error_mw

    def follow(self, setting: Setting) -> None:
        """Take the setting from which the next days are planned."""
        self._setting = setting
        if self.has_positions:
            self.stores.follow(setting.market)

    def _previewed(self, name: str, cost: Curve) -> Curve:
        """Return what a resource is expected to offer in the open interval."""
        if self.previews is None or name not in self.previews:
            return cost
        sold = self.bidders[name].course.positions[self._opened] if name in self.bidders else None
        return self.previews.offer(name, self._opened, cost, sold, is_running=name in self.units)

    def _offered(self, name: str, cost: Curve) -> Curve:
        """Return a unit's real offer in the open interval. Stores plan before it is made, and get a preview."""
        if strategic := self._asked_strategies.get(name):
            return strategic.offer_beyond_ramps(self._opened, cost)
        return self._previewed(name, cost)

    @property
    def day(self) -> PlannedDay:
        """The day-ahead plan of the open interval."""
        return self._day_ahead.day

    @property
    def warnings(self) -> tuple[Diagnostic, ...]:
        """What the plans so far could not achieve."""
        return (*plan_warnings(self.planned[self._forgotten_days :]), *self.accounts.warnings)

    def responding(self, *, is_zonal: bool = False) -> Responding:
        """Return the shares of the open interval in the latest plan, and the ranges that its units really have."""
        latest = self._latest
        place = self._opened // self._parts - latest.first
        zonal_day = self._setting.zonal_day(self._setting.market.intervals[self._opened]) if is_zonal else None
        shares, available_w = (zonal_day or latest.day).responding(place)
        real_w = dict(available_w)
        for name, unit in self.units.items() if available_w else ():
            site = self._setting.tables.sites[self._place[name]]
            # A forecast error brings no new plan, so the plan may count on more power than the unit has.
            if site in available_w and (output := unit.model.output(self._opened - self._numbers.start)):
                real_w[site] = min(available_w[site][0], output.max_w), min(available_w[site][1], output.max_w)
        return Responding(shares, real_w)

    def forget_warnings(self) -> None:
        """Leave the plans so far out of the `warnings`."""
        self._forgotten_days = len(self.planned)

    def open(self, number: int, strategies: Mapping[str, Strategic]) -> None:
        """Let units and stores follow their plans into the next interval. If it begins a day, plan that first."""
        self._asked_strategies = {}
        market = self._setting.market
        self._opened = number
        if number not in self._numbers:
            self._begin_day(strategies)
        if market.ahead is None:
            if strategies:
                zonal_day = self._setting.zonal_day(market.intervals[number])
                self.starts.open(number, self._numbers, [self.day, zonal_day] if zonal_day else [self.day])
            return
        period = number // self._parts
        outages = market.forced_outages.get(number, {})
        forecast = with_outages(market.ahead.intervals[period], self._day_ahead.outages)
        self.has_deviated = self.has_deviated or differs(market.case, forecast, market.intervals[number])
        if outages != self._latest.outages:
            self._recommit(outages, may_decommit=has_returned(self._day_ahead.outages, outages))
        self._open_units()

    def switch(self, strategies: Mapping[str, Strategic], clearings: Sequence[ClearWith]) -> None:
        """Take the real offers of the open interval, and decide which units run. Raises FleetError.

        The first of the `clearings` is that of the real grid. A zonal market has a second one.
        """
        number = self._opened
        period = number // self._parts
        self._asked_strategies = strategies
        offers = {name: strategic.whole_offer(number) for name, strategic in strategies.items()}
        if not self._has_new_offers and (previews := self._setting.previews):
            expected = (strategic.offers_as_expected(number, previews, period) for strategic in strategies.values())
            self._has_new_offers = not all(expected)
        if not self.has_positions:
            # The plan's previews bind nobody, so uplift needs the real offers.
            self.final_offers = {name: as_output(offers[name]) for name in offers if strategies[name].is_committed}
            if self._has_new_offers:
                self.starts.switch(strategies, clearings)
            return
        clear = partial(clearings[0], {})
        trial = self._switch_as_planned(clear)
        if not (self.has_deviated or self._is_inexact):
            for name in anchoring_units(self.day, period - self._day_ahead.first, strategies):
                self.units[name].anchor()
        # A stop that lasts beyond this interval may cause a shortage later, so only a plan can decide it.
        if trial and trial.has_surplus and period != self._surplus_period and self._could_stop(trial):
            self._surplus_period = period
            self._recommit(self._latest.outages, may_decommit=True)
            self._open_units()
            self._switch_as_planned(clear)

    def _switch_as_planned(self, clear: Clear) -> Trial | None:
        """Switch units until a plan has each start. Return the last trial.

        A trial sees one interval, so a new plan chooses the units first. A plan does not know the real offers
        or shorter intervals. So the trial may ask for further starts, which a plan then has to include.
        """
        trial = self._switch_units(clear)
        included: set[str] = set()
        while starts := {name for name, unit in self.units.items() if unit.starts_beyond_schedule} - included:
            if self._recommitted != self._opened:
                self._recommit(self._latest.outages, may_decommit=False, starts=())
            elif self._recommit(self._latest.outages, may_decommit=False, starts=included | starts):
                included |= starts
            else:
                for name in self.units.keys() - included:
                    self.units[name].may_start = False
            self._open_units()
            trial = self._switch_units(clear)
        return trial

    @property
    def _needs_corridor(self) -> bool:
        """Positions and their prices steer the day-ahead plan's ramps. They know no other plan or shorter interval."""
        return self._parts > 1 or self._latest is not self._day_ahead

    def _open_units(self) -> None:
        error_w = watts(self._error_mw[self._opened])
        for unit in self.units.values():
            may_tie = not (self.has_deviated or unit.position.held)
            unit.open(error_w if self._needs_corridor or may_tie else None)
        is_urgent = self._latest is not self._known_to_stores
        self._known_to_stores = self._latest
        is_short = bool(self._latest.outages) and self.day.misses
        quick = {name for name, unit in self.units.items() if unit.is_fast_start} if self._is_plan_outdated else set()
        self.stores.open(
            self._opened, self._expected, has_deviated=self.has_deviated or is_short, is_urgent=is_urgent, quick=quick
        )

    @property
    def _is_plan_outdated(self) -> bool:
        """True if units may switch just to save money. Losses are no reason, because the plan has weighed them."""
        return self.has_deviated or self._is_incomplete or self._has_new_offers

    def _switch_units(self, clear: Clear) -> Trial | None:
        is_plan_outdated = self._is_plan_outdated
        if not self.units or not (
            is_plan_outdated or self._is_inexact or self._needs_corridor or self._asked_strategies
        ):
            return None
        return switch_units(list(self.units.values()), clear, is_plan_outdated=is_plan_outdated)

    @property
    def _is_inexact(self) -> bool:
        """Whether the positions may fail to balance real time, even if the forecast is right."""
        return self._is_incomplete or self._setting.scenario.losses

    @property
    def _is_incomplete(self) -> bool:
        """True if the plan misses a need, or does not know the power of events and of some stores."""
        has_unplanned_stores = len(self._setting.market.parameters.stores) > len(self.stores.targets)
        return self.day.misses or bool(self._setting.scenario.events) or has_unplanned_stores

    def _could_stop(self, trial: Trial) -> bool:
        able = (unit for unit in self.units.values() if unit.is_on and unit.may_be_off)
        return self.has_deviated and any(trial.prices[unit.site] < 0 for unit in able)

    def _begin_day(self, strategies: Mapping[str, Strategic]) -> None:
        index, periods = next(day for day in enumerate(self._days) if self._opened // self._parts in day[1])
        self._numbers = range(periods.start * self._parts, periods.stop * self._parts)
        self.has_deviated = False
        self._has_new_offers = False
        outages = outages_before(self._setting.market, periods.start)
        if self.has_positions:
            self.planned.append(self._sold_day(periods, outages, strategies))
        else:
            # These plans do not depend on real time, so all simulations of a setting share them.
            plans = self._setting.plans
            plans.place(self._setting.market.intervals[self._opened].start_s)
            self.planned += plans.reached[len(self.planned) : index + 1]
        self._day_ahead = _Commitment(self.planned[index], periods.start, outages)
        self._follow(self._day_ahead)

    def _follow(self, commitment: _Commitment) -> None:
        self._latest = commitment
        for schedule in commitment.schedules if self.units else ():
            self.units[schedule.unit.name].follow(schedule, commitment.first * self._parts)

    def _sold_day(self, periods: range, outages: Values, strategies: Mapping[str, Strategic]) -> PlannedDay:
        """Clear the day-ahead market, and give each bidder its positions."""
        market = self._setting.market
        rules = market.parameters.rules
        numbers = self._numbers
        assert market.ahead is not None
        forecast = market.ahead.intervals[periods.start : periods.stop]
        is_continued = bool(self.planned) and self.planned[-1].intervals[-1].end_s == forecast[0].start_s
        true: dict[str, RegionDay] = {}
        planner = DayPlanner(market.ahead)
        mark_ups = market.ahead.outlook().mark_ups
        # Strategies make real offers for this day, so the planner adds only the prices of budgets.
        with_budgets = DayPlanner(market.ahead.expecting(previews=None)).as_offered

        def ask(name: str, period: int, cost: Curve) -> Curve:
            interval = Interval(forecast[period].start_s, forecast[period].duration_s)
            asked = self.asked.setdefault(name, {})
            asked[numbers.start] = (*asked.get(numbers.start, ()), (interval, cost))
            return strategies[name].offer_ahead(interval, cost, numbers[period * self._parts])

        def in_first_state(day: RegionDay) -> RegionDay:
            return self.planned[-1].foreseeing(self._in_real_state(day)) if is_continued else day

        def begin(day: RegionDay) -> RegionDay:
            true[day.region] = in_first_state(day)
            offered = with_strategies(true[day.region], strategies.keys() & self.bidders.keys(), ask)
            return with_budgets(with_marked_up_stores(offered, mark_ups), periods.start)

        say = headed(f"day {len(self.planned) + 1} of {len(self._days)}: ", self._say)
        known = partial(with_outages, outages=outages)
        day = planner.planned_day(periods, begin, known, self.stores.levels, say)
        focus_w = next(iter(day.stage.planned.values())).focus_w or {}
        true = {region: with_focus(inputs, focus_w, rules) for region, inputs in true.items()}
        day = day.at_true_costs(true)
        divided_w = divided_positions_w(market.ahead, day, periods, [*map(known, forecast)])
        self._planned_costs = planned_costs(day, true, market.identities, divided_w, market.upper.heads)
        self._sold: dict[tuple[str, int], Position] = {}
        for name, period, position in positions(day, true, self.bidders, rules):
            self._sold[name, periods[period]] = position
            parts = numbers[period * self._parts : (period + 1) * self._parts]
            # The day-ahead price includes the mark-up for budgets, which every real-time offer gets once more.
            mark_up = market.allotment.mark_up_micro(name, forecast[period].start_s) if market.allotment else 0
            net = position
            if mark_up:
                net = replace(position, held_micro_per_mwh=position.held_micro_per_mwh - mark_up, planned=None)
            self.bidders[name].course.positions.update(dict.fromkeys(parts, net))
        self._begin_real_time(day, focus_w, is_continued=is_continued)
        return day

    def _begin_real_time(self, day: PlannedDay, focus_w: Focus, *, is_continued: bool) -> None:
        market = self._setting.market
        rules = market.parameters.rules
        first = self._numbers.start
        intervals = market.intervals[first : self._numbers.stop]
        offers = [()] * len(intervals)
        segments = market.parameters.segments
        region_of_site = market.upper.region_of_site
        real = region_days(market.case, intervals, region_of_site, offers, rules, segments, stores=()).values()
        # With the steps of the day before, a unit keeps its position if the forecast was right.
        in_parts = {name: [w for w in powers_w for _ in range(self._parts)] for name, powers_w in focus_w.items()}
        models = {unit.name: unit for inputs in real for unit in with_focus(inputs, in_parts, rules).assets.units}
        for _, unit, plan in day.units:
            model = replace(models[unit.name], start_w=unit.start_w, stop_w=unit.stop_w)
            self.units[unit.name].begin_day(first, model, plan, is_continued=is_continued)
        self.stores.begin_day(day, self._numbers)
        self.reserve.begin_day(day, self._numbers)

    def _in_real_state(self, day: RegionDay) -> RegionDay:
        units = (begun(unit, self.units[unit.name].state_in_periods) for unit in day.assets.units)
        assets = self.stores.in_real_state(day.assets, self._opened)
        return replace(day, assets=replace(assets, units=tuple(units)))

    def _recommit(self, outages: Values, *, may_decommit: bool, starts: Collection[str] | None = None) -> bool:
        """Commit the rest of the day again, and return whether units follow that plan. Positions and prices stay.

        A unit that has sold keeps running, unless the plan `may_decommit` it, or would otherwise miss more.
        If real time asks for `starts`, these units run now. With none, the plan chooses them.
        """
        day = self._rest_of_day(outages, starts, may_decommit=may_decommit)
        if day.misses and not may_decommit:
            day = min(day, self._rest_of_day(outages, starts, may_decommit=True), key=lambda plan: plan.missing_w)
        if starts is None:
            is_followed = outages != self._latest.outages or not day.misses
        else:
            is_followed = not (starts and _adds_imbalance(day, self._latest.day, starts))
        if is_followed:
            self._recommitted = self._opened
            self._follow(_Commitment(day, self._opened // self._parts, outages))
        return is_followed

    def _rest_of_day(self, outages: Values, starts: Collection[str] | None, *, may_decommit: bool) -> PlannedDay:
        market = self._setting.market
        assert market.ahead is not None
        now = market.intervals[self._opened]
        periods = range(self._opened // self._parts, self._numbers.stop // self._parts)
        passed = periods.start - self._day_ahead.first
        planner = DayPlanner(market.ahead)

        def known(forecast: MarketInterval) -> MarketInterval:
            if forecast.start_s <= now.start_s:
                forecast = replace(
                    forecast, demand_mw=now.demand_mw, available_mw=now.available_mw, must_take_mw=now.must_take_mw
                )
            return with_outages(forecast, outages)

        def still_sold(name: str, sold_on: Sequence[bool]) -> Sequence[bool]:
            if starts is None:
                return sold_on[passed:]
            # A start is no reason to bring back a unit that an earlier plan has stopped.
            wanted = (self.units[name].is_wanted(period * self._parts) for period in range(len(sold_on)))
            return [*map(and_, sold_on, wanted)][passed:]

        def begin(day: RegionDay) -> RegionDay:
            sold = self.day.stage.planned[day.region].plan
            day = planner.as_offered(self._in_real_state(day), periods.start)
            assets = self._in_real_state(day).assets
            units = (_started(unit) if unit.name in (starts or ()) else unit for unit in assets.units)
            assets = with_possible_units(replace(assets, units=tuple(units)))
            if not may_decommit:
                pairs = zip(assets.units, sold.units, strict=True)
                units = (kept_on(unit, still_sold(unit.name, plan.on), assets.duration_s) for unit, plan in pairs)
                assets = replace(assets, units=tuple(units))
            reserve_w = [sold.reserve_w(passed + period) for period in range(assets.count)]
            if starts is not None:
                # Reserve is held for such a moment, so no unit starts to restore it at once.
                reserve_w[0] = 0
            return replace(day, assets=assets, reserve_w=reserve_w, reserves=None, curved={})

        self._say(f"day {len(self.planned)} of {len(self._days)}: committing units again at {now.time}")
        return planner.planned_day(periods, begin, known, self.stores.levels)

    def _expected(self) -> list[Expected]:
        """Return the open interval, and the later periods up to the end of the plan's look-ahead."""
        number = self._opened
        real = self._setting.market
        rules = real.parameters.rules
        curves = {name: unit.expected_offer(rules) for name, unit in self.units.items()}
        offers = real.offers(number)
        previewed = self.previews or ()
        others = (at for at in offers if (at.id in self.bidders or at.id in previewed) and at.id not in curves)
        curves |= {at.id: self._previewed(at.id, Curve.of(at)) for at in others}
        for offer in (offer for offer in offers if offer.id in real.budgeted):
            curves[offer.id] = real.within_budgets(offer.id, number, curves.get(offer.id, Curve.of(offer)))
        now = [curves[at.id].offer(at.id, at.bus) if at.id in curves else at for at in offers]
        now = [self.reserve.fitted_offer(number, offer) for offer in now]
        running = {name for name, unit in self.units.items() if unit.is_on}
        idle = {name: standby for name, unit in self.units.items() if (standby := unit.standby)}
        latest = self._latest
        periods = range(number // self._parts + 1, latest.first + next(iter(latest.day.inputs.values())).horizon)
        for period in periods:
            if period not in latest.expected:
                latest.expected[period] = self._expected_later(period)
        present = Expected(real.intervals[number], now, running, idle, self._of_running(self.responding(), running))
        return [present, *(latest.expected[period] for period in periods)]

    def _expected_later(self, period: int) -> Expected:
        latest = self._latest
        place = period - latest.first
        market = self._setting.market.ahead or self._setting.market
        running = {schedule.unit.name for schedule in latest.schedules if schedule.on[place]}
        off = (schedule for schedule in latest.schedules if not schedule.on[place])
        idle = {schedule.unit.name: standby for schedule in off if (standby := schedule.standby(place))}
        fitted = partial(self.reserve.fitted_offer, period * self._parts)
        offers = [*map(fitted, self._expected_offers(period, idle))]
        responding = self._of_running(latest.day.responding(place), running)
        return Expected(with_outages(market.intervals[period], latest.outages), offers, running, idle, responding)

    def _of_running(self, responding: Responding, running: Collection[str]) -> Responding:
        """Leave out the shares of idle units. Stores expect an offer of these only in case they are started."""
        idle = {schedule.site for schedule in self._latest.schedules if schedule.unit.name not in running}
        return responding._replace(shares={site: own for site, own in responding.shares.items() if site not in idle})

    def _expected_offers(self, period: int, idle: Mapping[str, Standby]) -> Iterator[Offer]:
        day = self._latest.day
        place = period - self._latest.first
        is_today = place < len(day.intervals)
        market = self._setting.market.ahead
        assert market is not None
        stores = self._setting.store_names
        rules = self._setting.market.parameters.rules
        for inputs in day.inputs.values():
            offers = [*inputs.offers, *(inputs.ahead.offers if inputs.ahead else ())][place]
            yield from (offer for offer in offers if offer.id not in stores and offer.id not in market.upper.heads)
        if day.in_feeders:
            yield from market.as_feeders_expect(period, (own for own in day.in_feeders[place] if own.id not in stores))
        for schedule in self._latest.schedules:
            name = schedule.unit.name
            if schedule.on[place]:
                curve = as_curve(schedule.running_output(place))
                curve = held(curve, self._sold[name, period]) if is_today else curve
            else:
                curve = as_curve(idle[name].relaxed(rules) if name in idle else Output(0))
            yield curve.offer(name, schedule.site)

    def close(self, cleared: Dispatch, price: FloatArray, paid_per_h: FloatArray, offers: Book, honest: Book) -> Due:
        """End the interval, and settle it. `honest` has the `offers` without strategies.

        The other arguments are those of `DayAccounts.close`. The `starts` must be closed first.
        """
        power_w = cleared.power_w
        if shares := self.accounts.shares:
            power_w = shares.power_w(cleared)
            lmp = cleared.lmp[shares.heads]
            price = np.append(price, lmp * (MICRO << PRICE_BITS))
            paid_per_h = np.append(paid_per_h, lmp * cleared.feeder_export_w / W_PER_MW)
        highest_w = offers.fixed_w + offers.offered_w
        declared_w = self._declare_derates(honest.fixed_w + honest.offered_w, highest_w)
        self._sums["quick_starts"] += sum(unit.starts_unplanned for unit in self.units.values())
        timed = self._setting.market.intervals[self._opened]
        if self._latest.day.stage.shares:
            self._note_new_shares(Interval(timed.start_s, timed.duration_s))
        for name, unit in self.units.items():
            unit.close(round(power_w[self._place[name]]))
        operated = None
        instructed: list[Instruction] = []
        if self.has_positions and self._opened == self._numbers[-1]:
            self._sums["planned_cost"] += self._planned_costs[0]
            self._planned_flexed_cost += self._planned_costs[1]
            units = ((region, self.units[unit.name]) for region, unit, _ in self.day.units)
            operated = [(region, unit.model, unit.operated) for region, unit in units]
            first = Interval(self.day.intervals[0].start_s, timed.duration_s)
            for _, offered, sold in self.day.units:
                instructed += instructions(self.units[offered.name], offered, sold, self._numbers, first)
        zonal_day = self._setting.zonal_day(timed)
        if revised := self.starts.revised_before(self._opened + 1):
            self.planned[self._days.index(self._numbers)] = revised[0]
            zonal_day = zonal_day and revised[-1]
        return self.accounts.close(
            timed,
            power_w,
            price,
            paid_per_h,
            operated,
            instructed,
            highest_w,
            self.final_offers,
            zonal_day,
            offers.fixed_w,
            declared_w,
            cleared.solved_network,
        )

    def _note_new_shares(self, interval: Interval) -> None:
        shares, available_w = self.responding()
        if (shares, available_w) == self.day.responding(self._opened // self._parts - self._day_ahead.first):
            return
        sites = sorted(site for site, share in shares.items() if share)
        units = (PlannedShare(site.removesuffix(TERMINAL), shares[site], available_w.get(site)) for site in sites)
        self.new_shares.append(PlannedShares(interval, tuple(units)))

    def _declare_derates(self, reach_w: FloatArray, offered_w: FloatArray) -> dict[str, int]:
        """Return the available power of the planned units that cannot cover their awards in the open interval."""
        start_s = self._setting.market.intervals[self._opened].start_s
        declared_w = {}
        for name, award in self.reserve.awards(self._opened).items():
            if unit := self.units.get(name):
                place = self._place[name]
                output = unit.model.output(self._opened - self._numbers.start)
                needed_w = award.position_w + award.up_w
                available_w = derated_w(needed_w, output, round(reach_w[place]), round(offered_w[place]))
                if available_w is not None:
                    declared_w[name] = available_w
                    self.reserve.derates.append(Derate(name, start_s, available_w))
        return declared_w

    def totals(self, real_cost: float) -> dict[str, float]:
        """Return the sums that only two stages have. `real_cost` is that of production and of flexed demand."""
        error_cost = real_cost - self._sums["planned_cost"] - self._planned_flexed_cost
        return {**self._sums, **self.accounts.totals, "forecast_error_cost": error_cost}

    def offers(self) -> dict[int, dict[str, Offer]]:
        """Return the offers of planned units so far, before ramps and positions, by the start of the interval."""
        curves = {name: unit.bidder.curves for name, unit in self.units.items()}
        sites, intervals = self._setting.tables.sites, self._setting.market.intervals[: self._opened + 1]
        return {
            timed.start_s: {name: own[number].offer(name, sites[self._place[name]]) for name, own in curves.items()}
            for number, timed in enumerate(intervals)
        }


def _started(unit: Unit) -> Unit:
    """Return a unit that runs in the first period. Real time has checked its minimum down time, in finer steps."""
    return begun(replace(unit, must_run_in=tuple(sorted({0, *unit.must_run_in}))), unit.before)


def _adds_imbalance(day: PlannedDay, without: PlannedDay, starts: Collection[str]) -> bool:
    """Return whether a plan with these starts misses more energy than the plan `without` them.

    Missed energy counts at the price cap in a plan's cost. Nothing else can add more than the started units cost.
    """
    if not (day.misses and (figures := day.cost) and (before := without.cost)):
        return False
    duration_s = day.intervals[0].duration_s
    started = ((unit, plan) for _, unit, plan in day.units if unit.name in starts)
    own_micro = sum(day_cost_micro(unit, plan.on, plan.power_w, duration_s) for unit, plan in started)
    return figures.bound - before.cost > own_micro / MILLION
