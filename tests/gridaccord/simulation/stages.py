"""Small markets in two stages, as data frames."""

from random import Random

import pandas as pd

FIRST = "2025-04-07T08:00:00+00:00"


def series(columns, minutes=60, first=FIRST):
    count = max(len(values) for values in columns.values() if isinstance(values, list))
    return pd.DataFrame(columns, index=pd.date_range(first, periods=count, freq=f"{minutes}min"))


def two_areas(units, forecast, actual=None, rating_mw=1000, minutes=60, rules=None, starts=None, **more):
    """`units` has (bus, minimum, maximum, cost per MWh). `minutes` is the step of the actual values."""
    line = {"id": ["north-south"], "from_bus": "north", "to_bus": "south", "rating_a_mw": rating_mw}
    table = pd.DataFrame.from_dict(units, orient="index", columns=["bus", "min_mw", "max_mw", "c1"])
    frames = {
        "buses": pd.DataFrame({"area": ["north", "south"]}, index=["north", "south"]),
        "branches": pd.DataFrame(line | {"resistance_pu": 0, "reactance_pu": 0.1}),
        "units": table.drop(columns="c1"),
        "cost_polynomials": table[["c1"]].assign(c0=0),
        "series": series(forecast),
        "actual": actual and series(actual, minutes),
        "commitment/units": rules and pd.DataFrame.from_dict(rules, orient="index"),
        "commitment/starts": starts and pd.DataFrame({"cost": starts}),
    }
    return {name: one for name, one in frames.items() if one is not None} | more


def windy():
    """The forecast is right at 08:00, too high at 09:00 and 11:00, and too low at 10:00."""
    units = {"wind": ("north", 0, 160, 2), "coal": ("north", 0, 70, 20)}
    units |= {"gas": ("south", 0, 110, 50), "oil": ("south", 0, 100, 90)}
    forecast = {"demand:north": 40, "demand:south": 150, "available:wind": [70, 90, 30, 60]}
    return two_areas(units, forecast, {"available:wind": [70, 30, 140, 5]}, rating_mw=80)


def with_reserve(actual=None):
    """Coal and gas give up energy to hold reserve. At 12:00, the line is full too."""
    units = {"coal": ("north", 10, 100, 20), "gas": ("south", 10, 100, 50), "oil": ("south", 5, 80, 90)}
    forecast = {"demand:north": [40, 40, 60, 60, 15], "demand:south": [95, 95, 135, 140, 170]}
    rules = {unit: {"must_run": True, "max_reserve_mw": mw} for unit, mw in zip(units, (40, 20, 0), strict=True)}
    required = {"commitment/series": series({"reserve:all": [10, 35, 35, 12, 35]})}
    return two_areas(units, forecast, actual, rating_mw=62, rules=rules, **required)


def random_days(seed, hours=30):
    """Return a market over midnight with ramps, minimum times, start costs, reserve, a store and a narrow line."""
    draw, units, rules, starts = Random(seed), {"wind": ("north", 0, 200, 0)}, {}, {}
    for number in range(6):
        name, most_mw, is_slow = f"g{number}", draw.randint(50, 110), number < 3
        cost = round(draw.uniform(15, 40) if is_slow else draw.uniform(45, 95), 2)
        units[name] = (("north", "south")[number % 2], draw.randint(10, 25), most_mw, cost)
        ramp_mw = draw.randint(15, 40) if is_slow else 4 * most_mw
        times_h = draw.choice((4, 6) if is_slow else (1, 2, 3)), draw.choice((4, 5) if is_slow else (1, 2))
        rules[name] = dict(zip(("min_up_h", "min_down_h"), times_h, strict=True))
        rules[name] |= {"ramp_up_mw_per_h": ramp_mw, "ramp_down_mw_per_h": ramp_mw, "on_before": is_slow}
        starts[name] = draw.randint(500, 2000) if is_slow else draw.randint(50, 400)
    forecast = {
        name: [round(draw.uniform(low, high), 1) for _ in range(hours)]
        for name, low, high in (("demand:north", 60, 110), ("demand:south", 70, 130), ("available:wind", 20, 110))
    }
    store = {"bus": "south", "max_mwh": 40, "charge_mw": 15, "discharge_mw": 15, "initial_mwh": 20}
    more = {
        "stores": pd.DataFrame(store | {"charge_efficiency": 0.9, "discharge_efficiency": 0.9}, index=["lake"]),
        "commitment/series": series({"reserve:all": [25] * hours}),
    }
    return two_areas(units, forecast, rating_mw=draw.randint(40, 90), rules=rules, starts=starts, **more)


def curved(gas_min_mw=0):
    """Coal costs 20 + 0.2 P, and gas 30 + 0.2 P. Demand outruns the ramp of coal. A minimum makes gas planned."""
    units = {"coal": ("north", 10, 200, 20), "gas": ("south", gas_min_mw, 200, 30)}
    rules = {"coal": {"must_run": True, "ramp_up_mw_per_h": 20}}
    frames = two_areas(units, {"demand:south": [151, 250.3]}, rules=rules)
    return frames | {"cost_polynomials": frames["cost_polynomials"].assign(c2=0.1)}
