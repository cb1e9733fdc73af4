"""Do validators find a theft at the right place in the same hour, and name the thief within a week?

The 3,000 devices of the example grid run for 14 days, without chains. Their true energy comes from AC power flows of
the grid and of each feeder. All meters have the errors of their class.
`docs/measurements.md` has the results.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from functools import cache
from math import isnan
from pathlib import Path
from typing import Annotated

import numpy as np
import typer

from actors.fleet.devices import devices_of
from actors.fleet.plan import LOAD
from benchmarks.ac_flows import branch_wh, feeder_wh
from benchmarks.cases import Criterion, conclude
from benchmarks.meters import FEEDER_CLASS, HOUSEHOLD_CLASS, LOSSES, TOLERANCES, upper_bound
from coordinator.interval.chain.region_records import Resource
from coordinator.interval.conduct.meter_names import FEEDER, INJECTED, parse_register_name
from coordinator.interval.conduct.suspects import Bearer, Substitute, SuspectRules
from coordinator.interval.metering.energy import Point, Register, behind
from coordinator.interval.metering.grid_check import Blame, GridCheck, Misfit
from coordinator.interval.metering.slow_meters import BusReadings, find_slow_meters
from coordinator.interval.statements.topics import Interval
from coordinator.interval.validator.dispatch import offered, scheduled
from gridaccord.planning.market import ScenarioMarket, market_of
from gridaccord.scenario.case_plan import buses_of_resources
from gridaccord.scenario.scenario import Scenario
from gridaccord.scenario.sections import Devices
from gridaccord.simulation.market import RegionalMarket
from topology.arrays import FloatArray
from topology.case_files import read_case
from topology.dc_builder import build_dc_network
from topology.regions import RegionCut, cut_network

EXAMPLE = Path(__file__).parents[1] / "examples" / "rts_gmlc" / "2020-01-27"
HOURS, WEEK_H, DAY_H = 336, 168, 24
RULES = SuspectRules(86_400, 3600 * WEEK_H, 25, Substitute.FEEDER, Bearer.EVERYONE, ())
Series = dict[str, FloatArray]
"""The energy of each device in each hour, in Wh. It is NaN if a reading is missing."""


@dataclass(frozen=True, slots=True)
class Theft:
    """A share of the households shows `factor` from an hour on. All meters scatter by `chance` of their class."""

    factor: float = 0.5
    from_h: int = WEEK_H
    chance: float = 0.1
    share: float = 0.01


THEFTS = (Theft(0.5, 0, 0.4), Theft(0.5, 0), Theft(chance=0.4), Theft(0.8, 0, 0.4), Theft(0.9, 0, 0.4))
"""The first theft runs with all seeds, and decides the criteria."""
_OTHER_SEEDS = 3
_METERS = Devices().meters


@dataclass(frozen=True, slots=True)
class Truth:
    """The true energy in each region. One register with a sign stands for both registers of a tie-line."""

    seed: int
    cut: RegionCut
    bus_of: Mapping[str, str]
    regions: tuple[Series, ...]


def _market(seed: int, meters: int = _METERS) -> ScenarioMarket:
    return market_of(
        Scenario(name="theft", case=EXAMPLE, seed=seed, devices=Devices(meters=meters)), read_case(EXAMPLE)
    )


@cache
def _schedules() -> tuple[RegionCut, Mapping[str, str], list[dict[str, int]]]:
    """Return the regions, the bus of each resource, and its power in each hour of the example's market."""
    market = _market(0)
    grid, bus_of = market.case.grid, buses_of_resources(market.case, market.parameters)
    cut = cut_network(build_dc_network(grid), tuple(market.region_of_site[bus.id] for bus in grid.buses))
    regional, resources = RegionalMarket(cut), {name: Resource(bus, "") for name, bus in bus_of.items()}
    plans, hours = [market.plans[region.name] for region in cut.regions], []
    for hour, interval in enumerate(plans[0].intervals):
        given = [
            offered({one.name: one.curves[hour] for one in plan.resources}, resources, region.network, regional.rules)
            for plan, region in zip(plans, cut.regions, strict=True)
        ]
        cleared = regional.couple(interval, [one.table.steps for one in given])
        hours.append({row.resource: row.power_w for rows in map(scheduled, given, cleared.clearings) for row in rows})
    return cut, bus_of, hours


def _meters(series: Series) -> dict[str, list[Point]]:
    found: dict[str, list[Point]] = {}
    for device in series:
        if parsed := parse_register_name(device):
            found.setdefault(parsed[0], []).append((Register(device, parsed[2]),))
    return found


def _areas(series: Series) -> dict[str, list[str]]:
    return behind({name for name in series if name.endswith(FEEDER)}, _meters(series))


def truth_of(seed: int, meters: int = _METERS) -> Truth:
    """Return 14 days. The two days of the example repeat, each up to 10 % higher or lower. Households never repeat."""
    (cut, bus_of, hours), market, chance = _schedules(), _market(seed, meters), np.random.default_rng(seed)
    levels, regions = chance.uniform(0.9, 1.1, HOURS // DAY_H).repeat(DAY_H), []
    for region in cut.regions:
        plan = market.plans[region.name]
        devices, start_s = devices_of(plan), plan.intervals[0].start_s
        power_w = [[int(levels[n] * hours[n % len(hours)][one.name]) for one in plan.entries] for n in range(HOURS)]
        rows = [devices.power_w(np.array(row), Interval(start_s + 3600 * n, 3600)) for n, row in enumerate(power_w)]
        series = dict(zip(devices.names, np.array(rows, dtype=np.float64).T, strict=True))
        for feeder, area in _areas(series).items():
            series[feeder] = feeder_wh(np.column_stack([series[name] for name in area]), chance.uniform(*LOSSES))
        regions.append(series)
    truth = Truth(seed, cut, bus_of, tuple(regions))
    _add_grid(truth, market)
    return truth


def _add_grid(truth: Truth, market: ScenarioMarket) -> None:
    """Let the units supply all losses, and add the energy at both ends of tie-lines."""
    grid, network, public = market.case.grid, truth.cut.network, truth.cut.interconnection
    devices = {name: wh for series in truth.regions for name, wh in series.items()}
    loads = {name.removesuffix(FEEDER): -wh for name, wh in devices.items() if name.endswith(FEEDER)}
    units = {name.removesuffix(INJECTED): wh for name, wh in devices.items() if name.endswith(INJECTED)}
    assert not any(name.startswith(LOAD) for name in units), "the loads of the example only withdraw"
    lost_wh = np.zeros(HOURS)
    for _ in range(5):
        factor, injected_wh = (lost_wh - sum(loads.values())) / sum(units.values()), np.zeros((HOURS, len(grid.buses)))
        for unit_wh in units.values():
            unit_wh *= factor
        for name, energy_wh in (loads | units).items():
            injected_wh[:, grid.bus_position[truth.bus_of[name]]] += energy_wh
        ends_wh = branch_wh(grid, network, injected_wh, grid.bus_position["113"])
        lost_wh = (ends_wh[0] + ends_wh[1]).sum(axis=1)
    for ends, entering_wh in zip((public.tie_from, public.tie_to), ends_wh, strict=True):
        for name, end, branch in zip(public.tie_names, ends, truth.cut.tie_branches, strict=True):
            truth.regions[public.boundary_region[end]][name + INJECTED] = -entering_wh[:, branch]


def honest_readings(truth: Truth, scatter: float) -> list[Series]:
    """Return what meters show with a lasting error within their class, and another error in each hour."""
    chance, found = np.random.default_rng([truth.seed, 1]), []
    for series in truth.regions:
        households = {name for area in _areas(series).values() for name in area}
        limits = {name: HOUSEHOLD_CLASS if name in households else FEEDER_CLASS for name in series}
        errors = {name: chance.normal(chance.uniform(-1, 1), scatter, HOURS) for name in series}
        found.append({name: wh * (1 + limits[name] * errors[name]) for name, wh in series.items()})
    return found


def misfits(truth: Truth, shown: list[Series], region: int) -> Iterator[dict[str, Misfit]]:
    """Yield what a validator of a region finds in each hour."""
    public, own = truth.cut.interconnection, shown[region]
    check, meters = GridCheck(truth.cut.regions[region], public, RULES), _meters(own)
    check.set_meters(truth.bus_of, meters, _areas(own))
    others = [series for series in shown if series is not own]
    far = {tie: series[tie + INJECTED] for tie in public.tie_names for series in others if tie + INJECTED in series}
    for hour, row in enumerate(np.column_stack(list(own.values())).tolist()):
        read_wh = {name: int(wh) for name, wh in zip(own, row, strict=True) if not isnan(wh)}
        far_wh = {tie: int(wh[hour]) for tie, wh in far.items()}
        found = check.misfits(Interval(3600 * hour, 3600), read_wh, far_wh)
        yield {one.place: one for one in found}


def slow_households(truth: Truth, theft: Theft) -> Counter[str]:
    """Count stolen and located watt-hours, false alarms, and named meters."""
    shown, chance, sums = honest_readings(truth, theft.chance), np.random.default_rng([truth.seed, 2]), Counter[str]()
    for region, series in enumerate(shown):
        stolen_wh: Series = {}
        for feeder, area in _areas(series).items():
            slow, stolen_wh[feeder] = {name for name in area if chance.random() < theft.share}, np.zeros(HOURS)
            for name in sorted(slow):
                stolen_wh[feeder][theft.from_h :] += (1 - theft.factor) * series[name][theft.from_h :]
                series[name][theft.from_h :] *= theft.factor
            named = _named_at_h(series, feeder, area)
            found = sum(theft.from_h < named.get(name, 0) <= theft.from_h + WEEK_H for name in slow)
            sums.update(slow=len(slow), named=found, honest=len(area) - len(slow), accused=len(named.keys() - slow))
        for hour, places in enumerate(misfits(truth, shown, region)):
            robbed = {feeder: int(wh[hour]) for feeder, wh in stolen_wh.items() if wh[hour]}
            located = {name: one.missing_wh for name, one in places.items() if name in robbed and one.missing_wh > 0}
            sums.update(stolen=sum(robbed.values()), located=sum(robbed[name] for name in located))
            sums.update(covered=sum(min(int(wh), robbed[name]) for name, wh in located.items()))
            sums.update(error=sum(abs(int(wh) - robbed[name]) for name, wh in located.items()))
            sums.update(clean=len(stolen_wh) - len(robbed), alarms=len(places.keys() - robbed.keys()))
    return sums


def _named_at_h(series: Series, feeder: str, area: list[str]) -> dict[str, int]:
    """Return the hour in which the daily search first names a meter."""
    households_wh, named = np.column_stack([series[name] for name in area]), dict[str, int]()
    for end in range(DAY_H, HOURS + 1, DAY_H):
        week = slice(max(0, end - WEEK_H), end)
        found = find_slow_meters(BusReadings(series[feeder][week], households_wh[week]), TOLERANCES)
        named = {area[one.number]: end for one in found if one.number is not None} | named
    return named


def slow_tie(truth: Truth, factor: float) -> Counter[str]:
    """Count the watt-hours that one end of a tie-line hides in the second week, by what the neighbour finds."""
    shown, public, sums = honest_readings(truth, Theft().chance), truth.cut.interconnection, Counter[str]()
    tie = public.tie_names[truth.seed % len(public.tie_names)]
    ends = [region for region, series in enumerate(shown) if tie + INJECTED in series]
    liar, neighbour = ends[:: 1 if truth.seed % 2 else -1]
    hidden_wh = np.abs(shown[liar][tie + INJECTED][WEEK_H:]) * (1 - factor)
    shown[liar][tie + INJECTED][WEEK_H:] *= factor
    for wh, places in zip(hidden_wh, list(misfits(truth, shown, neighbour))[WEEK_H:], strict=True):
        sums.update(dict.fromkeys(["hidden", *(["noticed", str(places[tie].blame)] if tie in places else [])], int(wh)))
    return sums


def main(
    seeds: Annotated[int, typer.Option(min=1, help="Number of seeds.")] = 12,
    first: Annotated[int, typer.Option(help="The first seed.")] = 1,
    meters: Annotated[int, typer.Option(min=1, help="Number of meters.")] = _METERS,
    quick: Annotated[bool, typer.Option("--quick", help="Only the first kind of theft and of tie-line.")] = False,
) -> None:
    """Print how much of a theft is found, and how often honest meters are blamed."""
    truths, results = [truth_of(seed, meters) for seed in range(first, first + seeds)], list[Counter[str]]()
    print("| They show | From day | Scatter | Located | Covered | Error | False alarms | Named | Accused |")
    for theft in THEFTS[:1] if quick else THEFTS:
        chosen = truths[:_OTHER_SEEDS] if results else truths
        sums = sum((slow_households(truth, theft) for truth in chosen), Counter[str]())
        results.append(sums)
        print(
            f"| {theft.factor:.0%} | {theft.from_h // DAY_H + 1} | {theft.chance} "
            f"| {sums['located'] / sums['stolen']:.1%} | {sums['covered'] / sums['stolen']:.1%} "
            f"| {sums['error'] / max(1, sums['located']):.0%} "
            f"| {sums['alarms'] / sums['clean']:.2%} | {sums['named']} of {sums['slow']} "
            f"| {sums['accused']} of {sums['honest']:,} |",
            flush=True,
        )
    print("\n| The end of a tie-line shows | Noticed | Right end blamed | Wrong end blamed |")
    for factor in (0.5,) if quick else (0.5, 0.9, 0.99):
        sums = sum((slow_tie(truth, factor) for truth in truths[:_OTHER_SEEDS]), Counter[str]())
        shares = (f"{sums[key] / sums['hidden']:.1%}" for key in ("noticed", Blame.OTHER_END, Blame.OWN_END))
        print(f"| {factor:.0%} | {' | '.join(shares)} |")
    sums = results[0]
    located, named = sums["located"] / sums["stolen"], sums["named"] / sums["slow"]
    bound = upper_bound(sums["accused"], sums["honest"])
    conclude(
        [
            Criterion("95 % of the missing energy is located in its hour", located >= 0.95, f"{located:.1%}"),
            Criterion("95 % of the slow meters are named within 7 days", named >= 0.95, f"{named:.1%}"),
            Criterion("at most 1 in 10,000 honest meters is accused", bound <= 1e-4, f"1 in {1 / bound:,.0f}"),
        ]
    )


if __name__ == "__main__":
    typer.run(main)
