"""A feeder without a curve stays in its parent's market, and a household without an offer in that of its feeder."""

from types import SimpleNamespace

import pytest

from coordinator.interval.chain.region import OFFERS
from coordinator.interval.chain.region.books import STANDING_EVENT
from coordinator.interval.chain.region.feeder_books import feeder_mail
from coordinator.interval.chain.region.sheet_books import BORDERS_KEY
from coordinator.interval.statements.letters import Basis
from coordinator.interval.statements.schedules import Curve, Offers, Schedule, Scheduled
from coordinator.interval.statements.sheets import Borders
from coordinator.interval.statements.topics import ALONE, Step, Topic
from coordinator.ledger.formats.receipt import Event
from coordinator.ledger.formats.records import Device
from coordinator.ledger.machine.versions import Rule
from coordinator.market.offers import Step as OfferStep
from gridaccord.audit import settled_bills
from gridaccord.cli.accounts import bills
from tests.coordinator.extensions.contracts.economy_support import hour
from tests.coordinator.interval.feeders.chains import Chains
from tests.coordinator.interval.interval_chain import register_meter
from tests.coordinator.ledger.support import codes

SUN = Curve(0, (OfferStep(700, -10_000),))


def metered_chains(versions=None):
    chains = Chains(versions=versions, stepper="")
    with chains.edited("A") as books:
        meter = Device("feeder-village", "feeder-village", bytes(32))
        books.context.view.put(Device.key("feeder-village.withdrawn"), meter.encode())
    register_meter(chains.chains["village"], "bob.withdrawn", "bob")
    register_meter(chains.chains["village"], "unit.injected", "alice")
    return chains


def close_gate_with_an_offer(chains, number, curve=None):
    offer = Offers(hour(number), (("unit", curve or Curve(0, ())),))
    assert codes(chains.chains["A"].grow([("alice", (OFFERS, offer.encode()))]).applied) == [""]
    chains.sign("A", Topic(hour(number), Step.GATE), b"")


@pytest.mark.parametrize(("injected_wh", "offer"), [(-5000, Curve(-5000, ())), (700, SUN)])
def test_a_feeder_without_a_curve_counts_with_the_reading_of_its_tie_line(injected_wh, offer):
    chains = metered_chains()
    chains.schedule("A", 1)
    chains.bill("A", 1, village=injected_wh)
    close_gate_with_an_offer(chains, 2)
    assert chains.of("A").offers(hour(2))["feeder-village"] == offer
    rows = Scheduled("feeder-village", injected_wh, 0), Scheduled("unit", 0, 0)
    chains.sign("A", Topic(hour(2), Step.SCHEDULE, ALONE), Schedule(0, rows).encode())
    instruction = feeder_mail(chains.of("A"), "village").sent.instruction
    assert (instruction.power_w, instruction.basis) == (injected_wh, Basis.NO_CURVE)


def test_a_feeder_in_which_nobody_offers_bids_for_its_households_and_roofs():
    chains = metered_chains()
    chains.schedule_down(1, "A", "village")
    chains.bill("village", 1, bob=-2000, unit=700)
    chains.sign("village", Topic(hour(2), Step.GATE), b"")
    assert chains.of("village").offers(hour(2)) == {"bob": Curve(-2000, ()), "unit": SUN}
    assert chains.of("village").own_offers(hour(2)) == {}


def test_bills_mark_a_schedule_that_the_owner_has_not_offered(capsys):
    chains = metered_chains()
    chains.schedule("A", 1)
    chains.bill("A", 1, village=-5000)
    close_gate_with_an_offer(chains, 2)
    rows = Scheduled("feeder-village", -5000, 0), Scheduled("unit", 0, 0)
    chains.sign("A", Topic(hour(2), Step.SCHEDULE, ALONE), Schedule(0, rows).encode())
    listed = bills._rows(chains.chains["A"].state.view, "A", "", 1, is_excerpt=True)
    assert {row.resource: row.forecast for row in listed} == {"feeder-village": True, "unit": False}
    bills._show(listed, is_small=True)
    assert "-5.000 forecast" in capsys.readouterr().out


@pytest.mark.parametrize("is_withdrawn", [False, True])
def test_a_bill_that_has_left_the_state_keeps_its_mark(monkeypatch, is_withdrawn):
    books = metered_chains().of("A")
    rows = (Scheduled("unit", 0, 0),)
    schedule = Schedule(0, (), rows) if is_withdrawn else Schedule(0, rows)
    entries = (
        SimpleNamespace(topic=Topic(hour(2), Step.SCHEDULE, ALONE), message=schedule.encode()),
        Event(kind=STANDING_EVENT, payload=Offers(hour(2), (("unit", SUN),)).encode()),
    )
    monkeypatch.setattr(settled_bills, "_newest_first", lambda connection: entries)
    settled = settled_bills.settled_bills(None, books, "alice", hour(3), 1)
    assert settled.positions[hour(2)]["unit"].is_forecast != is_withdrawn


def test_an_older_chain_makes_no_forecast():
    chains = metered_chains({"A": Rule.STANDING_OFFERS.since - 1})
    chains.schedule("A", 1)
    chains.bill("A", 1, village=-5000)
    close_gate_with_an_offer(chains, 2)
    assert [*chains.of("A").offers(hour(2))] == ["unit"]


@pytest.mark.parametrize(("dear_w", "bid"), [(4499, (OfferStep(5000, 160_010_000),)), (4500, ())])
def test_in_a_region_without_neighbours_a_forecast_gives_way_only_if_supply_is_short(dear_w, bid):
    chains = metered_chains()
    chains.schedule("A", 1)
    chains.bill("A", 1, village=-5000)
    with chains.edited("A") as books:
        books.records.put(BORDERS_KEY, Borders(0).encode())
    close_gate_with_an_offer(chains, 2, Curve(0, (OfferStep(1000, 50_000_000), OfferStep(dear_w, 80_000_000))))
    assert chains.of("A").offers(hour(2))["feeder-village"] == Curve(-5000, bid)
