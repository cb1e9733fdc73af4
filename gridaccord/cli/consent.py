"""`gridaccord consent`: what the pages of links do, for scripts. The commands call the server that the link names."""

from __future__ import annotations

import hashlib
import json
import time
from collections.abc import Iterator, Sequence
from dataclasses import replace
from datetime import datetime, timedelta
from decimal import Decimal
from itertools import pairwise
from pathlib import Path
from typing import Annotated, Any

import typer

from coordinator.extensions.retail.consent import Fetch, Grant, Permission, Revoke
from coordinator.ledger.errors import InvalidProof
from coordinator.ledger.formats.column import Reading
from coordinator.ledger.machine.meter_log import is_sum
from coordinator.ledger.proofs.trusted import TrustedCheckpoint
from gridaccord.audit.verify import time as time_text
from gridaccord.cli.consortium.serve import AsJson
from gridaccord.cli.proofs.audit import CheckpointFile
from gridaccord.cli.proofs.provable import completed_readings
from gridaccord.retail.documents.links import reader_token, signer_of
from gridaccord.retail.documents.notes import checked_note, new_note
from gridaccord.terminal import echo
from gridaccord.web.holders import Series
from gridaccord.web.visitor import Eventful, LinkError, Visitor
from gridaccord_base.json_text import json_text
from gridaccord_base.text import count_of, printable
from topology.tables.text import write_rows


def consent() -> None:
    """Let a third party read your meter, revoke this, and see who read what."""


def _day_option(*names: str, help: str) -> Any:
    return typer.Option(*names, formats=["%Y-%m-%d"], metavar="DATE", help=help)


commands = typer.Typer(callback=consent, no_args_is_help=True, add_completion=False)
LinkOrFile = Annotated[str, typer.Argument(metavar="LINK", help="Your link, or a file that has only the link.")]
_YEARS = range(1971, 9998)


@commands.command()
def grant(
    link: LinkOrFile,
    to: Annotated[str, typer.Option(metavar="NAME", help="The third party.")],
    purpose: Annotated[str, typer.Option(help="What it may use the readings for.")],
    first: Annotated[datetime, _day_option("--from", help="The first day of the readings.")],
    last: Annotated[datetime, _day_option("--through", help="The last day of the readings.")],
    days: Annotated[int, typer.Option(min=1, max=3660, help="Access ends after so many days.")] = 30,
    meter: Annotated[str, typer.Option(help="Needed only if you have several meters.")] = "",
) -> None:
    """Give a permission, and print the link for the third party. Your page shows it again."""
    customer = _customer(link)
    meters = sorted({one.meter for one in customer.about.contracts})
    if meter not in meters and (meter or len(meters) != 1):
        raise LinkError(printable(f"give --meter with one of your meters: {', '.join(meters) or 'you have none'}"))
    note = new_note(printable(to), printable(purpose))
    checked_note(note, digest := hashlib.sha256(note.encode()).digest())
    token = reader_token(customer.token, digest)
    period_s = _start_s(customer, first), _start_s(customer, last, 1)
    expires_s = _start_s(customer, datetime.now(customer.about.zone), days + 1)
    customer.act(Grant(signer_of(token).public_key, meter or meters[0], *period_s, expires_s, digest), note)
    echo(f"{customer.address}/shared#{token}")


@commands.command("list")
def list_permissions(link: LinkOrFile, as_json: AsJson = False, checkpoint: CheckpointFile = None) -> None:
    """Show your permissions, and each time that somebody used one."""
    visitor = _opened(link, checkpoint)
    rows = [_row(visitor, *one) for one in visitor.consents.permissions(visitor.holder).items()]
    if as_json or not rows:
        echo(json_text(rows, indent=2) if as_json else "you have given no permission")
        return
    for row in rows:
        text = (
            "{number}  {state}: {reader}, for {purpose}; meter {meter}, {from} to {through}; access through {expires}"
        )
        echo(printable(text.format_map(row)))
        for one in row["reads"]:
            echo("   read at {at}: {from} to {through}".format_map(one))


@commands.command()
def revoke(link: LinkOrFile, number: Annotated[int, typer.Argument(min=1, max=2**31, help="From `list`.")]) -> None:
    """End a permission. The third party gets nothing more."""
    _customer(link).act(Revoke(number))
    echo(f"permission {number} is revoked")


@commands.command()
def read(
    link: Annotated[str, typer.Argument(metavar="LINK", help="The link from the customer, or a file that has it.")],
    output: Annotated[Path, typer.Option("-o", "--output", metavar="DIR", help="Write the files here.")],
    first: Annotated[datetime | None, _day_option("--from", help="Default: the first permitted day.")] = None,
    last: Annotated[datetime | None, _day_option("--through", help="Default: the last permitted day.")] = None,
    checkpoint: CheckpointFile = None,
) -> None:
    """As a third party, get readings and check their proofs. The customer sees each request."""
    reader = _opened(link, checkpoint)
    if not reader.holder.permission:
        raise LinkError("this is a customer's own link; give the link that `gridaccord consent grant` printed")
    permission = reader.consents.permission(reader.holder)
    from_s = _start_s(reader, first) if first else permission.grant.from_s
    until_s = _start_s(reader, last, 1) if last else permission.grant.until_s
    output.mkdir(parents=True, exist_ok=True)
    reader.act(Fetch(permission.reads + 1, from_s, until_s))
    lines, readings, events = [], dict[tuple[str, int], Reading](), list[Eventful]()
    for evidence, more_events in reader.series(Series(permission.grant.meter, from_s, until_s)):
        events += more_events
        for proof, found in (completed_readings(one, reader.checkpoint) for one in evidence):
            if not all(one.device.startswith(f"{permission.grant.meter}.") for one in found):
                raise InvalidProof("the answer has readings of another meter; tell the supplier")
            lines.append(json_text(json.loads(proof.to_json()), separators=(",", ":")) + "\n")
            readings |= {(one.device, one.start_s): one for one in found}
    if not readings:
        raise LinkError("the meter has no readings in this period; try again when the supplier has them")
    (output / "readings.jsonl").write_text("".join(lines), encoding="utf-8")
    with (output / "readings.csv").open("w", encoding="utf-8", newline="") as stream:
        write_rows(stream, _table([readings[key] for key in sorted(readings)], events))
    count = count_of(len(readings), "[reading|readings]")
    echo(f"{output / 'readings.csv'}: {count}, proven on the chain {reader.chain_id.hex()}")


def _table(readings: Sequence[Reading], events: Sequence[Eventful]) -> Iterator[Sequence[object]]:
    """Yield the rows of readings.csv. Two readings give the energy unless a gap or an event lies between them."""

    def kwh(wh: int | None) -> str:
        return "" if wh is None else str(Decimal(wh).scaleb(-3))

    spans = {
        (one.device, one.end_s): Eventful(one.device, one.start_s, one.end_s, one.register_wh - before.register_wh, "")
        for before, one in pairwise(readings)
        if (before.device, before.end_s) == (one.device, one.start_s)
    }
    devices = {one.device for one in readings}
    spans |= {(one.device, one.end_s): one for one in events if one.device in devices}
    registers_wh = {(one.device, one.end_s): one.register_wh for one in readings if not is_sum(one.register_wh)}
    yield "register", "start", "end", "energy_kwh", "register_kwh", "event"
    for key in sorted(spans.keys() | registers_wh.keys()):
        start, energy, event = (
            (time_text(one.start_s), kwh(one.energy_wh), one.event) if (one := spans.get(key)) else ("", "", "")
        )
        yield key[0], start, time_text(key[1]), energy, kwh(registers_wh.get(key)), event


def _row(visitor: Visitor, number: int, permission: Permission) -> dict[str, Any]:
    def local(at_s: int) -> datetime:
        return datetime.fromtimestamp(at_s, visitor.about.zone)

    def days(from_s: int, until_s: int) -> dict[str, str]:
        return {"from": f"{local(from_s):%F}", "through": f"{local(until_s - 1):%F}"}

    note, terms, reader = visitor.note(number, permission), permission.grant, replace(visitor.holder, permission=number)
    reads = [] if visitor.holder.permission else [visitor.consents.read(reader, n + 1) for n in range(permission.reads)]
    if None in reads:
        raise InvalidProof(f"the answer lacks a read of permission {number}; tell your supplier")
    return {
        "number": number,
        "state": "revoked"
        if permission.revoked_s
        else "in force"
        if permission.is_open(int(time.time()))
        else "expired",
        "reader": note.reader if note else "not known to this server",
        "purpose": note.purpose if note else "not known to this server",
        "meter": terms.meter,
        **days(terms.from_s, terms.until_s),
        "expires": f"{local(terms.expires_s - 1):%F}",
        "reads": [{"at": local(one.at_s).isoformat(), **days(one.from_s, one.until_s)} for one in reads if one],
    }


def _opened(link: str, checkpoint: Path | None = None) -> Visitor:
    try:
        text = Path(link).read_text("utf-8-sig") if "://" not in link and Path(link).is_file() else link
    except UnicodeDecodeError:
        raise LinkError(f"{link}: the file is not UTF-8; save the link as UTF-8, or give the link itself") from None
    return Visitor(text, None if checkpoint is None else TrustedCheckpoint.read(checkpoint))


def _customer(link: str) -> Visitor:
    if (visitor := _opened(link)).holder.permission:
        raise LinkError("this is the link of a third party; give the link on your invoice")
    return visitor


def _start_s(visitor: Visitor, day: datetime, later_days: int = 0) -> int:
    """Return the first moment of a day in the supplier's time zone."""
    if day.year not in _YEARS:
        raise LinkError(f"{day.date()}: give a day between the years {_YEARS[0]} and {_YEARS[-1]}")
    return int((datetime(day.year, day.month, day.day, tzinfo=visitor.about.zone) + timedelta(later_days)).timestamp())
