"""Divides an organization's chains among several processes, each of which is a node with a folder of its own.

All organizations divide their chains alike, and the processes with the same number are each other's peers. Process 0
validates the hub. The others follow the hub from there, and hand it their transactions for the hub.
A member of the hub stays in one process: a group with all its regions.

The folder of a process is `processes/NUMBER` in the organization's folder. It has links to the keys and to the folders
of its chains, so the ledgers stay where they are. It is removed when the run stops, unless another machine has its
files.
"""

from __future__ import annotations

import shutil
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from actors.cluster.machines.disk import remove_folder
from actors.cluster.machines.homes import PROCESSES, elsewhere, process_homes, validated_chains
from actors.cluster.machines.load import chain_groups
from actors.cluster.machines.ports import free_ports
from actors.cluster.settings import Cluster
from coordinator.interval.chain.hub_books import NAME as HUB
from coordinator.node.setup.home import INTERCONNECTION, Home, NodeSettings, is_address
from coordinator.node.setup.members import write_settings
from gridaccord_base.errors import ConfigurationError

ProcessId = tuple[str, int]
"""An organization, and the number of one of its processes."""
_OF_VALIDATORS = ("consensus.*", "sign.*", "batches.*", "index.*", "escrow.*", "*-shm")
"""The files of a chain that a follower does not need, or makes itself."""


@dataclass(frozen=True, slots=True)
class Division:
    """The organizations' folders, and the regions of each process. Process 0 also has the hub."""

    homes: Mapping[str, Path]
    groups: Sequence[Sequence[str]]
    has_committees: bool = False
    """True if the organizations validate different regions. Each organization then has one process."""

    @classmethod
    def of(cls, homes: Mapping[str, Path], loads: Mapping[str, int], cpus: float, forced: int | None) -> Division:
        """Divide regions by their loads, for organizations with these CPUs each. `forced` sets the number of processes.

        While other machines have files of an interrupted run, the division of that run stays.
        """
        if loads and any(not loads.keys() <= validated_chains(home) for home in homes.values()):
            return cls(homes, [[*loads]], has_committees=True)
        lent = next((home for home in homes.values() if elsewhere(home)), None)
        if lent is None:
            reunite(homes)
            branch_of, of_branches = _branches(next(iter(homes.values()))), Counter[str]()
            for region, load in loads.items():
                of_branches[branch_of.get(region, region)] += load
            sizes = Counter(branch_of.values())
            parts = chain_groups(of_branches, cpus, forced, sizes)
            return cls(
                homes, [[one for name in part for one in loads if branch_of.get(one, one) == name] for part in parts]
            )
        chains = [Home(folder).settings.chains for folder in process_homes(lent)]
        return cls(homes, [[one.name for one in own if one.name in loads] for own in chains] or [[*loads]])

    @property
    def processes(self) -> list[ProcessId]:
        """The processes of all organizations."""
        return [(name, number) for name in self.homes for number in range(len(self.groups))]

    @property
    def first_regions(self) -> list[str]:
        """Regions whose nodes together have all chains: one of each group, or with committees, all."""
        if self.has_committees:
            return [*self.groups[0]]
        return [regions[0] for regions in self.groups if regions]

    def number_of(self, region: str) -> int:
        """Return the number of the processes that validate a region."""
        return next(number for number, regions in enumerate(self.groups) if region in regions)

    def home(self, organization: str, number: int) -> Path:
        """Return the folder from which a process runs."""
        whole = self.homes[organization]
        return whole if len(self.groups) == 1 else whole / PROCESSES / str(number)

    def write(self, cluster: Cluster, hosts: Mapping[ProcessId, str]) -> None:
        """Write the folders of all processes. A process that is not in `hosts` has the host of its organization.

        Raises ConfigurationError.
        """
        if len(self.groups) == 1:
            return
        whole = {name: Home(home).settings for name, home in self.homes.items()}
        ports = self._ports(cluster, [int(settings.listen.rpartition(":")[2]) for settings in whole.values()])
        addresses = {
            process: f"{hosts.get(process) or whole[process[0]].listen.rpartition(':')[0]}:{port}"
            for process, port in ports.items()
        }
        if not all(map(is_address, addresses.values())):
            raise ConfigurationError(f"cluster.port: the run needs {len(addresses)} ports from there; give a lower one")
        for name, number in self.processes:
            settings, folder = self._settings(whole[name], number, addresses), self.home(name, number)
            if not (folder / "node.yaml").exists():
                _link_files(self.homes[name], folder, settings)
            write_settings(folder / "node.yaml", settings)

    def _ports(self, cluster: Cluster, first: Sequence[int]) -> dict[ProcessId, int]:
        """Return the port of each process. Process 0 keeps the port of its organization."""
        count = len(first) * len(self.groups)
        if cluster.port is None:
            further = [port for port in free_ports(count, cluster.host) if port not in first]
        else:
            further = list(range(cluster.port + len(first), cluster.port + count))
        return dict(zip(sorted(self.processes, key=lambda process: process[1]), (*first, *further), strict=False))

    def _settings(self, whole: NodeSettings, number: int, addresses: Mapping[ProcessId, str]) -> NodeSettings:
        branch_of = _branches(self.homes[whole.organization])
        branches = {branch_of[region] for region in self.groups[number]}
        hubs = tuple(chain for chain in whole.chains if chain.name not in branch_of)
        own = tuple(chain for chain in whole.chains if branch_of.get(chain.name) in branches)
        peers = tuple(one.model_copy(update={"address": addresses[one.organization, number]}) for one in whole.peers)
        changes: dict[str, object] = {"listen": addresses[whole.organization, number], "peers": peers}
        if number == 0:
            return whole.model_copy(update=changes | {"chains": (*hubs, *own)})
        return whole.model_copy(
            update=changes | {"chains": own, "follows": hubs, "follows_own_node": addresses[whole.organization, 0]}
        )


def _branches(home: Path) -> dict[str, str]:
    """Return the member of the top hub to which each region and group belongs.

    Only hubs have grid files, so the large genesis documents of regions need not be read.
    """
    hubs = [file.parent.name for file in (home / "chains").glob(f"*/{INTERCONNECTION}")]
    sections: dict[str, Any] = {name: Home(home).genesis(name).content["modules"] for name in hubs}
    above = {member: name for name in hubs for member in sections[name][HUB]["regions"]}

    def branch(name: str) -> str:
        return branch(above[name]) if above[name] in above else name

    return {name: branch(name) for name in above}


def _link_files(whole: Path, folder: Path, settings: NodeSettings) -> None:
    """Create the folder of a process. A follower starts from a copy of the hub's ledger, if there is one."""
    remove_folder(folder)
    (folder / "chains").mkdir(parents=True, mode=0o700)
    for name in ("keys", "tls"):
        (folder / name).symlink_to(Path("../..", name))
    validated, followed = ({chain.name for chain in chains} for chains in (settings.chains, settings.follows))
    for source in (whole / "chains").iterdir():
        target = folder / "chains" / source.name
        if source.name in validated:
            target.symlink_to(Path("../../../chains", source.name))
        elif source.name in followed:
            shutil.copytree(source, target, ignore=shutil.ignore_patterns(*_OF_VALIDATORS))
        elif not followed:
            # The validators of the hub register every region.
            target.mkdir()
            shutil.copy(source / "genesis.json", target)


def reunite(homes: Mapping[str, Path]) -> None:
    """Remove the folders of all processes, unless another machine still has the files of one."""
    if not any(map(elsewhere, homes.values())):
        for home in homes.values():
            remove_folder(home / PROCESSES)
