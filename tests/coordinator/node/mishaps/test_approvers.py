"""Beta has approvers in the valley, and a daily amount of 5,000 EUR. Its nodes and its commands go on with them."""

import json
import shutil
import time
from itertools import product
from pathlib import Path

import pytest
import yaml

from tests.coordinator.node.mishaps.story import START_EUR, union_in

pytestmark = pytest.mark.slow
PEOPLE = ("cfo", "deputy")
VALLEY = ("--chain", "valley")


@pytest.fixture
def union(tmp_path):
    with union_in(tmp_path) as union:
        union.found()
        union.kill("beta")
        file = Path("beta/node.yaml")
        file.write_text(yaml.safe_dump(yaml.safe_load(file.read_text()) | {"parties": "127.0.0.1:7142"}))
        union.start("beta")
        union.succeed("status", "beta", "--wait")
        union.succeed("party", "card", "beta", *VALLEY, "-o", "card.yaml")
        for name in PEOPLE:
            union.succeed("party", "new", name, "card.yaml", "--name", name)
            union.succeed("submit", "beta", "register_participant", f"{name}/registration.json", *VALLEY)
        rule = json.dumps({"approvers": PEOPLE, "limits": {"EUR": "5000 EUR"}})
        union.succeed("submit", "beta", "approvers", rule, *VALLEY)
        yield union


def approve(union):
    """Let both approvers sign all orders, and return their texts."""
    orders = union.status("beta")["orders"]
    for name, order in product(PEOPLE, orders):
        union.succeed("contract", "accept", name, order["id"])
    return "; ".join(order["text"] for order in orders)


def test_one_key_registers_nobody_and_changes_no_rule(union):
    union.succeed("party", "new", "clerk", "card.yaml", "--name", "clerk")
    for command, text in (
        (("submit", "beta", "register_participant", "clerk/registration.json"), "registers the participant clerk"),
        (("signal", "beta", "frozen", '{"participant": "clerk", "frozen": true}'), "participant clerk, frozen True"),
    ):
        assert "needs_approval" in union.run(*command, *VALLEY).err
        assert text in approve(union)
        union.succeed(*command, *VALLEY)


def test_an_admission_goes_on_after_each_approval(union):
    union.succeed("member", "keys", "epsilon", "--address", "127.0.0.1:7135")
    admit = ("member", "admit", "beta", "epsilon/member.yaml", *VALLEY, "--force")
    for text in ("participant epsilon-validator", "validators beta-validator, epsilon-validator"):
        assert "needs_approval" in union.run(*admit).err
        assert text in approve(union)
    assert "valley: a quorum agrees" in union.succeed(*admit).out


def test_a_recovered_region_applies_a_large_payment_again_once_it_is_approved(union):
    union.succeed("backup", "beta", "-o", "nightly")
    assert union.pay("beta", 7000).code == 1
    approve(union)
    assert union.pay("beta", 7000).code == 0
    time.sleep(5)
    union.kill("beta")
    shutil.rmtree("beta")
    union.succeed("restore", "nightly", "beta")
    union.succeed("recover", "beta", "reports", "--accept-loss", *VALLEY)
    union.start("beta")
    time.sleep(100)
    assert "7,000.00 EUR too much" in union.run("status", "beta").out
    assert "-7,000.00 EUR for beta" in approve(union)
    time.sleep(30)
    assert union.balance_eur("beta", "beta") == START_EUR - 7000
    assert "too much" not in union.run("status", "beta").out
