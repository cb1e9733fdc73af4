"""Light clients of other chains, stored in a chain's own state (rule P4 in `coordinator.escrow`).

A light client tracks who another chain's validators are, so that it can check their signatures. It advances one epoch
boundary at a time. A boundary is the last block of an epoch, together with the validators of the next epoch. A light
client keeps the validators of the current and the previous epoch. It therefore cannot check certificates from earlier
epochs. To prove an older block, use the certificate of a recent block. The recent block's header contains
`history_root`, a hash over all earlier blocks.

Key                        entry
chain/<chain id>           blocks per epoch, current epoch
keys/<chain id><epoch>     public keys of the epoch's validators
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import Annotated

from coordinator.consensus.certificate import decode_certificate
from coordinator.consensus.errors import ConflictingFinalizations, InvalidCertificate
from coordinator.consensus.header import decode_header
from coordinator.consensus.light_client import LightClient
from coordinator.consensus.signing import Scheme
from coordinator.consensus.validators import MAX_VALIDATORS, ValidatorSet, known_set
from coordinator.escrow.protocol.proofs import ProvenEvent, ProvenFork
from coordinator.escrow.protocol.types import HASH_SIZE
from coordinator.ledger.errors import InvalidProof, OpeningError, Rejected
from coordinator.ledger.formats.codec import Hash, Height, Long, Record, Size
from coordinator.ledger.formats.state_tree import StateProof, verify_state
from coordinator.ledger.machine.boundary import decode_boundary
from coordinator.ledger.machine.view import Records
from coordinator.ledger.proofs.proofs import decode_event_proof, verify_event

ESCROW_EVENT = "escrow"
BOUNDARIES_MAX = 8
_CHAIN, _KEYS = b"chain/", b"keys/"


@dataclass(frozen=True, slots=True)
class Followed(Record):
    """The number of blocks in each epoch of a chain, and the latest epoch whose validators are known."""

    epoch_length: Height
    epoch: Height


@dataclass(frozen=True, slots=True)
class _Keys(Record):
    public_keys: Annotated[tuple[Hash, ...], Size(1, MAX_VALIDATORS)]


@dataclass(frozen=True, slots=True)
class Finalization(Record):
    """An encoded header and the encoded certificate that finalizes it."""

    header: bytes
    certificate: bytes


@dataclass(frozen=True, slots=True)
class Fork(Record):
    """The content of `escrow_fork`: a region, and two different finalized blocks of its chain at one height."""

    region: str
    first: Finalization
    second: Finalization


@dataclass(frozen=True, slots=True)
class ProvenEntry(Record):
    """An entry in the state after a finalized block, and the epoch boundaries that a light client may still lack.

    If more boundaries are missing than fit, `value` is None. The proof then only advances the light client.
    """

    boundaries: Annotated[tuple[Long, ...], Size(0, BOUNDARIES_MAX)]
    header: bytes
    certificate: Long
    value: Long | None
    path: StateProof


@dataclass(frozen=True, slots=True)
class Chains:
    """The light clients, stored in `records`. They verify the proofs for the escrow protocol."""

    records: Records
    scheme: Scheme

    def follow(self, chain_id: bytes, epoch_length: int, public_keys: tuple[bytes, ...], epoch: int = 0) -> None:
        """Start a light client from trusted validators. Raises Rejected."""
        if len(chain_id) != HASH_SIZE or epoch_length < 1 or not 1 <= len(public_keys) <= MAX_VALIDATORS:
            wanted = f"an id of {HASH_SIZE} bytes, a positive epoch length and 1 to {MAX_VALIDATORS} validators"
            raise Rejected("bad_chain", f"a chain must have {wanted}")
        if len(set(public_keys)) != len(public_keys):
            raise Rejected("bad_chain", "two validators have the same key; give each its own")
        if self.follows(chain_id):
            raise Rejected("chain_taken", f"chain {chain_id.hex()[:16]} is already registered under another name")
        self.records.put(_CHAIN + chain_id, Followed(epoch_length, epoch).encode())
        self._put_keys(chain_id, epoch, public_keys)

    def follows(self, chain_id: bytes) -> bool:
        """Return whether a chain has a light client here."""
        return self.records.get(_CHAIN + chain_id) is not None

    def epoch(self, chain_id: bytes) -> int:
        """Return the latest epoch whose validators are known. Raises Rejected for an unknown chain."""
        return self._chain(chain_id).epoch

    def epoch_length(self, chain_id: bytes) -> int:
        """Return the number of blocks in an epoch. Raises Rejected for an unknown chain."""
        return self._chain(chain_id).epoch_length

    def validators(self, chain_id: bytes, epoch: int) -> ValidatorSet:
        """Return the validators of a chain's current or previous epoch. Raises KeyError for other epochs."""
        found = self.records.find(_keys_key(chain_id, epoch), _Keys)
        if found is None:
            raise KeyError(
                f"the validators of epoch {epoch} are not known; relay the missing epoch boundaries, "
                "or use a later block's certificate"
            )
        return known_set(chain_id, epoch, found.public_keys)

    def advance(self, boundary: bytes) -> int:
        """Advance the light client of a chain to the next epoch, and return that epoch. Raises Rejected."""
        step = decode_boundary(boundary)
        chain_id = step.header.chain_id
        known = self._chain(chain_id)
        epoch = known.epoch
        client = LightClient(self.validators(chain_id, epoch), known.epoch_length, self.scheme)
        try:
            client.advance(step.header, step.certificate, ValidatorSet(chain_id, epoch + 1, step.next_validators))
        except InvalidCertificate as error:
            raise Rejected("proof_refused", f"boundary of epoch {step.header.epoch}: {error}") from None
        self.records.put(_CHAIN + chain_id, replace(known, epoch=epoch + 1).encode())
        self._put_keys(chain_id, epoch + 1, step.next_validators)
        if epoch:
            self.records.delete(_keys_key(chain_id, epoch - 1))
        return epoch + 1

    def event(self, proof: bytes) -> ProvenEvent:
        """Verify a proof and return its escrow event. Raises Rejected."""
        decoded = decode_event_proof(proof)
        chain_id = decoded.certified.chain_id
        self._chain(chain_id)
        try:
            proven = verify_event(decoded, lambda epoch: self.validators(chain_id, epoch), self.scheme)
        except InvalidProof as error:
            raise Rejected("proof_refused", str(error)) from None
        if proven.event.kind != ESCROW_EVENT or proven.header.chain_id != chain_id:
            raise Rejected(
                "proof_refused", f"the proven event has kind {proven.event.kind!r}; expected an escrow event"
            )
        return ProvenEvent(chain_id, decoded.certified.epoch, proven.header.height, proven.event.payload)

    def entry(self, proof: ProvenEntry, key: bytes) -> bytes | None:
        """Take the new boundaries of a proof, and return the proven value of a key, if it has one. Raises Rejected."""
        header = decode_header(proof.header)
        for boundary in proof.boundaries:
            if decode_boundary(boundary).header.epoch >= self.epoch(header.chain_id):
                self.advance(boundary)
        if proof.value is None:
            return None
        length = self.epoch_length(header.chain_id)
        try:
            client = LightClient(self.validators(header.chain_id, header.epoch), length, self.scheme)
            client.verify(header, decode_certificate(proof.certificate))
            verify_state(header.state_root, key, proof.value, proof.path)
        except (InvalidCertificate, KeyError, OpeningError) as error:
            raise Rejected("proof_refused", f"state entry: {error.args[0]}") from None
        return proof.value

    def fork(self, fork: Fork) -> ProvenFork:
        """Verify that two finalized headers at the same height conflict, and return the fork. Raises Rejected."""
        first, second = (
            (decode_header(found.header), decode_certificate(found.certificate)) for found in (fork.first, fork.second)
        )
        chain_id, epoch = first[0].chain_id, first[0].epoch
        length = self._chain(chain_id).epoch_length
        try:
            client = LightClient(self.validators(chain_id, epoch), length, self.scheme)
            for header, certificate in (first, second):
                client.verify(header, certificate)
        except ConflictingFinalizations:
            return ProvenFork(chain_id, first[0].height)
        except (InvalidCertificate, KeyError) as error:
            raise Rejected("proof_refused", f"fork: {error.args[0]}") from None
        raise Rejected("proof_refused", "fork: the two finalizations do not contradict each other")

    def _chain(self, chain_id: bytes) -> Followed:
        found = self.records.find(_CHAIN + chain_id, Followed)
        if found is None:
            raise Rejected("unknown_chain", f"chain {chain_id.hex()[:16]} has no light client here; register the chain")
        return found

    def _put_keys(self, chain_id: bytes, epoch: int, public_keys: tuple[bytes, ...]) -> None:
        self.records.put(_keys_key(chain_id, epoch), _Keys(public_keys).encode())


def _keys_key(chain_id: bytes, epoch: int) -> bytes:
    return _KEYS + chain_id + epoch.to_bytes(8, "big")
