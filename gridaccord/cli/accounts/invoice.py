"""`gridaccord invoice`: from a folder of meter files to final invoices."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Annotated, Any

import typer
from rich.table import Table

from gridaccord.api import invoicing
from gridaccord.retail.documents.writing import DRAFTS, INVOICES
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
from gridaccord_base.diagnostics import Diagnostic
from gridaccord_base.json_text import json_text
from gridaccord_base.verdicts import StrictError

_LINES_SHOWN = 20


def invoice(
    folder: Annotated[Path, typer.Argument(metavar="FOLDER", help="Has customers.csv, tariffs.yaml and meters/.")],
    month: Annotated[
        str,
        typer.Option("--month", "--period", metavar="YYYY-MM", help="A month, or a quarter or year: 2030-Q1, 2030."),
    ],
    preview: Annotated[bool, typer.Option("--preview", help="Write drafts, and change nothing else.")] = False,
    estimate: Annotated[bool, typer.Option("--estimate", help="Estimate meters that lack more than a day.")] = False,
    reprice: Annotated[bool, typer.Option("--reprice", help="Apply changed prices to an invoiced month.")] = False,
    node: Annotated[
        Path | None, typer.Option(metavar="HOME", help="Use the chain of this running node. The folder remembers it.")
    ] = None,
    chain: Annotated[str, typer.Option(help="The chain of --node. Default: its only region or chain.")] = "",
    as_json: Annotated[bool, typer.Option("--json", help="Print JSON.")] = False,
    quiet: Quiet = False,
    after_number: Annotated[int, typer.Option(metavar="N", help="Numbers up to N are used outside this ledger.")] = 0,
    customer: Annotated[
        list[str] | None, typer.Option(metavar="ID", help="Invoice only this customer, such as one who leaves.")
    ] = None,
    strict: Strict = False,
    accept: Accept = None,
) -> None:
    """Turn a folder of meter files into invoices.

    A final invoice never changes. Run the command again after a correction, and it issues credit notes. It names
    all other months that are out of date.
    """
    diagnostics: list[Diagnostic] = []

    def report(result: Mapping[str, Any]) -> None:
        if as_json:
            echo(json_text(result, indent=1))
        else:
            show_caution(diagnostics)
            _show(result, folder, is_preview=preview)

    try:
        result = invoicing.invoice(
            folder,
            month,
            preview=preview,
            estimate=estimate,
            reprice=reprice,
            node=node,
            chain=chain,
            progress=progress_printer(quiet),
            after_number=after_number,
            customers=customer or (),
            strict=strict,
            accept=accept or (),
            on_diagnostics=diagnostics.extend,
        )
        report(result)
    except StrictError as refusal:
        if refusal.result:
            report(refusal.result)
        raise
    finally:
        show_diagnostics(diagnostics)


def _show(result: Mapping[str, Any], folder: Path, *, is_preview: bool) -> None:
    """Print the new invoices and credit notes, or else the valid invoices."""
    invoices, notes = ([one for one in result[name] if one["new"]] for name in ("invoices", "credit_notes"))
    shown = sorted((*invoices, *notes), key=lambda one: one["number"]) or result["invoices"]
    table = Table(box=None, pad_edge=False)
    for name in ("number", "customer", "grid kWh", "community kWh", "sold kWh", f"total {result['currency']}", ""):
        table.add_column(name, justify="left" if name in ("customer", "") else "right")
    for one in shown[:_LINES_SHOWN]:
        sold_kwh = one["to_contract_kwh"] + one["to_community_kwh"] + one["to_grid_kwh"]
        energies = one["from_grid_kwh"], one["from_community_kwh"], sold_kwh
        remarks = [f"{name} {one[name]}" for name in ("cancels", "replaces") if one[name]]
        remarks += [f"{kwh:,.1f} kWh bought by contract"] if (kwh := one["from_contract_kwh"]) else []
        remark = ", ".join([*remarks, *["estimated"] * one["estimated"]])
        cells = *(f"{kwh:,.1f}" for kwh in energies), f"{one['total']:,.2f}"
        table.add_row(str(one["number"]), one["customer"], *cells, remark)
    table_console(160).print(table)
    if more := len(shown[_LINES_SHOWN:]):
        echo(f"and {more:,} more; --json lists all")
    unissued = "this preview has issued none" if is_preview else "the strict check has failed, so none is issued"
    where = f"see {folder / INVOICES}" if result["final"] else unissued
    if not result["final"] and (invoices or notes):
        where += f"; see {folder / DRAFTS}"
    echo(f"{result['month']}: new invoices: {len(invoices):,}, new credit notes: {len(notes):,}; {where}")
