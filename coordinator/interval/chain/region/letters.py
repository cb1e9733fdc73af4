"""Writes and reads the letters between a feeder and the region in which it bids.

    feeder   GATE, CURVE --bid--> parent   the curve is the offer of one resource there
    feeder   <--instruction-- parent       with the parent's SCHEDULE
    feeder   SCHEDULE --gap--> parent      the feeder has divided the power, and states its demand

Transactions (anybody may submit them, because each carries a proof)
feeder_letter  `FromFeeder`, on the parent's chain
parent_letter  a `ProvenEntry` with the parent's letter, on the feeder's chain

Events on the parent's chain
feeder_bid  `BidOfFeeder`: a feeder's curve has arrived
feeder_gap  `GapOfFeeder`: a feeder has stated or changed the gap of an interval
"""

from __future__ import annotations

from dataclasses import dataclass, replace

from coordinator.consensus.errors import DecodeError
from coordinator.consensus.header import decode_header
from coordinator.escrow.chain.chains import ProvenEntry
from coordinator.escrow.protocol.types import RegionName
from coordinator.interval.chain.region.books import RegionIntervals
from coordinator.interval.chain.region.feeder_books import (
    LETTER_TO_PARENT,
    Feeder,
    Mail,
    feeder_mail,
    feeder_of,
    feeders_in,
    letter_to_feeder,
    parent_mail,
    parent_of,
    put_feeder,
)
from coordinator.interval.chain.region.feeder_shipments import take_shipments
from coordinator.interval.chain.region.gates import are_offers_final
from coordinator.interval.chain.region.offers import take_offers
from coordinator.interval.chain.region.routing import return_unconfirmed
from coordinator.interval.statements.letters import GAPS_MAX, Basis, Bid, Gap, Instruction, Letter, OwnCurve
from coordinator.interval.statements.schedules import Curve, Offers, Schedule
from coordinator.interval.statements.topics import ALONE, Interval, Topic
from coordinator.ledger.errors import Rejected
from coordinator.ledger.formats.codec import INT64_MAX, Record
from coordinator.ledger.machine import accounts
from coordinator.ledger.machine.genesis_section import SMALL
from coordinator.ledger.machine.versions import Rule
from coordinator.ledger.machine.view import Context

FEEDER_LETTER = "feeder_letter"
PARENT_LETTER = "parent_letter"
BID_EVENT = "feeder_bid"
GAP_EVENT = "feeder_gap"
NO_COLLATERAL = "no_collateral"
DEPARTED = "departed"
OFF_CURVE = "off_curve"


@dataclass(frozen=True, slots=True)
class FromFeeder(Record):
    feeder: RegionName
    letter: ProvenEntry


@dataclass(frozen=True, slots=True)
class BidOfFeeder(Record):
    """`refusal` is the code with which the region has refused the curve, or empty."""

    feeder: RegionName
    interval: Interval
    refusal: str


@dataclass(frozen=True, slots=True)
class GapOfFeeder(Record):
    feeder: RegionName
    gap: Gap


def _opened(mail: Mail, proof: ProvenEntry, key: bytes) -> Letter | None:
    """Return a proven letter, or None if the proof has only advanced the light client. Raises Rejected."""
    chain_id = decode_header(proof.header).chain_id
    epoch_before = mail.chains.epoch(chain_id)
    value = mail.chains.entry(proof, key)
    letter = None if value is None else Letter.decode(value)
    if letter is not None and (letter.feeder, letter.parent_chain_id) != (
        mail.blank.feeder,
        mail.blank.parent_chain_id,
    ):
        raise Rejected("proof_refused", "the letter belongs to another feeder or parent")
    shipments = () if letter is None else letter.shipments.shipments
    has_sums = any(one.cargo.is_stated_by_feeder or one.enclosure for one in shipments)
    has_positions = letter is not None and letter.instruction is not None and letter.instruction.for_positions
    if (has_sums or has_positions) and not Rule.GROSS_DEMAND.applies(mail.books.context.view):
        raise DecodeError("a letter states no shared sums and no positions before protocol version 10")
    if letter is not None and letter.bid is not None:
        _check_loss(mail.books, letter.bid)
    if letter is not None and letter.number > mail.read.number:
        return letter
    if mail.chains.epoch(chain_id) == epoch_before:
        raise Rejected("again", "the chain has already read this letter, or a later one")
    return None


def _check_loss(books: RegionIntervals, bid: Bid) -> None:
    if bid.lost_w and not Rule.PICKUP.applies(books.context.view):
        raise DecodeError("a bid states no loss before protocol version 10")


# The parent's side.


def open_feeder_letter(context: Context, content: bytes) -> tuple[Feeder, Mail, Letter] | None:
    """Check a feeder's letter without acting on it. Return None if it only advances the light client."""
    books = RegionIntervals(context)
    posted = FromFeeder.decode(content)
    feeder = feeder_of(books, posted.feeder)
    if feeder is None:
        raise Rejected("unknown_feeder", f"no feeder {posted.feeder!r} bids here; ask the validators to admit it")
    mail = feeder_mail(books, posted.feeder)
    header = decode_header(posted.letter.header)
    chain_id = header.chain_id
    if feeder.chain_id not in (b"", chain_id):
        raise Rejected("proof_refused", f"feeder {posted.feeder} has the chain {feeder.chain_id.hex()[:16]}")
    if not mail.chains.follows(chain_id):
        mail.chains.follow(chain_id, feeder.terms.epoch_length, feeder.terms.public_keys)
    if (letter := _opened(mail, posted.letter, LETTER_TO_PARENT)) is None:
        return None
    if not feeder.chain_id:
        put_feeder(books, replace(feeder, chain_id=chain_id))
    mail.note_version(header.version)
    return feeder, mail, letter


def on_feeder_letter(context: Context, content: bytes) -> None:
    if (opened := open_feeder_letter(context, content)) is None:
        return
    feeder, mail, letter = opened
    books = mail.books
    before = mail.read
    mail.put_read(letter)
    take_shipments(mail, letter)
    if letter.bid is not None and letter.bid != before.bid:
        _take_bid(books, feeder, letter.bid)
    known = {gap.interval: gap for gap in before.gaps}
    for gap in letter.gaps:
        if gap != known.get(gap.interval):
            _take_gap(books, feeder, gap, known.get(gap.interval))


def _take_bid(books: RegionIntervals, feeder: Feeder, bid: Bid) -> None:
    """Store a curve as the offer of the feeder's resource. A refused curve must not hold up the rest of its letter."""
    mail = feeder_mail(books, feeder.terms.name)
    refusal = DEPARTED if mail.has_notice else ""
    # A hub likewise stops coupling a region whose collateral is used up. The metered energy is still billed.
    if not refusal and accounts.after_bills(books.context.view, feeder.resource, books.parameters.asset) < 0:
        refusal = NO_COLLATERAL
    try:
        if not refusal:
            take_offers(books, feeder.resource, Offers(bid.interval, ((feeder.resource, bid.curve),)), bid.lost_w)
    except Rejected as error:
        refusal = error.code
    if refusal != mail.sent.refusal:
        mail.send(refusal=refusal)
    books.context.emit(BID_EVENT, BidOfFeeder(feeder.terms.name, bid.interval, refusal).encode())


def _take_gap(books: RegionIntervals, feeder: Feeder, gap: Gap, before: Gap | None) -> None:
    books.context.emit(GAP_EVENT, GapOfFeeder(feeder.terms.name, gap).encode())
    if parent_of(books) is not None:
        before = before or Gap(gap.interval, 0, 1)
        _add_gap(books, gap.interval, gap.micro_per_h - before.micro_per_h, gap.unproven - before.unproven)


def instruct_feeders(books: RegionIntervals, interval: Interval, schedule: Schedule) -> None:
    """Send each feeder its row of a new schedule."""
    offered = {row.resource for row in schedule.rows}
    gap_micro_per_h = schedule.division.gap_micro_per_h if schedule.division else 0
    cleared = Basis.SUSPENSION if books.is_suspended(interval) else Basis.CURVE
    for feeder in feeders_in(books):
        if position := books.position(interval, feeder.resource):
            basis = cleared if feeder.resource in offered and not position.is_forecast else Basis.NO_CURVE
            instruction = Instruction(interval, position.power_w, position.price, basis, gap_micro_per_h)
            feeder_mail(books, feeder.terms.name).send(instruction=instruction)
        return_unconfirmed(feeder_mail(books, feeder.terms.name))


# The feeder's side.


def open_parent_letter(context: Context, content: bytes) -> tuple[Mail, Letter] | None:
    """Check the parent's letter without acting on it. Return None if it only advances the light client."""
    books = RegionIntervals(context)
    if parent_of(books) is None:
        raise Rejected("no_parent", "this region bids in no other region")
    mail = parent_mail(books)
    # The feeder's light client knows only its parent's chain, so it refuses the letter of any other.
    proof = ProvenEntry.decode(content)
    if (letter := _opened(mail, proof, letter_to_feeder(books.escrow.region))) is None:
        return None
    mail.note_version_of_parent(decode_header(proof.header).version)
    return mail, letter


def on_parent_letter(context: Context, content: bytes) -> None:
    if opened := open_parent_letter(context, content):
        mail, letter = opened
        mail.put_read(letter)
        take_shipments(mail, letter)


def send_bid(books: RegionIntervals, topic: Topic, message: bytes) -> None:
    """Send the curve that the feeder's validators have signed."""
    if parent_of(books) is None:
        raise Rejected("unexpected", f"{topic}: only a region that bids in another one has a curve")
    mail = parent_mail(books)
    gate = books.gate
    is_open = gate is not None and are_offers_final(books.context.view, gate) and not books.has_schedule(gate)
    if not is_open or topic != Topic(topic.interval, topic.step) or topic.interval != gate or own_bid(books, gate):
        raise Rejected("unexpected", f"{topic}: only the interval whose gate closed last gets a curve, and only once")
    signed = OwnCurve.decode(message)
    bid = Bid(gate, signed.curve, signed.lost_w)
    _check_loss(books, bid)
    mail.send(bid=bid)


def own_bid(books: RegionIntervals, interval: Interval) -> Curve | None:
    """Return a feeder's curve for its latest interval, or None if it has sent none."""
    bid = parent_mail(books).sent.bid
    return bid.curve if bid is not None and bid.interval == interval else None


def state_gap(books: RegionIntervals, topic: Topic, schedule: Schedule) -> None:
    """Check that a feeder's schedule rests on its parent's letter, and send the gap. Raises Rejected."""
    division = schedule.division
    if (division is None) != (parent_of(books) is None):
        raise Rejected("malformed", f"{topic}: a schedule has a division if, and only if, its region has a parent")
    if division is None:
        return
    instruction = parent_mail(books).read.instruction
    if instruction is None or division.price != instruction.price:
        raise Rejected("not_instructed", f"{topic}: the price is not that of the parent's last instruction")
    is_followed = topic.attempt != ALONE
    if is_followed and (topic.interval, division.export_w) != (instruction.interval, instruction.power_w):
        raise Rejected("not_instructed", f"{topic}: the export is not that of the parent's instruction")
    is_refused = not is_followed and instruction.interval == topic.interval and instruction.basis is not Basis.NO_CURVE
    if is_refused != bool(parent_mail(books).sent.refusal):
        parent_mail(books).send(refusal=OFF_CURVE if is_refused else "")
    is_proven = is_followed and instruction.basis is Basis.CURVE
    _add_gap(books, topic.interval, division.gap_micro_per_h, -int(is_proven))


def _add_gap(books: RegionIntervals, interval: Interval, micro_per_h: int, unproven: int) -> None:
    """Add to the gap of an interval. At first, the feeder itself and each feeder in it count as unproven."""
    mail = parent_mail(books)
    gaps = {gap.interval: gap for gap in mail.sent.gaps}
    if interval not in gaps and interval != books.gate:
        return  # The feeder has no schedule for this interval, or has forgotten its gap.
    before = gaps.get(interval) or Gap(interval, 0, 1 + len(feeders_in(books)))
    # A false sum from below must not overflow.
    gaps[interval] = Gap(
        interval,
        min(max(before.micro_per_h + micro_per_h, 0), INT64_MAX),
        min(max(before.unproven + unproven, 0), SMALL),
    )
    mail.send(gaps=tuple(gaps.values())[-GAPS_MAX:])
