"""Plans a day in which many feeders only answer prices. No program sees the grids of two feeders.

commit  a search on the sketches of the feeders chooses when the units run
answer  each feeder returns the schedule that earns most at the prices of its head
mix     the day's program takes a weighted mean of each feeder's answers, and so finds new prices

Answers and mixes take turns until no answer gains (Dantzig and Wolfe, Operations Research 8(1), 1960). If the answers
show that the sketches promise too much, the search runs again with their cuts.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from itertools import accumulate
from typing import NamedTuple

import numpy as np

from coordinator.market.offers import MarketRules
from coordinator.scheduling.disclosure import RegionDay, Turn, site_aliases
from coordinator.scheduling.model import MILLION, is_large
from coordinator.scheduling.pricing.planned import planned_prices
from coordinator.scheduling.programs.day_program import DayProgram
from coordinator.scheduling.programs.feeder_answers import Answer
from coordinator.scheduling.programs.feeder_sketch import Cut, Sketch, SketchColumns
from coordinator.scheduling.programs.solver import Solved
from coordinator.scheduling.programs.true_grid import TrueGrid
from coordinator.scheduling.turn.deciding import quiet, rounded_turn
from coordinator.scheduling.turn.search import Commitment, Search, effort_for
from gridaccord_base.grouping import grouped
from topology.arrays import FloatArray
from topology.dc import DcNetwork

_GAP = 0.001
"""The gap of a day that is neither small nor large. It is half the usual one, as the answers take most time."""
_HIDDEN_SHARE = 0.1
_ROUGH_SHARE = 0.05
"""To compare commitments, their costs need to be right only within this share of the search's tolerance."""
_MOST_SEARCHES = 4
_MOST_ROUNDS = 60
_MOST_PRICINGS = 4
_GAIN_SHARE = 1e-9
"""The rounds end once answers gain less than this share of the cost. With 1e-6, a price can be 0.10 off."""
_LEAST_GAIN = 1e-6
_SMOOTHED_GAIN_SHARE = 0.1
"""Answers to smoothed prices must close this share of the gap. Otherwise the feeders get the prices of the mix."""
HeadPrices = Mapping[str, FloatArray]
"""The price per MWh in each interval of a day and its look-ahead, by the bus of a head."""
Ask = Callable[[HeadPrices], Mapping[str, Answer]]
"""Returns the answer of each feeder, by its name."""


class SketchedFeeder(NamedTuple):
    name: str
    region: str
    """The region of its head."""
    head: str
    sketch: Sketch


class Mix(NamedTuple):
    """The plan of a day. `power_w` is by interval and store, for each feeder. No plan costs over `gap` less."""

    turn: Turn
    prices: HeadPrices
    power_w: Mapping[str, FloatArray]
    gap: float


def mixed_day(
    days: Sequence[RegionDay],
    networks: Sequence[DcNetwork],
    feeders: Sequence[SketchedFeeder],
    ask: Ask,
    rules: MarketRules,
) -> Mix:
    """Plan checked days, which are sorted by region and lack these feeders. Raises InfeasibleError, SolverError."""
    mixing = _Mixing(days, networks, feeders, ask, rules)
    costs: list[tuple[float, Commitment]] = []
    best = np.inf
    bound = -np.inf
    decided: Commitment = {}
    regions = [day.region for day in days]
    has_units = any(day.assets.units for day in days)
    for _ in range(_MOST_SEARCHES if has_units else 0):
        search = mixing.search()
        searched = search.best(regions, decided)
        bound = max(bound, search.bound)
        decided = search.commitment(searched)
        if any(decided == tried for _, tried in costs):
            break
        cost = mixing.settle(decided, _ROUGH_SHARE * search.tolerance, best)
        costs.append((cost, decided))
        best = min(best, cost)
        # A further search can close only that part of the gap which the sketches have hidden from this one.
        if best - bound <= search.tolerance or best - searched.cost <= _HIDDEN_SHARE * search.tolerance:
            break
    decided = min(costs, key=lambda tried: tried[0])[1] if costs else dict.fromkeys(regions, ())
    mixing.settle(decided)
    return mixing.priced(decided, bound if has_units else np.inf)


class _Mixing:
    """The answers of a day so far, and their cuts. Both hold for any commitment."""

    def __init__(
        self,
        days: Sequence[RegionDay],
        networks: Sequence[DcNetwork],
        feeders: Sequence[SketchedFeeder],
        ask: Ask,
        rules: MarketRules,
    ) -> None:
        heads_in = grouped((feeder.region, feeder.head) for feeder in feeders)
        # An anchor without prices gives each head a site of its own in the programs.
        days = [replace(day, anchors=[(head, ()) for head in heads_in.get(day.region, ())]) for day in days]
        self._grid = TrueGrid(days, networks, rules)
        firsts = accumulate((region.site_count for region in self._grid.disclosures), initial=0)
        first_site = dict(zip((day.region for day in days), firsts, strict=False))
        aliases = {day.region: site_aliases(day) for day in days}
        self._site = {one.head: first_site[one.region] + aliases[one.region][one.head, ""] for one in feeders}
        self._feeders = feeders
        self._sketches = grouped((feeder.head, feeder.sketch) for feeder in feeders)
        self._weight_h = np.array([period.weight_h for period in feeders[0].sketch.periods])
        self._ask = ask
        self._rules = rules
        self._answers: list[tuple[int, Answer]] = []
        """Each answer that has been worth mixing, with the place of its feeder."""
        self._cuts: list[Mapping[str, Cut]] = []
        self._tried: list[Commitment] = []

    def search(self) -> Search:
        """Return a search on the sketches, with all cuts so far."""
        grid = self._grid
        regions = [day.region for day in grid.days]
        effort = effort_for(grid.disclosures, grid.days[0].effort)
        if effort.gap is None and not is_large(region.assets for region in grid.disclosures):
            effort = effort._replace(gap=_GAP)
        return Search(grid.disclosures, {}, regions, self._rules, effort, quiet, grid, self._add_sketches)

    def settle(self, decided: Commitment, allowed_excess: float = 0.0, rival_cost: float = np.inf) -> float:
        """Ask until no answer gains under a commitment. Return the cost of the best mix.

        Stop early once that cost is within `allowed_excess` of the least, or can no longer fall below `rival_cost`.
        """
        outline = self._program(decided)
        sketches = self._add_sketches(outline)
        if decided not in self._tried:
            self._tried.append(decided)
            outline.relaxed()
            self._answers += self._asked(self._prices(outline), sketches)
        mix = _MixProgram(self._program(decided), self._site, self._feeders)
        for _ in range(_MOST_ROUNDS):
            cost = mix.solve(self._answers).cost
            prices = self._prices(mix.day)
            least_cost = outline.relaxed().cost
            gap = cost - least_cost
            if least_cost >= rival_cost or (allowed_excess and gap < allowed_excess):
                break
            # The prices of a mix jump from round to round, and those of the sketches steady them.
            if gap > _tolerance(cost):
                steady = self._prices(outline)
                midway = {head: (own + steady[head]) / 2 for head, own in prices.items()}
                if self._keep(prices, self._asked(midway, sketches)) > _SMOOTHED_GAIN_SHARE * gap:
                    continue
            if self._keep(prices, self._asked(prices, sketches)) <= max(_tolerance(cost), allowed_excess):
                break
        return cost

    def priced(self, decided: Commitment, bound: float) -> Mix:
        """Return the best mix for a settled commitment. Among its optimal prices, the rule of the market chooses.

        The mix knows only some answers, so a further one may rule the chosen prices out.
        """
        for _ in range(_MOST_PRICINGS):
            mix = _MixProgram(self._program(decided), self._site, self._feeders)
            solved = mix.solve(self._answers)
            turn = rounded_turn(self._grid.disclosures, decided, mix.day, solved)
            power_w = mix.powers_w(self._answers, solved)
            chosen = planned_prices(mix.day, self._grid.days, self._rules)
            prices = {head: self._within_limits(np.array(chosen[head]) / MILLION) for head in self._site}
            if self._keep(prices, self._asked(prices, {})) <= _tolerance(solved.cost):
                break
        return Mix(turn, prices, power_w, max(solved.cost - bound, 0.0))

    def _program(self, decided: Commitment) -> DayProgram:
        return DayProgram(self._grid.disclosures, decided, self._rules, is_exact=True, grid=self._grid)

    def _add_sketches(self, day: DayProgram) -> dict[str, SketchColumns]:
        sketches = {}
        for head, site in self._site.items():
            rows = [of_interval[site] for of_interval in day.site_rows]
            sketches[head] = SketchColumns(day.program, rows, self._sketches[head], self._rules)
            for cuts in self._cuts:
                sketches[head].add_cut(cuts[head])
        return sketches

    def _prices(self, day: DayProgram) -> HeadPrices:
        by_site = day.program.duals()[np.array(day.site_rows)].T / self._weight_h
        return {head: self._within_limits(by_site[site]) for head, site in self._site.items()}

    def _within_limits(self, price_per_mwh: FloatArray) -> FloatArray:
        """Beyond the cap, a feeder would shed its own demand to export."""
        rules = self._rules
        return price_per_mwh.clip(rules.price_floor_micro_per_mwh / MILLION, rules.price_cap_micro_per_mwh / MILLION)

    def _asked(self, prices: HeadPrices, sketches: Mapping[str, SketchColumns]) -> list[tuple[int, Answer]]:
        """Return the answers to some prices, and cut these sketches with them."""
        by_name = self._ask(prices)
        answers = [by_name[feeder.name] for feeder in self._feeders]
        at_heads = grouped((feeder.head, answer) for feeder, answer in zip(self._feeders, answers, strict=True))
        self._cuts.append({head: self._cut(own, prices[head]) for head, own in at_heads.items()})
        for head, sketch in sketches.items():
            sketch.add_cut(self._cuts[-1][head])
        return [*enumerate(answers)]

    def _cut(self, answers: Sequence[Answer], price_per_mwh: FloatArray) -> Cut:
        profit = sum(self._profit(answer, price_per_mwh) for answer in answers)
        floor, cap = self._within_limits(np.array([-np.inf, np.inf]))
        extremes = (price_per_mwh == cap).astype(np.float64) - (price_per_mwh == floor)
        most_mw = sum(float(extremes @ answer.export_mw) for answer in answers)
        return Cut(price_per_mwh * self._weight_h, profit, extremes, most_mw)

    def _profit(self, answer: Answer, price_per_mwh: FloatArray) -> float:
        return float(price_per_mwh * self._weight_h @ answer.export_mw) - answer.cost

    def _keep(self, prices: HeadPrices, answers: Sequence[tuple[int, Answer]]) -> float:
        """Keep the answers that earn more at these prices than all earlier ones of their feeder. Return the gain."""
        best = np.full(len(self._feeders), -np.inf)
        for place, known in self._answers:
            best[place] = max(best[place], self._profit(known, prices[self._feeders[place].head]))
        gained = 0.0
        for place, answer in answers:
            gain = self._profit(answer, prices[self._feeders[place].head]) - best.item(place)
            if gain > _LEAST_GAIN:
                self._answers.append((place, answer))
                gained += gain
        return gained


class _MixProgram:
    """A day's program with a column for each answer. The columns of a feeder add up to 1."""

    def __init__(self, day: DayProgram, site_of: Mapping[str, int], feeders: Sequence[SketchedFeeder]) -> None:
        self.day = day
        self._feeders = feeders
        site_rows = np.array(day.site_rows)
        self._rows = [np.append(site_rows[:, site_of[one.head]], day.program.row([], 1, 1)) for one in feeders]
        self._columns: list[int] = []

    def solve(self, answers: Sequence[tuple[int, Answer]]) -> Solved:
        """Return the best mix of these answers. Those of earlier calls must come first."""
        if new := answers[len(self._columns) :]:
            rows = np.array([self._rows[place] for place, _ in new])
            factors = np.array([np.append(answer.export_mw, 1.0) for _, answer in new])
            self._columns += self.day.program.add_columns(rows, factors, np.array([answer.cost for _, answer in new]))
        return self.day.relaxed()

    def powers_w(self, answers: Sequence[tuple[int, Answer]], solved: Solved) -> dict[str, FloatArray]:
        """Return the power by interval and store, for each feeder."""
        shares = zip(answers, solved.values[self._columns].tolist(), strict=True)
        parts_w = grouped((self._feeders[place].name, share * answer.power_w) for (place, answer), share in shares)
        return {name: np.sum(parts, axis=0) for name, parts in parts_w.items()}


def _tolerance(cost: float) -> float:
    return max(_GAIN_SHARE * abs(cost), _LEAST_GAIN)
