"""A search, its weather years and a later study have the same series."""

import pytest

import gridaccord as ga
from tests.gridaccord.studies.sizing.test_by_hand import PLAN, YEARS
from tests.gridaccord.studies.sizing.test_circuits import case_of
from tests.gridaccord.support import gridaccord, hour
from tests.support.diagnostics import codes_of, raised

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")]
WEAK = case_of(60, ("ac", 0.1, 10))
BEST_COST = 125 * 150_000 + 10 * 10 * 8760
"""Wind with 40 % of 125 MW serves all that the line cannot bring."""


def wind(name, most_mw=200):
    return {"add": "unit", "id": name, "bus": "c", "max_mw": most_mw, "marginal_cost": 0, "yearly_cost_per_mw": 150_000}


@pytest.fixture
def series(tmp_path):
    (tmp_path / "wind.csv").write_text(f"time,whole (MW),share\n{hour(0)},80,0.4\n{hour(1)},80,0.4\n")
    return lambda name, column="whole", **keys: (
        {"file": tmp_path / "wind.csv", "column": column, "element": "available", "id": name} | keys
    )


def test_a_year_without_the_series_of_a_wind_farm_is_refused(series):
    study = ga.Study(WEAK, candidates=[wind("east"), wind("west")])
    both = [series("east"), series("west")]
    assert study.size(weather={"first": both, "second": both}, workers=1).total_cost == pytest.approx(BEST_COST)
    with pytest.raises(ga.GridAccordError, match="weather year second: it lacks the series `available` of west"):
        study.size(weather={"first": both, "second": both[:1]}, workers=1)


def test_a_year_may_take_a_series_of_the_scenario(series):
    study = ga.Study(WEAK, candidates=[wind("east")], series=[series("east")])
    sizing = study.size(weather={"first": [series("east")], "second": []}, workers=1)
    assert sizing.total_cost == pytest.approx(BEST_COST)
    assert "available:east" in raised("year-without-series", sizing.diagnostics)


@pytest.mark.parametrize("most_mw", [200, 400])
def test_a_bound_does_not_scale_a_series_for_each_mw(series, most_mw):
    sizing = ga.Study(WEAK, candidates=[wind("east", most_mw)], series=[series("east", "share", per_mw=True)]).size()
    assert (sizing.sizes, sizing.total_cost) == (pytest.approx({"east": 125}), pytest.approx(BEST_COST))
    assert "series-at-bound" not in codes_of(sizing.diagnostics)


def test_an_enlarged_unit_takes_a_series_for_each_mw(series):
    larger = {"change": "unit", "id": "cheap", "max_mw": 900, "yearly_cost_per_mw": 1}
    keys = {"candidates": [larger], "series": [series("cheap", "share", per_mw=True)], "sizes": {"cheap": 800}}
    assert ga.Study(WEAK, **keys).case.table.columns["available", "cheap"] == pytest.approx([320, 320])


def test_a_bound_that_scales_a_series_gets_a_note(series):
    sizing = ga.Study(WEAK, candidates=[wind("east", 400)], series=[series("east")]).size()
    assert sizing.sizes == {"east": 0}
    assert raised("series-at-bound", sizing.diagnostics).subjects == ("east",)


@pytest.mark.parametrize(("name", "problem"), [("cheap", "needs a limit of a candidate"), ("east", "exceeds 2")])
def test_a_wrong_series_for_each_mw_is_refused(series, name, problem):
    with pytest.raises(ga.GridAccordError, match=problem):
        ga.Study(WEAK, candidates=[wind("east")], series=[series(name, per_mw=True)])


def test_a_study_of_the_sizes_repeats_the_cost_of_the_search(tmp_path):
    options = "--weather", YEARS, "--workers", "1"
    sizing = gridaccord("study", PLAN, *options, "-o", tmp_path / "search", "--json").json
    assert sizing["operating_cost"] == pytest.approx(10_950_000)
    later = "study", sizing["scenario"], *options, "-o", tmp_path / "later"
    assert gridaccord(*later, "--json").json["totals"]["total_cost"] == pytest.approx(10_950_000)
    assert "calm (25 %)" in gridaccord(*later, "--resume").out
    benefit = gridaccord("study", sizing["scenario"], *options, "--benefit", "-o", tmp_path / "benefit", "--json").json
    assert benefit["effects"]["total_cost"]["with"] == pytest.approx(10_950_000)
    assert benefit["benefit"] == pytest.approx(164_250_000)


@pytest.mark.parametrize(("header", "value"), [("yield [kWh/kWp]", 0.2), ("power [kW/kWp]", 0.4), ("share", 0.4)])
def test_a_yield_for_each_kw_is_the_energy_of_its_period(tmp_path, header, value):
    times = (f"2030-05-01T{clock}Z" for clock in ("00:00", "00:30", "01:00", "01:30"))
    (tmp_path / "wind.csv").write_text(f"time,{header}\n" + "".join(f"{time},{value}\n" for time in times))
    entry = {"file": tmp_path / "wind.csv", "element": "available", "id": "east", "per_mw": True}
    sizing = ga.Study(WEAK, candidates=[wind("east")], series=[entry]).size(workers=1)
    assert sizing.total_cost == pytest.approx(BEST_COST)
    assert "series-in-other-unit" not in codes_of(sizing.diagnostics)
