"""A verified run in which the register of a plant stands still, and catches up."""

import numpy as np
import pytest

from actors.fleet.readings import Meters
from tests.gridaccord.markets.support.markets import market_of


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore")
def test_the_plant_is_paid_for_each_hour(tmp_path, monkeypatch):
    store_readings = Meters._store_readings

    def repeat_first_value(meters, lies, before_wh, interval):
        store_readings(meters, lies, before_wh, interval)
        if interval == meters._plan.intervals[0]:
            is_plant = np.array([name.startswith("unit-g.") for name in meters._devices.names])
            meters.held_wh[-1, is_plant] = before_wh[is_plant]

    monkeypatch.setattr(Meters, "_store_readings", repeat_first_value)
    units = {"g": ("n", "generator", 0, 300, 0, 20)}
    demands_mw = {"demand:s": [150, 100], "demand:n": [50, 50]}
    market = market_of({"n": "N", "s": "S"}, units, demands_mw, {"ns": ("n", "s", 0.2, 200)})
    bills = market.run(tmp_path).tables["bills"].to_pandas()
    latest = bills[bills["resource"] == "unit-g"].groupby("interval").last()
    assert latest["metered_mwh"].tolist() == [200, 150]
    assert latest["substituted"].all()
