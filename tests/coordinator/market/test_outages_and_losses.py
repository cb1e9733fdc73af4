"""Coupling with outages and losses equals an independent central program, and its certificate refuses changes."""

import random
from dataclasses import replace

import numpy as np
import pytest
from hypothesis import example, given, settings

from benchmarks.books import split_book
from benchmarks.secure_dispatch import excess_after_outages_mw, outage_factors, secure_optimum
from coordinator.market.central import solve_central
from coordinator.market.central_solution import rounded_clearing
from coordinator.market.certificate import verify
from coordinator.market.coupling.congestion_rent import settle
from coordinator.market.direct.alone import clear_alone
from coordinator.market.errors import CertificateError, ProtocolError
from coordinator.market.fixed_point import PRICE_BITS
from coordinator.market.losses import Losses
from coordinator.market.offers import MICRO
from coordinator.market.outages import NO_OUTAGE_LIMITS
from protos.gridaccord.v1 import coupling_pb2 as pb
from tests.coordinator.market.test_excluded_region import ZERO, Consortium
from tests.support.coupling import MW, couple, generator, open_session, small_market
from tests.support.random_grids import Recipe, make_market, recipes
from topology.dc_builder import build_dc_network
from topology.errors import GridError
from topology.grid import Ratings
from topology.region_files import decode_interconnection, decode_region, encode_interconnection, encode_region


def operated(market, security=(), losses=False, emergency=1.3, resistance_pu=None):
    """Return the market with outages or losses. Emergency ratings are a multiple of the normal ones."""

    def changed(branch):
        normal = branch.ratings.normal_mw
        resistance = abs(branch.reactance_pu) / 10 if resistance_pu is None else resistance_pu
        return replace(branch, ratings=Ratings(normal, None, normal and normal * emergency), resistance_pu=resistance)

    grid = replace(market.grid, branches=tuple(map(changed, market.grid.branches)), security=security, losses=losses)
    return replace(market, grid=grid, network=build_dc_network(grid, "matpower"))


def prices(clearing):
    return (clearing.price / (MICRO << PRICE_BITS)).tolist()


def two_lines(regions="AB", cheap=10, dear=50):
    """A cheap unit feeds 150 MW over two equal lines of 100 MW. A dear unit stands at the load."""
    offers = [generator("cheap", 0, (300 * MW, cheap)), generator("dear", 1, (300 * MW, dear))]
    return small_market([(0, 1, 0.1), (0, 1, 0.1)], regions, offers, {1: 150 * MW}, limits_mw={0: 100, 1: 100})


@pytest.mark.parametrize("regions", ["AB", "AA"])
def test_one_of_two_lines_must_carry_everything(regions):
    market = operated(two_lines(regions), "n-1", emergency=1.2)
    session = open_session(market)
    coupled = couple(session, market)
    assert coupled.objective == (120 * 10 + 30 * 50) * MICRO
    assert prices(coupled.clearing) == pytest.approx([10, 50])
    money = settle(session.public, coupled.outcome.public, 3600)
    assert sum(money.tie_rent.values()) == (120 * 40 * MICRO if regions == "AB" else 0)


def test_only_listed_outages_count():
    market = two_lines()
    branches = (market.grid.branches[0], replace(market.grid.branches[1], ratings=Ratings(200)))
    market = replace(market, grid=replace(market.grid, branches=branches))
    weak, strong = (operated(market, (name,), emergency=1.0) for name in ("L0", "L1"))
    assert couple(open_session(weak), weak).objective == 150 * 10 * MICRO
    assert couple(open_session(strong), strong).objective == (100 * 10 + 50 * 50) * MICRO
    with pytest.raises(GridError, match="there is no electric branch L11; did you mean L1"):
        operated(market, ("L11",))


def ring():
    """Two paths join the regions. The line 2-3 of B must survive the outage of 0-1 in A; both are private."""
    lines = [(0, 1, 0.1), (1, 2, 0.1), (2, 3, 0.1), (0, 4, 0.1), (4, 5, 0.1), (5, 3, 0.1)]
    offers = [generator("cheap", 0, (300 * MW, 10)), generator("dear", 3, (300 * MW, 50))]
    return operated(small_market(lines, "AABBAB", offers, {3: 150 * MW}, limits_mw={5: 100}), ("L0",), emergency=1.1)


def test_a_private_outage_limits_a_private_line_of_another_region():
    market = ring()
    coupled = couple(open_session(market), market)
    assert coupled.objective == (110 * 10 + 40 * 50) * MICRO
    assert {gate.branch for gate in coupled.outcome.public.flowgates} == {"L0", "L5"}


@pytest.mark.heavy
@settings(max_examples=15)
@given(recipes(most_buses=16))
def test_secure_coupling_equals_an_independent_program(recipe):
    market = operated(make_market(replace(recipe, must_flow_links=0, zero_capacity_lines=0)), "n-1")
    session = open_session(market)
    for number in range(2):
        coupled = couple(session, market, number)
        certificate = verify(coupled.problem, coupled.clearing)
        allowed = certificate.gap_micro_per_h / MICRO + 0.02 + 64e-6 * max(map(abs, prices(coupled.clearing)))
        assert coupled.objective / MICRO == pytest.approx(secure_optimum(coupled.problem).cost_per_h, 1e-6, allowed)
        assert abs(settle(session.public, coupled.outcome.public, 3600).rounding) < MICRO
        market = market.next_interval(number)


@pytest.mark.slow
@settings(max_examples=15)
@example(
    Recipe(
        142,
        13,
        1,
        links=1,
        regions=1,
        cut="each",
        generators=1,
        generating_buses=3,
        supply_over_demand=3.0,
        demand_bids=1,
    )
)
@given(recipes(most_buses=16, gentle=True))
def test_losses_are_produced_within_two_percent_at_any_prices(recipe):
    market = operated(make_market(recipe), "n-1" if recipe.seed % 3 == 0 else (), losses=True)
    session = open_session(market)
    coupled = couple(session, market)
    verify(coupled.problem, coupled.clearing)
    resistance_pu = np.array([branch.resistance_pu for branch in market.grid.branches])
    true_w = resistance_pu @ (coupled.clearing.flow_w(market.network) / 1e8) ** 2 * 1e8
    produced_w = coupled.problem.steps.injection_w(coupled.clearing.accepted_w).sum()
    losses = coupled.clearing.losses
    assert abs(produced_w - true_w) <= 0.02 * true_w + 128 * len(losses.loss_w) + losses.violation_w.sum()
    assert losses.violation_w.max() <= 64 or max(map(abs, prices(coupled.clearing))) > 50_000
    central = solve_central(replace(coupled.problem, losses=coupled.clearing.losses))
    assert coupled.objective == pytest.approx(central.objective_micro_per_h, 1e-6, 7 * MICRO)
    assert abs(settle(session.public, coupled.outcome.public, 3600).rounding) < MICRO


@pytest.mark.parametrize("price", [10, 0, -30])
@pytest.mark.parametrize("regions", ["AB", "AA"])
def test_the_load_pays_for_marginal_losses_and_no_price_invents_any(regions, price):
    """Each line carries about 75 MW and loses 0.01 * 75**2 / 100 MW. One more MW loses 1.5 % more."""
    market = operated(two_lines(regions, cheap=price), losses=True, resistance_pu=0.01)
    clearing = couple(open_session(market), market).clearing
    assert clearing.loss_w.sum() == pytest.approx(2 * 0.01 * 75.3**2 / 100 * MW, 0.015)
    assert prices(clearing) == pytest.approx([price, price * 1.015], abs=0.01)
    assert clearing.losses.surplus_exact() / (MICRO**2 << PRICE_BITS) == pytest.approx(price * 1.134, abs=0.5)


def test_marginal_losses_forget_the_flows_from_before_a_limit():
    """Two full lines lose 2 * 0.01 * 50**2 / 100 MW, half at 10 and half at 50. Prices collect that once more."""
    offers = [generator("cheap", 0, (300 * MW, 10)), generator("dear", 1, (300 * MW, 50))]
    market = small_market([(0, 1, 0.1), (0, 1, 0.1)], "AA", offers, {1: 200 * MW}, limits_mw={0: 50, 1: 50})
    market = operated(market, losses=True)
    losses = couple(open_session(market), market).clearing.losses
    assert losses.surplus_exact() / (MICRO**2 << PRICE_BITS) == pytest.approx(15, 0.01)


def test_outdated_slopes_cost_no_round_if_losses_are_free():
    """A line loses 1 MW at 100 MW. At 110 MW, it loses 1.21 MW, and the tangent gives 1.2 MW, which is near enough."""
    market = operated(two_lines("AA"), losses=True, resistance_pu=0.01)
    rows = Losses.first(market.network).following(np.full(2, 100 * MW), market.rules)
    moved_w = np.full(2, 110 * MW)
    assert rows.following(moved_w, market.rules).around_w == pytest.approx(110 * MW, 0.001)
    assert rows.following(moved_w, market.rules, is_priced=False) is None


@pytest.mark.slow
@pytest.mark.parametrize("seed", [6, 21, 27, 63])
def test_marginal_losses_recover_from_a_round_with_too_few_offers(seed):
    draw = random.Random(seed)
    sizes = {"buses": draw.randint(5, 30), "extra_lines": draw.randint(1, 14), "regions": draw.randint(1, 4)}
    recipe = Recipe(seed, **sizes, supply_over_demand=draw.choice([1.2, 2, 3]), rated_share=draw.choice([0.3, 0.9]))
    market = operated(make_market(recipe), "n-1", losses=True)
    clearing = couple(open_session(market), market).clearing
    assert clearing.losses.limit_w.sum() == pytest.approx(clearing.loss_w.sum(), 0.2)


def test_losses_that_nothing_can_produce_are_declared():
    """A phase shifter drives a flow around a ring without any unit."""
    market = operated(small_market([(0, 1, 0.1), (0, 1, 0.1)], "AB", [], {}, shifts_deg={0: 5}), losses=True)
    coupled = couple(open_session(market), market)
    assert coupled.clearing.losses.violation_w.sum() == pytest.approx(2 * 0.01 * 43.6**2 / 100 * MW, 0.02)
    assert verify(coupled.problem, coupled.clearing).objective_micro_per_h == coupled.objective


MESHED = Recipe(seed=5, buses=16, extra_lines=12, shifters=1, supply_over_demand=3.0, rated_share=0.9)


@pytest.fixture(scope="module")
def meshed():
    market = operated(make_market(MESHED), "n-1", losses=True)
    coupled = couple(open_session(market), market)
    verify(coupled.problem, coupled.clearing)
    assert coupled.clearing.outages.shadow_price.any()
    return coupled


def with_outages(clearing, **changes):
    return replace(clearing, outages=replace(clearing.outages, **changes))


def with_losses(clearing, **changes):
    return replace(clearing, losses=replace(clearing.losses, **changes))


MUTATIONS = {
    "factor": (lambda c: with_outages(c, factor=c.outages.factor + (1 << 20)), "does not follow"),
    "factor without a price": (
        lambda c: with_outages(c, factor=c.outages.factor // (2 - (c.outages.shadow_price != 0))),
        "its factor is",
    ),
    "other outage": (lambda c: with_outages(c, outage=np.roll(c.outages.outage, 1)), "."),
    "unknown line": (lambda c: with_outages(c, line=c.outages.line + 1000), "does not have"),
    "outage price": (lambda c: with_outages(c, shadow_price=c.outages.shadow_price // 2), "does not follow"),
    "declared overload": (lambda c: with_outages(c, violation_w=c.outages.violation_w + MW), "gap"),
    "no limits": (lambda c: replace(c, outages=NO_OUTAGE_LIMITS), "does not follow"),
    "loss factors": (lambda c: with_losses(c, around_w=c.losses.around_w * 11 // 10), "does not follow"),
    "level of losses": (lambda c: with_losses(c, limit_w=c.losses.limit_w + 1000), "its loss factors give"),
    "place of losses": (lambda c: with_losses(c, near_w=np.roll(c.losses.near_w, 1)), "injection minus"),
    "loss price": (lambda c: with_losses(c, shadow_price=c.losses.shadow_price * 2), "does not follow"),
    "losses": (lambda c: with_losses(c, loss_w=c.losses.loss_w + 1000), "injections sum"),
    "resistances": (
        lambda c: with_losses(c, ends=c.losses.ends._replace(resistance=c.losses.ends.resistance + 1)),
        "resistances",
    ),
    "no losses": (lambda c: replace(c, losses=None), "resistances"),
}


@pytest.mark.parametrize("name", MUTATIONS)
def test_the_certificate_refuses_a_mutation(meshed, name):
    mutate, message = MUTATIONS[name]
    with pytest.raises(CertificateError, match=message):
        verify(meshed.problem, mutate(meshed.clearing))


def test_the_certificate_refuses_an_optimum_that_ignores_outages_or_losses():
    market = operated(make_market(MESHED), "n-1", losses=True)
    problem, network = market.problem(), market.network
    insecure = replace(problem, network=replace(network, security=None))
    with pytest.raises(CertificateError, match=r"after the outage of .* emergency rating"):
        verify(problem, rounded_clearing(insecure, solve_central(insecure)))
    losses = solve_central(problem).losses
    half = replace(problem, losses=replace(losses, around_w=losses.around_w // 2, limit_w=losses.limit_w // 4))
    with pytest.raises(CertificateError, match="its lines lose"):
        verify(problem, rounded_clearing(half, solve_central(half)))


def change_votes(monkeypatch, agent, change):
    honest = agent.vote

    def vote(state):
        message = pb.Vote.FromString(honest(state))
        change(message.intervals[0])
        return message.SerializeToString()

    monkeypatch.setattr(agent, "vote", vote)


def test_the_hub_names_a_region_that_states_a_false_factor_for_a_foreign_line(monkeypatch):
    def inflate(vote):
        for limit in vote.outage_limits:
            limit.factor *= 2

    market = ring()
    session = open_session(market)
    change_votes(monkeypatch, session.regions[0], inflate)
    with pytest.raises(ProtocolError, match="does not follow from the two rows") as error:
        couple(session, market)
    assert error.value.region == 0


@pytest.mark.parametrize(
    ("change", "message"),
    [
        (lambda vote: vote.loss_rows.add(zone=1), "losses of another region"),
        (lambda vote: vote.loss_rows.add(zone=0, row_fine=[1] * 9), "own boundary buses"),
        (lambda vote: vote.loss_rows.add(zone=0, range_w=2**60), "out of range"),
        (lambda vote: vote.outage_reach_w.extend([1] * 9), "each of its boundary buses"),
        (lambda vote: vote.outage_limits.add(line="L9", outage="L0"), "publish both lines"),
    ],
)
def test_the_hub_names_a_region_with_malformed_rows(monkeypatch, change, message):
    market = operated(two_lines(), "n-1", losses=True)
    session = open_session(market)
    change_votes(monkeypatch, session.regions[0], change)
    with pytest.raises(ProtocolError, match=message) as error:
        couple(session, market)
    assert error.value.region == 0


@pytest.mark.slow
def test_other_hub_nodes_follow_and_the_others_stay_secure_without_a_region():
    market = operated(make_market(MESHED), "n-1", losses=True)
    consortium = Consortium(market)
    first = consortium.couple(market)
    assert consortium.couple(market, 1) == pytest.approx(first, 0.01)
    consortium.openings.clear()
    consortium.couple(market, 2, silent={1: ZERO})
    region = consortium.cut.regions[1]
    alone = clear_alone(region, split_book(consortium.cut, market.tabulated().book, market.rules)[1], market.rules)
    flow_mw = alone.clearing.flow_w(region.network) / MW
    assert excess_after_outages_mw(region.network, flow_mw, *outage_factors(region.network)).max(initial=0) < 1e-4


def test_grid_files_keep_outages_and_resistances():
    cut = operated(make_market(MESHED), ("L1", "L20"), losses=True).cut()
    public, region = encode_interconnection(cut.interconnection), encode_region(cut.regions[0])
    assert encode_interconnection(decode_interconnection(public, "")) == public
    found = decode_region(region, "").network
    assert found.resistance.tolist() == cut.regions[0].network.resistance.tolist()
    assert found.security.flow_max_w.tolist() == cut.regions[0].network.security.flow_max_w.tolist()
