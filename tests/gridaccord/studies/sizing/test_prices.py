"""The prices of a search are the duals of one program for sizes and dispatch, and its benefit uses them."""

import numpy as np
import pytest
from scipy.optimize import linprog

import gridaccord as ga
from tests.gridaccord.support import hour
from topology.grid import Branch, Bus, Case, CostRow, Grid, Ratings, Resource
from topology.series import Series

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")]
STEPS = 4
HOURS = 8760 / STEPS
WEIGHTS = {"calm": 0.4, "windy": 0.6}
MOST = {"wind": 600, "gas": 200, "ab": 200, "cable": 80, "cells": 60}
EXISTING = {"ab": 30}


class Ring:
    """Three buses in a ring of equal reactances, with oil at each. The sizes of `MOST` are free."""

    def __init__(self, seed):
        draw = np.random.default_rng(seed)
        self.demand_mw = draw.uniform(20, 100, (STEPS, 3))
        self.wind = {year: draw.uniform(0, most, STEPS).round(3) for year, most in zip(WEIGHTS, (0.5, 1), strict=True)}
        self.oil = draw.uniform(100, 200, 3).round(2)
        self.costs = dict(zip(MOST, np.array([2e5, 2e5, 4e4, 8e4, 6e4]) * draw.uniform(0.5, 1.5, 5), strict=True))

    def study(self):
        branches = tuple(
            Branch(name, *name, 0, 0.1, ratings=Ratings(30 + 20 * (name != "ab"))) for name in ("ab", "bc", "ca")
        )
        units = tuple(Resource(f"oil {bus}", bus, 0, 300) for bus in "abc")
        columns = {("demand", bus): mw for bus, mw in zip("abc", self.demand_mw.T, strict=True)}
        series = Series([*map(hour, range(STEPS))], columns | {("weight", "all"): np.full(STEPS, HOURS)})
        costs = tuple(CostRow(unit.id, (0, price)) for unit, price in zip(units, self.oil.tolist(), strict=True))
        case = Case(Grid("ring", 100, tuple(Bus(bus, area=bus) for bus in "abc"), branches, units), costs, series)
        entries = [
            {"add": "unit", "id": "wind", "bus": "a", "max_mw": 600, "marginal_cost": 0},
            {"add": "unit", "id": "gas", "bus": "c", "max_mw": 200, "marginal_cost": 60},
            {"change": "line", "id": "ab", "rating_mw": 200},
            {"add": "link", "id": "cable", "from_bus": "a", "to_bus": "c", "max_mw": 80},
            {"add": "store", "id": "cells", "bus": "b", "discharge_mw": 60, "charge_mw": 60, "max_mwh": 120},
        ]
        return ga.Study(case, candidates=[entry | {"yearly_cost_per_mw": self.costs[entry["id"]]} for entry in entries])

    def weather(self, folder):
        rows = "".join(f"{hour(step)},{self.wind['calm'][step]},{self.wind['windy'][step]}\n" for step in range(STEPS))
        (folder / "wind.csv").write_text(f"time,calm,windy\n{rows}")
        entry = {"file": folder / "wind.csv", "element": "available", "id": "wind", "per_mw": True}
        return {"years": {year: [entry | {"column": year}] for year in WEIGHTS}, "weights": WEIGHTS}

    def joint(self, more_mw=0.0):
        """Return the least cost and the duals by year, interval and bus, if the demand is `more_mw` higher."""
        each = np.eye(5 + 2 * STEPS * 11)
        size = dict(zip(MOST, each, strict=False))
        cost = sum(self.costs[name] * size[name] for name in MOST)
        bounds = [(EXISTING.get(name, 0), most) for name, most in MOST.items()]
        bounds += ([(0, 300)] * 3 + [(0, None)] * 3 + [(None, None)] * 5) * 2 * STEPS
        balances, zero, below, sides = [], [], [], []
        for (year, weight), steps in zip(WEIGHTS.items(), each[5:].reshape(2, STEPS, 11, -1), strict=True):
            for step, (*oil, wind, gas, level, cells, cable, ab, bc, ca) in enumerate(steps):
                cost = cost + weight * HOURS * (self.oil @ oil + 60 * gas)
                balances += [oil[0] + wind - cable - ab + ca, oil[1] + cells + ab - bc, oil[2] + gas + cable + bc - ca]
                zero += [ab + bc + ca, level - steps[step - 1][5] + cells]
                below += [wind - self.wind[year][step] * size["wind"], gas - size["gas"], level - 2 * size["cells"]]
                for sign in (1, -1):
                    below += [sign * ab - size["ab"], sign * cable - size["cable"], sign * cells - size["cells"]]
                below += [bc, -bc, ca, -ca]
                sides += [0] * 9 + [50] * 4
        demand_mw = np.tile(self.demand_mw.ravel(), 2) + more_mw
        found = linprog(cost, below, sides, balances + zero, np.append(demand_mw, np.zeros(len(zero))), bounds)
        hours = np.repeat([*WEIGHTS.values()], 3 * STEPS) * HOURS
        return found.fun - self.costs["ab"] * EXISTING["ab"], found.eqlin.marginals[: len(hours)] / hours


@pytest.mark.heavy(keep=["30"])
@pytest.mark.sample(1, keep=[0])
@pytest.mark.parametrize("seed", range(50))
def test_the_prices_are_the_duals_of_one_program(seed, tmp_path):
    ring = Ring(seed)
    benefit = ring.study().benefit(weather=ring.weather(tmp_path), workers=1)
    sizing = benefit.sizing
    assert sizing.total_cost == pytest.approx(ring.joint()[0], rel=1e-6)
    # A price lies between the duals with a little less and a little more demand. It is unique if they are equal.
    lowest, highest = (
        np.array([ring.joint(sign * 1e-3 * more)[1] @ more for more in np.eye(6 * STEPS)]) for sign in (-1, 1)
    )
    prices = sizing.prices.to_numpy().ravel()
    assert np.isclose(lowest, highest).any()
    assert prices == pytest.approx(prices.clip(lowest, highest), abs=0.01)
    assert benefit.regions.to_numpy().sum() == pytest.approx(benefit.benefit, rel=1e-6)
    table = sizing.candidates
    free = table[(table["size"] > table["existing"] + 1e-3) & (table["size"] < table.index.map(MOST) - 1e-3)]
    assert free["income"].tolist() == pytest.approx(free["cost"].tolist(), rel=1e-5)
    new = free.drop("ab", errors="ignore")
    assert benefit.assets["earnings"][new.index].tolist() == pytest.approx(new["cost"].tolist(), rel=1e-4)
    assert benefit.regions["stores"].sum() == pytest.approx(table["income"]["cells"], rel=1e-4, abs=50)
