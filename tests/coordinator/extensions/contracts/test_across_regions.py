"""Money of contracts and certificates between regions, on a hub and three regions in memory."""

from __future__ import annotations

from dataclasses import replace

import pytest

from coordinator.escrow.chain.chains import ESCROW_EVENT
from coordinator.escrow.protocol.records import HubTransition
from coordinator.escrow.protocol.renetting import collateral_account
from coordinator.escrow.protocol.types import Opened, decode_event
from coordinator.extensions.contracts.origin import CLAIM, Certificates, Claim
from coordinator.extensions.contracts.pseudonyms import NEW_PSEUDONYM, NewPseudonym
from coordinator.extensions.contracts.remittances import ALLOW, Allowance
from coordinator.extensions.contracts.terms import Contracts, Terms
from coordinator.interval.chain import hub_shipments
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.hub_shipments import channel, forward
from coordinator.interval.chain.region import OFFERS, RegionIntervals
from coordinator.interval.statements.schedules import Bill, Curve, Metered, Offers, Schedule, Scheduled
from coordinator.interval.statements.shipments import BATCH_MAX, Batch, Cargo, Shipment
from coordinator.interval.statements.topics import Amount, Step, Topic
from coordinator.ledger.machine.accounts import balance
from gridaccord.results.hub_history import Shipments
from gridaccord.verification.economy import check_shipped_money
from gridaccord.verification.verdict import Check
from protos.gridaccord.v1 import ledger_pb2 as pb
from tests.coordinator.extensions.contracts.economy_support import MODULES, Region, history_of, hour, objections
from tests.coordinator.interval.interval_chain import COLLATERAL, IntervalChain
from tests.coordinator.interval.test_interval_hub import HOUR, NAMES, Net
from tests.coordinator.ledger.test_changes import signal

FEE = Terms("fee", "bob", "carol", ("unit-A",), 3600, 7200, "700", payer_region="B", payee_region="C")


def escrowed_wh(books: Certificates) -> int:
    """Return the energy of the hour's certificates that await another region's reply."""
    return sum(int.from_bytes(value) for _, value in books.records.items(b"escrow/" + HOUR.encode()))


class Economy(Net):
    """Alice's unit in A injects 1,000 Wh. Her meter in B withdraws 800 Wh, but only 600 Wh were scheduled."""

    def __init__(self, terms: Terms = FEE) -> None:
        self.terms, self.shipped = terms, list[tuple[str, Shipment]]()
        super().__init__()
        for name, power_w, energy_wh in (("A", 1000, 1000), ("B", -600, -800), ("C", -400, -100)):
            unit = f"unit-{name}"
            self.regions[name].block((OFFERS, Offers(HOUR, ((unit, Curve(power_w, ())),)).encode()), signer="alice")
            self.state(name, Topic(HOUR, Step.GATE), b"")
            self.state(name, Topic(HOUR, Step.SCHEDULE, 0, 1), Schedule(0, (Scheduled(unit, power_w, 0),)).encode())
            self.state(name, Topic(HOUR, Step.METERED, 0, 1), Bill(1, (Metered(unit, energy_wh),)).encode())

    def _region(self, name: str, section: dict[str, object]) -> IntervalChain:
        agreed = [Contracts((self.terms,)).encode().hex()] if name == "A" else []
        sections = {**Region().chain.sections, **super()._region(name, section).sections}
        sections["contracts"] = {"grace_s": 3600, "payments_per_block": 9, "agreed": agreed}
        return IntervalChain(modules=MODULES, name=name, sections=sections)

    def ship(self) -> None:
        """Make all statements about shipments. Somebody replays each of them."""
        for number, name in [*enumerate(NAMES)] * 6:
            region = self.regions[name]
            own = RegionIntervals.of(region.state.view).shipments
            for topic, message in own.due(channel(self.books, number)).items():
                assert self.relay(name, topic, message) == ""
                self.relay(name, topic, message)
                self.shipped += [(name, one) for one in Batch.decode(message).shipments]
            for topic, message in channel(self.books, number).due(own).items():
                assert region.block(*[region.statement(topic, message)] * 2)[0] == ""
        for number, region in enumerate(self.regions.values()):
            assert RegionIntervals.of(region.state.view).shipments.waiting == channel(self.books, number).waiting == 0
            assert not objections(history_of(region), self.shipped)
        assert not self.misnetted()

    def misnetted(self) -> list[str]:
        """Return the regions to which the hub paid a wrong amount for shipments, according to the verification."""
        shipments, check = Shipments(self.shipped), Check("transfers", 0.0, "")
        for final in self.hub.blocks:
            shipments.follow(HubIntervals.of(final.applied.state.view))
        events = [event for final in self.hub.blocks for receipt in final.applied.receipts for event in receipt.events]
        changes = [decode_event(event.payload) for event in events if event.kind == ESCROW_EVENT]
        opened = [change.opening.open for change in changes if isinstance(change, Opened)]
        netted = [leg for one in opened if one.nonce == hub_shipments.shipments_nonce(HOUR) for leg in one.legs]
        check_shipped_money(check, shipments, netted)
        return [failure.region for failure in check.failures]

    def end_interval(self) -> None:
        self.say(Step.COMMIT)
        self.to_decision()
        self.agree(0, 0, 0)
        self.say(Step.SCHEDULE, message=b"", number=1)

    def balances(self, owner: str) -> list[int]:
        return [balance(region.state.view, owner, "EUR") for region in self.regions.values()]

    def claim(self, region: str, energy_wh: int, times: int = 1) -> set[str]:
        content = Claim(HOUR, "unit-A", f"unit-{region}", energy_wh, region).encode()
        return {*self.regions["A"].block(*[(CLAIM, content)] * times, signer="alice")}

    def certificates(self) -> tuple[int, int, int]:
        """Return the energy that is held, escrowed and claimed in A."""
        books = Certificates.of(self.regions["A"].state.view)
        assert not objections(history_of(self.regions["A"]), self.shipped)
        return sum(books.held("alice").values()), escrowed_wh(books), books.totals(HOUR).claimed_wh


@pytest.mark.slow
@pytest.mark.parametrize(("allowed", "debited"), [(1000, 700), (200, 200), (0, 0)])
def test_the_money_of_a_contract_crosses_with_the_netting(allowed: int, debited: int) -> None:
    net = Economy()
    assert net.regions["B"].block((ALLOW, Allowance("A", allowed).encode()), signer="bob") == [""]
    net.ship()
    assert (net.balances("bob"), net.balances("carol")) == ([debited - 700, -debited, 0], [0, 0, 700])
    net.end_interval()
    assert not net.misnetted()
    for name, amount in zip(NAMES, (debited - 700, -debited, 700), strict=True):
        if amount:
            net.state(name, Topic(HOUR, Step.REPAY), Amount(amount).encode())
            assert net.relay(name, Topic(HOUR, Step.REPAY), Amount(amount).encode()) == ""
            net.settle()
    assert net.balances("neutral") == [net.books.escrow.coupling_exposure(name, "EUR") for name in NAMES] == [0, 0, 0]


def test_the_verification_notices_a_netting_that_pays_the_wrong_region(monkeypatch: pytest.MonkeyPatch) -> None:
    net = Economy()
    net.ship()
    monkeypatch.setattr(hub_shipments, "collateral_account", lambda name: collateral_account(name.replace("C", "B")))
    net.end_interval()
    assert net.misnetted() == ["B", "C"]


@pytest.mark.parametrize("terms", [replace(FEE, payee_region="X"), replace(FEE, formula=str(COLLATERAL + 1))])
def test_money_without_a_destination_or_collateral_comes_back(terms: Terms) -> None:
    net = Economy(terms)
    net.ship()
    assert (net.balances("carol"), net.balances("neutral")) == ([int(terms.formula), 0, 0], [0, 0, 0])


@pytest.mark.slow
def test_claims_across_regions_stay_within_the_import_and_the_use() -> None:
    net = Economy()
    assert net.claim("B", 5, BATCH_MAX + 2) == net.claim("C", 101) == net.claim("X", 199) == {""}
    assert (net.certificates(), net.claim("C", 1)) == ((0, 950, 0), {"not_held"})
    net.ship()
    assert net.certificates() == (350, 0, 600)
    assert Certificates.of(net.regions["B"].state.view).used_wh(HOUR, "unit-B") == 600
    assert "shipment for alice" in objections(history_of(net.regions["B"])), "without the hub's record it is forged"


def test_a_third_region_cannot_release_an_escrow() -> None:
    net = Economy()
    net.claim("B", 500)
    forged = Batch(0, 0, (Shipment(Cargo.REFUSED, "A", "alice", 500, HOUR, "unit-A", "unit-B"),))
    assert net.relay("C", forged.topic, forged.encode()) == ""
    ((topic, message),) = channel(net.books, 0).due(RegionIntervals.of(net.regions["A"].state.view).shipments).items()
    net.state("A", topic, message)
    assert escrowed_wh(Certificates.of(net.regions["A"].state.view)) == 500


def test_an_escrow_hides_no_certificates_from_a_correction() -> None:
    net = Economy()
    net.claim("X", 950)
    net.state("A", Topic(HOUR, Step.METERED, 0, 2), Bill(1, (Metered("unit-A", 300),)).encode())
    net.ship()
    assert net.certificates() == (300, 0, 0)


def test_shipments_for_a_frozen_region_come_back() -> None:
    books = Net().books
    books.escrow.apply(HubTransition(frozen=("B",)))
    money, claim = (Shipment(cargo, "B", "alice", 5, HOUR) for cargo in (Cargo.MONEY, Cargo.CLAIM))
    forward(books, 0, Batch(0, 0, (money, claim)).encode())
    assert (channel(books, 0).waiting, channel(books, 1).waiting) == (2, 0)


def renamed(*terms: Terms) -> Region:
    """Return a region in which key-old has agreed to these terms, and has then become key-new."""
    region, names = Region(), ("key-old", "key-new")
    region.register(*names)
    region.give("key-old", 1000)
    assert not any(code for one in terms for code in region.agree(one, parties=("alice", "key-old")))
    assert not any(region.sign(NEW_PSEUDONYM, NewPseudonym(*names), sorted(names)))
    return region


def queued(region: Region) -> list[tuple[Cargo, str, int]]:
    queue = RegionIntervals.of(region.chain.state.view).records.items(b"shipments/queue/")
    return [(one.cargo, one.party, one.amount) for one in (Shipment.decode(value) for _, value in queue)]


@pytest.mark.parametrize(("formula", "cargo"), [("700", Cargo.MONEY), ("-700", Cargo.DEBIT)])
def test_shipments_keep_the_name_that_the_other_region_knows(formula: str, cargo: Cargo) -> None:
    region = renamed(Terms("fee", "alice", "key-old", ("unit",), 3600, 7200, formula, payee_region="B"))
    region.clear(hour(1))
    region.bill(hour(1), 1, 1)
    assert queued(region) == [(cargo, "key-old", 700)]


def test_only_the_new_pseudonym_allows_debits_of_its_account() -> None:
    region = renamed()
    for number, signer in enumerate(("key-old", "key-new")):
        assert region.chain.block((ALLOW, Allowance("B", 700).encode()), signer=signer) == [""]
        batch = Batch(number, 0, (Shipment(Cargo.DEBIT, "B", "key-old", 700, HOUR),))
        assert region.state(batch.topic, batch.encode()) == ""
        assert queued(region) == [(Cargo.MONEY, "key-old", 700)] * number


def debit_bob(region: Region, number: int) -> list[int]:
    """Deliver region B's request for 700 micro-units of Bob's money. Return all amounts that were sent so far."""
    batch = Batch(number, 0, (Shipment(Cargo.DEBIT, "B", "bob", 700, HOUR),))
    assert region.state(batch.topic, batch.encode()) == ""
    return [amount for _, _, amount in queued(region)]


def test_an_allowance_caps_the_sum_of_all_debits() -> None:
    region = Region()
    assert region.chain.block((ALLOW, Allowance("B", 1000).encode()), signer="bob") == [""]
    assert [debit_bob(region, number) for number in range(3)] == [[700], [700, 300], [700, 300]]


def test_another_region_cannot_debit_a_frozen_party() -> None:
    region = Region()
    assert region.chain.block((ALLOW, Allowance("B", 1000).encode()), signer="bob") == [""]
    assert not any(signal(region.chain, "frozen", pb.Freeze(participant="bob", frozen=True)))
    assert debit_bob(region, 0) == []
