"""The machine on which each node runs, and the files from which it may start."""

import asyncio
from pathlib import Path

import pytest

from actors.cluster.local_backend import LocalBackend
from actors.cluster.machines import disk, machine
from actors.cluster.machines.homes import Place, mark_lent
from actors.cluster.machines.load import balanced, fleet_groups, gateway_groups
from actors.cluster.machines.placement import choose_hosts
from actors.cluster.settings import Cluster
from coordinator.node.setup.errors import ServiceError


@pytest.fixture
def homes(tmp_path):
    found = {name: tmp_path / name for name in ("alpha", "bravo", "charlie", "delta")}
    for home in found.values():
        home.mkdir()
    return found


@pytest.mark.parametrize(
    ("room", "wanted"),
    [
        ({"a": 6, "b": 6, "c": 6, "h": 6}, "habc"),
        ({"a": 6, "h": 6}, "haha"),
        ({"a": 1, "b": 6, "h": 0}, "abbb"),
        ({"h": 6}, "hhhh"),
    ],
)
def test_organizations_are_spread_over_the_machines_with_room(homes, room, wanted):
    assert "".join(choose_hosts(Cluster(), homes, room, "h").values()) == wanted


def test_a_node_never_starts_from_an_outdated_copy(homes, tmp_path):
    for name in ("alpha", "bravo"):
        mark_lent(homes[name], Place("lost", Path("/state") / name))
    assert choose_hosts(Cluster(hosts=dict.fromkeys(homes, "h")), homes, {"h": 6}, "h")["alpha"] == "lost"
    with pytest.raises(ServiceError, match=r"files of alpha \(lost:/state/alpha\), bravo .*; resume on a Ray cluster"):
        asyncio.run(LocalBackend(tmp_path).start(homes, ()))


def test_collected_files_replace_the_old_ones_exactly(homes, monkeypatch):
    monkeypatch.setattr(disk, "PART_BYTES", 4)
    source, arriving, target, _ = homes.values()
    files = {"ledger": b"0123456789", "even": b"01234567", "empty": b""}
    for name, data in files.items():
        disk.write_part(source / name, 0, data, 0o600)
    for name in ("ledger", "ledger-wal"):
        (target / name).write_bytes(b"old and much longer")
    asyncio.run(machine._copy(asyncio.to_thread, source, asyncio.to_thread, arriving))
    disk.move_over(arriving, target)
    assert {path.name: path.read_bytes() for path in target.iterdir()} == files
    assert (target / "ledger").stat().st_mode & 0o777 == 0o600


def test_groups_get_similar_loads():
    assert balanced({"a": 1, "b": 7, "c": 3, "d": 4, "e": 1}, 2) == [["b", "a"], ["d", "c", "e"]]
    assert balanced({"a": 0, "b": 0}, 5) == [["a"], ["b"]]


@pytest.mark.parametrize(
    ("regions", "cpus", "gateways", "fleets"),
    [(3, 2, 1, 1), (3, 64, 1, 1), (100, 2, 1, 2), (100, 16, 4, 16), (9, 0, 1, 1)],
)
def test_the_number_of_processes_follows_the_load_and_the_cpus(regions, cpus, gateways, fleets):
    loads = {str(number): 3_000 for number in range(regions)}
    assert len(gateway_groups(loads, cpus)) == gateways
    groups = fleet_groups({(region, 0): load for region, load in loads.items()}, cpus)
    assert len(groups) == fleets
    assert sorted(region for group in groups for region, _ in group) == sorted(loads)


def test_a_fleet_that_will_be_killed_shares_no_process():
    loads = {(region, number): 10 for region in ("north", "south") for number in range(2)}
    groups = fleet_groups(loads, 1, [("south", 0)])
    assert groups == [[("north", 0), ("south", 1)], [("north", 1)], [("south", 0)]]
