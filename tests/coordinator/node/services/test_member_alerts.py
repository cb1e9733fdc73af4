"""Alerts about other members begin with their cause, and end with its remedy."""

from datetime import UTC, datetime, timedelta

import pytest

from coordinator.interval.statements.schedules import Curve
from coordinator.interval.statements.topics import Step, Topic
from coordinator.ledger.machine.state import SIGNAL
from coordinator.market.offers import Step as OfferStep
from coordinator.node.services import member_alerts
from coordinator.node.services.member_alerts import AbsentPeers, RefusedOffers, conviction_alerts, uncoupled_alerts
from protos.gridaccord.v1 import ledger_pb2 as pb
from tests.coordinator.interval.test_interval_region import FIRST, LOAD, UNIT, state
from tests.coordinator.interval.test_sealing import opened, seal, sealing_region, submit
from tests.coordinator.ledger.support import change
from tests.coordinator.ledger.test_misconduct import FIVE, bring, evidence, five
from tests.gridaccord.results.run_folders import RunMaker


def test_a_peer_is_missed_only_after_half_a_minute_without_a_break():
    peers = AbsentPeers()
    history = [(0, "ab"), (20, "a"), (29, "ab"), (30, "ab"), (59, "b")]
    missed = [peers.alerts(absent, datetime.fromtimestamp(time_s, UTC)) for time_s, absent in history]
    assert [[alert.subject for alert in alerts] for alerts in missed] == [[], [], [], ["a"], ["b"]]


def refusals(chain, organization, days_later=0):
    refused = RefusedOffers("A", organization)
    refused.follow(chain.blocks)
    now = datetime.fromtimestamp(chain.state.header.time_ms / 1000, UTC) + timedelta(days_later)
    return [alert.text for alert in refused.alerts(now)]


def test_the_owner_and_the_operator_learn_of_a_refused_offer_for_a_day():
    chain = sealing_region(penalty=10**17)
    assert seal(chain, "alice", opened(chain, "alice", unit=UNIT)) == "no_cover"
    (text,) = refusals(chain, "alice")
    assert "refused offers of alice (no_cover: the account of alice must cover" in text
    assert "bank record --deposit" in text
    assert (refusals(chain, "carol"), refusals(chain, "bob"), refusals(chain, "alice", 1)) == ([text], [], [])


def test_invalid_and_ignored_offers_alert_until_the_next_good_ones():
    chain = sealing_region()
    too_dear = opened(chain, "alice", unit=Curve(0, (OfferStep(1, 10**15),)))
    foreign = opened(chain, "alice", load=LOAD)
    good = opened(chain, "alice", unit=UNIT)
    seal(chain, "alice", too_dear, foreign, good)
    state(chain, Topic(FIRST, Step.GATE), b"")
    for offers, reason in ((too_dear, "bad_offer"), (foreign, "it ignored 1,")):
        submit(chain, "alice", offers)
        assert reason in refusals(chain, "alice")[0]
    submit(chain, "alice", good)
    assert refusals(chain, "alice") == []


@pytest.mark.heavy
def test_neighbours_learn_of_an_uncoupled_region_until_it_is_back():
    market = RunMaker.of(2)
    market.couple(0, without=1)
    assert [alert.subject for alert in uncoupled_alerts(market.net.hub.state.view, ["1"])] == ["2"]
    assert not list(uncoupled_alerts(market.net.hub.state.view, ["2"]))
    market.couple(1)
    assert not list(uncoupled_alerts(market.net.hub.state.view, ["1"]))


def test_a_conviction_alerts_until_the_validator_has_a_seat_again(monkeypatch):
    monkeypatch.setattr(member_alerts, "validator_of", str)
    chain = five()
    assert bring(chain, evidence(chain, "v2", epoch=2)) == ""
    while chain.state.header.epoch < 7:
        chain.add()
    (alert,) = conviction_alerts("A", chain.state, FIVE)
    assert "the validator of v2 of conflicting votes at height 9, which costs it its seat" in alert.text
    seats = change("validators", pb.Validators(validators=FIVE))
    chain.add(*(chain.transaction(name, SIGNAL, seats) for name in FIVE if name != "v2"))
    assert not list(conviction_alerts("A", chain.state, FIVE))
