"""Batches that a gateway signs once, so that validators need not verify the signature of each device.

A chain allows them with the genesis parameter `gateway_batches: owners`. A gateway signs with its participant's key,
and vouches only for the devices that this participant owns. An owner can replace the keys of its devices anyway.

The devices' signatures stay in the batch, as evidence for disputes. The batch's salt seed is a hash of them. The root
depends on the seed, and the gateway signs the root. Nobody can therefore change a device's signature afterwards, and a
gateway cannot deny a wrong one. The seed stays secret, because nobody can guess a signature.

A gateway's signature that does not hold has no effect: validators then verify every device.
"""

from __future__ import annotations

import hashlib
from collections.abc import Sequence
from dataclasses import dataclass, replace

from coordinator.consensus.signing import Scheme, Signer
from coordinator.ledger.errors import GenesisError
from coordinator.ledger.formats.codec import Hash, Record, Uint32
from coordinator.ledger.formats.column import SignedColumn
from coordinator.ledger.formats.column_arrays import ColumnArrays
from coordinator.ledger.formats.envelope import SignedType, signed_bytes
from coordinator.ledger.formats.merkle import SALT_SIZE
from coordinator.ledger.formats.meter_batch import MeterBatch
from coordinator.ledger.machine.registry import parameter, participant_of
from coordinator.ledger.machine.versions import Rule
from coordinator.ledger.machine.view import View
from protos.gridaccord.v1 import ledger_pb2 as pb

GATEWAY_BATCHES, OWNERS, NOBODY = "gateway_batches", "owners", "none"
_SEED_DOMAIN = b"gridaccord/gateway-batch-seed"


@dataclass(frozen=True, slots=True)
class _Vouched(Record):
    """What a gateway signs."""

    gateway: str
    root: Hash
    size: Uint32


def allows_gateway_batches(view: View) -> bool:
    """Return whether gateways may sign batches on this chain."""
    return Rule.GATEWAY_BATCHES.applies(view) and parameter(view, GATEWAY_BATCHES) == OWNERS


def check_choice(view: View) -> None:
    """Raise GenesisError if the parameter `gateway_batches` cannot take effect."""
    choice = parameter(view, GATEWAY_BATCHES)
    if choice not in (None, NOBODY, OWNERS):
        raise GenesisError(f"parameters: {GATEWAY_BATCHES} is {choice!r:.60}; write {OWNERS} or {NOBODY}")


def gateway_batch(signer: Signer, gateway: str, chain_id: bytes, columns: Sequence[SignedColumn]) -> MeterBatch:
    """Return a batch with a gateway's signature. The caller vouches that the devices have signed the columns."""
    batch = MeterBatch(_seed(columns), columns, gateway)
    return replace(batch, gateway_signature=signer.sign(_message(chain_id, batch.commitment)))


def binds_signatures(batch: MeterBatch) -> bool:
    """Return whether the batch's root covers the signatures of its devices."""
    return batch.salt_seed == _seed(batch.columns)


def vouching_owner(commitment: pb.ReadingsCommitment, view: View, chain_id: bytes, scheme: Scheme) -> str | None:
    """Return the participant who vouches for its devices in a batch that `binds_signatures`, or None."""
    owner = participant_of(view, commitment.gateway) if commitment.gateway and allows_gateway_batches(view) else None
    if owner is None or owner.frozen:
        return None
    is_signed = scheme.verify(owner.public_key, _message(chain_id, commitment), commitment.gateway_signature)
    return commitment.gateway if is_signed else None


def _message(chain_id: bytes, commitment: pb.ReadingsCommitment) -> bytes:
    vouched = _Vouched(commitment.gateway, commitment.root, commitment.size)
    return signed_bytes(chain_id, SignedType.GATEWAY_BATCH, vouched.encode())


def _seed(columns: Sequence[SignedColumn]) -> bytes:
    """Hash the signatures, each with the number of readings that it covers."""
    arrays = ColumnArrays.of(columns)
    parts = [
        count.to_bytes(4) + signature
        for count, signature in zip(arrays.counts.tolist(), arrays.signatures, strict=True)
    ]
    return hashlib.sha256(_SEED_DOMAIN + b"".join(parts)).digest()[:SALT_SIZE]
