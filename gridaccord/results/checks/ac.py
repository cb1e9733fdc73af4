"""The AC check: the voltages, loadings and losses that the schedules of a run would cause.

The check looks at the whole grid, beyond the limits that the market promises. So it is no part of the run's verdict.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable, Iterator
from dataclasses import replace
from fnmatch import fnmatchcase
from pathlib import Path
from typing import NamedTuple

from actors.fleet.plan import LOAD
from gridaccord.results.collect import RunRecord, complete_manifest
from gridaccord.results.errors import RunError
from gridaccord.results.interval_outcome import IntervalOutcome
from gridaccord.results.tables import AC_TABLES, FOLDER, Row, write_tables
from gridaccord.runner.run_folder import RunFolder
from gridaccord.runner.run_market import stored_case
from gridaccord.scenario.cases import MarketInterval, market_intervals
from gridaccord.scenario.horizon import without_series
from gridaccord.scenario.scenario import read_scenario
from gridaccord_base.errors import GridAccordError
from topology.ac.newton import NoSolutionError
from topology.ac.power_flow import AcFlow, Dispatch, ac_flow
from topology.account import Use, reported
from topology.case_files import read_case
from topology.grid import Case, Grid, ReactiveData
from topology.units import W_PER_MW
from topology.varying import is_off, varied_grid, varied_reactive

_TOLERANCE, _CURRENT_TOLERANCE = 1e-4, 1e-3
"""A voltage and a loading may exceed their limits by this much, per unit."""
_INTERVALS_PER_LINE = 24
_METHOD = "ratings limit the current, taps stay fixed, and the slack or the units that hold a voltage supply the losses"
_BESIDE_METHOD = ("autoTap*", "COD", "MODSW", "EV??", "cq?_*")
"""Ignoring these columns is no guess: the automatic control of taps and shunts, emergency limits, and costs."""


class _BusRow(NamedTuple):
    bus: str
    voltage_pu: float
    min_voltage_pu: float
    max_voltage_pu: float
    supplied_mvar: float
    violated: bool


class _BranchRow(NamedTuple):
    branch: str
    from_bus: str
    to_bus: str
    flow_mw: float
    flow_mvar: float
    loss_mw: float
    apparent_mva: float
    loading: float | None
    violated: bool


def check_ac_inputs(case: Path) -> None:
    """Raise GridAccordError before a run if its AC check would refuse the reactive data."""
    _reactive(read_case(case, allow_unread=True))


def _reactive(case: Case) -> ReactiveData:
    if case.reactive.error:
        raise GridAccordError(case.reactive.error)
    return case.reactive


def _assumptions(case: Case, first: MarketInterval) -> dict[str, bool]:
    """Return what the case leaves open, and whether each line is a guess."""
    data = varied_reactive(case.reactive, first.changes, first.demand_mw)
    ignored = [entry for entry in case.account if entry.use is Use.AC_ONLY]
    harmless = [entry for entry in ignored if any(fnmatchcase(entry.part, pattern) for pattern in _BESIDE_METHOD)]
    guesses = [*data.guesses(case.grid), *reported([one for one in ignored if one not in harmless], (Use.AC_ONLY,))]
    others = [*data.assumptions(case.grid), *reported(harmless, (Use.AC_ONLY,)), _METHOD]
    return {line: line in guesses for line in (*guesses, *others)}


def write_ac_check(record: RunRecord, show_progress: Callable[[str], None]) -> dict[str, int]:
    """Write the AC tables of a run, and return the number of rows of each. Raises GridAccordError."""
    run = record.folder.path
    if record.folder.unseen:
        raise RunError(f"{run}: the AC check needs the ledgers of all regions; leave out --ac")
    case, intervals = _inputs(record)
    assumptions, starts_s = _assumptions(case, intervals[0]), [one.start_s for one in intervals]
    rows: dict[str, list[Row]] = {table.name: [] for table in AC_TABLES}
    scheduled = [ended for ended in record.hub.ended if ended.interval in record.outcomes]
    for number, ended in enumerate(scheduled):
        if number % _INTERVALS_PER_LINE == 0:
            show_progress(f"solving the AC power flow of interval {number + 1} of {len(scheduled)}")
        start_ms, then = ended.interval.start_s * 1000, record.at(ended)
        timed = intervals[max(0, bisect_right(starts_s, ended.interval.start_s) - 1)]
        grid, whole = varied_grid(case.grid, timed.changes), then.study.grid
        data = varied_reactive(case.reactive, timed.changes, timed.demand_mw)
        closed = {*whole.network.without_branches(whole.branches_of(ended.ties_out)).branch_ids}
        switched = replace(
            grid,
            branches=tuple(replace(one, in_service=one.id in closed) for one in grid.branches),
            resources=tuple(unit for unit in grid.resources if not is_off(unit.id, timed.changes)),
        )
        dispatch = _dispatch(then, grid, record.outcomes[ended.interval])
        try:
            flow = ac_flow(switched, data, dispatch, lambda guess: assumptions.setdefault(guess, True))
        except NoSolutionError as error:
            rows["ac_intervals"].append((start_ms, False, str(error), *[None] * 6))
            continue
        buses, branches = list(_bus_rows(data, flow)), list(_branch_rows(grid, flow))
        rows["ac_intervals"].append((start_ms, True, None, *_totals(buses, branches)))
        rows["ac_buses"] += [(start_ms, *row) for row in buses]
        rows["ac_branches"] += [(start_ms, *row) for row in branches]
    rows["ac_assumptions"] += assumptions.items()
    counts = write_tables(run / FOLDER, AC_TABLES, rows)
    complete_manifest(run, counts)
    return counts


def _inputs(record: RunRecord) -> tuple[Case, tuple[MarketInterval, ...]]:
    """Ledgers hold only the DC model, so impedances come from the case, and from its series if they vary."""
    run, network = record.folder.path, record.study.grid.network
    folder, file = RunFolder(run), run / "scenario.yaml"
    if not file.is_file():
        raise RunError(f"{run}: the AC check needs scenario.yaml and its case; give the folder of a run")
    scenario = read_scenario(file)
    case = without_series(stored_case(folder, scenario), scenario.ignore_series)
    grid = case.grid
    data = _reactive(case)
    if record.folder.hub.is_format_2:
        closed = {one.id for one in grid.branches if one.in_service}
        is_same = {*network.bus_ids} == {*grid.bus_position} and {*network.branch_ids} == closed
        data.warnings.append("the values in the case are unchanged; a run of ledger format 2 has no hash of them")
    else:
        is_same = scenario.config_hash == folder.manifest().get("config_hash")
    if not is_same:
        raise RunError(
            f"{scenario.case}: the case or the scenario has changed since the run; restore it for the AC check"
        )
    return case, market_intervals(case, str(scenario.case))


def _dispatch(record: RunRecord, grid: Grid, outcome: IntervalOutcome) -> Dispatch:
    # The schedule of a load includes the shunt conductance of its bus.
    demand_mw, power_mw = {bus.id: -bus.shunt_mw for bus in grid.buses}, {}
    for region in record.regions:
        for row in region.schedules[outcome.interval].schedule.rows:
            power_mw[row.resource] = row.power_w / W_PER_MW
            if row.resource.startswith(LOAD):
                demand_mw[region.resources[row.resource].bus] -= power_mw[row.resource]
    injection_mw = dict(zip(record.study.grid.network.bus_ids, (outcome.injection_w / W_PER_MW).tolist(), strict=True))
    return Dispatch(
        injection_mw, demand_mw, {unit: power_mw.get(name, 0.0) for unit, name in grid.resource_names.items()}
    )


def _bus_rows(data: ReactiveData, flow: AcFlow) -> Iterator[_BusRow]:
    for bus, phasor in flow.voltage_pu.items():
        low, high = data.bus(bus).min_voltage_pu, data.bus(bus).max_voltage_pu
        is_within = low - _TOLERANCE <= abs(phasor) <= high + _TOLERANCE
        yield _BusRow(bus, abs(phasor), low, high, flow.supplied_mvar[bus], not is_within)


def _branch_rows(grid: Grid, flow: AcFlow) -> Iterator[_BranchRow]:
    for one in grid.branches:
        if one.id in flow.entering_mva:
            near, far = flow.entering_mva[one.id]
            rating_mva = (one.reverse if one.reverse and near.real < 0 else one.ratings).normal_mw
            mva = max(abs(near), abs(far))
            current_mva = max(abs(near / flow.voltage_pu[one.from_bus]), abs(far / flow.voltage_pu[one.to_bus]))
            loading = current_mva / rating_mva if rating_mva else None
            violated = rating_mva is not None and current_mva > rating_mva * (1 + _CURRENT_TOLERANCE) + 1 / W_PER_MW
            ends = one.id, one.from_bus, one.to_bus
            yield _BranchRow(*ends, near.real, near.imag, (near + far).real, mva, loading, violated)


def _totals(buses: list[_BusRow], branches: list[_BranchRow]) -> Row:
    return (
        sum(row.loss_mw for row in branches),
        min((row.voltage_pu for row in buses), default=None),
        max((row.voltage_pu for row in buses), default=None),
        max((row.loading for row in branches if row.loading is not None), default=None),
        sum(row.violated for row in buses),
        sum(row.violated for row in branches),
    )
