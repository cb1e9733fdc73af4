"""Money goes round between nodes. The exporter validates only its own region, and follows the hub."""

from __future__ import annotations

import json
import time
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
import yaml
from typer.testing import CliRunner

from actors.cluster.machines.ports import free_ports
from benchmarks.processes import SERVE
from gridaccord.cli import app
from gridaccord.cli.accounts.bank import _usual_asset
from gridaccord.cli.consortium.remote import remote_region
from gridaccord.web.funds import Funds
from gridaccord.web.ledgers import Folder
from tests.coordinator.extensions.treasury.support import EUR
from tests.coordinator.node.consortium_harness import WITHIN_S
from tests.gridaccord.web.browser import opened_browser
from tests.gridaccord.web.support import TOKEN, serving
from tests.support.simulation import launch, simulated

pytestmark = pytest.mark.slow
GRID = {
    "branches": "id,from_bus,to_bus,resistance_pu,reactance_pu,rating_a_mw\nt,dam,square,0,0.01,20\n",
    "buses": "id,area,demand_mw\ndam,upland,0\nsquare,town,0.4\n",
    "cost_polynomials": "unit,c0,c1\nhydro,0,50\n",
    "system": "key,value\nbase_mva,1\n",
    "units": "id,bus,kind,min_mw,max_mw\nhydro,dam,hydro,0,3\n",
}
OWNERS = {"town": "alpha", "upland": "beta"}
OFFERS = {
    "town": {"resource": "load-square", "fixed_w": -400_000, "steps": []},
    "upland": {"resource": "unit-hydro", "fixed_w": 0, "steps": [[3_000_000, 50 * EUR]]},
}


def run(*words: object, code: int = 0) -> str:
    result = CliRunner().invoke(app, [*map(str, words)], catch_exceptions=False)
    assert result.exit_code == code, result.output
    return result.stderr if code else result.stdout


def until(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + WITHIN_S
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.3)


@pytest.fixture
def folder(tmp_path: Path) -> Iterator[Path]:
    with simulated(), running_nodes(tmp_path) as homes:
        yield homes


@contextmanager
def running_nodes(tmp_path: Path, asset: str = "EUR") -> Iterator[Path]:
    (tmp_path / "grid").mkdir()
    for name, text in GRID.items():
        (tmp_path / "grid" / f"{name}.csv").write_text(text)
    addresses = (f"127.0.0.1:{port}" for port in free_ports(5))
    chains: list[dict[str, object]] = [{"name": "hub", "role": "hub", "validators": ["alpha"]}]
    for region, owner in OWNERS.items():
        money = {"limits": {asset: 40 * EUR}, "assets": [{"name": asset, "issuer": owner}]}
        accounts = [{"owner": owner, "asset": asset, "balance": 15 * EUR}]
        chains.append({"name": region, "role": "region", "validators": [owner], "accounts": accounts, **money})
        chains[-1]["parameters"] = {"early_limit_s": "1000000000", "late_limit_s": "1000000000"}
    members = [{"name": name, "address": next(addresses), "metrics": next(addresses)} for name in OWNERS.values()]
    members[0]["parties"] = next(addresses)
    market = {"grid": "grid", "opens": "2030-01-01T00:00:00+00:00", "owners": OWNERS, "stepper": OWNERS}
    market |= {"collateral": 30 * EUR, "step_s": 15, "absent_s": 5}
    content = {"name": "pilot", "organizations": members, "chains": chains}
    (tmp_path / "pilot.yaml").write_text(yaml.safe_dump(content | {"intervals": market}))
    run("init", tmp_path / "pilot.yaml", "-o", tmp_path / "nodes")
    nodes = [launch((*SERVE, str(tmp_path / "nodes" / name)), tmp_path / f"{name}.log") for name in OWNERS.values()]
    try:
        for name in OWNERS.values():
            run("status", tmp_path / "nodes" / name, "--wait")
        yield tmp_path / "nodes"
    finally:
        for node in nodes:
            node.kill()
            node.wait()


def to_pay(home: Path) -> dict[tuple[str, str], Any]:
    statements = json.loads(run("bank", "statement", home, "--json"))["statements"]
    return {(line["payer"], line["payee"]): line for part in statements for line in part["to_pay"]}


def record(home: Path, payer: str, payee: str, reference: str, code: int = 0) -> str:
    options = ("--from", payer, "--to", payee, "--amount", "20.00", "--reference", reference)
    return run("bank", "record", home, *options, code=code)


def trade(folder: Path, hour: int) -> None:
    """Let the town import for 20 EUR, and wait until all chains have booked this."""
    interval = {"start_s": 1_893_456_000 + 3600 * hour, "duration_s": 3600}
    for region, owner in OWNERS.items():
        offers = json.dumps(interval | {"offers": [OFFERS[region]]})
        run("submit", folder / owner, "interval_offers", offers, "--chain", region)
        run("submit", folder / owner, "interval_target", json.dumps(interval), "--chain", region)
    until(lambda: all(len(to_pay(folder / owner)) == 2 for owner in OWNERS.values()))


def check_debts_are_shown(town: Path, upland: Path) -> None:
    status = run("status", town)
    assert "region town has 20.00 EUR left under its limit of 40.00, and is not coupled without 30.00" in status
    assert "town owes 20.00 EUR, limit 40.00, 0.00 reserved, 20.00 free  LOW" in status
    assert "alpha has 0.00 EUR, owes 5.00 in unpaid bills" in status
    assert "alpha owes region town 5.00" in run("bills", town)
    assert "unpaid bills of 5.00 EUR" in run("prove", town, "account", "alpha", "EUR", "--chain", "town")
    settings = yaml.safe_load((town / "node.yaml").read_text())
    outside = json.loads(run("status", upland, "--address", settings["listen"], "--json"))["chains"]
    assert [(len(chain["collateral"]), chain["accounts"]) for chain in outside] == [(2, []), (0, [])]
    assert Funds(Folder(town)).document()[0]["collateral"] == outside[0]["collateral"]
    wanted = {
        'gridaccord_free_collateral{asset="EUR",chain="hub",region="town"} 20.0',
        'gridaccord_unpaid_bills{chain="town"} 5.0',
        'gridaccord_alerts{kind="collateral_used_up"} 1.0',
        'gridaccord_alerts{kind="unpaid_bills"} 1.0',
    }

    def metrics() -> set[str]:
        with urllib.request.urlopen(f"http://{settings['metrics']}") as page:
            return set(page.read().decode().splitlines())

    until(lambda: wanted <= metrics())
    assert "only the payee's validators" in record(town, "town", "upland", "never paid", code=1)


@pytest.mark.heavy
def test_a_town_that_pays_its_statements_imports_three_times_its_limit(folder: Path) -> None:
    town = folder / "alpha"
    upland = folder / "beta"
    circle = ((town, "town:alpha", "town"), (upland, "town", "upland"), (upland, "upland", "upland:beta"))
    assert "each coupling needs 30.00" in run("status", town), "one interval can use up this limit"
    for hour in range(6):
        trade(folder, hour)
        if hour == 0:
            check_debts_are_shown(town, upland)
        for home, payer, payee in circle:
            line = to_pay(home)[payer, payee]
            assert line["amount_micro"] == 20 * EUR
            assert record(home, payer, payee, line["reference"]).endswith(": recorded\n")
            assert "already recorded" in record(home, payer, payee, line["reference"].upper())
        until(lambda: not to_pay(town) and not to_pay(upland))
    assert "town owes only 0.00 EUR" in record(upland, "town", "upland", "another reference", code=1)
    assert "alpha has 15.00 EUR, 15.00 free" in run("status", town)
    for home in (town, upland):
        run("report", home, "--quiet")
    for ledger in (town / "chains/hub", town / "chains/town", upland / "chains/upland"):
        run("audit", ledger, "--quiet")


@pytest.mark.processes
def test_the_operator_sees_the_debts(tmp_path: Path) -> None:
    """The web server calls its node from a thread, so these nodes are real."""
    with opened_browser(tmp_path / "profile") as browser, running_nodes(tmp_path) as folder:
        trade(folder, 0)
        with serving(folder / "alpha") as served:
            browser.open(f"{served.url}/operator#{TOKEN}")
            assert "low 20.00 0.00 20.00 40.00" in " ".join(browser.wait_for("#collateral", "town").split())
            assert "low 0.00 5.00 0.00" in " ".join(browser.text("#accounts").split())
            assert "gridaccord bank record" in browser.text("#alerts")
            assert browser.errors == []


def test_an_owner_without_a_seat_gets_its_deposit_back(folder: Path) -> None:
    options = ("--amount", "7.50", "--reference", "deposit", "--deposit")
    run("bank", "record", folder / "alpha", "--from", "town:beta", "--to", "town", *options)
    assert not to_pay(folder / "alpha")
    for result in ("recorded", "already_recorded"):
        answer = run("bank", "record", folder / "beta", "--from", "town", "--to", "town:beta", *options, "--json")
        assert json.loads(answer)["result"] == result
    assert "no account" in run("prove", folder / "alpha", "account", "beta", "EUR", "--chain", "town", code=1)


@pytest.mark.heavy
def test_a_town_beyond_its_limit_pays_once_and_is_coupled_again(folder: Path) -> None:
    town = folder / "alpha"
    upland = folder / "beta"
    meter = folder.parent / "meter.csv"
    meter.write_text("time,register kWh\n" + "".join(f"2030-01-01T0{hour}:00Z,{400 * hour}\n" for hour in range(6)))
    for region, name in (("town", "load-square.withdrawn"), ("upland", "unit-hydro.injected")):
        run("readings", "import", folder / OWNERS[region], meter, "--meter", name, "--register", "--chain", region)
    run("bank", "record", town, "--from=town:alpha", "--to=town", "--amount=100", "--reference=ahead", "--deposit")
    for hour in range(4):
        trade(folder, hour)
        until(lambda hours=hour + 1: to_pay(upland)["town", "upland"]["amount_micro"] == hours * 20 * EUR)
    status = run("status", upland)
    assert "town owes 80.00 EUR, limit 40.00" in status
    assert "the neutral account of upland is short of money" in status
    run("bank", "record", upland, "--from=town", "--to=upland", "--amount=80", "--reference=all")
    until(lambda: ("town", "upland") not in to_pay(upland))
    trade(folder, 4)
    until(lambda: all("neutral has 0.00" in run("status", home) for home in (town, upland)))
    assert [row["scheduled_mw"] for row in json.loads(run("bills", upland, "--json"))] == [0.4, 0, 0, 0, 0.4]
    run("report", upland, "--quiet")


def test_a_payment_is_in_the_only_currency_of_the_node(tmp_path: Path) -> None:
    options = ("--from=town:alpha", "--to=town", "--amount=7.50", "--reference=ahead", "--deposit")
    with simulated(), running_nodes(tmp_path, "CHF") as folder:
        run("bank", "record", folder / "alpha", *options)
        assert "alpha has 22.50 CHF" in run("status", folder / "alpha")
        run("pay", folder / "alpha", "--from=town", "--to=upland:beta", "--amount=CHF 2.50", "--strict", "--wait")
        assert "alpha has 20.00 CHF" in run("status", folder / "alpha")
        signal = ("signal", folder / "alpha", "surplus", "--chain=town")
        assert "no amount of CHF" in run(*signal, '{"amount": "7.32 EUR"}', code=1)
        assert "chain town refused" in run(*signal, '{"amount": "7.32 CHF"}', code=1)
        run("signal", folder / "alpha", "sealing_rules", '{"unopened_penalty": "50 CHF"}', "--chain=town")
        run("submit", folder / "alpha", "allow_debits", '{"region": "upland", "amount": "9 CHF"}', "--chain=town")

        region = remote_region(folder / "beta", "town", "")
        assert _usual_asset(tmp_path / "party", region) == "CHF"
