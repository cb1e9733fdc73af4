"""Knows how much of a chain the node's mirror has stored, and lets confirmations wait for it.

The blocks of a chain with one validator are on one disk until the mirror has them. The node therefore confirms an
order only after the mirror has acknowledged its block. The chain itself never waits, so dispatch goes on.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Protocol

from coordinator.ledger.formats.block import decode_payload
from coordinator.ledger.formats.transaction import Transaction
from coordinator.ledger.machine.registry import CURRENT, committee
from coordinator.ledger.machine.state import LedgerState
from coordinator.ledger.storage.store import Finalized
from coordinator.node.network.waiting import Notice, first_of
from coordinator.node.setup.members import validator_of
from coordinator.runtime import runtime
from protos.gridaccord.v1 import service_pb2 as pb

MARKET_TRAFFIC = frozenset(
    (
        # Dispatch needs the offers, plans and grid of the next interval, even while the mirror is off.
        *("interval_offers", "sealed_offers", "open_offers", "interval_target", "tie_outage", "grid_change"),
        *("day_ahead_models", "day_ahead_plan", "day_ahead_release", "day_ahead_instructions", "day_ahead_derates"),
        "day_ahead_feeder_day",
        *("day_ahead_message", "day_ahead_leave", "day_ahead_result"),
        # A gateway does not start without its meters.
        *("register_device", "rotate_device_key", "readings", "meter_events"),
        # Nodes derive these from the chains, and send them again after a loss.
        *("statement", "feeder_letter", "parent_letter", "evidence"),
        *("escrow_event", "escrow_receipt", "escrow_boundary", "escrow_hub_boundary", "escrow_fork"),
    )
)
"""The kinds that do not wait for the mirror. Every other kind is an order, also that of an outside module."""
_KEEPS_UP_S = 2.0
"""A mirror keeps up while no block waits this long for it."""
_LOOK_S = 0.5
"""A waiting caller looks this often whether the operator has removed the mirror."""


class _Chain(Protocol):
    is_sole_validator: bool
    durable_state: LedgerState


class MirrorCopy:
    """The mirror's copy of one chain that the node validates."""

    def __init__(self, chain: _Chain) -> None:
        self._chain = chain
        self.address: Callable[[], str] = str
        """Returns the address of the mirror, or an empty text if the node has none."""
        self.is_ahead = False
        """True if the mirror's last block is not in this node's ledger."""
        self.shown = pb.Acknowledgement()
        """The mirror's last block."""
        self._height = -1
        self._order_height: int | None = None
        self._progress_s = runtime().monotonic_s()
        self._acknowledged = Notice()

    @property
    def is_needed(self) -> bool:
        """True if the node has a mirror, and no other validator has the chain's blocks."""
        return self._chain.is_sole_validator and bool(self.address())

    @property
    def last_height(self) -> int:
        """The height of the node's last block."""
        return self._chain.durable_state.header.height

    @property
    def order_height(self) -> int:
        """The height of the last block that may have an order. Any block from before the node's start may."""
        return self.last_height if self._order_height is None else self._order_height

    @property
    def lag_s(self) -> float:
        """The time for which the mirror has lacked a needed block, and has acknowledged none."""
        is_behind = self.is_needed and not self.has(self.last_height)
        return runtime().monotonic_s() - self._progress_s if is_behind else 0.0

    def is_order(self, transaction: Transaction) -> bool:
        """Return whether a transaction is confirmed only once the mirror has it."""
        if transaction.kind == "rotate_key":
            # The mirror lacks its organization's new keys, and a new validator key even shuts it out.
            seated = committee(self._chain.durable_state.view, CURRENT).names
            return transaction.signer not in seated and validator_of(transaction.signer) not in seated
        return transaction.kind not in MARKET_TRAFFIC

    def has(self, height: int) -> bool:
        """Return whether the mirror has a block, or need not have it."""
        return (height <= self._height and not self.is_ahead) or not self.is_needed

    def follow(self, finalized: Sequence[Finalized]) -> None:
        """Note the node's new durable blocks."""
        height_before = finalized[0].block.header.height - 1
        if self._order_height is None:
            self._order_height = height_before
        if self.has(height_before):
            self._progress_s = runtime().monotonic_s()
        for block in (final.block for final in finalized):
            if not self.is_needed or any(self.is_order(one.transaction) for one in decode_payload(block.payload)):
                self._order_height = block.header.height

    def acknowledge(self, block: pb.Acknowledgement, *, is_in_ledger: bool) -> None:
        """Note the last block on the mirror's disk."""
        self.is_ahead = not is_in_ledger
        self.shown = block
        if is_in_ledger and block.height > self._height:
            self._height = block.height
            self._progress_s = runtime().monotonic_s()
        self._acknowledged.set()
        self._acknowledged = Notice()

    async def wait(self, height: int, patience_s: float) -> bool:
        """Wait until the mirror has a block. Return False if it still lacks it after `patience_s`."""
        deadline_s = runtime().monotonic_s() + patience_s
        while not self.has(height):
            if runtime().monotonic_s() >= deadline_s:
                return False
            await first_of([self._acknowledged], _LOOK_S)
        return True

    async def keeps_up(self) -> bool:
        """Wait briefly for the node's last block. Return False at once if the mirror is off."""
        return await self.wait(self.last_height, _KEEPS_UP_S - self.lag_s)
