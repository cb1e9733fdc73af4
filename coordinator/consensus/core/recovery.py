"""Replays the journal after a restart, and compacts it by dropping the records that are no longer needed.

See `coordinator.consensus` for the numbered rules (R) and pitfalls (P), the kinds of votes, and the cited sources.
"""

from __future__ import annotations

from coordinator.consensus.core import guards, propose, rejoin, voting
from coordinator.consensus.core.round import Round, Value
from coordinator.consensus.core.state import State
from coordinator.consensus.journal import (
    ERA_VIEWS,
    CertificateRecord,
    CertifiedRecord,
    FloorRecord,
    PledgeRecord,
    Record,
    VoteRecord,
)
from coordinator.consensus.messages import Proposal
from coordinator.consensus.signing import VoteKind


def replay(state: State, records: tuple[Record, ...]) -> None:
    """Restore votes first, then certificates and blocks. The replay writes no records and sends no messages.

    Blocks that were found valid before the restart are checked again, because the application may have lost the results
    of executing them (P8). An invalid block stays invalid. Votes and certificates up to the last final view are
    skipped, because nobody votes in those views any more.
    """
    votes = [record for record in records if isinstance(record, VoteRecord)]
    state.later_votes = [vote for vote in votes if vote.epoch > state.epoch]
    for vote in votes:
        if vote.epoch == state.epoch and vote.view > state.final_view:
            state.round(vote.view).record_own(vote.kind, (vote.parent_view, vote.digest))
    for record in records:
        if isinstance(record, CertifiedRecord):
            restore_block(state, record)
        elif isinstance(record, CertificateRecord):
            restore_certificate(state, record)
        elif isinstance(record, FloorRecord):
            rejoin.restore(state, record)
        elif isinstance(record, PledgeRecord):
            state.pledge = record
    recount_own_votes(state)
    state.out.clear()


def restore_block(state: State, record: CertifiedRecord) -> None:
    """Restore a block that the application has checked. Its payload is durable."""
    if record.header.epoch != state.epoch:
        return
    block = state.add_block(record.header)
    if block is not None:
        block.stored, block.was_valid = True, record.ok
        if not record.ok:
            block.verdict = False


def restore_certificate(state: State, record: CertificateRecord) -> None:
    """Restore a certificate. `core.progress` applies the rules to it once the node starts."""
    certificate = record.certificate
    if certificate.epoch == state.epoch and certificate.view > state.final_view:
        voting.keep_certificate(state, certificate)
    elif certificate.epoch > state.epoch and certificate.view % ERA_VIEWS == 0:
        # No running node may have this certificate, because it was put together from files.
        state.later_agreements.append(certificate)


def recount_own_votes(state: State) -> None:
    """Count this node's own votes again (P5).

    A restart clears the vote counts. If all validators restarted and none counted its own votes again, the chain could
    stall forever.
    """
    if state.me is None:
        return
    for view in sorted(state.rounds):
        current = state.rounds[view]
        for kind, value in current.own_votes():
            signature = voting.sign_own(state, current, kind, value)
            if kind is VoteKind.NOTARIZE and state.validators.leader(view) == state.me:
                restore_proposal(state, current, value, signature)


def restore_proposal(state: State, current: Round, value: Value, signature: bytes) -> None:
    """Restore this node's own proposal, so that it can be sent again."""
    parent_view, digest = value
    header = state.header_by_digest(digest)
    if header is not None:
        unsigned = Proposal(state.epoch, current.view, parent_view, header, signature)
        current.proposal = propose.signed_proposal(state, unsigned, signature)


def replay_later_votes(state: State) -> None:
    """When an epoch begins, restore any votes that this node had already cast in that epoch before a crash."""
    for vote in state.later_votes:
        if vote.epoch == state.epoch:
            state.round(vote.view).record_own(vote.kind, (vote.parent_view, vote.digest))
    state.later_votes = [vote for vote in state.later_votes if vote.epoch > state.epoch]
    mark = len(state.out)
    agreements = state.later_agreements
    state.later_agreements = []
    for certificate in agreements:
        restore_certificate(state, CertificateRecord(certificate))
    recount_own_votes(state)
    del state.out[mark:]


def view_to_enter(state: State) -> int:
    """Return the highest view in which this node has voted. After a restart, it must not enter a lower one."""
    return max((view for view, current in state.rounds.items() if current.own_votes()), default=0)


def checkpoint(state: State) -> tuple[Record, ...]:
    """Return a journal that restores this node's present state. The host can store it in place of the old journal."""
    records: list[Record] = []
    if state.rejoin_nonce is not None:
        records.append(FloorRecord(state.epoch, state.floor, state.rejoin_nonce, state.rejoin_next_epoch_too))
    for view in sorted(state.rounds):
        current = state.rounds[view]
        records += [VoteRecord(kind, state.epoch, view, *value) for kind, value in current.own_votes()]
        records += [CertificateRecord(certificate) for certificate in current.certificates.values()]
    records += state.later_votes
    records += map(CertificateRecord, state.later_agreements)
    pledge = state.pledge
    if pledge is not None and (guards.is_bound_by_pledge(state) or state.delivered.height <= pledge.plan.header.height):
        records.append(pledge)
    for block in state.blocks.values():
        if block.verdict is not None:
            records.append(CertifiedRecord(block.header, block.verdict))
        elif block.was_valid:
            records.append(CertifiedRecord(block.header, True))
    return tuple(records)
