"""Sales that `tariffs.yaml` lists. The tariff asks 30 cents, and pays 6."""

from __future__ import annotations

import json
from collections import Counter
from datetime import datetime, timedelta
from fractions import Fraction
from itertools import permutations
from pathlib import Path
from random import Random

import pytest

from coordinator.extensions.contracts.granting import EXPORT, IMPORT, Claim, grant
from tests.coordinator.extensions.contracts import exact_sales
from tests.gridaccord.retail.invoices.support import assert_books_add_up, edit, invoice, totals
from tests.gridaccord.support import gridaccord
from tests.support.diagnostics import raised

pytestmark = pytest.mark.slow
TARIFFS = """currency: EUR
time_zone: UTC
vat_percent: 0
supplier: {name: Valley, address: Road 1}
strict: true
accept: [vacant-meter]
"""
HOME = "tariffs: {home: {per_kwh: 30 ct/kWh, feed_in_per_kwh: 6 ct/kWh}}\n"
SALES = """sales:
  - {name: Roof, seller: A, buyer: [C, D], per_kwh: 16 ct/kWh, from: 2025-02-01}
  - {seller: B, buyer: [C, D], per_kwh: 12 ct/kWh, from: 2025-02-01}
"""
TWO_TARIFFS = HOME.replace("}}", "}, pump: {per_kwh: 18 ct/kWh, feed_in_per_kwh: 9 ct/kWh}}")
CENTS = {"home": (30, 6), "pump": (18, 9)}
MONTH = "2025-02"
DAYS = 4


def write_meter(folder, meter, energies_wh):
    """Write the import and export of each quarter of an hour."""
    times = [f"{datetime(2025, 2, 1) + timedelta(minutes=15 * step):%FT%R}Z" for step in range(len(energies_wh) + 1)]
    rows = [f"{times[step]},{times[step + 1]},{taken},{given}\n" for step, (taken, given) in enumerate(energies_wh)]
    (folder / "meters").mkdir(exist_ok=True)
    (folder / f"meters/{meter}.csv").write_text("start,end,import Wh,export Wh\n" + "".join(rows))


@pytest.fixture
def folder(tmp_path):
    (tmp_path / "tariffs.yaml").write_text(TARIFFS + HOME + SALES)
    rows = "".join(f"{name},M{name},home,2025-02-01,2025-02-01 02:00\n" for name in "ABCD")
    (tmp_path / "customers.csv").write_text("customer,meter,tariff,from,until\n" + rows)
    for name, net_kwh in {"A": (6, 2), "B": (2, 2), "C": (-3, -6), "D": (-1, -2)}.items():
        write_meter(tmp_path, f"M{name}", [(max(0, -kwh) * 250, max(0, kwh) * 250) for kwh in net_kwh] * 4)
    return tmp_path


def test_one_command_invoices_two_sellers_and_two_buyers(folder):
    assert totals(invoice(folder, MONTH, "--customer", "D")) == {"D": 0.59}
    ran = invoice(folder, MONTH)
    assert totals(ran) == {"A": -0.98, "B": -0.42, "C": 1.77, "D": 0.59}
    buyer = ran.json["invoices"][-1]
    assert buyer["saved"] == 0.93
    assert "trading has saved you 0.93 EUR" in Path(buyer["file"]).read_text("utf-8")
    assert "Bought by contract (Roof (A)) 3.750 kWh at 0.16 EUR/kWh" in gridaccord("verify", buyer["file"]).out
    edit(Path(buyer["file"]), "you 0.93", "you 9.93")
    assert gridaccord("verify", buyer["file"]).code == 1
    edit(folder / "tariffs.yaml", "16 ct", "56 ct")
    dearer = next(entry for entry in invoice(folder, MONTH).json["invoices"] if entry["customer"] == "C")
    assert "trading has cost you 0.57 EUR" in Path(dearer["file"]).read_text("utf-8")
    assert_books_add_up(folder)


def test_a_folder_without_tariffs_invoices_only_the_sales_of_all_meters(folder):
    edit(folder / "tariffs.yaml", HOME, "")
    edit(folder / "tariffs.yaml", "[C, D]", "C")
    edit(folder / "customers.csv", "home", "")
    edit(folder / "customers.csv", "D,MD", "C,MD")
    ran = invoice(folder, MONTH)
    assert totals(ran) == {"A": -0.80, "B": -0.36, "C": 1.16}
    assert not any("saved" in entry for entry in ran.json["invoices"])


@pytest.mark.parametrize(
    ("old", "new", "error"),
    [
        ("seller: B", "seller: MB", "sales[1]: 'MB' is not known"),
        ("seller: B", "seller: A", "sales[1]: A still sells to C in sales[0]"),
        ("B, buyer: [C, D]", "B, buyer: B", "B would sell to itself"),
        ("12 ct/kWh", "12", "with its unit"),
        ("12 ct/kWh", "0.12 USD/kWh", "sales[1] has a price in USD"),
        ("name: Roof", "until: 2025-02-01", "`until` is not after `from`"),
    ],
)
def test_a_wrong_sale_gets_its_place_and_remedy(folder, old, new, error):
    edit(folder / "tariffs.yaml", old, new)
    ran = invoice(folder, MONTH)
    assert ran.code
    assert error in ran.err


@pytest.mark.parametrize(
    ("old", "new", "doubt"),
    [("12 ct", "12 EUR", "12 EUR a kWh is unusual"), ("B, buyer: [C, D]", "C, buyer: B", "C exports nothing")],
)
def test_an_unlikely_sale_is_a_doubt(folder, old, new, doubt):
    edit(folder / "tariffs.yaml", "strict: true", "strict: false")
    edit(folder / "tariffs.yaml", old, new)
    assert doubt in raised("unlikely-sale", invoice(folder, MONTH).json["diagnostics"])


def test_fractions_of_a_wh_do_not_add_up():
    claims = [Claim(0, "roof", buyer, 10) for buyer in "AB"]
    metered_wh = {("roof", EXPORT): 10, ("A", IMPORT): 10, ("B", IMPORT): 20}
    carried = [0, 0]
    assert sum(grant(claims, metered_wh, carried)[0] for _ in range(300)) == 1000


@pytest.mark.sample(1)
@pytest.mark.parametrize("seed", range(100))
def test_each_customer_has_its_exact_total_before_and_after_corrections(tmp_path, seed):
    """The tenant G follows F. A community shares what the sales leave. Then a meter and the move are corrected.

    Two customers have a second meter, whose name comes first or last. One changes its tariff, and sales their price.
    """
    random = Random(seed)
    members = random.sample("ABCDE", 3)
    sales = []
    for seller, buyer in random.sample([*permutations("ABCDEFG", 2)], random.randint(6, 20)):
        days = range(random.choice((1, 1, 2)), random.choice((3, 9, 9)))
        percent = random.choice((100, 100, 35))
        changes_on = random.choice((days.stop, days.start + 1))
        for part in filter(None, (range(days.start, changes_on), range(changes_on, days.stop))):
            sales.append((seller, buyer, part, random.randint(5, 25), percent, days.start))
    listed = [
        {"seller": seller, "buyer": buyer, "per_kwh": f"{cents} ct/kWh", "share_percent": percent}
        | {"from": f"{MONTH}-0{days.start}", "until": f"{MONTH}-0{days.stop}"}
        for seller, buyer, days, cents, percent, _ in random.sample(sales, len(sales))
    ]
    # Lines are not rounded to cents, since that would hide errors of some cents.
    settings = TARIFFS.replace("vat_percent: 0", "vat_percent: 20\nround_to: 0.000001")
    community = "communities: {street: {key: by_use, buy_per_kwh: 14 ct/kWh, sell_per_kwh: 11 ct/kWh}}\n"
    (tmp_path / "tariffs.yaml").write_text(f"{settings}{TWO_TARIFFS}{community}sales: {json.dumps(listed)}")
    second_meters = {f"{random.choice('0Z')}{name}": name for name in random.sample("ABCDE", 2)}
    switcher = random.choice("ABCDE")
    meters = [*"ABCDEF", *second_meters]
    energies_wh = {}
    for changed in (meters, [random.choice(meters)]):
        for meter in changed:
            energies_wh[meter] = [
                [max(0, random.randint(-1000, 2500)) * (step % 4 == 0) for _ in "ie"] for step in range(96 * DAYS)
            ]
            write_meter(tmp_path, meter, energies_wh[meter])
        moves_on = random.randint(2, DAYS)
        homes = [(name, name, "home", range(1, 3 if name == switcher else DAYS + 1)) for name in "ABCDE"]
        homes += [(switcher, switcher, "pump", range(3, DAYS + 1))]
        homes += [(name, meter, "pump", range(1, DAYS + 1)) for meter, name in second_meters.items()]
        homes += [("F", "F", "home", range(1, moves_on)), ("G", "F", "home", range(moves_on, DAYS + 1))]
        rows = [
            f"{name},{meter},{tariff},{'street' * (meter in members)},{MONTH}-0{days.start},{MONTH}-0{days.stop}\n"
            for name, meter, tariff, days in homes
        ]
        (tmp_path / "customers.csv").write_text("customer,meter,tariff,community,from,until\n" + "".join(rows))
        exact = exact_cents(sales, homes, members, energies_wh)
        ran = invoice(tmp_path, MONTH)
        assert not ran.code, ran.err
        assert totals(ran) == pytest.approx({name: float(cents / 100) for name, cents in exact.items()}, abs=0.005)


def exact_cents(sales, homes, members, energies_wh):
    owed = Counter()
    with_vat = Fraction(6, 5)
    for step in range(0, 96 * DAYS, 4):
        day = 1 + step // 96
        present = {meter: (name, tariff) for name, meter, tariff, days in homes if day in days}
        of_meters = [{meter: Fraction(energies_wh[meter][step][way], 1000) for meter in present} for way in (0, 1)]
        metered = [
            {name: sum(kwh for meter, kwh in of_way.items() if present[meter][0] == name) for name in "ABCDEFG"}
            for of_way in of_meters
        ]
        imports, exports = map(dict, metered)
        claims = [
            (rank, seller, buyer, Fraction(percent, 100) * (day in days))
            for seller, buyer, days, _, percent, rank in sales
        ]
        for (seller, buyer, _, cents, *_), kwh in zip(sales, exact_sales.sold(claims, exports, imports), strict=True):
            owed.update({buyer: kwh * cents * with_vat, seller: -kwh * cents})
            exports[seller] -= kwh
            imports[buyer] -= kwh
        # Each meter keeps the same part of its energy as its customer does.
        taken, given = (
            {meter: kwh and kwh * left[present[meter][0]] / whole[present[meter][0]] for meter, kwh in of_way.items()}
            for of_way, left, whole in zip(of_meters, (imports, exports), metered, strict=True)
        )
        all_taken, all_given = (sum(left[meter] for meter in members) for left in (taken, given))
        for meter, (name, tariff) in present.items():
            asks, pays = CENTS[tariff]
            shared = min(all_taken, all_given) * (meter in members)
            owed[name] += taken[meter] * (asks - (shared and (asks - 14) * shared / all_taken)) * with_vat
            owed[name] -= given[meter] * (pays + (shared and (11 - pays) * shared / all_given))
    return owed
