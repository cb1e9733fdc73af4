"""`--security` and `--losses` in the commands for a case, and the same keys in sweeps."""

import csv
from collections import Counter

import pytest

from benchmarks.cases import case_path
from gridaccord.scenario.scenario import Scenario
from gridaccord.studies.sweep.combinations import Study
from gridaccord.studies.sweep.market_day import run_day
from tests.coordinator.interval.test_intervals import DAY
from tests.gridaccord.support import gridaccord
from topology.case_files import read_case
from topology.grid import Ratings, outage_list
from topology.varying import varied_grid

pytestmark = pytest.mark.slow


@pytest.mark.heavy
def test_the_secure_day_costs_what_an_independent_program_finds(tmp_path):
    """The reference is a central program with the outage factors of the whole grid."""
    (day,) = gridaccord("couple", DAY, "--security", "n-1", "--json", "--quiet", "--output", tmp_path / "out").json[
        "scenarios"
    ]
    assert day["objective"] == pytest.approx(1_263_800.50, 1e-6)
    assert day["rounds_mean"] < 1.6
    splitting, unsecured, reserve = day["warnings"]
    assert reserve.startswith("the case's reserve is not held")
    assert splitting == "2 line outages would split the grid, so they are not secured (52, 90)"
    assert "link or unit outages are not secured, because `n-1` covers only branches" in unsecured
    rows = list(csv.DictReader((tmp_path / "out" / "outages.csv").read_text().splitlines()))
    priced_hours = Counter(f"branch {row['branch']} after the outage of {row['outage']}" for row in rows)
    assert len(rows) > 48
    assert priced_hours <= Counter(day["outage_hours"])
    assert all(float(row["flow_mw"]) == pytest.approx(float(row["limit_mw"]), abs=1e-3) for row in rows)


@pytest.mark.heavy
def test_clear_shows_losses_in_balance_and_prices():
    found = gridaccord("clear", DAY, "--losses", "--security", "N-1", "--check", "--prices", "--json").json
    assert abs(found["central"]["relative_difference"]) < 1e-6
    regions = found["by_region"]
    assert sum(one["supply_mw"] - one["demand_mw"] for one in regions) == pytest.approx(found["loss_mw"])
    assert sum(one["net_position_mw"] for one in regions) == pytest.approx(0, abs=1e-5)
    assert max(abs(one["loss"]) for one in found["prices"]) > 0.5
    text = gridaccord("clear", DAY, "--losses", "--security", "n-1").out
    assert "after the outage of" in text
    assert f"{found['loss_mw']:.3f} MW" in text


def test_without_congestion_losses_explain_all_price_differences():
    found = gridaccord("clear", case_path("14_ieee"), "--regions", "2", "--losses", "--prices", "--json").json
    assert not found["congested"]
    assert max(abs(one["congestion"]) for one in found["prices"]) < 1e-6 < found["loss_surplus"]


def test_an_unknown_outage_gets_one_line():
    ran = gridaccord("clear", DAY, "--security", "12,1190", "--quiet")
    assert ran.code == 1
    assert ran.err.endswith("security: there is no electric branch 1190; did you mean 119?\n")


@pytest.mark.parametrize(
    ("given", "found"), [("N-1", "n-1"), (["n-1"], "n-1"), ("1, 2,", ("1", "2")), ([7], ("7",)), (7, ("7",)), ([], ())]
)
def test_outages_as_people_write_them(given, found):
    assert outage_list(given) == found


@pytest.mark.heavy
def test_a_sweep_is_secure_and_so_is_its_foresight():
    case, study = read_case(DAY), Study(foresight=True, count_rounds=True)
    scenario = Scenario(name="x", case=DAY, intervals=2, security="n-1", losses=True)
    day, plain = run_day(scenario, study, case), run_day(Scenario(name="x", case=DAY, intervals=2), study, case)
    cost = sum(one.objective for one in day.intervals)
    assert max(one.gap for one in day.intervals) < 1e-6
    assert day.foresight.cost == pytest.approx(cost, 0.02)
    assert cost > 1.2 * plain.foresight.cost


def test_a_series_of_ratings_scales_the_emergency_ratings():
    grid = read_case(DAY).grid
    assert grid.branches[0].ratings == Ratings(175, 193, 200)
    assert varied_grid(grid, {("rating", "1"): 87.5}).branches[0].ratings == Ratings(87.5, 96.5, 100)
