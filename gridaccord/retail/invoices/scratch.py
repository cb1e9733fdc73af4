"""Tries transactions on a ledger's state without changing the ledger. Previews and checks of other months use this."""

from __future__ import annotations

import heapq
import sqlite3
import time
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager
from itertools import groupby, takewhile
from operator import itemgetter

from coordinator.consensus.signing import Ed25519Scheme
from coordinator.extensions.retail.books import PREFIX, RUN
from coordinator.extensions.retail.module import SUPPLY
from coordinator.ledger.errors import Rejected
from coordinator.ledger.formats.meter_batch import MeterBatch
from coordinator.ledger.formats.state_tree import StateTree
from coordinator.ledger.machine.agreements import Agreement
from coordinator.ledger.machine.genesis import Genesis
from coordinator.ledger.machine.registry import protocol
from coordinator.ledger.machine.state import PROPOSE
from coordinator.ledger.machine.view import BlockContext, Context, Records, View
from protos.gridaccord.v1 import service_pb2 as pb


class _ChangedState(StateTree):
    """A state with changes on top. They are in a temporary database, because a preview adds all new readings."""

    __slots__ = ("_base", "_changes")

    def __init__(self, base: View, changes: sqlite3.Connection) -> None:
        super().__init__()
        self._base = base
        self._changes = changes
        changes.execute("CREATE TABLE state (key BLOB PRIMARY KEY, value BLOB)")

    def get(self, key: bytes) -> bytes | None:
        row = self._changes.execute("SELECT value FROM state WHERE key = ?", (key,)).fetchone()
        return self._base.get(key) if row is None else row[0]

    def set(self, key: bytes, value: bytes | None) -> StateTree:
        self._changes.execute("INSERT OR REPLACE INTO state VALUES (?, ?)", (key, value))
        return self

    def delete(self, key: bytes) -> StateTree:
        return self.set(key, None)

    def items(self, prefix: bytes = b"", after: bytes | None = None) -> Iterator[tuple[bytes, bytes]]:
        first = prefix if after is None else after + b"\0"
        rows = self._changes.execute("SELECT key, value FROM state WHERE key >= ? ORDER BY key", (first,))
        changed = list(takewhile(lambda row: row[0].startswith(prefix), rows))
        both = heapq.merge(changed, self._base.items(prefix, after), key=itemgetter(0))
        newest = (next(versions) for _, versions in groupby(both, itemgetter(0)))
        return ((key, value) for key, value in newest if value is not None)


@contextmanager
def scratch_view(base: View) -> Iterator[View]:
    """Yield a view whose changes are thrown away. No request for invoices is under way in it."""
    with closing(sqlite3.connect("")) as changes:
        view = View(_ChangedState(base, changes))
        view.delete(PREFIX + RUN)
        yield view


class ScratchCalls:
    """Carries out a supplier's transactions in a scratch view, by the chain's own rules. All other parties agree."""

    def __init__(self, view: View, organization: str, genesis: Genesis) -> None:
        self.organization = organization
        self.genesis = genesis
        self._view = view

    async def send(self, kind: str, content: bytes) -> pb.SubmitReply:
        view = self._view
        block = BlockContext(
            self.genesis.chain_id, 0, 0, int(time.time() * 1000), protocol(view).version, Ed25519Scheme()
        )
        context = Context(view, block, Records(view, PREFIX), self.organization)
        try:
            if kind == PROPOSE:
                agreement = Agreement.decode(content)
                context.parties = agreement.parties
                SUPPLY.agreements[agreement.kind](context, agreement.content)
            else:
                SUPPLY.handlers[kind](context, content)
        except Rejected as error:
            return pb.SubmitReply(code=error.code, detail=error.detail)
        return pb.SubmitReply()

    async def send_all(self, requests: Sequence[tuple[str, bytes]]) -> pb.SubmitReply:
        return [await self.send(*request) for request in requests][-1]

    async def deliver(self, batch: MeterBatch) -> pb.SubmitReply:
        return pb.SubmitReply(code="scratch", detail="a scratch state takes amendments instead of readings")
