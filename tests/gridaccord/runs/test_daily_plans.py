"""A committed week with one validator, whose days are planned while the market trades."""

from __future__ import annotations

import json
from dataclasses import replace

import pandas as pd
import pytest

import gridaccord as ga
from gridaccord.runs.prepare import prepare
from gridaccord.runs.run_folder import RunFolder
from gridaccord.scenario import codes
from gridaccord_base.diagnostics import Kind
from tests.actors.cluster.ray_nodes import descendants, end, wait
from tests.coordinator.extensions.day_ahead.support import scenario_file
from tests.gridaccord.runs.support import PATIENT, WITHIN_S, events, interrupt, of_kind, run, start_run
from tests.gridaccord.support import gridaccord
from tests.support.diagnostics import raised

pytestmark = pytest.mark.slow

DEMAND_MW = (60, 150, 190, 70, 65, 160, 70, 180, 62, 61, 175, 185, 64, 155)
"""Two intervals a day. The east imports up to 120 MW, so it needs its own units in each peak."""
DAY_FOUR = 6


def week(folder):
    devices = {"meters": 14, "flexible_share": 0, "fleets": 2}
    scenario = scenario_file(folder, organizations=["alpha"], devices=devices, market=PATIENT)
    times = [f"2030-01-0{day}T{hour}:00:00+00:00" for day in range(1, 8) for hour in ("00", "12")]
    files = {
        "series.csv": "time,demand:e\n" + "".join(f"{at},{mw}\n" for at, mw in zip(times, DEMAND_MW, strict=True)),
        "commitment/series.csv": "time,reserve\n" + "".join(f"{at},10\n" for at in times),
        "commitment/units.csv": "id,min_up_h,on_before\ngas,36,false\n",
        "stores.csv": "id,bus,max_mwh,charge_mw,discharge_mw,charge_efficiency\ndam,e,60,5,5,0.9\n",
    }
    for name, text in files.items():
        (folder / "case" / name).write_text(text, encoding="utf-8")
    return scenario


def check_resumed(scenario, result):
    """Each day was planned once, and the dispatch is that of a study, which has no fleets and no interruption."""
    log = events(result.folder)
    resumed = log[log.index(of_kind(log, "run_started")[1]) :]
    assert of_kind(resumed, "interval_opened")[0]["number"] >= DAY_FOUR
    assert min(one["number"] for one in of_kind(resumed, "day_planned")) > DAY_FOUR
    last_plan = of_kind(resumed, "day_planned")[-1]["expected"]
    assert (last_plan["time"][:10], last_plan["bound"]) == ("2030-01-07", pytest.approx(last_plan["cost"]))
    assert result.verified
    expected = ga.Study(scenario).simulate().dispatch
    for unit in ("coal", "gas", "oil", "storage-dam"):
        assert result.dispatch[unit].tolist() == pytest.approx(expected[unit].tolist(), abs=1e-3)
    assert result.dispatch["storage-dam"].abs().max() > 4
    assert all(mw == 0 or mw >= 30 for mw in result.dispatch["gas"]), "only its plan keeps the unit above its minimum"


@pytest.mark.heavy
def test_a_week_is_planned_one_day_ahead_and_resumes_on_its_fourth_day(tmp_path):
    scenario, folder = week(tmp_path), tmp_path / "run"
    interrupt(scenario, folder, in_interval=DAY_FOUR + 1)
    kept = prepare(ga.read_scenario(scenario), RunFolder(folder), resume=True)
    assert len(kept.plans) == 5
    steps = [one["step"] for one in of_kind(events(folder), "planning")]
    assert steps[0].startswith("day 1 of 7")
    check_resumed(scenario, ga.run(scenario, folder, resume=True, in_process=True))


def test_a_run_refuses_to_resume_without_the_plans_or_targets_of_its_days(tmp_path):
    scenario, folder = ga.read_scenario(week(tmp_path)), RunFolder(tmp_path / "run")
    daily = prepare(scenario, folder, resume=False).daily
    no_plans = (folder.path / "plans.bin").read_bytes()
    daily.plan_next()
    (store,) = json.loads((folder.path / "stores.json").read_text())
    (folder.path / "stores.json").write_text(json.dumps([store | {"targets": store["targets"][:1]}]))
    with pytest.raises(ga.GridAccordError, match=r"stores\.json: the file is missing or damaged"):
        prepare(scenario, folder, resume=True)
    (folder.path / "plans.bin").write_bytes(no_plans)
    folder.save_interval(0, {}, dict.fromkeys(("west", "east", "north"), (b"", b"")))
    with pytest.raises(ga.GridAccordError, match=r"plans\.bin: the file is missing or damaged"):
        prepare(scenario, folder, resume=True)


def three_days(folder, series, values, min_up_h):
    """Gas starts for the first evening, and must then run for `min_up_h`. Only it has one more series."""
    scenario = scenario_file(folder, organizations=1, look_ahead_h=0, market=PATIENT)
    times = [f"2030-01-0{day}T{hour}:00:00+00:00" for day in range(1, 4) for hour in ("00", "12")]
    rows = zip(times, (60, 190, 60, 60, 60, 60), values, strict=True)
    files = {
        "series.csv": f"time,demand:e,{series}:gas\n" + "".join(f"{at},{mw},{value}\n" for at, mw, value in rows),
        "commitment/series.csv": "time,reserve\n" + "".join(f"{at},0\n" for at in times),
        "commitment/units.csv": f"id,min_up_h,on_before,ramp_up_mw_per_h,start_mw\ngas,{min_up_h},false,1,70\n",
    }
    for name, text in files.items():
        (folder / "case" / name).write_text(text, encoding="utf-8")
    return scenario


@pytest.mark.heavy
def test_a_strict_run_stops_before_a_doubtful_day_and_keeps_the_doubt_when_it_resumes(tmp_path, monkeypatch):
    # Plans that miss their gap are large, so an event of a small plan stands in for that doubt.
    doubt = replace(codes.SERIES_BREAK_UNIT_RULES, kind=Kind.INEXACT_RESULT, affects=("costs",))
    monkeypatch.setattr(codes, "SERIES_BREAK_UNIT_RULES", doubt)
    folder = tmp_path / "run"
    command = ("run", three_days(tmp_path, "unit_in_service", (1, 1, 1, 1, 0, 1), 48), "-o", folder, "--in-process")
    for options in (["--strict"], ["--strict", "--resume"]):
        stopped = gridaccord(*command, *options)
        assert stopped.code == 1
        assert raised(doubt.name, stopped.err)
        assert RunFolder(folder).progress().next_interval == 4
    document = gridaccord(*command, "--resume", "--json").json
    assert document["verified"]
    assert document["warnings"].count(raised(doubt.name, document["diagnostics"])) == 1


@pytest.mark.heavy
def test_a_resumed_run_counts_what_is_left_and_warns_of_a_day_that_was_planned_but_not_reached(tmp_path):
    scenario, folder = three_days(tmp_path, "unit_in_service", (1, 1, 1, 1, 0, 1), 48), tmp_path / "run"
    interrupt(scenario, folder, in_interval=3)
    daily = prepare(ga.read_scenario(scenario), RunFolder(folder), resume=True).daily
    if not daily.is_complete:
        daily.plan_next()
    left = 6 - RunFolder(folder).progress().next_interval
    resumed = gridaccord("run", scenario, "-o", folder, "--resume", "--in-process")
    assert f"{left} of 6 market intervals follow" in resumed.err.splitlines()
    problem = "1 unit has series that break a ramp or minimum time at once (unit-gas)"
    assert resumed.err.count(f"warning: in the day from 2030-01-03T00:00:00+00:00, {problem}") == 1


@pytest.mark.heavy
def test_the_days_before_one_that_cannot_be_planned_get_all_their_bills(tmp_path):
    scenario, folder = three_days(tmp_path, "must_take", (0, 0, 0, 0, 0, 100), 36), tmp_path / "run"
    with pytest.raises(ga.GridAccordError, match="unit-gas cannot keep its own rules"):
        ga.run(scenario, folder, in_process=True)
    assert RunFolder(folder).progress().next_interval == 4
    assert gridaccord("report", folder).code == 0
    paid = pd.read_parquet(folder / "tables/side_payments.parquet").query("resource == 'unit-gas'")
    # For 24 hours, the unit loses 100 an hour, and 30 - 10 on each of its 30 MW.
    assert paid["amount_eur"].tolist()[1:] == pytest.approx([24 * (100 + 20 * 30)], abs=0.01)


@pytest.mark.processes
def test_a_week_on_ray_resumes_after_a_kill_on_its_fourth_day(tmp_path):
    scenario, folder = week(tmp_path), tmp_path / "run"
    first = start_run(scenario, folder)
    try:
        wait(lambda: RunFolder(folder).progress().next_interval >= DAY_FOUR or first.poll() is not None, "", WITHIN_S)
        wait(lambda: of_kind(events(folder), "day_planned", number=DAY_FOUR) or first.poll() is not None, "", WITHIN_S)
        assert first.poll() is None, folder.with_suffix(".err").read_text()
    finally:
        started = descendants(first.pid)
        for one in (first.pid, *started):
            end(one)
        first.wait()
    run(scenario, folder, "--resume")
    check_resumed(scenario, ga.run(scenario, folder, resume=True, in_process=True))
