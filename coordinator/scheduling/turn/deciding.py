"""A region's turn: it decides when its own units run. The step is pure, and its messages are bytes.

The region takes the decisions of earlier turns as given. It searches for the best choice of its own units and those of
the later regions, and proposes that to them. Once all regions have decided, a turn also holds the plan of each.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace

from coordinator.market.errors import InfeasibleError
from coordinator.market.offers import MarketRules
from coordinator.scheduling.disclosure import Decision, Disclosure, Running, Turn
from coordinator.scheduling.horizon import binding_part
from coordinator.scheduling.model import (
    LARGE_GAP,
    MILLION,
    SECONDS_PER_HOUR,
    UNSEEN_GAP,
    USUAL_EFFORT,
    Assets,
    Effort,
    Plan,
    Powers,
    Unit,
    UnitPlan,
    Unused,
    gap_between,
)
from coordinator.scheduling.programs.day_program import DayProgram
from coordinator.scheduling.programs.formulation import Terms
from coordinator.scheduling.programs.solver import Solved
from coordinator.scheduling.programs.store_rows import StoreColumns
from coordinator.scheduling.programs.true_grid import TrueGrid
from coordinator.scheduling.programs.unit_rows import UnitColumns
from coordinator.scheduling.rounding import StoreFlows, unit_plan, with_required_reserve
from coordinator.scheduling.turn.reading import read_disclosures
from coordinator.scheduling.turn.search import Search, effort_for, is_small_day

_NOTHING_MW = 1e-6
_NOISE_W = 0.1
Say = Callable[[str], None]
"""Receives a line about each step that begins."""


def quiet(line: str) -> None:
    """Show no progress."""


def headed(heading: str, say: Say) -> Say:
    return lambda line: say(heading + line)


def next_turn(
    region: str,
    disclosures: Sequence[Disclosure],
    before: Turn | None,
    rules: MarketRules,
    later: Collection[str],
    effort: Effort = USUAL_EFFORT,
    say: Say = quiet,
) -> Turn:
    """Return a region's turn, given the disclosure of each region and the turn before, if any.

    It has proposals for the regions `later`. The units of any other region that has not decided may be partly on.
    Raises InfeasibleError, SolverError.
    """
    before = before or Turn((), (), 0, 0)
    decided = _by_region(before.decisions)
    free = {region, *later}
    fixed = {name: on for name, on in decided.items() if name not in free}
    search = Search(disclosures, fixed, free, rules, effort, say)
    solved = search.best([region], decided | _by_region(before.proposals))
    proposed = search.commitment(solved)
    decided[region] = proposed.pop(region)
    if len(decided) == len(disclosures):
        turn = _without_margins(_dispatched(disclosures, decided, rules), search)
    else:
        missing_w = round(search.day.missing_mw(solved) * MILLION)
        turn = Turn(_decisions(decided), (), round(solved.cost * MILLION), missing_w)
    bound_micro = before.bound_micro if fixed else round(search.bound * MILLION)
    return replace(turn, bound_micro=bound_micro, proposals=_decisions(proposed))


def dispatch_again(
    region: str,
    messages: Mapping[str, bytes],
    previous: bytes,
    rules: MarketRules,
    *,
    has_new_steps: bool = False,
    effort: Effort = USUAL_EFFORT,
) -> bytes:
    """Return a turn with the same decisions of all regions, and plans that fit newer disclosures.

    New limits leave a bound true, but other losses, steps or tangents of feeders need a new one.
    A small day also gets a new bound if the old one no longer proves its gap.
    """
    disclosures = read_disclosures(messages, region, rules)
    before = Turn.decode(previous)
    turn = replace(_dispatched(disclosures, _by_region(before.decisions), rules), bound_micro=before.bound_micro)
    is_unproved = is_small_day(disclosures) and misses_gap(turn, effort_for(disclosures, effort))
    if has_new_steps or is_unproved:
        turn = with_new_bound(turn, disclosures, rules, effort)
    return turn.encode()


def with_new_bound(turn: Turn, disclosures: Sequence[Disclosure], rules: MarketRules, effort: Effort) -> Turn:
    """Return a last turn with the bound of the relaxation, or with that of a search if the gap asks for it."""
    search = Search(disclosures, {}, _by_region(turn.decisions), rules, effort, quiet)
    return with_figures_of(search, turn, may_search=True)


def with_figures_of(search: Search, turn: Turn, *, may_search: bool) -> Turn:
    """Return a last turn with the cost and bound of a search. One that `may_search` tries to prove its gap."""
    turn = replace(_without_margins(turn, search), bound_micro=round(search.bound * MILLION))
    wanted = search.effort
    if wanted.gap is None and not search.has_many_choices:
        wanted = wanted._replace(gap=LARGE_GAP)
    if may_search and misses_gap(turn, wanted):
        search.best([turn.decisions[0].region], _by_region(turn.decisions))
    return replace(turn, bound_micro=round(search.bound * MILLION))


def _without_margins(turn: Turn, search: Search) -> Turn:
    """Return a last turn whose cost lacks the margins for rounding, as its bound does.

    If demand just fills the running units, the margin costs the value of lost load, which would look like a gap.
    Coarse costs would understate the cost, so the turn then keeps its own.
    """
    if search.has_coarse_costs:
        return turn
    return replace(turn, cost_micro=round(search.cost_of(_by_region(turn.decisions)) * MILLION))


def misses_gap(turn: Turn, effort: Effort) -> bool:
    """Return whether a gap is asked for, and the turn is further from its bound."""
    if effort.gap is None or turn.bound_micro is None:
        return False
    return gap_between(turn.cost_micro, turn.bound_micro) > effort.gap + UNSEEN_GAP


def _by_region(decisions: Sequence[Decision]) -> dict[str, tuple[Running, ...]]:
    return {one.region: one.on for one in decisions}


def _decisions(by_region: Mapping[str, Sequence[Running]]) -> tuple[Decision, ...]:
    return tuple(Decision(region, tuple(on)) for region, on in sorted(by_region.items()))


def dispatch(
    disclosures: Sequence[Disclosure],
    decided: Mapping[str, Sequence[Running]],
    rules: MarketRules,
    solve: Callable[[DayProgram], Solved] = DayProgram.without_waste,
    grid: TrueGrid | None = None,
) -> tuple[DayProgram, Solved]:
    """Return the dispatch of all decisions. It keeps the margins for rounding, unless they make it miss something.

    If demand rises by exactly a ramp, a dearer offer fills the ramp's margin, and would set the price. The margins then
    go too, provided that the exact dispatch needs no rounding.
    """
    with suppress(InfeasibleError):
        day = DayProgram(disclosures, decided, rules, grid=grid)
        if day.missing_mw(solved := solve(day)) < _NOTHING_MW:
            if day.has_margins and day.rows.is_linear and _may_be_exact(disclosures) and day.buys_remainder(solved):
                exact = DayProgram(disclosures, decided, rules, is_exact=True, grid=grid)
                if _has_whole_watts(exactly_solved := solve(exact)):
                    return exact, exactly_solved
            return day, solved
    day = DayProgram(disclosures, decided, rules, is_exact=True, grid=grid)
    return day, solve(day)


def _may_be_exact(disclosures: Sequence[Disclosure]) -> bool:
    """Stored energy is always rounded. For a large day, a second dispatch would take too long."""
    has_stores = any(region.assets.stores for region in disclosures)
    return is_small_day(disclosures) and not has_stores


def _has_whole_watts(solved: Solved) -> bool:
    power_w = solved.values * MILLION
    return bool(abs(power_w - power_w.round()).max() < _NOISE_W)


def _dispatched(
    disclosures: Sequence[Disclosure], decided: Mapping[str, Sequence[Running]], rules: MarketRules
) -> Turn:
    return rounded_turn(disclosures, decided, *dispatch(disclosures, decided, rules))


def rounded_turn(
    disclosures: Sequence[Disclosure], decided: Mapping[str, Sequence[Running]], day: DayProgram, solved: Solved
) -> Turn:
    """Return the last turn, with a `dispatch` as plans in whole watts."""
    count = disclosures[0].assets.count

    def power_mw(power: Sequence[Terms]) -> list[float]:
        return [sum(solved.values[column] * factor for column, factor in terms) for terms in power]

    def of_unit(unit: Unit, on: Running, columns: UnitColumns) -> UnitPlan:
        next_reserve_w = round(solved.values[columns.reserve[count : count + 1]].sum() * MILLION)
        return binding_part(unit, unit_plan(unit, on, power_mw(columns.power)), count, next_reserve_w)

    def of_stores(assets: Assets, columns: StoreColumns) -> list[tuple[Powers, Unused]]:
        discharge, charge, solar, spill = (
            solved.values[part[:count].T] for part in (columns.discharge, columns.charge, columns.solar, columns.spill)
        )
        flows = map(
            StoreFlows,
            (discharge - charge).tolist(),
            solar.tolist(),
            (spill * SECONDS_PER_HOUR / assets.duration_s).tolist(),
        )
        excess_w = [0.0] * count
        return [
            own.rounded(store, assets.duration_s, excess_w) for store, own in zip(assets.stores, flows, strict=True)
        ]

    plans = [
        Plan.of(map(of_unit, with_ahead.assets.units, decided[one.region], units), of_stores(one.assets, stores))
        for one, with_ahead, units, stores in zip(disclosures, day.disclosures, day.units, day.stores, strict=True)
    ]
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
