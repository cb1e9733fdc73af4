"""A batch of meter readings: the columns of many devices.

The chain stores only the root of a Merkle tree over the batch. Each leaf of the tree is a reading with a secret salt. A
single reading can therefore be shown without the others, and nobody can guess readings from the root.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from coordinator.consensus.errors import DecodeError
from coordinator.ledger.formats.column import Reading, SignedColumn
from coordinator.ledger.formats.column_arrays import ColumnArrays
from coordinator.ledger.formats.envelope import SIGNATURE_SIZE, SignedType, checked_envelope
from coordinator.ledger.formats.merkle import SALT_SIZE, MerkleTree, SaltTree, leaf_hash
from coordinator.ledger.formats.messages import parse, refuse_unknown
from coordinator.ledger.formats.transaction import NAME_MAX, Transaction
from protos.gridaccord.v1 import ledger_pb2 as pb

BATCH_MAX = 64 * 2**20
BATCH_READINGS_MAX = 2**20
BATCH_COLUMNS_MAX = 2**16
_SUMMARY = ("root", "size", "columns", "start_s", "end_s", "corrections")
_COMMITMENT_MAX = 256


@dataclass(frozen=True, slots=True)
class MeterBatch:
    """Columns of many devices, and the secret from which the salts of their readings are derived.

    A `gateway` may sign the batch as a whole (`gateway_batches.py`). The ledger keeps that signature in the batch's
    transaction, so a stored batch lacks it.
    """

    salt_seed: bytes
    columns: Sequence[SignedColumn]
    gateway: str = ""
    gateway_signature: bytes = b""

    @property
    def arrays(self) -> ColumnArrays:
        """The columns as arrays. Nodes keep batches in this form, so they need no conversion."""
        return ColumnArrays.of(self.columns)

    @property
    def size(self) -> int:
        """The number of readings."""
        if isinstance(self.columns, ColumnArrays):
            return len(self.columns.clocks_ms)
        return sum(len(signed.column.clocks_ms) for signed in self.columns)

    def readings(self) -> Iterator[Reading]:
        """Yield the readings in the order of their leaves."""
        for signed in self.columns:
            yield from signed.column.readings()

    def leaves(self) -> Iterator[bytes]:
        """Yield the leaves of the batch's Merkle tree: each reading with its salt."""
        yield from self.arrays.leaves(SaltTree(self.salt_seed, self.size).salts)

    @property
    def commitment(self) -> pb.ReadingsCommitment:
        """The batch's root hash, size and time range. A transaction puts this summary on the chain."""
        columns = self.arrays
        return pb.ReadingsCommitment(
            root=MerkleTree(list(map(leaf_hash, columns.leaves(SaltTree(self.salt_seed, self.size).salts)))).root,
            size=self.size,
            columns=len(columns),
            start_s=int(columns.starts_s.min()),
            end_s=int(columns.ends_s.max()),
            corrections=int(columns.counts[columns.versions != 0].sum()),
            gateway=self.gateway,
            gateway_signature=self.gateway_signature,
        )

    def encode(self) -> bytes:
        """Encode as protobuf."""
        message = pb.MeterBatch(
            salt_seed=self.salt_seed, gateway=self.gateway, gateway_signature=self.gateway_signature
        )
        add, kind = message.columns.add, int(SignedType.READINGS)
        if isinstance(self.columns, ColumnArrays):
            parts = list(zip(self.columns.payloads(), self.columns.signatures, strict=True))
        else:
            parts = [(signed.column.encode(), signed.signature) for signed in self.columns]
        for payload, signature in parts:
            add(type=kind, payload=payload, signature=signature)
        return message.SerializeToString()


def decode_batch_arrays(data: bytes) -> MeterBatch:
    """Decode a batch. Its columns are `ColumnArrays`. Raises DecodeError."""
    message = parse(pb.MeterBatch, data, BATCH_MAX)
    if len(message.salt_seed) != SALT_SIZE:
        raise DecodeError(f"the salt seed has {len(message.salt_seed)} bytes; it must have {SALT_SIZE}")
    if len(message.columns) > BATCH_COLUMNS_MAX:
        raise DecodeError(f"the batch has {len(message.columns)} columns; at most {BATCH_COLUMNS_MAX} are allowed")
    columns = _columns_of(message)
    if len(message.gateway) > NAME_MAX or len(message.gateway_signature) != (SIGNATURE_SIZE if message.gateway else 0):
        raise DecodeError(f"a gateway signs a batch with its name and a signature of {SIGNATURE_SIZE} bytes")
    batch = MeterBatch(message.salt_seed, columns, message.gateway, message.gateway_signature)
    if not 1 <= batch.size <= BATCH_READINGS_MAX:
        raise DecodeError(f"the batch has {batch.size} readings; send 1 to {BATCH_READINGS_MAX}")
    return batch


def _columns_of(message: pb.MeterBatch) -> ColumnArrays:
    """Check all envelopes at once. Only if one is wrong are they checked one by one, which names the fault."""
    parts, known = list(message.columns), pb.MeterBatch()
    known.CopyFrom(message)
    known.DiscardUnknownFields()
    signatures = [part.signature for part in parts]
    is_plain = {part.type for part in parts} == {SignedType.READINGS} and {*map(len, signatures)} == {SIGNATURE_SIZE}
    if not is_plain or known.ByteSize() != message.ByteSize():
        for part in parts:
            refuse_unknown(part)
            checked_envelope(part, SignedType.READINGS)
    return ColumnArrays.decode([part.payload for part in parts], signatures)


def commitment_of(transaction: Transaction) -> pb.ReadingsCommitment:
    """Return the commitment in a transaction of kind `readings`. Raises DecodeError."""
    return parse(pb.ReadingsCommitment, transaction.content, _COMMITMENT_MAX)


def same_readings(one: pb.ReadingsCommitment, other: pb.ReadingsCommitment) -> bool:
    """Return whether two commitments are equal apart from a gateway's signature."""
    return all(getattr(one, name) == getattr(other, name) for name in _SUMMARY)
