"""Forwards shipments between regions. The money in them is settled in one netting at the end of each interval.

The hub forwards money only if the sender's collateral covers it. The netting posts one amount to each region's
collateral account, and the region settles this balance as `hub_claims` describes.

Key                      entry
shipments/<number>/...   the channel to the region with this number
shipped/<region>         the money that a region has received since the last netting, minus what it has sent
remitted/<region>        Remitted; from protocol version 5 on, so that a recovery can name what it drops
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable
from dataclasses import dataclass, replace

from coordinator.escrow.chain.money import money, set_sum
from coordinator.escrow.protocol.admission import exposure
from coordinator.escrow.protocol.errors import InvalidSettlement
from coordinator.escrow.protocol.hub_record import open_netting, takes_part
from coordinator.escrow.protocol.records import HubTransition, Reservation
from coordinator.escrow.protocol.renetting import collateral_account
from coordinator.escrow.protocol.types import AMOUNT_MAX, HUB, LEGS_MAX, Leg
from coordinator.interval.chain.exchange_before_v10 import collateral
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.statements.shipments import Batch, Cargo, Channel, Shipment
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.formats.codec import Int128, Record
from coordinator.ledger.machine.versions import Rule
from gridaccord_base.grouping import grouped

_SHIPPED = b"shipped/"
_REMITTED = b"remitted/"
_UNNETTED = hashlib.sha256(b"gridaccord/v1/escrow/shipments\x00").digest()
"""When a region ships money, the hub reserves collateral until the next netting. This is the id of that reservation."""
_SENT_MAX = AMOUNT_MAX // (4 * LEGS_MAX)
"""The most money that a region may send between two nettings. It keeps the total of all regions within int64."""
_RETURNED = {Cargo.MONEY: Cargo.MONEY, Cargo.CLAIM: Cargo.REFUSED}


@dataclass(frozen=True, slots=True)
class Remitted(Record):
    """All money that the hub has forwarded from and to a region."""

    sent_micro: Int128 = 0
    received_micro: Int128 = 0


def remitted(books: HubIntervals, region: str) -> Remitted:
    return books.records.find(_REMITTED + region.encode(), Remitted) or Remitted()


def channel(books: HubIntervals, number: int) -> Channel:
    """Return the hub's end of the channel to a region."""
    return Channel(books.records, b"shipments/%d/" % number)


def shipments_nonce(interval: Interval) -> bytes:
    """Return the nonce of the netting at the end of an interval."""
    return hashlib.sha256(_UNNETTED + interval.encode()).digest()


def forward(books: HubIntervals, number: int, message: bytes) -> None:
    """Forward a region's batch. Money and certificates that cannot be delivered return to the sender."""
    regions = books.parameters.regions
    own = channel(books, number)
    _forward(books, number, own.receive(message), may_hold=True)
    released = grouped((one.region, replace(one, region=regions[number])) for one in own.release(Batch.decode(message)))
    for sender, shipments in released.items():
        _forward(books, regions.index(sender), shipments, may_hold=False)


def _forward(books: HubIntervals, number: int, shipments: Iterable[Shipment], *, may_hold: bool) -> None:
    """Forward the shipments of a region. With `may_hold`, the hub first asks a receiver for its protocol version."""
    regions, asset, escrow = books.parameters.regions, books.parameters.asset, books.escrow
    sender = regions[number]
    others = (name for k, name in enumerate(regions) if name != sender and not books.member(k).levels)
    reachable = {name for name in others if takes_part(escrow.region(name))}
    sent = escrow.reserved(_UNNETTED, sender, asset)
    free = escrow.limit(sender, asset) - exposure(escrow, sender, asset)
    # Leave enough collateral for the next interval. The region may send money worth only half of the remaining
    # collateral. The money becomes a debt to the hub. While the region repays this debt, both the debt and the
    # repayment need collateral.
    most = min(_SENT_MAX, sent + max(0, free - sent - books.parameters.collateral - collateral(books)) // 2)
    for shipment in shipments:
        if shipment.cargo.is_with_hub:
            continue  # These are for the hub itself. If it forwarded them, a region could forge an award.
        amount = shipment.amount if shipment.cargo is Cargo.MONEY else 0
        onward = channel(books, regions.index(shipment.region)) if shipment.region in reachable else None
        if onward is not None and not onward.can_carry(shipment) and may_hold:
            onward.held.send(replace(shipment, region=sender))
        elif onward is not None and onward.can_carry(shipment) and sent + amount <= most:
            onward.send(replace(shipment, region=sender))
            _count(books, sender, -amount)
            _count(books, shipment.region, amount)
            _note_remittance(books, sender, shipment.region, amount)
            sent += amount
        elif shipment.cargo in _RETURNED:
            back = shipment.returned() if shipment.has_route else shipment
            channel(books, number).send(replace(back, cargo=_RETURNED[shipment.cargo]))
    escrow.apply(HubTransition(reserved=(Reservation(_UNNETTED, sender, asset, sent),)))


def _count(books: HubIntervals, region: str, amount: int) -> None:
    key = _SHIPPED + region.encode()
    set_sum(books.records, key, money(books.records, key) + amount)


def _note_remittance(books: HubIntervals, sender: str, receiver: str, amount: int) -> None:
    if not (amount and Rule.REPLAY.applies(books.context.view)):
        return
    for region, sent, received in ((sender, amount, 0), (receiver, 0, amount)):
        before = remitted(books, region)
        after = Remitted(before.sent_micro + sent, before.received_micro + received)
        books.records.put(_REMITTED + region.encode(), after.encode())


def unnetted_micro(books: HubIntervals) -> dict[str, int]:
    """Return the amount that the next netting must pay to each region. A negative amount is a charge."""
    return {key[len(_SHIPPED) :].decode(): money(books.records, key) for key, _ in books.records.items(_SHIPPED)}


def net(books: HubIntervals, interval: Interval) -> None:
    """Settle the money of all shipments. If too many settlements are still open, wait for the next interval."""
    sums, escrow, asset = unnetted_micro(books), books.escrow, books.parameters.asset
    legs = tuple(Leg(HUB, collateral_account(region), asset, amount) for region, amount in sums.items())
    if legs:
        try:
            escrow.apply(open_netting(escrow, shipments_nonce(interval), legs, books.now.height))
        except InvalidSettlement:
            return
    for region, amount in sums.items():
        _count(books, region, -amount)
    escrow.apply(HubTransition(released=(_UNNETTED,)))
