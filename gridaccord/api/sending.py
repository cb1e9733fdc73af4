"""Writes the e-mails and the files for the bank that a folder's new invoices need."""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from importlib.util import find_spec
from os import PathLike
from pathlib import Path
from typing import Any

from coordinator.ledger.machine.versions import is_too_old
from coordinator.market.offers import MICRO
from gridaccord.api.invoicing import run_to_end
from gridaccord.retail.documents.ordered import paid_although_cancelled, record_orders
from gridaccord.retail.documents.outbox import Order
from gridaccord.retail.documents.writing import INSTALL_EXTRA, write_open_items
from gridaccord.retail.invoices.ledger import InvoiceError, ledger_path, open_ledger
from gridaccord.retail.invoices.payments import record_payments, unconfirmed
from gridaccord.retail.invoices.tariffs import TariffFile, read_tariffs
from gridaccord.strictness import strictness_of
from gridaccord_base.diagnostics import Diagnostic, diagnostics_json
from gridaccord_base.verdicts import Strictness


def send(
    folder: str | PathLike[str],
    *,
    since: int | None = None,
    whole_balance: bool = False,
    cancel: Collection[str] = (),
    progress: Callable[[str], None] = lambda text: None,
    again: int | None = None,
    strict: bool = False,
    accept: Sequence[str] = (),
    on_diagnostics: Callable[[Sequence[Diagnostic]], None] = lambda diagnostics: None,
) -> dict[str, Any]:
    """Do what `gridaccord send` does, and return what it prints with `--json`. It only writes files.

    The keyword arguments are the command's options. `progress` gets a sentence about each step.
    `on_diagnostics` gets the diagnostics also before an error. A strict batch in doubt raises StrictError.
    """
    if not all(map(find_spec, ("sepaxml", "reportlab", "holidays"))):
        raise InvoiceError(f"e-mails and files for the bank need more packages; {INSTALL_EXTRA}")
    names = [cancel] if isinstance(cancel, str) else cancel
    if again is not None and (since is not None or whole_balance or names):
        raise InvoiceError("--again only writes e-mails; give --since, --whole-balance or --cancel in another run")
    settings = read_tariffs(Path(folder))
    strictness = strictness_of(strict, accept, settings.strictness)
    warnings: list[Diagnostic] = []
    try:
        return run_to_end(
            _send(Path(folder), settings, strictness, since, whole_balance, names, again, warnings, progress)
        )
    finally:
        on_diagnostics(list(dict.fromkeys(warnings)))


async def _send(
    folder: Path,
    settings: TariffFile,
    strictness: Strictness,
    since: int | None,
    whole_balance: bool,
    cancel: Collection[str],
    again: int | None,
    warnings: list[Diagnostic],
    progress: Callable[[str], None],
) -> dict[str, Any]:
    from gridaccord.retail.sending.batch import Sender

    if not ledger_path(folder).exists():
        raise InvoiceError(f"{folder}: there are no invoices; run `gridaccord invoice` first")
    async with open_ledger(folder) as ledger:
        await ledger.until_idle()
        warnings += await record_payments(folder, ledger, settings)
        sender = Sender(folder, ledger, settings, warnings, strictness)
        cancelled = sender.cancel(cancel)
        warnings += unconfirmed(paid_although_cancelled(sender.outbox, ledger), settings)
        batch = await (
            sender.write(since, whole_balance, progress) if again is None else sender.write_again(again, progress)
        )
        # A look at the pending orders does not wait for the lift of an old chain.
        if batch or cancelled or not is_too_old(ledger.view):
            await record_orders(sender.outbox, ledger, settings.time_zone)
        write_open_items(folder, ledger)
        waiting = [order for orders in sender.pending_orders().values() for order in orders]
    path = sender.outbox.path / batch.name if batch else None

    def files(pattern: str) -> list[str]:
        return sorted(map(str, path.glob(pattern))) if path else []

    return {
        "batch": str(path) if path else None,
        "emails": files("*.eml"),
        "to_print": files("print-*"),
        "bank_files": files("*.xml") if again is None else [],
        "orders": list(map(_fields, batch.orders)) if batch and again is None else [],
        "pending": list(map(_fields, waiting)),
        "cancelled": list(map(_fields, cancelled)),
        **diagnostics_json(list(dict.fromkeys(warnings))),
    }


def _fields(order: Order) -> dict[str, Any]:
    return {
        "customer": order.customer,
        "date": order.day.isoformat(),
        "amount": order.amount / MICRO,
        "reference": order.reference,
        "file": order.file,
        "invoices": order.invoices,
    }
