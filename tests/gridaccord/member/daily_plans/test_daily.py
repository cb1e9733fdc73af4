"""Gateways plan by the clock, whatever stops and starts."""

import asyncio
from operator import mul

import pytest

import gridaccord as ga
from benchmarks.week.consortium import Program
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.node.services.alerts import Kind
from gridaccord.member.daily_plans.daily import NEEDED_S
from gridaccord.member.daily_plans.planner import Planner
from gridaccord.member.gateway.day_planning import DayPlanning
from gridaccord.member.gateway.plan import plan as described
from gridaccord.member.gateway.settings import GatewaySettings
from gridaccord.planning.market_stages import DayPlanner
from gridaccord.planning.schedules.planning import plans_for_chains
from gridaccord_base.settings import read_settings
from tests.gridaccord.markets.support.private_stage import plan_privately
from tests.gridaccord.member.daily_plans.support import (
    HOUR_S,
    REGIONS,
    RESERVE,
    STORES,
    hours,
    pilot,
    prices,
    series,
    sold_mw,
    weather,
    write,
)
from tests.support.diagnostics import raised

pytestmark = pytest.mark.slow
CALM = series([1, 1.1, 1.2, 1.3] * 4)


def earned_micro(priced):
    """Return what each resource gets for energy, and for reserve."""
    [(_, reserve)] = priced.reserve_prices
    energy = dict(priced.prices)
    return {
        sold.name: (sum(map(mul, sold.power_w, energy[sold.site])), sum(map(mul, sold.up_w, reserve)))
        for sold in priced.positions
    }


@pytest.mark.heavy
def test_three_days_have_the_plans_of_the_study(tmp_path, monkeypatch):
    days = [hours(0, 24), hours(24, 23), hours(47, 24)]
    with pilot(tmp_path, weather(71) | RESERVE, first_hour=-13) as live:
        for region in REGIONS:
            live.start_gateway(region, time_zone="Europe/Berlin", at="12:00")
        plans = []
        for noon in (-12, 12, 35):
            live.skip_to(noon - 0.01)
            live.run(live.programs.work(live.clock.now_s() + 10))
            assert live.round() < 0
            assert not live.plan_at("town", noon + 12)
            live.skip_to(noon)
            plans.append({region: live.planned(region, noon + 12) for region in REGIONS})
            live.until(lambda: live.round() < 0)
        assert not live.alerts()
    studied = []
    plan_day = DayPlanner.planned_day
    monkeypatch.setattr(DayPlanner, "planned_day", lambda *given: studied.append(plan_day(*given)) or studied[-1])
    ga.Study(tmp_path / "case", day_ahead=True).simulate()
    # One program breaks ties in its own way: hours of equal price can swap 231 W, or the price of a store's reserve.
    for day, on_chains, study in zip(days, plans, studied, strict=True):
        for region, expected in plans_for_chains(study).items():
            planned = on_chains[region]
            assert (planned.day, planned.assets) == (day, expected.assets)
            assert [unit.on for unit in planned.plan.units] == [unit.on for unit in expected.plan.units]
            assert planned.priced.prices == expected.priced.prices
            assert earned_micro(planned.priced) == earned_micro(expected.priced)
    studied.clear()
    plan_privately(monkeypatch)
    ga.Study(tmp_path / "case", day_ahead=True).simulate()
    for day, on_chains, study in zip(days, plans, studied, strict=True):
        for region, expected in plans_for_chains(study).items():
            planned = on_chains[region]
            assert (planned.day, planned.assets, planned.plan) == (day, expected.assets, expected.plan)
            assert planned.priced.prices == expected.priced.prices
            assert planned.priced.reserve_prices == expected.priced.reserve_prices
            assert planned.priced.positions == expected.priced.positions
    assert plans[1]["town"].assets.units[0].before.on


@pytest.mark.heavy
@pytest.mark.parametrize("last_round", [0, 2, 9])
def test_a_restarted_gateway_catches_up(tmp_path, last_round):
    with pilot(tmp_path, CALM) as live:
        for region in REGIONS:
            live.start_gateway(region)
        live.until(lambda: live.round() >= last_round)
        live.kill("town")
        assert not live.plan_at("town", 0)
        live.start_gateway("town")
        assert live.planned("town", 0).priced.terms == live.planned("upland", 0).priced.terms
        live.until(lambda: live.round() < 0)
        with live.view("hub") as view:
            assert HubIntervals.of(view).sales(hours(0, 1))


@pytest.mark.heavy
@pytest.mark.parametrize(("victim", "survivor"), [REGIONS, REGIONS[::-1]])
def test_a_region_dies_in_the_rounds_returns_during_the_day_and_joins_the_next(tmp_path, victim, survivor):
    with pilot(tmp_path, CALM) as live:
        for region in REGIONS:
            live.start_gateway(region)
        live.until(lambda: live.round() >= 5)
        live.kill(victim)
        assert live.planned(survivor, 0).priced.terms.regions == (survivor,)
        assert live.planned(survivor, 0).expects_trade
        assert f"without region {victim}" in live.until(live.alerts)
        live.skip_to(0.5)
        live.start_gateway(victim)
        assert live.planned(victim, 1).day == hours(1, 3)
        assert {*prices(live.planned("town", 1))} == {50}
        assert not any(sold_mw(live.planned("town", 1), "unit-engine"))
        assert min(sold_mw(live.planned("upland", 1), "unit-hydro")) > 0.6
        live.skip_to(3)
        assert live.planned("town", 4).priced.terms == live.planned("upland", 4).priced.terms
        live.until(lambda: not live.alerts())


@pytest.mark.heavy
def test_a_region_plans_in_time_although_the_hub_stands_still(tmp_path):
    with pilot(tmp_path, CALM) as live:
        live.kill("upland", Program.NODE)
        live.start_gateway("town")
        started_s = live.clock.now_s()
        live.until(lambda: live.clock.now_s() > started_s + 10)
        assert not live.plan_at("town", 0)
        live.skip_to(-0.2)
        assert prices(live.planned("town", 0)) == [50] * 4


@pytest.mark.heavy
def test_a_late_first_start_plans_the_rest_of_the_day_and_then_the_next(tmp_path):
    with pilot(tmp_path, CALM, first_hour=1.5) as live:
        for region in REGIONS:
            live.start_gateway(region, lead_s=3 * 3600)
        plans = [live.planned("town", hour) for hour in (2, 4)]
        assert [(plan.day, len(plan.priced.terms.regions)) for plan in plans] == [(hours(2, 2), 2), (hours(4, 4), 2)]
        alert = live.until(lambda: live.alerts(Kind.MISSED_PLAN))
        assert "to 2030-03-30T01:00:00+00:00 (the gateway was too late for its first gate): keep the gateway" in alert
        live.skip_to(2)
        live.until(lambda: not live.alerts(Kind.MISSED_PLAN))


@pytest.mark.heavy(keep=["joined"])
@pytest.mark.parametrize("delays_s", [{"upland": 4, "town": 0}, {"upland": 0, "town": 4}], ids=["joined", "preparing"])
def test_late_gateways_that_choose_different_rests_of_a_day_plan_together(tmp_path, monkeypatch, delays_s):
    """The upland starts just in time for the third hour, and the town just too late. Then both prepare for a while."""
    chosen = []
    plan = Planner.plan

    async def slow_plan(planner, request):
        chosen.append((planner.region, request.day))
        if len(chosen) <= len(REGIONS):
            while len(chosen) < len(REGIONS):
                await asyncio.sleep(0.1)
            await asyncio.sleep(delays_s[planner.region])
        return await plan(planner, request)

    monkeypatch.setattr(Planner, "plan", slow_plan)
    with pilot(tmp_path, CALM, first_hour=1.9) as live:
        live.start_gateway("upland")
        live.until(lambda: chosen)
        live.skip_to(2 - (NEEDED_S - 1) / HOUR_S)
        live.start_gateway("town")
        plans = [live.planned(region, 3) for region in REGIONS]
        assert chosen[:2] == [("upland", hours(2, 2)), ("town", hours(3, 1))]
        assert [(planned.day, len(planned.priced.terms.regions)) for planned in plans] == [(hours(2, 2), 2)] * 2
        live.until(lambda: live.round() < 0)
        assert not live.alerts()


@pytest.mark.heavy
def test_a_day_that_the_forecast_lacks_has_an_alert_although_the_next_is_planned(tmp_path, monkeypatch):
    diagnostics = []
    report = DayPlanning._report

    def collect(planning, start, result, log):
        diagnostics.extend(result.diagnostics)
        report(planning, start, result, log)

    monkeypatch.setattr(DayPlanning, "_report", collect)
    with pilot(tmp_path, series([1] * 4, first=4), first_hour=1.5) as live:
        for region in REGIONS:
            live.start_gateway(region, lead_s=3 * 3600)
        live.planned("town", 4)
        alert = live.until(lambda: live.alerts(Kind.MISSED_PLAN))
        assert "to 2030-03-30T03:00:00+00:00 (" in alert
        assert "the series do not cover" in alert
        live.skip_to(3.9)
        live.run(asyncio.sleep(3))
        assert "the series do not cover" in live.alerts(Kind.MISSED_PLAN)
        assert "the series do not cover" in raised("day-not-planned", diagnostics)
        live.skip_to(4)
        live.until(lambda: not live.alerts(Kind.MISSED_PLAN))


@pytest.mark.heavy
def test_a_forecast_that_is_mended_too_late_stays_the_cause_of_the_missed_hours(tmp_path):
    with pilot(tmp_path, series([1] * 2)) as live:
        for region in REGIONS:
            live.start_gateway(region)
        assert "do not cover 4 hours" in live.until(live.alerts)
        live.skip_to(0.5)
        write(live.folder / "case", series([1] * 8))
        assert live.planned("town", 1).day == hours(1, 3)
        alert = live.until(lambda: live.alerts(Kind.MISSED_PLAN))
        assert "the series do not cover" in alert
        assert "too late" not in alert


@pytest.mark.heavy
def test_a_forecast_whose_hours_begin_half_an_hour_earlier_is_planned(tmp_path):
    with pilot(tmp_path, series([1, 1.2, 1.4, 1, 1], first=-0.5) | {"stores.csv": STORES.format(0)}) as live:
        for region in REGIONS:
            live.start_gateway(region)
        assert sold_mw(live.planned("town", 0), "load-square") == [-1.1, -1.3, -1.2, -1]
        assert prices(live.planned("upland", 0), "dam") == [50] * 4
        assert not live.alerts() + live.alerts(Kind.MISSED_PLAN)


def test_an_ended_forecast_raises_an_alert_until_a_new_one_is_planned(tmp_path):
    with pilot(tmp_path, series([1] * 4), first_hour=3) as live:
        for region in REGIONS:
            live.start_gateway(region)
        assert "do not cover 4 hours" in live.until(live.alerts)
        assert ": give series in equal steps" in live.alerts()
        diagnostics = []
        (first,) = described(read_settings(tmp_path / "town.yaml", GatewaySettings), tmp_path, warn=diagnostics.append)
        assert first.startswith("plan: plans the day from 2030-03-30T03:00:00+00:00 at")
        assert "do not cover 4 hours" in raised("forecast-not-ready", diagnostics)
        write(tmp_path / "case", series([1.25] * 8, first=4))
        live.skip_to(3.1)
        assert sold_mw(live.planned("town", 4), "load-square") == [-1.25] * 4
        live.until(lambda: not live.alerts())


@pytest.mark.heavy
def test_the_operator_waits_for_an_owner_to_register(tmp_path):
    with pilot(tmp_path, CALM, battery_owner="upland", is_shared=True) as live:
        live.start_gateway("town")
        started_s = live.clock.now_s()
        live.until(lambda: live.clock.now_s() > started_s + 10)
        (result,) = live.plan(hours(0, 4), ["town"], organization="upland")
        assert result.planned is None
        assert live.planned("town", 0).names == ["unit-engine", "storage-bat"]
