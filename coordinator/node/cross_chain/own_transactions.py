"""Signs and submits the node's own transactions, and waits until they are final.

Each transaction gets the next free sequence number. A transaction becomes void if it expires, if its key is replaced,
or if another transaction uses its sequence number. The node then signs a new copy, but only after a final block on the
node's disk shows that the first copy is void. The transaction therefore cannot be carried out twice.

This guarantee does not survive a restart: a caller may then submit a transaction that is already in a block. Callers
must therefore submit only transactions that are safe to repeat.
"""

from __future__ import annotations

import asyncio
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable

from coordinator.consensus.signing import KeyRing, Signer
from coordinator.ledger.errors import InvalidTransaction
from coordinator.ledger.formats.transaction import SignedTransaction, Transaction, sign_transaction
from coordinator.ledger.machine.registry import holder_of, participant_of, registered_key
from coordinator.ledger.machine.state import LedgerState
from coordinator.node.cross_chain.following import FollowedChain
from coordinator.node.hosting.final_chain import FinalChain
from coordinator.node.hosting.host import ChainHost
from coordinator.node.setup.errors import ServiceError
from coordinator.node.transactions.old_chains import must_wait
from coordinator.node.transactions.outcomes import Outcome

_VALID_BLOCKS = 256
_ATTEMPTS = 16


async def outcome_of(
    chain: FinalChain, transaction: Transaction, final: asyncio.Future[Outcome], signing_key: bytes = b""
) -> Outcome | None:
    """Wait until a transaction is final. Return None as soon as it is certain that no block will ever contain it."""
    while not final.done():
        if _is_void(chain.durable_state, transaction, signing_key):
            return None
        await chain.new_block.wait()
    return final.result()


def _is_void(state: LedgerState, transaction: Transaction, signing_key: bytes) -> bool:
    """Return whether no block after `state` can contain the transaction."""
    participant = participant_of(state.view, transaction.signer)
    used = participant is not None and participant.next_sequence > transaction.sequence
    holder = holder_of(state.view, signing_key)
    is_key_replaced = holder is not None and holder.retired
    return used or is_key_replaced or state.header.height >= transaction.valid_until_height


class Transactions(ABC):
    """Signs and submits the transactions of one participant on one chain."""

    def __init__(self, chain: FinalChain, participant: str) -> None:
        self._chain = chain
        self._participant = participant

    async def submit(
        self, kind: str, content: bytes, before_again: Callable[[], Awaitable[None]] | None = None
    ) -> Outcome:
        """Sign and submit a transaction. Return its outcome once it is final and on this node's disk.

        `before_again` runs before the transaction is signed again. If it raises an error, no new copy is signed.
        Raises InvalidTransaction or ServiceError.
        """
        await self._wait_for_lift(kind, content)
        for _ in range(_ATTEMPTS):
            outcome = await self._attempt(*self._sign(kind, content))
            if outcome is not None:
                return outcome
            if before_again is not None:
                await before_again()
        raise ServiceError(
            f"{kind} of {self._participant}: gave up after {_ATTEMPTS} attempts, because each one expired or lost its"
            " sequence number to another transaction; check that no other node signs with the same key"
        )

    async def _wait_for_lift(self, kind: str, content: bytes) -> None:
        """Wait while the chain is too old for a transaction. If it were signed now, it would block all later ones."""
        while must_wait(self._chain.durable_state.view, kind, content):
            await self._chain.new_block.wait()

    @abstractmethod
    def _sign(self, kind: str, content: bytes) -> tuple[SignedTransaction, bytes]:
        """Sign a transaction with the next free sequence number. Also return the key that has signed it."""

    @abstractmethod
    async def _hand_over(self, signed: SignedTransaction) -> None:
        """Submit a transaction to the chain. Raises InvalidTransaction or ServiceError."""

    async def _attempt(self, signed: SignedTransaction, signing_key: bytes) -> Outcome | None:
        """Submit a transaction and return its outcome. Return None if no block will ever contain it."""
        chain = self._chain
        final = chain.outcomes.wait_for(signed.digest(chain.genesis.chain_id))
        try:
            await self._hand_over(signed)
            return await outcome_of(chain, signed.transaction, final, signing_key)
        finally:
            final.cancel()


class OwnTransactions(Transactions):
    """The node's transactions on a chain that it validates. Several can be under way, and they stay in order."""

    def __init__(self, host: ChainHost, signer: Signer, participant: str, valid_blocks: int = _VALID_BLOCKS) -> None:
        super().__init__(host, participant)
        self._host = host
        self._ring = KeyRing.of(signer)
        self._valid_blocks = valid_blocks

    def _sign(self, kind: str, content: bytes) -> tuple[SignedTransaction, bytes]:
        host = self._host
        delivered = host.execution.delivered
        host.mempool.drop_expired(delivered)
        sequence = host.mempool.next_sequence(delivered, self._participant)
        valid_until = delivered.header.height + self._valid_blocks
        transaction = Transaction(self._participant, sequence, valid_until, kind, content)
        signer = self._ring.among([registered_key(delivered.view, self._participant)])
        return sign_transaction(signer, host.genesis.chain_id, transaction), signer.public_key

    async def _hand_over(self, signed: SignedTransaction) -> None:
        self._host.submit(signed.encoded)


class ForwardedTransactions(Transactions):
    """The node's transactions on a chain that it only follows. They are submitted one at a time.

    If another node with the same key validates the chain, that node signs them, and several can be under way.
    """

    def __init__(self, chain: FollowedChain, signer: Signer, participant: str) -> None:
        super().__init__(chain, participant)
        self._followed = chain
        self._ring = KeyRing.of(signer)
        self._turn = asyncio.Lock()

    async def submit(
        self, kind: str, content: bytes, before_again: Callable[[], Awaitable[None]] | None = None
    ) -> Outcome:
        """Submit a transaction after all earlier ones.

        `before_again` also runs before the first attempt, because earlier transactions may have made this one
        redundant.
        """
        await self._wait_for_lift(kind, content)
        if self._followed.has_own_node:
            return await self._followed.submit_unsigned(kind, content)
        async with self._turn:
            if before_again is not None:
                await before_again()
            return await super().submit(kind, content, before_again)

    def _sign(self, kind: str, content: bytes) -> tuple[SignedTransaction, bytes]:
        state = self._followed.durable_state
        participant = participant_of(state.view, self._participant)
        if participant is None:
            raise InvalidTransaction(f"{self._participant} is not a participant of {self._followed.genesis.name}")
        valid_until = state.header.height + _VALID_BLOCKS
        transaction = Transaction(self._participant, participant.next_sequence, valid_until, kind, content)
        signer = self._ring.among([participant.public_key])
        return sign_transaction(signer, self._followed.genesis.chain_id, transaction), signer.public_key

    async def _hand_over(self, signed: SignedTransaction) -> None:
        await self._followed.submit(signed.encoded)
