"""Hang 10 and 100 feeders on RTS-GMLC: the difference from the optimum of one flat hub, and the CPU time for a feeder.

    python -m benchmarks.feeder_curves [--feeders 10,100] [--buses 100] [--hours 4] [--group-size 200]

Each feeder is a region with a random radial grid, whose voltages and currents the market keeps. Every bus has a load
and a solar roof, and every tenth a small plant with a price of its own. The hours begin at 14:00, and the sun changes
from hour to hour. In the tree, each feeder goes upward as one offer curve.

CPU time covers all regions and groups, with the AC passes, the proof and the settlement. The time of RTS-GMLC without
feeders is subtracted, so that it does not favour the larger grid. The sizes take turns, hour by hour.
"""

from __future__ import annotations

import time
from collections.abc import Iterator
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from statistics import fmean
from typing import Annotated

import numpy as np
import typer

from benchmarks.books import split_book
from benchmarks.cases import Column, Criterion, conclude, print_table, progress
from coordinator.market.certificate import verify
from coordinator.market.clearing import Problem
from coordinator.market.coupling.session import CouplingSession, Outcome, combined_clearing
from coordinator.market.fixed_point import PRICE_BITS
from coordinator.market.offers import MICRO, MarketRules, Offer, Step, StepTable, build_book
from coordinator.market.tree.session import TreeSession
from gridaccord.planning.market import market_of
from gridaccord.scenario.scenario import Scenario
from protos.gridaccord.v1 import coupling_pb2 as pb
from topology.grid import Branch, Bus, BusData, Case, CostRow, Ratings, ReactiveData, Resource, UnitData

CASE = Path(__file__).resolve().parent.parent / "examples" / "rts_gmlc" / "2020-07-06-ties-0.4"
OBJECTIVE_LIMIT, CPU_RATIO_LIMIT = 1e-6, 1.7
FEEDER_MW, LOAD_SHARE, LANES, LANE_PU = 6.0, 0.25, 4, 8.0
"""The roofs of a feeder, its demand as a share of these, its lanes, and the resistance of a lane on 100 MVA."""
FIRST_HOUR, SUN = 14, (0.85, 1.0, 0.95, 0.7)
_HOUR_S = 3600


def with_feeders(case: Case, count: int, size: int) -> Case:
    """Return the case with so many feeders of `size` buses. A feeder does not depend on how many follow it."""
    grid, data = case.grid, case.reactive or ReactiveData()
    buses, branches, units, costs = [*grid.buses], [*grid.branches], [*grid.resources], [*case.costs]
    of_buses, of_units = dict(data.buses), dict(data.units)
    for number in range(count):
        random, name = np.random.default_rng(number), f"F{number + 1}"
        ids, above = [f"{name}-{bus}" for bus in range(size)], grid.buses[random.integers(len(grid.buses))].id
        buses.append(Bus(ids[0], area=name))
        branches.append(Branch(name, above, ids[0], 0.02, 0.8, ratings=Ratings(2 * FEEDER_MW)))
        units.append(Resource(f"tap-{name}", ids[0], 0, 0))
        costs.append(CostRow(f"tap-{name}", (0, 0)))
        of_units[f"tap-{name}"] = UnitData(1.02)
        for bus, own in enumerate(ids[1:], 1):
            roof_mw, load_mw, length = random.uniform(0.5, 1.5, 3) / size * [FEEDER_MW, LOAD_SHARE * FEEDER_MW, LANES]
            parent = ids[max(0, bus - LANES * int(random.choice([1, 1, 1, 2])))]
            buses.append(Bus(own, load_mw, area=name))
            branches.append(Branch(own, parent, own, LANE_PU * length, LANE_PU * length / 2, ratings=Ratings(1.5)))
            of_buses[own], offers = BusData(load_mw / 4), [("roof", roof_mw, 0.0)]
            offers += [("plant", roof_mw, random.uniform(5, 60))] * (bus % 10 == 1)
            units += (Resource(f"{kind}-{own}", own, 0, power_mw) for kind, power_mw, _ in offers)
            costs += (CostRow(f"{kind}-{own}", (0, price)) for kind, _, price in offers)
    grid = replace(grid, buses=(*buses,), branches=(*branches,), resources=(*units,))
    return replace(case, grid=grid, costs=(*costs,), reactive=replace(data, buses=of_buses, units=of_units))


class Market:
    """RTS-GMLC with feeders, and the offer steps of its regions in each hour."""

    def __init__(self, feeders: int, buses: int, hours: int) -> None:
        scenario = Scenario(name="feeders", case=CASE, voltage=feeders > 0, idle_stores=True)
        case = with_feeders(scenario.read_case(), feeders, buses)
        market = market_of(scenario, case, on_chains=False, with_plans=False)
        self.cut, self.rules = market.cut_of(market.network_of(market.case.grid)), MarketRules()
        self.steps: list[list[StepTable]] = []
        for hour in range(hours):
            offers = [_in_sun(one, SUN[hour % len(SUN)]) for one in market.offers(FIRST_HOUR + hour)]
            book = build_book(offers, {}, market.case.grid.site_position, self.rules)
            self.steps.append(split_book(self.cut, book, self.rules))

    def coupled(self, group_size: int | None) -> Iterator[tuple[Outcome, float]]:
        """Yield the outcome of each hour and its CPU seconds: in a tree, or without a `group_size` with a flat hub."""
        cut, rules = self.cut, self.rules
        session = CouplingSession(cut, rules) if group_size is None else TreeSession(cut, rules, group_size)
        for hour, steps in enumerate(self.steps):
            started = time.process_time()
            outcome = session.couple(pb.Interval(start_s=hour * _HOUR_S, duration_s=_HOUR_S), steps)
            yield outcome, time.process_time() - started


def _in_sun(offer: Offer, sun: float) -> Offer:
    if "roof-" not in offer.id:
        return offer
    return replace(offer, steps=tuple(Step(round(sun * one.width_w), one.price_micro_per_mwh) for one in offer.steps))


@dataclass(frozen=True)
class Measured:
    """The means over the hours of one size. `rows` are the priced ones inside feeders. Differences are the largest."""

    feeders: int
    buses: int
    feeder_s: float
    rounds: float
    rows: float
    hub_rows: float
    feeder_bytes: float
    difference: float | None = None
    price_difference: float | None = None


def summary(market: Market, hours: list[tuple[Outcome, float]], base_s: float, *, compared: bool) -> Measured:
    """Verify each hour as one network. If it is `compared`, also couple it with a flat hub."""
    cut, outcomes = market.cut, [outcome for outcome, _ in hours]
    feeders = [region.name for region in cut.regions if region.network.feeders]
    clearings = [combined_clearing(cut, *pair) for pair in zip(outcomes, market.steps, strict=True)]
    for table, clearing in clearings:
        verify(Problem(cut.network, table, market.rules), clearing)
    row = Measured(
        len(feeders),
        cut.network.bus_count,
        (fmean(seconds for _, seconds in hours) - base_s) / len(feeders),
        fmean(one.rounds for one in outcomes),
        fmean(sum(map(len, clearing.others)) for _, clearing in clearings),
        fmean(len(one.public.flowgates) for one in outcomes),
        fmean(one.traffic.by_sender[name] for one in outcomes for name in feeders),
    )
    if not compared:
        return row
    costs, prices = [], []
    for (flat, _), tree, steps, (_, own) in zip(market.coupled(None), outcomes, market.steps, clearings, strict=True):
        costs.append(abs(tree.agreement.objective.exact / flat.agreement.objective.exact - 1))
        prices.append(np.abs(combined_clearing(cut, flat, steps)[1].price - own.price).max() / (MICRO << PRICE_BITS))
    return replace(row, difference=max(costs), price_difference=max(prices))


def measure(counts: list[int], buses: int, hours: int, group_size: int) -> list[Measured]:
    """Measure grids with these numbers of feeders. The first is compared with a flat hub."""
    markets, found = [Market(count, buses, hours) for count in (0, *counts)], []
    for hour in zip(*(market.coupled(group_size) for market in markets), strict=True):
        found.append(hour)
        progress(", ".join(f"{outcome.rounds} rounds in {seconds:.2f} s" for outcome, seconds in hour))
    base, *sizes = map(list, zip(*found, strict=True))
    base_s = fmean(seconds for _, seconds in base)
    return [summary(one, own, base_s, compared=one is markets[1]) for one, own in zip(markets[1:], sizes, strict=True)]


COLUMNS = (
    Column("feeders", "feeders", ","),
    Column("buses", "buses", ","),
    Column("ms/feeder", "feeder_s", ".1f", 1e3),
    Column("rounds", "rounds", ".1f"),
    Column("priced rows in feeders", "rows", ",.0f"),
    Column("rows at the hub", "hub_rows", ",.0f"),
    Column("bytes/feeder", "feeder_bytes", ",.0f"),
    Column("cost difference", "difference", ".0e"),
    Column("LMP difference", "price_difference", ".0e"),
)


def main(
    feeders: Annotated[str, typer.Option(help="Numbers of feeders, the smallest first.")] = "10,100",
    buses: Annotated[int, typer.Option(min=2, help="Buses of each feeder.")] = 100,
    hours: Annotated[int, typer.Option(min=1, max=10, help="Number of intervals.")] = 4,
    group_size: Annotated[int, typer.Option(min=2, help="The most members of a group.")] = 200,
) -> None:
    """Measure feeders that go upward as offer curves."""
    rows = measure([int(count) for count in feeders.split(",")], buses, hours, group_size)
    print_table("Feeders under RTS-GMLC", COLUMNS, [asdict(row) for row in rows])
    first, last = rows[0], rows[-1]
    difference, ratio = first.difference or 0.0, last.feeder_s / first.feeder_s
    name = f"CPU for one of {last.feeders:,} feeders is within {CPU_RATIO_LIMIT} times that for one of {first.feeders}"
    conclude(
        [
            Criterion("the cost equals that of a flat hub", difference <= OBJECTIVE_LIMIT, f"worst {difference:.1e}"),
            Criterion(name, ratio <= CPU_RATIO_LIMIT, f"{ratio:.2f}"),
        ]
    )


if __name__ == "__main__":
    typer.run(main)
