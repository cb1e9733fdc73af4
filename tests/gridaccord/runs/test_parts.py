"""A run in parts has the results of the undivided run. Its seams are checked, and its parts resume."""

import json
import shutil
from dataclasses import replace
from functools import partial

import pandas as pd
import pytest

import gridaccord as ga
from actors.fleet.storage import UNITS_PER_WH
from benchmarks.divided_run import BATTERY, write_scenario
from coordinator.scheduling.stage import quiet
from gridaccord.api import run_parts, running
from gridaccord.planning.schedules.planning import plans_for_chains
from gridaccord.report.areas import area_of_feeders
from gridaccord.report.command import create_report
from gridaccord.report.figures import figures
from gridaccord.runs.parts import prepare_part, studied_parts
from gridaccord.runs.prepare import plan_run
from gridaccord.runs.run_folder import RunFolder
from gridaccord.runs.seams import parts_of
from gridaccord.studies import resuming
from gridaccord.studies.tasks.pool import TaskPool
from gridaccord.verification.seams import check_seams
from tests.gridaccord.markets.support.feeders import controlled_lane, saved
from tests.gridaccord.support import ROOT, gridaccord

BARN = {"name": "barn", "bus": "green", "power_mw": 0.1, "energy_mwh": 0.8}
TARIFF = {
    "name": "tariff",
    "payer": "elm",
    "payee": "alpha",
    "resources": ["elm"],
    "begins": "2035-05-01T08:00:00+00:00",
    "ends": "2035-05-02T16:00:00+00:00",
    "covers_percent": 100,
    "pays": "billed + withdrawn_wh * rate",
    "values": {"rate": "110 EUR/MWh"},
}
KEYS = {"batteries": [BATTERY, BARN], "contracts": [TARIFF]}
MWH = 10**6 * UNITS_PER_WH
SAME_TABLES = ("bills", "dispatch", "offers", "prices", "stores", "commitment", "side_payments", "contracts", "figures")


class Lines(running.SilentListener):
    def __init__(self):
        self.lines = []

    def say(self, line):
        self.lines.append(line)


def run(scenario, folder, part_days=None, **options):
    """Return the result of a run in this process, and its progress."""
    listener = Lines()
    given = ga.read_scenario(scenario).model_copy(update={"part_days": part_days})
    return ga.run(given, folder, in_process=True, listener=listener, **options), listener.lines


def assert_same(whole, parts):
    assert whole.verified, [*whole.verification.failures]
    assert parts.verified, [*parts.verification.failures]
    tables = whole.tables, parts.tables
    for name in SAME_TABLES:
        frames = (own[name].to_pandas().drop(columns=["billed_at", "height"], errors="ignore") for own in tables)
        expected, found = (frame.sort_values([*frame.columns], ignore_index=True) for frame in frames)
        assert len(expected), name
        pd.testing.assert_frame_equal(found, expected, check_exact=True, obj=name)
    assert parts.totals == pytest.approx(whole.totals)
    assert {found.code for found in parts.diagnostics} == {found.code for found in whole.diagnostics}


@pytest.fixture(scope="module")
def scenario(tmp_path_factory):
    return write_scenario(tmp_path_factory.mktemp("parts"), days=3, minutes=480, **KEYS)


@pytest.fixture(scope="module")
def divided(scenario):
    return run(scenario, scenario.with_name("divided"), part_days=1)[0]


@pytest.fixture
def copy(divided, tmp_path):
    return RunFolder(shutil.copytree(divided.folder, tmp_path / "copy"))


@pytest.mark.slow
def test_three_days_with_stores_commitment_a_feeder_and_a_contract_have_the_same_results_in_parts(scenario, divided):
    assert_same(run(scenario, scenario.with_name("whole"))[0], divided)
    assert {chain.chain for chain in divided.verification.chains} >= {"0/hub", "1/village", "2/city"}
    assert len({chain.chain_id for chain in divided.verification.chains}) == 3 * 4


@pytest.mark.heavy
def test_a_week_has_the_same_results_in_seven_parts(tmp_path):
    scenario = write_scenario(tmp_path, days=7, **KEYS)
    parts, lines = run(scenario, tmp_path / "parts", part_days=1)
    assert_same(run(scenario, tmp_path / "whole")[0], parts)
    assert "7 of 7 parts to run" in lines
    assert not [line for line in lines if "again" in line]


@pytest.mark.slow
def test_the_page_of_a_run_in_parts_counts_a_feeder_in_its_area(divided):
    tables = divided.tables
    (parent,) = set(tables["bidding_feeders"]["parent"].to_pylist())
    assert area_of_feeders(tables) == {"village": parent}
    assert "village" not in figures(tables)["regions"]


@pytest.mark.slow
def test_the_commands_read_a_run_in_parts_or_name_a_part(copy, divided):
    reported = gridaccord("report", copy.path)
    assert reported.code == 0
    assert "joined         yes: each part has its own chains, and begins with" in reported.out
    assert gridaccord("compare", copy.path, divided.folder, "-o", copy.path.with_name("compared")).code == 0
    traced = gridaccord("trace", copy.path, "unit-steam.injected", "2035-05-01T00:00:00Z")
    assert traced.code == 1
    assert f"each part has its own ledgers; give a part, such as {copy.part(0).path}" in traced.err
    assert gridaccord("audit", copy.part(1).home("alpha")).code == 0


@pytest.mark.heavy
def test_a_valid_part_that_begins_with_energy_from_nowhere_fails_at_its_seam(scenario, copy, tmp_path):
    given = ga.read_scenario(scenario).model_copy(update={"part_days": 1})
    planned = plan_run(given, RunFolder(tmp_path / "plans"), False, lambda: quiet)
    *_, last = studied_parts(planned, parts_of(given, planned.market))
    shutil.rmtree(copy.part(2).path)
    richer = replace(last, levels={**last.levels, "battery-dam": last.levels["battery-dam"] + MWH})
    running._trade_part(prepare_part(planned, richer, copy.part(2)))
    reported = gridaccord("report", copy.path, "--json")
    (failure,) = json.loads(reported.out)["failures"]
    assert reported.code == 1
    assert failure.startswith("seams: 2035-05-03T00:00:00+00:00, battery-dam: off by 999")


@pytest.mark.heavy
def test_no_edited_file_hides_a_seam(copy):
    manifest = copy.path / "manifest.json"
    manifest.write_text(json.dumps(json.loads(manifest.read_text()) | {"parts": 1}))
    (failure,) = create_report(copy.path, quiet)[0].failures
    assert failure.problem == "no part has the run's last interval"
    file = copy.part(0).path / "stores.json"
    file.write_text(json.dumps([store | {"handover": [0, 0]} for store in json.loads(file.read_text())]))
    with pytest.raises(ga.GridAccordError, match=r"stores\.json"):
        create_report(copy.path, quiet)


def with_steam(edges, **changes):
    steam = edges.units["unit-steam"]
    return replace(edges, units=edges.units | {"unit-steam": replace(steam, last=replace(steam.last, **changes))})


@pytest.mark.slow
@pytest.mark.parametrize(
    ("changed", "problem"),
    [
        (lambda edges: replace(edges, config_hash="other"), "it belongs to another scenario"),
        (lambda edges: replace(edges, last=edges.first), "the part does not begin as the part before ends"),
        (lambda edges: replace(edges, units={}), "only one of the two parts plans this unit"),
        (lambda edges: replace(edges, stores={}), "this store has a level on only one side of the seam"),
        (partial(with_steam, on=False), "its plan does not continue the day before"),
        (partial(with_steam, intervals=9), "its plan does not continue the day before"),
        (partial(with_steam, power_w=(1, 1)), "it exceeds this limit by"),
    ],
)
def test_the_check_of_seams_finds_each_break(divided, changed, problem):
    first, second, third = (run_parts._kept(RunFolder(divided.folder).part(number)).edges for number in range(3))
    stores = {name: replace(store, last_level=store.first_level) for name, store in first.stores.items()}
    whole = replace(first, last=third.last, stores=stores)
    assert not check_seams([first, second, third], whole).failures
    failures = check_seams([first, changed(second), third], whole).failures
    assert any(failure.problem.startswith(problem) for failure in failures)


@pytest.mark.heavy
@pytest.mark.slow
def test_a_part_runs_again_if_the_study_has_missed_its_first_levels(scenario, divided, copy, monkeypatch):
    def wrong_study(planned, numbers):
        *parts, last = studied_parts(planned, numbers)
        return [*parts, replace(last, levels=dict.fromkeys(last.levels, MWH // 2))]

    monkeypatch.setattr(run_parts, "studied_parts", wrong_study)
    for number in (1, 2):
        shutil.rmtree(copy.part(number).path)
    result, lines = run(scenario, copy.path, part_days=1, resume=True)
    assert "other levels were left at their seams, so these parts run again: 2" in lines
    assert_same(divided, result)


@pytest.mark.heavy
def test_a_resumed_run_keeps_its_sound_parts_and_refuses_other_inputs(scenario, divided, copy):
    create_report(copy.part(0).path, quiet)
    (copy.part(1).path / "tables/bills.parquet").write_bytes(b"cut")
    result, lines = run(scenario, copy.path, part_days=1, resume=True)
    assert [line for line in lines if "part " in line or "to run" in line] == [
        "1 of 3 parts to run",
        "part 1 is verified",
    ]
    assert_same(divided, result)
    with pytest.raises(ga.GridAccordError, match="its run began with other values of part_days"):
        run(scenario, copy.path, part_days=2, resume=True)
    with pytest.raises(ga.GridAccordError, match="its run began with other values of part_days"):
        run(scenario, copy.path, resume=True)
    with pytest.raises(FileExistsError, match="--resume"):
        run(scenario, copy.path, part_days=1)


@pytest.mark.slow
def test_other_versions_begin_again_and_a_failed_part_leaves_a_run_without_a_report(scenario, copy, monkeypatch):
    def fail(prepared):
        raise OSError("the disk is full")

    monkeypatch.setattr(resuming, "code_versions", dict)
    monkeypatch.setattr(running, "_trade_part", fail)
    with pytest.raises(ga.GridAccordError, match=r"part-runs/0: the disk is full; the other parts are kept"):
        run(scenario, copy.path, part_days=1, resume=True)
    assert (copy.path / "earlier/1/part-runs/2/report.html").is_file()
    with pytest.raises(ga.GridAccordError, match="this run lacks some of its parts; continue it with"):
        create_report(copy.path, quiet)


@pytest.mark.slow
def test_days_that_are_planned_in_parts_have_the_undivided_plans(tmp_path):
    given = ga.read_scenario(write_scenario(tmp_path, days=12, minutes=480, batteries=[], part_days=4))
    guessed_plans = partial(run_parts._guessed_plans, given, TaskPool("local", workers=1), quiet)
    own_steps = []
    whole = plan_run(given, RunFolder(tmp_path / "whole"), False, lambda: quiet)
    parts = plan_run(given, RunFolder(tmp_path / "parts"), False, lambda: own_steps.append, guessed_plans)
    assert [*map(plans_for_chains, parts.days)] == [*map(plans_for_chains, whole.days)]
    assert parts.market.plans == whole.market.plans
    assert own_steps == []


@pytest.mark.parametrize(
    ("keys", "message"),
    [
        ({"contracts": [TARIFF | {"zone": "UTC", "pays": "month_withdrawn_wh * rate", "covers_percent": 0}]}, "tariff"),
        ({"batteries": [BATTERY | {"plans_ahead": False}]}, "the store battery-dam: it follows no plan"),
        ({"cluster": {"port": 7000}}, "`cluster.port`"),
        ({"cluster": {"actors": 2}}, "`cluster.actors`"),
    ],
)
def test_what_cannot_cross_a_seam_is_refused_before_any_work(keys, message, tmp_path):
    ran = gridaccord("run", write_scenario(tmp_path, days=2, **keys), "--part-days=1", "-o", tmp_path / "run")
    assert ran.code == 1
    assert "`part_days`" in ran.err
    assert message in ran.err
    assert not [*tmp_path.glob("run/*")]


def test_an_outage_of_a_tie_line_is_refused_only_at_a_seam(tmp_path):
    def planned(first_out):
        scenario = write_scenario(tmp_path, days=2, commitment=False, batteries=[], part_days=1)
        series = pd.read_csv(tmp_path / "grid/series.csv")
        series["branch_in_service:shore"] = [int(number != first_out) for number in series.index]
        series.to_csv(tmp_path / "grid/series.csv", index=False)
        return plan_run(ga.read_scenario(scenario), RunFolder(tmp_path / str(first_out)), False, lambda: quiet)

    assert [outage.interval for outage in planned(5).market.during(range(4, 8)).outages] == [1]
    with pytest.raises(ga.GridAccordError, match="the outage of shore at 2035-05-02T00:00:00"):
        planned(4)


@pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")
def test_a_tap_changer_is_refused(tmp_path):
    study = ga.Study(saved(tmp_path, controlled_lane(), demand__far=[0.004]), voltage=True, part_days=1)
    with pytest.raises(ga.GridAccordError, match="`part_days` on chains does not work with the tap changer of 1"):
        study.run(output=tmp_path / "run", in_process=True)


def test_workers_need_parts_and_a_sweep_of_runs_has_none():
    scenario = ga.read_scenario(ROOT / "examples/village/noon.yaml")
    with pytest.raises(ga.GridAccordError, match="`address` and `workers` are for the parts of a run"):
        ga.run(scenario, workers=2)
    with pytest.raises(ga.GridAccordError, match="sweep: `part_days` does not work with `chains`"):
        ga.make_sweep("runs", scenario, {"part_days": [1]}, chains=True)
