"""Random markets with random options, and a central program that shares no code with the product."""

from dataclasses import dataclass
from itertools import pairwise, product
from math import inf
from random import Random

import networkx as nx
import numpy as np
from scipy.optimize import linprog

from tests.gridaccord.support import hour
from topology.grid import Branch, Bus, Case, ControllableLink, CostRow, Grid, Ratings, Resource, SeriesRow

HOURS = 3
LOST_LOAD, OVERLOAD = 10_000, 100_000
TINY_TRADE_MW = 1e-5


@dataclass(frozen=True)
class Market:
    """`keys` are those of a scenario."""

    case: Case
    keys: dict

    @property
    def hours(self):
        first = [hour(number) for number in range(HOURS)].index(self.keys.get("start", hour(0)))
        return range(first, HOURS if self.case.series else 1)

    @property
    def is_quadratic(self):
        return any(cost.polynomial[2] for cost in self.case.costs)


def random_market(seed, **fixed):
    """Return a meshed grid in three areas. Some draws shed demand, and some overload a line."""
    draw = Random(seed)
    keys = {
        "security": "n-1" if draw.random() < 0.25 else None,
        "losses": draw.random() < 0.2 or None,
        "commitment": draw.random() < 0.2 or None,
        "minimums": draw.choice([None, None, "kept", "relaxed"]),
        "segments": draw.choice([None, None, 3]),
        "groups": draw.choice([None, None, 2]),
        "regions": draw.choice([None, "2"]),
        "convention": draw.choice(["pglib", None]),
        "start": draw.choice([None, hour(1)]),
        "seed": draw.randrange(5),
    }
    has_series = draw.random() < 0.8 or bool(keys["commitment"])
    keys |= {"minimums": None} if keys["commitment"] else {}
    keys |= {"groups": None} if keys["security"] or keys["commitment"] or keys["losses"] else {}
    keys |= {} if has_series else {"start": None}
    keys = {key: value for key, value in (keys | fixed).items() if value is not None}
    size = draw.randint(4, 6)
    # With losses, the central program is exact only while no price is negative.
    is_tight = "losses" not in keys and "commitment" not in keys
    buses = [Bus(f"b{one}", round(draw.uniform(10, 60), 3), area="xyz"[one % 3]) for one in range(size)]
    ends = [*pairwise([*range(size), 0]), (0, 2)]
    ratings = [round(draw.uniform(20, 90) if is_tight else draw.uniform(70, 150), 3) for _ in ends]
    ratings[-1] = 0.3 if is_tight and draw.random() < 0.25 else ratings[-1]
    branches = [
        Branch(f"l{number}", f"b{near}", f"b{far}", 0.01, round(draw.uniform(0.05, 0.3), 3), ratings=Ratings(rating))
        for number, ((near, far), rating) in enumerate(zip(ends, ratings, strict=True))
    ]
    links = [ControllableLink("dc", "b0", "b3", -7.3, 11.1)] if draw.random() < 0.3 else []
    units, costs, is_quadratic = [], [], draw.random() < 0.4
    for number in range(4):
        least = draw.choice([0, round(draw.uniform(5, 12), 3)])
        units.append(Resource(f"g{number}", draw.choice(buses).id, least, round(draw.uniform(60, 130), 3)))
        curved = is_quadratic * round(draw.uniform(0.02, 0.2), 3)
        costs.append(
            CostRow(f"g{number}", (draw.choice([0, 90]) * bool(least), round(draw.uniform(10, 70), 2), curved))
        )
    units.append(Resource("border", buses[1].id, -25.7, 20.3))
    costs.append(CostRow("border", (0, round(draw.uniform(20, 60), 2), 0)))
    series = [
        SeriesRow(hour(number), element, name, round(usual * draw.uniform(low, 1.3), 3))
        for number in range(HOURS * has_series)
        for element, name, usual, low in (
            *(("demand", bus.id, bus.demand_mw, 0.5) for bus in buses),
            ("available", "g0", draw.choice([4, 90]), 0.6),
        )
    ]
    grid = Grid("random", 100.0, (*buses,), (*branches,), (*units,), (*links,))
    return Market(Case(grid, (*costs,), (*series,)), keys)


@dataclass(frozen=True)
class Found:
    """The results of an interval. `prices` has an entry for each bus."""

    cost: float
    shed_mw: float
    overload_mw: float
    prices: list


def central(market, number, near_prices=None):
    """Return the optimum of an hour. Units have no minimum times, so commitment tries each choice of running units.

    If several prices are optimal, take those that are nearest to `near_prices`.
    """
    values = {(row.element, row.id): row.value_mw for row in market.case.series if row.time == hour(number)}
    kept = market.keys.get("minimums", "relaxed" if market.case.series else "kept") == "kept"
    choices = []
    for unit, cost in zip(market.case.grid.resources, market.case.costs, strict=True):
        most = min(unit.max_mw, values.get(("available", unit.id), inf))
        count = market.keys.get("segments", 600) if cost.polynomial[2] else 1

        def points(high, unit=unit, cost=cost, count=count):
            return [(mw, np.polyval(cost.polynomial[::-1], mw)) for mw in np.linspace(unit.min_mw, high, count + 1)]

        if unit.min_mw <= 0:
            choices.append([(points(most), most)])
        elif "commitment" in market.keys:
            choices.append([([(0, 0)], 0)] + [(points(most), most)] * (most >= unit.min_mw))
        elif kept:
            choices.append([(points(most) if most >= unit.min_mw else [(0, 0)], most)])
        else:
            choices.append([([(0, 0), *points(unit.max_mw)], most)])
    return min((_dispatch(market, values, one, near_prices) for one in product(*choices)), key=lambda pair: pair[0])[1]


class _Program:
    def __init__(self):
        self.costs, self.bounds, self.equal, self.at_most = [], [], [], []

    def column(self, cost=0, low=0, high=inf):
        self.costs.append(cost)
        self.bounds.append((low, high))
        return len(self.costs) - 1

    def solve(self):
        def arrays(rows):
            matrix = np.zeros((len(rows), len(self.costs)))
            for row, (terms, _) in zip(matrix, rows, strict=True):
                for column, factor in terms:
                    row[column] += factor
            return matrix, [bound for _, bound in rows]

        found = linprog(self.costs, *arrays(self.at_most), *arrays(self.equal), self.bounds)
        assert found.success, found.message
        return found


def _dispatch(market, values, curves, near_prices):
    """Return the objective and the results, if each unit runs at a mix of the points of its curve."""
    grid, program = market.case.grid, _Program()
    demand = {bus.id: values.get(("demand", bus.id), bus.demand_mw) for bus in grid.buses}
    shed = {bus: program.column(LOST_LOAD, high=mw) for bus, mw in demand.items()}
    balance = {bus: [(column, 1)] for bus, column in shed.items()}
    program.equal += [(balance[bus], mw) for bus, mw in demand.items()]
    spent = []
    for unit, (points, most) in zip(grid.resources, curves, strict=True):
        shares = [program.column(cost) for _, cost in points]
        power = [(share, mw) for share, (mw, _) in zip(shares, points, strict=True)]
        program.equal.append(([(share, 1) for share in shares], 1))
        program.at_most.append((power, most))
        balance[unit.bus] += power
        if points[0][0] > 0:
            balance[unit.bus].append((program.column(LOST_LOAD, high=points[0][0]), -1))
        spent.append(shares)
    for link in grid.links:
        flow = program.column(0, link.min_mw, link.max_mw)
        balance[link.from_bus].append((flow, -1))
        balance[link.to_bus].append((flow, 1))
    flows = [program.column(0, -inf) for _ in grid.branches]
    losses = [program.column(high=inf if "losses" in market.keys else 0) for _ in flows]
    angle = {bus: program.column(0, -inf) for bus in demand}
    is_pglib = market.keys.get("convention", grid.convention) == "pglib"
    weights = [one.reactance_pu / (one.reactance_pu**2 + is_pglib * one.resistance_pu**2) for one in grid.branches]
    for one, flow, loss, weight in zip(grid.branches, flows, losses, weights, strict=True):
        program.equal.append(([(flow, 1), (angle[one.from_bus], -weight), (angle[one.to_bus], weight)], 0))
        balance[one.from_bus] += [(flow, -1), (loss, -0.5)]
        balance[one.to_bus] += [(flow, 1), (loss, -0.5)]
        ohm = one.resistance_pu / grid.base_mva
        for mw in range(-150, 151) if "losses" in market.keys else ():
            program.at_most.append(([(flow, 2 * ohm * mw), (loss, -1)], ohm * mw**2))
    limited = [([(flow, 1)], one) for flow, one in zip(flows, grid.branches, strict=True)]
    for out in range(len(flows)) if "security" in market.keys else ():
        moved = enumerate(_moved_shares(grid, weights, out))
        limited += [([(flows[at], 1), (flows[out], share)], grid.branches[at]) for at, share in moved if at != out]
    overloads = [program.column(OVERLOAD) for _ in limited]
    for ((terms, branch), over), sign in product(zip(limited, overloads, strict=True), (1, -1)):
        program.at_most.append(([*((one, sign * share) for one, share in terms), (over, -1)], branch.ratings.normal_mw))
    solved = program.solve()
    # An export earns money, but it is no production.
    cost = sum(max(0, solved.x[own] @ np.array(program.costs)[own]) for own in spent)
    priced = solved
    if near_prices is not None:
        # A tiny trade at each bus adds the distance from its price to the dual objective. This only breaks ties.
        for terms, price in zip(balance.values(), near_prices, strict=True):
            terms.append((program.column(price, -TINY_TRADE_MW, TINY_TRADE_MW), 1))
        priced = program.solve()
    prices = priced.eqlin.marginals[: len(demand)].tolist()
    return solved.fun, Found(cost, solved.x[list(shed.values())].sum(), solved.x[overloads].sum(), prices)


def _moved_shares(grid, weights, out):
    """Return the share of a failing branch's flow that each branch takes over."""
    graph = nx.DiGraph()
    graph.add_nodes_from(bus.id for bus in grid.buses)
    graph.add_edges_from(ends := [(one.from_bus, one.to_bus) for one in grid.branches])
    incidence = -nx.incidence_matrix(graph, edgelist=ends, oriented=True).toarray().T
    left = np.diag(np.where(np.arange(len(ends)) == out, 0, weights)) @ incidence
    return left @ np.linalg.pinv(incidence.T @ left) @ incidence[out]
