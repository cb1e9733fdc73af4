"""The search for a commitment, and for a cost that no commitment is below. Its work is counted in nodes."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import cache, partial

import numpy as np

from coordinator.market.errors import InfeasibleError, SolverError
from coordinator.market.offers import MarketRules
from coordinator.scheduling.costs import coarse
from coordinator.scheduling.disclosure import Disclosure, Running
from coordinator.scheduling.model import (
    LARGE_GAP,
    MILLION,
    SECONDS_PER_HOUR,
    Assets,
    Effort,
    gap_between,
    is_large,
    is_small,
)
from coordinator.scheduling.programs.day_program import DayProgram
from coordinator.scheduling.programs.shares import planned_shares
from coordinator.scheduling.programs.solver import Solved
from coordinator.scheduling.programs.true_grid import ROUGH_LOSS_SHARE, TrueGrid
from coordinator.scheduling.programs.unit_rows import UnitColumns
from topology.arrays import FloatArray

GAP, NODES = 0.002, 30
"""Unless its effort has a gap, a search ends within this share of its optimum, or after this number of nodes.

A search among a part of the choices ends after its first node. More take a third of its time, and rarely gain.
"""
_GOOD_GAP = 0.005
"""A plan this close to the relaxation needs no further search. Within `LARGE_GAP`, it needs none among all units."""
_LEAST_GAP = 1e-7
"""The solver cannot tell a smaller gap from 0."""
_FEW_CHOICES = 600
_NEAR, _SPARED_IDLE = 2, 3
_WHOLE = 1e-6
_DIVE_NODES = 20
_REWARD = 10
"""In a dive, a unit gets this multiple of the cost of its shortest run for each interval."""
_COARSE_SHARE = 0.1
_SEARCH_SHARE = 0.8
"""The parts of a gap that coarse costs and the search may use. The rest is left for the margins of the dispatch."""
SMALL_DAY_LOSS_SHARE = 1e-4
"""A small day's search may underrate the losses by this share, which is well within its gap."""

Commitment = Mapping[str, Sequence[Running]]
"""When the units of some regions run."""


def is_small_day(disclosures: Sequence[Disclosure]) -> bool:
    spans = (span for region in disclosures for span in (region, region.ahead) if span)
    return is_small(sum(len(span.assets.units) * span.assets.count for span in spans))


def effort_for(disclosures: Sequence[Disclosure], asked: Effort) -> Effort:
    """Return the effort for a day. Unless a gap is asked for, that of a small day is 0."""
    return asked._replace(gap=0.0) if asked.gap is None and is_small_day(disclosures) else asked


class Search:
    """Chooses when the units of the regions `free` run. It begins with the relaxation, which gives the first `bound`.

    `extend` may add to the program first. A saving below `tolerance` is not worth a further search.
    Raises InfeasibleError, SolverError.
    """

    def __init__(
        self,
        disclosures: Sequence[Disclosure],
        fixed: Commitment,
        free: Collection[str],
        rules: MarketRules,
        effort: Effort,
        say: Callable[[str], None],
        grid: TrueGrid | None = None,
        extend: Callable[[DayProgram], object] = lambda day: None,
    ) -> None:
        self.has_coarse_costs = False
        if is_large(region.assets for region in disclosures):
            share = _COARSE_SHARE * (LARGE_GAP if effort.gap is None else min(effort.gap, LARGE_GAP))
            coarser = [_with_coarse_costs(region, share) for region in disclosures]
            self.has_coarse_costs = coarser != [*disclosures]
            disclosures = coarser
        has_gap = any(region.assets.units for region in disclosures) and not is_small_day(disclosures)
        loss_share = ROUGH_LOSS_SHARE if has_gap else SMALL_DAY_LOSS_SHARE
        self.day = day = DayProgram(disclosures, fixed, rules, is_exact=True, grid=grid, loss_share=loss_share)
        extend(day)
        self.effort = effort_for(disclosures, effort)
        self._say = say
        self._used_nodes = 0
        regions = zip(disclosures, day.units, strict=True)
        self._units_of = {disclosure.region: units for disclosure, units in regions if disclosure.region in free}
        self._units = [unit for units in self._units_of.values() for unit in units]
        self._whole = np.array([column for unit in self._units for column in unit.on], dtype=np.int64)
        self.has_many_choices = sum((unit.least != unit.most).sum() for unit in self._units) > _FEW_CHOICES
        self._relaxed = day.relaxed()
        self._switching_cost = abs(day.program.reduced_costs()[self._whole])
        """The least that a plan costs more than the relaxation if it makes the other choice there."""
        day.rows.keeps_centres = True
        self.bound = self._relaxed.cost
        self._scale = min(abs(day.production_cost(self._relaxed)), 2 * _full_cost(day.disclosures) or np.inf)
        self._enough = self._wanted_excess()
        self.tolerance = GAP * self._scale if self._enough is None else self._enough
        self._on = np.zeros(len(self._relaxed.values))
        self._best: Solved | None = None

    def best(self, deciding: Sequence[str], proposed: Commitment) -> Solved:
        """Return a solution in which the free units are wholly on or off. The search begins at `proposed`."""
        solved = self._searched(deciding, proposed)
        if not is_small_day(self.day.disclosures) or not self._units:
            return solved
        # No real store could burn the surplus of a unit's minimum, so the unit may have to stop.
        self._set_free({*self._whole.tolist()})
        if searched := self.day.with_directions(solved, self._whole, self.tolerance, self.effort.nodes):
            self.bound = max(self.bound, searched.bound)
        return searched or solved

    def _searched(self, deciding: Sequence[str], proposed: Commitment) -> Solved:
        relaxed = self._relaxed
        if _is_whole(relaxed.values[self._whole]):
            return relaxed
        rounded = self._rounded_up(relaxed.values)
        self._on[self._whole] = rounded
        start = self._values_of(proposed)
        if len(start) == len(self._whole):
            self._try(start)
        is_first = self._best is None
        is_large_day = self.day.program.is_large
        if (self._enough is not None and self._goes_on(GAP)) or not self.effort.nodes:
            self._try(rounded)
        if is_large_day and self.effort.nodes and (self._goes_on(GAP) or self._excess() > GAP * self._scale):
            self._dive()
        usual_gap = LARGE_GAP if self.has_many_choices else GAP
        if self.has_many_choices:
            if is_first:
                self._search_changes()
            of_deciding = [unit for region in deciding for unit in self._units_of[region]]
            self._improve(self._units if is_large_day else of_deciding)
        elif is_first and self._enough is None and self.effort.nodes >= 3 * NODES:
            self._search_from_rounding()
            usual_gap = _GOOD_GAP  # Any plan so far has had its nodes among all choices that matter.
        may_search_all = self.effort.gap is not None or not (is_large_day and self.has_many_choices)
        if may_search_all and self._goes_on(usual_gap):
            nodes = NODES if self.effort.gap is None else self.effort.nodes
            self.bound = max(self.bound, self._search({*self._whole.tolist()}, nodes).bound)
        assert self._best is not None
        return self._best

    def commitment(self, solved: Solved) -> dict[str, tuple[Running, ...]]:
        return {
            region: tuple(tuple((solved.values[unit.on] > 0.5).tolist()) for unit in units)
            for region, units in self._units_of.items()
        }

    def cost_of(self, commitment: Commitment) -> float:
        """Return the cost of a commitment of all free units, in the program that gives the bound."""
        return self._dispatch(self._values_of(commitment)).cost

    def shares_of(self, commitment: Commitment) -> list[dict[str, int]]:
        """Return the shares in the pick-up of lost power under a commitment of all free units."""
        on = self._values_of(commitment)
        with self.day.program.fixed(self._whole, on):
            self.day.rows.begin()
            return planned_shares(self.day)

    def _values_of(self, commitment: Commitment) -> FloatArray:
        return np.array([row for name in self._units_of for row in commitment.get(name, ())], dtype=np.float64).ravel()

    def _wanted_excess(self) -> float | None:
        """Return how far above the bound the search ends, or None if each of its parts has its own gap."""
        gap = self.effort.gap
        scale = self._scale
        if self.day.program.is_large:
            gap = LARGE_GAP if gap is None else gap
            scale += max(self.bound - self.day.production_cost(self._relaxed), 0)
        return None if gap is None else max(_SEARCH_SHARE * gap, _LEAST_GAP) * min(scale, abs(self.bound))

    def _excess(self) -> float:
        return np.inf if self._best is None else self._best.cost - self.bound

    def _goes_on(self, usual_gap: float) -> bool:
        """Return whether there is no solution yet, or nodes are left and the gap is too wide."""
        if self._best is None:
            return True
        enough = usual_gap * self._scale if self._enough is None else self._enough
        return self._used_nodes < self.effort.nodes and self._excess() > enough

    def _dive(self) -> None:
        """Round in steps, each of which is a node. A unit that partly runs gets a reward for running wholly.

        If it still runs partly, its minimum would overload a line, so it is switched off.
        """
        program = self.day.program
        values = self._relaxed.values
        is_rewarded = np.zeros(len(self._whole), dtype=np.bool_)
        rewards = np.array([_REWARD * abs(unit.shortest_run_cost) + 1 for unit in self._units for _ in unit.on])
        with suppress(InfeasibleError), program.trial(self._whole) as (costs, low, high):
            for _ in range(min(_DIVE_NODES, self.effort.nodes - self._used_nodes)):
                on = values[self._whole]
                is_partly = abs(on - on.round()) > _WHOLE
                if not is_partly.any():
                    break
                high = np.where(is_partly & is_rewarded, 0, high)
                is_rewarded |= on > _WHOLE
                program.bound(self._whole, low, high)
                program.set_costs(self._whole, costs - rewards * is_rewarded)
                self._used_nodes += 1
                values = self.day.relaxed().values
        self._try(self._rounded_up(values))

    def _rounded_up(self, values: FloatArray) -> FloatArray:
        return np.array([unit.rounded_up(values[unit.on]) for unit in self._units], dtype=np.float64).ravel()

    def _search_from_rounding(self) -> None:
        """Search among the choices that the relaxation leaves open, which is quick.

        A good result rules out each choice that alone costs too much, and the search among the others begins there.
        A poor one is not dispatched, because its limits and tangents would only mislead later searches.
        """
        relaxed = self._relaxed
        self._set_free({*self._whole[abs(relaxed.values - self._on)[self._whole] > _WHOLE].tolist()})
        start = self._on[self._whole]
        try:
            rounded = self.day.program.search(self._whole, start, self.tolerance, NODES, only_branches=True)
        except SolverError:
            return
        self._used_nodes += rounded.nodes
        if rounded.cost - self.bound > _GOOD_GAP * self._scale:
            return
        self._on[self._whole] = on = rounded.values[self._whole].round()
        least_cost = relaxed.cost + self._switching_cost
        is_settled = (abs(relaxed.values[self._whole] - on) < _WHOLE) & (least_cost > rounded.cost - self.tolerance)
        bound = self._search({*self._whole[~is_settled].tolist()}, NODES, only_branches=True).bound
        self.bound = max(self.bound, least_cost[is_settled].min(initial=bound))

    def _search_changes(self) -> None:
        """Search among a few intervals, and then among a few units of each region."""
        if self._goes_on(GAP):
            self._search(_near_changes(self._units, self._relaxed, self._on))
        # With reserves, this search takes five times as long, and gains little.
        if self._goes_on(2 * GAP) and not any(map(_requires_reserve, self.day.disclosures)):
            unclear = (_unclear_units(units, self._relaxed, self._on) for units in self._units_of.values())
            self._search(set[int]().union(*unclear))

    def _improve(self, units: Sequence[UnitColumns]) -> None:
        """Search among a few of these units, for as long as that gains."""
        least_gain = min(self.tolerance, GAP * self._scale)
        while (before := self._best) is not None and self._goes_on(_GOOD_GAP):
            self._set_free(_unclear_units(units, self._relaxed, self._on))
            if before.cost - (alone := self.day.relaxed()).cost <= least_gain:
                break
            if before.cost - self._search(_differing_units(units, alone, self._on)).cost <= least_gain:
                break

    def _set_free(self, free: Collection[int]) -> None:
        is_free = [column in free for column in self._whole.tolist()]
        limits = np.hstack([(unit.least, unit.most) for unit in self._units])
        self.day.program.bound(self._whole, *np.where(is_free, limits, self._on[self._whole]))

    def _search(self, free: Collection[int], nodes: int = 1, *, only_branches: bool = False) -> Solved:
        """Search, and again as long as limits that the program lacks make the solution notably dearer.

        The bound of the result holds as long as only the `free` columns change.
        """
        self._set_free(free)
        start = self._on[self._whole]
        saves_nodes = False
        while True:
            allowed = max(min(nodes, self.effort.nodes - self._used_nodes), 1)
            searched = self.day.program.search(
                self._whole, start, self.tolerance, allowed, only_branches=only_branches, saves_nodes=saves_nodes
            )
            # A small day has to prove its optimum again, with the nodes that are left.
            saves_nodes = is_small_day(self.day.disclosures)
            self._used_nodes += searched.nodes
            start = searched.values[self._whole].round()
            is_true = not self.day.add_limits(searched) and self.day.rows.is_linear
            solved = searched if is_true else self._dispatch(start)
            if solved.cost - searched.cost <= self.tolerance or self._used_nodes >= self.effort.nodes:
                break
        self._keep(solved)
        return solved._replace(bound=searched.bound)

    def _dispatch(self, on: FloatArray) -> Solved:
        with self.day.program.trial(self._whole):
            self.day.program.bound(self._whole, on, on)
            self.day.rows.begin()
            return self.day.relaxed()

    def _try(self, on: FloatArray) -> None:
        """Keep a commitment, unless the rules of units or the margins for losses leave it no dispatch."""
        with suppress(InfeasibleError):
            self._keep(self._dispatch(on))

    def _keep(self, solved: Solved) -> None:
        if self._best is None or solved.cost <= self._best.cost + _WHOLE * self._scale:
            self._best = solved
            self._on[self._whole] = solved.values[self._whole].round()
        gap = gap_between(self._best.cost, self.bound)
        self._say(f"gap {gap:.2%} after {self._used_nodes} of at most {self.effort.nodes} nodes")


def _with_coarse_costs(disclosure: Disclosure, share: float) -> Disclosure:
    """Return a disclosure whose units have fewer steps. They cost no more, so a bound stays true."""
    of_output = cache(partial(coarse, share=share))

    def of_assets(assets: Assets) -> Assets:
        units = (
            replace(unit, outputs=tuple(output and of_output(output) for output in unit.outputs))
            for unit in assets.units
        )
        return replace(assets, units=tuple(units))

    ahead = disclosure.ahead and replace(disclosure.ahead, assets=of_assets(disclosure.ahead.assets))
    return replace(disclosure, assets=of_assets(disclosure.assets), ahead=ahead)


def _requires_reserve(disclosure: Disclosure) -> bool:
    is_bought = bool(disclosure.reserves and disclosure.reserves.requirements)
    return is_bought or any(period.reserve_w for period in disclosure.periods)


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


def _is_whole(values: FloatArray) -> bool:
    return bool((abs(values - values.round()) < _WHOLE).all())
