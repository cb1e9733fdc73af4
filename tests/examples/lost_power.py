"""Takes a dispatch through each outage of a line, unit or link, with its pick-up shares. It uses no code of GridAccord.

The tests solve each power flow with NumPy. In an environment with pandapower, this checks a run with pandapower's:

    python tests/examples/lost_power.py examples/rts_gmlc/2020-01-27 RUN_FOLDER

Lines and units that the folder of the case lacks, such as those of added feeders, count as demand at their head.
"""

from __future__ import annotations

import logging
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NamedTuple

import numpy as np
import pandas as pd
from scipy.sparse import coo_array
from scipy.sparse.csgraph import connected_components

PowerFlow = Callable[[pd.DataFrame, pd.Series], pd.Series]
"""Takes the lines of one island and the MW that each of its buses injects. Returns the MW on each line."""


class Result(NamedTuple):
    """Each table has a row for each interval, and a column for each unit, or for each line and link."""

    dispatch_mw: pd.DataFrame
    flows_mw: pd.DataFrame
    shares: pd.DataFrame


def numpy_flows_mw(lines: pd.DataFrame, injection_mw: pd.Series) -> pd.Series:
    ends = _ends(lines, injection_mw.index)[1:]
    to_flows = lines.susceptance.to_numpy()[:, None] * ends.T
    return pd.Series(to_flows @ np.linalg.solve(ends @ to_flows, injection_mw.to_numpy()[1:]), lines.index)


def pandapower_flows_mw(lines: pd.DataFrame, injection_mw: pd.Series) -> pd.Series:
    import pandapower as pp

    net = pp.create_empty_network()
    buses = pp.create_buses(net, len(injection_mw), vn_kv=100)
    from_buses = injection_mw.index.get_indexer(lines.from_bus)
    to_buses = injection_mw.index.get_indexer(lines.to_bus)
    pp.create_lines_from_parameters(net, from_buses, to_buses, 1, 0, 100 / lines.susceptance.to_numpy(), 0, 1)
    pp.create_sgens(net, buses, injection_mw.to_numpy())
    pp.create_ext_grid(net, buses[0])
    pp.rundcpp(net, numba=False)
    assert abs(net.res_ext_grid.p_mw.item()) < 1e-3, "the responders replace all lost power"
    return pd.Series(net.res_line.p_from_mw.to_numpy(), lines.index)


def _ends(lines: pd.DataFrame, buses: pd.Index) -> np.ndarray:
    """Return a column for each line, with 1 at the bus that its flow leaves and -1 at the other."""
    each = np.eye(len(buses))
    return each[:, buses.get_indexer(lines.from_bus)] - each[:, buses.get_indexer(lines.to_bus)]


class Grid:
    """The folder of a case with one island. Its links have no losses."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self.demand_mw = self._table("buses").demand_mw
        self.units = self._table("units")
        self.links = self._table("links")
        lines = pd.concat(table for name in ("branches", "tie_lines") if len(table := self._table(name)))
        susceptance = lines.reactance_pu / (lines.resistance_pu**2 + lines.reactance_pu**2)
        self.lines = lines[["from_bus", "to_bus", "rating_c_mw"]].assign(susceptance=susceptance)
        self.after_line = {line: self._without(line) for line in self.lines.index}
        """The lines and the buses that stay in operation after the outage of each line."""

    def _table(self, name: str) -> pd.DataFrame:
        if not (file := self._folder / f"{name}.csv").exists():
            return pd.DataFrame()
        return pd.read_csv(file, dtype=dict.fromkeys(("id", "bus", "from_bus", "to_bus"), str)).set_index("id")

    def highest_mw(self, time: pd.Timestamp) -> pd.Series:
        rows = self._table("series").reset_index()
        rows = rows[(rows.element == "available") & (pd.to_datetime(rows.time, utc=True) == time)]
        return np.fmin(self.units.max_mw, rows.set_index("id").value_mw.astype(float).reindex(self.units.index))

    def _without(self, line: str) -> tuple[pd.DataFrame, pd.Index]:
        lines = self.lines.drop(line)
        buses = self.demand_mw.index
        ends = buses.get_indexer(lines.from_bus), buses.get_indexer(lines.to_bus)
        part = connected_components(coo_array((np.ones(len(lines)), ends), (len(buses),) * 2), directed=False)[1]
        has_most_demand = part == np.bincount(part, self.demand_mw).argmax()
        return lines[has_most_demand[ends[0]]], buses[has_most_demand]


def excess_after_outages(grid: Grid, result: Result, power_flow: PowerFlow = numpy_flows_mw) -> pd.DataFrame:
    """Return a row for each interval and outage, with the MW by which the worst line and responder exceed their limit.

    A margin is negative. Outages that only cut off demand are left out.
    """
    rows = [(time, *row) for time in result.dispatch_mw.index for row in _excess(grid, result, time, power_flow)]
    return pd.DataFrame(rows, columns=["interval", "outage", "line_mw", "responder_mw"])


def _excess(grid: Grid, result: Result, time: pd.Timestamp, power_flow: PowerFlow) -> Iterator[tuple]:
    units = grid.units
    buses = grid.demand_mw.index
    unit_bus = buses.get_indexer(units.bus)
    power_mw = result.dispatch_mw.loc[time].reindex(units.index, fill_value=0.0).to_numpy()
    shares = result.shares.loc[time].reindex(units.index, fill_value=0.0).to_numpy()
    flows_mw = result.flows_mw.loc[time]
    highest_mw = grid.highest_mw(time).to_numpy()
    # The injections that give these flows include the losses, which stay as they are.
    intact_mw = _ends(grid.lines, buses) @ flows_mw[grid.lines.index].to_numpy()
    assert np.allclose(power_flow(grid.lines, pd.Series(intact_mw, buses)), flows_mw[grid.lines.index], atol=0.01)

    def after(lines: pd.DataFrame, supplied: pd.Index, lost_mw: np.ndarray, remains: np.ndarray) -> tuple[float, float]:
        responds = remains & (shares > 0)
        parts_mw = lost_mw.sum() * shares[responds] / shares[responds].sum()
        injection_mw = intact_mw - lost_mw + np.bincount(unit_bus[responds], parts_mw, len(buses))
        flow_mw = power_flow(lines, pd.Series(injection_mw[buses.get_indexer(supplied)], supplied)).to_numpy()
        beyond_mw = power_mw[responds] + parts_mw - highest_mw[responds]
        return (np.abs(flow_mw) - lines.rating_c_mw.to_numpy()).max(), beyond_mw.max()

    for place in np.flatnonzero(power_mw):
        lost_mw = power_mw[place] * (np.arange(len(buses)) == unit_bus[place])
        yield f"unit-{units.index[place]}", *after(grid.lines, buses, lost_mw, np.arange(len(units)) != place)
    for link in grid.links.index:
        lost_mw = -flows_mw[link] * _ends(grid.links.loc[[link]], buses)[:, 0]
        yield f"link-{link}", *after(grid.lines, buses, lost_mw, shares > 0)
    for line, (lines, supplied) in grid.after_line.items():
        is_cut_off = supplied.get_indexer(buses) < 0
        if is_cut_off[unit_bus].any() or not is_cut_off.any():
            yield line, *after(lines, supplied, intact_mw * is_cut_off, ~is_cut_off[unit_bus])


def result_of_run(folder: Path) -> Result:
    def table(name: str, element: str, column: str) -> pd.DataFrame:
        rows = pd.read_parquet(folder / "tables" / f"{name}.parquet")
        by_element = rows.pivot_table(column, "interval", element, "sum", fill_value=0.0)
        return by_element.rename(columns=lambda name: name.removeprefix("unit-"))

    dispatch_mw = table("dispatch", "resource", "power_mw")
    flows_mw = table("flows", "branch", "flow_mw")
    if (folder / "tables/links.parquet").exists():
        flows_mw = flows_mw.join(table("links", "link", "flow_mw"))
    return Result(dispatch_mw, flows_mw, table("pickup_shares", "resource", "share"))


if __name__ == "__main__":
    logging.getLogger("pandapower").setLevel(logging.ERROR)
    case, run = map(Path, sys.argv[1:])
    excess = excess_after_outages(Grid(case), result_of_run(run), pandapower_flows_mw)
    print(excess.groupby("interval").agg({"outage": "count", "line_mw": "max", "responder_mw": "max"}))
    sys.exit(int(excess[["line_mw", "responder_mw"]].max(axis=None) > 0.01))
