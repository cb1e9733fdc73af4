"""Runs the actors of a scenario on a Ray cluster: a new one on this machine, or one that is already running."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any, cast

import ray
from ray.exceptions import RayActorError
from ray.util.placement_group import PlacementGroup, placement_group, remove_placement_group
from ray.util.scheduling_strategies import PlacementGroupSchedulingStrategy

from actors.cluster.backend import Part
from actors.cluster.connection import alive_nodes, connect, take_back_signals
from actors.cluster.device_fleet import DeviceFleet
from actors.cluster.region_actor import RegionActor
from actors.cluster.region_gateway import RegionGateway, RegionInterval
from actors.cluster.restarts import Forgot, persistently
from actors.cluster.settings import Cluster
from actors.cluster.validator_host import ValidatorHost
from coordinator.node.setup.errors import ServiceError

_STARTS = 1_000
"""Maximum number of restarts of an actor. If a node fails at every start, its log gives the reason."""
_PLACE_S = 60.0
_TINY_AMOUNT = 0.001
_VALIDATOR_CPUS, _GATEWAY_CPUS, _FLEET_CPUS = 0.3, 0.1, 0.1
"""CPUs that each process reserves. The values are just above the average use in `make run`."""
Bundle = dict[str, float]
"""The Ray resources that one actor reserves, such as `{"CPU": 0.3}`."""


class RemoteRegion:
    """Forwards every method to a `RegionGateway` in another process. A call is repeated if that process crashes."""

    def __init__(self, actor: Any, part: Part, fleets: Sequence[Any]) -> None:
        self._actor = actor
        self._part = part
        self._fleets = tuple(fleets)

    def __getattr__(self, method: str) -> Callable[..., Awaitable[Any]]:
        async def call(*arguments: Any) -> Any:
            found = await persistently(lambda: self._actor.call.remote(method, *arguments), self._begin)
            if isinstance(found, RegionInterval):
                self._part = replace(self._part, snapshots=found.snapshots)
            return found

        return call

    async def _begin(self) -> None:
        await self._actor.begin.remote(self._part, self._fleets)


class RayBackend:
    """A `Backend` with a Ray actor for each organization, gateway and fleet. Ray restarts killed actors."""

    def __init__(self, cluster: Cluster, logs: Path) -> None:
        self._cluster = cluster
        self._logs = logs
        self._validators: dict[str, Any] = {}
        self._fleets: dict[str, list[Any]] = {}
        self._gateways: dict[str, Any] = {}
        self._groups: list[PlacementGroup] = []
        self._cpus = 0.0

    async def start(self, homes: Mapping[str, Path], parts: Sequence[Part]) -> Mapping[str, RegionGateway]:
        """Start all processes in parallel. Raises ServiceError if the cluster has no room for them."""
        of_regions = sum(_GATEWAY_CPUS + len(part.fleets) * _FLEET_CPUS for part in parts)
        self._cpus = len(homes) * _VALIDATOR_CPUS + of_regions
        await asyncio.to_thread(connect, self._cluster.address, math.ceil(self._cpus))
        take_back_signals()
        self._check_hosts()
        hosts = self._cluster.hosts
        here = {} if hosts else _at(_own_address())
        validators = [{"CPU": _VALIDATOR_CPUS, **(_at(hosts[name]) if hosts else here)} for name in homes]
        group = await self._reserve(validators, "STRICT_SPREAD" if self._cluster.spread else "SPREAD")
        host = ray.remote(ValidatorHost)
        for number, (name, home) in enumerate(homes.items()):
            options = _in(group, number, _VALIDATOR_CPUS) | {"name": f"validators-{name}"}
            log = (self._logs / f"{name}.log").absolute()
            self._validators[name] = host.options(**options).remote(str(home.absolute()), str(log))
        regions = await asyncio.gather(*(self._region(part, here) for part in parts))
        # Wait for all fleets. A late fleet would delay its region's offers, and the hub would then exclude the region
        # from the first interval.
        fleets = [actor for of_region in self._fleets.values() for actor in of_region]
        await asyncio.gather(*(actor.__ray_ready__.remote() for actor in (*self._validators.values(), *fleets)))
        return {part.region: cast("RegionGateway", region) for part, region in zip(parts, regions, strict=True)}

    def _check_hosts(self) -> None:
        there = {node["NodeManagerAddress"] for node in alive_nodes()}
        missing = sorted(set(self._cluster.hosts.values()) - there)
        if missing:
            known = ", ".join(sorted(there))
            raise ServiceError(f"cluster.hosts: no Ray node is at {', '.join(missing)}; use addresses from {known}")

    async def _reserve(self, bundles: Sequence[Bundle], strategy: str) -> PlacementGroup:
        """Reserve one bundle of resources for each actor. Raises ServiceError if the cluster has too few resources."""
        group: PlacementGroup = placement_group(list(bundles), strategy=strategy)
        self._groups.append(group)
        if await asyncio.to_thread(group.wait, _PLACE_S):
            return group
        nodes, count = len(alive_nodes()), len(bundles)
        if strategy == "STRICT_SPREAD" and nodes < count:
            raise ServiceError(
                f"cluster: {count} organizations need a Ray node each, but the cluster has only {nodes}; add nodes, or"
                " leave out cluster.spread"
            )
        there = ray.cluster_resources().get("CPU", 0.0)  # type: ignore[no-untyped-call]
        raise ServiceError(
            f"cluster: no room for the run's processes, which need {self._cpus:g} CPUs; the Ray cluster has {there:g}"
            f" on {nodes} nodes; add nodes, stop other jobs, or list several machines in cluster.hosts"
        )

    async def _region(self, part: Part, here: Bundle) -> RemoteRegion:
        bundles = [{"CPU": _GATEWAY_CPUS, **here}, *[{"CPU": _FLEET_CPUS}] * len(part.fleets)]
        group = await self._reserve(bundles, "SPREAD")
        fleet = ray.remote(DeviceFleet)
        numbers = range(1, len(part.fleets) + 1)
        self._fleets[part.region] = fleets = [fleet.options(**_in(group, one, _FLEET_CPUS)).remote() for one in numbers]
        actor = ray.remote(RegionActor).options(**_in(group, 0, _GATEWAY_CPUS), name=f"region-{part.region}")
        self._gateways[part.region] = gateway = actor.remote()
        return RemoteRegion(gateway, replace(part, home=part.home.absolute()), fleets)

    def places(self) -> dict[str, str]:
        """Return the id of the Ray node on which each organization's process runs."""
        return {name: ray.get(actor.place.remote()) for name, actor in self._validators.items()}

    async def kill_validators(self, organization: str) -> None:
        """Kill the process with an organization's validators. Ray restarts it."""
        ray.kill(self._validators[organization], no_restart=False)

    async def turn_byzantine(self, organization: str) -> None:
        """Make an organization's validators sign contradicting votes (equivocate) until their process restarts."""
        await self._validators[organization].equivocate.remote()

    async def collude(self, region: str, factor: float) -> None:
        """Make all validators of a region cheat by billing too little consumption, until their processes restart."""
        await asyncio.gather(*(actor.collude.remote(region, factor) for actor in self._validators.values()))

    async def kill_fleet(self, region: str) -> None:
        """Kill the process of a region's first fleet. Ray restarts it."""
        ray.kill(self._fleets[region][0], no_restart=False)

    async def stop(self) -> None:
        """Stop the gateways, then the nodes. Stop the Ray cluster too if this run has started it."""
        if not ray.is_initialized():
            return
        await asyncio.gather(*(_quietly(gateway.call.remote("close")) for gateway in self._gateways.values()))
        await asyncio.gather(*(_quietly(actor.stop.remote()) for actor in self._validators.values()))
        fleets = [fleet for of_region in self._fleets.values() for fleet in of_region]
        for actor in (*self._validators.values(), *self._gateways.values(), *fleets):
            ray.kill(actor)
        for group in self._groups:
            remove_placement_group(group)
        await asyncio.to_thread(ray.shutdown)


async def _quietly(call: Any) -> None:
    """Wait for a call that stops an actor. Ignore the error if the actor has already stopped or was restarted."""
    with suppress(RayActorError, Forgot):
        await call


def _own_address() -> str:
    """Return the address of the Ray node that this process is connected to."""
    own = ray.get_runtime_context().get_node_id()
    return next(str(node["NodeManagerAddress"]) for node in alive_nodes() if node["NodeID"] == own)


def _in(group: PlacementGroup, number: int, cpus: float) -> dict[str, Any]:
    """Return an actor's Ray options. They assign it to bundle `number` of the placement group and allow restarts."""
    where = PlacementGroupSchedulingStrategy(group, placement_group_bundle_index=number)
    return {"num_cpus": cpus, "max_restarts": _STARTS, "scheduling_strategy": where}


def _at(host: str) -> Bundle:
    """Return the Ray resource that pins an actor to the machine with this address."""
    return {f"node:{host}": _TINY_AMOUNT}
