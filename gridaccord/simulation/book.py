"""The offers of all resources in one interval, as arrays. Power is in W, and prices are in micro-units per MWh."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from functools import cached_property
from itertools import accumulate, chain

import numpy as np

from coordinator.interval.statements.schedules import Curve
from coordinator.market.last_mw import NO_ANCHORS, without_rounding
from coordinator.market.offers import MICRO, BookLoads, MarketRules, OfferBook, Step
from gridaccord.figures.tables import Resources
from topology.arrays import FloatArray, IntArray, sums_by
from topology.units import W_PER_MW


@dataclass(frozen=True)
class Book:
    """`fixed_w` and `fixed_cost_micro_per_h` have an entry for each resource, and the other arrays for each step.

    `owner` is the resource of each step. A resource's steps follow each other in order of price. Steps may be empty.
    An empty step only keeps a place, unless `anchors` has its number.
    """

    fixed_w: IntArray
    fixed_cost_micro_per_h: IntArray
    owner: IntArray
    width_w: IntArray
    price_micro_per_mwh: IntArray
    anchors: IntArray = field(default_factory=NO_ANCHORS.copy)

    @staticmethod
    def of_curves(curves: Sequence[Curve]) -> Book:
        """Return the book with a resource for each curve."""
        return Book(*np.zeros((5, 0), dtype=np.int64)).followed_by(curves)

    def followed_by(self, curves: Sequence[Curve], slots: Sequence[int] = ()) -> Book:
        """Return the book with a further resource for each curve. Empty steps fill each curve up to its `slots`."""
        slots = slots or [len(curve.steps) for curve in curves]
        padded = ((*own.steps, *((0, 0),) * (count - len(own.steps))) for own, count in zip(curves, slots, strict=True))
        steps = np.fromiter(chain.from_iterable(chain.from_iterable(padded)), np.int64).reshape(-1, 2)
        fixed = np.array([(own.fixed_w, own.fixed_cost_micro_per_h) for own in curves], dtype=np.int64).reshape(-1, 2)
        owner = np.arange(len(self.fixed_w), len(self.fixed_w) + len(curves)).repeat(np.array(slots, dtype=np.int64))
        firsts = zip(accumulate(slots, initial=len(self.owner)), curves, strict=False)
        anchors = [row for first, curve in firsts for row, (width_w, _) in enumerate(curve.steps, first) if not width_w]
        return Book(
            np.concatenate([self.fixed_w, fixed[:, 0]]),
            np.concatenate([self.fixed_cost_micro_per_h, fixed[:, 1]]),
            np.concatenate([self.owner, owner]),
            np.concatenate([self.width_w, steps[:, 0]]),
            np.concatenate([self.price_micro_per_mwh, steps[:, 1]]),
            np.append(self.anchors, anchors) if anchors else self.anchors,
        )

    @property
    def _stated_rows(self) -> IntArray:
        """The numbers of the steps that have a width, or are anchors."""
        is_stated = self.width_w != 0
        is_stated[self.anchors] = True
        return np.flatnonzero(is_stated)

    def by_resource(self, of_steps: FloatArray | IntArray) -> FloatArray:
        """Return the sum over each resource's steps."""
        return np.asarray(np.bincount(self.owner, of_steps, len(self.fixed_w)), dtype=np.float64)

    @cached_property
    def offered_w(self) -> FloatArray:
        """The width of each resource's steps together."""
        return self.by_resource(self.width_w)

    @cached_property
    def begin_w(self) -> FloatArray:
        """The power of the resource at which each step begins."""
        before = self.offered_w.cumsum() - self.offered_w
        return np.asarray(self.width_w.cumsum() - self.width_w + (self.fixed_w - before)[self.owner])

    def accepted_w(self, power_w: FloatArray) -> FloatArray:
        """Return the part of each step that is used if the resources run at this power."""
        return np.minimum(np.maximum(power_w[self.owner] - self.begin_w, 0), self.width_w)

    def curtailed_w(self, power_w: FloatArray, resources: Resources | None = None) -> FloatArray:
        """Return the power that each resource does not inject, although it is free or depends on the weather."""
        is_free = self.price_micro_per_mwh <= 0
        if resources:
            # A unit that also buys, such as a neighbouring market, loses no energy if its price is negative.
            is_free &= ~(resources.is_unit & (self.fixed_w < 0))[self.owner]
            # The steps up to a saved power have a negative price, and only they show what the weather allows.
            by_weather = resources.follows_weather[self.owner]
            is_free = np.where(resources.keeps_saved[self.owner], is_free & by_weather, is_free | by_weather)
        unused_w = np.maximum(self.fixed_w + self.by_resource(self.width_w * is_free) - np.maximum(power_w, 0), 0)
        return np.asarray(unused_w * resources.can_be_curtailed if resources else unused_w)

    def steps_cost_per_h(self, low_w: FloatArray, high_w: FloatArray) -> FloatArray:
        """Return the cost of each resource for a change of its power, at the prices of its steps."""
        return self._at_prices(self.accepted_w(high_w) - self.accepted_w(low_w))

    def money_per_h(
        self, power_w: FloatArray, resources: Resources | None = None
    ) -> tuple[FloatArray, FloatArray, FloatArray]:
        """Return `cost_per_h`, `value_per_h`, and what each resource bids for the withdrawal that it has given up.

        With `resources`, the cost includes `actors.fleet.production.withdrawal_cost`.
        """
        fixed_cost = self.fixed_cost_micro_per_h * (self.fixed_w >= 0) / MICRO
        if resources and resources.has_withdrawal_cost.any():
            near_zero = self.fixed_cost_micro_per_h / MICRO + self._at_prices(self.accepted_w(np.zeros(len(power_w))))
            fixed_cost = np.where(resources.has_withdrawal_cost, near_zero, fixed_cost)
        accepted_w = self.accepted_w(power_w)
        if not np.count_nonzero(self.begin_w < 0):
            return fixed_cost + self._at_prices(accepted_w), np.zeros(len(power_w)), np.zeros(len(power_w))
        idle_w = np.minimum(np.maximum(-self.begin_w, 0), self.width_w)
        forgone_w = np.minimum(accepted_w, idle_w)
        cost, value, forgone = map(self._at_prices, (accepted_w - forgone_w, idle_w - forgone_w, forgone_w))
        return fixed_cost + cost, value, forgone

    def _at_prices(self, steps_w: FloatArray) -> FloatArray:
        return self.by_resource(steps_w * self.price_micro_per_mwh) / (W_PER_MW * MICRO)

    def cost_per_h(self, power_w: FloatArray) -> FloatArray:
        """Return the cost of each resource's injection, as `actors.fleet.production.production_cost` defines it."""
        return self.money_per_h(power_w)[0]

    def margin_per_h(self, power_w: FloatArray, price_per_mwh: FloatArray) -> FloatArray:
        """Return what each resource earns at its price, beyond what it asks. Shed and curtailed power earn nothing."""
        asked = self.fixed_cost_micro_per_h / MICRO + self.steps_cost_per_h(self.fixed_w.astype(np.float64), power_w)
        return np.asarray(
            price_per_mwh * (self.fixed_w + self.by_resource(self.accepted_w(power_w))) / W_PER_MW - asked
        )

    def constant_per_h(self, rules: MarketRules) -> float:
        """Return the cost that `Columns` leave out. They count a fixed injection as a gain, not its curtailment."""
        gain_micro_per_h = np.maximum(self.fixed_w, 0).sum() / W_PER_MW * rules.value_of_lost_load_micro_per_mwh
        return float(gain_micro_per_h + self.fixed_cost_micro_per_h.sum()) / MICRO

    @cached_property
    def sheddable_w(self) -> FloatArray:
        """The demand of each resource that has no price limit."""
        return np.asarray(np.maximum(-self.fixed_w - self.offered_w, 0))

    def of(self, places: IntArray) -> Book:
        """Return the book of some resources, in this order."""
        owner = np.full(len(self.fixed_w), -1)
        owner[places] = np.arange(len(places))
        rows = np.flatnonzero(owner[self.owner] >= 0)
        rows = rows[np.argsort(owner[self.owner[rows]], kind="stable")]
        steps = owner[self.owner[rows]], self.width_w[rows], self.price_micro_per_mwh[rows]
        anchors = np.flatnonzero(np.isin(rows, self.anchors))
        return Book(self.fixed_w[places], self.fixed_cost_micro_per_h[places], *steps, anchors)

    def split(self, parts: Sequence[IntArray]) -> list[Book]:
        """Return the book `of` each of these lists of resources. For many lists, this is much quicker."""
        whole = self.of(np.concatenate(parts))
        firsts = list(accumulate(map(len, parts), initial=0))
        first_rows = whole.owner.searchsorted(firsts).tolist()
        first_anchors = whole.anchors.searchsorted(first_rows).tolist()
        books = []
        for number in range(len(parts)):
            own, rows, anchors = (slice(*ends[number : number + 2]) for ends in (firsts, first_rows, first_anchors))
            steps = whole.owner[rows] - own.start, whole.width_w[rows], whole.price_micro_per_mwh[rows]
            fixed = whole.fixed_w[own], whole.fixed_cost_micro_per_h[own]
            books.append(Book(*fixed, *steps, whole.anchors[anchors] - rows.start))
        return books

    def ending_with(self, curves: Sequence[Curve]) -> Book:
        """Return the book in which the last resources have these offers."""
        return self.of(np.arange(len(self.fixed_w) - len(curves))).followed_by(curves)

    def at_sites(self, names: tuple[str, ...], site: IntArray, sites: int) -> OfferBook:
        """Return the offers as the market takes them. `names` and `site` have an entry for each resource."""
        rows = self._stated_rows
        parts_w = np.maximum(self.fixed_w, 0), np.maximum(-self.fixed_w, 0), self.sheddable_w.astype(np.int64)
        fixed_w = [sums_by(site, part_w, sites) for part_w in parts_w]
        steps = self.owner[rows], site[self.owner[rows]], self.width_w[rows], self.price_micro_per_mwh[rows]
        cost, loads = sum(self.fixed_cost_micro_per_h.tolist()), BookLoads.of(names, site, np.array(parts_w), sites)
        return OfferBook(names, *steps, fixed_w[0], fixed_w[1], fixed_w[2], cost, loads)

    def curves(self) -> list[Curve]:
        """Return the offer of each resource."""
        steps: list[list[Step]] = [[] for _ in self.fixed_w]
        rows = np.c_[self.owner, self.width_w, self.price_micro_per_mwh][self._stated_rows]
        for owner, width_w, price in rows.tolist():
            steps[owner].append(Step(width_w, price))
        return list(map(Curve, self.fixed_w.tolist(), map(tuple, steps), self.fixed_cost_micro_per_h.tolist()))


@dataclass(frozen=True)
class Columns:
    """The variables of a clearing: each injects between 0 and `width_w`, on top of its resource's `lowest_w`.

    They are the steps of a book, then a step to curtail each fixed injection, then a step to shed each fixed demand.
    """

    lowest_w: IntArray
    owner: IntArray
    width_w: FloatArray
    price_per_mwh: FloatArray

    @staticmethod
    def of(book: Book, rules: MarketRules) -> Columns:
        resources, lost = np.arange(len(book.fixed_w)), rules.value_of_lost_load_micro_per_mwh
        return Columns(
            np.minimum(book.fixed_w, 0),
            np.concatenate([book.owner, resources, resources]),
            np.concatenate([book.width_w, np.maximum(book.fixed_w, 0), book.sheddable_w]),
            np.concatenate([book.price_micro_per_mwh, np.array([-lost, lost]).repeat(len(resources))]) / MICRO,
        )

    def power_w(self, accepted_w: FloatArray) -> FloatArray:
        """Return the power of each resource."""
        return np.asarray(self.lowest_w + np.bincount(self.owner, accepted_w, len(self.lowest_w)), dtype=np.float64)


def accepted_columns_w(book: Book, power_w: FloatArray) -> FloatArray:
    """Return the values of the `Columns` of a book at which its resources have this power."""
    injected_w = np.minimum(np.maximum(power_w, 0), np.maximum(book.fixed_w, 0))
    return np.concatenate([book.accepted_w(power_w), injected_w, _beyond_offer_w(book, power_w)])


def shed_w(book: Book, power_w: FloatArray) -> FloatArray:
    """Return the demand of each resource that is not served, although it has no price limit."""
    unserved_w = _beyond_offer_w(book, power_w)
    return without_rounding(unserved_w, -np.minimum(power_w, 0).sum()) if unserved_w.any() else unserved_w


def _beyond_offer_w(book: Book, power_w: FloatArray) -> FloatArray:
    return np.asarray(np.maximum(power_w - book.fixed_w - book.offered_w, 0))
