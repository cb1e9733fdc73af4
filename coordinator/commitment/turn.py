"""A region's turn: it decides when its own units run. The step is pure, and its messages are bytes.

The region sees the decisions that others have made, and the relaxed units of those that have not decided yet. A
relaxed unit may be partly on. Once all regions have decided, a turn also holds the plan of each.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

import numpy as np

from coordinator.commitment.check import check_assets
from coordinator.commitment.day_program import DayProgram
from coordinator.commitment.disclosure import Decision, Disclosure, Running, Turn
from coordinator.commitment.model import MILLION, CommitmentError, Plan
from coordinator.commitment.program import Solved, Terms
from coordinator.commitment.rounding import store_plan, unit_plan, with_required_reserve
from coordinator.commitment.unit_rows import UnitColumns
from coordinator.consensus.errors import DecodeError
from coordinator.market.offers import MarketRules
from topology.arrays import FloatArray, IntArray

GAP, NODES = 0.002, 30
"""A search ends within this share of its optimum, or after this number of nodes."""
_WIDE_GAP = 0.02
_OWN_IDLE, _IDLE_OF_OTHERS = 4, 2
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
            check_assets(one.assets, rules)
        except (DecodeError, CommitmentError) as error:
            raise MessageError(region, str(error)) from None
        if one.region != region or _shared(one) != _shared(found[own]):
            raise MessageError(region, f"its name, intervals or limits differ from those that region {own} knows")
    return [found[region] for region in sorted(found)]


def _shared(disclosure: Disclosure) -> object:
    networks = [(one.balances, one.rows, one.links) for one in disclosure.networks]
    return disclosure.assets.duration_s, networks, [period.network for period in disclosure.periods]


def take_turn(region: str, messages: Mapping[str, bytes], previous: bytes | None, rules: MarketRules) -> bytes:
    """Return a region's turn, given the disclosure of each region and the turn before, if any.

    Raises MessageError, InfeasibleError, SolverError.
    """
    disclosures, decided = read_disclosures(messages, region, rules), _decided(previous)
    earlier = decided.pop(region, None)
    day = DayProgram(disclosures, decided, rules)
    own = day.units[[one.region for one in disclosures].index(region)]
    solved = _searched(day, own, earlier)
    decided[region] = tuple(tuple((solved.values[unit.on] > 0.5).tolist()) for unit in own)
    if len(decided) == len(disclosures):
        return _dispatched(disclosures, decided, rules)
    decisions = tuple(Decision(*one) for one in sorted(decided.items()))
    return Turn(decisions, (), round(solved.cost * MILLION), round(day.missing_mw(solved) * MILLION)).encode()


def dispatch_again(region: str, messages: Mapping[str, bytes], previous: bytes, rules: MarketRules) -> bytes:
    """Return a turn with the same decisions of all regions, and plans that fit newer disclosures."""
    return _dispatched(read_disclosures(messages, region, rules), _decided(previous), rules)


def _decided(turn: bytes | None) -> dict[str, tuple[Running, ...]]:
    return {} if turn is None else {one.region: one.on for one in Turn.decode(turn).decisions}


def _searched(day: DayProgram, own: Sequence[UnitColumns], earlier: Sequence[Running] | None) -> Solved:
    """Return a solution in which the region's own units are wholly on or off.

    The first search leaves most units as the relaxation has them. Only if that costs much does a second one free the
    region's other units.
    """
    relaxed = day.relaxed()
    whole = np.array([column for unit in own for column in unit.on], dtype=np.int64)
    if _is_whole(relaxed.values[whole]):
        return relaxed
    start = np.array(earlier or [unit.rounded_up(relaxed.values[unit.on]) for unit in own], dtype=np.float64)
    for units in day.units:
        if units is not own:
            _fix(day, _clear_cases(units, relaxed, _IDLE_OF_OTHERS), relaxed)
    agreed = [unit for unit, on in zip(own, start, strict=True) if abs(relaxed.values[unit.on] - on).max() < _WHOLE]
    fixed = _clear_cases(agreed, relaxed, _OWN_IDLE)
    _fix(day, fixed, relaxed)
    found = _search(day, whole, start.ravel(), GAP * abs(relaxed.cost))
    if fixed and found.cost - relaxed.cost > _WIDE_GAP * abs(relaxed.cost):
        for unit in fixed:
            day.program.bound(np.array(unit.on), unit.least, unit.most)
        found = _search(day, whole, found.values[whole].round(), GAP * abs(relaxed.cost))
    return found


def _search(day: DayProgram, whole: IntArray, start: FloatArray, gap: float) -> Solved:
    """Search again as long as limits that the program lacks make the solution notably dearer."""
    while True:
        found = day.program.search(whole, start, gap, NODES)
        if not day.add_limits(found):
            return found
        start = found.values[whole].round()
        with day.program.fixed(whole, start):
            within_limits = day.relaxed()
        if within_limits.cost - found.cost <= gap:
            return within_limits


def _is_whole(values: FloatArray) -> bool:
    return bool((abs(values - values.round()) < _WHOLE).all())


def _clear_cases(units: Sequence[UnitColumns], relaxed: Solved, spared: int) -> list[UnitColumns]:
    """Return the units that the relaxation runs all day or not at all. The idle ones that are cheapest are spared."""
    running = [unit for unit in units if relaxed.values[unit.on].min() > 1 - _WHOLE]
    idle = [unit for unit in units if relaxed.values[unit.on].max() < _WHOLE and unit.most.any()]
    return [*running, *sorted(idle, key=lambda unit: unit.shortest_run_cost)[spared:]]


def _fix(day: DayProgram, units: Sequence[UnitColumns], relaxed: Solved) -> None:
    for unit in units:
        on = relaxed.values[unit.on].round()
        day.program.bound(np.array(unit.on), on, on)


def _dispatched(
    disclosures: Sequence[Disclosure], decided: Mapping[str, Sequence[Running]], rules: MarketRules
) -> bytes:
    day = DayProgram(disclosures, decided, rules)
    solved = day.relaxed()

    def power_mw(power: Sequence[Terms]) -> list[float]:
        return [sum(solved.values[column] * factor for column, factor in terms) for terms in power]

    plans = []
    for one, unit_columns, store_columns in zip(disclosures, day.units, day.stores, strict=True):
        units = zip(one.assets.units, decided[one.region], unit_columns, strict=True)
        stores = zip(one.assets.stores, store_columns, strict=True)
        plans.append(
            Plan(
                tuple(unit_plan(unit, on, power_mw(columns.power)) for unit, on, columns in units),
                tuple(store_plan(store, power_mw(power), one.assets.duration_s) for store, power in stores),
            )
        )
    required_w = required_reserve_w(disclosures)
    lacking_w = (least_w - sum(plan.reserve_w(number) for plan in plans) for number, least_w in enumerate(required_w))
    return Turn(
        tuple(Decision(one.region, tuple(decided[one.region])) for one in disclosures),
        with_required_reserve(plans, required_w),
        round(solved.cost * MILLION),
        max(round(day.missing_mw(solved) * MILLION), *lacking_w),
    ).encode()


def required_reserve_w(disclosures: Sequence[Disclosure]) -> tuple[int, ...]:
    """Return the reserve that all regions together require in each interval."""
    by_interval = zip(*(one.periods for one in disclosures), strict=True)
    return tuple(sum(period.reserve_w for period in periods) for periods in by_interval)
