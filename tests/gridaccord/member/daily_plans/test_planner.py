"""A plan begins in the real state, has today's grid, and prices no scarcity because a neighbour is absent."""

import pytest

from coordinator.extensions.day_ahead.books import RELEASE, Release
from coordinator.interval.chain.region import GRID_CHANGE
from coordinator.interval.statements.grids import BranchChange, BranchModel, GridChange, Limits
from coordinator.interval.statements.schedules import Curve
from coordinator.market.offers import Step
from coordinator.node.services.alerts import Kind
from coordinator.node.setup.errors import CallFailed
from coordinator.scheduling.model import State
from gridaccord.cli.plan import _values
from gridaccord.member.daily_plans.states import Reports
from gridaccord.verification.plans.market import PositionChecks
from gridaccord.verification.plans.plans import DayAheadChecks
from gridaccord_base.errors import ConfigurationError
from tests.gridaccord.member.daily_plans.support import (
    FILES,
    RESERVE,
    STORES,
    M,
    at,
    hours,
    pilot,
    prices,
    series,
    sold_mw,
    write,
)
from tests.support.diagnostics import raised
from tests.support.run_records import read_run
from topology.case_files import read_case

pytestmark = pytest.mark.slow
PEAKS_MW = [1.79, 1, 1, 1.79]
HYDRO = {"unit-hydro": Curve(0, (Step(1_500_000, 50 * M),))}
ONLY_LOAD = {
    "system.csv": FILES["system.csv"],
    "buses.csv": "id,area\nsquare,town\n",
    "branches.csv": "id,from_bus,to_bus,resistance_pu,reactance_pu\n",
    "units.csv": "id,bus,min_mw,max_mw\n",
    "series.csv": series([1, 0.8, 1.2, 1])["series.csv"].replace(",available:sun", "").replace(",0.000", ""),
}


def limits(mw):
    return Limits(*[round(sign * mw * M) for sign in (-1, 1)] * 2)


@pytest.mark.heavy
def test_the_printed_plan_charges_the_reserve_to_the_load_and_not_to_the_charging_battery(tmp_path):
    reserve = RESERVE | {"commitment/reserves.csv": "id,direction,required_mw\nspinning,up,0.8\n"}
    with pilot(tmp_path, series([0.3, 0.3, 1, 1]) | reserve | {"stores.csv": STORES.format(0)}) as live:
        _, town = live.plan(hours(0, 4))
    printed = _values(town, read_case(tmp_path / "case").grid, is_priced=True)
    positions = {position["name"]: position for position in printed["positions"]}
    battery = positions["storage-bat"]
    reserve_prices = printed["reserve_prices"]["spinning"]
    assert any(mw < 0 < price for mw, price in zip(battery["position_mw"], reserve_prices, strict=True))
    earned = sum(mw * price for mw, price in zip(battery["up_mw"], reserve_prices, strict=True))
    assert battery["reserve_payment"] == pytest.approx(earned, abs=1e-4)
    assert positions["load-square"]["reserve_payment"] < 0


def test_a_full_battery_in_a_new_forecast_saves_the_starts(tmp_path):
    with pilot(tmp_path, series(PEAKS_MW), is_shared=True) as live:
        live.plan(hours(0, 4), is_priced=False)
        write(tmp_path / "case", series(PEAKS_MW, first=4) | {"stores.csv": STORES.format(0.6)})
        _, town = live.plan(hours(4, 4), is_priced=False)
    assert town.cost.cost == pytest.approx((sum(PEAKS_MW) - 0.6) * 50, abs=0.005)
    assert not any(town.planned.plan.units[0].on)
    assert "begins with 0.600 MWh, by `initial_mwh`" in raised("store-level-differs", town.diagnostics)
    checks = DayAheadChecks(read_run(live.programs.home("upland")), is_finished=False)
    checks.run()
    assert checks.commitments.checked
    assert not checks.commitments.failures


@pytest.mark.heavy
def test_states_follow_schedules_and_devices_and_a_missed_plan_is_shown(tmp_path):
    running = {"load-square": Curve(-M, ()), "unit-engine": Curve(700_000, ()), "storage-bat": Curve(-100_000, ())}
    with pilot(tmp_path, series([1] * 8)) as live:

        def planned(**reports):
            return live.plan(hours(3, 4), ["town"], again=True, give_up_s=0, reports=Reports(**reports))[0].planned

        live.clear(0, upland=HYDRO, town=running)
        assert not live.alerts(Kind.MISSED_PLAN)
        live.plan(hours(1, 1), ["town"], give_up_s=0)
        live.clear(1, upland=HYDRO, town=running)
        assert not live.alerts(Kind.MISSED_PLAN)
        live.clear(2, upland=HYDRO, town=running)
        assert "town has had no day-ahead plan since 2030-03-30T01:00" in live.alerts(Kind.MISSED_PLAN)
        assets = planned().assets
        assert assets.units[0].before == State(True, 3, (700_000, 700_000))
        assert assets.stores[0].initial_wh == 200_000 + 3 * 90_000
        plan = planned(levels={"storage-bat": (at(1.5), 50_000)}, available_w={"unit-engine": 0})
        assert plan.assets.stores[0].initial_wh == 50_000 + 45_000 + 90_000
        assert plan.assets.units[0].outputs == (None,)
        plan = planned(strategies={"unit-engine": lambda interval, cost: Curve(cost.fixed_w, (Step(M, 321 * M),))})
        assert plan.assets.units[0].output(0).steps == ((M, 321 * M),)
        live.send("town", RELEASE, Release("unit-engine"))
        (after,) = live.plan(hours(7, 1), ["town"], give_up_s=0)
        assert after.planned.assets.units[0].outputs == (None,)


@pytest.mark.heavy
def test_the_plan_has_the_announced_changes_of_both_regions_and_is_verified(tmp_path):
    spur = BranchChange("spur", limits=limits(5), model=BranchModel("square", "estate", 10**8))
    bypass = BranchChange("bypass", limits=limits(0.3), model=BranchModel("dam", "pass", 10**8))
    changes = [
        ("upland", GridChange("repair", at(1), at(3), branches=(BranchChange("ridge", in_service=False),))),
        ("upland", GridChange("bypass", at(2), at(3), branches=(bypass,))),
        ("town", GridChange("heat", at(3), branches=(BranchChange("vale", limits=limits(0.4)),))),
        ("town", GridChange("estate", at(0), buses=("estate",), branches=(spur,))),
        ("town", GridChange("fair", at(0), at(2), buses=("fair",))),
    ]
    with pilot(tmp_path, series([1.3] * 4), is_shared=True) as live:
        for region, change in changes:
            live.send(region, GRID_CHANGE, change)
        upland, town = live.plan(hours(0, 4))
        live.send("upland", GRID_CHANGE, GridChange("bypass", at(0)))
    assert sold_mw(upland.planned, "unit-hydro")[1:] == pytest.approx([0, 0.3, 0.4], abs=1e-4)
    assert prices(town.planned, "estate")[2:] == [200, 200]
    assert raised("temporary-bus", town.diagnostics).subjects == ("fair",)
    checks = PositionChecks(read_run(live.programs.home("upland")))
    checks.run()
    assert not checks.positions.failures
    assert checks.unchecked[1:] == []


@pytest.mark.heavy
def test_a_town_that_knows_only_its_load_buys_at_the_recent_price_or_not_at_all(tmp_path):
    write(tmp_path / "own", ONLY_LOAD | {"commitment/reserves.csv": RESERVE["commitment/reserves.csv"]})
    with pilot(tmp_path, series([1] * 4)) as live:
        with pytest.raises(ConfigurationError, match="without trade with upland"):
            live.plan(hours(0, 4), ["town"], "own")
        assert not live.plan_at("town", 0)
        live.clear(0, upland=HYDRO, town={"load-square": Curve(-M, ())})
        (town,) = live.plan(hours(1, 3), ["town"], "own")
    assert prices(town.planned) == [50] * 3
    assert sold_mw(town.planned, "load-square") == [-0.8, -1.2, -1]
    assert raised("plan-without-reserve", town.diagnostics)
    assert raised("positions-not-paid", town.diagnostics).subjects == ("upland",)


@pytest.mark.heavy
def test_a_town_by_itself_starts_its_engine_when_the_neighbour_will_run_short(tmp_path):
    with pilot(tmp_path, series([1, 1.9, 1.9, 1])) as live:
        (town,) = live.plan(hours(0, 4), ["town"], give_up_s=0)
    assert town.planned.plan.units[0].on == (False, True, True, False)
    assert max(prices(town.planned)) <= 200


@pytest.mark.heavy
def test_planning_again_cannot_drop_signed_trade(tmp_path):
    """The town has no stored energy, and buys its 0.7 MW from the upland for two days of two hours."""
    with pilot(tmp_path, series([0.7] * 4) | {"stores.csv": STORES.format(0)}) as live:
        live.plan(hours(0, 2))
        live.plan(hours(2, 2))
        before = [live.plan_at("town", hour) for hour in (0, 2)]
        for span in (hours(0, 2), hours(2, 1)):
            with pytest.raises(ConfigurationError, match=r"drop the signed trade with upland .* only the last day"):
                live.plan(span, ["town"], again=True)
        for options in ({"alone": True}, {"is_priced": False}, {"give_up_s": 0}):
            with pytest.raises(ConfigurationError, match="let upland run `plan --again --day-ahead` together"):
                live.plan(hours(2, 2), ["town"], again=True, **options)
        assert [live.plan_at("town", hour) for hour in (0, 2)] == before
        write(tmp_path / "case", series([0.9] * 4))
        upland, town = live.plan(hours(2, 2), again=True)
    assert sold_mw(town.planned, "load-square") == [-0.9, -0.9]
    assert town.planned.priced.terms == upland.planned.priced.terms


@pytest.mark.heavy
def test_an_owner_that_plans_again_learns_that_the_plan_stays(tmp_path):
    with pilot(tmp_path, series([1] * 2), battery_owner="upland", is_shared=True) as live:
        (first,) = live.plan(hours(0, 2), ["town"], organization="upland")
        live.plan(hours(0, 2))
        (second,) = live.plan(hours(0, 2), ["town"], organization="upland", again=True)
    assert ["keeps its plan" in " ".join(result.warnings) for result in (first, second)] == [False, True]
    assert raised("registered-after-plan", second.diagnostics)


@pytest.mark.heavy
def test_a_reservoir_keeps_its_water_beyond_a_short_forecast(tmp_path):
    lake = "id,bus,max_mwh,charge_mw,discharge_mw,initial_mwh,inflow_mw\nbat,square,100,0,1,50,0.1\n"
    with pilot(tmp_path, series([1] * 4) | {"stores.csv": lake}) as live:
        (town,) = live.plan(hours(0, 4), ["town"], give_up_s=0)
    assert sum(sold_mw(town.planned, "storage-bat")) == pytest.approx(0.4, abs=1e-3)


@pytest.mark.heavy
def test_stores_that_expect_no_trade_get_a_warning(tmp_path):
    forecast = series([1] * 48)
    town_alone = ONLY_LOAD | {
        "units.csv": "id,bus,min_mw,max_mw\nengine,square,0,2\n",
        "cost_polynomials.csv": "unit,c0,c1\nengine,0,200\n",
        "stores.csv": FILES["stores.csv"],
        "series.csv": forecast["series.csv"].replace(",available:sun", "").replace(",0.000", ""),
    }
    write(tmp_path / "own", town_alone)
    with pilot(tmp_path, forecast) as live:
        (partial,) = live.plan(hours(0, 4), ["town"], "own", is_priced=False, give_up_s=0)
        (alone,) = live.plan(hours(4, 4), ["town"], "own", is_priced=False, alone=True)
        _, whole = live.plan(hours(8, 4), is_priced=False)
    warning = "1 store values its energy without trade, as the forecast lacks other regions (storage-bat)"
    assert [warning in " ".join(result.warnings) for result in (partial, alone, whole)] == [True, False, False]
    assert raised("forecast-lacks-regions", partial.diagnostics).subjects == ("storage-bat",)


def test_a_planner_waits_while_a_chain_raises_its_version(tmp_path, monkeypatch):
    with pilot(tmp_path, series(PEAKS_MW)) as live:
        with monkeypatch.context() as earlier:
            earlier.setattr("coordinator.node.setup.trading.is_too_old", lambda _: True)
            with pytest.raises(CallFailed, match="chain town trades again once its nodes have lifted it") as failed:
                live.plan(hours(0, 4), ["town"], alone=True)
        assert failed.value.is_transient
        _, town = live.plan(hours(0, 4))
    assert town.planned


@pytest.mark.heavy
def test_a_battery_keeps_its_energy_for_the_hour_in_which_the_voltage_limits_the_import(tmp_path):
    """At 0.95 pu, a resistance of 0.05 pu delivers 0.95 MW."""
    feeder = {
        "branches.csv": FILES["branches.csv"].replace("square,0,", "square,0.05,"),
        "ac/units.csv": "id,voltage_pu,min_mvar,max_mvar\nhydro,1,-50,50\nsun,1,-50,50\nengine,,0,0\n",
        "ac/buses.csv": "id,demand_mvar,min_voltage_pu\nsquare,0,0.95\n",
    }
    with pilot(tmp_path, series([0.5, 0.5, 1.2, 0.5]) | feeder, is_shared=True, voltage=True) as live:
        upland, town = live.plan(hours(0, 4))
    assert 0.94 < sold_mw(upland.planned, "unit-hydro")[2] < 0.95
    assert not any(town.planned.plan.units[0].on)
    assert prices(town.planned)[2] == pytest.approx(50 / 0.9, abs=0.01)
    checks = PositionChecks(read_run(live.programs.home("upland")))
    checks.run()
    assert checks.positions.checked
    assert not checks.positions.failures
    assert any("inside feeders" in line for line in checks.unchecked)


def test_a_plan_with_long_steps_tells_gateways_the_true_minimum_times(tmp_path):
    header, *rows = series([2] * 4)["series.csv"].splitlines(keepends=True)
    rules = "id,min_up_h,min_down_h\nengine,3,1.5\n"
    with pilot(tmp_path, {"series.csv": header + "".join(rows[::2]), "commitment/units.csv": rules}) as live:
        live.plan(hours(0, 4))
        (engine,) = live.plan_at("town", 0).assets.units
    assert (engine.min_up, engine.min_down, engine.min_times_s) == (2, 1, (10_800, 5400))


@pytest.mark.heavy(keep=["False"])
@pytest.mark.parametrize("is_priced", [False, True])
def test_a_unit_without_a_minimum_or_a_ramp_holds_reserve(tmp_path, is_priced):
    """The hydro plant has 0.5 MW left, so the engine need not start for 0.3 MW of reserve."""
    files = series([1, 1]) | {"commitment/reserves.csv": "id,direction,required_mw\nall,up,0.3\n"}
    with pilot(tmp_path, files | {"stores.csv": "id,bus,max_mwh,charge_mw,discharge_mw\n"}) as live:
        upland, town = (result.planned for result in live.plan(hours(0, 2), is_priced=is_priced))
    assert not any(town.plan.units[0].on)
    holder = next(sold for sold in upland.priced.positions if sold.name == "unit-hydro") if is_priced else None
    held_w = holder.up_w if holder else upland.plan.units[upland.names.index("unit-hydro")].reserve_w
    assert min(held_w) >= 0.3 * M


def test_a_series_that_changes_the_grid_is_refused_by_name(tmp_path):
    rated = "time,demand:square,rating:vale\n2030-03-30T00:00+01:00,1,20\n2030-03-30T01:00+01:00,1,{}\n"
    with pilot(tmp_path, series([1, 1])) as live:
        write(tmp_path / "case", {"series.csv": rated.format(0.5)})
        with pytest.raises(ConfigurationError, match=r"rating:vale changes the grid.*`gridaccord grid change`"):
            live.plan(hours(0, 2), ["town"], alone=True)
        write(tmp_path / "case", {"series.csv": rated.format(20)})
        assert live.plan(hours(0, 2))[0].planned
