"""Feeders with solar roofs, as markets. The source at the head costs 100 per MWh, and the roofs cost nothing."""

import math
from dataclasses import replace

from coordinator.market.offers import MICRO, MarketRules, Offer, Step
from tests.support.random_grids import Market
from topology.ac.feeders import market_network
from topology.grid import Branch, Bus, BusData, Case, CostRow, Grid, Ratings, ReactiveData, Resource, UnitData
from topology.units import watts


def feeder_market(grid, regions=None):
    """Return the market of a grid whose units offer their `max_mw`: the first at 100, and the others at 0."""
    offers = tuple(
        Offer(unit.id, unit.bus, 0, (Step(watts(unit.max_mw), 0 if number else 100 * MICRO),))
        for number, unit in enumerate(grid.resources)
        if watts(unit.max_mw)
    )
    demand_w = {bus.id: watts(bus.demand_mw) for bus in grid.buses}
    regions = regions or tuple(bus.area for bus in grid.buses)
    return Market(None, grid, market_network(grid), regions, offers, demand_w, MarketRules())


def feeder_case(grid, series=()):
    """Return the same market as a case, which `write_csv_folder` can save."""
    costs = tuple(CostRow(unit.id, (0, 0 if number else 100)) for number, unit in enumerate(grid.resources))
    return Case(replace(grid, voltage=None), costs, series, reactive=grid.voltage)


def sunny_lane(head_pu=1.0, rating_mw=0.18, far_mw=0.04, **changes):
    """Return three houses on a weak cable. The head is in another region."""
    names, demands_mw = ("station", "near", "middle", "far"), (0.2, 0.004, 0.003, 0.002)
    buses = [Bus(name, mw, area="lane", base_kv=0.4) for name, mw in zip(names, demands_mw, strict=True)]
    cables = ((0.25, 0.1), (0.4, 0.15), (0.5, 0.2))
    branches = [Branch(str(k + 1), *names[k : k + 2], *one, ratings=Ratings(rating_mw)) for k, one in enumerate(cables)]
    roofs = [Resource(f"roof-{bus}", bus, 0, mw) for bus, mw in zip(names[1:], (0.03, 0.03, far_mw), strict=True)]
    data = ReactiveData(dict.fromkeys(names, BusData(0.0)), {"supply": UnitData(head_pu)})
    units = (Resource("supply", "station", 0, 0.4), *roofs)
    grid = Grid("lane", 1.0, (replace(buses[0], area="town"), *buses[1:]), tuple(branches), units, voltage=data)
    return replace(grid, **changes)


_LINES = """
    0 1 .0922 .047, 1 2 .493 .2511, 2 3 .366 .1864, 3 4 .3811 .1941, 4 5 .819 .707, 5 6 .1872 .6188, 6 7 .7114 .2351,
    7 8 1.03 .74, 8 9 1.044 .74, 9 10 .1966 .065, 10 11 .3744 .1238, 11 12 1.468 1.155, 12 13 .5416 .7129,
    13 14 .591 .526, 14 15 .7463 .545, 15 16 1.289 1.721, 16 17 .732 .574, 1 18 .164 .1565, 18 19 1.5042 1.3554,
    19 20 .4095 .4784, 20 21 .7089 .9373, 2 22 .4512 .3083, 22 23 .898 .7091, 23 24 .896 .7011, 5 25 .203 .1034,
    25 26 .2842 .1447, 26 27 1.059 .9337, 27 28 .8042 .7006, 28 29 .5075 .2585, 29 30 .9744 .963, 30 31 .3105 .3619,
    31 32 .341 .5302, 20 7 2 2, 8 14 2 2, 11 21 2 2, 17 32 .5 .5, 24 28 .5 .5"""
_LOADS = """
    100 60, 90 40, 120 80, 60 30, 60 20, 200 100, 200 100, 60 20, 60 20, 45 30, 60 35, 60 35, 120 80, 60 10, 60 20,
    60 20, 90 40, 90 40, 90 40, 90 40, 90 40, 90 50, 420 200, 420 200, 60 25, 60 25, 60 20, 120 70, 200 600, 150 70,
    210 100, 60 40"""


def case33bw(load=1.0, sun=0.0, *, meshed=False):
    """Return the feeder of Baran and Wu (IEEE Trans. Power Delivery 4(2), 1989), in ohms, kW and kvar.

    Each load has panels of three times its size. The head has a demand of 20 MW, which takes all exports.
    """
    lines = [line.split() for line in _LINES.split(",")][: 37 if meshed else 32]
    branches = [Branch(f"{a}-{b}", a, b, float(r) / 12.66**2, float(x) / 12.66**2) for a, b, r, x in lines]
    loads = {str(bus): [int(one) / 1e3 for one in text.split()] for bus, text in enumerate(_LOADS.split(","), 1)}
    buses = (Bus("0", 20.0, area="town"), *(Bus(bus, load * mw, area="feeder") for bus, (mw, _) in loads.items()))
    roofs = (Resource(f"roof-{bus}", bus, 0, 3 * sun * mw) for bus, (mw, _) in loads.items())
    data = ReactiveData({bus: BusData(load * mvar) for bus, (_, mvar) in loads.items()}, {"supply": UnitData()})
    return Grid("case33bw", 1.0, buses, tuple(branches), (Resource("supply", "0", 0, 40), *roofs), voltage=data)


def case33bw_day(name):
    """Yield the load and the sun of each quarter-hour. The sun is half a sine from 6 to 18 h."""
    for quarter in range(96):
        sun, evening = (max(0.0, math.sin((quarter - start) % 96 * math.pi / 48)) for start in (24, 48))
        yield (0.4, sun) if name == "sunny" else (0.4 + 0.6 * evening, 0.1 * sun)
