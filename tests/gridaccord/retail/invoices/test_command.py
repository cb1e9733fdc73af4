"""`gridaccord invoice` with the ledger in the folder."""

from __future__ import annotations

import shutil
import signal
import subprocess
import sys
import time
from dataclasses import replace
from datetime import datetime, timedelta
from itertools import pairwise
from random import Random

import pytest

from benchmarks.street import Street
from coordinator.extensions.retail.usage import MonthUsage, month_usage
from coordinator.ledger.storage.journal_file import JournalFile
from coordinator.ledger.storage.sign_guard import SignGuard
from coordinator.node.hosting import invoicing
from coordinator.settings.chains import Pace
from gridaccord.retail.invoices.ledger import ledger_path
from tests.gridaccord.retail.invoices.support import assert_books_add_up, assert_right, books_of, edit, invoice, totals
from tests.gridaccord.support import ROOT, gridaccord

slow = pytest.mark.slow


def write_without_pdfs(street, folder):
    street.write(folder)
    edit(folder / "tariffs.yaml", "tariffs:", "pages: {pdf: false}\ntariffs:")


@pytest.fixture
def folder(tmp_path):
    """Three houses in June and July, with hourly values."""
    Street.draw("2025-06", 3, 1, months=2, step_s=3600).write(tmp_path)
    return tmp_path


def test_the_example_gives_its_right_invoices(tmp_path):
    shutil.copytree(ROOT / "examples/street", tmp_path, dirs_exist_ok=True)
    ran = gridaccord("invoice", tmp_path, "--month", "2025-06", "--json")
    assert_right(ran, Street.draw("2025-06", 5, 1, months=2, step_s=3600), "2025-06")
    assert "does not protect against whoever holds the folder" in ran.err
    assert not ran.json["warnings"]
    assert not any(one["estimated"] for one in ran.json["invoices"])
    assert len(list(tmp_path.glob("invoices/2025-06/*.html"))) == 6


@pytest.mark.slow
def test_a_weekend_rate_applies_on_local_saturdays_and_sundays(tmp_path):
    """Each hour of day n takes n kWh. The weekend days of June 2025 add up to 145, and the others to 320."""
    rates = "[{days: [sat, sun], price: 0.1}, {price: 0.3}]"
    (tmp_path / "tariffs.yaml").write_text(
        f"currency: EUR\ntime_zone: Europe/Vienna\nvat_percent: 0\ntariffs:\n  home:\n    per_kwh: {rates}\n"
    )
    (tmp_path / "customers.csv").write_text("customer,meter,tariff,from\nC1,M1,home,2025-06-01\n")
    times = [datetime.fromisoformat("2025-06-01T00:00+02:00") + timedelta(hours=hour) for hour in range(30 * 24 + 1)]
    rows = [f"{start.isoformat()},{end.isoformat()},{start.day}" for start, end in pairwise(times)]
    (tmp_path / "meters").mkdir()
    (tmp_path / "meters/M1.csv").write_text("\n".join(["start,end,import kWh", *rows, ""]))
    (issued,) = invoice(tmp_path, "2025-06").json["invoices"]
    assert {line["price"]: line["kwh"] for line in issued["lines"]} == {0.1: 24 * 145, 0.3: 24 * 320}
    assert issued["total"] == 348 + 2304


@pytest.mark.heavy
@slow
@pytest.mark.parametrize(("month", "following", "houses"), [("2025-10", "2025-11", 6), ("2024-02", "2024-03", 11)])
def test_the_next_month_continues_the_ledger(tmp_path, month, following, houses):
    street = Street.draw(month, houses, seed=houses, months=2)
    write_without_pdfs(street, tmp_path)
    edge = next(step for step, at in enumerate(street.times) if f"{at:%Y-%m}" == following)
    for name, steps in ((month, slice(edge)), (following, slice(edge, None))):
        for house in range(houses):
            street.write_meter(tmp_path, house, steps)
        assert_right(invoice(tmp_path, name), street, name)
    again = invoice(tmp_path, month)
    assert_right(again, street, month)
    assert not any(one["new"] for one in again.json["invoices"])
    assert_books_add_up(tmp_path)


@pytest.mark.heavy
@slow
@pytest.mark.sample(1)
@pytest.mark.parametrize("seed", range(3))
def test_after_moves_late_files_and_exchanges_everybody_pays_for_its_own_energy(tmp_path, seed):
    draw, month = Random(seed), ("2025-03", "2025-10", "2024-12")[seed]
    street = Street.draw(month, 6, seed, step_s=3600)
    steps, (late, cut, wrong) = len(street.times) - 1, draw.sample(range(6), 3)
    write_without_pdfs(street, tmp_path)
    (tmp_path / f"meters/M{late + 1}.csv").unlink()
    street.write_meter(tmp_path, cut, slice(draw.randrange(2, steps - 30)))
    street.imports_wh[wrong, (glitch := draw.randrange(steps))] += 9000
    street.write_meter(tmp_path, wrong)
    street.imports_wh[wrong, glitch] -= 9000
    refused = invoice(tmp_path, month)
    assert (refused.code, "--estimate" in refused.err, books_of(tmp_path).invoices("supplier")) == (1, True, [])
    first = invoice(tmp_path, month, "--estimate").json
    assert {f"C{late + 1}", f"C{cut + 1}"} - {"C2"} <= {
        one["customer"] for one in first["invoices"] if one["estimated"]
    }
    issued = books_of(tmp_path).invoices("supplier")

    def move():
        street.moves[draw.randrange(6)] = street.first + timedelta(draw.randrange(1, 28))
        street.write_customers(tmp_path)

    def exchange():
        house = draw.choice([one for one in range(6) if one % 3 != 2 and one != late])
        at = street.times[draw.randrange(1, steps)].isoformat()
        ran = gridaccord(
            "readings", "exchange", tmp_path, f"M{house + 1}.withdrawn", "--at", at, "--old", "2500kWh", "--new", "0kWh"
        )
        assert ran.code == 0, ran.err

    events = [
        move,
        exchange,
        *(lambda house=house: street.write_meter(tmp_path, house) for house in (late, cut, wrong)),
    ]
    for event in draw.sample(events, len(events)):
        event()
        assert invoice(tmp_path, month, "--estimate").code == 0
    last = invoice(tmp_path, month)
    assert_right(last, street, month)
    assert not any(one["estimated"] for one in last.json["invoices"])
    assert all(one["customer_owes"] == one["total"] for one in last.json["invoices"])
    assert books_of(tmp_path).invoices("supplier")[: len(issued)] == issued
    assert_books_add_up(tmp_path)


@pytest.mark.heavy
@slow
def test_new_prices_reach_an_invoiced_month_only_on_request(folder):
    previewed = invoice(folder, "2025-06", "--preview")
    assert not (folder / "ledger").exists()
    june = totals(invoice(folder, "2025-06"))
    assert june == totals(previewed)
    edit(folder / "tariffs.yaml", "per_day: 0.30", "per_day: 1.30")
    july, again = totals(invoice(folder, "2025-07")), invoice(folder, "2025-06")
    assert (totals(again), "--reprice" in again.err) == (june, True)
    assert totals(invoice(folder, "2025-06", "--reprice"))["C1"] == pytest.approx(june["C1"] + 36)
    assert totals(invoice(folder, "2025-07")) == july


@pytest.mark.heavy
@slow
def test_a_list_without_the_past_cancels_no_invoice(folder):
    june = totals(invoice(folder, "2025-06"))
    edit(folder / "customers.csv", "C3,House 3,M3,home,neighbours,2025-06-01,\n", "")
    edit(folder / "customers.csv", "M1,home,neighbours,2025-06-01", "M1,home,,2025-07-01")
    (folder / "payments.csv").write_text(f"customer,date,amount,reference\nC3,2025-07-09,{june['C3']},4\n")
    assert totals(invoice(folder, "2025-07")).keys() == {"C1", "C2b"}
    again = invoice(folder, "2025-06")
    assert (totals(again), again.json["invoices"][3]["customer_owes"]) == (june, 0)


@pytest.mark.heavy(keep=["by_hour, shares: shares.csv"])
@slow
@pytest.mark.parametrize("key", ["fixed", "by_hour, shares: shares.csv"])
def test_shares_divide_a_roof(tmp_path, key):
    """M2 exports 1 kWh in each hour. M1 uses 0.1 kWh, and M3 uses 1 kWh until it leaves on the 11th."""
    street = Street.draw("2025-06", 3, 1, step_s=3600)
    street.imports_wh[:], street.exports_wh[:] = [[100], [0], [1000]], [[0], [1000], [0]]
    street.write(tmp_path)
    edit(tmp_path / "tariffs.yaml", "by_use", key)
    (tmp_path / "shares.csv").write_text(
        "time,M1,M3\n" + "".join(f"{hour}:00,60,{80 * (hour < 12)}\n" for hour in range(24)).replace("60,80", "20,80")
    )
    rows = [
        "C1,M1,neighbours,2025-06-01,,60",
        "C2,M2,neighbours,2025-06-01,,",
        "C3,M3,neighbours,2025-06-01,2025-06-11,40",
        "C3,M3,,2025-06-11,,",
    ]
    (tmp_path / "customers.csv").write_text(
        "\n".join(["tariff,customer,meter,community,from,until,share_percent", *(f"home,{row}" for row in rows)])
    )
    found = [
        (one["from_community_kwh"], one["to_community_kwh"], one["from_grid_kwh"])
        for one in invoice(tmp_path, "2025-06").json["invoices"]
    ]
    assert found == [(72, 0, 0), (0, 168, 0), (96, 0, 624)]


@pytest.mark.heavy
@slow
def test_the_audit_finds_a_validator_that_confirms_wrong_energy(folder, monkeypatch):
    def dishonest(*arguments):
        first, *others = month_usage(*arguments).usages
        line, *rest = first.quantities
        return MonthUsage([replace(first, quantities=(replace(line, quantity=line.quantity + 500), *rest)), *others])

    monkeypatch.setattr(invoicing, "month_usage", dishonest)
    invoice(folder, "2025-06")
    ran = gridaccord("audit", ledger_path(folder), "--quiet")
    assert (ran.code, "number 1 of supplier does not follow from the readings" in ran.err) == (1, True)


@pytest.mark.heavy
@slow
@pytest.mark.parametrize(("step", "stop"), [("meter files are read", signal.SIGINT), ("validators", signal.SIGKILL)])
def test_an_interrupted_command_can_be_repeated(folder, step, stop):
    command = [sys.executable, "-m", "gridaccord.cli", "invoice", folder, "--month", "2025-06"]
    with subprocess.Popen(command, cwd=ROOT, stderr=subprocess.PIPE, text=True) as process:
        assert any(step in line for line in process.stderr)
        time.sleep(0.03)
        process.send_signal(stop)
        assert "Traceback" not in process.stderr.read()
    ran = invoice(folder, "2025-06")
    assert_right(ran, Street.draw("2025-06", 3, 1, months=2, step_s=3600), "2025-06")
    assert [one["number"] for one in ran.json["invoices"]] == [1, 2, 3, 4]


@pytest.mark.heavy
@slow
def test_a_command_that_is_killed_between_two_writes_can_be_repeated(folder, tmp_path_factory, monkeypatch):
    """A copy of the folder is what a kill would leave: during the first start, and after each write of votes."""
    killed = []

    def copying(write):
        def write_and_copy(*arguments):
            result = write(*arguments)
            killed.append(shutil.copytree(folder, tmp_path_factory.mktemp("killed"), dirs_exist_ok=True, ignore=pages))
            return result

        return write_and_copy

    # The command writes these files in another thread, and can write them again.
    pages = shutil.ignore_patterns("*.html*", "*.new")
    with monkeypatch.context() as patch:
        # Without heartbeats, no copy is made while the command imports.
        patch.setattr("gridaccord.retail.invoices.validator._ALONE", Pace(delay_ms=60_000, heartbeat_ms=60_000))
        patch.setattr(JournalFile, "create", copying(JournalFile.create))
        patch.setattr(SignGuard, "remember", copying(SignGuard.remember))
        uninterrupted = totals(invoice(folder, "2025-06"))
    assert len(killed) > 5
    for copy in killed:
        assert totals(invoice(copy, "2025-06")) == uninterrupted
        assert books_of(copy).last_number("supplier") == 4
        assert_books_add_up(copy)


@pytest.mark.heavy
@slow
def test_a_ledger_that_cannot_grow_ends_the_command_with_one_line(folder, monkeypatch):
    invoice(folder, "2025-06")
    ledger_path(folder).with_name("consensus.journal").unlink()
    with monkeypatch.context() as patch:
        patch.setattr("gridaccord.retail.invoices.validator.forget_unfinished_blocks", lambda *arguments: None)
        patch.setattr("gridaccord.retail.invoices.validator._PATIENCE_S", 1)
        ran = invoice(folder, "2025-07")
    assert (ran.code, ran.err.count("\n"), "has made no block" in ran.err) == (1, 1, True)
    assert invoice(folder, "2025-07").code == 0
    ledger_path(folder).unlink()
    assert "its ledger is missing" in invoice(folder, "2025-07").err


@pytest.mark.heavy
@slow
def test_mistakes_get_one_line_and_lose_nothing(folder):
    def error(*arguments):
        ran = invoice(folder, *arguments)
        assert (ran.code, ran.out, ran.err.count("\n")) == (1, "", 1)
        return ran.err

    assert "write it like 2030-01" in error("June")
    assert "no customer is supplied" in error("2025-05")
    edit(folder / "customers.csv", "2025-06-01,2025-06-16", "2025-06-01,2025-06-15")
    assert "nobody is invoiced for M2 from 2025-06-15 on" in invoice(folder, "2025-06").err
    assert "M1 lacks readings for 744 hours" in error("2025-08")
    (folder / "ledger").rename(folder / "moved")
    assert "their numbers would be used again" in error("2025-07")
