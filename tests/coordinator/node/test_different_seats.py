"""The commands of operators in a consortium where no node validates all chains."""

from __future__ import annotations

import asyncio
import shutil
import signal
from collections.abc import Iterator
from pathlib import Path

import pytest

from actors.cluster.machines.ports import free_ports
from coordinator.ledger.machine import registry
from coordinator.ledger.machine.versions import NEWEST_VERSION
from coordinator.ledger.storage.keys import create_key, load_key
from coordinator.node.network.client import Client
from coordinator.node.setup.errors import CallFailed
from coordinator.node.setup.home import Home
from coordinator.node.setup.members import MEMBER, NEXT_KEY, finish_rotation
from protos.gridaccord.v1 import service_pb2 as pb
from tests.coordinator.node.consortium_harness import HUB, Consortium
from tests.coordinator.node.small_market import write_grid
from tests.coordinator.node.test_versions import SCRIPT
from tests.gridaccord.support import Ran, gridaccord
from tests.support.simulation import simulated

pytestmark = pytest.mark.slow

MEMBERS = ("alpha", "beta", "gamma")
SEATS = {HUB: ("alpha",), "north": ("beta",), "south": ("gamma",), "west": ("gamma",)}
PACE = {"delay_ms": 100, "heartbeat_ms": 200}


@pytest.fixture(scope="module")
def running(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Consortium]:
    folder = tmp_path_factory.mktemp("seats")
    intervals = {**write_grid(folder), "stepper": "alpha", "collateral": 10**8}
    with (
        simulated(),
        Consortium(
            folder, organizations=MEMBERS, seats=SEATS, pace=PACE, epoch_length=20, intervals=intervals
        ) as found,
    ):
        asyncio.run(found.ready())
        yield found


def succeed(*arguments: str | Path) -> Ran:
    ran = gridaccord(*arguments)
    assert ran.code == 0, ran.err
    return ran


def at_hub(running: Consortium) -> tuple[str, str]:
    return "--address", f"127.0.0.1:{running.ports['alpha']}"


def pay(running: Consortium, *options: str) -> Ran:
    payment = ("--from", "north", "--to", "south:gamma", "--asset", "EUR", "--amount", "5")
    return succeed("pay", running.home("beta"), *payment, *at_hub(running), *options)


def test_outcome_reports_only_what_the_node_knows(running: Consortium) -> None:
    running.send("gamma", signal.SIGSTOP)
    try:
        check = ("outcome", running.home("beta"), pay(running, "--key", "one").err.split()[1])
        undecided = gridaccord(*check, *at_hub(running))
    finally:
        running.send("gamma", signal.SIGCONT)
    assert (undecided.code, undecided.out.split()[1]) == (1, "open")
    assert pay(running, "--key", "one", "--wait").out == succeed(*check, *at_hub(running)).out
    follower = gridaccord(*check)
    assert follower.code == 1
    assert "the outcome is unknown" in follower.err
    assert "not final" not in follower.err


def test_a_node_that_only_follows_the_hub_gets_a_report(running: Consortium) -> None:
    report = succeed("report", running.home("beta"), "--json").json
    assert (report["verified"], report["unseen_regions"]) == (True, ["south", "west"])
    assert "needs a node with a region and its hub" in gridaccord("report", running.home("alpha")).err


def test_an_interrupted_rotation_ends_with_one_key_on_all_chains(running: Consortium, tmp_path: Path) -> None:
    home, key = running.home("beta"), running.home("beta") / "keys" / "participant.key"

    def registered() -> set[bytes]:
        found = (registry.participant_of(running.state(at, chain).view, "beta") for chain, (at,) in SEATS.items())
        return {one.public_key for one in found if one}

    def freeze(value: str) -> None:
        succeed("signal", running.home("gamma"), "frozen", f'{{"participant": "beta", "frozen": {value}}}')

    async def read_region() -> None:
        async with Client(Home(home).settings.listen, Home(home).credentials("gateway")) as client:
            await client.call("GetBlock", pb.BlockRequest(chain_id=running.genesis["north"].chain_id, height=1))

    freeze("true")
    assert "repeat the command to finish the rotation" in gridaccord("member", "rotate", home).err
    old, new = load_key(key).public_key, load_key(home / NEXT_KEY).public_key
    assert registered() == {old, new}
    freeze("false")
    succeed("member", "rotate", home)
    assert registered() == {load_key(key).public_key} == {new}
    assert [load_key(file).public_key for file in home.glob("keys/retired-*.key")] == [old]
    create_key(home / NEXT_KEY)
    finish_rotation(Home(home))
    succeed("member", "rotate", home)
    assert registered() == {load_key(key).public_key}, "chains that missed a rotation accept the retired key"
    assert "commit" in pay(running, "--wait").out
    with pytest.raises(CallFailed, match="is not registered to beta"):
        asyncio.run(read_region())
    succeed("tls", "certify", running.folder, home / MEMBER, "-o", tmp_path / "tls.pem")
    succeed("tls", "install", home, tmp_path / "tls.pem")
    asyncio.run(read_region())


def test_a_version_is_signalled_on_all_own_chains(running: Consortium) -> None:
    running.restart("gamma", program=SCRIPT)
    asyncio.run(running.ready(["gamma"]))
    for _ in range(2):
        succeed("signal", running.home("gamma"), "version", f'{{"version": {NEWEST_VERSION + 1}}}')
        for chain in ("south", "west"):
            assert registry.protocol(running.state("gamma", chain).view).pending_version == NEWEST_VERSION + 1


@pytest.mark.heavy
def test_a_newcomer_gets_seats_from_different_members(running: Consortium, tmp_path: Path) -> None:
    home, seats = running.home("epsilon"), ("north", "south")
    (running.ports["epsilon"],) = free_ports(1)
    succeed("member", "keys", home, "--address", f"127.0.0.1:{running.ports['epsilon']}")
    assert (
        "there is no chain nroth"
        in gridaccord("member", "admit", running.home("beta"), home / MEMBER, "--chain=nroth").err
    )
    for name in MEMBERS:
        succeed(
            "member",
            "admit",
            running.home(name),
            home / MEMBER,
            "--chain=north",
            "--chain=south",
            "-o",
            tmp_path / name,
        )
    assert registry.participant_of(running.state("alpha", HUB).view, "epsilon-validator")
    folders, forged = (tmp_path / "beta", tmp_path / "gamma"), tmp_path / "forged"
    shutil.copytree(folders[0], forged)
    (forged / "chains" / HUB / "genesis.json").write_text("{}")
    assert "genesis.json: differs from" in gridaccord("member", "join", home, *folders, forged).err
    assert "these files are for epsilon" in gridaccord("member", "join", running.home("alpha"), *folders).err
    assert succeed("member", "join", home, *folders).out == f"epsilon validates north, south\nepsilon follows {HUB}\n"
    assert not (home / "chains" / "west").exists()
    succeed("tls", "certify", running.folder, home / MEMBER, "-o", tmp_path / "tls.pem")
    succeed("tls", "install", home, tmp_path / "tls.pem")
    running.start("epsilon", program=SCRIPT)

    async def takes_part() -> bool:
        found = [await running.status("epsilon", chain) for chain in (HUB, *seats)]
        return all(one and one.height and one.healthy and (one.followed or one.may_vote) for one in found)

    asyncio.run(running.until("epsilon votes in both regions and follows the hub", takes_part))
