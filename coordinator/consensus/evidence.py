"""Evidence that a validator broke the protocol: two votes in one view that no honest validator would both sign.

A validator votes to notarize a block that it accepts, to nullify a view that it gives up, and to finalize a notarized
block. In one view, an honest validator never casts two different notarize votes or two different finalize votes. Nor
does it cast both a nullify vote and a finalize vote. It may vote to nullify after a notarize vote. Each proposal
carries the leader's notarize vote, so two different proposals in one view are also evidence.

Only the owner of a key can produce its Ed25519 signatures, so the votes prove the fault. The ledger refuses
evidence that is too old.
"""

from __future__ import annotations

import enum
import hashlib
import struct
from dataclasses import dataclass

from coordinator.consensus.errors import DecodeError, InvalidEvidence
from coordinator.consensus.signing import Scheme, VoteKind, vote_bytes
from coordinator.consensus.validators import ValidatorSet
from coordinator.consensus.wire import SIGNATURE_BYTES, Reader

_DOMAIN = b"gridaccord/consensus/v1/evidence"
_HEAD = struct.Struct(">32sQQH")
_VOTE = struct.Struct(f">BQ32s{SIGNATURE_BYTES}s")


class EvidenceKind(enum.IntEnum):
    """The rule that the two votes break."""

    CONFLICTING_NOTARIZE = 1
    CONFLICTING_FINALIZE = 2
    NULLIFY_AND_FINALIZE = 3


@dataclass(frozen=True, slots=True, order=True)
class SignedVote:
    """One of the two votes of an `Evidence`."""

    kind: VoteKind
    parent_view: int
    digest: bytes
    signature: bytes


@dataclass(frozen=True, slots=True)
class Evidence:
    """Two votes of validator `signer` in one view, in ascending order."""

    chain_id: bytes
    epoch: int
    view: int
    signer: int
    first: SignedVote
    second: SignedVote

    @property
    def kind(self) -> EvidenceKind | None:
        """The broken rule, or None if the two votes break none."""
        return conflict(self.first, self.second)

    @property
    def key(self) -> bytes:
        """Id of the offence. Different pairs of votes have the same id if they prove the same offence.

        A ledger stores the id to punish the offence only once.
        """
        kind = self.kind
        assert kind is not None, "votes that do not conflict have no key"
        offence = struct.pack(">32sQQHB", self.chain_id, self.epoch, self.view, self.signer, kind)
        return hashlib.sha256(_DOMAIN + offence).digest()

    def encode(self) -> bytes:
        """Return the only valid encoding of the evidence."""
        votes = (_VOTE.pack(v.kind, v.parent_view, v.digest, v.signature) for v in (self.first, self.second))
        return _HEAD.pack(self.chain_id, self.epoch, self.view, self.signer) + b"".join(votes)


def conflict(first: SignedVote, second: SignedVote) -> EvidenceKind | None:
    """Return the rule that two votes of one validator in one view break, or None."""
    same = (first.parent_view, first.digest) == (second.parent_view, second.digest)
    if first.kind is second.kind:
        if first.kind is VoteKind.NULLIFY or same:
            return None
        notarize = first.kind is VoteKind.NOTARIZE
        return EvidenceKind.CONFLICTING_NOTARIZE if notarize else EvidenceKind.CONFLICTING_FINALIZE
    if VoteKind.NOTARIZE in (first.kind, second.kind):
        return None
    return EvidenceKind.NULLIFY_AND_FINALIZE


def make_evidence(validators: ValidatorSet, view: int, signer: int, one: SignedVote, other: SignedVote) -> Evidence:
    """Return the evidence with its votes in ascending order."""
    first, second = sorted((one, other))
    return Evidence(validators.chain_id, validators.epoch, view, signer, first, second)


def decode_evidence(data: bytes) -> Evidence:
    """Return the evidence that these bytes encode. Call `verify_evidence` to check that it proves a fault."""
    reader = Reader(data, "evidence")
    chain_id, epoch, view, signer = _HEAD.unpack(reader.take(_HEAD.size, "head"))
    first, second = (_decode_vote(reader) for _ in range(2))
    reader.end()
    if second < first:
        raise DecodeError("evidence: its votes are not in ascending order")
    return Evidence(chain_id, epoch, view, signer, first, second)


def _decode_vote(reader: Reader) -> SignedVote:
    kind, parent_view, digest, signature = _VOTE.unpack(reader.take(_VOTE.size, "vote"))
    if kind not in VoteKind._value2member_map_:
        raise DecodeError(f"evidence: unknown vote kind {kind}")
    if kind == VoteKind.NULLIFY and (parent_view != 0 or any(digest)):
        raise DecodeError("evidence: a nullify vote must not name a block")
    return SignedVote(VoteKind(kind), parent_view, digest, signature)


def verify_evidence(evidence: Evidence, validators: ValidatorSet, scheme: Scheme) -> None:
    """Raise InvalidEvidence unless the evidence proves a fault.

    Its signer must be a validator of the epoch and must have signed both votes, and the votes must break a rule.
    """
    if (evidence.chain_id, evidence.epoch) != (validators.chain_id, validators.epoch):
        raise InvalidEvidence("it belongs to another chain or epoch")
    if evidence.signer >= validators.size:
        raise InvalidEvidence(f"there is no validator {evidence.signer} in epoch {evidence.epoch}")
    if evidence.kind is None:
        raise InvalidEvidence("an honest validator may sign both of these votes")
    for vote in (evidence.first, evidence.second):
        signed = vote_bytes(vote.kind, evidence.chain_id, evidence.epoch, evidence.view, vote.parent_view, vote.digest)
        if not scheme.verify(validators.public_keys[evidence.signer], signed, vote.signature):
            raise InvalidEvidence(f"the signature of the {vote.kind.name.lower()} vote is not valid")
