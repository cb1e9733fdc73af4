"""The files of a scenario's `series` reach studies, commands, sweeps and runs."""

from dataclasses import replace
from pathlib import Path

import pytest

import gridaccord as ga
from gridaccord.runner.prepare import prepare
from gridaccord.runner.run_folder import RunFolder
from tests.gridaccord.series_files.exports import NINJA, PVGIS, entsoe, plain
from tests.gridaccord.support import gridaccord
from topology.csv_folder import write_csv_folder
from topology.grid import Branch, Bus, Case, CostRow, Grid, Ratings, Resource, SeriesRow

BUSES = (Bus("a", 10, area="x"), Bus("b", 30, area="y"))
UNITS = (Resource("gas", "a", 0, 500), Resource("pv", "b", 0, 50, kind="solar"))
CASE = Case(
    Grid("two", 100, BUSES, (Branch("ab", "a", "b", 0, 0.1, ratings=Ratings(500)),), UNITS), (CostRow("gas", (0, 50)),)
)
SCENARIO = """name: downloads
case: grid
devices: {meters: 12, flexible_share: 0}
series:
  - {file: grid/load.csv, column: Actual, element: demand, area: all}
  - {file: sun.csv, element: available, id: pv, scale: 50000, shift_years: 2}
"""
GAS_MW = [100 - 35, 120 - 30, 80 - 25]
SUN = {"file": "sun.csv", "element": "available", "id": "pv"}
HALVES = {"file": "halves.csv", "element": "demand", "id": "b"}


@pytest.fixture(autouse=True)
def files(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write_csv_folder(CASE, Path("grid"))
    Path("grid/load.csv").write_text(entsoe("13.06.2025", [12, 13, 14], [100, 120, 80]))
    Path("sun.csv").write_text(PVGIS)
    Path("halves.csv").write_text(plain("UTC,MWh", "11:00,10 11:30,20"))
    Path("study.yaml").write_text(SCENARIO)


def test_a_study_joins_files_of_different_zones_and_years():
    study = ga.Study("study.yaml")
    assert study.case.warnings == ()
    assert study.case.table.times[0] == "2025-06-13T12:00:00+02:00"
    assert study.case.table.columns["demand", "a"].tolist() == [25, 30, 20]
    assert study.simulate().dispatch["gas"].tolist() == pytest.approx(GAS_MW)


def test_the_finest_file_sets_the_intervals():
    study = ga.Study(CASE, hours=1, series=[SUN | {"shift_years": 2}, HALVES])
    assert study.scenario.intervals == 2
    assert [values.tolist() for values in study.case.table.columns.values()] == [[0.0006, 0.0006], [20, 40]]
    unused, tiny = study.case.warnings
    assert "only 1 of its 3 hours" in unused
    assert "add a `scale`" in tiny


def test_a_case_with_other_series_keeps_its_intervals():
    rows = [SeriesRow(f"2025-06-13T{hour}:00Z", "demand", bus, hour) for hour in (10, 11) for bus in "ab"]
    case = ga.Study(replace(CASE, series=rows), series=[HALVES]).case
    assert [(row.id, row.value_mw) for row in case.series] == [("a", 11), ("b", 30)]
    for words, warning in zip(("1 of the 2 intervals", "averaged", "demand:b"), case.warnings, strict=True):
        assert words in warning


def test_a_price_becomes_a_cost_per_mwh():
    Path("spot.csv").write_text(plain("Zeit (UTC);Preis (ct/kWh)", "11:00;8,5"))
    study = ga.Study(CASE, series=[{"file": "spot.csv", "element": "marginal_cost", "id": "gas"}])
    assert study.case.table.columns["marginal_cost", "gas"].tolist() == [85]


@pytest.mark.parametrize(
    ("series", "message"),
    [
        ([SUN | {"id": "pv1"}], r"series\[0\].id: there is no unit pv1; did you mean pv"),
        ([SUN | {"element": "availble"}], "did you mean available"),
        ([SUN | {"id": None}], "either `id` or `area`"),
        ([SUN | {"file": "moon.csv"}], "moon.csv: cannot be read"),
        ([HALVES | {"id": None, "area": "z"}], "no bus of area z"),
        ([HALVES | {"scale": 1e6}], "look like kW"),
        ([HALVES, HALVES], "given twice"),
        ([SUN, HALVES], "no time in common .*shift_years"),
    ],
)
def test_a_wrong_entry_is_refused(series, message):
    with pytest.raises(ga.GridAccordError, match=message):
        ga.Study(CASE, series=series)


def test_commands_show_and_convert_the_series():
    assert "80 to 120 MW, 300 MWh" in gridaccord("validate", "study.yaml").err
    gridaccord("convert", "study.yaml", "whole")
    assert ga.read_case("whole").table == ga.Study("study.yaml").case.table


def test_convert_names_the_keys_that_it_leaves_out():
    Path("more.yaml").write_text("{name: more, case: grid, co2_price: 9, losses: true}")
    assert "left out: co2_price, losses" in gridaccord("convert", "more.yaml", "whole").err


def test_a_download_as_series_csv_points_to_the_key():
    for text in (plain("time,b", "23:00,1 24:00,2"), NINJA.replace("local_time,electricity,wind_speed", "notes,pv,b")):
        Path("grid/series.csv").write_text(text)
        assert any("the key `series`" in warning for warning in ga.read_case("grid").warnings)
    Path("grid/load.csv").replace("grid/series.csv")
    with pytest.raises(ga.GridAccordError, match="the key `series`"):
        ga.read_case("grid")


@pytest.mark.slow
def test_a_run_resumes_without_its_files_but_not_with_changed_ones():
    prepare(ga.read_scenario("study.yaml"), RunFolder(Path("run")), resume=False)
    Path("sun.csv").write_text(PVGIS.replace("700.0", "701.0"))
    with pytest.raises(ga.GridAccordError, match="another scenario"):
        ga.run("study.yaml", "run", resume=True, in_process=True)
    Path("sun.csv").unlink()
    Path("grid/load.csv").unlink()
    result = ga.run("study.yaml", "run", resume=True, in_process=True)
    assert result.verified
    assert result.dispatch["gas"].tolist() == pytest.approx(GAS_MW)
    assert result.totals["production_cost_eur"] == pytest.approx(50 * sum(GAS_MW))
    moved = RunFolder(Path("run").rename("moved"))
    assert moved.has_chains(ga.read_scenario("moved/scenario.yaml"))


@pytest.mark.slow
def test_a_sweep_sends_each_variant_its_own_series():
    plan = ga.make_sweep("growth", ga.Study("study.yaml"), {"series.0.scale": [1, 2]})
    costs = ga.sweep(plan, Path("sweep"), address="local").column("production_cost").to_pylist()
    assert costs == pytest.approx([50 * sum(GAS_MW), 50 * (sum(GAS_MW) + 300)])
