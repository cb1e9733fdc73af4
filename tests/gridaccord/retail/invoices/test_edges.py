"""Sales and formulas at their edges. Each strict folder gives its right amount, or a doubt that names the cause."""

from __future__ import annotations

import json
import re

import pytest

from coordinator.extensions.retail.tariffs import ListedSale
from coordinator.ledger.machine.versions import Rule
from gridaccord.retail.invoices.sales import SaleSettings
from tests.gridaccord.retail.invoices.priced import hours, table
from tests.gridaccord.retail.invoices.support import assert_books_add_up, books_of, edit, invoice, totals
from tests.gridaccord.retail.invoices.test_formulas import PAGE
from tests.support.diagnostics import raised

pytestmark = pytest.mark.slow
FEBRUARY = "2025-02"
MARCH = "2025-03"
HEAD = """currency: EUR
time_zone: Europe/Vienna
vat_percent: 0
strict: true
supplier: {name: Valley, address: Road 1}
pages: {pdf: false}
tariffs:
"""
PRICES = "  home: {per_kwh: 30 ct/kWh, feed_in_per_kwh: 6 ct/kWh}\n  pump: {per_kwh: 18 ct/kWh}\nsales:\n"
SALE = PRICES + "  - {seller: S, buyer: B, per_kwh: 15 ct/kWh, from: 2025-01-01}\n"
NEW_PRICE = f"""{PRICES}
  - {{seller: S, buyer: B, per_kwh: 15 ct/kWh, from: 2024-01-01, until: 2024-07-01}}
  - {{seller: S, buyer: B, per_kwh: 14 ct/kWh, from: 2024-07-01, until: 2025-02-01}}
  - {{seller: S, buyer: B, per_kwh: 16 ct/kWh, from: 2025-02-01}}
  - {{seller: S, buyer: C, per_kwh: 10 ct/kWh, from: 2024-03-01}}
"""
TIERS = """  home:
    - {name: Night, per_kwh: [{register: 2, from: "22:00", until: "06:00", price: 0.1}, {register: 1, price: 0}]}
    - {name: First, per_kwh: {register: 1, DAY price: 0.2}, counts: "min(withdrawn_wh, 200 kWh)"}
    - {name: Further, per_kwh: {register: 1, DAY price: 0.3}, counts: "max(withdrawn_wh - 200 kWh, 0)"}
"""
DAY = 'from: "06:00", until: "22:00",'
TIMES = hours("2025-02-01", "2025-03-03")
MONTHS = "start,end,import kWh,export kWh\n2025-02-01 00:00,2025-03-01 00:00,336,560\n"
MONTHS += "2025-03-01 00:00,2025-04-01 00:00,372,620\n"


def example(name):
    """Return a tariff of the reference, as `home`."""
    return "  home:\n" + re.search(rf"^  {name}:\n((?:    .*\n)+)", PAGE, re.M)[1]


def hourly(import_kwh, noon_export_kwh=None, times=TIMES):
    """Return a steady import, and an export from 10:00 to 15:00. February has 672 hours, and 140 of them at noon."""
    if noon_export_kwh is None:
        return table("import usage kWh", lambda at: import_kwh, times)
    return table(
        "import usage kWh,export usage kWh", lambda at: f"{import_kwh},{noon_export_kwh * (10 <= at.hour < 15)}", times
    )


def registers(*kwh):
    names = ",".join(f"1.8.{number + 1} kWh" for number in range(len(kwh)))
    return f"time,{names}\n2025-02-01 00:00{',0' * len(kwh)}\n2025-03-01 00:00,{','.join(map(str, kwh))}\n"


def write(folder, tariffs, *contracts):
    """Each contract is a customer, a meter, a tariff and the meter's file."""
    (folder / "meters").mkdir()
    (folder / "tariffs.yaml").write_text(HEAD + tariffs)
    rows = "".join(f"{customer},{meter},{tariff},2025-02-01,\n" for customer, meter, tariff, _ in contracts)
    (folder / "customers.csv").write_text("customer,meter,tariff,from,until\n" + rows)
    for _, meter, _, text in contracts:
        (folder / f"meters/{meter}.csv").write_text(text)


def stopped(folder, month, *options):
    """Return the diagnostics that keep a strict folder from issuing anything."""
    ran = invoice(folder, month, *options)
    result = json.loads(ran.out)
    assert (ran.code, result["final"]) == (1, False)
    return result["diagnostics"]


def final(folder, month=FEBRUARY, *options):
    ran = invoice(folder, month, *options)
    assert not ran.code, ran.err
    return totals(ran)


def by_earlier_rules(folder, monkeypatch, *options):
    """Invoice February as the release before the rule did."""
    with monkeypatch.context() as earlier:
        earlier.setattr("gridaccord.retail.invoices.prices.with_true_quantities", lambda prices, _: prices)
        return final(folder, FEBRUARY, "--accept", "earlier-invoice-rules", *options)


ROOF = "S", "MS", "home", hourly(0, 1)
HOUSE = "B", "M1", "home", hourly(1)


@pytest.mark.parametrize("pump", ["A2", "Z2"])
def test_the_name_of_a_meter_changes_no_total(tmp_path, pump):
    # Each quarter has 125 Wh to divide, so a rounding that is not carried would move 3 cents.
    write(tmp_path, SALE, (*ROOF[:3], hourly(0, 0.5)), HOUSE, ("B", pump, "pump", hourly(1)))
    assert final(tmp_path) == {"B": 316.26, "S": -10.5}  # 637 kWh at 30 ct and at 18, and 70 at 15


def test_an_earlier_invoice_keeps_its_rule_after_a_late_file_until_it_is_repriced(tmp_path, monkeypatch):
    write(tmp_path, SALE, ROOF, HOUSE, ("B", "A2", "pump", hourly(1)), ("C", "M3", "home", hourly(1)))
    assert by_earlier_rules(tmp_path, monkeypatch) == {"B": 318.36, "C": 201.6, "S": -21}
    issued = books_of(tmp_path).invoices("supplier")
    assert "B -8.40" in raised("earlier-invoice-rules", stopped(tmp_path, FEBRUARY))
    edit(tmp_path / "meters/M3.csv", "02-02 03:00,1", "02-02 03:00,2")
    assert final(tmp_path, FEBRUARY, "--accept", "earlier-invoice-rules") == {"B": 318.36, "C": 201.9, "S": -21}
    assert final(tmp_path, FEBRUARY, "--reprice") == {"B": 309.96, "C": 201.9, "S": -21}
    assert final(tmp_path)["B"] == 309.96
    documents = books_of(tmp_path).invoices("supplier")
    assert documents[:3] == issued
    assert [(entry.customer, entry.cancels) for entry in documents[3:]] == [("C", 2), ("C", 0), ("B", 1), ("B", 0)]
    assert_books_add_up(tmp_path)


def test_an_earlier_invoice_with_right_totals_gets_no_doubt_and_no_correction(tmp_path, monkeypatch):
    """The new rule would divide B's lines otherwise, and mark them because of the seller's gap."""
    roof = *ROOF[:3], hourly(0, 1, [at for at in TIMES if (at.day, at.hour) != (9, 12)])
    write(tmp_path, SALE + "accept: [missing-readings]", roof, HOUSE, ("B", "A2", "home", hourly(0.777)))
    assert by_earlier_rules(tmp_path, monkeypatch) == final(tmp_path)
    assert books_of(tmp_path).last_number("supplier") == 2


def test_a_seller_without_values_of_export_is_a_doubt_unless_all_sell_to_all(tmp_path):
    write(tmp_path, SALE, (*ROOF[:3], hourly(0.1)), HOUSE)
    assert "the seller S" in raised("seller-without-export", stopped(tmp_path, FEBRUARY))
    edit(tmp_path / "tariffs.yaml", "seller: S, buyer: B", "seller: [S, B], buyer: [S, B]")
    (tmp_path / "meters/MS.csv").write_text(ROOF[3])
    assert final(tmp_path) == {"B": 180.6, "S": -21}


def test_a_seller_who_leaves_before_its_sale_needs_no_export(tmp_path):
    write(tmp_path, SALE.replace("2025-01-01", "2025-02-15"), (*ROOF[:3], hourly(0.1)), HOUSE)
    edit(tmp_path / "customers.csv", "S,MS,home,2025-02-01,", "S,MS,home,2025-02-01,2025-02-15\nN,MS,home,2025-02-15,")
    assert final(tmp_path) == {"B": 201.6, "N": 10.08, "S": 10.08}


@pytest.mark.parametrize(
    ("until", "right"),
    [("2025-02-01", {"B": 182, "C": 201.6, "S": -22.4}), ("2025-01-31", {"B": 201.6, "C": 173.6, "S": -14})],
    ids=["follows at once", "follows after a break"],
)
def test_a_new_price_keeps_the_rank_of_a_sale(tmp_path, until, right):
    write(tmp_path, NEW_PRICE.replace("until: 2025-02-01", f"until: {until}"), ROOF, HOUSE, ("C", "M2", *HOUSE[2:]))
    assert final(tmp_path) == right


@pytest.mark.parametrize("until", ["2025-02-20", "2025-02-01"], ids=["some days", "estimated as 0"])
def test_an_estimate_for_the_seller_marks_its_buyer(tmp_path, until):
    roof = *ROOF[:3], hourly(0, 1, hours("2025-01-30", until))
    write(tmp_path, SALE, roof, HOUSE, ("C", "M2", *HOUSE[2:]))
    documents = invoice(tmp_path, FEBRUARY, "--estimate").json["invoices"]
    assert {entry["customer"]: entry["estimated"] for entry in documents} == {"B": True, "C": False, "S": True}
    assert sum(line["estimated_kwh"] for line in documents[0]["lines"]) == (45 if until == "2025-02-20" else 0)


def estimates(folder):
    """Return the estimated kWh of each marked invoice."""
    documents = invoice(folder, FEBRUARY, "--estimate").json["invoices"]
    marked = (entry for entry in documents if entry["estimated"])
    return {entry["customer"]: sum(line.get("estimated_kwh", 0) for line in entry["lines"]) for entry in marked}


LATE = "C", "M2", "home", hourly(1, times=hours("2025-01-30", "2025-02-20"))
"""Its last 9 days are estimated: 216 kWh, of which 45 are at noon."""


@pytest.mark.heavy(keep=["same rank"])
@pytest.mark.parametrize(
    ("of_b", "of_c", "marked"),
    [
        ("from: 2025-01-01", "from: 2025-01-01", {"B": 22.5, "C": 216, "S": 45}),
        ("from: 2025-01-02", "from: 2025-01-01", {"B": 0, "C": 216, "S": 45}),
        ("from: 2025-01-01, share_percent: 60", "from: 2025-01-02", {"C": 216, "S": 18}),
        ("from: 2025-01-01, share_percent: 50", "from: 2025-01-01, share_percent: 50", {"C": 216, "S": 22.5}),
    ],
    ids=["same rank", "served later", "served first", "own shares"],
)
def test_a_third_neighbour_marks_the_sales_that_its_estimate_can_change(tmp_path, of_b, of_c, marked):
    sales = (f"  - {{seller: S, per_kwh: 15 ct/kWh, {keys}}}\n" for keys in (f"buyer: B, {of_b}", f"buyer: C, {of_c}"))
    write(tmp_path, PRICES + "".join(sales), ROOF, HOUSE, LATE)
    assert estimates(tmp_path) == marked


def write_community(folder, key, *contracts):
    community = f"communities:\n  street: {{key: {key}, buy_per_kwh: 15 ct/kWh, sell_per_kwh: 15 ct/kWh}}\n"
    write(folder, PRICES.removesuffix("sales:\n") + community, *contracts)
    file = folder / "customers.csv"
    head, *rows = file.read_text().splitlines()
    shares = (",street," + "50" * (key == "fixed" and not row.startswith("S")) for row in rows)
    file.write_text("\n".join([f"{head},community,share_percent", *map(str.__add__, rows, shares)]))


@pytest.mark.parametrize(
    ("key", "marked"), [("by_use", {"B": 22.5, "C": 216, "S": 45}), ("fixed", {"C": 216, "S": 45})]
)
def test_a_member_marks_the_shared_energy_that_its_estimate_can_change(tmp_path, key, marked):
    write_community(tmp_path, key, ROOF, HOUSE, LATE)
    assert estimates(tmp_path) == marked


def test_a_period_from_before_these_marks_gets_no_correction(tmp_path, monkeypatch):
    write_community(tmp_path, "by_use", ROOF, HOUSE, LATE)
    with monkeypatch.context() as earlier:
        earlier.setattr(Rule.INDIRECT_ESTIMATES, "since", 99)
        assert estimates(tmp_path) == {"C": 216}
    assert estimates(tmp_path) == {"C": 216}
    assert books_of(tmp_path).last_number("supplier") == 3


def test_the_name_of_a_sale_may_have_a_no_break_space():
    keys = {"seller": "S", "buyer": "B", "per_kwh": "1 ct/kWh", "from": "1970-01-01", "name": "Roof\xa01  A"}
    assert [*SaleSettings.model_validate(keys).records("UTC")] == [ListedSale("S", "B", 10_000, 0, name="Roof 1  A")]


def test_a_credit_that_nobody_reads_is_a_doubt_and_the_remedy_pays_it(tmp_path):
    tariff = example("net_billing")
    write(tmp_path, tariff, ("A", "M1", "home", MONTHS))
    assert final(tmp_path) == {"A": 0}
    for changed in (
        re.sub(r".*credit.*\n", "", tariff),
        tariff.replace("_credit", "_due").replace("s: credit", "s: due"),
    ):
        (tmp_path / "tariffs.yaml").write_text(HEAD + changed)
        assert "`as: credit`" in raised("carried-value-lost", stopped(tmp_path, MARCH))
    (tmp_path / "tariffs.yaml").write_text(HEAD + re.sub('is_last[^"]*', "0 EUR", tariff))
    assert final(tmp_path, MARCH) == {"A": -70.8}


RESETS = example("net_metering").replace("last_bank", "(month == 3 ? 0 : last_bank)")
PRICED_COUNT = """  home:
    - {name: Energy, per_kwh: 0.2}
    - {name: Above 800 kWh, per_kwh: 0.1, counts: "min(withdrawn_wh, max(last_sum + withdrawn_wh - 800 kWh, 0))"}
    - {name: So far, as: sum, per_kwh: 0, counts: "last_sum + withdrawn_wh"}
"""
PREPAID = """  home:
    - {name: Further energy, per_kwh: 0.2, counts: "max(withdrawn_wh - 400 kWh - last_left, 0)"}
    - {name: Left over, as: left, per_kwh: 0, counts: "max(last_left + 400 kWh - withdrawn_wh, 0)"}
"""


@pytest.mark.heavy(keep=["bank that ends anyway", "prepaid"])
@pytest.mark.parametrize(
    ("tariff", "is_lost"),
    [
        (example("net_metering"), True),
        (example("net_billing"), False),
        (example("yearly_tiers"), False),
        (RESETS, False),
        (PRICED_COUNT, False),
        (PREPAID, True),
    ],
    ids=[
        "energy in the bank",
        "settled credit",
        "count of use",
        "bank that ends anyway",
        "count for a price",
        "prepaid",
    ],
)
def test_a_change_of_tariff_names_a_balance_that_expires_and_stops_no_strict_folder(tmp_path, tariff, is_lost):
    write(tmp_path, tariff + "  flat: {per_kwh: 0.2}\n", ("A", "M1", "home", MONTHS))
    edit(tmp_path / "customers.csv", "02-01,\n", "02-01,2025-03-01\nA,M1,flat,2025-03-01,\n")
    ran = invoice(tmp_path, "2025-Q1")
    assert (ran.code, "carried-value-expired" in ran.out) == (0, is_lost)
    if is_lost:
        assert "the tariff flat does not read" in raised("carried-value-expired", ran.json["diagnostics"])


def test_a_carried_credit_bears_no_vat(tmp_path):
    write(tmp_path, example("net_billing").replace(", vat_percent: 0", ""), ("A", "M1", "home", MONTHS))
    edit(tmp_path / "tariffs.yaml", "vat_percent: 0", "vat_percent: 20")
    assert "Credit carried forward" in raised("carried-credit-taxed", stopped(tmp_path, FEBRUARY))
    (tmp_path / "tariffs.yaml").write_text(HEAD.replace("percent: 0", "percent: 20") + example("net_billing"))
    assert final(tmp_path) == {"A": 13.44}  # 20 % of 67.20


def test_a_credit_that_is_used_with_another_vat_is_a_doubt(tmp_path):
    tariff = example("net_billing").replace('last_credit", vat_percent: 0', 'last_credit"')
    write(tmp_path, tariff, ("A", "M1", "home", MONTHS.replace("372,620", "372,0")))
    edit(tmp_path / "tariffs.yaml", "vat_percent: 0\n", "vat_percent: 20\n")
    assert final(tmp_path) == {"A": 13.44}
    assert "'Earlier credit' has another VAT" in raised("carried-credit-taxed", stopped(tmp_path, MARCH))
    edit(tmp_path / "tariffs.yaml", 'last_credit"', 'last_credit", vat_percent: 0')
    assert final(tmp_path, MARCH) == {"A": 55.68}  # 74.40 with VAT, less 33.60


def test_a_deferred_charge_keeps_its_vat(tmp_path):
    tariff = """  home:
    - {name: Energy, per_kwh: 0.5}
    - {name: Feed-in, feed_in_per_kwh: 0.05}
    - {name: Deferred earlier, pays: "-last_deferred"}
    - {name: Deferred, as: deferred, pays: "min(100 EUR - charged, 0)"}
"""
    write(tmp_path, tariff, ("A", "M1", "home", MONTHS))
    edit(tmp_path / "tariffs.yaml", "vat_percent: 0", "vat_percent: 20")
    assert final(tmp_path) == {"A": 125.6}  # 168 less 40 with VAT, less 28


@pytest.mark.heavy(keep=["with times", "by the clock"])
@pytest.mark.parametrize(
    ("times", "meter", "total"),
    [
        (DAY, registers(100, 500), 70),
        ("", registers(300, 500), 120),
        (DAY, registers(0, 500), 50),
        (DAY, hourly(1), 22.4 + 40 + 74.4),
    ],
    ids=["with times", "without times", "idle register", "by the clock"],
)
def test_a_formula_reads_the_register_of_its_rates(tmp_path, times, meter, total):
    write(tmp_path, TIERS.replace("DAY", times), ("A", "M1", "home", meter))
    assert final(tmp_path) == {"A": pytest.approx(total)}


def test_a_register_that_no_rate_names_is_not_free(tmp_path):
    write(tmp_path, TIERS.replace("DAY", DAY), ("A", "M1", "home", registers(100, 500, 50)))
    edit(tmp_path / "tariffs.yaml", "{register: 1, price: 0}]}", "], counts: withdrawn_wh}")
    assert "1 and 2 and 3" in raised("rate-registers-unmatched", stopped(tmp_path, FEBRUARY))


def test_an_earlier_invoice_by_the_clock_stays_until_it_is_repriced(tmp_path, monkeypatch):
    write(tmp_path, TIERS.replace("DAY", DAY), ("A", "M1", "home", registers(100, 500)))
    assert by_earlier_rules(tmp_path, monkeypatch, "--accept", "energy-spread-over-rates") == {"A": 150}
    assert "A -80.00" in raised("earlier-invoice-rules", stopped(tmp_path, FEBRUARY))
    assert final(tmp_path, FEBRUARY, "--reprice") == {"A": 70}
    assert_books_add_up(tmp_path)


MONTHLY = "time,import register kWh\n2025-02-01 00:00,0\n2025-03-01 00:00,600\n"
SHORT_GAP = "time,import register kWh\n" + "".join(
    f"{at:%F %R},{hour + 5 * (hour > 9)}\n" for hour, at in enumerate(TIMES) if hour != 100
)
"""Each hour has 1 kWh, and one has 6. The two hours around the missing reading cannot have had more."""
STEADY = "time,import register kWh\n" + "".join(f"{at:%F %R},{hour}\n" for hour, at in enumerate(TIMES) if hour != 100)
NAMED_PEAK = "  home: [{name: E, per_kwh: 0}, {name: P, as: peak, per_kw: 0}, {name: D, per_kw: 10, counts: 'POWER'}]"


@pytest.mark.parametrize(
    ("tariff", "meter", "total"),
    [
        (example("steps"), MONTHLY, None),
        ("  home: {per_kwh: 0, per_kw: 10}", MONTHLY, None),
        ("  home: [{name: E, per_kwh: 0}, {name: P, per_kw: 10, counts: 5 kW}]", MONTHLY, 50),
        ("  home: {per_kwh: 0, per_kw: [{season: jun-aug, price: 10}, {price: 0}]}", MONTHLY, 0),
        ("  home: {per_kwh: 0, per_kw: 10}", SHORT_GAP, 60),
        (example("steps"), SHORT_GAP, 20),
        (example("steps").replace("5 kW", "2.9 kW"), SHORT_GAP, None),
        (example("steps").replace("5 kW", "3.1 kW"), SHORT_GAP, 20),
        (NAMED_PEAK.replace("POWER", "max(peak, 2 kW)"), STEADY, 20),
        (NAMED_PEAK.replace("POWER", "max(peak, 1.9 kW)"), STEADY, None),
        (NAMED_PEAK.replace("POWER", "last_peak"), STEADY, None),
    ],
    ids=[
        "steps",
        "plain",
        "agreed power",
        "other season",
        "gap below the peak",
        "same step",
        "next step",
        "one of three peaks",
        "within the agreed power",
        "above the agreed power",
        "charged next month",
    ],
)
def test_rare_readings_are_a_doubt_if_they_can_hide_a_peak_with_a_price(tmp_path, tariff, meter, total):
    write(tmp_path, tariff, ("A", "M1", "home", meter))
    if total is None:
        assert "needs a peak" in raised("peak-not-measured", stopped(tmp_path, FEBRUARY))
    else:
        ran = invoice(tmp_path, FEBRUARY)
        assert (ran.code, totals(ran)) == (0, {"A": total})
        assert "no reading where the period" not in ran.out


def test_the_peak_of_an_earlier_row_of_the_month_covers_a_gap(tmp_path):
    write(tmp_path, "  home: {per_kwh: 0, per_kw: 10}", ("A", "M1", "home", SHORT_GAP))
    edit(tmp_path / "customers.csv", "02-01,\n", "02-01,2025-02-03\nA,M1,home,2025-02-03,\n")
    assert final(tmp_path) == {"A": 60}
