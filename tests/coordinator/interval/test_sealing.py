"""Tests of sealed offers on a region's chain: secret before the gate is closed, and a penalty for those not opened."""

from __future__ import annotations

import pytest

from coordinator.interval.chain.region import MANDATE, Paid, are_offers_final
from coordinator.interval.chain.region.sealing import (
    COLLECTED_EVENT,
    OPEN,
    SEAL,
    SEALING,
    UNOPENED_EVENT,
    counted_offers,
)
from coordinator.interval.chain.region_records import Mandate
from coordinator.interval.statements.schedules import Curve, Offers, Schedule, Scheduled
from coordinator.interval.statements.sealed import OpenedOffers, SealedOffers, with_salt
from coordinator.interval.statements.topics import Interval, Step, Topic
from coordinator.ledger.machine import view
from coordinator.ledger.machine.accounts import balance
from coordinator.ledger.machine.invariants import check_books
from coordinator.ledger.machine.versions import NEWEST_VERSION
from protos.gridaccord.v1 import ledger_pb2 as pb
from tests.coordinator.interval.interval_chain import CREDIT, IntervalChain
from tests.coordinator.interval.test_interval_region import (
    FIRST,
    LOAD,
    PRICE,
    SECOND,
    UNIT,
    books,
    offer,
    region,
    state,
)
from tests.coordinator.ledger.support import MILLION, TIME_MS

PENALTY, OPENING_S = 7 * MILLION, 5


def sealing_region(
    penalty: int = PENALTY, least_score: int = 0, version: int = NEWEST_VERSION, **changes: object
) -> IntervalChain:
    """Return a region's chain with sealed offers, on which Alice owns a unit and Bob a load."""
    plain = region(least_score=least_score, operator="carol", **changes)
    sections = {**plain.sections, "sealing": {"opening_s": OPENING_S, "penalty": penalty}}
    return IntervalChain(modules=(*plain.modules, SEALING), name="A", sections=sections, version=version)


def opened(chain: IntervalChain, owner: str, **curves: Curve) -> OpenedOffers:
    """Return an owner's offers with their salt."""
    return with_salt(Offers(FIRST, tuple(sorted(curves.items()))), chain.signer(owner), chain.chain_id)


def seal(chain: IntervalChain, owner: str, *offers: OpenedOffers) -> str:
    content = SealedOffers(FIRST, tuple(one.hash for one in offers))
    return chain.block((SEAL, content.encode()), signer=owner)[0]


def submit(chain: IntervalChain, owner: str, offers: OpenedOffers) -> str:
    return chain.block((OPEN, offers.encode()), signer=owner)[0]


def test_offers_are_secret_until_the_gate_is_closed_and_then_count() -> None:
    chain = sealing_region()
    unit, load = opened(chain, "alice", unit=UNIT), opened(chain, "bob", load=LOAD)
    assert seal(chain, "alice", unit) == seal(chain, "bob", load) == ""
    assert not books(chain).offers(FIRST)
    assert UNIT.encode() not in b"".join(value for _, value in chain.state.tree.items(b""))
    assert submit(chain, "alice", unit) == "not_sealed", "the gate is open"
    assert state(chain, Topic(FIRST, Step.GATE), b"") == ""
    assert seal(chain, "alice", unit) == "gate_closed"
    assert submit(chain, "alice", unit) == ""
    assert not are_offers_final(chain.state.view, FIRST), "Bob's offer is sealed"
    assert submit(chain, "bob", load) == ""
    assert are_offers_final(chain.state.view, FIRST)
    assert books(chain).offers(FIRST) == {"load": LOAD, "unit": UNIT}
    assert submit(chain, "bob", load) == "not_sealed", "it is open already"


def test_only_the_sealed_offers_of_their_owner_can_be_opened() -> None:
    chain = sealing_region()
    unit = opened(chain, "alice", unit=UNIT)
    foreign = opened(chain, "alice", load=LOAD)
    assert seal(chain, "alice", unit, foreign) == ""
    assert state(chain, Topic(FIRST, Step.GATE), b"") == ""
    assert submit(chain, "bob", unit) == "not_sealed"
    assert submit(chain, "alice", opened(chain, "alice", unit=Curve(0, UNIT.steps[:1]))) == "not_sealed"
    assert submit(chain, "alice", OpenedOffers(bytes(32), unit.offers)) == "not_sealed"
    assert submit(chain, "alice", foreign) == ""
    assert submit(chain, "alice", unit) == ""
    assert books(chain).offers(FIRST) == {"unit": UNIT}, "Bob's load is not hers"


def test_an_agent_makes_offers_until_its_mandate_is_withdrawn() -> None:
    """One customer that leaves does not harm the agent, nor its other customers."""
    chain = sealing_region()

    def let(agent: str) -> str:
        return chain.block((MANDATE, Mandate("load", agent).encode()), signer="bob")[0]

    assert chain.block((MANDATE, Mandate("load", "alice").encode()), signer="alice") == ["not_owner"]
    assert let("nobody") == "unknown_participant"
    assert let("alice") == ""
    both = opened(chain, "alice", load=LOAD, unit=UNIT)
    assert seal(chain, "alice", both) == ""
    assert let("") == ""
    assert state(chain, Topic(FIRST, Step.GATE), b"") == ""
    assert let("alice") == "gate_closed", "nobody changes an offer after reading those of others"
    assert submit(chain, "alice", both) == ""
    assert books(chain).offers(FIRST) == {"unit": UNIT}


def test_new_sealed_offers_replace_earlier_ones() -> None:
    chain = sealing_region()
    first, second = opened(chain, "alice", unit=UNIT), opened(chain, "alice", unit=Curve(0, UNIT.steps[:1]))
    assert seal(chain, "alice", first) == seal(chain, "alice", second) == ""
    assert state(chain, Topic(FIRST, Step.GATE), b"") == ""
    assert submit(chain, "alice", first) == "not_sealed"
    assert submit(chain, "alice", second) == ""
    assert are_offers_final(chain.state.view, FIRST)


def test_an_owner_that_does_not_open_its_offers_pays_and_the_interval_goes_on() -> None:
    chain = sealing_region()
    unit, load = opened(chain, "alice", unit=UNIT), opened(chain, "bob", load=LOAD)
    assert seal(chain, "alice", unit) == seal(chain, "bob", load) == ""
    assert state(chain, Topic(FIRST, Step.GATE), b"") == ""
    closed_ms = chain.state.header.time_ms
    assert submit(chain, "bob", load) == ""
    while not are_offers_final(chain.state.view, FIRST):
        assert balance(chain.state.view, "alice", "EUR") == 0
        chain.block()
    assert chain.state.header.time_ms >= closed_ms + 1000 * OPENING_S
    assert [event.kind for event in chain.blocks[-1].applied.receipts[-1].events] == [UNOPENED_EVENT, COLLECTED_EVENT]
    assert balance(chain.state.view, "alice", "EUR") == -PENALTY
    assert balance(chain.state.view, "bob", "EUR") == 0
    assert submit(chain, "alice", unit) == "not_sealed", "it is too late"
    assert books(chain).offers(FIRST) == {"load": LOAD}
    check_books(chain.state.tree)


def test_owners_have_all_their_time_after_the_chain_stood_still() -> None:
    chain = sealing_region()
    unit = opened(chain, "alice", unit=UNIT)
    assert seal(chain, "alice", unit) == ""
    assert state(chain, Topic(FIRST, Step.GATE), b"") == ""
    chain.make(time_ms=chain.state.header.time_ms + 3_600_000)
    assert submit(chain, "alice", unit) == ""


@pytest.mark.parametrize(("version", "penalty"), [(3, PENALTY), (4, 0)])
def test_a_chain_that_stands_still_for_the_whole_interval_charges_no_penalty(version: int, penalty: int) -> None:
    interval = Interval(TIME_MS // 1000, 3600)
    chain = sealing_region(version=version, opens_s=interval.start_s)
    assert chain.block((SEAL, SealedOffers(interval, (bytes(32),)).encode()), signer="alice") == [""]
    assert state(chain, Topic(interval, Step.GATE), b"") == ""
    chain.make(time_ms=1000 * interval.end_s)
    while not are_offers_final(chain.state.view, interval):
        chain.block()
    assert balance(chain.state.view, "alice", "EUR") == -penalty


def test_an_account_must_cover_the_penalty() -> None:
    chain = sealing_region(penalty=CREDIT + 1)
    assert seal(chain, "alice", opened(chain, "alice", unit=UNIT)) == "no_cover"


def test_a_skipped_gate_forgets_its_sealed_offers_without_a_penalty() -> None:
    chain = sealing_region()
    assert seal(chain, "alice", opened(chain, "alice", unit=UNIT)) == ""
    assert state(chain, Topic(SECOND, Step.GATE), b"") == ""
    assert not list(chain.state.view.items(SEALING.prefix + b"sealed/"))
    assert balance(chain.state.view, "alice", "EUR") == 0


def test_an_owner_cannot_choose_between_sealed_offers_after_it_has_seen_those_of_others() -> None:
    """Regression: the offer that was opened last counted, so an owner could seal a cheap and an expensive one."""
    chain = sealing_region()
    cheap, expensive = opened(chain, "alice", unit=Curve(0, UNIT.steps[:1])), opened(chain, "alice", unit=UNIT)
    assert seal(chain, "alice", cheap, expensive) == ""
    assert state(chain, Topic(FIRST, Step.GATE), b"") == ""
    assert submit(chain, "alice", cheap) == ""
    assert submit(chain, "alice", expensive) == "opened"
    while not are_offers_final(chain.state.view, FIRST):
        chain.block()
    assert books(chain).offers(FIRST) == {"unit": cheap.offers.curves[0][1]}
    assert balance(chain.state.view, "alice", "EUR") == -PENALTY, "the other offer stays sealed, and that has its price"


def test_an_owner_that_moves_its_money_away_owes_the_penalty() -> None:
    """Regression: the penalty was only what the account still covered."""
    chain = sealing_region()
    assert seal(chain, "alice", opened(chain, "alice", unit=UNIT)) == ""
    everything = pb.Transfer(to="bob", asset="EUR", amount=CREDIT).SerializeToString()
    assert chain.block(("transfer", everything), signer="alice") == [""]
    assert state(chain, Topic(FIRST, Step.GATE), b"") == ""
    while not are_offers_final(chain.state.view, FIRST):
        chain.block()
    assert books(chain).owed("alice") == -PENALTY, "her next bills pay it"
    back = pb.Transfer(to="alice", asset="EUR", amount=PENALTY).SerializeToString()
    assert chain.block(("transfer", back), signer="bob") == [""]
    again = SealedOffers(SECOND, (bytes(32),)).encode()
    assert chain.block((SEAL, again), signer="alice") == ["no_cover"]
    assert chain.block(("transfer", back), signer="bob") == [""]
    assert chain.block((SEAL, again), signer="alice") == [""]


def test_many_owners_that_do_not_open_their_offers_do_not_stop_the_chain(monkeypatch: pytest.MonkeyPatch) -> None:
    """Regression: the end of a block emitted an event for each owner, and a receipt has room for 1,024 of them."""
    monkeypatch.setattr(view, "EVENTS_MAX", 2)
    chain = sealing_region()
    unit, load = opened(chain, "alice", unit=UNIT), opened(chain, "bob", load=LOAD)
    assert seal(chain, "alice", unit) == seal(chain, "bob", load) == ""
    assert state(chain, Topic(FIRST, Step.GATE), b"") == ""
    while not are_offers_final(chain.state.view, FIRST):
        chain.block()
    events = chain.blocks[-1].applied.receipts[-1].events
    assert [Paid.decode(event.payload) for event in events] == [Paid(FIRST, 2 * PENALTY)] * 2


@pytest.mark.parametrize("curves", [{}, {"load": LOAD}])
def test_a_mandate_can_change_without_a_schedule_once_all_offers_are_open(curves: dict[str, Curve]) -> None:
    """Regression: an excluded region without offers gets no schedule, so its owners could never name an agent."""
    chain = sealing_region()
    offers = opened(chain, "bob", **curves)
    assert seal(chain, "bob", offers) == state(chain, Topic(FIRST, Step.GATE), b"") == ""
    assert submit(chain, "bob", offers) == ""
    assert chain.block((MANDATE, Mandate("load", "alice").encode()), signer="bob") == [""]
    assert books(chain).offers(FIRST) == curves


def test_readers_of_the_chain_ignore_an_offer_for_the_resource_of_another_owner() -> None:
    chain = sealing_region()
    both = opened(chain, "bob", load=LOAD, unit=UNIT)
    assert seal(chain, "bob", both) == state(chain, Topic(FIRST, Step.GATE), b"") == submit(chain, "bob", both) == ""
    read = counted_offers(both.encode(), chain.blocks[-1].applied.receipts[0])
    assert dict(read.curves) == books(chain).offers(FIRST) == {"load": LOAD}


def test_a_load_whose_offer_stays_sealed_has_its_standing_offer_as_soon_as_the_offers_are_final() -> None:
    chain = sealing_region(stepper="")
    assert offer(chain, "alice", FIRST, unit=UNIT) == offer(chain, "bob", FIRST, load=LOAD) == ""
    assert chain.block((SEAL, SealedOffers(SECOND, (bytes(32),)).encode()), signer="bob") == [""]
    assert offer(chain, "alice", SECOND, unit=UNIT) == ""
    rows = (Scheduled("load", -8 * MILLION, PRICE), Scheduled("unit", 8 * MILLION, PRICE))
    assert state(chain, Topic(FIRST, Step.GATE), b"") == ""
    assert state(chain, Topic(FIRST, Step.SCHEDULE, 0, 1), Schedule(0, rows).encode()) == ""
    assert state(chain, Topic(SECOND, Step.GATE), b"") == ""
    while not are_offers_final(chain.state.view, SECOND):
        assert books(chain).offers(SECOND) == {"unit": UNIT}
        chain.block()
    assert books(chain).offers(SECOND) == {"load": LOAD, "unit": UNIT}
