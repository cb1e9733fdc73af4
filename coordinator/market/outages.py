"""Limits that hold after the outage of one line (N-1 security), and the search for those that matter.

If a line fails, a fixed share of its flow moves to each other line: the line outage distribution factor. The flow after
an outage is therefore `flow[line] + factor * flow[outage]`, a combination of two flows in the intact grid. Its shadow
price acts like a shadow price on each of these two lines. Prices, rent and the certificate need nothing else.

A grid has millions of such limits, and few of them bind. A clearing begins without any, and adds those that it breaks.
An outage that splits the grid has no factors, and is left out.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, fields, replace
from functools import partial
from typing import NamedTuple

import numpy as np
import scipy.sparse as sp

from coordinator.market.errors import CertificateError
from coordinator.market.fixed_point import FACTOR_BITS, from_fixed, multiply, to_fixed
from coordinator.market.limits import Bounds, Limits, Terms, refuse_first
from coordinator.market.offers import MarketRules
from topology.arrays import BoolArray, FloatArray, IntArray
from topology.dc import DcNetwork, PowerTransferFactors, Security, splitting_branches

FACTOR_TOLERANCE = 2.0**-24
"""How far a stated factor may be from a computed one. On 1 GW, this is 60 W."""
_NO_EFFECT = 2.0**-30
_NEAR_LIMIT = 0.05
_WORST_OUTAGES = 3
"""How many outages of a line become limits at once. More save rounds; fewer keep more lines private."""
_BLOCK_ENTRIES, _KEPT_ENTRIES = 1 << 21, 1 << 25
"""Factors are computed in blocks, and only small grids keep theirs: at most 256 MB."""


@dataclass(frozen=True)
class OutageLimits(Limits):
    """A table of limits on `flow[line] + factor * flow[outage]`. Factors are in 2**-40.

    `line` and `outage` are positions in a list of lines: the branches of a network, or the flowgates of a coupling.
    `shadow_price` and `violation_w` are as in `Clearing`.
    """

    line: IntArray
    outage: IntArray
    factor: IntArray
    shadow_price: IntArray
    violation_w: IntArray
    _OVERLOADED = "carries more than its emergency rating"

    @staticmethod
    def of(line: IntArray, outage: IntArray, factor: IntArray) -> OutageLimits:
        """Return limits without prices and violations."""
        return OutageLimits(line, outage, factor, np.zeros_like(line), np.zeros_like(line))

    @classmethod
    def first(cls, network: DcNetwork) -> OutageLimits | None:
        return None if network.security is None else NO_OUTAGE_LIMITS

    @classmethod
    def search(
        cls, network: DcNetwork, rules: MarketRules
    ) -> Callable[[OutageLimits, FloatArray], OutageLimits | None]:
        factors = OutageFactors.of(network)

        def more(known: OutageLimits, flow_w: FloatArray) -> OutageLimits | None:
            found = factors.screened(flow_w, known, min(rules.overload_w(2), rules.tolerance_w // 2), _NEAR_LIMIT)
            return known + found.limits if found.overloaded.any() else None

        return more

    @property
    def terms(self) -> Terms:
        weight = np.append(np.full(len(self), 1 << FACTOR_BITS), self.factor)
        return Terms(np.tile(np.arange(len(self)), 2), np.append(self.line, self.outage), weight)

    def bounds_w(self, network: DcNetwork) -> Bounds:
        assert network.security is not None, "only a secure network has outages"
        return network.security.flow_min_w[self.line], network.security.flow_max_w[self.line]

    def name(self, row: int, network: DcNetwork) -> tuple[str, str]:
        return "outage", f"branch {self.label(row, network.branch_ids)}"

    def verified_gap(self, network: DcNetwork, flow_w: IntArray, _price: IntArray, rules: MarketRules) -> int:
        factors, labels = OutageFactors.of(network), network.branch_labels
        factors.check(self, labels)
        gap = self.certified_gap(flow_w, factors.security, labels, rules)
        lacking = factors.screened(flow_w.astype(np.float64), self, rules.tolerance_w).limits
        if len(lacking):
            raise CertificateError("limit", lacking.label(0, labels), self._OVERLOADED)
        return gap

    def __add__(self, other: OutageLimits) -> OutageLimits:
        return OutageLimits(*(np.append(getattr(self, one.name), getattr(other, one.name)) for one in fields(self)))

    def __getitem__(self, chosen: IntArray | BoolArray) -> OutageLimits:
        return OutageLimits(*(getattr(self, one.name)[chosen] for one in fields(self)))

    def combined(self, values: IntArray) -> IntArray:
        """Return `values[line] + factor * values[outage]`, rounded. `values` has an entry or a row for each line."""
        factor = self.factor if values.ndim == 1 else self.factor[:, None]
        return np.asarray(values[self.line] + multiply(factor, values[self.outage]).rounded())

    def on_lines(self, lines: IntArray) -> OutageLimits:
        """Return the limits in a network that has only these lines, in ascending order."""
        kept = self[np.isin(self.line, lines) & np.isin(self.outage, lines)]
        return replace(kept, line=np.searchsorted(lines, kept.line), outage=np.searchsorted(lines, kept.outage))

    def label(self, limit: int, labels: Sequence[str]) -> str:
        """Return the name of a limit, given the names of all lines."""
        return f"{labels[self.line[limit]]} after the outage of {labels[self.outage[limit]]}"

    def certified_gap(self, flow_w: IntArray, security: Security, labels: Sequence[str], rules: MarketRules) -> int:
        """Check these limits in integers, and return their part of the welfare gap. Raises CertificateError."""
        label, is_foreign = partial(self.label, labels=labels), ~security.can_fail[self.outage]
        refuse_first("range", is_foreign | (self.line == self.outage), label, "is no limit of this market")
        return self.gap_of_rows(flow_w, (security.flow_min_w[self.line], security.flow_max_w[self.line]), label, rules)


NO_OUTAGE_LIMITS = OutageLimits.of(*np.zeros((3, 0), dtype=np.int64))


class Screened(NamedTuple):
    """Limits that a clearing lacks. It breaks the `overloaded` ones, and comes near the others."""

    limits: OutageLimits
    overloaded: BoolArray


class OutageFactors:
    """The factors between some lines, in floating point.

    `response(outages)` returns a column for each of these lines: the flow on every line if the line's susceptance, as a
    power, is sent from its start to its end. NaN marks a flow that the caller cannot know. `is_tighter` marks the lines
    whose emergency limits are tighter than their normal ones. Only these are limited by outages that do not affect
    them.
    """

    def __init__(
        self,
        response: Callable[[IntArray], FloatArray],
        susceptance: FloatArray,
        security: Security,
        is_tighter: BoolArray,
    ) -> None:
        self._response, self._susceptance, self._is_tighter = response, susceptance, is_tighter
        self.security = security
        self._kept: list[tuple[IntArray, FloatArray]] | None = None

    @staticmethod
    def of(network: DcNetwork) -> OutageFactors:
        """Return the factors of a whole network that has outages."""
        assert network.security is not None, "only a secure network has outages"
        susceptance = network.susceptance_w_per_rad.astype(np.float64)
        weighted, transfer = sp.csr_matrix(sp.diags(susceptance) @ network.incidence), PowerTransferFactors(network)
        security = network.security.without_outages(splitting_branches(network))
        is_tighter = security.is_tighter_than(network.flow_min_w, network.flow_max_w)
        return OutageFactors(lambda out: np.asarray(weighted @ transfer.rows(out).T), susceptance, security, is_tighter)

    def _columns(self, outages: IntArray) -> FloatArray:
        response, own = self._response(outages), (outages, np.arange(len(outages)))
        factors = response / (self._susceptance[outages] - response[own])
        factors[own] = np.nan
        return np.asarray(factors)

    def _blocks(self) -> Iterator[tuple[IntArray, FloatArray]]:
        """Yield some outages at a time with their factors. A factor is NaN unless the outage limits the line."""
        if self._kept is not None:
            yield from self._kept
            return
        outages, lines, kept = np.flatnonzero(self.security.can_fail), len(self._susceptance), []
        is_small, size = lines * len(outages) <= _KEPT_ENTRIES, max(1, _BLOCK_ENTRIES // max(1, lines))
        for block in (outages[first : first + size] for first in range(0, len(outages), size)):
            factors = self._columns(block)
            factors[(np.abs(factors) < _NO_EFFECT) & ~self._is_tighter[:, None]] = np.nan
            kept += [(block, factors)] * is_small
            yield block, factors
        self._kept = kept if is_small else None

    def check(self, limits: OutageLimits, labels: Sequence[str]) -> None:
        """Raise CertificateError if a limit has a wrong factor, or an outage that does not count."""
        for limit in np.flatnonzero(~self.security.can_fail[limits.outage])[:1]:
            raise CertificateError("outage", limits.label(int(limit), labels), "is no limit of this market")
        true, stated = self._factors_of(limits), from_fixed(limits.factor, FACTOR_BITS)
        for limit in np.flatnonzero(np.abs(stated - true) > FACTOR_TOLERANCE)[:1]:
            problem = f"its factor is {true[limit]:.9f}, not {stated[limit]:.9f}"
            raise CertificateError("outage", limits.label(int(limit), labels), problem)

    def with_true_factors(self, limits: OutageLimits) -> OutageLimits:
        """Return the limits with the factors of these lines. An outage that does not count gets the factor 0."""
        factor, counts = np.zeros_like(limits.factor), self.security.can_fail[limits.outage]
        factor[counts] = to_fixed(np.nan_to_num(self._factors_of(limits[counts])), FACTOR_BITS)
        return replace(limits, factor=factor)

    def _factors_of(self, limits: OutageLimits) -> FloatArray:
        if not len(limits):
            return np.zeros(0)
        outages, column = np.unique(limits.outage, return_inverse=True)
        return self._columns(outages)[limits.line, column]

    def screened(self, flow_w: FloatArray, known: OutageLimits, tolerance_w: float, margin: float = 0.0) -> Screened:
        """Return the worst outages of each line that they load to more than `1 - margin`, except for `known` ones.

        If the clearing has to break a known limit of a line, return all of the line's other broken limits.
        """
        line, outage, factor, excess_w = self._loaded(flow_w, tolerance_w, margin)
        count = len(flow_w)
        is_known, is_over = np.isin(line * count + outage, known.line * count + known.outage), excess_w > 0
        # Outages that differ only by rounding must come in the same order on every machine.
        order = np.lexsort((outage, -np.ceil(excess_w / (tolerance_w + 0.37)), line))
        rank = np.empty_like(order)
        rank[order] = np.arange(len(order)) - np.searchsorted(line[order], line[order])
        is_hopeless = np.isin(line, line[is_known & is_over])
        is_chosen = ~is_known & ((rank < _WORST_OUTAGES) | (is_over & is_hopeless))
        chosen = order[is_chosen[order]]
        limits = OutageLimits.of(line[chosen], outage[chosen], to_fixed(factor[chosen], FACTOR_BITS))
        return Screened(limits, is_over[chosen])

    def _loaded(
        self, flow_w: FloatArray, tolerance_w: float, margin: float
    ) -> tuple[IntArray, IntArray, FloatArray, FloatArray]:
        """Return line, outage, factor and the excess beyond the tolerance, for all limits within the margin."""
        low_w, high_w = self.security.flow_min_w - tolerance_w, self.security.flow_max_w + tolerance_w
        rise_w, fall_w = (high_w * (1 - margin) - flow_w)[:, None], (low_w * (1 - margin) - flow_w)[:, None]
        lines, outages, found = [NO_OUTAGE_LIMITS.line], [NO_OUTAGE_LIMITS.outage], [np.zeros(0)]
        for block, factors in self._blocks():
            moved_w = factors * flow_w[block]
            rows, columns = np.nonzero((moved_w > rise_w) | (moved_w < fall_w))
            lines.append(rows)
            outages.append(block[columns])
            found.append(factors[rows, columns])
        line, outage, factor = np.concatenate(lines), np.concatenate(outages), np.concatenate(found)
        after_w = flow_w[line] + factor * flow_w[outage]
        return line, outage, factor, np.maximum(after_w - high_w[line], low_w[line] - after_w)
