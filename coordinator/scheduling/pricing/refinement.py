"""Places the narrowest steps of quadratic costs at the positions or plans, so that prices are the true ones.

As in the market of an interval, this is a central calculation before the offers are final. It is decided by then when
each unit runs. In a consortium, owners register their steps before the stage, so nothing is refined.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cache
from itertools import zip_longest

import numpy as np

from coordinator.market.costs import DEFAULT_SEGMENTS
from coordinator.market.direct.refinement import MOST_PASSES, focused, has_settled
from coordinator.market.errors import SolverError
from coordinator.market.offers import MarketRules, Offer, Step
from coordinator.scheduling.disclosure import (
    RegionDay,
    Running,
    disclosed_order,
    site_aliases,
)
from coordinator.scheduling.model import MILLION, Output, Unit
from coordinator.scheduling.programs.day_program import DayProgram
from coordinator.scheduling.programs.formulation import Terms
from coordinator.scheduling.programs.solver import Program, Solved
from coordinator.scheduling.programs.true_grid import TrueGrid
from coordinator.scheduling.turn.deciding import dispatch
from topology.arrays import FloatArray

_GROWTH, _FINAL_GROWTH = 2, 16
"""How fast steps widen with the distance from the focus. Once that is right, few steps are enough."""
Focus = Mapping[str, Sequence[int | None]]
"""The power at which a resource has its narrowest steps in each interval. With None, all its steps are equal."""


def with_true_cost(day: RegionDay, number: int, banded: Offer) -> Offer:
    """Return the offer of a planned unit with any quadratic cost in its band, so that a clearing can refine it."""
    whole = day.curved[banded.id][number] if banded.id in day.curved and banded.id in day.site_of else None
    if whole is None or whole.true_cost is None or not banded.steps:
        return banded
    highest_w = banded.fixed_w + sum(step.width_w for step in banded.steps)
    in_band = replace(whole.true_cost, low_mw=banded.fixed_w / MILLION, high_mw=highest_w / MILLION)
    return replace(banded, true_cost=in_band)


def with_focus(day: RegionDay, focus_w: Focus | None, rules: MarketRules) -> RegionDay:
    """Return a day in which the `curved` resources with a focus have narrow steps there."""
    return _offering(day, _stepped(day, focus_w, rules)) if focus_w else day


def refined_dispatch(
    grid: TrueGrid, decided: Mapping[str, Sequence[Running]], rules: MarketRules
) -> tuple[list[RegionDay], DayProgram, Solved, Focus]:
    """Return the cheapest dispatch of a commitment at true costs: its days, its program, and the focus.

    Raises InfeasibleError, SolverError.
    """
    days = [_without_curved_costs(day, rules) for day in grid.days]
    days = [replace(day, ahead=day.ahead and _without_curved_costs(day.ahead, rules)) for day in days]
    days = [replace(day, apart=day.apart | (day.ahead or day).apart) for day in days]
    grid = grid.with_days(days)
    powers_w: dict[DayProgram, list[Focus]] = {}

    def solve(program: DayProgram) -> Solved:
        by_region = [_planned_curves(program, place, day, rules) for place, day in enumerate(days)]
        powers_w[program] = _settle(program.program, lambda: program.without_waste().values, by_region, rules)
        return program.relaxed()

    program, solved = dispatch(grid.disclosures, decided, rules, solve, grid)
    regions = zip(days, powers_w[program], strict=True)
    focus_w = {name: power_w[name][: day.assets.count] for day, power_w in regions for name in day.curved}
    return days, program, solved, focus_w


def _settle(
    program: Program,
    solve: Callable[[], FloatArray],
    by_region: Sequence[Mapping[str, Sequence[_Curve | None]]],
    rules: MarketRules,
) -> list[Focus]:
    """Solve until each curve has its narrowest steps at its power."""
    curves = [curve for named in by_region for in_day in named.values() for curve in in_day if curve and curve.power]
    for curve in curves:
        below_mw = (curve.offer.fixed_w - curve.least_w) / MILLION
        curve.row = program.row(curve.power, below_mw, below_mw)
    unsettled = curves
    for _ in range(MOST_PASSES):
        _set_steps(program, unsettled)
        values = solve().tolist()
        unsettled = [curve for curve in curves if curve.moves_focus(values, rules)]
        if not unsettled:
            return [
                {name: [curve.power_w if curve else None for curve in in_day] for name, in_day in named.items()}
                for named in by_region
            ]
    raise SolverError(f"quadratic costs have not settled after {MOST_PASSES} passes; give them equal `segments`")


@dataclass(slots=True)
class _Curve:
    """A resource in an interval. Its power is `least_w` plus `power`, and a `row` equates that with its `steps`."""

    offer: Offer
    least_w: int
    power: Terms
    power_w: int
    weight_h: float = 1.0
    row: int = 0
    steps: list[int] = field(default_factory=list)

    def moves_focus(self, values: Sequence[float], rules: MarketRules) -> bool:
        """Take the power from a solution. Return whether the narrowest steps had to be moved there."""
        self.power_w = self.least_w + round(sum(values[column] * factor for column, factor in self.power) * MILLION)
        if has_settled(self.offer, self.power_w):
            return False
        self.offer = focused(self.offer, rules, self.power_w, 1, _GROWTH)
        return True


def _without_curved_costs(day: RegionDay, rules: MarketRules) -> RegionDay:
    """Return a day in which each `curved` resource offers its whole range for nothing, apart from all others."""

    @cache
    def free(offer: Offer) -> Offer:
        offer = focused(offer, rules, None, 1)
        range_w = sum(step.width_w for step in offer.steps)
        return replace(offer, steps=(Step(range_w, 0),) if range_w else ())

    stepped = {name: [offer and free(offer) for offer in offers] for name, offers in day.curved.items()}
    return replace(_offering(day, stepped), apart=frozenset(stepped))


def _planned_curves(
    program: DayProgram, region: int, day: RegionDay, rules: MarketRules
) -> dict[str, list[_Curve | None]]:
    """Return the curve of each `curved` resource in each interval in which it runs."""
    units = dict(zip(disclosed_order(day), program.units[region], strict=False))
    offer_at = [name for _, name in site_aliases(day)]
    column_of = {
        (offer_at[site], number): column
        for number, period in enumerate(program.disclosures[region].periods)
        for (site, _, _), column in zip(period.steps, program.step_columns[region][number], strict=True)
    }
    first_steps = cache(lambda offer: focused(offer, rules, None, 1, _FINAL_GROWTH))
    curves: dict[str, list[_Curve | None]] = {name: [None] * day.horizon for name in sorted(day.apart)}
    for first, span in ((0, day), (day.assets.count, day.ahead)):
        for name, offers in span.curved.items() if span else ():
            for number, offer in enumerate(offers, first):
                if offer and name in units and units[name].most[number]:
                    stepped = first_steps(offer)
                    curves[name][number] = _Curve(stepped, 0, units[name].power[number], 0, program.weight_h[number])
                elif offer and (name, number) in column_of:
                    stepped = first_steps(offer)
                    curves[name][number] = _Curve(
                        stepped, stepped.fixed_w, [(column_of[name, number], 1)], 0, program.weight_h[number]
                    )
    return curves


def _set_steps(program: Program, curves: Sequence[_Curve]) -> None:
    """Give the program the present steps of these curves. It keeps its basis and its limits."""
    lacking = [curve for curve in curves for _ in curve.offer.steps[len(curve.steps) :]]
    for curve, column in zip(lacking, program.columns_in([curve.row for curve in lacking], -1), strict=True):
        curve.steps.append(column)
    columns = np.array([column for curve in curves for column in curve.steps], dtype=np.int64)
    steps = [step for curve in curves for _, step in zip_longest(curve.steps, curve.offer.steps, fillvalue=(0, 0))]
    width_mw, prices = np.array(steps, dtype=np.float64).reshape(-1, 2).T.copy() / MILLION
    program.bound(columns, np.zeros(len(columns)), width_mw)
    program.set_costs(columns, prices * [curve.weight_h for curve in curves for _ in curve.steps])


_Stepped = Mapping[str, Sequence[Offer | None]]


def _stepped(day: RegionDay, focus_w: Focus, rules: MarketRules) -> _Stepped:
    with_steps = cache(lambda offer, power_w: focused(offer, rules, power_w, DEFAULT_SEGMENTS, _FINAL_GROWTH))
    return {
        name: [offer and with_steps(offer, power_w) for offer, power_w in zip(offers, focus_w[name], strict=True)]
        for name, offers in day.curved.items()
        if name in focus_w
    }


def _offering(day: RegionDay, stepped: _Stepped) -> RegionDay:
    def with_steps(unit: Unit) -> Unit:
        outputs = tuple(Output.of(offer) if offer else None for offer in stepped[unit.name])
        # A plan leaves a part of its ramps to the market only if the unit has one output for the whole day.
        is_constant = day.reserves is None and len(set(outputs)) == 1
        return replace(unit, outputs=outputs[:1] if is_constant else outputs)

    units = tuple(with_steps(unit) if unit.name in stepped else unit for unit in day.assets.units)
    new = {(name, number): one for name, own in stepped.items() for number, one in enumerate(own) if one}
    offers = [[new.get((one.id, number), one) for one in given] for number, given in enumerate(day.offers)]
    return replace(day, assets=replace(day.assets, units=units), offers=offers, listed_as=day.listed)
