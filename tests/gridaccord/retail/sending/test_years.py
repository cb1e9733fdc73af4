"""Seeded years of a supplier. The chain's handlers, the journal and the choice of orders are real; energy is drawn."""

import asyncio
import csv
import random
from collections import Counter, defaultdict
from decimal import Decimal
from types import SimpleNamespace

import pytest

from coordinator.extensions.retail import module
from coordinator.extensions.retail.books import PREFIX, RUN
from coordinator.extensions.retail.pricing import Quantity, Usage
from coordinator.extensions.retail.records import DAY_S, FOREVER_S, Connection, Day, Item, Payment, Supply
from coordinator.ledger.formats.records import PROTOCOL, Protocol
from coordinator.ledger.formats.state_tree import StateTree
from coordinator.ledger.machine.view import Context, Records, View
from gridaccord.retail.documents.ordered import record_orders
from gridaccord.retail.documents.writing import OPEN_ITEMS, write_open_items
from gridaccord.retail.invoices.ledger import Ledger
from gridaccord.retail.invoices.scratch import ScratchCalls, scratch_view
from gridaccord.retail.invoices.tariffs import read_tariffs
from gridaccord.retail.sending.batch import Sender
from tests.gridaccord.retail.sending.support import IBAN, TARIFFS

ME = "supplier"
EURO = 10**6
DEBITED = "AB"
PAYING = "CD"
"""These have no bank details, and transfer what each page asks for. D never gets a credit or a lower invoice."""


class LedgerWithoutBlocks(Ledger):
    def last_block(self):
        return 0, 0


class SenderWithoutFiles(Sender):
    async def _letters(self, *_):
        return {}

    def _bank_files(self, *_):
        return ()


class Year:
    def __init__(self, folder, view, seed):
        self.folder = folder
        self.draw = draw = random.Random(seed)
        view.put(PROTOCOL, Protocol(5, 5, 5).encode())
        self.ledger = LedgerWithoutBlocks(folder, folder, view, ScratchCalls(view, ME, SimpleNamespace(chain_id=b"")))
        (folder / "tariffs.yaml").write_text(TARIFFS, encoding="utf-8")
        rows = [f"{name},{name},M{name},2025-01-01,{IBAN},M-{name},2024-12-01" for name in DEBITED]
        rows += [f"{name},{name},M{name},2025-01-01,,," for name in PAYING]
        (folder / "customers.csv").write_text("\n".join(["customer,name,meter,from,iban,mandate,mandate_date", *rows]))
        self.settings = read_tariffs(folder)
        self.months = [self.settings.month(f"2025-{month:02}") for month in range(1, 13)]
        self.period_months = draw.choice((1, 1, 3))
        self.now_s = self.months[0].from_s
        self.supplies = {}
        for name in DEBITED + PAYING:
            from_s = self.now_s + draw.choice((0, 0, draw.randrange(100))) * DAY_S
            until_s = draw.choice((FOREVER_S, self.now_s + draw.randrange(150, 360) * DAY_S))
            self.supplies[name] = Supply(from_s, until_s, name, ME, ME, "home")
        self.instalments = {name: draw.choice((0, 0, 20, 60)) * (name != "D") for name in self.supplies}
        self.energy_kwh = {}
        self.paid = Counter()
        self.asked = {}
        self.at_bank = []
        self.unsent = set()

    async def submit(self, kind, record):
        await self.ledger.submit([(kind, record.encode())])

    async def pay(self, name, amount, reference, at_s=None, is_instalment=False):
        self.paid[name] += amount
        mark = "".join(self.draw.choices("xyz", k=16))
        payment = Payment(name, f"{reference} {mark}", at_s or self.now_s, amount, is_instalment)
        await self.submit(module.ADD_PAYMENTS, module.Payments((payment,)))

    def invoice(self, period, customers=()):
        usages = []
        for name, supply in self.supplies.items():
            if (period.name, name) in self.energy_kwh and name in (customers or self.supplies):
                energies = zip((Item.FROM_GRID, Item.TO_GRID), self.energy_kwh[period.name, name], strict=True)
                lines = tuple(Quantity(item, f"M{name}", "home", 0, 1000 * kwh, 0) for item, kwh in energies)
                span_s = max(supply.from_s, period.from_s), min(supply.until_s, period.until_s)
                usages.append(Usage(name, *span_s, lines, (Day(),)))
        view, books = self.ledger.view, self.ledger.books
        last = books.last_number(ME)
        view.put(PREFIX + RUN, module.new_run(view, ME, period, 0, 1, customers).encode())
        context = Context(view, SimpleNamespace(time_ms=0), Records(view, PREFIX), ME)
        module.SUPPLY.changes[module.INVOICES](context, module.Confirmed(ME, period.name, 0, (*usages,), True).encode())
        for name, number in books.valid_numbers(ME, period.name).items():
            if number > last:
                self.unsent.add(number)
                if name in PAYING:
                    self.asked[name, period.name] = books.invoice(ME, name, number)

    def measure(self, period, name):
        sold_kwh = self.draw.choice((0, 0, self.draw.randrange(2000))) * (name != "D")
        least_kwh = self.energy_kwh.get((period.name, name), (1, 0))[0] if name == "D" else 1
        self.energy_kwh[period.name, name] = least_kwh + self.draw.randrange(400), sold_kwh

    def account(self, name):
        """A kWh costs 0.30, and one that is sold earns 0.10. Only the drawn energy and the money count."""
        energies = [energy for (_, customer), energy in self.energy_kwh.items() if customer == name]
        invoiced = sum(self.total(*energy) for energy in energies)
        return invoiced - self.paid[name]

    @staticmethod
    def total(bought_kwh, sold_kwh):
        return bought_kwh * 300_000 - sold_kwh * 100_000

    def open_items(self):
        write_open_items(self.folder, self.ledger)
        rows = defaultdict(list)
        with (self.folder / OPEN_ITEMS).open(encoding="utf-8-sig") as stream:
            for row in csv.DictReader(stream):
                rows[row["customer"]].append(row | {key: int(Decimal(row[key]) * EURO) for key in ("open", "due")})
        for name in self.supplies:
            assert sum(row["open"] for row in rows[name]) == self.account(name)
        return rows

    async def send(self, whole_balance=False):
        before = self.open_items()
        sender = SenderWithoutFiles(self.folder, self.ledger, self.settings, [])
        batch = await sender.write(None if sender.outbox.batches else 1, whole_balance, lambda text: None)
        for order in batch.orders if batch else ():
            named = [row for row in before[order.customer] if int(row["number"] or 0) in order.invoices]
            assert order.amount == sum(row["due"] for row in named)
            assert whole_balance or {*order.invoices} <= self.unsent
        if batch and batch.orders and self.draw.random() < 0.15:
            refused = sender.cancel([batch.orders[0].file])
            again = await sender.write(None, False, lambda text: None)
            assert [(order.customer, order.amount) for order in again.orders] == [
                (order.customer, order.amount) for order in refused
            ]
            self.at_bank += again.orders
        self.at_bank += [order for order in (batch.orders if batch else ()) if not order.is_cancelled]
        self.unsent.clear()
        await record_orders(sender.outbox, self.ledger, "UTC")

    async def move_money(self, chance):
        draw = self.draw
        for order in [order for order in self.at_bank if draw.random() < chance]:
            self.at_bank.remove(order)
            await self.pay(order.customer, order.amount, order.reference)
            if order.amount > 0 and order.customer == "B" and draw.random() < 0.3:
                await self.pay("B", -order.amount, draw.choice((order.reference, "came back")), self.now_s + 1)
                if draw.random() < 0.5:
                    await self.pay("B", order.amount, f"Invoice {order.invoices[-1]}", self.now_s + 2)
        for key in [key for key in self.asked if draw.random() < chance]:
            page = self.asked.pop(key)
            if page.due > 0:
                # Without the reference that the page asks for, money would go to an older debt.
                is_clear = draw.random() < 0.5 and all(name != page.customer for name, _ in self.asked)
                await self.pay(page.customer, page.due, "power" if is_clear else f"Invoice {page.number}")

    async def run(self):
        draw = self.draw
        await self.submit(module.SET_PRICES, self.settings.price_list(self.months[0]))
        connections = tuple(Connection(f"M{name}", (supply,)) for name, supply in self.supplies.items())
        await self.submit(module.SET_CONNECTIONS, module.Connections(ME, connections))
        invoiced = []
        for place, month in enumerate(self.months):
            period = month if self.period_months == 1 else self.settings.month(f"2025-Q{place // 3 + 1}")
            for name, supply in self.supplies.items():
                if self.instalments[name] and supply.overlaps(month.from_s, month.until_s):
                    await self.pay(name, self.instalments[name] * EURO, "part", month.from_s + 2 * DAY_S, True)
            self.now_s = month.until_s + 4 * DAY_S
            due = [
                name
                for name, supply in self.supplies.items()
                if supply.overlaps(period.from_s, period.until_s)
                and min(supply.until_s, period.until_s) <= month.until_s
                and (period.name, name) not in self.energy_kwh
            ]
            for name in due:
                self.measure(period, name)
            self.invoice(period, tuple(due))
            if month.until_s == period.until_s:
                invoiced.append(period)
            if draw.random() < 0.3 and due:
                await self.send()
            if draw.random() < 0.5 and invoiced:
                earlier, name = draw.choice(invoiced), draw.choice([*self.supplies])
                if (earlier.name, name) in self.energy_kwh:
                    if self.instalments[name] and draw.random() < 0.4:
                        at_s = max(earlier.from_s, self.supplies[name].from_s)
                        await self.pay(name, draw.choice((-20, 35)) * EURO, "entered late", at_s, True)
                    else:
                        self.measure(earlier, name)
                    self.invoice(earlier)
            if self.unsent:
                await self.send()
            self.now_s += 12 * DAY_S
            await self.move_money(0.6)
        await self.move_money(1)


@pytest.mark.slow
@pytest.mark.sample(1, keep=[17])
@pytest.mark.parametrize("seed", range(200))
def test_orders_and_pages_follow_the_open_items_for_a_year(tmp_path, seed):
    async def play(year):
        await year.run()
        year.open_items()
        assert (year.account("A") <= 0, year.account("C") <= 0, year.account("D")) == (True, True, 0)
        while year.account("A") or year.account("B"):
            await year.send(whole_balance=True)
            assert year.at_bank
            await year.move_money(1)
        assert not any(year.open_items()[name] for name in "ABD")

    with scratch_view(View(StateTree())) as view:
        asyncio.run(play(Year(tmp_path, view, seed)))
