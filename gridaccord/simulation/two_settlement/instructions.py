"""What real time has asked of units beyond their day-ahead plan. Uplift covers the losses from following this."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import groupby

from coordinator.extensions.day_ahead.books import Instruction
from coordinator.interval.statements.topics import Interval
from coordinator.scheduling.costs import as_operated, cost_micro_per_h
from coordinator.scheduling.model import Directive, Output, Unit, UnitPlan
from gridaccord.simulation.two_settlement.operating import RunningUnit


def instructions(
    running: RunningUnit, offered: Unit, sold: UnitPlan, numbers: range, first: Interval
) -> Iterator[Instruction]:
    """Yield the instructions of a day that has ended. `numbers` are those of its intervals, from `first` on."""
    start_s = first.start_s
    for directive, spell in groupby(_directives(running, offered, sold, numbers)):
        end_s = start_s + len([*spell]) * first.duration_s
        if directive is not None:
            yield Instruction(offered.name, start_s, end_s, *directive, for_market=True)
        start_s = end_s


def _directives(running: RunningUnit, offered: Unit, sold: UnitPlan, numbers: range) -> Iterator[Directive | None]:
    """Yield each interval's directive, or None where the plan holds.

    Real time also adapts to a unit's own outage. That is no instruction, so the plan holds until the unit is back.
    """
    real = running.operated
    registered, _ = as_operated(offered, sold.on, real.power_w)
    has_failed = False
    for place, number in enumerate(numbers):
        period = place * len(sold.on) // len(numbers)
        position_w = sold.power_w[period]
        power_w = real.power_w[place]
        actual = running.model.output(place)
        is_short = sold.on[period] if actual is None else actual.max_w < position_w
        is_out = actual is None and offered.output(period) is not None
        low_w, high_w = running.bidder.course.positions[number].corridor_w or (position_w, position_w)
        setpoint_w = min(max(position_w, low_w), high_w, running.bidder.curves[number].highest_w)
        has_failed = is_short or is_out or (has_failed and (not real.on[place] or setpoint_w < position_w))
        if actual is None or not real.on[place]:
            directive = Directive(has_failed and sold.on[period])
        elif (curve := running.bidder.curves[number]).highest_w < actual.min_w and not has_failed:
            # The market has slowed down a start or a stop.
            directive = Directive(True, curve.fixed_w, Output(curve.fixed_w, (), curve.fixed_cost_micro_per_h))
        else:
            is_held = not has_failed and max(setpoint_w, actual.min_w) != max(position_w, actual.min_w)
            is_unregistered = power_w > (offered.output(period) or Output(0)).max_w
            is_dearer = cost_micro_per_h(actual, power_w) > cost_micro_per_h(
                registered.output(place) or Output(0), power_w
            )
            has_new_costs = offered.output(period) is None or (is_unregistered and is_dearer)
            directive = Directive(True, max(setpoint_w, 0) if is_held else None, actual if has_new_costs else None)
        yield None if directive == Directive(sold.on[period]) else directive
