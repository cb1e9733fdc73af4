"""The role of a chain in settlements between regions, and the sections that it adds to the chain's genesis document.

chains:
  - name: hub
    role: hub
    escrow: {window_min: 60, window_max: 6000, netting_window: 240}     # in hub blocks; default: computed
  - name: north
    role: region
    limits: {EUR: 5000000}            # how much the region may owe the others, in micro-units
    openers: [alpha, beta]            # who may submit payments out of the region; default: its organizations
  - name: village
    role: region
    parent: north                     # it hangs on one bus of north, and bids there instead of taking part in the hub
    limits: {EUR: 500000}             # its collateral: how much it may owe north
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from enum import StrEnum
from typing import Annotated, Any

from pydantic import BeforeValidator, Field

from coordinator.consensus.validators import max_faulty
from coordinator.escrow.chain.handlers import ESCROW_GROUP, ESCROW_HUB, ESCROW_REGION
from coordinator.escrow.chain.region_section import OPENERS_MAX
from coordinator.escrow.protocol.books import shortest_window_blocks
from coordinator.ledger.machine.genesis import Genesis
from coordinator.node.setup.feeder_cards import ParentCard
from coordinator.settings.amounts import by_asset
from coordinator.settings.chains import Blocks, Micro, Pace
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.settings import Strict
from gridaccord_base.text import suggestion

ESCROW_MODULES = (ESCROW_HUB.name, ESCROW_REGION.name, ESCROW_GROUP.name)
_DELAYS_PER_ROUND_TRIP = 12
_DELAYS_PER_TIMEOUT = 5
_NETTING_WINDOWS, _LONGEST_WINDOWS = 4, 100

Sections = dict[str, dict[str, Any]]


class ChainRole(StrEnum):
    """The role of a chain in settlements between chains. A chain without a role takes no part in them."""

    HUB = "hub"
    REGION = "region"
    GROUP = "group"
    """The hub of some regions or smaller groups. To the hub above it, a group is one member."""


class Windows(Strict):
    """The time from the opening of a settlement to its deadline, in hub blocks.

    For a payment, it is between `window_min` and `window_max`. For a netting, it is `netting_window`.
    """

    window_min: Blocks
    window_max: Blocks
    netting_window: Blocks


class ChainSettlement(Strict):
    """The settings of a chain's role."""

    role: ChainRole | None = None
    escrow: Windows | None = None
    limits: Annotated[dict[str, Micro], BeforeValidator(by_asset)] = Field(default_factory=dict)
    openers: tuple[str, ...] = ()
    group: str | None = None
    """For a region or a group: the chain with `role: group` of which it is a member. Without it, that is the hub."""
    parent: str | None = None
    """For a region that hangs on one bus of another region: that region. It bids there as one resource, and the hub
    never hears of it."""

    @property
    def is_hub(self) -> bool:
        """True for the hub and for a group: both can have members."""
        return self.role in (ChainRole.HUB, ChainRole.GROUP)

    @property
    def is_member(self) -> bool:
        """True for a region and for a group: both have a hub above them. A bidding feeder has none."""
        return self.role in (ChainRole.REGION, ChainRole.GROUP) and self.parent is None

    def is_member_of(self, name: str, hub: ChainSettlement) -> bool:
        """Return True if this chain is directly below the chain `hub`, which is called `name`."""
        return hub.is_hub and self.is_member and self.group == (name if hub.is_member else None)


def check_roles(chains: Mapping[str, ChainSettlement], *, has_parent_card: bool = False) -> None:
    """Raise ConfigurationError unless the roles and their settings fit together."""
    outer = [name for name, chain in chains.items() if chain.parent is not None and chain.parent not in chains]
    if has_parent_card and (len(outer) != 1 or any(one.role and one.parent is None for one in chains.values())):
        remedy = "give one chain that region as its `parent`, and list no hub and no region without a `parent`"
        raise ConfigurationError(f"parent_cards: a community bids in the region of its card; {remedy}")
    hubs = [name for name, chain in chains.items() if chain.role is ChainRole.HUB]
    if len(hubs) > 1:
        raise ConfigurationError(f"chains {hubs[0]} and {hubs[1]} are both the hub; give only one of them role: hub")
    for name, chain in chains.items():
        if not chain.is_hub and chain.escrow is not None:
            raise ConfigurationError(f"chain {name}: only the hub has escrow windows; remove `escrow` or set role: hub")
        if chain.parent is not None:
            _check_parent(name, chains, has_card=has_parent_card and name in outer)
        elif not chain.is_member and (chain.limits or chain.openers):
            raise ConfigurationError(f"chain {name}: only regions have limits and openers; set role: region")
        if chain.is_member and not hubs:
            raise ConfigurationError(
                f"chain {name} is a {chain.role} and there is no hub; set `role: hub` on one chain"
            )
    _check_groups(chains)


def _check_parent(name: str, chains: Mapping[str, ChainSettlement], *, has_card: bool) -> None:
    chain = chains[name]
    if chain.role is not ChainRole.REGION or chain.group is not None or chain.openers:
        remedy = "set `role: region`, and remove `group` and `openers`"
        raise ConfigurationError(f"chain {name}: only a region outside of any hub has a `parent`; {remedy}")
    parent = chains.get(chain.parent or "")
    if not has_card and (parent is None or parent is chain or parent.role is not ChainRole.REGION):
        regions = [other for other, one in chains.items() if one.role is ChainRole.REGION and other != name]
        problem = f"there is no other region {chain.parent}{suggestion(chain.parent or '', regions)}"
        remedy = "name the region on whose bus it hangs as its `parent`; a running region needs `parent_cards`"
        raise ConfigurationError(f"chain {name}: {problem}; {remedy}")


def _check_groups(chains: Mapping[str, ChainSettlement]) -> None:
    groups = [name for name, chain in chains.items() if chain.role is ChainRole.GROUP]
    for name, chain in chains.items():
        if chain.group is not None and not chain.is_member:
            raise ConfigurationError(f"chain {name}: only regions and groups can be in a group; remove `group`")
        if chain.group is not None and chain.group not in groups:
            problem = f"there is no group {chain.group}{suggestion(chain.group, groups)}"
            raise ConfigurationError(f"chain {name}: {problem}; name a chain with `role: group`")
    reached = members_by_hub(chains)
    for name in groups:
        if name not in reached:
            raise ConfigurationError(f"chain {name}: its groups form a circle; remove `group` from one of them")
        if not reached[name]:
            raise ConfigurationError(f"chain {name}: the group has no member; set `group: {name}` on its regions")


def members_by_hub(chains: Mapping[str, ChainSettlement]) -> dict[str, list[str]]:
    """Return the members of the hub and of each group. A group comes before the hub above it."""
    hubs, found = [name for name, chain in chains.items() if chain.role is ChainRole.HUB], dict[str, list[str]]()
    while hubs:
        name = hubs.pop(0)
        found[name] = [other for other, chain in chains.items() if chain.is_member_of(name, chains[name])]
        hubs += (member for member in found[name] if chains[member].is_hub)
    return dict(reversed(found.items()))


def windows(validators: int, pace: Pace, slowest: Pace) -> Windows:
    """Return settlement windows that are long enough for the slowest region to vote.

    A region's vote takes several network delays on both chains. Windows are measured in hub blocks, so this time is
    converted to blocks. A busy hub is assumed to make one every `delay_ms / 5`, unless `minimum_interval_ms` is longer.
    The window also has spare blocks, because several faulty leaders in a row may leave the region's vote out of their
    blocks.
    """
    block_ms = max(pace.minimum_interval_ms, pace.delay_ms // _DELAYS_PER_TIMEOUT, 1)
    round_trip_ms = _DELAYS_PER_ROUND_TRIP * (pace.delay_ms + slowest.delay_ms) + 2 * slowest.minimum_interval_ms
    shortest = shortest_window_blocks(max_faulty(validators), -(-round_trip_ms // block_ms))
    return Windows(
        window_min=shortest, window_max=_LONGEST_WINDOWS * shortest, netting_window=_NETTING_WINDOWS * shortest
    )


def hub_sections(chosen: Windows) -> Sections:
    """Return the sections of the hub's genesis document."""
    return {ESCROW_HUB.name: chosen.model_dump()}


def region_sections(
    name: str, role: ChainSettlement, hub: Genesis | ParentCard, organizations: Sequence[str]
) -> Sections:
    """Return the sections of a region's genesis document: its hub, its debt limits, and who may submit payments."""
    above: dict[str, object]
    if isinstance(hub, ParentCard):
        above = {"hub_chain_id": hub.chain_id, "hub_validators": [*hub.validators], "hub_epoch": hub.epoch}
    else:
        keys = [key.hex() for key in hub.validators.public_keys]
        above = {"hub_chain_id": hub.chain_id.hex(), "hub_validators": keys}
    return {
        (ESCROW_GROUP if role.is_hub else ESCROW_REGION).name: {
            "region": name,
            "hub_epoch_length": hub.epoch_length,
            **above,
            "limits": dict(role.limits),
            "openers": list(role.openers or organizations[:OPENERS_MAX]),
        }
    }
