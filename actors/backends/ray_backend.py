"""Runs the actors of a scenario on a Ray cluster: a new one on this machine, or one that is already running."""

from __future__ import annotations

import asyncio
import time
from collections import Counter, defaultdict
from collections.abc import Awaitable, Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import replace
from pathlib import Path
from typing import Any, cast

import ray
from ray.exceptions import RayActorError
from ray.util.placement_group import PlacementGroup, placement_group, remove_placement_group
from ray.util.scheduling_strategies import PlacementGroupSchedulingStrategy

from actors.cluster.connection import alive_nodes, connect, is_own_cluster, take_back_signals
from actors.cluster.machines.homes import check_quorum, elsewhere, process_homes, set_hosts, validated_chains
from actors.cluster.machines.load import FleetId, chain_loads, fleet_groups, gateway_groups, load_of
from actors.cluster.machines.machine import LOG, Machine, MachineLost
from actors.cluster.machines.placement import choose_hosts, place_processes, share_machines
from actors.cluster.machines.processes import Division, ProcessId, reunite
from actors.cluster.machines.sharing import Tenant
from actors.cluster.restarts import Forgot, persistently
from actors.cluster.settings import Cluster
from actors.devices.device_fleet import DeviceFleets
from actors.fleet.day_offers import DayOffers
from actors.regions.part import Part
from actors.regions.region_actor import RegionActors
from actors.regions.region_gateway import RegionGateway, RegionInterval
from actors.validators.validator_host import ValidatorHost
from coordinator.node.setup.errors import ServiceError
from coordinator.node.setup.log import Log

_STARTS = 1_000
"""Maximum number of restarts of an actor. If a node fails at every start, its log gives the reason."""
_RESTART_S = 300.0
"""How long a call waits for a node that restarts."""
_PLACE_S = 60.0
_OPENING_S_PER_METER, _LOOK_S = 0.002, 0.1
"""The time that a node gets to open its ledgers. Only then do the gateways begin to count it as absent."""
_VALIDATOR_CPUS, _FLEET_CPUS = 0.3, 0.1
"""CPUs that each process reserves. The values are just above the average use in the RTS-GMLC example.

Gateways reserve none, because they must run beside the folder of the run, even on a machine without CPUs for Ray.
"""
_SLACK_CPUS = 0.001
_OWN_CLUSTER_SHARE = 0.01
"""A cluster that the run has started has no other jobs, so each process reserves only this share of its CPUs."""
Bundle = dict[str, float]
"""The Ray resources that one actor reserves, such as `{"CPU": 0.3}`."""


class RemoteRegion:
    """Forwards every method to a `RegionGateway` in another process. A call is repeated if that process crashes."""

    def __init__(self, actor: Any, part: Part, fleets: Sequence[Any]) -> None:
        self._actor = actor
        self._part = part
        self._fleets = tuple(fleets)

    async def follow(self, day: DayOffers) -> None:
        """Give the offers of a planned day to the fleets, also to those that restart later."""
        self._part = self._part.with_offers(day)
        await persistently(lambda: self._actor.call.remote("follow", day), self._begin)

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
    """A `Backend` with Ray actors for validators, gateways and fleets. Ray restarts killed actors."""

    def __init__(self, cluster: Cluster, logs: Path) -> None:
        self._cluster = cluster
        self._logs = logs
        self._validators: dict[ProcessId, Any] = {}
        self._fleets: dict[FleetId, Tenant] = {}
        self._gateways: dict[str, Tenant] = {}
        self._shared: list[Any] = []
        """The actors with gateways or fleets."""
        self._share = _OWN_CLUSTER_SHARE if is_own_cluster(cluster.address) else 1.0
        self._syncs_votes = not is_own_cluster(cluster.address)
        """A run on several machines must go on if one of them loses power."""
        self._groups: list[PlacementGroup] = []
        self._cpus = 0.0
        self._division = Division({}, ())
        self._machines: dict[ProcessId, Machine] = {}
        self._is_connected = False

    @contextmanager
    def warming_up(self) -> Iterator[None]:
        """Start the run's own cluster now, before `start` needs it."""
        if not is_own_cluster(self._cluster.address):
            yield
            return
        connect(self._cluster.address)
        take_back_signals()
        self._is_connected = True
        try:
            yield
        finally:
            ray.shutdown()

    async def connect(self) -> None:
        """Start or join the cluster, unless that is done. Ray forks, so no other thread may be at work."""
        if not self._is_connected:
            await asyncio.to_thread(connect, self._cluster.address)
            take_back_signals()
            self._is_connected = True

    async def start(self, homes: Mapping[str, Path], parts: Sequence[Part]) -> Mapping[str, RegionGateway]:
        """Start all processes in parallel. Raises ServiceError if the cluster has no room for them."""
        await self.connect()
        own, cpus, loads = _own_address(), _cpus(), {part.region: part.load for part in parts}
        self._place({name: home.absolute() for name, home in homes.items()}, loads, cpus, own)
        of_fleets = {(part.region, number): load_of(plan) for part in parts for number, plan in enumerate(part.fleets)}
        isolated = [(part.region, 0) for part in parts if part.isolates_fleet]
        fleets = fleet_groups(of_fleets, sum(cpus.values()), isolated)
        self._cpus = len(self._machines) * _VALIDATOR_CPUS + len(fleets) * _FLEET_CPUS
        hosts = cpus.keys() & {machine.host for machine in self._machines.values()}
        await _all(self._start_nodes(Machine(host), host == own) for host in hosts)
        self._check_quorum(self._validators)
        await self._start_regions(gateway_groups(loads, cpus[own]), fleets, Machine(own), cpus[own])
        # Wait for all fleets. A late fleet would delay its region's offers, and the hub would then exclude the region
        # from the first interval.
        await asyncio.gather(*(actor.__ray_ready__.remote() for actor in self._shared))
        for process, actor in self._validators.items():
            with suppress(MachineLost):
                await self._machines[process].wait(actor.__ray_ready__.remote())
        await self._opened(time.monotonic() + _OPENING_S_PER_METER * sum(len(part.meter_keys) for part in parts))
        return {part.region: cast("RegionGateway", self._region(part)) for part in parts}

    async def _opened(self, deadline: float) -> None:
        """Wait until each node has opened its ledgers or has failed, but not beyond the deadline."""
        for process, actor in self._validators.items():
            with suppress(MachineLost, RayActorError):
                while time.monotonic() < deadline and not await self._machines[process].wait(actor.is_serving.remote()):
                    await asyncio.sleep(_LOOK_S)

    def _place(self, homes: Mapping[str, Path], loads: Mapping[str, int], cpus: Mapping[str, float], own: str) -> None:
        """Divide the chains among processes, choose their machines, and write their addresses into their folders."""
        cluster, room = self._cluster, {host: int(count / _VALIDATOR_CPUS) for host, count in cpus.items()}
        first_homes = {name: next(iter(process_homes(home)), home) for name, home in homes.items()}
        chains_of = {name: validated_chains(home) for name, home in homes.items()}
        first_hosts = choose_hosts(cluster, first_homes, room, own, chains_of)
        shares = share_machines(cluster, first_hosts, cpus)
        fewest = min(filter(None, (sum(share.values()) for share in shares.values())), default=0)
        self._division = division = Division.of(homes, loads, fewest, cluster.processes)
        of_processes, hosts = chain_loads(loads, division.groups), dict[ProcessId, str]()
        for name, share in shares.items():
            places = enumerate(map(elsewhere, process_homes(homes[name])))
            chosen = place_processes(share, of_processes, {number: place.host for number, place in places if place})
            hosts |= {(name, number): host for number, host in enumerate(chosen)}
        self._machines = {process: Machine(host) for process, host in hosts.items()}
        self._check_quorum([process for process, host in hosts.items() if host in cpus])
        is_spread = {*hosts.values()} != {own}
        for home in homes.values() if is_spread else ():
            set_hosts(home, first_hosts)
        division.write(cluster, hosts if is_spread else {})

    def _check_quorum(self, usable: Collection[ProcessId]) -> None:
        """Raise ServiceError if a chain has too few validators. A process is of no use without the one with the hub."""
        homes = self._division.homes
        for number in range(len(self._division.groups)):
            names = [name for name in homes if (name, number) in usable and (name, 0) in usable]
            check_quorum(homes, names, by_chain=self._division.has_committees)

    async def _start_nodes(self, machine: Machine, is_own: bool) -> None:
        """Start the nodes that belong on a machine. If it is lost, the run continues without them."""
        processes = [process for process, one in self._machines.items() if one.host == machine.host]
        counts, cpus = Counter(name for name, _ in processes), _VALIDATOR_CPUS * self._share
        # An organization's processes share a bundle, so that `spread` puts them on the same Ray node. Ray rounds each
        # amount, so the bundle has a little more than their sum.
        bundles = [{"CPU": cpus * count + _SLACK_CPUS * (count - 1), **machine.pin} for count in counts.values()]
        try:
            group = await machine.wait(self._reserve(bundles, "STRICT_SPREAD" if self._cluster.spread else "SPREAD"))
            for name, number in processes:
                home, log = self._division.home(name, number), self._log(name)
                if not is_own or elsewhere(home):
                    home = await machine.lend(home, Path(self._cluster.folder))
                    log = home / LOG
                title = f"validators-{name}/{number}" if number else f"validators-{name}"
                options = _in(group, [*counts].index(name)) | {"num_cpus": cpus, "name": title}
                self._validators[name, number] = (
                    ray.remote(ValidatorHost).options(**options).remote(str(home), str(log), self._syncs_votes)
                )
        except MachineLost as error:
            for name in {name for name, number in processes if (name, number) not in self._validators}:
                with self._log(name).open("a", encoding="utf-8") as file:
                    Log(file, node=name).error("not started", reason=str(error))

    def _log(self, organization: str) -> Path:
        return (self._logs / f"{organization}.log").absolute()

    def _processes_of(self, organization: str) -> list[ProcessId]:
        return [process for process in self._validators if process[0] == organization]

    async def _tell(self, processes: Iterable[ProcessId], method: str, *arguments: object) -> None:
        """Call a method of these processes, and wait if one is restarting. Skip one whose machine is lost."""

        async def tell(process: ProcessId) -> None:
            call = getattr(self._validators[process], method).options(max_task_retries=-1)
            try:
                with suppress(MachineLost):
                    await asyncio.wait_for(self._machines[process].wait(call.remote(*arguments)), _RESTART_S)
            except TimeoutError:
                problem = f"the node of {process[0]} has not answered for {_RESTART_S:g} s"
                raise ServiceError(f"{problem}; see {self._log(process[0])}, and continue with --resume") from None

        await _all(map(tell, processes))

    async def _reserve(self, bundles: Sequence[Bundle], strategy: str) -> PlacementGroup:
        """Reserve one bundle of resources for each actor. Raises ServiceError if the cluster has too few resources."""
        group: PlacementGroup = placement_group(list(bundles), strategy=strategy)
        self._groups.append(group)
        if await asyncio.to_thread(group.wait, _PLACE_S):
            return group
        nodes, count = len(alive_nodes()), len(self._division.homes)
        if strategy == "STRICT_SPREAD" and nodes < count:
            raise ServiceError(
                f"cluster: {count} organizations need a Ray node each, but the cluster has only {nodes}; add nodes, or"
                " leave out cluster.spread"
            )
        there = ray.cluster_resources().get("CPU", 0.0)  # type: ignore[no-untyped-call]
        raise ServiceError(
            f"cluster: no room for the run's processes, which need {self._cpus:g} CPUs; the Ray cluster has {there:g}"
            f" on {nodes} nodes; add nodes, stop other jobs, or list other machines in cluster.hosts"
        )

    async def _start_regions(
        self, gateways: Sequence[Sequence[str]], fleets: Sequence[Sequence[FleetId]], own: Machine, own_cpus: float
    ) -> None:
        """Start a process for each group of gateways, on this machine, and for each group of fleets."""
        bundles = [own.pin] * len(gateways) + [{"CPU": _FLEET_CPUS * self._share}] * len(fleets)
        if not bundles:
            return
        # A few fleets stay with the gateways if there is room, so that the loss of another machine cannot delay them.
        are_few = len(fleets) <= own_cpus and not any(number for group in fleets for _, number in group)
        reserved = await self._reserve(bundles, "PACK" if are_few else "SPREAD")
        for number, regions in enumerate(gateways):
            actor: Any = ray.remote(RegionActors).options(**_in(reserved, number)).remote(regions)
            self._gateways |= {region: Tenant(actor, region) for region in regions}
            self._shared.append(actor)
        for number, group in enumerate(fleets, len(gateways)):
            actor = ray.remote(DeviceFleets).options(**_in(reserved, number), max_concurrency=len(group)).remote(group)
            self._fleets |= {fleet: Tenant(actor, fleet) for fleet in group}
            self._shared.append(actor)

    def _region(self, part: Part) -> RemoteRegion:
        fleets = [self._fleets[part.region, number] for number in range(len(part.fleets))]
        return RemoteRegion(self._gateways[part.region], part.within(self._division), fleets)

    def places(self) -> dict[str, str]:
        """Return the id of the Ray node on which each organization's first process runs."""
        return {name: ray.get(actor.place.remote()) for (name, number), actor in self._validators.items() if not number}

    def first_regions(self) -> list[str]:
        """Return one region of each process among which an organization has divided its regions."""
        return self._division.first_regions

    async def kill_validators(self, organization: str) -> None:
        """Kill the processes with an organization's validators. Ray restarts them."""
        for process in self._processes_of(organization):
            ray.kill(self._validators[process], no_restart=False)

    async def turn_byzantine(self, organization: str) -> None:
        """Make an organization's validators sign contradicting votes (equivocate) until their process restarts."""
        await self._tell(self._processes_of(organization), "equivocate")

    async def collude(self, region: str, factor: float, from_s: int = 0) -> None:
        """Make all validators of a region bill too little from `from_s` on, until their processes restart."""
        processes = [process for process in self._validators if region in self._division.groups[process[1]]]
        await self._tell(processes, "collude", region, factor, from_s)

    async def kill_fleet(self, region: str) -> None:
        """Kill the process of a region's first fleet. Ray restarts it."""
        ray.kill(self._fleets[region, 0].actor, no_restart=False)

    async def impair(self, organization: str, delays_s: Mapping[str, float]) -> None:
        """Delay the messages of an organization's node to other organizations. An infinite delay cuts the link."""
        await self._tell(self._processes_of(organization), "impair", delays_s)

    async def heights(self, organization: str) -> dict[str, int]:
        """Return the height of each ledger of an organization, by chain. Leave out nodes that do not run."""
        heights: dict[str, int] = {}
        for process in self._processes_of(organization):
            with suppress(MachineLost, RayActorError):
                heights |= await self._machines[process].wait(self._validators[process].heights.remote())
        return heights

    async def stop(self) -> None:
        """Stop the gateways and the nodes, and collect the ledgers. Stop the Ray cluster if this run has started it."""
        if not ray.is_initialized():
            return
        try:
            await asyncio.gather(*(_quietly(gateway.call.remote("close")) for gateway in self._gateways.values()))
            await _all(map(self._stop_node, self._validators))
            reunite(self._division.homes)
            for actor in self._shared:
                ray.kill(actor)
            for group in self._groups:
                remove_placement_group(group)
        finally:
            self._is_connected = False
            await asyncio.to_thread(ray.shutdown)

    async def _stop_node(self, process: ProcessId) -> None:
        actor, machine = self._validators[process], self._machines[process]
        with suppress(MachineLost):
            await machine.wait(_quietly(actor.stop.remote()))
            ray.kill(actor)
            await machine.collect(self._division.home(*process), self._log(process[0]))


async def _all(work: Iterable[Awaitable[None]]) -> None:
    """Do all work in parallel and to its end. Then raise the first error, if there was one."""
    for error in filter(None, await asyncio.gather(*work, return_exceptions=True)):
        raise error


async def _quietly(call: Any) -> None:
    """Wait for a call that stops an actor. Ignore the error if the actor has already stopped or was restarted."""
    with suppress(RayActorError, Forgot):
        await call


def _own_address() -> str:
    """Return the address of the Ray node that this process is connected to."""
    own = ray.get_runtime_context().get_node_id()
    return next(str(node["NodeManagerAddress"]) for node in alive_nodes() if node["NodeID"] == own)


def _in(group: PlacementGroup, number: int) -> dict[str, Any]:
    """Return an actor's Ray options. They assign it to bundle `number` of the placement group and allow restarts."""
    where = PlacementGroupSchedulingStrategy(group, placement_group_bundle_index=number)
    cpus = group.bundle_specs[number].get("CPU", 0)
    return {"num_cpus": cpus, "max_restarts": _STARTS, "scheduling_strategy": where}


def _cpus() -> dict[str, float]:
    """Return the CPUs of each machine, by its address."""
    cpus = defaultdict[str, float](float)
    for node in alive_nodes():
        cpus[node["NodeManagerAddress"]] += node["Resources"].get("CPU", 0)
    return dict(cpus)
