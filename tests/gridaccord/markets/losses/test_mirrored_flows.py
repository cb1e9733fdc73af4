"""Two rows for losses can look alike from outside, and still have other slopes on the region's own lines."""

import pandas as pd
import pytest

import gridaccord as ga

pytestmark = pytest.mark.filterwarnings("ignore::gridaccord.StudyWarning")


@pytest.mark.parametrize(("demand_mw", "far_price"), [(1, 40.04), (0.1, 40.004)])
def test_the_price_of_losses_follows_a_load_that_moves_to_an_equal_line(demand_mw, far_price):
    """The marginal losses are 2 * 0.05 * demand / 100 MVA."""
    hours = pd.date_range("2030-06-21", periods=2, freq="h", tz="UTC")
    lines = {"from_bus": "hub", "to_bus": ["a", "b"], "reactance_pu": 0.1, "resistance_pu": 0.05}
    case = {
        "buses": pd.DataFrame({"area": "all"}, index=["hub", "a", "b"]),
        "branches": pd.DataFrame(lines, index=["to-a", "to-b"]),
        "units": pd.DataFrame({"bus": "hub", "min_mw": 0, "max_mw": 100}, index=["coal"]),
        "cost_polynomials": pd.DataFrame({"c0": 0, "c1": 40}, index=["coal"]),
        "series": pd.DataFrame({"demand:a": [demand_mw, 0], "demand:b": [0, demand_mw]}, index=hours),
    }
    prices = ga.Study(case, losses=True).simulate().prices
    assert prices["a"].tolist() == pytest.approx([far_price, 40], abs=5e-4)
    assert prices["b"].tolist() == pytest.approx([40, far_price], abs=5e-4)
