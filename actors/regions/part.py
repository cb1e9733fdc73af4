"""What a backend needs to start the gateway and the fleets of one region."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace
from pathlib import Path

from actors.cluster.machines.load import load_of
from actors.cluster.machines.processes import Division
from actors.fleet.day_offers import DayOffers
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

    def with_offers(self, offers: DayOffers) -> Part:
        """Return this part with the offers of another day."""
        return replace(self, fleets=tuple(map(offers.applied_to, self.fleets)))

    def within(self, division: Division) -> Part:
        """Return this part with the folders of the processes that its gateway calls."""
        whole = self.home.absolute()
        owner = next(name for name, home in division.homes.items() if home == whole)
        home = division.home(owner, division.number_of(self.region))
        return replace(self, home=home, hub_home=division.home(owner, 0))

    @property
    def genesis(self) -> bytes:
        """The exact bytes of the genesis of the region's chain. Raises ConfigurationError."""
        return Home(self.home).genesis(self.region).encoded
