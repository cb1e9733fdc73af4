"""The ledger module for consent: who may read a customer's meter, and who did.

A customer is no participant. Its supplier registers a key for it, which the customer gets as a link. This key cannot
move money. With it, the customer gives a permission to another key, which a third party gets as a link. Any participant
may relay what these keys have signed. A permission has only a salted hash of the third party's name and purpose.

Key                                             entry
key/<public key>                                Holder; it stays, so that no key is used twice
link/<supplier> <customer>                      Link
permission/<supplier> <customer> <number>       Permission
read/<supplier> <customer> <number><number>     Read, by the numbers of its permission and of itself
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, replace
from typing import Annotated

from coordinator.consensus.signing import Scheme, Signer
from coordinator.extensions.retail.books import SupplyBooks, key_of
from coordinator.extensions.retail.records import DAY_S, FOREVER_S, Id, MeterName, Supply
from coordinator.ledger.errors import Rejected
from coordinator.ledger.formats.codec import Hash, Height, OneOf, Record, Rest, Signature, Size, Uint32
from coordinator.ledger.formats.envelope import SignedType, seal, signed_bytes
from coordinator.ledger.machine.registry import has_small_order
from coordinator.ledger.machine.state import Module
from coordinator.ledger.machine.view import Context, Records, View

NAME, LINKS = "consent", "links"
"""The two kinds of transactions. The first is also the name of the module."""
PREFIX = NAME.encode() + b"/"
KEY, LINK, PERMISSION, READ = b"key/", b"link/", b"permission/", b"read/"
LINKS_AT_ONCE, PERMISSIONS_MAX, READS_PER_DAY = 1024, 256, 24
NO_KEY = bytes(32)
Writes = dict[bytes, Record]


@dataclass(frozen=True, slots=True)
class Holder(Record):
    """Who has a key: the customer if `permission` is 0, and else the third party with this permission."""

    supplier: str
    customer: str
    permission: Uint32 = 0

    def key(self, kind: bytes, *numbers: int) -> bytes:
        """Return the key of an entry of the customer, or the start of such keys. It lacks `PREFIX`."""
        return key_of(kind, self.supplier, self.customer) + b"".join(number.to_bytes(4) for number in numbers)


@dataclass(frozen=True, slots=True)
class Link(Record):
    """The key of a customer's `number`th link. It is `NO_KEY` if the customer was erased."""

    number: Uint32
    public_key: Hash


@dataclass(frozen=True, slots=True)
class Links(Record):
    """The content of a `links` transaction: new links of the signer's customers."""

    links: Annotated[tuple[tuple[Id, Link], ...], Size(1, LINKS_AT_ONCE)]


@dataclass(frozen=True, slots=True)
class Grant(Record):
    """The key `reader` may read the energy between `from_s` and `until_s`, until the time `expires_s`."""

    MAGIC = b"G"
    reader: Hash
    meter: MeterName
    from_s: Height
    until_s: Height
    expires_s: Height
    note: Hash


@dataclass(frozen=True, slots=True)
class Revoke(Record):
    """The customer ends a permission."""

    MAGIC = b"X"
    permission: Uint32


@dataclass(frozen=True, slots=True)
class Fetch(Record):
    """A third party asks for the energy of a period, for the `number`th time."""

    MAGIC = b"F"
    number: Uint32
    from_s: Height
    until_s: Height


@dataclass(frozen=True, slots=True)
class Act(Record):
    """The content of a `consent` transaction: a signed Grant, Revoke or Fetch."""

    public_key: Hash
    signature: Signature
    content: Rest

    @staticmethod
    def signed(signer: Signer, chain_id: bytes, act: Grant | Revoke | Fetch) -> Act:
        return Act(signer.public_key, seal(signer, chain_id, SignedType.CONSENT, act.encode()).signature, act.encode())

    @property
    def wish(self) -> Grant | Revoke | Fetch:
        """Raises DecodeError."""
        return OneOf[Grant | Revoke | Fetch](Grant, Revoke, Fetch).decode(self.content)


@dataclass(frozen=True, slots=True)
class Permission(Record):
    """A grant and its history. `revoked_s` is 0 unless it was revoked."""

    grant: Grant
    granted_s: Height
    revoked_s: Height = 0
    reads: Uint32 = 0

    def is_open(self, now_s: int) -> bool:
        return not self.revoked_s and now_s < self.grant.expires_s


@dataclass(frozen=True, slots=True)
class Read(Record):
    """At `at_s`, a third party asked for the energy of a period."""

    at_s: Height
    from_s: Height
    until_s: Height


@dataclass(frozen=True, slots=True)
class Consents:
    """Reads the entries about consent, and knows its rules."""

    records: Records

    @staticmethod
    def of(view: View) -> Consents:
        return Consents(Records(view, PREFIX))

    def link(self, customer: Holder) -> Link | None:
        return self.records.find(customer.key(LINK), Link)

    def permissions(self, customer: Holder) -> dict[int, Permission]:
        """Return all permissions of a customer by their numbers."""
        found = self.records.items(customer.key(PERMISSION))
        return {int.from_bytes(key[-4:]): Permission.decode(value) for key, value in found}

    def permission(self, reader: Holder) -> Permission:
        """Return the permission of a third party. Raises Rejected."""
        found = self.records.find(reader.key(PERMISSION, reader.permission), Permission)
        if found is None:
            raise Rejected("no_permission", f"there is no permission {reader.permission}; check the number")
        return found

    def read(self, reader: Holder, number: int) -> Read | None:
        return self.records.find(reader.key(READ, reader.permission, number), Read) if number > 0 else None

    def holder(self, public_key: bytes, now_s: int) -> Holder | None:
        """Return who has a key, or None if it is unknown. Raises Rejected if it is no longer valid."""
        found = self.records.find(KEY + public_key, Holder)
        if found and found.permission and not self.permission(found).is_open(now_s):
            raise Rejected("ended", "this permission was revoked or has expired; ask the customer for a new one")
        if found and not found.permission and (link := self.link(found)) and link.public_key != public_key:
            raise Rejected("ended", "this link is no longer valid; use the newest one, or ask your supplier for it")
        return found

    def supplies(self, holder: Holder, meter: str) -> list[Supply]:
        """Return the customer's contracts for a meter, cut to what the holder may read now."""
        from_s, until_s = 0, FOREVER_S
        if holder.permission:
            grant = self.permission(holder).grant
            from_s, until_s = (grant.from_s, grant.until_s) if grant.meter == meter else (0, 0)
        return [
            replace(one, from_s=max(one.from_s, from_s), until_s=min(one.until_s, until_s))
            for one in SupplyBooks.of(self.records.view).connection(meter).supplies
            if (one.supplier, one.customer) == (holder.supplier, holder.customer) and one.overlaps(from_s, until_s)
        ]

    def outcome(self, act: Act, chain_id: bytes, now_s: int, scheme: Scheme) -> Writes:
        """Return the entries that an act writes. Raises Rejected, DecodeError."""
        holder = self.holder(act.public_key, now_s)
        message = signed_bytes(chain_id, SignedType.CONSENT, act.content)
        if holder is None or not scheme.verify(act.public_key, message, act.signature):
            raise Rejected("not_holder", "no link of this chain has signed this; use the link on your invoice")
        wish = act.wish
        if isinstance(wish, Fetch) != bool(holder.permission):
            raise Rejected("not_holder", "only a customer may grant and revoke, and only a third party may fetch")
        if isinstance(wish, Grant):
            return self._granted(holder, wish, now_s)
        if isinstance(wish, Fetch):
            return self._fetched(holder, wish, now_s)
        found = self.permission(replace(holder, permission=wish.permission))
        if found.revoked_s:
            raise Rejected("ended", f"permission {wish.permission} is revoked already")
        return {holder.key(PERMISSION, wish.permission): replace(found, revoked_s=max(now_s, 1))}

    def _granted(self, customer: Holder, grant: Grant, now_s: int) -> Writes:
        self._check_period(customer, grant.meter, grant.from_s, grant.until_s)
        if not now_s < grant.expires_s <= FOREVER_S:
            raise Rejected("bad_period", "the permission would have expired already; choose a later day")
        number = len(self.permissions(customer)) + 1
        if number > PERMISSIONS_MAX:
            raise Rejected("too_many", f"a customer can give at most {PERMISSIONS_MAX} permissions")
        reader = replace(customer, permission=number)
        return {self.new_key(grant.reader): reader, reader.key(PERMISSION, number): Permission(grant, now_s)}

    def _fetched(self, reader: Holder, fetch: Fetch, now_s: int) -> Writes:
        found = self.permission(reader)
        if fetch.number != found.reads + 1:
            raise Rejected("stale", "somebody else has just used this permission; try again")
        if (earlier := self.read(reader, fetch.number - READS_PER_DAY)) and now_s < earlier.at_s + DAY_S:
            raise Rejected("too_many", f"a permission can be used {READS_PER_DAY} times a day; try again later")
        if not found.grant.from_s <= fetch.from_s < fetch.until_s <= found.grant.until_s:
            raise Rejected("bad_period", "the permission does not cover this period; ask for a part of its period")
        return {
            reader.key(PERMISSION, reader.permission): replace(found, reads=fetch.number),
            reader.key(READ, reader.permission, fetch.number): Read(now_s, fetch.from_s, fetch.until_s),
        }

    def _check_period(self, customer: Holder, meter: str, from_s: int, until_s: int) -> None:
        covered_s = sum(
            max(0, min(one.until_s, until_s) - max(one.from_s, from_s)) for one in self.supplies(customer, meter)
        )
        if not 0 < covered_s == until_s - from_s:
            raise Rejected("bad_period", "choose a period in which this meter is yours, with its first day first")

    def new_key(self, public_key: bytes) -> bytes:
        """Return the key of the entry for a new holder. Raises Rejected."""
        if has_small_order(public_key) or self.records.get(KEY + public_key) is not None:
            raise Rejected("bad_key", "the key is or was in use, or anyone can sign for it; create a new one")
        return KEY + public_key


def _link_writes(consents: Consents, customer: Holder, link: Link, now_s: int) -> Iterator[tuple[bytes, Record]]:
    before = consents.link(customer)
    if link.number != (before.number if before else 0) + 1 or not customer.customer.isprintable():
        raise Rejected("stale", f"the next link of {customer.customer!r} has another number; try again")
    yield customer.key(LINK), link
    if link.public_key != NO_KEY:
        yield consents.new_key(link.public_key), customer
    # Somebody who found the old link may have given a permission to themselves.
    for number, permission in consents.permissions(customer).items():
        if permission.is_open(now_s):
            yield customer.key(PERMISSION, number), replace(permission, revoked_s=max(now_s, 1))


def _on_links(context: Context, content: bytes) -> None:
    consents, now_s = Consents(context.records), context.block.time_ms // 1000
    for customer, link in Links.decode(content).links:
        for key, record in _link_writes(consents, Holder(context.signer, customer), link, now_s):
            context.records.put(key, record.encode())


def _on_act(context: Context, content: bytes) -> None:
    block = context.block
    writes = Consents(context.records).outcome(Act.decode(content), block.chain_id, block.time_ms // 1000, block.scheme)
    for key, record in writes.items():
        context.records.put(key, record.encode())


CONSENT = Module(NAME, {LINKS: _on_links, NAME: _on_act})
