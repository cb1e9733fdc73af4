"""The checks of validators, in integers: units are well-formed, and a plan keeps all their limits."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import pairwise

from coordinator.market.errors import OfferError
from coordinator.market.offers import MarketRules, check_offer
from coordinator.scheduling.costs import switches
from coordinator.scheduling.model import (
    ALL_USED,
    INTERVALS_MAX,
    MILLION,
    NO_LIMIT_W,
    Assets,
    CommitmentError,
    Plan,
    Store,
    StoreInterval,
    Unit,
    UnitPlan,
    Unused,
)
from coordinator.scheduling.storage import TOLERANCE_WH, discharged_w, energies_wh, spillable_w

STORE_PRICE_MAX = 10**12
"""With higher costs, the sums of a plan could overflow."""
_MOST_GAIN_PPM = 100 * MILLION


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
    if len(store.series) not in (0, len(StoreInterval._fields)) or {*map(len, store.series)} - {0, 1, count}:
        yield f"give all its series, each with no value, one value, or one for each of the {count} intervals"
    intervals = store.intervals
    last = intervals[-1]
    if not 0 <= last.min_wh <= store.final_wh <= last.max_wh or not 0 <= store.initial_wh <= store.max_wh:
        yield "give a first and a last energy within its limits"
    # A heat pump's gain may vary. It creates no electricity, because it never discharges.
    most_ppm = MILLION if any(store.discharge_w) or store.is_plain else _MOST_GAIN_PPM
    for now in dict.fromkeys(intervals):
        if not (0 < now.charge_ppm <= most_ppm and 0 < now.discharge_ppm <= MILLION and 0 < now.kept_ppm <= MILLION):
            yield "give efficiencies above 0 and up to 1, and a loss below 1"
        if not (0 <= now.min_wh <= now.max_wh <= store.max_wh and 0 <= now.solar_w <= NO_LIMIT_W):
            yield "give levels from 0 to its capacity, and no negative solar power"
        if max(map(abs, now.prices)) > STORE_PRICE_MAX:
            yield f"give costs of at most {STORE_PRICE_MAX // MILLION:,} per MWh"
        if store.burns_fuel and (now.solar_w or any(store.discharge_w)):
            yield "give a store that burns fuel neither solar panels nor power to discharge"
    if not all(abs(kink_w) <= NO_LIMIT_W and 0 <= rise <= STORE_PRICE_MAX for kink_w, rise in store.kinks):
        yield "give a cost that rises with its power"


def check_plan(assets: Assets, plan: Plan) -> None:
    """Raise CommitmentError, which names the first broken limit. The assets must have passed `check_assets`."""
    if (len(plan.units), len(plan.stores)) != (len(assets.units), len(assets.stores)):
        raise CommitmentError(f"the plan must have {len(assets.units)} units and {len(assets.stores)} stores")
    series = [*plan.stores, *(one for unit in plan.units for one in (unit.on, unit.power_w, unit.reserve_w))]
    series += (values for unused in plan.unused for values in (unused.spilled_w, unused.curtailed_w) if values)
    if any(len(one) != assets.count for one in series) or len(plan.unused) not in (0, len(plan.stores)):
        raise CommitmentError(f"the plan must have {assets.count} intervals for each unit and store")
    for unit, planned in zip(assets.units, plan.units, strict=True):
        for number, problem in broken_limits(unit, planned):
            raise CommitmentError(f"unit {unit.name}, interval {number}: {problem}")
        if planned.end_w and not planned.end_w[0] <= planned.power_w[-1] <= planned.end_w[1]:
            raise CommitmentError(f"unit {unit.name}: its last power is outside the range in which it is to end")
    for store, (power_w, unused) in zip(assets.stores, plan.store_plans, strict=True):
        for number, problem in _broken_store_limits(store, power_w, unused, assets.duration_s):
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


def _broken_store_limits(
    store: Store, power_w: Sequence[int], unused: Unused, duration_s: int
) -> Iterator[tuple[int, str]]:
    if store.is_plain and unused != ALL_USED:
        yield 0, "it may spill only the inflow that does not fit"
    for number, energy_wh in enumerate(energies_wh(store, power_w, duration_s, unused)):
        now = store.at(number)
        spilled_w, curtailed_w = unused.at(number)
        if not (0 <= spilled_w <= spillable_w(store, number, duration_s) and 0 <= curtailed_w <= now.solar_w):
            yield number, "it spills or curtails power that it does not have"
        own_w = discharged_w(store, number, power_w[number], unused)
        if not -store.charge_w[number] <= own_w <= store.discharge_w[number]:
            yield number, f"{own_w} W is outside {-store.charge_w[number]} to {store.discharge_w[number]} W"
        if not store.least_wh(number) - TOLERANCE_WH <= energy_wh <= now.max_wh + TOLERANCE_WH:
            yield number, f"{energy_wh} Wh is outside {store.least_wh(number)} to {now.max_wh} Wh"
