"""Every way in notes that plain dispatch leaves the folder `commitment` unused, and `strict` accepts this."""

import json
import warnings
from pathlib import Path

import pandas as pd
import pytest

import gridaccord as ga
from tests.gridaccord.markets.support.planned_markets import Line, Market, Unit, tables_of
from tests.gridaccord.support import gridaccord
from tests.support.diagnostics import codes_of, raised

MARKET = Market(
    first_hour=8,
    demand_mw={"a": [10, 10], "b": [80, 130]},
    lines=[Line("a", "b", reactance_pu=0.1, resistance_pu=0, rating_mw=500)],
    units=[
        Unit("coal", "a", max_mw=200, cost_per_mwh=20, ramp_mw_per_h=30),
        Unit("gas", "b", max_mw=100, cost_per_mwh=50, min_mw=10, start_cost=100, min_up_h=1),
    ],
    has_two_regions=True,
)
COMMANDS = {
    "clear": ("clear", "grid"),
    "couple": ("couple", "grid", "--output", "out"),
    "study": ("study", "day.yaml", "--output", "out"),
    "sweep": ("sweep", "sweep.yaml", "--output", "out", "--workers", "1"),
    "run": ("run", "day.yaml", "--output", "out", "--in-process"),
}


@pytest.fixture(autouse=True)
def files(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("grid/commitment").mkdir(parents=True)
    for name, table in tables_of(MARKET).items():
        table.to_csv(f"grid/{name}.csv", index=False)
    scenario = {"name": "towns", "case": "grid", "organizations": 1, "devices": {"flexible_share": 0, "meters": 4}}
    Path("day.yaml").write_text(json.dumps(scenario | {"commitment": False}))
    Path("sweep.yaml").write_text(json.dumps({"name": "towns", "scenario": "day.yaml"}))


def test_a_study_notes_the_unused_tables_without_a_warning():
    with warnings.catch_warnings(action="error", category=ga.DiagnosticWarning):
        result = ga.Study(tables_of(MARKET), commitment=False, strict=True).simulate()
    note = raised("unused-commitment-folder", result.diagnostics)
    assert note == "the folder `commitment` is not used; set `commitment` or `day_ahead` to keep its rules"
    assert note.subjects == ("commitment/units.csv", "commitment/starts.csv")
    assert note in result.notes


@pytest.mark.parametrize("key", ["commitment", "day_ahead"])
def test_a_market_that_uses_the_folder_has_no_note(key):
    assert "unused-commitment-folder" not in codes_of(ga.Study("grid", **{key: True}).simulate().diagnostics)


def test_a_case_without_the_folder_has_no_note():
    tables = {name: table for name, table in tables_of(MARKET).items() if not name.startswith("commitment/")}
    assert "unused-commitment-folder" not in codes_of(ga.Study(tables, commitment=False).simulate().diagnostics)


@pytest.mark.heavy(keep=["clear", "couple", "study", "sweep"])
@pytest.mark.parametrize("command", COMMANDS)
def test_a_strict_command_succeeds_with_the_note(command):
    result = gridaccord(*COMMANDS[command], "--strict", "--json", "--quiet").json
    assert raised("unused-commitment-folder", result["diagnostics"]).is_note


@pytest.mark.heavy(keep=["clear", "couple", "study", "sweep"])
@pytest.mark.parametrize("command", COMMANDS)
def test_a_command_prints_the_note(command):
    ran = gridaccord(*COMMANDS[command])
    assert raised("unused-commitment-folder", ran.out + ran.err).startswith("note: ")


@pytest.mark.slow
def test_adequacy_has_no_note_because_it_commits_no_units():
    units = pd.read_csv("grid/units.csv").assign(outage_rate=0.1, repair_h=10)
    units.to_csv("grid/units.csv", index=False)
    with warnings.catch_warnings(action="ignore", category=ga.DiagnosticWarning):
        result = ga.Study("grid").adequacy(samples=2, workers=1)
    assert "unused-commitment-folder" not in codes_of(result.diagnostics)
