"""The day-ahead stage of a study: its plans as rows, and what units cost and earn under them."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

from coordinator.scheduling.check import broken_limits
from coordinator.scheduling.costs import switches, switching_costs_micro
from coordinator.scheduling.model import MILLION
from gridaccord.planning.schedules.actual import broken_in_real_time
from gridaccord.planning.schedules.inputs import store_name
from gridaccord.planning.schedules.planning import DayPlans
from gridaccord.scenario.cases import MarketInterval
from gridaccord.simulation.commitment import Sold
from gridaccord.simulation.setting import Setting
from gridaccord.simulation.simulation import Simulation
from gridaccord.simulation.two_settlement.market_days import TOTALS
from topology.arrays import FloatArray
from topology.grid import Case
from topology.units import W_PER_MW

COMMITTED = "day-ahead commitment: units keep their minimums, minimum times, ramps and reserve"
SOLD_COLUMNS = {
    "day_ahead_prices": "time bus price",
    "reserve_prices": "time product price",
    "positions": "time resource bus position_mw dispatched_mw reserve_up_mw reserve_down_mw"
    " day_ahead_payment real_time_payment reserve_payment side_payment",
}
"""The tables of a market in two stages."""
_Cells = Sequence[str | float]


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
    plans: tuple[dict[str, Any], ...]
    """The fields of each day's `PlanCost`."""
    real_time: dict[str, float] | None
    """The totals that only a market in two stages has."""


def shown_names(case: Case) -> dict[str, str]:
    """Return the id of each unit and store, by the name of its resource. A store with a unit's id keeps that name."""
    units = case.grid.resource_names
    stores = {store_name(store): store_name(store) if store.id in units else store.id for store in case.stores}
    return {name: unit for unit, name in units.items()} | stores


class DayAhead:
    """The plans so far of a simulation that has planned days."""

    def __init__(self, simulation: Simulation) -> None:
        days = simulation.days
        assert days is not None, "the caller has checked this"
        self._simulation = simulation
        self._passed = days.accounts.passed
        self._plans = DayPlans(days.planned) if days.has_positions else simulation.setting.plans
        self._id_of = shown_names(simulation.setting.market.case)

    def plan_rows(self, interval: MarketInterval) -> Iterator[PlanRow]:
        day, number = self._plans.place(interval.start_s)
        for region, unit, plan in day.units:
            output, cost = day.outputs[unit.name][number], switching_costs_micro(unit, plan.on)[number] / MILLION
            if day.priced and plan.on[number]:
                output = unit.output(number) or output
            powers_w = (plan.power_w[number], output.min_w, output.max_w, plan.reserve_w[number])
            planned_mw, low_mw, high_mw, reserve_mw = (power_w / W_PER_MW for power_w in powers_w)
            name, is_on = self._id_of[unit.name], int(plan.on[number])
            yield PlanRow(interval.time, name, region, is_on, planned_mw, low_mw, high_mw, reserve_mw, cost)

    def payment_rows(self) -> Iterator[PaymentRow]:
        for day in self._passed:
            for one in day.accounts:
                if one.cost or one.revenue:
                    yield PaymentRow(day.intervals[0].time, self._id_of[one.unit], *one[1:])

    def report(self) -> DayAheadReport:
        days, rows = self._passed, list(self.payment_rows())
        starts = broken = 0
        for day in days:
            for _, unit, real in day.units:
                starts += sum(real.on[number] for number, _ in switches(unit, real.on))
                if day.planned.priced:
                    broken += len([*broken_in_real_time(unit, real, has_losses=day.planned.stage.has_losses)])
                else:
                    broken += len([*broken_limits(unit, real)])
        regions = dict.fromkeys(region for day in days for region in day.planned.inputs)
        paid = {region: sum(row.side_payment for row in rows if row.region == region) for region in regions}
        sent = sum(day.planned.stage.bytes_sent for day in days)
        plans = tuple(cost._asdict() for day in days if (cost := day.planned.cost))
        switching_cost = sum(row.switching_cost for row in rows)
        totals = self._simulation.totals
        real_time = {name: totals[name] for name in TOTALS} if self._simulation.stages else None
        return DayAheadReport(len(days), starts, switching_cost, paid, broken, sent, plans, real_time)


def sold_rows(setting: Setting, sold: Sold, power_mw: FloatArray) -> dict[str, list[_Cells]]:
    """Return the rows of an interval in each of the `SOLD_COLUMNS`, without its time."""
    network = setting.market.network_of(setting.market.case.grid)
    real = slice(network.real_bus_count)
    buses = (network.real_id[site] for site in setting.tables.sites)
    powers = (sold.position_mw, power_mw, sold.up_mw, sold.down_mw)
    money = (sold.day_ahead_payment, sold.real_time_payment, sold.reserve_payment, sold.side_payment)
    of_resources = zip(setting.resources, buses, *(one.tolist() for one in (*powers, *money)), strict=True)
    rows: dict[str, Iterable[_Cells]] = {
        "day_ahead_prices": zip(network.bus_ids[real], sold.prices[real].tolist(), strict=True),
        "reserve_prices": sold.reserve_prices.items(),
        "positions": of_resources,
    }
    return {name: list(own) for name, own in rows.items()}
