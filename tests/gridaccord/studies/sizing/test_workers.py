"""Weather years in Ray actors give the sizes of a single process, also if an actor is killed or the cluster grows."""

import pytest
import ray

import gridaccord as ga
from gridaccord.studies.sizing import workers
from gridaccord.studies.sizing.choosing import choose_sizes
from gridaccord.studies.tasks.options import TaskOptions
from tests.actors.cluster.ray_nodes import ENVIRONMENT, ray_nodes, wait
from tests.gridaccord.studies.sizing.test_by_hand import BEST, PLAN, YEARS


@pytest.mark.slow
@pytest.mark.processes
def test_a_search_survives_a_lost_worker(monkeypatch):
    ask = workers._Actors.ask
    asked = []

    def with_a_kill(actors, trial, numbers):
        asked.append(len(actors.handles))
        if len(asked) == 4:
            ray.kill(actors.handles[1])
        return ask(actors, trial, numbers)

    monkeypatch.setattr(workers._Actors, "ask", with_a_kill)
    study = ga.Study(PLAN)
    lines = []
    sizing = choose_sizes(study.scenario, study.case, None, TaskOptions(lines.append, "local", 2), YEARS)
    assert sizing.sizes == pytest.approx(BEST)
    assert set(asked) == {2}
    assert sum("the worker of weather year windy was lost" in line for line in lines) == 1


@pytest.mark.slow
@pytest.mark.processes
def test_a_search_waits_for_a_first_cpu_and_then_takes_a_second(monkeypatch):
    for name, value in ENVIRONMENT.items():
        monkeypatch.setenv(name, value)
    ask = workers._Actors.ask
    counts = []
    lines = []

    def say(line):
        lines.append(line)
        if "wait for a machine" in line and sum("wait for a machine" in earlier for earlier in lines) == 1:
            nodes.add()

    def with_growth(actors, trial, numbers):
        if len(counts) == 2:
            nodes.add()
            wait(lambda: len(actors.places([0, 1])) == 2, "the second actor")
        answers = ask(actors, trial, numbers)
        counts.append(len(actors.handles))
        return answers

    monkeypatch.setattr(workers._Actors, "ask", with_growth)
    study = ga.Study(PLAN)
    with ray_nodes(head_cpus=0) as nodes:
        sizing = choose_sizes(study.scenario, study.case, None, TaskOptions(say, nodes.address, 2), YEARS)
    assert sizing.sizes == pytest.approx(BEST)
    assert counts[:4] == [1, 1, 2, 2]
    assert lines.count("the cluster has more free CPUs, so 2 workers share the work") == 1
