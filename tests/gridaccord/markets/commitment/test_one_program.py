"""A market over two days has the cost and the prices of one program for all its hours, whatever its features."""

import pytest

import gridaccord as ga
from tests.gridaccord.markets.support.planned_draws import draw_market
from tests.gridaccord.markets.support.planned_law import (
    _study,
    assert_law,
    assert_law_for_rehearsed_losses,
    simulated_stages,
    stages_on_chains,
)
from tests.gridaccord.markets.support.private_stage import plan_privately
from tests.support.diagnostics import codes_of

pytestmark = pytest.mark.slow


@pytest.mark.heavy(keep=["4", "5", "30", "113"])
@pytest.mark.sample(2, keep=[4, 5, 12, 14, 22, 113])
@pytest.mark.parametrize("seed", range(300))
def test_a_study_with_commitment_equals_one_program(seed):
    features, market = draw_market(seed)
    assert_law(market, simulated_stages(market, "commitment"), features)


@pytest.mark.heavy(keep=["1", "10", "24", "30", "165", "183", "263", "283", "287"])
@pytest.mark.sample(2, keep=[1, 10, 24, 29, 60, 131, 165, 176, 183, 238, 263, 268, 269, 276, 287, 1104])
@pytest.mark.parametrize("seed", [*range(300), 1104])
def test_both_stages_of_a_study_equal_one_program(seed):
    features, market = draw_market(seed)
    assert_law(market, simulated_stages(market, "day_ahead"), features)


@pytest.mark.heavy(keep=["1"])
@pytest.mark.sample(1, keep=[1, 17])
@pytest.mark.parametrize("seed", range(20))
def test_both_stages_of_a_run_equal_one_program(seed, tmp_path):
    features, market = draw_market(seed, on_chains=True)
    assert_law(market, stages_on_chains(market, tmp_path / "run"), features)


@pytest.mark.heavy(keep=["4"])
@pytest.mark.parametrize("seed", [4, 18, 20, 23, 31, 44, 45, 47, 55, 59, 62, 68, 73, 74, 83, 86, 87, 90, 116])
def test_regions_that_disclose_the_tangents_of_their_losses_sell_the_same_day(seed, monkeypatch):
    plan_privately(monkeypatch)
    features, market = draw_market(seed)
    assert "losses" in features
    assert_law(market, simulated_stages(market, "day_ahead")[:1], features)


@pytest.mark.sample(1, keep=[1047])
@pytest.mark.parametrize("seed", range(1000, 1075))
def test_zonal_prices_equal_one_program_without_the_grid(seed):
    features, market = draw_market(seed, wider=["zones"])
    assert_law(market, simulated_stages(market, "commitment"), features)


@pytest.mark.heavy(keep=["1006", "1039", "1059"])
@pytest.mark.sample(1, keep=[1001, 1006, 1008, 1013, 1035, 1039])
@pytest.mark.parametrize("seed", range(1000, 1075))
def test_a_bidding_feeder_with_a_battery_is_in_the_one_program(seed):
    features, market = draw_market(seed, wider=["feeder"])
    assert_law(market, simulated_stages(market, "day_ahead" if seed % 4 < 2 else "commitment"), features)


@pytest.mark.heavy(keep=["2101"])
@pytest.mark.sample(2, keep=[2001, 2002, 2004, 2076, 2081, 2092, 2101, 2122])
@pytest.mark.parametrize("seed", range(2000, 2200))
def test_a_market_that_survives_lost_units_and_links_equals_one_program(seed):
    shares = "stated shares" if seed < 2100 else "awarded shares"
    features, market = draw_market(seed, wider=[shares, "three regions"][: 1 + (seed % 3 == 0)])
    assert_law(market, simulated_stages(market, "day_ahead" if seed % 4 < 2 else "commitment"), features)


@pytest.mark.heavy
@pytest.mark.sample(1)
@pytest.mark.parametrize("seed", range(2200, 2230))
def test_three_regions_survive_lost_units_and_links_on_chains(seed, tmp_path):
    shares = "stated shares" if seed % 3 else "awarded shares"
    features, market = draw_market(seed, on_chains=True, wider=[shares, "three regions"])
    key = "day_ahead" if seed % 4 < 2 else "commitment"
    assert_law(market, stages_on_chains(market, tmp_path / "run", key), features)


@pytest.mark.heavy
@pytest.mark.slow
def test_losses_alone_start_no_unit_beside_the_plan():
    """Gas would save money in the first hour, but its minimum time would then leave a surplus."""
    _, market = draw_market(2216, on_chains=True, wider=["stated shares", "three regions"])
    _, real_time = simulated_stages(market, "day_ahead")
    assert real_time.dispatch_mw["gas"].tolist() == [0] * 4
    assert real_time.prices.min(axis=None) > 18


@pytest.mark.heavy
def test_a_link_sells_the_flow_at_which_its_losses_were_taken():
    """In the last hour, the link is not full. Any flow then seems optimal to a sale with marginal losses."""
    _, market = draw_market(2076, wider=["stated shares", "three regions"])
    with pytest.warns(ga.DiagnosticWarning):
        result = _study(market, day_ahead=True).simulate()
    assert {"day-ahead-loss-price", "day-ahead-loss-factors"}.isdisjoint(codes_of(result.diagnostics))


@pytest.mark.heavy
def test_a_full_unit_with_a_quadratic_cost_leaves_the_price_to_a_feeders_battery():
    """Real time needs 77 W less of lignite than was sold."""
    features, market = draw_market(1019, wider=["feeder"])
    assert_law(market, simulated_stages(market, "day_ahead"), features)


@pytest.mark.heavy(keep=["1002", "1059"])
@pytest.mark.sample(1, keep=[1000, 1001, 1002, 1033, 1039, 1073])
@pytest.mark.parametrize("seed", range(1000, 1075))
def test_a_bidding_feeder_with_a_committed_unit_is_in_the_one_program(seed):
    features, market = draw_market(seed, wider=["feeder", "engine in the feeder"])
    assert_law(market, simulated_stages(market, "day_ahead" if seed % 4 < 2 else "commitment"), features)


@pytest.mark.heavy(keep=["1066"])
@pytest.mark.sample(1, keep=[1055, 1062, 1066, 1070])
@pytest.mark.parametrize("seed", range(1000, 1075))
def test_the_plan_of_a_consortium_equals_one_program(seed, monkeypatch):
    plan_privately(monkeypatch)
    features, market = draw_market(seed, wider=["consortium"])
    assert_law(market, simulated_stages(market, "commitment"), features)
    if market.store and market.has_losses:
        assert_law_for_rehearsed_losses(market, simulated_stages(market, "day_ahead"))
    else:
        assert_law(market, simulated_stages(market, "day_ahead"), features)


@pytest.mark.heavy(keep=["2343"])
@pytest.mark.sample(1, keep=[2327, 2328, 2341, 2343, 2352])
@pytest.mark.parametrize("seed", range(2300, 2380))
def test_the_plan_of_a_consortium_keeps_room_as_one_program_does(seed, monkeypatch):
    """From seed 2340 on, lines bind after a loss, and their flows depend on which responders run."""
    plan_privately(monkeypatch)
    wider = ["consortium", "stated shares", "responders with starts"][: 2 + (seed >= 2340)]
    features, market = draw_market(seed, wider=wider)
    key = "day_ahead" if seed % 2 and not (market.store and market.has_losses) else "commitment"
    assert_law(market, simulated_stages(market, key), features)


@pytest.mark.heavy(keep=["1327"])
@pytest.mark.parametrize("seed", [1218, 1301, 1327, 1378])
def test_a_consortium_stores_energy_for_the_losses_and_prices_of_the_next_day(seed, monkeypatch):
    plan_privately(monkeypatch)
    _, market = draw_market(seed, wider=["consortium"])
    assert_law_for_rehearsed_losses(market, simulated_stages(market, "day_ahead"))


@pytest.mark.heavy(keep=["1111"])
@pytest.mark.sample(1, keep=[1108, 1111])
@pytest.mark.parametrize("seed", range(1100, 1130))
def test_a_bidding_feeder_is_in_the_one_program_of_a_run(seed, tmp_path):
    wider = ["feeder", "engine in the feeder"] if seed % 3 == 0 else ["feeder"]
    features, market = draw_market(seed, on_chains=True, wider=wider)
    key = "day_ahead" if seed % 4 < 2 else "commitment"
    assert_law(market, stages_on_chains(market, tmp_path / "run", key), features)
