"""Small markets in which stores, ramps, losses and midnight meet have their known costs and prices."""

import math
import warnings
from dataclasses import replace

import pytest

import gridaccord as ga
from tests.gridaccord.markets.support.mark_up import MarkUp
from tests.gridaccord.markets.support.planned_law import assert_law, regrets_of, simulated_stages
from tests.gridaccord.markets.support.planned_markets import Line, Market, Store, Unit, tables_of
from tests.support.diagnostics import codes_of, raised

pytestmark = pytest.mark.slow
both_keys = pytest.mark.parametrize("key", ["commitment", "day_ahead"])

STORE_BESIDE_RAMP = Market(
    first_hour=8,
    demand_mw={"a": [0, 0], "b": [100, 300]},
    lines=[Line("a", "b", reactance_pu=0.1, resistance_pu=0.01, rating_mw=1000)],
    units=[
        Unit("coal", "a", max_mw=1000, cost_per_mwh=20, ramp_mw_per_h=50),
        Unit("gas", "b", max_mw=1000, cost_per_mwh=80),
    ],
    store=Store("b", max_mwh=100, power_mw=100, charge_efficiency=0.8),
    has_two_regions=True,
)
FULL_LINE_BEFORE_MIDNIGHT = Market(
    first_hour=22,
    demand_mw={"a": [0, 0, 0, 0], "b": [150, 170, 260, 270]},
    lines=[Line("a", "b", reactance_pu=0.1, resistance_pu=0.01, rating_mw=200)],
    units=[
        Unit("coal", "a", max_mw=1000, cost_per_mwh=20),
        Unit("gas", "b", max_mw=1000, cost_per_mwh=80),
    ],
    store=Store("b", max_mwh=1000, power_mw=500, charge_efficiency=0.9),
    has_two_regions=True,
    has_losses=True,
)
THREE_DAYS = Market(
    first_hour=0,
    demand_mw={
        "a": [0] * 72,
        "b": [round(190 + 90 * math.sin((hour - 9) / 24 * 2 * math.pi) + 7 * (hour // 24)) for hour in range(72)],
    },
    lines=[Line("a", "b", reactance_pu=0.1, resistance_pu=0.01, rating_mw=220)],
    units=[
        Unit("coal", "a", max_mw=1000, cost_per_mwh=20, ramp_mw_per_h=25),
        Unit("gas", "b", max_mw=1000, cost_per_mwh=80),
    ],
    store=Store("b", max_mwh=400, power_mw=60, charge_efficiency=0.9),
    has_two_regions=True,
    has_losses=True,
)
SECURED_WITH_LOSSES = Market(
    first_hour=8,
    demand_mw={"a": [50, 50, 50, 50], "b": [90, 90, 110, 70], "c": [200, 200, 250, 150]},
    lines=[
        Line("a", "b", reactance_pu=0.1, resistance_pu=0.005, rating_mw=300),
        Line("b", "c", reactance_pu=0.2, resistance_pu=0.01, rating_mw=500),
        Line("a", "c", reactance_pu=0.1, resistance_pu=0.02, rating_mw=500),
    ],
    units=[
        Unit("coal", "a", max_mw=300, cost_per_mwh=20),
        Unit("lignite", "b", max_mw=50, cost_per_mwh=30),
        Unit("gas", "b", max_mw=100, cost_per_mwh=40, min_mw=40, start_cost=1000, min_up_h=3),
        Unit("turbine", "a", max_mw=100, cost_per_mwh=60, min_mw=20, start_cost=100, min_up_h=1),
        Unit("oil_b", "b", max_mw=400, cost_per_mwh=90),
        Unit("oil_c", "c", max_mw=500, cost_per_mwh=80),
    ],
    has_losses=True,
    is_secured=True,
)
RAMP_OVER_MIDNIGHT = Market(
    first_hour=22,
    demand_mw={"a": [0, 0, 0, 0], "b": [90, 70, 50, 80], "c": [200, 150, 100, 150]},
    lines=[
        Line("a", "b", reactance_pu=0.2, resistance_pu=0.005, rating_mw=500),
        Line("b", "c", reactance_pu=0.1, resistance_pu=0.005, rating_mw=150),
        Line("a", "c", reactance_pu=0.1, resistance_pu=0.005, rating_mw=300),
    ],
    units=[
        Unit("coal", "a", max_mw=300, cost_per_mwh=20, ramp_mw_per_h=60),
        Unit("lignite", "b", max_mw=100, cost_per_mwh=24, ramp_mw_per_h=40),
        Unit("gas", "c", max_mw=200, cost_per_mwh=40, min_mw=60, start_cost=1000, min_up_h=3),
        Unit("turbine", "a", max_mw=100, cost_per_mwh=45, min_mw=50, start_cost=100, min_up_h=2),
        Unit("oil_b", "b", max_mw=400, cost_per_mwh=90),
        Unit("oil_c", "c", max_mw=500, cost_per_mwh=100),
    ],
)
RAMPS_WITH_LOSSES = Market(
    first_hour=8,
    demand_mw={"a": [0, 0, 0, 0], "b": [50, 50, 90, 110], "c": [100, 100, 200, 250]},
    lines=[
        Line("a", "b", reactance_pu=0.1, resistance_pu=0.01, rating_mw=200),
        Line("b", "c", reactance_pu=0.1, resistance_pu=0.02, rating_mw=150),
        Line("a", "c", reactance_pu=0.1, resistance_pu=0.02, rating_mw=150),
    ],
    units=[
        Unit("coal", "a", max_mw=300, cost_per_mwh=25, ramp_mw_per_h=60),
        Unit("lignite", "b", max_mw=50, cost_per_mwh=30, ramp_mw_per_h=40),
        Unit("gas", "c", max_mw=200, cost_per_mwh=50, min_mw=40, start_cost=500, min_up_h=1),
        Unit("turbine", "b", max_mw=100, cost_per_mwh=45, min_mw=20, start_cost=100, min_up_h=1),
        Unit("oil_b", "b", max_mw=400, cost_per_mwh=90),
        Unit("oil_c", "c", max_mw=500, cost_per_mwh=100),
    ],
    has_losses=True,
)


@both_keys
@pytest.mark.parametrize("mark_up_per_mwh", [0, 0.01, 5])
def test_a_store_that_asks_more_still_eases_a_ramp(mark_up_per_mwh, key):
    """The store charges x MW, so coal makes 100 + x and then 150 + x. With 0.8 x from the store, x is 83.33."""
    market = replace(STORE_BESIDE_RAMP, store=replace(STORE_BESIDE_RAMP.store, mark_up_per_mwh=mark_up_per_mwh))
    stages = simulated_stages(market, key)
    assert stages[-1].production_cost == pytest.approx(20 * (250 + 2 * 150 / 1.8), abs=0.5)
    assert_law(market, stages)


@both_keys
def test_a_store_that_fills_a_line_sets_the_price_by_the_next_day(key):
    """A MWh in the evening saves 0.9 MWh of gas at 80 after midnight."""
    stages = simulated_stages(FULL_LINE_BEFORE_MIDNIGHT, key)
    for stage in stages:
        assert stage.prices["b"].tolist() == pytest.approx([72, 72, 80, 80], abs=0.05), stage.name
    assert_law(FULL_LINE_BEFORE_MIDNIGHT, stages)


@pytest.mark.heavy
def test_three_days_with_a_store_a_ramp_and_losses_equal_one_program():
    (stage,) = simulated_stages(THREE_DAYS, "commitment")
    assert_law(THREE_DAYS, [stage])
    assert stage.production_cost == pytest.approx(303_716, abs=2)


def test_a_secured_commitment_with_losses_has_the_least_cost():
    (stage,) = simulated_stages(SECURED_WITH_LOSSES, "commitment")
    assert stage.production_cost == pytest.approx(32_214, abs=1)
    assert_law(SECURED_WITH_LOSSES, [stage])


@pytest.mark.parametrize("market", [RAMP_OVER_MIDNIGHT, RAMPS_WITH_LOSSES], ids=["midnight", "losses"])
def test_no_unit_regrets_following_its_ramp(market):
    (stage,) = simulated_stages(market, "commitment")
    assert regrets_of(market, stage) == pytest.approx({unit.name: 0 for unit in market.units}, abs=1)
    assert_law(market, [stage])


RAMP_AT_FULL_SPEED = Market(
    first_hour=8,
    demand_mw={"a": [0, 0, 0], "b": [100, 200, 300]},
    lines=STORE_BESIDE_RAMP.lines,
    units=STORE_BESIDE_RAMP.units,
)


def test_chains_with_commitment_alone_price_a_ramp(tmp_path):
    """One more MW in the first hour costs 20, and twice saves 80 - 20."""
    study = ga.Study(tables_of(RAMP_AT_FULL_SPEED), commitment=True, organizations=1, devices={"meters": 16})
    run = study.run(output=tmp_path / "run", in_process=True)
    assert run.verified
    assert run.prices["b"].tolist() == pytest.approx([-100, 80, 80], abs=0.01)
    assert "prices-without-ramps" not in codes_of(run.diagnostics)


@both_keys
def test_a_shortage_prices_the_ramp_before_it(key):
    """Without gas, 50 MW are shed in the second hour. One more MW in the first hour would save one of them."""
    market = replace(RAMP_AT_FULL_SPEED, demand_mw={"a": [0, 0], "b": [100, 200]}, units=STORE_BESIDE_RAMP.units[:1])
    with pytest.warns(ga.DiagnosticWarning):
        result = ga.Study(tables_of(market), **{key: True}).simulate()
    assert result.dispatch["coal"].tolist() == pytest.approx([100, 150], abs=0.02)
    assert result.prices["b"].iloc[1] == pytest.approx(10_000)
    assert result.prices["b"].iloc[0] < 0


@both_keys
def test_a_shortage_behind_a_full_line_at_midnight_is_no_error_of_the_horizon(key):
    """The line and the gas give 220 MW, so no plan could avoid shedding 6 MWh before midnight."""
    market = Market(
        first_hour=23,
        demand_mw={"a": [0, 0], "b": [226, 150]},
        lines=[Line("a", "b", reactance_pu=0.1, resistance_pu=0.01, rating_mw=100)],
        units=[
            Unit("coal", "a", max_mw=1000, cost_per_mwh=20, ramp_mw_per_h=50),
            Unit("gas", "b", max_mw=120, cost_per_mwh=50),
        ],
    )
    with pytest.warns(ga.DiagnosticWarning):
        result = ga.Study(tables_of(market), **{key: True}).simulate()
    assert result.totals["shed_mwh"] == pytest.approx(6, abs=0.01)
    assert result.cost_errors["horizon"] == pytest.approx(0, abs=1)


class Dearer:
    def offer(self, unit):
        return [(power_mw, 1.1 * price + 1) for power_mw, price in unit.cost]


def test_a_store_whose_strategy_is_no_constant_mark_up_is_noted():
    result = ga.Study(tables_of(STORE_BESIDE_RAMP), commitment=True).simulate({"storage-battery": Dearer()})
    assert raised("store-strategy-outside-plan", result.diagnostics).subjects == ("storage-battery",)


@both_keys
def test_a_mark_up_that_changes_neither_dispatch_nor_prices_changes_no_cost(key):
    """The store sells its first 50 MWh in an hour in which gas sets the price anyway."""
    tables = tables_of(replace(STORE_BESIDE_RAMP, demand_mw={"a": [0, 0], "b": [1200, 1200]}))
    tables["stores"]["initial_mwh"] = 50
    with warnings.catch_warnings(action="ignore", category=ga.DiagnosticWarning):
        study = ga.Study(tables, **{key: True})
        honest, marked_up = (study.simulate(strategies) for strategies in ({}, {"storage-battery": MarkUp(5)}))
    assert honest.totals["stored_value"] < -1000
    assert marked_up.totals["total_cost"] == pytest.approx(honest.totals["total_cost"], abs=0.01)
