"""The interface through which the runner controls validators, gateways and fleets, on Ray or in one process."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Protocol

from actors.cluster.machines.load import load_of
from actors.cluster.machines.processes import Division
from actors.cluster.region_gateway import RegionGateway
from actors.fleet.plan import FleetPlan
from coordinator.node.setup.home import Home


@dataclass(frozen=True, slots=True)
class Part:
    """The gateway and the fleets of one region.

    `home` is the folder of the organization that runs the gateway. `fleets` holds the plan of each fleet. `snapshots`
    holds the saved state of each fleet. In a new run, each snapshot is empty.

    With `isolates_fleet`, the first fleet shares its process with no other, so that `kill_fleet` harms only this one.
    `hub_home` is the folder of the organization's process with the hub, if that is not `home`.
    """

    region: str
    home: Path
    fleets: tuple[FleetPlan, ...]
    snapshots: tuple[bytes, ...]
    meter_keys: Mapping[str, bytes]
    isolates_fleet: bool = False
    hub_home: Path | None = None

    @property
    def load(self) -> int:
        """The estimated work of the region's fleets."""
        return sum(map(load_of, self.fleets))

    def within(self, division: Division) -> Part:
        """Return this part with the folders of the processes that its gateway calls."""
        owner = next(name for name, home in division.homes.items() if home == self.home.absolute())
        home = division.home(owner, division.number_of(self.region))
        return replace(self, home=home, hub_home=division.home(owner, 0))

    @property
    def genesis(self) -> bytes:
        """The exact bytes of the genesis of the region's chain. Raises ConfigurationError."""
        return Home(self.home).genesis(self.region).encoded


class Backend(Protocol):
    """Starts and stops the validators of all organizations and the gateways and fleets of all regions."""

    async def start(self, homes: Mapping[str, Path], parts: Sequence[Part]) -> Mapping[str, RegionGateway]:
        """Start everything, and return the gateways by region. `homes` maps each organization to its folder."""

    def first_regions(self) -> list[str]:
        """Return one region of each process among which an organization has divided its regions."""

    async def kill_validators(self, organization: str) -> None:
        """Kill the processes with an organization's validators. The backend starts them again."""

    async def turn_byzantine(self, organization: str) -> None:
        """Make an organization's validators sign contradicting votes (equivocate) from now on, on every chain."""

    async def collude(self, region: str, factor: float) -> None:
        """Make all validators of a region cheat from now on: with `factor` 0.8, they bill 80% of consumption."""

    async def kill_fleet(self, region: str) -> None:
        """Kill the process of a region's first fleet. The backend starts it again."""

    async def impair(self, organization: str, delays_s: Mapping[str, float]) -> None:
        """Delay the messages of an organization's node to other organizations. An infinite delay cuts the link."""

    async def stop(self) -> None:
        """Stop everything and close the ledgers."""
