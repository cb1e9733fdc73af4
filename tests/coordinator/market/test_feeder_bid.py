"""A feeder's curve, its division of the parent's instruction, and the check of that instruction."""

from collections import Counter
from dataclasses import replace
from itertools import accumulate
from random import Random

import numpy as np
import pytest

from coordinator.interval.statements.schedules import Curve, check_curve
from coordinator.market.errors import CertificateError
from coordinator.market.feeders.bid import MOST_STEPS, FeederMarket, allows, merged_steps, verify_division
from coordinator.market.feeders.guide import GuidedCurve
from coordinator.market.feeders.points import PointsFeeder
from coordinator.market.feeders.program import FeederProgram
from coordinator.market.feeders.radial import RadialFeeder, uplinks
from coordinator.market.fixed_point import PRICE_BITS
from coordinator.market.linear_program import LinearProgram
from coordinator.market.offers import MICRO, MarketRules, Offer, Step, build_book, tabulate
from coordinator.market.sites import price_at_sites
from tests.support.feeders import case33bw, sunny_lane
from topology.ac.feeders import market_network
from topology.bidding_feeders import bidding_feeders, feeder_parts
from topology.grid import Branch, Bus, Grid, Ratings
from topology.region_files import decode_region, encode_region
from topology.regions import cut_network
from topology.units import watts

RULES = MarketRules()
OPEN = RULES.value_of_lost_load_micro_per_mwh
KW = 1000


def fixed(per_mwh):
    return round(per_mwh * MICRO) << PRICE_BITS


def unit(name, bus, *steps, fixed_w=0):
    return Offer(name, bus, fixed_w, tuple(Step(width_w, round(price * MICRO)) for width_w, price in steps))


def network_of(grid):
    network = market_network(grid)
    regions = [bus.area for bus in grid.buses]
    (feeder,) = bidding_feeders(network, regions, [regions[-1]])
    return feeder_parts(network, regions, [feeder])[0].network


def steps_of(network, offers, demand_w):
    position = {site: place for place, site in enumerate(network.site_ids)}
    return tabulate(build_book(offers, demand_w, position, RULES), RULES).steps


def lane(*, meshed=False):
    """Return a feeder whose cable to bus b carries 50 kW. A mesh has two cables of 25 kW instead."""
    buses = (Bus("head", area="town"), Bus("a", area="lane"), Bus("b", area="lane"))
    cables = [Branch(name, "a", "b", 0.0, 0.1, ratings=Ratings(0.05 / (1 + meshed))) for name in "xy"[: 1 + meshed]]
    return network_of(Grid("lane", 1.0, buses, (Branch("tie", "head", "a", 0.0, 0.1), *cables), ()))


def lane_market(*, meshed=False, more=()):
    network = lane(meshed=meshed)
    offers = [unit("wind", "b", (80 * KW, 5)), unit("chp", "a", (30 * KW, 40)), *more]
    return FeederMarket(network, 0, steps_of(network, offers, {"a": 100 * KW, "b": 10 * KW}), RULES)


@pytest.mark.parametrize("meshed", [False, True])
def test_a_full_cable_shortens_a_step_and_parts_the_prices(meshed):
    market = lane_market(meshed=meshed)
    curve = market.curve()
    assert (curve.id, curve.bus, curve.fixed_w) == ("feeder-lane", "head", -110 * KW)
    assert curve.steps == (Step(60 * KW, 5 * MICRO), Step(30 * KW, 40 * MICRO))
    division = market.divided(-40 * KW, fixed(40))
    assert division.clearing.price.tolist() == pytest.approx([fixed(40), fixed(40), fixed(5)], abs=1 << 10)
    assert division.clearing.accepted_w[:2].tolist() == [10 * KW, 60 * KW]
    assert division.gap_micro_per_h < 100
    assert market.at_price(fixed(41)).export_w == -20 * KW


@pytest.mark.parametrize("meshed", [False, True])
def test_the_gap_is_what_the_feeder_could_have_earned_and_cannot_be_understated(meshed):
    market = lane_market(meshed=meshed)
    division = market.divided(-50 * KW, fixed(140))
    assert division.gap_micro_per_h == pytest.approx(0.03 * 100 * MICRO, abs=100)
    problem = market.problem
    verify_division(problem.network, 0, problem.steps, RULES, division)
    for wrong in (replace(division, gap_micro_per_h=MICRO), replace(division, export_w=-49 * KW)):
        with pytest.raises(CertificateError):
            verify_division(problem.network, 0, problem.steps, RULES, wrong)


@pytest.mark.parametrize("meshed", [False, True])
@pytest.mark.parametrize(("bus", "anchor"), [("a", 20 * MICRO), ("b", None)])
def test_an_anchor_goes_upward_unless_a_full_cable_parts_it_from_the_head(meshed, bus, anchor):
    market = lane_market(meshed=meshed, more=[unit("store", bus, (0, 20))])
    assert Curve.of(market.curve(has_range=False)).anchor_micro_per_mwh == anchor


@pytest.mark.parametrize("meshed", [False, True])
@pytest.mark.parametrize(
    ("demand_w", "offers", "steps"),
    [
        (0, [unit("wind", "b", (50 * KW, 5))], [(50 * KW, 5 * MICRO), (0, 20 * MICRO), (0, OPEN)]),
        (50 * KW, [unit("chp", "b", (30 * KW, 40))], [(0, -OPEN), (0, 20 * MICRO), (30 * KW, 40 * MICRO)]),
    ],
    ids=["export", "import"],
)
def test_an_anchor_behind_a_full_cable_bounds_the_price_of_the_head(meshed, demand_w, offers, steps):
    network = lane(meshed=meshed)
    table = steps_of(network, [*offers, unit("store", "b", (0, 20))], {"b": demand_w})
    assert [*FeederMarket(network, 0, table, RULES).curve().steps] == steps
    before_v10 = FeederMarket(network, 0, table, replace(RULES, most_miss_w=0)).curve()
    assert before_v10.steps == offers[0].steps
    assert FeederMarket(network, 0, table, RULES).curve(has_range=False).steps == offers[0].steps


@pytest.mark.parametrize("meshed", [False, True])
@pytest.mark.parametrize("street", [(20 * MICRO, OPEN), (-OPEN, 60 * MICRO)], ids=["at least 20", "at most 60"])
def test_the_range_of_a_street_goes_upward_unless_a_store_expects_a_price_within_it(meshed, street):
    offer = Offer("feeder-street", "a", 0, tuple(Step(0, price) for price in street))
    for stores, expected in (([], street), ([unit("store", "a", (0, 30))], (30 * MICRO,))):
        steps = lane_market(meshed=meshed, more=[offer, *stores]).curve().steps
        assert tuple(price for width_w, price in steps if not width_w) == expected


def test_a_mesh_offers_a_cheap_step_that_it_gives_up_for_its_highest_export():
    buses = (Bus("head", area="town"), Bus("a", area="lane"), Bus("b", area="lane"))
    ends = (("a", "head", 0.06), ("b", "head", 1), ("a", "b", 1))
    lines = tuple(Branch(near + far, near, far, 0.0, 0.1, ratings=Ratings(mw)) for near, far, mw in ends)
    network = network_of(Grid("lane", 1.0, buses, lines, ()))
    steps = steps_of(network, [unit("wind", "a", (200 * KW, 5)), unit("chp", "b", (200 * KW, 40))], {})
    # The full line carries two thirds of the wind, and one third of the plant. So 2 kW of the plant replace 1 kW.
    expected = (Step(90 * KW, 5 * MICRO), Step(90 * KW, 75 * MICRO))
    assert FeederMarket(network, 0, steps, RULES).curve().steps == expected


def test_a_curve_of_many_steps_fits_a_chain():
    roofs = [unit(f"roof-{number}", "a", (KW, 50 + number / 7)) for number in range(400)]
    curve = Curve.of(lane_market(more=[*roofs, unit("store", "a", (0, 20))]).curve())
    check_curve("feeder-lane", "head", curve, RULES, anchors=1)
    assert len(curve.steps) == 256
    assert curve.highest_w == 380 * KW


@pytest.mark.parametrize(
    ("power_kw", "price", "is_allowed"),
    [
        *((-110, 4, True), (-80, 5, True), (-50, 20, True), (-50.05, 20, True), (-20, 9_500, True), (0, 10_000, True)),
        *((-80, 6, False), (-50.4, 20, False), (-49.6, 20, False), (-10, 9_500, False), (1, 10_000, False)),
        (-111, -10_000, False),
    ],
)
def test_an_instruction_must_lie_on_the_curve(power_kw, price, is_allowed):
    assert allows(lane_market().curve(), round(power_kw * KW), fixed(price)) == is_allowed


@pytest.mark.parametrize("power_kw", [-50.1, -49.9])
def test_only_the_pricing_run_lets_an_instruction_miss_the_end_of_a_step(power_kw):
    instruction = lane_market().curve(), round(power_kw * KW), fixed(20)
    assert allows(*instruction)
    assert not allows(*instruction, replace(RULES, most_miss_w=0))


def test_a_parent_may_leave_the_curve_by_its_stated_gap():
    curve = lane_market().curve()
    assert [allows(curve, -80 * KW, fixed(6), RULES, gap) for gap in (29_999, 30_000)] == [False, True]


@pytest.mark.slow
@pytest.mark.heavy(keep=["lane"])
@pytest.mark.parametrize("grid", [sunny_lane(), case33bw(0.4, 1.0)], ids=["lane", "case33bw"])
def test_every_power_on_a_curve_with_losses_and_voltages_has_a_certificate(grid):
    network = network_of(replace(grid, losses=True))
    network = decode_region(encode_region(cut_network(network, ["f"] * network.bus_count).regions[0]), "f").network
    roofs = enumerate(grid.resources[1:])
    offers = [unit(roof.id, roof.bus, (watts(roof.max_mw), 10 * (number % 3))) for number, roof in roofs]
    steps = steps_of(network, offers, {bus.id: watts(bus.demand_mw) for bus in grid.buses[1:]})
    market = FeederMarket(network, 0, steps, RULES)
    curve = market.curve()
    check_curve(curve.id, curve.bus, Curve.of(curve), RULES)
    ends_w = accumulate((step.width_w for step in curve.steps), initial=curve.fixed_w)
    size_per_h = sum(step.width_w for step in curve.steps) * 20 / MICRO
    for begin_w, step in zip(ends_w, curve.steps, strict=False):
        price = step.price_micro_per_mwh << PRICE_BITS
        for export_w in (begin_w + step.width_w // 2, begin_w + step.width_w):
            division = market.divided(export_w, price)
            assert division.clearing.price[0] == price
            assert not verify_division(network, 0, steps, RULES, division).shed_w
            assert division.gap_micro_per_h / MICRO < 0.05 * size_per_h
    assert np.any(market.at_price(fixed(100)).clearing.voltages.shadow_price)


def random_tree(seed):
    """Return a radial feeder with round numbers, so that offers tie and lines are just full."""
    random = Random(seed)
    ids = ["head", *map(str, range(random.randint(1, 7)))]
    branches = []
    for number, bus in enumerate(ids[1:], 1):
        ends = random.sample([random.choice(ids[number > 1 : number]), bus], 2)
        branches.append(Branch(bus, *ends, 0.0, 0.1, ratings=Ratings(random.choice([0.01, 0.02, 0.04, 1]))))
    buses = tuple(Bus(bus, area="town" if bus == "head" else "lane") for bus in ids)
    network = network_of(Grid("lane", 1.0, buses, tuple(branches), ()))
    offers = [
        unit(str(number), random.choice(ids[1:]), step, fixed_w=random.choice([0, 0, -10, 10]) * KW)
        for number in range(8)
        for step in [(random.choice([0, 10, 10, 20, 30]) * KW, random.choice([0, 10, 10, 20]))]
    ]
    return network, steps_of(network, offers, {bus: random.choice([0, 10, 20]) * KW for bus in ids[1:]})


@pytest.mark.slow
@pytest.mark.sample(8)
@pytest.mark.parametrize("seed", range(200))
def test_a_radial_feeder_gets_the_curve_shares_and_prices_of_the_solver(seed):
    network, steps = random_tree(seed)
    market = FeederMarket(network, 0, steps, RULES)
    solver = PointsFeeder(network, 0, steps, RULES)
    curve = market.curve()
    supply = solver.supply()
    assert curve.fixed_w == supply.lowest_w
    # Behind a full line, two anchors can cancel out. Only the solver then passes one of them on.
    price, at_least, at_most = supply.anchors
    ends = [*at_least, OPEN] if at_least else [-OPEN, *at_most] if at_most else []
    anchors = [step.price_micro_per_mwh for step in curve.steps if not step.width_w]
    if len(steps.anchors) == 1 and anchors and price is None and not ends:
        # Another step sets the price behind the full line. Only the radial feeder still states the anchor's bound.
        expected = steps.price_micro_per_mwh[steps.anchors].item() << PRICE_BITS
        lmp = price_at_sites(network, solver.best_export_w(expected)[1].price)[steps.bus[steps.anchors]]
        assert abs(lmp.item() - expected) >= fixed(10)
        assert {*anchors} - {OPEN, -OPEN} == {expected >> PRICE_BITS}
    else:
        assert anchors == (ends if price is None else [price]) or len(steps.anchors) > 1
    width_w = Counter()
    for step in supply.steps:
        width_w[step.price_micro_per_mwh] += step.width_w
    exact = merged_steps(RadialFeeder(network, 0, steps, RULES, uplinks(network, 0)).supply().steps, MOST_STEPS)
    assert {price: width for width, price in exact} == width_w
    instructions = [(market.at_price(fixed(price)).export_w, fixed(price)) for price in (-5, 15, 10_000)]
    begins_w = accumulate((step.width_w for step in exact), initial=curve.fixed_w)
    instructions += (
        (begin_w + width // 3, price << PRICE_BITS) for begin_w, (width, price) in zip(begins_w, exact, strict=False)
    )
    for export_w, price in instructions:
        division = market.divided(export_w, price)
        solved = solver.clearing(export_w, price)
        assert division.gap_micro_per_h == 0
        assert allows(curve, export_w, price) or price == fixed(10_000)
        assert division.clearing.accepted_w == pytest.approx(solved.accepted_w, abs=4)
        assert division.clearing.price == pytest.approx(solved.price, abs=1 << PRICE_BITS)


def lossy_cable():
    """Return a feeder whose cable loses 1 % of 100 kW."""
    buses = (Bus("head", area="town"), Bus("a", area="lane"))
    return network_of(Grid("lane", 1.0, buses, (Branch("tie", "head", "a", 0.1, 0.1),), (), losses=True))


@pytest.mark.parametrize(
    ("rules", "is_coarse", "count"),
    [(RULES, False, 148), (RULES, True, 20), (replace(RULES, most_miss_w=0), False, 20)],
)
def test_a_step_behind_a_lossy_cable_costs_its_price_over_its_loss_factor(rules, is_coarse, count):
    network = lossy_cable()
    steps = steps_of(network, [unit("chp", "a", (200 * KW, 50))], {})
    curve = FeederMarket(network, 0, steps, rules, is_coarse=is_coarse).curve()
    # A flow f takes f + r f**2 / 2 from the plant, and delivers f - r f**2 / 2. The plant's 200 kW make f 198.04 kW.
    assert sum(step.width_w for step in curve.steps) == pytest.approx(196_078, abs=40)
    begin_w = 0
    for width_w, price in curve.steps:
        lost = 1e-7 * (begin_w + width_w / 2)
        assert price / MICRO == pytest.approx(50 * (1 + lost) / (1 - lost), abs=0.03)
        begin_w += width_w
    assert len(curve.steps) == count


@pytest.mark.parametrize("has_store", [True, False])
@pytest.mark.parametrize("flow_kw", [13, 37, 58])
def test_the_price_at_the_head_tells_the_power_of_a_marginal_unit(flow_kw, has_store):
    network = lossy_cable()
    store = unit("store", "a", (10 * KW, 20), (0, 30), (10 * KW, 40), fixed_w=-10 * KW)
    steps = steps_of(network, [unit("chp", "a", (60 * KW, 30)), *[store] * has_store], {})
    curve = FeederMarket(network, 0, steps, RULES).curve()
    lost = 1e-4 * flow_kw
    price = 30 * MICRO * (1 + lost) / (1 - lost)
    export_w = curve.fixed_w + sum(width_w for width_w, step_price in curve.steps if step_price < price)
    assert export_w == pytest.approx(flow_kw * KW * (1 - lost / 2), abs=1000)


def test_a_guided_curve_has_a_corner_at_the_plan_of_a_store_after_few_solves(monkeypatch):
    network = lossy_cable()
    battery = unit("battery", "a", (90 * KW, 30), (10 * KW, 97), (0, 98), (10 * KW, 99), (90 * KW, 160))
    solved = []
    optimum = FeederProgram._optimum
    monkeypatch.setattr(
        FeederProgram, "_optimum", lambda *given, **named: solved.append(given) or optimum(*given, **named)
    )
    table = tabulate(build_book([battery], {}, {"head": 0, "a": 1}, RULES), RULES)
    market = FeederMarket(network, 0, table.steps, RULES)
    curve = market.curve()
    assert len(solved) <= 5
    # At the planned 100 kW, the flow is 99.505 kW. The head then gets 99.01 kW, at 98 * 1.00995 / 0.99005.
    place = [width_w for width_w, _ in curve.steps].index(0)
    assert curve.steps[place].price_micro_per_mwh / MICRO == pytest.approx(99.97, abs=0.005)
    export_w = sum(width_w for width_w, _ in curve.steps[:place])
    assert export_w == pytest.approx(99_010, abs=20)
    division = market.divided(export_w, curve.steps[place].price_micro_per_mwh << PRICE_BITS)
    assert division.clearing.accepted_w.sum() == 100 * KW
    assert division.clearing.price[1] == pytest.approx(fixed(98), abs=fixed(0.005))


def test_the_noise_of_a_solver_gives_no_price_to_the_open_side_of_a_row(monkeypatch):
    grid = sunny_lane()
    network = network_of(grid)
    offers = [unit(roof.id, roof.bus, (watts(roof.max_mw), 10)) for roof in grid.resources[1:]]
    market = FeederMarket(network, 0, steps_of(network, offers, {}), RULES)
    curve = market.curve()
    chosen = LinearProgram.chosen_duals
    monkeypatch.setattr(LinearProgram, "chosen_duals", lambda *given, **named: chosen(*given, **named) + 1e-11)
    # At the roofs' own price, the full voltage limit has no shadow price.
    division = market.divided(Curve.of(curve).highest_w, fixed(10))
    assert not division.clearing.voltages.shadow_price.any()
    assert division.clearing.price == pytest.approx(fixed(10), abs=1 << PRICE_BITS)


def test_a_point_that_stays_optimal_spares_solves_and_changes_no_curve(monkeypatch):
    network = lossy_cable()
    offers = [unit("roof", "a", (60 * KW, 5)), unit("store", "a", (20 * KW, 40), (0, 60), fixed_w=-20 * KW)]
    steps = steps_of(network, offers, {"a": 10 * KW})
    at_price = FeederProgram.at_price
    prices = []
    monkeypatch.setattr(FeederProgram, "at_price", lambda *a, **k: prices.append(a[1]) or at_price(*a, **k))
    curve = FeederMarket(network, 0, steps, RULES).curve()
    assert max(prices) < RULES.price_cap_micro_per_mwh
    monkeypatch.setattr(GuidedCurve, "_is_optimal_at", lambda *_: False)
    solved = FeederMarket(network, 0, steps, RULES).curve()
    assert max(prices) > RULES.price_cap_micro_per_mwh
    assert curve.fixed_w == solved.fixed_w
    assert np.array(curve.steps) == pytest.approx(np.array(solved.steps), rel=1e-4, abs=2)
