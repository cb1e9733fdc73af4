"""`gridaccord bills`: the schedules, prices and bills of an owner, from its own ledgers or from a region's node."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from dataclasses import asdict, dataclass, replace
from datetime import UTC, datetime
from sqlite3 import Connection
from typing import Annotated

import typer
from rich.table import Table

from coordinator.extensions.contracts.chain.books import RegionContracts
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region.charges import Reason, charged_intervals, charges
from coordinator.interval.chain.region_records import Position
from coordinator.interval.conduct.scores import BEST
from coordinator.interval.metering.energy import suspected_resources
from coordinator.interval.statements.schedules import RESOURCE_MAX_W
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.machine.registry import present_name
from coordinator.ledger.machine.view import View
from coordinator.ledger.storage.database import first_height, is_format_2
from coordinator.market.fixed_point import PRICE_BITS
from coordinator.market.offers import MICRO
from coordinator.node.setup.home import Home
from gridaccord.audit.errors import RunError
from gridaccord.audit.run_ledgers import reading, region_ledgers, scores_of, stored_view
from gridaccord.audit.settled_bills import earlier_versions, settled_bills
from gridaccord.cli.accounts import codes
from gridaccord.cli.accounts.bill_versions import Version, cause_of_charge, versions_of
from gridaccord.cli.accounts.party import OwnFolder, own_region, read_excerpt
from gridaccord.cli.consortium.remote import remote_region
from gridaccord.cli.consortium.serve import Address, AsJson
from gridaccord.terminal import echo, show_diagnostics, table_console
from gridaccord_base.json_text import json_text
from gridaccord_base.text import some_of, utc_text

_W_PER_MW = 1_000_000
_SECONDS_PER_HOUR = 3600
_ENERGY, _CONTRACT = "energy", "contract"
_SMALL_MW = 0.1
"""A table uses kW and kWh if one of its resources has a power or an energy below this even at full load."""


@dataclass(frozen=True, slots=True)
class Row:
    """The schedule and the bill of a resource in an interval. Injection is positive.

    `paid` is the money that the owner receives, or a negative sum if the owner pays. `metered_mwh` and `paid` are None
    before the first bill. `estimated` is true if an estimate replaces missing or suspect readings.
    `suspected` is true if the region's validators suspect that a meter shows too little. It is None
    without the region's ledger, because the list of suspects names other owners too, and after `late_limit_s`.

    A row of another `kind` than `energy` has only money, and its `resource` describes it in brackets.
    `owed` is the part of `paid` that has not moved yet, because the payer lacks the money. Old bills are served first.
    """

    interval: str
    region: str
    resource: str
    scheduled_mw: float
    price_per_mwh: float
    metered_mwh: float | None
    estimated: bool
    suspected: bool | None
    paid: float | None
    kind: str = _ENERGY
    owed: float = 0.0
    suspended: bool = False
    """True if the market of the interval was suspended."""
    reason: str = _ENERGY
    """Like `kind`, but it tells an `adjustment` from a `deficit`."""
    supplier: str = ""
    """If it is set, this participant pays or receives `paid` in place of the owner."""
    cause: str = ""
    """The cause of an adjustment or of a shared deficit."""
    versions: tuple[Version, ...] = ()
    """The versions of a bill, whose `paid` add up to the row's. Without their blocks, the first has earlier ones."""
    forecast: bool = False
    """True if the schedule is the chain's forecast, because no offer was made."""


def bills(
    home: OwnFolder,
    owner: Annotated[str, typer.Option(help="The owner of the resources. Default: the node's organization.")] = "",
    last: Annotated[int, typer.Option(min=1, help="Number of recent intervals to show.")] = 24,
    as_json: AsJson = False,
    chain: Annotated[str, typer.Option(help="A region, even one without your seat. Default: those of the node.")] = "",
    address: Address = "",
    with_contracts: Annotated[bool, typer.Option("--with-contracts", help="Add contracts to the JSON too.")] = False,
) -> None:
    """Show the schedules, prices and bills of an organization's resources. This also works while the node runs."""
    scores: dict[str, int] = {}
    with ExitStack() as ledgers:
        if remote := remote_region(home, chain, address):
            own = read_excerpt(remote, last)
            if owner not in ("", own.party):
                raise RunError(f"--owner {owner}: without a seat, you can read only your own bills; leave out --owner")
            owner, rows = own.party, _rows(own.view, own.whole.chain.name, own.party, last, is_excerpt=True)
            views = {own.whole.chain.name: own.view}
        else:
            opened = Home(home)
            owner, chain = owner or opened.settings.organization, chain and own_region(opened, chain)
            files = [file for file in region_ledgers(opened) if chain in ("", file.parent.name)]
            connections = {file.parent.name: ledgers.enter_context(reading(file)) for file in files}
            views = {region: stored_view(connection) for region, connection in connections.items()}
            rows = []
            for region, view in views.items():
                rows += _settled_rows(connections[region], view, region, owner, last)
                rows += _rows(view, region, owner, last, connections[region])
            scores = scores_of(opened, owner)
        if not rows:
            problem = f"no region of this node has a schedule for {owner}"
            raise RunError(f"{home}: {problem}; check --owner, or wait for the first interval")
        is_small = any(_has_small_resource(view, region, rows) for region, view in views.items())
        owed = {region: RegionIntervals.of(view).owed(owner) for region, view in views.items()}
    if as_json:
        echo(json_text([asdict(row) for row in rows if with_contracts or row.kind != _CONTRACT], indent=2))
    else:
        _show(rows, is_small=is_small)
        for region, amount in owed.items():
            if amount:
                debt = f"{owner} owes region {region}" if amount < 0 else f"region {region} owes {owner}"
                echo(f"{debt} {abs(amount) / MICRO:,.2f} in all; this is paid as soon as it has money")
        for region, score in scores.items():
            echo(f"score of {owner} in {region}: {score} of {BEST}")


def _rows(
    view: View, region: str, owner: str, last: int, connection: Connection | None = None, *, is_excerpt: bool = False
) -> list[Row]:
    """Return an owner's rows in order of time. An excerpt has only that party's entries, also under former names."""
    intervals = RegionIntervals.of(view).scheduled()[-last:]
    rows = list(_energy_rows(view, region, None if is_excerpt else owner, intervals, connection))
    for interval, reason, name, amount in _other_payments(view, owner, intervals, is_excerpt):
        if amount:
            # The manual promises adjustments under the kind `deficit`.
            kind = Reason.DEFICIT.text if reason == Reason.ADJUSTMENT.text else reason
            row = Row(_time(interval), region, f"({name})", 0.0, 0.0, 0.0, False, None, amount / MICRO, kind)
            rows.append(replace(row, reason=reason, cause=cause_of_charge(reason)))
    return _with_debt(sorted(rows, key=lambda row: row.interval), RegionIntervals.of(view).owed(owner))


def _settled_rows(connection: Connection, view: View, region: str, owner: str, last: int) -> list[Row]:
    """Return the rows of those `last` intervals that have left the state, and say what they lack."""
    books = RegionIntervals.of(view)
    recent = books.scheduled()
    if not 0 < len(recent) < last or is_format_2(connection):
        return []
    first = recent[0]
    count = last - len(recent)
    # The state still has an interval that is not settled, so the region can have had no schedule before it.
    if first.start_s <= books.parameters.opens_s or not books.is_settled(_before(first)):
        return []
    settled = settled_bills(connection, books, owner, first, count)
    if settled.positions:
        lacking = "shared charges, contracts and marks of suspects"
        if settled.sold:
            lacking += f", and the bills of {some_of(sorted(settled.sold))} before a sale"
        problem = f"before {utc_text(first.start_s)}, the rows of {region} lack {lacking}"
        show_diagnostics([codes.OLD_BILLS_ONLY_ENERGY(problem, [region])])
    if len(settled.positions) < count and first_height(connection) > 1:
        oldest = utc_text(min(settled.positions, default=first).start_s)
        problem = f"the oldest bill of {region} on this node is for {oldest}, so the sum lacks any earlier ones"
        show_diagnostics([codes.BILLS_ERASED(problem, [region])])
    own = {(at, name): one for at, positions in reversed(settled.positions.items()) for name, one in positions.items()}
    earlier = earlier_versions(connection, own)
    return [
        _energy_row(region, at, name, [*earlier.get((at, name), ()), one], None, is_suspended=at in settled.suspended)
        for (at, name), one in own.items()
    ]


def _before(interval: Interval) -> Interval:
    return Interval(interval.start_s - interval.duration_s, interval.duration_s)


def _with_debt(rows: list[Row], owed: int) -> list[Row]:
    """Assign what is owed, in micro-units, to the newest rows in the same direction."""
    marked = []
    for row in reversed(rows):
        amount = 0 if row.kind == _CONTRACT else round((row.paid or 0.0) * MICRO)
        part = min(amount, owed, key=abs) if amount * owed > 0 else 0
        owed -= part
        marked.append(replace(row, owed=part / MICRO))
    return marked[::-1]


def _other_payments(
    view: View, owner: str, intervals: Sequence[Interval], is_excerpt: bool
) -> Iterator[tuple[Interval, str, str, int]]:
    """Yield what an owner received besides the bills of its resources, from the first of these intervals on."""
    books, contracts = RegionIntervals.of(view), RegionContracts.of(view)
    for reason in Reason if intervals else ():
        for interval in charged_intervals(books, reason, intervals[0]):
            for name, line in charges(books, reason, interval).items():
                if is_excerpt or name == owner:
                    yield interval, reason.text, reason.text, line.amount
    for number, contract in contracts.all().items():
        terms = contract.terms
        sign = sum(side for side, name in ((1, terms.payee), (-1, terms.payer)) if present_name(view, name) == owner)
        for interval in intervals if sign else ():
            yield interval, _CONTRACT, f"contract {terms.name}", sign * contracts.payment(interval, number)


def _time(interval: Interval) -> str:
    return datetime.fromtimestamp(interval.start_s, UTC).isoformat()


def _energy_rows(
    view: View, region: str, owner: str | None, intervals: Sequence[Interval], connection: Connection | None
) -> Iterator[Row]:
    books = RegionIntervals.of(view)
    own = {
        (interval, name): position
        for interval in intervals
        for name, position in books.positions(interval).items()
        if owner in (None, position.owner, position.payer)
    }
    earlier = {} if connection is None or is_format_2(connection) else earlier_versions(connection, own)
    suspected = {} if owner is None else {interval: suspected_resources(view, interval) for interval in intervals}
    suspended = {interval for interval in intervals if books.is_suspended(interval)}
    for (interval, name), position in own.items():
        is_suspected = None if owner is None else name in suspected[interval]
        versions = [*earlier.get((interval, name), ()), position]
        yield _energy_row(region, interval, name, versions, is_suspected, is_suspended=interval in suspended)


def _energy_row(
    region: str,
    interval: Interval,
    name: str,
    versions: Sequence[Position],
    is_suspected: bool | None,
    *,
    is_suspended: bool,
) -> Row:
    position = versions[-1]
    is_billed = position.version > 0
    return Row(
        _time(interval),
        region,
        name,
        position.power_w / _W_PER_MW,
        position.price / (MICRO << PRICE_BITS),
        position.metered_wh / _W_PER_MW if is_billed else None,
        position.substituted,
        is_suspected,
        position.credited / MICRO if is_billed else None,
        suspended=is_suspended,
        supplier=position.supplier,
        versions=versions_of(versions) if is_billed else (),
        forecast=position.is_forecast,
    )


def _has_small_resource(view: View, region: str, rows: Sequence[Row]) -> bool:
    """Judge each resource by its connection, or else by its highest power, so that a quiet interval changes no unit."""
    books = RegionIntervals.of(view)
    hours = books.parameters.duration_s / _SECONDS_PER_HOUR
    sizes_mw: dict[str, float] = {}
    for row in (row for row in rows if row.region == region):
        metered_mw = abs(row.metered_mwh or 0.0) / hours
        sizes_mw[row.resource] = max(sizes_mw.get(row.resource, 0.0), abs(row.scheduled_mw), metered_mw)
    for name, resource in books.resources().items():
        rating_w = max(-resource.lowest_w, resource.highest_w)
        if name in sizes_mw and 0 < rating_w < RESOURCE_MAX_W:
            sizes_mw[name] = rating_w / _W_PER_MW
    return any(0 < size_mw * min(1.0, hours) < _SMALL_MW for size_mw in sizes_mw.values())


def _show(rows: list[Row], *, is_small: bool) -> None:
    unit, factor, places = ("kW", 1000, 4) if is_small else ("MW", 1, 2)
    table = Table(box=None, pad_edge=False)
    for name in ("interval (UTC)", "region", "resource"):
        table.add_column(name, no_wrap=True)
    money = ("paid", "owed") if any(row.owed for row in rows) else ("paid",)
    for name in (f"scheduled {unit}", "price per MWh", f"metered {unit}h", *money):
        table.add_column(name, justify="right", no_wrap=True)
    is_suspended = any(row.suspended for row in rows)
    if is_suspended:
        table.add_column("market", no_wrap=True)
    for row in rows:
        mark = " suspected" if row.suspected else " estimated" if row.estimated else ""
        metered = "" if row.metered_mwh is None else f"{row.metered_mwh * factor:,.3f}{mark}"
        paid = "" if row.paid is None else f"{row.paid - row.owed:,.{places}f}"
        owed = [f"{row.owed:,.{places}f}"] if row.owed else [""] * (len(money) - 1)
        market = ["suspended"] if row.suspended else []
        place = (row.interval.removesuffix("+00:00"), row.region, row.resource)
        scheduled = f"{row.scheduled_mw * factor:,.3f}{' forecast' if row.forecast else ''}"
        energy = scheduled, f"{row.price_per_mwh:,.2f}", metered
        table.add_row(*place, *(energy if row.kind == _ENERGY else ("",) * 3), paid, *owed, *market)
        for one in row.versions if row.versions and row.versions[-1].version > 1 else ():
            energy = "", "", f"{one.metered_mwh * factor:,.3f}"
            table.add_row("", "", f"  version {one.version}: {one.cause}", *energy, f"({one.paid:+,.{places}f})")
    table_console(140).print(table)
    if any(one.version > 1 for row in rows for one in row.versions):
        echo("version: each pays only the difference from the one before, and they add up to the bill above them")
    for reason, cause in {row.reason: row.cause for row in rows if row.cause}.items():
        echo(f"{reason}: {cause}")
    if any(row.forecast for row in rows):
        echo("forecast: the resource had no offer, so the chain took its schedule from earlier readings")
    if is_suspended:
        echo("suspended: the region was not coupled, so its energy has the suspension price unless it was scarce")
    billed = sum(row.paid or 0.0 for row in rows if row.kind != _CONTRACT)
    echo(f"sum of the bills: {billed:,.2f}; negative if the owner pays")
    if any(row.kind == _CONTRACT for row in rows):
        echo(f"sum with contracts: {sum(row.paid or 0.0 for row in rows):,.2f}")
    if suppliers := sorted({row.supplier for row in rows} - {""}):
        echo(f"the bills and contracts of supplied meters go to the account of {' or '.join(suppliers)}, who invoices")
