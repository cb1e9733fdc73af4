"""A discount lowers money, but neither energy nor CO2."""

import pytest

import gridaccord as ga
from gridaccord.scenario.scenario import Scenario
from gridaccord.scenario.sections import Devices
from gridaccord.studies.sweep import combinations
from gridaccord.studies.sweep.market_day import run_day
from tests.gridaccord.support import gridaccord
from tests.support.operations import operations
from tests.topology.pypsa.test_writing import rows
from topology.csv_folder import write_csv_folder
from topology.grid import Bus, Case, CostRow, Grid, Resource


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore::UserWarning")
def test_only_money_is_discounted(tmp_path):
    """Each interval stands for 10 hours. The second one lacks 20 MW, and its money counts half."""
    grid = Grid("town", 100, (Bus("town"),), (), (Resource("gas", "town", 0, 100, co2_t_per_mwh=0.4),))
    series = {"demand town": [50, 120], "weight all": [10, 5], "discount_factor all": [1, 0.5]}
    case = Case(grid, (CostRow("gas", (0, 30)),), rows(series))
    write_csv_folder(case, tmp_path)
    result = ga.Study(tmp_path).simulate()
    day = run_day(Scenario(name="a", case=tmp_path, devices=Devices(flexible_share=0)), combinations.Study(), case)
    for totals in (result.totals, day.totals, ga.Study(case, day_ahead=True).simulate().totals):
        assert [totals[name] for name in ("production_cost", "co2_t", "shed_mwh")] == pytest.approx([30_000, 600, 200])
        assert totals["shed_cost"] == pytest.approx(100 * result.lmp["town"].iloc[1])
    assert list(result.intervals["hours"]) == [10, 10]
    assert operations(day)[1].shed_mw == pytest.approx(20)
    printed = gridaccord("couple", tmp_path).out
    assert all(text in printed for text in ("in 20 h", "600.00 t", "30,000.00"))
