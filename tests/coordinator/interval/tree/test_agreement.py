"""Intervals on the chains of a tree: the central optimum, the payments of a single hub, and validators that restart."""

from __future__ import annotations

from collections import Counter
from dataclasses import replace
from random import Random

import pytest

from coordinator.escrow.chain.finalized import hub_books
from coordinator.interval.chain.region import GRID_CHANGE, OUTAGE, RegionIntervals
from coordinator.interval.statements.decisions import Transfer
from coordinator.interval.statements.grids import GridChange
from coordinator.interval.statements.outages import Outage
from coordinator.interval.validator.tree.audit import joined
from coordinator.ledger.machine.invariants import check_books
from coordinator.market.central import solve_central
from coordinator.market.coupling.congestion_rent import settle
from coordinator.market.errors import CertificateError, ProtocolError
from coordinator.market.tree.layout import TOP
from tests.coordinator.interval.tree.support import OPENS_S, TreeNet
from tests.coordinator.market.tree.test_optimum import random_tree
from tests.support.coupling import MW, generator, small_market
from tests.support.random_grids import Recipe, make_market

pytestmark = pytest.mark.slow

TREE = [[["A", "B"], "C"], ["D", "E", "F"], "G"]


def ring():
    """Return seven regions in a ring, with a link from A to D. A line inside A and the tie-line E-F are congested."""
    lines = [(7, 0, 0.1), *((bus, (bus + 1) % 7, 0.1) for bus in range(7))]
    offers = [generator(f"g{bus}", bus, (40 * MW, 20 + 5 * bus), (60 * MW, 60 + bus)) for bus in range(7)]
    offers.append(generator("cheap", 7, (200 * MW, 5)))
    demand_w = dict.fromkeys(range(7), 30 * MW)
    return small_market(lines, "ABCDEFGA", offers, demand_w, limits_mw={0: 90, 5: 5}, links=[(0, 3, -10, 10)])


def check_optimal(whole, market):
    central = solve_central(market.problem()).objective_micro_per_h
    assert whole.excluded == ()
    assert whole.agreed.objective_micro_per_h == pytest.approx(central, rel=1e-7, abs=1e5)


def check_paid(net, agreements):
    """Check that each region has got what a single hub would have paid, and that no group keeps more than rounding."""
    due = Counter()
    for whole in agreements:
        due.update({one.region: one.total for one in settle(net.tree.public, whole.outcome, 3600).transfers})
    assert {name: net.neutral(name) for name in net.regions} == due
    assert net.all_money() == 0
    for name in net.tree.groups.keys() - {TOP}:
        assert abs(net.neutral(name) + hub_books(net.chains[name].state).held("EUR")) < 10**5
    for chain in net.chains.values():
        check_books(chain.state.tree)


@pytest.mark.heavy
def test_three_levels_reach_the_central_optimum_and_pay_like_one_hub():
    net, later = TreeNet(ring(), TREE), ring().next_interval(1)
    first, second = net.run(), net.run(later)
    check_optimal(first, ring())
    check_optimal(second, later)
    check_paid(net, [first, second])
    assert {
        gate.branch for gate, price in zip(first.outcome.flowgates, first.outcome.shadow_price, strict=True) if price
    } == {"L0", "L5"}
    assert first.outcome.link_w.tolist() == [10 * MW]
    positions = (RegionIntervals.of(net.chains[name].state.view).positions(net.target) for name in net.regions)
    assert sum(one.power_w for own in positions for one in own.values()) == 0


@pytest.mark.heavy
def test_flowgates_last_for_a_session_and_save_rounds():
    net, rounds = TreeNet(ring(), TREE, session_intervals=2), []
    for _ in range(3):
        net.run()
        rounds.append(RegionIntervals.of(net.chains["A"].state.view).scheduled_topic.round)
    assert rounds[1] == 1 < min(rounds[0], rounds[2])
    assert len([*net.hub().records.items(b"watched/")]) == 1 + len(TREE), "earlier intervals leave nothing"


@pytest.mark.heavy
def test_a_validator_that_restarts_after_every_block_signs_the_same():
    net = TreeNet(ring(), TREE, restarts=True)
    check_optimal(net.run(), ring())
    check_optimal(net.run(), ring())


@pytest.mark.heavy
@pytest.mark.sample(1)
@pytest.mark.parametrize("seed", range(4))
def test_random_markets_in_random_trees(seed):
    random = Random(seed)
    recipe = Recipe(
        seed=seed,
        buses=random.randint(8, 16),
        extra_lines=random.randint(0, 8),
        shifters=random.randint(0, 2),
        islands=random.choice([1, 1, 2]),
        links=random.randint(0, 2),
        regions=random.randint(3, 5),
        supply_over_demand=random.choice([0.8, 1.8, 3.0]),
        equal_prices=random.random() < 0.5,
    )
    market = make_market(recipe)
    net = TreeNet(market, random_tree(random, [*market.cut().interconnection.region_names]), collateral=10**13)
    whole = net.run()
    check_optimal(whole, market)
    check_paid(net, [whole])


@pytest.mark.heavy
def test_the_audit_refuses_a_group_that_departs_from_the_hub_above():
    net = TreeNet(ring(), TREE)
    net.run(), net.run(ring().next_interval(1))
    earlier, found = net.agreements.values()
    one = found["group 2"]
    owner = one.agreed.owners[0]
    richer = replace(one, agreed=replace(one.agreed, owners=(Transfer(owner.name, owner.amount - 1),)))
    with pytest.raises(ProtocolError, match="group 2 pays its members another amount"):
        joined(net.tree, found | {"group 2": richer}, 3600)
    with pytest.raises(CertificateError, match="group 2"):
        joined(net.tree, found | {"group 2": replace(one, exchanges=earlier["group 2"].exchanges)}, 3600)


def test_a_region_in_a_tree_refuses_changes_of_its_grid():
    region = TreeNet(ring(), TREE).chains["A"]
    requests = (
        (OUTAGE, Outage("tie-L1", OPENS_S, True).encode()),
        (GRID_CHANGE, GridChange("works", OPENS_S, buses=("new",)).encode()),
    )
    assert region.block(*requests, signer="bob") == ["in_tree", "in_tree"]
