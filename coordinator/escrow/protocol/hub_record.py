"""The hub's side of the escrow protocol: the rules H1 to H5 as pure functions.

Each function reads the hub's state (the books) and returns the changes to write, or raises InvalidSettlement. `height`
is always the height of the hub block that is being executed. After a block's transactions, call `end_of_block`
repeatedly and apply each result. Stop when it returns None.

A frozen region is one whose chain has contradicted itself. The hub accepts no more receipts from such a region.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import replace

from coordinator.escrow.protocol import guards
from coordinator.escrow.protocol.admission import check_netting, check_payment, next_sid
from coordinator.escrow.protocol.books import HubBooks, RegionEntry
from coordinator.escrow.protocol.errors import InvalidSettlement
from coordinator.escrow.protocol.proofs import ProvenEvent, ProvenFork
from coordinator.escrow.protocol.records import Change, HubRecord, HubTransition, Vote
from coordinator.escrow.protocol.renetting import claims, collateral_owner, without
from coordinator.escrow.protocol.types import (
    HUB,
    Closed,
    Decided,
    Kind,
    Leg,
    Open,
    Opened,
    Opening,
    Outcome,
    Reason,
    Receipt,
    Replaced,
    SettlementId,
    Verdict,
    decode_event,
    decode_open,
    seal,
)

NOTHING = HubTransition()


def open_payment(books: HubBooks, encoded: bytes, height: int, signer: str = "") -> HubTransition:
    """H1: open a payment that account owners signed. `signer` is the submitter (empty in the simulator)."""
    opening = decode_open(encoded)
    check_payment(books, opening, height, signer)
    return _opened(opening, next_sid(books, height), height, signer)


def open_netting(books: HubBooks, nonce: bytes, legs: tuple[Leg, ...], height: int) -> HubTransition:
    """H1: open the netting of an interval, without regions that are frozen or not active."""
    regions = sorted({leg.region for leg in legs if leg.region != HUB})
    absent = [name for name in regions if not takes_part(books.region(name))]
    opening = _netting(books, nonce, without(legs, absent), height, None)
    check_netting(books, opening, height)
    return _opened(opening, next_sid(books, height), height)


def takes_part(entry: RegionEntry | None) -> bool:
    """Return whether a region is active and not frozen."""
    return entry is not None and entry.active and not entry.frozen


def _netting(books: HubBooks, nonce: bytes, legs: tuple[Leg, ...], height: int, replaces: Replaced | None) -> Opening:
    deadline = height + books.parameters.netting_window_blocks
    return seal(Open(books.chain_id, nonce, Kind.NETTING, deadline, legs, replaces))


def _opened(opening: Opening, sid: SettlementId, height: int, signer: str = "") -> HubTransition:
    count = len(opening.open.participants)
    record = HubRecord(sid, opening, (None,) * count, (False,) * count, signer=signer)
    transition = HubTransition(records=(record,), events=(Opened(sid, opening),))
    return transition if count else _merged(transition, _commit(record, height))


def accept_receipt(books: HubBooks, proven: ProvenEvent, height: int) -> HubTransition:
    """H2: record a region's vote, or its confirmation that it applied the decision."""
    receipt = decode_event(proven.event)
    if not isinstance(receipt, Receipt):
        raise InvalidSettlement("H2", "the proven event is not a receipt; relay only receipts to the hub")
    _check_origin(books, proven, receipt)
    if guards.below(receipt.sid, books.watermark):
        return NOTHING
    record = books.record(receipt.sid)
    if record is None:
        raise InvalidSettlement("H2", f"settlement {receipt.sid} is not open here; relay receipts of open settlements")
    if not guards.same_opening(receipt.open_digest, record.opening.digest):
        raise InvalidSettlement(
            "H2", f"the receipt comes from a fork: it is about another OPEN with the same id, {receipt.sid}"
        )
    if receipt.region not in record.participants:
        raise InvalidSettlement("H2", f"{receipt.region} has no leg in {receipt.sid}, so it has no vote")
    place = record.participants.index(receipt.region)
    if receipt.verdict is Verdict.APPLIED:
        return _count_applied(record, place)
    return _count_verdict(books, record, place, Vote(receipt.verdict, height))


def _check_origin(books: HubBooks, proven: ProvenEvent, receipt: Receipt) -> None:
    entry = books.region(receipt.region)
    if entry is None:
        raise InvalidSettlement("H2", f"{receipt.region} is not registered; register it first")
    if not guards.comes_from(proven.chain_id, entry.chain_id):
        raise InvalidSettlement("H2", f"the receipt was not finalized by the chain of {receipt.region}")
    if not guards.comes_from(receipt.hub_chain_id, books.chain_id):
        raise InvalidSettlement("H2", "the receipt is for another hub; relay it to that hub")
    if entry.frozen:
        raise InvalidSettlement(
            "H2", f"{receipt.region} is frozen because its chain contradicted itself; its receipts do not count"
        )
    if not guards.epoch_provable(proven.epoch, entry.epoch):
        raise InvalidSettlement(
            "H2",
            f"the certificate is from epoch {proven.epoch}, "
            f"but the hub's light client of {receipt.region} is at epoch {entry.epoch}; "
            "relay the epoch boundaries first, or use a more recent certificate",
        )
    if receipt.epoch > proven.epoch:
        raise InvalidSettlement(
            "H2", f"a certificate from epoch {proven.epoch} cannot prove a receipt from the later epoch {receipt.epoch}"
        )


def _count_applied(record: HubRecord, place: int) -> HubTransition:
    if record.outcome is None:
        raise InvalidSettlement("H2", f"{record.sid} is not decided, so no region can have applied a decision")
    if record.applied[place]:
        return NOTHING
    applied = (*record.applied[:place], True, *record.applied[place + 1 :])
    return HubTransition(records=(replace(record, applied=applied),))


def _count_verdict(books: HubBooks, record: HubRecord, place: int, vote: Vote) -> HubTransition:
    earlier = record.votes[place]
    if earlier is not None:
        conflict = guards.contradicts(earlier.verdict, vote.verdict)
        return HubTransition(frozen=(record.participants[place],)) if conflict else NOTHING
    record = replace(record, votes=(*record.votes[:place], vote, *record.votes[place + 1 :]))
    if record.outcome is None and vote.verdict is Verdict.NO:
        return _abort(books, record, Reason.VOTED_NO, vote.height)
    if record.outcome is None and guards.unanimous(record) and not _has_frozen(books, record):
        return _commit(record, vote.height)
    return HubTransition(records=(record,))


def freeze(books: HubBooks, fork: ProvenFork, region: str) -> HubTransition:
    """H2: freeze a region whose chain finalized two histories. Its open settlements abort when the block ends."""
    entry = books.region(region)
    if entry is None or not guards.comes_from(fork.chain_id, entry.chain_id):
        raise InvalidSettlement("H2", f"the conflicting blocks are not from {region}; name the region that forked")
    return NOTHING if entry.frozen else HubTransition(frozen=(region,))


def end_of_block(books: HubBooks, height: int) -> HubTransition | None:
    """H4, H5: abort or close the next settlements that are due at the end of this block. Return None if none are."""
    for record in _records(books, books.due(height)):
        if guards.expired(height, record.deadline_height):
            return _abort(books, record, Reason.DEADLINE, height)
        if _has_frozen(books, record):
            return _abort(books, record, Reason.FROZEN, height)
    return _close(books, height)


def _commit(record: HubRecord, height: int) -> HubTransition:
    """H3: commit, and move money on the hub's own accounts."""
    content = record.opening.open
    positions, accounts = [], []
    for leg in content.legs:
        if leg.region != HUB:
            positions.append(Change(leg.region, leg.asset, leg.amount))
            continue
        positions.append(Change(collateral_owner(leg.account) or HUB, leg.asset, leg.amount))
        accounts.append(Change(leg.account.decode(), leg.asset, leg.amount))
    return HubTransition(
        records=(replace(record, outcome=Outcome.COMMIT, reason=Reason.ALL_YES, decided_height=height),),
        positions=tuple(positions),
        accounts=tuple(accounts),
        released=(content.nonce,) if content.kind is Kind.NETTING else (),
        claims=claims(content.legs),
        events=(Decided(record.sid, record.opening.digest, Outcome.COMMIT, record.participants),),
    )


def _abort(books: HubBooks, record: HubRecord, reason: Reason, height: int) -> HubTransition:
    """H4: abort. A netting is opened again at once, without the regions that prevented the COMMIT."""
    content = record.opening.open
    transition = HubTransition(
        records=(replace(record, outcome=Outcome.ABORT, reason=reason, decided_height=height),),
        events=(Decided(record.sid, record.opening.digest, Outcome.ABORT, record.participants),),
    )
    if content.kind is not Kind.NETTING:
        return transition
    legs = without(content.legs, _excluded(books, record, height))
    replaces = Replaced(record.sid, record.opening.digest)
    again = _netting(books, content.nonce, legs, height, replaces)
    return _merged(transition, _opened(again, next_sid(books, height), height))


def _excluded(books: HubBooks, record: HubRecord, height: int) -> tuple[str, ...]:
    """Return the regions that voted NO, are frozen or inactive, or have not voted by the deadline."""
    late = guards.expired(height, record.deadline_height)
    excluded = []
    for name, vote in zip(record.participants, record.votes, strict=True):
        refused = vote is not None and vote.verdict is not Verdict.YES
        missing = late and (vote is None or not guards.in_time(vote.height, record.deadline_height))
        if refused or missing or not takes_part(books.region(name)):
            excluded.append(name)
    return tuple(excluded)


def _close(books: HubBooks, height: int) -> HubTransition | None:
    """H5: close all settlements that can be closed, and raise the watermark.

    The watermark is the id up to which all settlements are closed.
    """
    grace = books.parameters.window_max_blocks
    closed = {
        record.sid: None
        for record in _records(books, books.closing(height))
        if guards.closable(record, height, _frozen(books, record), grace)
    }
    if not closed:
        return None
    left = [sid for sid in books.unclosed() if sid not in closed]
    watermark = left[0].predecessor if left else books.last_sid
    assert watermark is not None, "a settlement was closed, so at least one was opened"
    pruned = tuple(sorted(closed))
    if watermark < pruned[0]:
        return HubTransition(pruned=pruned)
    return HubTransition(pruned=pruned, watermark=watermark, events=(Closed(watermark),))


def _records(books: HubBooks, sids: Iterable[SettlementId]) -> Iterator[HubRecord]:
    for sid in sids:
        record = books.record(sid)
        assert record is not None, f"{sid} is listed and has no record"
        yield record


def _has_frozen(books: HubBooks, record: HubRecord) -> bool:
    return bool(_frozen(books, record))


def _frozen(books: HubBooks, record: HubRecord) -> tuple[str, ...]:
    entries = [books.region(name) for name in record.participants]
    return tuple(entry.name for entry in entries if entry is not None and entry.frozen)


def _merged(first: HubTransition, second: HubTransition) -> HubTransition:
    """Combine two transitions in the given order. `first` must contain only records and events."""
    return replace(
        second,
        records=(*first.records, *second.records),
        events=(*first.events, *second.events),
    )
