"""The prices of planned days are those of the true quadratic costs, whether or not the stage plans a unit."""

from dataclasses import replace

import pytest

import gridaccord as ga
from benchmarks.exact_dispatch import exact_dispatch
from gridaccord.api.studies import StudyWarning
from gridaccord.planning.market import market_of
from gridaccord.planning.market_stages import DayPlanner
from tests.gridaccord.simulation.stages import curved, series
from tests.gridaccord.simulation.support import Markup
from tests.gridaccord.studies.clearing.test_exact_optimum import random_case
from tests.support.diagnostics import raised
from topology.grid import UnitRules

INFLEXIBLE = {"devices": {"flexible_share": 0}}


@pytest.mark.heavy(keep=["day_ahead-2"])
@pytest.mark.parametrize(("key", "seed"), [*(("day_ahead", seed) for seed in range(4)), ("commitment", 1)])
def test_congested_grids_have_the_prices_of_another_solver(seed, key):
    case = random_case(seed, quadratic=True)
    rules = tuple(UnitRules(unit.id, must_run=True) for unit in case.grid.resources[::2])
    planned = replace(case, commitment=replace(case.commitment, units=rules))
    result = ga.Study(planned, **{key: True}, **INFLEXIBLE).simulate()
    cost, prices = exact_dispatch(case)
    assert result.prices.iloc[0].to_dict() == pytest.approx(prices, abs=0.002)
    assert result.totals["production_cost"] == pytest.approx(cost, rel=1e-6)
    if key == "day_ahead":
        assert result.day_ahead_prices.iloc[0].to_dict() == pytest.approx(prices, abs=0.002)
        assert result.totals["planned_cost"] == pytest.approx(cost, rel=1e-6)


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


@pytest.mark.slow
def test_segments_keep_equal_steps():
    with pytest.warns(StudyWarning, match="limited number of steps"):
        result = ga.Study(curved(), day_ahead=True, segments=1, **INFLEXIBLE).simulate()
    assert result.day_ahead_prices["south"].iloc[1] == pytest.approx(30 + 0.1 * 200)
    assert raised("quadratic-cost-steps", result.diagnostics).subjects == ("unit-gas",)


@pytest.mark.slow
@pytest.mark.parametrize(("gas_min_mw", "first"), [(5, "08:00"), (0, "23:30")])
def test_commitment_alone_places_its_bands_at_the_same_optimum(gas_min_mw, first):
    """Here, the ramp joins two half hours. At midnight, only the look-ahead sees the second."""
    frames = curved(gas_min_mw) | {"series": series({"demand:south": [151, 250.3]}, 30, f"2025-04-07T{first}Z")}
    frames["commitment/units"]["ramp_up_mw_per_h"] = 40
    result = ga.Study(frames, commitment=True, strict=True, **INFLEXIBLE).simulate()
    assert result.dispatch["coal"].tolist() == pytest.approx([115.325, 135.325], abs=1e-3)
    assert result.prices["south"].tolist() == pytest.approx([37.135, 52.995], abs=2e-4)


@pytest.mark.slow
def test_a_plan_has_its_narrowest_steps_where_marginal_losses_move_the_dispatch():
    """Chains and uplift keep the plan's steps. Without losses, coal would make 100.5 MW."""
    frames = curved(5) | {"series": series({"demand:south": [151]})}
    frames["branches"]["resistance_pu"] = 0.02
    study = ga.Study(frames, commitment=True, losses=True, **INFLEXIBLE)
    (day,) = DayPlanner(market_of(study.scenario, study.case)).planned_days()
    # Each end bears half of the loss 0.0002 f^2. The prices then have the ratio (1 + 0.0002 f) / (1 - 0.0002 f).
    flow_mw = 96.62
    coal_mw = flow_mw + 0.0001 * flow_mw**2
    assert day.focus_w(day.intervals[0].start_s)["unit-coal"] / 1e6 == pytest.approx(coal_mw, abs=0.2)


@pytest.mark.slow
def test_a_planned_unit_with_a_strategy_keeps_its_steps():
    with pytest.warns(StudyWarning, match="1.95 per MWh in a unit's offer"):
        result = ga.Study(curved(5), commitment=True, **INFLEXIBLE).simulate({"gas": Markup})
    assert raised("quadratic-cost-steps", result.diagnostics).subjects == ("unit-gas",)


@pytest.mark.slow
def test_a_strategy_keeps_its_own_offer():
    """Gas has equal steps of about 1 MW, and asks 5 more. So 0.8 x = 102.26."""
    with pytest.warns(StudyWarning, match="limited number of steps"):
        result = ga.Study(curved(), day_ahead=True, **INFLEXIBLE).simulate({"gas": Markup})
    assert result.positions["coal"].tolist() == pytest.approx([127.825, 147.825], abs=0.6)
