"""`report --ac` on a stored run, and the drawing of its grid."""

import math
from dataclasses import replace

import pyarrow as pa
import pytest

from gridaccord import read_tables
from gridaccord.report.ac import ac_summary
from gridaccord.report.incidents import read_diagnostics
from gridaccord.report.layout import positions
from gridaccord.report.network import coordinates_of
from gridaccord.verification.ac import write_ac_check
from tests.gridaccord.support import gridaccord
from tests.gridaccord.test_report import in_a_browser, opened
from tests.releases.stored import FORMAT_2, FORMAT_3, unpack
from tests.support.diagnostics import raised
from tests.support.run_records import read_run
from tests.topology.test_ac import save


@pytest.fixture
def run(tmp_path):
    return unpack(FORMAT_3, tmp_path) / "run"


@pytest.fixture
def case(run):
    return run.parent / "inputs/grid"


@pytest.mark.heavy
def test_flows_are_near_those_of_the_market_and_full_lines_are_overloaded(run):
    found = gridaccord("report", run, "--ac", "--json", "--quiet").json["ac"]
    assert (found["converged"], found["within_limits"]) == (4, False)
    assert "for 6 of 6 branches, there is no resistance, so no losses" in {*found["assumptions"]} - {*found["guesses"]}
    assert "for 5 of 5 buses, the power factor is taken as 0.95, lagging" in found["guesses"]
    tables = read_tables(run)
    market = {(row["interval"], row["branch"]): row for row in tables["flows"].to_pylist()}
    for row in tables["ac_branches"].to_pylist():
        dc = market.pop((row["interval"], row["branch"]))
        assert row["flow_mw"] == pytest.approx(dc["flow_mw"], abs=3)
        assert row["loading"] == pytest.approx(row["apparent_mva"] / dc["limit_mw"], rel=0.05)
        assert row["violated"] == (row["loading"] > 1.001)
    assert not market


@pytest.mark.slow
def test_a_tie_line_out_of_service_leaves_its_flow_to_the_other(run):
    record = read_run(run)
    ended = [replace(record.hub.ended[0], ties_out=("tie-5",))]
    write_ac_check(replace(record, hub=replace(record.hub, ended=ended)), print)
    tables = read_tables(run)
    flow_mw = {row["branch"]: row["flow_mw"] for row in tables["ac_branches"].to_pylist()}
    assert "5" not in flow_mw
    assert flow_mw["4"] == pytest.approx(sum(tables["tie_lines"]["flow_mw"].to_pylist()[:2]), abs=1e-3)


@pytest.mark.slow
@in_a_browser
def test_intervals_without_a_solution_are_named_and_have_no_values(run, case, tmp_path):
    save(case, "buses.csv", "id,demand_mvar\n2,1100\n")
    ran = gridaccord("report", run, "--ac", "--quiet", "--details")
    tables = read_tables(run)
    solved = [row["interval"] for row in tables["ac_intervals"].to_pylist() if row["converged"]]
    assert tables["ac_buses"]["interval"].unique().to_pylist() == solved
    assert len(solved) == 1
    assert "outside their limits in 1 of 1 interval: bus 2 (" in ran.out
    text, complaints = opened(run / "report.html", tmp_path / "browser")
    assert complaints == []
    assert f"<li>it did NOT converge in {4 - len(solved)}, first at 2024-03-01" in text
    assert (text.count(" data-bus="), text.count(" data-branch=")) == (5, 6)


@pytest.mark.slow
def test_a_run_of_the_first_release_is_checked_too(tmp_path):
    run = unpack(FORMAT_2, tmp_path) / "run"
    assert write_ac_check(read_run(run), print)["ac_buses"] == 4 * 5
    assert raised("case-without-hash", read_diagnostics(run))


@pytest.mark.heavy
def test_a_changed_case_is_refused_but_the_page_is_written(run, case):
    (case / "branches.csv").write_text((case / "branches.csv").read_text().replace("0.05", "0.06"))
    ran = gridaccord("report", run, "--ac", "--quiet")
    assert (ran.code, ran.err.count("\n")) == (1, 1)
    assert "has changed since the run" in ran.err
    assert (run / "report.html").exists()


def test_a_run_does_not_begin_if_its_check_cannot(case, tmp_path):
    command = ("run", case.parent / "run.yaml", "--ac", "--in-process", "-o", tmp_path / "new")
    save(case, "units.csv", "id,voltage_pu\ncoal,230\n")
    assert "units.csv: line 2" in gridaccord(*command).err
    assert not (tmp_path / "new").exists()


@pytest.mark.slow
def test_coordinates_come_from_the_case_while_it_exists(run, case):
    (case / "buses.csv").write_text("id,lat,lon\n1,48,16\n2,47,15\n3,,\n4,,\n5,,\n")
    assert coordinates_of(run) == {"1": (48, 16), "2": (47, 15)}
    case.rename(case.with_name("gone"))
    assert coordinates_of(run) == {}


def test_north_is_up_and_east_is_right_also_across_the_date_line():
    points, located = positions("abc", [("a", "b"), ("b", "c")], {"a": (59, 179), "b": (61, -179)})
    assert (points.round(9).tolist(), located) == ([[0, 1], [0.5, 0], [0.5, 0]], 2)


@pytest.mark.parametrize("count", [12, 400])
def test_a_ring_without_coordinates_is_round(count):
    buses = [str(number) for number in range(count)]
    points, _ = positions(buses, [(buses[number - 1], bus) for number, bus in enumerate(buses)], {})
    assert [math.dist(point, points.mean(axis=0)) for point in points] == pytest.approx([0.5] * count, abs=0.06)


@pytest.mark.parametrize("buses", ["a", "ab", "abcd"])
def test_buses_without_branches_have_places_of_their_own(buses):
    assert len({(x, y) for x, y in positions(buses, [], {})[0].round(1) if x >= 0}) == len(buses)


@pytest.mark.parametrize(
    ("guesses", "verdict"),
    [
        ([False], "within all limits"),
        ([False, True], "no verdict, because data is missing"),
        (None, "no verdict, because data is missing"),
    ],
)
def test_a_guess_allows_no_verdict_nor_does_the_check_of_an_earlier_release(guesses, verdict):
    totals = dict.fromkeys(("loss_mw", "lowest_voltage_pu", "highest_voltage_pu", "highest_loading"), 1.0)
    clean = {"interval": 0, "converged": True, "violated_buses": 0, "violated_branches": 0, **totals}
    assumptions = [{"assumption": "a", "is_guess": flag} for flag in guesses] if guesses else [{"assumption": "a"}]
    rows = {"intervals": [{"interval": 0, "duration_s": 900}], "ac_intervals": [clean], "ac_assumptions": assumptions}
    found = ac_summary({name: pa.Table.from_pylist(table) for name, table in rows.items()})
    assert (found["verdict"], found["within_limits"]) == (verdict, guesses == [False])
