"""Random markets of several carriers, and their optimum from a linear program that shares no code with the market."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from itertools import pairwise
from random import Random

import numpy as np
from scipy.optimize import linprog

from coordinator.market.offers import MICRO, MarketRules, Offer, Step
from tests.support.random_grids import Market
from topology.composites import Mix, mix
from topology.dc_builder import build_dc_network
from topology.grid import INSIDE, Branch, Bus, ControllableLink, Converter, Grid, Output, Ratings, Resource
from topology.units import watts

MW = 1_000_000
KINDS: Mapping[str, tuple[str, tuple[tuple[str, float, float], ...]]] = {
    "heat pump": ("electricity", (("heat", 2.2, 4.5),)),
    "boiler": ("gas", (("heat", 0.85, 0.98),)),
    "combined heat and power": ("gas", (("electricity", 0.25, 0.45), ("heat", 0.35, 0.5))),
    "chiller": ("electricity", (("cold", 2.5, 5.0),)),
    "absorption chiller": ("heat", (("cold", 0.6, 0.8),)),
    "electrolyser": ("electricity", (("hydrogen", 0.6, 0.75), ("heat", 0.1, 0.2))),
    "fuel cell": ("hydrogen", (("electricity", 0.4, 0.6), ("heat", 0.2, 0.3))),
}
"""The carrier that each kind draws, and the carriers that it feeds with their lowest and highest efficiency."""


def carrier_market(seed: int, regions: int = 3) -> Market:
    """Return a market whose regions have networks of several carriers and are joined by tie-lines and a gas pipe."""
    random = Random(f"carriers {seed}")
    buses: list[Bus] = []
    branches: list[Branch] = []
    converters: list[Converter] = []
    offers: list[Offer] = []
    demand_w: dict[str, int] = {}
    for region in range(regions):
        own = _buses(random, region)
        buses += own
        branches += _branches(random, own)
        for bus in own:
            demand_w[bus.id] = random.randrange(0, 60 * MW)
        offers += _units(random, own)
        for mixed, price in _converters(random, region, own):
            buses += mixed.inside
            converters += mixed.converters
            for unit in mixed.units:
                step = Step(watts(unit.max_mw), price if unit is mixed.units[0] else 0)
                offers.append(Offer(unit.id, unit.bus, 0, (step,)))
    branches += _ties(random, buses, regions)
    links = _pipes(random, buses)
    grid = Grid("carriers", 100.0, tuple(buses), tuple(branches), (), tuple(links), tuple(converters))
    region_of_bus = tuple(bus.area for bus in buses)
    network = build_dc_network(grid, "matpower")
    return Market(None, grid, network, region_of_bus, tuple(offers), demand_w, MarketRules())


def _buses(random: Random, region: int) -> list[Bus]:
    counts = {"electricity": random.randint(1, 4), "heat": random.randint(1, 2)}
    counts |= {carrier: random.randint(0, 1) for carrier in ("gas", "cold", "hydrogen")}
    return [
        Bus(f"{carrier}-{region}-{number}", area=f"R{region}", carrier=carrier)
        for carrier, count in counts.items()
        for number in range(count)
    ]


def _branches(random: Random, buses: Sequence[Bus]) -> list[Branch]:
    """Return the branches of a region: a tree for each carrier, and a loop of lines."""
    found = []
    for carrier in dict.fromkeys(bus.carrier for bus in buses):
        own = [bus.id for bus in buses if bus.carrier == carrier]
        pairs = list(pairwise(own))
        if carrier == "electricity" and len(own) > 2:
            pairs.append((own[-1], own[0]))
        for tail, head in pairs:
            rating = Ratings(random.choice([None, random.uniform(5.0, 60.0)]))
            found.append(Branch(f"{tail}/{head}", tail, head, 0.0, random.uniform(0.05, 0.4), ratings=rating))
    return found


def _ties(random: Random, buses: Sequence[Bus], regions: int) -> list[Branch]:
    ends = [[bus.id for bus in buses if bus.area == f"R{k}" and bus.carrier == "electricity"] for k in range(regions)]
    found = []
    for region in range(regions if regions > 2 else regions - 1):
        tail, head = random.choice(ends[region]), random.choice(ends[(region + 1) % regions])
        rating = Ratings(random.uniform(10.0, 50.0))
        found.append(Branch(f"tie {region}", tail, head, 0.0, random.uniform(0.1, 0.4), ratings=rating))
    return found


def _pipes(random: Random, buses: Sequence[Bus]) -> list[ControllableLink]:
    gas = [bus.id for bus in buses if bus.carrier == "gas"]
    return [ControllableLink("pipe", gas[0], gas[1], 0.0, random.uniform(5.0, 80.0))] if len(gas) > 1 else []


def _units(random: Random, buses: Sequence[Bus]) -> list[Offer]:
    """Return units that supply a part of the buses, each with two steps. Electricity and gas always have one."""
    found = []
    for bus in buses:
        if bus.carrier in ("electricity", "gas") or random.random() < 0.4:
            first = random.randrange(5 * MICRO, 90 * MICRO)
            steps = Step(random.randrange(1, 80 * MW), first), Step(random.randrange(1, 80 * MW), first + 20 * MICRO)
            found.append(Offer(f"unit {bus.id}", bus.id, 0, steps))
    return found


def _converters(random: Random, region: int, buses: Sequence[Bus]) -> list[tuple[Mix, int]]:
    """Return converters with the prices of their units. Every other plant for heat and power has a second point."""
    found = []
    for kind, (drawn, fed) in KINDS.items():
        at = {
            carrier: [bus.id for bus in buses if bus.carrier == carrier] for carrier in (drawn, *(c for c, *_ in fed))
        }
        if not all(at.values()) or random.random() < 0.2:
            continue
        outputs = tuple(Output(random.choice(at[carrier]), random.uniform(low, high)) for carrier, low, high in fed)
        from_bus, name = random.choice(at[drawn]), f"{kind} {region}"
        unit = Resource(name, name, 0.0, random.randrange(1 * MW, 50 * MW) / MW, drawn)
        price = random.choice([0, random.randrange(3 * MICRO)])
        points = [outputs]
        if kind == "combined heat and power" and (price + region) % 2:
            points.append((outputs[0]._replace(efficiency=outputs[0].efficiency + 0.15),))
        found.append((mix(unit, from_bus, f"R{region}", points), price))
    return found


def reference_cost_per_h(market: Market) -> float:
    """Return the least cost of a market per hour, from a plain linear program in MW and money per MWh."""
    grid, lost = market.grid, market.rules.value_of_lost_load_micro_per_mwh / MICRO
    bus = {one.id: row for row, one in enumerate(grid.buses)}
    converter = {one.id: one for one in grid.converters}
    inside = {one.id for one in grid.buses if one.carrier == INSIDE}
    points_of = {
        one.id: [part.outputs for part in grid.converters if part.from_bus == one.outputs[0].bus]
        for one in grid.converters
        if one.outputs[0].bus in inside
    }
    shared: list[tuple[range, float]] = []
    columns: list[dict[int, float]] = []
    cost: list[float] = []
    bounds: list[tuple[float | None, float | None]] = []

    def add(column: dict[int, float], price: float, least: float | None, most: float | None) -> None:
        columns.append(column)
        cost.append(price)
        bounds.append((least, most))

    for offer in market.offers:
        if offer.bus in bus:
            points = [{bus[offer.bus]: 1.0}]
        elif converter[offer.bus].from_bus in inside:
            continue
        else:
            one = converter[offer.bus]
            points = [
                {bus[one.from_bus]: -1.0} | {bus[output.bus]: output.efficiency for output in outputs}
                for outputs in points_of.get(one.id, [one.outputs])
            ]
        for step in offer.steps:
            shared.append((range(len(columns), len(columns) + len(points)), step.width_w / MW))
            for column in points:
                add(column, step.price_micro_per_mwh / MICRO, 0.0, None)
    for name, power_w in market.demand_w.items():
        add({bus[name]: 1.0}, lost, 0.0, power_w / MW)
    for link in grid.links:
        add({bus[link.from_bus]: -1.0, bus[link.to_bus]: 1.0}, 0.0, link.min_mw, link.max_mw)
    for branch in grid.branches:
        rating = branch.ratings.normal_mw
        low = None if rating is None else -rating
        add({bus[branch.from_bus]: -1.0, bus[branch.to_bus]: 1.0}, 0.0, low, rating)
    flows = len(columns) - len(grid.branches)
    for _ in bus:
        add({}, 0.0, None, None)
    balance = np.zeros((len(bus) + len(grid.branches), len(columns)))
    for place, entries in enumerate(columns):
        for row, value in entries.items():
            balance[row, place] += value
    for line, branch in enumerate(grid.branches):
        strength = grid.base_mva / branch.reactance_pu
        row, angles = len(bus) + line, flows + len(grid.branches)
        balance[row, flows + line] = 1.0
        balance[row, angles + bus[branch.from_bus]] = -strength
        balance[row, angles + bus[branch.to_bus]] = strength
    demand = np.zeros(len(balance))
    for name, power_w in market.demand_w.items():
        demand[bus[name]] += power_w / MW
    capacity = np.zeros((len(shared), len(columns)))
    for row, (own, _) in enumerate(shared):
        capacity[row, own] = 1.0
    most = [power_mw for _, power_mw in shared]
    solved = linprog(cost, capacity, most, balance, demand, bounds, method="highs")
    assert solved.status == 0, solved.message
    assert solved.fun is not None
    return float(solved.fun)
