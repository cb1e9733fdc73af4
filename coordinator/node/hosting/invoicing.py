"""Confirms the energy of the invoices that a supplier has asked for, from this validator's own readings.

All validators signal the same parts in the same order: the first customers whose invoices are not right yet.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable
from contextlib import closing
from itertools import islice

from coordinator.consensus.errors import DecodeError
from coordinator.extensions.retail.books import SupplyBooks
from coordinator.extensions.retail.module import AT_ONCE, INVOICES, Confirmed
from coordinator.extensions.retail.pricing import Pricing, Usage
from coordinator.extensions.retail.records import Run
from coordinator.extensions.retail.usage import month_usage
from coordinator.ledger.errors import InvalidTransaction, Rejected
from coordinator.ledger.formats.receipt import DONE
from coordinator.ledger.machine.registry import CURRENT, committee
from coordinator.ledger.machine.state import SIGNAL, Change
from coordinator.ledger.machine.view import View
from coordinator.ledger.storage.database import open_database, snapshot
from coordinator.ledger.storage.reading_store import StoredReadings
from coordinator.node.hosting.host import ChainHost
from coordinator.node.setup.errors import ServiceError
from coordinator.node.setup.log import Log
from coordinator.node.transactions.outcomes import Outcome

Submit = Callable[[str, bytes], Awaitable[Outcome]]
_PART_BYTES = 2**19


class Invoicing:
    """The work of the validator `name` on one chain. `submit` signs and sends its transactions."""

    def __init__(self, host: ChainHost, submit: Submit, name: str, log: Log) -> None:
        self._host, self._submit, self._name = host, submit, name
        self._log = log.bind(part="invoices", chain=host.genesis.name)
        self._computed: tuple[str, str, int] | None = None
        self._left: deque[Usage] = deque()

    async def run(self) -> None:
        """Run until cancelled."""
        answered: Run | None = None
        while True:
            state, new_block = self._host.durable_state, self._host.new_block
            run = SupplyBooks.of(state.view).open_run(state.header.time_ms)
            # Each part that a quorum confirms changes `until_ms`, or ends the run.
            if run is not None and run != answered and self._name in committee(state.view, CURRENT).names:
                answered = run if await self._confirm(state.view, run) else None
            await new_block.wait()

    async def _confirm(self, view: View, run: Run) -> bool:
        """Signal the next part. Return False if it is worth trying again after the next block."""
        try:
            part = await asyncio.to_thread(self._next_part, view, run)
            receipt = (await self._submit(SIGNAL, Change(INVOICES, part.encode()).encode())).receipt
            if receipt.code not in (DONE, "no_run"):
                raise Rejected(receipt.code, receipt.detail)
        except InvalidTransaction, ServiceError:
            return False  # The validator's allowance of bytes grows again with each block.
        except (Rejected, DecodeError) as error:
            self._log.warning("invoices not confirmed", supplier=run.supplier, month=run.month.name, reason=str(error))
        return True

    def _next_part(self, view: View, run: Run) -> Confirmed:
        pricing, asked = Pricing(SupplyBooks.of(view), run), (run.supplier, run.month.name, run.height)
        if asked != self._computed:
            path = self._host.writer.store.path
            with closing(open_database(path, read_only=True)) as connection, snapshot(connection):
                usages = month_usage(view, run, StoredReadings(connection).registers_between).usages
            self._computed, self._left = asked, deque(one for one in usages if pricing.documents(one, 1, 0))
        while self._left and not pricing.documents(self._left[0], 1, 0):
            self._left.popleft()
        part, size_bytes = list[Usage](), 0
        for usage in islice(self._left, AT_ONCE):
            size_bytes += len(usage.encode())
            if part and size_bytes > _PART_BYTES:
                break
            part.append(usage)
        return Confirmed(*asked, tuple(part), is_last=len(part) == len(self._left))
