"""`gridaccord customer`: a supplier prints or replaces a customer's link, or erases a former customer."""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Annotated

import segno
import typer

from gridaccord.audit.verify import money
from gridaccord.retail import codes
from gridaccord.retail.documents.erasing import erase_customer, files_of
from gridaccord.retail.documents.links import Tokens, customer_link
from gridaccord.retail.documents.writing import TABLE
from gridaccord.retail.invoices.customers import CUSTOMERS
from gridaccord.retail.invoices.ledger import InvoiceError, Ledger, ledger_path, open_ledger
from gridaccord.retail.invoices.tariffs import read_tariffs
from gridaccord.terminal import echo, show_diagnostics
from gridaccord_base.text import suggestion


def customer() -> None:
    """Print or replace the link of a customer, or erase a former customer."""


commands = typer.Typer(callback=customer, no_args_is_help=True, add_completion=False)
Folder = Annotated[Path, typer.Argument(metavar="FOLDER", help="The folder of `gridaccord invoice`.")]
_STAYS = (
    "the chain keeps the id, the meter with its readings, and all figures of invoices, payments and permissions;"
    " clear other columns, payments.csv, meter files and backups yourself"
)


@commands.command()
def link(
    folder: Folder,
    name: Annotated[str, typer.Argument(metavar="CUSTOMER", help="The id in customers.csv.")] = "",
    replace: Annotated[bool, typer.Option("--replace", help="End the old link, and its permissions.")] = False,
    everybody: Annotated[bool, typer.Option("--all", help="All customers, each after its id and a tab.")] = False,
    code: Annotated[
        Path | None, typer.Option("--qr", metavar="FILE", help="Write a QR code: .png, .svg or .pdf.")
    ] = None,
) -> None:
    """Print the link that opens a customer's page."""
    if bool(name) == everybody:
        raise InvoiceError("give either a customer or --all")
    if code and (everybody or code.suffix not in (".png", ".svg", ".pdf")):
        raise InvoiceError("--qr needs one customer, and a file that ends in .png, .svg or .pdf")
    address = read_tariffs(folder).web_address

    async def current() -> dict[str, str]:
        async with _opened(folder, name) as (ledger, known):
            tokens = Tokens(folder, ledger)
            wanted = [name] if name else [one for one in known if not tokens.is_erased(one)]
            if replace:
                await tokens.replace(wanted)
            elif name and tokens.is_erased(name):
                raise InvoiceError(f"{name} was erased; add --replace to give it a link again")
            return await tokens.current(wanted)

    for one, token in asyncio.run(current()).items():
        echo(f"{one}\t" * everybody + customer_link(address, token))
        if code:
            segno.make_qr(customer_link(address, token), error="m").save(str(code), scale=8)
    if replace:
        echo("the old link opens nothing now, and all permissions are revoked", err=True)


@commands.command()
def erase(
    folder: Folder,
    name: Annotated[str, typer.Argument(metavar="CUSTOMER", help="The id in customers.csv.")],
    yes: Annotated[bool, typer.Option("--yes", help="Erase. Default: only say what would be erased.")] = False,
) -> None:
    """Erase a former customer's personal details, pages and e-mails. First archive what the law makes you keep."""

    async def work() -> None:
        async with _opened(folder, name) as (ledger, known):
            if known[name] > time.time():
                raise InvoiceError(f"{name} is still supplied; set `until` in {CUSTOMERS}, and make the last invoice")
            prices, files = ledger.books.price_list(ledger.supplier), files_of(folder, ledger, name)
            if prices and (owed := ledger.books.account(ledger.supplier, name).owed):
                problem = f"{name} {'still owes' if owed > 0 else 'is still owed'} {money(abs(owed), prices.currency)}"
                show_diagnostics([codes.ERASING_OPEN_ACCOUNT(problem, name)])
            for file in (file for file in files if file.suffix == ".xml"):
                remedy = f"if the bank does not have it yet, replace it with `gridaccord send --cancel {file.name}`"
                problem = f"{file.name} may also have orders of others"
                show_diagnostics([codes.ERASING_BANK_FILE(problem, file.name, remedy)])
            if yes:
                await erase_customer(folder, ledger, name)
            parts = (
                *files,
                f"the name, addresses, bank details and notes in {CUSTOMERS}",
                f"the name in {TABLE}",
                "the link, and all permissions",
            )
            for part in parts:
                echo(f"{'erased' if yes else 'would erase'} {part}")
            echo(_STAYS if yes else f"{_STAYS}\nnothing was erased; add --yes")

    asyncio.run(work())


@asynccontextmanager
async def _opened(folder: Path, name: str) -> AsyncIterator[tuple[Ledger, dict[str, int]]]:
    """Open the ledger, and give the time at which each customer's last contract ends."""
    if not ledger_path(folder).exists():
        raise InvoiceError(f"{folder}: there are no invoices; give the folder of `gridaccord invoice`")
    async with open_ledger(folder) as ledger:
        own = sorted(
            (one.until_s, one.customer) for _, one in ledger.books.supplies() if one.supplier == ledger.supplier
        )
        known = {one.customer: 0 for one in ledger.books.invoices(ledger.supplier)} | {
            one: until_s for until_s, one in own
        }
        if name and name not in known:
            raise InvoiceError(
                f"the ledger has no customer {name!r}; run `gridaccord invoice` first{suggestion(name, known)}"
            )
        yield ledger, known
