"""The commands of `gridaccord readings`."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict, fields
from datetime import datetime
from pathlib import Path
from typing import Annotated, Any

import typer
from rich.table import Table

from coordinator.extensions.retail.courses import amendments_of
from coordinator.extensions.retail.records import FOREVER_S
from coordinator.ledger.machine.meter_log import Happened, MeterEvent
from coordinator.node.setup.home import Home
from gridaccord.audit.meter_keys import state_folder
from gridaccord.audit.node_ledger import RegionLedger
from gridaccord.audit.run_ledgers import region_ledgers
from gridaccord.inputs.meter_files.formats import Formats, options_in
from gridaccord.inputs.meter_files.series import Direction, Kind, MeterFormat, MeterSeries, Stamp, Unit
from gridaccord.member.gateway.store import STORE_FILE, refused_readings
from gridaccord.retail import codes
from gridaccord.retail.invoices.ledger import Ledger, is_invoice_folder, ledger_path, node_calls, open_ledger, place_of
from gridaccord.retail.invoices.month import customers_of, operated_meters
from gridaccord.retail.invoices.tariffs import read_strictness, read_tariffs
from gridaccord.retail.meter_imports.combining import span_of
from gridaccord.retail.meter_imports.folders import import_meters
from gridaccord.retail.meter_imports.importing import Imported, foreseen, import_series, is_explained
from gridaccord.retail.meter_imports.naming import Naming, by_device, lasting_targets
from gridaccord.retail.meter_imports.own_meters import MeterError, OwnMeters, kwh_text, time_text
from gridaccord.retail.meter_imports.planning import Choices
from gridaccord.retail.meter_imports.recording import last_reading_s, record_event
from gridaccord.retail.meter_imports.showing import HistoryRow, MeterRow, history_rows, meter_rows
from gridaccord.strictness import strictness_of
from gridaccord.terminal import (
    Accept,
    Quiet,
    Strict,
    echo,
    progress_printer,
    show_caution,
    show_diagnostics,
    table_console,
)
from gridaccord_base.diagnostics import Diagnostic, diagnostics_json
from gridaccord_base.errors import GridAccordError
from gridaccord_base.json_text import json_text
from gridaccord_base.quantities import QuantityError, read_quantity
from gridaccord_base.text import count_of
from gridaccord_base.verdicts import StrictError
from topology.tables.text import DateOrder, DecimalMark

_ENERGY_LIMIT_WH = 10**18


def readings() -> None:
    """Import and correct meter readings, and record the installation, exchange, rollover and removal of meters."""


commands = typer.Typer(callback=readings, no_args_is_help=True, add_completion=False)


def _seconds(text: str) -> int:
    with suppress(ValueError, OverflowError):
        at = datetime.fromisoformat(text)
        if at.tzinfo is not None and at.timestamp() >= 0:
            return int(at.timestamp())
    raise typer.BadParameter("write a time with its zone, such as 2030-01-31T06:00Z or 2030-01-31T07:00+01:00")


def _watt_hours(text: str) -> int:
    with suppress(QuantityError):
        energy_wh = read_quantity(text).to("Wh")
        if 0 <= energy_wh < _ENERGY_LIMIT_WH:
            return int(energy_wh)
    raise typer.BadParameter("write a number with a decimal point and its unit, such as 4711.25kWh")


def _energy(text: str) -> Any:
    return typer.Option(parser=_watt_hours, metavar="ENERGY", help=text)


def _time(text: str) -> Any:
    return typer.Option(parser=_seconds, metavar="TIME", help=text)


def _format(text: str, **limits: Any) -> Any:
    return typer.Option(help=text, rich_help_panel="If the file does not say it", **limits)


HomePath = Annotated[Path, typer.Argument(metavar="HOME", help="The folder of your node, or a folder of invoices.")]
DeviceName = Annotated[str, typer.Argument(metavar="DEVICE", help="A meter, such as load-town.withdrawn.")]
Region = Annotated[str, typer.Option("--chain", help="The region. Default: the only one in which you own resources.")]
At = Annotated[int, _time("The time, such as 2030-01-31T06:00Z.")]
Reason = Annotated[str, typer.Option(help="A note for the meter's log, such as the number of the work order.")]
Force = Annotated[bool, typer.Option("--force", help="Record it even if it contradicts the readings next to it.")]
AsJson = Annotated[bool, typer.Option("--json", help="Print JSON.")]


@commands.command("import")
def import_file(
    home: HomePath,
    file: Annotated[Path, typer.Argument(metavar="FILE", help="A table, or a NEM12, NEM13 or Green Button file.")],
    meter: Annotated[
        list[str] | None,
        typer.Option(metavar="[NAME=]DEVICE", help="The device or resource for a meter in the file. Can be repeated."),
    ] = None,
    resource: Annotated[str, typer.Option(help="The resource whose metering points the file's meters are.")] = "",
    register: Annotated[bool, typer.Option("--register", help="Register meters that the chain lacks.")] = False,
    replace: Annotated[bool, typer.Option("--replace", help="Correct values that the ledger has already.")] = False,
    with_estimates: Annotated[
        bool, typer.Option("--with-estimates", help="Also import values that the file marks as estimates.")
    ] = False,
    direction: Annotated[Direction | None, _format("What the meters count.")] = None,
    kind: Annotated[Kind | None, _format("Whether a value is a register, or the energy of one interval.")] = None,
    unit: Annotated[Unit | None, _format("The unit of the values.")] = None,
    time_zone: Annotated[str | None, _format("The zone of local times, such as Europe/Berlin.")] = None,
    decimal: Annotated[DecimalMark | None, _format("The decimal mark.")] = None,
    date_order: Annotated[DateOrder | None, _format("The order of day, month and year.")] = None,
    encoding: Annotated[str | None, _format("The encoding, such as cp1252.")] = None,
    column: Annotated[str | None, _format("The only column of values, or NEM12 suffix, to read.")] = None,
    time_column: Annotated[str | None, _format("The column with the times.")] = None,
    meter_column: Annotated[str | None, _format("The column with the names of the meters.")] = None,
    interval_s: Annotated[int | None, _format("The length of an interval in seconds.", min=1)] = None,
    stamp: Annotated[Stamp | None, _format("Whether a time is the start or the end of its interval.")] = None,
    chain: Region = "",
    as_json: AsJson = False,
    quiet: Quiet = False,
    clock_column: Annotated[str | None, _format("The column with the time of day, beside a date.")] = None,
    quality_column: Annotated[str | None, _format("The column that tells measured values from estimates.")] = None,
    measured: Annotated[str | None, _format("The qualities that mean a measured value, separated by commas.")] = None,
    new_keys: Annotated[bool, typer.Option("--new-keys", help="Replace the meters' keys that are not here.")] = False,
    strict: Strict = False,
    accept: Accept = None,
) -> None:
    """Sign the values of a meter file, and wait until they are final. Importing a file again changes nothing.

    Doubtful values are left out and listed. All others are imported, and the exit code is then 1. The node's folder
    remembers the options for later files with the same columns.
    """
    strictness = strictness_of(strict, accept, read_strictness(home) if is_invoice_folder(home) else None)
    formats, columns = Formats(state_folder(*_place(home, chain))), (column, time_column, meter_column)
    given = MeterFormat(
        kind, unit, time_zone, decimal, date_order, encoding, *columns, interval_s, stamp,
        clock_column=clock_column, quality_column=quality_column, measured=measured, direction=direction,
    )  # fmt: skip
    found, form, header = formats.read(file, given)
    targets = {name: target for name, _, target in (one.rpartition("=") for one in meter or ())}
    naming = Naming(targets, resource, form.direction, formats.meters)
    progress = progress_printer(quiet)
    if earlier := [f"{name}: {one}" for name, one in options_in(form).items() if name not in options_in(given)]:
        progress(f"read with {', '.join(earlier)}, as {formats.path} says")
    diagnostics = list(found.warnings)

    async def work(own: OwnMeters) -> Imported:
        resources = {*own.ledger.resources(), *own.ledger.metered_by(own.organization), *own.listed}
        series = by_device(found.series, naming, resources, own.ledger.devices_of(own.organization), diagnostics.append)
        diagnostics[:] = _unexplained(diagnostics, own.ledger, series)
        for device, values in series.items():
            diagnostics.extend(_amendments(own.ledger, device, *span_of(values)))
        choices = Choices(replace, with_estimates)
        expected = foreseen(own, series, choices) if strictness.strict else []
        if refused := strictness.refused([*diagnostics, *expected]):
            diagnostics.extend(expected)
            raise StrictError(refused)
        if new_keys:
            await own.replace_lost_keys(series)
        return await import_series(own, series, choices, may_register=register, progress=progress)

    try:
        result = _with_node(home, chain, work)
        diagnostics.extend(result.diagnostics)
        if as_json:
            echo(json_text(asdict(result) | diagnostics_json(diagnostics), indent=2))
        else:
            show_caution(diagnostics)
            _show_import(result)
    finally:
        show_diagnostics(diagnostics)
    if not result.imported + result.unchanged:
        raise MeterError(f"{file}: no value was imported, so nothing of it is billed; see why the values were left out")
    formats.remember(header, given, lasting_targets(found.series, targets), is_correction=replace)
    strictness.check(diagnostics, result)
    if any(one.is_error for one in result.left_out):
        raise typer.Exit(1)


def _show_import(result: Imported) -> None:
    left_out = sum(one.values for one in result.left_out)
    echo(f"values: {result.imported:,} imported, {result.unchanged:,} unchanged, {left_out:,} left out")


def _unexplained(
    warnings: Sequence[Diagnostic], ledger: RegionLedger, series: Mapping[str, MeterSeries]
) -> Iterator[Diagnostic]:
    with ledger.meters() as (_, facts):
        for warning in warnings:
            labels = set(warning.subjects)
            spans = {device: span_of(values) for device, values in series.items() if values.meter in labels}
            if not is_explained(warning, facts.view, spans):
                yield warning


@commands.command()
def show(
    home: HomePath,
    device: Annotated[str, typer.Argument(metavar="[DEVICE]", help="A meter. Default: list your meters.")] = "",
    last: Annotated[int, typer.Option(min=1, help="Number of a meter's most recent rows to show.")] = 48,
    chain: Region = "",
    as_json: AsJson = False,
) -> None:
    """Show your meters, or one meter's readings and events: who signed them, and which are replaced or held back."""
    home, chain = _place(home, chain)
    opened = Home(home)
    ledger, held = _ledger(home, chain), refused_readings(state_folder(home, chain) / STORE_FILE)
    rows = (
        history_rows(ledger, device, held)[-last:] if device else meter_rows(ledger, opened.settings.organization, held)
    )
    show_diagnostics(_amendments(ledger, device, 0, FOREVER_S))
    if as_json:
        echo(json_text([asdict(row) for row in rows], indent=2))
    elif rows:
        _show_table(rows)
    else:
        echo(f"{device} has no readings" if device else f"you have no meters in {chain}")


def _show_table(rows: Sequence[HistoryRow | MeterRow]) -> None:
    table = Table(box=None, pad_edge=False)
    names = [one.name for one in fields(rows[0]) if any(getattr(row, one.name) not in (None, "") for row in rows)]
    for name in names:
        is_number = any(isinstance(getattr(row, name), int) for row in rows)
        table.add_column(name.replace("_wh", " kWh").replace("_", " "), justify="right" if is_number else "left")
    for row in rows:
        table.add_row(*(_cell(name, getattr(row, name)) for name in names))
    table_console(400).print(table)


def _cell(name: str, value: Any) -> str:
    text = kwh_text(value) if value is None or name.endswith("_wh") else str(value)
    return text if text.isprintable() else repr(text)


@commands.command()
def correct(
    home: HomePath,
    device: DeviceName,
    at: At,
    register: Annotated[int, _energy("What the meter really showed, such as 4711.25kWh.")],
    reason: Reason,
    force: Force = False,
    chain: Region = "",
    as_json: AsJson = False,
) -> None:
    """Replace a wrong reading, or enter a missing one. The log keeps who did it and why, and the bills follow."""
    _record(home, chain, device, MeterEvent(Happened.CORRECTED, at, register, register, reason), force, as_json)


@commands.command()
def install(
    home: HomePath,
    device: DeviceName,
    at: At,
    register: Annotated[int, _energy("The first register, such as 0kWh.")],
    reason: Reason = "",
    force: Force = False,
    chain: Region = "",
    as_json: AsJson = False,
) -> None:
    """Record that a meter began to count. A new meter is also registered."""
    _record(home, chain, device, MeterEvent(Happened.INSTALLED, at, None, register, reason), force, as_json)


@commands.command()
def exchange(
    home: HomePath,
    device: DeviceName,
    at: At,
    new: Annotated[int, _energy("The first register of the new meter, such as 0kWh.")],
    old: Annotated[int | None, _energy("The last register of the old meter. Leave it out if it is unreadable.")] = None,
    reason: Reason = "",
    force: Force = False,
    chain: Region = "",
    as_json: AsJson = False,
) -> None:
    """Record that a new meter took the place and the name of the old one."""
    _record(home, chain, device, MeterEvent(Happened.EXCHANGED, at, old, new, reason), force, as_json)


@commands.command()
def rollover(
    home: HomePath,
    device: DeviceName,
    at: Annotated[int, _time("The time of the first reading after the rollover.")],
    register: Annotated[int, _energy("The value that the meter shows as 0: 1000000kWh if it has six digits.")],
    reason: Reason = "",
    force: Force = False,
    chain: Region = "",
    as_json: AsJson = False,
) -> None:
    """Record that a register passed its highest value and began again at 0."""
    _record(home, chain, device, MeterEvent(Happened.ROLLED_OVER, at, register, None, reason), force, as_json)


@commands.command()
def remove(
    home: HomePath,
    device: DeviceName,
    at: Annotated[int | None, _time("The time. Default: that of the last reading.")] = None,
    register: Annotated[int | None, _energy("The last register. Default: the reading of that time.")] = None,
    reason: Reason = "",
    force: Force = False,
    chain: Region = "",
    as_json: AsJson = False,
) -> None:
    """Record that a meter stopped counting. From then on, bills estimate nothing for it."""
    if at is None:
        at = last_reading_s(_ledger(*_place(home, chain)), device)
    _record(home, chain, device, MeterEvent(Happened.REMOVED, at, register, None, reason), force, as_json)


@commands.command()
def cancel(
    home: HomePath, device: DeviceName, at: At, reason: Reason, chain: Region = "", as_json: AsJson = False
) -> None:
    """Take back the events that were recorded for a time. They stay visible in the log."""
    _record(home, chain, device, MeterEvent(Happened.CANCELLED, at, reason=reason), False, as_json)


def _record(home: Path, chain: str, device: str, event: MeterEvent, is_forced: bool, as_json: bool) -> None:
    def note(diagnostic: Diagnostic) -> None:
        show_diagnostics([diagnostic])

    height = _with_node(home, chain, lambda own: record_event(own, device, event, is_forced=is_forced, note=note))
    kind, time = event.kind.text, time_text(event.at_s)
    if as_json:
        echo(json_text({"device": device, "kind": kind, "time": time, "block": height}))
    else:
        echo(f"{device} {kind} at {time}: {f'final in block {height}' if height else 'already in the log'}")


def _with_node[T](folder: Path, chain: str, work: Callable[[OwnMeters], Awaitable[T]]) -> T:
    home, chain = _place(folder, chain)

    async def main() -> T:
        if is_invoice_folder(folder):
            async with open_ledger(folder) as opened:
                meters = OwnMeters(_ledger(home, chain), opened.calls, state_folder(home, chain))
                meters.listed = await _import_folder(folder, opened)
                return await work(meters)
        ledger = _ledger(home, chain)
        async with node_calls(Home(home), chain) as calls:
            return await work(OwnMeters(ledger, calls, state_folder(home, chain)))

    return asyncio.run(main())


async def _import_folder(folder: Path, ledger: Ledger) -> set[str]:
    """Import a folder's meter files, which so far only a preview may have read. Return the names of its meters."""
    names: set[str] = set()
    try:
        tariffs = read_tariffs(folder)
        names = operated_meters(ledger, customers_of(folder, ledger, tariffs))
        await ledger.until_idle()
        warnings = (await import_meters(folder, ledger, tariffs, names, lambda text: None)).warnings
    except GridAccordError as error:
        warnings = [codes.METER_FILES_NOT_IMPORTED(f"the folder's meter files are not imported: {error}")]
    show_diagnostics(warnings)
    return names


def _amendments(ledger: RegionLedger, device: str, from_s: int, until_s: int) -> Iterator[Diagnostic]:
    with ledger.meters() as (_, facts):
        marks = amendments_of(facts.view, device)
    if times_s := marks["at_s"][(marks["until_s"] > from_s) & (marks["at_s"] < until_s)].tolist():
        amended = f"{device} has {count_of(len(times_s), '[amendment|amendments]')}, {time_text(times_s[0])}"
        problem = f"{amended} to {time_text(times_s[-1])}, which invoices use instead of readings"
        yield codes.READINGS_AMENDED(problem, device, codes.READINGS_AMENDED.remedy)


def _place(folder: Path, chain: str) -> tuple[Path, str]:
    """Return the folder of the node and the chain, for a node's folder or a folder of invoices."""
    if not is_invoice_folder(folder):
        return folder, chain or _own_region(Home(folder))
    home, own_chain = place_of(folder)
    if chain not in ("", own_chain):
        raise MeterError(f"--chain: the meters of {folder} are on the chain {own_chain}; leave out --chain")
    if not ledger_path(folder).exists():
        asyncio.run(_begin_ledger(folder))
    return home, own_chain


async def _begin_ledger(folder: Path) -> None:
    async with open_ledger(folder) as ledger:
        await _import_folder(folder, ledger)


def _ledger(home: Path, chain: str) -> RegionLedger:
    opened = Home(home)
    return RegionLedger(opened, chain, needs_market=bool(region_ledgers(opened)))


def _own_region(home: Home) -> str:
    regions, me = [file.parent.name for file in region_ledgers(home)], home.settings.organization
    own = [name for name in regions if any(one.owner == me for one in RegionLedger(home, name).resources().values())]
    if not regions and len(home.settings.chains) == 1:
        return home.settings.chains[0].name
    if not regions:
        raise MeterError(f"{home.path} has no ledger of a region; use a node that validates the region, and start it")
    if len(own or regions) > 1:
        raise MeterError(f"{home.path} has several regions; give --chain with one of {', '.join(regions)}")
    return (own or regions)[0]
