"""A tree produces the losses of lines, finds the optimum of a single hub, and pays as that would."""

from dataclasses import replace
from random import Random

import pytest

from coordinator.market.central import solve_central
from coordinator.market.certificate import verify
from coordinator.market.clearing import Problem
from coordinator.market.coupling.congestion_rent import settle
from coordinator.market.coupling.session import combined_clearing
from coordinator.market.curved_losses import NOTABLE_ERROR_PER_MWH, PER_MWH, loss_error
from coordinator.market.errors import TreeMessageError
from coordinator.market.fixed_point import PRICE_BITS
from coordinator.market.offers import MICRO
from coordinator.market.tree.session import TreeSession
from protos.gridaccord.v1 import tree_pb2
from tests.coordinator.interval.tree.support import TreeNet
from tests.coordinator.interval.tree.test_agreement import TREE, check_paid, ring
from tests.coordinator.market.test_outages_and_losses import operated
from tests.coordinator.market.tree.test_optimum import random_tree, steps_of
from tests.support.coupling import couple, generator, interval, open_session, small_market
from tests.support.random_grids import Recipe, make_market

pytestmark = pytest.mark.slow


def check_like_one_hub(cut, market, in_tree, with_one_hub):
    """Both stop within 0.0015 per MWh at each line end. Negative prices allow several optima, which may differ."""
    own, flat = (combined_clearing(cut, one, steps_of(market))[1] for one in (in_tree, with_one_hub))
    errors = [loss_error(one.losses, one.flow_w(cut.network), 1.0 * one.price, market.rules) for one in (own, flat)]
    assert errors[0].price_per_mwh <= errors[1].price_per_mwh + NOTABLE_ERROR_PER_MWH
    if flat.price.min() >= 0:
        assert own.price / PER_MWH == pytest.approx(flat.price / PER_MWH, rel=1e-5, abs=0.01)
        assert in_tree.agreement.objective.per_h == pytest.approx(with_one_hub.agreement.objective.per_h, rel=2e-5)


def check_losses(seed):
    random = Random(seed)
    shape = {"shifters": seed % 3, "islands": 1 + (seed % 5 == 4), "links": seed % 2, "regions": random.randint(3, 6)}
    recipe = Recipe(seed=seed, buses=random.randint(8, 16), cut=random.choice(["connected", "scattered"]), **shape)
    first = operated(make_market(recipe), losses=True)
    cut = first.cut()
    session = TreeSession(cut, first.rules, random_tree(random, [*cut.interconnection.region_names]))
    flat = open_session(first)
    for number, market in enumerate([first, first.next_interval(1)]):
        outcome = session.couple(interval(number), steps_of(market))
        steps, clearing = combined_clearing(cut, outcome, steps_of(market))
        problem = Problem(market.network, steps, market.rules, clearing.losses)
        assert verify(problem, clearing).objective == outcome.agreement.objective
        watt = abs(clearing.price).max() / (MICRO << PRICE_BITS)
        central = solve_central(problem).objective_micro_per_h
        assert outcome.agreement.objective_micro_per_h == pytest.approx(central, rel=1e-8, abs=16 * watt)
        assert clearing.loss_w.sum() == pytest.approx(clearing.losses.true_w(clearing.flow_w(cut.network)).sum(), 0.02)
        check_like_one_hub(cut, market, outcome, flat.couple(interval(number), steps_of(market)))
        assert outcome.settlement == settle(open_session(market).public, outcome.public, 3600)
        for group in outcome.group_settlements:
            assert abs(group.rounding) <= 64 + 2 * watt * len(cut.tie_branches), "a group gets what its members get"


@pytest.mark.heavy(keep=["1"])
@pytest.mark.parametrize("seed", range(3))
def test_random_markets_with_losses_in_random_trees(seed):
    check_losses(seed)


@pytest.mark.heavy(keep=["8"])
@pytest.mark.sample(2)
@pytest.mark.parametrize("seed", range(3, 30))
def test_many_random_markets_with_losses(seed):
    check_losses(seed)


def rivals():
    """A ring of four regions. F hangs on it with two offers, whose prices differ by less than their marginal losses."""
    lines = [(0, 1, 0.1), (1, 2, 0.1), (2, 3, 0.1), (3, 0, 0.1), (3, 4, 0.1), (4, 5, 0.1), (5, 6, 0.1)]
    prices = {0: 53, 2: 54, 4: 51, 6: 49}
    offers = [generator(f"unit-{bus}", bus, (300 * 10**6, price)) for bus, price in prices.items()]
    market = small_market(lines, "ABCDFFF", offers, {1: 150 * 10**6, 5: 10**6})
    return operated(market, losses=True, resistance_pu=0.05)


def test_offers_in_a_region_that_hangs_on_one_bus_share_the_demand_as_with_one_hub():
    market = rivals()
    cut = market.cut()
    session = TreeSession(cut, market.rules, [["A", "B"], ["C", ["D", "F"]]])
    assert session.feeders == ["F"]
    for number in range(2):
        outcome = session.couple(interval(number), steps_of(market))
        check_like_one_hub(cut, market, outcome, open_session(market).couple(interval(number), steps_of(market)))
        assert outcome.clearings[4].price[[0, 2]] / PER_MWH == pytest.approx([51, 49], abs=1e-4)


def test_regions_state_no_curvature_below_a_hub_that_lacks_the_rule():
    market = rivals()
    session = TreeSession(market.cut(), market.rules, [["A", "B"], ["C", ["D", "F"]]])
    session.top.rules = replace(market.rules, has_curved_groups=False)
    outcome = session.couple(interval(), steps_of(market))
    assert all(gate.cost is None for gate in outcome.public.flowgates)
    assert all(clearing.loss_w.sum() > 0 for clearing in outcome.clearings)


def changed_on_the_way(monkeypatch, session, kind, receiver, change):
    send = session.send

    def changed(sent_kind, sender, to, data):
        if (sent_kind, to) == (kind, receiver) and data:
            message = getattr(tree_pb2, kind).FromString(data)
            change(message)
            data = message.SerializeToString()
        return send(sent_kind, sender, to, data)

    monkeypatch.setattr(session, "send", changed)


@pytest.mark.parametrize(
    ("kind", "receiver", "change", "problem"),
    [
        ("MemberResult", "G", lambda one: one.ClearField("from_loss_price"), "prices of losses on tie-lines"),
        ("MemberSubmission", "hub", lambda one: one.loss_rows.add(zone=99), "unknown zone"),
        ("MemberSubmission", "hub", lambda one: one.loss_rows.add(tie_line=[99], tie_slope=[1]), "unknown zone or tie"),
        ("MemberSubmission", "hub", lambda one: one.loss_rows.extend([*one.loss_rows]), "two rows"),
    ],
)
def test_false_messages_about_losses_are_refused(monkeypatch, kind, receiver, change, problem):
    market = operated(ring(), losses=True)
    session = TreeSession(market.cut(), market.rules, TREE)
    changed_on_the_way(monkeypatch, session, kind, receiver, change)
    with pytest.raises(TreeMessageError, match=problem):
        session.couple(interval(), steps_of(market))


@pytest.mark.heavy
def test_chains_with_losses_restart_pay_and_go_on_without_a_group():
    market = operated(ring(), losses=True)
    net = TreeNet(market, TREE, restarts=True)
    whole, flat = net.run(), couple(open_session(market), market)
    assert flat.objective > 1.002 * couple(open_session(ring()), ring()).objective
    assert whole.agreed.objective_micro_per_h == pytest.approx(flat.objective, rel=2e-5)
    check_paid(net, [whole])
    net.stopped = {"group 2"}
    assert net.run(market.next_interval(1)).excluded == (3, 4, 5)
