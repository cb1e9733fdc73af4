"""What the parties and the operator of a market see in a real Chromium: after a run, and when something is wrong."""

from __future__ import annotations

import json
import re
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from coordinator.interval.statements.schedules import Schedule, Scheduled
from coordinator.interval.statements.suspension import Suspension
from coordinator.interval.statements.topics import ALONE, Step, Topic
from gridaccord.results.table_files import FOLDER, read_tables
from gridaccord.web.funds import Funds
from gridaccord.web.ledgers import Folder
from tests.coordinator.extensions.contracts.economy_support import hour
from tests.docs.pages import ROOT
from tests.gridaccord.runs.support import run, scenario_file
from tests.gridaccord.support import gridaccord
from tests.gridaccord.web.browser import Browser
from tests.gridaccord.web.support import TOKEN, Served, Village, serving
from tests.gridaccord.web.test_grid import rows
from tests.gridaccord.web.test_pages import GREEN, check_page, saved, sign_in
from tests.releases.stored import FORMAT_3, unpack

pytestmark = pytest.mark.slow

PHONE = 390
CONTRACTS = {
    "alpha": ["50 MW of baseload", "network fee of the lake", "tariff of the mill"],
    "bravo": ["tariff of the mill"],
    "charlie": ["50 MW of baseload"],
    "delta": ["network fee of the lake"],
}


@pytest.fixture(scope="module")
def contracts_run(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("contracts") / "run"
    run(ROOT / "examples/five_buses/contracts.yaml", folder, "--in-process")
    return folder


@pytest.fixture(scope="module")
def served(contracts_run: Path) -> Iterator[Served]:
    with serving(contracts_run) as running:
        yield running


def home_of(folder: Path, organization: str) -> Path:
    return folder / "consortium" / organization


def amount(text: str) -> float:
    return float(text.replace(",", "").replace("\N{MINUS SIGN}", "-"))


@pytest.mark.parametrize("party", CONTRACTS)
def test_a_party_sees_its_contracts_in_force_and_its_total_of_all_regions(
    browser: Browser, served: Served, contracts_run: Path, party: str
) -> None:
    """All contracts are in the coast. Bravo also has resources in the valley, and charlie and delta have none."""
    home = home_of(contracts_run, party)
    bills = json.loads(gridaccord("bills", home, "--json", "--with-contracts").out)
    earned = sum(row["paid"] for row in bills)
    sign_in(browser, served, home / "keys/participant.key", PHONE)
    browser.wait_for("#readings .note")
    word, shown = re.match(r"(You earned|Your cost)\s+(\S+) EUR", browser.text("#tiles")).groups()
    assert amount(shown) * (1 if word == "You earned" else -1) == pytest.approx(earned, abs=0.005)
    by_region = {name: -amount(row[0]) for name, row in rows(browser, "#regions").items()}
    expected = {name: sum(row["paid"] for row in bills if row["region"] == name) for name in ("coast", "valley")}
    assert by_region == pytest.approx(expected | {"Sum": earned}, abs=0.005)
    listed = browser.run("[...document.querySelectorAll('#contracts summary')].map((one) => one.textContent)")
    assert sorted(text.partition(" with ")[0] for text in listed) == CONTRACTS[party]
    assert all(re.search(r"in force\W?[\d,]+\.\d\d EUR$", text) for text in listed), listed
    check_page(browser, PHONE)


def test_each_region_proves_its_own_part_and_a_contract_has_units(
    browser: Browser, served: Served, contracts_run: Path
) -> None:
    sign_in(browser, served, home_of(contracts_run, "bravo") / "keys/participant.key")
    browser.wait_for("#readings .note")
    browser.run("document.querySelectorAll('.item').forEach((one) => { one.open = true; })")
    terms = browser.wait_for("#contracts", "day_price = 40 EUR/MWh")
    assert not re.search("000,?000|millionths", terms)
    browser.click("#contracts dd summary")
    browser.wait_for("#contracts", "day_price = 40,000,000")
    assert " of bravo was billed " in saved(browser, "#bills button")
    assert saved(browser, "#contracts .row button").startswith("this contract was agreed: ")
    browser.click("#region button:nth-child(2)")
    browser.wait_for("#period", "bravo in valley ·")
    assert "You have no contracts in valley" in browser.text("#contracts")


def test_the_key_of_a_validator_opens_no_page_of_zeros(browser: Browser, served: Served, contracts_run: Path) -> None:
    sign_in(browser, served, home_of(contracts_run, "alpha") / "keys/validator.key", PHONE)
    assert "participant.key" in browser.wait_for("#check", "alpha-validator")
    assert (browser.text(GREEN), browser.run("byId('inside').hidden")) == ("", True)
    check_page(browser, PHONE)


def test_the_operator_sees_the_money_after_a_run_and_while_the_node_is_down(
    browser: Browser, served: Served, contracts_run: Path
) -> None:
    browser.open(f"{served.url}/operator#{TOKEN}", PHONE)
    browser.wait_for("#collateral", "From the ledgers, as of")
    assert browser.text("#state") == "Run complete"
    collateral, accounts = rows(browser, "#collateral"), rows(browser, "#accounts")
    assert list(collateral) == ["coast (EUR)", "valley (EUR)"]
    assert len(accounts) == 2 * (len(CONTRACTS) + 1)
    # A run has no deposits, so delta's balance is the fee of the lake.
    fees = read_tables(contracts_run / FOLDER)["contracts"].to_pylist()
    fee_eur = sum(row["paid_eur"] for row in fees if row["payee"] == "delta")
    assert amount(accounts["coast:delta (EUR)"][1]) == pytest.approx(fee_eur, abs=0.005)
    check_page(browser, PHONE)

    with serving(home_of(contracts_run, "delta")) as of_node:
        browser.open(f"{of_node.url}/operator#{TOKEN}", PHONE)
        browser.wait_for("#urgent", "delta: The node does not answer")
        assert rows(browser, "#collateral") == collateral
        own = {name: row for name, row in accounts.items() if re.search("delta|neutral", name) or row[0] == "low"}
        assert rows(browser, "#accounts") == own != accounts


def test_a_node_that_only_follows_a_chain_shows_none_of_its_accounts(contracts_run: Path, tmp_path: Path) -> None:
    home = shutil.copytree(home_of(contracts_run, "delta"), tmp_path / "delta")
    settings = yaml.safe_load((home / "node.yaml").read_text())
    settings["follows"] = [settings["chains"].pop()]
    (home / "node.yaml").write_text(yaml.safe_dump(settings))
    has_accounts = {chain["name"]: bool(chain["accounts"]) for chain in Funds(Folder(home)).document()}
    assert has_accounts == {"hub": False, "coast": True, "valley": False}


def test_the_operator_sees_the_money_of_an_old_run(tmp_path: Path) -> None:
    unpack(FORMAT_3, tmp_path)
    with serving(tmp_path / "run") as old:
        hub, *_ = old.json("/api/operator", Authorization=f"Bearer {TOKEN}")["funds"]
        assert [row["region"] for row in hub["collateral"]] == old.json("/api/market")["members"] != []


@pytest.mark.parametrize(
    ("period_s", "found", "missing"),
    [(86_400, "after the run", "50.0 % of the true energy"), (4 * 3600, "by the validators", "100.0 % of the reading")],
)
def test_the_operator_sees_each_suspect_of_a_run_once(
    browser: Browser, tmp_path: Path, period_s: int, found: str, missing: str
) -> None:
    """All meters show half. With the usual period of a day, the run ends before the validators search."""
    faults = [{"kind": "slow_meters", "interval": 0, "intervals": 6, "share": 1, "factor": 0.5}]
    market = {"suspects": {"period_s": period_s, "losses_per_mille": 0}}
    scenario = scenario_file(tmp_path, intervals=6, overlap=False, organizations=1, faults=faults, market=market)
    run(scenario, tmp_path / "run", "--in-process")
    with serving(tmp_path / "run") as watched:
        browser.open(f"{watched.url}/operator#{TOKEN}", PHONE)
        browser.wait_for("#suspects", found)
        assert {name: row[1] for name, row in rows(browser, "#suspects").items()} == {
            "all households at b (south)": missing
        }
        assert browser.text("#state") == "Needs attention"
        check_page(browser, PHONE)


def test_no_token_locks_the_tab_of_the_operator(browser: Browser, village: Village) -> None:
    with serving(village.home) as running:
        browser.open(f"{running.url}/operator")
        browser.run("sessionStorage.setItem('token', 'stored by an older page: 5 €')")
        browser.open(f"{running.url}/operator")
        for token in ("5€", "x" * 100_000, TOKEN):
            browser.wait_for("#problem", "not valid")
            browser.wait_for("#door")
            browser.type("#token", token)
            browser.click("#door button")
        browser.wait_for("#held", "runs backwards")
        browser.wait_for("#leave")
        browser.click("#leave")
        browser.wait_for("#door")
        assert "meter-" not in browser.text("body")
        assert not browser.run("sessionStorage.getItem('token')")
        browser.call("Network.setBlockedURLs", urls=["*/api/operator"])
        try:
            browser.open(f"{running.url}/operator#{TOKEN}")
            browser.wait_for("#problem", "does not answer")
            browser.wait_for("#leave", "Sign out")
        finally:
            browser.call("Network.setBlockedURLs", urls=[])


def test_suspended_hours_are_marked_on_every_page(browser: Browser, tmp_path: Path) -> None:
    village = Village(tmp_path)
    for number in (3, 4):
        prices = (Scheduled("load", 0, 80_000_000 << 20), Scheduled("unit", 0, 80_000_000 << 20))
        schedule = Schedule(0, (), prices, suspension=Suspension(fixed_price=80_000_000))
        assert village.region.state(Topic(hour(number), Step.GATE), b"") == ""
        assert village.region.state(Topic(hour(number), Step.SCHEDULE, ALONE), schedule.encode()) == ""
        village.region.bill(hour(number), 1_000_000, 1_000_000)
    village.store_blocks()
    with village.store, serving(village.home) as running:
        browser.open(running.url, PHONE)
        assert "1 Jan 03:00 to 1 Jan 05:00" in browser.wait_for("#suspended")
        browser.run("choose(0)")
        assert "suspended" not in browser.text("#tiles")
        browser.click("#suspended button")
        assert "03:00\N{EN DASH}04:00; market suspended" in browser.text("#tiles .warn")
        check_page(browser, PHONE)
        sign_in(browser, running, village.key_file("bob"), PHONE)
        browser.wait_for("#bills")
        listed = browser.run("[...document.querySelectorAll('#bills summary')].map((one) => one.textContent)")
        assert [text[6:11] for text in listed if "market suspended" in text] == ["04:00", "03:00"]
        check_page(browser, PHONE)
        browser.open(f"{running.url}/operator#{TOKEN}", PHONE)
        browser.wait_for("#market .warn", "market suspended")
