"""Markets of several carriers clear at the optimum, alone and coupled. Changes of a conversion are rejected."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from functools import cache
from itertools import product

import numpy as np
import pytest

from coordinator.market.central import solve_central
from coordinator.market.central_flowgates import solve_central_flowgates
from coordinator.market.central_solution import rounded_clearing
from coordinator.market.certificate import verify
from coordinator.market.clearing import Clearing, Problem
from coordinator.market.errors import CertificateError, ProtocolError
from coordinator.market.fixed_point import PRICE_BITS
from coordinator.market.offers import MICRO, MarketRules, Offer, Step, StepKind
from protos.gridaccord.v1 import coupling_pb2 as pb
from tests.coordinator.market.test_adoption import couple_twice
from tests.coordinator.market.test_coupling_equals_central import check_against_central
from tests.support.carriers import MW, carrier_market, reference_cost_per_h
from tests.support.coupling import MessageByMessage, Tamper, couple, open_session
from tests.support.random_grids import Market
from topology.arrays import IntArray
from topology.composites import mix
from topology.dc_builder import build_dc_network
from topology.grid import Bus, Grid, Output, Resource
from topology.units import watts

SEEDS = range(12)


@cache
def cleared(seed: int) -> tuple[Problem, Clearing]:
    problem = carrier_market(seed).problem()
    clearing = rounded_clearing(problem, solve_central(problem))
    verify(problem, clearing)
    return problem, clearing


def used_converters(problem: Problem, clearing: Clearing) -> IntArray:
    """Return the steps at converters of which the market accepted more than 1 MW."""
    return np.flatnonzero((problem.steps.bus >= problem.network.bus_count) & (clearing.accepted_w > MW))


def rejected(problem: Problem, clearing: Clearing) -> str:
    with pytest.raises(CertificateError) as caught:
        verify(problem, clearing)
    return caught.value.condition


def changed(values: IntArray, place: int, change: int) -> IntArray:
    result = values.copy()
    result[place] += change
    return result


@pytest.mark.heavy
@pytest.mark.sample(1, of="first")
@pytest.mark.parametrize("first", range(0, 200, 50))
def test_the_cost_equals_that_of_a_plain_linear_program(first: int) -> None:
    for seed in range(first, first + 50):
        market = carrier_market(seed)
        problem, expected = market.problem(), reference_cost_per_h(market)
        for solve in (solve_central, solve_central_flowgates):
            certificate = verify(problem, rounded_clearing(problem, solve(problem)))
            assert certificate.objective.per_h == pytest.approx(expected, rel=1e-6), (seed, solve)


@pytest.mark.slow
@pytest.mark.parametrize("seed", SEEDS)
def test_another_conversion_ratio_is_rejected(seed: int) -> None:
    problem, clearing = cleared(seed)
    conversions, buses = problem.network.conversions, problem.network.bus_count
    used = problem.steps.bus[used_converters(problem, clearing)] - buses
    for end in np.flatnonzero(np.isin(conversions.converter, used)):
        for change in (-(1 << 16), 1 << 16):
            other = replace(conversions, ratio=changed(conversions.ratio, int(end), change))
            network = replace(problem.network, conversions=other)
            assert rejected(replace(problem, network=network), clearing) == "balance"


@pytest.mark.parametrize("seed", SEEDS)
def test_another_output_is_rejected(seed: int) -> None:
    problem, clearing = cleared(seed)
    for step in used_converters(problem, clearing):
        for change in (-1_000, 1_000):
            other = replace(clearing, accepted_w=changed(clearing.accepted_w, int(step), change))
            assert rejected(problem, other) in ("range", "balance")


def test_operating_points_cannot_exceed_their_shared_capacity() -> None:
    """The plant burns 100 MW at most. Another 10 MW at one of its points would replace costly power, and is refused."""
    buses = Bus("gas", carrier="gas"), Bus("town"), Bus("heat", carrier="heat")
    unit = Resource("plant", "plant", 0.0, 100.0, "gas")
    both, condensing = (Output("town", 0.4), Output("heat", 0.5)), (Output("town", 0.6),)
    plant = mix(unit, "gas", "1", [both, condensing])
    grid = Grid("plant", 100.0, (*buses, *plant.inside), (), (), (), plant.converters)
    units = [Resource("well", "gas", 0.0, 200.0), Resource("coal", "town", 0.0, 200.0), *plant.units]
    price = {"well": 20 * MICRO, "coal": 90 * MICRO}
    offers = tuple(Offer(one.id, one.bus, 0, (Step(watts(one.max_mw), price.get(one.id, 0)),)) for one in units)
    demand_w = {"town": 80 * MW, "heat": 20 * MW}
    market = Market(None, grid, build_dc_network(grid), ("1",) * 4, offers, demand_w, MarketRules())
    problem = market.problem()
    clearing = rounded_clearing(problem, solve_central(problem))
    verify(problem, clearing)
    offered = np.flatnonzero(problem.steps.kind == StepKind.OFFER)
    step_at = {market.network.site_ids[problem.steps.bus[step]]: int(step) for step in offered}
    accepted_mw = {site: clearing.accepted_w[step] / MW for site, step in step_at.items()}
    assert accepted_mw == pytest.approx({"gas": 100, "town": 28, "plant": 100, "plant:1": 40, "plant:2": 60})
    more = changed(clearing.accepted_w, step_at["plant:2"], 10 * MW)
    more = changed(more, step_at["town"], -6 * MW)
    with pytest.raises(CertificateError, match="component of bus plant:input: injections sum to -10000000 W"):
        verify(problem, replace(clearing, accepted_w=more))


def partial_converters(problem: Problem, clearing: Clearing) -> Iterator[int]:
    for step in used_converters(problem, clearing).tolist():
        if clearing.accepted_w[step] < problem.steps.width_w[step] - MW:
            yield step


def test_another_limit_or_price_is_rejected() -> None:
    """A converter below its limit ties the prices of its carriers."""
    refused = {"limit": 0, "price": 0}
    for seed in SEEDS:
        problem, clearing = cleared(seed)
        steps, network = problem.steps, problem.network
        for step in used_converters(problem, clearing).tolist():
            narrow = replace(steps, width_w=changed(steps.width_w, step, -int(steps.width_w[step]) + MW))
            assert rejected(replace(problem, steps=narrow), clearing) == "range"
            refused["limit"] += 1
        for step in partial_converters(problem, clearing):
            ends, converter = network.conversions, steps.bus[step] - network.bus_count
            fed = ends.bus[(ends.converter == converter) & (ends.ratio > 0)]
            everywhere = network.components == network.components[fed[0]]
            dearer = clearing.price + np.where(everywhere, 5 * MICRO << PRICE_BITS, 0)
            assert rejected(problem, replace(clearing, price=dearer)) == "gap"
            refused["price"] += 1
    assert min(refused.values()) > 5


def test_another_limit_of_a_pipe_is_rejected() -> None:
    refused = set()
    for seed in SEEDS:
        problem, clearing = cleared(seed)
        network = problem.network
        is_pipe = np.array(network.carriers)[network.from_bus] != "electricity"
        for pipe, change in product(np.flatnonzero(is_pipe & (clearing.shadow_price != 0)).tolist(), (-MW, MW)):
            least, most = changed(network.flow_min_w, pipe, -change), changed(network.flow_max_w, pipe, change)
            assert rejected(replace(problem, network=replace(network, flow_min_w=least, flow_max_w=most)), clearing)
            refused.add("branch")
        if (clearing.link_w > MW).any():
            assert rejected(replace(problem, network=replace(network, link_max_w=clearing.link_w - MW)), clearing)
            refused.add("link")
    assert refused == {"branch", "link"}


def test_the_value_of_a_converter_at_its_limit_counts_in_the_gap() -> None:
    found = 0
    for seed in SEEDS:
        problem, clearing = cleared(seed)
        steps = problem.steps
        for step in used_converters(problem, clearing).tolist():
            if clearing.accepted_w[step] == steps.width_w[step]:
                wider = replace(steps, width_w=changed(steps.width_w, step, 10 * MW))
                try:
                    verify(replace(problem, steps=wider), clearing)
                except CertificateError as error:
                    found += error.condition == "gap"
    assert found > 5


@pytest.mark.heavy
@pytest.mark.sample(1, of="first")
@pytest.mark.parametrize("first", range(0, 30, 3))
def test_coupled_regions_reach_the_central_optimum(first: int) -> None:
    """Converters stay private, and later intervals publish only offers near the last prices."""
    for seed in range(first, first + 3):
        market = carrier_market(seed)
        session = open_session(market)
        for number in range(3):
            check_against_central(market, couple(session, market, number))
            market = market.next_interval(number)


@pytest.mark.slow
@pytest.mark.sample(2)
@pytest.mark.parametrize("seed", SEEDS)
def test_an_adopting_hub_decides_like_the_announcing_one(seed: int) -> None:
    couple_twice(carrier_market(seed), intervals=3)


@pytest.mark.parametrize(
    ("field", "change", "reason"),
    [
        ("converted_ratio", 1 << 20, "do not match the offers root"),
        ("converted_component", -1, "do not match the offers root"),
        ("converted_ratio", 1 << 40, "a conversion ratio is out of range"),
        ("converted_component", 100, "a converter injects into an unknown component"),
        ("converted_step", 100, "steps at converters must have conversion ratios"),
    ],
)
def test_a_region_cannot_publish_another_conversion_than_it_uses(field: str, change: int, reason: str) -> None:
    def falsified(data: bytes) -> bytes:
        message = pb.Submission.FromString(data)
        values = getattr(message.intervals[0], field)
        values[-1] += change
        return message.SerializeToString()

    with pytest.raises(ProtocolError, match=reason):
        MessageByMessage(carrier_market(1), Tamper("Submission", 0, falsified)).play()


def test_a_region_cannot_move_a_step_to_another_component() -> None:
    def falsified(data: bytes) -> bytes:
        message = pb.Submission.FromString(data)
        components = message.intervals[0].component
        components[list(components).index(0)] = 1
        return message.SerializeToString()

    with pytest.raises(ProtocolError, match="do not match the offers root"):
        MessageByMessage(carrier_market(1), Tamper("Submission", 0, falsified)).play()


@pytest.mark.parametrize(("value", "more", "reason"), [(1 << 40, 0, "out of range"), (1, 1, "does not cover")])
def test_a_malformed_rest_is_refused(value: int, more: int, reason: str) -> None:
    def falsified(data: bytes) -> bytes:
        message = pb.Submission.FromString(data)
        message.intervals[0].base_rest_fine[:] = [value] * (len(message.intervals[0].base_w) + more)
        return message.SerializeToString()

    with pytest.raises(ProtocolError, match=reason):
        MessageByMessage(carrier_market(1), Tamper("Submission", 0, falsified)).play()


@pytest.mark.slow
@pytest.mark.parametrize(("seed", "regions"), [(136, 3), (3, 12)])
def test_a_hub_adopts_a_round_in_which_converters_multiply_penalty_prices(seed: int, regions: int) -> None:
    couple_twice(carrier_market(seed, regions), intervals=3)
