"""`gridaccord invoice`: from a folder of meter files to final invoices."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Mapping
from pathlib import Path
from typing import Annotated, Any

import typer

from coordinator.economy.supply.records import MONTH, Invoice, Item, Line
from gridaccord.invoices.ledger import ELSEWHERE, OWN_LEDGER, ledger_path, open_ledger, use_node
from gridaccord.invoices.month import MonthInvoices, Wishes, invoice_month
from gridaccord.invoices.tariffs import MICRO, read_tariffs

_LINES_SHOWN = 20
_ONE_VALIDATOR = (
    "has one validator. Its proofs show any later change to an invoice that somebody has kept. They do not protect"
    " against whoever holds this folder, who can sign wrong readings or write the whole ledger anew. Back it up."
)


def _month(text: str) -> str:
    if not MONTH.fullmatch(text) or not "1971" <= text < "9998":
        raise typer.BadParameter("write the year and the month, such as 2030-01")
    return text


def invoice(
    folder: Annotated[Path, typer.Argument(metavar="FOLDER", help="Has customers.csv, tariffs.yaml and meters/.")],
    month: Annotated[str, typer.Option(parser=_month, metavar="YYYY-MM", help="The month to invoice.")],
    preview: Annotated[bool, typer.Option("--preview", help="Show the invoices, but issue none.")] = False,
    estimate: Annotated[bool, typer.Option("--estimate", help="Estimate meters that lack more than a day.")] = False,
    reprice: Annotated[bool, typer.Option("--reprice", help="Apply changed prices to an invoiced month.")] = False,
    node: Annotated[
        Path | None, typer.Option(metavar="HOME", help="Use the chain of this running node. The folder remembers it.")
    ] = None,
    chain: Annotated[str, typer.Option(help="The chain of --node. Default: its only region or chain.")] = "",
    as_json: Annotated[bool, typer.Option("--json", help="Print JSON.")] = False,
    quiet: Annotated[bool, typer.Option("--quiet", help="Show no progress.")] = False,
) -> None:
    """Turn a folder of meter files into invoices.

    A final invoice never changes. Run the command again after a correction, and it issues credit notes.
    """
    if preview and reprice:
        raise typer.BadParameter("--reprice changes the month's prices for good; leave out --preview")
    if chain and node is None:
        raise typer.BadParameter("--chain needs --node")
    tariffs = read_tariffs(folder)
    if node is not None:
        use_node(folder, node, chain)

    def progress(text: str) -> None:
        if not quiet:
            typer.echo(text, err=True)

    async def work() -> tuple[MonthInvoices, Mapping[str, int], Mapping[int, Path]]:
        async with open_ledger(folder) as ledger:
            if not ledger.books.last_number(ledger.supplier) and not (folder / ELSEWHERE).exists():
                progress(f"note: the ledger in {folder / OWN_LEDGER} {_ONE_VALIDATOR}")
            result = await invoice_month(folder, ledger, tariffs, month, Wishes(preview, estimate, reprice), progress)
            owed = {one.customer: ledger.books.account(one.supplier, one.customer).owed for one in result.documents}
            return result, owed, {}

    result, owed, files = asyncio.run(work())
    for warning in result.warnings[:_LINES_SHOWN]:
        typer.echo(f"warning: {warning}", err=True)
    if result.warnings[_LINES_SHOWN:]:
        typer.echo(f"and {len(result.warnings) - _LINES_SHOWN:,} more warnings; --json lists all", err=True)
    if as_json:
        lists = {"invoices": result.invoices, "credit_notes": result.credit_notes}
        shown = {
            name: [_fields(one, one.number >= result.first_new, owed[one.customer], files) for one in documents]
            for name, documents in lists.items()
        }
        head = {"month": month, "currency": result.documents[0].currency, "final": not preview}
        typer.echo(
            json.dumps(head | shown | {"warnings": result.warnings, "ledger": str(ledger_path(folder))}, indent=1)
        )
    else:
        _show(result, folder, is_preview=preview)


def _kwh(invoice: Invoice, item: Item) -> float:
    return sum(line.quantity for line in invoice.lines if line.item is item) / 1000


def _fields(invoice: Invoice, is_new: bool, owed: int, files: Mapping[int, Path]) -> dict[str, Any]:
    return {
        "customer": invoice.customer,
        "total": invoice.total / MICRO,
        "vat": invoice.vat / MICRO,
        "number": invoice.number,
        "new": is_new,
        "estimated": invoice.is_estimated,
        "cancels": invoice.cancels or None,
        "replaces": invoice.replaces or None,
        **{f"{item.name.lower()}_kwh": _kwh(invoice, item) for item in Item if item is not Item.DAYS},
        "lines": [_line_fields(line) for line in invoice.lines],
        "customer_owes": owed / MICRO,
        "file": str(files[invoice.number]) if invoice.number in files else None,
    }


def _line_fields(line: Line) -> dict[str, Any]:
    quantity = (
        {"days": line.quantity}
        if line.item is Item.DAYS
        else {"kwh": line.quantity / 1000, "estimated_kwh": line.estimated_wh / 1000}
    )
    names = {"item": line.item.name.lower(), "meter": line.meter, "terms": line.terms, "when": line.when}
    return names | quantity | {"price": line.price / MICRO, "amount": line.amount / MICRO}


def _show(result: MonthInvoices, folder: Path, *, is_preview: bool) -> None:
    new = [one for one in result.documents if one.number >= result.first_new]
    rows = [
        ("number", "customer", "grid kWh", "community kWh", "sold kWh", f"total {result.documents[0].currency}", "")
    ]
    for one in (new or result.invoices)[:_LINES_SHOWN]:
        energies = (
            _kwh(one, Item.FROM_GRID),
            _kwh(one, Item.FROM_COMMUNITY),
            _kwh(one, Item.TO_COMMUNITY) + _kwh(one, Item.TO_GRID),
        )
        notes = (
            one.cancels and f"credit note for {one.cancels}",
            one.replaces and f"replaces {one.replaces}",
            one.is_estimated and "estimated",
        )
        cells = (
            *(f"{kwh:,.1f}" for kwh in energies),
            f"{one.total / MICRO:,.2f}",
            ", ".join(note for note in notes if note),
        )
        rows.append((str(one.number), one.customer, *cells))
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    for row in rows:
        cells = (
            cell.ljust(width) if place in (1, 6) else cell.rjust(width)
            for place, (cell, width) in enumerate(zip(row, widths, strict=True))
        )
        typer.echo("  ".join(cells).rstrip())
    if more := len((new or result.invoices)[_LINES_SHOWN:]):
        typer.echo(f"and {more:,} more; --json lists all")
    notes = sum(bool(one.cancels) for one in new)
    counts = f"{len(new) - notes:,} new invoices" + (f" and {notes:,} credit notes" if notes else "")
    if is_preview:
        typer.echo(f"{result.month}: this preview has {counts}; nothing is final yet")
    else:
        typer.echo(f"{result.month}: {counts if new else 'nothing has changed'}; see {folder / 'invoices'}")
