"""A textbook DC optimal power flow of the RTS-GMLC example. It reads the CSV files, and uses no code of GridAccord."""

from __future__ import annotations

from dataclasses import dataclass

import numpy as np
import pandas as pd
from scipy.optimize import linprog
from scipy.sparse import bmat, coo_array, diags_array, eye_array

from tests.examples.support import EXAMPLES, series

_FLEXIBLE_PRICES = (30, 60, 120)


@dataclass(frozen=True)
class Hours:
    """Each table has a row for each hour."""

    cost_eur: pd.Series
    prices: pd.DataFrame
    binding: pd.DataFrame
    free_mw: pd.Series
    """The power without cost that stays unused."""


def read(case: str, name: str) -> pd.DataFrame:
    names = dict.fromkeys(("id", "bus", "from_bus", "to_bus", "area"), str)
    return pd.read_csv(EXAMPLES / "rts_gmlc" / case / f"{name}.csv", dtype=names)


def lines_of(case: str, tie_scale: float = 1) -> pd.DataFrame:
    ties = read(case, "tie_lines")
    lines = pd.concat([read(case, "branches"), ties.assign(rating_a_mw=tie_scale * ties.rating_a_mw)]).set_index("id")
    lines["susceptance"] = lines.reactance_pu / (lines.resistance_pu**2 + lines.reactance_pu**2)
    return lines.assign(
        limit_mw=lines.rating_a_mw.clip(upper=100 * lines.susceptance * np.radians(lines.angle_max_deg))
    )


def at(names: pd.Series, among: pd.Index) -> coo_array:
    """Return a matrix with a column for each name, and a 1 in its row."""
    return coo_array((np.ones(len(names)), (among.get_indexer(names), range(len(names)))), (len(among), len(names)))


def optimum(case: str, hours: int = 48, tie_scale: float = 1, flexible_share: float = 0) -> Hours:
    """Clear each hour. A thermal unit may run at any mix of its cost points and zero, as the relaxed minimums say."""
    buses = pd.Index(read(case, "buses").id)
    lines = lines_of(case, tie_scale)
    units = read(case, "units").set_index("id")
    given = series(f"rts_gmlc/{case}").iloc[:hours]
    renewable = pd.Index([name.removeprefix("available:") for name in given.filter(like="available:")])
    points = read(case, "costs").query("unit not in @renewable")
    thermal = pd.Index(points.unit.unique())
    ends = at(lines.from_bus, buses) - at(lines.to_bus, buses)
    point_mw = at(units.bus[points.unit], buses) @ diags_array(points.power_mw.to_numpy())
    given_up = bmat([[eye_array(len(buses))] * len(_FLEXIBLE_PRICES)])

    # The variables are the weights of cost points, renewable power, demand given up, flows, angles, and idle weights.
    equations = bmat(
        [
            [point_mw, at(units.bus[renewable], buses), given_up, -ends, None, None],
            [None, None, None, eye_array(len(lines)), -diags_array(lines.susceptance.to_numpy()) @ ends.T, None],
            [at(points.unit, thermal), None, None, None, None, eye_array(len(thermal))],
        ]
    )
    sizes = [len(points), len(renewable), given_up.shape[1], len(lines), len(buses), len(thermal)]
    costs = np.concatenate(
        [points.cost_per_h, [0] * sizes[1], np.repeat(_FLEXIBLE_PRICES, len(buses)), [0] * sum(sizes[3:])]
    )
    rows = []
    for _, hour in given.iterrows():
        demand_mw = hour.reindex("demand:" + buses).fillna(0).to_numpy()
        available_mw = hour["available:" + renewable].to_numpy()
        bounds = [
            *[(0, 1)] * len(points),
            *zip(hour.reindex("must_take:" + renewable).fillna(0), available_mw, strict=True),
            *[(0, mw * flexible_share / 3) for mw in demand_mw] * 3,
            *[(-mw, mw) for mw in lines.limit_mw],
            *[(None, None)] * len(buses),
            *[(0, 1)] * len(thermal),
        ]
        solved = linprog(
            costs, A_eq=equations, b_eq=[*demand_mw, *[0] * len(lines), *[1] * len(thermal)], bounds=bounds
        )
        shadow_prices = np.split(solved.lower.marginals - solved.upper.marginals, np.cumsum(sizes))[3]
        unused_mw = available_mw.sum() - np.split(solved.x, np.cumsum(sizes))[1].sum()
        rows.append((solved.fun, solved.eqlin.marginals[: len(buses)], shadow_prices > 1e-6, unused_mw))
    cost_eur, prices, binding, free_mw = zip(*rows, strict=True)
    return Hours(
        pd.Series(cost_eur, given.index),
        pd.DataFrame(prices, given.index, buses),
        pd.DataFrame(binding, given.index, lines.index),
        pd.Series(free_mw, given.index),
    )


def flows_after_outages_mw(case: str, flows_mw: pd.Series) -> pd.DataFrame:
    """Return the flows with a column for each failed line, but for those whose outage splits the grid."""
    lines = lines_of(case)
    buses = pd.Index(read(case, "buses").id)
    ends = (at(lines.from_bus, buses) - at(lines.to_bus, buses)).toarray()[1:]
    to_flows = lines.susceptance.to_numpy()[:, None] * ends.T
    transfers = pd.DataFrame(to_flows @ np.linalg.solve(ends @ to_flows, ends), lines.index, lines.index)
    bypass = pd.Series(1 - np.diag(transfers), lines.index)[lambda share: share > 1e-6]
    after_mw = (transfers[bypass.index] * flows_mw[bypass.index] / bypass).add(flows_mw[lines.index], axis=0)
    return after_mw.mask(after_mw.index.to_numpy()[:, None] == after_mw.columns.to_numpy(), 0)
