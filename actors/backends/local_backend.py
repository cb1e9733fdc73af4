"""Runs all nodes, gateways and fleets of a scenario in one process, without Ray.

This is for small runs and for the simulated network. It cannot simulate faults that kill a process.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from pathlib import Path

from actors.cluster.machines.homes import check_quorum, elsewhere
from actors.cluster.machines.processes import Division, ProcessId, reunite
from actors.cluster.settings import Cluster
from actors.regions.part import Part
from actors.regions.region_gateway import RegionGateway
from actors.validators.node_task import NodeTask
from actors.validators.node_thread import NodeThread
from actors.validators.running_node import RunningNode, files_needed
from coordinator.node.node import allow_files
from coordinator.node.setup.home import Home, NodeSettings
from coordinator.runtime import runtime
from gridaccord_base.errors import ConfigurationError

_NEEDS_RAY = "this fault needs separate processes; run the scenario on Ray"


class LocalBackend:
    """A `Backend` for this process. Each node has its own thread, or is a task of the simulated computer."""

    def __init__(self, logs: Path, cluster: Cluster | None = None) -> None:
        """Each organization has one node, unless `cluster.processes` asks for more."""
        self._logs = logs
        self._cluster = cluster or Cluster()
        if self._cluster.actors is not None:
            raise ConfigurationError(
                "cluster.actors: a run in one process has no actors; leave out the key, or use Ray"
            )
        self._division = Division({}, ())
        self._nodes: dict[ProcessId, RunningNode] = {}
        self._gateways: list[RegionGateway] = []
        self._failures: list[BaseException] = []

    async def connect(self) -> None:
        """Do nothing, because there is no cluster."""

    async def start(self, homes: Mapping[str, Path], parts: Sequence[Part]) -> Mapping[str, RegionGateway]:
        """Start the nodes, and create the gateways and fleets. Return the gateways by region."""
        here = [name for name, home in homes.items() if not elsewhere(home)]
        homes, loads = {name: home.absolute() for name, home in homes.items()}, {one.region: one.load for one in parts}
        self._division = division = Division.of(homes, loads, 1, self._cluster.processes)
        check_quorum(homes, here, by_chain=division.has_committees)
        division.write(self._cluster, {})
        start_node: type[RunningNode] = NodeThread
        if runtime().is_simulated:
            start_node = NodeTask
            _allow_files_of([Home(home).settings for home in homes.values()])
        for name, number in division.processes:
            if name in here:
                log = self._logs / f"{name}.log"
                self._nodes[name, number] = start_node(division.home(name, number), log, self._failures.append)
        found: dict[str, RegionGateway] = {}
        for part in (one.within(division) for one in parts):
            gateway = RegionGateway(part.home, part.region, part.local_fleets(), part.meter_keys, part.hub_home)
            self._gateways.append(gateway)
            found[part.region] = gateway
        return found

    def first_regions(self) -> list[str]:
        """Return one region of each node among which an organization has divided its regions."""
        return self._division.first_regions

    def _nodes_of(self, organization: str) -> list[RunningNode]:
        processes = ((organization, number) for number in range(len(self._division.groups)))
        return [self._nodes[process] for process in processes if process in self._nodes]

    async def kill_validators(self, organization: str) -> None:
        """Raise ConfigurationError, because only Ray can do this."""
        raise ConfigurationError(f"kill_validators {organization}: {_NEEDS_RAY}")

    async def turn_byzantine(self, organization: str) -> None:
        """Make an organization's validators sign contradicting votes (equivocate) from now on, on every chain."""
        for node in self._nodes_of(organization):
            node.equivocate()

    async def collude(self, region: str, factor: float, from_s: int = 0) -> None:
        """Make all validators of a region bill only the share `factor` of consumption from `from_s` on."""
        for (_, number), node in self._nodes.items():
            if region in self._division.groups[number]:
                node.collude(region, factor, from_s)

    async def kill_fleet(self, region: str) -> None:
        """Raise ConfigurationError, because only Ray can do this."""
        raise ConfigurationError(f"kill_fleet {region}: {_NEEDS_RAY}")

    async def impair(self, organization: str, delays_s: Mapping[str, float]) -> None:
        """Delay the messages of an organization's node to other organizations. An infinite delay cuts the link."""
        for node in self._nodes_of(organization):
            node.impair(delays_s)

    async def hurry(self, organization: str) -> None:
        """Tell an organization's nodes that no further interval follows. Leave out nodes that do not run."""
        for node in self._nodes_of(organization):
            node.hurry()

    async def heights(self, organization: str) -> dict[str, int]:
        """Return the height of each ledger of an organization, by chain. Leave out nodes that do not run."""
        return {chain: height for node in self._nodes_of(organization) for chain, height in node.heights().items()}

    async def has_due_work(self, organization: str) -> bool:
        """Return whether an organization's nodes still have statements or proofs to send to a chain."""
        return any(node.has_due_work for node in self._nodes_of(organization))

    async def stop(self) -> None:
        """Stop the gateways, then the nodes. If a node has failed during the run, raise its error."""
        for gateway in self._gateways:
            await gateway.close()
        await asyncio.gather(*(node.close() for node in self._nodes.values()))
        reunite(self._division.homes)
        if self._failures:
            raise self._failures[0]


def _allow_files_of(nodes: Sequence[NodeSettings]) -> None:
    """Make room for the files of simulated nodes. Raises ConfigurationError.

    Write-ahead logs let other programs read the ledgers meanwhile. If files are scarce, the nodes do without them.
    """
    try:
        allow_files(files_needed(nodes))
    except ConfigurationError:
        runtime().journal_mode = "delete"
        allow_files(files_needed(nodes))
