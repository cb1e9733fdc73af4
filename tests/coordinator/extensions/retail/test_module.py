"""The rules of the chain for contracts, invoices and payments. Alice and Bob are suppliers."""

from __future__ import annotations

from dataclasses import replace

import pytest

from coordinator.consensus.errors import DecodeError
from coordinator.extensions.contracts.terms import Offset
from coordinator.extensions.retail import module
from coordinator.extensions.retail.books import ACCOUNT, PREFIX, SupplyBooks, key_of
from coordinator.extensions.retail.counting import Facts
from coordinator.extensions.retail.courses import Amendment, blank_marks
from coordinator.extensions.retail.module import SUPPLY, Confirmed, Connections, Payments, Shares
from coordinator.extensions.retail.paid_in_v4 import paid_towards
from coordinator.extensions.retail.pricing import Quantity, Usage
from coordinator.extensions.retail.records import (
    DAY_S,
    FOREVER_S,
    Connection,
    CustomerAccount,
    Day,
    HourlyShares,
    Item,
    Month,
    Payment,
    Supply,
)
from coordinator.extensions.retail.tariffs import (
    Community,
    Formula,
    ListedSale,
    PriceList,
    PriceSeries,
    Rate,
    SharingKey,
    Tariff,
    constant,
)
from coordinator.ledger.errors import BooksBroken
from coordinator.ledger.formats.records import Device
from coordinator.ledger.machine.agreements import Accepted, Agreement
from coordinator.ledger.machine.handlers import CORE
from coordinator.ledger.machine.registry import add_participant
from coordinator.ledger.machine.state import Change
from tests.coordinator.ledger.support import TIME_MS, VALIDATORS, Chain, codes

FROM_S = TIME_MS // 1000 // DAY_S * DAY_S - 35 * DAY_S
MONTH = Month("2030-02", FROM_S, FROM_S + 28 * DAY_S, (Offset(FROM_S, 0),))
PRICES = PriceList(0, "EUR", "UTC", 200_000, (Tariff("home", (Rate(310_000),), feed_in_price=70_000),))
SUPPLY_OF_C1 = Supply(FROM_S, FOREVER_S, "C1", "alice", "alice", "home")


class Market(Chain):
    def __init__(self, **options):
        super().__init__(real=False, modules=(CORE, SUPPLY), **options)

    @property
    def books(self):
        return SupplyBooks.of(self.state.view)

    def send(self, kind, record, signer="alice"):
        return codes(self.add(self.transaction(signer, kind, record.encode())))[0]

    def connect(self, *supplies, signer="alice"):
        return self.send("connections", Connections(signer, (Connection("M1", supplies),)), signer)

    def confirm(self, taken_wh, validators=VALIDATORS[:3]):
        lines = Quantity(Item.FROM_GRID, "M1", "home", 0, taken_wh, 0), Quantity(Item.TO_GRID, "M1", "home", 0, 1500, 0)
        usage = Usage("C1", FROM_S, MONTH.until_s, lines, (Day(),))
        part = Confirmed("alice", MONTH.name, self.books.open_run(0).height, (usage,), True)
        return [self.send("signal", Change("invoices", part.encode()), name) for name in validators]


@pytest.fixture
def chain():
    chain = Market()
    assert [chain.send("price_list", PRICES), chain.connect(SUPPLY_OF_C1)] == ["", ""]
    return chain


def test_only_a_quorum_with_the_same_energy_issues_an_invoice(chain):
    assert chain.send("invoice_month", MONTH) == ""
    assert chain.confirm(100_050, ["alice"]) == ["not_validator"]
    chain.confirm(100_050, VALIDATORS[:2])
    chain.confirm(999_999, VALIDATORS[2:3])
    assert not chain.books.invoices("alice")
    assert chain.send("price_list", PRICES, "bob") == chain.connect() == "busy"
    chain.confirm(100_050, VALIDATORS[3:])
    (invoice,) = chain.books.invoices("alice")
    assert [line.amount for line in invoice.lines] == [31_020_000, -110_000], "halves are rounded away from zero"
    assert (invoice.vat, invoice.total) == (6_200_000, 37_110_000)
    assert chain.connect(SUPPLY_OF_C1) == ""


def test_only_a_meters_owner_amends_it_and_numbers_never_go_back(chain):
    amendments = module.Amendments((Amendment("M1.withdrawn", FROM_S, blank_marks([FROM_S]).tobytes()),))
    view = chain.state.view
    view.put(Device.key("M1.withdrawn"), Device("alice", "alice", bytes(32)).encode())
    chain.state = replace(chain.state, tree=view.tree)
    assert [chain.send("amendments", amendments, signer) for signer in ("bob", "alice")] == ["not_owner", ""]
    assert [chain.send("skip_numbers", module.UsedNumbers(last)) for last in (7, 6, 2**32)] == ["", *["bad_number"] * 2]
    chain.send("invoice_month", MONTH)
    assert chain.send("amendments", amendments) == "busy"
    chain.confirm(1000)
    assert [invoice.number for invoice in chain.books.invoices("alice")] == [8]
    for marks in (b"x", blank_marks([FROM_S - 1]).tobytes(), blank_marks([FROM_S + 1, FROM_S]).tobytes()):
        with pytest.raises(DecodeError):
            Amendment.decode(Amendment("M1.withdrawn", FROM_S, marks).encode())


def test_a_correction_is_a_credit_note_and_a_new_invoice(chain):
    seen = []
    for taken_wh in (100_000, 100_001, 90_000):
        chain.send("invoice_month", MONTH)
        chain.confirm(taken_wh)
        seen.append(chain.books.invoices("alice"))
    assert seen[0] == seen[1] == seen[2][:1], "a Wh that changes no amount is not worth a credit note"
    assert [(one.number, one.cancels, one.replaces) for one in seen[2]] == [(1, 0, 0), (2, 1, 0), (3, 0, 1)]
    assert [one.total for one in seen[2]] == [37_090_000, -37_090_000, 33_370_000]
    paid = Payment("C1", "invoice 1", FROM_S, 37_090_000)
    sent = [chain.send("payments", Payments((one,))) for one in (paid, paid, replace(paid, amount=1))]
    assert (sent, chain.books.account("alice", "C1").owed) == (["", "", "exists"], -3_720_000)
    view = chain.state.view
    SUPPLY.check(view)
    view.put(PREFIX + key_of(ACCOUNT, "alice", "C1"), CustomerAccount(33_370_001, paid.amount).encode())
    with pytest.raises(BooksBroken):
        SUPPLY.check(view)


def test_a_request_lapses_and_old_or_running_months_are_refused(chain):
    def shifted(days):
        from_s = FROM_S + days * DAY_S
        return Month("2030-01", from_s, from_s + 28 * DAY_S, (Offset(from_s, 0),))

    assert [chain.send("invoice_month", shifted(days)) for days in (-10, 10)] == ["too_late", "too_early"]
    assert chain.send("invoice_month", MONTH, "bob") == "no_prices"
    assert chain.send("invoice_month", MONTH) == ""
    chain.make(time_ms=TIME_MS + 3_600_000)
    assert chain.confirm(1, ["v0"]) == ["no_run"]
    assert chain.connect(SUPPLY_OF_C1) == ""


def test_a_connection_changes_its_supplier_and_operator_only_with_consent(chain):
    switch_s = FROM_S + 9 * DAY_S
    of_bob = Supply(switch_s, FOREVER_S, "7", "bob", "bob", "home")
    assert chain.connect(of_bob, signer="bob") == "supplied"
    assert chain.connect(SUPPLY_OF_C1, signer="bob") == "not_party"
    assert chain.connect(replace(SUPPLY_OF_C1, until_s=switch_s)) == ""
    of_bob = replace(of_bob, operator="carol")
    assert chain.connect(of_bob, signer="bob") == "not_party"
    content = Connections("bob", (Connection("M1", (of_bob,)),)).encode()
    agreement = Agreement(("bob", "carol"), TIME_MS + 10**6, "connections", content)
    assert [chain.send("propose", agreement, "bob"), chain.send("accept", Accepted(agreement.id), "carol")] == ["", ""]
    assert chain.connect(replace(of_bob, until_s=MONTH.until_s), signer="bob") == "", "leaving needs no consent"
    found = [(one.supplier, one.operator, one.from_s) for one in chain.books.connection("M1").supplies]
    assert found == [("alice", "alice", FROM_S), ("bob", "carol", switch_s)]


def test_only_its_manager_changes_a_community_or_admits_members(chain):
    community = Community("street", "bob", 0, SharingKey.BY_HOUR, 1, 1)
    assert [chain.send("community", community, name) for name in ("alice", "bob")] == ["not_manager", ""]
    assert chain.send("community", replace(community, manager="alice", from_s=9)) == "not_manager"
    assert chain.send("hourly_shares", Shares((HourlyShares("street", "M1", FROM_S, (5,)),))) == "not_manager"
    assert chain.connect(replace(SUPPLY_OF_C1, community="street")) == "not_party"


def test_the_work_that_a_participant_can_ask_for_is_limited(chain, monkeypatch):
    monkeypatch.setattr(module, "CONTRACTS_MAX", 0)
    assert chain.send("invoice_month", MONTH) == "too_many"
    view = chain.state.view
    add_participant(view, "key-1", chain.key("key-1"))
    chain.state = replace(chain.state, tree=view.tree)
    assert chain.send("price_list", PRICES, "key-1") == "not_supplier"


def test_a_chain_takes_components_instalments_and_quarters():
    chain = Market()
    quarter = Month("2030-Q1", FROM_S - 60 * DAY_S, MONTH.until_s, (Offset(FROM_S - 60 * DAY_S, 0),))
    usage = Usage("C1", quantities=(Quantity(Item.MONTHS, "M1", "home", 0, 1, 0),))
    sent = [
        chain.send("price_list", replace(PRICES, tariffs=(Tariff.of("home", [constant(Item.MONTHS, 1)]),))),
        chain.send("community", Community.of("street", "alice", 0, SharingKey.BY_OPERATOR, ())),
        chain.send("payments", Payments((Payment("C1", "a", FROM_S, 1, is_instalment=True),))),
        chain.send("invoice_month", quarter),
        chain.send("signal", Change("invoices", Confirmed("alice", MONTH.name, 1, (usage,), True).encode()), "v0"),
    ]
    assert sent == ["", "", "", "too_late", "no_run"]
    assert chain.send("price_series", PriceSeries("p.csv", FROM_S, (1,))) == ""
    assert Tariff.of("home", PRICES.tariffs[0].components) == PRICES.tariffs[0], "simple tariffs keep their encoding"


@pytest.mark.parametrize(
    ("instalments", "others", "invoiced_before", "replaced_total", "paid"),
    [
        pytest.param({}, {5: 100}, 100, None, 0, id="a payment for the last invoice"),
        pytest.param({}, {-25: 120, 5: 120, 35: 120}, 110, None, 130, id="advances"),
        pytest.param({}, {35: 100, 65: 80}, 0, 100, 100, id="a paid invoice is replaced"),
        pytest.param({-25: 50, 5: 50, 35: 50}, {}, 90, None, 50, id="the rest of the last invoice is open"),
        pytest.param({5: 50, 35: 50}, {}, 0, 70, 50, id="the rest of a replaced invoice is open"),
        pytest.param({5: 50, 35: 50}, {40: 20}, 0, 70, 70, id="the rest of a replaced invoice is paid"),
        pytest.param({5: 50, 35: 50}, {40: -20}, 0, 30, 30, id="a replaced invoice has led to a refund"),
    ],
)
def test_the_payments_that_an_invoice_deducts(instalments, others, invoiced_before, replaced_total, paid):
    payments = [
        Payment("C1", "a", FROM_S + day * DAY_S, amount, by_day is instalments)
        for by_day in (instalments, others)
        for day, amount in by_day.items()
    ]
    assert paid_towards(MONTH, payments, invoiced_before, replaced_total) == paid


def test_a_chain_takes_formulas_limits_and_joined_peaks():
    chain = Market()
    energy = constant(Item.FROM_GRID, 1)
    changes = {"formula": Formula("1 Wh", "1", ())}, {"known_as": "use"}, {"rates": (Rate(0, series="p", at_least=0),)}
    lists = [replace(PRICES, tariffs=(Tariff.of("home", [replace(energy, **change)]),)) for change in changes]
    sent = [chain.send("price_list", prices) for prices in (*lists, replace(PRICES, has_peak_by_price=True))]
    usage = Usage("C1", facts=(Facts("M1", "home", 0, ()),))
    sent.append(
        chain.send("signal", Change("invoices", Confirmed("alice", MONTH.name, 1, (usage,), True).encode()), "v0")
    )
    assert sent == ["", "", "", "", "no_run"]


def test_a_chain_takes_true_quantities_and_continued_sales():
    chain = Market()
    continued = ListedSale("C1", "C2", 1, FROM_S, continued_s=0)
    for prices in (replace(PRICES, has_true_quantities=True), replace(PRICES, sales=(continued,))):
        assert chain.send("price_list", prices) == ""
        assert (chain.send("connections", Connections("alice", (Connection("M9", ()),), quote=prices))) == ""
