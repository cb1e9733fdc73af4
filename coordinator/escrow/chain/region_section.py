"""Reads the section `escrow_region` of a region's genesis document, which describes the region and its hub.

    {"region": "north", "hub_chain_id": "<hex>", "hub_epoch_length": 1000, "hub_validators": ["<hex>", ...],
     "limits": {"EUR": 5000000}, "openers": ["utility"]}

`limits` say how much the region may owe other regions, in micro-units of each asset. They also limit how far the
region's neutral account may fall below zero. `openers` lists who may send the hub a payment that debits the region. The
hub's validators register the limits and openers (`registration.py`).

A bidding feeder names its parent in the place of the hub. `hub_epoch` is the epoch of the listed validators, or 0.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from coordinator.escrow.protocol.types import HUB, REGION_BYTES_MAX
from coordinator.ledger.errors import GenesisError
from coordinator.ledger.formats.codec import INT64_MAX
from coordinator.ledger.machine.genesis_section import hash_of, number_of

MODULE = "escrow"
"""Prefix of errors about genesis sections of this protocol."""
LIMITS_MAX = 64
OPENERS_MAX = 16
_KEYS = ("region", "hub_chain_id", "hub_epoch_length", "hub_validators", "hub_epoch", "limits", "openers")


@dataclass(frozen=True, slots=True)
class RegionSection:
    """The checked content of the section."""

    region: str
    hub_chain_id: bytes
    hub_epoch_length: int
    hub_validators: tuple[bytes, ...]
    limits: Mapping[str, int]
    openers: tuple[str, ...]
    hub_epoch: int = 0


def read_region_section(section: Mapping[str, object]) -> RegionSection:
    """Check the section and return its content. Raises GenesisError."""
    unknown = [name for name in section if name not in _KEYS]
    if unknown:
        raise GenesisError(f"escrow: unknown key {unknown[0][:60]!r}; use {', '.join(_KEYS)}")
    validators = _texts(section, "hub_validators")
    region = section.get("region")
    if not isinstance(region, str) or not 0 < len(region.encode()) <= REGION_BYTES_MAX or region == HUB:
        raise GenesisError(f"escrow: `region` must be a name of 1 to {REGION_BYTES_MAX} bytes other than {HUB!r}")
    return RegionSection(
        region,
        hash_of(section.get("hub_chain_id"), "hub_chain_id", MODULE),
        number_of(section, "hub_epoch_length", MODULE),
        tuple(hash_of(key, "hub_validators", MODULE) for key in validators),
        _limits(section.get("limits", {})),
        _openers(section),
        number_of(section, "hub_epoch", MODULE, least=0) if "hub_epoch" in section else 0,
    )


def _limits(value: object) -> Mapping[str, int]:
    if not isinstance(value, dict) or len(value) > LIMITS_MAX:
        raise GenesisError(f"escrow: `limits` must map assets to amounts, and may list at most {LIMITS_MAX} assets")
    for asset, amount in value.items():
        if type(amount) is not int or not 0 <= amount <= INT64_MAX:
            raise GenesisError(f"escrow: the limit in {asset} must be an integer from 0 to {INT64_MAX} (micro-units)")
    return value


def _openers(section: Mapping[str, object]) -> tuple[str, ...]:
    openers = _texts(section, "openers") if "openers" in section else ()
    if len(openers) > OPENERS_MAX or "" in openers:
        raise GenesisError(f"escrow: `openers` must be a list of at most {OPENERS_MAX} participants of the hub")
    return openers


def _texts(section: Mapping[str, object], name: str) -> tuple[str, ...]:
    values = section.get(name)
    if not isinstance(values, list) or not all(isinstance(value, str) for value in values):
        raise GenesisError(f"escrow: `{name}` must be a list of strings")
    return tuple(values)
