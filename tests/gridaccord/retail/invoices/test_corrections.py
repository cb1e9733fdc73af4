"""Wrong, late and corrected files. Each test follows the command's advice. The right totals are worked out in place.

A kWh costs 0.25 from the grid and 0.10 in the community, with 20 % VAT. The grid pays 0.05.
"""

from __future__ import annotations

import re
import shutil
from datetime import datetime, timedelta

import pytest

from coordinator.consensus.signing import VoteKind
from coordinator.extensions.retail.courses import amendments_of
from coordinator.ledger.storage.keys import load_key
from coordinator.ledger.storage.sign_guard import SignGuard, Vote
from coordinator.node.setup.home import Home
from gridaccord.audit.run_ledgers import read_ledger
from gridaccord.retail.invoices.ledger import ledger_path
from tests.gridaccord.retail.invoices.support import assert_books_add_up, edit, invoice, kept_files, totals
from tests.gridaccord.support import gridaccord
from tests.support.diagnostics import raised

slow = pytest.mark.slow
JANUARY, FEBRUARY, MARCH = "2025-01", "2025-02", "2025-03"
SENDER = "supplier: {name: Example Energy}\n"
TARIFFS = f"""currency: EUR
time_zone: Europe/Vienna
vat_percent: 20
pages: {{pdf: false}}
tariffs:
  home: {{per_kwh: 0.25, feed_in_per_kwh: 0.05}}
communities:
  c: {{key: by_use, buy_per_kwh: 0.10, sell_per_kwh: 0.10}}
{SENDER}"""
CUSTOMERS = "customer,meter,tariff,community,from,until\n"
STEADY = {"import": [0.5] * 24}
ROOF_IMPORT = {"import": [0.5] * 10 + [0] * 4 + [0.5] * 10}
ROOF_EXPORT = {"export": [0] * 10 + [2] * 4 + [0] * 10}
SHARED = {"A": 100.44, "B": 77.50}
"""A pays (310 x 0.25 + 6.20) x 1.2. B pays 93.00, and gets 6.20 + 9.30."""


def day(number):
    return datetime(2025, 1, 1) + timedelta(number)


def hourly(columns, days=range(31)):
    rows = [
        ",".join([f"{day(number):%F} {hour:02}:00", *(str(kwh[hour]) for kwh in columns.values())])
        for number in days
        for hour in range(24)
    ]
    return "\n".join([",".join(["start", *(f"{name} usage kWh" for name in columns)]), *rows])


def daily(kwh, days=range(31)):
    return "\n".join(["start,end,import kWh", *(f"{day(number)},{day(number + 1)},{kwh}" for number in days)])


def registers(*rows):
    return "\n".join(["time,import register kWh", *(f"{date} 00:00,{kwh}" for date, kwh in rows)])


def put(folder, **texts):
    for name, text in texts.items():
        (folder / f"meters/{name}.csv").write_text(text)


def refusal(folder, month):
    pages = list(folder.glob("invoices/*/*"))
    ran = invoice(folder, month)
    errors = [line for line in ran.err.splitlines() if not line.startswith(("warning: ", "note: "))]
    assert (ran.code, len(errors), list(folder.glob("invoices/*/*"))) == (1, 1, pages)
    return ran.err


def outdated(ran):
    return {period["month"]: period["changes"] for period in ran.json["outdated"]}


def owed(ran):
    return {row["customer"]: row["customer_owes"] for row in ran.json["invoices"]}


@pytest.fixture
def house(tmp_path):
    folder = tmp_path / "folder"
    (folder / "meters").mkdir(parents=True)
    (folder / "tariffs.yaml").write_text(TARIFFS)
    (folder / "customers.csv").write_text(f"{CUSTOMERS}A,M1,home,,2025-01-01,\n")
    return folder


@pytest.fixture
def pair(house):
    (house / "customers.csv").write_text(f"{CUSTOMERS}A,M1,home,c,2025-01-01,\nB,M2,home,c,2025-01-01,\n")
    put(house, M1=hourly(STEADY))
    return house


# Today's files decide.


@pytest.mark.parametrize("options", [pytest.param(["--preview"], marks=slow), []])
def test_swapped_files_leave_nothing_behind(pair, options):
    put(pair, M1=hourly(ROOF_IMPORT | ROOF_EXPORT), M2=hourly(STEADY))
    assert totals(invoice(pair, JANUARY, *options)) == {"A": SHARED["B"], "B": SHARED["A"]}
    put(pair, M2=hourly(ROOF_IMPORT | ROOF_EXPORT), M1=hourly(STEADY))
    ran = invoice(pair, JANUARY)
    assert (owed(ran), "M1.injected: no file has its values" in ran.err) == (SHARED, not options)
    assert options or raised("readings-taken-back", ran.err)
    assert_books_add_up(pair)


@pytest.mark.slow
def test_a_corrected_register_names_the_earlier_month_and_a_preview_shows_its_correction(house):
    put(house, M1=registers(("2025-01-01", 1000), ("2025-02-01", 1530)))
    invoice(house, JANUARY)
    put(house, M1=registers(("2025-01-01", 1000), ("2025-02-01", 1350), ("2025-03-01", 1700)))
    ran = invoice(house, FEBRUARY)
    assert outdated(ran) == {JANUARY: {"A": -54}}
    assert raised("period-outdated", ran.err)
    (month,) = re.findall(r"--month (\S+)", ran.err)
    before = kept_files(house)
    previewed = invoice(house, month, "--preview").json
    assert [row["total"] for row in (*previewed["credit_notes"], *previewed["invoices"])] == [-159, 105]
    assert (len(list(house.glob("drafts/*.html"))), kept_files(house)) == (2, before)
    ran = invoice(house, month)
    assert (owed(ran), outdated(ran)) == ({"A": 210}, {})
    assert not len(amendments_of(read_ledger(ledger_path(house)), "M1.withdrawn")), "signed readings were enough"


@pytest.mark.heavy(keep=["2024-02-01"])
@slow
@pytest.mark.parametrize("typo", ["2025-12-01", "2025-01-02", "2024-02-01"])
def test_a_register_with_a_mistyped_date_is_taken_back(house, typo):
    put(house, M1=registers(("2025-01-01", 1000), (typo, 1300)))
    invoice(house, JANUARY, "--estimate")
    put(house, M1=registers(("2025-01-01", 1000), ("2025-02-01", 1300)))
    assert owed(invoice(house, JANUARY)) == {"A": 90}
    assert "lacks readings" in refusal(house, FEBRUARY)
    put(house, M1=registers(("2025-03-01", 1500)))
    ran = invoice(house, FEBRUARY)
    assert (owed(ran), outdated(ran)) == ({"A": 150}, {})


@pytest.mark.heavy
@slow
def test_skipped_and_estimated_months_are_named_and_right_ones_are_not_computed_again(house):
    put(house, M1=daily(10, range(20)))
    invoice(house, JANUARY, "--estimate")
    put(house, M1=daily(20, range(20, 90)))
    assert outdated(invoice(house, MARCH)).keys() == {JANUARY, FEBRUARY}
    assert totals(invoice(house, JANUARY)) == {"A": 126}
    ran = gridaccord("invoice", house, "--month", FEBRUARY, "--json")
    assert (outdated(ran), "checking" in ran.err) == ({}, False)
    edit(house / "customers.csv", "2025-01-01", "2025-01-11")
    assert outdated(invoice(house, MARCH)) == {JANUARY: {"A": -30}}


@slow
def test_two_files_of_a_meter_are_corrected_at_once(house):
    for kwh in (21.6, 12):
        put(house, M1_1=daily(kwh), M1_2=daily(kwh, range(31, 59)))
        ran = invoice(house, FEBRUARY)
    assert owed(ran) == {"A": 100.80}


@pytest.mark.heavy
@slow
def test_a_correction_beside_the_old_file_lasts_until_it_is_removed(house):
    put(house, M1=daily(21.6))
    invoice(house, JANUARY)
    put(house, M1_corrected=daily(12))
    for _ in range(2):
        assert "in M1.csv and M1_corrected.csv" in raised("readings-superseded", invoice(house, JANUARY).err)
    (house / "meters/formats.yaml").write_text("unit: kWh")
    assert owed(invoice(house, JANUARY)) == {"A": 111.60}
    (house / "meters/M1_corrected.csv").unlink()
    assert owed(invoice(house, JANUARY)) == {"A": 200.88}


@slow
def test_a_removed_file_counts_only_if_it_is_invoiced(house):
    put(house, M1_1=daily(12), M1_2=daily(99, range(31, 59)))
    invoice(house, JANUARY)
    for file in house.glob("meters/*"):
        file.unlink()
    ran = invoice(house, JANUARY)
    warning = "1 meter file was removed, but its invoiced values still count (M1_1.csv)"
    assert (owed(ran), warning in raised("meter-files-removed", ran.err)) == ({"A": 111.60}, True)
    assert "lacks readings for 672 hours" in refusal(house, FEBRUARY)


@slow
def test_a_customer_that_was_invoiced_by_mistake_is_cancelled(house):
    put(house, M1=daily(12, range(59)))
    invoice(house, JANUARY)
    edit(house / "customers.csv", "2025-01-01", "2025-02-01")
    warning = raised("unlisted-supply-contracts", invoice(house, FEBRUARY).err)
    assert "(A from 2025-01-01 until 2025-02-01); to cancel one" in warning
    edit(house / "customers.csv", "until\n", "until\nA,M1,home,,2025-01-01,2025-01-01\n")
    assert [row["customer_owes"] for row in invoice(house, JANUARY).json["credit_notes"]] == [100.80]


@pytest.mark.heavy
def test_an_edited_payment_counts_once(house):
    def pay(*rows, month=FEBRUARY):
        (house / "payments.csv").write_text("\n".join(["customer,date,amount,reference", *rows]))
        return invoice(house, month)

    edit(house / "customers.csv", "until\n", "until\nB,M2,home,,2026-01-01,\n")
    put(house, M1=daily(12, range(59)))
    assert pay("A,2025-01-03,120,instalment", month=JANUARY).json["invoices"][0]["due"] <= 0
    assert "give this row a new reference" in pay("A,2025-02-03,120,instalment").err
    assert owed(pay("A,2025-01-03,120,January", "A,2025-02-03,120,February")) == {"A": -27.60}
    moved = pay("B,2025-02-03,120,February")
    assert (owed(moved), "('January' of A); to take one back" in moved.err) == ({"A": 92.40}, True)
    assert owed(pay("A,2025-01-03,0,January")) == {"A": 212.40}
    assert_books_add_up(house)


@slow
def test_a_missing_sender_is_named_and_can_be_added(house):
    put(house, M1=daily(12))
    edit(house / "tariffs.yaml", SENDER, "")
    for options in (["--preview"], []):
        assert "name no sender" in invoice(house, JANUARY, *options).err
    (house / "tariffs.yaml").write_text(TARIFFS)
    for options, key in ((["--preview"], "draft"), ([], "file")):
        (replacement,) = invoice(house, JANUARY, "--reprice", *options).json["invoices"]
        page = (house / replacement[key]).read_text()
        assert (replacement["replaces"], "Example Energy" in page, "127.0.0.1" in page) == (1, True, False)


# Meter data as operators send it.


@pytest.mark.slow
def test_a_missing_import_stops_the_command(pair):
    put(pair, M2_export=hourly(ROOF_EXPORT))
    assert "M2 has values for its export, but none for its import" in refusal(pair, JANUARY)
    put(pair, M2_import=hourly(ROOF_IMPORT))
    assert owed(invoice(pair, JANUARY)) == SHARED


@slow
def test_a_meter_can_be_declared_a_pure_producer(pair):
    put(pair, M2=hourly(ROOF_EXPORT))
    (column,) = re.findall(r"`yes` in a column `(\w+)`", refusal(pair, JANUARY))
    edit(pair / "customers.csv", "until", column)
    edit(pair / "customers.csv", "M2,home,c,2025-01-01,", "M2,home,c,2025-01-01,yes")
    ran = invoice(pair, JANUARY)
    assert (owed(ran), ran.json["warnings"]) == ({"A": 100.44, "B": -15.50}, [])


@pytest.mark.heavy
@slow
def test_a_late_export_needs_its_file_and_so_does_the_next_month(pair):
    put(pair, M1=hourly(STEADY, range(59)), M2_import=hourly(ROOF_IMPORT, range(59)))
    put(pair, M2_export=hourly(ROOF_EXPORT, range(21, 31)))
    assert "M2 lacks its export for the 21 days before 2025-01-22" in refusal(pair, JANUARY)
    put(pair, M2_first=hourly(ROOF_EXPORT, range(21)))
    assert owed(invoice(pair, JANUARY)) == SHARED
    assert "M2 lacks its export for 672 hours" in refusal(pair, FEBRUARY)


@slow
def test_a_new_roof_is_recorded_after_a_preview(pair):
    put(pair, M2_import=hourly(ROOF_IMPORT), M2_export=hourly(ROOF_EXPORT, range(21, 31)))
    advice = re.search(r"`gridaccord (.*?)`", invoice(pair, JANUARY, "--preview").err)[1]
    assert gridaccord(*(pair if word == "FOLDER" else word for word in advice.split())).code == 0
    ran = invoice(pair, JANUARY)
    assert (owed(ran), ran.json["warnings"]) == ({"A": 108, "B": 88}, [])


@pytest.mark.heavy(keep=["rollover --register 1000kWh-120"])
@slow
@pytest.mark.parametrize(
    ("event", "total"), [("exchange --old 950kWh --new 0kWh", 105), ("rollover --register 1000kWh", 120)]
)
def test_a_falling_register_needs_its_event(house, event, total):
    put(house, M1=registers(("2025-01-01", 800), ("2025-01-10", 900), ("2025-01-20", 50), ("2025-02-01", 200)))
    assert "record the exchange, rollover" in refusal(house, JANUARY)
    kind, *options = event.split()
    assert gridaccord("readings", kind, house, "M1.withdrawn", "--at", "2025-01-15T00:00Z", *options).code == 0
    assert owed(invoice(house, JANUARY)) == {"A": total}


@pytest.mark.parametrize(
    ("days", "measured_kwh", "substitute_kwh", "vat_percent", "total"),
    [(31, 0.25, 0.02, 10, 71.94), pytest.param(30, 0.5, 0, 20, 144, marks=slow)],
)
def test_substitute_values_count_until_measured_ones_arrive(
    house, days, measured_kwh, substitute_kwh, vat_percent, total
):
    def nem12(substituted):
        rows = ["100,NEM12,202507020000,MDP,RET", "200,M1,E1,E1,E1,N1,S1,kWh,30,"]
        for number in range(1, days + 1):
            kwh, quality = (substitute_kwh, "F14") if number in substituted else (measured_kwh, "A")
            rows.append(f"300,{month.replace('-', '')}{number:02},{f'{kwh},' * 48}{quality},,,,")
        return "\n".join([*rows, "900"])

    month = JANUARY if days == 31 else "2025-06"
    edit(house / "tariffs.yaml", "Europe/Vienna\nvat_percent: 20", f"Australia/Brisbane\nvat_percent: {vat_percent}")
    put(house, M1=nem12(range(10, 20)))
    ran = invoice(house, month)
    assert (totals(ran), ran.json["invoices"][0]["estimated"]) == ({"A": total}, True)
    assert "substitute values for 240 hours" in ran.err
    put(house, M1_measured=nem12(()))
    (corrected,) = invoice(house, month).json["invoices"]
    assert (corrected["from_grid_kwh"], corrected["estimated"]) == (days * 48 * measured_kwh, False)


@slow
def test_another_meters_number_stops_the_command(house):
    ours, other = "541400000000000001", "541400000000000999"
    edit(house / "customers.csv", "M1", ours)
    put(house, **{ours: "EAN," + daily(9).replace("\n", f"\n{other},")})
    error = refusal(house, JANUARY)
    assert f"named after the meter {ours}, but its rows state {other}" in error
    (house / "meters/formats.yaml").write_text(error.rpartition("files: ")[2])
    assert owed(invoice(house, JANUARY)) == {"A": 83.70}


@slow
def test_one_file_has_the_sensors_of_both_directions(house):
    rows = [
        f"sensor.{name},{5000 + kwh * number},{day(number)}"
        for name, kwh in (("a", 6), ("b", 4))
        for number in range(151, 182)
    ]
    put(house, history="\n".join(["entity_id,state,last_changed", *rows]))
    edit(house / "tariffs.yaml", "0.05", "0.10")
    formats = "unit: kWh\nkind: register\nmeters: {sensor.a: M1.withdrawn, sensor.b: M1.injected}"
    (house / "meters/formats.yaml").write_text(formats)
    assert owed(invoice(house, "2025-06")) == {"A": 42}


@slow
@pytest.mark.parametrize("name", ["meters/M1.csv", "payments.csv"])
def test_a_huge_file_is_refused_unread(house, name):
    with (house / name).open("wb") as sparse:
        sparse.truncate(10**11)
    error = refusal(house, JANUARY)
    (house / name).unlink()
    assert "is larger than 500 MB" in error


# Lost and stuck ledgers.


@slow
def test_an_old_ledger_uses_no_number_again(house, tmp_path):
    put(house, M1=daily(10, range(90)))
    invoice(house, JANUARY)
    assert gridaccord("backup", house, "-o", tmp_path / "backup", "--quiet").err == ""
    invoice(house, FEBRUARY)
    assert "--chain invoices" in gridaccord("restore", tmp_path / "backup", house).err
    restored = gridaccord("restore", tmp_path / "backup", house, "--chain", "invoices")
    assert "ends with invoice number 1" in raised("last-restored-invoice", restored.err)
    assert "--after-number 2" in refusal(house, MARCH)
    shutil.rmtree(house / "invoices" / FEBRUARY)
    assert "--after-number 2" in refusal(house, MARCH), "the table for accounting still has it"
    ran = invoice(house, MARCH, "--after-number", "2")
    assert (ran.json["invoices"][0]["number"], outdated(ran)) == (3, {FEBRUARY: {}})
    assert raised("period-skipped", ran.err)
    assert owed(invoice(house, FEBRUARY)) == {"A": 270}
    assert gridaccord("audit", ledger_path(house), "--quiet").code == 0


@pytest.mark.heavy
def test_a_restored_folder_goes_on(house, tmp_path):
    put(house, M1=daily(10, range(59)))
    invoice(house, JANUARY)
    gridaccord("backup", house, "-o", tmp_path / "backup")
    shutil.rmtree(house)
    assert "is a backup" in refusal(tmp_path / "backup", FEBRUARY)
    gridaccord("restore", tmp_path / "backup", house)
    assert owed(invoice(house, FEBRUARY)) == {"A": 177}
    assert_books_add_up(house)


@slow
def test_votes_for_a_lost_block_do_not_stop_the_only_validator(house, monkeypatch):
    """A kill could leave release 0.4.0 with such votes."""
    put(house, M1=daily(10, range(59)))
    invoice(house, JANUARY)
    home = Home(house / "ledger/supplier")
    owner = home.genesis("invoices").chain_id, load_key(home.validator_key).public_key
    with SignGuard(ledger_path(house).with_name("sign.guard"), *owner) as guard:
        epoch, view = max(vote.round for vote in guard.votes())
        guard.remember(
            [Vote(kind, epoch, view + 1, view, b"x" * 32) for kind in (VoteKind.NOTARIZE, VoteKind.FINALIZE)]
        )
    monkeypatch.setattr("gridaccord.retail.invoices.validator._PATIENCE_S", 10)
    assert owed(invoice(house, FEBRUARY)) == {"A": 177}
    assert_books_add_up(house)
