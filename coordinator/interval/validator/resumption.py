"""Finds what a restored region must change so that its sums agree with the hub's accounts again."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from heapq import merge
from itertools import groupby, islice

from coordinator.interval.chain.before_v10.accounts import ACCOUNT_KEY, find_account
from coordinator.interval.chain.before_v10.matching import Stake
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.hub_shipments import channel
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region.books import STATED_KEY
from coordinator.interval.chain.region.resuming import INTERVALS_MAX, LostInterval, Resumption, has_schedule, resumed
from coordinator.interval.chain.region.sheet_books import LINE_KEY, own_line
from coordinator.interval.chain.region.sums_before_v10 import UNSETTLED_KEY, Unsettled, unsettled
from coordinator.interval.chain.sheets.books import FORGOTTEN_KEY, Entry, find_entry, sheet_intervals
from coordinator.interval.statements.sheets import Declaration, SheetResult
from coordinator.interval.statements.shipments import JOURNAL_MAX, Cargo, Channel, Passed, Shipment
from coordinator.interval.statements.topics import Interval, Step, Topic
from coordinator.ledger.machine.readings import reading_rules
from coordinator.ledger.machine.versions import Rule
from coordinator.ledger.machine.view import Records

_EXAMINED_MAX = 1_024
_Sums = Counter[tuple[Interval, Cargo]]


def next_resumption(on_hub: HubIntervals, here: RegionIntervals, lost_micro: Mapping[bytes, int]) -> Resumption | None:
    """Return the next part of a resumption, or None if the state of the hub or the region's protocol is too old.

    `lost_micro` has the amounts of the nettings that the region has lost, by their nonces.
    """
    number = on_hub.parameters.regions.index(here.escrow.region)
    at_hub = channel(on_hub, number)
    if at_hub.is_outdated(here.shipments) or lacks_sheets(on_hub, here):
        return None
    counts = at_hub.counts
    under_way = _sums(here.shipments.queued(counts.received))
    under_way.update(_sums(at_hub.queued(here.shipments.counts.received)))
    before = resumed(here)
    # The hub may have forgotten a part of an older account, and would pay that part twice.
    oldest_s = on_hub.first_open_s - reading_rules(on_hub.context.view).late_limit_s
    first_account = next(_after(on_hub.records, ACCOUNT_KEY, None), None)
    own = (_after(here.records, prefix, before.until) for prefix in (LINE_KEY, UNSETTLED_KEY))
    known = merge(sheet_intervals(on_hub, before.until), _after(on_hub.records, ACCOUNT_KEY, before.until), *own)
    last_forgotten = on_hub.records.find(FORGOTTEN_KEY, Interval)
    found: list[LostInterval] = []
    until = None
    for count, (interval, _) in enumerate(islice(groupby(known), _EXAMINED_MAX), 1):
        account = find_account(on_hub, interval)
        is_forgotten = first_account is None or interval < first_account
        is_open = interval.end_s > oldest_s and not is_forgotten and not here.is_settled(interval)
        stake = Stake() if account is None else account.stakes[number]
        if last_forgotten is not None and interval <= last_forgotten:
            lost = None
        elif on_hub.has_sheet(interval):
            lost = _lost_line(here, interval, find_entry(on_hub, interval, number))
        else:
            lost = _lost(here, interval, stake, under_way, lost_micro) if is_open else None
        if lost is not None:
            found.append(lost)
        if count == _EXAMINED_MAX or len(found) == INTERVALS_MAX:
            until = interval
            break
    payments = _lost_payments(at_hub, here.shipments) if before.until is None else ((), ())
    return Resumption(before, here.shipments.counts, counts.received, counts.confirmed, tuple(found), until, *payments)


def lacks_sheets(on_hub: HubIntervals, here: RegionIntervals) -> bool:
    """Return whether the hub has sheets, but the region is back at protocol version 9, as after an old backup."""
    return on_hub.sheets_from_s is not None and not Rule.SHEETS.applies(here.context.view)


def _lost_line(here: RegionIntervals, interval: Interval, on_hub: Entry) -> LostInterval | None:
    """Return the hub's declaration and result, as far as the region has others."""
    line = own_line(here, interval)
    theirs = on_hub.declaration or Declaration()
    lacking: list[Declaration | SheetResult] = [] if theirs == line.declaration else [theirs]
    if on_hub.result is not None and on_hub.result != line.result:
        lacking.append(on_hub.result)
    changes = tuple(Shipment.of_sheet(here.escrow.region, interval, content) for content in lacking)
    return LostInterval(interval, was_coupled=False, exchanged_micro=0, changes=changes) if changes else None


def _lost_payments(at_hub: Channel, here: Channel) -> tuple[tuple[Passed, ...], tuple[Passed, ...]]:
    """Return the payments that only the hub has booked, and those that the region has sent under a used number."""
    own = here.counts
    theirs = at_hub.counts
    sent = range(own.confirmed, theirs.received)
    received = range(own.received, theirs.confirmed)
    journal = [payment.mirrored for payment in at_hub.journal()]
    on_hub = [one for one in journal if one.number in (sent if one.is_sent else received)]
    # A payment from before the hub's journal may well have arrived.
    is_whole = len(journal) < JOURNAL_MAX
    first = 0 if is_whole else min((one.number for one in journal if one.is_sent), default=theirs.received)
    numbered = zip(sent, here.queued(own.confirmed), strict=False)
    queued = [Passed(True, number, one.on(one.route)) for number, one in numbered if one.cargo is Cargo.MONEY]
    only_here = (one for one in queued if one.number >= first and one not in on_hub)
    return tuple(one for one in on_hub if one not in queued), tuple(islice(only_here, JOURNAL_MAX))


def _after(records: Records, prefix: bytes, last: Interval | None) -> Iterator[Interval]:
    entries = records.items(prefix, None if last is None else prefix + last.encode())
    return (Interval.of_key(key[len(prefix) :]) for key, _ in entries)


def _sums(shipments: Iterable[Shipment]) -> _Sums:
    """Add up the shipments that belong to the hub's accounts. It keeps deviations and gaps in one sum."""
    sums = _Sums()
    for one in shipments:
        sums[one.interval, Cargo.SHIFTED if one.cargo is Cargo.DEVIATED else one.cargo] += one.amount
    return sums


def _lost(
    here: RegionIntervals, interval: Interval, stake: Stake, under_way: _Sums, lost_micro: Mapping[bytes, int]
) -> LostInterval | None:
    stored = unsettled(here, interval)
    own = stored or Unsettled(0)
    stated = own.stated or 0
    lacking = {
        Cargo.BILLED: (0 if own.was_fully_coupled else stated) - (stake.stated or 0),
        Cargo.EXPORTED: own.exported_wh - stake.exported_wh,
        Cargo.SHIFTED: (stated if own.was_fully_coupled else 0) - stake.shifted,
        Cargo.DEVIATED_WH: own.deviation_wh - (stake.deviation_wh or 0),
        Cargo.AWARD: stake.award - own.awarded,
        Cargo.ADJUSTMENT: stake.adjustment - own.adjustment,
    }
    is_scheduled = has_schedule(here, interval)
    if stake.was_coupled and not (is_scheduled if stored is None else stored.was_fully_coupled):
        # The region cannot compute its deviation without the schedule, so the hub keeps the one that it has.
        del lacking[Cargo.SHIFTED], lacking[Cargo.DEVIATED_WH]
    changes = []
    # A region that has waited in vain bills before it resumes. The hub takes those shipments for ones that it has.
    if not stake.has_gap and (own.has_gap or (stake.was_coupled and here.is_suspended(interval))):
        changes.append(Shipment.of_suspension(Cargo.SHIFTED, here.escrow.region, 0, interval))
    for cargo, total in lacking.items():
        if amount := total - under_way[interval, cargo]:
            shipped = Cargo.DEVIATED if cargo is Cargo.SHIFTED and not stake.has_gap else cargo
            changes.append(Shipment.of_suspension(shipped, here.escrow.region, amount, interval))
    accept = Topic(interval, Step.ACCEPT)
    is_unbooked = is_scheduled and here.records.get(STATED_KEY + accept.encode()) is None
    exchanged_micro = lost_micro.get(here.nonce_of(accept), 0) if is_unbooked else 0
    was_coupled = stake.was_coupled and not is_scheduled and stored is None
    if not (changes or exchanged_micro or was_coupled):
        return None
    return LostInterval(interval, was_coupled, exchanged_micro, tuple(changes))
