"""The payers of a reserve whose area has no demand, or that only one region has ordered."""

from dataclasses import replace

import pytest

from coordinator.scheduling.reserves import Reserves
from gridaccord.planning.schedules import inputs
from tests.gridaccord.markets.support.markets import market_of
from tests.gridaccord.markets.support.shared_charges import AREAS, LINE, UNITS, paid, simulated, with_reserve

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore")]


def test_all_regions_pay_for_a_reserve_while_its_area_has_no_demand(tmp_path):
    market = with_reserve(market_of(AREAS, UNITS, {"demand:a": [60, 60], "demand:b": [0, 30]}, LINE), area="B")
    payments = simulated(market, tmp_path).reserve_payments
    assert payments["load-a"].tolist() == pytest.approx([-750, 0], abs=0.01)
    assert payments["load-b"].tolist() == pytest.approx([0, -750], abs=0.01)


@pytest.mark.heavy
def test_a_region_pays_nothing_for_a_reserve_that_its_forecast_lacks(tmp_path, monkeypatch):
    """In a consortium, each operator has its own forecast. Here that of region A knows no reserve."""
    region_day = inputs.RegionDay

    def from_own_forecast(*arguments, **keys):
        day = region_day(*arguments, **keys)
        return replace(day, reserves=Reserves((), ()), reserve_sites=()) if day.region == "A" and day.reserves else day

    monkeypatch.setattr(inputs, "RegionDay", from_own_forecast)
    market = with_reserve(market_of(AREAS, UNITS, {"demand:a": [150], "demand:b": [50]}, LINE), area="B")
    assert paid(simulated(market, tmp_path).reserve_payments) == {"oil": 750, "load-b": -750}
