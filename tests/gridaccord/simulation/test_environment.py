"""The environment passes PettingZoo's own tests, and pays the profits of a simulation."""

import numpy as np
import pytest
from pettingzoo.test import parallel_api_test, parallel_seed_test

import gridaccord as ga
from tests.gridaccord.simulation.support import Markup, frames

STUDY = ga.Study(frames(), stores=[ga.Battery(name="hill", bus="b", power_mw=5, energy_mwh=10)])


@pytest.mark.heavy(keep=["pay-as-bid-None"])
@pytest.mark.parametrize("agents", [None, ["north", "oil"]])
@pytest.mark.parametrize("pricing", ["nodal", "zonal", "pay-as-bid"])
@pytest.mark.filterwarnings("error")
def test_pettingzoo_accepts_the_environment(agents, pricing):
    """Any warning of PettingZoo fails."""
    parallel_api_test(STUDY.environment(agents, pricing))
    parallel_seed_test(lambda: STUDY.environment(agents, pricing))


def episode(environment, actions):
    observations, _ = environment.reset()
    rewards = []
    while environment.agents:
        assert all(environment.observation_space(agent).contains(one) for agent, one in observations.items())
        observations, reward, *_ = environment.step(actions)
        rewards.append(reward)
    return rewards


@pytest.mark.slow
@pytest.mark.parametrize("pricing", ["nodal", "zonal", "pay-as-bid"])
def test_a_mark_up_earns_what_the_same_strategy_earns(pricing):
    wanted = STUDY.simulate({"gas": Markup(8), "wind": Markup(2)}, pricing).profits
    environment = STUDY.environment(["gas", "battery-hill"], pricing, strategies={"wind": Markup(2)})
    rewards = episode(environment, {"gas": [8]})
    assert wanted["gas"].sum() > 0
    for agent in ("gas", "battery-hill"):
        assert [one[agent] for one in rewards] == pytest.approx(wanted[agent].tolist())


def test_a_region_also_pays_for_its_demand():
    environment = ga.Study(frames()).environment(["north"])
    assert environment.resources == {"north": ["wind", "gas"]}
    assert environment.reset()[0]["north"].tolist() == [23, 40, 100, 10, 0, 0, 0, 100, 40, 0, 0, 0]
    assert [one["north"] for one in episode(environment, {})] == pytest.approx([-400, -3600])


def test_mistakes_are_named():
    with pytest.raises(ga.GridAccordError, match="gas belongs to both north and gas"):
        STUDY.environment(["north", "gas"])
    with pytest.raises(ga.GridAccordError, match="did you mean north"):
        STUDY.environment(["nort"])
    environment = STUDY.environment(["gas"])
    with pytest.raises(ga.GridAccordError, match="call reset first"):
        environment.step({})
    environment.reset()
    with pytest.raises(ga.GridAccordError, match="give 1 finite mark-ups"):
        environment.step({"gas": np.nan})
