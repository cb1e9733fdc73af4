"""The queue reports work only if the next block could include a transaction."""

from __future__ import annotations

from dataclasses import replace

import pytest

from coordinator.ledger.errors import InvalidTransaction
from coordinator.ledger.formats import sizes
from coordinator.ledger.machine import state
from coordinator.node.transactions import mempool
from coordinator.node.transactions.mempool import Mempool
from tests.coordinator.ledger.support import Chain


def queue_of(chain: Chain) -> Mempool:
    return Mempool(chain.chain_id, chain.scheme, chain.machine.kinds)


def test_transactions_after_a_sequence_gap_wait_until_it_is_filled() -> None:
    chain = Chain()
    queue = queue_of(chain)
    first, second, third = (chain.pay("alice", "bob", 1, ahead=place) for place in range(3))
    queue.add(chain.state, third)
    assert not any(queue.waiting(chain.state))
    queue.add(chain.state, first)
    assert any(queue.waiting(chain.state))
    queue.in_block([first.digest(chain.chain_id)], 1)
    assert not any(queue.waiting(chain.state))
    queue.add(chain.state, second)
    assert any(queue.waiting(chain.state))
    queue.in_block([second.digest(chain.chain_id)], 2)
    assert any(queue.waiting(chain.state)), "the third follows the second"


def test_a_held_transaction_delays_later_ones_of_its_signer() -> None:
    chain = Chain()
    queue = queue_of(chain)
    first, second = (chain.pay("alice", "bob", 1, ahead=place) for place in range(2))
    for signed in (first, second):
        queue.add(chain.state, signed)
    queue.hold(first.digest(chain.chain_id))
    assert not any(queue.waiting(chain.state))
    queue.release([first.digest(chain.chain_id)])
    assert any(queue.waiting(chain.state))


def test_a_signer_cannot_fill_the_queue_behind_a_gap_in_its_sequence() -> None:
    chain = Chain()
    queue = queue_of(chain)
    accepted = 0
    with pytest.raises(InvalidTransaction, match="waiting for sequence number 0; submit that one first"):
        for place in range(1, 1_000):
            queue.add(chain.state, chain.pay("alice", "bob", 1, ahead=place))
            accepted += 1
    assert accepted == mempool.AFTER_GAP_MAX
    assert queue.add(chain.state, chain.pay("bob", "alice", 1)), "others are not affected"
    assert queue.add(chain.state, chain.pay("alice", "bob", 1)), "the missing one is accepted"


def test_a_full_queue_makes_room_at_the_cost_of_the_signer_that_uses_the_most(monkeypatch: pytest.MonkeyPatch) -> None:
    chain = Chain()
    queue = queue_of(chain)
    room = len(chain.pay("alice", "bob", 1).encoded) + mempool.OVERHEAD_BYTES
    monkeypatch.setattr(mempool, "BYTES_MAX", 10 * room + room // 2)
    for place in range(10):
        queue.add(chain.state, chain.pay("alice", "bob", 1, ahead=place))
    with pytest.raises(InvalidTransaction, match="queue is full"):
        queue.add(chain.state, chain.pay("alice", "bob", 1, ahead=10))
    for place in range(5):
        queue.add(chain.state, chain.pay("bob", "alice", 1, ahead=place))
    assert len(queue) == 10
    assert [queue.next_sequence(chain.state, signer) for signer in ("alice", "bob")] == [5, 5]
    with pytest.raises(InvalidTransaction, match="queue is full"):
        queue.add(chain.state, chain.pay("bob", "alice", 1, ahead=5))


def test_a_transaction_of_an_unknown_kind_is_refused() -> None:
    chain = Chain()
    with pytest.raises(InvalidTransaction, match="not support transactions of kind 'junk'"):
        queue_of(chain).add(chain.state, chain.transaction("alice", "junk", b"x" * 1000))


def test_a_participant_beyond_its_allowance_does_not_delay_others(monkeypatch: pytest.MonkeyPatch) -> None:
    """Regression: transactions that no block could include took the room of others, who waited for hours."""
    chain = Chain()
    queue = queue_of(chain)
    size = len(chain.pay("alice", "bob", 1, ahead=1).encoded)
    monkeypatch.setattr(sizes, "LARGE", replace(sizes.LARGE, allowance_bytes=3 * size))
    monkeypatch.setattr(state, "BYTES_PER_BLOCK", size // 2)
    payments = [chain.pay("alice", "bob", 1, ahead=place) for place in range(20)]
    for signed in payments:
        queue.add(chain.state, signed)
    final = chain.make(*queue.candidates(chain.state, 200))
    queue.finalized(chain.state, final.applied.touched)
    assert not any(queue.waiting(chain.state)), "no block can include the others yet"
    payment = chain.pay("bob", "alice", 1)
    queue.add(chain.state, payment)
    assert any(queue.waiting(chain.state))
    assert queue.candidates(chain.state, 200) == [payment]
    chain.make(payment)
    assert queue.candidates(chain.state, 200) == [payments[3]], "each block gives Alice a part of her allowance back"


def test_a_transaction_is_dropped_if_an_unknown_one_uses_its_sequence_number() -> None:
    chain = Chain()
    queue = queue_of(chain)
    queue.add(chain.state, chain.pay("alice", "bob", 1))
    final = chain.make(chain.pay("alice", "bob", 2))
    queue.finalized(chain.state, final.applied.touched)
    assert len(queue) == 0
