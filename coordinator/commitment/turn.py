"""A region's turn: it decides when its own units run. The step is pure, and its messages are bytes.

The region takes the decisions of earlier turns as given. It searches for the best choice of its own units and those of
the later regions, and proposes that to them. Once all regions have decided, a turn also holds the plan of each.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace

import numpy as np

from coordinator.commitment.check import check_assets
from coordinator.commitment.day_program import DayProgram, is_in_doubt
from coordinator.commitment.disclosure import Decision, Disclosure, Running, Turn
from coordinator.commitment.horizon import binding_part
from coordinator.commitment.model import MILLION, SECONDS_PER_HOUR, CommitmentError, Plan, Unit, UnitPlan
from coordinator.commitment.program import Solved, Terms
from coordinator.commitment.reserves import check_reserves
from coordinator.commitment.rounding import store_plan, unit_plan, with_required_reserve
from coordinator.commitment.unit_rows import UnitColumns
from coordinator.consensus.errors import DecodeError
from coordinator.market.errors import InfeasibleError
from coordinator.market.offers import MarketRules
from topology.arrays import FloatArray, IntArray

GAP, NODES = 0.002, 30
"""A search ends within this share of its optimum, or after this number of nodes.

A search among a part of the choices ends after its first node. More take a third of its time, and rarely gain.
"""
_GOOD_GAP, _WIDE_GAP = 0.005, 0.02
"""A solution this close to the relaxation needs no further search, or none among all units."""
_FEW_CHOICES = 600
_NEAR, _SPARED_IDLE = 2, 3
_WHOLE = 1e-6


class MessageError(CommitmentError):
    """The message of `region` is not valid."""

    def __init__(self, region: str, problem: str) -> None:
        self.region = region
        super().__init__(f"the day-ahead message of region {region} is not valid: {problem}")


def read_disclosures(messages: Mapping[str, bytes], own: str, rules: MarketRules) -> list[Disclosure]:
    """Return the disclosures, sorted by region. Raises MessageError unless they fit that of the region `own`."""
    found = {}
    for region in sorted(messages, key=lambda region: region != own):
        try:
            found[region] = one = Disclosure.decode(messages[region])
            for span in one.spans:
                check_assets(span.assets, rules)
            if one.reserves:
                holders = {*map(str, range(len(one.sites) + one.site_count))}
                check_reserves(one.reserves, holders, one.assets.count, rules)
        except (DecodeError, CommitmentError) as error:
            raise MessageError(region, str(error)) from None
        if (one.reserves is None) != (found[own].reserves is None):
            raise MessageError(region, f"of this region and {own}, only one wants day-ahead prices")
        if one.region != region or _shared(one) != _shared(found[own]):
            raise MessageError(region, f"its name, intervals or limits differ from those that region {own} knows")
    return [found[region] for region in sorted(found)]


def _shared(disclosure: Disclosure) -> object:
    networks = [(one.balances, one.rows, one.links) for one in disclosure.networks]
    return disclosure.assets.duration_s, networks, [[one.network for one in at.periods] for at in disclosure.spans]


def take_turn(
    region: str, messages: Mapping[str, bytes], previous: bytes | None, rules: MarketRules, later: Collection[str] = ()
) -> bytes:
    """Return a region's turn, given the disclosure of each region and the turn before, if any.

    It has proposals for the regions `later`. The units of any other region that has not decided may be partly on.
    Raises MessageError, InfeasibleError, SolverError.
    """
    disclosures = read_disclosures(messages, region, rules)
    before = Turn((), (), 0, 0) if previous is None else Turn.decode(previous)
    decided, free = _by_region(before.decisions), {region, *later}
    fixed = {name: on for name, on in decided.items() if name not in free}
    day = DayProgram(disclosures, fixed, rules, is_exact=True)
    units_of = {one.region: units for one, units in zip(disclosures, day.units, strict=True) if one.region in free}
    solved = _searched(day, units_of, region, decided | _by_region(before.proposals))
    found = {
        name: tuple(tuple((solved.values[one.on] > 0.5).tolist()) for one in own) for name, own in units_of.items()
    }
    decided[region] = found.pop(region)
    if len(decided) == len(disclosures):
        turn = _dispatched(disclosures, decided, rules)
    else:
        turn = Turn(_decisions(decided), (), round(solved.cost * MILLION), round(day.missing_mw(solved) * MILLION))
    bound_micro = before.bound_micro if fixed else round(solved.bound * MILLION)
    return replace(turn, bound_micro=bound_micro, proposals=_decisions(found)).encode()


def dispatch_again(
    region: str, messages: Mapping[str, bytes], previous: bytes, rules: MarketRules, *, has_new_steps: bool = False
) -> bytes:
    """Return a turn with the same decisions of all regions, and plans that fit newer disclosures.

    New limits leave a bound true, but other losses, steps or tangents of feeders need a new one.
    """
    disclosures, before = read_disclosures(messages, region, rules), Turn.decode(previous)
    bound_micro = before.bound_micro
    if bound_micro is not None and (has_new_steps or is_in_doubt(disclosures)):
        bound_micro = round(DayProgram(disclosures, {}, rules, is_exact=True).relaxed().bound * MILLION)
    return replace(_dispatched(disclosures, _by_region(before.decisions), rules), bound_micro=bound_micro).encode()


def _by_region(decisions: Sequence[Decision]) -> dict[str, tuple[Running, ...]]:
    return {one.region: one.on for one in decisions}


def _decisions(by_region: Mapping[str, Sequence[Running]]) -> tuple[Decision, ...]:
    return tuple(Decision(region, tuple(on)) for region, on in sorted(by_region.items()))


def _searched(
    day: DayProgram, units_of: Mapping[str, Sequence[UnitColumns]], region: str, given: Mapping[str, Sequence[Running]]
) -> Solved:
    """Return a solution in which the units of some regions are wholly on or off. The search begins at `given`.

    With many choices, it first changes only a few intervals, then a few units of each region and of `region`
    alone for as long as that gains, and only if that still costs much, all.
    """
    relaxed, deciding = day.relaxed(), [unit for own in units_of.values() for unit in own]
    whole = np.array([column for unit in deciding for column in unit.on], dtype=np.int64)
    if _is_whole(relaxed.values[whole]):
        return relaxed
    scale = min(abs(day.production_cost(relaxed)), 2 * _full_cost(day.disclosures) or np.inf)
    on = np.zeros(len(relaxed.values))
    for unit in deciding:
        on[unit.on] = unit.rounded_up(relaxed.values[unit.on])
    start = np.array([row for name in units_of for row in given.get(name, ())], dtype=np.float64).ravel()
    if (found := _tried(day, whole, start) if len(start) == len(whole) else None) is not None:
        on[whole] = start

    def is_within(gap: float) -> bool:
        return found is not None and found.cost - relaxed.cost <= gap * scale

    def set_free(free: Collection[int]) -> None:
        for unit in deciding:
            is_free = [column in free for column in unit.on]
            low, high = (np.where(is_free, limit, on[unit.on]) for limit in (unit.least, unit.most))
            day.program.bound(np.array(unit.on), low, high)

    def search(free: Collection[int], nodes: int = 1) -> Solved:
        set_free(free)
        solved = _search(day, whole, on[whole], GAP * scale, nodes)
        on[whole] = solved.values[whole].round()
        return solved

    has_many = sum((unit.least != unit.most).sum() for unit in deciding) > _FEW_CHOICES
    bought = (one.reserves.requirements for one in day.disclosures if one.reserves)
    has_reserves = any(bought) or any(required_reserve_w(day.disclosures))
    if has_many and found is None:
        found = search(_near_changes(deciding, relaxed, on))
        # With reserves, this search takes five times as long, and gains little.
        if not (has_reserves or is_within(2 * GAP)):
            found = search({one for own in units_of.values() for one in _unclear_units(own, relaxed, on)})
    while has_many and found is not None and not is_within(_GOOD_GAP):
        set_free(_unclear_units(units_of[region], relaxed, on))
        if found.cost - (alone := day.relaxed()).cost <= GAP * scale:
            break
        before, found = found, search(_differing_units(units_of[region], alone, on))
        if before.cost - found.cost <= GAP * scale:
            break
    if found is not None and is_within(_WIDE_GAP if has_many else GAP):
        return found._replace(bound=relaxed.cost)
    found = search({*whole.tolist()}, NODES)
    return found._replace(bound=max(found.bound, relaxed.cost))


def _full_cost(disclosures: Sequence[Disclosure]) -> float:
    """Return the cost of all planned units at full power.

    It caps the scale of a gap. Otherwise, any choice of a village's engines would be good enough beside a large grid.
    """
    assets = [disclosure.assets for disclosure in disclosures]
    outputs = (unit.output(number) for region in assets for unit in region.units for number in range(region.count))
    micro_per_h = sum(
        abs(output.min_cost_micro_per_h) + sum(width_w * abs(price) for width_w, price in output.steps) / MILLION
        for output in outputs
        if output
    )
    return micro_per_h * assets[0].duration_s / SECONDS_PER_HOUR / MILLION


def _near_changes(units: Sequence[UnitColumns], relaxed: Solved, on: FloatArray) -> set[int]:
    """Return the columns of the intervals near a start, a stop, or a difference from the relaxation."""
    found = set()
    for unit in units:
        own = on[unit.on]
        is_changed = (abs(relaxed.values[unit.on] - own) > _WHOLE) | (own != np.append(own[0], own[:-1]))
        for number in map(int, np.flatnonzero(is_changed)):
            found.update(unit.on[max(number - _NEAR, 0) : number + _NEAR + 1])
    return found


def _unclear_units(units: Sequence[UnitColumns], relaxed: Solved, on: FloatArray) -> set[int]:
    """Return the columns of the units that are neither always on nor always off, and of the cheapest idle ones."""
    unclear = (unit for unit in units if np.ptp(np.append(relaxed.values[unit.on], on[unit.on])) > _WHOLE)
    return {column for unit in (*unclear, *_spared(units, relaxed, on)) for column in unit.on}


def _differing_units(units: Sequence[UnitColumns], relaxed: Solved, on: FloatArray) -> set[int]:
    """Return the columns of the units that the relaxation runs at other times, and of the cheapest idle ones.

    Units that start and stop as in the relaxation stay. With them, a search takes three times as long for little gain.
    """
    differing = (unit for unit in units if abs(relaxed.values[unit.on] - on[unit.on]).max() > _WHOLE)
    return {column for unit in (*differing, *_spared(units, relaxed, on)) for column in unit.on}


def _spared(units: Sequence[UnitColumns], relaxed: Solved, on: FloatArray) -> list[UnitColumns]:
    """Return the idle units that are cheapest to run for a short time."""
    idle = (unit for unit in units if unit.most.any() and max(*relaxed.values[unit.on], *on[unit.on]) < _WHOLE)
    return sorted(idle, key=lambda unit: unit.shortest_run_cost)[:_SPARED_IDLE]


def _tried(day: DayProgram, whole: IntArray, on: FloatArray) -> Solved | None:
    """Return the dispatch of a commitment, or None if the margins for losses leave it none."""
    with suppress(InfeasibleError), day.program.fixed(whole, on):
        return day.relaxed()
    return None


def _search(day: DayProgram, whole: IntArray, start: FloatArray, gap: float, nodes: int) -> Solved:
    """Search again as long as limits that the program lacks make the solution notably dearer."""
    while True:
        found = day.program.search(whole, start, gap, nodes)
        if not day.add_limits(found):
            return found
        start = found.values[whole].round()
        with day.program.fixed(whole, start):
            within_limits = day.relaxed()
        if within_limits.cost - found.cost <= gap:
            return within_limits._replace(bound=found.bound)


def _is_whole(values: FloatArray) -> bool:
    return bool((abs(values - values.round()) < _WHOLE).all())


def _dispatch(
    disclosures: Sequence[Disclosure], decided: Mapping[str, Sequence[Running]], rules: MarketRules
) -> tuple[DayProgram, Solved]:
    """Return the dispatch of all decisions. It keeps the margins for rounding, unless they make it miss something."""
    with suppress(InfeasibleError):
        day = DayProgram(disclosures, decided, rules)
        if day.missing_mw(solved := day.relaxed()) < _WHOLE:
            return day, solved
    day = DayProgram(disclosures, decided, rules, is_exact=True)
    return day, day.relaxed()


def _dispatched(
    disclosures: Sequence[Disclosure], decided: Mapping[str, Sequence[Running]], rules: MarketRules
) -> Turn:
    (day, solved), count = _dispatch(disclosures, decided, rules), disclosures[0].assets.count

    def power_mw(power: Sequence[Terms]) -> list[float]:
        return [sum(solved.values[column] * factor for column, factor in terms) for terms in power]

    def of_unit(unit: Unit, on: Running, columns: UnitColumns) -> UnitPlan:
        next_reserve_w = round(solved.values[columns.reserve[count : count + 1]].sum() * MILLION)
        return binding_part(unit, unit_plan(unit, on, power_mw(columns.power)), count, next_reserve_w)

    plans = []
    for one, unit_columns, store_columns in zip(day.disclosures, day.units, day.stores, strict=True):
        stores = zip(one.assets.stores, store_columns, strict=True)
        excess_w = [0.0] * count
        plans.append(
            Plan(
                tuple(map(of_unit, one.assets.units, decided[one.region], unit_columns)),
                tuple(
                    store_plan(store, power_mw(at.power[:count]), one.assets.duration_s, excess_w)
                    for store, at in stores
                ),
            )
        )
    required_w = required_reserve_w(disclosures)
    lacking_w = (least_w - sum(plan.reserve_w(number) for plan in plans) for number, least_w in enumerate(required_w))
    return Turn(
        _decisions(decided),
        with_required_reserve(plans, required_w),
        round(solved.cost * MILLION),
        max(round(day.missing_mw(solved) * MILLION), *lacking_w),
    )


def required_reserve_w(disclosures: Sequence[Disclosure]) -> tuple[int, ...]:
    """Return the reserve that all regions together require in each interval."""
    by_interval = zip(*(one.periods for one in disclosures), strict=True)
    return tuple(sum(period.reserve_w for period in periods) for periods in by_interval)
