"""The messages between chains about a settlement. Amounts are micro-units of an asset.

A leg credits (positive) or debits (negative) one account. The leg's region is `HUB` if the account is one of the hub's
own, such as those for collateral and rounding. No vote is needed for legs on these accounts.
"""

from __future__ import annotations

import hashlib
from dataclasses import dataclass, replace
from enum import IntEnum
from typing import Annotated, ClassVar

from coordinator.consensus.errors import DecodeError
from coordinator.ledger.formats.codec import (
    INT64_MAX,
    Form,
    Hash,
    Height,
    Int64,
    OneOf,
    Reader,
    Record,
    Signature,
    Size,
    Uint32,
    check_ascending,
)

AMOUNT_MAX = INT64_MAX
HEIGHT_MAX = INT64_MAX
INDEX_MAX = 2**32 - 1
HASH_SIZE = 32
LEGS_MAX = 256
OPEN_BYTES_MAX = 2**16 - 256
REGION_BYTES_MAX = 32
ASSET_BYTES_MAX = 16
HUB = "hub"
ROUNDING = b"rounding"
NEUTRAL = b"neutral"

_BODY_DOMAIN = b"gridaccord/v1/escrow/body\x00"
_AUTHORISATION_DOMAIN = b"gridaccord/v1/escrow/authorise\x00"

RegionName = Annotated[str, Size(1, REGION_BYTES_MAX)]
AccountName = Annotated[bytes, Size(1, 64)]
AssetName = Annotated[str, Size(1, ASSET_BYTES_MAX)]


class Kind(IntEnum):
    """The kind of a settlement: a payment signed by account owners, or a netting computed by the regions."""

    PAYMENT = 1
    NETTING = 2


class Verdict(IntEnum):
    """The content of a receipt: a region's vote, or the confirmation that it applied the hub's decision."""

    YES = 1
    NO = 2
    APPLIED = 3


class Outcome(IntEnum):
    """The hub's decision."""

    COMMIT = 1
    ABORT = 2


class Reason(IntEnum):
    """The reason for the hub's decision."""

    ALL_YES = 1
    VOTED_NO = 2
    DEADLINE = 3
    FROZEN = 4


@dataclass(frozen=True, slots=True, order=True)
class SettlementId(Record):
    """The height of the hub block that opened a settlement, and the settlement's index in that block.

    Sorting the ids gives the same order as sorting their encoded bytes.
    """

    height: Height
    index: Uint32

    @property
    def predecessor(self) -> SettlementId:
        """The largest id below this one."""
        return SettlementId(self.height, self.index - 1) if self.index else SettlementId(self.height - 1, INDEX_MAX)

    def __str__(self) -> str:
        return f"{self.height}/{self.index}"


SID_SIZE = len(SettlementId(0, 0).encode())


@dataclass(frozen=True, slots=True, order=True)
class Leg(Record):
    """A credit (positive `amount`) or a debit (negative `amount`) to one account, in micro-units."""

    region: RegionName
    account: AccountName
    asset: AssetName
    amount: Int64

    def check(self) -> None:
        """Raise DecodeError for the smallest int64, because its negative does not fit into int64."""
        if abs(self.amount) > AMOUNT_MAX:
            raise DecodeError(f"a leg of {self.region} is {self.amount}; use at most {AMOUNT_MAX} in either direction")


@dataclass(frozen=True, slots=True, order=True)
class Authorisation(Record):
    """The signature of an account's owner over `Opening.body_digest`."""

    region: RegionName
    account: AccountName
    signature: Signature


@dataclass(frozen=True, slots=True)
class Replaced(Record):
    """The aborted settlement that a new netting replaces."""

    sid: SettlementId
    open_digest: Hash


@dataclass(frozen=True, slots=True)
class Open(Record):
    """A proposed settlement. Legs and authorisations are sorted, so that each OPEN has exactly one encoding."""

    MAGIC: ClassVar[bytes] = b"GAEO\x02"
    hub_chain_id: Hash
    nonce: Hash
    kind: Kind
    deadline_height: Height
    legs: Annotated[tuple[Leg, ...], Size(0, LEGS_MAX)]
    replaces: Replaced | None = None
    authorisations: Annotated[tuple[Authorisation, ...], Size(0, LEGS_MAX)] = ()

    def check(self) -> None:
        """Raise DecodeError if legs or authorisations are not sorted, or repeat."""
        check_ascending([(leg.region, leg.account, leg.asset) for leg in self.legs], "legs")
        check_ascending([(item.region, item.account) for item in self.authorisations], "authorisations")

    @property
    def participants(self) -> tuple[str, ...]:
        """The regions that must vote, sorted by name. Regions that only receive money vote as well."""
        return tuple(sorted({leg.region for leg in self.legs if leg.region != HUB}))

    @property
    def assets(self) -> tuple[str, ...]:
        """The assets of the legs, sorted by name."""
        return tuple(sorted({leg.asset for leg in self.legs}))

    def legs_of(self, region: str) -> tuple[Leg, ...]:
        """Return the legs in one region."""
        return tuple(leg for leg in self.legs if leg.region == region)

    def net(self, region: str, asset: str) -> int:
        """Return the net amount that a region receives, in micro-units; negative if it pays."""
        return sum(leg.amount for leg in self.legs if leg.region == region and leg.asset == asset)


@dataclass(frozen=True, slots=True)
class Opening:
    """An OPEN with its encoding.

    `body_digest` covers all fields except the authorisations. Account owners sign this digest, and the hub opens at
    most one settlement per digest.
    """

    open: Open
    encoded: bytes
    body_digest: bytes

    @property
    def digest(self) -> bytes:
        """SHA-256 of the encoding, including the authorisations."""
        return hashlib.sha256(self.encoded).digest()


def authorisation_bytes(body_digest: bytes) -> bytes:
    """Return the bytes that the owner of a debited account signs."""
    return _AUTHORISATION_DOMAIN + body_digest


def seal(opening: Open) -> Opening:
    """Encode an OPEN. Raises DecodeError if `decode_open` would refuse the result."""
    return decode_open(opening.encode())


def decode_open(data: bytes) -> Opening:
    """Decode an OPEN. Raises DecodeError."""
    if len(data) > OPEN_BYTES_MAX:
        raise DecodeError(f"an OPEN has {len(data)} bytes; send at most {OPEN_BYTES_MAX}")
    return _opening(Open.decode(data), data)


def _opening(value: Open, encoded: bytes) -> Opening:
    body = replace(value, authorisations=()).encode()
    return Opening(value, encoded, hashlib.sha256(_BODY_DOMAIN + body).digest())


def _read_opening(reader: Reader) -> Opening:
    value = Open.read(reader)
    return _opening(value, value.encode())


StoredOpening = Annotated[Opening, Form(lambda opening: opening.encoded, _read_opening)]


@dataclass(frozen=True, slots=True)
class Opened(Record):
    """Hub event: a settlement was opened."""

    MAGIC: ClassVar[bytes] = b"GAEV\x02\x01"
    sid: SettlementId
    opening: StoredOpening


@dataclass(frozen=True, slots=True)
class Decided(Record):
    """Hub event: a settlement was decided. Only its participants accept the event."""

    MAGIC: ClassVar[bytes] = b"GAEV\x02\x02"
    sid: SettlementId
    open_digest: Hash
    outcome: Outcome
    participants: Annotated[tuple[RegionName, ...], Size(0, LEGS_MAX)]

    def check(self) -> None:
        """Raise DecodeError if participants are not sorted, or repeat."""
        check_ascending(self.participants, "participants")


@dataclass(frozen=True, slots=True)
class Closed(Record):
    """Hub event: all settlements up to and including `watermark` are closed."""

    MAGIC: ClassVar[bytes] = b"GAEV\x02\x03"
    watermark: SettlementId


@dataclass(frozen=True, slots=True)
class Receipt(Record):
    """Region event: the region voted or applied a decision. `epoch` is the region's epoch at that time."""

    MAGIC: ClassVar[bytes] = b"GAEV\x02\x04"
    hub_chain_id: Hash
    region: RegionName
    verdict: Verdict
    sid: SettlementId
    open_digest: Hash
    epoch: Height


@dataclass(frozen=True, slots=True)
class Committed(Record):
    """A settlement that the hub has committed, with the legs of one region."""

    sid: SettlementId
    open_digest: Hash
    kind: Kind
    nonce: Hash
    legs: Annotated[tuple[Leg, ...], Size(1, LEGS_MAX)]

    @staticmethod
    def of(sid: SettlementId, opening: Opening, region: str) -> Committed:
        content = opening.open
        return Committed(sid, opening.digest, content.kind, content.nonce, content.legs_of(region))


Event = Opened | Decided | Closed | Receipt
decode_event = OneOf[Event](Opened, Decided, Closed, Receipt).decode
"""Decode an event. Raises DecodeError."""
