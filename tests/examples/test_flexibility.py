"""The depot's vehicles save what the merit order says. `test_stores.py` checks the README's table for the week."""

from __future__ import annotations

from pathlib import Path

import numpy as np
import pandas as pd
import pytest
import yaml

from tests.examples.support import EXAMPLES, proves, simulated, text_of

pytestmark = pytest.mark.slow

WALK = ["examples/flexibility/README"]
ANNOUNCED = {"stored.value|first-energy-in-saving": "The sweep warns that these costs are estimates"}
WEEK = yaml.safe_load((EXAMPLES / "flexibility/week.yaml").read_text(encoding="utf-8"))


def cost_eur(demand_mw: pd.Series) -> float:
    """Return the cost of the cheapest units: 150 MW at 20, 100 MW at 24, and so on. No line is ever full."""
    supply_mw = np.cumsum([0, 150, 100, 150, 100, 150, 100])
    return np.interp(demand_mw, supply_mw, np.cumsum([0, *np.diff(supply_mw) * [20, 24, 28, 32, 36, 40]])).sum()


@proves("flexibility/week.yaml")
def test_vehicles_that_wait_charge_in_the_cheapest_hours(walked: Path) -> None:
    swept = pd.read_parquet(walked / "planning/results.parquet")
    load_mw = 550 * np.array(WEEK["load_profile"]["factors"][:24])
    depots = []
    for row, plans_ahead in zip(swept.itertuples(), (False, True), strict=True):
        vehicles = [WEEK["vehicles"][0] | {"plans_ahead": plans_ahead}]
        announced = {"stored_value": "the cost of a single day is an estimate"}
        result = simulated("flexibility/week.yaml", announced, intervals=24, vehicles=vehicles)
        devices_mw = result.dispatch[result.stored.columns].sum(axis=1)
        fuel_eur = 30 * result.dispatch["chp-hospital"].sum() / 0.4
        assert row.production_cost == pytest.approx(cost_eur(load_mw - devices_mw) + fuel_eur, abs=0.5)
        depots.append(-result.dispatch["vehicle-depot"].to_numpy())
    careless_mw, planned_mw = depots
    # The vehicles begin with 6 of 12 MWh, and use 9 from 6:00 to 18:00.
    assert careless_mw == pytest.approx([3, 3] + [0] * 16 + [3, 3, 3] + [0] * 3, abs=0.7)
    assert planned_mw[:6].sum() >= 9 - 6
    assert planned_mw[6:22] == pytest.approx(0, abs=1e-6)
    assert f"saves the system {swept.total_cost[0] - swept.total_cost[1]:.0f} EUR" in text_of(*WALK)
