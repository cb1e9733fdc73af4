"""Takes a dispatch through each outage of a line, unit or link, with its pick-up shares. It uses no code of GridAccord.

The tests solve each power flow with NumPy. In an environment with pandapower, this checks a run with pandapower's:

    python tests/examples/lost_power.py examples/rts_gmlc/2020-01-27 RUN_FOLDER

Lines and units that the folder of the case lacks, such as those of added feeders, count as demand at their head.
"""

from __future__ import annotations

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
    names = buses.to_numpy()[:, None]
    return (names == lines.from_bus.to_numpy()).astype(float) - (names == lines.to_bus.to_numpy())


class Grid:
    """The folder of a case with one island. Its links have no losses."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self.demand_mw = self._table("buses").demand_mw
        self.units = self._table("units")
        self.links = self._table("links")
        lines = pd.concat(table for name in ("branches", "tie_lines") if len(table := self._table(name)))
        self.lines = lines.assign(susceptance=lines.reactance_pu / (lines.resistance_pu**2 + lines.reactance_pu**2))

    def _table(self, name: str) -> pd.DataFrame:
        if not (file := self._folder / f"{name}.csv").exists():
            return pd.DataFrame()
        return pd.read_csv(file, dtype=dict.fromkeys(("id", "bus", "from_bus", "to_bus"), str)).set_index("id")

    def highest_mw(self, time: pd.Timestamp) -> pd.Series:
        rows = self._table("series").reset_index()
        rows = rows[(rows.element == "available") & (pd.to_datetime(rows.time, utc=True) == time)]
        return self.units.max_mw.clip(upper=rows.set_index("id").value_mw.astype(float).reindex(self.units.index))

    def supplied_buses(self, lines: pd.DataFrame) -> pd.Index:
        """Return the part with the most demand."""
        buses = self.demand_mw.index
        ends = buses.get_indexer(lines.from_bus), buses.get_indexer(lines.to_bus)
        part = connected_components(coo_array((np.ones(len(lines)), ends), (len(buses),) * 2), directed=False)[1]
        return buses[part == self.demand_mw.groupby(part).sum().idxmax()]


def excess_after_outages(grid: Grid, result: Result, power_flow: PowerFlow = numpy_flows_mw) -> pd.DataFrame:
    """Return a row for each interval and outage, with the MW by which the worst line and responder exceed their limit.

    A margin is negative. Outages that only cut off demand are left out.
    """
    rows = [(time, *row) for time in result.dispatch_mw.index for row in _excess(grid, result, time, power_flow)]
    return pd.DataFrame(rows, columns=["interval", "outage", "line_mw", "responder_mw"])


def _excess(grid: Grid, result: Result, time: pd.Timestamp, power_flow: PowerFlow) -> Iterator[tuple]:
    units = grid.units
    buses = grid.demand_mw.index
    power_mw = result.dispatch_mw.loc[time].reindex(units.index, fill_value=0.0)
    shares = result.shares.loc[time].reindex(units.index, fill_value=0.0)
    flows_mw = result.flows_mw.loc[time]
    highest_mw = grid.highest_mw(time)
    # The injections that give these flows include the losses, which stay as they are.
    intact_mw = pd.Series(_ends(grid.lines, buses) @ flows_mw[grid.lines.index].to_numpy(), buses)
    assert np.allclose(power_flow(grid.lines, intact_mw), flows_mw[grid.lines.index], atol=0.01)

    def after(lines: pd.DataFrame, injection_mw: pd.Series, remains: pd.Series) -> tuple[float, float]:
        responders = shares[remains & (shares > 0)]
        parts_mw = -injection_mw.sum() * responders / responders.sum()
        picked_up_mw = parts_mw.groupby(units.bus).sum().reindex(injection_mw.index, fill_value=0.0)
        assert abs(injection_mw.sum() + parts_mw.sum()) < 1e-3, "a responder remains"
        overload_mw = power_flow(lines, injection_mw + picked_up_mw).abs() - lines.rating_c_mw
        after_mw = (power_mw + parts_mw).dropna()
        return overload_mw.max(), pd.concat([after_mw - highest_mw, units.min_mw - after_mw]).max()

    def less(injected_mw: dict[str, float]) -> pd.Series:
        return intact_mw.sub(pd.Series(injected_mw), fill_value=0.0)

    everybody = pd.Series(data=True, index=units.index)
    for unit in units.index[power_mw != 0]:
        yield f"unit-{unit}", *after(grid.lines, less({units.bus[unit]: power_mw[unit]}), units.index != unit)
    for link in grid.links.itertuples():
        injected_mw = {link.from_bus: -flows_mw[link.Index], link.to_bus: flows_mw[link.Index]}
        yield f"link-{link.Index}", *after(grid.lines, less(injected_mw), everybody)
    for line in grid.lines.index:
        lines = grid.lines.drop(line)
        supplied = grid.supplied_buses(lines)
        remains = units.bus.isin(supplied)
        if len(supplied) == len(buses) or not remains.all():
            yield line, *after(lines[lines.from_bus.isin(supplied)], intact_mw[supplied], remains)


def result_of_run(folder: Path) -> Result:
    def table(name: str, element: str, column: str) -> pd.DataFrame:
        rows = pd.read_parquet(folder / "tables" / f"{name}.parquet")
        return rows.pivot_table(column, "interval", element, "sum", fill_value=0.0)

    dispatch_mw = table("dispatch", "resource", "power_mw").rename(columns=lambda name: name.removeprefix("unit-"))
    return Result(dispatch_mw, table("flows", "branch", "flow_mw"), table("pickup_shares", "unit", "share"))


if __name__ == "__main__":
    case, run = map(Path, sys.argv[1:])
    excess = excess_after_outages(Grid(case), result_of_run(run), pandapower_flows_mw)
    print(excess.groupby("interval").agg({"outage": "count", "line_mw": "max", "responder_mw": "max"}))
    sys.exit(int(excess[["line_mw", "responder_mw"]].max(axis=None) > 0.01))
