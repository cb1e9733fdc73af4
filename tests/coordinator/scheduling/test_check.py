"""The integer rules of a plan: what the check refuses, what bands allow, and what a day costs."""

from __future__ import annotations

import random
from dataclasses import replace
from itertools import product

import pytest

from coordinator.market.offers import MarketRules
from coordinator.scheduling.bands import bands, begun, continued, offers, state_after
from coordinator.scheduling.check import broken_limits, check_assets, check_plan, check_reserve
from coordinator.scheduling.costs import day_cost_micro, shares_micro
from coordinator.scheduling.model import Assets, CommitmentError, Output, Plan, State, Store, Unit, UnitPlan
from coordinator.scheduling.programs.unit_rows import can_follow

MW = EUR = 1_000_000
OUTPUT = Output(40 * MW, ((30 * MW, 20 * EUR), (30 * MW, 30 * EUR)), 1000 * EUR)
COAL = Unit(
    "coal",
    (OUTPUT,),
    State(on=False, intervals=2),
    min_up=3,
    min_down=3,
    ramp_up_w=35 * MW,
    ramp_down_w=30 * MW,
    start_w=50 * MW,
    stop_w=60 * MW,
    start_costs=((3, 500 * EUR), (5, 900 * EUR)),
)
BATTERY = Store("battery", 0, 9 * MW, 0, 0, (12 * MW,) * 7, (9 * MW,) * 7, (0,) * 7, 900_000, 800_000)
POWER_MW = (0, 50, 80, 95, 70, 55, 0)
STORED_MW = (-10, 0, 7, 0, 0, 0, 0)


def planned(power_mw=POWER_MW, reserve_mw=(0,) * 7):
    return UnitPlan(tuple(mw > 0 for mw in power_mw), *(tuple(mw * MW for mw in one) for one in (power_mw, reserve_mw)))


def check(unit=COAL, plan=None, store=BATTERY, stored_mw=STORED_MW):
    assets = Assets.decode(Assets(7, 3600, (unit,), (store,)).encode())
    check_assets(assets, MarketRules())
    check_plan(assets, Plan.decode(Plan((plan or planned(),), (tuple(mw * MW for mw in stored_mw),)).encode()))


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ({"plan": planned((50, 50, 80, 95, 70, 55, 0))}, "interval 0: it starts after 2 intervals"),
        ({"plan": planned((0, 50, 50, 0, 0, 0, 0))}, "interval 3: it stops after 2 intervals"),
        ({"plan": planned((0, 50, 50, 50, 0, 0, 50))}, "interval 6: it starts after 2 intervals"),
        ({"plan": planned((0, 39, 70, 95, 70, 55, 0))}, "interval 1: .* outside"),
        ({"plan": planned((0, 50, 80, 101, 80, 55, 0))}, "interval 3: .* outside"),
        ({"plan": planned((0, 51, 80, 95, 70, 55, 0))}, "interval 1: it starts with more"),
        ({"plan": planned((0, 50, 86, 95, 70, 55, 0))}, "interval 2: .* rise"),
        ({"plan": planned((0, 50, 80, 95, 64, 55, 0))}, "interval 4: .* falls"),
        ({"plan": planned((0, 50, 80, 95, 70, 61, 0))}, "interval 6: it stops from more"),
        ({"plan": planned(reserve_mw=(1, 0, 0, 0, 0, 0, 0))}, "interval 0: it is off, but has"),
        ({"plan": planned(reserve_mw=(0, 1, 0, 0, 0, 0, 0))}, "interval 1: it starts with more"),
        ({"plan": planned(reserve_mw=(0, 0, 6, 0, 0, 0, 0))}, "interval 2: .* rise"),
        ({"plan": planned(reserve_mw=(0, 0, 0, 6, 0, 0, 0))}, "interval 3: .* outside"),
        ({"plan": planned(reserve_mw=(0, 0, 0, -1, 0, 0, 0))}, "interval 3: .* outside"),
        ({"plan": planned(reserve_mw=(0, 0, 0, 0, 0, 6, 0))}, "interval 6: it stops from more"),
        ({"plan": planned(POWER_MW[:-1])}, "must have 7 intervals"),
        ({"unit": replace(COAL, must_run=True)}, "interval 0: it is off, but must run"),
        ({"unit": replace(COAL, outputs=(OUTPUT,) * 3 + (None,) * 4)}, "interval 3: it is on, but not available"),
        ({"unit": replace(COAL, before=State(True, 9, (61 * MW,) * 2), min_down=1)}, "interval 0: it stops from more"),
        ({"unit": replace(COAL, start_costs=((3, 2), (5, 1)))}, "coal is not valid; give start costs"),
        ({"unit": replace(COAL, outputs=(OUTPUT,) * 2)}, "coal is not valid; give one output"),
        ({"stored_mw": (-11, 0, 7, 0, 0, 0, 0)}, "battery, interval 0: 9900000 Wh"),
        ({"stored_mw": (-10, 0, 8, 0, 0, 0, 0)}, "battery, interval 2: -1000000 Wh"),
        ({"stored_mw": (-13, 0, 7, 0, 0, 0, 0)}, "battery, interval 0: -13000000 W is outside"),
        ({"store": replace(BATTERY, final_wh=MW)}, "battery, interval 6: 250000 Wh"),
    ],
)
def test_the_check_refuses_a_mutated_plan(change, message):
    check()
    with pytest.raises(CommitmentError, match=message):
        check(**change)


def test_regions_hold_the_reserve_together():
    check_reserve([5, 7], [[5, 3], [0, 4]])
    with pytest.raises(CommitmentError, match="interval 1: the units hold 6 W of reserve, not 7 W"):
        check_reserve([5, 7], [[5, 3], [0, 3]])


def test_every_choice_in_the_bands_keeps_all_limits():
    draw, tried = random.Random(1), 0
    while tried < 150:
        power_mw = [draw.choice((0, *range(40, 101, 7))) for _ in range(4)]
        plan = planned(power_mw, [draw.choice((0, 0, 9)) if mw else 0 for mw in power_mw])
        unit = replace(
            COAL, min_up=1, min_down=1, before=draw.choice((COAL.before, State(True, 1, (45 * MW, 58 * MW))))
        )
        if any(broken_limits(unit, plan)):
            continue
        tried += 1
        found = bands(unit, plan)
        assert all(low <= power <= high for (low, high), power in zip(found, plan.power_w, strict=True))
        assert [(one.min_w, one.max_w) for one in offers(unit, plan)] == found
        for ends in product(*found):
            assert not list(broken_limits(unit, replace(plan, power_w=ends)))


def test_a_band_uses_the_ramp_that_its_neighbour_cannot():
    unit = replace(COAL, before=State(True, 9))
    assert bands(unit, planned((40, 40, 40), (0, 0, 0)))[1] == (40 * MW, 70 * MW)


def test_the_next_day_begins_where_the_plan_ends():
    assets = Assets(7, 3600, (COAL,), (BATTERY,))
    following = continued(assets, assets, Plan((planned(),), (tuple(mw * MW for mw in STORED_MW),)))
    assert (following.units[0].before, following.stores[0].initial_wh) == (State(False, 1), 250_000)
    assert state_after(COAL, planned((0, 0, 0), (0, 0, 0))) == State(False, 5)


def test_the_cost_of_a_day_has_its_start():
    plan = planned()
    production = 5 * 1000 + 20 * (10 + 30 + 30 + 30 + 15) + 30 * (10 + 25)
    assert day_cost_micro(COAL, plan.on, plan.power_w, 3600) == (500 + production) * EUR
    cold = replace(COAL, before=State(False, 4))
    assert day_cost_micro(cold, plan.on, plan.power_w, 3600) == (900 + production) * EUR
    assert shares_micro(100, [1, 0, 1, 1]) == [33, 0, 33, 34]


def test_a_first_state_is_eased_only_if_the_unit_cannot_go_on_from_it():
    draw, eased = random.Random(1), 0
    derated = Output(40 * MW, ((5 * MW, 20 * EUR),))
    for _ in range(200):
        outputs = (*[OUTPUT] * draw.randrange(3), *[draw.choice((None, derated))] * 4)[:4]
        power_w = draw.randrange(40, 101) * MW
        state = State(True, draw.randint(1, 4), (power_w, power_w))
        unit = replace(
            COAL, outputs=outputs, before=state, must_run=draw.random() < 0.5, stop_w=draw.choice((40, 99)) * MW
        )
        could, can = (
            any(can_follow(one, on) for on in product((False, True), repeat=4)) for one in (unit, begun(unit, state))
        )
        assert can
        assert (begun(unit, state) == unit) == could
        eased += not could
    assert 20 < eased < 180
