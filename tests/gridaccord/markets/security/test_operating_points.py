"""One check gives the verdict on a saved point and on a dispatch. The AC loadings are those of pandapower."""

import shutil
from dataclasses import replace
from pathlib import Path

import pytest

import gridaccord as ga
from gridaccord.simulation.security.verdict import Coverage, SecurityLog
from tests.gridaccord.support import gridaccord
from tests.support.diagnostics import raised
from topology.ac import check
from topology.case_files import read_case
from topology.csv_folder import write_csv_folder
from topology.grid import Branch, Bus, Case, Grid, Resource

pytestmark = pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")
GRIDS = Path(__file__).with_name("grids")


def test_every_secured_outage_is_solved_in_ac_with_progress(monkeypatch):
    monkeypatch.setattr(check, "_BUSES_PER_PROGRESS", 15)
    ran = gridaccord("clear", GRIDS / "four_substations/net.json", "--security", "n-1", "--ac", "--json")
    for point in (ran.json, ran.json["saved"]):
        assert point["security"]["statement"] == "NOT secure: it fails after 2 of 8 line outages"
        assert point["ac"]["failed_outages"] == ["trafo_6", "trafo_7"]
        assert "a limit is broken after 2 of 8 outages (8 power flows)" in point["ac"]["findings"]
        assert "104.4 %" in point["ac"]["findings"][-1]
    assert ran.err.count("outage 4 of 8") == 2


def test_without_security_a_verdict_claims_nothing_about_outages():
    saved = gridaccord("clear", GRIDS / "four_substations/net.json", "--ac", "--json").json["saved"]
    assert saved["security"]["statement"] == "secure in the intact grid"


@pytest.mark.slow
def test_a_collapse_of_the_intact_grid_is_not_secure_by_any_way_in(tmp_path):
    case = GRIDS / "collapse/case.m"
    printed = gridaccord("clear", case, "--security", "n-1", "--ac").out
    assert printed.startswith("security         NOT secure: it fails even without an outage")
    assert "the intact grid fails the AC check" in printed
    study = ga.Study(case, security="n-1", organizations=1, devices={"meters": 5, "flexible_share": 0})
    assert study.simulate(ac=True).security.verdict == "NOT secure"
    assert study.simulate(ac=True, output=tmp_path / "study", workers=1).security.verdict == "NOT secure"
    assert ga.run(study.scenario, tmp_path / "run", in_process=True, ac=True).security.verdict == "NOT secure"


def test_the_saved_point_and_the_redispatch_have_their_own_verdicts():
    options = "clear", GRIDS / "solar_farm/net.json", "--ac"
    result = gridaccord(*options, "--json").json
    assert result["saved"]["ac"]["highest_loading"] == pytest.approx(1.171, abs=1e-3)
    assert (result["saved"]["security"]["verdict"], result["ac"]["verdict"]) == ("NOT secure", "within all limits")
    assert [(row["flow_mw"], row["limit_mw"]) for row in result["saved"]["overloads"]] == [(-30, -25)]
    printed = gridaccord(*options).out
    assert "redispatch       10.00 MW of change" in printed
    assert "50,005.00 MW" not in printed


def test_a_stopped_plant_picks_up_nothing_and_its_start_passes_strict():
    ran = gridaccord("clear", GRIDS / "stopped_plant", "--security", "unit-coal", "--strict", "--json")
    (overload,) = ran.json["saved"]["overloads"]
    assert overload == {"branch": "line", "outage": "unit-coal", "flow_mw": 500, "limit_mw": 420, "excess_mw": 80}
    assert (ran.json["saved"]["security"]["verdict"], ran.json["security"]["verdict"]) == ("NOT secure", "secure")
    assert ran.code == 0


@pytest.mark.parametrize("security", ["n-1", "n-1,links,units"])
def test_an_upstream_grid_does_not_fail_like_a_plant(security):
    result = ga.Study(GRIDS / "two_transformers/net.json", security=security).simulate(ac=True)
    assert (result.security.verdict, result.security.summary["statement"]) == (
        "secure",
        "secure against all 3 line outages",
    )
    assert result.ac.outages["highest_loading"].max() == pytest.approx(0.676, abs=1e-3)


def test_an_upstream_grid_fails_if_it_is_named():
    result = ga.Study(GRIDS / "two_transformers/net.json", security="unit-ext_grid_0").simulate(ac=True)
    assert result.security.violations["excess_mw"].tolist() == pytest.approx([26])
    assert result.security.failed_in_ac == ["unit-ext_grid_0"]


@pytest.mark.parametrize(("name", "cost"), [("shifter", 200 * 20), ("sgen_series", (2 + 1) * 50)])
def test_a_network_of_pandapower_has_its_cost(name, cost):
    assert ga.Study(GRIDS / name / "net.json").simulate().totals["production_cost"] == pytest.approx(cost, abs=0.01)


def test_a_name_that_is_a_number_does_not_pass_for_another_bus():
    case = ga.read_case(GRIDS / "four_substations/net.json")
    buses = tuple(replace(bus, name=str(int(bus.id) + 1)) for bus in case.grid.buses)
    result = ga.Study(replace(case, grid=replace(case.grid, buses=buses)), security="trafo_6").simulate(ac=True)
    assert "trafo_7 (0-4)" in result.ac.outages["description"].item()


def test_long_ids_leave_room_for_flows_and_only_validate_shows_conventions(tmp_path):
    near, far = "a" * 80, "b" * 80
    lines = (Branch("c" * 80, near, far, 0, 0),)
    write_csv_folder(
        Case(Grid("ids", 100, (Bus(near), Bus(far, 12.345)), lines, (Resource("g", near, 0, 50),))), tmp_path
    )
    printed = gridaccord("clear", tmp_path, "--flows").out
    assert "12.345" in printed
    assert "zero-reactance]" not in printed
    assert "zero-reactance" in gridaccord("validate", tmp_path).out


def test_voltage_in_a_meshed_grid_is_refused_with_its_true_cause():
    assert "several units hold voltages" in gridaccord("clear", GRIDS / "shifter/net.json", "--voltage").err


def test_files_beside_a_case_lose_nothing_silently(tmp_path):
    case = Path(shutil.copy(GRIDS / "collapse/case.m", tmp_path))
    case.write_text(case.read_text().replace("2 0 0 2 20", "2 400 300 2 20"))
    (tmp_path / "series.csv").write_text("time,available:gen2\n2030-01-01T00:00Z,310\n")
    (tmp_path / "commitment").mkdir()
    (tmp_path / "commitment/units.csv").write_text("id,min_up_h\ngen1,3\n")
    (rules,) = read_case(case).commitment.units
    assert (rules.min_up_h, rules.start_costs, rules.stop_cost) == (3, ((0, 400),), 300)
    assert raised("available-capped", read_case(case).diagnostics).subjects == ("gen2",)


def test_a_stored_ac_check_of_some_outages_claims_nothing_about_the_others():
    log = SecurityLog()
    log.add(Coverage(8, 8, 0, 0, 0, secured_lines=8), [])
    assert log.summary(solved_in_ac=8)["statement"] == "secure against all 8 line outages"
    assert log.summary(solved_in_ac=5)["statement"].endswith("in the DC model, but the AC check has solved only 5")
