"""Chooses the machine on which each organization's node runs."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from pathlib import Path

from actors.cluster.machines.homes import elsewhere
from actors.cluster.settings import Cluster
from coordinator.node.setup.errors import ServiceError


def choose_hosts(cluster: Cluster, homes: Mapping[str, Path], room: Mapping[str, int], own: str) -> dict[str, str]:
    """Return the address of each organization's machine. Raises ServiceError if `cluster.hosts` has an unknown one.

    `room` says how many nodes fit on each machine, and `own` is this machine. A node whose files are on another machine
    stays there, even if that machine is lost.
    """
    lent = {name: place.host for name, home in homes.items() if (place := elsewhere(home))}
    missing = sorted({host for name, host in cluster.hosts.items() if name not in lent} - room.keys())
    if missing:
        known = ", ".join(sorted(room))
        raise ServiceError(f"cluster.hosts: no Ray node is at {', '.join(missing)}; use addresses from {known}")
    chosen = cluster.hosts | lent
    machines = [own, *sorted(room)] if cluster.host == Cluster().host else [own]
    for name in homes:
        taken = Counter(chosen.values())
        free = [host for host in machines if taken[host] < room[host]]
        chosen.setdefault(name, min(free, key=taken.__getitem__, default=own))
    return chosen
