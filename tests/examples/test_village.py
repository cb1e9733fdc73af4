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
    assert re.search(r"peak [1-9][\d.]* kW<", text)
    assert not re.search(r"\d MW<", text)
    assert 'data-figure="congested_h" data-value="1"' in text
    assert re.search(r"\d voltage limits? bind", text)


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
