"""Nodes lift a chain that is too old to trade, and a node that lacks old blocks catches up. All nodes are simulated."""

import asyncio
import json
import time
from contextlib import contextmanager
from unittest.mock import patch

import pytest
import yaml

from benchmarks.cluster import ORGANIZATIONS, Cluster
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region.gates import are_offers_final
from coordinator.interval.chain.region.sealing import OPEN, UNOPENED_EVENT
from coordinator.ledger.errors import Rejected
from coordinator.ledger.formats.receipt import Receipt
from coordinator.ledger.machine import accounts
from coordinator.ledger.machine.registry import protocol
from coordinator.ledger.machine.versions import OLDEST_TRADING_VERSION
from coordinator.ledger.storage.store import Store
from coordinator.node import node
from coordinator.node.services import queries
from coordinator.node.setup.errors import CallFailed
from gridaccord.audit.run_ledgers import read_ledger
from tests.gridaccord.pilot import MEMBERS, OWNERS, Pilot, succeed
from tests.gridaccord.support import gridaccord
from tests.support.simulation import replace_in_this_process, serve, simulated

pytestmark = pytest.mark.slow

EPOCH_LENGTH = 30
START = 10**12
UNLUCKY = 13


@contextmanager
def earlier_release(version):
    """Let chains begin and trade with an old version. Unlike today's code, it refuses a transfer of 13 micro-units."""
    transfer = accounts.transfer

    def superstitious_transfer(view, asset, payer, payee, amount):
        if amount == UNLUCKY:
            raise Rejected("unlucky", "this version refuses the amount")
        transfer(view, asset, payer, payee, amount)

    with (
        patch("coordinator.node.setup.consortium.NEWEST_VERSION", version),
        patch("coordinator.ledger.machine.versions.OLDEST_TRADING_VERSION", version),
        patch.object(accounts, "transfer", superstitious_transfer),
    ):
        yield


def pay(cluster, sequence, amount):
    """Let alpha pay beta, and return the receipt's code."""

    async def submit():
        async with cluster.client("alpha") as client:
            return await client.call("Submit", cluster.request(cluster.transfer("alpha", sequence, "beta", amount)))

    return asyncio.run(submit()).code


def received(ledger):
    return accounts.account(read_ledger(ledger), "beta", "EUR").balance - START


def stop(cluster, *names):
    for name in names:
        cluster.processes[name].terminate()
        assert cluster.processes[name].wait(60) == 0


def status(cluster, name):
    return gridaccord("status", cluster.home(name), "--json").json


def wait_for_lift(cluster, *names):
    asyncio.run(cluster.wait_until(lambda status: status.protocol_version == OLDEST_TRADING_VERSION, names, 120))


@pytest.fixture
def stopped(tmp_path):
    """Yield four stopped nodes of version 3. Delta has missed two payments, and two refusals of that version."""
    with simulated():
        with earlier_release(3):
            cluster = Cluster(tmp_path, pace={"delay_ms": 100, "heartbeat_ms": 1000}, epoch_length=EPOCH_LENGTH)
            for name in ORGANIZATIONS:
                cluster.start(name)
            asyncio.run(cluster.ready())
            stop(cluster, "delta")
            codes = [pay(cluster, sequence, amount) for sequence, amount in enumerate((UNLUCKY, 100, UNLUCKY, 20))]
            assert codes == ["unlucky", "", "unlucky", ""]
            time.sleep(5)
            stop(cluster, *ORGANIZATIONS[:3])
        yield cluster


def test_a_quorum_lifts_the_chain_within_two_epochs_and_without_its_heartbeat(stopped):
    started_s = time.time()
    for name in ORGANIZATIONS:
        stopped.start(name)
    succeed("status", stopped.home("alpha"), "--wait")

    assert protocol(read_ledger(stopped.ledger("alpha"))).version == OLDEST_TRADING_VERSION
    assert status(stopped, "alpha")["chains"][0]["epoch"] <= 3
    assert time.time() - started_s < EPOCH_LENGTH
    assert pay(stopped, 4, UNLUCKY) == ""
    time.sleep(5)
    for name in ORGANIZATIONS:
        assert received(stopped.ledger(name)) == 120 + UNLUCKY
        succeed("audit", stopped.ledger(name), "--quiet")


def test_a_chain_takes_no_payment_until_a_quorum_has_lifted_it(stopped):
    for name in ORGANIZATIONS[:2]:
        stopped.start(name)
    stopped.start("gamma", program=("-m", __name__))
    time.sleep(20)

    chain = status(stopped, "alpha")["chains"][0]
    assert (chain["healthy"], chain["catching_up"], chain["protocol_version"]) == (True, True, 3)
    assert "install this release on the nodes of a quorum" in chain["advice"]
    with pytest.raises(CallFailed, match="trades again once its nodes have lifted it") as refusal:
        pay(stopped, 4, 1)
    assert refusal.value.is_transient

    stopped.start("delta")
    wait_for_lift(stopped, "alpha")
    assert pay(stopped, 4, 1) == ""


async def main(home, lies=""):
    """Run a node that never signals. With `lies`, it also sends false refusals."""

    def false_refusals(header, receipts):
        return [Receipt(header.chain_id, header.height, 0, bytes(32), "invented", ())]

    replace_in_this_process(node, "lift", lambda *_: asyncio.sleep(0))
    if lies:
        replace_in_this_process(queries, "refusals_in", false_refusals)
    await serve(home)


def test_false_refusals_only_delay_a_node_that_catches_up(stopped):
    for name in ORGANIZATIONS[:3]:
        stopped.start(name, "lies", program=("-m", __name__))
    stopped.start("delta")
    time.sleep(20)

    assert received(stopped.ledger("delta")) == 0
    assert any("cannot be executed without its receipts" in alert for alert in status(stopped, "delta")["alerts"])

    for name in ("beta", "gamma"):
        stop(stopped, name)
        stopped.start(name)
    wait_for_lift(stopped, "delta")
    assert received(stopped.ledger("delta")) == 120
    assert not status(stopped, "delta")["alerts"]
    succeed("audit", stopped.ledger("delta"), "--quiet")


def test_a_new_follower_executes_the_old_blocks(stopped):
    file = stopped.home("delta") / "node.yaml"
    settings = yaml.safe_load(file.read_text())
    follows = [{"name": chain["name"], "pace": chain["pace"]} for chain in settings["chains"]]
    file.write_text(json.dumps(settings | {"chains": [], "follows": follows, "executes_followed": True}))
    for name in ORGANIZATIONS[:3]:
        stopped.start(name)
    stopped.start("delta", program=("-m", "tests.coordinator.node.versioned"))
    wait_for_lift(stopped, "delta")

    assert status(stopped, "delta")["chains"][0]["followed"]
    assert received(stopped.ledger("delta")) == 120


def has_sealed_offers_to_open(pilot):
    view = pilot.view("east")
    gate = RegionIntervals.of(view).gate
    return gate is not None and not are_offers_final(view, gate)


def test_an_owner_can_open_its_sealed_offers_during_the_lift(tmp_path):
    """The nodes stop just after a gate. The lift takes more blocks than the owner has for opening."""
    with simulated(), Pilot(tmp_path, MEMBERS, duration_s=120, gate_closure_s=100, opening_s=10) as pilot:
        with earlier_release(8):
            pilot.init()
            pilot.serve(*MEMBERS)
            pilot.gateway("east")
            time.sleep(10)
            pilot.processes.pop("east").kill()  # A gateway that ends in order would withdraw its offers.
            pilot.until(lambda: has_sealed_offers_to_open(pilot))
            for name in MEMBERS:
                pilot.stop(name)
        for name in MEMBERS:
            pilot.start(name, "serve", pilot.home(name))
        time.sleep(5)
        assert has_sealed_offers_to_open(pilot)
        pilot.gateway("east")
        succeed("status", pilot.home(OWNERS["east"]), "--wait")

        assert not has_sealed_offers_to_open(pilot)
        with Store.open(pilot.ledger("east"), read_only=True) as store:
            assert not store.receipts_with(UNOPENED_EVENT.encode())
            blocks = [store.block(height) for height in range(store.state.header.height + 1)]
    assert [block.header.version for block in blocks if OPEN.encode() in block.payload] == [8]
