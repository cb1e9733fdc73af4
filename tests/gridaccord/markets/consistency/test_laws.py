"""A law relates the results of two markets, so it needs no reference. It covers every figure of every party.

The changes of several laws are made at once, which saves simulations. After a failure, each is tried alone.
"""

from functools import cache
from unittest.mock import patch

import numpy as np
import pandas as pd
import pytest

from coordinator.scheduling.programs.look_ahead import LookAhead
from gridaccord.planning.market import market_of
from tests.gridaccord.markets.support import reported_figures as ways
from tests.gridaccord.markets.support.changes import (
    CHANGES_OF_FORM,
    CHANGES_OF_THE_CASE,
    SCALINGS,
    another_time_zone,
    changed,
)
from tests.gridaccord.markets.support.figures import assert_same, differences, simulated
from tests.gridaccord.markets.support.markets import HOURS, MODES, drawn_market, hourly

pytestmark = pytest.mark.slow
SEEDS = range(100)
_SMALL_MARKET = 0.1
"""Offers have margins of some watts, which do not shrink with the market."""


@cache
def drawn(seed, mode):
    market = drawn_market(seed, mode)
    return market, simulated(market)


def water_value_ranges(market):
    """Return for each hour what one more stored MWh would save in its plan, and what one less would cost."""
    by_hour = {}

    def noted(periods, *others, **named):
        by_hour[HOURS - len(periods)] = periods, *others
        return LookAhead(periods, *others, **named)

    with patch("gridaccord.simulation.two_settlement.stores.LookAhead", noted):
        simulated(market)
    ranges = np.full((HOURS, 2), np.nan)
    for hour, (periods, sites, limits, initial_wh, *others) in by_hour.items():
        plans = [LookAhead(periods, sites, limits, initial_wh + wh, *others).plan() for wh in (1e3, 0, -1e3)]
        ranges[hour] = np.diff([plan.cost.sum() for plan in plans]) * 1000
    return ranges


def unique(figures, seed, mode):
    """With `day_ahead`, leave out the water values that are not unique: at full power, or at a kink of the cost."""
    if mode != "day_ahead":
        return figures
    return figures | {key: figures[key][~has_open_value(seed)] for key in figures if key[0] == "energy_values"}


@cache
def has_open_value(seed):
    market, usual = drawn(seed, "day_ahead")
    saving, cost = water_value_ranges(market).T
    is_full = np.isclose(abs(usual["dispatch", "storage-lake"]), market.tables["stores"].charge_mw["lake"])
    return is_full | (cost - saving > 0.05)


def broken(seed, mode, laws):
    market, expected = changed(*drawn(seed, mode), laws)
    both = (unique(figures, seed, mode) for figures in (simulated(market), expected))
    return differences(*both, _SMALL_MARKET if SCALINGS[0] in laws else 1, price_level=4 if SCALINGS[1] in laws else 1)


@pytest.mark.sample(1, keep=[13, 37, 61])
@pytest.mark.parametrize("laws", [CHANGES_OF_FORM, SCALINGS], ids=["form", "scale"])
@pytest.mark.parametrize("mode", MODES)
@pytest.mark.parametrize("seed", SEEDS)
def test_every_figure_follows_the_laws(seed, mode, laws):
    if lines := broken(seed, mode, laws):
        alone = [law.__name__ for law in laws if broken(seed, mode, [law])]
        pytest.fail("\n".join([f"broken by: {', '.join(alone) or 'several changes together'}", *lines]))


@pytest.mark.heavy(keep=["13-1-31.23333333333333-46.4355-large"])
@pytest.mark.parametrize("laws", [(), SCALINGS[:1]], ids=["large", "small"])
@pytest.mark.parametrize(
    ("seed", "hour", "saving", "cost"), [(13, 1, 28.11 / 0.9, 51.595 * 0.9), (15, 2, 22.27 * 0.9, 45.57 * 0.9)]
)
def test_a_water_value_lies_between_the_saving_of_more_energy_and_the_cost_of_less(seed, hour, saving, cost, laws):
    """An earlier plan has left the store exactly what it needs, so the next plan's cost has a kink at its level."""
    market, _ = changed(*drawn(seed, "day_ahead"), laws)
    value = simulated(market)["energy_values", "storage-lake"][hour]
    assert water_value_ranges(market)[hour] == pytest.approx([saving, cost], abs=0.05)
    assert saving - 0.001 <= value <= cost + 0.001


def assert_reports(way, market, expected, folder):
    reported = way(market, folder)
    assert_same(reported, ways.as_reported(expected, reported))


@pytest.mark.heavy(keep=["21-plain-sweep"])
@pytest.mark.sample(3)
@pytest.mark.parametrize(
    ("way", "laws"), [(ways.couple, CHANGES_OF_THE_CASE), (ways.sweep, CHANGES_OF_FORM)], ids=["couple", "sweep"]
)
@pytest.mark.parametrize(("seed", "mode"), [(seed, [*MODES][seed % len(MODES)]) for seed in SEEDS])
def test_another_way_in_gives_the_same_figures(seed, mode, way, laws, tmp_path):
    assert_reports(way, *changed(*drawn(seed, mode), laws), tmp_path)


@pytest.mark.sample(3)
@pytest.mark.parametrize("seed", SEEDS)
def test_clear_gives_the_same_figures_for_one_hour(seed, tmp_path):
    market = drawn_market(seed, "plain")
    market = market.with_tables(stores=None, series=market.tables["series"][:1])
    assert_reports(ways.clear, *changed(market, simulated(market), CHANGES_OF_THE_CASE), tmp_path)


@pytest.mark.heavy
@pytest.mark.parametrize("mode", MODES)
def test_a_run_gives_the_same_figures(mode, tmp_path):
    assert_reports(ways.run, *changed(*drawn(0, mode), CHANGES_OF_FORM), tmp_path)


def with_devices(market, random, hours):
    pump = {"name": "h", "bus": "b", "power_mw": 20, "heat_capacity_mwh_per_k": 10, "heat_loss_mw_per_k": 1}
    car = {"name": "v", "bus": "c", "power_mw": 5, "energy_mwh": 9, "used_mwh": 6, "leaves": 9, "local_time": True}
    daily_mw = random.uniform(0, 5, 24).round(1).tolist()
    return market.with_keys(
        heat_pumps=[pump | {"outside_c": random.uniform(-10, 15, hours).round(1).tolist(), "drawn_mw": daily_mw}],
        vehicles=[car],
        households=[{"name": "elm", "count": 2, "buses": ["b"], "demand_kw": 900, "solar_kw": 5000}],
    )


@pytest.mark.sample(3)
@pytest.mark.parametrize("seed", SEEDS)
def test_devices_and_households_move_with_the_time_zone(seed):
    market = with_devices(drawn_market(seed, "plain"), np.random.default_rng(seed), HOURS)
    moved, expected = another_time_zone(market, simulated(market))
    assert_same(simulated(moved), expected)


def needs(market):
    """Return by time the heat that the pump must supply in MW, the charging power of the car, and the sun in W."""
    study = market.study()
    made = market_of(study.scenario, study.case, on_chains=False, with_plans=False)
    car, pump = (site.store.limits for site in made.parameters.stores)
    columns = {
        "heat": [limits.used_wh * 3600 / made.intervals[0].duration_s / 1e6 for limits in pump],
        "car": [limits.charge_w for limits in car],
        "sun": [curve.highest_w for curve in made.parameters.homes[0].resource.curves],
    }
    return pd.DataFrame(columns, pd.to_datetime([interval.start_s for interval in made.intervals], unit="s", utc=True))


@pytest.mark.sample(3)
@pytest.mark.parametrize("seed", SEEDS)
def test_a_later_start_and_shorter_steps_give_devices_the_same_weather(seed):
    """The clocks change on the second day."""
    random = np.random.default_rng(seed)
    times = pd.date_range(["2030-03-30", "2030-10-26"][seed % 2], periods=60, freq="h", tz="Europe/Berlin")
    market = drawn_market(seed, "plain").with_tables(
        stores=None, series=hourly({"demand:b": [50] * 60}).set_axis(times)
    )
    market = with_devices(market, random, len(times))
    market = market.with_keys(households=[market.keys["households"][0] | {"demand_kw": 0}])
    first = random.integers(1, len(times))
    later = needs(market.with_keys(start=times[first].isoformat(), day_ahead=True, real_time_minutes=15))
    assert later.to_numpy() == pytest.approx(needs(market)[first:].to_numpy().repeat(4, axis=0), abs=1e-5)


def test_a_wrong_share_is_noticed():
    """The check itself can fail: one region's gain of a euro is another's loss, and the totals stay."""
    _, figures = drawn(0, "plain")
    moved = {
        ("congestion_rent", region): figures["congestion_rent", region] + eur
        for region, eur in (("north", 1), ("south", -1))
    }
    assert len(differences(figures | moved, figures)) == 2
