"""What a unit's day costs, and the side payment that keeps it from a loss.

Market prices follow marginal costs, so they may not cover a start or the cost of running at minimum power. Consumers
pay the rest. Those of all regions share the part that the day-ahead plan causes.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import replace

from coordinator.market.fixed_point import divide_half_even
from coordinator.scheduling.model import MILLION, NO_LIMIT_W, SECONDS_PER_HOUR, Directive, Output, Store, Unit, Unused
from coordinator.scheduling.storage import discharged_w, energies_wh


def cost_micro_per_h(output: Output, power_w: int) -> int:
    """Return the cost of a running unit at a power. Below its minimum, it costs as much as at its minimum."""
    exact, left_w = 0, max(power_w - output.min_w, 0)
    for width_w, price_micro_per_mwh in output.steps:
        exact += min(width_w, left_w) * price_micro_per_mwh
        left_w -= min(width_w, left_w)
    return output.min_cost_micro_per_h + divide_half_even(exact, MILLION)


def coarse(output: Output, share: float) -> Output:
    """Return an output with fewer steps. It is never dearer, and cheaper by at most this share of its full cost."""
    allowed = share * abs(cost_micro_per_h(output, output.max_w)) * MILLION
    merged = list(_merged(output.steps, allowed)) if output.steps else []
    excess_micro = -(-max((excess for _, excess in merged), default=0) // MILLION)
    return Output(output.min_w, tuple(step for step, _ in merged), output.min_cost_micro_per_h - excess_micro)


def _merged(steps: Sequence[tuple[int, int]], allowed: float) -> Iterator[tuple[tuple[int, int], int]]:
    """Yield steps at mean prices, each with the most by which it exceeds the cost of those that it replaces."""
    total_w = sum(width_w for width_w, _ in steps)
    mean = sum(width_w * price for width_w, price in steps) // total_w
    cheaper = [(width_w, price) for width_w, price in steps if price < mean]
    excess = sum(width_w * (mean - price) for width_w, price in cheaper)
    if excess <= allowed:
        yield (total_w, mean), excess
    else:
        yield from _merged(cheaper, allowed)
        yield from _merged(steps[len(cheaper) :], allowed)


def switches(unit: Unit, on: Sequence[bool]) -> Iterator[tuple[int, int]]:
    """Yield each interval in which a unit starts or stops, and for how many intervals it was in the other state."""
    was_on, since = unit.before.on, -unit.before.intervals
    for number, is_on in enumerate(on):
        if is_on != was_on:
            yield number, number - since
            was_on, since = is_on, number


def start_cost_micro(unit: Unit, intervals_off: int) -> int:
    """Return the cost of a start after this many intervals off."""
    costs = [cost for place, (least, cost) in enumerate(unit.start_costs) if not place or least <= intervals_off]
    return costs[-1] if costs else 0


def switching_costs_micro(unit: Unit, on: Sequence[bool]) -> list[int]:
    """Return the cost of starting or stopping in each interval."""
    costs = [0] * len(on)
    for number, lasted in switches(unit, on):
        costs[number] = start_cost_micro(unit, lasted) if on[number] else unit.stop_cost_micro
    return costs


def day_cost_micro(unit: Unit, on: Sequence[bool], power_w: Sequence[int], duration_s: int) -> int:
    """Return the cost of a unit's starts, stops and production, given its power in each interval."""
    running = ((unit.output(number), power_w[number]) for number, is_on in enumerate(on) if is_on)
    per_h = sum(cost_micro_per_h(output, power) for output, power in running if output is not None)
    return sum(switching_costs_micro(unit, on)) + divide_half_even(per_h * duration_s, SECONDS_PER_HOUR)


def as_operated(
    unit: Unit, planned_on: Sequence[bool], power_w: Sequence[int | None], directives: Sequence[Directive] = ()
) -> tuple[Unit, list[bool]]:
    """Return a unit in the intervals of real time, which may be shorter, and when it has run. None is no schedule.

    It has run if it had power, or if it was planned to and has no minimum. Its last step lasts up to any power.
    `directives` replace the plan.
    """
    parts, outputs, on = len(power_w) // len(planned_on), [], []
    for number, own_w in enumerate(power_w):
        is_wanted, _, output = directives[number] if directives else Directive(planned_on[number // parts])
        output = output or unit.output(number // parts)
        on.append(bool(own_w) or (is_wanted and (own_w is None or not (output and output.min_w))))
        outputs.append(
            output and replace(output, steps=(*output.steps, *((NO_LIMIT_W, p) for _, p in output.steps[-1:])))
        )
    start_costs = tuple((intervals_off * parts, cost) for intervals_off, cost in unit.start_costs)
    before = replace(unit.before, intervals=unit.before.intervals * parts)
    return replace(unit, outputs=tuple(outputs), before=before, start_costs=start_costs), on


def shares_micro(total_micro: int, withdrawn: Sequence[int]) -> list[int]:
    """Divide a sum in proportion to the energy that each consumer withdrew. Without any energy, all shares are 0."""
    whole, so_far, ends = sum(withdrawn), 0, [0]
    for energy in withdrawn:
        so_far += energy
        ends.append(total_micro * so_far // whole if whole else 0)
    return [ends[place + 1] - ends[place] for place in range(len(withdrawn))]


def store_costs_micro_per_h(store: Store, power_w: Sequence[int], unused: Unused, duration_s: int) -> list[int]:
    """Return the cost of a store's plan in each interval: for fuel and wear, for spilling and for holding."""
    costs = []
    for number, level_wh in enumerate(energies_wh(store, power_w, duration_s, unused)):
        own_w = discharged_w(store, number, power_w[number], unused)
        amounts = max(-own_w, 0), max(own_w, 0), unused.at(number)[0], level_wh
        exact = sum(price * amount for price, amount in zip(store.at(number).prices, amounts, strict=True))
        exact += sum(rise * max(amounts[kink_w > 0] - abs(kink_w), 0) for kink_w, rise in store.kinks)
        costs.append(divide_half_even(exact, MILLION))
    return costs


def divided_w(outputs: Sequence[Output], sold_w: int) -> list[int]:
    """Return the power of each offer, if their steps together sell this much. Equal prices share by their widths."""
    powers_w, levels = [one.min_w for one in outputs], dict[int, Counter[int]]()
    for place, output in enumerate(outputs):
        for width_w, price in output.steps:
            levels.setdefault(price, Counter())[place] += width_w
    for _, widths_w in sorted(levels.items()):
        taken_w = min(sold_w, widths_w.total())
        for place, part_w in zip(widths_w, shares_micro(taken_w, list(widths_w.values())), strict=True):
            powers_w[place] += part_w
        sold_w -= taken_w
    return powers_w
