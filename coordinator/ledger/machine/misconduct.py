"""Handles evidence of misconduct: verifies it, records it once, and removes the validator from the committee.

A committee is the set of validators of an epoch. The content of an `evidence` transaction is an encoded
`consensus.evidence.Evidence`: two conflicting votes that one validator signed in the same view. An honest validator
never does this. Any participant may submit evidence, because the votes themselves are the proof. The evidence counts
against the participant whose key signed the votes, even if the key has been replaced since. Only votes from the current
or previous epoch are accepted as evidence; the chain does not keep the keys of earlier epochs.

Evidence that is submitted in epoch e removes the validator from the committee of epoch e + 2, because the committee of
e + 1 is already fixed. Nobody is removed if fewer than `REMAINING_MIN` validators would remain, because a smaller
committee could not tolerate any faulty validator. Whether or not the validator is removed, a quorum can still choose a
new committee. That committee may include the convicted validator.

A removed validator can still send transactions as an ordinary participant. The cause of the misconduct is often a
stolen key, or two copies of a node running at once. The participant must therefore be able to replace its key, and to
settle its payments.
"""

from __future__ import annotations

import hashlib
from dataclasses import dataclass

from coordinator.consensus.errors import InvalidEvidence
from coordinator.consensus.evidence import Evidence, EvidenceKind, decode_evidence, verify_evidence
from coordinator.consensus.validators import ValidatorSet
from coordinator.ledger.errors import Rejected
from coordinator.ledger.formats.codec import Hash, Height, Record, Uint64
from coordinator.ledger.formats.records import MISCONDUCT, Committee
from coordinator.ledger.machine import registry
from coordinator.ledger.machine.view import Context, View

EVIDENCE = "evidence"
COUNTER = "misconduct"
EVENT = "misconduct"
REMAINING_MIN = 4
"""The size of the smallest committee that tolerates one faulty validator."""


@dataclass(frozen=True, slots=True)
class Offence(Record):
    """A validator's offence: the broken rule, the epoch and view, and the digest of the evidence. Never deleted."""

    kind: EvidenceKind
    epoch: Height
    view: Uint64
    digest: Hash
    height: Height

    @staticmethod
    def key(participant: str, offence: bytes) -> bytes:
        """Return the state key of an offence, given its `Evidence.key`.

        If `offence` is empty, the result is the common prefix of all offences of the participant.
        """
        return MISCONDUCT + participant.encode() + b"\0" + offence


@dataclass(frozen=True, slots=True)
class Conviction(Record):
    """Event: a participant was convicted. `excluded` is true if the participant will lose its seat two epochs later."""

    participant: str
    offence: Hash
    excluded: bool


def convict(context: Context, content: bytes) -> None:
    """Handle a transaction with evidence. Raises Rejected if the evidence is wrong, too old, or already recorded."""
    evidence = decode_evidence(content)
    block = context.block
    if evidence.chain_id != block.chain_id:
        raise Rejected("bad_evidence", "the evidence is from another chain")
    seated = committee_of(context.view, block.epoch, evidence.epoch)
    if seated is None:
        raise Rejected(
            "expired",
            f"the evidence is from epoch {evidence.epoch}; it must be from the current epoch, {block.epoch}, "
            "or the previous one",
        )
    try:
        validators = ValidatorSet(block.chain_id, evidence.epoch, seated.public_keys)
        verify_evidence(evidence, validators, block.scheme)
    except InvalidEvidence as error:
        raise Rejected("bad_evidence", str(error)) from None
    accused, kind = seated.names[evidence.signer], evidence.kind
    assert kind is not None, "verified evidence breaks a rule"
    key = Offence.key(accused, evidence.key)
    if context.view.get(key) is not None:
        raise Rejected("counted_already", f"this offence of {accused} in view {evidence.view} is already recorded")
    digest = hashlib.sha256(content).digest()
    offence = Offence(kind, evidence.epoch, evidence.view, digest, block.height)
    context.view.put(key, offence.encode())
    registry.count(context.view, accused, COUNTER)
    excluded = registry.exclude_validator(context.view, accused, REMAINING_MIN)
    context.emit(EVENT, Conviction(accused, evidence.key, excluded).encode())


def committee_of(view: View, now: int, epoch: int) -> Committee | None:
    """Return the validators of `epoch` if it is the current or the previous one, otherwise None."""
    if epoch == now:
        return registry.committee(view, registry.CURRENT)
    return registry.committee(view, registry.PREVIOUS) if epoch + 1 == now else None


def accused_by(view: View, now: int, evidence: Evidence) -> str | None:
    """Return the accused participant, or None if the evidence is too old. This does not verify the evidence."""
    seated = committee_of(view, now, evidence.epoch)
    return seated.names[evidence.signer] if seated is not None and evidence.signer < len(seated.names) else None


def offences(view: View, participant: str) -> tuple[Offence, ...]:
    """Return the recorded offences of a participant."""
    return tuple(Offence.decode(value) for _, value in view.items(Offence.key(participant, b"")))
