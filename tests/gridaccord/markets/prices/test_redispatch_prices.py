"""The LMPs of a redispatch come from the real grid, and not from the zonal plan of a store."""

import pandas as pd
import pytest

import gridaccord as ga


@pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")
def test_a_unit_with_little_power_behind_a_full_line_sets_the_lmp_beside_a_store():
    """The lines bring 70 MW to `c`, and the battery 1 MW. Diesel makes the last 50 kW."""
    times = pd.date_range("2030-01-07 07:00", periods=2, freq="h", tz="UTC")
    units = ["coal", "diesel"]
    line = {"from_bus": "a", "to_bus": "c", "reactance_pu": 0.1, "resistance_pu": 0, "rating_a_mw": 70}
    battery = {"bus": "c", "max_mwh": 1, "initial_mwh": 1, "charge_mw": 1, "discharge_mw": 1, "charge_efficiency": 0.9}
    tables = {
        "buses": pd.DataFrame({"area": ["north", "south"]}, ["a", "c"]),
        "branches": pd.DataFrame(line, ["ac"]),
        "units": pd.DataFrame({"bus": ["a", "c"], "min_mw": 0, "max_mw": 200}, units),
        "cost_polynomials": pd.DataFrame({"c0": 0, "c1": [19, 135]}, units),
        "stores": pd.DataFrame(battery, ["battery"]),
        "series": pd.DataFrame({"demand:c": [71.05, 10], "marginal_cost:coal": [19, 18]}, times),
    }
    one_zone = ga.Zonal({"a": "all", "c": "all"})
    result = ga.Study(tables, devices={"flexible_share": 0}).simulate(pricing=one_zone)
    assert result.dispatch["diesel"].iloc[0] == pytest.approx(0.05, abs=1e-4)
    assert result.lmp["c"].iloc[0] == pytest.approx(135)
