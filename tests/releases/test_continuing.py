"""The runs of the releases give the same results, and their consortia go on with today's nodes."""

import asyncio
import json
import shutil
import time
from itertools import compress
from pathlib import Path

import pyarrow.parquet as pq
import pytest

from coordinator.escrow.chain.handlers import ESCROW_REGION
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.migration import successor
from coordinator.node.hosting.writer import Writer
from coordinator.node.setup.home import Home
from gridaccord import read_case
from gridaccord.audit.run_ledgers import read_ledger
from gridaccord.retail.invoices.validator import upgrade
from gridaccord.studies.sweep.columns import row_of
from gridaccord.studies.sweep.combinations import read_sweep
from gridaccord.studies.sweep.market_day import run_day
from tests.gridaccord.retail.invoices.support import assert_books_add_up, edit, invoice, totals
from tests.gridaccord.support import gridaccord
from tests.releases.json_keys import keys, printed_keys
from tests.releases.stored import (
    MEMBERS,
    RELEASE_0_4,
    RELEASE_0_5,
    contents,
    equip,
    read_json,
    restore_keys,
    simulated_from_now,
)
from tests.support.simulation import launch

pytestmark = pytest.mark.slow

OWNERS = {"north": "alpha", "lake": "bravo", "south": "charlie"}
OFFERED_S = 1_709_294_400


def tables(run):
    files = Path(run).glob("tables/*.parquet")
    return {one.stem: pq.read_table(one).to_pydict() for one in files if one.stem not in ("chains", "checks")}


def assert_same(stored, today):
    for table, columns in stored.items():
        for name, values in columns.items():
            if name == "disk_mb":  # A report measures the folders again, and the archives lack some of their files.
                continue
            expected = [
                pytest.approx(value, rel=1e-9, abs=1e-6) if isinstance(value, float) else value for value in values
            ]
            assert today[table][name] == expected, f"{table}.{name}"


@pytest.fixture(scope="session")
def keys_without_files():
    """This command reads no file of a release, so one call serves all releases."""
    commands = ("simulate --seeds 1", "simulate-faults --seeds 1")
    return dict.fromkeys(commands, printed_keys(commands[1]))


def test_commands_print_the_same_keys_and_the_report_has_the_same_tables(each_release, keys_without_files):
    stored = tables("run")
    shutil.rmtree("run/tables")
    lost = {
        command: set(found) - (keys_without_files.get(command) or printed_keys(command))
        for command, found in read_json("keys.json").items()
    }
    assert not {command: found for command, found in lost.items() if found}
    assert len(stored) > 10
    today = tables("run")
    if "warnings" in stored:  # Today's report knows more kinds of warnings, and may add their rows.
        is_known = [kind in stored["warnings"]["kind"] for kind in today["warnings"]["kind"]]
        today["warnings"] = {name: [*compress(values, is_known)] for name, values in today["warnings"].items()}
    for found in (stored, today):
        without_sizes_after_a_lost_unit(found.get("security_violations", {}))
    assert_same(stored, today)


def without_sizes_after_a_lost_unit(violations):
    """Before 0.11.0, units picked up lost power by another rule. The same lines are overloaded, by other amounts."""
    for name in violations.keys() & {"flow_mw", "excess_mw"}:
        rows = zip(violations["outage"], violations[name], strict=True)
        violations[name] = [None if outage.startswith("unit-") else mw for outage, mw in rows]


def test_a_run_with_voltages_has_the_same_tables_and_keeps_its_ac_check(since_0_5):
    stored = tables("voltage")
    for file in Path("voltage/tables").iterdir():
        if not file.name.startswith("ac_"):
            file.unlink()
    assert gridaccord("report", "voltage", "--json").json["verified"]
    assert all(any(stored[name].values()) for name in ("voltages", "connection_limits"))
    assert any(name.startswith("ac_") for name in stored)
    assert_same(stored, tables("voltage"))


def test_a_sweep_computes_the_same_prices(each_release):
    """Its CSV folder has resistances in a loop. So it takes the changelog's step that keeps the earlier flows."""
    stored = pq.read_table("sweep/results.parquet").to_pylist()[1]
    combination = read_sweep(Path("inputs/sweep.yaml")).combinations[1]
    system = combination.scenario.case / "system.csv"
    system.write_text(f"{system.read_text().rstrip()}\nconvention,pglib\n")
    row = row_of(run_day(combination.scenario, combination.study, read_case(combination.scenario.case)))
    prices = {name: value for name, value in stored.items() if name.startswith("lmp_")}
    assert len(prices) == (6 if "lmp_mean" in prices and "lmp_weighted" in prices else 3)
    assert {name: row[name] for name in prices} == pytest.approx(prices)


def test_a_released_proof_verifies(continuable):
    assert gridaccord("verify", "proof.json").out.startswith(read_json("proof.json")["statement"])


def test_an_invoice_folder_goes_on_with_its_next_month(since_0_4, shared_upgrades):
    folder = since_0_4 / "street"
    restore_keys(folder / "ledger/supplier")
    june = contents(folder / "invoices/2025-06")
    shutil.copytree("inputs/street", folder, dirs_exist_ok=True)
    printed = invoice(folder, "2025-07").json
    released = read_json("printed.json")["invoice"]
    assert keys(printed) >= keys(released)
    for key in ("number", "customer", "total"):
        assert [row[key] for row in printed["invoices"]] == [row[key] for row in released["invoices"]]
    for row, old in zip(printed["invoices"], released["invoices"], strict=True):
        assert all(line.items() >= old_line.items() for line, old_line in zip(row["lines"], old["lines"], strict=True))
    # June's file lacked the last register of M3, so that hour was estimated.
    assert [(period["month"], period["changes"]) for period in printed["outdated"]] == [("2025-06", {"C3": -0.03})]
    assert [row["number"] for row in printed["invoices"]] == [7, 8, 9, 10, 11]
    assert contents(folder / "invoices/2025-06") == june
    assert_books_add_up(folder)


@pytest.mark.parametrize("commit", [RELEASE_0_4, RELEASE_0_5])
def test_the_upgrade_of_an_invoice_folder_waits_for_a_slow_disk(work_in, commit, monkeypatch):
    """Only these releases have invoice folders with an earlier protocol version."""
    write, sizes = Writer._write, []

    def stall_once(writer, batch):
        if batch.finalized and not any(sizes):
            time.sleep(2)
        sizes.append(len(batch.finalized))
        return write(writer, batch)

    monkeypatch.setattr(Writer, "_write", stall_once)
    home = work_in(commit) / "street/ledger/supplier"
    restore_keys(home)
    asyncio.run(upgrade(Home(home), "invoices"))
    assert sum(sizes) > 1000
    assert max(sizes) < 400


@pytest.mark.heavy(keep=["85eaed7", "ea2fb59"])
def test_an_invoice_folder_takes_new_tariffs_without_a_needless_credit_note(since_0_4, shared_upgrades):
    folder = since_0_4 / "street"
    restore_keys(folder / "ledger/supplier")
    assert not invoice(folder, "2025-06", "--preview").json["credit_notes"]
    shutil.copytree("inputs/street", folder, dirs_exist_ok=True)
    levy = "    components: [{name: Levy, per_month: 5, from: 2025-07-01}]\n"
    edit(folder / "tariffs.yaml", "communities:", f"{levy}communities:")
    with_levy = {
        row["customer"]: round(row["total"] + 6, 2) for row in read_json("printed.json")["invoice"]["invoices"]
    }
    for options in (["--preview"], []):
        assert totals(invoice(folder, "2025-07", *options)) == with_levy
    cancelled = invoice(folder, "2025-06").json["credit_notes"]
    assert [(note["customer"], note["estimated"]) for note in cancelled] == [("C3", True)]
    assert_books_add_up(folder)


def serve(home):
    return launch(("-m", "gridaccord.cli", "serve", str(home)), Path(f"{home.name}.log").resolve())


def until(holds, node="alpha"):
    deadline = time.monotonic() + 150
    while not holds():
        assert time.monotonic() < deadline, Path(f"{node}.log").read_text()[-3000:]
        time.sleep(0.5)


def with_short_epochs(monkeypatch, blocks):
    """Spare successors most of the empty blocks of their lift, which takes two epochs."""
    started = successor._started

    def shortened(content, *rest):
        if region := content["modules"].get(ESCROW_REGION.name):
            region["hub_epoch_length"] = blocks
        return started(content | {"epoch_length": blocks}, *rest)

    monkeypatch.setattr(successor, "_started", shortened)


@pytest.mark.heavy(keep=["short epochs"])
@pytest.mark.parametrize("epoch_blocks", [30, None], ids=["short epochs", "stored epochs"])
def test_successors_serve_payments_and_the_market(format_2, epoch_blocks, monkeypatch):
    if epoch_blocks:
        with_short_epochs(monkeypatch, epoch_blocks)
    equip(format_2 / "consortium")
    before = contents("consortium")
    assert serve(format_2 / "consortium/alpha").wait(60) == 1
    assert "gridaccord migrate" in Path("alpha.log").read_text()
    with simulated_from_now():
        chains = gridaccord("migrate", "consortium", "-o", "new", "--json").json["chains"]
        nodes = [serve(format_2 / "new" / name) for name in MEMBERS]
        printed = _operate()
        for node in nodes:
            node.terminate()
        assert [node.wait() for node in nodes] == [0] * len(MEMBERS)
    assert contents("consortium") == before
    assert not keys(read_json("printed.json")) - keys(printed)
    assert (printed["prove"]["balance"], printed["prove"]["chain_id"]) == (7_000_001, chains["south"]["chain_id"])
    assert gridaccord("audit", "new/alpha/chains/south", "--json").json["valid"]
    assert gridaccord("report", "new/alpha", "--json").json["verified"]
    found = tables("new/alpha")
    assert found["intervals"]["coupled"] == [True]
    assert dict(zip(found["tie_lines"]["branch"], found["tie_lines"]["flow_mw"], strict=True))["5"] == 0
    assert sorted(found["bills"]["metered_mwh"]) == [-20, -10, 30]


def _operate():
    """Pay between regions, and clear the offers that were made on the old chains. Return what the commands print."""
    printed = {}
    for name in MEMBERS:
        printed["status"] = gridaccord("status", f"new/{name}", "--wait", "--json").json
    payment = ("--from", "north", "--to", "south:delta", "--asset", "EUR", "--amount", "1", "--wait", "--json")
    printed["pay"] = gridaccord("pay", "new/alpha", *payment).json
    target = json.dumps({"start_s": OFFERED_S, "duration_s": 3600})
    for chain, owner in OWNERS.items():
        printed["submit"] = gridaccord(
            "submit", f"new/{owner}", "interval_target", target, "--chain", chain, "--json"
        ).json
    until(lambda: HubIntervals.of(read_ledger(Path("new/alpha/chains/hub/ledger.sqlite"))).last)
    printed["prove"] = gridaccord("prove", "new/alpha", "delta", "EUR", "--chain", "south", "--json").json
    seats = json.dumps({"validators": [f"{name}-validator" for name in MEMBERS]})
    signalled = gridaccord("signal", "new/alpha", "validators", seats)
    assert signalled.code == 0, signalled.err
    return printed
