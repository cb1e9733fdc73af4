"""Prints the results of `clear`, `couple` and `validate` as tables for people."""

from __future__ import annotations

import sys
from collections.abc import Mapping, Sequence
from dataclasses import asdict
from functools import partial
from typing import Any

from rich.console import Console
from rich.table import Table

from gridaccord.scenario.day_ahead.planning import PlanCost
from gridaccord.simulation.security.verdict import security_lines
from gridaccord.studies.clearing.coupled import (
    BranchOverload,
    IntervalResult,
    LimitFlow,
    NamedPower,
    OutageFlow,
    Penalties,
    RegionResult,
)
from gridaccord.studies.clearing.day_ahead import COMMITTED, DayAheadReport
from gridaccord.studies.clearing.documents import (
    ClearReport,
    Json,
    Record,
    by_shadow_price,
    overload_records,
    region_records,
)
from gridaccord.studies.clearing.output import records
from gridaccord.studies.clearing.saved import SavedReport
from gridaccord.studies.clearing.study import Settings
from gridaccord.studies.clearing.summary import RunSummary, commitment_note
from gridaccord.terminal import show_caution, show_diagnostics, table_console
from gridaccord_base.diagnostics import Diagnostic, restored, without
from topology import codes
from topology.ac.check import summary_lines
from topology.account import Entry, Use
from topology.grid import Measure
from topology.labels import Labels
from topology.validation import counted

CHANGE = "MWh of change"
"""Takes the place of the currency in a market that keeps a saved dispatch."""
_WIDTH_OF_FILES = 140
_TIME_WIDTH = 25
_LONGEST_UNFOLDED = 24
_MOST_ROWS = 20
_CONVENTIONS = (codes.FORMAT_CONVENTION, codes.ZERO_REACTANCE, codes.OUT_OF_SERVICE)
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
    console = _console()
    shown = dict(facts)
    sizes = shown["islands"] if isinstance(shown["islands"], list) else []
    shown["islands"] = f"{len(sizes)} (buses: {', '.join(map(str, sizes[:8]))}{', ...' if len(sizes) > 8 else ''})"
    _show_pairs(console, {key.replace("_", " "): str(value) for key, value in shown.items()})
    show_diagnostics(map(restored, warnings), err=False, in_full=True)


def show_clear(report: ClearReport, case: str, checks: Checks | None = None) -> None:
    """Print the verdicts on one interval, and then its tables."""
    console = _console()
    result = report.result
    asset = report.settings.asset if report.saved is None else CHANGE
    show_caution(map(restored, report.warnings))
    if saved := report.saved:
        # The tables below list the overloads, and the check of the redispatch makes the same assumptions.
        brief = {"security": {**saved.security, "violations": []}, "ac": saved.ac and {**saved.ac, "assumptions": []}}
        _show_checks(console, brief, "the saved point")
    _show_checks(console, checks, "after the redispatch" if saved else "")
    if saved:
        _show_saved(console, saved, is_secure=bool(report.settings.security))
    gap_share = "" if result.gap_relative is None else f" ({_relative(result.gap_relative)} of the objective)"
    pairs = {
        "case": f"{case} {result.interval.time}".rstrip(),
        **({"redispatch": f"{sum(map(sum, saved.by_region.values())):,.2f} MW of change"} if saved else {}),
        **_cost_pairs(result, _per_hour(asset), is_saved=asset == CHANGE),
        **({"CO2": f"{result.co2_t_per_h:,.2f} t/h"} if result.co2_t_per_h else {}),
        "certified gap": f"{result.gap:.6f} {_per_hour(asset)}{gap_share}",
    }
    if report.central is not None:
        central, difference = report.central, _relative(report.relative_difference)
        pairs["central"] = (
            f"{central.objective:,.2f} {_per_hour(asset)} in {central.seconds:.3f} s, relative difference {difference}"
        )
    total = report.bytes_setup + result.bytes_sent
    pairs |= {
        "rounds": str(result.rounds),
        "regions": str(len({region.name for region in result.regions})),
        "bytes": f"{total:,} ({report.bytes_setup:,} before the first round, hub {result.bytes_by_sender['hub']:,})",
        "seconds": f"{result.seconds:.3f} on the critical path",
    }
    for carrier in result.carriers:
        own, measure = result.of_carrier(carrier), result.measures[carrier]
        low, high, mean = (_per_unit(price, measure) for price in (*own.real_range(), own.lmp_weighted))
        pairs["LMP" if own.regions == result.regions else f"LMP of {carrier}"] = (
            f"{low} to {high} {asset}/{measure.unit}, demand-weighted average {mean}"
        )
    if report.settings.losses:
        pairs["losses"] = (
            f"{result.loss_mw:,.3f} MW; their prices leave a surplus of {result.loss_surplus:,.2f} {_per_hour(asset)}"
        )
    pairs["convention"] = str(report.settings.convention)
    pairs["commitment"] = COMMITTED if report.settings.commitment else commitment_note(report.relaxed_minimum)
    _show_pairs(console, pairs)
    _show_regions(console, result, asset)
    _show_congested(console, result, asset)
    console.print()
    measure_at = {price.bus: result.measures[price.carrier] for price in result.prices}
    for link in result.links:
        measure = measure_at[link.to_bus]
        _line(console, f"{link.name}: {link.flow_mw / measure.mwh_per_unit:.1f} {measure.rate}")
    for label, powers in (("shed", result.shed), ("curtailed", result.curtailed), ("violated", result.violations)):
        _line(console, f"{label}: {_powers(powers)}")
    if result.overloads:
        console.print()
        _show_first(console, "remaining overloads", [_named(overload, report.labels) for overload in result.overloads])
    _show_remedies(console, result.penalties, "these prices", report.settings, is_secure=bool(report.settings.security))
    if report.with_prices:
        _show_prices(console, result, asset, with_voltage=report.settings.voltage)
    for name in report.tables:
        _show_records(console, records(result, name))
    _show_warnings(report.warnings)


def _per_hour(asset: str) -> str:
    return "MW of change" if asset == CHANGE else f"{asset}/h"


def _named(overload: BranchOverload, labels: Labels) -> Record:
    return asdict(overload) | {
        "branch": labels.branch_name(overload.branch),
        "from_bus": labels.bus(overload.from_bus),
        "to_bus": labels.bus(overload.to_bus),
        "outage": overload.outage and labels.outage(overload.outage),
    }


def _cost_pairs(result: IntervalResult | RunSummary, unit: str, period: str = "", *, is_saved: bool) -> dict[str, str]:
    parts = ", ".join(f"{name} {money:,.2f}" for name, money in asdict(result.penalties).items() if money)
    if is_saved and parts:
        unit = "points"  # A penalty is no change of power.
    return {
        "objective": f"{result.objective:,.2f} {unit}{period}",
        **({} if is_saved else {"production cost": f"{result.production_cost:,.2f} {unit}"}),
        **({"penalties": f"{result.penalties.total:,.2f} {unit} of the objective: {parts}"} if parts else {}),
    }


def _show_checks(console: Console, checks: Checks | None, heading: str = "") -> None:
    if checks:
        ac_lines = summary_lines(checks["ac"]) if checks.get("ac") else ()
        _line(console, "\n".join([heading, *security_lines(checks.get("security")), *ac_lines, ""]).lstrip())


def _show_remedies(console: Console, penalties: Penalties, prices: str, settings: Settings, *, is_secure: bool) -> None:
    """Say which penalties set prices, and which of the options that change them are still unset."""
    sizes = {"the value of lost load": penalties.shed + penalties.curtailed, "the violation price": penalties.violated}
    if causes := " and ".join(name for name, money in sizes.items() if money):
        given = {"--value-of-lost-load": settings.value_of_lost_load, "--violation-price": settings.violation_price}
        unset = " and ".join(option for option, price in given.items() if price is None)
        _line(console, f"penalties set {prices}: {causes}" + (f". Give your own with {unset}" if unset else ""))
        if is_secure and not (settings.monitored or settings.monitored_from_kv or settings.emergency_factor):
            _line(console, "--monitored, --monitored-from-kv and --emergency-factor choose the limits after an outage")


def _show_first(console: Console, heading: str, rows: Sequence[Record]) -> None:
    more = f"; the first {_MOST_ROWS} follow, and --json has all" if len(rows) > _MOST_ROWS else ""
    _line(console, f"{heading}: {len(rows) or 'none'}{more}")
    _show_records(console, rows[:_MOST_ROWS])
    console.print()


def _show_saved(console: Console, saved: SavedReport, *, is_secure: bool) -> None:
    """Print the worst overloads at the saved point, and the redispatch that the market has found."""
    show = partial(_show_first, console)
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
    show("overloads at the saved point", [one for one in records if not one["outage"]])
    show("overloads after an outage", after_outage := [one for one in records if one["outage"]])
    if saved.left_out:
        _line(console, counted("outages that would split the grid", saved.left_out) + "\n")
    if after_outage and not is_secure:
        _line(console, "the redispatch ignores outages; add --security n-1 to remove their overloads too\n")
    show("regions with redispatch", region_records(saved))
    if saved.redispatch:
        show("units with redispatch", [one._asdict() for one in saved.redispatch])


def _per_unit(price_per_mwh: float | None, measure: Measure) -> str:
    return _money(None if price_per_mwh is None else price_per_mwh * measure.mwh_per_unit)


def _region_prices(result: IntervalResult, region: RegionResult) -> list[str]:
    low, high = result.real_range(region)
    return [_money(price) for price in (low, region.lmp_weighted, high)]


def _show_regions(console: Console, result: IntervalResult, asset: str) -> None:
    lmps = (f"LMP {asset}/MWh min", "weighted", "max")
    table = _table("region", "buses", "bytes", *lmps, "supply MW", "demand MW", "net export MW")
    for region in result.regions:
        prices = _region_prices(result, region)
        powers = (f"{power:.1f}" for power in (region.supply_mw, region.demand_mw, region.net_position_mw))
        table.add_row(region.label, str(region.buses), f"{region.bytes_sent:,}", *prices, *powers)
    console.print()
    console.print(table)


def _show_congested(console: Console, result: IntervalResult, asset: str) -> None:
    if not (result.congested or result.outages or result.limits):
        _line(console, "\ncongested: none")
        return
    table = _table("congested", "flow MW", "limit MW", f"shadow price {asset}/MWh")
    for branch in by_shadow_price(result.congested):
        limit = "none" if branch.limit_mw is None else f"{branch.limit_mw:.1f}"
        table.add_row(branch.name, f"{branch.flow_mw:.1f}", limit, f"{branch.shadow_price:.4f}")
    others: tuple[OutageFlow | LimitFlow, ...] = (*result.outages, *result.limits)
    for one in others:
        # The row of a voltage is a weighted sum that means nothing to a reader. Its name has the limit.
        is_power = not (isinstance(one, LimitFlow) and one.kind == "voltage")
        powers = (f"{power_mw:.1f}" * is_power for power_mw in (one.flow_mw, one.limit_mw))
        table.add_row(one.name, *powers, f"{one.shadow_price:.4f}")
    console.print()
    console.print(table)


def _show_prices(console: Console, result: IntervalResult, asset: str, *, with_voltage: bool) -> None:
    table = _table("bus", f"LMP {asset}/MWh", "energy", "congestion", "loss", *["voltage"] * with_voltage)
    for price in result.prices:
        parts = (price.lmp, price.energy, price.congestion, price.loss, *[price.voltage] * with_voltage)
        table.add_row(price.bus, *(_money(part, 4) for part in parts))
    console.print()
    console.print(table)
    if result.own_lmp:
        table = _table("secured element", f"own LMP {asset}/MWh")
        for element, lmp in result.own_lmp.items():
            table.add_row(element, _money(lmp, 4))
        console.print()
        console.print(table)


def _show_records(console: Console, rows: Sequence[Record]) -> None:
    if not rows:
        return
    table = _table(*(column.replace("_mw", " MW").replace("_", " ") for column in rows[0]))
    for column, name in zip(table.columns, rows[0], strict=True):
        # Long ids, such as those of CGMES, must leave room for the numbers.
        column.no_wrap = not any(len(str(row[name])) > _LONGEST_UNFOLDED for row in rows)
        column.overflow = "fold"
    for row in rows:
        cells = row.values()
        table.add_row(*(f"{cell + 0.0:.3f}" if isinstance(cell, float) else str(cell or "") for cell in cells))
    console.print()
    console.print(table)


def interval_heading(regions: Sequence[str], asset: str) -> str:
    """Return the column headings for the output of `interval_line`."""
    names = "  ".join(f"{name + ' min/avg/max':>24}" for name in (f"region {region}" for region in regions))
    return f"{'time':<{_TIME_WIDTH}} {'rounds':>6} {'KB':>7} {'s':>6}  {names}  congested ties, {asset}/MWh"


def interval_line(result: IntervalResult) -> str:
    """Return one line about an interval."""
    prices = "  ".join("".join(f"{price:>8}" for price in _region_prices(result, region)) for region in result.regions)
    ties = ", ".join(
        f"{tie.from_bus}-{tie.to_bus} {tie.shadow_price:.2f}" for tie in by_shadow_price(result.congested_ties)
    )
    unserved = sum(power.mw for power in result.shed)
    note = f"  SHED {unserved:.1f} MW" if unserved else ""
    start = f"{result.interval.time:<{_TIME_WIDTH}} {result.rounds:>6} {result.bytes_sent / 1e3:>7.1f}"
    return f"{start} {result.seconds:>6.3f}  {prices}  {ties or '-'}{note}"


def show_controls(controls: Mapping[str, Mapping[str, float]]) -> None:
    """Print the positions of tap changers and phase shifters, and the reactive power of the units that use any."""
    pairs = {f"tap of {branch}": f"{position:g}" for branch, position in controls.get("taps", {}).items()}
    pairs |= {f"shift of {branch}": f"{deg:z.3f} degrees" for branch, deg in controls.get("phase_shifts", {}).items()}
    pairs |= {f"Mvar of {unit}": f"{mvar:.6f}" for unit, mvar in controls.get("reactive_power", {}).items() if mvar}
    if pairs:
        _show_pairs(_console(), pairs)


def show_summary(
    name: str,
    summary: RunSummary,
    asset: str,
    warnings: Sequence[Diagnostic],
    settings: Settings | None = None,
    checks: Checks | None = None,
) -> None:
    """Print the totals of a scenario."""
    console = _console()
    _line(console, f"\n{name}")
    show_caution(map(restored, warnings))
    _show_checks(console, checks)
    means = ", ".join(f"{name} {_money(mean)}" for name, mean in summary.region_lmp_weighted.items())
    ties = _energies(summary.tie_hours, "h")
    commitment = summary.commitment
    _show_pairs(
        console,
        {
            **_cost_pairs(summary, asset, f" in {summary.hours:g} hours", is_saved=asset == CHANGE),
            **({"total cost": f"{summary.totals['total_cost']:z,.2f} {asset}"} if summary.totals else {}),
            **({"CO2": f"{summary.co2_t:,.2f} t"} if summary.co2_t else {}),
            "certified gap": f"at most {summary.gap_max:.6f} {_per_hour(asset)}, "
            f"{_relative(summary.gap_relative_max)} of the objective",
            "rounds": f"mean {summary.rounds_mean:.2f}, max {summary.rounds_max}; "
            f"one round in {summary.one_round_share:.1%} of the intervals",
            "bytes": f"{summary.bytes:,} in the rounds, {summary.bytes_setup:,} before the first",
            "disclosed": f"{summary.disclosed_share:.1%} of the offers on average",
            "seconds": f"{summary.seconds:.2f} on the critical path",
            "LMP": f"{' to '.join(map(_money, summary.real_range))} {asset}/MWh, "
            f"demand-weighted average by region: {means}",
            "ties bind": f"in {summary.tie_bound_hours:g} of {summary.hours:g} hours" + (f": {ties}" if ties else ""),
            "curtailed": _total(summary.curtailed_mwh),
            "shed": _total(summary.shed_mwh),
            **({"missing": f"{summary.missing_mwh:,.3f} MWh in stores"} if summary.missing_mwh else {}),
            **({"spilled": f"{summary.spilled_mwh:,.3f} MWh"} if round(summary.spilled_mwh, 3) else {}),
            "violated": _total(summary.violation_mwh),
            "commitment": f"{commitment.note}; {commitment.below_minimum_unit_hours:g} of "
            f"{commitment.running_unit_hours:g} unit-hours of operation were below the published minimum, "
            f"{commitment.ramp_breaches} ramp breaches",
        }
        | _outage_and_loss_pairs(summary, asset)
        | ({} if summary.day_ahead is None else _day_ahead_pairs(summary.day_ahead, asset)),
    )
    _show_remedies(
        console,
        summary.penalties,
        "the prices of some intervals",
        settings or Settings(),
        is_secure=bool(summary.outage_hours),
    )
    _show_warnings(warnings)


def _outage_and_loss_pairs(summary: RunSummary, asset: str) -> dict[str, str]:
    pairs = {"outages bind": _energies(summary.outage_hours, "h")} if summary.outage_hours else {}
    if summary.limit_hours:
        pairs["limits bind"] = _energies(summary.limit_hours, "h")
    if summary.loss_mwh:
        pairs["losses"] = (
            f"{summary.loss_mwh:,.1f} MWh; their prices leave a surplus of {summary.loss_surplus:,.2f} {asset}"
        )
    return pairs


def _day_ahead_pairs(report: DayAheadReport, asset: str) -> dict[str, str]:
    paid = ", ".join(f"{region} {money:,.2f}" for region, money in report.side_payments.items())
    return {
        "commitment": f"{COMMITTED}; {report.broken_limits} limits broken; {report.bytes:,} bytes published",
        "starts": f"{report.starts}; starts and stops cost {report.switching_cost:,.2f} {asset} of the totals above",
        "side payments": f"{sum(report.side_payments.values()):,.2f} {asset}, by region: {paid}",
        **{
            f"plan {number}": f"from {one['time']}, {PlanCost(**one)}"
            for number, one in enumerate(report.plans, start=1)
        },
    } | ({} if report.real_time is None else _real_time_pairs(report.real_time, asset))


def _real_time_pairs(totals: Mapping[str, float], asset: str) -> dict[str, str]:
    money = {name: f"{round(total, 2) + 0.0:,.2f} {asset}" for name, total in totals.items()}
    return {
        "day ahead": f"the positions cost {money['planned_cost']}, and earn {money['day_ahead_payments']}",
        "reserves": f"earn {money['reserve_payments']}",
        "real time": f"deviations cost {money['forecast_error_cost']}; unplanned starts: {totals['quick_starts']:g}",
    }


def _total(energy_mwh: Mapping[str, float]) -> str:
    if not energy_mwh:
        return "nothing"
    if (total_mwh := sum(energy_mwh.values())) < 1:
        energy_kwh = {name: mwh * 1e3 for name, mwh in energy_mwh.items()}
        return f"{total_mwh * 1e3:,.1f} kWh: {_energies(energy_kwh, 'kWh')}"
    total = f"{total_mwh:,.1f} MWh" if total_mwh < 100 else f"{total_mwh / 1e3:,.2f} GWh"
    return f"{total}: {_energies(energy_mwh, 'MWh')}"


def _energies(by_name: Mapping[str, float], unit: str) -> str:
    largest_first = sorted(by_name.items(), key=lambda item: -item[1])
    return ", ".join(f"{name} {value:,.1f} {unit}" for name, value in largest_first)


def _powers(powers: Sequence[NamedPower]) -> str:
    if not powers:
        return "nothing"
    total = sum(power.mw for power in powers)
    more = ""
    if len(powers) > _MOST_ROWS:
        more = f" and {len(powers) - _MOST_ROWS:,} smaller ones, which --json has"
        powers = sorted(powers, key=lambda power: -power.mw)[:_MOST_ROWS]
    return f"{total:.3f} MW: " + ", ".join(f"{power.name} {power.mw:.3f} MW" for power in powers) + more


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


def _show_pairs(console: Console, pairs: Mapping[str, str]) -> None:
    width = max(map(len, pairs))
    for key, value in pairs.items():
        _line(console, f"{key:<{width}}  {value}")


def _show_warnings(warnings: Sequence[Diagnostic]) -> None:
    """The lines of the AC check have its assumptions."""
    others = without(map(restored, warnings), codes.AC_ASSUMPTION, codes.LOADING_NOT_CHECKED, codes.OUTAGES_NOT_CHECKED)
    shown = without(others, *_CONVENTIONS)
    show_diagnostics(shown, err=False)
    if hidden := len(others) - len(shown):
        _line(_console(), f"note: `gridaccord validate` says how the file was read ({hidden} more)")


def _line(console: Console, text: str) -> None:
    console.print(text, soft_wrap=True)
