"""The data of the escrow protocol (the books) as entries of a ledger's state.

Hub                                       entry
parameters                                HubParameters
region/<name>                             the region's chain id, its status, and the submitters that it trusts
forgiven/<name>                           the height up to which a thawed region's forks no longer count
record/<sid>                              HubRecord; `sid` is the settlement's id
position/<region> 0x00 <asset>            the net amount that the region has received, int64 micro-units
limit/<region> 0x00 <asset>               how far the position may fall below zero, int64 micro-units
account/<name> 0x00 <asset>               the balance of one of the hub's own accounts, int64 micro-units
claim/<region> 0x00 <asset>               the region's debt to the hub, int64 micro-units
reserved/<nonce><region> 0x00 <asset>     the collateral reserved for a netting, int64 micro-units
last                                      the id of the latest settlement
watermark                                 the id up to which all settlements are closed
due, close, when, member                  see `hub_index`

Region                                    entry
name                                      the region's name, and the hub's chain id
record/<sid>                              RegionRecord
expected/<nonce><account> 0x00 <asset>    the amount that the region expects in a netting, int64 micro-units
pending/<account> 0x00 <asset>            the credits and refunds that undecided settlements may bring, in 16 bytes
suspense/<account> 0x00 <asset>           money set aside because the balance would overflow, in 16 bytes
watermark                                 the latest watermark received from the hub

A region's balances and escrows are in its ledger (`coordinator.ledger.machine.accounts`). After a COMMIT, the paying
region deletes ("burns") the money in escrow, and the receiving region creates ("mints") the same amount. Account names
are the owners' names in ASCII.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterator
from dataclasses import dataclass, replace

from coordinator.escrow.chain.chains import ESCROW_EVENT, Chains
from coordinator.escrow.chain.hub_index import HubIndex
from coordinator.escrow.chain.money import money, money_key, set_money, set_sum
from coordinator.escrow.protocol.books import HubParameters, RegionEntry
from coordinator.escrow.protocol.records import (
    HubRecord,
    HubTransition,
    Movement,
    MovementKind,
    RegionRecord,
    RegionState,
    RegionTransition,
)
from coordinator.escrow.protocol.types import AMOUNT_MAX, HASH_SIZE, SID_SIZE, SettlementId
from coordinator.ledger.errors import Rejected
from coordinator.ledger.formats.codec import Hash, Record, remembering
from coordinator.ledger.formats.records import Asset
from coordinator.ledger.machine import accounts
from coordinator.ledger.machine.registry import participant_of
from coordinator.ledger.machine.view import Context, Records

_RECORD, _LAST, _WATERMARK, _PARAMETERS, _NAME = b"record/", b"last", b"watermark", b"parameters", b"name"
_FORGIVEN = b"forgiven/"
_PENDING, _SUSPENSE, REGION = b"pending/", b"suspense/", b"region/"


_DECODED_MAX = 512
"""Maximum number of decoded settlements in memory. Opening a settlement reads all unclosed ones, so a cache helps."""


@dataclass(frozen=True, slots=True)
class _Registered(Record):
    """A region in the hub's registry. The region's epoch is stored in its light client, not here."""

    chain_id: Hash
    active: bool
    frozen: bool
    openers: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class _Name(Record):
    region: str
    hub_chain_id: Hash


def _sids(records: Records) -> tuple[SettlementId, ...]:
    return tuple(SettlementId.decode(key[-SID_SIZE:]) for key, _ in records.items(_RECORD))


@remembering(_DECODED_MAX)
def decode_hub_record(data: bytes) -> HubRecord:
    """Decode a settlement on the hub. Raises DecodeError."""
    return HubRecord.decode(data)


@dataclass(frozen=True, slots=True)
class HubLedger:
    """The hub's books in its ledger. Implements `HubBooks`."""

    context: Context

    @property
    def records(self) -> Records:
        """The entries of the books."""
        return self.context.records

    @property
    def chains(self) -> Chains:
        """The light clients of the regions."""
        return Chains(self.records, self.context.block.scheme)

    @property
    def chain_id(self) -> bytes:
        return self.context.block.chain_id

    @property
    def parameters(self) -> HubParameters:
        found = self.records.find(_PARAMETERS, HubParameters)
        assert found is not None, "genesis writes the escrow parameters"
        return found

    def put_parameters(self, parameters: HubParameters) -> None:
        """Write the parameters at genesis."""
        self.records.put(_PARAMETERS, parameters.encode())

    @property
    def watermark(self) -> SettlementId | None:
        return self.records.find(_WATERMARK, SettlementId)

    @property
    def last_sid(self) -> SettlementId | None:
        return self.records.find(_LAST, SettlementId)

    def _registered(self, name: str) -> _Registered | None:
        return self.records.find(REGION + name.encode(), _Registered)

    def region(self, name: str) -> RegionEntry | None:
        found = self._registered(name)
        if found is None:
            return None
        epoch = self.chains.epoch(found.chain_id)
        return RegionEntry(name, found.chain_id, epoch, found.active, found.frozen, found.openers)

    def region_with(self, chain_id: bytes) -> RegionEntry | None:
        """Return the region whose chain has this id, or None. A chain cannot be registered under two names."""
        keys = (key for key, value in self.records.items(REGION) if _Registered.decode(value).chain_id == chain_id)
        return next((self.region(key.removeprefix(REGION).decode()) for key in keys), None)

    def put_region(self, entry: RegionEntry) -> None:
        """Add or change a region of the registry. The epoch is not stored, because the light client has it."""
        registered = _Registered(entry.chain_id, entry.active, entry.frozen, entry.openers)
        self.records.put(REGION + entry.name.encode(), registered.encode())

    def forgiven_height(self, name: str) -> int:
        """Return the height up to which a region's forks no longer freeze it."""
        return int.from_bytes(self.records.get(_FORGIVEN + name.encode()) or b"")

    def thaw(self, entry: RegionEntry, height: int) -> None:
        """Let a frozen region take part again, and forgive its forks up to a height."""
        self.records.put(_FORGIVEN + entry.name.encode(), max(height, self.forgiven_height(entry.name)).to_bytes(8))
        self._set_frozen(entry, is_frozen=False)

    def _set_frozen(self, entry: RegionEntry, *, is_frozen: bool) -> None:
        self.put_region(replace(entry, frozen=is_frozen))
        for sid in self.index.unclosed_of(entry.name):
            self._index(self._existing(sid))

    def record(self, sid: SettlementId) -> HubRecord | None:
        data = self.records.get(_RECORD + sid.encode())
        return None if data is None else decode_hub_record(data)

    def unclosed(self) -> tuple[SettlementId, ...]:
        return _sids(self.records)

    @property
    def index(self) -> HubIndex:
        """Finds the settlements that must be decided or closed at the end of a block."""
        return HubIndex(self.records, self.parameters.window_max_blocks)

    def due(self, height: int) -> Iterator[SettlementId]:
        return self.index.due(height)

    def closing(self, height: int) -> Iterator[SettlementId]:
        return self.index.closing(height)

    def position(self, region: str, asset: str) -> int:
        return money(self.records, money_key(b"position/", region.encode(), asset))

    def limit(self, region: str, asset: str) -> int:
        return money(self.records, money_key(b"limit/", region.encode(), asset))

    def positions(self) -> dict[tuple[str, str], int]:
        """Return the positions that are not zero, by region and asset."""
        return self._amounts(b"position/")

    def limits(self) -> dict[tuple[str, str], int]:
        """Return the limits that are not zero, by region and asset."""
        return self._amounts(b"limit/")

    def own_accounts(self) -> dict[tuple[str, str], int]:
        """Return the balances of the hub's own accounts that are not zero, by name and asset."""
        return self._amounts(b"account/")

    def _amounts(self, kind: bytes) -> dict[tuple[str, str], int]:
        amounts = {}
        for key, value in self.records.items(kind):
            name, _, asset = key.removeprefix(kind).decode().rpartition("\0")
            amounts[name, asset] = int.from_bytes(value, signed=True)
        return amounts

    def claim(self, region: str, asset: str) -> int:
        """Return what a region owes the hub for payments from its collateral account. Negative if the hub owes."""
        return money(self.records, money_key(b"claim/", region.encode(), asset))

    def put_limit(self, region: str, asset: str, amount: int) -> None:
        """Set how far a region's position may fall below zero."""
        set_money(self.records, money_key(b"limit/", region.encode(), asset), amount)

    def held(self, asset: str) -> int:
        """Return the total balance of the hub's own accounts: those for collateral, rounding and link owners."""
        entries = self.records.items(b"account/")
        suffix = b"\0" + asset.encode()
        return sum(int.from_bytes(value, "big", signed=True) for key, value in entries if key.endswith(suffix))

    def reserved(self, nonce: bytes, region: str, asset: str) -> int:
        return money(self.records, money_key(b"reserved/" + nonce, region.encode(), asset))

    def coupling_exposure(self, region: str, asset: str) -> int:
        wanted = money_key(b"", region.encode(), asset)
        skip = len(b"reserved/") + HASH_SIZE
        entries = self.records.items(b"reserved/")
        return sum(int.from_bytes(value, "big", signed=True) for key, value in entries if key[skip:] == wanted)

    def apply(self, transition: HubTransition) -> None:
        """Write a transition and emit its events."""
        for sid in transition.pruned:
            self._remove(sid)
        for record in transition.records:
            self.records.put(_RECORD + record.sid.encode(), record.encode())
            self._index(record)
            self.records.put(_LAST, max(record.sid, self.last_sid or record.sid).encode())
        for key, amount in _hub_changes(transition).items():
            set_money(self.records, key, money(self.records, key) + amount)
        for nonce in transition.released:
            for key, _ in tuple(self.records.items(b"reserved/" + nonce)):
                self.records.delete(key)
        for item in transition.reserved:
            key = money_key(b"reserved/" + item.nonce, item.region.encode(), item.asset)
            set_money(self.records, key, item.amount)
        for name in transition.frozen:
            entry = self.region(name)
            assert entry is not None, "only registered regions are frozen"
            self._set_frozen(entry, is_frozen=True)
        if transition.watermark is not None:
            self.records.put(_WATERMARK, transition.watermark.encode())
        for event in transition.events:
            self.context.emit(ESCROW_EVENT, event.encode())

    def _existing(self, sid: SettlementId) -> HubRecord:
        record = self.record(sid)
        assert record is not None, f"{sid} is listed and has no record"
        return record

    def _index(self, record: HubRecord) -> None:
        entries = ((name, self._registered(name)) for name in record.participants)
        self.index.put(record, tuple(name for name, entry in entries if entry is not None and entry.frozen))

    def _remove(self, sid: SettlementId) -> None:
        self.index.remove(self._existing(sid))
        self.records.delete(_RECORD + sid.encode())


def _hub_changes(transition: HubTransition) -> dict[bytes, int]:
    """Return the sum of the changes to each entry. A single change may exceed int64 even if the sum does not."""
    changes: dict[bytes, int] = {}

    def add(kind: bytes, name: str, asset: str, amount: int) -> None:
        key = money_key(kind, name.encode(), asset)
        changes[key] = changes.get(key, 0) + amount

    for change in transition.positions:
        add(b"position/", change.name, change.asset, change.amount)
    for change in transition.accounts:
        add(b"account/", change.name, change.asset, change.amount)
    for claim in transition.claims:
        add(b"claim/", claim.region, claim.asset, claim.amount)
    return changes


@dataclass(frozen=True, slots=True)
class RegionLedger:
    """A region's books in its ledger. Implements `RegionBooks`."""

    context: Context

    @property
    def records(self) -> Records:
        """The entries of the books."""
        return self.context.records

    @property
    def chains(self) -> Chains:
        """The light client of the hub."""
        return Chains(self.records, self.context.block.scheme)

    def put_name(self, region: str, hub_chain_id: bytes) -> None:
        """Write the names of the region and its hub at genesis."""
        self.records.put(_NAME, _Name(region, hub_chain_id).encode())

    @property
    def region(self) -> str:
        return self._name.region

    @property
    def hub_chain_id(self) -> bytes:
        return self._name.hub_chain_id

    @property
    def _name(self) -> _Name:
        found = self.records.find(_NAME, _Name)
        assert found is not None, "genesis names the region and its hub"
        return found

    @property
    def watermark(self) -> SettlementId | None:
        return self.records.find(_WATERMARK, SettlementId)

    def record(self, sid: SettlementId) -> RegionRecord | None:
        return self.records.find(_RECORD + sid.encode(), RegionRecord)

    def sids(self) -> tuple[SettlementId, ...]:
        return _sids(self.records)

    def accepts(self, account: bytes, asset: str) -> bool:
        """Return whether the asset exists here and the account's owner is registered on this chain."""
        if not account.isascii() or participant_of(self.context.view, account.decode()) is None:
            return False
        return self.context.view.get(Asset.key(asset)) is not None

    def free(self, account: bytes, asset: str) -> int:
        return accounts.balance(self.context.view, account.decode(), asset)

    def credit_limit(self, account: bytes, asset: str) -> int:
        """Return the credit limit, less the money that is withheld for unpaid bills. The result can be negative."""
        return accounts.available(self.context.view, account.decode(), asset) - self.free(account, asset)

    def can_take(self, account: bytes, asset: str, amount: int) -> bool:
        """Return whether an account stays within its credit limit if it receives an amount, which may be negative."""
        return self.free(account, asset) + self.credit_limit(account, asset) + amount >= 0

    def pending(self, account: bytes, asset: str) -> int:
        return money(self.records, money_key(_PENDING, account, asset))

    def suspense(self, account: bytes, asset: str) -> int:
        """Return the money that settlements could not credit to the account."""
        return money(self.records, money_key(_SUSPENSE, account, asset))

    def pay_suspense(self, account: bytes, asset: str) -> None:
        """Credit as much of the money in suspense as the account can hold.

        Raises Rejected if nothing can be credited.
        """
        held = self.suspense(account, asset)
        amount = min(held, AMOUNT_MAX - max(0, self.free(account, asset))) if held else 0
        if amount <= 0:
            raise Rejected("no_suspense", f"no {asset} is set aside for this account, or its balance is at the maximum")
        accounts.mint(self.context.view, asset, account.decode(), amount)
        self._add(_SUSPENSE, account, asset, -amount)

    def _add(self, kind: bytes, account: bytes, asset: str, amount: int) -> None:
        key = money_key(kind, account, asset)
        set_sum(self.records, key, money(self.records, key) + amount)

    def _count_pending(self, record: RegionRecord, sign: int) -> None:
        for leg in record.legs if record.state is RegionState.YES else ():
            self._add(_PENDING, leg.account, leg.asset, sign * abs(leg.amount))

    def expected_amount(self, nonce: bytes, account: bytes, asset: str) -> int | None:
        return money(self.records, money_key(b"expected/" + nonce, account, asset)) or None

    def put_expected_amount(self, nonce: bytes, account: bytes, asset: str, amount: int) -> None:
        """Store the amount that this region expects in a netting. The region votes NO if the hub's amount differs."""
        set_money(self.records, money_key(b"expected/" + nonce, account, asset), amount)

    def authorises(self, account: bytes, message: bytes, signature: bytes) -> bool:
        """Return whether the account's owner signed the message. The result is False if the owner is frozen."""
        owner = participant_of(self.context.view, account.decode())
        if owner is None or owner.frozen:
            return False
        return self.context.block.scheme.verify(owner.public_key, message, signature)

    def apply(self, transition: RegionTransition) -> None:
        """Write a transition and emit its events."""
        for item in transition.movements:
            self._move(item)
        for sid in transition.pruned:
            self.records.delete(_RECORD + sid.encode())
        for record in transition.records:
            earlier = self.record(record.sid)
            if earlier is not None:
                self._count_pending(earlier, -1)
            self._count_pending(record, 1)
            self.records.put(_RECORD + record.sid.encode(), record.encode())
        for nonce in transition.settled_nonces:
            for key, _ in tuple(self.records.items(b"expected/" + nonce)):
                self.records.delete(key)
        if transition.watermark is not None:
            self.records.put(_WATERMARK, transition.watermark.encode())
        for event in transition.events:
            self.context.emit(ESCROW_EVENT, event.encode())

    def _move(self, item: Movement) -> None:
        view, owner, escrow_id = self.context.view, item.account.decode(), escrow_key(item)
        match item.kind:
            case MovementKind.LOCK:
                accounts.lock(view, escrow_id, item.asset, owner, item.amount)
            case MovementKind.REFUND:
                self._refund(item)
            case MovementKind.BURN:
                _check_amount(accounts.burn_escrow(view, escrow_id).amount, item)
            case MovementKind.CREDIT:
                self._credit(item)

    def _credit(self, item: Movement) -> None:
        """Credit an account, or put the amount in suspense if the account cannot hold it.

        A proven COMMIT must not fail, because other regions may have paid already.
        """
        try:
            accounts.mint(self.context.view, item.asset, item.account.decode(), item.amount)
        except Rejected:
            self._add(_SUSPENSE, item.account, item.asset, item.amount)

    def _refund(self, item: Movement) -> None:
        """Refund an escrow, or put the amount in suspense. A proven ABORT must not fail either."""
        view, escrow_id = self.context.view, escrow_key(item)
        try:
            held = accounts.refund(view, escrow_id)
        except Rejected:
            held = accounts.burn_escrow(view, escrow_id)
            self._add(_SUSPENSE, item.account, item.asset, item.amount)
        _check_amount(held.amount, item)


def escrow_key(item: Movement) -> bytes:
    """Return the id of the ledger's escrow for a debit."""
    return item.sid.encode() + hashlib.sha256(money_key(b"", item.account, item.asset)).digest()


def _check_amount(held: int, item: Movement) -> None:
    if held != item.amount:
        raise Rejected("escrow_differs", f"escrow of {item.sid} holds {held} {item.asset}, not {item.amount}")
