"""Many households trade on a market. Its price is 6 cents, and the tariff asks 30 and pays 6."""

from __future__ import annotations

from dataclasses import replace

import pytest

from coordinator.extensions.contracts.chain import CONTRACTS, RegionContracts, grants, id_of
from coordinator.extensions.contracts.claims import Role, standing_of
from coordinator.extensions.contracts.templates import TEMPLATES
from coordinator.extensions.contracts.terms import PPM, Offset
from coordinator.extensions.retail.records import Month
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region_records import NamedResource, Resource
from coordinator.interval.statements.topics import Interval, Step
from coordinator.ledger.errors import BooksBroken
from coordinator.ledger.machine.versions import Rule
from protos.gridaccord.v1 import ledger_pb2 as pb
from tests.coordinator.extensions.contracts.economy_support import history_of, objections
from tests.coordinator.extensions.retail.test_trades import PRICES, supplied
from tests.coordinator.extensions.retail.town import CENT, HOUSES, MONTH, START_S, Town, sale
from tests.coordinator.ledger.test_changes import signal
from tests.support.diagnostics import raised

pytestmark = pytest.mark.slow
ANNA, BEN, CLEO, DAN, _ = HOUSES
LATER_S = START_S + 3600
HOUR = Interval(LATER_S, 3600)
FORMULA = sale().formula
TWO_SELLERS = [sale(ANNA, BEN), sale(CLEO, BEN)]
TWO_BY_TWO = [sale(seller, buyer, cents) for seller, cents in ((ANNA, 16), (BEN, 12)) for buyer in (CLEO, DAN)]


def street(contracts, **options):
    town = Town(**options)
    town.send("alice", "price_list", PRICES)
    for house in HOUSES[:4]:
        assert town.supply(house.upper(), town.row(house)) == ""
    assert {town.contract(terms, "alice") for terms in contracts} == {""}
    return town


def bill(town, exports_kwh, imports_kwh):
    for way, energies_kwh in (("injected", exports_kwh), ("withdrawn", imports_kwh)):
        for house, kwh in zip(HOUSES, energies_kwh, strict=False):
            town.energy_wh[f"{house.upper()}.{way}"][4] = 1000 * kwh
    if not RegionIntervals.of(town.view).positions(HOUR):
        town.clear(0)
        town.clear(1)
        town.bill(0)
    town.bill(1)


def paid_cents(town, contracts):
    assert objections(history_of(town.chain)) == []
    return [RegionContracts.of(town.view).payment(HOUR, id_of(terms)) / CENT for terms in contracts]


def whole_plant(buyer):
    values = ("share_ppm", PPM), ("shared_price", 15 * 10**7)
    formula = TEMPLATES["community_fixed"].formula
    return replace(sale(ANNA, buyer), resources=(buyer.upper(), "ANNA"), formula=formula, values=values)


HALVES = [replace(sale(ANNA, buyer), covers_ppm=PPM // 2) for buyer in (BEN, CLEO)]
WITH_FEES = [replace(terms, formula=f"{FORMULA} + 50000") for terms in TWO_SELLERS]
CASES = {
    "two sellers": (TWO_SELLERS, [3, 0, 3], [0, 4], [-36, 60, -36]),
    "two buyers": ([sale(ANNA, BEN), sale(ANNA, CLEO)], [4], [0, 6, 2], [-60, 135, 45]),
    "older first": ([sale(ANNA, BEN, from_s=LATER_S), sale(ANNA, CLEO)], [4], [0, 6, 2], [-60, 150, 30]),
    "halves of an importing seller": (HALVES, [4], [2, 4], [18, 90, 0]),
    "formula of 0.7.0": ([replace(sale(), formula=FORMULA.replace(" - withdrawn_wh", ""))], [4], [2, 1], [27, 15]),
    "one roof sold twice": ([whole_plant(BEN), whole_plant(CLEO)], [4], [0, 4, 4], [-60, 90, 90]),
    "fees for two hours": (WITH_FEES, [3, 0, 3], [0, 4], [-46, 80, -46]),
}


@pytest.mark.parametrize("name", CASES)
def test_each_kwh_is_sold_and_bought_once(name):
    contracts, exports_kwh, imports_kwh, cents = CASES[name]
    town = street(contracts)
    bill(town, exports_kwh, imports_kwh)
    assert ([*town.invoice().values()][: len(cents)], town.warnings) == (cents, [])
    assert objections(history_of(town.chain)) == []
    assert town.books.invoices("alice", BEN)[0].lines[-1].is_mean == (contracts is WITH_FEES)


def test_two_by_two_share_pro_rata_in_each_hour_and_the_invoices_state_the_saving():
    town = street(TWO_BY_TWO)
    for device, kwh in {"ANNA.injected": 6, "BEN.injected": 2, "CLEO.withdrawn": 3, "DAN.withdrawn": 1}.items():
        town.energy_wh[device][0] = 1000 * kwh
    bill(town, [2, 2], [0, 0, 6, 2])
    assert [*town.invoice().values()] == [-98, -42, 177, 59]
    assert [invoice.saved / CENT for invoice in town.books.invoices("alice")] == [98 - 48, 42 - 24, 270 - 177, 90 - 59]


@pytest.mark.parametrize(("starts_s", "kwh"), [((START_S, LATER_S), [2, 2]), ((LATER_S, START_S), [1, 3])])
def test_a_buyer_in_another_region_and_a_neighbour_share_a_roof(starts_s, kwh):
    as_produced = TEMPLATES["purchase_as_produced"].formula
    half = replace(sale(ANNA, "bob", from_s=starts_s[0]), resources=("ANNA",), formula=as_produced, covers_ppm=PPM // 2)
    contracts = [replace(half, payer_region="B"), sale(from_s=starts_s[1])]
    town = street(contracts)
    bill(town, [4], [0, 3])
    assert paid_cents(town, contracts) == [9 * energy for energy in kwh]
    assert (town.invoice()[ANNA], town.warnings) == (-60, [])


def test_a_newer_tariff_refunds_and_prices_only_the_rest():
    formula = "billed + withdrawn_wh * strike / 1000000"
    contracts = [sale(), replace(sale("bob", BEN, 20, LATER_S), resources=("BEN",), formula=formula)]
    town = street(contracts)
    bill(town, [3], [0, 4])
    assert paid_cents(town, contracts) == [3 * (15 - 6), 20 - 6]


def test_running_contracts_keep_their_rule_and_new_ones_get_the_rest():
    town = street(TWO_SELLERS, version=7, epoch_length=5)
    assert signal(town.chain, "version", pb.Version(version=8)) == [""] * 3
    while not Rule.GRANTED_ENERGY.applies(town.view):
        town.chain.block()
    assert town.contract(sale(ANNA, DAN), "alice") == ""
    bill(town, [5, 0, 3], [0, 4, 0, 9])
    assert paid_cents(town, [*TWO_SELLERS, sale(ANNA, DAN)]) == [4 * 9, 3 * 9, 9]


def test_the_work_is_spread_over_blocks_and_survives_a_correction(monkeypatch):
    town = street(TWO_BY_TWO, payments_per_block=1)

    def claims():
        return len([*town.view.items(b"contracts/claimed/")])

    bill(town, [9, 1], [0, 0, 1, 9])
    while not claims():
        town.chain.block()
    assert claims() == 1
    bill(town, [6, 2], [0, 0, 3, 1])
    while RegionContracts.of(town.view).is_due(HOUR):
        town.chain.block()
        CONTRACTS.check(town.view)
    assert paid_cents(town, TWO_BY_TWO) == [22.5, 7.5, 4.5, 1.5]
    monkeypatch.setattr(grants, "SALES_MAX", 4)
    assert town.contract(sale(from_s=town.at(5)), "alice") == "too_many"


def test_final_sales_leave_no_entries():
    town = street([replace(sale(), until_s=HOUR.end_s)], parameters={"late_limit_s": "7200"})
    bill(town, [3], [0, 4])
    kinds = b"standing/", b"traded/", b"claimed/", b"granted/"
    assert all(any(town.view.items(b"contracts/" + kind)) for kind in kinds)
    for number in range(2, 8):
        town.clear(number)
    assert not any(any(town.view.items(b"contracts/" + kind)) for kind in kinds)


def test_the_checks_find_unfair_and_excessive_grants(monkeypatch):
    town = street(TWO_SELLERS)
    monkeypatch.setattr("coordinator.extensions.contracts.claims.grant", lambda *_: [3000, 1000])
    bill(town, [3, 0, 3], [0, 4])
    assert objections(history_of(town.chain)) == ["roof", "roof"]
    monkeypatch.setattr("coordinator.extensions.contracts.claims.grant", lambda *_: [3000, 3000])
    town.bill(1)
    with pytest.raises(BooksBroken, match="too much energy"):
        CONTRACTS.check(town.view)


@pytest.mark.parametrize(
    "formula",
    [f"{FORMULA} * 119 / 100", "group_withdrawn_wh * (strike - price) / 1000000", f"{FORMULA} + price / 1000"],
)
def test_a_formula_that_a_cut_would_falsify_is_firm(formula):
    assert standing_of(replace(sale(), formula=formula), {"ANNA": ANNA, "BEN": BEN}).role is Role.FIRM


def test_uncleared_time_is_named_and_gets_its_contract_with_a_bill_of_the_next_month():
    town = supplied(end=5)
    assert town.contract(sale(), "alice") == ""
    # In this time zone, February begins four hours into the market.
    turn_s = town.at(4)
    january, february = (
        Month(name, from_s, from_s + days * 86_400, (Offset(from_s, -4 * 3600),))
        for name, from_s, days in (("2025-01", turn_s - 31 * 86_400, 31), (MONTH.name, turn_s, 28))
    )
    for house in (ANNA, BEN):
        town.energy_wh[f"{house.upper()}.{'injected' if house == ANNA else 'withdrawn'}"][:20] = 750
    town.clear(0)
    town.bill(0)
    town.invoice(month=january)
    assert [*raised("contract-not-cleared", town.warnings).subjects] == ["ANNA", "BEN"]
    town.state(2, Step.GATE, b"")
    town.clear(4)
    town.bill(4, gaps=3)
    assert (town.invoice(month=january), town.warnings) == ({ANNA: -180, BEN: 180}, [])
    assert (town.invoice(month=february), town.warnings) == ({ANNA: -45, BEN: 45}, [])


@pytest.mark.parametrize(("version", "keepers"), [(7, []), (8, [ANNA, CLEO])])
def test_a_household_that_promises_nothing_keeps_its_score(version, keepers):
    """Anna has a supplier, and Cleo a small connection. Dan's has no limit."""
    town = supplied(version=version)
    small = NamedResource("CLEO", Resource("1", CLEO, "load", -14_000, 10_000))
    assert town.agree("connection", small, "carol", CLEO) == ""
    bill(town, [3, 0, 3, 3], [])
    scores = RegionIntervals.of(town.view).scores
    assert [house for house in (ANNA, CLEO, DAN) if scores.score(house) == 1000] == keepers
