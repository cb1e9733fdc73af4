"""The village runs on chains. The AC check finds the voltages that the market states, and the report draws them."""

import re
from pathlib import Path

import pytest

import gridaccord as ga
from gridaccord.report.ac import read_ac_summary
from tests.gridaccord.test_report import in_a_browser, opened

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def noon(tmp_path_factory):
    scenario = Path(__file__).parents[2] / "examples/village/noon.yaml"
    result = ga.run(scenario, tmp_path_factory.mktemp("village") / "run", in_process=True, ac=True)
    assert result.verified
    return result.folder


def test_the_check_of_the_whole_grid_agrees_with_the_market(noon):
    tables = ga.read_tables(noon)
    stated, checked = (
        {row["bus"]: row["voltage_pu"] for row in tables[name].to_pylist()} for name in ("voltages", "ac_buses")
    )
    assert (len(stated), max(stated.values())) == (21, pytest.approx(1.05, abs=1e-4))
    assert stated == pytest.approx({bus: checked[bus] for bus in stated}, abs=1e-5)
    assert read_ac_summary(noon)["within_limits"]


@in_a_browser
def test_the_report_draws_each_bus_and_names_who_was_curtailed(noon, tmp_path):
    text, complaints = opened(noon / "report.html", tmp_path)
    assert (complaints, text.count(" data-feeder-bus=")) == ([], 21)
    shown_mwh = float(re.search(r'data-figure="feeders_curtailed_mwh" data-value="(.*?)"', text)[1])
    assert shown_mwh == pytest.approx(ga.read_tables(noon)["intervals"]["curtailed_mw"].to_numpy().sum())
    assert shown_mwh > 0.05
    assert "<td>unit-roof-farm-4</td><td>farm-4</td>" in text
    assert "<td>unit-roof-church" not in text
    assert "peak 22 MW<" in text
    assert 'data-figure="congested_h" data-value="2"' in text
    assert re.search(r"\d voltage limits? bind", text)


@in_a_browser
def test_the_report_of_a_small_grid_uses_kilowatts(tmp_path):
    tables = {
        "buses": "id,area,demand_mw\nmill,a,0\nfarm,b,0.2",
        "branches": "id,from_bus,to_bus,resistance_pu,reactance_pu,rating_a_mw\n1,mill,farm,0,0.1,1",
        "units": "id,bus,kind,min_mw,max_mw\nwheel,mill,hydro,0,0.5",
        "cost_polynomials": "unit,c0,c1\nwheel,0,50",
        "system": "key,value\nbase_mva,1",
    }
    (tmp_path / "grid").mkdir()
    for name, rows in tables.items():
        (tmp_path / "grid" / f"{name}.csv").write_text(rows + "\n")
    (tmp_path / "mill.yaml").write_text(
        "name: mill\ncase: grid\nintervals: 1\ndevices: {meters: 2, flexible_share: 0}\n"
    )
    text, _ = opened(ga.run(tmp_path / "mill.yaml", tmp_path / "run", in_process=True).folder / "report.html", tmp_path)
    assert re.search(r"peak [1-9][\d.]* kW<", text)
    assert not re.search(r"\d MW<", text)


def test_cars_and_roofs_deliver_on_chains_what_they_sold_a_day_ahead(tmp_path):
    """The vans must charge in the two sunny hours before they leave."""
    file = Path(__file__).parents[2] / "examples/village/cars.yaml"
    study = ga.Study(file, start="2030-06-21T15:00:00+02:00", intervals=3)
    result = ga.run(study.scenario, tmp_path / "run", in_process=True, ac=True)
    assert result.verified, [*result.verification.failures]
    assert read_ac_summary(result.folder)["within_limits"]
    sold = study.simulate().positions
    for kind in ("roof", "vehicle"):
        given_mw, sold_mw = (list(frame.filter(like=kind).sum(axis=1)) for frame in (result.dispatch, sold))
        assert given_mw == pytest.approx(sold_mw, abs=0.002)
    assert sum(given_mw) < -0.07
