"""A validator replaces its key in place. In each test, a chain would stop if it missed that validator's vote."""

import asyncio
import json
import time
from pathlib import Path
from signal import SIGTERM

import pytest

from benchmarks.cluster import Cluster
from coordinator.ledger.machine.registry import CURRENT, NEXT, PENDING, committee
from coordinator.ledger.storage.keys import extend_ring, load_ring
from coordinator.node.setup.errors import CallFailed
from coordinator.node.setup.home import Home
from gridaccord.audit.run_ledgers import read_ledger
from gridaccord.cli.consortium import rotation
from tests.coordinator.node.test_cluster import pay
from tests.gridaccord.backup.test_recovery import agree, lose_disk
from tests.gridaccord.member.gateway.city import MEMBERS, City, alerts, gas_mw, sleep_until
from tests.gridaccord.pilot import succeed
from tests.gridaccord.support import gridaccord
from tests.support.simulation import simulated

pytestmark = pytest.mark.slow


def keys_in(home):
    return load_ring(Path(home, "keys/validator.key")).public_keys


def view_in(home, chain="hub"):
    return read_ledger(Path(home, "chains", chain, "ledger.sqlite"))


def seat_of_beta(home, chain="hub", slot=CURRENT):
    return dict(committee(view_in(home, chain), slot).members)["beta-validator"]


def noted_keys_of_beta(home):
    return next(peer.consensus_keys for peer in Home(Path(home)).settings.peers if peer.name == "beta")


def wait_for_seat(home, key, slot=CURRENT):
    deadline_s = time.time() + 60
    while seat_of_beta(home, slot=slot) != key:
        assert time.time() < deadline_s
        time.sleep(1)


@pytest.mark.heavy
def test_the_only_validator_of_a_region_rotates_while_it_trades(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with simulated():
        city = City("epoch_length: 20, pace: {delay_ms: 250, heartbeat_ms: 2000}")
        city.end("delta", SIGTERM)  # It misses the whole rotation.
        sleep_until(0, 5)
        for _ in range(2):
            assert "city: beta-validator has the new key" in succeed("member", "rotate", "beta", "--validator")
        old_key, new_key = keys_in("beta")
        assert seat_of_beta("alpha") == old_key
        sleep_until(2, 5)
        assert seat_of_beta("beta", "city") == seat_of_beta("alpha") == new_key
        city.start("delta")
        sleep_until(3, 35)
        assert set(gas_mw()) == {60}
        # In a minute, the centre buys 2.2 MWh and gas sells 1 MWh, at 80 EUR/MWh.
        rows = [row for row in json.loads(succeed("bills", "beta", "--json")) if row["paid"]]
        assert [(round(row["paid"], 2), row["estimated"]) for row in rows] == [(-176, False), (80, False)] * 3
        for name in MEMBERS:
            assert alerts(name) == []
            assert "peer fault" not in Path(f"{name}.log").read_text()
            assert name == "beta" or noted_keys_of_beta(name) == (old_key, new_key)
        succeed("member", "admit", "alpha", "beta/member.yaml", "--chain", "city")
        succeed("audit", "beta/chains/city/ledger.sqlite", "--quiet")


@pytest.fixture
def pair(tmp_path):
    """Return a chain of two validators with a common authority."""
    settings = {"organizations": ("alpha", "beta"), "pace": {"delay_ms": 250, "heartbeat_ms": 1000}, "epoch_length": 8}
    with simulated(), Cluster(tmp_path, **settings) as cluster:
        asyncio.run(cluster.ready(("alpha", "beta")))
        yield cluster


def rotate(pair, name="beta"):
    return gridaccord("member", "rotate", pair.home(name), "--validator")


def certify(pair, name="beta"):
    succeed("tls", "certify", pair.folder, pair.home(name) / "member.yaml", "-o", pair.folder / "new.pem")
    succeed("tls", "install", pair.home(name), pair.folder / "new.pem")


def rotate_with_certificate(pair, name="beta"):
    assert rotate(pair, name).code == 3
    certify(pair, name)
    finished = rotate(pair, name)
    assert finished.code == 0, finished.err


def check_payment(pair):
    assert not asyncio.run(pay(pair, "alpha", "beta", 1)).code


@pytest.mark.heavy
def test_a_rotation_survives_a_crash_after_each_step_and_another_follows(pair):
    alpha, beta = map(pair.home, ("alpha", "beta"))

    def crash():
        pair.kill("beta")
        pair.start("beta")
        check_payment(pair)

    extend_ring(beta / "keys/validator.key")  # The command has died after its first write.
    old_key, new_key = keys_in(beta)
    crash()
    assert [rotate(pair).code, rotate(pair).code] == [3, 3]
    crash()
    certify(pair)
    crash()
    assert noted_keys_of_beta(alpha) == (old_key,), "a certificate alone replaces no key"
    succeed("signal", beta, "limit", '{"name": "clock_limit_ms", "value": 5000}')
    assert rotate(pair).code == 0
    crash()
    for slot in (NEXT, CURRENT):
        wait_for_seat(alpha, new_key, slot)
        crash()
    rotate_with_certificate(pair)
    wait_for_seat(alpha, keys_in(beta)[2])
    check_payment(pair)
    assert noted_keys_of_beta(alpha) == keys_in(beta)
    assert "peer fault" not in pair.log("alpha") + pair.log("beta")


def test_only_a_backup_with_the_new_key_brings_the_node_back(pair, tmp_path):
    alpha, beta = map(pair.home, ("alpha", "beta"))
    succeed("backup", beta, "-o", tmp_path / "before")
    rotate_with_certificate(pair)
    succeed("backup", beta, "-o", tmp_path / "during")
    old_key, new_key = keys_in(beta)
    assert seat_of_beta(tmp_path / "during") == old_key
    wait_for_seat(alpha, new_key)
    check_payment(pair)

    pair.kill("beta")
    lose_disk(beta, tmp_path / "before")
    pair.start("beta")
    time.sleep(10)
    (peer,) = gridaccord("status", alpha, "--json").json["peers"]
    assert not peer["connected"]

    for name in ("alpha", "beta"):
        pair.kill(name)
    lose_disk(beta, tmp_path / "during")
    agree([beta, alpha], tmp_path / "reports")
    for name in ("alpha", "beta"):
        pair.start(name)
    time.sleep(1)
    check_payment(pair)


@pytest.mark.heavy
@pytest.mark.parametrize("dials", [True, False])
def test_both_ends_name_the_backup_that_lacks_the_new_key(pair, tmp_path, dials):
    other, restored = sorted(map(pair.home, ("alpha", "beta")), key=keys_in, reverse=dials)
    succeed("backup", restored, "-o", tmp_path / "before")
    rotate_with_certificate(pair, restored.name)
    time.sleep(3)
    pair.kill(restored.name)
    lose_disk(restored, tmp_path / "before")
    pair.start(restored.name)
    time.sleep(40)
    assert "runs without its newest validator key: its operator must restore a backup" in alerts(other)[0]
    assert "refuses this node: if you have restored a backup made before" in alerts(restored)[0]
    pair.kill(restored.name)
    time.sleep(21)
    assert "ask its operator to start it" in alerts(other)[0]


def test_a_chain_that_is_not_lifted_keeps_the_key(pair, monkeypatch):
    monkeypatch.setattr("coordinator.node.setup.trading.is_too_old", lambda _: True)
    assert "chain hub trades again once its nodes have lifted it" in rotate(pair).err
    assert len(keys_in(pair.home("beta"))) == 1


def test_a_peer_counts_for_the_quorum_before_its_new_key_is_noted(tmp_path, monkeypatch):
    monkeypatch.setattr("coordinator.node.node.note_rotations", lambda *_: None)
    with simulated(), Cluster(tmp_path, pace={"delay_ms": 250}) as cluster:
        asyncio.run(cluster.ready())
        rotate_with_certificate(cluster)
        delta = cluster.home("delta")
        old_key, new_key = keys_in(cluster.home("beta"))
        wait_for_seat(delta, new_key, PENDING)
        time.sleep(5)
        assert noted_keys_of_beta(delta) == (old_key,)
        succeed("tls", "revoke", cluster.folder, cluster.folder / "authority/issued/delta.pem")


def test_a_rotation_waits_for_the_node_that_reopens_with_its_new_key(pair, monkeypatch):
    assert rotate(pair).code == 3
    certify(pair)
    failures = [CallFailed("no node answers there", is_transient=True)]
    known_chains = rotation.known_chains

    async def while_reopening(client):
        if failures:
            raise failures.pop()
        return await known_chains(client)

    monkeypatch.setattr(rotation, "known_chains", while_reopening)
    finished = rotate(pair)
    assert finished.code == 0, finished.err
    assert "waiting: no node answers there" in finished.err
    wait_for_seat(pair.home("alpha"), keys_in(pair.home("beta"))[1], PENDING)
