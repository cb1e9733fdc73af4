"""Approvers use the commands of parties, and the bank statement names them."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from coordinator.node.setup.home import DISPUTE, Home
from tests.coordinator.treasury.support import EUR
from tests.coordinator.treasury.test_live import run, running_nodes, until
from tests.support.simulation import simulated

pytestmark = pytest.mark.slow
PEOPLE = ("cfo", "deputy")
RULE = json.dumps({"approvers": PEOPLE, "limits": {"EUR": "1 EUR"}})


@pytest.fixture
def nodes(tmp_path: Path) -> Iterator[Path]:
    """Alpha validates the town, in which two approvers are registered."""
    with simulated(), running_nodes(tmp_path) as folder:
        run("party", "card", folder / "alpha", "--chain=town", "-o", tmp_path / "card.yaml")
        for name in PEOPLE:
            run("party", "new", folder / name, tmp_path / "card.yaml", "--name", name)
            run("submit", folder / "alpha", "register_participant", folder / name / "registration.json", "--chain=town")
        yield folder


def approved(nodes: Path, *command: object) -> str:
    """Run a command that needs approval, approve its order, and repeat it. Return what the approvers saw."""
    (order,) = re.findall(r"contract accept FOLDER (\w+)", run(*command, code=1))
    for name, state in zip(PEOPLE, ("waits for 2 of cfo, deputy", "waits for 1 of deputy"), strict=True):
        assert [row["state"] for row in json.loads(run("contract", "list", nodes / name, "--json"))] == [state]
        shown = run("contract", "show", nodes / name, order)
        run("contract", "accept", nodes / name, order)
    run(*command)
    return shown


def test_two_people_approve_a_payment_a_connection_and_a_new_key(nodes: Path) -> None:
    alpha = nodes / "alpha"
    assert "approved" not in run("bank", "statement", alpha)
    run("submit", alpha, "approvers", RULE, "--chain=town")
    pay = ("pay", alpha, "--from=town", "--to=upland:beta", "--amount=4EUR")
    assert approved(nodes, *pay) == "alpha pays 4.00 EUR to upland:beta\n"
    assert "alpha has 11.00 EUR" in run("status", alpha)
    text = run("bank", "statement", alpha)
    assert "cfo and deputy approved: alpha pays 4.00 EUR to upland:beta" in text
    assert re.search(r"alpha has the approvers cfo .*, deputy .*; 1.00 EUR a day", text)
    (statement,) = json.loads(run("bank", "statement", alpha, "--chain=town", "--json"))["statements"]
    assert [(row["approvers"], row["amounts_micro"]) for row in statement["approved"]] == [
        ([*PEOPLE], {"EUR": 4 * EUR})
    ]
    connect = ("contract", "connect", alpha, "pump", "--bus=square", "--withdraws-mw=1")
    assert "connection of pump: load of alpha" in approved(nodes, *connect)
    assert "replaces its key" in approved(nodes, "member", "rotate", alpha)
    run("audit", alpha / "chains/town", "--quiet")


def test_an_organization_has_approvers_in_a_region_without_a_seat(nodes: Path) -> None:
    alpha = nodes / "alpha"
    beta = nodes / "beta"
    run("submit", alpha, "transfer", '{"to": "beta", "asset": "EUR", "amount": "9 EUR"}', "--chain=town")
    run("submit", beta, "approvers", RULE, "--chain=town")
    record = ("bank", "record", beta, "--from=town", "--to=town:beta", "--amount=2", "--reference=r")
    assert "beta confirms that the issuer has paid 2.00 EUR" in approved(nodes, *record)
    assert "already recorded" in run(*record)
    run("signal", alpha, "region", '{"name": "town", "openers": ["beta"]}', "--chain=hub")
    hub = Home(alpha).settings.listen
    pay = ("pay", beta, "--from=town", "--to=upland:beta", "--amount=4EUR", "--wait", "--address", hub)
    assert approved(nodes, *pay) == "beta pays 4.00 EUR to upland:beta\n"
    until(lambda: "beta has 19.00 EUR" in run("status", beta))


def test_the_statement_mentions_an_open_dispute(nodes: Path) -> None:
    alpha = nodes / "alpha"
    assert "DISPUTE" not in run("bank", "statement", alpha)
    (alpha / "chains/hub" / DISPUTE).write_text("the result of 10:00 is false\n")
    assert re.match("OPEN DISPUTE.*10:00 is false", run("bank", "statement", alpha, "--chain=town"))
    (dispute,) = json.loads(run("bank", "statement", alpha, "--json"))["disputes"]
    assert "the result of 10:00 is false" in dispute
