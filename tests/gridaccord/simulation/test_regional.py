"""The sums of the regions agree with the totals, which the simulation counts separately."""

from __future__ import annotations

from typing import Any

import pytest

import gridaccord as ga
from topology.grid import Branch, Bus, Case, CostRow, Grid, Ratings, Resource


@pytest.mark.heavy(keep=["five_buses-keys3"])
@pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")
@pytest.mark.parametrize(
    ("example", "keys"),
    [
        ("five_buses", {"losses": True}),
        ("five_buses", {"security": "n-1"}),
        ("five_buses", {"pricing": "zonal"}),
        ("five_buses", {"pricing": "pay-as-bid"}),
        ("five_buses", {"day_ahead": True}),
        ("rts", {"hours": 3, "commitment": True}),
        ("carriers", {"hours": 6}),
    ],
)
def test_regions_add_up_to_the_totals(example: str, keys: dict[str, Any]) -> None:
    result = ga.example(example, **keys).simulate()
    totals = result.totals
    sums = result.regions.sum(skipna=False).groupby("quantity").sum()
    for name in ("production_cost", "co2_t", "shed_mwh", "curtailed_mwh"):
        assert sums[name] == pytest.approx(totals[name], abs=1e-4)
    assert sums["store_surplus"] == pytest.approx(totals["store_profits"], abs=1e-4)
    assert sums["congestion_rent"] == pytest.approx(totals["operator_surplus"], abs=1e-4)
    surplus = sums[["consumer_surplus", "producer_surplus", "store_surplus", "congestion_rent"]].sum()
    assert surplus == pytest.approx(-totals["net_cost"] - sums["shed_cost"], rel=1e-9)


@pytest.mark.parametrize(
    ("areas", "keys", "rents"),
    [
        ("xyx", {}, {"x": 3600, "y": 0}),
        ("xyz", {}, {"x": 1800, "y": 0, "z": 1800}),
        pytest.param("xyz", {"day_ahead": True}, {"x": 1800, "y": 0, "z": 1800}, marks=pytest.mark.slow),
    ],
)
@pytest.mark.parametrize("coupled", [False, True])
def test_the_rent_goes_where_it_goes_on_chains(
    areas: str, keys: dict[str, Any], rents: dict[str, float], coupled: bool
) -> None:
    """Only a-c is full, at 60 MW and a shadow price of 60. The LMPs are 10, 30 and 50."""
    buses = tuple(Bus(bus, mw, area=area) for bus, mw, area in zip("abc", (0, 0, 150), areas, strict=True))
    limits_mw = {"ab": 100, "bc": 100, "ac": 60}
    lines = tuple(Branch(line, *line, 0, 0.1, ratings=Ratings(mw)) for line, mw in limits_mw.items())
    grid = Grid("triangle", 100, buses, lines, (Resource("coal", "a", 0, 200), Resource("gas", "c", 0, 200)))
    study = ga.Study(Case(grid, (CostRow("coal", (0, 10)), CostRow("gas", (0, 50)))), hours=1, **keys)
    result = study.simulate(coupled=coupled)
    assert result.regions["congestion_rent"].sum().to_dict() == pytest.approx(rents, abs=0.01)
