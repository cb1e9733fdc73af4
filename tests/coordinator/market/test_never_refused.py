"""A feasible market is never refused, whatever its size and however nearly full its lines are.

The reference is a program of its own, in units of the market's size. A dispatch is in whole watts, so its cost may
differ by the price of one watt for each balance and each limit that binds. A coupling asks for further offers by its
prices, which ignore one grain, so it may differ by a grain instead.
"""

from __future__ import annotations

from dataclasses import replace
from random import Random

import numpy as np
import pytest
from scipy.optimize import linprog

from benchmarks.books import split_book
from coordinator.market.certificate import verify
from coordinator.market.clearing import Problem
from coordinator.market.coupling.hub import Hub
from coordinator.market.coupling.session import CouplingSession, combined_clearing
from coordinator.market.direct.alone import clear_alone
from coordinator.market.direct.clearing import DirectClearing
from coordinator.market.errors import CertificateError
from coordinator.market.fixed_point import PRICE_BITS
from coordinator.market.last_mw import grain_w
from coordinator.market.offers import MICRO, MarketRules
from coordinator.market.tree.session import TreeSession
from tests.support.coupling import generator, interval, small_market
from tests.support.random_grids import Recipe, make_market
from topology.regions import cut_network
from topology.units import UNLIMITED_W

PROMISED_W = 48
"""The manual promises that a dispatch misses no limit, nor the optimum, by more."""


def reference(market):
    """Return the optimal cost in micro-units per hour, the flows and their sums, and the price of a watt per row."""
    problem = market.problem()
    network, steps = problem.network, problem.steps
    unit_w, incidence = max(steps.withdrawal_w.sum(), 1) / 1e3, network.incidence.toarray()
    weighted = network.susceptance_w_per_rad[:, None] * incidence
    factors, at_bus = weighted @ np.linalg.pinv(incidence.T @ weighted), np.eye(network.bus_count)
    moved = np.c_[at_bus[:, steps.bus], at_bus[:, network.link_to] - at_bus[:, network.link_from]]
    shift_w = network.shift_flow_w - factors @ (incidence.T @ network.shift_flow_w)
    weights = [dict(zip(one.branches, one.weights, strict=True)) for one in network.sums]
    sums = np.reshape(
        [[own.get(line, 0) / 2**40 for line in network.branch_ids] for own in weights], (-1, len(shift_w))
    )
    rows = np.r_[np.eye(len(shift_w)), sums]
    fixed_w, caused = rows @ (shift_w - factors @ steps.withdrawal_w), rows @ factors @ moved
    max_w = np.r_[network.flow_max_w, [one.max_w for one in network.sums]]
    min_w = np.r_[network.flow_min_w, [one.min_w for one in network.sums]]
    limit_w = np.r_[max_w - fixed_w, fixed_w - min_w]
    rated = limit_w < UNLIMITED_W / 2
    island = np.unique(network.components)[:, None] == network.components
    overload = np.eye(rated.sum())
    low_w = np.r_[0 * steps.width_w, network.link_min_w, np.zeros(len(overload))]
    high_w = np.r_[steps.width_w, network.link_max_w, np.full(len(overload), np.inf)]
    found = linprog(
        np.r_[steps.price_micro_per_mwh / MICRO, 0 * network.link_min_w, np.full(len(overload), 100_000)],
        np.c_[np.r_[caused, -caused][rated], -overload],
        limit_w[rated] / unit_w,
        np.c_[island @ moved, np.zeros((len(island), len(overload)))],
        island @ steps.withdrawal_w / unit_w,
        np.c_[low_w, high_w] / unit_w,
        options={"primal_feasibility_tolerance": 1e-10, "dual_feasibility_tolerance": 1e-10},
    )
    assert found.success
    duals = np.abs(np.r_[found.eqlin.marginals, found.ineqlin.marginals])
    used = found.x[: steps.count] > 0
    dearest = max(duals.max(), (steps.price_micro_per_mwh[used] / MICRO).max(initial=0))
    cost = found.fun * unit_w + steps.offset_micro_per_h
    flow_w = fixed_w + caused @ found.x[: caused.shape[1]] * unit_w
    return cost, flow_w, dearest * (len(island) + np.count_nonzero(duals))


def random_market(seed):
    """Return a market of 1 kW to 10 GW. With an odd seed, half of its lines are full to within 100 W."""
    random = Random(seed)
    buses = random.randint(3, 10)
    market = make_market(
        Recipe(
            seed=seed,
            buses=buses,
            extra_lines=random.choice([0, 2, buses]),
            parallel=random.randint(0, 1),
            links=random.choice([0, 0, 1]),
            regions=random.randint(2, 4),
            generators=random.randint(2, 6),
            supply_over_demand=random.choice([1.0, 1.8, 3.0]),
            demand_bids=random.randint(0, 2),
            fixed_injections=random.randint(0, 1),
            equal_prices=random.random() < 0.3,
            negative_prices=random.random() < 0.2,
        )
    )
    scale = 10 ** random.uniform(3, 10) / max(sum(map(abs, market.demand_w.values())), 1e7)

    def scaled(power_w):
        return np.where(np.abs(power_w) < UNLIMITED_W, np.rint(power_w * scale), power_w).astype(np.int64)

    def scaled_offer(offer):
        steps = tuple(step._replace(width_w=max(1, round(step.width_w * scale))) for step in offer.steps)
        return replace(offer, fixed_w=round(offer.fixed_w * scale), steps=steps)

    limits = ("flow_min_w", "flow_max_w", "link_min_w", "link_max_w")
    network = replace(market.network, **{name: scaled(getattr(market.network, name)) for name in limits})
    demand_w = {bus: round(power_w * scale) for bus, power_w in market.demand_w.items()}
    market = replace(market, network=network, offers=tuple(map(scaled_offer, market.offers)), demand_w=demand_w)
    if seed % 2:
        low_w, high_w = network.flow_min_w.copy(), network.flow_max_w.copy()
        for line, flow_w in enumerate(reference(market)[1]):
            if random.random() < 0.5:
                high_w[line] = max(
                    1, round(abs(flow_w)) + random.choice([-1, 0, 1, *random.sample(range(-100, 101), 6)])
                )
                low_w[line] = -high_w[line]
        market = replace(market, network=network.with_flow_limits(low_w, high_w))
    return market


class CheckedHub(Hub):
    """A hub whose results another node checks, as on a chain."""

    def clear(self, submissions):
        result = Hub.clear(self.copy(), submissions)
        self.adopt(submissions, result)
        return result


def coupled(market, session, number=0):
    tables = split_book(session.cut, market.tabulated().book, market.rules)
    outcome = session.couple(interval(number), tables)
    steps, clearing = combined_clearing(session.cut, outcome, tables)
    verify(Problem(market.network, steps, market.rules), clearing)
    return outcome.agreement.objective_micro_per_h, clearing


def flat(market, number=0):
    session = CouplingSession(market.cut(), market.rules)
    session.hub = CheckedHub(session.public, market.rules)
    return coupled(market, session, number)


def tree(market, number=0):
    return coupled(market, TreeSession(market.cut(), market.rules, 2), number)


def alone(market, _number=0):
    region = cut_network(market.network, "A" * market.network.bus_count).regions[0]
    cleared = clear_alone(replace(region, network=market.network), market.problem().steps, market.rules)
    return cleared.certificate.objective_micro_per_h, cleared.clearing


def direct(market):
    steps = market.problem().steps
    price = steps.price_micro_per_mwh / MICRO
    found = DirectClearing(market.network, market.rules).clear(steps.bus, steps.width_w, price, -steps.withdrawal_w)
    overload_w = sum(one.overload_w for one in found.limits)
    return found.accepted_w @ price + overload_w * 100_000 + steps.offset_micro_per_h, found


WAYS = (flat, tree, alone)


def check_market(seed, market=None, ways=WAYS):
    market = market or random_market(seed)
    cost, _, watts = reference(market)
    found, directly = direct(market)
    assert found == pytest.approx(cost, abs=1 + watts), (seed, "direct")
    for way in ways:
        found, clearing = way(market, seed)
        grain = 1 if way is alone else grain_w(int(np.abs(market.problem().steps.withdrawal_w).sum()))
        if directly.is_unique:
            assert clearing.price / (MICRO << PRICE_BITS) == pytest.approx(directly.lmp, abs=1e-4), (seed, way.__name__)
        assert found == pytest.approx(cost, abs=1 + watts * grain), (seed, way.__name__)
        flow_w, network = clearing.flow_w(market.network), market.network
        excess_w = np.maximum(flow_w - network.flow_max_w, network.flow_min_w - flow_w) - clearing.violation_w
        # Each hub prices a rounded dispatch, so its grain of a flow has a watt more for each rounded step.
        assert excess_w.max() <= 2 + grain + network.bus_count * (way is not alone), (seed, way.__name__)
        assert max(grain, excess_w.max()) <= PROMISED_W, (seed, way.__name__)


@pytest.mark.heavy(keep=["2", "5"])
@pytest.mark.parametrize("seed", range(6))
def test_a_sample_of_random_markets(seed):
    check_market(seed)


@pytest.mark.heavy
@pytest.mark.sample(1, of="first")
@pytest.mark.parametrize("first", range(0, 2_000, 20))
def test_two_thousand_random_markets(first):
    """Each market is cleared directly, and by one of the other ways in turn."""
    for seed in range(first, first + 20):
        check_market(seed, ways=[WAYS[seed % 3]])


def lanes(count, surplus_w, rules=None):
    """Each roof offers a little more than its cable of 10 kW carries. The town buys the rest at 100."""
    cables = [(1, 2 + lane, 10.0) for lane in range(count)]
    offers = [generator(f"roof{lane}", 2 + lane, (10_000 + surplus_w, 0)) for lane in range(count)]
    return small_market(
        [(0, 1, 5.0), *cables],
        "AB" + "B" * count,
        [generator("supply", 0, (400_000, 100)), *offers],
        {0: 170_000 + 10_000 * count, 1: 1_000},
        limits_mw=dict.fromkeys(range(1, count + 1), 0.01),
        rules=rules,
    )


@pytest.mark.parametrize("way", WAYS)
@pytest.mark.parametrize(("count", "surplus_w"), [(1, 2), (1, 30), (3, 70), (400, 1)])
def test_a_roof_is_curtailed_by_the_watts_that_its_cable_lacks(way, count, surplus_w):
    cost, clearing = way(lanes(count, surplus_w))
    assert cost == 17_100_000
    assert (clearing.price / (MICRO << PRICE_BITS)).tolist() == pytest.approx([100, 100, *[0] * count], abs=1e-6)


@pytest.mark.slow
@pytest.mark.parametrize("groups", [None, 2])
def test_a_line_that_fills_up_over_a_day_is_kept_to_the_watt(groups):
    """As in a village of SimBench: the line is a flowgate already, and the roof's offer is not published."""
    cut, rules = lanes(1, 0).cut(), MarketRules()
    session = TreeSession(cut, rules, groups) if groups else CouplingSession(cut, rules)
    for number, surplus_w in enumerate([-500, 38, -500, 19, -500, 88]):
        assert coupled(lanes(1, surplus_w), session, number)[0] == 100 * (171_000 - min(surplus_w, 0))


@pytest.mark.parametrize("way", [flat, tree])
def test_the_rules_before_version_3_stay_as_they_were(way, monkeypatch):
    monkeypatch.setattr("coordinator.market.tree.feeder.is_feeder", lambda *_: False)
    with pytest.raises(CertificateError, match="gap"):
        way(lanes(3, 70, MarketRules(is_exact=False)))
    assert way(lanes(1, 30, MarketRules(is_exact=False)))[0] == 17_097_000
