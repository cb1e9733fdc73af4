"""The result of a simulation, as pandas data frames with a row for each interval."""

from __future__ import annotations

import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

import numpy as np
import pandas as pd
from rich.console import Console
from rich.progress import track

from gridaccord.scenario.cases import run_intervals
from gridaccord.scenario.horizon import of_one_length
from gridaccord.simulation.simulation import Setting, Simulation
from topology.arrays import FloatArray
from topology.grid import INSIDE

_INTERVALS_WITH_PROGRESS = 1000
_SUMMED = ("payment", "cost", "profit", "extra", "flexed_cost", "shed_mwh")
_KEPT = ("lmp", "prices", "flow_mw", "power_mw", "redispatch_mw", "stored_mwh", *_SUMMED)


@dataclass(frozen=True, eq=False)
class StudyResult:
    """A finished simulation. Rows are the starts of intervals in UTC. Money is that of the whole interval."""

    totals: pd.Series[float]
    """Sums over all intervals, such as `production_cost` and `consumer_payments`."""
    prices: pd.DataFrame = field(repr=False)
    """The price per MWh at each bus, by the pricing rule."""
    lmp: pd.DataFrame = field(repr=False)
    """The LMP at each bus, whatever the rule."""
    dispatch: pd.DataFrame = field(repr=False)
    """The injection of each resource in MW. A withdrawal is negative."""
    redispatch: pd.DataFrame = field(repr=False)
    """The part of `dispatch` that the operator has ordered after the market."""
    flows: pd.DataFrame = field(repr=False)
    """The flow in MW on each branch, then on each link."""
    payments: pd.DataFrame = field(repr=False)
    """The money that each resource receives. It is negative if the resource pays."""
    costs: pd.DataFrame = field(repr=False)
    """The true cost of each unit and store."""
    profits: pd.DataFrame = field(repr=False)
    """The payments of each unit and store, less its true cost."""
    stored: pd.DataFrame = field(repr=False)
    """The energy in each store that bids for itself, at the end of the interval, in MWh."""
    strategies: Mapping[str, object] = field(repr=False)
    """Each unit's copy of its strategy, with all that it has learned."""


def finished(simulation: Simulation) -> StudyResult:
    """Run all intervals of a new simulation. Raises the errors of `Simulation.step`."""
    setting, intervals = simulation.setting, simulation.setting.market.intervals
    found: dict[str, FloatArray] = {}
    is_quiet = len(intervals) < _INTERVALS_WITH_PROGRESS or not sys.stderr.isatty()
    for number in track(range(len(intervals)), "simulating", console=Console(stderr=True), disable=is_quiet):
        outcome = simulation.step()
        for key in _KEPT:
            values = getattr(outcome, key)
            if not number:
                found[key] = np.empty((len(intervals), *np.shape(values)))
            found[key][number] = values
    grid, index, resources = setting.market.case.grid, _starts(setting), np.array(setting.resources, dtype=object)
    sells, is_shown = setting.is_unit | setting.is_store, np.array([bus.carrier != INSIDE for bus in grid.buses])
    buses = [bus.id for bus in grid.buses if bus.carrier != INSIDE]
    branches = {branch.id for branch in grid.branches}
    links = [f"link {link.id}" if link.id in branches else link.id for link in grid.links]

    def frame(values: FloatArray, names: Sequence[str] | np.ndarray, kind: str = "resource") -> pd.DataFrame:
        return pd.DataFrame(values, index, pd.Index(list(names), name=kind), copy=False)

    return StudyResult(
        totals=_totals(setting, found),
        prices=frame(found["prices"][:, is_shown], buses, "bus"),
        lmp=frame(found["lmp"][:, is_shown], buses, "bus"),
        dispatch=frame(found["power_mw"], resources),
        redispatch=frame(found["redispatch_mw"], resources),
        flows=frame(found["flow_mw"], [*(branch.id for branch in grid.branches), *links], "line"),
        payments=frame(found["payment"], resources),
        costs=frame(found["cost"][:, sells], resources[sells]),
        profits=frame(found["profit"][:, sells], resources[sells]),
        stored=frame(found["stored_mwh"], resources[setting.bids_as_store]),
        strategies=simulation.strategies,
    )


def _starts(setting: Setting) -> pd.DatetimeIndex:
    """Return the times that the case gives its intervals. The market has closed the gaps between typical days."""
    case, intervals = setting.market.case, setting.market.intervals
    if len(set(case.table.steps_s)) > 1 or case.table.steps_s[:1] > case.table.durations_s[:1]:
        intervals = tuple(of_one_length(run_intervals(case, "", None), ""))[: len(intervals)]
    starts = pd.to_datetime([one.start_s for one in intervals], unit="s", utc=True)
    return pd.DatetimeIndex(starts, name="interval").as_unit("us")


def _totals(setting: Setting, found: Mapping[str, FloatArray]) -> pd.Series[float]:
    hours = np.array([one.hours for one in setting.market.intervals])
    paid, profit = found["payment"].sum(axis=0), found["profit"].sum(axis=0)
    totals = {
        "production_cost": found["cost"].sum(),
        "flexed_cost": found["flexed_cost"].sum(),
        "shed_mwh": found["shed_mwh"].sum(),
        "consumer_payments": -paid[~(setting.is_unit | setting.is_store)].sum(),
        "unit_profits": profit[setting.is_unit].sum(),
        "store_profits": profit[setting.is_store].sum(),
        "operator_surplus": -paid.sum(),
        "extra_payments": found["extra"].sum(),
        "redispatch_mwh": hours @ np.abs(found["redispatch_mw"]).sum(axis=1),
    }
    return pd.Series(totals, dtype=np.float64) + 0.0
