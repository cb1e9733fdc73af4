"""Replaces the true costs in the inputs of a plan by the offers of strategies."""

from __future__ import annotations

from collections.abc import Callable, Container, Mapping
from dataclasses import replace

from actors.fleet.bidders import as_curve, as_output
from actors.fleet.minimums import is_withheld
from coordinator.interval.statements.schedules import Curve
from coordinator.market.offers import Offer
from coordinator.scheduling import unit_steps
from coordinator.scheduling.bands import Band, within
from coordinator.scheduling.disclosure import RegionDay
from coordinator.scheduling.model import Output, State, Store, Unit
from coordinator.scheduling.programs.feasibility import is_possible


def with_strategies(day: RegionDay, strategic: Container[str], ask: Callable[[str, int, Curve], Curve]) -> RegionDay:
    """Return a day with the offers of strategies. Its look-ahead stays as it is.

    `ask` takes a resource, a period and the true cost, and returns the offer. Units must have their first state.
    """

    def offered_unit(unit: Unit) -> Unit:
        outputs: list[Output | None] = []
        withheld = set()
        for period, cost in enumerate(map(unit.output, range(day.assets.count))):
            if cost is None:
                outputs.append(None)
            elif is_withheld(offer := ask(unit.name, period, as_curve(cost)), as_curve(cost)):
                outputs.append(within(cost, Band(cost.min_w, max(cost.min_w, _ramped_down_w(unit, period + 1)))))
                withheld.add(period)
            else:
                outputs.append(as_output(offer))
        # A withheld unit is not available, unless its own rules make it run. It then has only its lowest power.
        if off := {period for period in withheld if _may_be_off(unit, period)}:
            absent = unit.with_outputs([None if period in off else output for period, output in enumerate(outputs)])
            if is_possible(absent, day.assets.count, day.assets.duration_s):
                return absent
        return unit.with_outputs(outputs)

    def offered(period: int, cost: Offer) -> Offer:
        return ask(cost.id, period, Curve.of(cost)).offer(cost.id, cost.bus) if cost.id in strategic else cost

    units = tuple(offered_unit(unit) if unit.name in strategic else unit for unit in day.assets.units)
    offers = [[offered(period, cost) for cost in costs] for period, costs in enumerate(day.offers)]
    curved = {name: costs for name, costs in day.curved.items() if name not in strategic}
    return replace(day, assets=replace(day.assets, units=units), offers=offers, curved=curved)


def with_marked_up_stores(day: RegionDay, mark_ups: Mapping[str, int]) -> RegionDay:
    """Return a day whose stores add these amounts to their prices, by name.

    To ask more for each MWh is to act as if selling cost that much more, and buying that much less.
    """

    def marked_up(store: Store) -> Store:
        added = mark_ups[store.name]
        intervals = (
            now._replace(charge_price=now.charge_price - added, discharge_price=now.discharge_price + added)
            for now in store.intervals
        )
        return store.with_intervals([*intervals])

    stores = tuple(marked_up(store) if store.name in mark_ups else store for store in day.assets.stores)
    return replace(day, assets=replace(day.assets, stores=stores))


def _ramped_down_w(unit: Unit, periods: int) -> int:
    """Return the power to which a unit's ramp can take it in the first periods of a day, regardless of its minimum."""
    return unit.before.power_w[1] - periods * unit.ramp_down_w if unit.before.power_w else 0


def _may_be_off(unit: Unit, period: int) -> bool:
    lowest_w = _ramped_down_w(unit, period)
    state = State(unit.before.on, unit.before.intervals + period, (lowest_w, lowest_w))
    return unit_steps.may_be_off(unit, state) and not unit.has_to_run(period)
