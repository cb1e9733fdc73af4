"""Proofs that an event happened, for other chains, light clients, and anyone who knows the chain's genesis.

    1. A certificate proves that a block is final.
    2. That block's history (the Merkle tree of all earlier headers) contains the header of the event's block.
    3. A Merkle path links the header of the event's block to a receipt.
    4. The receipt contains the event.

A verifier checks these steps in order, and must know the validators of the certificate's epoch. Step 2 is skipped if
the certificate is for the event's own block. Surplus data at any step makes the proof invalid.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass

from coordinator.consensus.certificate import (
    MAX_CERTIFICATE_BYTES,
    Certificate,
    decode_certificate,
    verify_certificate,
)
from coordinator.consensus.errors import DecodeError, InvalidCertificate
from coordinator.consensus.header import Header, decode_header
from coordinator.consensus.signing import Scheme, VoteKind
from coordinator.consensus.validators import ValidatorSet
from coordinator.ledger.errors import InvalidProof, OpeningError
from coordinator.ledger.formats.block import TRANSACTIONS_MAX
from coordinator.ledger.formats.history import DEPTH_MAX, prove_leaf, verify_inclusion
from coordinator.ledger.formats.messages import parse
from coordinator.ledger.formats.receipt import Event, Receipt
from coordinator.ledger.formats.sizes import LARGE
from coordinator.ledger.storage.store import Store
from protos.gridaccord.v1 import ledger_pb2 as pb

PROOF_MAX = MAX_CERTIFICATE_BYTES + LARGE.transaction_bytes
_HASH_SIZE = 32


@dataclass(frozen=True, slots=True)
class EventProof:
    """The proof of an event in the block with this `header`. `receipt` has the exact bytes of the receipt."""

    certificate: Certificate
    certified: Header
    history: tuple[bytes, ...]
    header: Header
    receipt: bytes
    inclusion: tuple[bytes, ...]
    receipts: int
    event: int

    def encode(self) -> bytes:
        return pb.EventProof(
            certificate=self.certificate.encode(),
            certified=self.certified.encode(),
            history=self.history,
            header=self.header.encode(),
            receipt=self.receipt,
            inclusion=self.inclusion,
            receipts=self.receipts,
            event=self.event,
        ).SerializeToString()


@dataclass(frozen=True, slots=True)
class ProvenEvent:
    """A verified event, its receipt, and the header of its block."""

    event: Event
    receipt: Receipt
    header: Header


def decode_event_proof(data: bytes) -> EventProof:
    """Decode a proof. Raises DecodeError."""
    message = parse(pb.EventProof, data, PROOF_MAX)
    for path in (message.history, message.inclusion):
        if len(path) > DEPTH_MAX or any(len(value) != _HASH_SIZE for value in path):
            raise DecodeError(f"event proof: a path must consist of at most {DEPTH_MAX} hashes of {_HASH_SIZE} bytes")
    return EventProof(
        decode_certificate(message.certificate),
        decode_header(message.certified),
        tuple(message.history),
        decode_header(message.header),
        message.receipt,
        tuple(message.inclusion),
        message.receipts,
        message.event,
    )


def verify_event(proof: EventProof, validators: Callable[[int], ValidatorSet], scheme: Scheme) -> ProvenEvent:
    """Verify a proof and return its event. Raises InvalidProof.

    `validators` returns the validators of an epoch or raises KeyError, like `LightClient.validators`. The proof must
    belong to the same chain as these validators.
    """
    _verify_finality(proof, validators, scheme)
    verify_history(proof.header, proof.certified, proof.history)
    receipt = verify_receipt(proof.header, proof.receipt, proof.receipts, proof.inclusion)
    if proof.event >= len(receipt.events):
        raise InvalidProof(f"event: number {proof.event} does not exist; the receipt has {len(receipt.events)} events")
    return ProvenEvent(receipt.events[proof.event], receipt, proof.header)


def _verify_finality(proof: EventProof, validators: Callable[[int], ValidatorSet], scheme: Scheme) -> None:
    certificate, certified = proof.certificate, proof.certified
    try:
        members = validators(certified.epoch)
    except KeyError:
        raise InvalidProof(f"certificate: the validators of epoch {certified.epoch} are not known") from None
    if certificate.kind is not VoteKind.FINALIZE:
        raise InvalidProof(f"certificate: a {certificate.kind.name.lower()} certificate finalizes nothing")
    if certificate.digest != certified.digest or certified.chain_id != members.chain_id:
        raise InvalidProof("certificate: it belongs to another block, or the block belongs to another chain")
    if certified.validators_root != members.root:
        raise InvalidProof("certificate: the header's validators_root does not match the validators of its epoch")
    try:
        verify_certificate(certificate, members, scheme)
    except InvalidCertificate as error:
        raise InvalidProof(f"certificate: {error}") from None


def verify_history(header: Header, certified: Header, history: Sequence[bytes]) -> None:
    """Check that `header` is `certified` or an ancestor of it, using `history` as the proof. Raises InvalidProof."""
    if header == certified:
        if history:
            raise InvalidProof("history: hashes are given where none are needed")
        return
    if header.height >= certified.height:
        raise InvalidProof(f"history: height {header.height} is not before the certified height {certified.height}")
    try:
        verify_inclusion(certified.history_root, certified.height, header.height, header.digest, history)
    except OpeningError as error:
        raise InvalidProof(f"history: {error}") from None


def verify_receipt(header: Header, encoded: bytes, count: int, inclusion: Sequence[bytes]) -> Receipt:
    """Verify that these bytes are one of `count` receipts of a block, and decode them. Raises InvalidProof."""
    try:
        receipt = Receipt.decode(encoded)
    except DecodeError as error:
        raise InvalidProof(f"receipt: {error}") from None
    if (receipt.chain_id, receipt.height) != (header.chain_id, header.height):
        raise InvalidProof("receipt: it belongs to another block")
    if not receipt.place < count <= TRANSACTIONS_MAX + 1:
        raise InvalidProof(f"receipt: place {receipt.place} of {count} is out of range")
    try:
        verify_inclusion(header.receipts_root, count, receipt.place, encoded, inclusion)
    except OpeningError as error:
        raise InvalidProof(f"receipt: {error}") from None
    return receipt


def prove_finality(store: Store, height: int, certified_from: int = 0) -> tuple[Certificate, Header, tuple[bytes, ...]]:
    """Prove that the block at `height` is final.

    The proof may use the certificate of a later block. Return the certificate, the certified block's header, and the
    Merkle path that links the two blocks. The certified block is at height `certified_from` or above. Raises
    InvalidProof if there is no such certificate yet.
    """
    first = max(height, certified_from)
    certified_height = store.certified_from(first)
    if certified_height is None:
        raise InvalidProof(f"height {height}: no block from height {first} on has a certificate yet; try again later")
    certified, certificate = store.block(certified_height), store.certificate(certified_height)
    assert certified is not None
    assert certificate is not None
    history = () if certified_height == height else store.history.prove_inclusion(height, certified_height)
    return certificate, certified.header, history


def prove_event(store: Store, height: int, place: int, event: int, certified_from: int = 0) -> EventProof:
    """Return the proof of an event, given its block, receipt and number. Raises InvalidProof if there is no such event.

    The certificate belongs to a block at height `certified_from` or above. Set `certified_from` if the verifier might
    not know the validators of earlier epochs.
    """
    block, receipts = store.block(height), store.receipts(height)
    if block is None or not 0 <= place < len(receipts) or not 0 <= event < len(receipts[place].events):
        raise InvalidProof(f"height {height}: there is no event {event} in receipt {place}")
    leaves = [receipt.encode() for receipt in receipts]
    return EventProof(
        *prove_finality(store, height, certified_from),
        block.header,
        leaves[place],
        prove_leaf(leaves, place),
        len(leaves),
        event,
    )
