"""A region with households. Alice and Bob are suppliers, and Carol runs the grid. Tests state prices and energy."""

from __future__ import annotations

from collections import defaultdict
from dataclasses import dataclass

import numpy as np

from coordinator.extensions.contracts.templates import TEMPLATES
from coordinator.extensions.contracts.terms import PPM, Contracts, Offset, Terms
from coordinator.extensions.retail.books import SupplyBooks
from coordinator.extensions.retail.consent import CONSENT
from coordinator.extensions.retail.module import SUPPLY, Confirmed, Connections, affected_parties, market_contracts
from coordinator.extensions.retail.records import Connection, Month, Supply
from coordinator.extensions.retail.usage import month_usage
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.statements.schedules import Bill, Flows, Metered, Schedule, Scheduled
from coordinator.interval.statements.topics import Interval, Step, Topic
from coordinator.ledger.machine.accounts import balance
from coordinator.ledger.machine.agreements import Accepted, Agreement
from coordinator.ledger.machine.state import Change
from tests.coordinator.extensions.contracts.economy_support import MODULES
from tests.coordinator.interval.interval_chain import CREDIT, QUORUM, IntervalChain
from tests.coordinator.interval.test_interval_region import region

START_S = 1_738_368_000
MONTH = Month("2025-02", START_S, START_S + 28 * 86_400, (Offset(START_S, 0),))
HOUSES = ("anna", "ben", "cleo", "dan", "eva")
"""Each owns the meter with its name in capitals. Finn may move in."""
CENT = 10_000


@dataclass
class _Chain(IntervalChain):
    with_credit: tuple[str, ...] = ()
    time_ms: int = (MONTH.until_s + 86_400) * 1000

    def content(self):
        content = super().content()
        content["participants"] += [{"name": name, "public_key": self.key(name).hex()} for name in (*HOUSES, "finn")]
        accounts = [{"owner": name, "asset": "EUR", "balance": 0, "credit_limit": CREDIT} for name in self.with_credit]
        return content | {"accounts": accounts, "time_ms": self.time_ms}


def sale(seller="anna", buyer="ben", cents=15, from_s=START_S):
    meters = seller.upper(), buyer.upper()
    formula = TEMPLATES["peer_to_peer"].formula
    return Terms("roof", buyer, seller, meters, from_s, MONTH.until_s, formula, (("strike", cents * 10**7),), PPM)


class Town:
    def __init__(
        self,
        length_s=3600,
        with_credit=("alice", "bob"),
        deficit_threshold=2**62,
        operator="carol",
        payments_per_block=99,
        **options,
    ):
        resources = [{"name": name.upper(), "bus": "1", "owner": name, "kind": "load"} for name in HOUSES]
        sections = region(operator=operator, opens_s=START_S, duration_s=length_s).sections | {
            "contracts": {"grace_s": 86_400, "payments_per_block": payments_per_block},
            "origin": {"kinds": ["wind"], "reserve_ppm": 0, "loss_ppm": 0},
            "recovery": {"threshold": deficit_threshold},
        }
        sections["interval_region"]["resources"] = resources
        devices = {f"{name.upper()}.{way}": "carol" for name in HOUSES for way in ("withdrawn", "injected")}
        self.chain = _Chain(
            modules=(*MODULES, SUPPLY, CONSENT),
            name="A",
            sections=sections,
            with_credit=with_credit,
            **{"devices": devices, "parameters": {"late_limit_s": str(2**31)}} | options,
        )
        self.length_s = length_s
        self.energy_wh = defaultdict(lambda: np.zeros(96, np.int64))
        """The energy of each register in each quarter of an hour."""

    @property
    def view(self):
        return self.chain.state.view

    @property
    def books(self):
        return SupplyBooks.of(self.view)

    def at(self, number):
        return START_S + number * self.length_s

    def send(self, signer, kind, record):
        return self.chain.block((kind, record.encode()), signer=signer)[0]

    def propose(self, signer, kind, record, parties):
        agreement = Agreement(tuple(sorted({*parties})), self.chain.time_ms + 10**8, kind, record.encode())
        return self.send(signer, "propose", agreement), Accepted(agreement.id)

    def agree(self, kind, record, *parties):
        """Let Carol propose, and all parties accept. Return the code of the first refusal."""
        code, accepted = self.propose("carol", kind, record, parties)
        for party in sorted({*parties} - {"carol"}):
            code = code or self.send(party, "accept", accepted)
        return code

    def contract(self, terms, *suppliers):
        return self.agree("contracts", Contracts((terms,)), terms.payer, terms.payee, *suppliers)

    def row(self, house, first=0, end=2, supplier="alice", community=""):
        return Supply(self.at(first), self.at(end), house, supplier, "carol", "home", community, party=house)

    def supply(self, meter, *rows, parties=None):
        connection = Connection(meter, rows)
        supplier = rows[0].supplier
        parties = affected_parties(self.books, supplier, connection) if parties is None else parties
        record = Connections(supplier, (connection,), market_contracts(self.view, [connection]))
        return self.agree("connections", record, supplier, "carol", *parties)

    def state(self, number, step, message, version=0):
        topic = Topic(Interval(self.at(number), self.length_s), step, 0, version)
        assert self.chain.block(self.chain.statement(topic, message)) == [""]

    def clear(self, number, micro_per_mwh=60 * 10**6):
        rows = tuple(Scheduled(name.upper(), 0, micro_per_mwh << 20) for name in HOUSES)
        self.state(number, Step.GATE, b"")
        self.state(number, Step.SCHEDULE, Schedule(0, (), rows).encode(), 1)

    def bill(self, number, gaps=0):
        """Bill an interval, and some before it that had no market, or correct that bill."""

        def sums_wh(device):
            return self.energy_wh[device].reshape(-1, self.length_s // 900).sum(axis=1)[number - gaps : number + 1]

        flows = {
            meter: tuple(
                zip(sums_wh(f"{meter}.injected").tolist(), sums_wh(f"{meter}.withdrawn").tolist(), strict=True)
            )
            for meter in map(str.upper, HOUSES)
        }
        rows = tuple(Metered(meter, sum(given - taken for given, taken in parts)) for meter, parts in flows.items())
        version = RegionIntervals.of(self.view).position(Interval(self.at(number), self.length_s), "ANNA").version
        bill = Bill(1, rows, Flows(self.length_s, tuple(flows.items())).encode())
        self.state(number, Step.METERED, bill.encode(), version + 1)

    def sunny_hour(self, number=0):
        """At 6 cents, Anna exports 3 kWh, and Ben imports 4 kWh."""
        self.energy_wh["ANNA.injected"][4 * number : 4 * number + 4] = 750
        self.energy_wh["BEN.withdrawn"][4 * number : 4 * number + 4] = 1000
        self.clear(number)
        self.bill(number)

    def registers(self, devices, *_):
        for device in devices:
            yield device, START_S + 900 * np.arange(97), np.append(0, self.energy_wh[device].cumsum())

    def confirmation(self, registers=None):
        run = self.books.open_run(0)
        usage = month_usage(self.view, run, registers or self.registers)
        self.warnings = usage.warnings
        return Change("invoices", Confirmed(run.supplier, run.month.name, run.height, (*usage.usages,), True).encode())

    def confirm(self, change):
        return {self.send(validator, "signal", change) for validator in QUORUM}

    def invoice(self, supplier="alice", month=MONTH):
        """Issue a supplier's invoices, and return the totals of the valid ones in cents."""
        assert self.send(supplier, "invoice_month", month) == ""
        assert self.confirm(self.confirmation()) == {""}
        customers = self.books.valid_numbers(supplier, month.name)
        return {name: self.books.valid_invoice(supplier, month.name, name).total / CENT for name in customers}

    def on_chain(self, name):
        """Return a participant's money, with what the market owes it, in micro-units."""
        return balance(self.view, name, "EUR") + RegionIntervals.of(self.view).owed(name)

    def cents(self, *names):
        return [self.on_chain(name) / CENT for name in names]
