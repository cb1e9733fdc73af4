"""With losses, every way of clearing finds the prices of a cone program, and validators check the curvature."""

import random
from dataclasses import replace

import pytest

from benchmarks.books import split_book
from benchmarks.cases import load_case
from benchmarks.cone_dispatch import cone_optimum
from coordinator.interval.statements.decisions import Committed
from coordinator.interval.statements.topics import Step
from coordinator.interval.validator.rounding import is_same
from coordinator.market import row_costs
from coordinator.market.central import solve_central
from coordinator.market.central_solution import rounded_clearing
from coordinator.market.certificate import verify
from coordinator.market.clearing import Problem
from coordinator.market.coupling.hub import Hub
from coordinator.market.coupling.interval_state import PublicationWindow
from coordinator.market.coupling.session import CouplingSession, combined_clearing
from coordinator.market.coupling.wire import lasting_opening
from coordinator.market.curved_losses import loss_error
from coordinator.market.direct.fair_shares import shared_in_network
from coordinator.market.errors import CertificateError, ProtocolError
from coordinator.market.offers import MICRO
from protos.gridaccord.v1 import coupling_pb2 as pb
from tests.coordinator.market.test_outages_and_losses import change_votes, operated, prices
from tests.support.coupling import MW, couple, generator, interval, open_session, small_market
from tests.support.random_grids import Recipe, make_market
from topology.dc_builder import build_dc_network
from topology.regions import cut_network, regions_automatic

PRICE_TOLERANCE = 0.02
PGLIB = [
    "5_pjm",
    "14_ieee",
    "24_ieee_rts",
    "30_ieee",
    "30_as",
    "57_ieee",
    "60_c",
    "73_ieee_rts",
    "118_ieee",
    "200_activ",
]


@pytest.fixture
def with_validator(monkeypatch):
    """Let the hub adopt each of its results as another validator would."""
    clear = Hub.clear

    def checked(hub, submissions):
        result = clear(hub.copy(), submissions)
        hub.adopt(submissions, result)
        return result

    monkeypatch.setattr(Hub, "clear", checked)


def close_offers(regions="AB", local_price=31, resistance_pu=0.005):
    """Power from afar costs 30, and a line loses k * flow**2 with k = 0.00005 per MW."""
    offers = [generator("far", 0, (900 * MW, 30)), generator("local", 1, (900 * MW, local_price))]
    market = small_market([(0, 1, 0.1)], regions, offers, {1: 500 * MW})
    return operated(market, losses=True, resistance_pu=resistance_pu)


def cleared_centrally(problem):
    return rounded_clearing(problem, solve_central(problem, choose=shared_in_network, prices_last_mw=True))


@pytest.mark.usefixtures("with_validator")
@pytest.mark.parametrize("regions", ["AB", "AA", "central"])
def test_close_offers_share_the_demand(regions):
    """30 (1 + k f) = 31 (1 - k f), so the line carries 1 / (61 k) = 327.87 MW."""
    market = close_offers(regions[:2])
    problem = market.problem()
    clearing = cleared_centrally(problem) if regions == "central" else couple(open_session(market), market).clearing
    assert clearing.flow_w(market.network) / MW == pytest.approx([327.87], abs=0.1)
    assert prices(clearing) == pytest.approx([30, 31], abs=1e-6)


def test_equal_offers_at_two_distances_do_not_share_pro_rata():
    """Equal lines lead to both units, so equal flows lose the least, whatever the units' sizes."""
    offers = [generator("small", 0, (100 * MW, 30)), generator("large", 2, (300 * MW, 30))]
    market = operated(small_market([(0, 1, 0.1), (2, 1, 0.1)], "AAA", offers, {1: 120 * MW}), losses=True)
    for clearing in (cleared_centrally(market.problem()), couple(open_session(market), market).clearing):
        near_w, far_w = clearing.flow_w(market.network)
        assert near_w == pytest.approx(far_w, rel=1e-3)


def check_random_market(seed):
    draw = random.Random(seed)
    sizes = {"buses": draw.randint(3, 25), "extra_lines": draw.randint(0, 12), "regions": draw.randint(1, 3)}
    shares = {"supply_over_demand": draw.choice([1.05, 1.2, 2, 3]), "rated_share": draw.choice([0, 0.3, 0.9])}
    parts = {"shifters": draw.choice([0, 0, 1]), "links": draw.choice([0, 0, 1]), "demand_bids": draw.choice([0, 2])}
    market = operated(make_market(Recipe(seed, **sizes, **shares, **parts)), "n-1" if seed % 3 == 0 else (), True)
    session = open_session(market)
    for number in range(2):
        coupled = couple(session, market, number)
        reference = cone_optimum(coupled.problem)
        for clearing in (coupled.clearing, cleared_centrally(coupled.problem)):
            certificate = verify(coupled.problem, clearing)
            error = loss_error(clearing.losses, clearing.flow_w(market.network), 1.0 * clearing.price, market.rules)
            assert not error.misses_prices
            if reference.burned_mw < 1e-3:
                assert prices(clearing) == pytest.approx(reference.price, abs=PRICE_TOLERANCE)
                # Both programs are exact only to a few watts at the highest price.
                allowed = error.cost_per_h + certificate.gap_micro_per_h / MICRO + 8e-6 * max(prices(clearing)) + 0.01
                assert certificate.objective.per_h == pytest.approx(reference.cost_per_h, abs=allowed)
        market = market.next_interval(number)


@pytest.mark.heavy(keep=["8", "37", "49"])
@pytest.mark.usefixtures("with_validator")
@pytest.mark.sample(3, keep=[10, 30, 37])
@pytest.mark.parametrize("seed", range(130))
def test_random_markets_have_the_prices_and_the_stated_error(seed):
    check_random_market(seed)


@pytest.mark.heavy(keep=["57_ieee-n-1"])
@pytest.mark.parametrize("security", ["intact", "n-1"])
@pytest.mark.parametrize("name", PGLIB)
def test_prices_depend_on_neither_the_regions_nor_the_window_nor_the_round_limit(name, security):
    market = load_case(name)
    rules = market.problem.rules
    network = build_dc_network(market.case.operated_with("n-1" if security == "n-1" else (), True).grid)
    reference = cone_optimum(replace(market.problem, network=network))
    assert reference.burned_mw < 1e-3
    for regions, window_per_mwh, round_limit in ((1, 3, 50), (2, 0.1, 20), (3, 1000, 12)):
        cut = cut_network(network, regions_automatic(network, regions))
        steps = split_book(cut, market.tabulated.book, rules)
        window = PublicationWindow(round(window_per_mwh * MICRO))
        outcome = CouplingSession(cut, rules).couple(interval(), steps, window=window, round_limit=round_limit)
        table, clearing = combined_clearing(cut, outcome, steps)
        verify(Problem(network, table, rules), clearing)
        assert prices(clearing) == pytest.approx(reference.price, abs=PRICE_TOLERANCE)


def test_the_flows_of_the_interval_before_save_rounds():
    market = close_offers()
    session = open_session(market)
    first, second = (couple(session, market, number) for number in range(2))
    assert (second.outcome.rounds, first.outcome.rounds > 2) == (1, True)
    assert prices(second.clearing) == pytest.approx(prices(first.clearing), abs=1e-6)


def test_the_error_of_the_earlier_method_covers_its_distance_from_the_optimum():
    market = close_offers()
    market = replace(market, rules=replace(market.rules, has_curved_losses=False))
    problem = market.problem()
    solution = solve_central(problem)
    clearing = rounded_clearing(problem, solution)
    error = loss_error(clearing.losses, clearing.flow_w(market.network), 1.0 * clearing.price, market.rules)
    distance_per_h = abs(solution.objective_micro_per_h / MICRO - cone_optimum(problem).cost_per_h)
    assert error.misses_prices
    assert 1 < distance_per_h <= error.cost_per_h


@pytest.mark.usefixtures("with_validator")
def test_validators_refuse_a_result_with_another_curvature(monkeypatch):
    """The dispatch is then optimal at its prices, so only the check of the rows' costs can find the fault."""
    marginal = row_costs._marginal_micro
    monkeypatch.setattr(row_costs, "_marginal_micro", lambda costs, flow_w: marginal(costs, flow_w) + 0.1 * MICRO)
    monkeypatch.setattr(row_costs.CurvedProgram, "_error", lambda *_: 0)
    market = close_offers()
    with pytest.raises(CertificateError, match="its price is not its marginal cost"):
        couple(open_session(market), market)


@pytest.mark.parametrize(
    ("costs", "message"),
    [
        ({"centre_w": [1]}, "whole rows with a cost"),
        ({"row_fine": [0], "tie_weight": [1], "centre_w": [1], "price": [2**62], "curvature": [1]}, "out of range"),
    ],
)
def test_the_hub_names_a_region_with_malformed_costs(monkeypatch, costs, message):
    market = close_offers()
    session = open_session(market)
    change_votes(monkeypatch, session.regions[0], lambda vote: vote.loss_rows.add(zone=0, cost_rows=costs))
    with pytest.raises(ProtocolError, match=message) as error:
        couple(session, market)
    assert error.value.region == 0


def second_commitments(market):
    session = open_session(market)
    couple(session, market)
    tables = split_book(session.cut, market.tabulated().book, market.rules)
    regions = zip(session.regions, tables, strict=True)
    return session, [region.commit(interval(1), table, PublicationWindow()) for region, table in regions]


def test_invalid_first_rows_stop_no_other_region():
    session, (honest, other) = second_commitments(close_offers())
    message = pb.OfferCommitment.FromString(other)
    message.intervals[0].loss_rows[0].cost_rows.centre_w.append(1)
    commitments = [honest, message.SerializeToString()]
    session.hub.start(interval(1), commitments)
    session.regions[0].close_gate(dict(enumerate(commitments)))
    assert {gate.owner for gate in session.hub.gates if gate.cost} == {0}
    submission = pb.Submission.FromString(session.regions[0].submit())
    assert len(submission.intervals[0].flowgate_loading_fine) == len(session.hub.gates)


@pytest.mark.parametrize(
    ("field", "by", "signs"), [("row_fine", 1, True), ("row_fine", 99, False), ("centre_w", 1, False)]
)
def test_validators_of_a_region_accept_only_rounding_in_first_rows(field, by, signs):
    _, (commitment, _) = second_commitments(close_offers())
    message = pb.OfferCommitment.FromString(commitment)
    getattr(message.intervals[0].loss_rows[0].cost_rows, field)[0] += by
    own, other = (Committed(bytes(32), data).encode() for data in (commitment, message.SerializeToString()))
    assert is_same(Step.COMMIT, own, other) == signs


def test_the_hub_stores_no_rows_for_losses():
    opening = pb.RoundOpening(intervals=[{"round": 2, "tie_line": [1], "loss_rows": [{"zone": 1, "limit_w": 5}]}])
    (stored,) = pb.RoundOpening.FromString(lasting_opening(opening.SerializeToString())).intervals
    assert stored == pb.IntervalOpening(round=2, tie_line=[1])
