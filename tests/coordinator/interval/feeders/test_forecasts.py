"""A feeder without a curve stays in its parent's market, and a household without an offer in that of its feeder."""

import pytest

from coordinator.interval.chain.region import OFFERS
from coordinator.interval.chain.region.feeder_books import feeder_mail
from coordinator.interval.statements.letters import Basis
from coordinator.interval.statements.schedules import Curve, Offers, Schedule, Scheduled
from coordinator.interval.statements.topics import ALONE, Step, Topic
from coordinator.ledger.machine.versions import Rule
from tests.coordinator.extensions.contracts.economy_support import hour
from tests.coordinator.interval.feeders.chains import Chains
from tests.coordinator.ledger.support import codes


def close_gate_with_an_offer(chains, number):
    offer = Offers(hour(number), (("unit", Curve(0, ())),))
    assert codes(chains.chains["A"].grow([("alice", (OFFERS, offer.encode()))]).applied) == [""]
    chains.sign("A", Topic(hour(number), Step.GATE), b"")


@pytest.mark.parametrize("injected_wh", [-5000, 3000])
def test_a_feeder_without_a_curve_counts_with_the_reading_of_its_tie_line(injected_wh):
    chains = Chains(stepper="")
    chains.schedule("A", 1)
    chains.bill("A", 1, village=injected_wh)
    close_gate_with_an_offer(chains, 2)
    assert chains.of("A").offers(hour(2))["feeder-village"] == Curve(injected_wh, ())
    rows = Scheduled("feeder-village", injected_wh, 0), Scheduled("unit", 0, 0)
    chains.sign("A", Topic(hour(2), Step.SCHEDULE, ALONE), Schedule(0, rows).encode())
    instruction = feeder_mail(chains.of("A"), "village").sent.instruction
    assert (instruction.power_w, instruction.basis) == (injected_wh, Basis.NO_CURVE)


def test_a_feeder_in_which_nobody_offers_bids_for_its_households_and_roofs():
    chains = Chains(stepper="")
    chains.schedule_down(1, "A", "village")
    chains.bill("village", 1, bob=-2000, unit=700)
    chains.sign("village", Topic(hour(2), Step.GATE), b"")
    assert chains.of("village").offers(hour(2)) == {"bob": Curve(-2000, ()), "unit": Curve(700, ())}
    assert chains.of("village").own_offers(hour(2)) == {}


def test_an_older_chain_makes_no_forecast():
    chains = Chains(versions={"A": Rule.STANDING_OFFERS.since - 1}, stepper="")
    chains.schedule("A", 1)
    chains.bill("A", 1, village=-5000)
    close_gate_with_an_offer(chains, 2)
    assert [*chains.of("A").offers(hour(2))] == ["unit"]
