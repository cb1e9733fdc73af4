"""Gateways of regions as a Ray actor. After a restart, each raises `Forgot` until the caller calls `begin` again."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any

from actors.cluster.restarts import Forgot
from actors.devices.remote_fleet import RemoteFleet
from actors.regions.part import Part
from actors.regions.region_gateway import RegionGateway


class RegionActor:
    """Runs a `RegionGateway` for a caller in another process."""

    def __init__(self) -> None:
        self._gateway: RegionGateway | None = None

    async def begin(self, part: Part, fleets: Sequence[Any]) -> None:
        """Create the gateway of a region. `fleets` are the actors with its devices."""
        genesis = part.genesis
        planned = zip(fleets, part.fleets, part.snapshots, strict=True)
        handles = [RemoteFleet(actor, plan, genesis, snapshot) for actor, plan, snapshot in planned]
        self._gateway = RegionGateway(part.home, part.region, handles, part.meter_keys, part.hub_home)

    async def call(self, method: str, *arguments: Any) -> Any:
        """Call a method of the gateway. Raises Forgot after a restart."""
        if self._gateway is None:
            raise Forgot("this gateway was restarted and has lost its state")
        return await getattr(self._gateway, method)(*arguments)


class RegionActors:
    """The gateways that share a process."""

    def __init__(self, regions: Iterable[str]) -> None:
        self._gateways = {region: RegionActor() for region in regions}

    async def call(self, region: str, method: str, *arguments: Any) -> Any:
        """Call a method of one `RegionActor`."""
        return await getattr(self._gateways[region], method)(*arguments)
