"""In random streets, each party's total over the chain and the invoices equals a calculation in exact fractions.

That calculation knows no refunds or differences. It gives each kWh to a contract, the community or the tariff.
"""

from __future__ import annotations

from collections import Counter
from fractions import Fraction
from itertools import permutations
from random import Random

import pytest

from coordinator.extensions.contracts.chain import CONTRACTS, End, id_of
from coordinator.extensions.contracts.terms import RENT, Contracts
from coordinator.extensions.retail.module import SUPPLY
from coordinator.extensions.retail.records import Item
from coordinator.extensions.retail.tariffs import Community, Component, PriceList, Rate, SharingKey, Tariff, constant
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region_records import NamedResource, Resource
from tests.coordinator.extensions.contracts import exact_sales
from tests.coordinator.extensions.retail.town import CENT, HOUSES, START_S, Town, sale

INTERVALS = 10
SUPPLIERS = ("alice", "bob")
VAT = Fraction(1, 5)
BUY, SELL = 14, 11
"""The community's prices. All prices are in cents per kWh."""


class Street:
    """Many pairs have contracts. One house moves, one changes its supplier, and one is recorded only at the end."""

    def __init__(self, seed):
        self.random = random = Random(seed)
        self.steps = random.choice((1, 4))
        self.mover, self.switcher, self.latecomer = random.sample(HOUSES, 3)
        self.moves_at, self.switches_at = (random.randrange(1, INTERVALS) for _ in range(2))
        self.suppliers = {house: random.sample(SUPPLIERS, 2) for house in HOUSES}
        self.members = random.sample(HOUSES, random.randint(2, 5))
        ranges = {"early": (10, 20), "late": (21, 40), "fee": (1, 12), "feed_in": (1, 9)}
        self.tariffs = {name: {key: random.randint(*ends) for key, ends in ranges.items()} for name in SUPPLIERS}
        pairs = random.sample([*permutations(HOUSES, 2)], random.randint(4, 12))
        starts_s = [START_S + 900 * self.steps * number for number in (0, 0, 0, 2, 4)]
        self.sales = [(*pair, random.randint(5, 25), random.choice(starts_s)) for pair in pairs]
        self.spot = [Fraction(random.randint(-5_000, 30_000), 1000) for _ in range(INTERVALS)]
        self.town = Town(900 * self.steps, with_credit=(*SUPPLIERS, self.latecomer))

    def tenant(self, house, number):
        return "finn" if house == self.mover and number >= self.moves_at else house

    def supplier(self, house, number):
        return self.suppliers[house][house == self.switcher and number >= self.switches_at]

    def supply(self, house, *spans):
        community = "street" * (house in self.members)
        rows = [
            self.town.row(self.tenant(house, first), first, end, self.supplier(house, first), community)
            for first, end in spans
        ]
        assert self.town.supply(house.upper(), *rows) == ""

    def measure(self, number):
        for device in (f"{house.upper()}.{way}" for house in HOUSES for way in ("withdrawn", "injected")):
            for step in range(number * self.steps, (number + 1) * self.steps):
                self.town.energy_wh[device][step] = max(0, self.random.randint(-1500, 3000))
        self.town.bill(number)

    def run(self):
        town = self.town
        for name, cents in self.tariffs.items():
            energy = Component(Item.FROM_GRID, (Rate(cents["early"] * CENT, 0, 75), Rate(cents["late"] * CENT)))
            parts = energy, constant(Item.USED, cents["fee"] * CENT), constant(Item.TO_GRID, cents["feed_in"] * CENT)
            # Lines are not rounded to cents, since that would hide errors of some cents.
            town.send(name, "price_list", PriceList(0, "EUR", "UTC", 200_000, (Tariff.of("home", parts),), rounding=1))
        town.send("carol", "community", Community("street", "carol", 0, SharingKey.BY_USE, BUY * CENT, SELL * CENT))
        assert town.contract(sale(*self.sales[0])) == ""
        for house in sorted({*HOUSES} - {self.latecomer}):
            self.supply(house, (0, INTERVALS))
        contracts = Contracts(tuple(sale(*deal) for deal in self.sales[1:]))
        assert town.agree("contracts", contracts, *HOUSES, *SUPPLIERS) == ""
        for number in range(INTERVALS):
            if number == self.moves_at:
                self.move()
            if number == self.switches_at:
                self.supply(self.switcher, (0, number))
                self.supply(self.switcher, (number, INTERVALS))
            town.clear(number, int(self.spot[number] * 10**7))
            self.measure(number)
        self.supply(self.latecomer, (0, INTERVALS))

    def move(self):
        town = self.town
        # The tenant forgets to end every second purchase.
        for terms in [sale(*deal) for deal in self.sales if deal[1] == self.mover][::2]:
            assert town.send(self.mover, "end_contract", End(id_of(terms), town.at(self.moves_at))) == ""
        sold = NamedResource(self.mover.upper(), Resource("1", "finn", "load"))
        assert town.agree("connection", sold, "carol", "finn", self.mover) == ""
        self.supply(self.mover, (0, self.moves_at), (self.moves_at, INTERVALS))

    def booked_cents(self):
        town = self.town
        totals = Counter({name: town.on_chain(name) for name in (*HOUSES, "finn", *SUPPLIERS, "carol", RENT)})
        totals[RENT] -= RegionIntervals.of(town.view).total_owed()
        for supplier in SUPPLIERS:
            town.invoice(supplier)
            assert town.warnings == []
            for document in town.books.invoices(supplier):
                totals[document.customer] -= document.total
                totals.update({supplier: document.total - document.vat, "tax": document.vat})
        return {name: Fraction(micro, CENT) for name, micro in totals.items()}


def expected_cents(street, number):
    """Return what each party gains in an interval."""
    gains = Counter()
    steps = range(number * street.steps, (number + 1) * street.steps)
    taken, given = (
        {
            house: {step: Fraction(int(street.town.energy_wh[f"{house.upper()}.{way}"][step]), 1000) for step in steps}
            for house in HOUSES
        }
        for way in ("withdrawn", "injected")
    )
    supplier = {house: street.supplier(house, number) for house in HOUSES}

    def pay(payer, payee, cents):
        gains[payer] -= cents
        gains[payee] += cents

    def buy(house, seller, cents):
        pay(street.tenant(house, number), seller, cents)
        pay(street.tenant(house, number), "tax", cents * VAT)

    for house in HOUSES:
        buy(house, supplier[house], sum(taken[house].values()) * street.tariffs[supplier[house]]["fee"])
    current = [
        deal
        for deal in street.sales
        if deal[3] <= street.town.at(number) and (street.mover not in deal[:2] or number < street.moves_at)
    ]
    totals = ({house: sum(flows[house].values()) for house in HOUSES} for flows in (given, taken))
    energies = exact_sales.sold([(from_s, seller, buyer, 1) for seller, buyer, _, from_s in current], *totals)
    for (seller, buyer, price, _), kwh in zip(current, energies, strict=True):
        if kwh:
            buy(buyer, seller, kwh * price)
            for flows in (given[seller], taken[buyer]):
                flows.update({step: flows[step] * (1 - kwh / sum(flows.values())) for step in steps})
    for step in steps:
        all_taken, all_given = (sum(flows[house][step] for house in street.members) for flows in (taken, given))
        for house in HOUSES:
            shared = min(all_taken, all_given) * (house in street.members)
            bought = shared and shared * taken[house][step] / all_taken
            sold = shared and shared * given[house][step] / all_given
            tariff = street.tariffs[supplier[house]]
            price = tariff["early" if step < 5 else "late"]
            buy(house, supplier[house], bought * BUY + (taken[house][step] - bought) * price)
            earned = sold * SELL + (given[house][step] - sold) * tariff["feed_in"]
            pay(supplier[house], street.tenant(house, number), earned)
            pay(supplier[house], RENT, (taken[house][step] - given[house][step]) * street.spot[number])
    return gains


def assert_right(street):
    booked = street.booked_cents()
    expected = [expected_cents(street, number) for number in range(INTERVALS)]
    errors = {name: float(cents - sum(gains[name] for gains in expected)) for name, cents in booked.items()}
    assert max(map(abs, errors.values())) < 0.5, errors
    assert sum(booked.values()) == 0
    assert not any(street.town.cents(*{*HOUSES, "finn"} - {street.latecomer}))
    for module in (SUPPLY, CONTRACTS):
        module.check(street.town.view)


@pytest.mark.heavy(keep=["8", "49"])
@pytest.mark.sample(5)
@pytest.mark.parametrize("seed", range(100))
def test_each_party_has_its_total_before_and_after_corrections(seed):
    street = Street(seed)
    street.run()
    assert_right(street)
    final = street.town.books.invoices("alice")
    for number in street.random.sample(range(INTERVALS), 3):
        street.measure(number)
    assert_right(street)
    assert street.town.books.invoices("alice")[: len(final)] == final
