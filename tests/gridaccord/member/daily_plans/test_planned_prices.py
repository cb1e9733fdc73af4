"""Gateways offer the prices of a plan that is not sold ahead, so that the chains find them."""

import pytest
import yaml

from benchmarks.week.consortium import Program
from coordinator.interval.chain.region import RegionIntervals
from coordinator.market.fixed_point import PRICE_BITS
from tests.gridaccord.member.daily_plans.support import HOUR_S, REGIONS, M, at, hours, pilot, series, write

CHEAP_ENGINE = {
    "stores.csv": "id,bus,max_mwh,charge_mw,discharge_mw\n",
    "cost_polynomials.csv": "unit,c0,c1\nhydro,0,50\nsun,0,0\nengine,0,20\n",
}


def start_bidding(live, region, devices):
    settings = {"home": f"nodes/{region}", "chain": region, "devices": devices}
    write(live.folder, {f"{region}.yaml": yaml.safe_dump(settings)})
    live.run(live.programs.start(Program.GATEWAY, region))


def cleared_price(live, hour):
    live.run(live.programs.work(live.clock.now_s() + 60))
    for region in REGIONS:
        live.send(region, "interval_target", hours(hour, 1))
    live.run(live.programs.work(live.clock.now_s() + 60))
    with live.view("town", "town") as view:
        return (RegionIntervals.of(view).position(hours(hour, 1), "load-square").price >> PRICE_BITS) / M


@pytest.mark.slow
def test_the_chains_find_the_price_of_a_ramp(tmp_path):
    """One more MW in the first hour costs 20, and lets the engine replace 1 MW of water at 50 in the second."""
    demand_mw = [0.65, 2]
    with pilot(tmp_path, series(demand_mw) | CHEAP_ENGINE) as live:
        _, town = live.plan(hours(0, 2), is_priced=False)
        assert "prices-without-ramps" not in [diagnostic.code for diagnostic in town.diagnostics]
        rows = "".join(f"{at(0) + hour * HOUR_S},{-mw}\n" for hour, mw in enumerate(demand_mw))
        write(tmp_path, {"load.csv": f"start_s,power MW\n{rows}"})
        start_bidding(
            live, "upland", {"unit-hydro": {"offer": {"steps": [{"power_w": 1_500_000, "price_per_mwh": 50}]}}}
        )
        start_bidding(live, "town", {"load-square": {"offer": {"forecast": "load.csv"}}, "unit-engine": {"offer": {}}})
        assert [cleared_price(live, hour) for hour in range(2)] == pytest.approx([20 - (50 - 20), 50], abs=0.01)
