"""Outage rates, weather years and the keys of a scenario are used, reported as unused, or refused by name."""

import pandas as pd
import pytest

from gridaccord import GridAccordError, Study, make_sweep
from gridaccord.api.studies import StudyWarning
from tests.gridaccord.studies.adequacy.support import adequacy, frames, two_towns
from tests.support.diagnostics import raised
from tests.topology.imports.test_rts_gmlc import LEAST, written
from topology.case_files import read_case
from topology.csv_folder import write_csv_folder

COAL = [("coal", "a", 100)]


def rates(case):
    elements = (*case.grid.resources, *case.grid.branches, *case.grid.links)
    return {element.id: (element.outage_rate, element.repair_h) for element in elements if element.outage_rate}


def test_changes_give_rates_and_a_written_case_keeps_them(tmp_path):
    changes = [
        {"add": "line", "id": "second", "like": "tie"},
        {"change": "unit", "id": "coal", "outage_rate": 0},
        {"add": "link", "id": "dc", "from_bus": "a", "to_bus": "b", "max_mw": 9, "outage_rate": 0.5, "repair_h": 7},
    ]
    write_csv_folder(Study(two_towns(), changes=changes).case, tmp_path)
    assert rates(read_case(tmp_path)) == {"gas": (0.3, 3), "tie": (0.1, 2), "second": (0.1, 2), "dc": (0.5, 7)}


def test_the_tables_of_rts_gmlc_have_rates(tmp_path):
    tables = {
        "gen": "GEN UID,Bus ID,PMax MW,FOR,MTTR Hr\ncoal,1,200,0.04,40\nwind,1,50,0,0\n",
        "branch": "UID,From Bus,To Bus,X,Perm OutRate,Duration\nns,1,2,0.1,0.5,16\n",
        "dc_branch": "UID,From Bus,To Bus,MW Load,Line FOR Perm,MTTR Line Hours\ndc,1,2,100,0.2,10\n",
    }
    folder = written(tmp_path, LEAST | tables)
    assert rates(read_case(folder)) == {"coal": (0.04, 40), "ns": (8 / 8768, 16), "dc": (2 / 8762, 10)}


@pytest.mark.parametrize(
    ("cells", "problem"),
    [
        ((4, 50), "outage_rate is 4"),
        ((-0.1, 50), "outage_rate is -0.1"),
        (("low", 50), "outage_rate is not a plain number"),
        ((0.1, "2 days"), "repair_h is not a plain number"),
        ((0.1,), "repair_h is missing"),
        ((0.1, 0), "repair_h is 0"),
        ((None, 50), "it has a repair_h, but no outage_rate"),
    ],
)
def test_an_impossible_rate_stops_only_adequacy(cells, problem, tmp_path):
    study = Study(frames({"demand:a": [50]}, units=[("coal", "a", 100, *cells)]))
    assert any(problem in warning for warning in study.case.warnings)
    write_csv_folder(study.case, tmp_path)
    assert any(problem in warning for warning in read_case(tmp_path).warnings)
    with pytest.raises(GridAccordError, match=f"unit coal: {problem}"):
        adequacy(study)


def test_unused_keys_and_missing_events_are_reported():
    case = frames({"demand:a": [50]}, units=COAL)
    assert "does not use" not in " ".join(adequacy(case).warnings)
    with pytest.warns(StudyWarning) as caught:
        Study(case, losses=True, commitment=True, devices={"flexible_share": 0.5}).adequacy(20)
    text = " ".join(str(warning.message) for warning in caught)
    assert "does not use `devices`, `losses`, `commitment`" in text
    assert "nothing ever fails" in text
    assert "chance of a shortage in the period is below 14 %" in text


def test_devices_other_carriers_and_sweeps_are_refused_by_name():
    case = frames({"demand:a": [50]}, buses=["aa", "ba"], units=COAL)
    with pytest.raises(GridAccordError, match="tanks: `adequacy` cannot follow"):
        adequacy(Study(case, tanks=[{"name": "tank", "bus": "a", "capacity": 1, "rate": 1}]))
    with pytest.raises(GridAccordError, match="a sweep draws no outages; use `gridaccord adequacy`"):
        make_sweep("sweep", Study(case), {"study.samples": [10]})
    case["buses"]["carrier"] = ["electricity", "heat"]
    with pytest.raises(GridAccordError, match="bus b carries heat"):
        adequacy(case)


def outcomes(result):
    return set(zip(result.samples.weather_year, result.samples.eens_mwh, strict=True))


def test_a_long_series_is_cut_into_weather_years():
    demand_mw = [50] * 740
    demand_mw[364:366] = 101, 102
    demand_mw[-1] = 900
    result = adequacy(frames({"demand:a": demand_mw}, "D", units=COAL), 10)
    assert outcomes(result) == {("2030", 24), ("2031", 48)}
    assert result.hours == 8760
    assert raised("partial-weather-year", result.diagnostics).startswith("10 intervals are left out")


def test_each_sample_draws_a_year_of_the_weather_file(tmp_path):
    wind = "time,calm,windy\n2030-01-01T00:00Z,5,20\n2030-01-01T01:00Z,10,40\n2030-01-01T02:00Z,50,50\n"
    (tmp_path / "wind.csv").write_text(wind)
    (tmp_path / "short.csv").write_text(wind.rpartition("2030")[0])
    entry = {"file": "wind.csv", "element": "available", "id": "wind", "unit": "MW"}
    years = {2018: [entry | {"column": "calm"}], 2019: [entry | {"column": "windy"}]}
    file = tmp_path / "weather.yaml"
    file.write_text(f"years: {years}")
    case = frames({"demand:a": [50, 50, 50]}, units=[("wind", "a", 50)])
    assert outcomes(adequacy(case, 10, weather=file)) == {("2018", 85), ("2019", 40)}
    doubled = Study(case, changes=[{"change": "unit", "id": "wind", "max_mw": 100}])
    assert outcomes(adequacy(doubled, 10, weather=file)) == {("2018", 70), ("2019", 10)}
    with pytest.raises(GridAccordError, match="weather year 2 has 2 hours, but 1 has 3"):
        adequacy(case, weather={1: [], 2: [entry | {"file": tmp_path / "short.csv", "column": "calm"}]})
    with pytest.raises(GridAccordError, match="weather year 2: intervals: 3 is more"):
        adequacy(Study(case, intervals=3), weather={2: [entry | {"file": tmp_path / "short.csv", "column": "calm"}]})


def test_a_percentage_and_a_wrong_unit_of_demand_get_warnings(tmp_path):
    file = tmp_path / "load.csv"
    file.write_text("time,load\n2030-01-01T00:00Z,60\n2030-01-01T01:00Z,90\n2030-01-01T02:00Z,70\n")
    study = Study(two_towns(), changes=[{"change": "line", "id": "tie", "outage_rate": 0.8}])
    weather = {1: [], 2: [{"file": file, "column": "load", "element": "demand", "id": "a", "unit": "kW"}]}
    diagnostics = adequacy(study, weather=weather).diagnostics
    assert "as if it were a percentage (tie)" in raised("high-line-outage-rate", diagnostics)
    assert "in weather year 2, region a has 0.1 % of its demand in 1" in raised("unequal-weather-demand", diagnostics)
    assert "region b has" not in " ".join(diagnostics)


def test_units_and_contingencies_that_may_not_count_as_expected_are_named():
    case = two_towns()
    case["units"] = pd.DataFrame({"id": ["dear", "pump"], "bus": "a", "min_mw": [0, -5], "max_mw": [200, 0]})
    case["cost_polynomials"] = pd.DataFrame({"unit": ["dear", "pump"], "c0": 0, "c1": [5000, 10]})
    case["contingencies"] = pd.DataFrame({"id": ["storm"], "kind": "branch", "element": "tie"})
    diagnostics = adequacy(case).diagnostics
    assert raised("unit-at-lost-load-cost", diagnostics).subjects == ("dear",)
    assert raised("flexible-consumption", diagnostics).subjects == ("pump",)
    assert raised("undrawn-contingencies", diagnostics).subjects == ("storm",)


@pytest.mark.slow
def test_a_region_without_demand_needs_no_more_samples():
    case = frames({"demand:b": [500]}, buses=["aa", "bb"], units=COAL, branches=[("tie", "a", "b", 10)])
    (only,) = adequacy(case, 100).doubts()
    assert raised("region-without-shortage", [only]).subjects == ("a", "a alone")
