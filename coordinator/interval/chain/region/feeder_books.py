"""The entries of a region about the feeders that bid in it, and about its own parent if it bids there.

Key                             entry
parent                          Parent, if this region bids in another one
parent/sent, parent/read        its latest Letter to the parent, and the latest one that it has read from there
parent/reads_demand             present while both chains have protocol version 10, so the feeder states its demand
parent/reported                 like mail/<name> 0x00 reported
feeder/<name>                   Feeder
feeder_account/<account>        the name of the feeder with this account
mail/<name> 0x00 sent, read     the latest Letter to this feeder, and the latest one from there
mail/<name> 0x00 reported       the account for this feeder, as far as shipments have reported it (16 bytes)
mail/<name> 0x00 booked         the sum of the bills and charges that were shipped; parent/booked in the feeder
mail/<name> 0x00 reads_sums     present while the feeder has protocol version 9, and so reads this sum and the journal
mail/<name> 0x00 shipments/...  the Channel to this feeder. A feeder's own end is `RegionIntervals.shipments`
mail/<name> 0x00 chains/...     the light client of this feeder's chain
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from functools import lru_cache
from itertools import islice
from typing import Any

from coordinator.escrow.chain.chains import Chains
from coordinator.escrow.chain.money import money, set_sum
from coordinator.interval.chain.hub_books import Penalties
from coordinator.interval.chain.region.books import PREFIX, RegionIntervals
from coordinator.interval.statements.letters import Letter, NewFeeder
from coordinator.interval.statements.shipments import BATCH_MAX, Batch, Cargo, Channel, Shipment
from coordinator.ledger.formats.codec import Record, Uint32
from coordinator.ledger.machine import accounts
from coordinator.ledger.machine.versions import Rule
from coordinator.ledger.machine.view import Records
from topology.grid import feeder_resource

PARENT = "parent"
FEEDER_KIND = "feeder"
"""The kind of the resource as which a feeder bids."""
PARENT_KEY = PARENT.encode()
FEEDER_KEY = b"feeder/"
PARENT_ACCOUNT = ":parent"
"""The account that a feeder keeps for its parent. No participant can have this name, and it has no limit."""
MAIL_KEY = b"mail/"
_OF_ACCOUNT = b"feeder_account/"
_REPORTED = b"reported"
_BOOKED = b"booked"
_BOOKED_BYTES = 24
"""A false sum in a letter must not overflow when bills are added to it."""
_READS_SUMS = b"reads_sums"
_READS_DEMAND = b"reads_demand"
_TO_PARENT = b"parent/"
_SENT = b"sent"
_READ = b"read"
LETTER_TO_PARENT = PREFIX + _TO_PARENT + _SENT
"""The key of a feeder's latest letter in its state."""
MAIL_PREFIXES = (PREFIX + FEEDER_KEY, PREFIX + b"mail/", PREFIX + _TO_PARENT)
"""The part of a state that `feeders_in` and `letter_numbers` read."""


@dataclass(frozen=True, slots=True)
class Parent(Record):
    """The region in which this one bids, the bus on which it hangs there, and the penalties of their market.

    `market_closure_s` is the gate closure of the hub's region at the top. No instruction can come before it.
    """

    name: str
    head: str
    is_feeder: bool
    penalties: Penalties
    market_closure_s: Uint32 = 0


@dataclass(frozen=True, slots=True)
class Feeder(Record):
    """A feeder that bids in this region. `resource` also names its account.

    A feeder's genesis contains the id of its parent's chain, so the parent cannot know the feeder's `chain_id` in
    advance. The first letter that a quorum of the admitted validators proves for this feeder and parent fixes it.
    """

    terms: NewFeeder
    resource: str
    chain_id: bytes = b""


_blank = lru_cache(1024)(Letter)
"""Returns the empty letter of a feeder and its parent's chain."""


def _to_feeder(name: str) -> bytes:
    return MAIL_KEY + name.encode() + b"\0"


def letter_to_feeder(name: str) -> bytes:
    """Return the key of a region's latest letter to one of its feeders, in the region's state."""
    return PREFIX + _to_feeder(name) + _SENT


@dataclass(frozen=True, slots=True)
class Mail:
    """One side's part of the correspondence between a feeder and its parent. `chains` follows the other side."""

    books: RegionIntervals
    prefix: bytes
    channel: Channel
    chains: Chains
    blank: Letter
    """Stands in for a letter that has not been written yet."""
    account: str
    """The account that this side keeps for the other."""

    @property
    def is_with_parent(self) -> bool:
        return self.account == PARENT_ACCOUNT

    @property
    def held_micro(self) -> int:
        """The balance of the account, with its unpaid bills."""
        view = self.books.context.view
        asset = self.books.parameters.asset
        return accounts.balance(view, self.account, asset) + accounts.open_bill(view, self.account, asset)

    @property
    def reported_micro(self) -> int:
        """The balance that follows from the shipments in both directions."""
        return money(self.books.records, self.prefix + _REPORTED)

    def report(self, amount: int) -> None:
        if amount:
            set_sum(self.books.records, self.prefix + _REPORTED, self.reported_micro + amount)

    @property
    def booked_micro(self) -> int | None:
        """The sum of the parent's bills and charges. It is None in a feeder that cannot compare its sum yet."""
        key = self.prefix + _BOOKED
        return None if self.is_with_parent and self.books.records.get(key) is None else money(self.books.records, key)

    def put_booked(self, amount: int | None) -> None:
        if amount is None:
            self.books.records.delete(self.prefix + _BOOKED)
        else:
            self.books.records.put(self.prefix + _BOOKED, amount.to_bytes(_BOOKED_BYTES, signed=True))

    def count_booked(self, shipment: Shipment) -> None:
        if not Rule.SUSPENSE_ACCOUNT.applies(self.books.context.view):
            return
        if shipment.cargo is Cargo.BOOKED and (before := self.booked_micro) is not None:
            self.put_booked(before + shipment.amount)

    def note_version(self, version: int) -> None:
        """Keep what a feeder of this protocol version can read. It would refuse a letter with later fields."""
        if version >= Rule.SUSPENSE_ACCOUNT.since and Rule.SUSPENSE_ACCOUNT.applies(self.books.context.view):
            self.books.records.put(self.prefix + _READS_SUMS, b"\x01")
        else:
            self.books.records.delete(self.prefix + _READS_SUMS)

    @property
    def reads_demand(self) -> bool:
        return self.books.records.get(self.prefix + _READS_DEMAND) is not None

    def note_version_of_parent(self, version: int) -> None:
        """Keep what a parent of this protocol version can read. It would refuse a letter with a later cargo."""
        if version >= Rule.GROSS_DEMAND.since and Rule.GROSS_DEMAND.applies(self.books.context.view):
            self.books.records.put(self.prefix + _READS_DEMAND, b"\x01")
        else:
            self.books.records.delete(self.prefix + _READS_DEMAND)

    def ship(self, shipment: Shipment) -> None:
        """Queue a shipment for the next letter."""
        self.channel.send(shipment)
        self.report(shipment.money_micro)
        self.count_booked(shipment)

    @property
    def sent(self) -> Letter:
        return self.books.records.find(self.prefix + _SENT, Letter) or self.blank

    @property
    def read(self) -> Letter:
        """The other side's latest letter, without its shipments."""
        return self.books.records.find(self.prefix + _READ, Letter) or self.blank

    @property
    def has_notice(self) -> bool:
        """True if one side has ended the bidding. Instructions, bills and shipments go on."""
        return self.sent.leaves or self.read.leaves

    def put_read(self, letter: Letter) -> None:
        self.books.records.put(self.prefix + _READ, replace(letter, shipments=self.blank.shipments).encode())

    def send(self, **news: Any) -> None:
        """Replace the letter by one with these fields, and with the shipments that the other side has not confirmed."""
        before = self.sent
        counts = self.channel.counts
        batch = Batch(
            counts.confirmed, counts.received, tuple(islice(self.channel.queued(counts.confirmed), BATCH_MAX))
        )
        number = max(before.number + 1, self.books.context.block.time_ms)
        reads_sums = self.books.records.get(self.prefix + _READS_SUMS) is not None
        news["booked_micro"] = self.booked_micro if reads_sums else None
        news["journal"] = self.channel.journal() if reads_sums and self.read.asks_journal else None
        letter = replace(before, number=number, shipments=batch, account_micro=self.reported_micro, **news)
        self.books.records.put(self.prefix + _SENT, letter.encode())

    def send_shipments(self) -> None:
        """Send a letter if it would carry shipments that the last one lacks."""
        batch = self.sent.shipments
        counts = self.channel.counts
        if min(counts.sent, counts.confirmed + BATCH_MAX) > batch.first + len(batch.shipments):
            self.send()


def parent_of(books: RegionIntervals) -> Parent | None:
    """Return the parent of a region, or None if the region takes part in a hub."""
    return books.records.find(PARENT_KEY, Parent)


def feeder_of(books: RegionIntervals, name: str) -> Feeder | None:
    return books.records.find(FEEDER_KEY + name.encode(), Feeder)


def feeders_in(books: RegionIntervals) -> list[Feeder]:
    """Return the feeders that bid in a region, by the byte order of their names."""
    return [Feeder.decode(value) for _, value in books.records.items(FEEDER_KEY)]


def has_left(books: RegionIntervals, resource: str) -> bool:
    """Return whether a resource is a feeder that no longer bids."""
    name = feeder_with_account(books, resource)
    return bool(name) and feeder_mail(books, name).has_notice


def has_feeders(books: RegionIntervals) -> bool:
    return any(books.records.items(FEEDER_KEY))


def feeder_with_account(books: RegionIntervals, owner: str) -> str:
    """Return the name of the feeder that has this account, or an empty string."""
    return (books.records.get(_OF_ACCOUNT + owner.encode()) or b"").decode()


def put_feeder(books: RegionIntervals, feeder: Feeder) -> None:
    books.records.put(_OF_ACCOUNT + feeder.resource.encode(), feeder.terms.name.encode())
    books.records.put(FEEDER_KEY + feeder.terms.name.encode(), feeder.encode())


def letter_numbers(books: RegionIntervals, feeder: str | None = None) -> tuple[int, int]:
    """Return the numbers of the latest letters to and from a feeder, or to and from the region's parent."""
    prefix = _TO_PARENT if feeder is None else _to_feeder(feeder)
    sent, read = (books.records.find(prefix + key, Letter) for key in (_SENT, _READ))
    return sent.number if sent else 0, read.number if read else 0


def parent_mail(books: RegionIntervals) -> Mail:
    """Return a feeder's mail with its parent. The parent has the place of the hub in the feeder's escrow section."""
    escrow = books.escrow
    blank = _blank(escrow.region, escrow.hub_chain_id)
    return Mail(books, _TO_PARENT, books.shipments, escrow.chains, blank, PARENT_ACCOUNT)


def feeder_mail(books: RegionIntervals, name: str) -> Mail:
    """Return a region's mail with one of its feeders."""
    prefix = _to_feeder(name)
    block = books.context.block
    chains = Chains(Records(books.context.view, PREFIX + prefix + b"chains/"), block.scheme)
    # Outside of a block, the chain's id is not known. No reader needs it.
    blank = _blank(name, block.chain_id or bytes(32))
    return Mail(books, prefix, Channel(books.records, prefix + b"shipments/"), chains, blank, feeder_resource(name))
