"""A sole validator confirms an order only once its mirror has it, by whichever way the order or the question comes."""

import asyncio
import re
import shutil
import time
from pathlib import Path

import pytest

from coordinator.node.services.mirror import Mirror
from coordinator.node.services.own_mirror import OwnMirror
from tests.coordinator.node.mishaps.story import MEMBERS, MIRROR_ADDRESS, START_EUR, union_in

pytestmark = pytest.mark.slow

NOT_CONFIRMED = f"not confirmed, because the mirror at {MIRROR_ADDRESS} lacks the last blocks of valley"
DEPOSIT = ("--from", "valley:beta", "--to", "valley", "--amount", "1100", "--reference", "first", "--deposit")


@pytest.fixture
def union(tmp_path):
    with union_in(tmp_path) as union:
        union.found()
        union.make_mirror()
        yield union


def is_unconfirmed(ran):
    errors = [line for line in ran.err.splitlines() if not line.startswith("transaction ")]
    assert (ran.code, len(errors), ran.out) == (1, 1, ""), ran.out + ran.err
    return NOT_CONFIRMED in errors[0]


def mirror_alerts(union, machine):
    return [text for text in union.status(machine)["alerts"] if "mirror" in text]


def stop_mirror_after_a_block(union):
    """Stop the mirror while it has all blocks, so that the node still takes the next order."""
    assert union.transfer("beta", 1).code == 0
    time.sleep(3)
    union.kill("mirror")


@pytest.mark.heavy
def test_a_promotion_keeps_all_that_was_confirmed_while_the_mirror_was_off(union):
    assert union.transfer("beta", 500).code == 0
    union.kill("mirror")
    time.sleep(60)
    assert is_unconfirmed(union.transfer("beta", 3000, "--key", "invoice-13"))
    assert is_unconfirmed(union.pay("beta", 7000, "--key", "invoice-14"))
    assert is_unconfirmed(union.run("bank", "record", "beta", *DEPOSIT))
    assert union.balance_eur("beta") == 500
    assert "balance of 500" in union.succeed("prove", "beta", "account", "delta", "EUR", "--chain", "valley").out

    union.kill("beta")
    union.start("mirror")
    time.sleep(5)
    union.promote()
    assert union.balance_eur("mirror") == 500
    assert union.transfer("mirror", 3000, "--key", "invoice-13").code == 0
    assert union.pay("mirror", 7000, "--key", "invoice-14").code == 0
    assert (union.balance_eur("mirror"), union.balance_eur("alpha", "alpha", "coast")) == (3500, 7000)


@pytest.mark.heavy
def test_no_way_confirms_a_final_order_that_the_mirror_lacks(union):
    stop_mirror_after_a_block(union)
    first = union.transfer("beta", 3000, "--key", "invoice-13")
    assert is_unconfirmed(first)
    assert "--key invoice-13" in first.err
    assert union.balance_eur("beta") == 3001
    digest = re.search("[0-9a-f]{64}", first.err)[0]
    questions = (
        ("outcome", "beta", digest, "--chain", "valley"),
        ("prove", "beta", digest, "--chain", "valley"),
        ("prove", "beta", "delta", "EUR", "--chain", "valley"),
        ("prove", "beta", "account", "delta", "EUR", "--chain", "valley"),
        ("bank", "statement", "beta"),
        ("contract", "list", "beta", "--chain", "valley"),
    )
    assert is_unconfirmed(union.transfer("beta", 3000, "--key", "invoice-13"))
    for question in questions:
        assert is_unconfirmed(union.run(*question))

    # A restarted node does not know what the mirror has.
    union.kill("beta")
    union.start("beta")
    union.succeed("status", "beta", "--wait")
    assert is_unconfirmed(union.run(*questions[-1]))

    union.start("mirror")
    assert union.transfer("beta", 3000, "--key", "invoice-13").code == 0
    for question in questions:
        union.succeed(*question)
    assert union.balance_eur("beta") == union.balance_eur("mirror") == 3001


def test_status_says_how_to_go_on_without_the_mirror(union):
    union.kill("mirror", "gamma")
    time.sleep(40)
    (alert,) = mirror_alerts(union, "beta")
    assert "no order on valley is confirmed meanwhile" in alert
    Path(re.search(r"delete (\S+) to do without a mirror", alert)[1]).unlink()
    assert union.transfer("beta", 3000).code == 0
    assert (union.balance_eur("beta"), mirror_alerts(union, "beta")) == (3000, [])


def test_no_money_leaves_the_region_before_the_mirror_has_its_vote(union):
    stop_mirror_after_a_block(union)
    union.succeed("pay", "beta", "--from", "valley", "--to", "coast:alpha", "--amount", "7000EUR")
    time.sleep(10)
    assert union.balance_eur("beta", "beta") == START_EUR - 7001
    assert union.balance_eur("alpha", "alpha", "coast") == 0
    union.start("mirror")
    time.sleep(10)
    assert union.balance_eur("mirror", "beta") == START_EUR - 7001
    assert union.balance_eur("alpha", "alpha", "coast") == 7000


@pytest.mark.heavy
def test_the_old_machine_confirms_nothing_after_a_promotion(union):
    assert union.transfer("beta", 500).code == 0
    union.cut_off("beta")
    union.promote()
    time.sleep(60)
    assert is_unconfirmed(union.transfer("beta", 3000, "--key", "invoice-13"))
    (alert,) = mirror_alerts(union, "beta")
    assert "delete" not in alert
    union.reconnect()
    time.sleep(10)
    assert not union.is_running("beta")
    assert union.balance_eur("mirror") == 500


@pytest.mark.heavy
def test_a_mirror_that_is_ahead_is_neither_complete_nor_to_be_erased(union):
    shutil.copytree("beta", "image")
    assert union.transfer("beta", 3000).code == 0
    # Without the other members, only the mirror knows of the lost blocks.
    union.kill("beta", "alpha", "gamma", "delta", "mirror")
    shutil.rmtree("beta")
    Path("image").rename("beta")
    union.start("beta")
    time.sleep(30)
    union.start("mirror")
    for _ in range(2):
        assert union.transfer("beta", 5).code == 1
        time.sleep(60)
        status = union.status("mirror")
        assert not status["mirror_is_ready"]
        for text in (status["mirror"], *mirror_alerts(union, "mirror")):
            assert "has blocks of valley that its node has lost" in text
            assert "anew" not in text
    assert union.balance_eur("mirror") == 3000


def test_a_mirror_of_0_10_confirms_without_acknowledgements(tmp_path, monkeypatch):
    monkeypatch.setattr(Mirror, "_keep_acknowledging", lambda _: asyncio.Event().wait())
    with union_in(tmp_path) as union:
        union.found()
        union.make_mirror()
        time.sleep(30)
        started_s = time.time()
        assert union.transfer("beta", 3000).code == 0
        assert time.time() - started_s < 2
        assert union.balance_eur("mirror") == 3000
        union.kill("mirror")
        assert is_unconfirmed(union.transfer("beta", 5))


def test_a_confirmation_does_not_wait_for_a_comparison(union, monkeypatch):
    monkeypatch.setattr(OwnMirror, "look", lambda _: asyncio.sleep(0, False))
    for paid_eur in (10, 20, 30):
        started_s = time.time()
        assert union.transfer("beta", 10).code == 0
        assert time.time() - started_s < 0.5
        assert union.balance_eur("mirror") == paid_eur


def test_a_new_validator_key_needs_no_mirror(union):
    assert union.run("member", "rotate", "beta", "--validator").code == 3
    union.succeed("tls", "certify", "union", "beta/member.yaml", "-o", "signed.pem")
    union.succeed("tls", "install", "beta", "signed.pem")
    union.succeed("member", "rotate", "beta", "--validator")
    assert is_unconfirmed(union.transfer("beta", 5))
    union.kill("mirror")
    shutil.rmtree("second")
    union.make_mirror()
    assert union.transfer("beta", 3000).code == 0


@pytest.mark.heavy
def test_the_only_validator_of_a_hub_pays_once_across_a_promotion(tmp_path):
    """The regions act on the hub's blocks at once, so the promoted mirror must get those from them."""
    with union_in(tmp_path) as union:
        union.found(hub=["beta"], valley=MEMBERS)
        union.make_mirror()
        assert union.pay("beta", 500).code == 0
        union.kill("mirror")
        unconfirmed = union.pay("beta", 7000, "--key", "invoice-14")
        assert (unconfirmed.code, "not confirmed, because the mirror" in unconfirmed.err) == (1, True)
        assert union.balance_eur("alpha", "alpha", "coast") == 7500
        union.kill("beta")
        union.start("mirror")
        time.sleep(5)
        union.promote()
        assert union.pay("mirror", 7000, "--key", "invoice-14").code == 0
        assert union.balance_eur("alpha", "alpha", "coast") == 7500
        assert union.balance_eur("gamma", "beta") == START_EUR - 7500
