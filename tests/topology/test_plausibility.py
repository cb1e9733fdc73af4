"""Rounding errors in costs are repaired. Power in another unit gives a warning or an error."""

from __future__ import annotations

from dataclasses import replace

import pytest

from tests.support.diagnostics import raised
from topology.errors import GridError
from topology.grid import Branch, Bus, Case, CostRow, Grid, Ratings, Resource, SeriesRow
from topology.plausibility import check_plausibility

GRID = Grid(
    "two buses",
    100.0,
    (Bus("a"), Bus("b", demand_mw=50.0)),
    (Branch("1", "a", "b", 0.0, 0.1, ratings=Ratings(100.0)),),
    (Resource("gen74", "a", 0.0, 400.0),),
)
# Unit gen74 of MATPOWER's case_RTS_GMLC.m: the second slope is 0.000069 per MWh below the first.
PUBLISHED = ((396.0, 3208.986), (397.33333, 3219.79067), (398.66667, 3230.59533), (400.0, 3241.4))
COSTS = (CostRow("gen74", (0.0, 20.0)),)
TIME = "2035-05-01T00:00:00+00:00"


def with_points(*points: tuple[float, float]) -> Case:
    return Case(GRID, (CostRow("gen74", points=points),))


def with_series(element: str, name: str, value_mw: float) -> Case:
    return Case(GRID, COSTS, series=(SeriesRow(TIME, element, name, value_mw),))


def test_a_rounding_error_in_published_costs_is_repaired_with_a_warning() -> None:
    case = check_plausibility(with_points(*PUBLISHED), "case.m")
    (cost,) = case.costs
    assert cost.points == (PUBLISHED[0], PUBLISHED[2], PUBLISHED[3])
    assert raised("cost-curve-repaired", case.diagnostics).subjects == ("gen74",)
    assert case.warnings == (
        "1 cost curve was made convex again after a rounding error (unit gen74 by 0.000046 per hour)",
    )
    assert check_plausibility(replace(case, warnings=()), "case.m") == replace(case, warnings=())


@pytest.mark.parametrize(
    "points",
    [
        ((0.0, 0.0), (10.0, 100.02), (20.0, 200.0)),
        tuple((float(power), 100 * power - power * power / 1000) for power in range(50)),
        ((0.0, 0.0), (10.0, 100.0), (20.0, 250.0)),
    ],
    ids=["a hundredth above its neighbours", "many small errors that add up", "convex"],
)
def test_other_costs_stay_as_they_are(points: tuple[tuple[float, float], ...]) -> None:
    case = with_points(*points)
    assert check_plausibility(case, "case") == case


def test_demand_in_kw_is_an_error_with_the_likely_cause() -> None:
    """Regression: `validate` accepted loads that were 1,000 times too high."""
    with pytest.raises(GridError, match=rf"^case: series.csv: demand at {TIME[:10]}.* is 50,000 MW.* look like kW$"):
        check_plausibility(with_series("demand", "b", 50_000.0), "case")


@pytest.mark.parametrize(
    ("case", "text"),
    [
        (with_series("demand", "b", 500.0), "is 500 MW, and all units in service produce 400 MW at most"),
        (with_series("demand", "b", 0.05), "is the file in GW?"),
        (with_series("available", "gen74", 300_000.0), "its max_mw in series.csv, which may be in kW (gen74)"),
        (Case(replace(GRID, buses=(Bus("a", demand_mw=900.0), Bus("b"))), COSTS), "demand of all buses is 900 MW"),
    ],
)
def test_power_that_may_be_in_another_unit_gives_a_warning(case: Case, text: str) -> None:
    (warning,) = check_plausibility(case, "case").warnings
    assert text in warning


def test_a_plausible_series_has_no_warning() -> None:
    for case in (with_series("demand", "b", 45.0), with_series("available", "gen74", 390.0), Case(GRID, COSTS)):
        assert check_plausibility(case, "case") == case
