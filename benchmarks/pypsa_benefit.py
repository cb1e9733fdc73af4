"""Compare the benefit of a link and of a battery in an unedited PyPSA network with PyPSA's own optimization.

    python -m benchmarks.pypsa_benefit base_s_4_elec.nc --link "FR0 0" "ES0 0" 2000 --battery "ES0 0" 1000

PyPSA solves all snapshots as one program. It has no unserved demand, so its copy gets a generator for load shedding at
each bus, at GridAccord's value of lost load. A network that is not solved keeps its existing capacities. A battery
lasts four hours, and begins empty.

Several prices can be optimal. So each gain gets the range of all of them, and ours must lie within 3 % of that range.
The gains are those of each country's consumers, producers and stores, and the project's earnings. They are this exact
only if the stores fit into one program. Beyond its size, the windows for water values can move regional gains far.

The manual has two PyPSA-Eur years:

Italy   five zones in hours, with `--link "IT1 0" "IT0 1" 500`. `benchmarks.sizing` names the file.
France  50 buses in steps of a day, with 22 cyclic stores, shortages and no full line, and with
        `--battery "FR0 48" 500`. It is `france_clusters_50_snapshots_365_period_one_year.nc` in the repository
        AntaresSimulatorTeam/PyPSA-to-GEMS-Converter.
"""

from __future__ import annotations

import argparse
import logging
import shutil
import sys
import warnings
from collections.abc import Iterable
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, NamedTuple

import numpy as np
import pandas as pd
from highspy import HighsModelStatus

from benchmarks.stages import is_met
from coordinator.market.offers import MICRO, MarketRules
from gridaccord import Study
from topology.arrays import FloatArray
from topology.grid import follows_weather
from topology.pypsa.reading import pypsa_library

TOLERANCE = 0.03
BATTERY_H = 4
EFFICIENCY = 0.95
_SHEDDING = "shedding"
_REFERENCE = ["PyPSA", "lowest", "highest"]
_NUDGE_MW = 1e-4
_NOISE_SHARE = 0.001
"""A gain may also miss its range by this share of the benefit, since some gains are almost zero."""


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


def solved_by_pypsa(path: Path, project: Project | None) -> Any:
    """Return the network after its optimization, with the capacities that GridAccord reads."""
    network = pypsa_library("").Network(path)
    if network.is_solved:
        network.optimize.fix_optimal_capacities()
    for components in network.components:
        components.static[components.static.filter(like="_nom_extendable").columns] = False
    if project:
        network.add(project.component, "new", **project.attributes)
    demand_mw = _demand_mw(network)
    shedding = demand_mw.add_suffix(f" {_SHEDDING}")
    lost_load = MarketRules().value_of_lost_load_micro_per_mwh / MICRO
    attributes = {"bus": list(demand_mw), "p_nom": 1.0, "p_max_pu": shedding, "marginal_cost": lost_load}
    network.add("Generator", shedding.columns, carrier=_SHEDDING, **attributes)
    _, outcome = network.optimize(solver_options={"threads": 1, "output_flag": False}, io_api="direct")
    if outcome != "optimal":
        raise SystemExit(f"{path}: PyPSA ends with {outcome}")
    return network


def _demand_mw(network: Any) -> pd.DataFrame:
    return _by_bus(network.get_switchable_as_dense("Load", "p_set"), network.loads.bus)


def _by_bus(power_mw: pd.DataFrame, buses: pd.Series[str]) -> pd.DataFrame:
    return power_mw.T.groupby(buses).sum().T


class Revenues:
    """The revenue of some injections in a solved network, and its range over all prices that are optimal.

    A tiny further demand of the same shape selects the prices with the highest revenue, and its opposite the lowest.
    """

    def __init__(self, network: Any) -> None:
        model = network.model
        balances = (model.constraints[name].labels for name in model.constraints if name.endswith("nodal_balance"))
        self._labels = pd.concat([labels.transpose("snapshot", ...).to_pandas() for labels in balances], axis=1)
        self._rows = pd.Index(model.matrices.clabels)
        self._solver = model.solver_model
        self._demand_mw = np.array(self._solver.getLp().row_lower_)
        self._duals = np.array(self._solver.getSolution().row_dual)

    def of(self, injection_mw: pd.DataFrame) -> FloatArray:
        """Return the revenue at PyPSA's prices, the lowest and the highest."""
        shape_mw = injection_mw.to_numpy().ravel()
        rows = self._rows.get_indexer(self._labels[injection_mw.columns].to_numpy().ravel()).astype(np.int32)
        revenues = [self._duals[rows] @ shape_mw]
        for sign in (-1, 1) if shape_mw.any() else ():
            self._set_demand(rows, self._demand_mw[rows] + sign * _NUDGE_MW * shape_mw / np.abs(shape_mw).max())
            self._solver.run()
            if self._solver.getModelStatus() != HighsModelStatus.kOptimal:
                raise SystemExit("HiGHS finds no optimum after a tiny change of the demand")
            revenues.append(np.array(self._solver.getSolution().row_dual)[rows] @ shape_mw)
        self._set_demand(rows, self._demand_mw[rows])
        return np.resize(revenues, len(_REFERENCE))

    def _set_demand(self, rows: Any, demand_mw: FloatArray) -> None:
        self._solver.changeRowsBounds(len(rows), rows, demand_mw, demand_mw)


def with_pypsa(path: Path, project: Project | None) -> pd.DataFrame:
    """Return the `benefit` (the negative cost), the curtailed energy, the surpluses in each country, and `earnings`."""
    network = solved_by_pypsa(path, project)
    hours = network.snapshot_weightings["objective"]
    country = network.buses.country.replace("", "1")
    units = network.generators[network.generators.carrier != _SHEDDING]
    power_mw = network.generators_t.p[units.index]
    unused_mw = network.get_switchable_as_dense("Generator", "p_max_pu") * units.p_nom - power_mw
    curtailed_mwh = (hours @ unused_mw[units.index[units.carrier.map(follows_weather)]]).sum()
    costs = hours @ (network.get_switchable_as_dense("Generator", "marginal_cost")[units.index] * power_mw)
    groups = {
        "consumers": -_demand_mw(network),
        "producers": _by_bus(power_mw, units.bus),
        "stores": _by_bus(network.storage_units_t.p, network.storage_units.bus),
    }
    revenues = Revenues(network)
    figures = {"benefit": -network.objective, "curtailed_mwh": curtailed_mwh, "earnings": 0.0}
    if project:
        figures["earnings"] = revenues.of(_injection_mw(network, project))
    for group, injection_mw in groups.items():
        for name in country.unique():
            cost = costs[units.bus.map(country) == name].sum() if group == "producers" else 0.0
            figures[f"{group} {name}"] = revenues.of(injection_mw.filter(country.index[country == name])) - cost
    return pd.DataFrame(figures, _REFERENCE).T


def _injection_mw(network: Any, project: Project) -> pd.DataFrame:
    if project.component == "Link":
        flow_mw = network.links_t.p0["new"]
        return pd.DataFrame({project.attributes["bus0"]: -flow_mw, project.attributes["bus1"]: flow_mw})
    return pd.DataFrame({project.attributes["bus"]: network.storage_units_t.p["new"]})


def with_gridaccord(path: Path, project: Project, part_days: int | None, folder: Path) -> pd.Series[float]:
    """Return the changes of the same figures, and the stated error. `folder` keeps the study without a project."""
    study = Study(path, changes=[project.change], part_days=part_days)
    shutil.rmtree(folder / "project", ignore_errors=True)
    result = study.benefit(workers=1, output=folder, resume=folder.exists())
    totals = {
        "benefit": result.benefit,
        "benefit_error": result.benefit_error,
        "curtailed_mwh": result.effects.loc["curtailed_mwh", "change"],
        "earnings": result.assets.loc["new", "earnings"],
    }
    gains = (result.regions[group].add_prefix(f"{group} ") for group in ("consumers", "producers", "stores"))
    figures: pd.Series[float] = pd.concat([pd.Series(totals), *gains])
    return figures


def _compare(name: str, reference: pd.DataFrame, studies: Iterable[tuple[str, pd.Series[float]]]) -> bool:
    """Print the figures of a project, and return whether they meet all criteria."""
    benefit = reference["PyPSA"]["benefit"]
    if benefit < 1:
        raise SystemExit(f"the {name} saves nothing in PyPSA; choose another one")
    table = reference.copy()
    met = []
    for way, figures in studies:
        table[way] = figures
        difference = figures["benefit"] / benefit - 1
        text = f"{name}, {way}: {figures['benefit']:,.0f} +- {figures['benefit_error']:,.0f}"
        met.append(is_met(f"{text} differs from PyPSA's by {difference:+z.2%}", abs(difference) <= TOLERANCE))
        shares = table.drop(["benefit", "curtailed_mwh"])
        outside = (shares[way] - shares[way].clip(shares["lowest"], shares["highest"])).abs()
        text = f"the gains and earnings leave PyPSA's ranges by up to {outside.max():,.0f}"
        met.append(is_met(text, (outside <= TOLERANCE * shares["PyPSA"].abs() + _NOISE_SHARE * benefit).all()))
        sys.stdout.flush()
    print(table.to_string(float_format="{:z,.0f}".format), flush=True)
    return all(met)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("network", type=Path)
    parser.add_argument("--link", nargs=3, metavar=("FROM", "TO", "MW"))
    parser.add_argument("--battery", nargs=2, metavar=("BUS", "MW"))
    parser.add_argument("--part-days", type=int, default=14)
    arguments = parser.parse_args()
    projects = {"link": link(*arguments.link)} if arguments.link else {}
    projects |= {"battery": battery(*arguments.battery)} if arguments.battery else {}
    if not projects:
        parser.error("give --link, --battery or both")
    warnings.simplefilter("ignore")
    logging.disable(logging.WARNING)
    path = arguments.network
    base = with_pypsa(path, None)
    print(f"PyPSA's cost without a project is {-base['PyPSA']['benefit']:,.0f}", flush=True)
    ways = {"undivided": None, "in parts": arguments.part_days}
    met = []
    with TemporaryDirectory() as scratch:
        for name, project in projects.items():
            # The lowest gain is the lowest figure with the project, less the highest without it.
            reference = with_pypsa(path, project) - base[["PyPSA", "highest", "lowest"]].to_numpy()
            studies = ((way, with_gridaccord(path, project, days, Path(scratch, way))) for way, days in ways.items())
            met.append(_compare(name, reference, studies))
    sys.exit(not all(met))


if __name__ == "__main__":
    main()
