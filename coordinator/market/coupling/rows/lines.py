"""A region's commitment to its lines: a salted Merkle tree, which proves that a published flowgate is one of them."""

from __future__ import annotations

import numpy as np

from coordinator.ledger.formats.merkle import MerkleTree, SaltTree, leaf_hash
from coordinator.market.coupling.public import flowgate_content, outage_content
from coordinator.market.coupling.wire import to_fine
from protos.gridaccord.v1 import coupling_pb2 as pb
from topology.arrays import IntArray
from topology.kron import KronReduction
from topology.regions import RegionGrid
from topology.screening.sieve import blocks
from topology.units import UNLIMITED_W


class CommittedLines:
    """The lines that can become flowgates: those with a limit, or all lines if the market survives outages."""

    def __init__(self, region: RegionGrid, reduction: KronReduction, seed: bytes) -> None:
        self._region, network = region, region.network
        is_limited = (network.flow_min_w > -UNLIMITED_W) | (network.flow_max_w < UNLIMITED_W)
        lines = np.flatnonzero(is_limited | (network.security is not None))
        self._rows_fine = to_fine(reduction.boundary_rows(lines))
        self._leaf = {line: leaf for leaf, line in enumerate(lines.tolist())}
        self._salts = SaltTree(seed, len(lines)).salts
        self._reduction = reduction
        self.tree = MerkleTree(
            [leaf_hash(self._salts[leaf] + self._content(line)) for line, leaf in self._leaf.items()]
        )

    def outage_susceptances_fine(self, lines: IntArray) -> IntArray:
        """Return the one number that others need to know about each line's outage, or 0 if the line cannot fail.

        It is the susceptance, less the part that the region's interior passes at fixed boundary angles.
        """
        network, found = self._region.network, np.zeros(self._region.network.branch_count)
        if network.security is not None:
            for block in blocks(lines[network.security.can_fail[lines]]):
                inside = self._reduction.interior_response(block)[block, np.arange(len(block))]
                found[block] = network.susceptance_w_per_rad[block] - inside
        return to_fine(np.where(np.abs(found) < 0.5, 0.0, found)[lines])

    def _emergency_limits_w(self, line: int) -> tuple[int, int]:
        security = self._region.network.security
        return (0, 0) if security is None else (int(security.flow_min_w[line]), int(security.flow_max_w[line]))

    def _content(self, line: int) -> bytes:
        network, row = self._region.network, self._rows_fine[self._leaf[line]]
        content = flowgate_content(
            network.branch_ids[line], row, int(network.flow_min_w[line]), int(network.flow_max_w[line])
        )
        return content if network.security is None else content + outage_content(*self._emergency_limits_w(line))

    def flowgate(self, line: int, *, splits_grid: bool, outage_susceptance_fine: int | None = None) -> pb.Flowgate:
        """Return the message that publishes a line. The susceptances of many lines are faster to solve together."""
        if outage_susceptance_fine is None:
            outage_susceptance_fine = self.outage_susceptances_fine(np.array([line])).item()
        network, leaf = self._region.network, self._leaf[line]
        emergency_min_w, emergency_max_w = self._emergency_limits_w(line)
        return pb.Flowgate(
            region=self._region.index,
            branch=network.branch_ids[line],
            row_fine=self._rows_fine[leaf].tolist(),
            flow_min_w=int(network.flow_min_w[line]),
            flow_max_w=int(network.flow_max_w[line]),
            leaf=leaf,
            salt=self._salts[leaf],
            proof=self.tree.open([leaf]),
            emergency_min_w=emergency_min_w,
            emergency_max_w=emergency_max_w,
            outage_susceptance_fine=outage_susceptance_fine,
            splits_grid=bool(splits_grid),
        )
