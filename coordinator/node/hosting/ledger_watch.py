"""Notices that somebody has deleted, replaced or damaged the ledger of a running node.

SQLite would go on with a deleted file, and with cached pages of a damaged one, so blocks would only seem to be durable.
The watch looks at the files around each write, and once a second. It never opens them except through SQLite, because
closing another descriptor would release SQLite's locks.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from typing import NamedTuple, NoReturn

from coordinator.consensus.header import Header
from coordinator.ledger.errors import LedgerLost, StoreCorrupt, StoreError
from coordinator.ledger.proofs.audit_file import AuditedFile
from coordinator.ledger.proofs.audit_report import Failure
from coordinator.ledger.storage.database import REMEDY, integrity_problems, open_database
from coordinator.ledger.storage.files import replace_file
from coordinator.ledger.storage.store import Store

LOST_MARK = "ledger.lost"
"""This file tells `backup` that the ledger beside it is not the one that the node has written."""


class _Stamp(NamedTuple):
    inode: tuple[int, int]
    content: tuple[int, int]


def checked_header(path: Path) -> Header:
    """Return a ledger's last header, if its state, blocks and receipts match their hashes. Raises StoreError."""
    try:
        with Store.open(path, read_only=True) as store, closing(open_database(path, read_only=True)) as connection:
            file = AuditedFile(path, connection, lambda report: None)
            for height in range(store.first_height, store.state.header.height + 1):
                file.receipts(file.block(height).header)
            return store.state.header
    except Failure as failure:
        raise StoreCorrupt(f"{path}: {failure.finding}; {REMEDY}") from None


class LedgerWatch:
    """Watches an open ledger from now on. Use it only in the thread that writes the ledger."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._mark = store.path.with_name(LOST_MARK)
        self._mark.unlink(missing_ok=True)
        log = Path(f"{store.path.resolve()}-wal")
        self._stamps = {path: _stamp_of(path) for path in (store.path, log) if path.exists()}
        self._problem = ""
        store.own_write = self._own_write

    def check(self) -> None:
        """Raise LedgerLost unless the files still have what the node has written. The error is final."""
        stamps = self._present_stamps()
        # A change by another program may be harmless, such as a checkpoint of SQLite. Only then is the file read.
        if stamps != self._stamps and not self._is_whole():
            self._fail(f"{self._store.path} was damaged or overwritten")
        self._stamps = stamps

    @contextmanager
    def _own_write(self) -> Iterator[None]:
        self.check()
        yield
        self._stamps = self._present_stamps()

    def _present_stamps(self) -> dict[Path, _Stamp]:
        if self._problem:
            raise LedgerLost(self._problem)
        stamps = {}
        for path, known in self._stamps.items():
            try:
                stamps[path] = _stamp_of(path)
            except FileNotFoundError, NotADirectoryError:
                self._fail(f"{path} was deleted")
            if stamps[path].inode != known.inode:
                self._fail(f"{path} was replaced")
        return stamps

    def _is_whole(self) -> bool:
        path = self._store.path
        with suppress(StoreError), closing(open_database(path, read_only=True)) as connection:
            return not integrity_problems(connection) and checked_header(path) == self._store.state.header
        return False

    def _fail(self, problem: str) -> NoReturn:
        self._problem = problem
        with suppress(OSError):
            replace_file(self._mark, problem.encode())
        raise LedgerLost(problem)


def _stamp_of(path: Path) -> _Stamp:
    status = path.stat()
    return _Stamp((status.st_dev, status.st_ino), (status.st_size, status.st_mtime_ns))
