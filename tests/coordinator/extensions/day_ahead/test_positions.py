"""The day-ahead market on real ledgers: what the chains refuse, and what they pay."""

from __future__ import annotations

import json
from dataclasses import replace

import pytest

from coordinator.escrow.chain.handlers import ESCROW_HUB, ESCROW_REGION
from coordinator.extensions.day_ahead.board import DAY_AHEAD_HUB
from coordinator.extensions.day_ahead.books import (
    INSTRUCT,
    MODELS,
    PAID_EVENT,
    PLAN,
    DayAhead,
    DayPlan,
    Instruction,
    SidePayments,
)
from coordinator.extensions.day_ahead.module import DAY_AHEAD
from coordinator.extensions.day_ahead.results import RESULT, Result
from coordinator.extensions.day_ahead.selling import only_registered
from coordinator.interval.chain.hub import INTERVAL_HUB
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.region import INTERVAL_REGION
from coordinator.interval.chain.region.charges import Reason, charges
from coordinator.interval.chain.region.recovery import RECOVERY
from coordinator.interval.chain.terms import TERMS, MarketTerms
from coordinator.interval.statements.positions import Border, ForPositions, for_positions
from coordinator.interval.statements.responders import PlannedShare
from coordinator.interval.statements.schedules import Bill, Curve, Metered, Schedule, Scheduled
from coordinator.interval.statements.topics import Interval, Step, Topic
from coordinator.ledger.machine.accounts import balance
from coordinator.ledger.machine.handlers import CORE
from coordinator.ledger.machine.invariants import check_books
from coordinator.ledger.machine.versions import Rule
from coordinator.market.fixed_point import PRICE_BITS
from coordinator.market.offers import Step as OfferStep
from coordinator.scheduling.pricing.result import with_positions
from gridaccord.cli.consortium.contents import encode_content
from tests.coordinator.interval.interval_chain import IntervalChain
from tests.coordinator.interval.suspension.valley import signal
from tests.coordinator.interval.test_interval_hub import HOUR, Net
from tests.coordinator.interval.test_interval_region import books, offer, region, state
from tests.coordinator.scheduling.markets import RESERVE, M, priced_day, with_position, written
from tests.coordinator.scheduling.test_prices import more, moved, repriced

DAY = Interval(3600, 5 * 3600)
OWNERS = {"load-south": "bob", "unit-gas": "alice", "unit-oil": "alice"}


@pytest.fixture(scope="module")
def planned(tmp_path_factory):
    """The plan of the south. Gas sells 30, 45, 80, 88 and 88 MW at 50, 50, 90, 90 and 90, and oil the rest."""
    day = priced_day(written(tmp_path_factory.mktemp("reserve"), RESERVE))
    own = day.stage.planned["south"]
    return DayPlan(DAY, day.inputs["south"].assets, own.plan, own.reserve_w, own.priced)


def south(planned, duration_s=3600, registering=("alice", "bob"), bus="south"):
    resources = [{"name": name, "bus": bus, "owner": owner, "kind": "any"} for name, owner in OWNERS.items()]
    sections = region(operator="carol", resources=resources, duration_s=duration_s, horizon=20).sections
    sections = {**sections, "recovery": {"threshold": 0}, "day_ahead": {}}
    chain = IntervalChain(
        modules=(CORE, ESCROW_REGION, INTERVAL_REGION, RECOVERY, DAY_AHEAD), name="A", sections=sections
    )
    for name, models in planned.models.singles().items():
        if OWNERS[name] in registering:
            assert chain.block((MODELS, models.encode()), signer=OWNERS[name]) == [""]
    return chain


def day_ahead_hub():
    sections = dict(Net(names=("north", "south")).hub.sections)
    operators = [{"region": "north", "operator": "alice"}, {"region": "south", "operator": "bob"}]
    sections["day_ahead_hub"] = {"operators": operators, "join_s": 9, "round_s": 9}
    return IntervalChain(modules=(CORE, ESCROW_HUB, INTERVAL_HUB, DAY_AHEAD_HUB), sections=sections)


def submitted(chain, planned, priced=None):
    priced = priced or planned.priced
    given = replace(planned, plan=with_positions(planned.plan, priced.positions), priced=priced)
    return chain.block((PLAN, given.encode()), signer="carol")[0]


@pytest.mark.parametrize(
    "change",
    [
        moved("unit-gas", "power_w", 2, 1),
        moved("load-south", "power_w", 2, 1),
        moved("unit-gas", "up_w", 0, -1),
        repriced("row_prices", 1, M),
        repriced("reserve_prices", 3, M),
        lambda one: replace(one, prices=(("south", more(one.prices[0][1], 4, 1)),)),
        lambda one: replace(one, positions=one.positions[:-1]),
        lambda one: replace(one, terms=replace(one.terms, parts=())),
        lambda one: with_position(one, "unit-gas", site="north"),
    ],
)
def test_a_region_refuses_a_changed_position_award_or_price(planned, change):
    assert submitted(south(planned), planned, change(planned.priced)) == "bad_plan"


def test_only_registered_offers_at_their_own_bus_get_positions(planned):
    assert submitted(south(planned, bus="other"), planned) == "bad_plan"
    chain = south(planned, registering=["alice"])
    assert chain.block((MODELS, planned.models.singles()["load-south"].encode()), signer="alice") == ["not_owner"]
    assert submitted(chain, planned) == "other_model"
    assert submitted(chain, planned, only_registered(planned.priced, planned.models, ())) == ""
    book = planned.priced.book
    dearer = replace(book.reserves, holders=tuple(replace(one, down_price=1) for one in book.reserves.holders))
    assert (
        submitted(south(planned), planned, replace(planned.priced, book=replace(book, reserves=dearer)))
        == "other_model"
    )


def run(chain, interval, powers_mw, price, transfer, digest):
    """Schedule and bill an interval. Return the side payments that follow."""
    rows = tuple(Scheduled(name, mw * M, price * M << PRICE_BITS) for name, mw in zip(OWNERS, powers_mw, strict=True))
    for row in rows:
        headroom = (OfferStep(100 * M, 500 * M),) if row.power_w > 0 else ()
        assert offer(chain, OWNERS[row.resource], interval, **{row.resource: Curve(row.power_w, headroom)}) == ""
    schedule = Schedule(transfer * M, rows, for_positions=ForPositions(digest, 0))
    assert state(chain, Topic(interval, Step.GATE), b"") == ""
    assert state(chain, Topic(interval, Step.SCHEDULE, 0, 1), schedule.encode()) == ""
    metered = tuple(Metered(row.resource, row.power_w * interval.duration_s // 3600) for row in rows)
    assert state(chain, Topic(interval, Step.METERED, 0, 1), Bill(1, metered).encode()) == ""
    events = (one for one in chain.blocks[-1].applied.receipts[0].events if one.kind == PAID_EVENT)
    return {
        one.resource or one.owner: one.amount / M
        for event in events
        for one in SidePayments.decode(event.payload).lines
    }


def lines(chain, reason, interval):
    return {owner: line.amount / M for owner, line in charges(books(chain), reason, interval).items()}


@pytest.mark.parametrize("parts", [1, 2])
def test_positions_and_reserves_are_paid_with_the_bill_and_count_for_side_payments(planned, parts):
    chain, intervals = south(planned, 3600 // parts), planned.intervals_of(3600 // parts)
    assert submitted(chain, planned) == ""
    sold_mw = [(-95, 30, 5), (-95, 45, 5), (-135, 80, 30), (-140, 88, 12), (-170, 88, 20)]
    for number, interval in enumerate(intervals):
        side = run(chain, interval, sold_mw[number // parts], 70, 0, planned.priced.terms.digest)
    second = intervals[parts]
    assert lines(chain, Reason.POSITIONS, second) == {"alice": 50 * -20 / parts, "bob": -95 * -20 / parts}
    assert lines(chain, Reason.RESERVE, second) == pytest.approx(
        {"alice": 600 / parts, "bob": -1050 * 95 / 135 / parts}
    )
    # Oil costs 90, and has sold 5 MW at 50 twice. The real-time price of 70 does not matter.
    assert side == {"bob": -400, "unit-gas": 0, "unit-oil": 400}
    ahead = 50 * (35 + 50) + 90 * (110 + 100 + 108)
    assert balance(chain.state.view, "alice", "EUR") == (ahead + 2960 + 400) * M
    check_books(chain.state.view)


def test_positions_lapse_if_the_hub_has_not_settled_them_and_else_cause_no_deficit(planned):
    chain, (first, second, *_) = south(planned), planned.intervals
    assert submitted(chain, planned) == ""
    run(chain, first, (-95, 30, 5), 70, -60 * 70, bytes(32))
    assert (lines(chain, Reason.POSITIONS, first), balance(chain.state.view, "bob", "EUR")) == ({}, -95 * 70 * M)
    # The region pays the others for 45 MW at 50, and for 4.6 MW of reserve at 30. Its bills alone would not cover that.
    run(chain, second, (-95, 45, 5), 20, -45 * 50 - 138, planned.priced.terms.digest)
    assert lines(chain, Reason.POSITIONS, second)
    assert not lines(chain, Reason.DEFICIT, second)


@pytest.mark.parametrize(
    ("rule", "field"),
    [(Rule.PRICING_RUN, {"most_miss_w": 48}), (Rule.REHEARSED_AWARDS, {"has_rehearsed_losses": True})],
)
def test_chains_read_the_tolerances_of_a_result_only_from_version_10_on(planned, monkeypatch, rule, field):
    monkeypatch.setattr(rule, "since", 11)
    earlier = replace(planned.priced.terms, most_miss_w=0)
    terms = replace(earlier, **field)
    chain = south(planned)
    codes = [submitted(chain, planned, replace(planned.priced, terms=own)) for own in (terms, earlier)]
    assert codes == ["malformed", ""]
    results = [Result(replace(DAY, start_s=HOUR.start_s), "south", own) for own in (terms, earlier)]
    assert day_ahead_hub().block(*((RESULT, result.encode()) for result in results), signer="bob") == codes


def test_the_hub_takes_a_result_once_all_its_regions_have_signed_it(planned):
    hub = day_ahead_hub()
    day, terms = replace(DAY, start_s=HOUR.start_s), planned.priced.terms

    def sign(name, signer, own=terms, span=day):
        return hub.block((RESULT, Result(span, name, own).encode()), signer=signer)[0]

    def sales(hour):
        return HubIntervals.of(hub.state.view).sales(Interval(HOUR.start_s + 3600 * hour, 3600))

    assert sign("south", "alice") == "not_operator"
    assert sign("south", "bob", span=replace(day, duration_s=3600)) == "no_such_interval"
    assert sign("south", "bob", replace(terms, parts=terms.parts[:1] * 2)) == "bad_result"
    assert (sign("north", "alice"), sign("south", "bob", repriced("row_prices", 0, M)(planned.priced).terms)) == (
        "",
        "",
    )
    assert sales(4) is None, "they have signed different prices"
    assert (sign("south", "bob"), sales(4).digest, sales(5)) == ("", terms.digest, None)
    # The north has sold 62 MW at 60, which the south has bought at 90. In real time, 50 MW flow at a price of 80.
    real = {
        "north": Border(50 * M, 80 * M << PRICE_BITS, 4000 * M),
        "south": Border(-50 * M, 80 * M << PRICE_BITS, -4000 * M),
    }
    found = for_positions(sales(4), real, 3600)
    reserve = 40 * (23 - 35 * 15 / 185)
    assert 4000 + found["north"].amount / M == pytest.approx(62 * 60 - 12 * 80 + 62 * 30 / 2 + reserve, abs=0.001)
    assert found["north"].amount + found["south"].amount == 0


def test_the_sales_of_a_region_can_be_replaced_once_it_leaves(planned):
    names = ("north", "south", "west")
    operators = [{"region": name, "operator": "alice"} for name in names]
    sections = {**Net(names=names).hub.sections, "day_ahead_hub": {"operators": operators, "join_s": 9, "round_s": 9}}
    hub = IntervalChain(modules=(CORE, ESCROW_HUB, INTERVAL_HUB, DAY_AHEAD_HUB), sections=sections)
    day = replace(DAY, start_s=HOUR.start_s)

    def sign(*regions):
        terms = replace(planned.priced.terms, regions=regions, borders=())
        return hub.block(*((RESULT, Result(day, name, terms).encode()) for name in regions), signer="alice")[-1]

    assert sign("north", "west") == ""
    assert sign("north", "south") == "planned"
    assert not any(signal(hub, TERMS, MarketTerms(day.start_s, bytes(32), bytes(32), names, ("west",)).encode()))
    assert sign("north", "south") == ""


def test_only_the_operator_instructs_planned_units_in_open_intervals(planned):
    def instruct(signer="carol", **changes):
        instruction = {"resource": "unit-oil", "start_s": 7200, "end_s": 10_800, "on": False} | changes
        content = encode_content(INSTRUCT, json.dumps({"instructions": [instruction]}))
        return chain.block((INSTRUCT, content), signer=signer)[0]

    chain = south(planned)
    assert instruct() == "not_planned"
    assert submitted(chain, planned) == ""
    assert state(chain, Topic(Interval(3600, 3600), Step.GATE), b"") == ""
    assert instruct("alice") == "not_operator"
    assert instruct(resource="load-south") == "not_planned"
    assert instruct(start_s=3600) == "gate_closed"
    assert {instruct(end_s=end_s) for end_s in (7200, 10_801, DAY.end_s + 3600)} == {"no_such_interval"}
    assert instruct(setpoint_w=-1) == "bad_model"
    assert instruct(output={"min_w": 0, "steps": [[-1, 5]]}) == "bad_model"
    assert instruct() == ""
    assert DayAhead.of(chain.state.view).instructions(DAY) == [Instruction("unit-oil", 7200, 10_800, False)]


def test_only_the_operator_sets_new_shares_in_open_intervals(planned):
    def set_shares(signer="carol", start_s=7200, duration_s=3600, **changes):
        interval = {"start_s": start_s, "duration_s": duration_s}
        shares = {"interval": interval, "units": [{"resource": "unit-oil", "share": 5} | changes]}
        content = encode_content(INSTRUCT, json.dumps({"instructions": [], "shares": [shares]}))
        return chain.block((INSTRUCT, content), signer=signer)[0]

    chain = south(planned)
    assert set_shares() == "not_planned"
    assert submitted(chain, planned) == ""
    assert state(chain, Topic(Interval(3600, 3600), Step.GATE), b"") == ""
    assert set_shares("alice") == "not_operator"
    assert set_shares(start_s=3600) == "gate_closed"
    assert set_shares(duration_s=7200) == "no_such_interval"
    assert set_shares(resource="unit-other") == "bad_plan"
    assert set_shares(share=-1) == "bad_plan"
    assert set_shares(available_w=[9, 1]) == "bad_model"
    assert set_shares() == ""
    assert state(chain, Topic(Interval(3600, 3600), Step.SCHEDULE, 0, 1), Schedule(0, ()).encode()) == ""
    assert state(chain, Topic(Interval(7200, 3600), Step.GATE), b"") == ""
    assert books(chain).planned_shares(Interval(7200, 3600)) == (PlannedShare("unit-oil", 5),)
