"""The ledger module for sealed offers: nobody, not even a validator, reads an offer before the gate is closed.

An owner first submits only hashes of its offers. After gate closure, it "opens" the offers by submitting their content.

Transactions
sealed_offers  hashes of the signer's offers
open_offers    the offers themselves

Events
unopened       an interval, and the sum of the penalties for offers that were not opened
collected      an interval, and the part of the penalties that the owners paid at once
ignored        one bit for each offer of an `open_offers` transaction; the bit is set if the chain ignored the offer

Change (it needs a quorum of the validators)
sealing_rules  `SealingChange`; it applies from the next gate closure on

Key                         entry
rules                       Rules
sealed/<interval><owner>    the hashes of offers that the owner has not opened
barred/<interval><owner>    present if the owner may not sell, because its score was too low at the time of sealing
opened/<interval><name>     marks that an offer for this resource has been opened
at_gate/<interval><name>    Resource, as it was at gate closure, if it has changed since
closing                     Closing: the latest gate closure; kept only while offers remain unopened
fixed                       present if the members have chosen a fixed penalty that equals `DEFAULT_PENALTY`
size/<signer>               the power of the resources for which a participant may offer, in W; for the default penalty

When an owner submits new hashes, they replace its earlier hashes. The region makes no schedule while offers can still
be opened. An owner that does not open its offers in time pays a penalty, and the interval goes on without these offers.
Without the penalty, an owner could read the offers of others and then withdraw its own by leaving them sealed.
Likewise, only the first opened offer for a resource counts, so an owner cannot switch offers after reading those of
competitors. A penalty that the owner cannot pay remains as a debt.

The default penalty is in proportion to the signer's resources, and `DEFAULT_PENALTY` is its cap. A resource counts with
the limit of its connection, or else with its largest offer, as of the last schedule.

The chain ignores an offer unless the resource's owner or agent has signed it. The chain also ignores an offer to sell
if the owner's score is too low.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass, replace

from coordinator.escrow.protocol.netting import WATT_SECONDS_PER_WH
from coordinator.interval.chain.region.books import DISPATCH_EVENT, SEALED, SEALING_NAME, Paid, RegionIntervals
from coordinator.interval.chain.region.ceilings import ceilings_of
from coordinator.interval.chain.region.charges import Charge, Reason, note, pay
from coordinator.interval.chain.region.connections import AT_GATE, resource_at_gate
from coordinator.interval.chain.region.gates import check_open
from coordinator.interval.chain.region.offers import put_offers
from coordinator.interval.chain.region.silence import make_standing_offers
from coordinator.interval.conduct.scores import BEST
from coordinator.interval.statements.changes import SealingChange, changed
from coordinator.interval.statements.moment import Moment
from coordinator.interval.statements.schedules import RESOURCE_MAX_W, Offers
from coordinator.interval.statements.sealed import OpenedOffers, SealedOffers
from coordinator.interval.statements.topics import INTERVAL_BYTES, Interval
from coordinator.ledger.errors import Rejected
from coordinator.ledger.formats.codec import INT64_MAX, Int64, Record, Uint32
from coordinator.ledger.formats.receipt import Receipt
from coordinator.ledger.machine import accounts
from coordinator.ledger.machine.genesis_section import SMALL, number_of
from coordinator.ledger.machine.registry import present_name
from coordinator.ledger.machine.state import Module
from coordinator.ledger.machine.versions import Rule
from coordinator.ledger.machine.view import Context

NAME = SEALING_NAME
SEAL, OPEN, UNOPENED_EVENT, COLLECTED_EVENT = "sealed_offers", "open_offers", "unopened", "collected"
_IGNORED_EVENT = "ignored"
_RULES, _BARRED, _OPENED, _CLOSING = b"rules", b"barred/", b"opened/", b"closing"
_FIXED = b"fixed"
_SIZE = b"size/"
DEFAULT_PENALTY = 10**9
_PENALTY_MICRO_PER_WH = 10
"""This is well below usual prices, so that a crash costs less than the energy of its interval is worth."""
_LEAST_SIZE_W = 1_000


@dataclass(frozen=True, slots=True)
class Rules(Record):
    """The rules for sealed offers.

    After gate closure, owners have `opening_s` seconds to open their offers. `unopened_penalty` is in micro-units.
    """

    opening_s: Uint32
    unopened_penalty: Int64


@dataclass(frozen=True, slots=True)
class Closing(Record):
    """The interval whose gate was closed last, the block that closed it, and the rules at that time."""

    interval: Interval
    since: Moment
    rules: Rules


def _rules(context: Context) -> Rules:
    rules = context.records.find(_RULES, Rules)
    assert rules is not None, "genesis writes the rules"
    return rules


def _change_rules(context: Context, content: bytes) -> None:
    change = SealingChange.decode(content)
    context.records.put(_RULES, changed(_rules(context), change).encode())
    if change.unopened_penalty == DEFAULT_PENALTY:
        _fix_penalty(context)


def _fix_penalty(context: Context) -> None:
    if Rule.PENALTY_BY_SIZE.applies(context.view):
        context.records.put(_FIXED, b"\x01")


def _is_by_size(context: Context, rules: Rules) -> bool:
    if not Rule.PENALTY_BY_SIZE.applies(context.view):
        return False
    return rules.unopened_penalty == DEFAULT_PENALTY and context.records.get(_FIXED) is None


def _penalty_micro(context: Context, rules: Rules, signer: str) -> int:
    if not _is_by_size(context, rules):
        return rules.unopened_penalty
    size_w = max(_LEAST_SIZE_W, int.from_bytes(context.records.get(_SIZE + signer.encode()) or b""))
    energy_ws = size_w * RegionIntervals(context).parameters.duration_s
    return min(DEFAULT_PENALTY, energy_ws * _PENALTY_MICRO_PER_WH // WATT_SECONDS_PER_WH)


def cover_micro(books: RegionIntervals, signer: str) -> int:
    """Return the money that a participant needs to seal offers: its penalty, or more if its score is low."""
    context = books.context.of_module(SEALING.prefix)
    rules = context.records.find(_RULES, Rules)
    return 0 if rules is None else _penalty_micro(context, rules, signer) * BEST // max(1, books.scores.score(signer))


def _update_sizes(context: Context, _event: bytes = b"") -> None:
    """Store the size of each owner and agent, so that sealing an offer need not read all resources."""
    if not _is_by_size(context, _rules(context)):
        return
    sizes_w = Counter[bytes]()
    for name, resource in RegionIntervals(context).resources().items():
        limit_w = max(-resource.lowest_w, resource.highest_w)
        size_w = limit_w if limit_w < RESOURCE_MAX_W else ceilings_of(context.view, name).offered_w
        for signer in sorted({resource.owner, resource.agent} - {""}):
            sizes_w[_SIZE + signer.encode()] += size_w
    stored_w = {key: int.from_bytes(value) for key, value in context.records.items(_SIZE)}
    for key in sorted(stored_w.keys() | (+sizes_w).keys()):
        if not sizes_w[key]:
            context.records.delete(key)
        elif sizes_w[key] != stored_w.get(key):
            context.records.put(key, sizes_w[key].to_bytes(16))


def _on_seal(context: Context, content: bytes) -> None:
    sealed, region = SealedOffers.decode(content), RegionIntervals(context)
    check_open(region, sealed.interval)
    if present_name(context.view, context.signer) != context.signer:
        remedy = "sign with the new one, because penalties are charged to it"
        raise Rejected("bad_name", f"{context.signer} has a new pseudonym; {remedy}")
    score = region.scores.score(context.signer)
    cover = cover_micro(region, context.signer)
    has_sealed = context.records.get(SEALED + sealed.interval.encode() + context.signer.encode()) is not None
    adds_no_risk = has_sealed or not sealed.hashes
    if not adds_no_risk and accounts.after_bills(context.view, context.signer, region.parameters.asset) < cover:
        need = f"its debts plus {cover} micro-units, in case it must pay the penalty for unopened offers"
        raise Rejected("no_cover", f"the account of {context.signer} must cover {need}")
    _put_hashes(context, sealed.interval, context.signer, sealed.hashes)
    key = _BARRED + sealed.interval.encode() + context.signer.encode()
    if score < region.scores.least:
        context.records.put(key, b"\x01")
    else:
        context.records.delete(key)


def _on_open(context: Context, content: bytes) -> None:
    opened, owner = OpenedOffers.decode(content), context.signer
    interval = opened.offers.interval
    sealed = context.records.find(SEALED + interval.encode() + owner.encode(), SealedOffers)
    hashes = () if sealed is None else sealed.hashes
    if interval != RegionIntervals(context).gate or opened.hash not in hashes:
        problem = "offers must be sealed first, and can be opened only once, just after gate closure"
        raise Rejected("not_sealed", f"offers of {owner} for {interval.start_s} s: {problem}")
    # The signer may be an agent for several owners. If one of them has dismissed the agent since the offers were
    # sealed, ignore that owner's offers. The other offers still count.
    resources = {name: resource_at_gate(RegionIntervals(context), interval, name) for name, _ in opened.offers.curves}
    allowed = {name for name, resource in resources.items() if resource is not None and resource.obeys(owner)}
    curves = tuple(one for one in opened.offers.curves if one[0] in allowed)
    for name, _ in curves:
        key = _OPENED + interval.encode() + name.encode()
        if context.records.get(key) is not None:
            raise Rejected("opened", f"{name[:60]}: another offer was already opened; only the first one counts")
        context.records.put(key, b"\x01")
    owners = {one.owner for one in resources.values() if one is not None}
    barred = {name for name in owners if _is_barred(context, interval, name)}
    excluded = {name for name, one in resources.items() if one is not None and one.owner in barred}
    curves = tuple((name, curve) for name, curve in curves if name not in excluded or curve.highest_w <= 0)
    put_offers(RegionIntervals(context), owner, replace(opened.offers, curves=curves))
    _put_hashes(context, interval, owner, tuple(one for one in hashes if one != opened.hash))
    counted = dict(curves)
    if len(counted) < len(resources):
        bits = sum(1 << place for place, name in enumerate(resources) if name not in counted)
        context.emit(_IGNORED_EVENT, bits.to_bytes(len(resources) // 8 + 1, "little"))


def _is_barred(context: Context, interval: Interval, owner: str) -> bool:
    """Return whether an owner is barred from selling because of a low score.

    An owner that seals its own offers is judged by its score at the time of sealing. An owner with an agent is judged
    at gate closure. Otherwise it could cancel an offer after gate closure by ruining its own score.
    """
    if owner == context.signer:
        return context.records.get(_BARRED + interval.encode() + owner.encode()) is not None
    return not RegionIntervals(context).scores.could_sell_at_gate(owner)


def counted_offers(content: bytes, receipt: Receipt) -> Offers:
    """Return the offers of a successful `open_offers` transaction, without those that the chain has ignored."""
    offers = OpenedOffers.decode(content).offers
    bits = sum(int.from_bytes(event.payload, "little") for event in receipt.events if event.kind == _IGNORED_EVENT)
    return replace(offers, curves=tuple(one for place, one in enumerate(offers.curves) if not bits >> place & 1))


def _unopened(context: Context, interval: Interval) -> list[str]:
    """Return the owners that still have sealed offers."""
    prefix = SEALED + interval.encode()
    return [key[len(prefix) :].decode() for key, _ in context.records.items(prefix)]


def _put_hashes(context: Context, interval: Interval, owner: str, hashes: tuple[bytes, ...]) -> None:
    key = SEALED + interval.encode() + owner.encode()
    if hashes:
        context.records.put(key, SealedOffers(interval, hashes).encode())
    else:
        context.records.delete(key)


def _end_of_block(context: Context) -> None:
    """After a gate is closed, wait until all offers are open or the deadline for opening them has passed."""
    gate, rules = RegionIntervals(context).gate, context.records.find(_RULES, Rules)
    if gate is None or rules is None:
        return
    _forget_before(context, gate)
    now = Moment(context.block.height, context.block.time_ms)
    closing, unopened = context.records.find(_CLOSING, Closing), _unopened(context, gate)
    if closing is None or closing.interval != gate:
        if unopened:
            context.records.put(_CLOSING, Closing(gate, now, rules).encode())
    elif _is_missed(context, closing):
        for owner in unopened:
            _put_hashes(context, gate, owner, ())
        context.records.delete(_CLOSING)
    elif not unopened or now.waited_ms(closing.since) >= 1000 * closing.rules.opening_s:
        books = RegionIntervals(context)
        penalties = {owner: _penalty_micro(context, closing.rules, owner) for owner in unopened}
        for owner, penalty in penalties.items():
            pay(books, owner, -penalty)
            note(books, Reason.UNOPENED_OFFER, gate, owner, Charge(-penalty, gate.start_s))
            _put_hashes(context, gate, owner, ())
        if unopened:
            # Each event covers all owners. An event per owner could exceed the receipt's limit, and code at
            # the end of a block must not fail.
            collected = sum(penalty for owner, penalty in penalties.items() if books.owed(owner) >= 0)
            for kind, amount in ((UNOPENED_EVENT, sum(penalties.values())), (COLLECTED_EVENT, collected)):
                context.emit(kind, Paid(gate, min(amount, INT64_MAX)).encode())
        context.records.delete(_CLOSING)
        make_standing_offers(context)


def _is_missed(context: Context, closing: Closing) -> bool:
    """Return whether the chain has stood still from a gate until its interval was over. No owner is to blame."""
    if not Rule.SUSPENSION.applies(context.view):
        return False
    due_ms = closing.since.time_ms + 1000 * closing.rules.opening_s
    return due_ms < 1000 * closing.interval.end_s <= context.block.time_ms


def _forget_before(context: Context, gate: Interval) -> None:
    """Delete the entries of earlier intervals. Hashes can be left over if the chain was stalled at gate closure."""
    for prefix in (SEALED, _BARRED, _OPENED, AT_GATE):
        for key, _ in context.records.items(prefix):
            if key[len(prefix) :][:INTERVAL_BYTES] >= gate.encode():
                break
            context.records.delete(key)


def _genesis(context: Context, section: Mapping[str, object]) -> None:
    opening_s, penalty = number_of(section, "opening_s", NAME, most=SMALL), number_of(section, "penalty", NAME, least=0)
    context.records.put(_RULES, Rules(opening_s, penalty).encode())
    if section.get("is_fixed"):
        _fix_penalty(context)
    _update_sizes(context)


SEALING = Module(
    name=NAME,
    handlers={SEAL: _on_seal, OPEN: _on_open},
    changes={"sealing_rules": _change_rules},
    end_of_block=_end_of_block,
    genesis=_genesis,
    listeners={DISPATCH_EVENT: _update_sizes},
)
"""The ledger module. It needs the module `interval_region`."""
