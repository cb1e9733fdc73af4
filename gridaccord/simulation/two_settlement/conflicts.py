"""Settles conflicts between a unit's series and its rules, so that the rest of a day always has a plan.

An outage can leave a unit in a state from which it cannot follow its series. The plan then expects what real time does:

* Limits that move by more than a ramp win over that ramp.
* An outage ends a run, whatever the unit's power and its minimum up time.
* The minimum down time and the limit of a start win over a duty to run.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import pairwise

from coordinator.scheduling import unit_steps
from coordinator.scheduling.bands import Band, within
from coordinator.scheduling.costs import switches
from coordinator.scheduling.model import Assets, Output, Unit
from coordinator.scheduling.programs.feasibility import is_possible


def with_possible_units(assets: Assets) -> Assets:
    """Return assets in which each unit can keep its rules. Units without a conflict stay as they are."""
    count = assets.count
    units = (unit if is_possible(unit, count, assets.duration_s) else _eased(unit, count) for unit in assets.units)
    return replace(assets, units=tuple(units))


def kept_on(unit: Unit, sold_on: Sequence[bool], duration_s: int) -> Unit:
    """Return a unit that must run in the periods for which it has sold, if its rules still allow that."""
    first = 0 if unit.before.on else unit.min_down - unit.before.intervals
    periods = {period for period, is_on in enumerate(sold_on) if is_on and period >= first}
    kept = replace(unit, must_run_in=tuple(sorted({*unit.must_run_in, *periods})))
    return kept if is_possible(kept, len(sold_on), duration_s) else unit


def _eased(unit: Unit, count: int) -> Unit:
    """Return a unit whose rules just permit the jumps of its series. Its outputs end where its true ramps do."""
    outputs = tuple(_reachable_outputs(unit, count))
    on = [output is not None for output in outputs]
    runs = (lasted for period, lasted in switches(unit, on) if not on[period])
    eased = replace(unit, outputs=outputs, min_up=min([unit.min_up, *runs]))
    before = Output(unit.before.power_w[0]) if unit.before.power_w else None
    for earlier, later in pairwise((before, *outputs)):
        if earlier and later:
            ramp_up_w = max(eased.ramp_up_w, later.max_w - earlier.max_w)
            ramp_down_w = max(eased.ramp_down_w, earlier.min_w - later.min_w)
            eased = replace(eased, ramp_up_w=ramp_up_w, ramp_down_w=ramp_down_w)
        elif earlier:
            eased = replace(eased, stop_w=max(eased.stop_w, earlier.min_w))
    return eased


def _reachable_outputs(unit: Unit, count: int) -> Iterator[Output | None]:
    """Yield the power that a unit can reach in each period, if it runs whenever it can."""
    state = unit.before
    for number, output in enumerate(map(unit.output, range(count))):
        band = None
        if output and unit_steps.may_be_on(unit, state, number):
            # With its ends swapped, a range gives what the unit reaches from some power in it, instead of from each.
            reach = unit_steps.reach(unit, replace(state, power_w=state.power_w and state.power_w[::-1]))
            band = Band(*(min(max(end_w, output.min_w), output.max_w) for end_w in reach))
        state = unit_steps.after(state, band)
        yield within(output, band) if output and band else None
