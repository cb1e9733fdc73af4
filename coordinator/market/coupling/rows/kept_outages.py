"""The last known outages of an excluded region, against which the other regions keep their lines and responders secure.

The flow on a region's line has two parts. One follows from the angles at its boundary, and stays known while the region
is excluded. The **inner** part comes from its own units and loads; for a unit's terminal, it is the whole flow.

So each boundary injection states what these inner flows add to the active limits of others. The hub checks this, and
holds the message with the region's exchange. While the region keeps that exchange, the session goes on, and these
limits keep their constants. The last agreed dispatch meets them. New factors, without the region's own shares, could
instead demand what only the excluded region can change.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Container, Iterable, Mapping

import numpy as np

from coordinator.market.coupling.rows.table import ActiveRows
from coordinator.market.coupling.wire import expect, integers
from coordinator.market.fixed_point import FACTOR_BITS, from_fixed
from protos.gridaccord.v1 import coupling_pb2 as pb
from topology.arrays import FloatArray


def _added_w(rows: ActiveRows, region: int, inner_w: FloatArray) -> tuple[FloatArray, FloatArray]:
    """Return what a region's inner flows add to each limit of others, and the sum of the sizes of its factors."""
    limits = rows.outages
    is_own = np.array([gate.is_line and gate.owner == region for gate in rows.gates], dtype=np.bool_)
    failing = np.c_[limits.outage, limits.more]
    counts = is_own[failing] & (~is_own[limits.line] & (limits.weight > 0))[:, None]
    factors = from_fixed(np.c_[limits.factor, limits.more_factor], FACTOR_BITS) * counts
    return (factors * inner_w[failing]).sum(axis=1), np.abs(factors).sum(axis=1)


def state_outages(
    message: pb.IntervalInjection, rows: ActiveRows, region: int, inner_w: FloatArray, link_ends: Container[str]
) -> None:
    """Add a region's outages to its injection. Those of its links are left out, because these would carry nothing."""
    added_w, size = _added_w(rows, region, inner_w)
    for row in np.flatnonzero(size).tolist():
        if not any(rows.gates[gate].branch in link_ends for gate in rows.outages.failing(row)):
            message.outage_limit.append(rows.names[len(rows.gates) + row])
            message.outage_flow_w.append(round(added_w.item(row)))


def check_outages(
    message: pb.IntervalInjection, rows: ActiveRows, region: int, inner_w: FloatArray, tolerance_w: int
) -> None:
    """Raise ProtocolError unless the stated outages follow from the inner flows of the region's submission."""
    row_of = {name: row for row, name in enumerate(rows.names[len(rows.gates) :])}
    is_known = len(message.outage_limit) == len(message.outage_flow_w) and row_of.keys() >= {*message.outage_limit}
    expect(is_known, region, "its boundary injection needs one flow for each of the active limits that it names")
    places = integers(row_of[name] for name in message.outage_limit)
    added_w, size = _added_w(rows, region, inner_w)
    miss_w = np.abs(added_w[places] - integers(message.outage_flow_w, region))
    is_true = (miss_w <= 1 + tolerance_w * size[places]).all()
    expect(bool(is_true), region, "the flows after its outages do not follow from its submission")


def kept_outages_w(held: Iterable[bytes]) -> Mapping[str, int]:
    """Return what the outages in these agreed boundary injections add to each limit, by its name."""
    kept_w = Counter[str]()
    for message in (pb.BoundaryInjection.FromString(data).intervals[0] for data in held):
        kept_w.update(dict(zip(message.outage_limit, message.outage_flow_w, strict=True)))
    return kept_w
