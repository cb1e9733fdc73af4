"""Changes of a region's grid: what its operator announces on the region's chain, and what the hub learns of them.

The grid of an interval is the grid of genesis with all changes that are in force then, in the order of their
announcement. It is final when the region's gate closes. Changes stay on the region's chain. The hub gets a
`GridSummary`, at most one interval ahead.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Annotated

from coordinator.consensus.errors import DecodeError
from coordinator.interval.statements.topics import Interval, Step, Topic
from coordinator.ledger.formats.codec import INT64_MAX, Height, Int64, Long, Record, Size, Uint32, check_ascending

FOREVER_S = INT64_MAX
NEW_GRID = 2**32 - 2
"""A special value of `Topic.attempt`. It marks an OUTAGE statement whose message is a `GridSummary`."""
NAME_BYTES_MAX, ID_BYTES_MAX = 64, 200
_TOPOLOGY = b"gridaccord/v1/topology/changed\x00"

Id = Annotated[str, Size(1, ID_BYTES_MAX)]
TapPositions = tuple[tuple[Id, Int64], ...]
"""The branch of each tap changer, and its position in thousandths."""
Summaries = tuple[tuple[int, bytes], ...]
"""The number and the encoded `GridSummary` of each region whose grid differs from genesis, in ascending order."""


@dataclass(frozen=True, slots=True)
class Limits(Record):
    """The range of a flow, and its range after another branch's outage. Only a market with `security` uses both."""

    min_w: Int64
    max_w: Int64
    emergency_min_w: Int64
    emergency_max_w: Int64


@dataclass(frozen=True, slots=True)
class BranchModel(Record):
    """The ends and the electrical data of a branch, as in `DcNetwork`. The susceptance is the real one, not scaled.

    A negative resistance needs `is_signed`. Validators skip a change without this mark.
    """

    ADDED = 1
    from_bus: Id
    to_bus: Id
    susceptance_w_per_rad: Int64
    shift_flow_w: Int64 = 0
    resistance: Int64 = 0
    can_fail: bool = False
    is_signed: bool = False


@dataclass(frozen=True, slots=True)
class BranchChange(Record):
    """New data of a branch. None keeps a value. A new branch needs `model` and `limits`; a tie-line takes `limits`.

    A branch in a feeder of `voltage` needs `in_feeder`. Validators skip a change without this mark.
    Its `model` needs `admittances`, and a new one also `rating_va`. Both are as in `FeederBranch`.
    """

    ADDED = 3
    id: Id
    in_service: bool | None = None
    limits: Limits | None = None
    model: BranchModel | None = None
    in_feeder: bool = False
    admittances: tuple[Int64, Int64, Int64, Int64, Int64, Int64] | None = None
    rating_va: Int64 | None = None


@dataclass(frozen=True, slots=True)
class ReactiveChange(Record):
    """The reactive power of a bus in a feeder, as in `topology.feeder_model.Feeder`."""

    bus: Id
    fixed_var: Int64
    var_per_w: Int64


@dataclass(frozen=True, slots=True)
class GridChange(Record):
    """The transaction `grid_change`. It applies to the intervals that start from `from_s` on, and before `until_s`.

    It replaces an earlier change of the same name in all intervals whose gate is still open. A change without content
    therefore withdraws the earlier one. `buses` are new electric buses, and `links` have new limits.

    `heads` has new voltages for the heads of feeders, in 2**-48 pu. The hub learns neither of these nor of `reactive`.
    `taps` reports where tap changers stand as the change begins. From there, they move on.

    Only the admission of a feeder fills `lost_w`: its head, and the least and the most that an outage can take there.
    """

    ADDED = 4
    name: Annotated[str, Size(1, NAME_BYTES_MAX)]
    from_s: Height
    until_s: Height = FOREVER_S
    buses: tuple[Id, ...] = ()
    branches: tuple[BranchChange, ...] = ()
    links: tuple[tuple[Id, Limits], ...] = ()
    reactive: tuple[ReactiveChange, ...] = ()
    heads: tuple[tuple[Id, Int64], ...] = ()
    taps: TapPositions = ()
    lost_w: tuple[Id, Int64, Int64] | None = None

    def check(self) -> None:
        """Raise DecodeError if the change ends before it begins."""
        if self.until_s <= self.from_s:
            raise DecodeError("the change must end after it begins")

    @property
    def changes_lines(self) -> bool:
        return bool(self.buses or self.branches or self.links or self.lost_w)

    @property
    def rewires_feeders(self) -> bool:
        return any(one.in_feeder or one.admittances or one.rating_va is not None for one in self.branches)

    @property
    def changes_feeders(self) -> bool:
        return bool(self.reactive or self.heads or self.taps or self.rewires_feeders)

    @property
    def is_empty(self) -> bool:
        return not (self.changes_lines or self.changes_feeders)


@dataclass(frozen=True, slots=True)
class Announced(Record):
    """The event `grid_changed`: a change's number, from 1, and the start of the first interval that was still open."""

    number: Uint32
    open_s: Height


@dataclass(frozen=True, slots=True)
class Planned(Record):
    """A change on a region's chain."""

    announced: Announced
    change: GridChange


def changes_at(planned: Iterable[Planned], start_s: int) -> tuple[GridChange, ...]:
    """Return the changes in force in the interval that starts at this time. `planned` is in the order of the chain."""
    latest: dict[str, GridChange] = {}
    for one in planned:
        if one.announced.open_s <= start_s:
            latest.pop(one.change.name, None)
            latest[one.change.name] = one.change
    return tuple(one for one in latest.values() if one.from_s <= start_s < one.until_s and not one.is_empty)


@dataclass(frozen=True, slots=True)
class GridSummary(Record):
    """The public part of a region's grid, as far as it differs from genesis.

    `equivalent` is the region's `BoundaryEquivalent`, or empty if that of genesis holds. `ties` and `links` have the
    limits at the region's own ends, by id.
    """

    equivalent: Long = b""
    ties: tuple[tuple[Id, Limits], ...] = ()
    links: tuple[tuple[Id, Limits], ...] = ()

    def check(self) -> None:
        """Raise DecodeError unless the ids ascend."""
        check_ascending((name for name, _ in self.ties), "tie-lines")
        check_ascending((name for name, _ in self.links), "links")


AS_AT_GENESIS = GridSummary().encode()


def summary_topic(interval: Interval, number: int) -> Topic:
    """Return the topic of a region's summary for the intervals from this one on. Its first summary has number 1."""
    return Topic(interval, Step.OUTAGE, NEW_GRID, number)


def topology_with(topology: bytes, summaries: Summaries) -> bytes:
    """Return the id of a topology in which regions have these summaries, or `topology` if there are none."""
    parts = [number.to_bytes(4, "big") + hashlib.sha256(summary).digest() for number, summary in summaries]
    return hashlib.sha256(b"".join((_TOPOLOGY, topology, *parts))).digest() if parts else topology
