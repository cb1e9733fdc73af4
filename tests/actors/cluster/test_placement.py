"""The machine on which each node runs, and the files from which it may start."""

import asyncio
from pathlib import Path

import pytest

from actors.backends.local_backend import LocalBackend
from actors.cluster.machines import disk, machine
from actors.cluster.machines.homes import Place, elsewhere, mark_lent, mark_returned
from actors.cluster.machines.load import balanced, chain_groups, chain_loads, fleet_groups, gateway_groups
from actors.cluster.machines.placement import choose_hosts, place_processes, share_machines, spread_seats
from actors.cluster.machines.processes import Division, reunite
from actors.cluster.settings import Cluster
from coordinator.node.setup.errors import ServiceError
from coordinator.node.setup.home import Home
from gridaccord.runs.prepare import prepare
from gridaccord.runs.run_folder import RunFolder
from gridaccord.scenario.scenario import Scenario
from gridaccord_base.errors import ConfigurationError
from tests.gridaccord.runs.support import scenario_file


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


@pytest.mark.parametrize(
    ("regions", "cpus", "forced", "processes"),
    [(30, 0.5, None, 1), (30, 4, None, 4), (3, 16, None, 1), (100, 16, None, 16), (3, 0.5, 2, 2), (3, 0.5, 9, 4)],
)
def test_more_cpus_give_an_organization_more_processes(regions, cpus, forced, processes):
    loads = {str(number): 2_400 for number in range(regions)}
    groups = chain_groups(loads, cpus, forced)
    assert len(groups) == processes
    assert sorted(region for group in groups for region in group) == sorted(loads)


def test_a_large_region_gets_a_process_of_its_own():
    loads = {"small": 1_000, "large": 50_000, "tiny": 0}
    assert chain_groups(loads, 2) == [["small", "tiny"], ["large"]]
    assert chain_loads(loads, [["small", "tiny"], ["large"]]) == [9_500, 52_000]


def test_a_spare_machine_goes_to_one_organization():
    hosts, cpus = {"alpha": "a", "bravo": "b", "charlie": "b"}, {"a": 4, "b": 4, "c": 8, "d": 2, "none": 0}
    shares = share_machines(Cluster(), hosts, cpus)
    assert shares == {"alpha": {"a": 4}, "bravo": {"b": 2, "c": 8}, "charlie": {"b": 2, "d": 2}}
    assert share_machines(Cluster(hosts=hosts), hosts, cpus)["bravo"] == {"b": 2}
    assert place_processes(shares["bravo"], [10] * 5, {}) == ["b", "c", "c", "c", "c"]
    assert place_processes(shares["charlie"], [10] * 4, {1: "lost"}) == ["b", "lost", "d", "b"]


@pytest.mark.slow
def test_processes_share_the_ledgers_of_their_organization_and_keep_their_chains_while_one_is_lent(tmp_path):
    scenario = Scenario(name="small", case=scenario_file(tmp_path, intervals=1).with_name("case"))
    folder = prepare(scenario, RunFolder(tmp_path / "run"), resume=False).folder
    homes, loads = {name: folder.home(name) for name in scenario.organizations}, {"north": 0, "south": 9_000}
    division = Division.of(homes, loads, 1, 2)
    with pytest.raises(ConfigurationError, match=r"cluster\.port: the run needs 8 ports"):
        division.write(Cluster.model_construct(port=65_530), {})
    division.write(Cluster(port=7_101), {("bravo", 1): "far"})
    first, second = (Home(division.home("alpha", number)).settings for number in range(2))
    assert [[one.name for one in chains] for chains in (first.chains, second.chains, second.follows)] == [
        ["hub", "north"],
        ["south"],
        ["hub"],
    ]
    assert (second.listen, second.peers[0].address) == ("127.0.0.1:7105", "far:7106")
    assert second.follows_own_node == first.listen == Home(homes["alpha"]).settings.listen

    lent = division.home("bravo", 1)
    asyncio.run(machine._copy(asyncio.to_thread, lent, asyncio.to_thread, tmp_path / "far"))
    mark_lent(lent, Place("far", tmp_path / "far"))
    (tmp_path / "far/chains/south/ledger.sqlite").write_bytes(b"new")
    assert elsewhere(homes["bravo"]).host == "far"
    assert Division.of(homes, loads, 1, 1).groups == [["north"], ["south"]]

    disk.move_over(tmp_path / "far/chains", lent / "chains")
    mark_returned(lent)
    reunite(homes)
    assert not lent.exists()
    assert (homes["bravo"] / "chains/south/ledger.sqlite").read_bytes() == b"new"


def test_placement_looks_at_each_chain_a_fixed_number_of_times():
    looks = []

    class Chain(str):
        def __hash__(self):
            looks[-1] += 1
            return super().__hash__()

    for count in (50, 500):
        looks.append(0)
        chains_of = {node: {Chain(f"region {node // 2}"), Chain(f"group {node // 20}")} for node in range(2 * count)}
        places = spread_seats(chains_of, {"a": count, "b": count}, {})
        assert all(places[node] != places[node + 1] for node in range(0, 2 * count, 2))
    assert looks[1] <= 11 * looks[0]
