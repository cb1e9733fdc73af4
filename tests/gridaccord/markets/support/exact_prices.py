"""Markets of three carriers with many ties, and their prices in exact fractions. No solver takes part."""

import random
from fractions import Fraction
from itertools import combinations
from typing import NamedTuple

from tests.gridaccord.markets.support.markets import market_of, rows

BUSES = {"a": "electricity", "b": "electricity", "heat": "heat", "gas": "gas"}
_LOST_LOAD = 10_000
_ENDLESS = 10**7


class Tied(NamedTuple):
    """Units are (bus, MW, price), and converters (input, MW, efficiency by output). `demand` has MW by hour."""

    units: dict
    converters: dict
    demand: dict
    line_mw: Fraction = 10_000

    def market(self, areas="AAAA"):
        units = {name: (bus, "generator", 0, float(mw), 0, price) for name, (bus, mw, price) in self.units.items()}
        series = {f"demand:{bus}": [*map(float, hours)] for bus, hours in self.demand.items()}
        market = market_of(
            dict(zip(BUSES, areas, strict=True)), units, series, {"ab": ("a", "b", 0.1, float(self.line_mw))}
        )
        converters = {
            name: (bus, float(mw), *(part for end in outputs for part in (end, float(outputs[end]))), None, None)[:6]
            for name, (bus, mw, outputs) in self.converters.items()
        }
        columns = ["from_bus", "max_mw", "to_bus", "efficiency", "to_bus_2", "efficiency_2"]
        return market.with_tables(
            buses=market.tables["buses"].assign(carrier=[*BUSES.values()]),
            converters=rows(columns, **converters) if converters else None,
        )

    def columns(self):
        """Return what each unit, converter and direction of the line adds to the buses, with its MW and its price."""
        found = [({bus: 1}, mw, price) for bus, mw, price in self.units.values()]
        found += [({bus: -1, **outputs}, mw, 0) for bus, mw, outputs in self.converters.values()]
        return found + [({"a": sign, "b": -sign}, self.line_mw, 0) for sign in (1, -1)]


def drawn_ties(seed, hours=4):
    """Return a market of some kW to some GW. Each hour's demand is met by parts that are off, half used or full."""
    draw = random.Random(seed)
    size_mw = Fraction(10) ** (seed % 6 - 3)

    def sized():
        return draw.choice([2, 4, 5, 6]) * size_mw

    def one_of(texts):
        return Fraction(draw.choice(texts.split()))

    converters = {
        "boiler": ("gas", sized(), {"heat": one_of("0.8 0.9")}),
        "turbine": ("gas", sized(), {"a": one_of("0.35 0.4")}),
        "chp": ("gas", sized(), {"a": one_of("0.25 0.3"), "heat": one_of("0.3 0.5")}),
        "pump": ("a", size_mw, {"heat": one_of("2.5 3 3.2")}),
    }
    converters = dict(draw.sample([*converters.items()], draw.randint(1, 3)))
    burnt_mw = sum(mw for bus, mw, _ in converters.values() if bus == "gas") or size_mw
    units = {
        "coal": ("a", sized(), draw.choice([-10, 20, 30])),
        "well": ("gas", burnt_mw * draw.choice([1, 2]), draw.choice([20, 30])),
        **dict(draw.sample([("oil", ("heat", sized(), 120)), ("peak", ("b", sized(), 80))], draw.randint(0, 2))),
    }
    tied = Tied(units, converters, {bus: [] for bus in ("a", "b", "heat")}, sized())
    while len(tied.demand["a"]) < hours:
        used = [(adds, mw * one_of("0 1/2 1 1")) for adds, mw, _ in tied.columns()]
        supply = {bus: sum(adds.get(bus, 0) * mw for adds, mw in used) for bus in tied.demand}
        for bus in supply if min(supply.values()) >= 0 else ():
            tied.demand[bus].append(supply[bus])
    return tied


def _worth(adds, prices):
    return sum(ratio * prices[bus] for bus, ratio in adds.items())


def _meeting_point(planes):
    """Return the prices at which all these columns just break even, or None. This is Gauss-Jordan elimination."""
    matrix = [[*(Fraction(adds.get(bus, 0)) for bus in BUSES), Fraction(price)] for adds, price in planes]
    for place in range(len(BUSES)):
        matrix[place:] = sorted(matrix[place:], key=lambda row: not row[place])
        if not matrix[place][place]:
            return None
        pivot = [entry / matrix[place][place] for entry in matrix[place]]
        matrix = [
            [own - row[place] * other for own, other in zip(row, pivot, strict=True)] if row[place] else row
            for row in matrix
        ]
        matrix[place] = pivot
    return {bus: row[-1] for bus, row in zip(BUSES, matrix, strict=True)}


def exact_prices(tied):
    """Yield each hour's prices, as far as the least congestion and then the lowest bill make them unique.

    Prices are optimal if they maximize the bill less all profits. Such a maximum lies where four columns break even.
    """
    columns = tied.columns()
    planes = [(adds, price) for adds, _, price in columns[:-1]]
    planes += [({bus: 1}, price) for bus in BUSES for price in (-_ENDLESS, _LOST_LOAD)]
    corners = [*filter(None, map(_meeting_point, combinations(planes, len(BUSES))))]
    profits = [sum(mw * max(0, _worth(adds, prices) - price) for adds, mw, price in columns) for prices in corners]
    for hour in zip(*tied.demand.values(), strict=True):
        demand = dict(zip(tied.demand, hour, strict=True))
        bills = [sum(mw * min(prices[bus], _LOST_LOAD) for bus, mw in demand.items()) for prices in corners]
        ranks = [
            (profit - bill, abs(prices["a"] - prices["b"]), bill)
            for prices, profit, bill in zip(corners, profits, bills, strict=True)
        ]
        least = min(ranks)
        best = [prices for prices, rank in zip(corners, ranks, strict=True) if rank == least]
        yield {bus: float(best[0][bus]) for bus in BUSES if len({prices[bus] for prices in best}) == 1}
