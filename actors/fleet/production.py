"""The production cost of a dispatch, and the value of stored energy.

Production cost is the true cost of the energy that units inject. It differs from the market's objective, which also
includes the bids of stores, the mark-ups of strategies and the penalties for shed demand. The commands `couple`,
`clear`, `run` and `sweep` all use this module, so that a dispatch has the same cost everywhere.
"""

from __future__ import annotations

from collections.abc import Container, Iterable, Sequence
from dataclasses import dataclass

from actors.fleet.plan import CHP, CONVERTER, LOAD, MILLION, STORES, UNIT, FleetPlan, PlannedStore
from coordinator.interval.statements.schedules import Curve
from coordinator.interval.statements.topics import Interval
from coordinator.market.fixed_point import PRICE_BITS
from coordinator.market.offers import MICRO, Step
from topology.units import W_PER_MW

_WITHOUT_FUEL = tuple(prefix for prefix in STORES if prefix != CHP)
_NO_LOADS = (*STORES, UNIT, CONVERTER)


@dataclass(frozen=True, slots=True)
class Operation:
    """The totals of all resources in an interval. Power is in MW, costs are in money per hour.

    `flexed_mw` is demand that customers gave up because the price was too high. `flexed_cost` is what they would have
    been willing to pay for it. `shed_mw` is demand that could not be served. `curtailed_mw` is power that was offered
    at no cost and not injected. The costs here include neither shed demand nor curtailed power. The demand of a unit
    that can withdraw power is what it withdraws, and not its whole range.
    """

    production_cost: float
    flexed_cost: float
    demand_mw: float
    curtailed_mw: float
    flexed_mw: float
    shed_mw: float
    charged_mw: float
    discharged_mw: float


def operation(rows: Iterable[tuple[str, Curve, int]], stores: Container[str] = ()) -> Operation:
    """Add up the resources' costs and power. Each row has the resource's name, its offer and its injection in W.

    A unit with a strategy can offer any price, so pass its true cost (from `honest_offers`) instead of its offer.
    `stores` has the names of stores, because that of a battery may begin like a unit's.
    """
    given = list(rows)
    without_fuel = {
        name for name, _, _ in given if name.startswith(_WITHOUT_FUEL) or (name in stores and name.startswith(UNIT))
    }
    stored = [power_w for name, _, power_w in given if name in without_fuel]
    given = [row for row in given if row[0] not in without_fuel]
    others = [(curve, power_w) for _, curve, power_w in given]
    free = [(curve, power_w) for name, curve, power_w in given if not name.startswith((CHP, CONVERTER))]
    loads = [(curve, power_w) for name, curve, power_w in given if curve.fixed_w < 0 and not name.startswith(_NO_LOADS)]
    shed_w = sum(_shed_w(curve, power_w) for curve, power_w in others)
    served_w = -sum(min(power_w, 0) for _, power_w in others)
    flexed_w = sum(min(power_w, 0) - curve.fixed_w - _shed_w(curve, power_w) for curve, power_w in loads)
    return Operation(
        production_cost=sum(production_cost(curve, power_w) for curve, power_w in others),
        flexed_cost=sum(_steps_cost(curve, curve.fixed_w, min(power_w, 0)) for curve, power_w in loads),
        demand_mw=(served_w + flexed_w + shed_w) / W_PER_MW,
        curtailed_mw=sum(_curtailed_w(curve, power_w) for curve, power_w in free) / W_PER_MW,
        flexed_mw=flexed_w / W_PER_MW,
        shed_mw=shed_w / W_PER_MW,
        charged_mw=-sum(min(power_w, 0) for power_w in stored) / W_PER_MW,
        discharged_mw=sum(max(power_w, 0) for power_w in stored) / W_PER_MW,
    )


def honest_offers(plans: Iterable[FleetPlan]) -> dict[tuple[Interval, str], Curve]:
    """Return the true costs of fuel-burning stores and of units with a strategy or a position. Others offer at cost."""
    costs: dict[tuple[Interval, str], Curve] = {}
    for plan in plans:
        for number, interval in enumerate(plan.intervals):
            units = (unit for unit in plan.resources if unit.strategy or unit.course)
            costs |= {(interval, unit.name): unit.curves[number] for unit in units}
            costs |= {
                (interval, store.name): Curve(0, (Step(store.limits_in(number).charge_w, store.fuel_micro_per_mwh),))
                for store in plan.stores
                if store.fuel_micro_per_mwh is not None
            }
    return costs


def production_cost(curve: Curve, power_w: int) -> float:
    """Return the cost per hour of an injection, according to an offer. A withdrawal costs nothing."""
    fixed = curve.fixed_cost_micro_per_h / MICRO if curve.fixed_w >= 0 else 0.0
    return fixed + _steps_cost(curve, max(curve.fixed_w, 0), power_w)


def profit(cost: Curve, power_w: int, price_per_mwh: float) -> float:
    """Return a unit's revenue minus its cost, per hour. `cost` is the unit's true cost curve.

    If the unit withdraws power, its profit is what it would be willing to pay, less what it actually pays.
    """
    value_of_withdrawal = _steps_cost(cost, power_w, 0)
    return price_per_mwh * power_w / W_PER_MW + value_of_withdrawal - production_cost(cost, power_w)


def per_mwh(price_fixed: int) -> float:
    """Convert a price from 2**-20 micro-units per MWh to money per MWh."""
    return price_fixed / (MICRO << PRICE_BITS)


def _steps_cost(curve: Curve, low_w: int, high_w: int) -> float:
    """Return the cost per hour of raising the injection from `low_w` to `high_w`, at the offer's prices."""
    start_w, exact = curve.fixed_w, 0
    for width_w, price in curve.steps:
        end_w = start_w + width_w
        exact += max(0, min(end_w, high_w) - max(start_w, low_w)) * price
        start_w = end_w
    return exact / MICRO**2


def _shed_w(curve: Curve, power_w: int) -> int:
    """Return the demand in W that is shed. Demand that customers give up voluntarily does not count."""
    return max(0, min(power_w, 0) - curve.fixed_w - sum(step.width_w for step in curve.steps))


def _curtailed_w(curve: Curve, power_w: int) -> int:
    """Return the power in W that a unit offers at no cost and does not inject."""
    free_w = curve.fixed_w + sum(step.width_w for step in curve.steps if step.price_micro_per_mwh <= 0)
    return max(0, free_w - max(power_w, 0)) if free_w > 0 else 0


def unlimited_price(offers: Iterable[tuple[str, Curve]]) -> int:
    """Return the price, in micro-units per MWh, at which units would meet all demand if no line had a limit.

    Each offer comes with the name of its resource. The result ignores both stores and flexible demand.
    """
    steps: list[Step] = []
    missing_w = price = 0
    for name, curve in offers:
        if not name.startswith((*STORES, CONVERTER)):
            missing_w -= curve.fixed_w
            steps += () if name.startswith(LOAD) and curve.fixed_w < 0 else curve.steps
    for step in sorted(steps, key=lambda step: step.price_micro_per_mwh):
        if missing_w <= 0:
            break
        missing_w, price = missing_w - step.width_w, step.price_micro_per_mwh
    return price


def stored_price(prices_micro_per_mwh: Sequence[int], store: PlannedStore) -> int:
    """Return the value of a stored MWh in micro-units, based on the mean of these prices.

    For a battery, this is the revenue from selling the MWh at the mean price, after losses. Some stores, such as heat
    pumps, cannot sell their energy. For these stores, the value is the cost of storing another MWh at the mean price.

    Price takers call this function with their forecasts, to value the energy left at the end of a run. The result
    tables pass the prices from `gridaccord.scenario.forecast`, which have no random error.
    """
    mean = store.charging_price(sum(prices_micro_per_mwh) // max(1, len(prices_micro_per_mwh)))
    if any(limits.discharge_w for limits in store.limits):
        return mean * store.physics_in(0).discharge_ppm // MILLION
    return mean * MILLION // store.physics_in(0).charge_ppm
