"""Real nodes and gateways find the cost and the prices of one program for all hours of a drawn market."""

import pandas as pd
import pytest

from coordinator.interval.chain.region import RegionIntervals
from coordinator.market.fixed_point import PRICE_BITS
from coordinator.node.services.alerts import Kind
from tests.gridaccord.markets.support.planned_draws import draw_market
from tests.gridaccord.markets.support.planned_law import Stage, assert_law
from tests.gridaccord.markets.support.planned_markets import HeatPump, Store, Unit, region_of, tables_of
from tests.gridaccord.member.daily_plans.support import REGIONS, M, at, hours, pilot, write
from tests.gridaccord.member.daily_plans.test_planned_prices import start_bidding

pytestmark = pytest.mark.slow
REGION_OF_AREA = dict(zip(("west", "east"), REGIONS, strict=True))


def case_files(market):
    """Return the market's case with the pilot's regions and times."""
    tables = tables_of(market)
    tables["buses"]["area"] = tables["buses"]["area"].map(REGION_OF_AREA)
    tables["series"]["time"] = [pd.Timestamp(at(hour), unit="s", tz="UTC").isoformat() for hour in market.hours]
    return {f"drawn/{name}.csv": table.to_csv(index=False) for name, table in tables.items()}


def name_on_chain(resource):
    return {Store: "", HeatPump: "converter-", Unit: "unit-"}[type(resource)] + resource.name


def offer_of(resource):
    """What has rules over time offers its registered costs."""
    if isinstance(resource, Store) or (isinstance(resource, Unit) and (resource.has_starts or resource.ramp_mw_per_h)):
        return {}
    price_per_mwh = resource.cost_per_mwh if isinstance(resource, Unit) else 0
    return {"steps": [{"power_w": round(resource.max_mw * M), "price_per_mwh": price_per_mwh}]}


def devices_of(market, region, folder):
    buses = [bus for bus in market.buses if REGION_OF_AREA[region_of(market, bus)] == region]
    devices = {name_on_chain(one): {"offer": offer_of(one)} for one in market.resources if one.bus in buses}
    for bus in (bus for bus in buses if any(market.demand_mw[bus])):
        rows = "".join(f"{at(hour)},{-power_mw}\n" for hour, power_mw in enumerate(market.demand_mw[bus]))
        write(folder, {f"{bus}.csv": f"start_s,power MW\n{rows}"})
        devices[f"load-{bus}"] = {"offer": {"forecast": f"{bus}.csv"}}
    return devices


def cleared(live, market, hour):
    """Return the price at each bus and the power of each resource."""
    live.skip_to(hour - 0.5)
    live.run(live.programs.work(live.clock.now_s() + 60))
    for region in REGIONS:
        live.send(region, "interval_target", hours(hour, 1))
    live.run(live.programs.work(live.clock.now_s() + 60))

    def position(bus, name):
        region = REGION_OF_AREA[region_of(market, bus)]
        with live.view(region, region) as view:
            return RegionIntervals.of(view).position(hours(hour, 1), name)

    positions = {resource: position(resource.bus, name_on_chain(resource)) for resource in market.resources}
    prices = {unit.bus: (positions[unit].price >> PRICE_BITS) / M for unit in market.units}
    return prices, {resource.name: row.power_w / M for resource, row in positions.items()}


@pytest.mark.sample(1)
@pytest.mark.parametrize("seed", range(1200, 1210))
def test_real_time_equals_one_program(seed, tmp_path):
    features, market = draw_market(seed, wider=["gateways"])
    write(tmp_path, case_files(market))
    stores = [{"name": one.name, "bus": one.bus, "kind": "battery", "owner": "town"} for one in market.stores]
    keys = {"losses": market.has_losses} | ({"security": "n-1"} if market.is_secured else {})
    first_count = 24 - market.first_hour
    rows = []
    with pilot(tmp_path, {}, grid="drawn", resources=stores, **keys) as live:
        for first, count in ((0, first_count), (first_count, len(market.hours) - first_count)):
            live.plan(hours(first, count), case="drawn", is_priced=seed % 4 < 2)
            for region in () if first else REGIONS:
                start_bidding(live, region, devices_of(market, region, tmp_path))
            rows += [cleared(live, market, hour) for hour in range(first, first + count)]
        assert not live.alerts(Kind.UNIT)
    prices, dispatch_mw = map(pd.DataFrame, map(list, zip(*rows, strict=True)))
    assert_law(market, [Stage("real time", prices, dispatch_mw)], features)
