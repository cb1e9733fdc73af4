"""The faults of a run's scenario, each with the intervals that it has covered, and the cost of all of them.

The cost is the run's total cost, less that of a study of the run's market without faults. The page states it only if
the faults are the one difference between the two. Otherwise it names the reason.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Collection, Mapping, Sequence
from datetime import datetime
from math import isnan
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pyarrow as pa

from gridaccord.figures.overview import Overview
from gridaccord.planning.market_model import ScenarioMarket
from gridaccord.results.overview import overview_of
from gridaccord.results.production import trusted_market
from gridaccord.runs.run_folder import COMPLETE, RunFolder
from gridaccord.scenario.faults import FaultKind
from gridaccord.scenario.reading import read_scenario
from gridaccord.scenario.scenario import Scenario
from gridaccord_base.errors import GridAccordError

if TYPE_CHECKING:
    from gridaccord.simulation.result import StudyResult

_MOMENTARY = (FaultKind.KILL_VALIDATORS, FaultKind.KILL_FLEET)
"""A killed process is started again. Any other fault lasts until its recovery, or else to the end of the run."""
_INCOMPARABLE_KEYS = {
    **dict.fromkeys(("day_ahead", "commitment"), "a study may find other plans than the run, even without faults"),
    **dict.fromkeys(("strategies", "own_stores"), "a study would run the scenario's code, which a report never does"),
    **dict.fromkeys(("bid_in_parent", "groups", "voltage"), "a study may end its search elsewhere than the run"),
}
_OF_BILLS = {FaultKind.FALSE_BILLS, FaultKind.LYING_METERS, FaultKind.SLOW_METERS, FaultKind.SLOW_TIE_METER}
_MOST_BUS_INTERVALS = 200_000
"""A larger study would keep the reader waiting for the report."""
_ROUNDING_SHARE = 1e-5
"""Chains round offers and schedules. So a run without faults misses the cost of its study by less than this share."""
_CENT = 0.01
_LEAST_OVERLOAD_MWH = 0.001


class _IncomparableError(GridAccordError):
    """The message says why the cost of the faults is unknown."""


def fault_spans(faults: pa.Table, starts: Sequence[datetime]) -> list[dict[str, object]]:
    """Return each fault with the numbers of its `first` and `last` interval. `starts` has the run's intervals."""
    spans: dict[tuple[str, str, int], dict[str, Any]] = {}
    lasting: dict[tuple[str, str], list[dict[str, Any]]] = {}
    for row in faults.to_pylist():
        if row["interval"] is None or (number := bisect_left(starts, row["interval"])) == len(starts):
            continue
        fault = (row["fault"], row["target"])
        # A resumed run may report the same fault again.
        if row["kind"] == "fault" and (*fault, number) not in spans:
            last = number if row["fault"] in _MOMENTARY else len(starts) - 1
            span = {"fault": row["fault"], "target": row["target"], "first": number, "last": last}
            spans[*fault, number] = span
            lasting.setdefault(fault, []).append(span)
        elif row["kind"] == "recovered" and lasting.get(fault):
            # A recovery has the first sound interval, unless the fault took only some seconds.
            span = lasting[fault].pop(0)
            span["last"] = max(span["first"], number - 1)
    return [*spans.values()]


def fault_cost(run: Path, tables: Mapping[str, pa.Table]) -> dict[str, object] | None:
    """Return the `cost` of the faults and the total cost `without` them, or the reason why these are `left_out`.

    Return None for a run without faults.
    """
    intervals = tables["intervals"].sort_by("interval")
    spans: list[dict[str, Any]] = fault_spans(tables["faults"], intervals["interval"].to_pylist())
    if not spans:
        return None
    faulty = {number for span in spans for number in range(span["first"], span["last"] + 1)}
    overview = overview_of(tables.get)
    try:
        scenario = _comparable_scenario(RunFolder(run))
        _check_schedules(intervals, tables["faults"], overview, faulty)
        study = _study_without_faults(scenario, trusted_market(run))
        without = float(study.totals["total_cost"])
        rounding = _CENT + _ROUNDING_SHARE * abs(without)
        _check_study(study, overview, min(faulty), rounding)
    except GridAccordError as error:
        return {"left_out": str(error)}
    cost = overview.totals["total_cost"] - without
    return {"cost": cost if abs(cost) > rounding else 0.0, "without": without}


def _comparable_scenario(run: RunFolder) -> Scenario:
    """Return the scenario of a run that a study can repeat. Raises GridAccordError."""
    file = run.path / "scenario.yaml"
    if run.is_of_other_release():
        raise _IncomparableError("another release has made this run, and its market may have had other rules")
    if not (file.is_file() and run.is_of(scenario := read_scenario(file))):
        raise _IncomparableError("the run's `scenario.yaml` is missing or has changed")
    if run.manifest().get("state") != COMPLETE:
        raise _IncomparableError("the run is unfinished")
    if any(fault.kind in _OF_BILLS for fault in scenario.faults):
        raise _IncomparableError("wrong readings or bills move money, and the total cost follows only the schedules")
    for key, reason in _INCOMPARABLE_KEYS.items():
        if getattr(scenario, key):
            raise _IncomparableError(f"with `{key}`, {reason}")
    return scenario


def _check_schedules(intervals: pa.Table, events: pa.Table, overview: Overview, faulty: Collection[int]) -> None:
    """Raise an error if the total cost of a run lacks an effect of the faults, or has that of another cause."""
    if isnan(overview.totals["total_cost"]):
        raise _IncomparableError("the total cost of the run is unknown")
    if "balanced" in events["kind"].to_pylist():
        raise _IncomparableError("the grid's control has moved power, and the total cost follows only the schedules")
    for number, row in enumerate(intervals.select(["coupled", "excluded"]).to_pylist()):
        if number not in faulty and (row["excluded"] or not row["coupled"]):
            raise _IncomparableError("an area has also cleared its own market at a time without a fault")


def _study_without_faults(scenario: Scenario, market: ScenarioMarket | None) -> StudyResult:
    """Simulate the market as the chains have it. A study of the case could also move phase shifters."""
    # Most reports need no simulation, and so need not wait for these imports.
    from gridaccord.simulation.result import finished
    from gridaccord.simulation.setting import Setting
    from gridaccord.simulation.simulation import Simulation

    if market is None:
        raise _IncomparableError("the run's `market.json` is missing")
    if len(market.case.grid.buses) * len(market.intervals) > _MOST_BUS_INTERVALS:
        raise _IncomparableError(f"a study of over {_MOST_BUS_INTERVALS:,} buses times intervals would take too long")
    return finished(Simulation(Setting(scenario.model_copy(update={"faults": ()}), market.case, market=market)))


def _check_study(study: StudyResult, overview: Overview, first_fault: int, rounding: float) -> None:
    """Raise an error unless the study repeats the run until its first fault, and the run keeps the same limits."""
    in_study = study.regions["total_cost"].to_numpy()[:first_fault].sum()
    in_run = overview.by_region("total_cost").to_numpy()[:first_fault].sum()
    if not abs(in_run - in_study) <= rounding:
        raise _IncomparableError("a study differs from the run even before the first fault")
    if overview.totals["overload_mwh"] > study.totals["overload_mwh"] + _LEAST_OVERLOAD_MWH:
        raise _IncomparableError("the faults have overloaded lines, and the total cost has no price for that")
