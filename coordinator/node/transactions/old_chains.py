"""Limits the transactions of a chain whose protocol version is too old for trading, until its nodes lift it.

Such a chain takes its validators' signals for the next version. It also finishes the work that was under way when its
nodes stopped, and that has a deadline: owners open their sealed offers, and nodes relay the proofs of settlements.
Otherwise the lift would cost these parties a penalty or a payment. All other transactions must wait.

This is no rule of the chain. Blocks from before the stop can hold any transaction, and validators still accept them.
"""

from __future__ import annotations

from coordinator.escrow.chain.finalized import hub_books
from coordinator.escrow.chain.handlers import PROOF_KINDS
from coordinator.escrow.chain.registration import is_hub
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region.gates import are_offers_final
from coordinator.interval.chain.region.sealing import OPEN
from coordinator.ledger.errors import TryAgain
from coordinator.ledger.machine.genesis import Genesis
from coordinator.ledger.machine.handlers import VERSION
from coordinator.ledger.machine.registry import protocol
from coordinator.ledger.machine.state import SIGNAL, Change, LedgerState
from coordinator.ledger.machine.versions import OLDEST_TRADING_VERSION, is_too_old
from coordinator.ledger.machine.view import View
from coordinator.node.setup.trading import UNTIL_LIFTED, WAIT_FOR_LIFT


def must_wait(view: View, kind: str, content: bytes) -> bool:
    """Return whether a transaction must wait until its chain is lifted. Raises DecodeError."""
    if not is_too_old(view) or kind == OPEN or kind in PROOF_KINDS:
        return False
    return kind != SIGNAL or Change.decode(content).kind != VERSION


def check_need_not_wait(view: View, kind: str, content: bytes) -> None:
    """Raise TryAgain if a transaction must wait until its chain is lifted. Raises DecodeError."""
    if must_wait(view, kind, content):
        raise TryAgain(f"the chain {UNTIL_LIFTED}; {WAIT_FOR_LIFT}")


def may_hurry(genesis: Genesis, state: LedgerState) -> bool:
    """Return whether a chain only waits for the epoch that ends its lift. It then makes empty blocks without a pause.

    Deadlines count blocks, so the chain keeps its heartbeat while an opening or a settlement has one.
    """
    versions = protocol(state.view)
    if not versions.version < OLDEST_TRADING_VERSION <= versions.pending_version:
        return False
    gate = RegionIntervals.of(state.view).gate
    if gate is not None and not are_offers_final(state.view, gate):
        return False
    return not (is_hub(genesis) and _has_unfinished_settlements(state))


def _has_unfinished_settlements(hub: LedgerState) -> bool:
    books = hub_books(hub)
    records = filter(None, map(books.record, books.unclosed()))
    return any(record.outcome is None or not all(record.applied) for record in records)
