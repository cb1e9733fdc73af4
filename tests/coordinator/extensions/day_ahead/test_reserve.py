"""A region's chain keeps reserve free whatever a member offers, and takes derates only from owners."""

import json
from dataclasses import replace

import pytest

from coordinator.extensions.day_ahead.books import DERATES, DayAhead, Derates
from coordinator.extensions.day_ahead.reserve import declared_w
from coordinator.interval.statements.schedules import Curve, check_curve
from coordinator.interval.statements.topics import Step, Topic
from coordinator.ledger.machine.versions import Rule
from coordinator.market.offers import MarketRules
from coordinator.market.offers import Step as OfferStep
from coordinator.scheduling.model import Output
from coordinator.scheduling.pricing.availability import Derate
from coordinator.scheduling.pricing.awards import Award, awards_in, with_free_reserve
from gridaccord.cli.consortium.contents import encode_content
from tests.coordinator.extensions.day_ahead.test_positions import DAY, south, submitted
from tests.coordinator.extensions.day_ahead.test_positions import planned as planned
from tests.coordinator.extensions.day_ahead.test_region import plan, planning_region, register
from tests.coordinator.interval.test_interval_region import books, offer, state
from tests.coordinator.scheduling.markets import M


@pytest.mark.parametrize(("has_rule", "free_mw"), [(True, 20), (False, 0)])
def test_the_chain_prices_reserve_above_the_day_ahead_price(planned, monkeypatch, has_rule, free_mw):
    """Gas holds 20 MW in the second hour, whose day-ahead price is 50. It offers all its power for nothing."""
    if not has_rule:
        monkeypatch.setattr(Rule.FREE_RESERVE, "since", 99)
    chain = south(planned)
    hour = planned.intervals[1]
    assert submitted(chain, planned) == ""
    assert offer(chain, "alice", hour, **{"unit-gas": Curve(10 * M, (OfferStep(90 * M, 0),))}) == ""
    assert state(chain, Topic(hour, Step.GATE), b"") == ""
    final = books(chain).offers(hour)["unit-gas"]
    assert final.highest_w == 100 * M
    assert sum(width_w for width_w, price in final.steps if price > 50 * M) == free_mw * M


@pytest.mark.parametrize("count", [1, 252, 253, 256])
@pytest.mark.parametrize("price", [-(10**13), 100, 10**13])
def test_a_held_offer_is_still_valid_with_the_most_steps_and_at_any_price(count, price):
    given = Output(0, tuple((1000, number) for number in range(count)))
    held = with_free_reserve(given, Award(500, 300, 300, price), MarketRules())
    curve = Curve.of(held.offer("", ""))
    check_curve("unit", "bus", Curve.decode(curve.encode()), MarketRules())
    assert held != given
    assert held.max_w == given.max_w


@pytest.mark.parametrize(("is_rehearsed", "period", "call"), [(True, 1, 50.501), (False, 1, 50.001), (True, 0, 50.001)])
def test_the_error_of_rehearsed_losses_calls_no_reserve_that_has_a_price(planned, is_rehearsed, period, call):
    """Gas holds reserve at a day-ahead price of 50. That reserve has a price only in the second hour."""
    free = replace(planned.priced.terms.intervals[0], reserve_prices=(0,))
    intervals = (free, *planned.priced.terms.intervals[1:])
    terms = replace(planned.priced.terms, intervals=intervals, has_rehearsed_losses=is_rehearsed)
    award = awards_in(replace(planned.priced, terms=terms), period)["unit-gas"]
    held = with_free_reserve(Output(10 * M, ((90 * M, 0),)), award, MarketRules())
    assert held.steps[-1] == (award.up_w, round(call * M))


def test_only_the_owner_declares_the_derate_of_a_planned_unit_in_an_open_interval(planned):
    def declare(signer="alice", **changes):
        derate = {"resource": "unit-gas", "start_s": 7200, "available_mw": 50} | changes
        return chain.block((DERATES, encode_content(DERATES, json.dumps({"derates": [derate]}))), signer=signer)[0]

    chain = south(planned)
    assert declare() == "not_planned"
    assert submitted(chain, planned) == ""
    assert state(chain, Topic(planned.intervals[0], Step.GATE), b"") == ""
    assert declare("carol") == "not_owner"
    assert declare("bob", resource="load-south") == declare(start_s=DAY.end_s) == "not_planned"
    assert declare(start_s=3600) == "gate_closed"
    assert declare(start_s=7201) == "no_such_interval"
    assert declare(available_mw=-1) == "bad_model"
    assert declare() == declare(available_mw=60) == ""
    day_ahead = DayAhead.of(chain.state.view)
    assert [declared_w(day_ahead, planned, start_s) for start_s in (7200, 10_800)] == [{"unit-gas": 60 * M}, {}]


@pytest.mark.parametrize(("version", "code"), [(9, "not_planned"), (10, "")])
def test_a_day_without_prices_takes_derates_from_version_10_on(version, code):
    chain = planning_region(version)
    assert (register(chain), plan(chain)) == ("", "")
    assert chain.block((DERATES, Derates((Derate("unit", 3600, M),)).encode()), signer="alice") == [code]
