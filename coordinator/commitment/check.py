"""The checks of validators, in integers: units are well-formed, and a plan keeps all their limits."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import pairwise

from coordinator.commitment.costs import switches
from coordinator.commitment.model import (
    INTERVALS_MAX,
    MILLION,
    NO_LIMIT_W,
    Assets,
    CommitmentError,
    Plan,
    Store,
    Unit,
    UnitPlan,
)
from coordinator.commitment.storage import TOLERANCE_WH, energies_wh
from coordinator.market.errors import OfferError
from coordinator.market.offers import MarketRules, check_offer


def check_assets(assets: Assets, rules: MarketRules) -> None:
    """Raise CommitmentError, which names the unit or store, unless all of them are well-formed."""
    if not 1 <= assets.count <= INTERVALS_MAX or assets.duration_s < 1:
        raise CommitmentError(f"a day has {assets.count} intervals; give 1 to {INTERVALS_MAX}, of a second or more")
    for unit in assets.units:
        for remedy in _unit_remedies(unit, assets.count, rules):
            raise CommitmentError(f"unit {unit.name} is not valid; {remedy}")
    for store in assets.stores:
        for remedy in _store_remedies(store, assets.count):
            raise CommitmentError(f"store {store.name} is not valid; {remedy}")


def _unit_remedies(unit: Unit, count: int, rules: MarketRules) -> Iterator[str]:
    if len(unit.outputs) not in (1, count):
        yield f"give one output, or one for each of the {count} intervals"
    for output in dict.fromkeys(filter(None, unit.outputs)):
        if not 0 <= output.min_w <= output.max_w <= NO_LIMIT_W:
            yield f"give a power from 0 to {NO_LIMIT_W} W"
        try:
            check_offer(output.offer(unit.name, "of the unit"), rules)
        except OfferError:
            yield "give steps of positive width, at rising prices between the market's floor and cap"
    if min(unit.min_up, unit.min_down, unit.before.intervals) < 1:
        yield "give minimum times, and a time in its first state, of one interval or more"
    limits_w = (unit.ramp_up_w, unit.ramp_down_w, unit.start_w, unit.stop_w, unit.max_reserve_w)
    if not all(0 <= power_w <= NO_LIMIT_W for power_w in limits_w):
        yield f"give ramps and a reserve from 0 to {NO_LIMIT_W} W"
    if unit.before.power_w and not 0 <= unit.before.power_w[0] <= unit.before.power_w[1] <= NO_LIMIT_W:
        yield f"give a power before the day from 0 to {NO_LIMIT_W} W"
    if unit.stop_cost_micro < 0 or any(cost < 0 for _, cost in unit.start_costs):
        yield "give costs of starts and stops that are not negative"
    if any(hot[0] >= cold[0] or hot[1] > cold[1] for hot, cold in pairwise(unit.start_costs)):
        yield "give start costs that do not fall with the time off, each time once"


def _store_remedies(store: Store, count: int) -> Iterator[str]:
    if {len(store.charge_w), len(store.discharge_w), len(store.inflow_w)} != {count}:
        yield f"give its powers for each of the {count} intervals"
    if not all(0 <= power_w <= NO_LIMIT_W for power_w in (*store.charge_w, *store.discharge_w)):
        yield f"give powers from 0 to {NO_LIMIT_W} W"
    if not 0 <= store.min_wh <= store.final_wh <= store.max_wh or not 0 <= store.initial_wh <= store.max_wh:
        yield "give a first and a last energy within its limits"
    if not all(0 < share <= MILLION for share in (store.charge_ppm, store.discharge_ppm, store.kept_ppm)):
        yield "give efficiencies above 0 and up to 1, and a loss below 1"


def check_plan(assets: Assets, plan: Plan) -> None:
    """Raise CommitmentError, which names the first broken limit. The assets must have passed `check_assets`."""
    if (len(plan.units), len(plan.stores)) != (len(assets.units), len(assets.stores)):
        raise CommitmentError(f"the plan must have {len(assets.units)} units and {len(assets.stores)} stores")
    series = [*plan.stores, *(one for unit in plan.units for one in (unit.on, unit.power_w, unit.reserve_w))]
    if any(len(one) != assets.count for one in series):
        raise CommitmentError(f"the plan must have {assets.count} intervals for each unit and store")
    for unit, planned in zip(assets.units, plan.units, strict=True):
        for number, problem in broken_limits(unit, planned):
            raise CommitmentError(f"unit {unit.name}, interval {number}: {problem}")
        if planned.end_w and not planned.end_w[0] <= planned.power_w[-1] <= planned.end_w[1]:
            raise CommitmentError(f"unit {unit.name}: its last power is outside the range in which it is to end")
    for store, power_w in zip(assets.stores, plan.stores, strict=True):
        for number, problem in _broken_store_limits(store, power_w, assets.duration_s):
            raise CommitmentError(f"store {store.name}, interval {number}: {problem}")


def check_reserve(required_w: Sequence[int], held_w: Sequence[Sequence[int]]) -> None:
    """Raise CommitmentError unless the regions together hold the required reserve. `held_w` has a row for each."""
    for number, least_w in enumerate(required_w):
        if (total_w := sum(region[number] for region in held_w)) < least_w:
            raise CommitmentError(f"interval {number}: the units hold {total_w} W of reserve, not {least_w} W")


def broken_limits(unit: Unit, plan: UnitPlan) -> Iterator[tuple[int, str]]:
    """Yield each limit that a unit breaks, with the number of the interval. `plan` may hold the market's dispatch."""
    for number, lasted in switches(unit, plan.on):
        verb, least = ("starts", unit.min_down) if plan.on[number] else ("stops", unit.min_up)
        if lasted < least:
            yield number, f"it {verb} after {lasted} intervals, but must wait for {least}"
    was_on, before_w = unit.before.on, unit.before.power_w
    held_before_w = 0
    for number, (is_on, power_w, reserve_w) in enumerate(zip(plan.on, plan.power_w, plan.reserve_w, strict=True)):
        output, top_w = unit.output(number), power_w + reserve_w
        if not is_on:
            if power_w or reserve_w:
                yield number, "it is off, but has power or reserve"
            if unit.has_to_run(number):
                yield number, "it is off, but must run"
            if was_on and before_w and before_w[1] + held_before_w > unit.stop_w:
                yield number, f"it stops from more than {unit.stop_w} W"
        elif output is None:
            yield number, "it is on, but not available"
        elif not output.min_w <= power_w <= top_w <= output.max_w:
            yield number, f"{power_w} W and {reserve_w} W of reserve are outside {output.min_w} to {output.max_w} W"
        elif reserve_w > unit.max_reserve_w:
            yield number, f"it holds more than {unit.max_reserve_w} W of reserve"
        elif not was_on and top_w > unit.start_w:
            yield number, f"it starts with more than {unit.start_w} W"
        elif was_on and before_w and top_w - before_w[0] > unit.ramp_up_w:
            yield number, f"its power and reserve rise by more than {unit.ramp_up_w} W"
        elif was_on and before_w and before_w[1] - power_w > unit.ramp_down_w:
            yield number, f"its power falls by more than {unit.ramp_down_w} W"
        was_on, before_w, held_before_w = is_on, (power_w, power_w), reserve_w


def _broken_store_limits(store: Store, power_w: Sequence[int], duration_s: int) -> Iterator[tuple[int, str]]:
    for number, energy_wh in enumerate(energies_wh(store, power_w, duration_s)):
        if not -store.charge_w[number] <= power_w[number] <= store.discharge_w[number]:
            yield number, f"{power_w[number]} W is outside {-store.charge_w[number]} to {store.discharge_w[number]} W"
        least_wh = store.final_wh if number == len(power_w) - 1 else store.min_wh
        if not least_wh - TOLERANCE_WH <= energy_wh <= store.max_wh + TOLERANCE_WH:
            yield number, f"{energy_wh} Wh is outside {least_wh} to {store.max_wh} Wh"
