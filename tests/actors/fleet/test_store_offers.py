"""The offer of a store that follows the look-ahead, for any level and any plan."""

from dataclasses import replace
from random import Random

import pytest

from actors.fleet.plan import MILLION, Limits, Physics, PlannedStore, Target
from actors.fleet.storage import UNITS_PER_WH, gained, lowest_levels, stored_after, stored_and_spilled
from actors.fleet.store_offers import USUAL_RULES, offer_from_target
from coordinator.market.offers import check_offer
from gridaccord.planning.storage_plans.targets import Trajectory, targets_of

MWH = MILLION * UNITS_PER_WH


def sold_mw(curve, price):
    return (curve.fixed_w + sum(width_w for width_w, asked in curve.steps if asked < price * MILLION)) / MILLION


def lake(inflow_mwh=0):
    limits = Limits(0, 100 * MILLION, -inflow_mwh * MILLION)
    return PlannedStore(
        "storage-lake", (limits,), 1000 * MILLION, 0, physics=(Physics(1000 * MILLION, *[MILLION] * 3),)
    )


def test_reserved_energy_costs_the_cap_and_needed_energy_is_not_for_sale():
    target = Target(10 * MILLION, 50 * MILLION, 90 * MWH, 60 * MWH, 30 * MWH, *[50 * MILLION] * 3)
    curve = offer_from_target(lake(), 0, target, 100 * MWH, 3600)
    assert [sold_mw(curve, price) for price in (40, 50, 500, 10_000)] == pytest.approx([0, 10, 40, 70], abs=1e-5)


def test_in_a_planned_shortage_a_store_sells_no_more_than_planned():
    target = Target(10 * MILLION, 10_000 * MILLION, 90 * MWH, 90 * MWH, 0, *[10_000 * MILLION] * 3)
    assert sold_mw(offer_from_target(lake(), 0, target, 100 * MWH, 3600), 10_000) == pytest.approx(10, abs=1e-5)


def assert_anchored(curve, power_mw):
    """The anchor states the planned price, at which the store is within a watt of its plan."""
    assert curve.anchor_micro_per_mwh == 50 * MILLION
    assert [sold_mw(curve, price) for price in (49.9999, 50.0001)] == pytest.approx([power_mw] * 2, abs=1.5e-6)


@pytest.mark.parametrize("drift_wh", [-60, 60])
@pytest.mark.parametrize("planned_mwh", [0, 90])
def test_rounding_does_not_keep_a_store_from_setting_its_planned_price(drift_wh, planned_mwh):
    """The market needs exactly the planned 10 MW, also if they empty the store. No other price may clear that."""
    target = Target(10 * MILLION, 50 * MILLION, planned_mwh * MWH, 0, 0, 50 * MILLION, 20 * MILLION, 80 * MILLION)
    level = (planned_mwh + 10) * MWH + drift_wh * UNITS_PER_WH
    curve = offer_from_target(lake(), 0, target, level, 3600)
    assert_anchored(curve, 10)


def test_rounding_does_not_keep_a_store_that_gets_full_from_setting_its_planned_price():
    store = replace(lake(), limits=(Limits(100 * MILLION, 100 * MILLION),))
    target = Target(-10 * MILLION, 50 * MILLION, 1000 * MWH, 0, 0, 50 * MILLION, 20 * MILLION, 80 * MILLION)
    curve = offer_from_target(store, 0, target, 990 * MWH + 60 * UNITS_PER_WH, 3600)
    assert_anchored(curve, -10)


def test_energy_that_would_spill_is_free():
    target = Target(0, 20 * MILLION, 500 * MWH, 0, 0, *[50 * MILLION] * 3)
    assert sold_mw(offer_from_target(lake(30), 0, target, 990 * MWH, 3600), 0.001) == 20


@pytest.mark.parametrize("drift_wh", [-60, -1, 0, 60])
@pytest.mark.parametrize("planned_mwh", [0, 90])
def test_the_anchor_lies_within_a_watt_of_the_plan_and_needs_no_sliver(drift_wh, planned_mwh):
    target = Target(10 * MILLION, 50 * MILLION, planned_mwh * MWH, 0, 0, 50 * MILLION, 20 * MILLION, 80 * MILLION)
    curve = offer_from_target(lake(), 0, target, (planned_mwh + 10) * MWH + drift_wh * UNITS_PER_WH, 3600, USUAL_RULES)
    assert curve.anchor_micro_per_mwh == 50 * MILLION
    assert sold_mw(curve, 49.9999) == sold_mw(curve, 50.0001) == pytest.approx(10, abs=1.5e-6)
    assert min(width_w for width_w, _ in curve.anchored_at(None).steps) > 48


@pytest.mark.parametrize("seed", range(20))
def test_any_offered_power_keeps_the_limits(seed):
    random = Random(seed)
    power_w = random.choice([3000, 10**7, 10**10])
    duration_s = random.choice([300, 3600, 10_800])
    physics = Physics(
        4 * power_w, *(random.randint(800_000, MILLION) for _ in range(2)), random.choice([999_000, MILLION])
    )
    limits = (*[Limits(power_w, power_w)] * 11, Limits(0, 0, used_wh=power_w))
    store = PlannedStore("vehicle-v", limits, physics.capacity_wh, 2 * power_w, physics=(physics,))
    level = store.stored_wh * UNITS_PER_WH
    planned_w = [random.uniform(-at.charge_w, at.discharge_w) / 20 for at in limits]
    trajectory = Trajectory(planned_w, [random.uniform(-500, 12_000) for _ in limits], [0] * 12, 30)
    slack = -gained(physics, -10, duration_s)
    for number, target in enumerate(
        targets_of(store, 0, level, trajectory, lowest_levels(store, range(12), duration_s), duration_s)
    ):
        curve = offer_from_target(store, number, target, level, duration_s, USUAL_RULES)
        check_offer(curve.offer("v", "b"), USUAL_RULES, anchors=1)
        ends_w = curve.fixed_w, curve.fixed_w + sum(step.width_w for step in curve.steps)
        assert -limits[number].charge_w <= ends_w[0] <= ends_w[1] <= limits[number].discharge_w
        assert stored_and_spilled(store, number, level, ends_w[0], duration_s)[1] <= slack
        assert stored_after(store, number, level, ends_w[1], duration_s) >= -slack
        level = stored_after(store, number, level, random.choice(ends_w), duration_s)
