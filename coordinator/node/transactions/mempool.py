"""The queue of transactions that wait for a block.

It admits a transaction only if a block could carry it out. All signers share the space fairly: when the queue is full,
the signer that uses the most space loses its last transactions.

A signer's transactions run in the order of their sequence numbers. If a number is missing, the later transactions must
wait, and the queue accepts only a limited number of them. The chain also limits the bytes that each signer may add to
blocks. A transaction that exceeds this allowance waits here until the allowance has grown again.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator
from itertools import islice

from coordinator.consensus.signing import Scheme
from coordinator.ledger.errors import InvalidTransaction, SequenceTaken
from coordinator.ledger.formats.records import PARTICIPANT, Participant
from coordinator.ledger.formats.sizes import LARGE
from coordinator.ledger.formats.transaction import SignedTransaction
from coordinator.ledger.machine.order_keys import check_knows_keys
from coordinator.ledger.machine.registry import participant_of
from coordinator.ledger.machine.state import LedgerState, allowance, check_size
from coordinator.node.transactions.old_chains import check_need_not_wait

BYTES_MAX = 2 * LARGE.transaction_bytes
OVERHEAD_BYTES = 3 * 2**10
"""The queue counts this many extra bytes for each transaction, so that tiny transactions cannot pile up."""
SIGNER_MAX = 4_096
AFTER_GAP_MAX, AFTER_GAP_BYTES = 256, 2**20


class Mempool:
    """Waiting transactions by signer and sequence number. They stay here until they are final.

    A transaction may refer to a batch of meter readings. The queue holds the transaction back while that batch is
    missing or not valid yet.
    """

    def __init__(
        self,
        chain_id: bytes,
        scheme: Scheme,
        kinds: Collection[str],
        on_release: Callable[[], None] = lambda: None,
    ) -> None:
        """`kinds` are the kinds of transactions that the chain can carry out.

        `on_release` is called when held transactions are released, because the next block can then include them.
        """
        self._chain_id = chain_id
        self._scheme = scheme
        self._kinds = kinds
        self._on_release = on_release
        self._by_signer: dict[str, dict[int, tuple[bytes, SignedTransaction]]] = {}
        self._keys: dict[str, bytes] = {}
        """The key that has signed the waiting transactions of each signer."""
        self._digests: dict[bytes, tuple[str, int]] = {}
        """Each transaction's signer, and the chain's height when the transaction arrived. The oldest comes first."""
        self._in_blocks: dict[bytes, int] = {}
        self._held: set[bytes] = set()
        self._used_by: Counter[str] = Counter()
        """The bytes of the queue that each signer uses."""
        self._missing: dict[str, int] = {}
        """For each signer, where to start looking for a free sequence number. All lower numbers are in use."""

    def __len__(self) -> int:
        return len(self._digests)

    def __contains__(self, digest: bytes) -> bool:
        return digest in self._digests

    @property
    def oldest(self) -> tuple[str, int] | None:
        """The oldest transaction's signer and arrival height, or None if the queue is empty."""
        return next(iter(self._digests.values()), None)

    def waiting(self, state: LedgerState) -> Iterator[SignedTransaction]:
        """Yield the transactions that are not yet in any block, and that the next block could include.

        Transactions after a gap in their signer's sequence do not count.
        """
        held = sum(digest not in self._in_blocks for digest in self._held)
        if len(self._digests) <= len(self._in_blocks) + held:
            return
        for signer in self._by_signer:
            yield from (signed for digest, signed in self._possible(state, signer) if digest not in self._in_blocks)

    def _possible(self, state: LedgerState, signer: str) -> Iterator[tuple[bytes, SignedTransaction]]:
        """Yield the signer's transactions that are ready for the block after `state`, in sequence order."""
        participant, waiting = participant_of(state.view, signer), self._by_signer[signer]
        if participant is None:
            return
        sequence = participant.next_sequence
        left = allowance(participant, state.header.height + 1, state.view.sizes)
        while sequence in waiting:
            digest, signed = waiting[sequence]
            left -= len(signed.encoded)
            if digest in self._held or left < 0:
                return
            yield digest, signed
            sequence += 1

    def add(self, state: LedgerState, signed: SignedTransaction) -> bool:
        """Add a transaction. Return False if it is already here. Raises InvalidTransaction."""
        digest, transaction = signed.digest(self._chain_id), signed.transaction
        if digest in self._digests:
            return False
        participant = participant_of(state.view, transaction.signer)
        if participant is None:
            raise InvalidTransaction(f"signer {transaction.signer!r} is not registered")
        self._check(state, signed, participant)
        if not signed.envelope.is_signed_by(participant.public_key, self._chain_id, self._scheme):
            raise InvalidTransaction(f"the signature does not match the key of {transaction.signer} on this chain")
        self._make_room(transaction.signer, _room(signed))
        self._by_signer.setdefault(transaction.signer, {})[transaction.sequence] = (digest, signed)
        self._keys[transaction.signer] = participant.public_key
        self._digests[digest] = (transaction.signer, state.header.height)
        self._used_by[transaction.signer] += _room(signed)
        return True

    def _check(self, state: LedgerState, signed: SignedTransaction, participant: Participant) -> None:
        transaction = signed.transaction
        check_need_not_wait(state.view, transaction.kind, transaction.content)
        check_size(signed, state.view.sizes)
        check_knows_keys(state.view, transaction)
        if transaction.kind not in self._kinds:
            raise InvalidTransaction(f"this chain does not support transactions of kind {transaction.kind[:60]!r}")
        waiting = self._by_signer.get(transaction.signer, {})
        if participant.frozen:
            raise InvalidTransaction(f"signer {transaction.signer} is frozen; a quorum of validators can unfreeze it")
        first = participant.next_sequence
        if not first <= transaction.sequence < first + SIGNER_MAX:
            given = f"sequence number {transaction.sequence} is already used or too far ahead"
            raise SequenceTaken(f"{given}; the next number for {transaction.signer} is {first}")
        if transaction.sequence in waiting:
            raise SequenceTaken(f"another transaction of {transaction.signer} already has this sequence number")
        if transaction.valid_until_height <= state.header.height:
            raise InvalidTransaction(
                f"the transaction expired at height {transaction.valid_until_height}; sign it again"
            )
        self._check_gap(state, signed)

    def _check_gap(self, state: LedgerState, signed: SignedTransaction) -> None:
        """Raise InvalidTransaction if too many transactions of the signer wait for an earlier one that is missing."""
        signer = signed.transaction.signer
        missing = self.next_sequence(state, signer)
        if signed.transaction.sequence == missing:
            return
        after = [one for place, (_, one) in self._by_signer.get(signer, {}).items() if place > missing]
        size = sum(len(one.encoded) for one in after) + len(signed.encoded)
        if len(after) >= AFTER_GAP_MAX or (after and size > AFTER_GAP_BYTES):
            raise InvalidTransaction(
                f"too many transactions of {signer} are waiting for sequence number {missing}; submit that one first"
            )

    def _make_room(self, signer: str, room: int) -> None:
        """If the queue is full, drop the last transactions of the signer that uses the most space.

        Raises InvalidTransaction if `signer` itself would use the most.
        """
        while self._used_by.total() + room > BYTES_MAX:
            largest, used = self._used_by.most_common(1)[0]
            if used <= self._used_by[signer] + room:
                raise InvalidTransaction("this node's queue is full; try again later")
            self._drop(largest, max(self._by_signer[largest]))

    def next_sequence(self, state: LedgerState, signer: str) -> int:
        """Return the first sequence number of a signer that no waiting or final transaction uses."""
        participant, waiting = participant_of(state.view, signer), self._by_signer.get(signer, {})
        sequence = max(0 if participant is None else participant.next_sequence, self._missing.get(signer, 0))
        while sequence in waiting:
            sequence += 1
        self._missing[signer] = sequence
        return sequence

    def candidates(self, state: LedgerState, limit: int) -> list[SignedTransaction]:
        """Return at most `limit` transactions for the block after `state`.

        Every signer first gets an equal share; each signer's transactions stay in sequence.
        """
        runs: list[Iterable[SignedTransaction]] = []
        share = max(1, limit // max(1, len(self._by_signer)))
        found: list[SignedTransaction] = []
        for signer in self._by_signer:
            run = [signed for _, signed in islice(self._possible(state, signer), limit)]
            found += run[:share]
            runs.append(run[share:])
        for rest in runs:
            found += rest
        return found[:limit]

    def hold(self, digest: bytes) -> None:
        """Keep this transaction out of blocks until it is released."""
        if digest in self._digests:
            self._held.add(digest)

    def release(self, digests: Iterable[bytes]) -> None:
        """Allow these held transactions into blocks again."""
        held = len(self._held)
        self._held.difference_update(digests)
        if len(self._held) < held:
            self._on_release()

    def in_block(self, digests: Iterable[bytes], height: int) -> None:
        """Remember that a block at this height contains these transactions and may become final."""
        self._in_blocks.update((digest, height) for digest in digests if digest in self._digests)

    def finalized(self, state: LedgerState, touched: Iterable[bytes]) -> None:
        """Drop transactions that are final, whose sequence number is used, or whose key is replaced.

        `touched` lists the state keys that the final block wrote. If a competing block was discarded, its transactions
        count as waiting again.
        """
        height = state.header.height
        signers = {key.removeprefix(PARTICIPANT).decode() for key in touched if key.startswith(PARTICIPANT)}
        for signer in signers & self._by_signer.keys():
            participant, waiting = participant_of(state.view, signer), self._by_signer[signer]
            assert participant is not None, "participants are never removed"
            has_new_key = participant.public_key != self._keys[signer]
            for sequence in [sequence for sequence in waiting if has_new_key or sequence < participant.next_sequence]:
                self._drop(signer, sequence)
        self._in_blocks = {digest: at for digest, at in self._in_blocks.items() if at > height}

    def drop_expired(self, state: LedgerState) -> None:
        """Drop transactions that have expired."""
        height = state.header.height
        late = [
            (signer, sequence)
            for signer, waiting in self._by_signer.items()
            for sequence, (_, signed) in waiting.items()
            if signed.transaction.valid_until_height <= height
        ]
        for signer, sequence in late:
            self._drop(signer, sequence)

    def _drop(self, signer: str, sequence: int) -> None:
        digest, signed = self._by_signer[signer].pop(sequence)
        del self._digests[digest]
        self._in_blocks.pop(digest, None)
        self._held.discard(digest)
        self._used_by[signer] -= _room(signed)
        self._missing[signer] = min(sequence, self._missing.get(signer, sequence))
        if not self._by_signer[signer]:
            del self._by_signer[signer], self._used_by[signer], self._missing[signer], self._keys[signer]

    def encoded(self) -> list[bytes]:
        """Return all waiting transactions for a newly connected peer, grouped by signer and in sequence order."""
        runs = self._by_signer.values()
        return [run[sequence][1].encoded for run in runs for sequence in sorted(run)]


def _room(signed: SignedTransaction) -> int:
    return len(signed.encoded) + OVERHEAD_BYTES
