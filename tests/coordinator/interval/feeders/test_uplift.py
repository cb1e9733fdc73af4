"""A parent refunds the uplift that a feeder states, up to a limit. All its demand pays, also that of the feeder."""

import pytest

from coordinator.interval.chain.region.charges import Reason, pay, share
from coordinator.interval.chain.region.feeder_books import feeder_mail, parent_mail
from coordinator.interval.chain.region.feeder_uplift import expect_uplift, open_claims, state_uplift
from coordinator.interval.statements.shipments import Cargo, Shipment
from coordinator.ledger.formats.codec import INT64_MAX
from tests.coordinator.extensions.contracts.economy_support import hour
from tests.coordinator.interval.feeders.chains import Chains
from tests.coordinator.interval.feeders.test_market_money import lines

DAY = hour(1)
SHARE = Reason.SHARE_OF_SIDE_PAYMENTS
PLANNED_MICRO = 10_000


def billed(versions=None):
    """Return chains on which Carol has taken 300 Wh in B, and Bob 100 Wh in the town."""
    chains = Chains(versions=versions)
    chains.schedule_down(1, "B", "town")
    chains.bill("B", 1, town=-100, carol=-300, unit=400)
    chains.bill("town", 1, bob=-100)
    with chains.edited("B") as books:
        expect_uplift(books, DAY, "town")
    chains.carry_all()
    return chains


def pay_in_town(chains, amount_micro):
    with chains.edited("town") as books:
        share(books, SHARE, DAY, {"bob": 100}, -amount_micro)
        pay(books, "alice", amount_micro)
        state_uplift(books, DAY, amount_micro)
        parent_mail(books).send_shipments()
    chains.carry_all()


def pay_in_parent(chains):
    with chains.edited("B") as books:
        open_claims(books, DAY, {"town": PLANNED_MICRO}, 300)
        feeder_mail(books, "town").send_shipments()
    chains.carry_all()


def claim(chains, day, *amounts_micro):
    """Let the town state sums that it has not paid. Return what its account in the parent gains."""
    before_micro = chains.held("B", "feeder-town")
    with chains.edited("town") as books:
        for amount_micro in amounts_micro:
            parent_mail(books).ship(Shipment(Cargo.UPLIFT, "town", "uplift", amount_micro, day))
        parent_mail(books).send_shipments()
    chains.carry_all()
    return chains.held("B", "feeder-town") - before_micro


@pytest.mark.parametrize("is_early", [True, False], ids=["before the parent pays", "after it"])
def test_each_wh_pays_the_same_whenever_the_letter_comes(is_early):
    chains = billed()
    steps = [lambda: pay_in_town(chains, 8000), lambda: pay_in_parent(chains)]
    for step in steps if is_early else reversed(steps):
        step()
    assert lines(chains, "B", SHARE) == {"carol": -6000, "feeder-town": -2000}
    assert lines(chains, "B", Reason.SIDE_PAYMENT) == {"feeder-town": 8000}
    assert lines(chains, "town", SHARE) == {"bob": -2000}
    assert [chains.held("B", "carol"), chains.held("town", "bob")] == [-300 * 40 - 6000, -100 * 40 - 2000]
    assert [chains.held("town", "neutral"), chains.earned("B"), chains.earned("town")] == [0, 0, 0]


def test_the_uplift_beyond_the_limit_stays_in_the_feeder():
    """The limit is the planned 10,000, and 100 for each of Carol's 300 Wh."""
    chains = billed()
    pay_in_parent(chains)
    pay_in_town(chains, 50_000)
    assert lines(chains, "B", SHARE) == {"carol": -30_000, "feeder-town": -10_000}
    assert lines(chains, "town", SHARE) == {"bob": -20_000}


def test_a_false_sum_gains_the_limit_only_once_and_only_for_a_planned_day():
    chains = billed()
    pay_in_parent(chains)
    assert claim(chains, hour(2), INT64_MAX) == 0
    assert claim(chains, DAY, -INT64_MAX, 4000, 4000, 0) == 3000
    assert claim(chains, DAY, INT64_MAX - 1, INT64_MAX) == 30_000 - 3000


def test_a_feeder_states_no_uplift_to_a_parent_with_version_9():
    chains = billed({"B": 9})
    pay_in_town(chains, 8000)
    assert lines(chains, "town", SHARE) == {"bob": -8000}
    assert not parent_mail(chains.of("town")).channel.counts.sent
