"""Builds a region's registration transaction from its genesis, for the hub's validators to sign."""

from __future__ import annotations

from dataclasses import dataclass

from coordinator.escrow.chain.handlers import ESCROW_GROUP, ESCROW_HUB, ESCROW_REGION, NewRegion
from coordinator.escrow.chain.region_section import RegionSection, read_region_section
from coordinator.ledger.machine.genesis import Genesis


@dataclass(frozen=True, slots=True)
class Registration:
    """A region, its chain, and the content of the `escrow_region` transaction that registers the region."""

    region: str
    chain_id: bytes
    content: bytes


def is_hub(genesis: Genesis) -> bool:
    """Return whether a chain is a hub, which decides settlements between regions."""
    return ESCROW_HUB.name in _modules(genesis)


def region_section(genesis: Genesis) -> RegionSection | None:
    """Return the section `escrow_region` of a region's genesis, or None for other chains. Raises GenesisError."""
    section = _modules(genesis).get(ESCROW_REGION.name)
    return read_region_section(section) if isinstance(section, dict) else None


def member_section(genesis: Genesis) -> RegionSection | None:
    """Return the section with which a region or a group of regions names its hub, or None. Raises GenesisError."""
    section = _modules(genesis).get(ESCROW_GROUP.name)
    return read_region_section(section) if isinstance(section, dict) else region_section(genesis)


def registration_of(genesis: Genesis, hub_chain_id: bytes) -> Registration | None:
    """Return the registration of a region, or None if the chain is not a region of this hub. Raises GenesisError."""
    section = member_section(genesis)
    if section is None or section.hub_chain_id != hub_chain_id:
        return None
    keys, limits = genesis.validators.public_keys, tuple(sorted(section.limits.items()))
    region = NewRegion(section.region, genesis.chain_id, genesis.epoch_length, keys, limits, section.openers)
    return Registration(section.region, genesis.chain_id, region.encode())


def _modules(genesis: Genesis) -> dict[str, object]:
    modules = genesis.content.get("modules")
    return modules if isinstance(modules, dict) else {}
