"""A link with a minimum flow clears, although rounding leaves watts that no offer can take. Coal costs 20."""

import pandas as pd
import pytest

import gridaccord as ga
from tests.gridaccord.support import gridaccord, hour
from topology.csv_folder import write_csv_folder

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")]

HOURS = 2
FLOWS = [(32e-6, 0.97), (0.1, 0.3), (100, 0.97), (100, 0.9), (100, 1), (700, 0.98), (2000, 0.97), (12_000, 0.3)]
"""The MW that a link takes, and its efficiency. Rounding leaves from 1 to 477 W."""


def island(flow_mw, efficiency, *, most_mw=None, demand_share=1):
    """Return a case in which the link from `a` to `b` delivers exactly the demand of three buses on an island."""
    link = {"from_bus": "a", "to_bus": "b", "min_mw": flow_mw, "max_mw": most_mw or flow_mw, "efficiency": efficiency}
    demand_mw = {f"demand:{bus}": demand_share * flow_mw * efficiency / 3 for bus in "bcd"}
    lines = {"id": ["bc", "cd"], "from_bus": ["b", "c"], "to_bus": ["c", "d"], "reactance_pu": 0.01}
    tables = {
        "system": {"key": ["base_mva", "convention"], "value": [100, "matpower"]},
        "buses": {"id": [*"abcd"], "area": ["west", "east", "east", "far"]},
        "branches": {**lines, "resistance_pu": 0, "rating_a_mw": 20_000},
        "links": {"id": ["dc"], **link},
        "units": {"id": ["coal"], "bus": "a", "min_mw": 0, "max_mw": 3 * flow_mw},
        "cost_polynomials": {"unit": ["coal"], "c0": 0, "c1": 20},
        "series": {"time": [*map(hour, range(HOURS))], **demand_mw},
    }
    return {name: pd.DataFrame(columns) for name, columns in tables.items()}


def assert_right(result, flow_mw):
    assert result.totals["production_cost"] == pytest.approx(HOURS * 20 * flow_mw, rel=1e-9)
    assert result.prices["a"].tolist() == pytest.approx([20] * HOURS)
    assert not result.warnings


def run(tables, folder, **keys):
    study = ga.Study(tables, devices={"meters": 8, "flexible_share": 0}, **keys)
    return study.run(output=folder / "run", in_process=True)


@pytest.mark.parametrize("options", [{}, {"coupled": True}, {"pricing": "zonal"}, {"pricing": "flow-based"}], ids=str)
@pytest.mark.parametrize(("flow_mw", "efficiency"), FLOWS)
def test_a_fixed_flow_costs_its_power(flow_mw, efficiency, options):
    assert_right(ga.Study(island(flow_mw, efficiency)).simulate(**options), flow_mw)


@pytest.mark.parametrize(("flow_mw", "efficiency"), FLOWS)
def test_clear_certifies_a_fixed_flow(flow_mw, efficiency, tmp_path):
    write_csv_folder(ga.Study(island(flow_mw, efficiency)).case, tmp_path / "case")
    cleared = gridaccord("clear", tmp_path / "case", "--time", hour(0), "--check", "--json", "--quiet").json
    assert cleared["production_cost"] == pytest.approx(20 * flow_mw, rel=1e-9, abs=1e-6)


def test_groups_clear_loads_that_are_rounded_below_the_flow():
    assert_right(ga.Study(island(100, 1)).simulate(groups=2), 100)


@pytest.mark.parametrize("coupled", [False, True])
@pytest.mark.parametrize("flow_mw", [100, 2000])
def test_a_link_at_its_minimum_has_the_price_of_the_next_mw(flow_mw, coupled):
    result = ga.Study(island(flow_mw, 0.97, most_mw=2 * flow_mw)).simulate(coupled=coupled)
    assert_right(result, flow_mw)
    assert result.prices["d"].tolist() == pytest.approx([20 / 0.97] * HOURS)


@pytest.mark.parametrize("coupled", [False, True])
@pytest.mark.parametrize(("flow_mw", "efficiency"), [(100, 0.97), (100, 0.9), (8000, 0.97)])
def test_a_fixed_flow_passes_through_a_second_link(flow_mw, efficiency, coupled):
    """Nothing between the links can shed or take a watt. 0.97 is rounded up, and 0.9 down."""
    tables = island(flow_mw, efficiency)
    tables["buses"].loc[4] = ["station", "east"]
    tables["links"]["to_bus"] = "station"
    tables["links"].loc[1] = ["onward", "station", "b", flow_mw * efficiency, flow_mw * efficiency, 1]
    assert_right(ga.Study(tables).simulate(coupled=coupled), flow_mw)


@pytest.mark.parametrize("options", [{}, {"coupled": True}], ids=str)
def test_a_true_surplus_of_a_hundred_watts_is_refused(options):
    with pytest.raises(ga.GridAccordError, match="minimum flows"):
        ga.Study(island(100, 0.97, demand_share=1 - 1e-6)).simulate(**options)


@pytest.mark.heavy(keep=["100-0.97"])
@pytest.mark.parametrize(("flow_mw", "efficiency"), [(100, 0.97), (100, 1), (12_000, 0.3)])
def test_chains_verify_a_fixed_flow(flow_mw, efficiency, tmp_path):
    result = run(island(flow_mw, efficiency), tmp_path)
    assert result.verified, result.verification.failures
    assert result.tables["intervals"]["coupled"].to_pylist() == [True] * HOURS
    assert result.totals["production_cost_eur"] == pytest.approx(HOURS * 20 * flow_mw, rel=1e-9)
