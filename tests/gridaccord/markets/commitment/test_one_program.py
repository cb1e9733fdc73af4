"""A market over two days has the cost and the prices of one program for all its hours, whatever its features."""

import pytest

from tests.gridaccord.markets.support.planned_draws import draw_market
from tests.gridaccord.markets.support.planned_law import assert_law, simulated_stages, stages_on_chains

pytestmark = pytest.mark.slow


@pytest.mark.sample(2, keep=[4, 5, 12, 14])
@pytest.mark.parametrize("seed", range(300))
def test_a_study_with_commitment_equals_one_program(seed):
    features, market = draw_market(seed)
    assert_law(market, simulated_stages(market, "commitment"), features)


@pytest.mark.sample(2, keep=[1, 10, 24, 29])
@pytest.mark.parametrize("seed", range(300))
def test_both_stages_of_a_study_equal_one_program(seed):
    features, market = draw_market(seed)
    assert_law(market, simulated_stages(market, "day_ahead"), features)


@pytest.mark.sample(1, keep=[1])
@pytest.mark.parametrize("seed", range(20))
def test_both_stages_of_a_run_equal_one_program(seed, tmp_path):
    features, market = draw_market(seed, on_chains=True)
    assert_law(market, stages_on_chains(market, tmp_path / "run"), features)
