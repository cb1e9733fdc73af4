"""What a program can give to a study and to a sweep, and what it is told about mistakes."""

import subprocess
import sys
import threading

import numpy as np
import pandas as pd
import pytest

import gridaccord as ga
from actors.cluster import connection
from gridaccord.api import running, studies
from gridaccord.runs.consortium import with_patience
from gridaccord.studies.sweep.columns import table_of
from gridaccord.studies.sweep.sweeping import run_combination
from tests.gridaccord.simulation.support import TIMES, Markup, frames
from tests.gridaccord.support import ROOT
from tests.support.diagnostics import raised

FIVE_BUSES = ROOT / "examples" / "five_buses"


class Boiler(ga.Store):
    used_mwh: float = 2

    def planned(self, intervals):
        return self.store([ga.Limits(5_000_000, used_wh=round(self.used_mwh * 1e6))], capacity_mwh=4)


class Broken(ga.Strategy):
    def offer(self, unit):
        return 1 / 0


@pytest.mark.filterwarnings("ignore:.*unequal steps")
def test_frames_have_the_times_of_the_case_also_across_a_gap():
    tables = frames()
    times = TIMES.append(TIMES + pd.Timedelta(days=30))
    tables["series"] = pd.DataFrame({("demand", "b"): [1, 2, 3, 4]}, times)
    assert list(ga.Study(tables).simulate().prices.index) == list(times)


def test_a_case_without_series_has_its_own_demand_in_each_hour():
    result = ga.Study(ROOT / "examples" / "strategies" / "grid", hours=3).simulate()
    assert result.dispatch["load-town"].tolist() == [-250] * 3


def test_a_strategy_without_methods_offers_at_cost():
    class Plain(ga.Strategy): ...

    study = ga.example("five_buses")
    assert study.simulate({"steam": Plain()}).payments.equals(study.simulate({"steam": Markup(0)}).payments)


def test_a_store_of_the_program_buys_ahead():
    result = ga.Study(frames(), stores=[Boiler(name="hot", bus="b", used_mwh=3)]).simulate()
    assert result.dispatch["storage-hot"].tolist() == pytest.approx([-4, 0])
    assert result.stored["storage-hot"].tolist() == pytest.approx([3, 0])


def test_a_simulation_says_what_it_leaves_out():
    fault = {"kind": "islanded", "interval": 1, "region": "coast"}
    with pytest.warns(studies.StudyWarning, match="`faults` have no effect"):
        ga.example("five_buses", faults=[fault]).simulate()


@pytest.mark.parametrize(
    ("attempt", "message"),
    [
        (lambda: ga.example("rst"), "no example study rst"),
        (lambda: ga.example("five"), "no example study five"),
        (lambda: ga.example("five_buses", hours=7), "does not have 7 hours; give a multiple of 1, up to 6"),
        (lambda: ga.example("five_buses", hours=1.5), "does not have 1.5 hours"),
        (lambda: ga.example("five_buses", sead=1), "sead: there is no such key; did you mean seed"),
        (lambda: ga.Study(3), "cannot begin with a int"),
        (lambda: ga.Study({"busses": pd.DataFrame()}), "did you mean buses"),
        (lambda: ga.Study(frames(("x", 1))), "^data frames.*series.*x"),
        (lambda: ga.Study(frames()).simulate({"gaz": Markup()}), "did you mean gas"),
        (lambda: ga.Study(frames()).simulate({"gas": 5}), "has no method `offer`"),
        (lambda: ga.Study(frames()).simulate({"gas": Broken}), r"test_study.py:\d+ \(unit gas.*ZeroDivisionError"),
        (lambda: ga.Study(frames()).run({"gas": Markup(threading.Lock())}), "cannot be sent to other processes"),
    ],
)
def test_a_mistake_is_named(attempt, message):
    with pytest.raises(ga.GridAccordError, match=message):
        attempt()


def test_a_refused_run_leaves_no_case_behind(tmp_path):
    with pytest.raises(ga.GridAccordError, match="no unit gaz"):
        ga.Study(frames()).run({"gaz": Markup()}, output=tmp_path / "run")
    assert not (tmp_path / "run-case").exists()


def test_auto_starts_a_cluster_if_none_is_running(monkeypatch):
    def connect(*_):
        raise ConnectionError

    monkeypatch.delenv("RAY_ADDRESS", raising=False)
    monkeypatch.setattr(connection, "connect", connect)
    monkeypatch.setattr(running, "run", lambda scenario, *_, **__: scenario)
    study = ga.example("five_buses")
    study.simulate({"steam": Markup()})
    with pytest.warns(studies.StudyWarning, match="no Ray cluster is running") as caught:
        scenario = study.run(address="auto")
    assert raised("no-cluster", [caught[0].message.diagnostic])
    assert (scenario.cluster.address, scenario.strategies[0].units) == ("local", ("steam",))
    assert study.run({}).strategies == ()


@pytest.mark.slow
def test_the_scenario_of_a_run_carries_the_objects_through_its_file(monkeypatch, tmp_path):
    monkeypatch.setattr(running, "run", lambda scenario, *_, **__: scenario)
    study = ga.example("five_buses", hours=2, stores=[Boiler(name="hot", bus="mill")])
    result = study.simulate({"steam": Markup(3)})
    (tmp_path / "run.yaml").write_text(study.run().resolved)
    assert ga.Study(tmp_path / "run.yaml").simulate().payments.equals(result.payments)


def test_the_run_of_a_study_waits_for_slow_machines_and_keeps_stated_timeouts(monkeypatch):
    monkeypatch.setattr(running, "run", lambda scenario, *_, **__: with_patience(scenario, 1))
    for study in (ga.example("five_buses"), ga.Study(frames())):
        plain = study.run()
        assert (plain.pace.heartbeat_ms, plain.hub_pace.delay_ms, plain.market.step_s) == (15_000, 2_000, 86_400)
    study = ga.example("five_buses", pace={"delay_ms": 200}, market={"step_s": 15})
    stated = ga.Study(study.scenario, seed=2).run()
    assert (stated.pace.delay_ms, stated.pace.heartbeat_ms) == (200, 15_000)
    assert (stated.market.step_s, stated.market.absent_s) == (15, 86_400)


@pytest.mark.slow
def test_a_sweep_takes_numpy_values_and_classes():
    scenario = ga.read_scenario(FIVE_BUSES / "day.yaml")
    values = {
        "intervals": np.arange(1, 2),
        "study.tie_line_scale": np.linspace(1, 2, 1),
        "strategies": [[{"units": ["steam"], "class": Markup, "parameters": {"amount": np.int64(3)}}], []],
    }
    plan = ga.make_sweep("x", scenario, values, seeds=np.arange(1))
    rows = [run_combination(one, ga.read_case(scenario.case)) for one in plan.combinations]
    table = table_of(plan, rows).to_pandas()
    assert table[["intervals", "study.tie_line_scale"]].dtypes.tolist() == [np.int64, np.float64]
    assert "support:Markup" in table["strategies"][0]
    assert table["profit_unit-steam"][0] > table["profit_unit-steam"][1]


@pytest.mark.heavy
def test_a_class_of_a_script_gets_the_same_code_in_each_process():
    script = """
from gridaccord.scenario.packing import packed
class W:
    def offer(self, unit): return [(power, price * FACTOR) for power, price in unit]
FACTOR = 2
print(packed({"class": "__main__:W"})["code"])
"""
    first, second = (subprocess.check_output([sys.executable, "-c", script], text=True) for _ in range(2))
    assert first == second
    module = {}
    exec(first, module)
    assert module["W"]().offer([(1, 3)]) == [(1, 6)]
