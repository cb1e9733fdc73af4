"""Tests of scores: what owners lose, how they regain it, and what a low score prevents."""

from __future__ import annotations

from dataclasses import replace

import pytest

from coordinator.interval.chain.region import INTERVAL_REGION, MANDATE
from coordinator.interval.chain.region_records import Mandate
from coordinator.interval.conduct.scores import BEST, Lost, RegionScores, resource_entry
from coordinator.interval.metering.energy import Register, metered
from coordinator.interval.statements.schedules import Metered, Schedule, Scheduled
from coordinator.interval.statements.topics import Interval, Step, Topic
from coordinator.ledger.formats.state_tree import StateTree
from coordinator.ledger.machine.accounts import set_credit_limit
from coordinator.ledger.machine.misconduct import EVENT, Conviction
from coordinator.ledger.machine.view import Records, View, reading_context
from tests.coordinator.interval.interval_chain import CREDIT, IntervalChain
from tests.coordinator.interval.test_interval_region import (
    FIRST,
    LOAD,
    SECOND,
    UNIT,
    bill,
    books,
    offer,
    region,
    scheduled_region,
    state,
)
from tests.coordinator.interval.test_sealing import opened, seal, sealing_region, submit
from tests.coordinator.ledger.support import MILLION

DAY = 86_400
MW = MILLION


def scores(chain: IntervalChain) -> tuple[int, int]:
    """Return the losses of Alice, who has the unit, and of Bob, in millionths."""
    records = books(chain).records
    found = [records.find(b"lost/" + name, Lost) for name in (b"alice", b"bob")]
    return tuple(0 if one is None else one.share_ppm for one in found)  # type: ignore[return-value]


def convict(chain: IntervalChain, organization: str) -> None:
    """Let the chain notice that an organization's validator was convicted."""
    view, conviction = chain.state.view, Conviction(f"{organization}-validator", bytes(32), excluded=True)
    INTERVAL_REGION.listeners[EVENT](reading_context(view), conviction.encode())
    chain.state = replace(chain.state, tree=view.tree)


@pytest.mark.parametrize(
    ("unit", "missed"),
    [
        (Metered("unit", 8 * MW), 0),
        (Metered("unit", 6 * MW), 0.25),
        (Metered("unit", 16 * MW), 0.5),
        (Metered("unit", 8 * MW, substituted=True, estimated_wh=2 * MW), 0.25),
        (Metered("unit", 0), 1),
    ],
)
def test_an_owner_loses_the_share_that_was_not_delivered_or_measured(unit: Metered, missed: float) -> None:
    chain = scheduled_region()
    assert bill(chain, 1, Metered("load", -8 * MW), unit) == ""
    assert scores(chain) == (int(missed * 1e6 / 240), 0), "an hour is a 240th of ten days"
    names = ("alice", resource_entry("unit"), resource_entry("load"))
    of_alice, *of_resources = map(books(chain).scores.score, names)
    assert of_resources == [of_alice, BEST]


def test_a_correction_returns_what_the_first_bill_took() -> None:
    chain = scheduled_region()
    late = Metered("unit", 8 * MW, substituted=True, estimated_wh=8 * MW)
    assert bill(chain, 1, Metered("load", -8 * MW), late) == ""
    assert scores(chain)[0] > 0
    assert bill(chain, 2, Metered("unit", 8 * MW)) == ""
    assert scores(chain) == (0, 0)


def test_an_unpaid_bill_counts_like_energy_that_was_not_delivered() -> None:
    chain = scheduled_region()
    view = chain.state.view
    set_credit_limit(view, "EUR", "bob", 0)
    chain.state = replace(chain.state, tree=view.tree)
    assert bill(chain, 1, Metered("load", -8 * MW), Metered("unit", 8 * MW)) == ""
    assert scores(chain) == (0, 10**6 // 240)


def test_a_score_is_a_mean_over_days_and_recovers() -> None:
    records = Records(View(StateTree()), b"")
    for day in range(60):
        RegionScores(records, day * DAY).lose("eve", 500_000, Interval(day * DAY, DAY))
    after = [RegionScores(records, (59 + days) * DAY).score("eve") for days in (0, 7, 30, 90)]
    assert after == [pytest.approx(500, abs=2), pytest.approx(760, abs=5), pytest.approx(978, abs=5), 1000]
    RegionScores(records, 59 * DAY).convict("eve")
    assert RegionScores(records, 59 * DAY).score("eve") == 500
    RegionScores(records, 59 * DAY).convict("mallory")
    assert RegionScores(records, 66 * DAY).score("mallory") == pytest.approx(760, abs=5)


def test_an_owner_with_a_low_score_can_buy_but_not_sell_until_the_score_recovers() -> None:
    chain = region(least_score=600, horizon=1000)
    convict(chain, "alice")
    convict(chain, "bob")
    assert offer(chain, "alice", FIRST, unit=UNIT) == "low_score"
    assert offer(chain, "bob", FIRST, load=LOAD) == ""
    later = Interval(FIRST.start_s + 3 * DAY, SECOND.duration_s)
    assert state(chain, Topic(later, Step.GATE), b"") == ""
    assert offer(chain, "alice", Interval(later.end_s, later.duration_s), unit=UNIT) == ""


def test_an_owner_with_half_the_score_needs_twice_the_cover_for_sealed_offers() -> None:
    chain = sealing_region(penalty=CREDIT * 3 // 4)
    offers = opened(chain, "alice", unit=UNIT)
    assert seal(chain, "alice", offers) == ""
    assert seal(chain, "alice") == "", "she withdraws them, because replacing offers needs no cover"
    convict(chain, "alice")
    assert seal(chain, "alice", offers) == "no_cover"


@pytest.mark.parametrize(("least_score", "counted"), [(500, {"load", "unit"}), (501, {"load"})])
def test_an_agent_can_buy_but_not_sell_for_an_excluded_owner(least_score: int, counted: set[str]) -> None:
    chain = sealing_region(penalty=0, least_score=least_score)
    for owner, resource in (("alice", "unit"), ("bob", "load")):
        convict(chain, owner)
        assert chain.block((MANDATE, Mandate(resource, "carol").encode()), signer=owner) == [""]
    offers = opened(chain, "carol", load=LOAD, unit=UNIT)
    assert seal(chain, "carol", offers) == state(chain, Topic(FIRST, Step.GATE), b"") == ""
    assert submit(chain, "carol", offers) == ""
    assert set(books(chain).offers(FIRST)) == counted


def test_a_low_score_makes_the_substitute_for_missing_readings_worse() -> None:
    chain = region()
    convict(chain, "alice")
    convict(chain, "bob")
    assert offer(chain, "alice", FIRST, unit=UNIT) == offer(chain, "bob", FIRST, load=LOAD) == ""
    assert state(chain, Topic(FIRST, Step.GATE), b"") == ""
    schedule = Schedule(0, (Scheduled("load", -5 * MW, 0), Scheduled("unit", 5 * MW, 0)))
    assert state(chain, Topic(FIRST, Step.SCHEDULE, 0, 1), schedule.encode()) == ""
    meters, positions = (
        {"load": [(Register("in", -1),)], "unit": [(Register("out", 1),)]},
        books(chain).positions(FIRST),
    )
    silent = metered({}, meters, FIRST, positions)
    assert silent == [Metered("load", -7 * MW, True, 5 * MW), Metered("unit", 3 * MW, True, 5 * MW)]
    assert metered({"in": MW, "out": MW}, meters, FIRST, positions) == [Metered("load", -MW), Metered("unit", MW)]


def test_sealed_offers_of_an_owner_with_a_low_score_can_buy_but_not_sell() -> None:
    chain = sealing_region(least_score=501)
    offers = {"alice": opened(chain, "alice", unit=UNIT), "bob": opened(chain, "bob", load=LOAD)}
    for owner, own in offers.items():
        convict(chain, owner)
        assert seal(chain, owner, own) == ""
    assert state(chain, Topic(FIRST, Step.GATE), b"") == ""
    assert [submit(chain, owner, own) for owner, own in offers.items()] == ["", ""]
    assert books(chain).offers(FIRST) == {"load": LOAD}


def test_an_owner_cannot_withdraw_a_sealed_offer_by_lowering_its_score() -> None:
    chain = sealing_region(least_score=501)
    offers = opened(chain, "alice", unit=UNIT)
    assert seal(chain, "alice", offers) == state(chain, Topic(FIRST, Step.GATE), b"") == ""
    convict(chain, "alice")
    assert submit(chain, "alice", offers) == ""
    assert books(chain).offers(FIRST) == {"unit": UNIT}
