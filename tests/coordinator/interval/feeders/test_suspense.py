"""Stray money waits in the suspense account, and changes nobody's bills."""

import random

import pytest

from coordinator.interval.chain.hub_shipments import unnetted_micro
from coordinator.interval.chain.region.books import PREFIX
from coordinator.interval.chain.region.charges import CHARGE_KEY
from coordinator.interval.chain.region.feeder_books import feeder_mail, parent_mail
from coordinator.interval.chain.region.resuming import RESUME
from coordinator.interval.statements.shipments import JOURNAL_MAX
from coordinator.interval.validator.resumption import next_resumption
from coordinator.ledger.machine.suspense import SUSPENSE, StrayCause, open_entries
from coordinator.node.services.feeder_alerts import feeder_alerts
from gridaccord.cli.accounts.statement import _in_suspense
from protos.gridaccord.v1 import ledger_pb2 as pb
from tests.coordinator.extensions.treasury.support import signal
from tests.coordinator.interval.feeders.chains import PARENTS, Chains
from tests.coordinator.interval.feeders.test_payments import ADDRESSES, OWNERS, remit

AMOUNT = 700_000


def entries(chains, name):
    found = [
        (one.amount, one.payer, one.payee, one.cause) for one in open_entries(chains.chains[name].state.view).values()
    ]
    assert chains.held(name, SUSPENSE) == sum(entry[0] for entry in found)
    return found


def write_to_parents(chains):
    """Let each feeder send a letter, as its next bid would."""
    for name in PARENTS:
        with chains.edited(name) as books:
            parent_mail(books).send()
    chains.carry_all()


def trade(chains, number):
    """Clear and bill an hour on all chains. Each feeder imports."""
    write_to_parents(chains)
    chains.schedule_down(number, *ADDRESSES)
    energies_wh = {"A": {"village": -600}, "village": {"lane": -300}, "B": {"town": -300}}
    for name in ADDRESSES:
        chains.bill(name, number, bob=-100, carol=-200, unit=0 if name in PARENTS else 250, **energies_wh.get(name, {}))
    chains.carry_all()
    write_to_parents(chains)


def restore(chains, name, state):
    """Let a chain drop blocks. A region then resumes, as its nodes do, and each parent writes again."""
    chain = chains.hub if name == "hub" else chains.chains[name]
    chain.state = state
    chain.blocks.append(chain.make(time_ms=state.header.time_ms + 10**6))
    if name == "hub":  # Such a hub refuses the shipments of the regions that are ahead of it.
        letters = [(carry, feeder) for carry, feeder in chains.hops() if feeder in PARENTS]
        chains.hops = lambda: letters
    elif name in chains.regions:
        assert signal(chain, RESUME, next_resumption(chains.books, chains.of(name), {}).encode()) == ""
    for feeder, parent in PARENTS.items():
        with chains.edited(parent) as books:
            feeder_mail(books, feeder).send()
    chains.carry_all()


def after_a_loss(seed, side, amount):
    """Drop the blocks of one chain between two moments around a payment. Return the chains and both parties."""
    draw = random.Random(f"{side} {seed}")
    source, target = draw.sample(list(ADDRESSES), 2)
    dropping = "hub" if side == "hub" else draw.choice(ADDRESSES[source if side == "payer" else target].split("/"))
    chains = Chains()
    trade(chains, 1)
    way = [(chains.carry_up, name) for name in ADDRESSES[source].split("/")[:0:-1]]
    way += [(chains.carry_to_hub, ADDRESSES[source][0]), (chains.carry_from_hub, ADDRESSES[target][0])]
    way += [(chains.carry_down, name) for name in ADDRESSES[target].split("/")[1:]]
    steps = [lambda: amount and remit(chains, source, "alice", ADDRESSES[target], "bob", amount)]
    steps += [lambda carry=carry, name=name: carry(name) for carry, name in way]
    steps += [lambda: trade(chains, 2)]
    backup = draw.choice((0, draw.randrange(len(steps))))
    loss = draw.choice((len(steps), draw.randrange(backup, len(steps)) + 1))
    for moment, step in enumerate(steps[:loss]):
        if moment == backup:
            state = (chains.hub if side == "hub" else chains.chains[dropping]).state
        assert step() in ("", None, True, False)
    restore(chains, dropping, state)
    for number in (3, 4):
        trade(chains, number)
    return chains, {(source, "alice"), (target, "bob")}


def bills(chains, name):
    view = chains.chains[name].state.view
    return dict(view.items(PREFIX + CHARGE_KEY)), chains.earned(name)


@pytest.mark.heavy(keep=["hub-8"])
@pytest.mark.sample(1)
@pytest.mark.parametrize("seed", range(20))
@pytest.mark.parametrize("side", ["payer", "payee", "hub"])
def test_whatever_chain_drops_blocks_a_party_without_a_part_in_a_payment_has_the_same_bills(side, seed):
    chains, parties = after_a_loss(seed, side, AMOUNT)
    without, _ = after_a_loss(seed, side, 0)
    gains = {
        (name, owner): chains.held(name, owner) - without.held(name, owner) for name in ADDRESSES for owner in OWNERS
    }
    assert {account for account, gain in gains.items() if gain} <= parties
    for name in ADDRESSES:
        assert bills(chains, name) == bills(without, name)
        assert entries(without, name) == []
        for amount, payer, payee, _ in entries(chains, name):
            assert (abs(amount), payer.split(":")[-1], payee.split(":")[-1]) == (AMOUNT, "alice", "bob")
    if side != "hub":  # A hub that has dropped blocks restores no payment; the alert `settlements` names the sum.
        assert sum(gains.values()) + sum(chains.held(name, SUSPENSE) for name in ADDRESSES) == 0
        unnetted = unnetted_micro(chains.books)
        assert all(
            chains.held(name, "neutral") + unnetted.get(name, 0) == without.held(name, "neutral") for name in ADDRESSES
        )


def lost(dropping, *payments, versions=None):
    chains = Chains(versions=versions)
    trade(chains, 1)
    before = chains.chains[dropping].state
    for payment in payments:
        assert remit(chains, *payment) == ""
    trade(chains, 2)
    return chains, before


def order(chains, name, kind, signer, amount, owner=SUSPENSE):
    content = pb.Transfer(to=owner) if kind == "transfer" else pb.Issue(owner=owner)
    content.asset = "EUR"
    content.amount = amount
    return chains.chains[name].block((kind, content.SerializeToString()), signer=signer)[0]


def test_a_restored_feeder_finds_its_lost_payment_without_waiting_for_the_next_interval():
    chains = Chains()
    trade(chains, 1)
    town = chains.chains["town"]
    before = town.state
    assert remit(chains, "town", "bob", "B", "carol", 700) == ""
    chains.carry_all()
    town.state = before
    town.blocks.append(town.make(time_ms=before.header.time_ms + 10**6))
    chains.carry_all()
    assert entries(chains, "town") == [(-700, "bob", "B:carol", StrayCause.ONLY_ABOVE)]


def test_the_entries_name_each_payment_and_the_parties_settle_them():
    chains, before = lost("town", ("town", "bob", "C", "carol", 700), ("lane", "alice", "B/town", "bob", 700))
    restore(chains, "town", before)
    assert entries(chains, "town") == [
        (-700, "bob", "C:carol", StrayCause.ONLY_ABOVE),
        (700, "A/village/lane:alice", "bob", StrayCause.ONLY_ABOVE),
    ]
    first, _ = map(_in_suspense, open_entries(chains.chains["town"].state.view).values())
    assert ":suspense lacks 0.0007 EUR of a payment from bob to C:carol: after dropped blocks" in first.text
    assert "town/suspense" in [alert.subject for alert in feeder_alerts("town", chains.of("town"))]
    earned = chains.earned("town")
    assert [order(chains, "town", "transfer", "bob", amount) for amount in (701, 0, -5, 200)] == [
        *["bad_amount"] * 3,
        "",
    ]
    assert [order(chains, "town", "burn", signer, 700) for signer in ("bob", "carol")] == ["not_issuer", ""]
    assert order(chains, "town", "burn", "carol", 1) == "bad_amount"
    assert entries(chains, "town") == [(-500, "bob", "C:carol", StrayCause.ONLY_ABOVE)]
    assert order(chains, "town", "mint", "carol", 500) == ""
    assert (entries(chains, "town"), chains.earned("town")) == ([], earned)
    assert "town/suspense" not in [alert.subject for alert in feeder_alerts("town", chains.of("town"))]


@pytest.mark.parametrize("name", ["town", "C"])
def test_a_new_payment_under_the_number_of_a_dropped_one_gets_an_entry_too(name):
    chains, _ = lost(name, (name, "bob", "A", "carol", 1))
    before = chains.chains[name].state
    remit(chains, name, "bob", "A", "carol", 700)
    chains.carry_all()
    chains.drop_blocks(name, before)
    assert remit(chains, name, "alice", "A", "bob", 5) == ""
    restore(chains, name, chains.chains[name].state)
    assert entries(chains, name) == [
        (-700, "bob", "A:carol", StrayCause.ONLY_ABOVE),
        (5, "alice", "A:bob", StrayCause.ONLY_HERE),
    ]


def test_a_second_loss_repeats_no_entry():
    chains, before = lost("town", ("town", "bob", "B", "carol", 700))
    restore(chains, "town", before)
    before = chains.chains["town"].state
    remit(chains, "town", "alice", "B", "carol", 5)
    trade(chains, 3)
    restore(chains, "town", before)
    assert [entry[:2] for entry in entries(chains, "town")] == [(-700, "bob"), (-5, "alice")]


@pytest.mark.heavy(keep=["0-129"])
@pytest.mark.parametrize(("earlier", "dropped"), [(JOURNAL_MAX, 2), (0, JOURNAL_MAX + 1)])
def test_a_full_journal_names_the_last_payments_or_none(earlier, dropped):
    chains, _ = lost("town", *[("town", "alice", "B", "carol", 1)] * earlier)
    before = chains.chains["town"].state
    for _ in range(dropped):
        remit(chains, "town", "bob", "B", "carol", 3)
    chains.carry_all()
    restore(chains, "town", before)
    named = [(-3, "bob", "B:carol", StrayCause.ONLY_ABOVE)] * dropped
    assert entries(chains, "town") == (named if earlier else [(-3 * dropped, "", "", StrayCause.UNKNOWN)])


def test_a_lost_deposit_is_no_surplus():
    chains, _ = lost("town")
    before = chains.chains["town"].state
    earned = chains.earned("town")
    assert order(chains, "B", "transfer", "alice", 700, "feeder-town") == ""
    chains.carry_all()
    write_to_parents(chains)
    restore(chains, "town", before)
    assert entries(chains, "town") == [(700, "town", ":parent", StrayCause.ONLY_ABOVE)]
    assert chains.earned("town") == earned


def test_with_a_parent_of_version_8_the_entry_has_no_names():
    chains, _ = lost("town", versions={"B": 8})
    before = chains.chains["town"].state
    remit(chains, "town", "bob", "B", "carol", 700)
    chains.carry_all()
    restore(chains, "town", before)
    assert entries(chains, "town") == [(-700, "", "", StrayCause.UNKNOWN)]
    assert order(chains, "B", "transfer", "bob", 1) == "unknown_participant"


def test_money_that_can_neither_arrive_nor_return_is_no_surplus():
    chains = Chains()
    chains.schedule_down(1, "B", "town")
    chains.bill("B", 1, town=-300_000, unit=300_000)
    chains.bill("town", 1, bob=-300_000)
    remit(chains, "B", "bob", "B/town", "nobody", 700)
    chains.carry_all()
    assert entries(chains, "town") == [(700, "B:bob", "nobody", StrayCause.UNCLAIMED)]
    assert chains.held("town", "neutral") == chains.earned("town") == 0
