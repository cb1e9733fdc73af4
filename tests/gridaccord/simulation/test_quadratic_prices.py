"""Day-ahead prices are those of the true quadratic costs, whether or not the stage plans a unit."""

from dataclasses import replace

import pytest

import gridaccord as ga
from benchmarks.exact_dispatch import exact_dispatch
from gridaccord.api.studies import StudyWarning
from tests.gridaccord.simulation.stages import curved
from tests.gridaccord.simulation.support import Markup
from tests.gridaccord.studies.clearing.test_exact_optimum import random_case
from tests.support.diagnostics import raised
from topology.grid import UnitRules

INFLEXIBLE = {"devices": {"flexible_share": 0}}


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(4))
def test_congested_grids_have_the_prices_of_another_solver(seed):
    case = random_case(seed, quadratic=True)
    rules = tuple(UnitRules(unit.id, must_run=True) for unit in case.grid.resources[::2])
    planned = replace(case, commitment=replace(case.commitment, units=rules))
    result, (cost, prices) = ga.Study(planned, day_ahead=True, **INFLEXIBLE).simulate(), exact_dispatch(case)
    for found in (result.day_ahead_prices, result.prices):
        assert found.iloc[0].to_dict() == pytest.approx(prices, abs=0.002)
    assert result.totals[["planned_cost", "production_cost"]].tolist() == pytest.approx([cost] * 2, rel=1e-6)


@pytest.mark.slow
def test_a_ramp_between_two_hours_has_its_price():
    """With coal at x and x + 20, both hours together cost least where 44 + 0.4 x = 136.26 - 0.4 x."""
    result = ga.Study(curved(), day_ahead=True, **INFLEXIBLE).simulate()
    assert result.positions["coal"].tolist() == pytest.approx([115.325, 135.325], abs=1e-3)
    assert result.day_ahead_prices["south"].tolist() == pytest.approx([37.135, 52.995], abs=1e-4)
    assert (result.dispatch - result.positions).abs().max().max() < 1e-3
    assert result.totals["forecast_error_cost"] == pytest.approx(0, abs=0.01)


def test_a_negligible_error_of_steps_casts_no_doubt():
    with pytest.warns(StudyWarning, match="limited number of steps"):
        result = ga.Study(curved(), segments=1000, **INFLEXIBLE).simulate()
    assert not raised("fine-cost-steps", result.diagnostics).kind.casts_doubt


def test_segments_keep_equal_steps():
    with pytest.warns(StudyWarning, match="limited number of steps"):
        result = ga.Study(curved(), day_ahead=True, segments=1, **INFLEXIBLE).simulate()
    assert result.day_ahead_prices["south"].iloc[1] == pytest.approx(30 + 0.1 * 200)
    assert raised("quadratic-cost-steps", result.diagnostics).subjects == ("unit-gas",)


@pytest.mark.slow
def test_commitment_alone_says_that_its_steps_are_wide():
    with pytest.warns(StudyWarning, match="prices in ten steps.*coal"):
        result = ga.Study(curved(), commitment=True).simulate()
    assert "coal" in raised("coarse-plan-steps", result.diagnostics).subjects


@pytest.mark.slow
def test_a_strategy_keeps_its_own_offer():
    """Gas has equal steps of about 1 MW, and asks 5 more. So 0.8 x = 102.26."""
    with pytest.warns(StudyWarning, match="limited number of steps"):
        result = ga.Study(curved(), day_ahead=True, **INFLEXIBLE).simulate({"gas": Markup})
    assert result.positions["coal"].tolist() == pytest.approx([127.825, 147.825], abs=0.6)
