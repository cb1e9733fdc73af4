"""Casts this node's votes, counts all votes, forms certificates, and detects conflicting votes.

See `coordinator.consensus` for the numbered rules (R) and pitfalls (P), the kinds of votes, and the cited sources.
"""

from __future__ import annotations

from coordinator.consensus.certificate import Certificate, verify_certificate
from coordinator.consensus.core import guards, repair
from coordinator.consensus.core.round import Round, Tally, Value
from coordinator.consensus.core.state import State
from coordinator.consensus.errors import InvalidCertificate, SafetyViolation
from coordinator.consensus.evidence import SignedVote, conflict, make_evidence
from coordinator.consensus.journal import CertificateRecord, VoteRecord
from coordinator.consensus.messages import Vote
from coordinator.consensus.signing import VoteKind, vote_bytes

_EXCLUDES = {VoteKind.NULLIFY: VoteKind.FINALIZE, VoteKind.FINALIZE: VoteKind.NULLIFY}


def signed_bytes(state: State, kind: VoteKind, view: int, value: Value) -> bytes:
    return vote_bytes(kind, state.validators.chain_id, state.epoch, view, *value)


def record_vote(state: State, current: Round, kind: VoteKind, value: Value) -> bytes:
    """Write a vote of this node to the journal, sign it and count it. Return the signature.

    The journal comes first. Otherwise the node could send a vote, forget it in a crash, and later contradict it.
    """
    assert guards.may_vote(state, current.view), "this node must not vote in this view"
    current.record_own(kind, value)
    state.persist(VoteRecord(kind, state.epoch, current.view, *value))
    return sign_own(state, current, kind, value)


def sign_own(state: State, current: Round, kind: VoteKind, value: Value) -> bytes:
    """Sign a recorded vote and count it. Return the signature.

    The node also counts its own votes again after a restart (P5), because a quorum may need them. For example, if one
    of four validators is faulty, a quorum needs all three others.
    """
    assert state.me is not None
    signature = state.signer.sign(signed_bytes(state, kind, current.view, value))
    current.tally(kind).add(state.me, value, signature, verified=True)
    try_certificate(state, current, kind, value)
    return signature


def cast(state: State, current: Round, kind: VoteKind, value: Value) -> None:
    """Vote: write the vote to the journal, then broadcast it."""
    before = len(state.out)
    signature = record_vote(state, current, kind, value)
    assert len(state.out) > before, "a vote was not put into the journal"
    state.broadcast(Vote(kind, state.epoch, current.view, *value, signature))


def own_vote(state: State, current: Round, kind: VoteKind, value: Value) -> Vote:
    """Return a recorded vote, to send it again. Signing is deterministic, so the bytes are the same as before."""
    signature = state.signer.sign(signed_bytes(state, kind, current.view, value))
    return Vote(kind, state.epoch, current.view, *value, signature)


def count_vote(state: State, current: Round, signer: int, vote: Vote) -> bool:
    """Count a validator's vote, and report evidence if it conflicts with an earlier one.

    Return True if the vote is new.
    """
    tally = current.tally(vote.kind)
    is_new = tally.add(signer, vote.value, vote.signature)
    if not is_new and tally.ballots[signer].value != vote.value:
        find_conflict(state, current, signer, vote, vote.kind)
    excluded = _EXCLUDES.get(vote.kind)
    if excluded is not None and excluded in current.tallies:
        find_conflict(state, current, signer, vote, excluded)
    if is_new:
        try_certificate(state, current, vote.kind, vote.value)
    return is_new


def find_conflict(state: State, current: Round, signer: int, vote: Vote, kind: VoteKind) -> None:
    """Report a vote that conflicts with the validator's earlier vote of this `kind` in the same view.

    Both signatures must be valid, so that the two votes prove the fault to others.
    """
    ballot = current.tally(kind).ballots.get(signer)
    if ballot is None or signer in current.accused:
        return
    new = SignedVote(vote.kind, *vote.value, vote.signature)
    old = SignedVote(kind, *ballot.value, ballot.signature)
    assert conflict(old, new) is not None, "these two votes are legal"
    if all(_is_valid(state, current.view, signer, one) for one in (old, new)):
        current.accused[signer] = None
        evidence = make_evidence(state.validators, current.view, signer, old, new)
        state.fault(state.validators.public_keys[signer], "it signed two conflicting votes", evidence)


def _is_valid(state: State, view: int, signer: int, vote: SignedVote) -> bool:
    message = signed_bytes(state, vote.kind, view, (vote.parent_view, vote.digest))
    return state.scheme.verify(state.validators.public_keys[signer], message, vote.signature)


def try_certificate(state: State, current: Round, kind: VoteKind, value: Value) -> None:
    """R4, R5, R6: form a certificate if there is a quorum of matching votes.

    Signatures are verified only now, and only as many as the quorum needs.
    """
    tally = current.tally(kind)
    if kind in current.certificates or not guards.is_quorum(state, tally.count(value)):
        return
    signers = _valid_signers(state, current, kind, value, tally)
    if not guards.is_quorum(state, len(signers)):
        return
    signatures = tuple(tally.ballots[signer].signature for signer in signers)
    validators = state.validators
    certificate = Certificate(
        kind, validators.chain_id, state.epoch, current.view, *value, validators.size, tuple(signers), signatures
    )
    keep_certificate(state, certificate)


def _valid_signers(state: State, current: Round, kind: VoteKind, value: Value, tally: Tally) -> list[int]:
    message = signed_bytes(state, kind, current.view, value)
    keys, verify = state.validators.public_keys, state.scheme.verify
    signers, removed = tally.verify(
        value, state.validators.quorum, lambda signer, signature: verify(keys[signer], message, signature)
    )
    for signer in removed:
        state.fault(keys[signer], f"the signature of its {kind.name.lower()} vote is not valid")
    return signers


def accept_certificate(state: State, sender: bytes, certificate: Certificate) -> None:
    """Verify a certificate from a peer, and keep it if it is new. Its view may be far ahead of this node's."""
    if not guards.is_certificate_in_window(state, certificate):
        return
    current = state.rounds.get(certificate.view)
    known = None if current is None else current.certificates.get(certificate.kind)
    if known is not None and known.value == certificate.value:
        return
    try:
        verify(state, current, certificate)
    except InvalidCertificate as refusal:
        state.fault(sender, f"its certificate is not valid: {refusal.reason}")
        return
    keep_certificate(state, certificate)


def verify(state: State, current: Round | None, certificate: Certificate) -> None:
    """Raise InvalidCertificate unless a certificate is valid.

    Signatures that this node has already verified as votes are not verified again.
    """
    tally = None if current is None else current.tallies.get(certificate.kind)
    known = {} if tally is None else tally.ballots

    def is_known(signer: int, signature: bytes) -> bool:
        ballot = known.get(signer)
        if ballot is None or not ballot.verified:
            return False
        return ballot.value == certificate.value and ballot.signature == signature

    verify_certificate(certificate, state.validators, state.scheme, is_known)


def keep_certificate(state: State, certificate: Certificate) -> None:
    """Store a valid certificate in its round and in the journal. `core.progress` applies the rules to it."""
    current = state.round(certificate.view)
    known = current.certificates.get(certificate.kind)
    if known is not None and known.value != certificate.value:
        raise SafetyViolation(f"two {certificate.kind.name.lower()} certificates in view {certificate.view}")
    excluded = _EXCLUDES.get(certificate.kind)
    if excluded is not None and excluded in current.certificates:
        raise SafetyViolation(f"view {certificate.view} is nullified and finalized: too many validators are faulty")
    current.certificates[certificate.kind] = certificate
    state.persist(CertificateRecord(certificate))
    state.formed.append(certificate)
    state.dirty = True


def on_vote(state: State, sender: bytes, vote: Vote) -> None:
    """Count a vote, if its view is near this node's view.

    If the sender lags behind, send it a certificate (R9). If this node lags behind, ask the sender for certificates.
    """
    if not repair.is_this_epoch(state, sender, vote.epoch):
        return
    signer = state.validators.index_of(sender)
    if signer is None:
        state.fault(sender, "it voted, but is not a validator of this epoch")
        return
    state.last_message_ns[signer] = state.now_ns
    if not guards.is_vote_in_window(state, vote.view):
        repair.on_vote_outside(state, sender, vote.view)
        return
    current = state.round(vote.view)
    count_vote(state, current, signer, vote)
    if vote.kind is VoteKind.NULLIFY and vote.view == state.view and signer == state.validators.leader(vote.view):
        state.dirty = True
    if vote.view < state.view:
        repair.answer_stale(state, sender, current)
