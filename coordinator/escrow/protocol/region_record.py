"""A region's side of the escrow protocol: the rules P1 to P3 and P5 of `coordinator.escrow` as pure functions.

Each function reads the region's state (the books) and returns the changes to write. `moment` is the region's block that
is being executed. No rule reads a clock. After the region votes YES on a settlement, the money stays locked until the
region receives the hub's decision (P3).
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, replace

from coordinator.escrow.protocol import guards
from coordinator.escrow.protocol.books import RegionBooks
from coordinator.escrow.protocol.errors import InvalidSettlement, RegionHalted
from coordinator.escrow.protocol.proofs import ProvenEvent
from coordinator.escrow.protocol.records import (
    Movement,
    MovementKind,
    RegionRecord,
    RegionState,
    RegionTransition,
)
from coordinator.escrow.protocol.types import (
    AMOUNT_MAX,
    NEUTRAL,
    Closed,
    Committed,
    Decided,
    Kind,
    Leg,
    Opened,
    Opening,
    Outcome,
    Receipt,
    SettlementId,
    Verdict,
    authorisation_bytes,
    decode_event,
)

NOTHING = RegionTransition()


@dataclass(frozen=True, slots=True)
class Moment:
    """The block that the region is executing."""

    height: int
    epoch: int


def on_hub_event(books: RegionBooks, proven: ProvenEvent, moment: Moment) -> RegionTransition:
    """Process a finalized event of the hub. Anyone may relay events, in any order and more than once."""
    if not guards.comes_from(proven.chain_id, books.hub_chain_id):
        raise InvalidSettlement("P1", "the event was not finalized by the hub of this region")
    event = decode_event(proven.event)
    match event:
        case Opened(sid, opening):
            if sid.height != proven.height:
                raise InvalidSettlement(
                    "P1", f"the settlement id {sid} must begin with the height of its hub block, {proven.height}"
                )
            return prepare(books, sid, opening, moment)
        case Decided():
            return apply_decision(books, event, moment)
        case Closed(watermark):
            return advance_watermark(books, watermark)
        case Receipt():
            raise InvalidSettlement("P2", "the event is a receipt; regions accept only OPENs, decisions and watermarks")


def prepare(books: RegionBooks, sid: SettlementId, opening: Opening, moment: Moment) -> RegionTransition:
    """P1: vote YES and lock the debits, or vote NO.

    If funds are short, the region votes NO at once. If the region waited for funds instead, two settlements could each
    wait for money that the other one has locked.
    """
    content = opening.open
    if not guards.comes_from(content.hub_chain_id, books.hub_chain_id):
        raise InvalidSettlement("P1", "the OPEN is meant for another hub")
    if not guards.takes_part(books.region, content.participants):
        raise InvalidSettlement("P1", f"{books.region} has no leg in {sid}; relay the OPEN to its participants")
    if guards.below(sid, books.watermark) or guards.is_known(books.record(sid)):
        return NOTHING
    released = NOTHING
    if content.replaces is not None:
        aborted = Decided(content.replaces.sid, content.replaces.open_digest, Outcome.ABORT, content.participants)
        released = apply_decision(books, aborted, moment)
    legs = content.legs_of(books.region)
    record = RegionRecord(sid, opening.digest, RegionState.NO, Verdict.NO, moment.epoch)
    locks: tuple[Movement, ...] = ()
    if _agrees(books, opening, legs, released.movements):
        record = replace(
            record,
            state=RegionState.YES,
            verdict=Verdict.YES,
            in_doubt_since=moment.height,
            kind=content.kind,
            nonce=content.nonce,
            legs=legs,
        )
        locks = _movements(MovementKind.LOCK, sid, legs, -1)
    return replace(
        released,
        records=(*released.records, record),
        movements=(*released.movements, *locks),
        events=(*released.events, *receipts(books, record)),
    )


def _agrees(books: RegionBooks, opening: Opening, legs: tuple[Leg, ...], refunds: tuple[Movement, ...]) -> bool:
    """Return whether the region can vote YES.

    Each of its legs must be authorised and refer to a valid account. No leg may exceed the account's funds and credit,
    or overflow its balance.
    """
    return all(
        books.accepts(leg.account, leg.asset) and _authorised(books, opening, leg) and _fits(books, leg, refunds)
        for leg in legs
    )


def _authorised(books: RegionBooks, opening: Opening, leg: Leg) -> bool:
    """Return whether a leg is authorised.

    In a payment, each debit needs the account owner's signature. In a netting, the leg must equal what this region has
    computed.
    """
    content = opening.open
    if content.kind is Kind.NETTING:
        return leg.account == NEUTRAL and books.expected_amount(content.nonce, leg.account, leg.asset) == leg.amount
    if leg.amount > 0:
        return True
    message = authorisation_bytes(opening.body_digest)
    return any(
        books.authorises(leg.account, message, item.signature)
        for item in content.authorisations
        if (item.region, item.account) == (leg.region, leg.account)
    )


def _fits(books: RegionBooks, leg: Leg, refunds: tuple[Movement, ...]) -> bool:
    refunded = sum(item.amount for item in refunds if (item.account, item.asset) == (leg.account, leg.asset))
    free = books.free(leg.account, leg.asset)
    if leg.amount < 0:
        return guards.affordable(free + refunded, books.credit_limit(leg.account, leg.asset), -leg.amount)
    return free + books.pending(leg.account, leg.asset) + leg.amount <= AMOUNT_MAX


def apply_decision(books: RegionBooks, decided: Decided, moment: Moment) -> RegionTransition:
    """P2: apply the hub's decision. A repeated decision changes nothing."""
    if not guards.takes_part(books.region, decided.participants):
        raise InvalidSettlement("P2", f"{books.region} has no leg in {decided.sid}; relay it to participants")
    record = books.record(decided.sid)
    if record is None and guards.below(decided.sid, books.watermark):
        return NOTHING
    if record is not None and not guards.same_opening(decided.open_digest, record.open_digest):
        raise InvalidSettlement(
            "P2", f"the decision comes from a fork: it is about another OPEN with the same id, {decided.sid}"
        )
    wanted = RegionState.COMMITTED if decided.outcome is Outcome.COMMIT else RegionState.ABORTED
    if guards.is_applied(record):
        if record is not None and record.state is not wanted:
            outcomes = f"{record.state.name} here and {decided.outcome.name} on the hub"
            raise RegionHalted(f"{decided.sid} is {outcomes}; audit both chains")
        return NOTHING
    if decided.outcome is Outcome.COMMIT:
        return _commit(books, record, decided, moment)
    return _abort(books, record, decided, moment)


def _commit(books: RegionBooks, record: RegionRecord | None, decided: Decided, moment: Moment) -> RegionTransition:
    if record is None or not guards.may_commit(record):
        vote = "has not voted on it" if record is None else "voted NO"
        raise RegionHalted(f"the hub committed {decided.sid}, but this region {vote}; audit both chains")
    done = replace(record, state=RegionState.COMMITTED, applied_epoch=moment.epoch, legs=())
    return RegionTransition(
        records=(done,),
        movements=(
            *_movements(MovementKind.BURN, record.sid, record.legs, -1),
            *_movements(MovementKind.CREDIT, record.sid, record.legs, 1),
        ),
        settled_nonces=(record.nonce,) if record.kind is Kind.NETTING else (),
        events=receipts(books, done)[-1:],
    )


def _abort(books: RegionBooks, record: RegionRecord | None, decided: Decided, moment: Moment) -> RegionTransition:
    tombstone = RegionRecord(decided.sid, decided.open_digest, RegionState.ABORTED, applied_epoch=moment.epoch)
    if record is None:
        return RegionTransition(records=(tombstone,), events=receipts(books, tombstone))
    done = replace(record, state=RegionState.ABORTED, applied_epoch=moment.epoch, legs=())
    refunds = _movements(MovementKind.REFUND, record.sid, record.legs, -1)
    return RegionTransition(records=(done,), movements=refunds, events=receipts(books, done)[-1:])


def replay(books: RegionBooks, lost: Committed, checked: SettlementId | None, moment: Moment) -> RegionTransition:
    """P5: apply a committed settlement that a restored region has lost. Raises InvalidSettlement.

    A quorum of the region's validators has found that its ledger lacks the settlement, at the watermark `checked`.
    """
    if not guards.pruned_nothing(checked, books.watermark):
        raise InvalidSettlement("P5", "the watermark has moved; compare the ledgers again")
    if not guards.is_lost(books.record(lost.sid)):
        return NOTHING
    if len({(leg.account, leg.asset) for leg in lost.legs if leg.region == books.region}) < len(lost.legs):
        raise InvalidSettlement("P5", f"{lost.sid} must have only legs of {books.region}, and each account once")
    if not all(books.accepts(leg.account, leg.asset) and _fits(books, leg, ()) for leg in lost.legs):
        raise InvalidSettlement("P5", f"an account of {lost.sid} is not registered, or lacks the money")
    done = RegionRecord(lost.sid, lost.open_digest, RegionState.COMMITTED, Verdict.YES, moment.epoch, moment.epoch)
    return RegionTransition(
        records=(done,),
        movements=(
            *_movements(MovementKind.LOCK, lost.sid, lost.legs, -1),
            *_movements(MovementKind.BURN, lost.sid, lost.legs, -1),
            *_movements(MovementKind.CREDIT, lost.sid, lost.legs, 1),
        ),
        settled_nonces=(lost.nonce,) if lost.kind is Kind.NETTING else (),
        events=receipts(books, done)[-1:],
    )


def _movements(kind: MovementKind, sid: SettlementId, legs: tuple[Leg, ...], sign: int) -> tuple[Movement, ...]:
    """Return a movement for each leg whose amount has this sign."""
    return tuple(
        Movement(kind, sid, leg.account, leg.asset, leg.amount * sign) for leg in legs if leg.amount * sign > 0
    )


def receipts(books: RegionBooks, record: RegionRecord) -> tuple[Receipt, ...]:
    """Return up to two receipts: the region's vote, and its confirmation that it applied the decision.

    The same record always gives the same bytes.
    """

    def receipt(verdict: Verdict, epoch: int) -> Receipt:
        return Receipt(books.hub_chain_id, books.region, verdict, record.sid, record.open_digest, epoch)

    verdicts = () if record.verdict is None else (receipt(record.verdict, record.epoch),)
    return (*verdicts, receipt(Verdict.APPLIED, record.applied_epoch)) if guards.is_applied(record) else verdicts


def advance_watermark(books: RegionBooks, watermark: SettlementId) -> RegionTransition:
    """Remove the settlements that the hub has closed.

    If this region voted YES on a settlement, keep the record until the decision arrives.
    """
    if guards.below(watermark, books.watermark):
        return NOTHING
    pruned = tuple(record.sid for record in _records(books, watermark) if guards.prunable(record, watermark))
    return RegionTransition(pruned=pruned, watermark=watermark)


@dataclass(frozen=True, slots=True)
class InDoubt:
    """Money in escrow that awaits the hub's decision. Operators can release it only by relaying that decision."""

    sid: SettlementId
    since_height: int
    legs: tuple[Leg, ...]


def in_doubt(books: RegionBooks) -> tuple[InDoubt, ...]:
    """Return the settlements that wait for the hub's decision, oldest first."""
    waiting = [record for record in _records(books) if record.state is RegionState.YES]
    return tuple(InDoubt(record.sid, record.in_doubt_since, record.legs) for record in waiting)


def _records(books: RegionBooks, last: SettlementId | None = None) -> Iterator[RegionRecord]:
    for sid in books.sids():
        if last is not None and sid > last:
            return
        record = books.record(sid)
        assert record is not None, f"{sid} is listed and has no record"
        yield record
