"""The sums of the regions agree with the totals, which the simulation counts separately."""

from __future__ import annotations

from typing import Any

import pytest

import gridaccord as ga


@pytest.mark.slow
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
