"""Each page in a real Chromium, on a phone and on a wide screen."""

from __future__ import annotations

import asyncio
import json
import re
import shutil
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from benchmarks.cluster import Cluster
from coordinator.extensions.contracts.chain import RegionContracts
from coordinator.interval.chain.region import RegionIntervals
from gridaccord.audit import verify
from gridaccord.results.table_files import FOLDER, read_tables
from gridaccord.web import blocks, customers
from protos.gridaccord.v1 import ledger_pb2 as pb
from tests.coordinator.interval.interval_chain import CREDIT
from tests.gridaccord.support import gridaccord
from tests.gridaccord.web.browser import Browser, Tab
from tests.gridaccord.web.support import MARKUP, TARIFF, TOKEN, Served, Village, serving
from tests.releases.stored import FORMAT_3, unpack

pytestmark = pytest.mark.slow

at_both_widths = pytest.mark.parametrize("width", [360, 1400])
RED, GREEN = "[data-check=bad]", "[data-check=good]"


@pytest.fixture
def served(village: Village) -> Iterator[Served]:
    with serving(village.home) as running:
        yield running


def check_page(browser: Browser, width: int) -> None:
    """Check that a page fits, draws its charts, has no errors, has made no element from a name, and stays here."""
    assert browser.charts().faults == []
    assert browser.run("document.documentElement.scrollWidth") <= width
    assert browser.run("[document.images.length, 'hacked' in window]") == [0, False]
    assert browser.run("document.getElementById('problem').hidden"), browser.text("#problem")
    assert browser.errors == []
    assert all(url.startswith(("http://127.0.0.1:", "data:", "blob:")) for url in browser.urls)


def sign_in(browser: Browser, served: Served, key: Path, width: int = 1400) -> None:
    browser.open(f"{served.url}/customer", width)
    browser.choose_file("#key", key)


def saved(browser: Tab, button: str) -> str:
    """Click a button that saves a proof, and return what the other verifier says about the file."""
    browser.run("window.file = null; window.save = (name, text) => { window.file = text; }")
    browser.click(button)
    browser.until("window.file")
    return verify.verify(browser.run("window.file").encode())


@at_both_widths
def test_the_market_of_a_run(browser: Browser, small_run: Path, width: int) -> None:
    with serving(small_run) as served:
        browser.open(served.url, width)
        assert "scheduled trade" in browser.wait_for("#settlement-rows", "paid")
        assert "Area 1" in browser.wait_for("#borders")
        assert browser.run("document.querySelectorAll('#price-chart svg > path').length") == 3
        assert browser.charts().names == ["Prices by region", "Flows between regions"]
        browser.run("choose(1)")
        assert "cleared alone" in browser.text("#tiles .warn")
        check_page(browser, width)
        assert "tie meters of" in browser.text("#version-rows")
        browser.click("#settlement-rows a")
        browser.wait_for(GREEN, "3 of 4 validators")
        assert "checked the hashes against the header" in browser.text("#result")
        check_page(browser, width)


@pytest.mark.heavy
@pytest.mark.parametrize("has_tie_meters", [True, False])
def test_the_market_agrees_with_the_tables_of_the_report(small_run: Path, tmp_path: Path, has_tie_meters: bool) -> None:
    run = tmp_path / "run"
    if has_tie_meters:
        shutil.copytree(small_run, run)
    else:
        unpack(FORMAT_3, tmp_path)
    assert gridaccord("report", run, "--quiet").code == 0
    with serving(run) as served:
        market = served.json("/api/market")
    intervals = {one["start_s"]: one for one in market["intervals"]}
    shown = {
        (one["start_s"], one["version"], one["cause"], posting["member"]): posting["deviation"]
        for one in market["versions"]
        for posting in one["postings"]
        if posting["deviation"] or posting["deviation_mwh"]
    }
    assert shown == {
        (row["interval"].timestamp(), row["version"], row["cause"], row["party"]): row["amount_eur"]
        for row in read_tables(run / FOLDER)["settlements"].to_pylist()
        if row["reason"] == "deviation"
    }
    assert bool(shown) == has_tie_meters
    rows, dispatch = (read_tables(run / FOLDER)[name].to_pylist() for name in ("regions", "dispatch"))
    assert len(rows) == sum(len(one["prices"]) for one in intervals.values()) > 0
    for row in rows:
        one, exports_mw = intervals[int(row["interval"].timestamp())], Counter[str]()
        for border in one["borders"]:
            exports_mw.update({border["from"]: border["mw"], border["to"]: -border["mw"]})
        assert one["prices"][row["region"]] == pytest.approx(row["lmp_weighted_eur_per_mwh"], abs=1e-4)
        own = (each for each in dispatch if (each["interval"], each["region"]) == (row["interval"], row["region"]))
        assert exports_mw[row["region"]] == pytest.approx(sum(each["power_mw"] for each in own), abs=1e-2)


@at_both_widths
def test_a_run_can_be_watched_from_its_start(browser: Browser, tmp_path: Path, width: int) -> None:
    (tmp_path / "manifest.json").write_text(json.dumps({"scenario": MARKUP, "state": "running"}))
    with serving(tmp_path) as served:
        browser.open(served.url, width)
        browser.wait_for("#state", "Starting")
        village = Village(tmp_path / "node")
        (tmp_path / "consortium").mkdir()
        (tmp_path / "consortium" / "alpha").symlink_to(village.home)
        assert MARKUP in browser.wait_for("#tiles", "55.00")
        village.run_hour(3, 71)
        browser.wait_for("#tiles", "71.00")
        assert browser.text("#title") == MARKUP
        check_page(browser, width)


@at_both_widths
def test_a_private_block_shows_its_header(browser: Browser, served: Served, village: Village, width: int) -> None:
    header = village.store.headers(3, 1)[0]
    browser.open(f"{served.url}/block", width)
    browser.wait_for(GREEN)
    browser.type("#wanted", f" {header.digest.hex().upper()} ")
    browser.click("#find button")
    shown = browser.wait_for("#result", "Block 3 of A")
    assert header.state_root.hex() in shown
    assert "This chain is private" in shown
    check_page(browser, width)


@at_both_widths
def test_a_customer_sees_how_its_bill_was_computed(
    browser: Browser, served: Served, village: Village, width: int
) -> None:
    sign_in(browser, served, village.key_file("bob"), width)
    browser.wait_for("#readings", "1,234.567")
    assert "15.0" in browser.text("#tiles")
    browser.run("document.querySelectorAll('details').forEach((one) => { one.open = true; })")
    bill = " ".join(browser.wait_for("#bills details", "✓ recomputed in your browser").split())
    assert "Scheduled 8.000 55.00 440.00 Difference at the meter −0.500" in bill  # noqa: RUF001
    assert MARKUP in browser.wait_for("#contracts", "withdrawn_wh * fee")
    assert "withdrawn_wh * fee; fee = 4 EUR/MWh" in browser.text("#contracts")
    assert "7.500" in browser.text("#certificates")
    assert saved(browser, "#bills button").startswith("load of bob was billed ")
    assert saved(browser, "#contracts .row button").startswith("this contract was agreed: ")
    assert saved(browser, "#contracts td button").startswith("bob paid carol ")
    browser.click("#readings button")
    browser.wait_for(f"#reading-check {GREEN}")
    assert saved(browser, "#reading-check button").startswith("meter meter-b showed 1.234567 MWh")
    assert not any(name in browser.text("body") for name in ("alice", "meter-a"))
    check_page(browser, width)


def test_small_energies_keep_their_digits(browser: Browser, tmp_path: Path) -> None:
    """The page shows the last day. Its schedules have 200 kW, but its meters only 35 kWh and 5 Wh."""
    village = Village(tmp_path)
    for number in range(3, 27):
        village.run_hour(number, 40, load_w=200_000, load_wh=5 * (number == 26), unit_wh=35_000 * (number == 26))
    with village.store, serving(village.home) as served:
        for name, shown in (("alice", "Fed into the grid 35.0 kWh"), ("bob", "Taken from the grid 0.005 kWh")):
            sign_in(browser, served, village.key_file(name))
            assert shown in " ".join(browser.wait_for("#tiles", "Balance").split())
            assert browser.charts() == (["Your energy in each interval", "Your cost in each interval"], [])


def test_a_customer_gets_all_pages(
    browser: Browser, served: Served, village: Village, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("coordinator.node.parties.excerpts._PAGE_BYTES", 1000)
    sign_in(browser, served, village.key_file("alice"))
    browser.wait_for("#readings", "7,654.321")
    assert "You earned\n\n760.00 EUR" in browser.text("#tiles")


def test_a_debt_is_not_called_paid(browser: Browser, tmp_path: Path) -> None:
    village = Village(tmp_path)
    with village.store, serving(village.home) as served:
        everything = pb.Transfer(to="alice", asset="EUR", amount=CREDIT + village.region.balances()["bob"])
        assert village.chain.block(("transfer", everything.SerializeToString()), signer="bob") == [""]
        village.run_hour(3, 40)
        owed = -RegionIntervals.of(village.chain.state.view).owed("bob") / 10**6
        assert owed > 0
        sign_in(browser, served, village.key_file("bob"))
        shown = float(re.search(r"You owe\s+([\d,.]+)", browser.wait_for("#tiles", "You owe"))[1].replace(",", ""))
        debts = sum(one.owed for one in RegionContracts.of(village.chain.state.view).all().values()) / 10**6
        assert shown == pytest.approx(owed + debts, abs=0.005)
        assert "paid" not in browser.text("main").lower()


def test_other_charges_are_listed_and_counted(browser: Browser, tmp_path: Path) -> None:
    village = Village(tmp_path, deficit_threshold=0)
    with village.store, serving(village.home) as served:
        sign_in(browser, served, village.key_file("bob"))
        assert "Share of a deficit" in browser.wait_for("#bills")
        cost, balance = (
            re.search(rf"{name}\s+\W?([\d,.]+)", browser.text("#tiles"))[1] for name in ("cost", "Balance")
        )
        deposit = TARIFF.payer_collateral / 10**6
        assert float(cost.replace(",", "")) + deposit == pytest.approx(float(balance.replace(",", "")), abs=0.011)


def test_a_wrong_key_gets_a_remedy(browser: Browser, served: Served, village: Village) -> None:
    sign_in(browser, served, village.key_file("stranger"))
    browser.wait_for("#problem", "Ask your provider to register it")
    browser.choose_file("#key", Path(__file__))
    browser.wait_for("#problem", "This is not a key")


def flipped(text: str) -> str:
    return text[:-1] + ("1" if text[-1] == "0" else "0")


def test_a_byte_that_the_server_changes_turns_the_mark_red(
    browser: Browser, village: Village, monkeypatch: pytest.MonkeyPatch
) -> None:
    true_answer, true_block = customers.Customers.answer, blocks.block_at

    def answer(*given: Any) -> Any:
        found: Any = true_answer(*given)
        for row in found.get("readings", ()):
            row["register_wh"] = flipped(row["register_wh"])
        if found.get("names") == ["alice"]:
            found["proof"]["entries"][-1]["value"] = flipped(found["proof"]["entries"][-1]["value"])
        return found

    def block_at(*given: Any) -> Any:
        found: Any = true_block(*given)
        found["proof"]["finality"]["certificate"] = flipped(found["proof"]["finality"]["certificate"])
        return found

    monkeypatch.setattr(customers.Customers, "answer", answer)
    monkeypatch.setattr(blocks, "block_at", block_at)
    with serving(village.home) as served:
        sign_in(browser, served, village.key_file("alice"))
        browser.wait_for(RED, "its path does not lead to the state's root")
        assert "EUR" not in browser.text("main")
        sign_in(browser, served, village.key_file("bob"))
        browser.wait_for("#readings button")
        browser.click("#readings button")
        browser.wait_for(RED, "the chain has another value")
        browser.open(f"{served.url}/block")
        browser.wait_for(RED, "the signature of validator 2 is not valid")


@at_both_widths
def test_a_visitor_checks_a_proof(browser: Browser, served: Served, histories: Path, width: int) -> None:
    browser.open(f"{served.url}/verify", width)
    browser.run("localStorage.clear()")
    browser.choose_file("#file", histories / "forged.json")
    browser.wait_for(GREEN, "add a checkpoint")
    browser.choose_file("#checkpoint", histories / "3.txt")
    browser.wait_for(RED, "forged or outdated")
    browser.choose_file("#file", histories / "3.json")
    browser.wait_for(GREEN, "validators of your checkpoint")
    assert "1,000.000005 EUR" in browser.text(".statement")
    browser.click("#editor summary")
    browser.type("#text", (histories / "3.json").read_text().replace("1,000.000005", MARKUP))
    browser.wait_for(RED, "the file proves something else")
    check_page(browser, width)


@at_both_widths
def test_the_operator_sees_held_readings_and_suspects(browser: Browser, served: Served, width: int) -> None:
    browser.open(f"{served.url}/operator#wrong", width)
    browser.wait_for("#problem", "not valid")
    assert "meter-" not in browser.text("body")
    browser.type("#token", TOKEN)
    browser.click("#door button")
    browser.wait_for("#held", f"runs backwards {MARKUP}")
    assert "25.0 %" in browser.text("#suspects")
    check_page(browser, width)


@pytest.mark.processes
def test_the_operator_sees_a_peer_and_then_the_node_fail(browser: Browser, tmp_path: Path) -> None:
    with Cluster(tmp_path, pace={"delay_ms": 1000, "heartbeat_ms": 500}) as cluster:
        asyncio.run(cluster.wait_until(lambda chain: chain.healthy and chain.height > 0, ["alpha"], 300))
        with serving(cluster.home("alpha")) as served:
            browser.open(f"{served.url}/operator#{TOKEN}", 360)
            browser.wait_for("#nodes", "✓ beta")
            assert TOKEN not in browser.run("location.href")
            cluster.kill("beta")
            assert "firewall" in browser.wait_for("#alerts", "no connection to beta")
            check_page(browser, 360)
            cluster.kill("alpha")
            browser.wait_for("#alerts", "gridaccord serve")
            assert "alpha: The node does not answer" in browser.text("#urgent")
