"""A running node takes up a seat that it gains, and gives up one that it loses. Nobody edits a file."""

from __future__ import annotations

import asyncio
import signal
from pathlib import Path

import pytest

from benchmarks.cluster import CHAIN, Cluster
from coordinator.ledger.machine.registry import CURRENT, PENDING, committee
from coordinator.node.cross_chain.seats import epoch_without_seat, has_caught_up
from coordinator.node.setup.errors import CallFailed
from coordinator.node.setup.home import ChainSettings, Home
from coordinator.node.setup.members import MEMBER, Member, write_settings
from gridaccord.audit.run_ledgers import chain_file
from gridaccord_base.settings import read_settings
from protos.gridaccord.v1 import service_pb2 as pb
from tests.coordinator.ledger.support import Chain
from tests.coordinator.node.consortium_harness import HUB, WITHIN_S, Consortium
from tests.coordinator.node.small_market import write_grid
from tests.coordinator.node.test_different_seats import MEMBERS, SEATS, succeed
from tests.support.simulation import simulated

PACE = {"delay_ms": 100, "heartbeat_ms": 200}


def test_one_validator_of_four_cannot_make_a_node_leave_or_vote() -> None:
    state = Chain().state
    own, *others = committee(state.view, CURRENT).public_keys

    def replies(keys: list[bytes], height: int, epoch: int, seats: list[bytes]) -> dict[bytes, pb.StatusReply]:
        shown = [key.hex() for key in seats]
        chain = pb.ChainStatus(chain_id=state.header.chain_id, height=height, epoch=epoch, seats=shown)
        return dict.fromkeys(keys, pb.StatusReply(chains=[chain]))

    assert epoch_without_seat(state, own, replies(others[:2], 99, 3, others)) == 3
    assert epoch_without_seat(state, own, replies([others[0], b"stranger"], 99, 3, others)) is None
    assert epoch_without_seat(state, own, replies(others, 99, 3, [own, *others])) is None
    assert epoch_without_seat(state, own, replies(others, 0, 0, others)) is None, "they may still need its blocks"
    assert epoch_without_seat(state, own, replies(others, 99, 3, [])) is None, "earlier releases name no seats"
    assert has_caught_up(state, own, replies(others[:2], 1, 0, []))
    assert not has_caught_up(state, own, replies(others, 99, 3, []) | replies(others[:1], 1, 0, []))


@pytest.mark.slow
@simulated()
def test_a_member_gains_and_loses_seats_while_its_node_runs(tmp_path: Path) -> None:
    intervals = {**write_grid(tmp_path), "stepper": "alpha", "collateral": 10**8}
    consortium = Consortium(
        tmp_path, organizations=MEMBERS, seats=SEATS, pace=PACE, hub_pace=PACE, epoch_length=10, intervals=intervals
    )
    alpha, beta, gamma = map(consortium.home, MEMBERS)

    def wait_for(name: str, expected: dict[str, str]) -> None:
        async def has_roles() -> bool:
            async with consortium.client(name) as client:
                try:
                    reply = await client.call("GetStatus", pb.StatusRequest())
                except CallFailed:
                    return False
            roles = {one.name: "votes" * one.may_vote + "follows" * one.followed for one in reply.chains}
            return roles == expected and all(one.healthy for one in reply.chains)

        asyncio.run(consortium.until(f"{name}: {expected}", has_roles))

    def change_settings(**changes: object) -> None:
        write_settings(alpha / "node.yaml", Home(alpha).settings.model_copy(update=changes))

    async def has_alert() -> bool:
        return "chains/typo/genesis.json" in consortium.log("alpha")

    with consortium:
        asyncio.run(consortium.ready())
        chains = Home(alpha).settings.chains
        change_settings(chains=(*chains, ChainSettings(name="typo")))
        asyncio.run(consortium.until("an alert names the chain without files", has_alert))
        change_settings(chains=chains)
        succeed("member", "admit", alpha, gamma / MEMBER, "--chain", HUB)
        succeed("member", "admit", beta, alpha / MEMBER, "--chain", "north", "-o", tmp_path / "files")
        succeed("member", "join", alpha, tmp_path / "files")
        wait_for("gamma", {HUB: "votes", "south": "votes", "west": "votes"})
        wait_for("alpha", {HUB: "votes", "north": "votes"})
        for home in (alpha, beta):
            succeed("member", "dismiss", home, "alpha", "--chain", "north")
        for home in (alpha, gamma):
            succeed("member", "dismiss", home, "gamma", "--chain", HUB)
        wait_for("gamma", {HUB: "follows", "south": "votes", "west": "votes"})
        wait_for("alpha", {HUB: "votes"})
        # A member may take its files before a quorum has admitted it again. Its old seat must not make it leave.
        succeed("member", "join", alpha, tmp_path / "files")
        height = consortium.state("beta", "north").header.height

        async def has_gone_on() -> bool:
            return consortium.state("beta", "north").header.height > height + 25

        asyncio.run(consortium.until("north goes on", has_gone_on))
        succeed("member", "admit", beta, alpha / MEMBER, "--chain", "north")
        wait_for("alpha", {HUB: "votes", "north": "votes"})
        payment = ("--from", "north", "--to", "south:gamma", "--asset", "EUR", "--amount", "5", "--wait")
        assert "commit" in succeed("pay", beta, *payment, "--address", Home(alpha).settings.listen).out
        consortium.kill(*MEMBERS, number=signal.SIGTERM)
    assert [process.returncode for process in consortium.processes.values()] == [0, 0, 0]
    assert not any('"level": "error"' in consortium.log(name) for name in MEMBERS)
    consortium.audit_all()


@pytest.mark.heavy
@simulated()
def test_a_node_learns_of_the_seats_that_it_lost_and_gained_while_it_was_away(tmp_path: Path) -> None:
    others = ("alpha", "beta", "gamma")
    with Cluster(tmp_path, pace={"delay_ms": 50, "heartbeat_ms": 200}, epoch_length=8) as cluster:

        def change_without_delta(command: str, argument: str | Path) -> None:
            cluster.kill("delta")
            for name in others:
                succeed("member", command, cluster.home(name), argument)
            epoch = chain_file(cluster.ledger("gamma")).height // 8
            asyncio.run(cluster.wait_until(lambda status: status.epoch >= epoch + 3, others, WITHIN_S))
            cluster.start("delta")

        asyncio.run(cluster.ready())
        change_without_delta("dismiss", "delta")
        asyncio.run(cluster.wait_until(lambda status: bool(status.sources), ["delta"], WITHIN_S))
        assert [chain.name for chain in Home(cluster.home("delta")).settings.follows] == [CHAIN]
        # A folder that is restored from a follower's backup has no record of votes.
        for name in ("sign.guard", "consensus.journal"):
            cluster.ledger("delta").with_name(name).unlink()
        change_without_delta("admit", cluster.home("delta") / MEMBER)
        asyncio.run(cluster.wait_until(lambda status: status.may_vote, ["delta"], WITHIN_S))
        assert '"rejoin": true' in cluster.log("delta")


@pytest.mark.slow
@simulated()
def test_a_change_of_address_gives_no_seat(tmp_path):
    intervals = {**write_grid(tmp_path), "stepper": "alpha", "collateral": 10**8}
    with Consortium(tmp_path, organizations=MEMBERS, seats=SEATS, intervals=intervals) as consortium:
        asyncio.run(consortium.ready())
        beta = consortium.home("beta")
        seats = committee(consortium.state("beta", "north").view, PENDING).names
        # Each file comes twice. Alpha validates the hub. Beta cannot see the seats of gamma.
        for name in ("alpha", "alpha", "gamma", "gamma"):
            member = read_settings(consortium.home(name) / MEMBER, Member)
            write_settings(tmp_path / MEMBER, member.model_copy(update={"address": f"{name}.example:7100"}))
            assert "gets no seat on north" in succeed("member", "admit", beta, tmp_path / MEMBER).out
            assert committee(consortium.state("beta", "north").view, PENDING).names == seats
    assert {peer.address for peer in Home(beta).settings.peers} == {"alpha.example:7100", "gamma.example:7100"}
