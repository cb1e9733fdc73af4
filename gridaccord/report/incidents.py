"""Gives the intervals on the ledgers to the monitor of simulations, and stores the diagnostics of the results."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import numpy as np
import pyarrow.parquet as pq

from actors.fleet.roles import registered_identities
from actors.fleet.storage import UNITS_PER_WH
from coordinator.extensions.day_ahead.books import DayPlan
from coordinator.interval.statements.schedules import Curve
from coordinator.interval.statements.topics import Interval
from coordinator.market.limits import LimitResult
from coordinator.market.offers import MICRO
from coordinator.market.outages import ROOM
from gridaccord.figures.estimates import stored_value_warnings
from gridaccord.planning.market import ScenarioMarket
from gridaccord.report.contracts import contract_notices
from gridaccord.report.payments import RunPayments
from gridaccord.results.collect import RunRecord, complete_manifest
from gridaccord.results.collect.with_feeders import WholeRecord, with_feeders
from gridaccord.results.events import lasting_diagnostics
from gridaccord.results.hub_history import EndedInterval
from gridaccord.results.interval_outcome import RULES, stated_voltages
from gridaccord.results.overview import notes_on_defaults, production_totals, read_table
from gridaccord.results.production import (
    Costs,
    has_nameplates,
    known_stores,
    sites_of,
    store_steps,
    true_costs,
    trusted_market,
)
from gridaccord.results.served import served_w
from gridaccord.results.table_files import FOLDER, write_tables
from gridaccord.results.tables import ROOM_OF, WARNINGS
from gridaccord.runs.codes import COMMUNITY_REMAINDER, REPORT_OF_KEPT_DAYS, VALIDATOR_CONVICTED
from gridaccord.runs.run_folder import RunFolder
from gridaccord.runs.stored_diagnostics import Origin, has_diagnostics, store_diagnostics, stored_diagnostics
from gridaccord.scenario.cases import MarketInterval
from gridaccord.simulation import codes
from gridaccord.simulation.book import Book, shed_w
from gridaccord.simulation.commitment import NOTABLE_UPLIFT_MICRO
from gridaccord.simulation.incidents.causes import ALONE, LINE_OUTAGE
from gridaccord.simulation.incidents.facts import Barrier, ClearedInterval, Roster
from gridaccord.simulation.incidents.feeders import (
    note_feeder_losses,
    note_low_voltages,
)
from gridaccord.simulation.incidents.heads import note_head_limits
from gridaccord.simulation.incidents.log import Kind, Notice
from gridaccord.simulation.incidents.monitor import Monitor
from gridaccord.simulation.incidents.nameplates import note_nameplates, note_nameplates_after_outages
from gridaccord.simulation.security.simulated import note_missing_pickup
from gridaccord.verification.security import RunSecurity
from gridaccord.verification.verdict import Verification
from gridaccord_base.diagnostics import UNCLASSIFIED, Diagnostic
from gridaccord_base.text import utc_text
from topology.budgets import usage_of_dispatch, without_kept_budgets
from topology.series import SECONDS_PER_HOUR
from topology.units import W_PER_MW, watts

_FILE = Path(FOLDER, f"{WARNINGS.name}.parquet")
_NO_OFFER = Curve(0, ())
_KINDS_WITHOUT_ROWS = (
    *("inside_limit", "unplanned_charging", "rounding", "both_ways"),
    *("exported_uplift", "island_uplift", "feeder_stores", "group_surplus"),
)
"""These are only diagnostics, and get no rows in the table `warnings`."""
_CODE_OF_ROW = {kind.name.lower(): kind.code for kind in Kind} | {"community": COMMUNITY_REMAINDER}
"""The kind `contract` has several causes, and so no code."""
_Limits = Mapping[int, Sequence[LimitResult]]
"""Limits that bind or are exceeded, by the start of their interval in ms."""


def write_warnings(record: RunRecord, verification: Verification) -> dict[str, int]:
    """Store the diagnostics of the results. Write any incidents to the table `warnings`, and return its size."""
    run = record.folder.path
    record = with_feeders(record)
    limits = _verified_limits(verification)
    # Making the market takes time. Only causes, nameplates, pick-up, heads of feeders and limits of units need it.
    is_priced = any(day.planned.priced for region in record.regions for day in region.day_ahead.days.values())
    has_feeders = any(signed.schedule.voltages for region in record.regions for signed in region.schedules.values())
    has_feeders |= bool(record.feeders and RunFolder(run).stores())
    needs_market = is_priced or has_feeders or has_nameplates(run) or _has_pickup(record)
    is_calm = not needs_market and not _notices(record, limits, None, {})
    notices = [] if is_calm else _notices(record, limits, trusted_market(run), true_costs(run) or {})
    notices += [notice for region in record.regions for notice in contract_notices(region)]
    judge_budgets(run)
    others = [*_beside_incidents(record)] if has_diagnostics(run, Origin.INPUT) else []
    others += _convictions(verification)
    others += [_kept_days(record)] if record.folder.kept_from_ms else []
    store_diagnostics(run, Origin.RESULTS, [*(notice.text for notice in notices), *others, *notes_on_defaults(run)])
    notices = [notice for notice in notices if notice.kind not in _KINDS_WITHOUT_ROWS]
    notices += _unsecured_before_0_11(record)
    if not notices and not (run / _FILE).exists():
        return {}
    rows = [(kind, first_s * 1000, last_s * 1000, count, text) for kind, first_s, last_s, count, text in notices]
    return complete_manifest(run, write_tables(run / FOLDER, [WARNINGS], {WARNINGS.name: rows}))


def _unsecured_before_0_11(record: RunRecord) -> Iterator[Notice]:
    """Earlier chains left out the outages of units and links. Such a run has stored a warning, which has a row too."""
    starts_s = [ended.interval.start_s for ended in record.hub.ended]
    for warning in stored_diagnostics(record.folder.path, Origin.INPUT):
        if starts_s and warning.code == "injection-outage-not-secured":
            yield Notice("unsecured", starts_s[0], starts_s[-1], len(starts_s), warning)


def _has_pickup(record: RunRecord) -> bool:
    return bool(record.outcomes) and record.study.grid.network.has_pickup


def _kept_days(record: RunRecord) -> Diagnostic:
    day = datetime.fromtimestamp(record.folder.kept_from_ms // 1000, UTC).date()
    starts = [utc_text(ended.interval.start_s) for ended in record.hub.ended[:1]]
    covered = f"begins at {starts[0]}" if starts else "has no whole interval"
    lacking = "it lacks the flows, rents and transfers that follow from the hub's agreements"
    return REPORT_OF_KEPT_DAYS(f"this node's oldest day is {day}, so the report {covered}; {lacking}", starts)


def read_diagnostics(run: Path) -> list[Diagnostic]:
    """Return the diagnostics of a run whose report has been written."""
    stored = stored_diagnostics(run, *Origin)
    if has_diagnostics(run, Origin.RESULTS):
        return stored
    rows = pq.read_table(run / _FILE).to_pylist() if (run / _FILE).is_file() else []
    of_earlier_report = (_CODE_OF_ROW.get(row["kind"], UNCLASSIFIED)(row["text"]) for row in rows)
    return [*dict.fromkeys((*stored, *of_earlier_report, *notes_on_defaults(run)))]


def judge_budgets(run: Path) -> None:
    """Take back the diagnostics about the ignored limits that the schedules of all intervals have kept."""
    if (undecided := stored_diagnostics(run, Origin.BUDGETS)) and (market := trusted_market(run)):
        hours = (
            read_table(run, "intervals", "interval", "duration_s").set_index("interval")["duration_s"]
            / SECONDS_PER_HOUR
        )
        dispatch = read_table(run, "dispatch", "interval", "resource", "power_mw")
        table_mw = dispatch.pivot_table("power_mw", "interval", "resource", "sum").reindex(hours.index).fillna(0.0)
        case = market.case
        names = case.grid.resource_names
        power_mw = {unit: table_mw[name].to_numpy() for unit, name in names.items() if name in table_mw}
        usages = [usage_of_dispatch(budget, case, power_mw, hours.to_numpy()) for budget in case.budgets]
        store_diagnostics(run, Origin.BUDGETS, without_kept_budgets(undecided, case, usages))


def _convictions(verification: Verification) -> Iterator[Diagnostic]:
    for name in sorted({name for proof in verification.chains for name in proof.convicted}):
        chains = ", ".join(proof.chain for proof in verification.chains if name in proof.convicted)
        yield VALIDATOR_CONVICTED(f"{name} signed contradicting votes, and the proof is on chain ({chains})", [name])


def _beside_incidents(record: RunRecord) -> Iterator[Diagnostic]:
    """Yield the diagnostics of the results that the table `warnings` has no kind for."""
    run = record.folder.path
    yield from stored_value_warnings(production_totals(run))
    yield from lasting_diagnostics(record.events)
    paying = {
        region.name
        for region in record.regions
        for day in region.day_ahead.days
        if any(-line.amount > NOTABLE_UPLIFT_MICRO and not line.withdrawn_wh for line in region.side_payments(day))
    }
    if paying:
        problem = "[region has|regions have] no consumers, so [its operator pays|their operators pay] the uplift"
        yield codes.OPERATOR_PAYS_UPLIFT.counted(problem, sorted(paying))
    limits = (signed.schedule.limits for region in record.regions for signed in region.schedules.values())
    if unsafe := [row for stated in limits if stated for row in stated.rows if row.is_below_floor]:
        market = trusted_market(run)
        shown = {name: unit for unit, name in market.case.grid.resource_names.items()} if market else {}
        counts = Counter("+".join(shown.get(name, name) for name in row.named_resources) for row in unsafe)
        problem = "[connection has|connections have] a limit below the floor, because the floor is not safe"
        yield codes.CONNECTION_BELOW_FLOOR.counted(problem, [name for name, _ in counts.most_common()])


def _notices(record: RunRecord, limits: _Limits, market: ScenarioMarket | None, costs: Costs) -> list[Notice]:
    names = list(sites_of(record.regions))
    stores = known_stores(record.folder.path, record.regions)
    resources = {name: resource for region in record.regions for name, resource in region.resources.items()}
    buses = {*record.study.grid.network.bus_ids}
    identities = registered_identities(resources, buses, stores, market.identities if market else {})
    monitor = Monitor(Roster(identities, record.study.rules, stores, market.case if market else None))
    of_case = {timed.start_s: timed for timed in market.intervals} if market else {}
    levels_mwh = {store.name: store.first_level / UNITS_PER_WH / W_PER_MW for store in stores}
    changed_mwh = defaultdict[int, dict[str, float]](dict)
    for step in store_steps(stores, record.regions, [ended.interval for ended in record.hub.ended]):
        changed_mwh[step.number][step.store.name] = step.after / UNITS_PER_WH / W_PER_MW
    payments = RunPayments(record.upper if isinstance(record, WholeRecord) else record)
    security = RunSecurity.of(record) if monitor.roster.nameplates_mva or _has_pickup(record) else None
    known_lines = _lines_in_service(record)
    for number, ended in enumerate(record.hub.ended):
        interval = ended.interval
        levels_mwh |= changed_mwh[number]
        if interval not in record.outcomes:
            continue
        then = record.at(ended)
        in_service = known_lines if then is record else _lines_in_service(then)
        known_lines |= in_service
        # A temporary bus leaves the grid together with its lines.
        opened = [
            outage
            for line, outage in known_lines.items()
            if line not in in_service and {outage.from_bus, outage.to_bus}.issubset(then.study.grid.network.bus_ids)
        ]
        curves = {name: curve for region in then.regions for name, curve in region.offers.get(interval, {}).items()}
        power_w = {name: own_w for region in then.regions for name, own_w in served_w(region, interval).items()}
        offered = [curves[name] if name in power_w else _NO_OFFER for name in names]
        offers = Book.of_curves(offered)
        honest = (costs.get((interval, name), curve) for name, curve in zip(names, offered, strict=True))
        time = datetime.fromtimestamp(interval.start_s, UTC).isoformat()
        cleared = ClearedInterval(
            number,
            of_case.get(interval.start_s) or MarketInterval(time, interval.start_s, interval.duration_s),
            then.study.grid.network,
            np.array([*map(then.study.site, sites_of(then.regions).values())], dtype=np.int64),
            offers,
            Book.of_curves([*honest]) if costs else offers,
            np.array([power_w.get(name, 0) for name in names], dtype=np.float64),
            record.outcomes[interval].price,
            [*_line_limits(then, interval), *limits.get(interval.start_s * 1000, ())],
            np.array([*levels_mwh.values()]),
            [*opened, *_barriers(then, ended)],
        )
        plans = _plans(record, interval)
        for day_s in {plan.day.start_s for plan in plans}:
            monitor.follow_plan(day_s, (plan.assets for plan in plans if plan.day.start_s == day_s))
        monitor.check(cleared, has_shed=bool(shed_w(offers, cleared.power_w).any()))
        prices = None
        if sold_at := _day_ahead_prices(plans, interval):
            prices = np.array([sold_at.get(bus, np.nan) for bus in cleared.network.bus_ids])
            monitor.check_day_ahead_prices(cleared, prices, market)
        payments.note(monitor, cleared, ended)
        signed = [region.schedules[interval] for region in then.regions]
        if stated := stated_voltages(cleared.network, (one.schedule for one in signed)):
            note_low_voltages(monitor, cleared, stated)
            note_head_limits(monitor, cleared, stated)
            earlier = (region.schedules[interval] for region in then.regions if not region.buys_ac_losses(interval))
            if unbought := stated_voltages(cleared.network, (one.schedule for one in earlier if not one.is_alone)):
                note_feeder_losses(monitor, cleared, unbought, record.outcomes[interval].flow_w)
        note_nameplates(monitor, cleared, record.outcomes[interval].flow_w, stated)
        if security:
            checked = security.checked(ended)
            note_missing_pickup(monitor.log, cleared.interval, checked)
            note_nameplates_after_outages(monitor.log, monitor.roster, cleared.interval, checked.secured_loadings())
    return list(monitor.log.notices())


def _plans(record: RunRecord, interval: Interval) -> list[DayPlan]:
    """Return the plan of each region that has one for an interval."""
    plans = (day.planned for region in record.regions for day in region.day_ahead.days.values())
    return [plan for plan in plans if plan.day.start_s <= interval.start_s < plan.day.end_s]


def _day_ahead_prices(plans: Sequence[DayPlan], interval: Interval) -> dict[str, float]:
    return {
        site: prices[(interval.start_s - plan.day.start_s) // plan.priced.duration_s] / MICRO
        for plan in plans
        if plan.priced
        for site, prices in plan.priced.prices
    }


def _limit(kind: str, name: str, flow_w: float, limit_w: int, shadow_price: float, beyond_w: float) -> LimitResult:
    """Flows are computed again from the schedules, so an excess within the market's tolerance is no overload."""
    overload_w = round(beyond_w) if beyond_w > RULES.tolerance_w else 0
    return LimitResult(kind, name, round(flow_w), limit_w, shadow_price, overload_w)


def _line_limits(record: RunRecord, interval: Interval) -> Iterator[LimitResult]:
    network = record.study.grid.network
    outcome = record.outcomes[interval]
    allowed_w = outcome.flow_w.clip(network.flow_min_w, network.flow_max_w)
    beyond_w = np.abs(outcome.flow_w - allowed_w)
    for line in np.flatnonzero(outcome.shadow_price + beyond_w).tolist():
        powers_w = (outcome.flow_w[line], round(allowed_w[line]))
        yield _limit("line", network.branch_ids[line], *powers_w, outcome.shadow_price[line], beyond_w[line])


def _verified_limits(verification: Verification) -> _Limits:
    """Return the limits other than the ratings of lines, from the rows of the tables `limits` and `outages`.

    The room of a responder is left out, as in a study. It has its own penalty, and the security check reports it.
    """
    rows: list[Sequence[Any]] = [row for row in verification.limits if row[1] != ROOM]
    outages: Sequence[Sequence[Any]] = verification.outages
    for start_ms, outage, branch, _, flow_mw, limit_mw, shadow_price, _ in outages:
        if not branch.startswith(ROOM_OF):
            name = f"branch {branch} after the outage of {outage}"
            rows.append((start_ms, "outage", name, flow_mw, limit_mw, shadow_price, abs(flow_mw) - limit_mw))
    limits = defaultdict[int, list[LimitResult]](list)
    for start_ms, kind, name, flow_mw, limit_mw, shadow_price, beyond_mw in rows:
        label = name if kind in ("outage", "voltage", "current") else f"{kind} {name}"
        limits[start_ms].append(_limit(kind, label, watts(flow_mw), watts(limit_mw), shadow_price, watts(beyond_mw)))
    return limits


def _lines_in_service(record: RunRecord) -> dict[str, Barrier]:
    """Return the barrier that each line would be in an outage. A region's grid loses the lines that it switches off."""
    network = record.study.grid.network
    buses = network.bus_ids
    lines = zip(network.branch_ids, network.from_bus.tolist(), network.to_bus.tolist(), strict=True)
    return {line: Barrier(LINE_OUTAGE, line, buses[start], buses[end]) for line, start, end in lines}


def _barriers(record: RunRecord, ended: EndedInterval) -> Iterator[Barrier]:
    """Yield the tie-lines that are out of service, and those of the regions that cleared their own markets."""
    grid = record.study.grid
    network = grid.network
    opened = grid.branches_of(ended.ties_out).tolist()
    for line in grid.tie_branches.tolist():
        ends = [network.from_bus[line], network.to_bus[line]]
        buses = [network.bus_ids[bus] for bus in ends]
        if line in opened:
            yield Barrier(LINE_OUTAGE, network.branch_ids[line], *buses)
            continue
        for region in grid.region_of_bus[ends].tolist():
            if region in record.outcomes[ended.interval].alone:
                yield Barrier(ALONE, record.regions[region].name, *buses)
