"""Binds the files that a chain's genesis does not: those from before protocol version 7, and those of new terms.

Each validator signals the digest of its own copy, so a file is bound once a quorum has the same.
"""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.ledger.errors import InvalidTransaction
from coordinator.ledger.machine.file_digests import FILE, Digests, bound_digests
from coordinator.ledger.machine.registry import CURRENT, committee, has_open_signal
from coordinator.ledger.machine.state import SIGNAL, Change
from coordinator.node.cross_chain.relay import Side
from coordinator.node.hosting.final_chain import FinalChain
from coordinator.node.hosting.host import ChainHost
from coordinator.node.setup.bound_files import checked_files, deciding_files, stored_file
from coordinator.node.setup.errors import ServiceError
from coordinator.node.setup.home import GRID, LATER_TERMS
from coordinator.node.setup.interval_files import terms_folder


class Binder:
    """Looks after the files of one chain. `hub` has the terms; it may be the chain itself."""

    def __init__(self, side: Side, hub: FinalChain, folder: Path, validator: str) -> None:
        self._side = side
        self._hub = hub
        self._folder = folder
        self._validator = validator
        self._first = [path for path in deciding_files(folder) if not path.startswith(LATER_TERMS)]
        self._checked: object = None
        self._bound: Digests = {}
        """The digests that the chain had at the last look. None of them ever changes."""

    def check(self) -> None:
        """Raise FileChanged if a file differs from its digest. Files are read again only after a change."""
        digests = bound_digests(self._side.host.durable_state.view)
        stamps = [(path, (self._folder / path).stat().st_ctime_ns) for path in self._in_use() if path in digests]
        if stamps != self._checked:
            checked_files(self._folder, digests)
            self._checked = stamps

    def _in_use(self) -> list[str]:
        """Return the files of all terms, the newest first. Proposed terms may still change, and do not count."""
        terms = HubIntervals.of(self._hub.durable_state.view).all_terms() if GRID in self._first else []
        later = ((terms_folder(Path(), one.files) / GRID).as_posix() for one in reversed(terms) if one.files)
        return [*(path for path in later if (self._folder / path).exists()), *self._first]

    def _unbound(self) -> str | None:
        paths = [path for path in self._in_use() if path not in self._bound]
        view = self._side.host.durable_state.view
        if not paths or self._validator not in committee(view, CURRENT).names:
            return None
        self._bound = bound_digests(view)
        return next((path for path in paths if path not in self._bound), None)

    async def run(self) -> None:
        """Signal one file after another, until cancelled. A node that only follows the chain has nothing to do."""
        chain = self._side.host
        signalled = None
        while isinstance(chain, ChainHost):
            new_block = chain.new_block
            path = self._unbound()
            file = stored_file(self._folder, path) if path else None
            if file and not (file == signalled and has_open_signal(chain.durable_state.view, self._validator, FILE)):
                # The next block brings another try.
                with suppress(InvalidTransaction, ServiceError):
                    await self._side.own.submit(SIGNAL, Change(FILE, file.encode()).encode())
                    signalled = file
            await new_block.wait()
