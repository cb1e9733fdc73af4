"""Tests with hostile participants, regions and validators: they can neither stop a chain nor block other regions."""

from __future__ import annotations

import pytest

from coordinator.interval.chain.region import OFFERS, RegionIntervals
from coordinator.interval.statements.decisions import Agreed, Transfer
from coordinator.interval.statements.schedules import (
    RESOURCE_MAX_W,
    Bill,
    Curve,
    Metered,
    Offers,
    Schedule,
    Scheduled,
)
from coordinator.interval.statements.topics import ALONE, Interval, Step, Topic
from coordinator.interval.validator.transcript import Transcript
from coordinator.ledger.errors import GenesisError
from coordinator.ledger.formats.codec import INT64_MAX
from tests.coordinator.interval.test_interval_hub import HOUR, NEXT, PRICE, ROOT, Net


def state(net: Net, topic: Topic, message: bytes) -> str:
    """Submit a statement of region A's validators to its chain. Return the receipt's code."""
    return net.regions["A"].block(net.regions["A"].statement(topic, message))[0]


def offer(net: Net, interval: Interval, curve: Curve) -> str:
    """Submit an offer in region A. Return the receipt's code."""
    content = Offers(interval, (("unit-A", curve),)).encode()
    return net.regions["A"].block((OFFERS, content), signer="alice")[0]


def test_a_reading_too_large_to_be_paid_does_not_stop_the_chain() -> None:
    net = Net()
    net.close_gates()
    schedule = Schedule(0, (Scheduled("unit-A", 5, PRICE),)).encode()
    assert state(net, Topic(HOUR, Step.SCHEDULE, ALONE), schedule) == ""
    assert RegionIntervals.of(net.regions["A"].state.view).scheduled() == [HOUR]
    topic = Topic(HOUR, Step.METERED, 0, 1)
    assert state(net, topic, Bill(1, (Metered("unit-A", INT64_MAX),)).encode()) == "bad_amount"
    assert state(net, topic, Bill(1, (Metered("unit-A", 5),)).encode()) == ""
    position = RegionIntervals.of(net.regions["A"].state.view).position(HOUR, "unit-A")
    assert position is not None
    assert (position.version, position.metered_wh) == (1, 5)


def test_an_offer_beyond_the_power_or_cost_limit_is_rejected() -> None:
    net = Net()
    assert offer(net, HOUR, Curve(RESOURCE_MAX_W + 1, ())) == "bad_offer"
    assert offer(net, HOUR, Curve(-RESOURCE_MAX_W - 1, ())) == "bad_offer"
    assert offer(net, HOUR, Curve(RESOURCE_MAX_W, ())) == ""
    assert offer(net, HOUR, Curve(10**6, (), 9_000 * 10**6 + 1)) == "bad_offer", "more than the price cap for 1 MW"
    assert offer(net, HOUR, Curve(10**6, (), 9_000 * 10**6)) == ""


def test_an_offer_must_be_for_an_interval_on_the_time_grid() -> None:
    net = Net()
    curve = Curve(5, ())
    assert offer(net, Interval(HOUR.start_s, 2**32 - 1), curve) == "no_such_interval"
    assert offer(net, Interval(HOUR.start_s + 1, HOUR.duration_s), curve) == "no_such_interval"
    assert offer(net, HOUR, curve) == ""


def test_gates_close_again_after_a_standstill_longer_than_the_horizon() -> None:
    net = Net()
    region = net.regions["A"]
    due = RegionIntervals.of(region.state.view).due(region.state.header.time_ms)
    assert due is not None
    assert due.start_s > HOUR.start_s + 4 * HOUR.duration_s
    assert offer(net, Interval(due.end_s, due.duration_s), Curve(5, ())) == ""
    assert state(net, Topic(due, Step.GATE), b"") == ""
    assert RegionIntervals.of(region.state.view).gate == due


@pytest.mark.parametrize("name", ["x" * 59, "twice"])
def test_an_agreement_with_invalid_settlement_legs_is_rejected_at_once(name: str) -> None:
    net = Net(step_s=30)
    net.close_gates()
    net.say(Step.COMMIT)
    net.to_decision()
    transfers = tuple(Transfer(region, 0) for region in net.names)
    owners = (Transfer(name, 7), Transfer(name, -7))[: 2 if name == "twice" else 1]
    assert net.decide(Agreed(10, 0, transfers, owners)) == "malformed"
    assert net.agree(-7, 3, 4) == ""


def test_genesis_rejects_names_that_are_too_long_for_a_settlement() -> None:
    with pytest.raises(GenesisError, match="shorten"):
        Net(names=("A", "B", "C" * 33))


def commitments(net: Net, interval: Interval) -> set[bytes]:
    """Return the regions whose commitments a hub validator knows if it starts now."""
    transcript, since = Transcript(), net.books.recall_height
    transcript.add((one.block, one.applied.receipts) for one in net.hub.blocks if one.block.header.height >= since)
    return set(transcript.region_messages.get(Topic(interval, Step.COMMIT), ()))


def test_a_commitment_to_a_later_interval_does_not_replace_those_of_other_regions() -> None:
    """Regression: validators dropped the commitment of A, and the first attempt failed."""
    net = Net()
    net.close_gates()
    assert net.say(Step.COMMIT, "A") == [""]
    assert net.relay("C", Topic(NEXT, Step.COMMIT), ROOT) == ""
    assert net.say(Step.COMMIT, "B") == [""]
    assert net.waits_for == Topic(HOUR, Step.COMMIT)
    assert commitments(net, HOUR) == {net.regions[name].chain_id for name in "AB"}


def test_a_commitment_in_the_block_that_ends_an_interval_is_known_after_a_restart() -> None:
    net = Net()
    net.close_gates()
    net.say(Step.COMMIT)
    net.to_decision()
    assert net.agree(-7, 3, 4) == ""
    net.set_schedules(-7, 3, names=("A", "B"))
    schedule, last = Schedule(4, (Scheduled("unit-C", 5, PRICE),)).encode(), Topic(HOUR, Step.SCHEDULE, 0, 1)
    following = Topic(NEXT, Step.COMMIT)
    net.state("C", last, schedule)
    assert net.relay("A", following, ROOT) == "unexpected", "the interval is not over"
    statements = [
        net.regions[name].statement(topic, text, net.hub)
        for name, topic, text in (("C", last, b""), ("A", following, ROOT))
    ]
    assert net.hub.block(*statements) == ["", ""]
    assert net.books.running is None
    assert commitments(net, NEXT) == {net.regions["A"].chain_id}


def test_a_schedule_stays_in_its_region() -> None:
    net = Net()
    net.close_gates()
    net.say(Step.COMMIT)
    net.to_decision()
    assert net.agree(-7, 3, 4) == ""
    message, topic = Schedule(-7, (Scheduled("unit-A", 5, PRICE),)).encode(), Topic(HOUR, Step.SCHEDULE, 0, 1)
    net.state("A", topic, message)
    assert net.relay("A", topic, message) == "malformed"
    assert net.relay("A", topic, b"") == ""
