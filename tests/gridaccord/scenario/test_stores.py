"""Devices that plan ahead: each saves money in a week, keeps its limits, and is refused if it cannot keep them."""

from __future__ import annotations

from dataclasses import replace
from functools import cache

import pytest

from actors.fleet.bidders import Store as Bidder
from actors.fleet.bidders import bidder_of
from actors.fleet.errors import FleetError
from actors.fleet.plan import STORES, FleetPlan
from actors.fleet.storage import check_store
from coordinator.interval.statements.topics import Interval
from gridaccord import Study
from gridaccord.planning.market import ScenarioMarket, market_of
from gridaccord.scenario.reading import read_scenario
from gridaccord.scenario.scenario import STORE_KEYS
from gridaccord.scenario.sections import Strategy
from gridaccord.scenario.stores import Battery, HeatPump, OwnStore, Store, Vehicle
from tests.gridaccord.support import ROOT
from topology.case_files import read_case
from topology.grid import ELECTRICITY, Measure

MILLION = 1_000_000
HOURS = 168
WEEK = tuple(Interval(3600 * number, 3600) for number in range(HOURS))
EXAMPLE = read_scenario(ROOT / "examples" / "flexibility" / "week.yaml")
PAGE = (ROOT / "examples" / "flexibility" / "README.md").read_text(encoding="utf-8")


@cache
def week() -> ScenarioMarket:
    return market_of(EXAMPLE, read_case(EXAMPLE.case))


@cache
def cost_of_week(careless=""):
    """Return the net cost of the example, if the device with this name does not plan."""
    devices = {
        key: tuple(one.model_copy(update={"plans_ahead": one.resource != careless}) for one in getattr(EXAMPLE, key))
        for key in STORE_KEYS
    }
    totals = Study(EXAMPLE.model_copy(update=devices)).simulate().totals
    assert totals[["shed_mwh", "missing_mwh"]].tolist() == [0, 0]
    return totals["net_cost"]


@pytest.mark.heavy
@pytest.mark.parametrize("device", EXAMPLE.stores.values(), ids=lambda device: device.resource)
def test_planning_saves_in_a_week_what_the_guide_says(device: Store) -> None:
    saving = cost_of_week(device.resource) - cost_of_week()
    assert saving > 0
    assert f"| `{device.resource}` | {saving:,.0f} |" in PAGE
    assert device.resource.startswith(STORES)


def test_a_store_without_targets_plans_alone_from_the_prices_of_its_fleet() -> None:
    store = Battery(name="b", bus="b", power_mw=1, energy_mwh=1, initial=0, efficiency=1).planned(WEEK[:2])
    plan = FleetPlan("land", "owner", 0, WEEK[:2], (), (store,), {store.name: (10 * MILLION, 50 * MILLION)})
    assert Bidder(plan, store).offer(0).steps == ((MILLION, 50 * MILLION),)


def test_a_vehicle_never_leaves_with_less_than_it_needs() -> None:
    vehicle = Vehicle(name="v", bus="b", power_mw=2, energy_mwh=10, used_mwh=6, arrives=20, leaves=5, initial=0)
    limits = vehicle.planned(WEEK).limits
    assert [number for number, one in enumerate(limits[:24]) if one.charge_w] == [0, 1, 2, 3, 4, 20, 21, 22, 23]
    assert [number for number, one in enumerate(limits[:48]) if one.used_wh] == [5, 29]
    slow = vehicle.model_copy(update={"power_mw": 1})
    with pytest.raises(FleetError, match=r"vehicle-v: it lacks 1.26 MWh in interval 5, even if it always charges"):
        check_store(slow.planned(WEEK), HOURS, 3600)


def test_a_building_cools_as_physics_says() -> None:
    """Without heating, the difference to the temperature outside falls by the same share in each hour."""
    pump = HeatPump(
        name="h", bus="b", power_mw=1, heat_capacity_mwh_per_k=2, heat_loss_mw_per_k=0.1, outside_c=(0,),
        lowest_c=(10, 20), highest_c=22, initial=1,
    )  # fmt: skip
    store = pump.planned(WEEK)
    left_wh = store.stored_wh * store.kept_ppm / MILLION - store.limits[0].used_wh
    assert 10 + left_wh / (2 * MILLION) == pytest.approx(22 * 0.95)
    assert [one.least_wh for one in store.limits[:3]] == [0, 20 * MILLION, 0]


def test_a_built_in_device_can_be_named_like_an_own_class() -> None:
    vehicle, common = EXAMPLE.vehicles[0], {*Store.model_fields}
    named = {"class": "gridaccord.scenario.stores:Vehicle", "parameters": vehicle.model_dump(exclude=common)}
    own = OwnStore.model_validate(vehicle.model_dump(include=common) | named)
    assert own.planned_for(Measure(ELECTRICITY), WEEK) == replace(vehicle.planned(WEEK), name="storage-depot")
    with pytest.raises(FleetError, match=r"storage-depot.*power_mw Field required"):
        own.model_copy(update={"parameters": {}}).planned_for(Measure(ELECTRICITY), WEEK)


@pytest.mark.slow
@pytest.mark.parametrize("device", EXAMPLE.stores.values(), ids=lambda device: device.resource)
def test_no_strategy_breaks_the_limits_of_a_store_and_a_snapshot_restores_both(device: Store) -> None:
    code = "class Moody:\n def offer(self, unit): return [step for step in unit.cost if unit.random.random() < 0.5]"
    strategy = Strategy.model_validate({"units": [device.resource], "class": "moody:Moody", "code": code})
    plan = week().plans[week().region_of_site[device.bus]]
    store = replace(device.planned(plan.intervals), strategy=strategy.class_for(device.resource))
    bidder, resumed, levels = bidder_of(plan, store), bidder_of(plan, store), set()
    for number in range(100):
        curve = bidder.offer(number)
        bidder.operate(number, curve.fixed_w + sum(step.width_w for step in curve.steps if number % 3), 0)
        assert store.limits_in(number).least_wh <= bidder.stored_wh <= store.capacity_wh
        levels.add(bidder.stored_wh)
    resumed.resume(bidder.state())
    assert len(levels) > 2
    assert (resumed.stored_wh, resumed.offer(100)) == (bidder.stored_wh, bidder.offer(100))
