"""Uplift covers a start that the market has called, and no start that the owner has chosen. Amounts are by hand."""

from dataclasses import replace
from random import Random
from types import SimpleNamespace

import pytest

from coordinator.extensions.day_ahead.books import (
    INSTRUCT,
    PAID_EVENT,
    DayAhead,
    DayPlan,
    Instruction,
    Instructions,
    SidePayments,
)
from coordinator.extensions.day_ahead.history import PlannedDay
from coordinator.interval.statements.positions import ForPositions
from coordinator.interval.statements.schedules import Bill, Curve, Metered, Schedule, Scheduled
from coordinator.interval.statements.topics import Step, Topic
from coordinator.ledger.machine.versions import Rule
from coordinator.market.fixed_point import PRICE_BITS
from coordinator.market.offers import Step as OfferStep
from gridaccord.verification.plans.unit_rules import own_loss_micro, standby_offers
from tests.coordinator.extensions.day_ahead.test_positions import DAY, south, submitted
from tests.coordinator.interval.test_interval_region import offer, state
from tests.coordinator.scheduling.markets import M, priced_day, series, two_areas, written

OIL = "unit-oil"
CASE = two_areas(62, {"coal": ("north", 0, 100, 20), "gas": ("south", 0, 100, 50), "oil": ("south", 10, 50, 90)}) | {
    "series.csv": series(demand_north=[40] * 5, demand_south=[95] * 5),
    "commitment/units.csv": "id,min_up_h,on_before\ngas,2,true\noil,2,false\n",
    "commitment/starts.csv": "unit,cost\noil,1000\n",
}


def on_standby(price, width_mw=50):
    return Curve(0, (OfferStep(width_mw * M, price * M),))


RUNNING = Curve(10 * M, (OfferStep(40 * M, 90 * M),))
IDLE = on_standby(110), 0, 50
HELD = RUNNING, 10, 50
"""An hour at the minimum loses 10 * (90 - 50) = 400."""


@pytest.fixture(scope="module")
def planned(tmp_path_factory):
    """The plan leaves oil off. It starts for 1,000, and then runs for two hours at 10 to 50 MW and a cost of 90."""
    day = priced_day(written(tmp_path_factory.mktemp("calls"), CASE))
    own = day.stage.planned["south"]
    return DayPlan(DAY, day.inputs["south"].assets, own.plan, own.reserve_w, own.priced)


def uplift(planned, hours, instructions=()):
    """Return what the chain pays oil for its offer, MW and LMP in each hour. The verifier must agree."""
    chain = south(planned)
    assert submitted(chain, planned) == ""
    if instructions:
        assert chain.block((INSTRUCT, Instructions(instructions).encode()), signer="carol") == [""]
    history = SimpleNamespace(parameters=SimpleNamespace(duration_s=3600), offers={}, schedules={})
    history.day_ahead = SimpleNamespace(settled={})
    metered_wh = {}
    for interval, (curve, power_mw, price) in zip(planned.intervals, [*hours, *[IDLE] * 5], strict=False):
        assert offer(chain, "alice", interval, **{OIL: curve}) == ""
        assert state(chain, Topic(interval, Step.GATE), b"") == ""
        power_w = round(power_mw * M)
        rows = (Scheduled(OIL, power_w, price * M << PRICE_BITS),)
        schedule = Schedule(0, rows, for_positions=ForPositions(planned.priced.terms.digest, 0))
        assert state(chain, Topic(interval, Step.SCHEDULE, 0, 1), schedule.encode()) == ""
        bill = Bill(1, (Metered(OIL, power_w),))
        assert state(chain, Topic(interval, Step.METERED, 0, 1), bill.encode()) == ""
        history.offers[interval] = {OIL: curve}
        history.schedules[interval] = SimpleNamespace(schedule=schedule)
        metered_wh[interval, OIL] = power_w
    (paid,) = (event for event in chain.blocks[-1].applied.receipts[0].events if event.kind == PAID_EVENT)
    (line,) = (line for line in SidePayments.decode(paid.payload).lines if line.resource == OIL)
    day = PlannedDay(planned, {}, rules=DayAhead.of(chain.state.view).rules(DAY), instructions=[*instructions])
    unit = planned.assets.units[planned.names.index(OIL)]
    wanted = planned.directives(OIL, 3600, instructions)
    standby = standby_offers(history, day, unit)
    lost = own_loss_micro(history, planned, unit, wanted, metered_wh, False, standby, day.rules.has(Rule.PRICING_RUN))
    assert line.amount == max(0, line.cost - line.revenue - lost)
    return line.amount / M


@pytest.mark.parametrize(
    ("hours", "amount"),
    [
        pytest.param([(on_standby(110), 20, 110), HELD], 1000 - 20 * 20 + 400, id="above the minimum"),
        # At its minimum, the unit earns 10 * (110 - 90), because the meter counts.
        pytest.param([(on_standby(110), 3, 110), HELD], 1000 - 10 * 20 + 400, id="below the minimum"),
        pytest.param([(on_standby(110), 20, 110), HELD, HELD, HELD], 1000, id="runs on by itself"),
        pytest.param([(on_standby(110), 20, 110), (RUNNING, 30, 90), HELD], 1000, id="is still needed"),
        pytest.param([(RUNNING, 20, 110), HELD], 0, id="starts by itself"),
        pytest.param([(on_standby(95), 20, 95), HELD], 0, id="asks too little for its start"),
        pytest.param([(on_standby(110, 1), 1, 110), HELD], 0, id="offers less than its minimum"),
    ],
)
def test_uplift_covers_a_call_of_the_market(planned, hours, amount):
    assert uplift(planned, hours) == amount


@pytest.mark.parametrize(("power_mw", "since", "amount"), [(9.999999, 10, 1000), (9.9, 10, 600), (9.999999, 11, 600)])
def test_a_watt_below_its_minimum_costs_a_unit_no_uplift(planned, monkeypatch, power_mw, since, amount):
    monkeypatch.setattr(Rule.PRICING_RUN, "since", since)
    if since > 10:
        # A chain without the pricing run takes no result that has needed one.
        terms = replace(planned.priced.terms, most_miss_w=0)
        planned = replace(planned, priced=replace(planned.priced, terms=terms))
    assert uplift(planned, [(on_standby(110), 20, 110), (RUNNING, power_mw, 50)]) == pytest.approx(amount, abs=0.01)


def test_a_unit_that_is_instructed_to_stay_off_is_not_on_standby(planned):
    stay_off = Instruction(OIL, DAY.start_s, DAY.end_s, False)
    assert uplift(planned, [(on_standby(110), 20, 110), HELD], (stay_off,)) == 0


def test_a_day_that_was_planned_under_version_9_keeps_its_rule(planned, monkeypatch):
    monkeypatch.setattr(Rule.CALLS_INSTRUCT, "since", 11)
    assert uplift(planned, [(on_standby(110), 20, 110), HELD]) == 0


@pytest.mark.parametrize("seed", range(4))
def test_the_verifier_finds_the_same_calls(planned, seed):
    random = Random(seed)
    slow = (
        replace(unit, stop_w=10 * M, ramp_down_w=15 * M) if unit.name == OIL else unit for unit in planned.assets.units
    )
    planned = replace(planned, assets=replace(planned.assets, units=tuple(slow)))
    called = [(on_standby(110), power_mw, 110) for power_mw in (3, 20)]
    hours = [random.choice(called), *random.choices([*called, IDLE, HELD, HELD, (RUNNING, 30, 90)], k=4)]
    assert uplift(planned, hours) >= 0
