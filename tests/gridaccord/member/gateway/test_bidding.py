"""The gateway's bidders give the schedules of a study, and keep to the rules of their units when things go wrong."""

import asyncio
import os
from contextlib import closing
from dataclasses import replace
from itertools import groupby, pairwise
from random import Random
from types import SimpleNamespace
from unittest.mock import AsyncMock, MagicMock

import numpy as np
import pytest

from coordinator.extensions.day_ahead.books import (
    DERATES,
    RULES_KEY,
    DayAhead,
    Deliveries,
    Delivery,
    Derates,
    Instruction,
    PlanPrices,
    PlanRules,
)
from coordinator.extensions.day_ahead.calls import note_standby, standby_prices
from coordinator.extensions.day_ahead.uplift import day_lines
from coordinator.ledger.machine.versions import Rule
from coordinator.market.fixed_point import PRICE_BITS
from gridaccord import Study
from gridaccord.member.gateway.bidding import strategy
from gridaccord.member.gateway.offering import Offering
from gridaccord.member.gateway.settings import DeviceSettings
from gridaccord.member.gateway.store import STORE_FILE, Store
from gridaccord.planning.schedules.planning import plans_for_chains
from gridaccord.simulation.setting import Setting
from gridaccord.simulation.simulation import Simulation
from tests.gridaccord.member.gateway.town import OPENS_S, Town, hourly, write_files

DEMAND_MW = (1.0, 0.9, 1.1, 1.2, 2.3, 3.1, 3.3, 2.4, 1.4, 1.0, 0.8, 1.0)
SUN_MW = (0, 0, 0.2, 0.5, 0.3, 0.1, 0, 0, 0, 0, 0, 0)
TIMES = [f"2030-01-01T{hour:02}:00Z" for hour in range(len(DEMAND_MW))]
CASE = {
    "system.csv": "key,value\nbase_mva,1\n",
    "buses.csv": "id,area,demand_mw\nsquare,town,1\ndam,town,0\n",
    "branches.csv": "id,from_bus,to_bus,resistance_pu,reactance_pu,rating_a_mw\nt,dam,square,0,0.01,20\n",
    "units.csv": "id,bus,kind,min_mw,max_mw,ramp_mw_per_h\n"
    "hydro,square,hydro,0,1.5,5\nengine,square,gas,0.6,2,0.8\nsolar,square,solar,0,0.9,\n",
    "cost_polynomials.csv": "unit,c0,c1\nhydro,0,50\nengine,0,200\nsolar,0,0\n",
    "stores.csv": "id,bus,max_mwh,charge_mw,discharge_mw,charge_efficiency,initial_mwh\n"
    "bat,square,0.6,0.3,0.3,0.9,0.2\n",
    "series.csv": "time,demand:square,available:solar\n" + "".join(map("{},{},{}\n".format, TIMES, DEMAND_MW, SUN_MW)),
    "commitment/units.csv": "id,min_up_h,on_before,max_reserve_mw\nengine,2,false,0\n",
    "commitment/starts.csv": "unit,cost\nengine,30\n",
    "commitment/series.csv": "time,reserve\n" + "".join(f"{at},0.4\n" for at in TIMES),
}
DEVICES = {
    "load-square": {"offer": {"forecast": "load.csv"}},
    "unit-solar": {"offer": {"available": "sun.csv"}},
    **{name: {"offer": {}} for name in ("unit-hydro", "unit-engine", "storage-bat")},
}
STORE = {
    "capacity_wh": 600_000,
    "charge_w": 300_000,
    "discharge_w": 300_000,
    "charge_efficiency": 1,
    "discharge_efficiency": 1,
}
BATTERY = {"store": STORE, "level": {"csv": {"file": "level.csv"}}}
STEPS = [{"power_w": 1_500_000, "price_per_mwh": 50}, {"power_w": 3_000_000, "price_per_mwh": 200}]
UNPLANNED = {"load-square": DEVICES["load-square"], "unit-hydro": {"offer": {"steps": STEPS}}}
STRATEGIES = """
import threading
class Counting:
    asked = earned = 0
    def offer(self, unit):
        self.asked += 1
        return [(mw, price + self.asked + self.earned) for mw, price in unit.cost]
    def operate(self, result):
        self.earned += result.profit
class Dividing:
    def offer(self, unit):
        return 1 / 0
class Leaving:
    def offer(self, unit):
        raise SystemExit
class Boasting:
    def offer(self, unit):
        return [(99, 1)]
class Hanging:
    def offer(self, unit):
        threading.Event().wait(30)
"""


@pytest.fixture(scope="module")
def study(tmp_path_factory):
    folder = tmp_path_factory.mktemp("case")
    write_files(folder, CASE)
    made = Study(folder, day_ahead=True)
    simulation = Simulation(Setting(made.scenario, made.case))
    outcomes = [simulation.step() for _ in TIMES]
    (plan,) = plans_for_chains(simulation.stages.planned[0]).values()
    power_w = [dict(zip(simulation.setting.tables.names, outcome.power_mw * 1e6, strict=True)) for outcome in outcomes]
    return SimpleNamespace(plan=plan, power_w=power_w, prices=[outcome.lmp[0] for outcome in outcomes])


@pytest.fixture
def town(tmp_path, monkeypatch):
    files = {"load.csv": hourly([-mw for mw in DEMAND_MW] * 4), "sun.csv": hourly(SUN_MW), "own.py": STRATEGIES}
    write_files(tmp_path, files)
    return Town(tmp_path, monkeypatch)


@pytest.fixture
def planned(town, study):
    town.set_plan(study.plan)
    town.start(DEVICES)
    return town


def check_engine(powers_w, parts=1):
    assert all(
        abs(later - earlier) <= 800_000 / parts + 8 for earlier, later in pairwise(powers_w) if earlier and later
    )
    assert all(len([*run]) >= 2 * parts for is_on, run in groupby(powers_w, bool) if is_on)
    assert not powers_w[-1]


@pytest.mark.slow
@pytest.mark.parametrize("restarts", [False, True])
def test_a_right_forecast_gives_the_schedules_and_prices_of_the_study(planned, study, restarts):
    for power_w, price in zip(study.power_w, study.prices, strict=True):
        if restarts:
            planned.start(DEVICES)
        assert planned.clear() == pytest.approx(power_w, abs=2)
        assert planned.price == pytest.approx(price, abs=0.003)
        assert planned.alerts == {}


def test_shorter_intervals_keep_ramps_and_minimum_times(town, study, monkeypatch):
    town = Town(town.folder, monkeypatch, 1800)
    halves_mw = np.interp(np.arange(24) / 2 - 0.25, range(12), DEMAND_MW)
    rows = (f"{OPENS_S + 1800 * half},{-mw}\n" for half, mw in enumerate(halves_mw))
    (town.folder / "load.csv").write_text("start_s,power MW\n" + "".join(rows))
    town.set_plan(study.plan)
    town.start(DEVICES)
    check_engine([town.clear()["unit-engine"] for _ in TIMES * 2], parts=2)


def test_reserve_stays_free_until_power_is_short(planned, study):
    hydro = next(sold for sold in study.plan.priced.positions if sold.name == "unit-hydro")
    assert min(hydro.up_w[5:7]) > 0
    assert [planned.clear()["unit-hydro"] for _ in range(6)][-1] == pytest.approx(1_500_000 - hydro.up_w[5], abs=2)
    (planned.folder / "load.csv").write_text(hourly([-3.7], first=6))
    assert planned.clear()["unit-hydro"] > 1_500_000 - hydro.up_w[6] + 100_000
    assert study.prices[6] < planned.price < 2 * max(study.prices)


def test_an_idle_unit_steps_in_for_one_that_says_it_has_failed(planned):
    planned.start(DEVICES | {"unit-hydro": {"offer": {}, "in_service": {"csv": {"file": "ok.csv"}}}})
    engine_w = []
    for hour in range(len(TIMES)):
        planned.report("ok.csv", "off" if hour == 1 else "on")
        power_w = planned.clear()
        assert (power_w["unit-hydro"] == 0) == ("unit-hydro" in planned.alerts) == (hour == 1)
        assert planned.bidding.available_w() == ({"unit-hydro": 0} if hour == 1 else {})
        assert planned.price < 600
        engine_w.append(power_w["unit-engine"])
    assert min(engine_w[1:3]) >= 600_000
    assert engine_w[3] == 0
    check_engine(engine_w)


def test_a_unit_that_does_not_deliver_is_left_out_and_later_tried_again(planned):
    planned.start(DEVICES | {"unit-hydro": {"offer": {"retry_s": 7200}}})
    planned.clear(undelivered=["unit-hydro"])
    assert [planned.clear()["unit-hydro"] for _ in range(2)] == [0, 0]
    assert "tried again at 2030-01-01T03:00" in planned.alerts["unit-hydro"]
    assert planned.clear()["unit-hydro"] > 0
    assert "unit-hydro" not in planned.alerts


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize("has_failed", [True, False])
def test_a_unit_that_was_out_when_its_day_was_planned_returns_after_its_repair(planned, study, has_failed, restarts):
    """Without a failure, the outage is planned, and the unit stays out."""
    devices = DEVICES | {"unit-hydro": {"offer": {}, "in_service": {"csv": {"file": "ok.csv"}}}}
    with closing(Store(planned.folder / STORE_FILE)) as store:
        planned.start(devices, store)
        planned.report("ok.csv", int(not has_failed))
        planned.clear()
        assets = study.plan.assets
        units = (replace(unit, outputs=(None,)) if unit.name == "unit-hydro" else unit for unit in assets.units)
        planned.set_plan(replace(study.plan, assets=replace(assets, units=tuple(units))))
        planned.report("ok.csv", 1)
        if restarts:
            planned.start(devices, store)
        assert planned.offers()["unit-hydro"].steps == ((1_500_000, 50_000_000),) * has_failed


def test_a_call_below_the_minimum_is_an_alert_and_can_be_ruled_out(planned):
    (planned.folder / "load.csv").write_text(hourly([-1.8, -1]))
    planned.start(DEVICES | {"unit-engine": {"offer": {"standby": False}}})
    assert planned.offers()["unit-engine"].highest_w == 0
    planned.start(DEVICES)
    assert 0 < planned.clear()["unit-engine"] < 600_000
    assert planned.offers()["unit-engine"].fixed_w == 600_000
    assert "below its minimum" in planned.alerts["unit-engine.minimum"]


def test_uplift_covers_the_start_of_a_unit_that_the_market_calls_below_its_minimum(planned, study):
    (planned.folder / "load.csv").write_text(hourly([-1.8, -1, -1]))
    day = study.plan.day
    with planned.view() as view:
        books = DayAhead.of(view)
    books.records.put(RULES_KEY + day.encode(), PlanRules(Rule.CALLS_INSTRUCT.since).encode())
    billed = []
    for interval in study.plan.intervals[:3]:
        note_standby(books, study.plan, interval, planned.offers())
        asked = standby_prices(books, day, interval).get("unit-engine")
        delivery = Delivery.in_full(planned.clear()["unit-engine"], round(planned.price * 1e6) << PRICE_BITS, 3600)
        units = (replace(delivery, standby_price=asked) if name == "unit-engine" else None for name in study.plan.names)
        billed.append(Deliveries(tuple(units)))
    *_, line = day_lines(study.plan, billed + [None] * 9, {"town": 1})
    first, second, third = (next(filter(None, one.units)) for one in billed)
    assert 0 < first.power_w < second.power_w == 600_000
    assert third.power_w == 0
    # This start and the planned one cost 30 each, and an hour at the minimum costs 120.
    assert line.amount == pytest.approx(300e6 - 0.6 * ((first.price + second.price) >> PRICE_BITS), abs=2)


def test_instructions_start_hold_and_stop_a_unit_within_its_ramps(planned, study):
    held = Instruction("unit-engine", OPENS_S, OPENS_S + 7200, True, 900_000)
    planned.instruct(study.plan.day, held, Instruction("unit-engine", OPENS_S + 7200, OPENS_S + 18_000, False))
    assert [planned.clear()["unit-engine"] for _ in range(4)] == [800_000, 900_000, 600_000, 0]
    assert planned.offers()["unit-engine"].highest_w == 0


def test_without_a_plan_units_serve_the_day_from_their_registered_models(town, study):
    (town.folder / "load.csv").write_text(hourly([-min(mw, 2.8) for mw in DEMAND_MW]))
    town.register(study.plan)
    town.start(DEVICES)
    engine_w = [town.clear()["unit-engine"] for _ in TIMES]
    assert engine_w[:4] == [0] * 4
    assert min(engine_w[5:8]) >= 600_000
    check_engine(engine_w)


def test_a_store_bids_around_a_plan_that_states_its_prices(town, study):
    prices = dict(study.plan.priced.prices)["square"]
    stated = PlanPrices((*[()] * len(study.plan.assets.units), prices), has_losses=False)
    town.set_plan(replace(study.plan, priced=None, plan_prices=stated))
    town.start(DEVICES)
    offer = town.offers()["storage-bat"]
    assert offer.anchor_micro_per_mwh == pytest.approx(prices[0], abs=1)
    assert offer.fixed_w < offer.highest_w


def test_an_empty_offer_of_a_unit_outside_the_plan_raises_an_alert(town, study):
    town.start(DEVICES | {"unit-solar": {"offer": {}}})
    town.offers()
    assert not town.alerts
    town.set_plan(replace(study.plan, priced=None))
    town.offers()
    assert [*town.alerts] == ["unit-solar.costs"]
    assert "give its offer `steps`" in town.alerts["unit-solar.costs"]


def test_a_plan_without_prices_keeps_its_store_and_releases_a_failed_unit(town, study):
    town.set_plan(replace(study.plan, priced=None))
    town.start(DEVICES | {"unit-engine": {"offer": {}, "in_service": {"csv": {"file": "ok.csv"}}}})
    town.report("ok.csv", 0)
    (planned_w,) = study.plan.plan.stores
    assert [town.clear()["storage-bat"] for _ in range(4)] == pytest.approx(planned_w[:4], abs=2)
    with town.bidding.market(town.interval) as market:
        assert town.bidding.to_release(market) == ["unit-engine"]


@pytest.mark.slow
@pytest.mark.sample(2)
@pytest.mark.parametrize("seed", range(20))
def test_random_demand_levels_and_restarts_break_no_rule_of_a_unit(planned, seed):
    random = Random(seed)
    (planned.folder / "load.csv").write_text(hourly(-round(random.uniform(0.3, 4), 3) for _ in range(24)))
    steps = [{"power_w": 5_000_000, "price_per_mwh": price} for price in (-10, 1000)]
    devices = DEVICES | {"storage-bat": BATTERY, "unit-solar": {"offer": {"fixed_w": -5_000_000, "steps": steps}}}
    engine_w = []
    for hour in range(24):
        if not hour or random.random() < 0.2:
            planned.start(devices)
        planned.report("level.csv", random.choice([0, 100, random.randrange(100)]))
        engine_w.append(planned.clear()["unit-engine"])
        assert planned.alerts.keys() <= {"unit-engine.minimum"}
    running_w = [max(power_w, 600_000) if power_w > 64 else 0 for power_w in engine_w]
    assert all(abs(later - earlier) <= 800_008 for earlier, later in pairwise(running_w))
    assert "010" not in "".join(str(int(power_w > 0)) for power_w in running_w)


def test_a_battery_offers_what_the_running_schedule_will_leave_of_its_level(town):
    town.start(UNPLANNED | {"storage-bat": BATTERY})
    town.report("level.csv", 100)
    while (power_w := town.clear()["storage-bat"]) <= 0:
        town.report("level.csv", 100)
    town.report("level.csv", 40)
    assert (power_w, town.offers()["storage-bat"].highest_w) == (300_000, 240_000 - 150_000)
    assert town.clear()["storage-bat"] == 90_000
    assert town.offers()["storage-bat"].highest_w == 0
    assert "has not reported `level`" in town.alerts["storage-bat.level"]


@pytest.mark.slow
def test_a_battery_offers_its_reserve_from_the_energy_for_the_end_of_the_day(town, tmp_path):
    files = {
        "series.csv": f"time,demand:square,min_mwh:bat\n{TIMES[0]},1,0\n{TIMES[1]},0.9,0.2\n",
        "commitment/series.csv": f"time,reserve\n{TIMES[0]},0.1\n{TIMES[1]},0.1\n",
        "commitment/reserve_offers.csv": "id,up_price\nhydro,5\n",
    }
    write_files(tmp_path / "case", CASE | files)
    made = Study(tmp_path / "case", day_ahead=True)
    simulation = Simulation(Setting(made.scenario, made.case))
    simulation.step()
    town.set_plan(*plans_for_chains(simulation.stages.planned[0]).values())
    town.start(DEVICES)
    town.clear()
    assert town.offers()["storage-bat"].highest_w == pytest.approx(100_000, abs=10)


def test_a_full_battery_does_not_charge_whatever_its_plan_says(planned):
    planned.start(DEVICES | {"storage-bat": BATTERY})
    planned.report("level.csv", 100)
    assert planned.offers()["storage-bat"].fixed_w == 0
    assert planned.bidding.levels() == {"storage-bat": (OPENS_S, 600_000)}


def test_a_car_charges_in_cheap_hours_and_is_ready_by_local_time(town):
    ready = {"level_wh": 50_000, "at": "07:00", "time_zone": "Europe/Berlin"}
    store = STORE | {"capacity_wh": 50_000, "charge_w": 10_000, "discharge_w": 0, "ready": ready}
    town.start(UNPLANNED | {"storage-bat": BATTERY | {"store": store, "in_service": {"csv": {"file": "plug.csv"}}}})
    for _ in range(24):
        town.report("plug.csv", 0)
        assert (town.clear()["storage-bat"], town.alerts) == (0, {})
    town.report("plug.csv", 1)
    town.report("level.csv", 10)
    powers_w = [town.clear()["storage-bat"] for _ in range(6)]
    assert (powers_w[:4], sum(powers_w)) == ([-10_000] * 4, -45_000)


def with_strategy(name, **offer):
    return UNPLANNED | {"unit-hydro": {"offer": {"steps": STEPS, "strategy": {"class": f"own:{name}"}, **offer}}}


def test_a_strategy_learns_its_results_and_counts_a_replaced_offer_once(town):
    town.start(with_strategy("Counting", available="sun.csv"))
    town.offers()
    (town.folder / "sun.csv").write_text(hourly([2, 2]))
    town.clear()
    assert town.price == 51
    town.clear()
    assert town.price == 50 + 2 + 1


@pytest.mark.parametrize(
    ("name", "reason"),
    [("Dividing", "own.py:12"), ("Leaving", "SystemExit"), ("Boasting", "sells 99 MW"), ("Hanging", "no answer")],
)
def test_a_failed_strategy_is_an_alert_and_its_unit_offers_at_cost(town, monkeypatch, name, reason):
    if name == "Hanging":
        monkeypatch.setattr(strategy, "_LONGEST_S", 0.01)
    town.start(with_strategy(name))
    for _ in range(2):
        town.clear()
        assert town.price == 50
        assert reason in town.alerts["unit-hydro"]


def test_a_control_alone_leaves_the_offers_to_another_program(planned):
    control = {"csv": {"file": "battery.csv"}, "lowest_w": -300_000, "highest_w": 300_000, "safe_w": 0}
    battery = {"storage-bat": {"control": control}}
    planned.start(battery)
    assert not planned.offers()
    planned.start(DEVICES | battery)
    assert "storage-bat" in planned.offers()


def declared_by_hydro(town, *available_mw):
    """Return the derates that a new gateway sends while these forecasts follow each other. The chain takes each."""

    def send(kind, content):
        for derate in Derates.decode(content).derates if kind == DERATES else ():
            declared_w.append(derate.available_w)
            town.declare(derate)
        return SimpleNamespace(code="")

    declared_w = []
    devices = {"unit-hydro": DeviceSettings.model_validate({"offer": {"available": "water.csv"}})}
    calls = MagicMock(organization="alpha", send=AsyncMock(side_effect=send))
    calls.with_salt.return_value.hash = bytes(32)
    offering = None
    for number, mw in enumerate(available_mw):
        (town.folder / "water.csv").write_text(hourly([mw] * len(TIMES)))
        os.utime(town.folder / "water.csv", (OPENS_S + number,) * 2)
        offering = offering or Offering(devices, town.folder, town, MagicMock(), calls)
        for _ in range(2):
            offering.bidding.has_news = True
            asyncio.run(offering.seal(MagicMock()))
    return declared_w


@pytest.mark.parametrize(("version", "declared_w"), [(5, []), (6, [1_200_000])])
def test_a_gateway_declares_the_power_that_no_longer_covers_an_award(planned, study, version, declared_w):
    """In the sixth hour, the position and the reserve of hydro need all its 1.5 MW."""
    with planned.view() as view:
        DayAhead.of(view).records.put(RULES_KEY + study.plan.day.encode(), PlanRules(version).encode())
    for _ in range(5):
        planned.clear()
    assert declared_by_hydro(planned, 1.5) == []
    assert declared_by_hydro(planned, 1.2) == declared_w


@pytest.mark.parametrize("is_sold", [False, True])
@pytest.mark.parametrize(("share", "declared_w"), [(0, []), (1, [1_450_000, 1_500_000])])
def test_a_gateway_declares_the_lower_power_of_a_responder_and_takes_it_back(town, study, is_sold, share, declared_w):
    """In the first hour, 1.45 of its 1.5 MW cover the position and the reserve of hydro."""
    shares = (("unit-hydro", (share,) * len(TIMES)),)
    town.set_plan(replace(study.plan, shares=shares, priced=study.plan.priced if is_sold else None))
    with town.view() as view:
        DayAhead.of(view).records.put(RULES_KEY + study.plan.day.encode(), PlanRules(10).encode())
    assert declared_by_hydro(town, 1.5, 1.45, 1.5) == declared_w
