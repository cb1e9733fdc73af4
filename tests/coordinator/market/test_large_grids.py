"""The shortcuts for large grids give the results of the plain computations."""

import random
from dataclasses import replace

import numpy as np
import pytest

from benchmarks.books import offers_from_costs
from benchmarks.cases import market_case
from coordinator.market import limits, linear_program
from coordinator.market.central import solve_central
from coordinator.market.coupling.rows.site_factors import SiteFactors
from coordinator.market.direct import clearing, objectives
from coordinator.market.direct.objectives import objectives_without
from coordinator.market.direct.refinement import Refiner, focused, has_settled, refined
from coordinator.market.direct.step_grid import StepGrid
from coordinator.market.errors import FixedPointRangeError
from coordinator.market.fixed_point import FACTOR_BITS, PRICE_BITS, from_fixed, row_dots
from coordinator.market.losses import LineEnds, Losses
from coordinator.market.offers import MICRO, MarketRules, Offer
from coordinator.market.outages import NO_OUTAGE_LIMITS, OutageFactors, OutageLimits
from coordinator.market.prices_before_v7 import _magnified
from coordinator.market.quadratic import QuadraticCost
from gridaccord.scenario.cases import MarketInterval
from gridaccord.studies.clearing.study import Settings, Study
from tests.coordinator.market.test_flowgate_program import congested_program
from tests.gridaccord.studies.clearing.test_exact_optimum import random_case
from topology.contingencies import Security
from topology.dc import PowerTransferFactors
from topology.dc_builder import build_dc_network
from topology.grid import Branch, Bus, Grid, Ratings
from topology.screening import sieve

RULES = MarketRules()


def count_as_large(monkeypatch):
    monkeypatch.setattr(sieve, "KEPT_OUTAGES", 6)
    monkeypatch.setattr(sieve, "_BLOCK_LINES", 7)
    monkeypatch.setattr(limits, "ROWS_AT_ONCE", 4)
    monkeypatch.setattr(linear_program, "_FEW_COLUMNS", 0)
    monkeypatch.setattr(clearing, "_FEW_OUTAGE_LIMITS", 0)
    monkeypatch.setattr(objectives, "_FEW_BUSES", 0)


def secure_network(case):
    network = build_dc_network(case.grid)
    can_fail = np.arange(network.branch_count) % 9 != 0
    return replace(network, security=Security(can_fail, network.flow_min_w, network.flow_max_w))


def flows_w(network, injection_w):
    angles = PowerTransferFactors(network).angles_rad(injection_w - injection_w.mean())
    return network.susceptance_w_per_rad * (network.incidence @ angles) + network.shift_flow_w


def test_a_sieve_made_for_other_flows_finds_the_overloads_of_a_power_flow_for_each_outage(monkeypatch):
    count_as_large(monkeypatch)
    network = secure_network(random_case(1, size=40))
    factors = OutageFactors.of(network)
    first_w, injection_w = np.random.default_rng(1).normal(0, [[5e6], [1.2e8]], (2, 40))
    factors.overloaded(flows_w(network, first_w), 64)
    before_w = flows_w(network, injection_w)
    expected_w = {}
    for outage in np.flatnonzero(factors.security.can_fail):
        after_w = np.insert(flows_w(network.without_branches(np.array([outage])), injection_w), outage, 0)
        is_over = (np.abs(after_w) > network.flow_max_w + 64) & (np.abs(after_w - before_w) > 0.01)
        expected_w |= {(line, outage): after_w[line] for line in np.flatnonzero(is_over)}
    overloads = zip(*factors.overloaded(before_w, 64), strict=True)
    assert len(expected_w) > 100
    assert {(line, outage): flow_w for line, outage, flow_w in overloads} == pytest.approx(expected_w, abs=1)


@pytest.mark.parametrize("seed", range(3))
def test_a_screening_does_not_depend_on_what_was_kept(seed, monkeypatch):
    network = secure_network(random_case(seed, size=60))
    draw = np.random.default_rng(seed)
    flows = [flows_w(network, draw.normal(0, size_w, 60)) for size_w in (2e7, 6e7, 3e7, 5e7)]

    def limits_found(factors):
        known = NO_OUTAGE_LIMITS
        for flow_w in flows:
            known += factors.screened(flow_w, known, 1.26, 0.2).limits
        return np.c_[known.line, known.outage, known.factor]

    with_all = limits_found(OutageFactors.of(network))
    count_as_large(monkeypatch)
    cold = limits_found(OutageFactors.of(network))
    warm = OutageFactors.of(network)
    warm.overloaded(flows[-1], 64)
    assert len(cold) > 100
    assert np.array_equal(cold[:, :2], with_all[:, :2])
    assert np.array_equal(cold, limits_found(warm))


@pytest.mark.parametrize("seed", [0, pytest.param(1, marks=pytest.mark.slow)])
def test_regions_reach_the_central_optimum_in_as_many_rounds(seed, monkeypatch):
    case = random_case(seed, quadratic=True, size=24)
    plain = Study(case, Settings(security="n-1"))
    expected = plain.couple(MarketInterval())
    central = plain.central(MarketInterval())
    count_as_large(monkeypatch)
    result = Study(case, Settings(security="n-1")).couple(MarketInterval())
    assert result.objective == pytest.approx(central.objective, rel=1e-7)
    assert result.coupling.rounds == expected.coupling.rounds


def test_factors_by_site_give_the_integers_of_the_whole_matrix():
    draw = np.random.default_rng(0)
    of_gates = draw.integers(-1 << FACTOR_BITS, 1 << FACTOR_BITS, (40, 200))
    site = draw.integers(200, size=500)
    outages = OutageLimits.of(*draw.integers(40, size=(2, 300)), draw.integers(1 << FACTOR_BITS, size=300))
    whole = np.vstack([of_gates, outages.combined(of_gates)])[:, site]
    factors = SiteFactors(of_gates, site, outages)
    quantity = draw.integers(1 << 40, size=500) * (site % 7 > 0)
    price = draw.integers(1 << 50, size=340) * draw.integers(-1, 2, 340)
    assert np.array_equal(factors.exact_flows(quantity), row_dots(whole, quantity))
    assert np.array_equal(factors.exact_prices(price), row_dots(whole.T, price))
    assert factors @ quantity == pytest.approx(from_fixed(whole, FACTOR_BITS) @ quantity)
    assert price @ factors == pytest.approx(price @ from_fixed(whole, FACTOR_BITS))
    with pytest.raises(FixedPointRangeError):
        SiteFactors(of_gates, np.zeros(16, dtype=np.int64), outages).exact_flows(np.full(16, 1 << 60))


def test_a_magnified_program_has_the_flows_that_validators_compute():
    program = congested_program()
    draw = np.random.default_rng(0)
    of_gates = draw.integers(1 << FACTOR_BITS, size=(2, 2))
    line = np.zeros(20, dtype=np.int64)
    outages = OutageLimits.of(line, line + 1, draw.integers(1 << FACTOR_BITS, size=20))
    factors = SiteFactors(of_gates, np.arange(2), outages)
    origin_w = np.full(2, 10**11)
    limit_w = program.gate_base_w + factors.exact_flows(origin_w << 10) / 1024
    magnified = _magnified(replace(program, factors=factors, gate_max_w=limit_w), 1.0 * origin_w)
    assert np.abs(magnified.gate_max_w).max() < 0.25


def test_one_overload_among_many_full_lines_is_in_range():
    penalty = RULES.line_violation_micro_per_mwh << PRICE_BITS
    factors = np.full((1, 200), 1 << FACTOR_BITS)
    assert row_dots(factors, np.array([penalty] + [1] * 199)).tolist() == [penalty + 199]
    with pytest.raises(FixedPointRangeError):
        row_dots(factors, np.full(200, penalty))


def test_steps_in_arrays_equal_those_of_offers():
    draw = random.Random(0)
    for _ in range(200):
        low_mw = draw.choice([0.0, 20.0, -35.5])
        cost = QuadraticCost(draw.choice([0, 90, -5]), 20.3, draw.choice([1e-8, 1e-3, 0.7]), low_mw, 120.25)
        cost = cost.relaxed(low_mw, 120.25) if draw.random() < 0.5 else cost
        focus_w = draw.choice([None, round(low_mw * 1e6), 120_250_000, *draw.sample(range(-50 << 20, 130 << 20), 3)])
        offer = focused(Offer("unit", "bus", 0, (), true_cost=cost), RULES, focus_w)
        grid = StepGrid([cost, QuadraticCost(0, 10, 0.01, 0, 500)], 4)
        width_w, price = grid.move_to(np.array([focus_w, 0], dtype=float))
        is_step = (width_w > 0) & (grid.owner == 0)
        assert tuple(zip(width_w[is_step], np.rint(price[is_step] * MICRO), strict=True)) == offer.steps
        power_w = (focus_w or 0) + draw.choice([0, 100, 10**6])
        assert grid.is_among_narrowest(np.array([power_w, 0]), 5) == has_settled(offer, power_w)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(2))
def test_a_kept_program_finds_the_central_dispatch_with_outages_and_losses(seed, monkeypatch):
    count_as_large(monkeypatch)
    case = random_case(seed, quadratic=True, size=20)
    network = secure_network(case)
    network = replace(network, resistance=np.full(network.branch_count, 1 << 32))
    direct = clearing.DirectClearing(network, RULES)
    for segments in (5, 8):
        offers = offers_from_costs(case.grid.resources, case.costs, segments=segments)
        problem = replace(market_case("random", case, offers).problem, network=network)
        steps = problem.steps
        market = steps.bus, 1.0 * steps.width_w, steps.price_micro_per_mwh / MICRO, -1.0 * steps.withdrawal_w
        accepted_w = direct.dispatch(*market, steps.width_w > 0)[0].accepted_w
        assert accepted_w.sum() > steps.withdrawal_w.sum() + 1e6
        assert accepted_w == pytest.approx(solve_central(problem).accepted_w, abs=10)


@pytest.mark.slow
def test_refined_offers_do_not_depend_on_earlier_intervals():
    case = random_case(3, quadratic=True, size=20)
    network = secure_network(case)
    offers = offers_from_costs(case.grid.resources, case.costs)
    refiner = Refiner(network, RULES)
    for w_per_mw in (1.3e6, 0.6e6, 1e6):
        demand_w = {bus.id: round(bus.demand_mw * w_per_mw) for bus in case.grid.buses}
        assert refiner.refined(offers, demand_w) == refined(network, offers, demand_w, RULES)


@pytest.mark.slow
def test_ignoring_an_outage_costs_as_much_as_a_market_without_it(monkeypatch):
    count_as_large(monkeypatch)
    case = random_case(2, size=20)
    network = secure_network(case)
    offers = offers_from_costs(case.grid.resources, case.costs)
    problem = replace(market_case("random", case, offers).problem, network=network)
    secure = solve_central(problem)
    lines = np.unique(secure.outages.outage[secure.outages.shadow_price != 0])[:4]
    expected = []
    for line in lines:
        security = network.security.without_outages(np.arange(network.branch_count) == line)
        relaxed = replace(problem, network=replace(network, security=security))
        expected.append(solve_central(relaxed).objective_micro_per_h)
    assert min(expected) < 0.999 * secure.objective_micro_per_h
    names = [network.branch_ids[line] for line in lines]
    assert [*objectives_without(problem, names, secure.outages)] == pytest.approx(expected, rel=1e-9)


def test_networks_share_their_factors_only_if_they_are_equal():
    network = secure_network(random_case(0, size=400))
    factors = OutageFactors.of(network)
    assert OutageFactors.of(replace(network, name="next hour")) is factors
    derated = replace(network.security, flow_max_w=network.flow_max_w // 2)
    assert OutageFactors.of(replace(network, security=derated)) is not factors


def test_given_losses_may_have_a_zone_for_each_region(monkeypatch):
    count_as_large(monkeypatch)
    case = random_case(4, size=21)
    network = secure_network(case)
    network = replace(network, resistance=np.full(network.branch_count, 1 << 32))
    flow_w = flows_w(network, np.linspace(-4e7, 4e7, 21)).astype(np.int64)
    losses = Losses.none_yet(LineEnds.of(network), np.arange(21) % 3).following(flow_w, RULES)
    offers = offers_from_costs(case.grid.resources, case.costs)
    problem = replace(market_case("random", case, offers).problem, network=network, losses=losses)
    monkeypatch.delattr(objectives, "solve_central")
    assert objectives.central_objective(problem) == pytest.approx(solve_central(problem).objective_micro_per_h, 1e-9)


def test_each_of_two_equal_circuits_pays_for_its_overload():
    circuits = tuple(Branch(name, "a", "b", 0.0, 0.1, 1.0, 0.0, Ratings(10.0)) for name in "12")
    network = build_dc_network(Grid("pair", 100.0, (Bus("a", 0.0), Bus("b", 0.0)), circuits, ()))
    step = np.array([0]), np.array([50e6]), np.array([20.0])
    cleared = clearing.DirectClearing(network, RULES).clear(*step, np.array([0.0, -30e6]))
    assert [limit.overload_w for limit in cleared.limits] == [5_000_000, 5_000_000]
    assert cleared.lmp == pytest.approx([20, 100_020])
