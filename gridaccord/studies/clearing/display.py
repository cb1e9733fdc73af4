"""Prints the results of `clear`, `couple` and `validate` as tables for people."""

from __future__ import annotations

import sys
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

from rich.console import Console
from rich.table import Table

from gridaccord.planning.schedules.planning import PlanCost
from gridaccord.screen import (
    Priority,
    Section,
    doubt_section,
    labelled,
    remark_sections,
    show_screen,
    table_section,
    whole,
)
from gridaccord.simulation.security.verdict import security_lines
from gridaccord.studies.clearing.coupled import (
    IntervalResult,
    Row,
    area_label,
    dearest_first,
    demand_weighted,
    flow_name,
    outage_name,
    total_mw,
)
from gridaccord.studies.clearing.day_ahead import COMMITTED
from gridaccord.studies.clearing.documents import ClearReport, Json, Record, ac_tables, overload_records, region_records
from gridaccord.studies.clearing.saved import SavedReport
from gridaccord.studies.clearing.study import Settings, Study
from gridaccord.studies.clearing.summary import Summary, commitment_note
from gridaccord.terminal import echo, show_diagnostics, table_console
from gridaccord_base.diagnostics import Diagnostic, without
from gridaccord_base.text import count_of, counted, some_of
from topology import codes
from topology.ac.check import summary_lines
from topology.account import Entry, Use
from topology.grid import Measure
from topology.labels import Labels

CHANGE = "MWh of change"
"""Takes the place of the currency in a market that keeps a saved dispatch."""
_WIDTH_OF_FILES = 140
_TIME_WIDTH = 25
_LONGEST_UNFOLDED = 24
_MOST_ROWS = 20
_MOST_NAMES = 2
_FOLDED = "conventions, rounds, bytes"
_AC_HEADINGS = {"ac_branches": "AC power flow; the table above has the market's DC flows", "ac_buses": "AC voltages"}
_UNITS = {"mw": "MW", "mvar": "Mvar", "mva": "MVA"}
Controls = Mapping[str, Mapping[str, float]]
Checks = Mapping[str, Any]
"""The summaries `security` and `ac`, as far as these checks were made."""


def show_account(account: Sequence[Entry]) -> None:
    """Print a line for each kind of record and each use. Columns that are not used have their number of records."""
    parts: dict[tuple[str, Use], list[str]] = {}
    for entry in account:
        is_lost = entry.use not in (Use.USED, Use.NO_EFFECT)
        counted = f"{entry.part} ({entry.records:,})" if is_lost else entry.part
        if entry.use is not Use.USED or not entry.part:
            parts.setdefault((entry.kind, entry.use), []).append(counted if entry.part else f"{entry.records:,} in all")
    for (kind, use), texts in parts.items():
        _console().print(f"{kind}: {use}: {', '.join(texts)}", markup=False, soft_wrap=True)


def show_case(facts: Json, warnings: Sequence[Diagnostic]) -> None:
    """Print the facts of a case and its warnings."""
    shown = dict(facts)
    sizes = shown["islands"] if isinstance(shown["islands"], list) else []
    shown["islands"] = f"{len(sizes)} (buses: {', '.join(map(str, sizes[:8]))}{', ...' if len(sizes) > 8 else ''})"
    echo("\n".join(labelled({key.replace("_", " "): str(value) for key, value in shown.items()})))
    show_diagnostics(warnings, err=False, in_full=True)


def show_clear(report: ClearReport, tables: Sequence[str], *, details: bool) -> None:
    """Print the summary of one interval, and then those of `prices`, `dispatch` and `flows` that are in `tables`."""
    study = report.study
    result = report.result
    settings = study.settings
    saved = report.saved
    asset = CHANGE if saved else settings.asset
    diagnostics = study.diagnostics
    labels = Labels(study.case.grid)
    # The prices of a redispatch are no money, so the tables of the saved point get their rows.
    of_prices = Priority.DETAIL if saved else Priority.HIGH
    overloads = [_named(overload, labels) for overload in result.overloads]
    remedies = _remedies(result.penalties, "these prices", settings, is_secure=bool(settings.security))
    sections = [
        doubt_section(diagnostics),
        *(_saved_sections(saved, is_secure=bool(settings.security)) if saved else ()),
        *_check_sections(study.checks, "after the redispatch" if saved else ""),
        whole(labelled(_main_figures(report, asset, details))),
        Section(labelled(_prices(result, asset)), of_prices),
        Section([*remedies]),
        Section(labelled(_further_figures(report, asset, details))),
        Section(labelled(_controls(result, study.controls))),
        Section(labelled(_method(report)), Priority.DETAIL),
        _listed("[overload remains|overloads remain]", overloads),
        table_section(_region_lines(result, asset, details), of_prices),
        table_section(_congested_lines(result, asset), of_prices),
        *_remark_sections(diagnostics),
    ]
    show_screen(sections, details=details, folded=_FOLDED, named=labels.in_text)
    if "prices" in tables:
        _show_prices(_console(), result, asset, with_voltage=settings.voltage)
    if "dispatch" in tables:
        echo("\n".join(["", *_record_lines(result.dispatch)]))
    if "flows" in tables:
        echo("\n".join(["", *_record_lines(result.flows)]))
        if of_ac := ac_tables(study):
            for table, heading in _AC_HEADINGS.items():
                echo("\n".join(["", heading, *_record_lines(of_ac[table])]))


def _main_figures(report: ClearReport, asset: str, details: bool) -> dict[str, str]:
    result = report.result
    unit = _per_hour(asset)
    pairs = {
        "result": _verdict(
            result.gap,
            unit,
            is_shed=bool(result.shed),
            is_violated=bool(result.violations),
            is_local=result.is_local_optimum,
        ),
        "case": f"{report.case} {result.interval.time}".rstrip(),
    }
    if report.saved:
        pairs["redispatch"] = f"{sum(map(sum, report.saved.by_region.values())):,.2f} MW of change"
        if added_mw := report.saved.added_demand_mw:
            pairs["redispatch"] += f"; it also follows the demand, which is {added_mw:+,.2f} MW from the saved point's"
    pairs |= _cost_pairs(result.figures, result.penalties, unit, is_saved=asset == CHANGE)
    if central := report.central:
        difference = _relative(report.relative_difference)
        pairs["central"] = (
            f"{central.objective:,.2f} {unit} in {central.seconds:.3f} s, relative difference {difference}"
        )
    return pairs | {"shed": _powers(result.shed, details), "violated": _powers(result.violations, details)}


def _verdict(gap: float, unit: str, *, is_shed: bool, is_violated: bool, is_local: bool) -> str:
    resorts = ["demand is SHED"] * is_shed + ["limits are VIOLATED"] * is_violated
    served = f"but {' and '.join(resorts)}" if resorts else "and no demand is shed"
    optimal = "locally optimal" if is_local else "optimal"
    return f"the dispatch is {optimal} for its offers within {gap:.6f} {unit}, {served}"


def _prices(result: IntervalResult, asset: str) -> dict[str, str]:
    pairs = {}
    for carrier in dict.fromkeys(region["carrier"] for region in result.regions):
        regions = [region for region in result.regions if region["carrier"] == carrier]
        measure = result.measures[carrier]
        prices = (*result.real_range(carrier=carrier), demand_weighted(regions))
        low, high, mean = (_per_unit(price, measure) for price in prices)
        pairs["LMP" if regions == result.regions else f"LMP of {carrier}"] = (
            f"{low} to {high} {asset}/{measure.unit}, demand-weighted average {mean}"
        )
    return pairs


def _further_figures(report: ClearReport, asset: str, details: bool) -> dict[str, str]:
    result = report.result
    surplus = f"their prices leave a surplus of {result.loss_surplus:,.2f} {_per_hour(asset)}"
    return {
        "losses": f"{result.figures['loss_mw']:,.3f} MW; {surplus}" if report.study.settings.losses else "",
        "CO2": f"{result.co2_t_per_h:,.2f} t/h" if result.co2_t_per_h else "",
        "curtailed": _powers(result.curtailed, details),
        "commitment": COMMITTED if report.study.settings.commitment else commitment_note(report.relaxed_minimum),
    }


def _controls(result: IntervalResult, controls: Controls) -> dict[str, str]:
    """Return the positions of tap changers and phase shifters, reactive power, and the flows of links."""
    pairs = {f"tap of {branch}": f"{position:g}" for branch, position in controls.get("taps", {}).items()}
    pairs |= {f"shift of {branch}": f"{deg:z.3f} degrees" for branch, deg in controls.get("phase_shifts", {}).items()}
    pairs |= {f"Mvar of {unit}": f"{mvar:.6f}" for unit, mvar in controls.get("reactive_power", {}).items() if mvar}
    measure_at = {price["bus"]: result.measures[price["carrier"]] for price in result.prices}
    for link in result.links:
        measure = measure_at[link["to_bus"]]
        pairs[flow_name(link)] = f"{link['flow_mw'] / measure.mwh_per_unit:.1f} {measure.rate}"
    return pairs


def _method(report: ClearReport) -> dict[str, str]:
    result = report.result
    bytes_setup = report.study.simulation.networks.markets.setup_bytes
    total = bytes_setup + result.bytes_sent
    return {
        "relative gap": _relative(result.gap_relative),
        "rounds": str(result.coupling.rounds),
        "regions": str(len({region["name"] for region in result.regions})),
        "bytes": f"{total:,} ({bytes_setup:,} before the first round, hub {result.bytes_by_sender['hub']:,})",
        "seconds": f"{result.coupling.seconds:.3f} on the critical path",
        "convention": str(report.study.settings.convention),
    }


def _per_hour(asset: str) -> str:
    return "MW of change" if asset == CHANGE else f"{asset}/h"


def _named(overload: Row, labels: Labels) -> Record:
    return overload | {
        "branch": labels.branch_name(overload["branch"]),
        "from_bus": labels.bus(overload["from_bus"]),
        "to_bus": labels.bus(overload["to_bus"]),
        "outage": overload["outage"] and labels.outage(overload["outage"]),
    }


def _cost_pairs(
    costs: Row, penalties: Mapping[str, float], unit: str, period: str = "", *, is_saved: bool
) -> dict[str, str]:
    parts = ", ".join(f"{name} {money:,.2f}" for name, money in penalties.items() if money)
    if is_saved and parts:
        unit = "points"  # A penalty is no change of power.
    return {
        "objective": f"{costs['objective']:,.2f} {unit}{period}",
        **({} if is_saved else {"production cost": f"{costs['production_cost']:,.2f} {unit}"}),
        **({"penalties": f"{sum(penalties.values()):,.2f} {unit} of the objective: {parts}"} if parts else {}),
    }


def _check_sections(checks: Checks, heading: str = "") -> Iterator[Section]:
    if checks:
        yield whole([heading] if heading else [])
        yield Section([*security_lines(checks.get("security"))], least=1)
        yield Section([*summary_lines(checks["ac"])] if checks.get("ac") else [], Priority.HIGH, least=1)


def _remedies(penalties: Mapping[str, float], prices: str, settings: Settings, *, is_secure: bool) -> Iterator[str]:
    """Say which penalties set prices, and which of the options that change them are still unset."""
    sizes = {
        "the value of lost load": penalties["shed"] + penalties["curtailed"],
        "the violation price": penalties["violated"],
    }
    if causes := " and ".join(name for name, money in sizes.items() if money):
        given = {"--value-of-lost-load": settings.value_of_lost_load, "--violation-price": settings.violation_price}
        unset = " and ".join(option for option, price in given.items() if price is None)
        yield f"penalties set {prices}: {causes}" + (f". Give your own with {unset}" if unset else "")
        if is_secure and not (settings.monitored or settings.monitored_from_kv or settings.emergency_factor):
            yield "--monitored, --monitored-from-kv and --emergency-factor choose the limits after an outage"


def _listed(heading: str, rows: Sequence[Record], priority: Priority = Priority.HIGH) -> Section:
    """Return a table below the number of its rows, or nothing without rows."""
    if not rows:
        return Section([])
    more = f"; --json has those after the first {_MOST_ROWS}" if len(rows) > _MOST_ROWS else ""
    lines = [f"  {line}" for line in _record_lines(rows[:_MOST_ROWS])]
    return Section([count_of(len(rows), heading) + more, "\n".join(lines[:2]), *lines[2:]], priority)


def _worst_shown(heading: str, overloads: Sequence[Record]) -> Section:
    """Return a list of overloads that fail a check. A full screen still has their number and the first row."""
    return _listed(heading, overloads)._replace(least=2)


def _saved_sections(saved: SavedReport, *, is_secure: bool) -> Iterator[Section]:
    """Yield the verdict on the saved point, its worst overloads, and the redispatch that the market has found."""
    # The tables below list the overloads, and the check of the redispatch makes the same assumptions.
    brief = {"security": {**saved.security, "violations": []}, "ac": saved.ac and {**saved.ac, "assumptions": []}}
    yield from _check_sections(brief, "the saved point")
    labels = Labels(saved.grid)
    ends = {line.id: (line.from_bus, line.to_bus) for line in saved.grid.branches}
    pairs = zip(overload_records(saved), saved.overloads, strict=True)
    records: list[Record] = [
        {
            **record,
            "branch": labels.branch(branch, *ends[branch]),
            "outage": labels.outage(outage),
            "loading": f"{100 * abs(flow_mw / limit_mw):.1f} %" if flow_mw and limit_mw else None,
        }
        for record, (outage, _, branch, flow_mw, limit_mw, *_) in pairs
    ]
    after_outage = [record for record in records if record["outage"]]
    yield _worst_shown(
        "[overload|overloads] at the saved point", [record for record in records if not record["outage"]]
    )
    yield _worst_shown("[overload|overloads] after an outage", after_outage)
    if saved.left_out:
        yield Section([counted("[outage|outages] would split the grid", saved.left_out)], Priority.LOW)
    if after_outage and not is_secure:
        yield whole(["the redispatch ignores outages; add --security n-1 to remove their overloads too"])
    yield _listed(
        "[unit is|units are] redispatched",
        [unit._asdict() | {"unit": labels.in_text(unit.unit)} for unit in saved.redispatch],
    )
    yield _listed("[region has|regions have] redispatch", region_records(saved), Priority.LOW)


def _per_unit(price_per_mwh: float | None, measure: Measure) -> str:
    return _money(None if price_per_mwh is None else price_per_mwh * measure.mwh_per_unit)


def _region_prices(result: IntervalResult, region: Row) -> list[str]:
    low, high = result.real_range(region=region["name"], carrier=region["carrier"])
    return [_money(price) for price in (low, region["lmp_weighted"], high)]


def _region_lines(result: IntervalResult, asset: str, details: bool) -> list[str]:
    lmps = (f"LMP {asset}/MWh min", "weighted", "max")
    table = _table("region", "buses", *["bytes"] * details, *lmps, "supply MW", "demand MW", "net export MW")
    for region in result.regions:
        prices = _region_prices(result, region)
        powers = (f"{region[name]:.1f}" for name in ("supply_mw", "demand_mw", "net_position_mw"))
        label = area_label(region["name"], region["carrier"])
        table.add_row(label, str(region["buses"]), *[f"{region['bytes_sent']:,}"] * details, *prices, *powers)
    return _lines(table)


def _congested_lines(result: IntervalResult, asset: str) -> list[str]:
    if not (result.congested or result.outages or result.limits):
        return ["no line is congested"]
    table = _table("congested", "flow MW", "limit MW", f"shadow price {asset}/MWh")
    flows = [branch | {"name": flow_name(branch)} for branch in result.congested]
    flows += (limit | {"name": outage_name(limit)} for limit in result.outages)
    for flow in dearest_first((*flows, *result.limits)):
        # The row of a voltage is a weighted sum that means nothing to a reader. Its name has the limit.
        is_power = flow.get("kind") != "voltage"
        powers = ("none" if mw is None else f"{mw:.1f}" * is_power for mw in (flow["flow_mw"], flow["limit_mw"]))
        table.add_row(flow["name"], *powers, f"{flow['shadow_price']:.4f}")
    return _lines(table)


def _show_prices(console: Console, result: IntervalResult, asset: str, *, with_voltage: bool) -> None:
    parts = ("energy", "congestion", "loss", *["voltage"] * with_voltage)
    table = _table("bus", f"LMP {asset}/MWh", *parts)
    for price in result.prices:
        table.add_row(price["bus"], *(_money(price[part], 4) for part in ("lmp", *parts)))
    console.print()
    console.print(table)
    if result.own_lmp:
        table = _table("element", f"own LMP {asset}/MWh")
        for element, lmp in result.own_lmp.items():
            table.add_row(element, _money(lmp, 4))
        console.print()
        console.print(table)


def _record_lines(rows: Sequence[Record]) -> list[str]:
    if not rows:
        return []
    table = _table(*(" ".join(_UNITS.get(word, word) for word in column.split("_")) for column in rows[0]))
    for column, name in zip(table.columns, rows[0], strict=True):
        # Long ids, such as those of CGMES, must leave room for the numbers.
        column.no_wrap = not any(len(str(row[name])) > _LONGEST_UNFOLDED for row in rows)
        column.overflow = "fold"
    for row in rows:
        cells = row.values()
        table.add_row(*(f"{cell + 0.0:.3f}" if isinstance(cell, float) else _word(cell) for cell in cells))
    return _lines(table)


def _word(cell: object) -> str:
    return "yes" if cell is True else str(cell or "")


def interval_heading(regions: Sequence[str], asset: str) -> str:
    """Return the column headings for the output of `interval_line`."""
    names = "  ".join(f"{name + ' min/avg/max':>24}" for name in (f"region {region}" for region in regions))
    return f"{'time':<{_TIME_WIDTH}} {'rounds':>6} {'KB':>7} {'s':>6}  {names}  congested ties, {asset}/MWh"


def interval_line(result: IntervalResult) -> str:
    """Return one line about an interval."""
    prices = "  ".join("".join(f"{price:>8}" for price in _region_prices(result, region)) for region in result.regions)
    ties = ", ".join(
        f"{tie['from_bus']}-{tie['to_bus']} {tie['shadow_price']:.2f}" for tie in dearest_first(result.congested_ties)
    )
    unserved = total_mw(result.shed)
    note = f"  SHED {unserved:.1f} MW" if unserved else ""
    start = f"{result.interval.time:<{_TIME_WIDTH}} {result.coupling.rounds:>6} {result.bytes_sent / 1e3:>7.1f}"
    return f"{start} {result.coupling.seconds:>6.3f}  {prices}  {ties or '-'}{note}"


def show_summary(
    study: Study, summary: Summary, document: Row, asset: str, diagnostics: Sequence[Diagnostic], *, details: bool
) -> None:
    """Print the summary of a scenario, given its object for `--json`."""
    plans = document["day_ahead"]
    verdict = _verdict(
        document["gap_max"],
        _per_hour(asset),
        is_shed=bool(document["shed_mwh"]),
        is_violated=bool(document["violation_mwh"]),
        is_local=summary.has_local_optimum,
    )
    main = {
        "result": verdict,
        **_cost_pairs(document, document["penalties"], asset, f" in {document['hours']:g} h", is_saved=asset == CHANGE),
        "total cost": f"{document['totals']['total_cost']:z,.2f} {asset}",
        "LMP": f"{' to '.join(map(_money, summary.real_range))} {asset}/MWh",
        "shed": _total(document["shed_mwh"], details),
        "violated": _total(document["violation_mwh"], details),
        "missing": f"{document['missing_mwh']:,.3f} MWh in stores" if document["missing_mwh"] else "",
    }
    method = {
        "relative gap": f"at most {_relative(document['gap_relative_max'])}",
        "rounds": f"mean {document['rounds_mean']:.2f}, max {document['rounds_max']}; "
        f"one round in {document['one_round_share']:.1%} of the intervals",
        "bytes": f"{document['bytes']:,} in the rounds, {document['bytes_setup']:,} before the first",
        "disclosed": f"{document['disclosed_share']:.1%} of the offers on average",
        "seconds": f"{document['seconds']:.2f} on the critical path",
        "bytes of plans": f"{plans['bytes']:,}" if plans else "",
        "convention": study.settings.convention or "",
    }
    commitment = _day_ahead_pairs(plans, asset) if plans else _commitment_pairs(document)
    is_secure = bool(document["outage_hours"])
    remedies = _remedies(document["penalties"], "the prices of some intervals", study.settings, is_secure=is_secure)
    sections = [
        whole(["", document["case"]]),
        doubt_section(diagnostics),
        *_check_sections(study.checks),
        whole(labelled(main)),
        Section([*remedies]),
        Section(labelled(_further_totals(document, asset, details)), Priority.HIGH),
        Section(labelled(commitment), Priority.HIGH),
        Section(labelled(method), Priority.DETAIL),
        *_remark_sections(diagnostics),
    ]
    show_screen(sections, details=details, folded=_FOLDED, named=Labels(study.case.grid).in_text)


def _further_totals(document: Row, asset: str, details: bool) -> dict[str, str]:
    means = [f"{_money(mean)} in region {name}" for name, mean in document["region_lmp_weighted"].items()]
    ties = _largest(document["tie_hours"].items(), "h", details)
    surplus = f"their prices leave a surplus of {document['loss_surplus']:,.2f} {asset}"
    return {
        "mean LMP": f"{some_of(means, len(means) if details else 3)}, weighted by demand",
        "losses": f"{document['loss_mwh']:,.1f} MWh; {surplus}" if document["loss_mwh"] else "",
        "CO2": f"{document['co2_t']:,.2f} t" if document["co2_t"] else "",
        "curtailed": _total(document["curtailed_mwh"], details),
        "ties bind": f"in {document['tie_bound_hours']:g} of {document['hours']:g} h" + (f": {ties}" if ties else ""),
        "outages bind": _largest(document["outage_hours"].items(), "h", details),
        "limits bind": _largest(document["limit_hours"].items(), "h", details),
        "spilled": f"{document['spilled_mwh']:,.3f} MWh" if round(document["spilled_mwh"], 3) else "",
    }


def _commitment_pairs(document: Row) -> dict[str, str]:
    commitment = document["commitment"]
    hours = f"{commitment['below_minimum_unit_hours']:g} of {commitment['running_unit_hours']:g} unit-hours"
    ramps = count_of(commitment["ramp_breaches"], "[ramp is|ramps are] exceeded")
    return {
        "commitment": commitment["note"],
        "limits of units": f"units run below their minimum in {hours}, and {ramps}",
    }


def _day_ahead_pairs(report: Row, asset: str) -> dict[str, str]:
    paid = ", ".join(f"{region} {money:,.2f}" for region, money in report["side_payments"].items())
    switching = f"{report['switching_cost']:,.2f} {asset}"
    return {
        "commitment": f"{COMMITTED}; {count_of(report['broken_limits'], '[limit is|limits are] broken')}",
        "starts": f"{report['starts']}; starts and stops cost {switching} of the totals above",
        "uplift": f"{sum(report['side_payments'].values()):,.2f} {asset}, by region: {paid}",
        **({} if report["real_time"] is None else _real_time_pairs(report["real_time"], asset)),
        **{
            f"plan {number}": f"from {one['time']}, {PlanCost(**one)}"
            for number, one in enumerate(report["plans"], start=1)
        },
    }


def _real_time_pairs(totals: Mapping[str, float], asset: str) -> dict[str, str]:
    money = {name: f"{round(total, 2) + 0.0:,.2f} {asset}" for name, total in totals.items()}
    starts = count_of(round(totals["quick_starts"]), "unplanned [start|starts]")
    return {
        "day ahead": f"the positions cost {money['planned_cost']}, and earn {money['day_ahead_payments']}",
        "reserves": f"earn {money['reserve_payments']}",
        "real time": f"deviations cost {money['forecast_error_cost']}, with {starts}",
    }


def _total(energy_mwh: Mapping[str, float], details: bool) -> str:
    if not energy_mwh:
        return ""
    if (total_mwh := sum(energy_mwh.values())) < 1:
        energy_kwh = [(name, mwh * 1e3) for name, mwh in energy_mwh.items()]
        return f"{total_mwh * 1e3:,.1f} kWh: {_largest(energy_kwh, 'kWh', details)}"
    total = f"{total_mwh:,.1f} MWh" if total_mwh < 100 else f"{total_mwh / 1e3:,.2f} GWh"
    return f"{total}: {_largest(energy_mwh.items(), 'MWh', details)}"


def _largest(amounts: Iterable[tuple[str, float]], unit: str, details: bool, digits: int = 1) -> str:
    texts = [f"{name} {amount:,.{digits}f} {unit}" for name, amount in sorted(amounts, key=lambda pair: -pair[1])]
    return some_of(texts, len(texts) if details else _MOST_NAMES)


def _powers(powers: Sequence[Row], details: bool) -> str:
    largest = _largest(((power["name"], power["mw"]) for power in powers), "MW", details, digits=3)
    return largest and f"{total_mw(powers):,.3f} MW: {largest}"


def _relative(value: float | None) -> str:
    return "not defined" if value is None else f"{value:.1e}"


def _money(value: float | None, digits: int = 2) -> str:
    """Return a price as text: never `-0.00`, and a dash if there is no price."""
    return "-" if value is None else f"{round(value, digits) + 0.0:.{digits}f}"


def _console() -> Console:
    """Return a console for standard output. Files and pipes have no width, so they get a fixed one."""
    width = None if sys.stdout.isatty() else _WIDTH_OF_FILES
    return table_console(width, highlight=False)


def _table(first: str, *numbers: str) -> Table:
    table = Table(box=None, pad_edge=False)
    table.add_column(first, overflow="fold")
    for number in numbers:
        table.add_column(number, justify="right", no_wrap=True)
    return table


def _lines(table: Table) -> list[str]:
    return ["".join(segment.text for segment in line).rstrip() for line in _console().render_lines(table, pad=False)]


def _remark_sections(diagnostics: Sequence[Diagnostic]) -> list[Section]:
    """The lines of the AC check have its assumptions."""
    return remark_sections(
        without(diagnostics, codes.AC_ASSUMPTION, codes.LOADING_NOT_CHECKED, codes.OUTAGES_NOT_CHECKED)
    )
