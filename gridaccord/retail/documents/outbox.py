"""The batches that `gridaccord send` has written, and their journal, which has no names and no bank accounts.

A batch counts once the journal has it. Only then does its folder get a visible name.
"""

from __future__ import annotations

import shutil
from collections.abc import Iterable
from datetime import date, datetime, time
from pathlib import Path
from zoneinfo import ZoneInfo

from pydantic import BaseModel, ValidationError

from coordinator.extensions.retail.records import BankOrder, Part, SetOff
from coordinator.ledger.storage.files import replace_file, sync_folder
from gridaccord.retail.invoices.ledger import InvoiceError
from gridaccord_base.json_text import json_text
from gridaccord_base.stamps import Format

OUTBOX = "outbox"
JOURNAL = "sent.json"
EXPECTED = "expected-payments.csv"
_FORMAT = Format("sent")


class Order(BaseModel):
    """A direct debit, or a transfer if `amount` is negative. The amount is in millionths."""

    reference: str
    customer: str
    amount: int
    day: date
    file: str
    is_cancelled: bool = False
    parts: dict[str, int] = {}
    """The amount for each period. Journals of 0.5.0 lack it."""
    invoices: list[int] = []
    set_offs: list[tuple[str, str, int]] = []

    def record(self, zone: str) -> BankOrder:
        due_s = int(datetime.combine(self.day, time(), ZoneInfo(zone)).timestamp())
        parts = tuple(Part(period, amount) for period, amount in self.parts.items())
        return BankOrder(self.customer, self.reference, due_s, parts, tuple(SetOff(*row) for row in self.set_offs))


class Batch(BaseModel):
    """The work of one run. It covers the invoices up to `last_number`. `files` has those that name each customer."""

    number: int
    last_number: int
    orders: list[Order]
    files: dict[str, list[str]]
    first_number: int = 0
    """Journals of 0.5.0 lack it."""

    @property
    def name(self) -> str:
        return f"batch-{self.number:04}"


class Journal(BaseModel):
    batches: list[Batch]


class Outbox:
    """The outbox of a folder. Use it only while the folder's ledger is open, which keeps other commands out."""

    def __init__(self, folder: Path) -> None:
        """Raises GridAccordError."""
        self.path = folder / OUTBOX
        self._file = folder / JOURNAL
        try:
            self.batches = Journal(**_FORMAT.read_json(self._file)).batches if self._file.exists() else []
        except ValidationError:
            raise InvoiceError(f"{self._file}: is damaged; restore its newest copy, or move it away") from None

    def numbers_on_disk(self) -> list[int]:
        return [int(path.name[-4:]) for path in self.path.glob("batch-" + "[0-9]" * 4)]

    @property
    def orders(self) -> list[Order]:
        return [order for batch in self.batches for order in batch.orders]

    def files_of(self, customer: str) -> list[Path]:
        """Return the files that name a customer. Those for the bank name others too."""
        named = {(batch.name, name) for batch in self.batches for name in batch.files.get(customer, ())}
        known = {batch.name for batch in self.batches}
        unfinished = {file for file in self.path.glob(".batch-*/*") if file.parent.name[1:] not in known}
        files = {file for file in self.path.glob("*/*") if (file.parent.name.lstrip("."), file.name) in named}
        return sorted(files | unfinished)

    def interrupted(self) -> Batch | None:
        """Return the batch that the journal has, but whose folder is still hidden."""
        return next((batch for batch in self.batches if (self.path / f".{batch.name}").exists()), None)

    def _write_hidden(self, folder: str, files: Iterable[tuple[str, bytes]]) -> Path:
        hidden = self.path / f".{folder}"
        self.path.mkdir(0o700, exist_ok=True)
        shutil.rmtree(hidden, ignore_errors=True)
        hidden.mkdir()
        for name, content in files:
            replace_file(hidden / name, content)
        return hidden

    def add(self, batch: Batch, files: Iterable[tuple[str, bytes]]) -> None:
        sync_folder(self._write_hidden(batch.name, files))
        self.batches.append(batch)
        self.save()

    def replace_letters(self, batch: Batch, files: Iterable[tuple[str, bytes]]) -> None:
        """Replace the e-mails and the files to print. The journal names each file before it exists, for erasure."""
        folder = self.path / batch.name
        hidden = self._write_hidden(f"{batch.name}-again", files)
        folder.mkdir(exist_ok=True)
        self._write_journal()
        for file in (*folder.glob("mail-*"), *folder.glob("print-*")):
            file.unlink()
        for file in sorted(hidden.iterdir()):
            file.rename(folder / file.name)
        self._finish()

    def save(self) -> None:
        self._write_journal()
        self._finish()

    def _write_journal(self) -> None:
        content = _FORMAT.stamped(Journal(batches=self.batches).model_dump(mode="json"))
        replace_file(self._file, json_text(content, indent=1).encode())

    def _finish(self) -> None:
        """Make the folders match the journal. Cancelled files go first, so that none lies beside its successor."""
        cancelled = {order.file for order in self.orders}
        cancelled -= {order.file for order in self.orders if not order.is_cancelled}
        for file in self.path.glob("*/*.xml"):
            if file.name in cancelled:
                file.unlink()
        for batch in self.batches:
            _drop_rows(self.path / batch.name / EXPECTED, [order for order in batch.orders if order.is_cancelled])
        for hidden in self.path.glob(".batch-*"):
            if any(batch.name == hidden.name[1:] for batch in self.batches):
                hidden.rename(self.path / hidden.name[1:])
            else:
                shutil.rmtree(hidden)


def _drop_rows(file: Path, cancelled: Iterable[Order]) -> None:
    """Remove the expected payments of cancelled orders, and the file if no other is left."""
    references = {order.reference.encode() for order in cancelled}
    if references and file.exists():
        lines = file.read_bytes().splitlines(keepends=True)
        kept = [line for line in lines if not references & {*line.strip().split(b",")[-2:]}]
        if len(kept) <= 1:
            file.unlink()
        elif kept != lines:
            replace_file(file, b"".join(kept))
