"""The demand in a reserve's area shares its cost, in a study and in a verified run."""

import pytest

import gridaccord as ga
from actors.fleet.plan import Limits
from tests.gridaccord.markets.support.markets import market_of
from tests.gridaccord.markets.support.payers import unit
from tests.gridaccord.markets.support.shared_charges import AREAS, LINE, UNITS, paid, simulated, with_reserve

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore")]


class Silo(ga.Battery):
    def planned(self, intervals):
        return self.store([Limits(charge_w=25_000_000, discharge_w=0)] * len(intervals), self.energy_mwh, (1, 1))


def test_a_battery_keeps_its_gain_and_pays_no_reserve():
    """It buys 20 MWh at 20, and sells them at 25."""
    battery = ga.Battery(name="b", bus="a", power_mw=20, energy_mwh=20, initial=0, efficiency=1)
    market = with_reserve(market_of(AREAS, UNITS, {"demand:a": [80, 180]}, LINE), unit="oil")
    study = simulated(market.with_keys(stores=[battery]))
    assert study.profits["battery-b"].sum() == pytest.approx(100, abs=0.01)
    assert paid(study.reserve_payments) == {"oil": 1500, "load-a": -1500}


@pytest.mark.heavy
def test_only_the_demand_in_its_area_pays_for_a_reserve(tmp_path):
    market = with_reserve(market_of(AREAS, UNITS, {"demand:a": [150], "demand:b": [50]}, LINE), area="B")
    assert paid(simulated(market.with_keys(regions=1), tmp_path).reserve_payments) == {"oil": 750, "load-b": -750}


@pytest.mark.heavy
def test_reserve_goes_by_the_demand_that_has_bought_and_not_by_the_expected_one(tmp_path):
    """The kiln bids too little. The silo gives nothing back, so its 25 MW are demand despite its kind `storage`."""
    units = UNITS | {"kiln": unit("b", -100, 0, 5)}
    market = with_reserve(market_of(AREAS, units, {"demand:a": [75], "demand:b": [50]}, LINE), unit="oil")
    silo = Silo(name="silo", bus="a", power_mw=25, energy_mwh=25, initial=0, min_final=1)
    study = simulated(market.with_keys(stores=[silo]), tmp_path)
    assert paid(study.reserve_payments) == {"oil": 750, "load-a": -375, "load-b": -250, "storage-silo": -125}
