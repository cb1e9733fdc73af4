"""Each kWh is paid once, and only by those who have agreed. The tariff asks 30 cents, and pays 6."""

from __future__ import annotations

from dataclasses import replace

import pytest

from coordinator.extensions.contracts.chain import End, RegionContracts, id_of
from coordinator.extensions.contracts.templates import TEMPLATES
from coordinator.extensions.contracts.terms import Contracts
from coordinator.extensions.retail.module import Connections
from coordinator.extensions.retail.records import Connection, Item
from coordinator.extensions.retail.tariffs import PriceList, Rate, Tariff, VatRate
from coordinator.ledger.errors import Rejected
from gridaccord.cli.accounts import bills
from tests.coordinator.extensions.retail.town import MONTH, START_S, Town, sale
from tests.support.diagnostics import raised

PRICES = PriceList(0, "EUR", "UTC", 0, (Tariff("home", (Rate(300_000),), feed_in_price=60_000),))


def supplied(end=2, **options):
    town = Town(**options)
    assert town.send("alice", "price_list", PRICES) == town.send("bob", "price_list", PRICES) == ""
    assert town.supply("ANNA", town.row("anna", end=end)) == town.supply("BEN", town.row("ben", end=end)) == ""
    return town


def test_the_operator_only_carries_a_contract_between_households():
    town = Town(with_credit=("ben",))
    assert town.agree("contracts", Contracts((sale(),)), "anna", "carol") == "not_party"
    code, accepted = town.propose("carol", "contracts", Contracts((sale(),)), ("anna", "ben"))
    assert [code, town.send("carol", "accept", accepted), town.send("anna", "accept", accepted)] == [
        "",
        "not_party",
        "",
    ]
    assert not RegionContracts.of(town.view).all()
    assert town.send("ben", "accept", accepted) == ""
    assert town.send("carol", "end_contract", End(id_of(sale()), town.at(1))) == "no_contract"
    town.sunny_hour()
    assert town.cents("anna", "ben", "carol") == [18 + 27, -24 - 27, 0]


def test_households_without_money_pay_only_their_invoices():
    town = supplied()
    assert town.contract(sale()) == "not_party"
    assert town.contract(sale(), "alice") == ""
    town.sunny_hour()
    assert town.invoice() == {"anna": -3 * 15, "ben": 3 * 15 + 30}
    assert (town.cents("anna", "ben", "alice"), town.warnings) == ([0, 0, -6], [])
    line = town.books.invoices("alice", "ben")[0].lines[-1]
    assert (line.item, line.quantity, line.price) == (Item.FROM_CONTRACT, 3000, 150_000)
    for reader in ("ben", "alice"):
        rows = bills._rows(town.view, "A", reader, 1)
        assert [(row.paid, row.supplier) for row in rows if row.resource == "BEN"] == [(-0.24, "alice")]


def test_nobody_takes_a_roofs_revenue_without_its_owner():
    town = Town()
    assert town.supply("ANNA", town.row("anna"), parties=()) == "not_party"
    assert town.supply("ANNA", town.row("ben")) == ""
    assert town.supply("SHED", town.row("ben")) == "no_resource"
    town.sunny_hour()
    assert town.cents("anna", "alice") == [18, 0]


def test_a_supplier_alone_can_only_give_up_the_future():
    town = supplied()
    town.sunny_hour()
    row = town.row("anna")
    for other in (town.row("anna", 1), town.row("anna", end=3), replace(row, party=""), replace(row, customer="x")):
        assert town.supply("ANNA", other, parties=()) == "not_party"
    assert town.supply("ANNA", town.row("anna", end=1), parties=()) == ""
    town.sunny_hour(1)
    assert town.cents("anna") == [18]


def test_a_customer_cannot_slip_in_a_contract_before_it_accepts_the_supply():
    town = Town()
    record = Connections("alice", (Connection("BEN", (town.row("ben"),)),))
    code, accepted = town.propose("alice", "connections", record, ("alice", "ben", "carol"))
    assert code == town.send("carol", "accept", accepted) == town.contract(sale(cents=10**6)) == ""
    assert town.send("ben", "accept", accepted) == "new_contract"


def test_a_late_change_of_supplier_shifts_no_bill_and_is_named():
    town = supplied()
    town.sunny_hour()
    town.sunny_hour(1)
    assert town.supply("BEN", town.row("ben", end=1)) == town.supply("BEN", town.row("ben", 1, supplier="bob")) == ""
    assert town.invoice("bob") == {"ben": 120}
    assert town.cents("ben", "bob") == [0, 0]
    assert [*raised("billed-to-other", town.warnings).subjects] == ["BEN"]


def test_what_a_supplier_cannot_advance_is_not_invoiced():
    town = supplied(with_credit=("ben",))
    assert town.contract(sale(), "alice") == ""
    town.sunny_hour()
    assert (town.invoice(), town.cents("anna", "ben")) == ({"anna": -45, "ben": 75 - 27}, [0, -27])


def test_a_debt_stays_between_the_neighbours():
    town = supplied(with_credit=())
    assert town.contract(sale(), "alice") == ""
    town.sunny_hour()
    assert town.invoice() == {"anna": -45 + 27, "ben": 75 - 27}
    assert RegionContracts.of(town.view).find(id_of(sale())).owed == 270_000


def test_the_supplier_bears_the_share_of_a_deficit():
    town = supplied(deficit_threshold=0)
    town.energy_wh["ANNA.injected"][0] = 1000
    town.clear(0)
    town.bill(0)
    assert town.cents("anna", "alice") == [0, 6 - 6]


def test_a_correction_during_a_run_lets_it_begin_anew():
    town = supplied()
    assert town.contract(sale(), "alice") == ""
    town.sunny_hour()
    town.send("alice", "invoice_month", MONTH)
    town.energy_wh["ANNA.injected"][:4] = 500
    early = town.confirmation()
    raised("contract-energy-unsure", town.warnings)
    town.bill(0)
    assert town.confirm(early) == {"no_run"}
    final = town.confirmation()
    town.sunny_hour(1)
    assert town.confirm(final) == {"no_run"}
    assert town.confirm(town.confirmation()) == {""}
    assert (town.books.account("alice", "ben").owed, town.warnings) == (900_000 + 750_000, [])


def test_an_hour_without_a_market_is_covered_too():
    town = supplied(end=3)
    assert town.contract(sale(), "alice") == ""
    town.sunny_hour()
    town.energy_wh["ANNA.injected"][4] = town.energy_wh["BEN.withdrawn"][5] = 2000
    town.clear(2)
    town.bill(2, gaps=1)
    assert (town.invoice(), town.warnings) == ({"anna": -75, "ben": 105}, [])


def test_a_contract_follows_a_change_of_vat():
    town = supplied()
    town.send("alice", "price_list", replace(PRICES, dated_vat=(VatRate(0, 0), VatRate(START_S + 3600, 200_000))))
    town.contract(sale(), "alice")
    town.sunny_hour()
    town.sunny_hour(1)
    assert town.invoice() == {"anna": -90, "ben": 75 + 90}


def test_two_contracts_of_version_7_cover_no_kwh_twice():
    """Ben buys 6 kWh and uses 4. The other two go to the market, at a loss of 9 cents each."""
    town = supplied(version=7)
    assert town.contract(sale(), "alice") == town.contract(sale("cleo"), "alice") == ""
    town.energy_wh["CLEO.injected"][0] = 3000
    town.sunny_hour()
    assert town.invoice()["ben"] == 4 * 15 + 2 * 9
    assert [*raised("contract-energy-unsure", town.warnings).subjects] == ["BEN"]


@pytest.mark.parametrize(("factor", "anna", "cleo"), [(1, 9, 9), (2, 60 - 30 - 12, 0)])
def test_half_a_roof_of_version_7_needs_the_sellers_whole_import(factor, anna, cleo):
    """Anna exports 4 kWh and imports 2. Ben takes his half, and Cleo uses nothing."""
    town = supplied(version=7)
    assert town.supply("CLEO", town.row("cleo")) == ""
    formula = sale().formula.replace("- withdrawn_wh", f"- {factor} * withdrawn_wh")
    for buyer in ("ben", "cleo"):
        assert town.contract(replace(sale(buyer=buyer), formula=formula, covers_ppm=500_000), "alice") == ""
    town.energy_wh["ANNA.injected"][0] = town.energy_wh["BEN.withdrawn"][0] = 4000
    town.energy_wh["ANNA.withdrawn"][1] = 2000
    town.clear(0)
    town.bill(0)
    assert town.invoice() == {"anna": anna, "ben": 30 + 60, "cleo": cleo}
    assert bool(town.warnings) == bool(cleo)


def test_a_purchase_that_omits_the_buyers_meter_is_named():
    town = supplied()
    terms = replace(sale(), resources=("ANNA",), formula=TEMPLATES["purchase_as_produced"].formula)
    assert town.contract(terms, "alice") == ""
    town.sunny_hour()
    assert town.invoice()["ben"] == 120
    assert [*raised("contract-energy-unsure", town.warnings).subjects] == ["BEN"]


@pytest.mark.slow
def test_an_invoice_stays_when_a_market_ahead_of_the_clock_drops_its_bills():
    limits = {"late_limit_s": str(25 * 3600), "early_limit_s": str(10**9)}
    town = supplied(time_ms=START_S * 1000, parameters=limits)
    assert town.contract(sale(), "alice") == ""
    town.sunny_hour()
    assert town.invoice()["ben"] == 75
    for number in range(1, 29):
        town.clear(number)
    with pytest.raises(Rejected, match="2025-02 is final"):
        town.invoice()
    assert town.books.account("alice", "ben").owed == 750_000


@pytest.mark.parametrize(
    ("name", "cents", "is_sure"),
    [("community_fixed", 5 + 98, True), ("community_ranked", 21 + 30, True), ("network_fee", 6 + 120, True),
     ("block_tariff", 4 * 8, False)],
)  # fmt: skip
def test_other_templates_cover_their_energy(name, cents, is_sure):
    town = supplied(end=1)
    template = TEMPLATES[name]
    terms = replace(sale(), formula=template.formula, values=tuple(sorted(template.values.items())))
    assert town.contract(replace(terms, resources=("BEN", "ANNA"), covers_ppm=template.covers_ppm), "alice") == ""
    town.sunny_hour()
    assert (town.invoice()["ben"], not town.warnings) == (cents, is_sure)
