"""Compare the benefit of a link and of a battery in an unedited PyPSA network with PyPSA's own optimization.

    python -m benchmarks.pypsa_benefit base_s_4_elec.nc --link "FR0 0" "ES0 0" 2000 --battery "ES0 0" 1000

PyPSA solves all snapshots as one program. It has no unserved demand, so its copy gets a generator for load shedding at
each bus, at GridAccord's value of lost load. A battery lasts four hours, and begins empty.
"""

from __future__ import annotations

import argparse
import logging
import sys
import time
import warnings
from pathlib import Path
from typing import Any, NamedTuple

import pandas as pd

from benchmarks.stages import is_met
from coordinator.market.offers import MICRO, MarketRules
from gridaccord import Study
from gridaccord.figures.tables import follows_weather
from topology.pypsa.reading import load_network

TOLERANCE = 0.03
BATTERY_H = 4
EFFICIENCY = 0.95
_SHEDDING = "shedding"


class Project(NamedTuple):
    """An entry of `changes`, and the same element in PyPSA."""

    change: dict[str, Any]
    component: str
    attributes: dict[str, Any]


def link(from_bus: str, to_bus: str, size: str) -> Project:
    change = {"add": "link", "id": "new", "from_bus": from_bus, "to_bus": to_bus, "max_mw": float(size)}
    return Project(change, "Link", {"bus0": from_bus, "bus1": to_bus, "p_nom": float(size), "p_min_pu": -1})


def battery(bus: str, size: str) -> Project:
    power_mw = float(size)
    change = {"add": "store", "id": "new", "bus": bus, "max_mwh": BATTERY_H * power_mw}
    change |= dict.fromkeys(("charge_mw", "discharge_mw"), power_mw)
    change |= dict.fromkeys(("charge_efficiency", "discharge_efficiency"), EFFICIENCY)
    efficiencies = dict.fromkeys(("efficiency_store", "efficiency_dispatch"), EFFICIENCY)
    return Project(change, "StorageUnit", {"bus": bus, "p_nom": power_mw, "max_hours": BATTERY_H, **efficiencies})


def with_pypsa(path: Path, project: Project | None) -> pd.Series[float]:
    """Return the `benefit` (the negative cost), the curtailed energy, and the surpluses in each country."""
    network = load_network(path)
    if network.is_solved:
        network.optimize.fix_optimal_capacities()
    if project:
        network.add(project.component, "new", **project.attributes)
    demand_mw = network.get_switchable_as_dense("Load", "p_set").T.groupby(network.loads.bus).sum().T
    shedding = demand_mw.add_suffix(f" {_SHEDDING}")
    lost_load = MarketRules().value_of_lost_load_micro_per_mwh / MICRO
    attributes = {"bus": list(demand_mw), "p_nom": 1.0, "p_max_pu": shedding, "marginal_cost": lost_load}
    network.add("Generator", shedding.columns, carrier=_SHEDDING, **attributes)
    _, outcome = network.optimize(solver_options={"threads": 1, "output_flag": False}, progress=False)
    if outcome != "optimal":
        raise SystemExit(f"{path}: PyPSA ends with {outcome}")
    hours = network.snapshot_weightings["objective"]
    price = network.buses_t.marginal_price
    country = network.buses.country.replace("", "1")
    units = network.generators[network.generators.carrier != _SHEDDING]
    power_mw = network.generators_t.p[units.index]
    margin = price[units.bus].set_axis(units.index, axis=1) - network.get_switchable_as_dense(
        "Generator", "marginal_cost"
    )
    unused_mw = network.get_switchable_as_dense("Generator", "p_max_pu") * units.p_nom - power_mw
    curtailed_mwh = (hours @ unused_mw[units.index[units.carrier.map(follows_weather)]]).sum()
    consumers = -(hours @ (price[demand_mw.columns] * demand_mw)).groupby(country).sum()
    producers = (hours @ (margin[units.index] * power_mw)).groupby(units.bus.map(country)).sum()
    totals = pd.Series({"benefit": -network.objective, "curtailed_mwh": curtailed_mwh})
    figures: pd.Series[float] = pd.concat(
        [totals, consumers.add_prefix("consumers "), producers.add_prefix("producers ")]
    )
    return figures


def with_gridaccord(path: Path, project: Project, part_days: int | None) -> pd.Series[float]:
    """Return the changes of the same figures, and the stated error."""
    result = Study(path, changes=[project.change], part_days=part_days).benefit(workers=1)
    totals = {"benefit": result.benefit, "curtailed_mwh": result.effects.loc["curtailed_mwh", "change"]}
    gains = (result.regions[group].add_prefix(f"{group} ") for group in ("consumers", "producers"))
    figures: pd.Series[float] = pd.concat([pd.Series(totals | {"benefit_error": result.benefit_error}), *gains])
    return figures


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("network", type=Path)
    parser.add_argument("--link", nargs=3, metavar=("FROM", "TO", "MW"))
    parser.add_argument("--battery", nargs=2, metavar=("BUS", "MW"))
    parser.add_argument("--part-days", type=int, default=14)
    arguments = parser.parse_args()
    projects = {"link": arguments.link and link(*arguments.link)}
    projects["battery"] = arguments.battery and battery(*arguments.battery)
    if not any(projects.values()):
        parser.error("give --link, --battery or both")
    warnings.simplefilter("ignore")
    logging.disable(logging.WARNING)
    base = with_pypsa(arguments.network, None)
    print(
        f"PyPSA's cost without a project is {-base['benefit']:,.0f}, after {time.process_time():.0f} CPU s", flush=True
    )
    met = []
    for name, project in projects.items():
        if not project:
            continue
        table = pd.DataFrame({"PyPSA": with_pypsa(arguments.network, project) - base})
        if table["PyPSA"]["benefit"] < 1:
            raise SystemExit(f"the {name} saves nothing in PyPSA; choose another one")
        for way, part_days in (("undivided", None), ("in parts", arguments.part_days)):
            started_s = time.process_time()
            table[way] = figures = with_gridaccord(arguments.network, project, part_days)
            difference = figures["benefit"] / table["PyPSA"]["benefit"] - 1
            text = f"{name}, {way}: {figures['benefit']:,.0f} +- {figures['benefit_error']:,.0f}"
            text += f" in {time.process_time() - started_s:.0f} CPU s differs from PyPSA's by {difference:+z.2%}"
            met.append(is_met(text, abs(difference) <= TOLERANCE))
            sys.stdout.flush()
        print(table.to_string(float_format="{:z,.0f}".format), flush=True)
    sys.exit(not all(met))


if __name__ == "__main__":
    main()
