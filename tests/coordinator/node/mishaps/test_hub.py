"""Gamma, the hub's only validator, loses its disk after the valley has paid 7,000 EUR to the coast."""

import shutil
import time
from pathlib import Path
from unittest.mock import patch

import pytest

from coordinator.ledger.formats.block import Block, decode_block
from coordinator.node.services import server
from tests.coordinator.node.mishaps.story import START_EUR, union_in
from tests.gridaccord.backup.test_recovery import agree

pytestmark = pytest.mark.slow
HUB = ("--address", "127.0.0.1:7133")
RECOVER = ("recover", "gamma", "reports", "--accept-loss")
REGIONS = ("alpha", "beta")


def lose_hub(union, idle_s=5, **chain_keys):
    union.found(hub=["gamma"], **chain_keys)
    union.succeed("backup", "gamma", "-o", "nightly")
    assert union.pay("beta", 7000, "--key", "first", *HUB).code == 0
    time.sleep(idle_s)
    union.kill("gamma")
    restore_hub(union)


def restore_hub(union):
    shutil.rmtree("gamma")
    union.succeed("restore", "nightly", "gamma")


def alerts(union, machine):
    return [text for text in union.status(machine)["alerts"] if "region" in text and "hub" in text]


def check_paid(union, amount_eur):
    """Check the debt in each node's ledger of the hub, and the money in both regions."""
    time.sleep(90)
    for machine in ("gamma", *REGIONS):
        (hub,) = union.succeed("bank", "statement", machine, "--chain", "hub", "--json").json["statements"]
        assert [(line["payer"], line["amount_micro"]) for line in hub["to_pay"]] == [("valley", amount_eur * 10**6)]
        assert alerts(union, machine) == []
    assert union.balance_eur("beta", "beta") == START_EUR - amount_eur
    assert union.balance_eur("alpha", "alpha", "coast") == amount_eur


@pytest.mark.heavy(keep=["0-chain_keys0"])
@pytest.mark.parametrize(("idle_s", "chain_keys"), [(0, {}), (400, {"epoch_length": 10})])
def test_the_hub_gets_its_blocks_back_and_the_debt_stays(tmp_path, idle_s, chain_keys):
    with union_in(tmp_path) as union:
        lose_hub(union, idle_s, **chain_keys)
        union.succeed(*RECOVER)
        union.start("gamma")
        union.succeed("status", "gamma", "--wait")
        assert union.pay("beta", 7000, "--key", "first", *HUB).code == 0
        assert union.pay("beta", 11, *HUB).code == 0
        check_paid(union, 7011)
        union.succeed("audit", "gamma")


@pytest.mark.heavy
def test_the_hub_takes_no_forged_block_and_names_who_has_not_sent_the_true_ones(tmp_path):
    stored_block = server.stored_block

    def emptied(*request):
        reply = stored_block(*request)
        reply.block = Block(decode_block(reply.block).header, b"").encode()
        return reply

    with union_in(tmp_path) as union:
        lose_hub(union)
        with patch.object(server, "stored_block", emptied):
            refused = union.run(*RECOVER)
        assert (refused.code, "but has not sent the blocks up to it" in refused.err) == (1, True)
        union.succeed(*RECOVER)
        union.start("gamma")
        check_paid(union, 7000)


@pytest.mark.heavy
@pytest.mark.parametrize("idle_s", [5, 600])
def test_regions_alert_if_the_hub_goes_on_without_them_and_follow_its_second_recovery(tmp_path, idle_s):
    with union_in(tmp_path) as union:
        lose_hub(union, idle_s)
        union.kill(*REGIONS, "delta")
        refused = union.run(*RECOVER)
        assert (refused.code, "alpha, beta, delta may have later blocks" in refused.err) == (1, True)
        union.succeed(*RECOVER, "--without=alpha", "--without=beta", "--without=delta")
        union.start("gamma", *REGIONS, "delta")
        time.sleep(200)
        for machine, balance in zip(REGIONS, ("it is owed 7,000.00 EUR", "it owes 7,000.00 EUR"), strict=True):
            (alert,) = alerts(union, machine)
            assert balance in alert
        union.kill("gamma", *REGIONS)
        union.start(*REGIONS)
        restore_hub(union)
        time.sleep(10)
        union.succeed(*RECOVER)
        union.start("gamma")
        check_paid(union, 7000)


@pytest.mark.heavy
def test_a_region_that_gives_the_blocks_up_follows_the_hub_and_names_the_lost_payment(tmp_path):
    with union_in(tmp_path) as union:
        lose_hub(union)
        union.kill(*REGIONS)
        union.succeed(*RECOVER, "--without=alpha", "--without=beta", "--without=delta")
        for machine in REGIONS:
            for file in [*Path(machine, "chains/hub").glob("*.sqlite*")]:
                file.unlink()
        union.start("gamma", *REGIONS)
        time.sleep(200)
        (alert,) = alerts(union, "beta")
        assert "that the hub lacks" in alert
        assert "7,000.00 EUR too little" in alert
        assert union.pay("beta", 11, *HUB).code == 0


@pytest.mark.heavy
def test_two_validators_that_have_both_lost_their_disks_get_the_blocks_back(tmp_path):
    seats = ("gamma", "delta")
    with union_in(tmp_path) as union:
        union.found(hub=seats)
        for name in seats:
            union.succeed("backup", name, "-o", f"nightly-{name}")
        assert union.pay("beta", 7000, *HUB).code == 0
        union.kill(*seats)
        for name in seats:
            shutil.rmtree(name)
            union.succeed("restore", f"nightly-{name}", name)
        agree(seats, "reports", "--accept-loss")
        union.start(*seats)
        union.succeed("status", "gamma", "--wait")
        assert union.pay("beta", 11, *HUB).code == 0
        check_paid(union, 7011)
