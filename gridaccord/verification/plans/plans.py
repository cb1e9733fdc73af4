"""Checks of the day-ahead stage: do the schedules keep the limits of units, and are the side payments right?"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from fractions import Fraction
from itertools import accumulate, pairwise

from coordinator.extensions.day_ahead.books import NAME, SidePayment
from coordinator.extensions.day_ahead.history import PlannedDay
from coordinator.extensions.day_ahead.uplift import carrier_prices, product_values
from coordinator.interval.statements.schedules import Curve, Scheduled
from coordinator.interval.statements.sites import Site
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.machine.versions import Rule
from coordinator.market.offers import MarketRules
from coordinator.scheduling.bands import begun
from coordinator.scheduling.costs import shares_micro
from coordinator.scheduling.model import State, Store, Unit, UnitPlan, Unused
from coordinator.scheduling.storage import discharged_w, power_range_w, spillable_w
from gridaccord.audit.run_ledgers import has_module
from gridaccord.results.collect import RunRecord
from gridaccord.results.interval_outcome import RULES
from gridaccord.results.region_history import RegionHistory
from gridaccord.verification.bill_rules import PRICES_PER_MICRO
from gridaccord.verification.plans.unit_rules import (
    Powers,
    day_of_unit,
    excesses_w,
    own_loss_micro,
    spells,
    standby_offers,
)
from gridaccord.verification.verdict import Check
from topology.grid import ELECTRICITY, INSIDE

_MILLION, _HOUR_S = 10**6, 3600
_STORE_WH = 500
"""The chain accepts 100 Wh beyond a store's limit, and rounds down by up to 1 Wh in each of 300 intervals."""


class DayAheadChecks:
    """The checks of one run. In a finished run, each interval needs a plan and each day its side payments."""

    def __init__(self, record: RunRecord, is_finished: bool) -> None:
        pairs = zip((*record.folder.regions, *record.folder.feeders), record.histories, strict=True)
        self._regions = [region for chain, region in pairs if has_module(chain, NAME)]
        self._is_finished = is_finished
        self._rules = record.study.rules
        self._gaps = Counter[str]()
        self.commitments = Check("commitments", 0.0, "")
        self.limits = Check("unit_limits", RULES.tolerance_w, "W")
        self.payments = Check("side_payments", 0.0, "micro-units")

    @property
    def checks(self) -> tuple[Check, ...]:
        """The checks, or none if the run has no day-ahead stage."""
        return (self.commitments, self.limits, self.payments) if self._regions else ()

    @property
    def unchecked(self) -> list[str]:
        """What these checks leave open, one line for each kind."""
        always = ["whether running other units would cost less; plans are checked for their limits only"]
        return [*always, *(f"{gap} ({count:,})" for gap, count in self._gaps.items())] if self._regions else []

    def run(self) -> None:
        """Check all plans in the ledgers."""
        missing_w = Counter[Interval]()
        for region in self._regions:
            ends: dict[tuple[int, str], State | Fraction] = {}
            for day in region.day_ahead.days.values():
                self._day(region, day, ends)
                # The certificate of a priced plan covers its reserves, which may be short at their highest price.
                for number, interval in enumerate(() if day.planned.priced else day.planned.intervals):
                    held_w = sum(own.reserve_w[number] for own in day.planned.plan.units)
                    missing_w[interval] += day.planned.reserve_w[number] - held_w
            length_s = region.parameters.duration_s
            planned = {one for day in region.day_ahead.days.values() for one in day.planned.intervals_of(length_s)}
            for interval in region.schedules:
                self._expect(interval in planned, interval, region.name, "an interval without a day-ahead plan")
        for interval, power_w in missing_w.items():
            self.limits.add_deviation(max(0, power_w), interval, "", "reserve of all regions")

    def _expect(self, holds: bool, interval: Interval, region: str, gap: str) -> None:
        if self._is_finished:
            self.commitments.add_condition(holds, interval, region, "", f"the run has {gap}")
        elif not holds:
            self._gaps[gap] += 1

    def _day(self, region: RegionHistory, day: PlannedDay, ends: dict[tuple[int, str], State | Fraction]) -> None:
        """Check a day. `ends` has the states in which earlier days have left units and stores, by time and name.

        A priced plan does not bind real time, so its own powers must keep the limits, instead of the schedules.
        """
        planned, intervals = day.planned, day.planned.intervals
        schedules = [region.schedules.get(interval) for interval in intervals]
        rows = [
            _before_curtailment_w(one.schedule.rows, region.offers[interval], self._rules)
            if one and one.has_dispatch
            else {}
            for interval, one in zip(intervals, schedules, strict=True)
        ]
        if planned.priced:
            rows = [{one.name: one.power_w[at] for one in planned.priced.positions} for at in range(len(intervals))]
        self._gaps.update("a unit or store that was released from its plan" for _ in day.released)
        self._gaps.update(
            "whether an operator's instruction was needed, and states true costs" for _ in day.instructions
        )

        def powers(name: str) -> Powers:
            pairs = zip(intervals, rows, strict=True)
            return [found.get(name) if day.binds(name, interval) else None for interval, found in pairs]

        for unit, own in zip(planned.assets.units, planned.plan.units, strict=True):
            before, power_w = ends.get((planned.day.start_s, unit.name)), powers(unit.name)
            self._registered(region.name, day, unit, before)
            real = begun(unit, before) if isinstance(before, State) and not planned.priced else unit
            lasted = self._switches(region.name, intervals, real, own)
            for number, limit, excess_w in excesses_w(real, own, power_w):
                self.limits.add_deviation(max(0, excess_w), intervals[number], region.name, f"{unit.name}, {limit}")
            if unit.name not in day.released:
                last_w = None if power_w[-1] is None else (power_w[-1], power_w[-1])
                ends[planned.day.end_s, unit.name] = State(own.on[-1], lasted, last_w)
        for store, (planned_w, unused) in zip(planned.assets.stores, planned.plan.store_plans, strict=True):
            self._registered(region.name, day, store, ends.get((planned.day.start_s, store.name)))
            left_wh = self._store(region.name, day, store, planned_w, unused, powers(store.name))
            if store.name not in day.released:
                ends[planned.day.end_s, store.name] = left_wh
        if day.lines is not None:
            self._side_payments(region, day, day.lines)
        if day.lines is not None or all(map(region.bills_of, planned.intervals_of(region.parameters.duration_s))):
            self._expect(day.lines is not None, intervals[0], region.name, "a day without its uplift")
        else:
            self._gaps["the uplift of a day that is not billed yet"] += 1

    def _registered(self, region: str, day: PlannedDay, model: Unit | Store, before: State | Fraction | None) -> None:
        """Check that a plan rests on the owner's model, and begins where the day before has ended.

        A priced plan may also begin in the state that the owner has registered, and so may the stores of any plan.
        """
        wanted = day.registered.get(model.name)
        is_free = day.planned.priced or (isinstance(model, Store) and day.rules.has(Rule.REGISTERED_LEVELS))
        before = None if is_free and wanted == model else before
        if isinstance(wanted, Unit) and isinstance(model, Unit) and isinstance(before, State):
            wanted = begun(wanted, replace(before, power_w=model.before.power_w))
        if isinstance(wanted, Store) and isinstance(model, Store) and isinstance(before, Fraction):
            is_close = abs(model.initial_wh - min(before, Fraction(model.max_wh))) <= _STORE_WH
            wanted = replace(wanted, initial_wh=model.initial_wh if is_close else -1)
        problem = "the plan has another model than the owner registered, or does not continue the day before"
        self.commitments.add_condition(wanted == model, day.planned.intervals[0], region, model.name, problem)

    def _switches(self, region: str, intervals: Sequence[Interval], unit: Unit, own: UnitPlan) -> int:
        """Check when a unit is on. Return for how many intervals it has been in its last state."""
        for number, is_on in enumerate(own.on):
            can_run = unit.output(number) is not None
            is_allowed = can_run if is_on else not (can_run and (unit.must_run or number in unit.must_run_in))
            problem = "it is on, but not available" if is_on else "it is off, but must run"
            self.commitments.add_condition(is_allowed, intervals[number], region, unit.name, problem)
        found = spells(unit, own.on)
        for (was_on, _, lasted), (_, first, _) in pairwise(found):
            least = unit.min_up if was_on else unit.min_down
            problem = f"it was {'on' if was_on else 'off'} for {lasted} intervals, but its minimum is {least}"
            self.commitments.add_condition(lasted >= least, intervals[first], region, unit.name, problem)
        return min(found[-1][2], 2**32 - 1)

    def _store(
        self, region: str, day: PlannedDay, store: Store, planned_w: Sequence[int], unused: Unused, power_w: Powers
    ) -> Fraction:
        """Check that a store's plan keeps its limits, and check its schedules. Return its last planned energy in Wh."""
        intervals = day.planned.intervals
        energy_wh, hours = Fraction(store.initial_wh), Fraction(intervals[0].duration_s, _HOUR_S)
        for number, (interval, wanted_w, got_w) in enumerate(zip(intervals, planned_w, power_w, strict=True)):
            if got_w is not None:
                limit, excess_w = _store_excess_w(day, store, number, wanted_w, got_w)
                self.limits.add_deviation(excess_w, interval, region, f"{store.name}, {limit}")
            own_w = discharged_w(store, number, wanted_w, unused)
            beyond_w = max(0, own_w - store.discharge_w[number], -own_w - store.charge_w[number])
            self.limits.add_deviation(beyond_w, interval, region, f"{store.name}, highest power")
            now = store.at(number)
            factor = Fraction(now.charge_ppm, _MILLION) if own_w < 0 else Fraction(_MILLION, now.discharge_ppm)
            energy_wh = energy_wh * now.kept_ppm / _MILLION + (store.inflow_w[number] - own_w * factor) * hours
            wanted_spill_wh = max(energy_wh - now.max_wh, unused.at(number)[0] * hours, Fraction(0))
            energy_wh -= min(wanted_spill_wh, spillable_w(store, number, interval.duration_s) * hours)
            is_within = store.least_wh(number) - _STORE_WH <= energy_wh <= now.max_wh + _STORE_WH
            problem = f"it holds {round(energy_wh)} Wh, outside {store.least_wh(number)} to {now.max_wh} Wh"
            self.commitments.add_condition(is_within, interval, region, store.name, problem)
        return energy_wh

    def _side_payments(self, region: RegionHistory, day: PlannedDay, lines: Sequence[SidePayment]) -> None:
        planned, first = day.planned, day.planned.intervals[0]
        intervals = planned.intervals_of(region.parameters.duration_s)
        metered_wh = {
            (bill.interval, row.resource): row.energy_wh
            for bill in region.bills
            if bill.version == 1 and planned.day.start_s <= bill.interval.start_s < planned.day.end_s
            for row in bill.rows
        }
        carrier_of = {unit.name: _product(region, day, unit.name) for unit in planned.assets.units}
        values_of = {name: _product_values(region, day, name) or {carrier_of[name]: 1} for name in carrier_of}
        totals = Counter[str]()
        payers_wh = {
            carrier: _payers_wh(region, day, metered_wh, carrier)
            for carrier in {ELECTRICITY, *carrier_of.values()}.union(*values_of.values())
        }
        due: dict[tuple[str, str, str], tuple[int, ...]] = {}
        for unit, own in zip(planned.assets.units, planned.plan.units, strict=True):
            billed = [interval for interval in intervals if (interval, unit.name) in metered_wh]
            if billed:
                wanted = planned.directives(unit.name, region.parameters.duration_s, day.instructions)
                cost, revenue, has_delivered = day_of_unit(
                    region, intervals, unit, own.on, metered_wh, is_priced=bool(planned.priced), wanted=wanted
                )
                is_due = has_delivered and payers_wh[carrier_of[unit.name]].total() and unit.name not in day.released
                amount = max(0, cost - revenue) if is_due else 0
                if amount and day.rules.has(Rule.UPLIFT_FOR_FOLLOWING):
                    instructs = day.rules.has(Rule.SUSPENSION_INSTRUCTS)
                    standby = standby_offers(region, day, unit)
                    has_run = day.rules.has(Rule.PRICING_RUN)
                    lost = own_loss_micro(region, planned, unit, wanted, metered_wh, instructs, standby, has_run)
                    amount = max(0, amount - lost)
                due[region.owner_in(billed[-1], unit.name), unit.name, carrier_of[unit.name]] = (amount, cost, revenue)
                values = values_of[unit.name]
                totals.update(dict(zip(values, shares_micro(amount, [*values.values()]), strict=True)))
        for carrier, withdrawn_wh in payers_wh.items():
            total = totals[carrier]
            owners = sorted(+withdrawn_wh, key=str.encode)
            ends = [total * wh // withdrawn_wh.total() for wh in accumulate(withdrawn_wh[owner] for owner in owners)]
            for owner, (low, high) in zip(owners, pairwise([0, *ends]), strict=True):
                due[owner, "", carrier] = (low - high, 0, 0)
        made = {(line.owner, line.resource, line.carrier): (line.amount, line.cost, line.revenue) for line in lines}
        for key in sorted(due.keys() | made.keys()):
            pairs = zip(due.get(key, (0, 0, 0)), made.get(key, (0, 0, 0)), strict=True)
            self.payments.add_deviation(max(abs(a - b) for a, b in pairs), first, region.name, key[1] or key[0])
        self.payments.add_deviation(abs(sum(line.amount for line in lines)), first, region.name, "sum of the day")


def _before_curtailment_w(rows: Iterable[Scheduled], offers: Mapping[str, Curve], rules: MarketRules) -> dict[str, int]:
    """Return the scheduled powers. A unit that the market curtails below the price floor counts with its lowest offer.

    That is the last resort in a surplus, as shedding is in a shortage. The checks of the market prove that it was due.
    """
    floor = rules.price_floor_micro_per_mwh * PRICES_PER_MICRO
    powers_w = {}
    for row in rows:
        least_w = offers[row.resource].fixed_w
        powers_w[row.resource] = least_w if row.price < floor and 0 <= row.power_w < least_w else row.power_w
    return powers_w


def _store_excess_w(day: PlannedDay, store: Store, number: int, planned_w: int, scheduled_w: int) -> tuple[str, int]:
    """Return the name of the limit on a planned store's schedule, and the power beyond it."""
    if not day.rules.has(Rule.PLANNED_STORES_BID):
        return _store_excess_before_v4_w(planned_w, scheduled_w)
    low_w, high_w = power_range_w(store, number)
    return "scheduled power", max(0, scheduled_w - high_w, low_w - scheduled_w)


def _store_excess_before_v4_w(planned_w: int, scheduled_w: int) -> tuple[str, int]:
    """A store had to follow its plan exactly."""
    return "planned power", abs(scheduled_w - planned_w)


def _product(region: RegionHistory, day: PlannedDay, unit: str) -> str:
    """Return the carrier whose consumers pay a unit's side payment."""
    if not day.rules.has(Rule.CHARGES_BY_CARRIER):
        return ELECTRICITY
    last_second = Interval(day.planned.day.end_s - 1, 1)
    site = region.special_sites_in(last_second).get(unit)
    if site is None or not site.converts:
        return site.carrier if site else ELECTRICITY
    outputs = [share for share in site.converts if share.ratio > 0 and share.carrier != INSIDE]
    outputs.sort(key=lambda share: (share.carrier != ELECTRICITY, -share.ratio))
    return outputs[0].carrier if outputs else ELECTRICITY


def _product_values(region: RegionHistory, day: PlannedDay, unit: str) -> dict[str, int]:
    """Return the day's value of each of a converter's joint products, from the schedules."""
    if not day.rules.has(Rule.UPLIFT_BY_VALUE):
        return {}
    values = Counter[str]()
    for interval in day.planned.intervals_of(region.parameters.duration_s):
        sites = region.special_sites_in(interval)
        if unit in sites and interval in region.schedules:
            schedule = region.schedules[interval].schedule
            rows = (*schedule.rows, *schedule.unoffered)
            prices = carrier_prices((sites.get(row.resource, Site()), row.power_w, row.price) for row in rows)
            power_w = sum(row.power_w for row in rows if row.resource == unit)
            values.update(dict(product_values(sites[unit], power_w, prices)))
    return dict(sorted((+values).items()))


def _payers_wh(
    region: RegionHistory, day: PlannedDay, metered_wh: Mapping[tuple[Interval, str], int], carrier: str
) -> Counter[str]:
    """Return the energy by which each owner pays for a carrier's units. Without consumers, the operator pays."""
    by_interval = defaultdict[Interval, dict[str, int]](dict)
    for (interval, name), energy_wh in metered_wh.items():
        by_interval[interval][name] = energy_wh
    withdrawn_wh = Counter[str]()
    for interval, energies_wh in by_interval.items():
        for name, energy_wh in region.demand_wh(interval, energies_wh, carrier, at_first_bill=True).items():
            withdrawn_wh[region.owner_in(interval, name)] += energy_wh
    if not withdrawn_wh.total() and day.rules.has(Rule.UPLIFT_FOR_FOLLOWING):
        intervals = day.planned.intervals_of(region.parameters.duration_s)
        closing = (bill for bill in region.bills if bill.version == 1 and bill.interval in intervals)
        withdrawn_wh.update([bill.operator for bill in closing if bill.operator][-1:])
    return withdrawn_wh
