"""Every way in gives a market in two stages the same dispatch and the same payments."""

from dataclasses import replace
from random import Random

import pandas as pd
import pytest

import gridaccord as ga
from gridaccord.studies.sweep.sweeping import run_combination
from tests.gridaccord.markets.support import ways_in as ways
from tests.gridaccord.markets.support.random_markets import random_market
from tests.gridaccord.markets.support.same_answer import assert_close, checked_answer
from tests.gridaccord.simulation.stages import windy
from tests.gridaccord.support import gridaccord
from topology.csv_folder import write_csv_folder
from topology.series import Actual, Series

slow = pytest.mark.slow


@pytest.mark.parametrize("seed", [0, *(pytest.param(one, marks=slow) for one in (1, 2, 3))])
def test_all_ways_in_memory_agree(seed, tmp_path):
    """With a right forecast, the answer is also that of the central program."""
    market, draw = random_market(seed, commitment=True, day_ahead=True, minimums=None, groups=None), Random(seed)
    checked_answer(market, tmp_path / "right")
    actual = Series.of(
        [row._replace(value_mw=round(row.value_mw * draw.uniform(0.6, 1.3), 3)) for row in market.case.series]
    )
    write_csv_folder(
        replace(market.case, actual=Actual("actual.csv", lambda: (actual, ()))), folder := tmp_path / "case"
    )
    wanted = ways.simulate(market, folder)
    cost, price, energy = (1e-4 * wanted.cost, 0.2, 0.01) if "losses" in market.keys else (0.02, 3e-3, 1e-4)
    for way in (ways.sweep, ways.couple, *[ways.clear] * ("start" not in market.keys)):
        assert_close(way(market, folder), wanted, cost, price, energy)


@pytest.mark.heavy
def test_couple_and_sweeps_show_both_stages(tmp_path):
    study = ga.Study(windy(), day_ahead=True)
    write_csv_folder(study.case, tmp_path / "case")
    ran = gridaccord("couple", tmp_path / "case", "--day-ahead", "--output", tmp_path / "out")
    assert "the positions cost 19,700.00 EUR" in ran.out
    assert "deviations cost 2,000.00 EUR, with 0 unplanned starts" in ran.out
    sums = pd.read_csv(tmp_path / "out" / "positions.csv").groupby("resource").sum(numeric_only=True)
    assert sums.loc["wind", ["position_mw", "day_ahead_payment", "real_time_payment"]].tolist() == [250, 5900, -7770]
    assert pd.read_csv(tmp_path / "out" / "day_ahead_prices.csv")["price"].tolist() == [20, 50, 20, 50, 50, 50, 20, 50]
    (one,) = ga.make_sweep("one", study, {"study.foresight": [True]}).combinations
    row = run_combination(one, one.scenario.read_case())
    names = ("planned_cost", "forecast_error_cost", "foresight_cost", "profit_unit-wind")
    assert [row[name] for name in names] == pytest.approx([19700, 2000, 21700, -1870 - 2 * 225])
