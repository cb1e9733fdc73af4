"""The public and the private part of a region.

The public part has only names, integers and exact bytes, so all machines build the same consortium from it.
"""

from __future__ import annotations

from dataclasses import dataclass
from operator import not_
from typing import Annotated

from pydantic import Field

from coordinator.ledger.formats.codec import INT64_MAX
from coordinator.ledger.formats.merkle import MerkleTree
from coordinator.node.setup.founding.terms import RegionBooks
from coordinator.node.setup.home import ChainName
from coordinator.node.setup.interval_genesis import OwnMarket
from gridaccord_base.settings import Strict
from protos.gridaccord.v1 import coupling_pb2 as pb
from topology.contingencies import JointOutage
from topology.dc import FlowSum
from topology.grid import ELECTRICITY, Terminal
from topology.regions import Interconnection

Hex = Annotated[str, Field(pattern="^([0-9a-f]{2})*$")]
Whole = Annotated[int, Field(ge=-INT64_MAX, le=INT64_MAX)]


class Joint(Strict):
    """Something that joins two regions, as one of them describes it."""

    id: str
    position: int
    """The place in the describing region's list, which determines the order in the interconnection."""
    from_region: str
    to_region: str


class TieLine(Joint):
    """A tie-line. Its keys for outages and losses are None if the market ignores these."""

    label: str
    from_bus: str
    to_bus: str
    susceptance_w_per_rad: Whole
    shift_flow_w: Whole
    flow_min_w: Whole
    flow_max_w: Whole
    can_fail: bool | None = None
    emergency_min_w: Whole | None = None
    emergency_max_w: Whole | None = None
    resistance: Whole | None = None


class Link(Joint):
    """A controllable link. It may also begin and end in one region."""

    owner: str
    min_w: Whole
    max_w: Whole


class PublicGrid(Strict):
    """All that other regions learn of a region's grid."""

    region: ChainName
    equivalent: Hex
    """The boundary equivalent, which names the boundary buses. It numbers links and sums as this part does."""
    has_security: bool
    has_losses: bool
    ties: tuple[TieLine, ...]
    links: tuple[Link, ...]
    sums: tuple[FlowSum, ...]
    joint_outages: tuple[JointOutage, ...]
    shared_outages: tuple[JointOutage, ...] = Field((), exclude_if=not_)
    shared_terminals: tuple[Terminal, ...] = Field((), exclude_if=not_)
    named_outages: tuple[str, ...] = Field((), exclude_if=not_)
    """A part without these has the bytes of earlier releases, and so the same digest."""


@dataclass(frozen=True, slots=True)
class PrivatePart:
    """All that only a region's validators know. `market` is None if the consortium has no market."""

    books: RegionBooks
    salt: str
    """Proofs show a hash of the genesis document. Without the salt, others could check a guess of its content."""
    market: OwnMarket | None


def public_grid(whole: Interconnection, region: int, equivalent: bytes) -> PublicGrid:
    """Return the public part of one region of a cut."""
    owner = whole.boundary_region
    at_region = (owner[whole.tie_from] == region) | (owner[whole.tie_to] == region)
    linked = (whole.link_from_region == region) | (whole.link_to_region == region)
    return PublicGrid(
        region=whole.region_names[region],
        equivalent=equivalent.hex(),
        has_security=whole.tie_security is not None,
        has_losses=whole.tie_resistance is not None,
        ties=tuple(_tie_line(whole, tie) for tie in at_region.nonzero()[0].tolist()),
        links=tuple(_link(whole, link) for link in linked.nonzero()[0].tolist()),
        sums=whole.sums,
        joint_outages=whole.joint_outages,
        shared_outages=whole.shared_outages,
        shared_terminals=whole.shared_terminals,
        named_outages=whole.named_outages,
    )


def departed_grid(region: str, asset: str, like: PublicGrid) -> PublicGrid:
    """Return an island without lines, which keeps the number of a region that has left."""
    equivalent = pb.BoundaryEquivalent(
        scope=pb.Scope(carrier=ELECTRICITY, asset=asset),
        boundary_bus=[f"departed region {region}"],
        internal_component=[0],
        laplacian_fine=[0],
        topology_root=MerkleTree(()).root,
        loss_bus=[0] if like.has_losses else [],
    )
    lists = "ties", "links", "sums", "joint_outages", "shared_outages", "shared_terminals", "named_outages"
    empty = dict.fromkeys(lists, ())
    return like.model_copy(update={"region": region, "equivalent": equivalent.SerializeToString().hex(), **empty})


def _tie_line(whole: Interconnection, tie: int) -> TieLine:
    ends = whole.tie_from[tie], whole.tie_to[tie]
    from_region, to_region = (whole.region_names[number] for number in whole.boundary_region[[*ends]])
    security = whole.tie_security
    return TieLine(
        id=whole.tie_ids[tie],
        position=tie,
        from_region=from_region,
        to_region=to_region,
        label=whole.tie_labels[tie],
        from_bus=whole.boundary_ids[ends[0]],
        to_bus=whole.boundary_ids[ends[1]],
        susceptance_w_per_rad=int(whole.tie_susceptance_w_per_rad[tie]),
        shift_flow_w=int(whole.tie_shift_flow_w[tie]),
        flow_min_w=int(whole.tie_flow_min_w[tie]),
        flow_max_w=int(whole.tie_flow_max_w[tie]),
        can_fail=None if security is None else bool(security.can_fail[tie]),
        emergency_min_w=None if security is None else int(security.flow_min_w[tie]),
        emergency_max_w=None if security is None else int(security.flow_max_w[tie]),
        resistance=None if whole.tie_resistance is None else int(whole.tie_resistance[tie]),
    )


def _link(whole: Interconnection, link: int) -> Link:
    return Link(
        id=whole.link_ids[link],
        position=link,
        from_region=whole.region_names[whole.link_from_region[link]],
        to_region=whole.region_names[whole.link_to_region[link]],
        owner=whole.link_owners[link],
        min_w=int(whole.link_min_w[link]),
        max_w=int(whole.link_max_w[link]),
    )
