"""Checks that each part of a run begins where the part before has ended.

The verification of a part reads its `Edges` from its ledgers, and from the files that its hub binds.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from itertools import pairwise

from coordinator.interval.statements.topics import Interval
from coordinator.scheduling.bands import begun
from coordinator.scheduling.model import State
from gridaccord.results.collect import RunRecord
from gridaccord.results.interval_outcome import RULES
from gridaccord.results.production import known_stores, store_steps
from gridaccord.results.region_history import RegionHistory
from gridaccord.runs.run_folder import RunFolder
from gridaccord.runs.run_market import stored_choices
from gridaccord.simulation.incidents.shortfall import rounding_wh
from gridaccord.verification.plans.unit_rules import excesses_w, spells
from gridaccord.verification.verdict import Check, Edges, StoreEdges, UnitEdges


def edges_of(record: RunRecord) -> Edges | None:
    """Return how a part of a run begins and ends. Any other folder has no edges."""
    folder = RunFolder(record.folder.path)
    intervals = [ended.interval for ended in record.hub.ended]
    if not (record.facts and intervals and (choices := stored_choices(folder)) and choices.part):
        return None
    stores = {}
    for step in store_steps(known_stores(folder.path, record.histories), record.histories, intervals):
        allowed_wh = rounding_wh(step.store, step.number, step.interval.duration_s)
        stores[step.store.name] = StoreEdges(step.store.first_level, step.after, allowed_wh)
    units = {name: edges for region in record.regions for name, edges in _units(region).items()}
    return Edges(str(folder.manifest().get("config_hash")), intervals[0], intervals[-1], stores, units)


def _units(region: RegionHistory) -> dict[str, UnitEdges]:
    plans = [day.planned for day in region.day_ahead.days.values()]
    if not plans:
        return {}

    def power_w(name: str, interval: Interval) -> int | None:
        rows = region.schedules[interval].schedule.rows if interval in region.schedules else ()
        return next((row.power_w for row in rows if row.resource == name), None)

    states = {}
    for unit, plan in zip(plans[-1].assets.units, plans[-1].plan.units, strict=True):
        last_w = power_w(unit.name, plans[-1].intervals[-1])
        states[unit.name] = State(plan.on[-1], spells(unit, plan.on)[-1][2], None if last_w is None else (last_w,) * 2)
    return {
        unit.name: UnitEdges(unit, plan, power_w(unit.name, plans[0].intervals[0]), states[unit.name])
        for unit, plan in zip(plans[0].assets.units, plans[0].plan.units, strict=True)
        if unit.name in states
    }


def check_seams(parts: Sequence[Edges], whole: Edges) -> Check:
    """Check the parts of a run. `whole` has its scenario, its first and last interval, and its first levels."""
    check = Check("seams", 0.0, "Wh beyond rounding")
    for number, part in enumerate(parts):
        is_own = part.config_hash == whole.config_hash
        check.add_condition(is_own, part.first, "", f"part {number}", "it belongs to another scenario")
    check.add_condition(parts[0].first == whole.first, whole.first, "", "", "no part has the run's first interval")
    check.add_condition(parts[-1].last == whole.last, whole.last, "", "", "no part has the run's last interval")
    _stores(check, whole, parts[0])
    for before, after in pairwise(parts):
        follows = before.last.end_s == after.first.start_s
        check.add_condition(follows, after.first, "", "", "the part does not begin as the part before ends")
        _stores(check, before, after)
        for name in sorted(before.units.keys() ^ after.units.keys()):
            check.add_condition(False, after.first, "", name, "only one of the two parts plans this unit")
        for name in sorted(before.units.keys() & after.units.keys()):
            _unit(check, before.units[name].last, after.units[name], after.first)
    return check


def _stores(check: Check, before: Edges, after: Edges) -> None:
    for name in sorted(before.stores.keys() ^ after.stores.keys()):
        check.add_condition(False, after.first, "", name, "this store has a level on only one side of the seam")
    for name in sorted(before.stores.keys() & after.stores.keys()):
        check.add_deviation(before.stores[name].excess_wh(after.stores[name].first_level), after.first, "", name)


def _unit(check: Check, left: State, edges: UnitEdges, interval: Interval) -> None:
    """Hold a unit to the rules that hold between two days of one chain."""
    unit = edges.model
    # A plan knows only a range of the last power. The ramps below count from the real one.
    continues = begun(unit, replace(left, power_w=unit.before.power_w)) == unit
    check.add_condition(continues, interval, "", unit.name, "its plan does not continue the day before")
    first_w = [edges.first_w, *[None] * (len(edges.plan.on) - 1)]
    for _, limit, excess_w in excesses_w(begun(unit, left), edges.plan, first_w):
        problem = f"it exceeds this limit by {excess_w} W"
        check.add_condition(excess_w <= RULES.tolerance_w, interval, "", f"{unit.name}, {limit}", problem)
