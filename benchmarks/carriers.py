"""Compare markets of several carriers with PyPSA, and count their rounds. It needs the extra `pypsa`.

    python -m benchmarks.carriers [--networks 200] [--only-random]

PyPSA solves each interval of `examples/five_carriers` as exported, and random networks that it has written itself. The
exit code is 1 if a cost differs by more than 1e-6 from PyPSA's, or by more than 1e-7 from the central program's. It is
also 1 if all carriers need more rounds on average than electricity alone. The share of published offers includes the
first interval, which has no earlier prices.

The coupled dispatch is in whole watts, and the central program's is not. The random networks have prices of up to 300
per MWh, and some cost only 3,000 an hour. There, one watt is 1e-7 of the cost, so they miss the aim of 1e-8.
"""

from __future__ import annotations

import logging
from collections.abc import Iterator, Sequence
from dataclasses import replace
from datetime import datetime
from math import inf
from pathlib import Path
from random import Random
from statistics import fmean
from tempfile import TemporaryDirectory
from typing import Annotated, Any, NamedTuple

import numpy as np
import typer

from benchmarks.cases import Criterion, at_most, conclude
from gridaccord.scenario.cases import market_intervals
from gridaccord.studies.clearing.study import Settings, Study
from topology.case_files import read_case
from topology.grid import ELECTRICITY, Case
from topology.pypsa.reading import pypsa_library
from topology.pypsa.writing import write_pypsa

EXAMPLE = Path(__file__).resolve().parents[1] / "examples" / "five_carriers"


class Compared(NamedTuple):
    """The relative differences of an interval's cost, and its rounds with all carriers and with electricity alone.

    `published` is the share of the offers that are published in the end.
    """

    from_pypsa: float
    from_central: float
    published: float
    rounds: int
    electric_rounds: int


def random_network(library: Any, seed: int) -> Any:
    """Return three regions with six carriers, a loop of lines, pipes, converters, and units that vary or must run."""
    random, network = Random(f"pypsa {seed}"), library.Network()
    network.set_snapshots([datetime(2030, 1, 1, hour) for hour in range(0, 6, 2)])
    network.snapshot_weightings.loc[:, :] = 2.0

    def varying(low: float, high: float) -> list[float]:
        return [random.uniform(low, high) for _ in network.snapshots]

    carrier_of = {**dict.fromkeys("abc", "AC"), "gas": "gas", "far gas": "gas", "heat": "heat", "far heat": "heat"}
    area_of = {"a": "a", "b": "b", "c": "c", "gas": "c", "far gas": "a", "heat": "c", "far heat": "b"}
    others = {carrier: random.choice("abc") for carrier in ("cold", "water", "hydrogen")}
    buses = [*carrier_of, *others]
    carriers, areas = [*carrier_of.values(), *others], [*area_of.values(), *others.values()]
    network.add("Bus", buses, carrier=carriers, area=areas, v_nom=110.0)
    network.add("Load", buses, bus=buses, p_set=np.array([varying(8.0, 40.0) for _ in buses]).T)
    network.add("Generator", buses, bus=buses, p_nom=200.0, marginal_cost=[random.uniform(150, 300) for _ in buses])
    for bus, area in others.items():
        size = {"p_nom": random.uniform(2.0, 30.0), "efficiency": random.uniform(0.5, 4.0)}
        network.add("Link", f"to {bus}", bus0=area, bus1=bus, **size)
    lossy = {"p_nom": random.uniform(5.0, 40.0), "efficiency": random.uniform(0.8, 0.99), "marginal_cost": 1.0}
    network.add("Link", "heat main", bus0="heat", bus1="far heat", **lossy)
    for name, s_nom in (("ab", random.uniform(10.0, 30.0)), ("bc", random.uniform(10.0, 30.0)), ("ca", inf)):
        network.add("Line", name, bus0=name[0], bus1=name[1], x=random.uniform(5.0, 40.0), r=1.0, s_nom=s_nom)
    network.add("Generator", "wind", bus="a", p_nom=90.0, p_max_pu=varying(0.0, 1.0), marginal_cost=1.0)
    network.add("Generator", "coal", bus="b", p_nom=60.0, p_min_pu=0.1, marginal_cost=random.uniform(40.0, 70.0))
    network.add("Generator", "well", bus="far gas", p_nom=150.0, marginal_cost=random.uniform(15.0, 35.0))
    network.add("Link", "pipe", bus0="far gas", bus1="gas", p_nom=random.uniform(40.0, 120.0), p_min_pu=-1.0)
    network.add("Link", "heat pump", bus0="c", bus1="heat", p_nom=5.0, efficiency=random.uniform(2.5, 4.0))
    plant = {"bus0": "gas", "bus1": "c", "bus2": "heat", "efficiency": 0.4, "efficiency2": 0.45}
    network.add("Link", "plant", p_nom=random.uniform(20.0, 90.0), marginal_cost=2.0, **plant)
    return network


def electric_part(case: Case) -> Case:
    """Return a case without its other carriers and converters."""
    grid = case.grid
    kept = {bus.id for bus in grid.buses if bus.carrier == ELECTRICITY}
    units = {unit.id: unit for unit in grid.resources if unit.bus in kept}
    part = replace(
        grid,
        buses=tuple(bus for bus in grid.buses if bus.id in kept),
        branches=tuple(branch for branch in grid.branches if branch.from_bus in kept),
        links=tuple(link for link in grid.links if link.from_bus in kept),
        resources=tuple(units.values()),
        converters=(),
    )
    series = tuple(row for row in case.series if row.id in (kept if row.element == "demand" else units))
    return Case(part, case.costs, series)


def compare(case: Case, network: Any) -> Iterator[Compared]:
    """Solve a case here and its network in PyPSA. Raises RuntimeError if PyPSA finds no optimum."""
    _, condition = network.optimize(solver_name="highs", log_to_console=False, include_objective_constant=False)
    if condition != "optimal":
        raise RuntimeError(f"PyPSA ends with {condition} on {case.grid.name}")
    units, links = network.c.generators, network.c.links
    costs = (units.dynamic.p * units.static.marginal_cost).sum(axis=1)
    costs += (links.dynamic.p0 * links.static.marginal_cost).sum(axis=1)
    part = electric_part(case)
    study, electric = Study(case, Settings()), Study(part, Settings())
    for interval, alone, cost in zip(market_intervals(case, ""), market_intervals(part, ""), costs, strict=True):
        found, central = study.couple(interval), study.central(interval).objective
        differences = abs(found.objective / cost - 1), abs(found.objective / central - 1)
        rounds = found.coupling.rounds, electric.couple(alone).coupling.rounds
        yield Compared(*differences, found.coupling.disclosed_share, *rounds)


def show(name: str, rows: Sequence[Compared]) -> list[Criterion]:
    """Print a row of the table, and judge its costs and rounds."""
    from_pypsa, from_central, published, *rounds = zip(*rows, strict=True)
    counts = " | ".join(f"{fmean(one):.2f}, at most {max(one)}" for one in rounds)
    central = f"{max(from_central):.1e} | {fmean(published):.0%}"
    print(f"| {name} | {len(rows)} | {max(from_pypsa):.1e} | {central} | {counts} |", flush=True)
    carriers, electric = map(sum, rounds)
    return [
        *at_most(f"{name}: the difference from PyPSA", max(from_pypsa), 1e-6),
        *at_most(f"{name}: the difference from the central program", max(from_central), 1e-7, aim=1e-8),
        Criterion(f"{name}: carriers add no rounds", carriers <= electric, f"{carriers} against {electric}"),
    ]


def main(
    networks: Annotated[int, typer.Option(min=1, help="The number of random networks.")] = 200,
    only_random: Annotated[bool, typer.Option("--only-random", help="Leave out the weeks of the example.")] = False,
) -> None:
    """Print the table and the verdicts."""
    library = pypsa_library("benchmark")
    criteria: list[Criterion] = []
    logging.disable(logging.WARNING)
    print("| Case | Intervals | From PyPSA | From central | Published | Rounds | Rounds, electricity alone |")
    print("|---" * 7 + "|")
    with TemporaryDirectory() as folder:
        for season in () if only_random else ("winter", "summer"):
            case, file = read_case(EXAMPLE / season), Path(folder) / f"{season}.nc"
            write_pypsa(case, file)
            criteria += show(season, list(compare(case, library.Network(file))))
        rows: list[Compared] = []
        for seed in range(networks):
            network, file = random_network(library, seed), Path(folder) / f"{seed}.nc"
            network.export_to_netcdf(file)
            rows += compare(read_case(file), network)
        criteria += show(f"{networks} random networks", rows)
    conclude(criteria)


if __name__ == "__main__":
    typer.run(main)
