"""Which nodes share a Ray actor or a machine, and where a region goes if its machine is lost."""

import asyncio
from collections import Counter
from random import Random
from types import SimpleNamespace

import pytest

from actors.backends.local_backend import LocalBackend
from actors.backends.remote_region import MovingRegion, Site
from actors.cluster.machines.machine import MachineLost
from actors.cluster.machines.packing import actor_count, node_groups, region_actors
from actors.cluster.machines.placement import choose_hosts
from actors.cluster.settings import Cluster
from coordinator.consensus.validators import max_faulty
from gridaccord.runs.committees import Committees
from gridaccord.runs.consortium import with_patience
from gridaccord.scenario.scenario import Scenario
from gridaccord_base.errors import ConfigurationError


def scenario(**keys):
    return Scenario.model_validate({"name": "seats", "case": "none"} | keys)


def seats_of(regions, size=4, draw=None):
    """Return the validators of each chain, and the chains of each validator. `draw` makes a random tree."""
    names = [f"r{number}" for number in range(regions)]
    members = [*names]
    groups = {}
    while draw and len(members) > 5:
        draw.shuffle(members)
        groups[group := f"g{len(groups)}"] = [members.pop() for _ in range(draw.randint(2, 5))]
        members.append(group)
    committees = Committees(scenario(committee=size), names, groups | {"hub": members})
    seats = committees.seats
    return seats, {name: {chain for chain in seats if name in seats[chain]} for name in committees.validators}


@pytest.mark.parametrize(
    ("keys", "nodes", "cpus", "actors"),
    [
        ({}, 13, 2, 2),
        ({}, 13, 64, 13),
        ({}, 4, 2, 4),
        ({}, 4, 1, 1),
        ({"actors": 3}, 4, 64, 3),
        ({"processes": 1}, 13, 2, 13),
        ({"processes": 1, "actors": 5}, 13, 2, 5),
        ({"spread": True}, 13, 2, 13),
    ],
)
def test_actors_follow_the_cores_or_the_keys(keys, nodes, cpus, actors):
    assert actor_count(Cluster(**keys), nodes, cpus, room=3 * cpus) == actors


def test_actors_get_equal_shares_of_each_chain_and_a_node_that_will_be_killed_is_alone():
    seats, chains_of = seats_of(10)
    nodes = {(name, 0): chains for name, chains in chains_of.items()}
    for group in node_groups(nodes, 2):
        assert Counter(chain for node in group for chain in nodes[node]) == dict.fromkeys(seats, 2)
    first, second, alone = node_groups(nodes, 2, ["golf"])
    assert alone == [("golf", 0)]
    assert sorted(first + second + alone) == sorted(nodes)


def survives(seats, hosts):
    return all(
        count <= max_faulty(len(names))
        for names in seats.values()
        for count in Counter(hosts[name] for name in names if name in hosts).values()
    )


def can_survive(seats, waiting, hosts, machines):
    """Try all placements of the waiting validators. Machines without a validator are alike."""
    if not waiting:
        return True
    tries = (hosts | {waiting[0]: host} for host in range(min(machines, len({*hosts.values()}) + 1)))
    return any(survives(seats, placed) and can_survive(seats, waiting[1:], placed, machines) for placed in tries)


@pytest.mark.parametrize(("size", "machines"), [(4, 4), (4, 5), (5, 5), (7, 4), (10, 4)])
def test_each_chain_of_a_tree_survives_the_loss_of_any_machine_if_that_is_possible(size, machines, tmp_path):
    for draw in map(Random, range(12)):
        seats, chains_of = seats_of(draw.randint(2, 16), size, draw)
        room = {str(number): draw.choice([3, 6, 200]) for number in range(machines)}
        hosts = choose_hosts(Cluster(), dict.fromkeys(chains_of, tmp_path), room, "0", chains_of)
        if not survives(seats, hosts):
            # A neutral organization can sit on so many hubs that no machine is left for it.
            joints = sorted(
                (name for name in chains_of if len(chains_of[name]) > 1), key=lambda name: -len(chains_of[name])
            )
            assert not can_survive(seats, joints, {}, machines)


def test_machines_that_are_too_few_to_survive_a_loss_share_the_nodes_by_their_cpus(tmp_path):
    _, chains_of = seats_of(25)
    hosts = choose_hosts(Cluster(), dict.fromkeys(chains_of, tmp_path), {"small": 5, "big": 45}, "small", chains_of)
    assert Counter(hosts.values()) == {"small": 10, "big": 90}


def test_regions_are_balanced_among_the_actors_with_their_nodes():
    chosen = region_actors({"a": 1, "b": 9, "c": 1}, {"a": "xy", "b": "xy", "c": "xz"})
    assert chosen == {"b": ["x", "y"], "a": ["y", "x"], "c": ["z", "x"]}


def test_a_region_moves_on_until_no_machine_is_left():
    def site(host):
        async def wait(work):
            answer = await work
            if host.startswith("lost"):
                raise MachineLost(host)
            return answer

        actor = SimpleNamespace(call=SimpleNamespace(remote=lambda _: asyncio.sleep(0, host)))
        actor.begin = SimpleNamespace(remote=lambda *_: asyncio.sleep(0))
        return Site(actor, SimpleNamespace(host=host, wait=wait), None)

    async def ask_twice(*hosts):
        region = MovingRegion([*map(site, hosts)], None, ())
        return await asyncio.gather(region.ready(), region.ready())

    assert asyncio.run(ask_twice("lost", "second", "third")) == ["second", "second"]
    with pytest.raises(MachineLost, match="lost too"):
        asyncio.run(ask_twice("lost", "lost too"))


def test_without_faults_the_default_timeouts_depend_on_no_machine_and_no_size():
    plain = scenario(committee=4, pace={"delay_ms": 50}, market={"absent_s": 3})
    patient = with_patience(plain, 1)
    assert with_patience(plain, 10_000, 400, "ab") == patient
    assert (patient.pace.delay_ms, patient.pace.heartbeat_ms, patient.hub_pace.delay_ms) == (50, 15_000, 2_000)
    assert (patient.market.step_s, patient.market.absent_s) == (86_400, 3)
    assert with_patience(scenario(cluster={"delay_ms": 3_000}), 1).hub_pace.delay_ms == 3_000


def test_with_faults_the_default_timeouts_suit_crowded_cores_and_moving_regions():
    faults = [{"kind": "silent", "interval": 0, "region": "north"}]
    plain = scenario(committee=4, faults=faults)
    assert with_patience(plain, 1, 4, ["here"]) == with_patience(plain, 1)
    crowded = with_patience(plain, 1, 400, ["here"] * 2)
    in_two_actors = plain.model_copy(update={"cluster": plain.cluster.model_copy(update={"actors": 2})})
    assert with_patience(in_two_actors, 1, 400, ["here"] * 64).pace == crowded.pace
    assert (crowded.pace.delay_ms, crowded.hub_pace.heartbeat_ms, crowded.market.step_s) == (10_000, 10_000, 63)
    assert with_patience(plain, 1, 16, "abcd").market.step_s == 75
    stated = scenario(committee=4, pace={"delay_ms": 50}, market={"step_s": 3}, faults=faults)
    kept = with_patience(stated, 1, 400, "ab")
    assert (kept.pace, kept.market.step_s) == (stated.pace, 3)


def test_the_key_is_refused_where_it_has_no_effect(tmp_path):
    for keys in ({"spread": True}, {"network": "simulated"}):
        with pytest.raises(ValueError, match="leave out `actors`"):
            Cluster(actors=2, **keys)
    with pytest.raises(ConfigurationError, match=r"cluster\.actors: a run in one process"):
        LocalBackend(tmp_path, Cluster(actors=2))
    assert "actors" not in Cluster().model_dump()
