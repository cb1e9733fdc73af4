"""The interface to the final blocks of a chain, whether the node validates the chain or only follows it."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from typing import Protocol

from coordinator.ledger.machine.genesis import Genesis
from coordinator.ledger.machine.state import LedgerState
from coordinator.ledger.storage.store import Finalized, Store
from coordinator.node.transactions.idleness import Idleness
from coordinator.node.transactions.outcomes import Outcomes
from coordinator.settings.chains import Pace


class Ledger(Protocol):
    """The owner of a chain's ledger file."""

    store: Store


class FinalChain(Protocol):
    """Gives access to a chain's final blocks once they are on this node's disk."""

    genesis: Genesis
    pace: Pace
    outcomes: Outcomes
    new_block: asyncio.Event
    """Set when the next block is final and durable. A new event then replaces this one."""
    followers: list[Callable[[Sequence[Finalized]], None]]
    """Called with final blocks once they are durable, in order."""
    durable_state: LedgerState
    """State after the last durable block."""
    idleness: Idleness

    @property
    def is_idle(self) -> bool:
        """True if the chain rests, as far as this node can tell. It then makes blocks only for transactions."""
