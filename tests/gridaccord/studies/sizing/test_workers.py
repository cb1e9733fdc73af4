"""Weather years in Ray actors give the sizes of a single process, also if an actor is killed."""

import pytest
import ray

import gridaccord as ga
from gridaccord.studies.sizing import workers
from gridaccord.studies.sizing.choosing import choose_sizes
from gridaccord.studies.tasks.options import TaskOptions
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
