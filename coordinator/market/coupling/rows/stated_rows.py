"""A region's rows of the kinds of limits that follow the dispatch, such as voltages, with a single hub.

The region states each row as a weighted sum of its lines and tie-lines, which reveals no single line. The hub gives it
a place among the flowgates, and knows nothing about its kind. The region replaces its rows until they are final.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

import numpy as np

from coordinator.market.clearing import KINDS
from coordinator.market.coupling.rows.own_rows import OwnRows
from coordinator.market.coupling.rows.table import ActiveRows
from coordinator.market.coupling.wire import HUB, expect
from coordinator.market.fixed_point import FACTOR_BITS, exact_sum, to_fixed
from coordinator.market.limits import Limits, Operation
from coordinator.market.offers import MarketRules
from protos.gridaccord.v1 import coupling_pb2 as pb
from topology.arrays import IntArray
from topology.dc import NO_CONVERSIONS, DcNetwork
from topology.kron import KronReduction
from topology.regions import Interconnection, RegionGrid

_ROUNDING_W = 2


def with_ties(region: RegionGrid, ties: Interconnection) -> DcNetwork:
    """Return a region's network, followed by all tie-lines and by the boundary buses of the other regions."""
    own = region.network
    bus_ids = (*own.bus_ids, *sorted({*ties.boundary_ids} - {*own.bus_ids}))
    position, branch_ids = {bus: place for place, bus in enumerate(bus_ids)}, (*own.branch_ids, *ties.tie_ids)
    bus = np.array([position[one] for one in ties.boundary_ids], dtype=np.int64)
    return replace(
        own,
        bus_ids=bus_ids,
        branch_ids=branch_ids,
        branch_labels=(*own.branch_labels, *ties.tie_labels),
        from_bus=np.append(own.from_bus, bus[ties.tie_from]),
        to_bus=np.append(own.to_bus, bus[ties.tie_to]),
        susceptance_w_per_rad=np.append(own.susceptance_w_per_rad, ties.tie_susceptance_w_per_rad),
        shift_flow_w=np.append(own.shift_flow_w, ties.tie_shift_flow_w),
        flow_min_w=np.append(own.flow_min_w, ties.tie_flow_min_w),
        flow_max_w=np.append(own.flow_max_w, ties.tie_flow_max_w),
        carriers=(),
        conversions=NO_CONVERSIONS,
        angle_scales=(),
        security=None,
        resistance=None if own.resistance is None else np.append(own.resistance, np.zeros_like(ties.tie_from)),
        feeders=tuple(one.without({*one.branch_ids} - {*branch_ids}) for one in own.feeders),
    )


def states_rows(network: DcNetwork) -> bool:
    """Return whether a region with this network has limits that follow the dispatch."""
    return any(kind.follows_dispatch and kind.first(network) is not None for kind in KINDS)


class StatedRows:
    """The rows of the current interval. `kinds` has the region's part in each kind. New rows count once announced."""

    def __init__(self, region: RegionGrid, reduction: KronReduction, ties: Interconnection) -> None:
        self._index, self._branches = region.index, region.network.branch_count
        self._network = with_ties(region, ties) if states_rows(region.network) else region.network
        none = np.zeros(0, dtype=np.int64)
        self.kinds = [OwnRows(region, reduction, one, none, len(ties.tie_ids)) for one in self._first()]
        self._proposed: list[Limits] = []

    def _first(self) -> list[Limits]:
        found = (kind.first(self._network) for kind in KINDS if kind.follows_dispatch)
        return [one for one in found if one is not None]

    def begin(self) -> None:
        """Begin an interval, without rows."""
        self._use(self._first(), np.zeros(0, dtype=np.int64))

    def _use(self, limits: Sequence[Limits], gates: IntArray) -> None:
        ends = np.cumsum([0, *map(len, limits)])
        for own, one, start, end in zip(self.kinds, limits, ends, ends[1:], strict=False):
            own.limits, own.gates = one, gates[start:end]
        self._proposed = []

    def settle(self, operation: Operation, shadow_price: IntArray, violation_w: IntArray) -> None:
        """Store a round's result: the region's dispatch, and the prices and violations of all flowgates."""
        for own in self.kinds:
            own.limits = own.limits.at(operation).solved(shadow_price[own.gates], violation_w[own.gates])

    @property
    def violation_w(self) -> int:
        """The sum of the rows' violations."""
        return sum(exact_sum(own.limits.violation_w) for own in self.kinds)

    @property
    def needs_all_offers(self) -> bool:
        """Whether a dispatch that lacks some offers must not move the rows.

        A violated row mostly means that too few offers are published. And the first rows fix the reactive set points.
        """
        is_first = not any(len(kind.limits) for kind in self.kinds)
        return bool(self.violation_w) or (is_first and any(feeder.has_ranges for feeder in self._network.feeders))

    def proposal(self, flow_w: IntArray, rules: MarketRules) -> list[pb.StatedRow]:
        """Return all rows anew, unless they are final at these flows. Raises SolverError."""
        better = [own.limits.search(self._network, rules)(own.limits, flow_w.astype(float)) for own in self.kinds]
        if all(one is None for one in better):
            return []
        self._proposed = [own.limits if one is None else one for own, one in zip(self.kinds, better, strict=True)]
        found = []
        for own, limits in zip(self.kinds, self._proposed, strict=True):
            of_ties = limits.dense_matrix(self._network.branch_count)[:, self._branches :]
            rows = own.boundary_rows_fine(limits), to_fixed(of_ties, FACTOR_BITS), *limits.bounds_w(self._network)
            found += [
                pb.StatedRow(
                    region=self._index,
                    row_fine=row_fine.tolist(),
                    tie_line=np.flatnonzero(slope).tolist(),
                    tie_slope=slope[slope != 0].tolist(),
                    min_w=min_w,
                    max_w=max_w,
                )
                for row_fine, slope, min_w, max_w in zip(*rows, strict=True)
            ]
        return found

    def adopt(self, announced: Sequence[pb.StatedRow], table: ActiveRows) -> None:
        """Use the proposed rows, if the hub has announced them. Raises ProtocolError if it announces others."""
        if stated_w := [(row.min_w, row.max_w) for row in announced if row.region == self._index]:
            own_w = [pair for one in self._proposed for pair in zip(*one.bounds_w(self._network), strict=True)]
            is_same = len(own_w) == len(stated_w) and np.abs(np.subtract(own_w, stated_w)).max() <= _ROUNDING_W
            expect(bool(is_same), HUB, "it announced rows that this validator did not compute")
            self._use(self._proposed, table.stated_by(self._index))

    def certified(self, flow_w: IntArray, price: IntArray, rules: MarketRules) -> tuple[tuple[Limits, ...], int]:
        """Return the rows as a clearing states them, and their part of the gap. Raises CertificateError."""
        stated = tuple(own.limits.stated() for own in self.kinds)
        return stated, sum(one.verified_gap(self._network, flow_w, price, rules) for one in stated)
