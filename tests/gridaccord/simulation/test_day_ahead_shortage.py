"""What the day-ahead market cannot serve or take gets no position."""

import pandas as pd
import pytest

import gridaccord as ga
from tests.gridaccord.markets.support.incidents import UNITS, lake, simulated
from tests.gridaccord.simulation.stages import two_areas

pytestmark = pytest.mark.slow

ASSUMED = "its plan assumed that the outage of line north-south lasts all day"


def in_two_days(frames):
    """Give each day two intervals."""
    times = pd.date_range("2025-04-07", periods=4, freq="12h", tz="UTC", name="time")
    return frames | {name: frames[name].set_axis(times) for name in ("series", "actual") if name in frames}


def cut_off_over_midnight():
    return in_two_days(two_areas(UNITS, {"demand:south": [80] * 4}, {"branch_in_service:north-south": [1, 0, 0, 1]}))


def test_demand_that_the_plan_cannot_serve_has_no_position():
    result, texts = simulated(cut_off_over_midnight(), day_ahead=True)
    assert [*result.positions["load-south"]] == pytest.approx([-80, -80, -50, -50])
    assert [*result.positions.sum(axis=1)] == pytest.approx([0] * 4)
    assert ["in 2 intervals" in text for text in texts if ASSUMED in text] == [True]


@pytest.mark.parametrize(
    ("series", "rating_mw", "bought_mw", "price"),
    [
        ({"demand:south": [80, 170]}, 1000, 150, 10_000),
        ({"demand:south": [60, 90]}, 20, 70, 10_000),
        ({"demand:south": [80, 30], "demand:north": -50}, 1000, 30, -10_000),
    ],
)
def test_positions_balance_within_the_limits(series, rating_mw, bought_mw, price):
    result, _ = simulated(two_areas(UNITS, series, rating_mw=rating_mw), day_ahead=True)
    assert result.positions["load-south"].iloc[1] == pytest.approx(-bought_mw)
    assert result.positions.iloc[1].sum() == pytest.approx(0)
    assert result.day_ahead_prices["south"].iloc[1] == pytest.approx(price)


def test_a_store_serves_the_day_before_its_look_ahead():
    frames = two_areas(UNITS, {"demand:south": [160] * 4}, stores=lake(max_mwh=240, initial_mwh=240))
    result, _ = simulated(in_two_days(frames), day_ahead=True)
    assert [*result.positions["storage-lake"][:2]] == pytest.approx([10, 10], abs=0.01)


@pytest.mark.heavy
def test_chains_pay_the_same_positions(tmp_path):
    frames = cut_off_over_midnight()
    study = ga.Study(frames, day_ahead=True, organizations=1, devices={"meters": 10})
    run = study.run(output=tmp_path / "run", in_process=True)
    assert not [*run.verification.failures]
    bought = run.tables["positions"].to_pandas().query("resource == 'load-south'")
    assert [*bought["position_mw"]] == pytest.approx([-80, -80, -50, -50])
    assert any(ASSUMED in text for text in run.warnings)
