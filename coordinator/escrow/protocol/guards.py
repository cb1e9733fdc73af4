"""The conditions of the protocol's rules. Each function returns whether its condition holds.

H1 to H5 are the rules of the hub, P1, P2 and P5 those of a region: see `coordinator.escrow`. Tests replace one
condition at a time and check that the protocol then fails.
"""

from __future__ import annotations

from collections.abc import Sequence

from coordinator.escrow.protocol.records import HubRecord, RegionRecord, RegionState
from coordinator.escrow.protocol.types import HEIGHT_MAX, Outcome, SettlementId, Verdict


def deadline_in_bounds(height: int, deadline_height: int, shortest: int, longest: int) -> bool:
    """H1: the deadline is at least `shortest` and at most `longest` blocks away."""
    return height + shortest <= deadline_height <= height + longest


def balanced(amounts: Sequence[int]) -> bool:
    """H1: the legs of an asset sum to zero."""
    return sum(amounts) == 0


def covered(exposure: int, limit: int) -> bool:
    """H1: the region would owe no more than its collateral allows."""
    return exposure <= limit


def is_new(known_bodies: Sequence[bytes], body_digest: bytes) -> bool:
    """H1: no known settlement has the same content. The comparison ignores the signatures."""
    return body_digest not in known_bodies


def comes_from(chain_id: bytes, expected: bytes) -> bool:
    """H2, P1, P2: the event comes from the expected chain."""
    return chain_id == expected


def same_opening(open_digest: bytes, expected: bytes) -> bool:
    """H2, P2: the event is about the expected OPEN message. A fork could reuse the id for another settlement."""
    return open_digest == expected


def epoch_provable(certificate_epoch: int, known_epoch: int) -> bool:
    """H2: the certificate is from the region's current or previous epoch, as far as the hub knows."""
    return known_epoch - 1 <= certificate_epoch <= known_epoch


def in_time(height: int, deadline_height: int) -> bool:
    """H3: a YES at this height still counts. A YES exactly at the deadline is in time."""
    return height <= deadline_height


def expired(height: int, deadline_height: int) -> bool:
    """H4: the deadline has passed. The first block after the deadline ends the settlement."""
    return height > deadline_height


def unanimous(record: HubRecord) -> bool:
    """H3: every participant voted YES in time."""
    return all(
        vote is not None and vote.verdict is Verdict.YES and in_time(vote.height, record.deadline_height)
        for vote in record.votes
    )


def contradicts(earlier: Verdict, later: Verdict) -> bool:
    """H2: the verdicts differ. An honest region never votes both YES and NO."""
    return earlier is not later


def closable(record: HubRecord, height: int, frozen: Sequence[str] = (), grace_blocks: int = HEIGHT_MAX) -> bool:
    """H5: the settlement is decided, and its deadline has passed, so nobody can replay its OPEN message.

    After a COMMIT, all participants except frozen ones must also have applied the decision. The hub waits for them
    until `grace_blocks` blocks after the deadline.
    """
    if record.outcome is None or not expired(height, record.deadline_height):
        return False
    pairs = zip(record.participants, record.applied, strict=True)
    applied = all(done or name in frozen for name, done in pairs)
    return applied or record.outcome is Outcome.ABORT or expired(height, record.deadline_height + grace_blocks)


def may_open(signer: str, openers: Sequence[str]) -> bool:
    """H1: the submitter is on the debited region's list of trusted submitters.

    The hub cannot check the payers' signatures, so it relies on the submitter to do that.
    """
    return signer in openers


def below(sid: SettlementId, watermark: SettlementId | None) -> bool:
    """P1: the hub has closed this settlement. All settlements with ids up to `watermark` are closed."""
    return watermark is not None and sid <= watermark


def is_known(record: RegionRecord | None) -> bool:
    """P1: the region has voted on the settlement or knows that it was aborted."""
    return record is not None


def takes_part(region: str, participants: Sequence[str]) -> bool:
    """P1, P2: the region takes part in the settlement.

    Without this check, anyone could halt the region or fill its state by relaying the settlements of other regions.
    """
    return region in participants


def affordable(free: int, credit_limit: int, debit: int) -> bool:
    """P1: the account's balance and credit limit cover the debit."""
    return free + credit_limit >= debit


def is_applied(record: RegionRecord | None) -> bool:
    """P2: the region has applied the decision."""
    return record is not None and record.state in (RegionState.COMMITTED, RegionState.ABORTED)


def may_commit(record: RegionRecord | None) -> bool:
    """P2: the region voted YES, so its debits are in escrow."""
    return record is not None and record.state is RegionState.YES


def awaits_vote(record: HubRecord, region: str) -> bool:
    """P5: the hub lacks the region's vote. A restored region must not get an OPEN on which it has voted before."""
    return record.outcome is None and record.votes[record.participants.index(region)] is None


def is_lost(record: RegionRecord | None) -> bool:
    """P5: the region has neither applied a committed settlement, nor holds its debits in escrow."""
    return record is None or record.state not in (RegionState.YES, RegionState.COMMITTED)


def pruned_nothing(checked: SettlementId | None, watermark: SettlementId | None) -> bool:
    """P5: the watermark has not moved since the validators checked their ledgers, so no record was deleted since."""
    return checked == watermark


def prunable(record: RegionRecord, watermark: SettlementId) -> bool:
    """The region may delete the record: the hub has closed the settlement, and the region awaits no decision."""
    return record.sid <= watermark and record.state is not RegionState.YES
