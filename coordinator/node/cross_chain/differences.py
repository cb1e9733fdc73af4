"""Finds where a region's meters, its books and the hub's books differ. Nodes and `gridaccord audit` call this module.

Each chain checks its own sums with every block. No chain can notice that it disagrees with another one, for example
after a recovery has dropped blocks.
"""

from __future__ import annotations

import datetime
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from enum import StrEnum
from itertools import islice
from typing import Protocol

from coordinator.escrow.chain.finalized import hub_books, region_books
from coordinator.escrow.protocol.types import SettlementId
from coordinator.interval.chain.hub import INTERVAL_HUB
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.hub_shipments import channel
from coordinator.interval.chain.region import INTERVAL_REGION, RegionIntervals
from coordinator.interval.chain.region.sheet_books import LINE_KEY, OwnLine
from coordinator.interval.chain.region.sums_before_v10 import UNSETTLED_KEY, Unsettled
from coordinator.interval.chain.region.suspension import open_micro
from coordinator.interval.chain.sheets.books import find_sheet
from coordinator.interval.metering.billing import DueBill
from coordinator.interval.statements.schedules import credit
from coordinator.interval.statements.topics import Interval
from coordinator.interval.validator.resumption import lacks_sheets
from coordinator.ledger.machine.state import LedgerState
from coordinator.ledger.machine.versions import Rule
from coordinator.market.offers import MICRO
from coordinator.node.cross_chain.escrow_history import CLOCKS_MS, EscrowHistory, Settled

_STEP = 256
"""One step examines this many settlements of each chain."""
_KEPT = 1_024
"""The comparison pauses while it holds this many differing settlements."""
_PATIENT_INTERVALS = 2
_NOTICED_MICRO = MICRO
"""Meters are read a little apart, and losses have no counterpart. A smaller open sum is no difference."""
_SEARCHED_INTERVALS = 512


class Cause(StrEnum):
    """The records that differ. Each is also a kind of alert."""

    SETTLEMENTS = "settlements"
    UNMATCHED = "unmatched"
    UNBILLED = "unbilled"


@dataclass(frozen=True, slots=True)
class Difference:
    """`amount_micro` is the money that the region lacks because of it. It is negative if the region has too much."""

    cause: Cause
    region: str
    topic: str
    """Tells the differences of one region and cause apart."""
    amount_micro: int
    asset: str
    parties: tuple[str, ...]
    text: str
    is_proven: bool = False
    """True if no later block, reading or payment could explain the difference."""


class Reader(Protocol):
    def __call__[T](self, read: Callable[[EscrowHistory], T], /) -> Awaitable[T]:
        """Call a function with a ledger's history, in the thread that may read it."""


class Settlements:
    """Compares the settlements that a hub has committed with those that one of its members has applied."""

    def __init__(self, region: str, on_hub: Reader, in_region: Reader) -> None:
        self._region = region
        self._on_hub = on_hub
        self._in_region = in_region
        self._hub_sid: SettlementId | None = None
        self._region_sid: SettlementId | None = None
        self.unapplied: list[Settled] = []
        """The settlements that only the hub has. The region's ledger may simply be older."""
        self._uncommitted: list[Settled] = []

    async def step(self, hub_time_ms: int) -> bool:
        """Examine the next settlements, and the unapplied ones again. Return whether there were new ones."""
        before = self._hub_sid, self._region_sid
        found: list[Settled] = []
        if len(self.unapplied) < _KEPT:
            found, self._hub_sid = await self._on_hub(lambda hub: hub.committed(self._region, self._hub_sid, _STEP))
        if doubtful := self.unapplied + found:
            self.unapplied = await self._in_region(lambda region: region.unapplied(doubtful))
        if len(self._uncommitted) < _KEPT:
            until_ms = hub_time_ms - CLOCKS_MS
            if receipts := await self._in_region(lambda region: region.applied(self._region_sid, _STEP, until_ms)):
                self._region_sid = receipts[-1].sid
                if sids := await self._on_hub(lambda hub: hub.uncommitted(receipts)):
                    self._uncommitted += await self._in_region(lambda region: region.paid(sids))
        return before != (self._hub_sid, self._region_sid)

    def differences(self, region: LedgerState, accepted_ms: int) -> Iterator[Difference]:
        """Yield a difference for each asset and direction. `accepted_ms` is the time of `recover --accept-loss`."""
        lost = [one for one in self.unapplied if one.decided_ms + CLOCKS_MS < region.header.time_ms]
        if any(one.opened_ms > accepted_ms + CLOCKS_MS for one in lost):
            remedy = "if the chain went on from a backup, its validators run `gridaccord recover --accept-loss` again"
        else:
            remedy = "the running nodes apply them again; register and fund their accounts, or approve their order"
        yield from self._by_asset(lost, 1, "lacks {count} that the hub has committed", remedy)
        remedy = "the hub has dropped blocks; agree on the amount with them, and settle it outside the chains"
        yield from self._by_asset(self._uncommitted, -1, "has applied {count} that the hub lacks", remedy)

    def _by_asset(self, settlements: Sequence[Settled], sign: int, problem: str, remedy: str) -> Iterator[Difference]:
        amounts_micro = Counter[str]()
        for leg in (leg for one in settlements for leg in one.committed.legs):
            amounts_micro[leg.asset] += sign * leg.amount
        for asset, amount_micro in sorted(amounts_micro.items()):
            own = [one for one in settlements if any(leg.asset == asset for leg in one.committed.legs)]
            parties = tuple(sorted({party for one in own for party in one.parties}))
            count = f"{'at least ' * (len(settlements) >= _KEPT)}{len(own):,} settlement{'s' * (len(own) > 1)}"
            what = problem.format(count=f"{count} with {', '.join(parties)}")
            effect = f"{_money(amount_micro, asset)} too {'little' if amount_micro > 0 else 'much'}"
            text = f"region {self._region} {what} (first {own[0].committed.sid}), so it has {effect}: {remedy}"
            topic = f"{'unapplied' if sign > 0 else 'uncommitted'}/{asset}"
            yield Difference(Cause.SETTLEMENTS, self._region, topic, amount_micro, asset, parties, text, is_proven=True)


def dropped_by_hub(hub: LedgerState, region: LedgerState) -> Iterator[Difference]:
    """Yield a region's balance in each asset, by the node's last state of a hub that has left this history."""
    name = region_books(region).region
    books = hub_books(hub)
    problem = f"the hub has dropped blocks that this node has, so region {name} no longer follows it"
    remedy = (
        "ask the hub's validators to recover again from their backups while this node runs; or give these blocks up:"
        " stop the node, keep the hub's ledger.sqlite* and escrow.sqlite* elsewhere as proof, and start it"
    )
    for asset in sorted({asset for _, asset in books.limits()}) or [""]:
        amount_micro = books.position(name, asset)
        balance = f"it {'owes' if amount_micro < 0 else 'is owed'} {_money(amount_micro, asset)}"
        text = f"{problem}; at block {hub.header.height:,}, {balance}: {remedy}"
        yield Difference(Cause.SETTLEMENTS, name, f"dropped/{asset}", amount_micro, asset, ("hub",), text)


def has_market(hub: LedgerState, region: LedgerState) -> bool:
    """Return whether a member of a hub is a region of its market."""
    if not (any(hub.view.items(INTERVAL_HUB.prefix)) and any(region.view.items(INTERVAL_REGION.prefix))):
        return False
    return region_books(region).region in HubIntervals.of(hub.view).parameters.regions


def market_differences(hub: LedgerState, region: LedgerState) -> Iterator[Difference]:
    """Yield what the latest states of a market's chains show. One ledger may simply be older than the other."""
    on_hub = HubIntervals.of(hub.view)
    here = RegionIntervals.of(region.view)
    name = here.escrow.region
    asset = here.parameters.asset
    number = on_hub.parameters.regions.index(name)
    if abs(hub.header.time_ms - region.header.time_ms) <= 3 * CLOCKS_MS:
        if lacks_sheets(on_hub, here):
            problem = f"the hub settles by the rules of protocol version {Rule.SHEETS.since}, which region {name} lacks"
            remedy = "its validators signal that version with `gridaccord signal`"
            yield Difference(
                Cause.SETTLEMENTS, name, "version", open_micro(here), asset, ("hub",), f"{problem}: {remedy}"
            )
        elif channel(on_hub, number).is_outdated(here.shipments) or here.shipments.is_outdated(channel(on_hub, number)):
            amount_micro = open_micro(here)
            problem = f"region {name} and the hub disagree on their shipments, while {_money(amount_micro, asset)} wait"
            remedy = "its validators run `gridaccord recover --accept-loss`"
            yield Difference(
                Cause.SETTLEMENTS, name, "shipments", amount_micro, asset, ("hub",), f"{problem}: {remedy}"
            )
        entry = hub_books(hub).region(name)
        if entry is not None and entry.epoch > region.header.epoch + 1:
            amount_micro = -on_hub.escrow.claim(name, asset)
            waiting = f"{_money(amount_micro, asset)} wait on its collateral account"
            problem = f"the hub takes no votes of region {name} before its epoch {entry.epoch - 1}, while {waiting}"
            remedy = "keep its nodes running; they settle up when the chain has reached that epoch again"
            yield Difference(Cause.SETTLEMENTS, name, "epoch", amount_micro, asset, ("hub",), f"{problem}: {remedy}")
    if gate := here.gate:
        parameters = here.parameters
        waited_s = parameters.gate_closure_s + parameters.billing_delay_s + _PATIENT_INTERVALS * gate.duration_s
        recent = Interval(max(0, gate.start_s - waited_s), 1)
        yield from _unmatched(on_hub, here, number, recent)


def _unmatched(on_hub: HubIntervals, here: RegionIntervals, number: int, recent: Interval) -> Iterator[Difference]:
    """Yield the sum for metered energy that the hub has not settled, although all regions have had time to bill."""
    if not open_micro(here):
        return
    amount_micro = open_micro(here) - sum(open_sum for _, open_sum in _open_sums(here, recent))
    if abs(amount_micro) < _NOTICED_MICRO:
        return
    waiting = (interval for interval, open_sum in _open_sums(here) if open_sum and interval < recent)
    parties = _other_parties(on_hub, number, islice(waiting, _SEARCHED_INTERVALS))
    name = here.escrow.region
    asset = here.parameters.asset
    amount = _money(amount_micro, asset)
    others = ", ".join(parties)
    effect = f"still expects {amount} from {others}" if amount_micro > 0 else f"still holds {amount} for {others}"
    problem = f"region {name} {effect} for energy before {shown_time(recent.start_s)}"
    remedy = "let all these regions start their nodes, and deliver their readings"
    yield Difference(Cause.UNMATCHED, name, "", amount_micro, asset, parties, f"{problem}: {remedy}")


def _open_sums(here: RegionIntervals, first: Interval | None = None) -> Iterator[tuple[Interval, int]]:
    """Yield the open sum of each interval after `first`, also of those without a sheet."""
    for prefix, kind in ((UNSETTLED_KEY, Unsettled), (LINE_KEY, OwnLine)):
        for key, value in here.records.items(prefix, None if first is None else prefix + first.encode()):
            yield Interval.of_key(key[len(prefix) :]), kind.decode(value).open_micro


def _other_parties(on_hub: HubIntervals, number: int, intervals: Iterable[Interval]) -> tuple[str, ...]:
    """Return the regions that have declared no bills for these intervals, or else all other regions."""
    names = on_hub.parameters.regions
    silent = {
        other
        for sheet in filter(None, (find_sheet(on_hub, interval) for interval in intervals))
        for other in on_hub.members(sheet.interval.start_s)
        if not sheet.declaration(other).is_billed
    }
    return tuple(names[other] for other in sorted(silent - {number} or {*range(len(names))} - {number}))


def unbilled(region: LedgerState, bill: DueBill) -> Difference:
    """Return the difference between a region's readings and its books, which a due bill would close."""
    here = RegionIntervals.of(region.view)
    amount_micro = 0
    for row in bill.rows:
        if billed := here.position(bill.interval, row.resource):
            due = credit(billed.power_w, billed.price, row.energy_wh, bill.interval.duration_s, billed.imbalance_spread)
            amount_micro += billed.credited - due
    name = here.escrow.region
    asset = here.parameters.asset
    effect = f"its owners {'owe' if amount_micro > 0 else 'are owed'} {_money(amount_micro, asset)} more"
    problem = f"by the readings of region {name} for {shown_time(bill.interval.start_s)}, {effect} than its bills say"
    remedy = "a quorum of its validators must sign the bill; check that their nodes run, and have the hub"
    topic = f"{bill.interval.start_s}/{bill.version}"
    return Difference(Cause.UNBILLED, name, topic, amount_micro, asset, ("owners",), f"{problem}: {remedy}")


def _money(amount_micro: int, asset: str) -> str:
    return f"{abs(amount_micro) / MICRO:,.2f} {asset}"


def shown_time(time_s: int) -> str:
    return f"{datetime.datetime.fromtimestamp(time_s, datetime.UTC):%Y-%m-%d %H:%M} UTC"
