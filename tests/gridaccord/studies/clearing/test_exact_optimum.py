"""Congested random grids with bus couplers and quadratic costs clear at the optimum that another solver finds."""

import random

import pytest

from benchmarks.exact_dispatch import exact_dispatch
from gridaccord.scenario.cases import MarketInterval
from gridaccord.studies.clearing.study import Settings, Study
from topology.grid import Branch, Bus, Case, CostRow, Grid, Ratings, Resource

pytestmark = pytest.mark.slow


def random_case(seed, *, couplers=(), scale=1.0, quadratic=False, size=12):
    """Return a meshed grid in three areas. Couplers replace some lines of its spanning tree."""
    draw = random.Random(seed)
    buses = [Bus(str(bus), draw.uniform(10, 90), area=str(bus % 3)) for bus in range(size)]
    ends = [(bus, draw.randrange(bus)) for bus in range(1, size)] + [draw.sample(range(size), 2) for _ in buses[::2]]
    branches = []
    for number, (near, far) in enumerate(ends):
        is_coupler = couplers and number < size - 1 and draw.random() < 0.4
        reactance = draw.choice(couplers) if is_coupler else draw.uniform(0.03, 0.3)
        tap, shift = (1.05, 0.5 * scale) if draw.random() < 0.2 else (1.0, 0.0)
        rating = Ratings(draw.uniform(60, 120))
        branches.append(Branch(str(number), str(near), str(far), 0.01, reactance * scale, tap, shift, rating))
    units = [Resource(f"g{bus.id}", bus.id, 0.0, draw.uniform(100, 900)) for bus in buses]
    costs = [
        CostRow(unit.id, (0.0, draw.uniform(5, 80), quadratic * draw.choice([0, 1e-3, 0.05, 1]))) for unit in units
    ]
    return Case(Grid("random", 100.0, (*buses,), (*branches,), (*units,), convention="matpower"), (*costs,))


def cleared(case):
    return Study(case, Settings()).couple(MarketInterval())


@pytest.mark.heavy(keep=["couplers0-1-7"])
@pytest.mark.parametrize("seed", range(8))
@pytest.mark.parametrize(("couplers", "scale"), [((0.0,), 1), ((1e-5, 1e-7, -1e-9), 1), ((), 1e-7), ((0.0,), 1e4)])
def test_extreme_reactances_give_the_exact_cost(seed, couplers, scale):
    case = random_case(seed, couplers=couplers, scale=scale)
    assert cleared(case).objective == pytest.approx(exact_dispatch(case)[0], rel=2e-5)


@pytest.mark.sample(3)
@pytest.mark.parametrize("seed", range(10))
def test_quadratic_costs_give_the_exact_cost_and_prices(seed):
    case = random_case(seed, quadratic=True)
    result, (cost, prices) = cleared(case), exact_dispatch(case)
    assert result.objective == pytest.approx(cost, rel=1e-7)
    assert {one["bus"]: one["lmp"] for one in result.prices} == pytest.approx(prices, abs=0.002)
