"""The AC check: the voltages, loadings and losses that the schedules of a run would cause.

The check looks at the whole grid, beyond the limits that the market promises. So it is no part of the run's verdict.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

from actors.fleet.roles import registered_identities
from coordinator.settings.security import monitoring_of
from gridaccord.audit.errors import RunError
from gridaccord.results.collect import RunRecord, complete_manifest
from gridaccord.results.collect.with_feeders import with_feeders
from gridaccord.results.interval_outcome import IntervalOutcome, stated_voltages
from gridaccord.results.table_files import FOLDER, write_tables
from gridaccord.results.tables import AC_OUTAGES, AC_TABLES, Row
from gridaccord.runs import codes
from gridaccord.runs.run_folder import CASE_FILES, RunFolder
from gridaccord.runs.run_market import stored_case, stored_market
from gridaccord.runs.stored_diagnostics import Origin, store_diagnostics
from gridaccord.scenario.cases import MarketInterval, market_intervals
from gridaccord.scenario.horizon import without_series
from gridaccord.scenario.reading import read_scenario
from gridaccord.simulation.ac_check import ac_dispatch
from gridaccord.verification.security import RunSecurity
from topology.ac.check import AcCheck
from topology.ac.demand_parts import with_parts_apart
from topology.ac.power_flow import Dispatch
from topology.case_files import read_case
from topology.grid import Case

_INTERVALS_PER_LINE = 24


def check_ac_inputs(case: Path | Case) -> None:
    """Raise GridAccordError before a run if its AC check would refuse the reactive data."""
    AcCheck(case if isinstance(case, Case) else read_case(case, plan="never", allow_unread=True))


def write_ac_check(record: RunRecord, show_progress: Callable[[str], None]) -> dict[str, int]:
    """Write the AC tables of a run, and return the number of rows of each. Raises GridAccordError."""
    run = record.folder.path
    if record.folder.is_apart:
        raise RunError(f"{run}: the AC check needs one grid with all regions and no new terms; leave out --ac")
    record = with_feeders(record)
    case, intervals = _inputs(record)
    check = AcCheck(case, show_progress)
    security = RunSecurity.of(record, for_ac=True)
    starts_s = [one.start_s for one in intervals]
    rows: dict[str, list[Row]] = {table.name: [] for table in (*AC_TABLES, AC_OUTAGES)}
    scheduled = [ended for ended in record.hub.ended if ended.interval in record.outcomes]
    for number, ended in enumerate(scheduled):
        if number % _INTERVALS_PER_LINE == 0:
            show_progress(f"solving the AC power flow of interval {number + 1} of {len(scheduled)}")
        start_ms, then = ended.interval.start_s * 1000, record.at(ended)
        timed = intervals[max(0, bisect_right(starts_s, ended.interval.start_s) - 1)]
        whole = then.study.grid
        closed = {*whole.network.without_branches(whole.branches_of(ended.ties_out)).branch_ids}
        dispatch = _dispatch(then, case, record.outcomes[ended.interval])
        outages = security.checked(ended).ac_outages if security else ()
        for table, solved in check.rows(timed.changes, timed.demand_mw, closed, dispatch, outages).items():
            rows[table] += [(start_ms, *row) for row in solved]
    rows["ac_assumptions"] += check.assumptions.items()
    counts = write_tables(run / FOLDER, (*AC_TABLES, AC_OUTAGES) if security else AC_TABLES, rows)
    store_diagnostics(run, Origin.AC_CHECK, check.assumptions)
    return complete_manifest(run, counts)


def _inputs(record: RunRecord) -> tuple[Case, tuple[MarketInterval, ...]]:
    """Ledgers hold only the DC model, so impedances come from the case, and from its series if they vary."""
    run, network = record.folder.path, record.study.grid.network
    folder, file = RunFolder(run), run / "scenario.yaml"
    if not file.is_file():
        raise RunError(f"{run}: the AC check needs scenario.yaml and its case; give the folder of a run")
    scenario = read_scenario(file)
    case = stored_case(folder, scenario)
    manifest = folder.manifest()
    if CASE_FILES in manifest and scenario.config_hash == manifest.get("config_hash"):
        # The user may complete the data for this check after the run.
        case = replace(case, reactive=scenario.read_case().reactive)
    case = without_series(with_parts_apart(case) if scenario.splits_loads else case, scenario.ignore_series)
    grid = replace(case.grid, security=scenario.security, monitoring=monitoring_of(scenario))
    case = replace(case, grid=grid)
    if record.folder.hub.is_format_2:
        closed = {one.id for one in grid.branches if one.in_service}
        is_same = {*network.bus_ids} == {*grid.bus_position} and {*network.branch_ids} == closed
        assumption = "the values in the case are unchanged; a run of ledger format 2 has no hash of them"
        case.reactive.warnings.append(codes.CASE_WITHOUT_HASH(assumption))
    else:
        is_same = folder.is_of(scenario)
    if not is_same:
        raise RunError(
            f"{scenario.case}: the case or the scenario has changed since the run; restore it for the AC check"
        )
    if scenario.day_ahead:  # Real time has other series than the forecast.
        return case, stored_market(folder, scenario).intervals
    return case, market_intervals(case, str(scenario.case))


def _dispatch(record: RunRecord, case: Case, outcome: IntervalOutcome) -> Dispatch:
    network = record.study.grid.network
    schedules = [region.schedules[outcome.interval].schedule for region in record.regions]
    powers = (
        (row.resource, region.resources[row.resource].bus, row.power_w)
        for region, schedule in zip(record.regions, schedules, strict=True)
        for row in schedule.rows
    )
    resources = {name: resource for region in record.regions for name, resource in region.resources.items()}
    identities = registered_identities(resources, case.grid.bus_position)
    voltages = stated_voltages(network, schedules)
    return ac_dispatch(case, identities, network, outcome.injection_w, powers, voltages, outcome.link_w)
