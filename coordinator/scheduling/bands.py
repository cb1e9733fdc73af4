"""The power that a unit may offer in each interval: a band around its plan.

Any power in one band can be followed by any power in the next without breaking a limit. So the market of an interval
needs no result of another, and the planned dispatch is always among its choices.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from typing import NamedTuple

from coordinator.scheduling.costs import cost_micro_per_h, switches
from coordinator.scheduling.model import Assets, Output, Plan, State, Unit, UnitPlan
from coordinator.scheduling.storage import last_energies_wh

_LONGEST = 2**32 - 1
_NEARLY = 0.975
"""With fixed losses, a plan leaves 2 % of each ramp to the market."""
_POWER_PER_SLACK = 5000


class Band(NamedTuple):
    low_w: int
    high_w: int


def own_limits(unit: Unit, on: tuple[bool, ...], number: int) -> Band:
    """Return the least power, and the most power with reserve, without the ramps between intervals of the day."""
    output = unit.output(number)
    if output is None or not on[number]:
        return Band(0, 0)
    low_w, high_w = output.min_w, output.max_w
    if not (on[number - 1] if number else unit.before.on):
        high_w = min(high_w, unit.start_w)
    elif not number and unit.before.power_w:
        low_w = max(low_w, unit.before.power_w[1] - unit.ramp_down_w)
        high_w = min(high_w, unit.before.power_w[0] + unit.ramp_up_w)
    if number + 1 < len(on) and not on[number + 1]:
        high_w = min(high_w, unit.stop_w)
    return Band(low_w, high_w)


def bands(unit: Unit, plan: UnitPlan) -> list[Band]:
    """Return the band of each interval. The plan must have passed `check_plan`.

    Two neighbouring intervals share the part of a ramp that the plan leaves unused. Each gets half, and then whatever
    the other cannot use. The last interval leaves half of each ramp to the next day, and keeps to `end_w`.
    """
    count = len(plan.on)
    limits = [own_limits(unit, plan.on, number) for number in range(count)]
    lowest = [low_w for low_w, _ in limits]
    highest = [high_w - reserve_w for (_, high_w), reserve_w in zip(limits, plan.reserve_w, strict=True)]
    lowest[-1] = max(lowest[-1], plan.power_w[-1] - unit.ramp_up_w // 2)
    highest[-1] = min(highest[-1], plan.power_w[-1] + unit.ramp_down_w // 2)
    if plan.end_w:
        lowest[-1], highest[-1] = max(lowest[-1], plan.end_w[0]), min(highest[-1], plan.end_w[1])
    # Each entry (a, b, most) says that the top of band a is at most `most` above the bottom of band b.
    ramps = []
    for number in range(1, count):
        if plan.on[number - 1] and plan.on[number]:
            ramps.append((number, number - 1, unit.ramp_up_w - plan.reserve_w[number]))
            ramps.append((number - 1, number, unit.ramp_down_w))
    low, high = list(lowest), list(highest)
    for top, bottom, most_w in ramps:
        high[top] = min(high[top], plan.power_w[top] + (most_w - plan.power_w[top] + plan.power_w[bottom]) // 2)
    for top, bottom, most_w in ramps:
        low[bottom] = max(low[bottom], high[top] - most_w)
    for top, bottom, most_w in ramps:
        highest[top] = min(highest[top], low[bottom] + most_w)
    return [Band(*ends) for ends in zip(low, highest, strict=True)]


def slack_w(output: Output) -> int:
    """Return how far from its planned power a unit is still at the plan. This covers the margins of a plan."""
    return output.max_w // _POWER_PER_SLACK


def held_intervals(unit: Unit, plan: UnitPlan) -> list[int]:
    """Return the intervals in which a band keeps a unit from passing its planned power, for a ramp or for reserve.

    They include both ends of a used-up ramp. A unit at its own limit there still bears the cost of that ramp.
    """
    held = [*tight_intervals(unit, plan)]
    for number, (power_w, band) in enumerate(zip(plan.power_w, bands(unit, plan), strict=True)):
        if plan.on[number] and (output := unit.output(number)):
            is_held_up = output.min_w < band.low_w >= power_w - slack_w(output)
            is_held_down = output.max_w > band.high_w <= power_w + slack_w(output)
            held += [number] * (is_held_up or is_held_down)
    return sorted({*held})


def tight_intervals(unit: Unit, plan: UnitPlan) -> Iterator[int]:
    """Yield the intervals before and after each ramp that a plan uses up, if the ramp is narrower than the unit."""
    for number in range(1, len(plan.on)):
        if (
            plan.on[number - 1]
            and plan.on[number]
            and (before := unit.output(number - 1))
            and (now := unit.output(number))
        ):
            rise_w = plan.power_w[number] - plan.power_w[number - 1]
            ramps = (
                (unit.ramp_up_w, rise_w + plan.reserve_w[number], now.max_w - before.min_w),
                (unit.ramp_down_w, -rise_w, before.max_w - now.min_w),
            )
            if any(_NEARLY * ramp_w <= used_w and ramp_w < range_w for ramp_w, used_w, range_w in ramps):
                yield from (number - 1, number)


def offers(unit: Unit, plan: UnitPlan) -> list[Output]:
    """Return the unit's offer in each interval: its costs within its band, or nothing while it is off."""
    return [
        within(output, band) if plan.on[number] and (output := unit.output(number)) else Output(0)
        for number, band in enumerate(bands(unit, plan))
    ]


def within(output: Output, band: Band) -> Output:
    """Return the part of an output that lies in a band."""
    steps, left_w = [], output.min_w
    for width_w, price in output.steps:
        inside_w = min(left_w + width_w, band.high_w) - max(left_w, band.low_w)
        # An anchor stays if the band has its power.
        if inside_w > 0 or inside_w == width_w:
            steps.append((inside_w, price))
        left_w += width_w
    return Output(band.low_w, tuple(steps), cost_micro_per_h(output, band.low_w))


def state_after(unit: Unit, plan: UnitPlan) -> State:
    """Return the state in which a unit begins the next day."""
    since = max((number for number, _ in switches(unit, plan.on)), default=-unit.before.intervals)
    low_w, high_w = bands(unit, plan)[-1]
    return State(plan.on[-1], min(len(plan.on) - since, _LONGEST), (low_w, high_w) if plan.on[-1] else None)


def begun(unit: Unit, state: State) -> Unit:
    """Return a unit that begins its day in a state. The state is eased if the unit's series leave it no way to go on.

    An outage therefore cuts a unit off, even if it is too high to stop or has not run for its minimum time.
    """
    numbers = range(len(unit.outputs))
    if not state.on:
        forced = numbers if len(numbers) > 1 else (0, *unit.must_run_in)
        waited = (unit.min_down - number for number in forced if unit.has_to_run(number))
        return replace(unit, before=replace(state, intervals=max([state.intervals, *waited])))
    intervals, power_w, is_held = state.intervals, state.power_w, True
    for number in numbers:
        output, least_w, most_w = unit.output(number), 0, unit.stop_w + number * unit.ramp_down_w
        if output is not None:
            is_held &= unit.has_to_run(number) or number < unit.min_up - intervals
            least_w = output.min_w - (number + 1) * unit.ramp_up_w if is_held else 0
            most_w = max(output.max_w + (number + 1) * unit.ramp_down_w, 0 if is_held else most_w)
        if power_w:
            power_w = (min(max(power_w[0], least_w), most_w), min(max(power_w[1], least_w), most_w))
        if output is None:
            intervals = max(intervals, unit.min_up - number)
            break
    return replace(unit, before=State(True, intervals, power_w))


def continued(assets: Assets, earlier: Assets, plan: Plan) -> Assets:
    """Return the assets of a day, beginning in the state in which the plan of the day before leaves them."""
    units = zip(assets.units, earlier.units, plan.units, strict=True)
    stores = zip(assets.stores, last_energies_wh(earlier, plan), strict=True)
    return replace(
        assets,
        units=tuple(begun(unit, state_after(old, planned)) for unit, old, planned in units),
        stores=tuple(replace(store, initial_wh=min(max(left_wh, 0), store.max_wh)) for store, left_wh in stores),
    )
