"""A plan follows new terms. The town has an empty battery. Hydro costs 50, and the engine 200."""

from dataclasses import replace
from datetime import UTC, datetime
from functools import partial

import pytest
import yaml

from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.node.setup.home import Home
from gridaccord.member.daily_plans.day import Request
from gridaccord.member.daily_plans.forecast import Forecast
from gridaccord.member.daily_plans.planner import Planner
from gridaccord.member.daily_plans.terms import RegionTerms, Views
from tests.gridaccord.member.daily_plans.support import (
    FILES,
    HOUR_S,
    REGIONS,
    STORES,
    at,
    hours,
    pilot,
    series,
    sold_mw,
    write,
)
from tests.gridaccord.support import gridaccord
from tests.support.diagnostics import codes_of, raised
from topology.case_files import read_case

pytestmark = pytest.mark.slow
DAY = series([1.3, 1, 1.3]) | {"stores.csv": STORES.format(0), "units.csv": FILES["units.csv"].replace(",0.7", ",")}
TOWN_ALONE = {
    "buses.csv": "id,area\nsquare,town\n",
    "branches.csv": "id,from_bus,to_bus,resistance_pu,reactance_pu\n",
    "units.csv": "id,bus,kind,min_mw,max_mw\nengine,square,gas,0.6,2\n",
    "cost_polynomials.csv": "unit,c0,c1\nengine,0,200\n",
    "series.csv": "time,demand:square\n2030-03-30T02:00+01:00,1.3\n",
}


def amend(live, monkeypatch, hour, files, regions):
    """Agree on terms with another grid from an hour on. Each region has an owner of its name."""
    folder = live.folder
    write(folder / "later", FILES | DAY | files)
    owners = {region: region for region in regions}
    members = sorted({*REGIONS, *regions})
    opens = datetime.fromtimestamp(at(hour), UTC)
    terms = {
        "name": "pilot",
        "members": [f"nodes/{name}/member.yaml" for name in members],
        "chains": [chain for chain in live.settings["chains"] if chain["name"] in ("hub", *regions)],
        "intervals": {"opens": opens, "owners": owners, "stepper": owners, "collateral": 10**10},
        "day_ahead": live.settings["day_ahead"],
    }
    write(folder, {"terms.yaml": yaml.safe_dump(terms)})
    write(folder, {f"{region}-grid.yaml": f"{{region: {region}, grid: later}}" for region in regions})
    parts = {name: folder / f"{name}.part" for name in members}
    for name, part in parts.items():
        own = [folder / f"{name}-grid.yaml"] if name in regions else []
        ran = gridaccord("prepare", live.programs.home(name), folder / "terms.yaml", *own, "-o", part)
        assert ran.code == 0, ran.err
    for name in members:
        monkeypatch.setattr("asyncio.run", partial(live.call, name))
        ran = gridaccord("amend", live.programs.home(name), *parts.values())
        assert ran.code == 0, ran.err


@pytest.mark.heavy
def test_a_plan_follows_a_rebuilt_tie_line_and_ends_when_a_region_leaves(tmp_path, monkeypatch):
    """The town needs 1.3, 1 and 1.3 MW. Its line carries only 0.4 MW in the second hour, and then the upland leaves.

    The upland owns the battery, which takes the spare 0.2 MW of hydro, and returns 90 % in the last hour.
    """
    rebuilt = {
        "branches.csv": FILES["branches.csv"].replace("vale,pass,square,0,0.01,20", "gorge,dam,square,0,0.01,0.4")
    }
    with pilot(tmp_path, DAY, battery_owner="upland", is_shared=True) as live:
        amend(live, monkeypatch, 1, rebuilt, REGIONS)
        amend(live, monkeypatch, 2, TOWN_ALONE, ["town"])
        forecast = Forecast(read_case(tmp_path / "case"), "case", is_priced=True, look_ahead_h=0)
        request = Request(forecast, hours(0, 3), owners_wait_s=5)

        async def plan(organization, region):
            return await Planner(Home(live.programs.home(organization)), region).plan_in_parts(request)

        callers = ("upland", "upland"), ("town", "town"), ("upland", "town")
        upland, town, _ = live.together((name, partial(plan, name, region)) for name, region in callers)
        with live.view("hub") as view:
            sales = [HubIntervals.of(view).sales(hours(hour, 1)) for hour in (0, 1)]
            hub_folder = Home(live.programs.home("town")).chain_folder("hub")
            terms = RegionTerms("town", Views(view, view), tmp_path, hub_folder)
            in_two_hours = replace(forecast, starts_s=range(at(0), at(2), 2 * HOUR_S))
            assert terms.parts(in_two_hours, hours(0, 2)) == [hours(0, 1), hours(1, 1)], "terms begin inside a step"
    assert [*upland] == [hours(0, 2)]
    assert [*town] == [hours(0, 2), hours(2, 1)]
    assert [[*dict(sold.flows.tie_flows_w)] for sold in sales] == [["vale"], ["gorge"]]
    results = (*upland.values(), *town.values())
    expected_mw = {"unit-hydro": [1.5, 0.4], "storage-bat": [-0.2, 0, 0.18], "unit-engine": [0, 0.6, 1.12]}
    for name, power_mw in expected_mw.items():
        assert [mw for result in results for mw in sold_mw(result.planned, name)] == pytest.approx(power_mw, abs=1e-3)
    for result in results:
        assert not result.left_out
        assert {*codes_of(result.diagnostics)} <= {"forecast-ends-with-day"}


def test_a_battery_expects_the_trade_with_a_newcomer_that_replaces_a_region(tmp_path, monkeypatch):
    """The town needs 1.6 and then 2.3 MW. It has 2 MW of gas, 0.3 MWh in its battery, and at first 0.4 MW of hydro.

    The isle then sends cheap power over a new substation, and holds the reserve. So the battery replaces gas at once.
    """
    units = "id,bus,min_mw,max_mw\nengine,square,0,2\n"
    first = FILES | series([1.6, 2.3]) | {"stores.csv": STORES.format(0.3)}
    first["branches.csv"] = FILES["branches.csv"].replace("square,0,0.01,20", "square,0,0.01,0.4")
    first["units.csv"] = units + "hydro,dam,0,1.5\nsun,pass,0,1\n"
    new_rows = {
        "buses.csv": "yard,town\nquay,isle\n",
        "branches.csv": "inner,yard,square,0,0.01,5\nsea,yard,quay,0,0.01,5\n",
        "units.csv": "tide,quay,0,5\n",
        "cost_polynomials.csv": "tide,0,10\n",
    }
    town = TOWN_ALONE | {"units.csv": units, "branches.csv": FILES["branches.csv"].partition("ridge")[0]}
    reserve = {
        "commitment/series.csv": "time,reserve\n2030-03-30T00:00+01:00,0\n2030-03-30T01:00+01:00,2.2\n",
        "commitment/reserve_offers.csv": "id,up_price\ntide,0\nengine,5\n",
    }
    write(tmp_path / "whole", first | reserve | {name: first[name] + rows for name, rows in new_rows.items()})
    with pilot(tmp_path, first) as live:
        monkeypatch.chdir(tmp_path / "nodes")
        assert gridaccord("member", "keys", "isle", "--address", "127.0.0.1:7003").code == 0
        isle = {
            "name": "isle",
            "validators": ["isle"],
            "accounts": [{"owner": "isle", "asset": "EUR", "balance": 10**11}],
        }
        live.settings["chains"].append(live.settings["chains"][-1] | isle)
        amend(
            live, monkeypatch, 1, town | {name: town[name] + rows for name, rows in new_rows.items()}, ["town", "isle"]
        )
        _, informed = live.plan(hours(0, 1), case="whole")
        _, uninformed = live.plan(hours(0, 1), again=True)
    assert sold_mw(informed.planned, "storage-bat") == pytest.approx([0.3], abs=1e-3)
    assert sold_mw(informed.planned, "unit-engine") == pytest.approx([0.9], abs=1e-3)
    assert not informed.diagnostics
    assert not informed.planned.expects_trade
    assert sold_mw(uninformed.planned, "storage-bat") == pytest.approx([0], abs=1e-3)
    assert raised("forecast-lacks-regions", uninformed.diagnostics).subjects == ("tie-sea",)


@pytest.mark.heavy
def test_a_battery_knows_that_a_region_leaves_after_the_look_ahead(tmp_path, monkeypatch):
    """The forecast still has the line. Hydro is gone after an hour, so the battery charges, and later returns 90 %."""
    with pilot(tmp_path, DAY | series([1, 1, 0.6])) as live:
        amend(live, monkeypatch, 1, TOWN_ALONE, ["town"])
        _, before = live.plan(hours(0, 1), look_ahead_h=0)
        (after,) = live.plan(hours(1, 1), ["town"])
    assert sold_mw(before.planned, "storage-bat") == pytest.approx([-0.3], abs=1e-3)
    assert sold_mw(after.planned, "storage-bat") == pytest.approx([0.27], abs=1e-3)
    assert not after.diagnostics
