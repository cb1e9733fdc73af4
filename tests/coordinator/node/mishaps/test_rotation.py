"""A region's validator records a bank payment on the hub right after it has got a new key."""

import time

import pytest

from tests.coordinator.node.mishaps.story import union_in

pytestmark = pytest.mark.slow


def rotate(union, home):
    if union.run("member", "rotate", home, "--validator").code:
        union.succeed("tls", "certify", "union", f"{home}/member.yaml", "-o", "signed.pem")
        union.succeed("tls", "install", home, "signed.pem")
        union.succeed("member", "rotate", home, "--validator")
    time.sleep(10)


def debts_micro(union):
    (hub,) = union.succeed("bank", "statement", "gamma", "--chain", "hub", "--json").json["statements"]
    return [(line["payer"], line["amount_micro"]) for line in hub["to_pay"]]


def test_the_hub_takes_a_bank_record_after_a_rotation(tmp_path):
    with union_in(tmp_path) as union:
        union.found()
        assert union.pay("beta", 7000).code == 0
        rotate(union, "alpha")
        union.succeed("bank", "record", "alpha", "--from=valley", "--to=coast", "--amount=6000", "--reference=r1")
        assert debts_micro(union) == [("valley", 1000 * 10**6)]


def test_the_hub_takes_a_bank_record_after_a_promotion_and_its_rotation(tmp_path):
    with union_in(tmp_path) as union:
        union.found()
        union.make_mirror()
        union.kill("beta")
        union.promote()
        home = union.homes["mirror"]
        record = ("bank", "record", home, "--from=coast", "--to=valley", "--amount=500", "--force")
        union.succeed(*record, "--reference=before")
        rotate(union, home)
        union.succeed(*record, "--reference=after")
        assert debts_micro(union) == [("valley", 1000 * 10**6)]


def test_status_still_asks_for_a_mirror_after_a_rotation(tmp_path):
    with union_in(tmp_path) as union:
        union.found()
        rotate(union, "beta")
        assert "valley" in union.status("beta")["unsafe"]["mirror"]
