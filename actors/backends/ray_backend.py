"""Runs the actors of a scenario on a Ray cluster: a new one on this machine, or one that is already running."""

from __future__ import annotations

import asyncio
import time
from collections import Counter, defaultdict
from collections.abc import Awaitable, Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple, cast

import ray
from ray.exceptions import RayActorError
from ray.util.placement_group import PlacementGroup, placement_group, remove_placement_group
from ray.util.scheduling_strategies import PlacementGroupSchedulingStrategy

from actors.backends.remote_region import MovingRegion, RemoteRegion, Site
from actors.backends.shared_actor import ValidatorHosts
from actors.cluster.address import is_own_cluster
from actors.cluster.connection import alive_nodes, connect, disconnect, take_back_signals
from actors.cluster.machines.homes import check_quorum, elsewhere, process_homes, set_hosts, validated_chains
from actors.cluster.machines.load import FleetId, chain_loads, fleet_groups, gateway_groups, is_large, load_of
from actors.cluster.machines.machine import LOG, Machine, MachineLost
from actors.cluster.machines.packing import actor_count, node_groups, region_actors
from actors.cluster.machines.placement import choose_hosts, place_processes, share_machines
from actors.cluster.machines.processes import Division, ProcessId, reunite
from actors.cluster.machines.sharing import Tenant
from actors.cluster.machines.workers import Worker
from actors.cluster.restarts import Forgot, NodeFailed
from actors.cluster.settings import Cluster
from actors.devices.device_fleet import DeviceFleets
from actors.regions.part import Part
from actors.regions.region_actor import RegionActors
from actors.regions.region_gateway import RegionGateway
from coordinator.node.setup.errors import ServiceError
from coordinator.node.setup.log import Log
from gridaccord_base.grouping import grouped

_STARTS = 1_000
"""Maximum number of restarts of an actor. If a node fails at every start, its log gives the reason."""
_RESTART_S = 300.0
"""How long a call waits for a node that restarts."""
_PLACE_S = 60.0
_OPENING_S_PER_METER, _LOOK_S = 0.002, 0.1
"""The time that a node gets to open its ledgers. Only then do the gateways begin to count it as absent."""
_OPENING_S_PER_NEIGHBOUR = 1.0
"""The further time for each other node in its process."""
_VALIDATOR_CPUS, _FLEET_CPUS = 0.3, 0.1
"""CPUs that each process reserves. The values are just above the average use in the RTS-GMLC example.

Gateways reserve none, because they must run beside the folder of the run, even on a machine without CPUs for Ray.
"""
_SLACK_CPUS = 0.001
_OWN_CLUSTER_SHARE = 0.01
"""A cluster that the run has started has no other jobs, so each process reserves only this share of its CPUs."""
_FEW_REGIONS = 4
"""So few regions keep their gateways on the driver's machine, where the loss of another machine cannot delay them."""
_CALLS_MAX = 100_000
"""The regions of an actor wait for each other, so none of their calls may wait for its turn."""
_EARLY_WORKERS = 4
_GONE = (MachineLost, RayActorError, NodeFailed)
Bundle = dict[str, float]
"""The Ray resources that one actor reserves, such as `{"CPU": 0.3}`."""


class _NodeActor(NamedTuple):
    """An actor with nodes. On another machine than the driver's, `lent` is the folder of one of them."""

    handle: Any
    machine: Machine
    nodes: tuple[ProcessId, ...]
    lent: Path | None
    serve: Callable[[], object]

    def site_of(self, region: str) -> Site:
        return Site(Tenant(self.handle, region), self.machine, self.lent and self.lent / "gateways" / region)


class RayBackend:
    """A `Backend` with Ray actors for validators, gateways and fleets. Ray restarts killed actors."""

    def __init__(
        self, cluster: Cluster, logs: Path, killed: Collection[str] = (), on_start: Callable[[], object] = lambda: None
    ) -> None:
        """The nodes of the organizations in `killed` share no process, so that `kill_validators` harms only them.

        `on_start` is called once the nodes have opened their ledgers.
        """
        self._on_start = on_start
        self._killed = killed
        self._cluster = cluster
        self._logs = logs
        self._validators: dict[ProcessId, Any] = {}
        self._node_actors: list[_NodeActor] = []
        self._chains_of: dict[ProcessId, set[str]] = {}
        self._workers: list[Worker] = []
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
    def workers(self) -> Iterator[list[Worker]]:
        """Provide a worker for each core, for use before `start` and after `stop`. Ray runs until the block ends."""
        connect(self._cluster.address)
        take_back_signals()
        self._is_connected = True
        try:
            own = _own_address()
            cores = {host: max(int(cpus), host == own) for host, cpus in _cpus().items()}
            self._workers = [
                Worker(host, host == own, partial(_new_actor, num_cpus=0, resources=Machine(host).pin))
                for host, count in cores.items()
                for _ in range(count)
            ]
            # Their imports take seconds, which now pass while the driver founds the chains.
            for worker in [worker for worker in self._workers if worker.is_local][:_EARLY_WORKERS]:
                worker.started()
            yield self._workers
        finally:
            for worker in self._workers:
                worker.close()
            self._workers = []
            self._is_connected = False
            disconnect()

    def host_of(self, organization: str) -> str:
        """Return the machine of an organization's first node."""
        return self._machines[organization, 0].host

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
        groups = self._node_groups(cpus)
        self._cpus = sum(map(len, groups.values())) * _VALIDATOR_CPUS
        are_large = any(is_large(chains, loads) for chains in self._chains_of.values())
        await _all(self._start_nodes(Machine(host), nodes, host == own, are_large) for host, nodes in groups.items())
        self._check_quorum(self._validators)
        sites = self._sites(loads)
        apart = [part for part in parts if not (part.region in sites and part.can_join_nodes)]
        of_fleets = {(part.region, number): load_of(plan) for part in apart for number, plan in enumerate(part.fleets)}
        isolated = [(part.region, 0) for part in parts if part.isolates_fleet]
        fleets = fleet_groups(of_fleets, sum(cpus.values()), isolated)
        self._cpus += len(fleets) * _FLEET_CPUS
        gateways = gateway_groups({region: load for region, load in loads.items() if region not in sites}, cpus[own])
        await self._start_regions(gateways, fleets, Machine(own), cpus[own])
        await _all(map(_serve, self._node_actors))
        # Wait for all fleets. A late fleet would delay its region's offers, and the hub would then exclude the region
        # from the first interval.
        await asyncio.gather(*(actor.__ray_ready__.remote() for actor in self._shared))
        opening_s = _OPENING_S_PER_METER * sum(len(part.meter_keys) for part in parts)
        opening_s += _OPENING_S_PER_NEIGHBOUR * max(len(actor.nodes) - 1 for actor in self._node_actors)
        await self._opened(time.monotonic() + opening_s)
        self._on_start()
        return {part.region: cast("RegionGateway", self._region(part, sites.get(part.region))) for part in parts}

    def _node_groups(self, cpus: Mapping[str, float]) -> dict[str, list[list[ProcessId]]]:
        """Return the nodes of each actor, for each machine that is there."""
        groups = {}
        for host, nodes in grouped((machine.host, node) for node, machine in self._machines.items()).items():
            if host in cpus:
                room = int(cpus[host] / (_VALIDATOR_CPUS * self._share))
                count = actor_count(self._cluster, len(nodes), cpus[host], room)
                groups[host] = node_groups({node: self._chains_of[node] for node in nodes}, count, self._killed)
        return groups

    def _sites(self, loads: Mapping[str, int]) -> dict[str, list[Site]]:
        """Return the shared actors that can host each region, with the first choice first.

        A region leaves the driver's machine only if it could move on after the loss of another machine.
        """
        may_leave = self._division.has_committees and len(loads) > _FEW_REGIONS
        actors = [actor for actor in self._node_actors if len(actor.nodes) > 1 and (may_leave or not actor.lent)]
        by_chain = grouped(
            (chain, actor) for actor in actors for node in actor.nodes for chain in self._chains_of[node]
        )
        candidates = {
            region: near
            for region, near in by_chain.items()
            if region in loads and any(not actor.lent or actor.machine is not near[0].machine for actor in near)
        }
        chosen = region_actors(loads, candidates)
        return {region: [actor.site_of(region) for actor in near] for region, near in chosen.items()}

    async def _opened(self, deadline: float) -> None:
        """Wait until each node has opened its ledgers or has failed, but not beyond the deadline."""
        for process, actor in self._validators.items():
            with suppress(*_GONE):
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
        for name, number in hosts:
            is_divided = len(division.groups) > 1
            self._chains_of[name, number] = (
                validated_chains(division.home(name, number)) if is_divided else chains_of[name]
            )

    def _check_quorum(self, usable: Collection[ProcessId]) -> None:
        """Raise ServiceError if a chain has too few validators. A process is of no use without the one with the hub."""
        homes = self._division.homes
        for number in range(len(self._division.groups)):
            names = [name for name in homes if (name, number) in usable and (name, 0) in usable]
            check_quorum(homes, names, by_chain=self._division.has_committees)

    async def _start_nodes(
        self, machine: Machine, groups: Sequence[Sequence[ProcessId]], is_own: bool, are_large: bool
    ) -> None:
        """Start an actor for each group of nodes on a machine. If it is lost, the run continues without them."""
        counts = Counter(nodes[0][0] for nodes in groups)
        cpus = _VALIDATOR_CPUS * self._share
        # An organization's processes share a bundle, so that `spread` puts them on the same Ray node. Ray rounds each
        # amount, so the bundle has a little more than their sum.
        bundles = [{"CPU": cpus * count + _SLACK_CPUS * (count - 1), **machine.pin} for count in counts.values()]
        try:
            group = await machine.wait(self._reserve(bundles, "STRICT_SPREAD" if self._cluster.spread else "SPREAD"))
            for position, nodes in enumerate(groups, 1):
                files = {node: await self._files_of(node, machine, is_own) for node in nodes}
                name, number = nodes[0]
                title = f"validators-{name}/{number}" if number else f"validators-{name}"
                options = _in(group, [*counts].index(name)) | {"num_cpus": cpus, "name": title}
                actor = self._take_warm_actor(machine) or _new_actor(**options)
                serve = partial(
                    actor.serve.options(max_task_retries=-1).remote,
                    f"{machine.host}/{position}",
                    files,
                    syncs_votes=self._syncs_votes,
                    has_large_nodes=are_large,
                )
                lent = None if is_own else files[name, number][0]
                self._node_actors.append(_NodeActor(actor, machine, tuple(nodes), lent, serve))
                self._validators |= {node: Tenant(actor, node) for node in nodes}
        except MachineLost as error:
            for name in {node[0] for nodes in groups for node in nodes if node not in self._validators}:
                with self._log(name).open("a", encoding="utf-8") as file:
                    Log(file, node=name).error("not started", reason=str(error))

    def _take_warm_actor(self, machine: Machine) -> Any:
        """Return a worker's actor, or None. Nodes that are measured or spread one by one need fresh processes."""
        for worker in self._workers if self._cluster.shares_processes else ():
            if worker.host == machine.host and (actor := worker.actor) is not None:
                worker.actor = None
                return actor
        return None

    async def _files_of(self, node: ProcessId, machine: Machine, is_own: bool) -> tuple[Path, Path]:
        """Return the folder and the log of a node on its machine. Raises MachineLost."""
        home = self._division.home(*node)
        if is_own and not elsewhere(home):
            return home, self._log(node[0])
        lent = await machine.lend(home, Path(self._cluster.folder))
        return lent, lent / LOG

    def _log(self, organization: str) -> Path:
        return (self._logs / f"{organization}.log").absolute()

    def _processes_of(self, organization: str) -> list[ProcessId]:
        processes = ((organization, number) for number in range(len(self._division.groups)))
        return [process for process in processes if process in self._validators]

    async def _tell(self, processes: Iterable[ProcessId], method: str, *arguments: object) -> None:
        """Call a method of these processes, and wait if one is restarting. Skip one whose machine is lost."""

        async def tell(process: ProcessId) -> None:
            call = getattr(self._validators[process], method).options(max_task_retries=-1)
            try:
                with suppress(MachineLost, NodeFailed):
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
        there = ray.cluster_resources().get("CPU", 0.0)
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

    def _region(self, part: Part, sites: Sequence[Site] | None) -> RemoteRegion:
        keys = ((part.region, number) for number in range(len(part.fleets)))
        fleets = [self._fleets[key] for key in keys if key in self._fleets]
        if sites:
            return MovingRegion(sites, part.within(self._division), fleets)
        return RemoteRegion(self._gateways[part.region], part.within(self._division), fleets)

    def places(self) -> dict[str, str]:
        """Return the id of the Ray node on which each organization's first process runs."""
        return {name: ray.get(actor.place.remote()) for (name, number), actor in self._validators.items() if not number}

    def first_regions(self) -> list[str]:
        """Return one region of each process among which an organization has divided its regions."""
        return self._division.first_regions

    async def kill_validators(self, organization: str) -> None:
        """Kill the processes with an organization's validators. Ray restarts them."""
        for actor in self._node_actors:
            if any(name == organization for name, _ in actor.nodes):
                ray.kill(actor.handle, no_restart=False)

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

    async def hurry(self, organization: str) -> None:
        """Tell an organization's nodes that no further interval follows. Leave out nodes that do not run."""
        for process in self._processes_of(organization):
            with suppress(*_GONE):
                await self._machines[process].wait(self._validators[process].hurry.remote())

    async def heights(self, organization: str) -> dict[str, int]:
        """Return the height of each ledger of an organization, by chain. Leave out nodes that do not run."""
        heights: dict[str, int] = {}
        for process in self._processes_of(organization):
            with suppress(*_GONE):
                heights |= await self._machines[process].wait(self._validators[process].heights.remote())
        return heights

    async def has_due_work(self, organization: str) -> bool:
        """Return whether an organization's nodes still have statements or proofs to send to a chain."""
        for process in self._processes_of(organization):
            with suppress(*_GONE):
                if await self._machines[process].wait(self._validators[process].has_due_work.remote()):
                    return True
        return False

    async def stop(self) -> None:
        """Stop the gateways and the nodes, and collect the ledgers. Leave Ray, unless `workers` still needs it."""
        if not ray.is_initialized():
            return
        try:
            await asyncio.gather(*(_quietly(gateway.call.remote("close")) for gateway in self._gateways.values()))
            await _all(map(self._stop_nodes, self._node_actors))
            reunite(self._division.homes)
            for actor in self._shared:
                ray.kill(actor)
            for group in () if self._workers else self._groups:
                remove_placement_group(group)
        finally:
            if not self._workers:
                self._is_connected = False
                await asyncio.to_thread(disconnect)

    async def _stop_nodes(self, actor: _NodeActor) -> None:
        """Stop an actor's nodes, and collect their files. A worker takes over the process, with its loaded modules."""
        machine = actor.machine
        with suppress(MachineLost):
            has_stopped = await machine.wait(_quietly(actor.handle.stop.remote()))
            idle = [worker for worker in self._workers if worker.host == machine.host and worker.actor is None]
            if has_stopped and idle:
                idle[0].actor = actor.handle
            else:
                ray.kill(actor.handle)
            for node in actor.nodes:
                await machine.collect(self._division.home(*node), self._log(node[0]))


def _new_actor(**options: Any) -> Any:
    return (
        ray.remote(ValidatorHosts)
        .options(**{"max_restarts": _STARTS, "max_concurrency": _CALLS_MAX} | options)
        .remote()
    )


async def _serve(actor: _NodeActor) -> None:
    """Let an actor run its nodes, and wait until they exist or its machine is lost. Raises ConfigurationError."""
    with suppress(MachineLost):
        await actor.machine.wait(actor.handle.__ray_ready__.remote())
        actor.serve()
        with suppress(RayActorError):  # A failed node has ended its process.
            if error := await actor.machine.wait(actor.handle.start_error.remote()):
                raise error


async def _all(work: Iterable[Awaitable[None]]) -> None:
    """Do all work in parallel and to its end. Then raise the first error, if there was one."""
    for error in filter(None, await asyncio.gather(*work, return_exceptions=True)):
        raise error


async def _quietly(call: Any) -> Any:
    """Return the result of a call that stops an actor, or None if the actor has already stopped or was restarted."""
    with suppress(RayActorError, Forgot):
        return await call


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
