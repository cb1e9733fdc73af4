"""Equal offers are curtailed in proportion to their power, by every way of clearing and in any order."""

from dataclasses import replace
from random import Random

import numpy as np
import pytest

from benchmarks.books import split_book
from coordinator.market.coupling.session import CouplingSession, combined_table
from coordinator.market.fixed_point import PRICE_BITS
from coordinator.market.offers import MICRO, MarketRules
from tests.coordinator.market.test_kinds_of_limits import with_sums
from tests.coordinator.market.test_never_refused import alone, check_market, direct, flat, tree
from tests.coordinator.market.test_outages_and_losses import operated
from tests.support.coupling import generator, interval, small_market
from tests.support.random_grids import Recipe, make_market
from topology.dc_builder import build_dc_network
from topology.units import UNLIMITED_W

KW = 1_000
WAYS = {"direct": None, "flat": flat, "tree": tree, "alone": alone}


def permuted(market, seed):
    """Return the same market with its buses, lines, regions and offers in another order."""
    random, grid = Random(seed), market.grid
    order = random.sample(range(len(grid.buses)), len(grid.buses))
    lines = tuple(random.sample(grid.branches, len(grid.branches)))
    grid = replace(grid, buses=tuple(grid.buses[bus] for bus in order), branches=lines)
    return replace(
        market,
        grid=grid,
        network=build_dc_network(grid, "matpower"),
        region_of_bus=tuple(market.region_of_bus[bus] for bus in order),
        offers=tuple(random.sample(market.offers, len(market.offers))),
    )


def cleared(market, way):
    """Return the cost, and for each bus by its number the accepted power of the steps at price 0, and the LMP."""
    steps = market.problem().steps
    if way == "direct":
        cost, found = direct(market)
        lmp = found.lmp
    else:
        cost, found = WAYS[way](market)
        lmp = found.price / (MICRO << PRICE_BITS)
        if way != "alone":
            steps = combined_table(market.cut(), split_book(market.cut(), market.tabulated().book, market.rules))
    free_w = np.bincount(steps.bus, found.accepted_w * (steps.price_micro_per_mwh == 0), len(lmp))
    order = np.argsort([int(bus) for bus in market.network.bus_ids])
    return cost, free_w[order], lmp[order]


def street(limits_kw, roofs_kw=(30, 60, 10, 20), regions="ABBCD", demand_kw=500):
    """Return a bus with demand and a plant at 100, and four roofs: 0 - 1 - 2, and 1 - 3 - 4."""
    roofs = [generator(f"roof {bus}", bus, (kw * KW, 0)) for bus, kw in enumerate(roofs_kw, 1)]
    lines, limits = [(0, 1, 0.1), (1, 2, 0.2), (1, 3, 0.1), (3, 4, 0.3)], {k: kw / KW for k, kw in limits_kw.items()}
    offers = [generator("plant", 0, (900 * KW, 100)), *roofs]
    return small_market(lines, regions, offers, {0: demand_kw * KW}, limits_mw=limits)


@pytest.mark.parametrize("way", ["direct", "flat", pytest.param("tree", marks=pytest.mark.slow), "alone"])
@pytest.mark.parametrize(
    ("market", "roofs_kw", "lmp"),
    [
        (street({0: 60}), [15, 30, 5, 10], [100, 0, 0, 0, 0]),
        (street({2: 12}, regions="ABBBB"), [30, 60, 4, 8], [100, 100, 100, 0, 0]),
        (street({}, demand_kw=30), [7.5, 15, 2.5, 5], [0] * 5),
        # The last roof cannot have its half. The others share what it leaves.
        (street({0: 60, 3: 5}), [16.5, 33, 5.5, 5], [100, 0, 0, 0, 0]),
        (street({0: 60, 1: 24, 3: 5}, regions="ABBBB"), [23.25, 24, 7.75, 5], [100, 0, 0, 0, 0]),
    ],
)
def test_equal_offers_share_in_proportion_whatever_their_order(way, market, roofs_kw, lmp):
    for seed in range(1, 3):
        cost, free_w, price = cleared(permuted(market, seed), way)
        assert free_w[1:] == pytest.approx(np.array(roofs_kw) * KW, abs=1)
        assert price == pytest.approx(lmp, abs=1e-6)
        assert cost == pytest.approx(100 * (market.demand_w["0"] - KW * sum(roofs_kw)), abs=1)


def test_in_a_tree_a_feeder_claims_only_the_power_that_its_own_limits_let_out():
    """Of its 30 kW, the feeder C can export 15."""
    free_w = cleared(street({0: 63, 3: 5}, regions="ABBCC"), "tree")[1]
    assert free_w[1:].tolist() == [18 * KW, 36 * KW, 4 * KW, 5 * KW]


@pytest.mark.parametrize("way", ["flat", "tree", "alone"])
def test_rounding_the_shares_of_many_roofs_overloads_no_lane(way):
    """The roofs of two lanes alternate, and each share ends in half a watt."""
    lines = [(0, 1, 0.1), (0, 2, 0.1), *((1 + bus % 2, bus, 0.1) for bus in range(3, 403))]
    offers = [generator("plant", 0, (9000 * KW, 100)), *(generator(f"{k}", k, (5 * KW, 0)) for k in range(3, 403))]
    market = small_market(lines, "A" + "B" * 402, offers, {0: 2000 * KW}, limits_mw={0: 0.5001, 1: 0.5001})
    free_w = cleared(market, way)[1][3:]
    assert {*free_w} == {2500, 2501}
    assert free_w[::2].sum() == free_w[1::2].sum() == 500_100


@pytest.mark.parametrize("way", ["flat", "tree", "alone"])
def test_losses_are_free_behind_a_full_line_so_all_roofs_are_equal(way):
    market = operated(street({0: 60}, regions="ABBBB"), losses=True, resistance_pu=20.0)
    if way == "alone":
        market = replace(market, offers=market.offers[1:], demand_w={"0": 50 * KW})
    shares = cleared(market, way)[1][1:] / [30, 60, 10, 20] / KW
    assert shares == pytest.approx([shares[0]] * 4, abs=2e-4)
    assert shares[0] != pytest.approx(0.5, abs=1e-3), "the roofs also produce the losses"


@pytest.mark.filterwarnings("error")
def test_a_priced_limit_with_one_side_leaves_the_shares_equal():
    market = with_sums(street({3: 5}), ({"L0": 1}, -60 * KW, UNLIMITED_W))
    assert cleared(market, "direct")[1][1:] == pytest.approx([16_500, 33_000, 5_500, 5_000], abs=1)


def test_a_region_publishes_an_offer_that_equals_the_marginal_one_of_another():
    market = street({}, demand_kw=30)
    session = CouplingSession(market.cut(), market.rules)
    session.regions[3].expect_prices(np.full(1, 50.0 * MICRO))
    tables = split_book(session.cut, market.tabulated().book, market.rules)
    assert session.couple(interval(), tables).clearings[3].accepted_w.tolist() == [5 * KW]


def test_chains_before_version_3_keep_the_choice_of_the_solver(monkeypatch):
    monkeypatch.setattr("coordinator.market.tree.feeder.is_feeder", lambda *_: False)
    market = replace(street({0: 60}, regions="ABBBB"), rules=MarketRules(is_exact=False))
    for way in ("flat", "tree"):
        free_w = cleared(market, way)[1][1:]
        assert np.count_nonzero(free_w % [30 * KW, 60 * KW, 10 * KW, 20 * KW]) <= 1, "at most one roof runs in part"


def check_ties(seed):
    """Give all offers one of two prices. In these markets, all ways and orders give one dispatch."""
    random = Random(seed)
    market = make_market(Recipe(seed, buses=random.randint(5, 14), extra_lines=random.choice([0, 2, 6]), generators=9))
    offers = [
        generator(one.id, int(one.bus), (sum(step.width_w for step in one.steps), random.choice([0, 0, 0, 40])))
        for one in market.offers
        if one.steps and not one.fixed_w
    ]
    market = replace(market, offers=tuple(offers))
    check_market(seed, market)
    first, *others = (cleared(permuted(market, seed + k), way)[1] for k, way in enumerate(WAYS))
    for other in others:
        assert other == pytest.approx(first, abs=8), seed


@pytest.mark.heavy
def test_random_markets_have_one_fair_dispatch():
    for seed in range(8):
        check_ties(seed)
