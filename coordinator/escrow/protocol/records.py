"""The records of a settlement on the hub and in a region, and the changes that each step of the protocol makes."""

from __future__ import annotations

from dataclasses import dataclass
from enum import Enum, IntEnum
from typing import Annotated

from coordinator.consensus.errors import DecodeError
from coordinator.escrow.protocol.types import (
    LEGS_MAX,
    Event,
    Kind,
    Leg,
    Outcome,
    Reason,
    Receipt,
    SettlementId,
    StoredOpening,
    Verdict,
)
from coordinator.ledger.formats.codec import Hash, Height, Record, Size


@dataclass(frozen=True, slots=True)
class Vote(Record):
    """A region's YES or NO, and the height of the hub block that recorded it."""

    verdict: Verdict
    height: Height


@dataclass(frozen=True, slots=True)
class HubRecord(Record):
    """A settlement on the hub. `votes` and `applied` are in the order of the participants.

    `outcome` is None while the settlement is OPEN.
    """

    sid: SettlementId
    opening: StoredOpening
    votes: tuple[Vote | None, ...]
    applied: tuple[bool, ...]
    outcome: Outcome | None = None
    reason: Reason | None = None
    decided_height: Height | None = None
    signer: str = ""
    """The submitter of a payment. It is empty for a netting, which the hub opens itself."""

    def check(self) -> None:
        """Raise DecodeError if the decision is incomplete, or if votes and participants differ in number."""
        if len({self.outcome is None, self.reason is None, self.decided_height is None}) > 1:
            raise DecodeError(
                f"settlement {self.sid} has an incomplete decision: it lacks its outcome, reason or height"
            )
        if not len(self.votes) == len(self.applied) == len(self.participants):
            raise DecodeError(f"settlement {self.sid} does not have one vote for each participant")

    @property
    def participants(self) -> tuple[str, ...]:
        """The regions that vote."""
        return self.opening.open.participants

    @property
    def deadline_height(self) -> int:
        """The last hub height at which a YES counts. The specification calls this deadline D."""
        return self.opening.open.deadline_height


class RegionState(IntEnum):
    """The state of a settlement in a region."""

    YES = 1
    NO = 2
    COMMITTED = 3
    ABORTED = 4


@dataclass(frozen=True, slots=True)
class RegionRecord(Record):
    """A settlement in a region. The region can rebuild its receipts from this record at any time.

    `verdict` is the region's vote. The region cast it in `epoch`, and applied the hub's decision in `applied_epoch`.
    While the state is YES, `legs` holds the credits and debits of the region's own accounts. In other states, `legs` is
    empty. `in_doubt_since` is the height of the block in which the region voted YES.
    """

    sid: SettlementId
    open_digest: Hash
    state: RegionState
    verdict: Verdict | None = None
    epoch: Height = 0
    applied_epoch: Height = 0
    in_doubt_since: Height = 0
    kind: Kind = Kind.PAYMENT
    nonce: bytes = b""
    legs: Annotated[tuple[Leg, ...], Size(0, LEGS_MAX)] = ()


class MovementKind(Enum):
    """How a settlement moves money in a region.

    LOCK moves money from an account into escrow and REFUND moves it back. After a COMMIT, BURN deletes the money in
    escrow, and CREDIT adds money to a payee's account.
    """

    LOCK = 1
    REFUND = 2
    BURN = 3
    CREDIT = 4


@dataclass(frozen=True, slots=True)
class Movement:
    """A movement of a positive amount for the settlement `sid`."""

    kind: MovementKind
    sid: SettlementId
    account: bytes
    asset: str
    amount: int


@dataclass(frozen=True, slots=True)
class RegionTransition:
    """The changes that a region writes; none by default.

    A region stores the amount that it expects in each netting. `settled_nonces` identifies the nettings that are now
    committed, so that the region can delete their expected amounts.
    """

    records: tuple[RegionRecord, ...] = ()
    pruned: tuple[SettlementId, ...] = ()
    movements: tuple[Movement, ...] = ()
    watermark: SettlementId | None = None
    settled_nonces: tuple[bytes, ...] = ()
    events: tuple[Receipt, ...] = ()


@dataclass(frozen=True, slots=True, order=True)
class Reservation:
    """Collateral that is set aside before a coupling, to cover a region's debt. `nonce` identifies the netting."""

    nonce: bytes
    region: str
    asset: str
    amount: int


@dataclass(frozen=True, slots=True, order=True)
class Change:
    """An amount to add to a balance on the hub, in micro-units.

    `name` is one of the hub's own accounts, or a region. A region's balance is the money received minus the money paid.
    """

    name: str
    asset: str
    amount: int


@dataclass(frozen=True, slots=True, order=True)
class Claim:
    """The amount that a region owes the hub after its collateral was used. Negative if the hub owes the region."""

    region: str
    asset: str
    amount: int


@dataclass(frozen=True, slots=True)
class HubTransition:
    """The changes that the hub writes; none by default.

    `positions` lists changes to the net amounts that regions have received. `accounts` lists changes to the hub's own
    accounts (collateral, rounding). `released` lists nettings by nonce. The hub frees the collateral that it had
    reserved for them.
    """

    records: tuple[HubRecord, ...] = ()
    pruned: tuple[SettlementId, ...] = ()
    positions: tuple[Change, ...] = ()
    accounts: tuple[Change, ...] = ()
    reserved: tuple[Reservation, ...] = ()
    released: tuple[bytes, ...] = ()
    claims: tuple[Claim, ...] = ()
    frozen: tuple[str, ...] = ()
    watermark: SettlementId | None = None
    events: tuple[Event, ...] = ()
