"""What regions publish in the day-ahead stage, and which messages they refuse."""

from __future__ import annotations

from dataclasses import replace
from unittest.mock import patch

import pytest

from coordinator.market.coupling.session import CouplingSession
from coordinator.market.offers import MarketRules, Offer
from coordinator.scheduling.disclosure import Ahead, Decision, Disclosure, Loss, Pickup, RegionDay, Turn
from coordinator.scheduling.model import Assets, CommitmentError, Output, State, Unit
from coordinator.scheduling.rehearsal import Rehearsal, rehearse
from coordinator.scheduling.stage import region_stage
from coordinator.scheduling.turn import MessageError
from coordinator.scheduling.whole_day import plan_day
from topology.dc_builder import build_dc_network
from topology.grid import Branch, Bus, Grid, Ratings
from topology.regions import cut_network

MW = EUR = 1_000_000
RULES, NAMES = MarketRules(), ("west", "east")
COAL = Unit("secret-coal", (Output(10 * MW, ((190 * MW, 10 * EUR),), 100 * EUR),), State(True, 9))
GAS = Unit("secret-gas", (Output(30 * MW, ((70 * MW, 30 * EUR),), 900 * EUR),), State(False, 9), min_up=2)


def days(coal=COAL, gas=GAS):
    demand = [[Offer("secret-load", "secret-b", -mw * MW, ())] for mw in (50, 150, 50)]
    return [
        RegionDay("west", Assets(3, 3600, (coal,)), {coal.name: "secret-a"}, [[]] * 3, [0] * 3),
        RegionDay("east", Assets(3, 3600, (gas,)), {gas.name: "secret-b"}, demand, [5 * MW] * 3),
    ]


def sessions(rating_mw=100.0):
    line = Branch("tie", "secret-a", "secret-b", 0.0, 0.1, ratings=Ratings(rating_mw))
    grid = Grid("two", 100.0, (Bus("secret-a"), Bus("secret-b")), (line,))
    cut = cut_network(build_dc_network(grid), NAMES)
    return cut, [CouplingSession(cut, RULES)] * 3


def in_order(cut, given):
    return [next(day for day in given if day.region == region.name) for region in cut.regions]


def messages(changed=lambda data: data, rating_mw=100.0):
    """Return all messages of a day in which those of the east are changed on their way."""
    cut, coupling = sessions(rating_mw)
    names = [region.name for region in cut.regions]
    regions, replies, heard = [region_stage(day, NAMES, RULES) for day in in_order(cut, days())], [None] * 2, []
    while True:
        try:
            said = [region.send(reply) for region, reply in zip(regions, replies, strict=True)]
        except StopIteration:
            return heard
        if isinstance(said[0], Rehearsal):
            replies = rehearse(coupling, said)
        else:
            board = dict(zip(names, said, strict=True))
            replies = [board | {"east": changed(board["east"])}] * 2
            heard += said


@pytest.mark.slow
def test_messages_name_no_unit_and_no_bus_and_are_the_same_each_time():
    heard = messages()
    assert sum(one.startswith(Turn.MAGIC) for one in heard) == 2
    assert not any(b"secret" in one for one in heard)
    assert messages() == heard


@pytest.mark.slow
def test_a_copper_plate_needs_one_coupling_for_each_rehearsal_and_gives_the_same_messages():
    """A day has two rehearsals of three intervals. No flow reaches 1,000 MW."""
    with patch.object(CouplingSession, "couple", autospec=True, side_effect=CouplingSession.couple) as couple:
        without_rating = messages(rating_mw=None)
        assert couple.call_count == 2
        assert messages(rating_mw=1000.0) == without_rating
        assert couple.call_count == 2 + 2 * 3


def with_unit(turn, region, **changes):
    place = [one.region for one in turn.decisions].index(region)
    plan = replace(turn.plans[place], units=(replace(turn.plans[place].units[0], **changes),))
    return replace(turn, plans=(*turn.plans[:place], plan, *turn.plans[place + 1 :]))


def with_decision(turn, region, on):
    return replace(
        turn, decisions=tuple(replace(one, on=on) if one.region == region else one for one in turn.decisions)
    )


@pytest.mark.slow
@pytest.mark.parametrize(
    ("kind", "change", "message"),
    [
        (Disclosure, lambda one: replace(one, region="west"), "its name, intervals or limits differ"),
        (Disclosure, lambda one: replace(one, sites=(7,)), "do not fit together"),
        (Disclosure, lambda one: replace(one, pickups=(Pickup((), ()),)), "do not fit together"),
        (Disclosure, lambda one: replace(one, pickups=(Pickup(((7, 0, 1),), ()),) * 3), "do not fit together"),
        (Disclosure, lambda one: replace(one, pickups=(Pickup(((0, 0, 0),), ()),) * 3), "do not fit together"),
        (Disclosure, lambda one: replace(one, pickups=(Pickup((), (Loss("", 0, ((7, 1),), 0, ()),)),) * 3), "not fit"),
        (Disclosure, lambda one: replace(one, pickups=(Pickup((), (Loss("", 0, (), 1, ((0, 1),)),)),) * 3), "not fit"),
        (Disclosure, lambda one: replace(one, assets=Assets(3, 3600, (replace(GAS, min_up=0),))), "minimum times"),
        (Turn, lambda one: with_decision(one, "west", ((True, False, True),)), "does not keep the decisions"),
        (Turn, lambda one: with_decision(one, "east", ()), "does not decide about each"),
        (Turn, lambda one: with_decision(one, "east", ((True,) * 3,)), "differs from its decision"),
        (Turn, lambda one: with_decision(one, "east", ((False, True, False),)), "cannot run as it says"),
        (Turn, lambda one: replace(one, proposals=(Decision("mars", ()),)), "each unit of region mars"),
        (Disclosure, lambda one: replace(one, ahead=Ahead(one.assets, one.periods)), "intervals or limits differ"),
        (Disclosure, lambda one: replace(one, ahead=Ahead(Assets(3, 3600, ()), one.periods)), "do not fit together"),
        (Turn, lambda one: replace(one, plans=()), "a plan for each region"),
        (Turn, lambda one: with_unit(one, "west", power_w=(MW,) * 3), "are outside"),
        (
            Turn,
            lambda one: with_unit(with_unit(one, "west", reserve_w=(0,) * 3), "east", reserve_w=(0,) * 3),
            "reserve",
        ),
    ],
)
def test_a_mutated_message_is_refused_with_its_sender(kind, change, message):
    with pytest.raises(MessageError, match=message) as refusal:
        messages(lambda data: change(kind.decode(data)).encode() if data.startswith(kind.MAGIC) else data)
    assert refusal.value.region == "east"


def test_a_unit_that_cannot_keep_its_own_rules_is_named():
    cut, coupling = sessions()
    stuck = replace(GAS, before=State(True, 1), outputs=(None, *GAS.outputs * 2))
    with pytest.raises(CommitmentError, match="unit secret-gas cannot keep its own rules"):
        plan_day(in_order(cut, days(gas=stuck)), coupling, RULES)
