"""A market is refused if it takes a bus with demand as empty, and so would leave an outage unsecured."""

import pytest
import yaml

from gridaccord.runs.prepare import prepare
from gridaccord.runs.run_folder import RunFolder
from gridaccord.runs.stored_diagnostics import Origin, stored_diagnostics
from gridaccord.scenario.reading import read_scenario
from tests.gridaccord.support import gridaccord
from tests.support.diagnostics import codes_of, raised

CODE = "outage-cuts-off-bus"


def write_grid(folder, loaded, stated_mw=0):
    """A tower carries both lines to the spur. Only a series gives the demand of the `loaded` bus."""
    tables = {
        "buses": f"id,area,demand_mw\nplant,west,0\ntown,east,30\nspur,east,{stated_mw}",
        "branches": "id,from_bus,to_bus,resistance_pu,reactance_pu,rating_a_mw\n"
        "main,plant,town,0,0.1,90\none,town,spur,0,0.1,90\ntwo,town,spur,0,0.1,90",
        "units": "id,bus,min_mw,max_mw\ngas,plant,0,90",
        "cost_polynomials": "unit,c0,c1\ngas,0,50",
        "contingencies": "id,kind,element\ntower,branch,one\ntower,branch,two",
        "series": f"time,demand:{loaded}\n2030-01-07T07:00:00+00:00,20",
    }
    (folder / "grid").mkdir()
    for name, text in tables.items():
        (folder / f"grid/{name}.csv").write_text(text + "\n")


def about_run(folder, **more):
    keys = {"name": "spur", "case": "grid", "security": ["tower"], "organizations": 1, "devices": {"meters": 4}}
    keys["commitment"] = True
    (folder / "spur.yaml").write_text(yaml.safe_dump(keys | more))
    prepare(read_scenario(folder / "spur.yaml"), RunFolder(folder / "run"), resume=False)
    return stored_diagnostics(folder / "run", Origin.INPUT)


def test_a_run_and_a_study_secure_the_outage_that_cuts_off_the_demand_of_a_series(tmp_path):
    write_grid(tmp_path, "spur")
    assert {CODE, "outage-splits-grid", "outage-cuts-off-demand"}.isdisjoint(codes_of(about_run(tmp_path)))
    assert CODE not in codes_of(
        gridaccord("clear", tmp_path / "grid", "--security", "tower", "--json").json["diagnostics"]
    )


@pytest.mark.parametrize("bus", ["spur", "town"])
def test_households_count_as_demand_too(tmp_path, bus):
    write_grid(tmp_path, "town")
    of_run = about_run(tmp_path, households=[{"name": "elm", "count": 1, "buses": [bus]}], accept=[CODE])
    of_study = gridaccord("study", tmp_path / "spur.yaml", "-o", tmp_path / "study", "--json").json["diagnostics"]
    assert [CODE in codes_of(found) for found in (of_run, of_study)] == [bus == "spur"] * 2
    if bus == "spur":
        assert raised("outage-cuts-off-bus", of_run).subjects == ("tower",)


@pytest.mark.parametrize(("loaded", "stated_mw"), [("town", 0), ("spur", 20)])
def test_an_empty_bus_and_a_stated_demand_have_no_such_warning(tmp_path, loaded, stated_mw):
    write_grid(tmp_path, loaded, stated_mw)
    assert {CODE, "outage-splits-grid", "outage-cuts-off-demand"}.isdisjoint(codes_of(about_run(tmp_path)))


@pytest.mark.parametrize(
    ("loaded", "listed", "is_cut_off"), [("spur", "town", True), ("town", "spur", True), ("town", "town", False)]
)
def test_the_founders_of_a_consortium_get_the_refusal(tmp_path, loaded, listed, is_cut_off):
    write_grid(tmp_path, loaded)
    assets = [{"name": "EUR", "issuer": "alpha"}]
    regions = [{"name": name, "role": "region", "limits": {"EUR": 1}, "assets": assets} for name in ("west", "east")]
    resources = [{"name": "mill", "bus": listed, "kind": "load"}]
    consortium = {
        "name": "spur",
        "organizations": [{"name": "alpha", "address": "127.0.0.1:7001"}],
        "chains": [{"name": "hub", "role": "hub", "assets": assets}, *regions],
        "intervals": {"grid": "grid", "opens": "2030-01-07T07:00:00Z", "security": ["tower"], "resources": resources},
    }
    (tmp_path / "spur.yaml").write_text(yaml.safe_dump(consortium))
    ran = gridaccord("init", tmp_path / "spur.yaml", "-o", tmp_path / "homes")
    assert ran.code == is_cut_off, ran.err
    assert ("cuts off a bus that the market takes as empty" in ran.err) == is_cut_off
