"""A run stores its case as it was read. Neither a changed reader nor changed files alter its resumption or report."""

import shutil
from dataclasses import replace
from pathlib import Path

import pytest

import gridaccord as ga
from gridaccord.runs.run_folder import RunFolder
from tests.gridaccord.support import gridaccord
from topology import case_files
from topology.grid import CostRow

pytestmark = pytest.mark.slow

TIMES = ("2030-01-01T00:00Z", "2030-01-01T01:00Z")
FILES = {
    "system": "key,value\nbase_mva,100",
    "buses": "id,area,demand_mw\na,west,0\nb,west,60",
    "branches": "id,from_bus,to_bus,resistance_pu,reactance_pu,rating_a_mw\nab,a,b,0,0.1,1000",
    "units": "id,bus,min_mw,max_mw,co2_t_per_mwh\ncoal,a,0,100,1\ngas,b,0,100,0.5",
    "cost_polynomials": "unit,c0,c1\ncoal,0,20\ngas,0,50",
    "series": f"time,demand:b\n{TIMES[0]},60\n{TIMES[1]},100",
    "actual": f"time,demand:b\n{TIMES[0]},70\n{TIMES[1]},130",
}
SCENARIO = "{name: day, case: grid, organizations: 1, day_ahead: true, devices: {meters: 6, flexible_share: 0}}"
# Coal makes 70 and 100 MWh at 20, with 1 t each. Gas makes 30 MWh at 50, with 0.5 t each.
TOTALS = {"production_cost_eur": 4900, "co2_t": 185}


@pytest.fixture
def interrupted(tmp_path, monkeypatch):
    """Leave a run with two stages after the first of its two intervals."""
    monkeypatch.chdir(tmp_path)
    Path("grid").mkdir()
    for name, text in FILES.items():
        Path(f"grid/{name}.csv").write_text(text + "\n")
    Path("day.yaml").write_text(SCENARIO)
    save = RunFolder.save_interval

    def save_and_stop(*arguments):
        save(*arguments)
        raise InterruptedError

    with monkeypatch.context() as stopping, pytest.raises(InterruptedError):
        stopping.setattr(RunFolder, "save_interval", save_and_stop)
        ga.run("day.yaml", "run", in_process=True)


def change_the_reader(monkeypatch):
    read = case_files.read_csv_folder

    def with_other_costs_and_emissions(*arguments, **options):
        case = read(*arguments, **options)
        units = tuple(replace(unit, co2_t_per_mwh=7.0) for unit in case.grid.resources)
        costs = tuple(CostRow(unit.id, (0.0, 99.0)) for unit in units)
        return replace(case, grid=replace(case.grid, resources=units), costs=costs)

    monkeypatch.setattr(case_files, "read_csv_folder", with_other_costs_and_emissions)
    assert ga.read_case("grid").costs[0].polynomial == (0, 99)


def assert_right(totals):
    assert {name: totals[name] for name in TOTALS} == pytest.approx(TOTALS)
    forecasts = ga.read_tables("run")["forecasts"].to_pydict()
    assert (forecasts["forecast_mw"], forecasts["actual_mw"]) == ([60, 100], [70, 130])


def test_a_run_keeps_its_case(interrupted, monkeypatch):
    change_the_reader(monkeypatch)
    result = ga.run("day.yaml", "run", resume=True, in_process=True)
    assert result.verified
    assert result.prices["b"].tolist() == pytest.approx([20, 50])
    assert_right(result.totals)

    Path("grid/ac").mkdir()
    Path("grid/ac/buses.csv").write_text("id,demand_mvar\na,0\nb,5\n")
    completed = gridaccord("report", "run", "--ac", "--json").json
    assert_right(completed["totals"])
    assert not any("power factor" in guess for guess in completed["ac"]["guesses"])

    shutil.rmtree("grid")
    without_files = gridaccord("report", "run", "--ac", "--json").json
    assert_right(without_files["totals"])
    assert any("power factor" in guess for guess in without_files["ac"]["guesses"])

    Path("run/case.npz").unlink()
    ran = gridaccord("report", "run", "--quiet")
    assert (ran.code, ran.err.count("\n")) == (1, 1)
    assert "case.npz: the file is missing or damaged; restore it" in ran.err
