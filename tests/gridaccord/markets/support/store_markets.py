"""Seeded markets with round numbers, stores, converters and full limits, and the best answer of each resource."""

import numpy as np
import pandas as pd
from scipy.optimize import linprog

from tests.gridaccord.markets.support.markets import HOURS, market_of, rows

STORE_COLUMNS = [
    "bus",
    "max_mwh",
    "initial_mwh",
    "charge_mw",
    "discharge_mw",
    "charge_efficiency",
    "discharge_efficiency",
]


def store_market(seed, *, for_tree=False):
    """Return two meshed regions and a feeder, from the size of a street to that of a country.

    A tree takes neither converters nor outages.
    """
    random = np.random.default_rng(seed)
    scale = (1, 0.05, 10, 0.001)[seed % 4]

    def one_of(*values, count=None):
        return random.choice(values, count).tolist()

    def mw(*values, count=None):
        return np.round(np.multiply(one_of(*values, count=count), scale), 6)

    areas = {"a": "north", "b": "north", "c": "south", "head": "town", "end": "town"}
    units = {
        "wind": ("a", "wind", 0, mw(60), 0, 0),
        "coal": ("a", "coal", 0, mw(60, 100, 200), 0, 20),
        "gas": (one_of("c", "head"), "gas", 0, mw(20, 40), 0, one_of(20, 40, 50)),
        **{f"oil_{bus}": (bus, "oil", 0, mw(200), 0, one_of(80, 100)) for bus in ("b", "c", "end")},
    }
    series = {
        "available:wind": mw(0, 0, 20, 60, count=HOURS),
        "demand:b": mw(0, 20, 40, 60, count=HOURS),
        "demand:c": mw(0, 20, 40, 60, count=HOURS),
        "demand:end": mw(0, 10, 20, 30, count=HOURS),
    }
    meshed = [("a", "b"), ("b", "c"), ("c", "a")][: one_of(2, 3, 3)]
    lines = {
        f"{start}_{end}": (start, end, one_of(0.1, 0.1, 0.2, 0.9), mw(20, 40, 60, 500))
        for start, end in (*meshed, ("c", "head"))
    }
    lines["spur"] = ("head", "end", 0.1, mw(10, 20, 500))
    has_heat = one_of(True, False, False) and not for_tree
    is_secure = one_of(True, False, False) and len(meshed) == 3 and not for_tree
    if has_heat:
        areas["heat"] = "north"
        units["boiler"] = ("heat", "oil", 0, mw(200), 0, 30)
        series["demand:heat"] = mw(0, 20, 30, 60, count=HOURS)
    stores = {}
    for number in range(one_of(1, 2, 3)):
        max_mwh = mw(20, 40, 100)
        power_mw = mw(10, 20, 50)
        efficiencies = (one_of(0.8, 0.9, 1), one_of(0.9, 1))
        bus = one_of(*[*areas][1:])
        stores[f"s{number}"] = (bus, max_mwh, max_mwh * one_of(0, 0, 0.5), power_mw, power_mw, *efficiencies)
    market = market_of(areas, units, series, lines).with_tables(stores=rows(STORE_COLUMNS, **stores))
    if has_heat:
        carriers = ["heat" if bus == "heat" else "electricity" for bus in areas]
        pump = rows(["from_bus", "to_bus", "max_mw", "efficiency"], pump=("b", "heat", mw(10, 20), one_of(0.9, 3)))
        market = market.with_tables(buses=market.tables["buses"].assign(carrier=carriers), converters=pump)
    market = market.with_keys(devices={"flexible_share": 0})
    return market.with_keys(security="n-1") if is_secure else market


def lane_market(seed):
    """Return a lane behind a grid with changing prices. Its stores fill a cable or a voltage limit in both directions.

    The lane has 100 kW or 10 MW. At that flow, its voltage changes by 5 %, or by 1 % if its cable is the limit.
    """
    random = np.random.default_rng(seed)
    size_mw = (0.1, 10)[seed % 2]
    has_weak_cable = seed % 4 < 2
    hours = 6

    def mw(*values, count=None):
        return np.round(random.choice(values, count) * size_mw, 6)

    units = {
        "plant": ("grid", "gas", 0, 100 * size_mw, 0, 50),
        "roof": ("end", "solar", 0, 2 * size_mw, 0, 0),
        "engine": ("end", "oil", 0, 2 * size_mw, 0, 300),
    }
    series = {
        "marginal_cost:plant": random.permutation([20, 30, 50, 80, 120, 200]),
        "available:roof": mw(0, 0, 0, 0.5, 1.5, count=hours),
        "demand:grid": 10 * size_mw,
        "demand:end": mw(0, 0, 0.2, 0.6, 1.4, count=hours),
    }
    impedance_pu = (0.005 if has_weak_cable else 0.025) / size_mw
    lines = {
        "cable": ("grid", "middle", impedance_pu, size_mw * (1 if has_weak_cable else 10)),
        "spur": ("middle", "end", impedance_pu, 10 * size_mw),
    }
    stores = {}
    for number in range(random.choice([1, 1, 2])):
        max_mwh = mw(1.5, 2.5, 4)
        power_mw = mw(0.8, 1.5, 2)
        efficiencies = random.choice([0.9, 1], 2)
        bus = random.choice(["middle", "end", "end"]).item()
        stores[f"s{number}"] = (bus, max_mwh, max_mwh * random.choice([0, 0.5, 1]), power_mw, power_mw, *efficiencies)
    areas = {"grid": "north", "middle": "village", "end": "village"}
    market = market_of(areas, units, series, lines)
    tables = {
        "system": pd.DataFrame({"key": ["base_mva"], "value": [1]}),
        "branches": market.tables["branches"].assign(resistance_pu=impedance_pu),
        "stores": rows(STORE_COLUMNS, **stores),
        "ac/buses": pd.DataFrame({"demand_mvar": 0, "min_voltage_pu": 0.95, "max_voltage_pu": 1.05}, list(areas)),
        "ac/units": pd.DataFrame({"voltage_pu": 1}, ["plant"]),
    }
    return market.with_tables(**tables).with_keys(devices={"flexible_share": 0})


def lost_profits(market, prices, dispatch):
    """Return how much more each resource could have earned at these prices. Both frames have a row for each hour."""
    tables = market.tables
    lost = {}
    for name, unit in tables["units"].iterrows():
        cost = np.asarray(tables["series"].get(f"marginal_cost:{name}", tables["cost_polynomials"].c1[name]))
        margin = prices[unit.bus].to_numpy() - cost
        available_mw = np.asarray(tables["series"].get(f"available:{name}", unit.max_mw))
        lost[name] = (margin.clip(0) * available_mw - margin * dispatch[name].to_numpy()).sum()
    for name, converter in tables.get("converters", pd.DataFrame()).iterrows():
        margin = (converter.efficiency * prices[converter.to_bus] - prices[converter.from_bus]).to_numpy()
        lost[name] = (margin.clip(0) * converter.max_mw - margin * dispatch[name].to_numpy()).sum()
    for name, store in tables["stores"].iterrows():
        price = prices[store.bus].to_numpy()
        lost[name] = _best_profit(store, price) - price @ dispatch[f"storage-{name}"].to_numpy()
    return lost


def _best_profit(store, price):
    """Solve a price taker's program. Its columns charge, discharge, and say which of the two an hour allows."""
    hours = len(price)
    until = np.tri(hours)
    each = np.eye(hours)
    gain = np.hstack([until * store.charge_efficiency, -until / store.discharge_efficiency, 0 * each])
    one_way = np.block([[each, 0 * each, -each], [0 * each, each, each * store.discharge_mw / store.charge_mw]])
    # Power counts in units of `charge_mw`, so that a street is as exact as a country.
    room = np.array([store.max_mwh - store.initial_mwh, store.initial_mwh, 0, store.discharge_mw]) / store.charge_mw
    best = linprog(
        np.concatenate([price, -price, 0 * price]),
        np.vstack([gain, -gain, one_way]),
        room.repeat(hours),
        bounds=[(0, None)] * 2 * hours + [(0, 1)] * hours,
        integrality=[0] * 2 * hours + [int(price.min() < 0)] * hours,
    )
    return -best.fun * store.charge_mw
