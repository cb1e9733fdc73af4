"""Payments and contracts pass from chain to chain, in full or not at all."""

import random
from collections import Counter

import pytest

from coordinator.extensions.contracts.origin import CLAIM, Claim
from coordinator.extensions.contracts.remittances import ALLOW, REMIT, Allowance, Remittance
from coordinator.extensions.contracts.terms import Terms
from coordinator.interval.chain.hub_shipments import channel, unnetted_micro
from coordinator.interval.chain.region.books import OFFER_KEY
from coordinator.interval.chain.region.feeder_accounts import MISMATCH_EVENT, stray_micro
from coordinator.interval.chain.region.feeder_books import feeder_mail, parent_mail
from coordinator.interval.chain.region.feeder_terms import DEPARTURE
from coordinator.interval.chain.region.routing import RETURNED_EVENT, UNCLAIMED_EVENT
from coordinator.interval.statements.letters import Bid, Departure
from coordinator.interval.statements.schedules import Curve
from coordinator.interval.statements.shipments import BATCH_MAX, Batch, Cargo, Cause, Route, Shipment
from coordinator.ledger.machine.suspense import SUSPENSE
from coordinator.node.services.feeder_alerts import feeder_alerts
from tests.coordinator.extensions.contracts.economy_support import hour
from tests.coordinator.interval.feeders.chains import COLLATERAL, Chains
from tests.coordinator.interval.suspension.valley import signal

ADDRESSES = {"A": "A", "B": "B", "C": "C", "village": "A/village", "lane": "A/village/lane", "town": "B/town"}
OWNERS = ("alice", "bob", "carol")


def remit(chains, source, payer, address, payee, amount):
    return chains.chains[source].block((REMIT, Remittance(address, payee, "EUR", amount).encode()), signer=payer)[0]


def holdings(chains):
    return {(name, owner): held for name in ADDRESSES for owner in OWNERS if (held := chains.held(name, owner))}


def assert_neutral_accounts_balance(chains):
    """A region's neutral account holds only what the hub's next netting will settle."""
    unnetted = unnetted_micro(chains.books)
    assert {name: -chains.held(name, "neutral") for name in ADDRESSES} == dict.fromkeys(ADDRESSES, 0) | unnetted


def lie(chains, feeder, *shipments, **news):
    with chains.edited(feeder) as books:
        mail = parent_mail(books)
        for shipment in shipments:
            mail.channel.send(shipment)
        mail.send(**news)
    chains.carry_up(feeder)


@pytest.mark.slow
@pytest.mark.sample(2)
@pytest.mark.parametrize("seed", range(40))
def test_money_adds_up_however_long_any_chain_stands_still(seed):
    draw = random.Random(seed)
    chains = Chains()
    expected = Counter()
    for _ in range(25):
        source, target = draw.sample(list(ADDRESSES), 2)
        payer = draw.choice(OWNERS[:2])
        payee = draw.choice((*OWNERS, "nobody"))
        address = ADDRESSES[target] + draw.choice(("", "", "", "/nowhere"))
        amount = draw.randrange(1, 10**5)
        assert remit(chains, source, payer, address, payee, amount) == ""
        if payee in OWNERS and address == ADDRESSES[target]:
            expected.update({(source, payer): -amount, (target, payee): amount})
        for carry, name in draw.choices(chains.hops(), k=draw.randrange(6)):
            carry(name)
            assert not any(chains.mismatches())
    chains.carry_all()
    assert holdings(chains) == {key: amount for key, amount in expected.items() if amount}
    assert_neutral_accounts_balance(chains)


@pytest.mark.parametrize("address", ["X", "X/town", "B/nowhere", "A/village/nowhere"])
def test_money_without_a_destination_returns_to_its_payer(address):
    chains = Chains()
    assert remit(chains, "lane", "bob", address, "carol", 700) == ""
    assert holdings(chains) == {("lane", "bob"): -700}
    chains.carry_all()
    assert holdings(chains) == {}
    ((returned,),) = (Batch.decode(payload).shipments for payload in chains.events("lane", RETURNED_EVENT))
    assert (returned.party, returned.amount, returned.sender) == ("bob", 700, address)


def test_a_payment_needs_the_payers_money_and_the_collateral_of_each_feeder_on_its_way():
    chains = Chains()
    assert remit(chains, "lane", "carol", "C", "bob", 1) == "insufficient_balance"
    assert remit(chains, "lane", "bob", "C//", "bob", 1) == "bad_name"
    assert remit(chains, "lane", "bob", "C", "bob", 0) == "bad_amount"
    assert remit(chains, "village", "bob", "C", "carol", COLLATERAL - 5) == ""
    assert remit(chains, "lane", "bob", "C", "alice", 6) == remit(chains, "lane", "alice", "C", "alice", 5) == ""
    chains.carry_all()
    paid = {("village", "bob"): 5 - COLLATERAL, ("C", "carol"): COLLATERAL - 5}
    assert holdings(chains) == paid | {("lane", "alice"): -5, ("C", "alice"): 5}
    assert_neutral_accounts_balance(chains)


def test_a_parent_names_the_payments_that_wait_for_a_silent_feeder():
    def waiting():
        return [alert.text for alert in feeder_alerts("B", chains.of("B")) if "/waiting/" in alert.subject]

    chains = Chains()
    chains.schedule_down(1, "B", "town")
    chains.carry_all()
    assert waiting() == []
    assert remit(chains, "B", "bob", "B/town", "carol", 7_000_000) == ""
    chains.schedule("B", 2)
    assert (chains.held("B", "feeder-town"), chains.held("town", "carol")) == (7_000_000, 0)
    assert "holds 7.00 EUR for payees in the silent feeder town" in waiting()[0]
    chains.carry_all()
    with chains.edited("town") as books:
        parent_mail(books).send()
    chains.carry_all()
    assert (chains.held("town", "carol"), waiting()) == (7_000_000, [])


def fall_silent(chains, *names):
    """Let B go without a curve of its feeder, and three hours pass on these chains."""
    chains.schedule("B", 2)
    for name in names:
        chain = chains.chains[name]
        chain.blocks.append(chain.make(time_ms=chain.state.header.time_ms + 3 * 3_600_000))
        chain.state = chain.blocks[-1].applied.state


def remove_town(chains):
    assert not any(signal(chains.chains["B"], DEPARTURE, Departure("town").encode()))


def carry_between_regions(chains):
    for carry, name in chains.hops() * 8:
        if name != "town":
            carry(name)


def test_a_payment_to_a_silent_feeder_is_refused_until_it_answers():
    chains = Chains()
    lie(chains, "town")
    fall_silent(chains, "B", "town")
    assert remit(chains, "B", "bob", "B/town", "carol", 700) == "silent_feeder"
    assert remit(chains, "lane", "bob", "B/town", "carol", 700) == ""
    carry_between_regions(chains)
    assert (holdings(chains), chains.held("B", "feeder-town")) == ({}, 0)
    with chains.edited("town") as books:
        parent_mail(books).send()
    chains.carry_all()
    assert remit(chains, "B", "bob", "B/town", "carol", 700) == ""
    chains.carry_all()
    assert holdings(chains) == {("B", "bob"): -700, ("town", "carol"): 700}


@pytest.mark.parametrize("source", ["B", "lane"])
@pytest.mark.parametrize(("has_arrived", "payee"), [(False, "carol"), (True, "carol"), (True, "nobody")])
def test_payments_return_from_a_removed_feeder_and_nobody_is_paid_twice(source, has_arrived, payee):
    chains = Chains()
    chains.schedule_down(1, "B", "town")
    chains.carry_all()
    assert remit(chains, source, "bob", "B/town", payee, 700) == ""
    carry_between_regions(chains)
    if has_arrived:
        chains.carry_down("town")
    fall_silent(chains, "B")
    assert chains.held("B", "feeder-town") == 700
    remove_town(chains)
    carry_between_regions(chains)
    assert chains.held(source, "bob") == chains.held("B", "feeder-town") == 0
    ((returned,),) = (Batch.decode(payload).shipments for payload in chains.events(source, RETURNED_EVENT))
    assert (returned.party, returned.sender) == ("bob", "B/town")
    chains.carry_all()
    assert (holdings(chains), chains.held("town", SUSPENSE), chains.held("B", "feeder-town")) == ({}, 0, 0)
    assert_neutral_accounts_balance(chains)


def test_a_feeder_that_falls_silent_after_its_removal_returns_payments_with_the_next_schedule():
    chains = Chains()
    lie(chains, "town")
    remove_town(chains)
    assert remit(chains, "B", "bob", "B/town", "carol", 700) == ""
    fall_silent(chains, "B")
    assert holdings(chains) == {("B", "bob"): -700}
    chains.schedule("B", 3)
    assert holdings(chains) == {}


@pytest.mark.parametrize(("old", "payer_micro", "suspense_micro"), [("B", -700, 0), ("town", 0, -700)])
def test_a_chain_of_version_9_returns_nothing_and_takes_nothing_back(old, payer_micro, suspense_micro):
    chains = Chains(versions={old: 9})
    chains.schedule_down(1, "B", "town")
    chains.carry_all()
    assert remit(chains, "B", "bob", "B/town", "carol", 700) == ""
    chains.carry_down("town")
    fall_silent(chains, "B")
    remove_town(chains)
    chains.carry_all()
    assert (chains.held("B", "bob"), chains.held("town", "carol")) == (payer_micro, 700)
    assert chains.held("town", SUSPENSE) == suspense_micro


def test_money_that_can_neither_arrive_nor_return_stays_visibly_in_a_neutral_account_before_version_9():
    chains = Chains(versions={"town": 8})
    chains.schedule_down(1, "B", "town")
    chains.bill("B", 1, town=-300_000, unit=300_000)
    chains.bill("town", 1, bob=-300_000)
    remit(chains, "B", "bob", "B/town", "nobody", 700)
    chains.carry_all()
    assert len(chains.events("town", UNCLAIMED_EVENT)) == 1
    assert chains.held("town", "neutral") == chains.earned("town") == 700
    assert [alert.subject for alert in feeder_alerts("town", chains.of("town"))] == ["town/unclaimed"]


@pytest.mark.parametrize(("dropping", "borne"), [("town", -700), ("B", -1)])
def test_a_payment_in_dropped_blocks_is_borne_visibly_by_a_feeder_of_version_8_and_later_ones_arrive(dropping, borne):
    chains = Chains(versions={"town": 8})
    chains.schedule_down(1, "B", "town")
    before = chains.chains[dropping].state
    remit(chains, "town", "bob", "B", "carol", 700)
    chains.carry_all()
    remit(chains, "B", "alice", "B/town", "carol", 1)
    chains.carry_all()
    chains.drop_blocks(dropping, before)
    chains.schedule("B", 2)
    chains.carry_all()
    # The dropping chain gets its incoming payment again from the last letter. It has forgotten the one that it sent.
    assert chains.held("town", "neutral") == stray_micro(chains.of("town"), MISMATCH_EVENT) == borne
    assert [alert.subject for alert in feeder_alerts("town", chains.of("town"))] == ["town/feeder_mismatch"]
    assert chains.held("B", "neutral") == 0
    remit(chains, "town", "alice", "B", "bob", 5)
    remit(chains, "B", "bob", "B/town", "alice", 3)
    chains.carry_all()
    assert (chains.held("B", "bob"), chains.held("town", "alice")) == (2, -2)


@pytest.mark.parametrize(("old", "source", "target"), [("C", "lane", "C"), ("hub", "lane", "B/town")])
def test_a_chain_of_the_last_protocol_version_gets_no_route(old, source, target):
    chains = Chains(versions={old: 7})
    assert remit(chains, source, "bob", target, "carol", 700) == ""
    chains.carry_all()
    assert holdings(chains) == {}
    assert len(chains.events(source, RETURNED_EVENT)) == 1
    assert not channel(chains.books, 2).counts.sent


@pytest.mark.parametrize(("home", "allowed", "paid"), [("town", 1000, 700), ("C", 200, 200), ("village", 0, 0)])
def test_a_guest_without_credit_pays_a_contract_from_its_account_at_home(home, allowed, paid):
    fee = Terms("fee", "carol", "alice", ("unit",), 3600, 7200, "700", payer_region=ADDRESSES[home], payee_region="B")
    chains = Chains({"lane": [fee]})
    remit(chains, "A", "bob", ADDRESSES[home], "carol", 700)
    allowance = Allowance(ADDRESSES["lane"], allowed).encode()
    assert chains.chains[home].block((ALLOW, allowance), signer="carol") == [""]
    chains.carry_all()
    chains.schedule_down(1, "A", "village", "lane")
    chains.bill("lane", 1)
    chains.carry_all()
    expected = {("A", "bob"): -700, (home, "carol"): 700 - paid, ("B", "alice"): paid}
    assert holdings(chains) == {key: amount for key, amount in expected.items() if amount}
    assert_neutral_accounts_balance(chains)


def test_a_lying_feeder_gains_at_most_its_collateral():
    chains = Chains()
    parts = [COLLATERAL + 1, *[COLLATERAL // 4] * 6]
    money = [Shipment(Cargo.MONEY, "C", "carol", part, hour(1), route=Route(returns=2)) for part in parts]
    credits = [
        Shipment(Cargo.SETTLED, "town", "account", -COLLATERAL, hour(1)),
        Shipment(Cargo.BOOKED, "town", "account", -COLLATERAL, hour(1), cause=Cause(0, 0)),
        Shipment(Cargo.BOOKED, "town", "account", COLLATERAL, hour(1), cause=Cause(0, 0)),
    ]
    lie(chains, "town", *credits, *money)
    for carry, name in chains.hops() * 4:
        carry(name)
    assert (chains.held("C", "carol"), chains.held("B", "feeder-town")) == (COLLATERAL, -COLLATERAL)
    assert chains.held("B", "neutral") == -unnetted_micro(chains.books)["B"] == COLLATERAL


def test_a_feeder_cannot_speak_for_its_region_or_another_feeder():
    chains = Chains()
    for address in ("B", "A/village", "B/village"):
        assert chains.chains["C"].block((ALLOW, Allowance(address, 700).encode()), signer="bob") == [""]
    debits = [Shipment(Cargo.DEBIT, "C", "bob", 700, hour(1), route=Route(origin=one)) for one in ((), ("village",))]
    too_deep = Shipment(Cargo.MONEY, "C", "bob", 5, hour(1), route=Route(origin=("x",) * 16))
    others = [Shipment(cargo, "C", "bob", 5, hour(1)) for cargo in Cargo if Cargo.DEBIT < cargo < Cargo.CONTRIBUTION]
    lie(chains, "town", *debits, too_deep, *others, bid=Bid(hour(1), Curve(-5, ())))
    assert [one.sender for one in chains.of("B").shipments.held.queued(0)] == ["C/town", "C/town/village"]
    assert not chains.of("B").shipments.waiting
    assert chains.of("B").records.get(OFFER_KEY + hour(1).encode() + b"feeder-town")
    for carry, name in chains.hops() * 4:
        carry(name)
    assert holdings(chains) == {}


@pytest.mark.slow
def test_a_feeder_that_confirms_nothing_cannot_fill_its_parents_state():
    chains = Chains()
    # These are the longest shipments.
    route = Route(("t" * 30, "o" * 29), ("f" * 30, "r" * 24), "p" * 48)
    uncovered = Shipment(Cargo.MONEY, "r" * 32, "q" * 48, COLLATERAL + 1, hour(1), carrier="c" * 256, route=route)
    for number in range(11):
        with chains.edited("town") as books:
            books.shipments.skip(number * 1000, 0)
        lie(chains, "town", *[uncovered] * BATCH_MAX)
    assert feeder_mail(chains.of("B"), "town").channel.waiting == 9 * BATCH_MAX


def test_absurd_numbers_in_a_letter_do_not_stop_the_parents_bills():
    chains = Chains()
    with chains.edited("town") as books:
        books.shipments.skip(0, 2**63 - 1)
    lie(chains, "town")
    chains.schedule("B", 1)
    chains.bill("B", 1, town=-100, unit=100)
    assert feeder_mail(chains.of("B"), "town").channel.counts.sent == 1


@pytest.mark.parametrize(("source", "region"), [("town", "B"), ("B", "B/town")])
def test_certificates_of_origin_stay_out_of_feeders(source, region):
    claim = Claim(hour(1), "unit", "bob", 5, region)
    assert Chains().chains[source].block((CLAIM, claim.encode()), signer="alice") == ["in_feeder"]
