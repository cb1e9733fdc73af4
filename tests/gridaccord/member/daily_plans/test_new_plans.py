"""Gateways plan the rest of a day again after a failure or a change of the grid."""

from dataclasses import replace

import pytest

from coordinator.extensions.day_ahead.books import (
    DERATE_KEY,
    DERATES,
    PLAN,
    RELEASE,
    DayAhead,
    Derates,
    Instruction,
    Release,
)
from coordinator.extensions.day_ahead.reserve import declared_w
from coordinator.interval.chain.region import GRID_CHANGE
from coordinator.interval.statements.grids import BranchChange, GridChange, Limits
from coordinator.interval.statements.schedules import Curve
from coordinator.market.offers import Step
from coordinator.node.network.node_calls import NodeCalls
from coordinator.scheduling.pricing.availability import Derate
from gridaccord.verification.plans.plans import DayAheadChecks
from tests.gridaccord.member.daily_plans.support import HOUR_S, REGIONS, M, at, hours, pilot, series
from tests.support.run_records import read_run

pytestmark = pytest.mark.slow
CALM = series([1.2] * 12)
PLANNED_HYDRO = {"commitment/units.csv": "id,min_up_h,on_before\nengine,2,false\nhydro,1,true\n"}
HYDRO = {"unit-hydro": Curve(0, (Step(1_500_000, 50 * M),))}
LOAD = {"load-square": Curve(-1_200_000, ()), "storage-bat": Curve(0, ())}
NARROW = Limits(*(-400_000, 400_000) * 2)


def with_plans(live, is_priced):
    """Start both gateways, and return once the first day has its plan. It leaves the engine off."""
    for region in REGIONS:
        live.start_gateway(region, day_ahead=is_priced)
    plans = [live.planned(region, 0) for region in REGIONS]
    assert not any(plans[1].plan.units[0].on)
    live.until(lambda: live.round() < 0)
    return plans[1]


def instructions(live):
    with live.view("town", "town") as view:
        return DayAhead.of(view).instructions(hours(0, 4))


@pytest.mark.heavy
def test_a_released_unit_lets_another_region_start_one_and_both_parts_of_the_day_verify(tmp_path):
    with pilot(tmp_path, CALM | PLANNED_HYDRO, is_shared=True) as live:
        with_plans(live, is_priced=False)
        live.clear(0, upland=HYDRO, town=LOAD)
        live.send("upland", RELEASE, Release("unit-hydro"))
        for region in REGIONS:
            live.until(lambda region=region: live.plan_at(region, 1).day == hours(1, 3))
            assert live.plan_at(region, 0).day == hours(0, 1)
        assert live.plan_at("town", 1).plan.units[0].on == (True, True, True)
        for hour in (1, 2, 3):
            live.clear(hour, town=LOAD)
        assert live.plan_at("town", 3).day == hours(1, 3)
        assert not live.alerts()
    record = read_run(live.programs.home("upland"))
    town = next(region for region in record.regions if region.name == "town")
    assert {row.resource: row.power_w for row in town.schedules[hours(2, 1)].schedule.rows}["unit-engine"] == 1.2 * M
    assert town.day_ahead.days[hours(0, 1)].lines is not None
    checks = DayAheadChecks(record, is_finished=False)
    checks.run()
    assert checks.commitments.checked
    assert not [failure for check in checks.checks for failure in check.failures]


@pytest.mark.heavy
def test_a_sold_day_keeps_its_positions_and_its_units_follow_a_change_of_the_grid(tmp_path):
    with pilot(tmp_path, CALM) as live:
        sold = with_plans(live, is_priced=True)
        live.send("upland", GRID_CHANGE, GridChange("works", at(2), branches=(BranchChange("ridge", limits=NARROW),)))
        start = Instruction("unit-engine", at(2), at(4), on=True, for_market=True)
        assert live.until(lambda: instructions(live)) == [start]
        live.until(lambda: live.round() < 0)
        live.send("upland", GRID_CHANGE, GridChange("works", at(0)))
        live.until(lambda: instructions(live) == [start, replace(start, on=False)])
        assert live.plan_at("town", 0) == sold
        assert not live.alerts()


@pytest.mark.heavy
def test_a_unit_that_has_sold_and_offers_nothing_is_replaced(tmp_path):
    with pilot(tmp_path, CALM | PLANNED_HYDRO) as live:
        with_plans(live, is_priced=True)
        live.clear(0, town=LOAD)
        start = Instruction("unit-engine", at(1), at(4), on=True, for_market=True)
        assert live.until(lambda: instructions(live)) == [start]
        with live.view("upland") as view:
            assert not DayAhead.of(view).instructions(hours(0, 4))


def test_a_day_without_prices_stays_whole_if_a_partner_is_absent(tmp_path):
    with pilot(tmp_path, CALM | PLANNED_HYDRO) as live:
        with_plans(live, is_priced=False)
        live.kill("town")
        live.clear(0, upland=HYDRO, town=LOAD)
        live.send("upland", RELEASE, Release("unit-hydro"))
        assert "cannot be planned again (it would be planned without town)" in live.until(live.alerts)
        live.run(live.programs.work(live.clock.now_s() + 30))
        assert "cannot be planned again" in live.alerts()
        assert live.plan_at("upland", 1).day == hours(0, 4)


@pytest.mark.heavy
def test_the_next_day_is_planned_anew_from_the_end_of_the_new_plan(tmp_path):
    with pilot(tmp_path, CALM) as live:
        with_plans(live, is_priced=False)
        for region in REGIONS:
            live.kill(region)
        live.plan(hours(4, 4), is_priced=False)
        live.send("upland", GRID_CHANGE, GridChange("works", at(3), branches=(BranchChange("ridge", limits=NARROW),)))
        live.skip_to(2.5)
        for region in REGIONS:
            live.start_gateway(region, day_ahead=False, lead_s=2 * HOUR_S)
        live.until(lambda: (planned := live.plan_at("town", 4)) and planned.assets.units[0].before.on)
        assert live.plan_at("town", 3).day == hours(3, 1)
        assert all(live.plan_at("town", 4).plan.units[0].on)


@pytest.mark.heavy(keep=["10-30-"])
@pytest.mark.parametrize(("version", "start_cost", "code"), [(10, 30, ""), (10, 31, "planned"), (9, 30, "planned")])
def test_a_chain_takes_the_rest_of_a_day_only_with_the_same_models(tmp_path, monkeypatch, version, start_cost, code):
    monkeypatch.setattr("coordinator.node.setup.consortium.NEWEST_VERSION", version)
    with pilot(tmp_path, CALM | {"stores.csv": "id,bus,max_mwh,charge_mw,discharge_mw\n"}) as live:
        whole = live.plan(hours(0, 4), is_priced=False)[1].planned
        assets = whole.assets_from(at(2), ())
        (engine,) = assets.units
        dearer = replace(engine, start_costs=((engine.start_costs[0][0], start_cost * M),))
        rest = replace(whole.until(at(2)), day=hours(2, 2), assets=replace(assets, units=(dearer,)))
        calls = NodeCalls(live.programs.home("town"), "town")
        assert live.call("town", calls.send(PLAN, rest.encode())).code == code
        assert live.plan_at("town", 0).day == (hours(0, 4) if code else hours(0, 2))


@pytest.mark.heavy(keep=["2"])
@pytest.mark.parametrize("first", [0, 2])
def test_derates_outlast_a_new_plan_for_the_rest_of_a_day(tmp_path, first):
    with pilot(tmp_path, CALM | {"stores.csv": "id,bus,max_mwh,charge_mw,discharge_mw\n"}) as live:
        whole = live.plan(hours(0, 4), is_priced=False)[1].planned
        live.send("town", DERATES, Derates((Derate("unit-engine", at(1), 7), Derate("unit-engine", at(3), 9))))
        rest = replace(whole.until(at(4 - first)), day=hours(first, 4 - first), assets=whole.assets_from(at(first), ()))
        live.send("town", PLAN, rest)
        with live.view("town", "town") as view:
            books = DayAhead.of(view)
            declared = [declared_w(books, books.plan_at(at(hour)), at(hour)) for hour in range(4)]
            assert len([*books.records.items(DERATE_KEY)]) == 2
    assert declared == [{}, {"unit-engine": 7}, {}, {"unit-engine": 9}]
