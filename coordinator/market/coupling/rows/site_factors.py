"""The factors of the columns of a round on all of its rows, stored once for each site and flowgate.

All steps at a site have the same factors, and a limit after an outage combines the rows of some flowgates. The whole
matrix would take gigabytes, although a solver needs only a few hundred of its rows.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from functools import cached_property

import numpy as np
import scipy.sparse as sp

from coordinator.market.errors import FixedPointRangeError
from coordinator.market.fixed_point import FACTOR_BITS, from_fixed, row_dots
from coordinator.market.flowgate_program import FactorsBySite
from coordinator.market.outages import OutageLimits
from topology.arrays import BoolArray, FloatArray, IntArray, sums_by

_BLOCK_ENTRIES = 1 << 15
_SUM_LIMIT = 2.0**61


@dataclass(frozen=True)
class SiteFactors(FactorsBySite):
    """A matrix whose rows are the flowgates and then the `outages`. `site` has the site of each column.

    `of_gates` has the shape (flowgates, sites), and is in 2**-40. The operator `@` multiplies in floating point.
    """

    of_gates: IntArray
    site: IntArray
    outages: OutageLimits

    @cached_property
    def line(self) -> IntArray:
        """The flowgate that each row limits."""
        return np.append(np.arange(len(self.of_gates)), self.outages.line)

    @cached_property
    def _floats(self) -> FloatArray:
        return from_fixed(self.of_gates, FACTOR_BITS)

    @cached_property
    def _weights(self) -> sp.csr_matrix | FloatArray:
        gates = len(self.of_gates)
        return self.outages.matrix(gates) if len(self.outages.line) else np.zeros((0, gates))

    def __matmul__(self, by_column: FloatArray) -> FloatArray:
        by_gate = self._floats @ np.bincount(self.site, by_column, self.of_gates.shape[1])
        return np.append(by_gate, self._weights @ by_gate)

    def __rmatmul__(self, by_row: FloatArray) -> FloatArray:
        gates = len(self.of_gates)
        by_gate = by_row[:gates] + by_row[gates:] @ self._weights
        weighted = np.flatnonzero(by_gate)
        return np.asarray(by_gate[weighted] @ self._floats[weighted])[self.site]

    def part(self, rows: IntArray, sites: IntArray) -> FloatArray:
        """Return the factors of some sites on some rows, as floats."""
        return from_fixed(self._rows(self.of_gates, rows)[:, sites], FACTOR_BITS)

    def _rows(self, of_gates: IntArray, rows: IntArray) -> IntArray:
        factors = of_gates[self.line[rows]]
        if (is_combined := rows >= len(of_gates)).any():
            factors[is_combined] = self.outages[rows[is_combined] - len(of_gates)].combined(of_gates)
        return factors

    def exact_flows(self, by_column: IntArray, *, of_gates_only: bool = False) -> IntArray:
        """Return `row_dots` of the matrix and these values. Raises FixedPointRangeError."""
        if np.bincount(self.site, np.abs(by_column.astype(np.float64))).max(initial=0) >= _SUM_LIMIT:
            raise FixedPointRangeError("the quantities at a bus add up to 2**61 or more; a quantity is out of range")
        by_site = sums_by(self.site, by_column, self.of_gates.shape[1])
        blocks = self._blocks(by_site != 0, len(self.of_gates if of_gates_only else self.line))
        return np.concatenate([row_dots(block, by_site[by_site != 0]) for block in blocks])

    def accurate_flows(self, by_column: FloatArray) -> FloatArray:
        by_site = np.bincount(self.site, by_column, self.of_gates.shape[1])
        blocks = self._blocks(by_site != 0, len(self.line))
        return np.concatenate([from_fixed(block, FACTOR_BITS) @ by_site[by_site != 0] for block in blocks])

    def _blocks(self, is_used: BoolArray, rows: int) -> Iterator[IntArray]:
        """Yield the factors of the used sites on the first rows, a few rows at a time."""
        of_gates = self.of_gates.compress(is_used, axis=1)
        for part in np.array_split(np.arange(rows), 1 + rows * of_gates.shape[1] // _BLOCK_ENTRIES):
            yield self._rows(of_gates, part)

    def exact_prices(self, shadow_price: IntArray) -> IntArray:
        """Return `row_dots` of the transposed matrix and these prices. Raises FixedPointRangeError."""
        priced = np.flatnonzero(shadow_price)
        parts = np.array_split(self.of_gates, 1 + len(priced) * self.of_gates.shape[1] // _BLOCK_ENTRIES, axis=1)
        by_site = [row_dots(self._rows(part, priced).T, shadow_price[priced]) for part in parts]
        return np.concatenate(by_site)[self.site]
