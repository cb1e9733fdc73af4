"""Messages on a stream arrive complete and in order, votes overtake long messages, and memory is limited."""

from __future__ import annotations

import random

import pytest

from coordinator.consensus.messages import MAX_MESSAGE_BYTES
from coordinator.node.network.frames import (
    CHUNK_BYTES,
    SMALL_BYTES,
    STREAM_MESSAGE_BYTES,
    TRANSACTIONS_BYTES,
    Assembly,
    Outbox,
    messages_of,
    transactions_in,
)
from coordinator.node.setup.errors import PeerRefused
from protos.gridaccord.v1 import service_pb2 as pb

CHAIN = bytes(32)


def drain(outbox: Outbox) -> list[pb.Frame]:
    frames = []
    while (frame := outbox.next_frame()) is not None:
        frames.append(frame)
    return frames


@pytest.mark.parametrize("seed", range(5))
def test_all_messages_arrive_in_order(seed: int) -> None:
    rng = random.Random(seed)
    outbox, assembly = Outbox(), Assembly()
    sizes = [rng.choice((1, 200, SMALL_BYTES, SMALL_BYTES + 1, CHUNK_BYTES, 3 * CHUNK_BYTES + 7)) for _ in range(20)]
    sent = [rng.randbytes(size) for size in sizes]
    for message in sent:
        outbox.put(CHAIN, message)
    received = [message for frame in drain(outbox) for _, message in messages_of(frame, assembly)]
    assert sorted(received) == sorted(sent), f"seed {seed}"
    for long in (True, False):
        of_kind = [message for message in received if (len(message) > SMALL_BYTES) is long]
        assert of_kind == [message for message in sent if (len(message) > SMALL_BYTES) is long], f"seed {seed}"


def test_a_vote_overtakes_a_long_message() -> None:
    outbox = Outbox()
    outbox.put(CHAIN, bytes(3 * CHUNK_BYTES))
    first = outbox.next_frame()
    outbox.put(CHAIN, b"vote")
    second = outbox.next_frame()
    assert first is not None
    assert first.HasField("chunk")
    assert second is not None
    assert second.messages[0].consensus == b"vote"


def test_a_peer_that_does_not_read_uses_limited_memory() -> None:
    outbox = Outbox()
    for _ in range(10_000):
        outbox.put(CHAIN, b"vote")
        outbox.put_transaction(CHAIN, bytes(10_000))
    for _ in range(100):
        outbox.put(CHAIN, bytes(2**20))
    assert len(outbox) < 8_000
    assert outbox.dropped > 0


@pytest.mark.parametrize(
    ("chunks", "reason"),
    [
        ([pb.Chunk(size=MAX_MESSAGE_BYTES + 1, data=b"x")], "at most"),
        ([pb.Chunk(size=10, offset=5, data=b"x")], "not in order"),
        ([pb.Chunk(size=10, data=b"")], "not in order"),
        ([pb.Chunk(size=2, data=b"xyz")], "more bytes than it declares"),
        ([pb.Chunk(size=3, data=b"xyz")], "does not match its hash"),
        ([pb.Chunk(size=9, data=b"x"), pb.Chunk(size=8, offset=1, data=b"x")], "not in order"),
    ],
)
def test_wrong_parts_are_refused(chunks: list[pb.Chunk], reason: str) -> None:
    assembly = Assembly()
    with pytest.raises(PeerRefused, match=reason):
        for chunk in chunks:
            assembly.add(chunk)


@pytest.mark.slow
def test_a_transaction_beyond_a_frame_travels_in_parts() -> None:
    outbox = Outbox()
    assembly = Assembly()
    transaction = bytes(range(251)) * 80_000
    outbox.put_transaction(CHAIN, transaction)
    outbox.put_transaction(CHAIN, transaction)
    assert outbox.dropped == 1, "the first one fills the outbox"
    received: list[object] = []
    for frame in drain(outbox):
        assert frame.ByteSize() < 2 * CHUNK_BYTES
        received += [*messages_of(frame, assembly), *transactions_in(frame, assembly)]
    assert received == [(CHAIN, [transaction])]


def test_a_long_transaction_after_a_short_one_leaves_room_for_a_part_of_a_batch() -> None:
    outbox, transactions = Outbox(), [bytes(60_000), bytes(TRANSACTIONS_BYTES), b"a", b"b"]
    for transaction in transactions:
        outbox.put_transaction(CHAIN, transaction)
    frames = drain(outbox)
    assert max(frame.ByteSize() for frame in frames) + CHUNK_BYTES < STREAM_MESSAGE_BYTES
    assert [one for frame in frames for one in frame.messages[0].transactions] == transactions
    assert len(frames) == 3


def test_short_transactions_of_all_chains_join_the_votes_but_long_ones_do_not() -> None:
    outbox, other = Outbox(), bytes([1] * 32)
    sent = [(CHAIN, b"a"), (CHAIN, b"b"), (other, b"c"), (CHAIN, bytes(SMALL_BYTES)), (other, b"d")]
    for chain_id, transaction in sent:
        outbox.put_transaction(chain_id, transaction)
    outbox.put(CHAIN, b"vote")
    frames = drain(outbox)
    found = [[(one.chain_id, data) for one in frame.messages for data in one.transactions] for frame in frames]
    assert found == [sent[:3], sent[3:]]
    assert list(messages_of(frames[0], Assembly())) == [(CHAIN, b"vote")]
