"""The last known outages of an excluded region, against which the other regions keep their lines and responders secure.

With each acceptance, a region states how far its outages would lower and raise the flow on each line of others that it
sees. For the private lines, it states a bound: the reach and the calls of all its outages. An excluded region has no
shares, so these numbers assume that only the others pick up. The hub holds the last agreed ones.

While the region is excluded, each other region keeps this margin on its own lines, its responders and the tie-lines.
If one lacks it, the region asks for a **kept limit**: flow + margin <= emergency rating. That limit needs nothing of
the excluded region, so it works in any session, and with any exchange.

The margin is only the last known one, so it must neither shed demand nor set a penalty price. A kept limit has the
weight of room. If a proven optimum still breaks it, the hub lowers its margin by the violation, and clears again.
"""

from __future__ import annotations

from typing import NamedTuple

from coordinator.market.coupling.public import LineKey
from coordinator.market.coupling.wire import expect
from protos.gridaccord.v1 import coupling_pb2 as pb
from topology.units import UNLIMITED_W

MOST_CUTS = 2
"""How often the hub may lower margins in one attempt. The dispatch that has caused the first cut meets its result."""


class KeptRow(NamedTuple):
    """The kept limit at `row`, on the flowgate `gate`. `margin_w` is negative if outages lower the flow."""

    row: int
    gate: int
    margin_w: int


def check_last_outages(last: pb.LastOutages, region: int) -> None:
    """Raise ProtocolError unless the message is complete, and within range. Only its region knows if it is true."""
    is_whole = len(last.line_owner) == len(last.line) == len(last.fall_w) == len(last.rise_w) and len(last.call_w) == 2
    is_in_range = max((0, *last.fall_w, *last.rise_w, *last.reach_w, *last.call_w)) < UNLIMITED_W
    expect(
        is_whole and is_in_range, region, "its last outages need two calls, and two powers within range for each line"
    )


def stated_changes_w(last: pb.LastOutages) -> dict[LineKey, tuple[int, int]]:
    """Return the fall and the rise on each line that the region has seen."""
    return dict(
        zip(zip(last.line_owner, last.line, strict=True), zip(last.fall_w, last.rise_w, strict=True), strict=True)
    )
