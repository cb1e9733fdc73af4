"""A market that can be solved by hand, and a strategy."""

import pandas as pd

import gridaccord as ga

TIMES = pd.date_range("2030-01-01", periods=2, freq="h", tz="Europe/Berlin")


class Markup(ga.Strategy):
    def __init__(self, amount=5.0):
        self.amount, self.results = amount, []

    def offer(self, unit):
        return [(power_mw, price + self.amount) for power_mw, price in unit.cost]

    def operate(self, result):
        self.results.append(result)


def frames(demand_mw=(40.0, 90.0)):
    """Wind at `a` reaches the demand at `b` over a line of 50 MW. Both are in the north; oil at `c` is in the south."""
    lines = {"id": ["ab", "bc"], "from_bus": ["a", "b"], "to_bus": ["b", "c"], "rating_a_mw": [50, 30]}
    units = {"bus": ["a", "b", "c"], "min_mw": 0, "max_mw": [100, 100, 100]}
    return {
        "buses": pd.DataFrame({"area": ["north", "north", "south"]}, index=["a", "b", "c"]),
        "branches": pd.DataFrame(lines | {"resistance_pu": 0.01, "reactance_pu": 0.1}),
        "units": pd.DataFrame(units, index=["wind", "gas", "oil"]),
        "cost_polynomials": pd.DataFrame({"c0": 0, "c1": [10, 40, 70]}, index=["wind", "gas", "oil"]),
        "series": pd.DataFrame({"demand:b": demand_mw}, index=TIMES),
    }
