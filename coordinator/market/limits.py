"""The class of every kind of limit besides a line's own rating. Each row bounds a weighted sum of flows.

The shadow price of a row, times a weight, acts like a shadow price on that line. Prices, rent and the certificate need
nothing else. The solvers, the certificate and the results therefore know only `Limits`, and `clearing.KINDS` lists its
subclasses. CONTRIBUTING.md shows how to add one.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, replace
from typing import Any, ClassVar, NamedTuple, Self

import numpy as np
import scipy.sparse as sp

from coordinator.market.errors import CertificateError
from coordinator.market.fixed_point import (
    FACTOR_BITS,
    FINE_BITS,
    PRICE_BITS,
    dot,
    exact_sum,
    from_fixed,
    multiply,
    rounded_price_allowance,
)
from coordinator.market.near_bounds import priced_bound_w
from coordinator.market.offers import MICRO, MarketRules, StepTable
from topology.arrays import BoolArray, FloatArray, IntArray
from topology.dc import DcNetwork, FlowSum, PowerTransferFactors
from topology.units import LARGEST_WEIGHT, UNLIMITED_W

ROWS_AT_ONCE = 64
Bounds = tuple[IntArray, IntArray]
"""The lower and the upper limit of each row, in W."""


class Terms(NamedTuple):
    """The entries of some rows: `row[i]` counts the flow on `line[i]` with `weight[i]`, in 2**-40."""

    row: IntArray
    line: IntArray
    weight: IntArray


class Withdrawal(NamedTuple):
    """Each row has a power of up to `range_w` either way, which the row subtracts and the buses withdraw.

    `shares` has the shape (buses, rows).
    """

    shares: FloatArray
    range_w: IntArray


class Operation(NamedTuple):
    """A dispatch. `injection_w` is that of each bus's resources and links, without losses and without tie-lines."""

    steps: StepTable
    accepted_w: IntArray
    injection_w: IntArray


class LimitResult(NamedTuple):
    """A limit that binds or is exceeded. `shadow_price_per_mwh` is what a wider limit would save.

    A responder's room has `terms`: the id of its terminal, and then of each failing branch, each with its factor.
    """

    kind: str
    name: str
    flow_w: int
    limit_w: int
    shadow_price_per_mwh: float
    overload_w: int
    terms: tuple[tuple[str, float], ...] = ()


class Limits(ABC):
    """The rows of one kind that a clearing has needed, with their outcome. A subclass is a frozen dataclass.

    `shadow_price` and `violation_w` have an entry for each row, and are as in `Clearing`.
    """

    __dataclass_fields__: ClassVar[dict[str, Any]]
    follows_dispatch: ClassVar[bool] = False
    """Whether a search replaces the rows. They then last for one interval, and solvers call `at` before each search."""
    shadow_price: IntArray
    violation_w: IntArray

    @classmethod
    @abstractmethod
    def first(cls, network: DcNetwork) -> Self | None:
        """Return the rows with which a clearing begins, or None if the network has no limits of this kind."""

    @classmethod
    def search(cls, _network: DcNetwork, _rules: MarketRules) -> Callable[[Self, FloatArray], Self | None]:
        """Return a function that takes the rows so far and the flows of their optimum, and returns better rows.

        The function returns None if the optimum is final. By default, the first rows are all that there are.
        """
        return lambda _known, _flow_w: None

    @property
    @abstractmethod
    def terms(self) -> Terms:
        """The weights of the rows."""

    @abstractmethod
    def bounds_w(self, network: DcNetwork) -> Bounds:
        """Return the limits of the rows."""

    @abstractmethod
    def name(self, row: int, network: DcNetwork) -> tuple[str, str]:
        """Return the kind and the name under which results show a row."""

    @abstractmethod
    def verified_gap(self, network: DcNetwork, flow_w: IntArray, price: IntArray, rules: MarketRules) -> int:
        """Check that the rows are true, complete and kept, and return their part of the welfare gap.

        `gap_of_rows` does the part of this that all kinds share. Raises CertificateError.
        """

    @property
    def withdrawal(self) -> Withdrawal | None:
        """The power that the rows take from the grid. Most kinds take none."""
        return None

    @property
    def row_weights(self) -> FloatArray:
        """The factor by which both sides of each row are scaled, so that it costs less to break it."""
        return np.ones(len(self))

    def at(self, _operation: Operation) -> Self:
        """Return the rows with what they need to know about a dispatch, besides its flows."""
        return self

    def beside(self, _others: Iterable[Limits | None]) -> Self:
        """Return the rows with what they need to know about the other kinds, which are `at` a dispatch or `stated`."""
        return self

    def stated(self) -> Self:
        """Return the solved rows as a clearing states them, with all that `verified_gap` needs. It follows `at`."""
        return self

    def solved(self, shadow_price: IntArray, violation_w: IntArray, _withdrawn_w: IntArray | None = None) -> Self:
        """Return the rows with the outcome of a clearing."""
        return replace(self, shadow_price=shadow_price, violation_w=violation_w)

    def __len__(self) -> int:
        return len(self.shadow_price)

    def matrix(self, line_count: int) -> sp.csr_matrix:
        """Return the matrix that turns the flows of all lines into the values of the rows."""
        row, line, weight = self.terms
        return sp.csr_matrix((from_fixed(weight, FACTOR_BITS), (row, line)), (len(self), line_count))

    def dense_matrix(self, line_count: int) -> FloatArray:
        """Return `matrix` as an array. For a few rows, this is much quicker to build."""
        row, line, weight = self.terms
        weights = np.bincount(row * line_count + line, from_fixed(weight, FACTOR_BITS), len(self) * line_count)
        return weights.astype(np.float64, copy=False).reshape(len(self), line_count)

    def values(self, flows: IntArray) -> IntArray:
        """Return the value of each row, rounded to the unit of the flows."""
        row, line, weight = self.terms
        return multiply(weight, flows[line]).scattered(row, len(self)).rounded()

    def line_price(self, line_count: int) -> IntArray:
        """Return the shadow price that the rows put on each line's flow."""
        (row, line, weight), price = self.terms, np.zeros(line_count, dtype=np.int64)
        np.add.at(price, line, multiply(weight * (self.shadow_price[row] != 0), self.shadow_price[row]).rounded())
        return price

    def price_component(self, network: DcNetwork, transfer: PowerTransferFactors) -> FloatArray:
        """Return the part of each LMP that these rows cause, in fixed point. It is 0 at reference buses."""
        return transfer.congestion_prices(self.line_price(network.branch_count).astype(np.float64))

    def check_rows(self, value_w: IntArray, bounds: Bounds, label: Callable[[int], str], rules: MarketRules) -> int:
        """Check the values, violations and shadow prices of the rows. Raises CertificateError.

        Return their part of the gap, except for the sum of shadow price * value.
        """
        (low_w, high_w), mu = bounds, self.shadow_price
        limit_w, ceiling = np.where(mu > 0, low_w, high_w), rules.line_violation_micro_per_mwh << PRICE_BITS
        excess_w = np.maximum(value_w - high_w, low_w - value_w) - self.violation_w
        for check, is_wrong, problem in (
            ("range", self.violation_w < 0, "its published violation is negative"),
            ("limit", excess_w > rules.tolerance_w, self._OVERLOADED),
            ("gap", (mu != 0) & (np.abs(limit_w) >= UNLIMITED_W), "has a shadow price but no limit in that direction"),
            ("gap", np.abs(mu) > ceiling, "its shadow price exceeds the line violation price"),
        ):
            refuse_first(check, is_wrong, label, problem)
        limit_w = priced_bound_w(mu, value_w, low_w, high_w, rules.most_miss_w)
        return ceiling * exact_sum(self.violation_w) - dot(mu, np.where(mu != 0, limit_w, 0))

    _OVERLOADED: ClassVar[str] = "carries more than its limit"

    def gap_of_rows(self, flow_w: IntArray, bounds: Bounds, label: Callable[[int], str], rules: MarketRules) -> int:
        """Check the rows at these flows in integers, and return their part of the gap. Raises CertificateError."""
        gap, price = self.check_rows(self.values(flow_w), bounds, label, rules), self.line_price(len(flow_w))
        return gap + dot(price, flow_w) + rounded_price_allowance(price)

    def results(self, network: DcNetwork, flow_w: IntArray) -> list[LimitResult]:
        """Return the rows that bind or are exceeded."""
        outcome = self.values(flow_w), self.bounds_w(network), self.shadow_price, self.violation_w
        return limit_results(lambda row: self.name(row, network), *outcome)


class FlowWeights(NamedTuple):
    """A matrix that turns the flows of all lines into the values of some rows. Entries at one place add up.

    A small market needs such a matrix in each pass, and a sparse matrix would take longer to build than to use.
    """

    row: IntArray
    line: IntArray
    weight: FloatArray
    rows: int

    @staticmethod
    def of(lines: IntArray, limits: Iterable[Limits]) -> FlowWeights:
        """Return a row for each of these lines, and then the rows of these kinds."""
        parts = [(np.arange(len(lines)), lines, np.ones(len(lines)))]
        rows = len(lines)
        for kind in limits:
            row, line, weight = kind.terms
            parts.append((rows + row, line, from_fixed(weight, FACTOR_BITS)))
            rows += len(kind)
        row, line, weights = map(np.concatenate, zip(*parts, strict=True))
        return FlowWeights(row, line, weights, rows)

    def values(self, flows: FloatArray | IntArray) -> FloatArray:
        """Return the value of each row."""
        return np.bincount(self.row, self.weight * flows[self.line], self.rows).astype(np.float64, copy=False)

    def on_lines(self, by_row: FloatArray, line_count: int) -> FloatArray:
        """Return the weight of each line in a weighted sum of the rows."""
        return np.bincount(self.line, self.weight * by_row[self.row], line_count).astype(np.float64, copy=False)


@dataclass(frozen=True)
class FlowSums(Limits):
    """The rows that a network states itself, in `DcNetwork.sums`. They are public, and are there from the beginning.

    `entries` has the terms on some lines: those of the whole network, those of a region, or the tie-lines. In a
    coupling, each party states the `values` of its own lines, and the hub checks their total.
    """

    sums: tuple[FlowSum, ...]
    entries: Terms
    shadow_price: IntArray
    violation_w: IntArray

    @staticmethod
    def of(sums: tuple[FlowSum, ...], line_ids: Sequence[str]) -> FlowSums:
        """Return the sums with their terms on these lines, without prices."""
        place = {line: place for place, line in enumerate(line_ids)} if sums else {}
        found = [
            (row, place[line], weight)
            for row, one in enumerate(sums)
            for line, weight in zip(one.branches, one.weights, strict=True)
            if line in place
        ]
        return FlowSums(sums, Terms(*np.array(found, np.int64).reshape(-1, 3).T), *np.zeros((2, len(sums)), np.int64))

    @classmethod
    def first(cls, network: DcNetwork) -> FlowSums | None:
        return cls.of(network.sums, network.branch_ids) if network.sums else None

    @property
    def terms(self) -> Terms:
        return self.entries

    def bounds_w(self, _network: DcNetwork | None = None) -> Bounds:
        low_w, high_w = np.array([(one.min_w, one.max_w) for one in self.sums], dtype=np.int64).reshape(-1, 2).T
        return low_w, high_w

    def name(self, row: int, _network: DcNetwork) -> tuple[str, str]:
        return self.sums[row].kind, self._label(row)

    def _label(self, row: int) -> str:
        return self.sums[row].label

    def verified_gap(self, network: DcNetwork, flow_w: IntArray, _price: IntArray, rules: MarketRules) -> int:
        true = self.of(network.sums, network.branch_ids)
        if self.sums != true.sums or not all(map(np.array_equal, self.entries, true.entries)):
            raise CertificateError("shape", "sums", "the limits on sums of flows are not those of the problem")
        return self.gap_of_rows(flow_w, self.bounds_w(), self._label, rules)

    def gap_of_totals(self, total_fine: IntArray, rules: MarketRules) -> int:
        """Check the rows, given the sum of all parties' values. Return their part of the gap. Raises CertificateError.

        On each line, rounding can cost a unit of the flow times its weight, and a unit of the price times 1 TW.
        """
        mu, (total_w, rest_fine) = self.shadow_price, np.divmod(total_fine, 1 << FINE_BITS)
        gap = self.check_rows(total_w, self.bounds_w(), self._label, rules) + dot(mu, total_w)
        lines = np.array([len(one.branches) for one in self.sums], dtype=np.int64) * (mu != 0)
        in_fine = dot(mu, rest_fine) + dot(np.abs(mu), lines * (LARGEST_WEIGHT + 1))
        return gap + (in_fine >> FINE_BITS) + (exact_sum(lines) << 40)


def worst_rows(excess_w: FloatArray, line: IntArray, loaded: int) -> IntArray:
    """Return the places of the broken rows that a solver should get next, if it has `loaded` rows so far.

    Keeping a few rows mends most others, above all those of the same `line`, and each row slows the solver down.
    """
    if len(excess_w) <= ROWS_AT_ONCE:
        return np.arange(len(excess_w))
    order = np.lexsort((-excess_w, line))
    rank = np.arange(len(order)) - np.searchsorted(line[order], line[order])
    return np.sort(order[np.lexsort((-excess_w[order], rank))[: max(ROWS_AT_ONCE, loaded // 4)]])


def refuse_first(check: str, is_wrong: BoolArray, label: Callable[[int], str], problem: str) -> None:
    """Raise CertificateError for the first row that is wrong."""
    for row in np.flatnonzero(is_wrong)[:1]:
        raise CertificateError(check, label(int(row)), problem)


def limit_results(
    name: Callable[[int], tuple[str, str]],
    value_w: IntArray,
    bounds: Bounds,
    shadow_price: IntArray,
    violation_w: IntArray,
) -> list[LimitResult]:
    """Return a result for each row that has a shadow price or a violation."""
    found = []
    for row in np.flatnonzero(shadow_price | violation_w).tolist():
        price, flow_w, low_w, high_w = (int(column[row]) for column in (shadow_price, value_w, *bounds))
        limit_w = low_w if price > 0 or (price == 0 and flow_w < low_w) else high_w
        found.append(
            LimitResult(*name(row), flow_w, limit_w, abs(price) / (MICRO << PRICE_BITS), int(violation_w[row]))
        )
    return found
