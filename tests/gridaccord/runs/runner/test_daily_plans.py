"""A committed week with one validator, whose days are planned while the market trades."""

from __future__ import annotations

import json

import pytest

import gridaccord as ga
from gridaccord.runs.runner.prepare import prepare
from gridaccord.runs.runner.run_folder import RunFolder
from tests.actors.cluster.ray_nodes import descendants, end, wait
from tests.coordinator.day_ahead.support import scenario_file
from tests.gridaccord.runs.runner.support import PATIENT, WITHIN_S, events, interrupt, of_kind, run, start_run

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
    assert result.verified
    expected = ga.Study(scenario).simulate().dispatch
    for unit in ("coal", "gas", "oil", "storage-dam"):
        assert result.dispatch[unit].tolist() == pytest.approx(expected[unit].tolist(), abs=1e-3)
    assert result.dispatch["storage-dam"].abs().max() > 4
    assert all(mw == 0 or mw >= 30 for mw in result.dispatch["gas"]), "only its plan keeps the unit above its minimum"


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


@pytest.mark.processes(half=1)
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
