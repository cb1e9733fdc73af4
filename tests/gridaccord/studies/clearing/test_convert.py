"""MATPOWER files work like other cases: after conversion to a folder, and with a series in the same folder."""

from __future__ import annotations

import shutil
from dataclasses import replace
from pathlib import Path

import pytest

from tests.gridaccord.support import gridaccord, hour, pglib
from topology.case_files import read_case
from topology.grid import Case


def in_any_order(case: Case) -> Case:
    """Return a case without warnings and with sorted branches, because a folder lists its tie-lines last."""
    branches = sorted(case.grid.branches, key=lambda branch: branch.id)
    return replace(case, grid=replace(case.grid, branches=tuple(branches)), warnings=())


@pytest.mark.slow
@pytest.mark.parametrize("name", ["5_pjm", "73_ieee_rts"])
def test_a_converted_case_reads_as_the_same_case(name: str, tmp_path: Path) -> None:
    ran = gridaccord("convert", pglib(name), tmp_path / "folder")
    assert ran.code == 0, ran.err
    assert in_any_order(read_case(tmp_path / "folder")) == in_any_order(read_case(pglib(name)))
    again = gridaccord("convert", pglib(name), tmp_path / "folder")
    assert again.code == 1
    assert "not empty" in again.err


def test_a_matpower_file_is_run_with_the_series_beside_it(tmp_path: Path) -> None:
    case = shutil.copy(pglib("5_pjm"), tmp_path / "pjm.m")
    rows = [f"{hour(number)},demand,2,{mw}" for number, mw in enumerate((200, 300))]
    (tmp_path / "series.csv").write_text("\n".join(["time,element,id,value_mw", *rows, ""]), encoding="utf-8")
    (scenario,) = gridaccord("couple", case, "--json", "--quiet").json["scenarios"]
    demands = [sum(area["demand_mw"] for area in one["by_region"]) for one in scenario["interval_results"]]
    assert demands == pytest.approx([900.0, 1000.0])


@pytest.mark.slow
def test_all_units_and_all_flows_come_out(tmp_path: Path) -> None:
    """Regression: only files of `couple` had the dispatch, and flows were those of ties and of branches that bind."""
    cleared = gridaccord("clear", pglib("5_pjm"), "--json", "--quiet").json
    assert [unit["unit"] for unit in cleared["dispatch"]] == ["gen1", "gen2", "gen3", "gen4", "gen5"]
    assert sum(unit["dispatched_mw"] for unit in cleared["dispatch"]) == pytest.approx(1000.0)
    assert [flow["id"] for flow in cleared["flows"]] == ["1", "2", "3", "4", "5", "6"]
    shown = gridaccord("clear", pglib("5_pjm"), "--dispatch", "--flows", "--quiet").out
    assert all(unit["unit"] in shown for unit in cleared["dispatch"])
    assert "-240.000" in shown
