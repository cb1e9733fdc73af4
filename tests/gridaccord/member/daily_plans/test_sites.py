"""Resources at a bus that comes or goes are planned while the bus exists."""

from dataclasses import replace

import pytest

from coordinator.extensions.day_ahead.books import MODELS, Models
from coordinator.interval.chain.region import CONNECTION, GRID_CHANGE
from coordinator.interval.chain.region_records import NamedResource, Resource
from coordinator.interval.statements.grids import BranchChange, BranchModel, GridChange, Limits
from coordinator.ledger.machine.agreements import Agreement
from coordinator.ledger.machine.state import PROPOSE
from coordinator.scheduling.model import Assets, Output, State, Unit
from coordinator.scheduling.pricing.result import Bid
from gridaccord.verification.plans.market import PositionChecks
from tests.gridaccord.member.daily_plans.support import HOUR_S, M, at, hours, pilot, prices, series, sold_mw, write
from tests.support.diagnostics import raised
from tests.support.run_records import read_run

pytestmark = pytest.mark.slow
CABLE = BranchChange("cable", limits=Limits(*(-M // 2, M // 2) * 2), model=BranchModel("square", "fair", 10**8))
TOWN_WITH_FAIR = {
    "system.csv": "key,value\nbase_mva,1\n",
    "buses.csv": "id,area,demand_mw\nsquare,town,0\nfair,town,0.2\n",
    "branches.csv": "id,from_bus,to_bus,resistance_pu,reactance_pu\n",
    "units.csv": "id,bus,kind,min_mw,max_mw\nengine,square,gas,0,2\nmobile,fair,gas,0.1,1\n",
    "cost_polynomials.csv": "unit,c0,c1\nengine,0,200\nmobile,0,20\n",
    "stores.csv": "id,bus,max_mwh,charge_mw,discharge_mw,initial_mwh\nvan,fair,0.3,0.1,0.1,0.3\n",
    "series.csv": "time,demand:square\n" + "".join(f"2030-03-30T0{hour}:00+01:00,1\n" for hour in range(4)),
}


def test_a_fair_trades_in_its_hour_and_is_verified(tmp_path):
    """The fair needs 0.2 MW, and its cable carries 0.5 MW. The van gives 0.1 MW, so the mobile unit makes 0.6 MW."""
    write(tmp_path / "own", TOWN_WITH_FAIR)
    all_day = Unit("all-day", (Output(0, ((M, 0),)),), State(False, 1))
    in_its_hour = replace(all_day, name="dear", outputs=(None, Output(0, ((M, 900 * M),)), None))
    with pilot(tmp_path, series([1] * 4), is_shared=True) as live:
        live.send("town", GRID_CHANGE, GridChange("fair", at(1), at(2), buses=("fair",), branches=(CABLE,)))
        for name in ("load-fair", "unit-mobile", "storage-van", "all-day", "dear", "stall"):
            connected = NamedResource(name, Resource("fair", "town", "other", -M, M))
            live.send("town", PROPOSE, Agreement(("town",), at(1) * 1000, CONNECTION, connected.encode()))
        assets = Assets(3, HOUR_S, (all_day, in_its_hour))
        live.send("town", MODELS, Models(hours(0, 3), assets, (Bid("stall", (Output(-M),)),)))
        (town,) = live.plan(hours(0, 3), ["town"], "own", alone=True)
    expected_mw = {
        "load-fair": [0, -0.2, 0],
        "storage-van": [0, 0.1, 0],
        "unit-mobile": [0, 0.6, 0],
        "unit-engine": [1, 0.5, 1],
        "dear": [0, 0, 0],
    }
    for name, power_mw in expected_mw.items():
        assert sold_mw(town.planned, name) == pytest.approx(power_mw, abs=1e-4), name
    assert prices(town.planned, "fair") == [200, 20, 200]
    assert raised("resource-not-planned", town.diagnostics).subjects == ("all-day", "stall")
    checks = PositionChecks(read_run(live.programs.home("upland")))
    checks.run()
    assert not checks.positions.failures
    assert not any("fit none" in line for line in checks.unchecked)
