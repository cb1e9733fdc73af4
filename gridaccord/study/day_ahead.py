"""The day-ahead stage of a study: its plans as rows, and what units cost and earn under them."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import NamedTuple

from coordinator.commitment.check import broken_limits
from coordinator.commitment.costs import switches, switching_costs_micro
from coordinator.commitment.model import MILLION, CommitmentError
from coordinator.market.offers import Offer
from gridaccord.scenario.cases import MarketInterval
from gridaccord.scenario.day_ahead.inputs import store_name
from gridaccord.scenario.day_ahead.planning import DayPlans, PlannedDay
from gridaccord.study.coupled import UnitDispatch
from topology.grid import Case
from topology.units import W_PER_MW, watts

COMMITTED = "day-ahead commitment: units keep their minimums, minimum times, ramps and reserve"
_Results = dict[int, dict[str, tuple[int, float]]]


class PlanRow(NamedTuple):
    """The plan of a unit in an interval. The market may choose from `low_mw` to `high_mw`."""

    time: str
    unit: str
    region: str
    on: int
    planned_mw: float
    low_mw: float
    high_mw: float
    reserve_mw: float
    switching_cost: float


class PaymentRow(NamedTuple):
    """The money of a unit that runs or stops in the day that begins at `time`."""

    time: str
    unit: str
    region: str
    cost: float
    switching_cost: float
    revenue: float
    side_payment: float


@dataclass(frozen=True)
class DayAheadReport:
    """The totals of the stage. `broken_limits` counts the limits of units that the market's dispatch broke."""

    days: int
    starts: int
    switching_cost: float
    side_payments: dict[str, float]
    broken_limits: int
    bytes: int


def shown_names(case: Case) -> dict[str, str]:
    """Return the id of each unit and store, by the name of its resource. A store with a unit's id keeps that name."""
    units = case.grid.resource_names
    stores = {store_name(store): store_name(store) if store.id in units else store.id for store in case.stores}
    return {name: unit for unit, name in units.items()} | stores


class DayAhead:
    """The plans of a study. `days` yields them in order of time."""

    def __init__(self, case: Case, days: Iterator[PlannedDay] | DayPlans, results: _Results | None = None) -> None:
        """`results` are those that a simulation collects. Without them, call `record`."""
        self._plans = days if isinstance(days, DayPlans) else DayPlans(days)
        self._id_of = shown_names(case)
        self._cleared = {} if results is None else results

    def offers(self, interval: MarketInterval, usual: Sequence[Offer], asset: str) -> list[Offer]:
        """Return the usual offers with those of planned units replaced, and the offers of stores."""
        day, number = self._place(interval)
        planned = (replace(one, id=self._id_of[name], asset=asset) for name, one in day.offers(number).items())
        return list({offer.id: offer for offer in (*usual, *planned)}.values())

    def _place(self, interval: MarketInterval) -> tuple[PlannedDay, int]:
        try:
            return self._plans.place(interval.start_s)
        except KeyError:
            raise CommitmentError(f"no day has an interval at {interval.time}; give an interval of the case") from None

    def record(self, interval: MarketInterval, dispatch: Sequence[UnitDispatch], price_at: Mapping[str, float]) -> None:
        """Note the market's result. `price_at` has the price of each site, per MWh."""
        cleared = {unit.unit: (watts(unit.mw), price_at[unit.bus]) for unit in dispatch}
        self._cleared[interval.start_s] = {name: cleared[unit] for name, unit in self._id_of.items() if unit in cleared}

    @property
    def warnings(self) -> tuple[str, ...]:
        return tuple(warning for day in self._plans.reached for warning in day.warnings)

    def plan_rows(self, interval: MarketInterval) -> Iterator[PlanRow]:
        day, number = self._place(interval)
        for region, unit, plan in day.units:
            output, cost = day.outputs[unit.name][number], switching_costs_micro(unit, plan.on)[number] / MILLION
            powers_w = (plan.power_w[number], output.min_w, output.max_w, plan.reserve_w[number])
            planned_mw, low_mw, high_mw, reserve_mw = (power_w / W_PER_MW for power_w in powers_w)
            name, is_on = self._id_of[unit.name], int(plan.on[number])
            yield PlanRow(interval.time, name, region, is_on, planned_mw, low_mw, high_mw, reserve_mw, cost)

    def payment_rows(self) -> Iterator[PaymentRow]:
        for day in self._whole_days():
            for one in day.accounts(self._cleared):
                if one.cost or one.revenue:
                    yield PaymentRow(day.intervals[0].time, self._id_of[one.unit], *one[1:])

    def report(self) -> DayAheadReport:
        days, rows = self._whole_days(), list(self.payment_rows())
        starts = broken = 0
        for day in days:
            for _, unit, plan in day.units:
                starts += sum(plan.on[number] for number, _ in switches(unit, plan.on))
                power_w = tuple(self._cleared[one.start_s][unit.name][0] for one in day.intervals)
                broken += len([*broken_limits(unit, replace(plan, power_w=power_w))])
        regions = dict.fromkeys(region for day in days for region in day.inputs)
        paid = {region: sum(row.side_payment for row in rows if row.region == region) for region in regions}
        sent = sum(day.stage.bytes_sent for day in days)
        return DayAheadReport(len(days), starts, sum(row.switching_cost for row in rows), paid, broken, sent)

    def _whole_days(self) -> list[PlannedDay]:
        return [day for day in self._plans.reached if day.is_cleared(self._cleared)]
