"""The interface through which the runner controls validators, gateways and fleets, on Ray or in one process."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Protocol

from actors.regions.part import Part
from actors.regions.region_gateway import RegionGateway


class Backend(Protocol):
    """Starts and stops the validators of all organizations and the gateways and fleets of all regions."""

    async def connect(self) -> None:
        """Start or join the cluster, which `start` otherwise does. This may fork, so no other thread may be at work."""

    async def start(self, homes: Mapping[str, Path], parts: Sequence[Part]) -> Mapping[str, RegionGateway]:
        """Start everything, and return the gateways by region. `homes` maps each organization to its folder."""

    def first_regions(self) -> list[str]:
        """Return one region of each process among which an organization has divided its regions."""

    async def kill_validators(self, organization: str) -> None:
        """Kill the processes with an organization's validators. The backend starts them again."""

    async def turn_byzantine(self, organization: str) -> None:
        """Make an organization's validators sign contradicting votes (equivocate) from now on, on every chain."""

    async def collude(self, region: str, factor: float, from_s: int = 0) -> None:
        """Make all validators of a region bill only the share `factor` of consumption from `from_s` on."""

    async def kill_fleet(self, region: str) -> None:
        """Kill the process of a region's first fleet. The backend starts it again."""

    async def impair(self, organization: str, delays_s: Mapping[str, float]) -> None:
        """Delay the messages of an organization's node to other organizations. An infinite delay cuts the link."""

    async def hurry(self, organization: str) -> None:
        """Tell an organization's nodes that no further interval follows. Leave out nodes that do not run."""

    async def heights(self, organization: str) -> dict[str, int]:
        """Return the height of each ledger of an organization, by chain. Leave out nodes that do not run."""

    async def has_due_work(self, organization: str) -> bool:
        """Return whether an organization's nodes still have statements or proofs to send to a chain."""

    async def stop(self) -> None:
        """Stop everything and close the ledgers."""
