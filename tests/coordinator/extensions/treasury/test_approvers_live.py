"""Approvers use the commands of parties, and the bank statement names them."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml
from typer.testing import CliRunner

from actors.cluster.machines.ports import free_ports
from benchmarks.processes import SERVE
from coordinator.node.setup.home import DISPUTE, Home
from gridaccord.cli import app
from tests.coordinator.extensions.treasury.support import EUR
from tests.coordinator.extensions.treasury.test_live import run, running_nodes, until
from tests.gridaccord.web.browser import opened_browser
from tests.gridaccord.web.support import TOKEN, serving
from tests.support.simulation import launch, simulated

pytestmark = pytest.mark.slow
PEOPLE = ("cfo", "deputy")
RULE = json.dumps({"approvers": PEOPLE, "limits": {"EUR": "1 EUR"}})


def add_approvers(folder: Path, chain: str = "town") -> None:
    card = folder.parent / f"{chain}.yaml"
    run("party", "card", folder / "alpha", "--chain", chain, "-o", card)
    for name in PEOPLE:
        run("party", "new", folder / name, card, "--name", name)
        run("submit", folder / "alpha", "register_participant", folder / name / "registration.json", "--chain", chain)


@pytest.fixture
def nodes(tmp_path: Path) -> Iterator[Path]:
    """Alpha validates the town, in which two approvers are registered."""
    with simulated(), running_nodes(tmp_path) as folder:
        add_approvers(folder)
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


def test_the_status_shows_an_order_and_an_old_key_tells_of_its_approval(nodes: Path) -> None:
    alpha = nodes / "alpha"
    run("submit", alpha, "approvers", RULE, "--chain=town")
    assert "orders" not in json.loads(run("status", alpha, "--json"))
    pay = ("pay", alpha, "--from=town", "--to=upland:beta", "--amount=4EUR")
    assert "the order waits" in run(*pay, "--key=first", code=1)
    assert "on town: alpha pays 4.00 EUR to upland:beta; waits for 2 of cfo, deputy" in run("status", alpha)
    (order,) = json.loads(run("status", alpha, "--json"))["orders"]
    for name in PEOPLE:
        run("contract", "accept", nodes / name, order["id"])
    assert "approved since; repeat the command, with a new --key" in run(*pay, "--key=first", code=1)
    run(*pay, "--key=second")
    assert "  order " not in run("status", alpha)


def test_a_party_gets_a_new_card_and_keeps_its_key(nodes: Path) -> None:
    cfo = nodes / "cfo"
    card = nodes.parent / "town.yaml"
    key = (cfo / "keys/participant.key").read_bytes()
    other = nodes.parent / "other.yaml"
    run("party", "card", nodes / "alpha", "--chain=town", f"--address=127.0.0.1:{free_ports(1)[0]}", "-o", other)
    assert "keys are never overwritten" in run("party", "new", cfo, other, "--name=deputy", code=1)
    assert "keeps its key" in run("party", "new", cfo, other)
    assert "ask its operator" in run("contract", "list", cfo, code=1)
    run("party", "new", cfo, card, "--name=cfo")
    run("contract", "list", cfo)
    run("party", "card", nodes / "alpha", "--chain=hub", "-o", other)
    assert "belongs to chain town" in run("party", "new", cfo, other, code=1)
    assert (cfo / "keys/participant.key").read_bytes() == key


def test_a_card_for_a_port_that_is_not_open_yet_asks_for_a_restart(nodes: Path) -> None:
    def said(name: str) -> str:
        result = CliRunner().invoke(app, ["party", "card", str(nodes / name), "-o", str(nodes / "new.yaml")])
        assert result.exit_code == 0
        return result.stderr

    file = nodes / "beta/node.yaml"
    address = f"127.0.0.1:{free_ports(1)[0]}"
    file.write_text(yaml.safe_dump(yaml.safe_load(file.read_text()) | {"parties": address}))
    assert "restart" in said("beta")
    assert said("alpha") == ""
    run("member", "keys", nodes / "gamma", "--address=127.0.0.1:1", "--parties", address)
    run("member", "admit", nodes / "alpha", nodes / "gamma/member.yaml", "--force", "-o", nodes / "first")
    run("member", "join", nodes / "gamma", nodes / "first")
    assert Home(nodes / "gamma").settings.parties == address


def test_the_only_validator_waits_for_its_approvers_on_chains_without_a_market(tmp_path: Path) -> None:
    address, parties = (f"127.0.0.1:{port}" for port in free_ports(2))
    money = {"assets": [{"name": "EUR", "issuer": "quorum"}]}
    chains = [
        {"name": "hub", "role": "hub", **money},
        {"name": "town", "role": "region", "limits": {"EUR": EUR}, **money},
    ]
    terms = {"name": "union", "organizations": [{"name": "alpha", "address": address, "parties": parties}]}
    (tmp_path / "terms.yaml").write_text(yaml.safe_dump(terms | {"chains": chains}))
    folder = tmp_path / "nodes"
    alpha = folder / "alpha"
    with simulated():
        run("init", tmp_path / "terms.yaml", "-o", folder)
        node = launch((*SERVE, str(alpha)), tmp_path / "alpha.log")
        try:
            run("status", alpha, "--wait")
            add_approvers(folder)
            run("submit", alpha, "approvers", RULE, "--chain=town")
            deposit = ("--from=town:alpha", "--to=town", "--amount=400000", "--reference=first", "--deposit")
            assert "400,000.00 EUR of deposit" in approved(folder, "bank", "record", alpha, *deposit)
            mint = ("signal", alpha, "mint", '{"owner": "cfo", "asset": "EUR", "amount": "250000 EUR"}', "--chain=town")
            assert "needs_approval" in run(*mint, code=1)
            assert "mints 250,000.00 EUR" in run("contract", "list", alpha)
            assert "town:cfo" not in run("bank", "statement", alpha)
            for name in PEOPLE:
                (folder / name).rename(folder / f"{name}-town")
            add_approvers(folder, "hub")
            run("submit", alpha, "approvers", RULE, "--chain=hub")
            limit = ("signal", alpha, "region", '{"name": "town", "limits": {"EUR": "900 EUR"}}', "--chain=hub")
            assert "raises the limit of town by 899.00 EUR" in approved(folder, *limit)
            assert json.loads(run("contract", "list", alpha, "--chain=hub", "--json")) == []
        finally:
            node.kill()
            node.wait()


@pytest.mark.processes
def test_the_operator_sees_an_order_and_all_columns_of_the_collateral(tmp_path: Path) -> None:
    with opened_browser(tmp_path / "profile") as browser, running_nodes(tmp_path) as folder:
        alpha = folder / "alpha"
        add_approvers(folder)
        run("signal", alpha, "region", '{"name": "town", "limits": {"EUR": "1000000000 EUR"}}', "--chain=hub")
        run("submit", alpha, "approvers", RULE, "--chain=town")
        run("submit", alpha, "transfer", '{"to": "beta", "asset": "EUR", "amount": "9 EUR"}', "--chain=town", code=1)
        with serving(alpha) as served:
            browser.open(f"{served.url}/operator#{TOKEN}", width=1200)
            assert "waits for 2 of cfo, deputy" in browser.wait_for("#orders", "alpha pays 9.00 EUR to beta")
            hidden = "[...document.querySelectorAll('#money *')].filter((one) => one.scrollWidth > one.clientWidth + 1)"
            assert browser.run(f"{hidden}.filter((one) => one.tagName === 'DIV').length") == 0
            assert browser.errors == []


def test_the_statement_mentions_an_open_dispute(nodes: Path) -> None:
    alpha = nodes / "alpha"
    assert "DISPUTE" not in run("bank", "statement", alpha)
    (alpha / "chains/hub" / DISPUTE).write_text("the result of 10:00 is false\n")
    assert re.match("OPEN DISPUTE.*10:00 is false", run("bank", "statement", alpha, "--chain=town"))
    (dispute,) = json.loads(run("bank", "statement", alpha, "--json"))["disputes"]
    assert "the result of 10:00 is false" in dispute
