"""A small day is planned at its optimum by default, and only a true gap is reported."""

from itertools import product

import pandas as pd
import pytest

import gridaccord as ga
from tests.support.diagnostics import raised

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")]


def scarf(demand_mw, areas="AA", resistance_pu=0.0, **keys):
    """Simulate Scarf's example of indivisible plants: five large ones at one bus, and ten small ones at the other."""
    names = [f"plant{number}" for number in range(15)]
    rows = [("a", 0, 16, 0, 3, 53, False)] * 5 + [("b", 0, 7, 0, 2, 30, False)] * 10
    plants = pd.DataFrame(rows, names, ["bus", "min_mw", "max_mw", "c0", "c1", "cost", "on_before"])
    line = {"from_bus": "a", "to_bus": "b", "reactance_pu": 0.1, "resistance_pu": resistance_pu, "rating_a_mw": 500}
    tables = {
        "buses": pd.DataFrame({"area": [*areas]}, ["a", "b"]),
        "branches": pd.DataFrame(line, ["ab"]),
        "units": plants[["bus", "min_mw", "max_mw"]],
        "cost_polynomials": plants[["c0", "c1"]],
        "series": pd.DataFrame({"demand:a": demand_mw}, pd.date_range("2030-01-07", periods=1, freq="h", tz="UTC")),
        "commitment/units": plants[["on_before"]],
        "commitment/starts": plants[["cost"]],
    }
    return ga.Study(tables, commitment=True, **keys).simulate()


def enumerated_cost(demand_mw):
    return min(
        53 * large + 30 * small + 3 * demand_mw - min(7 * small, demand_mw)
        for large, small in product(range(6), range(11))
        if 16 * large + 7 * small >= demand_mw
    )


def assert_no_gap(result):
    assert result.totals["plan_gap_cost"] == 0
    assert "plan-gap" not in [diagnostic.code for diagnostic in result.diagnostics]


@pytest.mark.heavy(keep=["56"])
@pytest.mark.parametrize("demand_mw", range(55, 71))
def test_scarfs_example_has_its_optimum(demand_mw):
    result = scarf(demand_mw)
    assert result.totals["total_cost"] == pytest.approx(enumerated_cost(demand_mw), abs=0.01)
    assert_no_gap(result)


@pytest.mark.parametrize("keys", [{"day_ahead": True}, {"day_ahead": True, "plan_gap": 0}, {"areas": "AB"}])
def test_demand_that_just_fills_the_units_is_no_gap(keys):
    """Two large plants cost 101 each, and four small ones 44 each."""
    result = scarf(60, **keys)
    assert result.totals["total_cost"] == pytest.approx(378, abs=0.01)
    assert_no_gap(result)


def test_the_bound_is_proved_again_for_the_last_losses():
    """The relaxation alone is over 0.5 % below the optimum."""
    assert_no_gap(scarf(56.5, resistance_pu=0.01, losses=True))


def test_a_search_that_is_cut_short_reports_its_gap():
    """The relaxation runs 60/7 small plants for 377.14. Nine whole ones cost 390."""
    result = scarf(60, plan_nodes=0)
    assert result.totals["plan_gap_cost"] == pytest.approx(390 - 44 * 60 / 7)
    assert "a gap of 3.30%, and misses that of 0.2%" in raised("plan-gap", result.diagnostics)


@pytest.mark.parametrize(("demand_mw", "is_reported"), [(60, True), (62.5, False)])
def test_a_day_that_is_not_small_reports_a_gap_above_one_percent(demand_mw, is_reported, monkeypatch):
    """The search is made to accept nine small plants. They are 3.3 % and 0.5 % above the relaxation."""
    monkeypatch.setattr("coordinator.scheduling.model.SMALL_UP_TO", 0)
    monkeypatch.setattr("coordinator.scheduling.turn.search.GAP", 0.1)
    assert any("misses that of 1%" in text for text in scarf(demand_mw).diagnostics) == is_reported
