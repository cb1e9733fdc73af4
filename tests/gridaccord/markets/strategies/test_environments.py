"""Strategies and environments see the same market as a study."""

import copy
from dataclasses import replace

import pandas as pd
import pytest

import gridaccord as ga
from gridaccord.api.studies import StudyWarning
from tests.gridaccord.markets.support.textbook_cases import BATTERY, BEHIND_LINE, market, rows
from tests.gridaccord.simulation.support import Markup, frames
from tests.gridaccord.support import hour

pytestmark = pytest.mark.filterwarnings("error::gridaccord.api.studies.StudyWarning")


@pytest.mark.slow
def test_quadratic_costs_are_refined_after_strategies():
    units = {"curved": ("b", 0, 2000, 0, 10, 0.05), "flat": ("b", 0, 300, 0, 50)}
    study = ga.Study(market({"b": 1000}, units), strategies=[{"units": ["flat"], "class": Markup(500)}])
    assert [study.simulate().lmp.iloc[0, 0], rows(study)[0]["lmp_mean"]] == pytest.approx([110, 110], abs=1e-3)


@pytest.mark.heavy
def test_an_environment_begins_at_any_interval_and_can_be_copied():
    study = ga.Study(BEHIND_LINE, stores=[BATTERY])
    environment = study.environment(["gas", "battery-b"], strategies={"coal": Markup(1)})
    for start in (3, hour(3), pd.Timestamp(hour(3))):
        assert environment.reset(options={"start": start})[0]["gas"][:2].tolist() == [3, 60]
    environment.step({})
    twin, rewards = copy.deepcopy(environment), []
    for one in (environment, twin):
        rewards.append([one.step({"gas": [2]})[1] for _ in range(20)])
        assert not one.agents
    assert rewards[0] == rewards[1]
    assert sum(one["battery-b"] for one in rewards[0]) > 0
    with pytest.raises(ga.GridAccordError, match="no interval 24; give 0 to 23"):
        environment.reset(options={"start": 24})


def test_an_environment_has_the_warnings_of_its_case():
    with pytest.warns(StudyWarning, match="a limit is left out"):
        ga.Study(replace(ga.Study(frames()).case, warnings=("a limit is left out",))).environment()
