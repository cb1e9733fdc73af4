"""Small markets for the laws. Prices and limits have decimals and change each hour, so that the optimum is unique."""

from dataclasses import dataclass, field, replace

import numpy as np
import pandas as pd

import gridaccord as ga

HOURS = 4
MODES = {"plain": {"commitment": False}, "commitment": {"commitment": True}, "day_ahead": {"day_ahead": True}}
UNIT_COLUMNS = ["bus", "kind", "min_mw", "max_mw", "co2_t_per_mwh"]
LINE_COLUMNS = ["from_bus", "to_bus", "reactance_pu", "rating_a_mw"]


@dataclass(frozen=True)
class Market:
    """The tables of a case, the keys of its scenario, and the strategies of its resources."""

    tables: dict
    keys: dict = field(default_factory=dict)
    strategies: dict = field(default_factory=dict)

    def study(self):
        return ga.Study(self.tables, **self.keys)

    def run(self, folder):
        """Return a verified run. Its amounts need neither several validators nor many meters."""
        study = self.with_keys(organizations=1, devices={**self.keys.get("devices", {}), "meters": 20}).study()
        result = study.run(output=folder / "run", in_process=True)
        assert result.verified, [*map(str, result.verification.failures)]
        return result

    def with_tables(self, **tables):
        return replace(
            self, tables={name: table for name, table in (self.tables | tables).items() if table is not None}
        )

    def with_keys(self, **keys):
        return replace(self, keys=self.keys | keys)


def hourly(columns):
    """Return series that begin on a morning in UTC."""
    count = max(np.size(values) for values in columns.values())
    return pd.DataFrame(columns, pd.date_range("2030-01-07 07:00", periods=count, freq="h", tz="UTC"))


def rows(columns, **by_id):
    return pd.DataFrame.from_dict(by_id, orient="index", columns=columns)


def market_of(areas, units, series, lines=None, starts=None):
    """Return a market whose units are (bus, kind, min_mw, max_mw, co2_t_per_mwh, cost). Those in `starts` are off."""
    units = rows([*UNIT_COLUMNS, "c1"], **units)
    tables = {
        "buses": pd.DataFrame({"area": areas}),
        "units": units[UNIT_COLUMNS],
        "cost_polynomials": units[["c1"]].assign(c0=0),
        "series": hourly(series),
    }
    if lines:
        tables["branches"] = rows(LINE_COLUMNS, **lines).assign(resistance_pu=0)
    if starts:
        tables["commitment/starts"] = pd.DataFrame({"cost": starts})
        tables["commitment/units"] = pd.DataFrame({"on_before": False}, list(starts))
    return Market(tables)


def _distinct(costs):
    """Return the costs in cents. If two hours had the same, a store could choose either."""
    cents = []
    for cost in np.round(costs * 100):
        while cost in cents:
            cost += 7
        cents.append(cost)
    return np.array(cents) / 100


def drawn_market(seed, mode):
    """Return a loop of three buses in two regions, with wind, elastic demand, a store and a costly start."""
    random = np.random.default_rng(seed)

    def drawn(low, high, count=None):
        return np.round(random.uniform(low, high, count), 2)

    units = {
        "wind": ("a", "wind", 0, 150, 0, drawn(0.5, 2)),
        "coal": ("a", "coal", 0, drawn(60, 110), 0.9, drawn(20, 30)),
        "gas": ("c", "gas", drawn(15, 30), drawn(50, 80), 0.4, drawn(40, 55)),
        "oil": ("b", "oil", 0, 200, 0.7, drawn(80, 100)),
        "diesel": ("c", "oil", 0, 200, 0.8, drawn(110, 130)),
        "boiler": ("b", "heat", -drawn(10, 25), 0, 0, drawn(35, 70)),
    }
    series = {f"marginal_cost:{name}": _distinct(unit[-1] * drawn(0.9, 1.1, HOURS)) for name, unit in units.items()}
    series |= {
        "available:wind": drawn(5, 150, HOURS),
        "demand:b": drawn(20, 90, HOURS),
        "demand:c": drawn(30, 120, HOURS),
    }
    lines = {ends: (*ends, drawn(0.1, 0.3), drawn(40, 90)) for ends in ("ab", "bc", "ca")}
    market = market_of({"a": "north", "b": "north", "c": "south"}, units, series, lines, {"gas": drawn(200, 900)})
    power_mw = drawn(8, 20)
    energy_mwh = drawn(15, 40)
    columns = [
        "bus",
        "max_mwh",
        "initial_mwh",
        "charge_mw",
        "discharge_mw",
        "charge_efficiency",
        "discharge_efficiency",
    ]
    market = market.with_tables(
        stores=rows(columns, lake=("c", energy_mwh, energy_mwh / 2, power_mw, power_mw, 0.9, 0.9))
    )
    if mode == "day_ahead":
        errors = {name: (series[name] * drawn(0.85, 1, HOURS)).round(2) for name in ("available:wind", "demand:c")}
        market = market.with_tables(actual=hourly(errors))
    return market.with_keys(**MODES[mode])
