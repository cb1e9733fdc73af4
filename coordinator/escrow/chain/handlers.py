"""The escrow protocol as modules of the ledger's state machine: one for the hub, one for a region.

Hub transactions                                   Region transactions
escrow_open      a proposed payment (OPEN)         escrow_event     proof of a hub event
escrow_receipt   proof of a region's receipt       escrow_boundary  the hub's next epoch boundary
escrow_boundary  a region's next epoch boundary    escrow_suspense  a request to pay out money in suspense
escrow_fork      two different final blocks of a region at one height
escrow_region    a validator's request to register a region

A group of regions is the hub of its members, and a region to the hub above it. Its chain has the transactions of both
columns, and takes the boundaries of the hub above it as `escrow_hub_boundary`.

An epoch boundary proves the validators of the next epoch. If a settlement would overflow an account's balance, the
region sets the money aside. This money is "in suspense".

Regions are registered after genesis, by a quorum of the hub's validators. They cannot be listed in the hub's genesis,
because that would be circular. The hub's genesis would need each region's chain id, which is the hash of that region's
genesis. But a region's genesis already contains the hub's chain id.

A quorum can later change how much a region may owe, and who may submit payments from that region (see `RegionChange`).
It can also thaw a frozen region, once that region's validators have agreed on one history (see `Thaw`).
A quorum of a restored region can apply the settlements that its chain has lost (see `Replay`).
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from typing import Annotated

from coordinator.escrow.chain.approving import with_approvals
from coordinator.escrow.chain.books import HubLedger, RegionLedger
from coordinator.escrow.chain.chains import Fork
from coordinator.escrow.chain.region_section import LIMITS_MAX, MODULE, OPENERS_MAX, read_region_section
from coordinator.escrow.protocol.admission import exposure
from coordinator.escrow.protocol.books import HubParameters, RegionEntry
from coordinator.escrow.protocol.errors import InvalidSettlement
from coordinator.escrow.protocol.hub_record import accept_receipt, end_of_block, freeze, open_payment
from coordinator.escrow.protocol.records import HubTransition
from coordinator.escrow.protocol.region_record import Moment, replay
from coordinator.escrow.protocol.types import HUB, NEUTRAL, AssetName, Committed, RegionName, SettlementId
from coordinator.ledger.errors import Rejected
from coordinator.ledger.formats.codec import Hash, Height, Int64, Record, Size, check_ascending
from coordinator.ledger.machine import accounts
from coordinator.ledger.machine.genesis_section import number_of
from coordinator.ledger.machine.registry import CURRENT, add_participant, committee, participant_of
from coordinator.ledger.machine.state import Module
from coordinator.ledger.machine.view import Context

FORK = "escrow_fork"
REPLAY = "replay"
REPLAYED_MAX = 64
_VALIDATORS_MAX = 128
_SIGNAL = b"signal/"
_NEUTRAL_KEY_DOMAIN = b"gridaccord/v1/escrow/neutral account\x00"


@dataclass(frozen=True, slots=True)
class NewRegion(Record):
    """The content of `escrow_region`: a region, its first validators, and how much it may owe in micro-units.

    `openers` lists the submitters that the region trusts. Only they may submit a payment that debits the region.
    """

    name: RegionName
    chain_id: Hash
    epoch_length: Height
    public_keys: Annotated[tuple[Hash, ...], Size(1, _VALIDATORS_MAX)]
    limits: Annotated[tuple[tuple[str, Int64], ...], Size(0, LIMITS_MAX)] = ()
    openers: Annotated[tuple[str, ...], Size(0, OPENERS_MAX)] = ()

    def check(self) -> None:
        """Raise DecodeError if the limits are not sorted by asset."""
        check_ascending([asset for asset, _ in self.limits], "limits")


@dataclass(frozen=True, slots=True)
class RegionChange(Record):
    """The content of a `region` signal, which changes a region's limits or openers.

    An asset keeps its limit unless it is listed in `limits`. If `openers` is given, it replaces the old list.
    """

    name: RegionName
    limits: Annotated[tuple[tuple[AssetName, Int64], ...], Size(0, LIMITS_MAX)] = ()
    openers: Annotated[tuple[str, ...], Size(0, OPENERS_MAX)] | None = None

    def check(self) -> None:
        """Raise DecodeError if the limits are not sorted by asset."""
        check_ascending([asset for asset, _ in self.limits], "limits")


@dataclass(frozen=True, slots=True)
class Thaw(Record):
    """The content of a `thaw` signal: a frozen region takes part again, and its forks up to `height` are forgiven."""

    name: RegionName
    height: Height


@dataclass(frozen=True, slots=True)
class Replay(Record):
    """The content of a `replay` signal: settlements that a region's ledger lacked when it had this watermark."""

    watermark: SettlementId | None
    settlements: Annotated[tuple[Committed, ...], Size(1, REPLAYED_MAX)]


@dataclass(frozen=True, slots=True)
class Claim(Record):
    """The content of `escrow_suspense`: an account with money in suspense, and the asset."""

    account: str
    asset: str


def _on_hub(step: Callable[[HubLedger, bytes, int], HubTransition]) -> Callable[[Context, bytes], None]:
    def handler(context: Context, content: bytes) -> None:
        books = HubLedger(context)
        try:
            books.apply(step(books, content, context.block.height))
        except InvalidSettlement as error:
            raise Rejected(f"escrow_{error.rule.lower()}", str(error)) from None

    return handler


def _open(books: HubLedger, content: bytes, height: int) -> HubTransition:
    return open_payment(books, content, height, books.context.signer)


def _receipt(books: HubLedger, content: bytes, height: int) -> HubTransition:
    return accept_receipt(books, books.chains.event(content), height)


def _fork(books: HubLedger, content: bytes, _height: int) -> HubTransition:
    fork = Fork.decode(content)
    proven = books.chains.fork(fork)
    if proven.height <= books.forgiven_height(fork.region):
        raise Rejected("forgiven", f"a quorum has thawed {fork.region} after its fork at height {proven.height}")
    return freeze(books, proven, fork.region)


def _hub_boundary(context: Context, content: bytes) -> None:
    HubLedger(context).chains.advance(content)


def _register(context: Context, content: bytes) -> None:
    """Store a validator's request to register a region. Register it once a quorum has sent identical requests."""
    current = committee(context.view, CURRENT)
    if context.signer not in current.names:
        raise Rejected("not_validator", f"{context.signer} is not a validator of this epoch; a validator must sign")
    region = NewRegion.decode(content)
    if region.name == HUB or HubLedger(context).region(region.name) is not None:
        raise Rejected("name_taken", f"the name {region.name!r} is registered or reserved; choose another one")
    subject = _subject(content)
    context.records.put(subject + context.signer.encode(), b"\x01")
    agreeing = sum(context.records.get(subject + name.encode()) is not None for name in current.names)
    if agreeing < current.quorum:
        return
    for key, _ in tuple(context.records.items(subject)):
        context.records.delete(key)
    _add_region(HubLedger(context), region)


def _subject(content: bytes) -> bytes:
    return _SIGNAL + hashlib.sha256(content).digest() + b"/"


def has_signalled(books: HubLedger, content: bytes, validator: str) -> bool:
    """Return whether the hub holds this validator's request (signal) to register a region.

    The hub deletes the requests once the region is registered, so the result is then False.
    """
    return books.records.get(_subject(content) + validator.encode()) is not None


def _add_region(books: HubLedger, region: NewRegion) -> None:
    if any(amount < 0 for _, amount in region.limits):
        raise Rejected("bad_amount", f"a limit of {region.name} is negative; use 0 or more")
    if "" in region.openers:
        raise Rejected("bad_name", f"the list `openers` of {region.name} contains an empty name; remove it")
    books.chains.follow(region.chain_id, region.epoch_length, region.public_keys)
    books.put_region(RegionEntry(region.name, region.chain_id, 0, openers=region.openers))
    for asset, amount in region.limits:
        books.put_limit(region.name, asset, amount)


def _change_region(context: Context, content: bytes) -> None:
    books, change = HubLedger(context), RegionChange.decode(content)
    entry = books.region(change.name)
    if entry is None:
        raise Rejected("unknown_region", f"the hub has no region {change.name!r}; `gridaccord status` lists them")
    for asset, amount in change.limits:
        least = max(0, exposure(books, entry.name, asset))
        if amount < least:
            problem = f"the debts and reservations of {entry.name} total {least} micro-{asset}"
            raise Rejected("bad_amount", f"{problem}; choose a limit of at least this amount")
        books.put_limit(entry.name, asset, amount)
    for name in change.openers or ():
        if participant_of(context.view, name) is None:
            raise Rejected("unknown_participant", f"opener {name[:60]!r} is not registered on the hub; admit it first")
    if change.openers is not None:
        books.put_region(replace(entry, openers=change.openers))


def _thaw(context: Context, content: bytes) -> None:
    books = HubLedger(context)
    thaw = Thaw.decode(content)
    entry = books.region(thaw.name)
    if entry is None or not entry.frozen:
        raise Rejected("not_frozen", f"the hub has no frozen region {thaw.name!r}; `gridaccord status` names them")
    books.thaw(entry, thaw.height)


def _hub_end_of_block(context: Context) -> None:
    books = HubLedger(context)
    while (step := end_of_block(books, context.block.height)) is not None:
        books.apply(step)


def _hub_genesis(context: Context, section: Mapping[str, object]) -> None:
    HubLedger(context).put_parameters(
        HubParameters(*(number_of(section, name, MODULE) for name in ("window_min", "window_max", "netting_window")))
    )


def _region_event(context: Context, content: bytes) -> None:
    books = RegionLedger(context)
    moment = Moment(context.block.height, context.block.epoch)
    try:
        books.apply(with_approvals(books, books.chains.event(content), moment))
    except InvalidSettlement as error:
        raise Rejected(f"escrow_{error.rule.lower()}", str(error)) from None


def _region_replay(context: Context, content: bytes) -> None:
    books = RegionLedger(context)
    moment = Moment(context.block.height, context.block.epoch)
    change = Replay.decode(content)
    try:
        for lost in change.settlements:
            books.apply(replay(books, lost, change.watermark, moment))
    except InvalidSettlement as error:
        raise Rejected("escrow_p5", str(error)) from None


def _region_suspense(context: Context, content: bytes) -> None:
    claim = Claim.decode(content)
    RegionLedger(context).pay_suspense(claim.account.encode(), claim.asset)


def _region_boundary(context: Context, content: bytes) -> None:
    RegionLedger(context).chains.advance(content)


def _region_genesis(context: Context, section: Mapping[str, object]) -> None:
    books, content = RegionLedger(context), read_region_section(section)
    books.chains.follow(content.hub_chain_id, content.hub_epoch_length, content.hub_validators, content.hub_epoch)
    books.put_name(content.region, content.hub_chain_id)
    _open_neutral_account(context, content.limits)


def _open_neutral_account(context: Context, limits: Mapping[str, int]) -> None:
    """Create the neutral account, used by nettings. Its credit limit is the most that the region may owe others.

    Nobody can register its name or sign for it: its public key is a digest, for which no private key is known.
    """
    name = NEUTRAL.decode()
    add_participant(context.view, name, hashlib.sha256(_NEUTRAL_KEY_DOMAIN).digest())
    for asset, limit in limits.items():
        accounts.set_credit_limit(context.view, asset, name, limit)


ESCROW_HUB = Module(
    name="escrow_hub",
    handlers={
        "escrow_open": _on_hub(_open),
        "escrow_receipt": _on_hub(_receipt),
        FORK: _on_hub(_fork),
        "escrow_region": _register,
        "escrow_boundary": _hub_boundary,
    },
    changes={"region": _change_region, "thaw": _thaw},
    end_of_block=_hub_end_of_block,
    genesis=_hub_genesis,
)
"""The hub's part of the protocol."""

ESCROW_REGION = Module(
    name="escrow_region",
    handlers={
        "escrow_event": _region_event,
        "escrow_boundary": _region_boundary,
        "escrow_suspense": _region_suspense,
    },
    changes={REPLAY: _region_replay},
    genesis=_region_genesis,
)
"""A region's part of the protocol."""

GROUP_BOUNDARY = "escrow_hub_boundary"
PROOF_KINDS = ("escrow_boundary", "escrow_event", "escrow_receipt", GROUP_BOUNDARY, FORK)
"""The kinds of transactions that a relay submits."""
ESCROW_GROUP = Module(
    name="escrow_group",
    handlers={"escrow_event": _region_event, GROUP_BOUNDARY: _region_boundary, "escrow_suspense": _region_suspense},
    changes={REPLAY: _region_replay},
    genesis=_region_genesis,
)
"""The part of a region, for a group of regions. The same chain is the hub of its members, and has `ESCROW_HUB` too."""
