"""Small day-ahead markets whose prices have no ties, and the stage for any case."""

from __future__ import annotations

from dataclasses import replace

from gridaccord.planning.market import market_of
from gridaccord.planning.schedules.inputs import region_days
from gridaccord.planning.schedules.planning import planned_day
from gridaccord.scenario.scenario import Scenario
from gridaccord.scenario.sections import Devices
from topology.varying import varied_grid

M = 10**6
BRANCHES = "id,from_bus,to_bus,resistance_pu,reactance_pu,rating_a_mw\n"


def series(**columns):
    """Return a wide table with hourly values. `demand_a` is the column `demand:a`."""
    rows = enumerate(zip(*columns.values(), strict=True), start=8)
    header = ",".join(["time", *(name.replace("_", ":", 1) for name in columns)])
    return "\n".join([header, *(f"2025-04-07T{hour:02}:00:00+00:00,{','.join(map(str, row))}" for hour, row in rows)])


def two_areas(rating_mw, units):
    """Return the files of two buses. `units` has (bus, least MW, most MW, cost) by id."""
    return {
        "system.csv": "key,value\nbase_mva,100\n",
        "buses.csv": "id,area\nnorth,north\nsouth,south\n",
        "branches.csv": f"{BRANCHES}tie,north,south,0,0.1,{rating_mw}\n",
        "units.csv": "id,bus,min_mw,max_mw\n" + "".join(f"{n},{b},{lo},{hi}\n" for n, (b, lo, hi, _) in units.items()),
        "cost_polynomials.csv": "unit,c0,c1\n" + "".join(f"{name},0,{one[3]}\n" for name, one in units.items()),
    }


WINDY = two_areas(
    80,
    {
        "wind": ("north", 0, 160, 2),
        "coal": ("north", 0, 70, 20),
        "gas": ("south", 0, 110, 50),
        "oil": ("south", 0, 100, 90),
    },
) | {"series.csv": series(demand_north=[40] * 4, demand_south=[150] * 4, available_wind=[70, 90, 30, 60])}
RESERVE = two_areas(
    62, {"coal": ("north", 10, 100, 20), "gas": ("south", 10, 100, 50), "oil": ("south", 5, 80, 90)}
) | {
    "series.csv": series(demand_north=[40, 40, 60, 60, 15], demand_south=[95, 95, 135, 140, 170]),
    "commitment/units.csv": "id,must_run,max_reserve_mw\ncoal,true,40\ngas,true,20\noil,true,0\n",
    "commitment/series.csv": series(reserve_all=[10, 35, 35, 12, 35]),
}


def written(folder, files):
    (folder / "commitment").mkdir(parents=True, exist_ok=True)
    for name, text in files.items():
        (folder / name).write_text(text, encoding="utf-8")
    return folder


def priced_day(path, flexible_share=0.0, **keys):
    """Plan and price all intervals of a case as one day."""
    scenario = Scenario(name="day", case=path, commitment=True, devices=Devices(flexible_share=flexible_share), **keys)
    market = market_of(scenario, scenario.read_case(), on_chains=False)
    intervals, parameters = market.intervals, market.parameters
    offers = [*map(market.offers, range(len(intervals)))]
    inputs = region_days(market.case, intervals, market.region_of_site, offers, parameters.rules, day_ahead=True)

    def cut_with(values):
        return market.cut_of(market.network_of(varied_grid(market.case.grid, values)))

    return planned_day(intervals, inputs, cut_with, parameters.rules)


def with_position(priced, name, **changes):
    return replace(
        priced, positions=tuple(replace(one, **changes) if one.name == name else one for one in priced.positions)
    )
