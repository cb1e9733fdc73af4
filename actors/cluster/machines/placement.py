"""Chooses the machine on which each organization's node runs, and the machines of its further processes.

A machine that no organization needs for its first process goes to one organization. With enough machines, the loss of
one therefore harms only one organization.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from pathlib import Path

from actors.cluster.machines.homes import elsewhere
from actors.cluster.settings import Cluster
from coordinator.node.setup.errors import ServiceError


def choose_hosts(
    cluster: Cluster,
    homes: Mapping[str, Path],
    room: Mapping[str, int],
    own: str,
    chains_of: Mapping[str, set[str]] | None = None,
) -> dict[str, str]:
    """Return the address of each organization's machine. Raises ServiceError if `cluster.hosts` has an unknown one.

    `room` says how many nodes fit on each machine, and `own` is this machine. A node whose files are on another machine
    stays there, even if that machine is lost. The loss of a machine should cost each chain few seats, so organizations
    avoid each other if `chains_of` gives them a common chain.
    """
    lent = {name: place.host for name, home in homes.items() if (place := elsewhere(home))}
    missing = sorted({host for name, host in cluster.hosts.items() if name not in lent} - room.keys())
    if missing:
        known = ", ".join(sorted(room))
        raise ServiceError(f"cluster.hosts: no Ray node is at {', '.join(missing)}; use addresses from {known}")
    chosen = {name: host for name, host in cluster.hosts.items() if name in homes} | lent
    machines = [own, *sorted(room)] if cluster.host == Cluster().host else [own]
    for name in homes:
        taken = Counter(chosen.values())
        free = [host for host in machines if taken[host] < room[host]]
        fellows = Counter(host for other, host in chosen.items() if chains_of and chains_of[other] & chains_of[name])
        chosen.setdefault(name, min(free, key=lambda host: (fellows[host], taken[host]), default=own))
    return chosen


def share_machines(
    cluster: Cluster, hosts: Mapping[str, str], cpus: Mapping[str, float]
) -> dict[str, dict[str, float]]:
    """Return the CPUs that each organization has on each of its machines. `hosts` has its first machine.

    If the scenario names the machines, no organization gets a further one.
    """
    users = Counter(hosts.values())
    shares = {name: {host: cpus.get(host, 0.0) / users[host]} for name, host in hosts.items()}
    if cluster.hosts or cluster.host != Cluster().host:
        return shares
    spare = sorted(
        (host for host in cpus if host not in users and cpus[host] >= 1), key=lambda host: (-cpus[host], host)
    )
    for host in spare:
        shares[min(shares, key=lambda name: sum(shares[name].values()))][host] = cpus[host]
    return shares


def place_processes(share: Mapping[str, float], loads: Sequence[int], lent: Mapping[int, str]) -> list[str]:
    """Return the machine of each process of an organization, so that its CPUs get similar loads.

    `share` has its CPUs on each machine. Process 0 runs on the first. A process in `lent` stays with its files.
    """
    chosen = {0: next(iter(share)), **lent}
    usable = [host for host, cpus in share.items() if cpus] or [chosen[0]]
    for number in sorted(range(len(loads)), key=lambda number: -loads[number]):
        after = {host: loads[number] + sum(loads[k] for k in chosen if chosen[k] == host) for host in usable}
        chosen.setdefault(number, min(usable, key=lambda host: after[host] / (share.get(host) or 1)))
    return [chosen[number] for number in range(len(loads))]
