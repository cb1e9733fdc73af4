"""A region's factors on the active flowgates: the flow on each one if a site of the region injects 1 W.

An injection affects every flowgate through the region's boundary buses. It also affects the region's own lines and the
weighted sums of them directly. `KronReduction.private_rows` gives this direct part.
"""

from __future__ import annotations

from collections.abc import Container, Sequence
from dataclasses import replace
from typing import Any

import numpy as np

from coordinator.market.coupling.public import ActiveFlowgate, PublicNetwork
from coordinator.market.coupling.rows.own_losses import OwnLosses
from coordinator.market.coupling.rows.own_rows import OwnRows
from coordinator.market.coupling.rows.table import ActiveRows
from coordinator.market.coupling.wire import integers
from coordinator.market.fixed_point import FACTOR_BITS, to_fixed
from coordinator.market.limits import FlowSums
from coordinator.market.sites import values_at_sites
from gridaccord_base.grouping import grouped
from protos.gridaccord.v1 import coupling_pb2 as pb
from topology.arrays import BoolArray, FloatArray, IntArray
from topology.kron import KronReduction
from topology.regions import RegionGrid


class OwnFactors:
    """The factors of one topology, and which of them the hub has. `values` has the shape (flowgates, sites)."""

    def __init__(
        self,
        region: RegionGrid,
        reduction: KronReduction,
        public: PublicNetwork,
        losses: OwnLosses | None,
        sums: OwnRows[FlowSums] | None = None,
        stated: Sequence[OwnRows[Any]] = (),
    ) -> None:
        self._region, self._reduction = region, reduction
        self._replaced: list[OwnRows[Any]] = [one for one in (losses, *stated) if one is not None]
        self._block, network = public.interconnection.boundary_of(region.index), region.network
        self._line_position = {branch: place for place, branch in enumerate(network.branch_ids)}
        self._costs = None if losses is None else losses.costs
        self.own_rows: list[OwnRows[Any]] = [one for one in (losses, self._costs, sums, *stated) if one is not None]
        """The region's part in each kind of weighted sum."""
        first, zones = ActiveRows.none(public), len(public.loss_zones)
        self.rows = replace(first, gates=first.gates[:zones])
        self.values: FloatArray = np.zeros((zones, len(network.site_ids)))
        self._sent: BoolArray = np.zeros(self.values.shape, dtype=np.bool_)
        self._line: IntArray = np.full(zones, -1, dtype=np.int64)
        self.use(first)
        if sums is not None:
            self.values[sums.gates] += values_at_sites(network, sums.private_rows())

    def use(self, rows: ActiveRows, renewed: Container[int] = ()) -> None:
        """Switch to a table with more flowgates, or with other rows for losses or stated rows.

        The `renewed` flowgates have new slopes on the region's own lines, even if their public part is the same.
        """
        if rows is self.rows:
            return
        network, before = self._region.network, self.rows.gates[: self.rows.lasting]
        self.values = self.values[: len(before)]
        self._line = self._line[: len(before)]
        self._sent = self._sent[: len(before)]
        if new := rows.gates[len(before) :]:
            factors, me = self._through_boundary(new), self._region.index
            lines = integers(self._line_position[one.branch] if one.owner == me and one.is_line else -1 for one in new)
            if (own := np.flatnonzero(lines >= 0)).size:
                factors[own] += self._reduction.private_rows(lines[own])
            if self._costs is not None and len(self._costs.gates):
                factors[self._costs.gates - len(before)] += self._costs.private_rows()
            factors = values_at_sites(network, factors)
            self.values, self._line = np.vstack([self.values, factors]), np.append(self._line, lines)
            self._sent = np.vstack([self._sent, np.zeros(factors.shape, dtype=np.bool_)])
        self.rows, sums = rows, np.flatnonzero([gate.is_own_sum for gate in rows.gates[: rows.lasting]])
        is_changed = np.array(
            [place >= len(before) or place in renewed or rows.gates[place] is not before[place] for place in sums]
        )
        if is_changed.any():
            factors, changed = self._through_boundary([rows.gates[place] for place in sums]), sums[is_changed]
            for one in (one for one in self._replaced if len(one.gates)):
                factors[np.searchsorted(sums, one.gates)] += one.private_rows()
            self.values[changed], self._sent[changed] = values_at_sites(network, factors[is_changed]), False

    def _through_boundary(self, gates: Sequence[ActiveFlowgate]) -> FloatArray:
        return self._reduction.bus_factors(np.array([gate.row[self._block] for gate in gates]))

    def use_grid(self, region: RegionGrid) -> None:
        """Take the fixed flows of another version of the region's grid."""
        self._region = region

    def loading_w(self, injection_w: IntArray) -> FloatArray:
        """Return the flow on each flowgate that these bus injections and the region's phase shifters cause."""
        network, own = self._region.network, self._line >= 0
        loading_w = self.values[:, : network.bus_count] @ (injection_w + network.shift_injection_w)
        loading_w[own] += network.shift_flow_w[self._line[own]]
        for one in self.own_rows:
            loading_w[one.gates] += one.shift_flow_w()
        return np.asarray(loading_w)

    def of_own_lines(self, by_row: IntArray) -> IntArray:
        """Map values per flowgate to values per own line. Other lines get 0."""
        own, values = np.flatnonzero(self._line >= 0), np.zeros(self._region.network.branch_count, dtype=np.int64)
        values[self._line[own]] = by_row[own]
        return values

    def not_active(self, lines: IntArray) -> IntArray:
        """Return those of the region's lines that are no flowgates yet."""
        is_active = np.zeros(self._region.network.branch_count, dtype=np.bool_)
        is_active[self._line[self._line >= 0]] = True
        return lines[~is_active[lines]]

    def send_all_again(self) -> None:
        """Assume that the hub has no factors."""
        self._sent[:] = False

    def unsent(self, sites: IntArray, pseudonym: IntArray) -> list[pb.FactorBlock]:
        """Return the factors of these sites that the hub lacks, as matrices with a row for each flowgate."""
        missing, blocks = ~self._sent[:, sites], []
        gates_of_pattern = grouped((packed.tobytes(), gate) for gate, packed in enumerate(np.packbits(missing, axis=1)))
        for _, gates in sorted(gates_of_pattern.items()):
            if (chosen := sites[missing[gates[0]]]).size:
                index = np.ix_(gates, chosen)
                self._sent[index] = True
                factor = to_fixed(self.values[index], FACTOR_BITS).ravel().tolist()
                blocks.append(pb.FactorBlock(flowgate=gates, bus=pseudonym[chosen].tolist(), factor=factor))
        return blocks
