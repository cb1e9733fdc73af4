"""A tree finds the central optimum, proves it, and pays each region as the coupling without groups would."""

from __future__ import annotations

from collections.abc import Sequence
from random import Random

import numpy as np
import pytest

from benchmarks.books import split_book
from benchmarks.cases import load_case
from coordinator.market.central import solve_central
from coordinator.market.certificate import verify
from coordinator.market.clearing import Problem
from coordinator.market.coupling.congestion_rent import settle
from coordinator.market.coupling.interval_state import PublicationWindow
from coordinator.market.coupling.session import CouplingSession, combined_clearing
from coordinator.market.errors import RoundLimitError
from coordinator.market.fixed_point import PRICE_BITS
from coordinator.market.offers import MICRO, StepTable
from coordinator.market.tree import top
from coordinator.market.tree.layout import Tree, grouped
from coordinator.market.tree.session import TreeOutcome, TreeSession
from protos.gridaccord.v1 import tree_pb2
from tests.support.coupling import MW, generator, interval, small_market
from tests.support.exact_certificate import exact_check
from tests.support.random_grids import Market, Recipe, make_market
from topology.errors import GridError
from topology.regions import cut_network, regions_automatic


def checked(session: TreeSession, steps: Sequence[StepTable], number: int = 0, window: int = 3 * MICRO) -> TreeOutcome:
    """Couple an interval, and check it against the central program and the settlement without groups."""
    cut, rules = session.cut, session.rules
    outcome = session.couple(interval(number), steps, window=PublicationWindow(window))
    table, clearing = combined_clearing(cut, outcome, steps)
    problem, objective = Problem(cut.network, table, rules), outcome.agreement.objective
    assert verify(problem, clearing).objective == objective
    # Each binding row can leave a fraction of a watt to be rounded.
    rows = int(cut.network.components.max()) + 1 + len(outcome.congested) + len(cut.network.link_ids)
    watt = np.abs(np.append(clearing.price, clearing.shadow_price)).max() / (MICRO << PRICE_BITS)
    central = solve_central(problem).objective_micro_per_h
    assert abs(objective.micro_per_h - central) <= 1e-8 * abs(central) + rows * watt + 1

    money = outcome.settlement
    assert money == settle(CouplingSession(cut, rules).public, outcome.public, 3600)
    assert money.total == 0
    for group in outcome.group_settlements:
        assert abs(group.rounding) <= 64 + 2 * watt * len(cut.tie_branches), "a group gets what its members get"
    return outcome


def steps_of(market: Market) -> list[StepTable]:
    return split_book(market.cut(), market.tabulated().book, market.rules)


def random_tree(random: Random, names: list[str]) -> Tree:
    """Return a tree of any shape, whose groups need not be connected."""
    members: list[str | Tree] = [*random.sample(names, len(names))]
    for _ in range(len(names) // 2):
        size = random.randint(1, 3)
        members = [*members[size:], members[:size]]
    return members


def check_random_market(seed: int) -> None:
    random = Random(seed)
    recipe = Recipe(
        seed=seed,
        buses=random.randint(8, 24),
        extra_lines=random.randint(0, 12),
        parallel=random.randint(0, 2),
        negative_reactances=random.randint(0, 1),
        shifters=random.randint(0, 2),
        islands=random.choice([1, 1, 2]),
        links=random.randint(0, 2),
        regions=random.randint(3, 7),
        cut=random.choice(["connected", "scattered"]),
        supply_over_demand=random.choice([0.8, 1.8, 3.0]),
        demand_bids=random.randint(0, 2),
        fixed_injections=random.randint(0, 2),
        equal_prices=random.random() < 0.5,
    )
    market = make_market(recipe)
    cut = market.cut()
    session = TreeSession(cut, market.rules, random_tree(random, [*cut.interconnection.region_names]))
    outcome = checked(session, steps_of(market))
    table, clearing = combined_clearing(cut, outcome, steps_of(market))
    exact = exact_check(Problem(market.network, table, market.rules), clearing)
    assert not exact.broken
    assert exact.gap is not None
    assert outcome.agreement.gap_micro_per_h * MICRO >= exact.gap
    checked(session, steps_of(market.next_interval(1)), 1, random.choice([0, 3 * MICRO]))


@pytest.mark.heavy(keep=["4"])
@pytest.mark.parametrize("seed", range(6))
def test_random_markets_in_random_trees(seed: int) -> None:
    check_random_market(seed)


@pytest.mark.slow
def test_a_congested_pglib_case_in_a_deep_tree(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(top, "FEW_STEPS", 5)
    market = load_case("118_ieee__api")
    network, rules = market.problem.network, market.problem.rules
    cut = cut_network(network, regions_automatic(network, 9))
    session = TreeSession(cut, rules, 2)
    outcome = checked(session, split_book(cut, market.tabulated.book, rules))
    assert any(hub.name.count(".") == 1 for hub in session.hubs), "a group is in a group"
    assert any(hub.shared.tie_shadow_price[hub.network.inner_ties].any() for hub in session.hubs[:-1])
    assert any(clearing.shadow_price.any() for clearing in outcome.clearings)


def feeder(limit_mw: float) -> Market:
    """Return the regions A - B - C in a row. A and B offer at the same price, and C has the demand."""
    offers = [generator("a", 0, (30 * MW, 20)), generator("b", 1, (10 * MW, 20)), generator("c", 2, (50 * MW, 22))]
    return small_market([(0, 1, 0.1), (1, 2, 0.1)], "ABC", offers, {2: 20 * MW}, limits_mw={0: limit_mw})


def test_equal_offers_of_a_group_become_one_step_and_share_pro_rata() -> None:
    market = feeder(100)
    outcome = checked(TreeSession(market.cut(), market.rules, [["A", "B"], "C"]), steps_of(market))
    assert tree_pb2.MemberResult.FromString(outcome.proof["group 1"].result).accepted_w == [20 * MW]
    assert [one.accepted_w[0] for one in outcome.clearings] == [15 * MW, 5 * MW, 0]


def test_the_rent_of_an_inner_tie_line_stays_in_its_group() -> None:
    market = feeder(4)
    outcome = checked(TreeSession(market.cut(), market.rules, [["A", "B"], "C"]), steps_of(market))
    whole, inner = outcome.group_settlements
    assert [one.total for one in whole.transfers] == [14 * 22 * MICRO, -14 * 22 * MICRO]
    assert inner.received == 14 * 22 * MICRO
    half_rent = 4 * (22 - 20) // 2
    assert [one.total // MICRO for one in inner.transfers] == [4 * 20 + half_rent, 10 * 22 + half_rent]


def test_the_round_limit_names_the_reason() -> None:
    market = feeder(4)
    with pytest.raises(RoundLimitError, match="still objecting: "):
        TreeSession(market.cut(), market.rules, [["A", "B"], "C"]).couple(interval(), steps_of(market), round_limit=1)


@pytest.mark.parametrize("size", [2, 3, 10, 40])
@pytest.mark.parametrize("lines", [0, 29])
def test_no_group_is_larger_than_asked(size: int, lines: int) -> None:
    names = [chr(65 + number) for number in range(30)]
    market = small_market([(bus, bus + 1, 0.1) for bus in range(lines)], "".join(names), [], {})

    def regions(tree: Tree) -> list[str]:
        assert 2 <= len(tree) <= size
        return [name for one in tree for name in ([one] if isinstance(one, str) else regions(one))]

    assert sorted(regions(grouped(market.cut().interconnection, size))) == names


@pytest.mark.parametrize(
    ("groups", "problem"),
    [
        (1, "cannot have 1 members"),
        (2.5, "2.5 is not a group"),
        ("ABC", "'ABC' is not a group"),
        ([["A", "B"], [], "C"], "is not a group"),
        ([["A", "B"], 3], "3 is not a group"),
        ([["A", "B"]], "region C is listed 0 times"),
        ([["A", "B"], "C", "A"], "region A is listed 2 times"),
        ([["A", "B"], "D"], "there is no region D"),
    ],
)
def test_a_wrong_tree_is_refused(groups: int | Tree, problem: str) -> None:
    market = feeder(4)
    with pytest.raises(GridError, match=problem):
        TreeSession(market.cut(), market.rules, groups)
