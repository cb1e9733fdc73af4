"""A sweep with `chains: true` makes a verified run for each combination."""

import shutil
import signal
from pathlib import Path

import pandas as pd
import pytest
import yaml

import gridaccord as ga
from gridaccord.results.overview import production_totals
from gridaccord.results.tables import MEASURED
from gridaccord.runs.consortium import with_patience
from gridaccord.runs.run_folder import RunFolder
from gridaccord.studies.sweep import chains
from gridaccord.studies.sweep.combinations import read_sweep
from gridaccord.studies.sweep.sweeping import SweepWarning
from gridaccord.studies.tasks.pool import TaskPool
from tests.gridaccord.runs.shire import shire_file
from tests.gridaccord.runs.support import scenario_file
from tests.gridaccord.support import gridaccord, two_buses
from tests.gridaccord.test_report import Shown, in_a_browser, opened
from tests.support.diagnostics import raised
from topology.grid import CostRow, Resource

HERE = ("--in-process", "--workers", "1")


@pytest.fixture(autouse=True)
def in_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("RAY_ADDRESS", raising=False)


def write_sweep(parameters, **keys):
    settings = {"organizations": 1, "batteries": [], "cluster": {"folder": str(Path.cwd() / "work")}, **keys}
    scenario_file(Path.cwd(), intervals=1, **settings)
    sweep = {"name": "runs", "scenario": "scenario.yaml", "chains": True, "parameters": parameters}
    Path("sweep.yaml").write_text(yaml.safe_dump(sweep, sort_keys=False))


def results():
    return pd.read_parquet("out/results.parquet")


def test_a_number_of_organizations_stands_for_their_names():
    write_sweep({"organizations": [4, 7, 27], "pace.idle_ms": [0]})
    names = [one.scenario.organizations for one in read_sweep(Path("sweep.yaml")).combinations]
    assert names[0] == ("alpha", "bravo", "charlie", "delta")
    assert names[1][4:] == ("echo", "foxtrot", "golf")
    assert names[2][25:] == ("zulu", "organization-27")


@pytest.mark.parametrize(
    ("parameters", "waits"),
    [
        ({}, (300, 4000, 300, 65, 55)),
        ({"pace.block_transactions": [50], "market.round_limit": [9]}, (300, 4000, 300, 65, 55)),
        ({"pace.delay_ms": [200], "market.step_s": [15]}, (200, 1000, 300, 15, 55)),
    ],
)
def test_default_timeouts_grow_with_the_case_as_in_a_single_run(parameters, waits):
    """A hundred resources beyond 400 add 100 ms to each delay, and 50 s to each wait."""
    Path("scenario.yaml").write_text("{name: large, case: case, cluster: {network: simulated}}")
    (made,) = ga.make_sweep("runs", ga.read_scenario("scenario.yaml"), parameters, chains=True).combinations
    patient = with_patience(made.scenario, 500)
    paces_ms = (patient.pace.delay_ms, patient.pace.heartbeat_ms, patient.hub_pace.delay_ms)
    assert (*paces_ms, patient.market.step_s, patient.market.absent_s) == waits


@pytest.mark.parametrize(("keys", "commits"), [("", None), ("commitment: true", True)])
def test_a_combination_without_day_ahead_leaves_commitment_to_the_scenario_or_its_case(keys, commits):
    Path("scenario.yaml").write_text(f"{{name: two stages, case: case, day_ahead: true, {keys}}}")
    plan = ga.make_sweep("stages", ga.read_scenario("scenario.yaml"), {"day_ahead": [True, False]})
    assert [one.scenario.commitment for one in plan.combinations] == [True, commits]


@pytest.mark.parametrize(
    ("parameters", "line"),
    [
        ({"organizations": [0]}, "a chain cannot have 0 validators; give 1 to 1024"),
        ({"study.tie_line_scale": [2]}, "study.tie_line_scale: a run on chains has only the keys of its scenario"),
        ({"pricing": ["zonal"]}, "does not work with a run on chains"),
        ({"cluster.delay": [5]}, "cluster.delay: there is no delay"),
    ],
)
def test_a_wrong_parameter_is_refused_before_any_run(parameters, line):
    write_sweep(parameters)
    ran = gridaccord("sweep", "sweep.yaml", "-o", "out")
    assert (ran.code, len(ran.err.splitlines())) == (1, 1)
    assert line in ran.err
    assert not Path("out").exists()


def test_only_a_sweep_with_chains_takes_their_keys_and_options():
    write_sweep({})
    scenario = ga.read_scenario("scenario.yaml")
    with pytest.raises(ga.GridAccordError, match=r"organizations: .* add `chains: true`"):
        ga.make_sweep("market", scenario, {"organizations": [4]})
    with pytest.raises(ga.GridAccordError, match="--in-process needs a sweep with `chains: true`"):
        ga.sweep(ga.make_sweep("market", scenario, {}), "out", in_process=True)


@pytest.mark.heavy
def test_rows_have_the_figures_of_the_market_and_a_resumed_sweep_makes_only_the_missing_runs():
    write_sweep({"devices.meters": [10, 20]}, devices={"flexible_share": 0})
    ran = gridaccord("sweep", "sweep.yaml", "-o", "out", *HERE)
    assert ran.code == 0
    assert "2 of 2 combinations" in raised("runs-tolerate-no-fault", ran.err)
    assert "2 of 2 combinations" in raised("shared-cpus", ran.err)
    assert any("tolerate no fault" in text for text in gridaccord("compare", "out", "--json").json["warnings"])
    before = results()
    market = ga.Study("scenario.yaml").simulate().totals
    assert before["verified"].all()
    assert before["shared_cpus"].all()
    assert before["total_cost"].tolist() == pytest.approx([market["total_cost"]] * 2)
    assert before["readings"][1] > before["readings"][0] > 0
    assert not [*Path("work").iterdir()]

    shutil.rmtree(Path("out", before["folder"][1]))
    assert gridaccord("sweep", "sweep.yaml", "-o", "out", "--resume", "--json", *HERE).json["kept"] == 1
    assert (results()["seconds"] == before["seconds"]).tolist() == [True, False]
    assert gridaccord("report", Path("out", before["folder"][1])).code == 0


@pytest.mark.heavy
def test_a_run_needs_none_of_the_files_of_its_scenario_and_is_still_the_run_of_that_scenario(monkeypatch):
    Path("regions.csv").write_text("bus,region\na,hills\nb,coast\n")
    Path("demand.csv").write_text("time,mw\n2035-05-01T00:00:00+00:00,30\n2035-05-01T01:00:00+00:00,30\n")
    series = [{"file": "demand.csv", "element": "demand", "id": "b", "unit": "MW"}]
    write_sweep({"intervals": [1]}, regions="regions.csv", series=series, devices={"meters": 10, "flexible_share": 0})
    files = [Path("case"), Path("regions.csv"), Path("demand.csv")]
    finished = TaskPool.results

    def without_files(pool):
        hidden = [file.rename(f"{file}.away") for file in files]
        yield from finished(pool)
        for away, file in zip(hidden, files, strict=True):
            away.rename(file)

    monkeypatch.setattr(TaskPool, "results", without_files)
    with pytest.warns(SweepWarning, match="series of the case .* replaced by files"):
        (row,) = ga.sweep("sweep.yaml", "out", in_process=True, workers=1).to_pylist()
    assert row["verified"]
    assert row["total_cost"] == pytest.approx(30 * 10), "the cheap unit serves the demand of the series"
    assert gridaccord("report", Path("out", row["folder"])).code == 0
    assert production_totals(Path("out", row["folder"]))["total_cost_eur"] == pytest.approx(300)


@pytest.mark.slow
@pytest.mark.processes(ci="ray")
def test_simulated_runs_are_tasks_of_one_cpu_and_equal_those_in_this_process(monkeypatch):
    write_sweep({"cluster.network": ["simulated"], "organizations": [1, 2]})
    monkeypatch.setattr(chains, "usable_cores", lambda: 2)
    ran = gridaccord("sweep", "sweep.yaml", "-o", "out", "--address", "local")
    assert ran.code == 0
    assert "note: the network was simulated" in ran.out
    assert "transactions/s" not in ran.out
    assert results()[["cpus", "cpus_needed", "shared_cpus"]].to_numpy().tolist() == [[1, 1, False]] * 2
    measured = [column.name for column in MEASURED]
    assert ga.sweep("sweep.yaml", "here", workers=1).to_pandas()[measured].equals(results()[measured])
    assert "computing takes no time" in " ".join(gridaccord("compare", "out", "--json").json["notes"])


@pytest.mark.slow
def test_sigterm_ends_a_sweep_without_a_traceback_and_leaves_no_files(monkeypatch):
    write_sweep({"cluster.network": ["simulated"]})
    monkeypatch.setattr(RunFolder, "save_interval", lambda *_: signal.raise_signal(signal.SIGTERM))
    with pytest.raises(SystemExit, match="143"):
        ga.sweep("sweep.yaml", "out", workers=1)
    assert not [*Path("work").iterdir()]


@pytest.mark.heavy
def test_a_failed_run_is_a_row_and_is_left_out_of_the_charts(monkeypatch):
    async def fail(*_):
        raise ga.GridAccordError("the node is gone")

    monkeypatch.setattr("actors.backends.local_backend.LocalBackend.turn_byzantine", fail)
    write_sweep({"faults": [[], [{"kind": "byzantine", "validators": "alpha", "interval": 0}]]})
    with pytest.warns(SweepWarning, match="1 of 2 combinations failed"):
        good, failed = ga.sweep("sweep.yaml", "out", in_process=True, workers=1).to_pylist()
    assert (good["verified"], failed["verified"]) == (True, None)
    assert "the node is gone" in failed["error"]
    assert Path("out", failed["folder"], "logs/alpha.log").is_file()
    compared = gridaccord("compare", "out", "--json").json
    assert [row["combination"] for row in compared["rows"]] == [0]
    assert raised("failed-combinations", compared["diagnostics"]).startswith("1 of 2 combinations failed")


@pytest.mark.slow
@in_a_browser
def test_compare_plots_the_mean_of_the_seeds_against_each_parameter(tmp_path):
    parameters = {"study.tie_line_scale": [1, 2], "load_profile.factors": [[0.5], [1]]}
    profile = {"start": "2035-05-01T00:00:00+00:00", "factors": [1]}
    two_buses(Path("flat"), units=[Resource("G", "a", 0, 90)], demand_mw=40, costs=[CostRow("G", polynomial=(0, 10))])
    study = ga.Study("flat", load_profile=profile)
    ga.sweep(ga.make_sweep("market", study, parameters, seeds=[1, 2]), "out", workers=1)
    assert "8 combinations against study.tie_line_scale, load_profile.factors" in gridaccord("compare", "out").out
    text, complaints = opened(Path("comparison.html"), tmp_path)
    assert complaints == []
    shown = Shown(text).figures
    assert float(shown["total_cost/2/load_profile.factors: [0.5]"]) == pytest.approx(20 * 10)
    assert float(shown["total_cost/1/load_profile.factors: [1]"]) == pytest.approx(40 * 10)


def test_a_sweep_varies_the_number_of_actors():
    Path("scenario.yaml").write_text("{name: large, case: case}")
    sweep = ga.make_sweep("runs", ga.read_scenario("scenario.yaml"), {"cluster.actors": [1, 3]}, chains=True)
    assert [made.scenario.cluster.actors for made in sweep.combinations] == [1, 3]


@pytest.mark.slow
def test_the_validators_of_feeders_count():
    shire_file(Path("shire").absolute(), intervals=1, cluster={"folder": str(Path.cwd() / "work")})
    plan = ga.make_sweep("feeders", ga.read_scenario("shire.yaml"), {}, chains=True)
    (row,) = ga.sweep(plan, "out", in_process=True, workers=1).to_pylist()
    assert (row["validators"], row["cpus_needed"]) == (1 + 3, 1 + 3 + 2)
