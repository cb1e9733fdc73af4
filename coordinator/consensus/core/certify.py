"""R4: asks the application whether a notarized block is valid, then votes to finalize it and enters the next view.

See `coordinator.consensus` for the numbered rules (R) and pitfalls (P), the kinds of votes, and the cited sources.
"""

from __future__ import annotations

from collections.abc import Sequence

from coordinator.consensus.core import guards, nullify, repair, view_entry, voting
from coordinator.consensus.core.state import STORED_PAYLOADS, Block, State
from coordinator.consensus.effects import Certify
from coordinator.consensus.errors import SafetyViolation
from coordinator.consensus.inputs import Certified, PayloadStored
from coordinator.consensus.journal import CertifiedRecord
from coordinator.consensus.signing import VoteKind


def is_certified(state: State, digest: bytes) -> bool | None:
    """Return the application's verdict on a block, or None if it is not known yet."""
    if digest == state.delivered.digest:
        return True
    block = state.blocks.get(digest)
    return None if block is None else block.verdict


def advance_notarized(state: State) -> None:
    """R4: act on the application's verdicts on notarized blocks.

    This includes blocks from views that this node left long ago (R5), and from views that it voted to nullify (P4).
    """
    for view in list(state.uncertified):
        certificate = state.rounds[view].notarization
        assert certificate is not None
        verdict = is_certified(state, certificate.digest)
        if verdict is None:
            adopt_proposed(state, view, certificate.digest)
            request(state, certificate.digest, state.keys_of(certificate.signers))
            continue
        del state.uncertified[view]
        state.dirty = True
        if verdict:
            finalize_vote(state, view)
            view_entry.enter(state, view + 1)
        else:
            nullify.nullify(state, view)


def adopt_proposed(state: State, view: int, digest: bytes) -> None:
    """Take the header of a notarized block from the view's proposal.

    Do nothing if this node has no proposal, or a proposal for a different block.
    """
    proposal = state.rounds[view].proposal
    if proposal is not None and proposal.header.digest == digest:
        state.add_block(proposal.header)


def finalize_vote(state: State, view: int) -> None:
    """R4: vote to finalize the valid block, unless the view is already final or this node voted to nullify it.

    The vote is always for the notarized block, even if a faulty leader sent this node a different proposal. Source:
    Simplex (Chan, Pass 2023); commonware `construct_finalize`.
    """
    current = state.round(view)
    certificate = current.notarization
    assert certificate is not None
    if guards.may_vote(state, view) and guards.may_finalize(current):
        voting.cast(state, current, VoteKind.FINALIZE, certificate.value)


def request(state: State, digest: bytes, candidates: Sequence[bytes]) -> None:
    """Ask the application to check a block. If the header or payload is missing, request it from a peer first.

    Ancestors come first (P8): the application must execute a block's parent before it can check the block.
    """
    while True:
        block = state.blocks.get(digest)
        if block is None:
            repair.ask_block(state, digest, candidates)
            return
        if is_certified(state, block.header.parent_digest):
            _request_verdict(state, block, candidates)
            return
        digest = block.header.parent_digest
        parent = state.blocks.get(digest)
        if parent is not None and parent.verdict is False:
            return


def _request_verdict(state: State, block: Block, candidates: Sequence[bytes]) -> None:
    if not block.stored:
        repair.ask_payload(state, block.header.payload_digest, candidates, state.config.delta_ns)
    elif block.own:
        set_verdict(state, block, True)
    elif not block.asked:
        block.asked = True
        state.out.append(Certify(block.header))


def on_certified(state: State, answer: Certified) -> None:
    """Record the application's verdict. Ignore late verdicts on blocks that are delivered already."""
    block = state.blocks.get(answer.digest)
    if block is None:
        return
    if block.verdict is not None and block.verdict != answer.ok:
        raise SafetyViolation(f"the application changed its verdict on block {answer.digest.hex()}")
    if block.verdict is None:
        set_verdict(state, block, answer.ok)


def set_verdict(state: State, block: Block, ok: bool) -> None:
    """Keep a verdict and write it to the journal."""
    block.verdict = ok
    state.persist(CertifiedRecord(block.header, ok))
    state.dirty = True


def on_payload_stored(state: State, stored: PayloadStored) -> None:
    """Remember that a payload is durable. Only then may this node vote for the payload's block."""
    remember_payload(state, stored.digest)
    for block in state.blocks.values():
        if block.header.payload_digest == stored.digest and not block.stored:
            block.stored = True
            state.dirty = True


def remember_payload(state: State, digest: bytes) -> None:
    """Remember the digest of a stored payload. If there are too many, forget the oldest."""
    state.stored_payloads[digest] = None
    if len(state.stored_payloads) > STORED_PAYLOADS:
        del state.stored_payloads[next(iter(state.stored_payloads))]
