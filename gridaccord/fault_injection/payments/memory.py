"""The state of the hub and of a region (their books) in memory, for the model checker, the simulator and tests.

Books are immutable: `apply` returns new ones. `coordinator.escrow` explains the protocol and its terms.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Mapping
from dataclasses import dataclass, field, replace

from coordinator.escrow.protocol.books import HubParameters, RegionEntry
from coordinator.escrow.protocol.records import (
    HubRecord,
    HubTransition,
    MovementKind,
    RegionRecord,
    RegionState,
    RegionTransition,
)
from coordinator.escrow.protocol.types import SettlementId
from coordinator.ledger.formats.codec import INT64_MAX

_Money = Mapping[tuple[str, str], int]
_SIGNS = {
    MovementKind.LOCK: (-1, 1),
    MovementKind.REFUND: (1, -1),
    MovementKind.BURN: (0, -1),
    MovementKind.CREDIT: (1, 0),
}


@dataclass(frozen=True)
class HubMemory:
    """The books of the hub. Amounts are keyed by (name, asset).

    `reservations` is collateral that is reserved for nettings. Its keys are (nonce of the netting, region, asset).
    If the hub used a region's collateral to cover a debt, the region must repay the hub. `claims` holds the amount due.
    The amount is negative if the hub owes the region.
    """

    chain_id: bytes
    parameters: HubParameters
    regions: Mapping[str, RegionEntry]
    limits: _Money
    accounts: _Money = field(default_factory=dict)
    positions: _Money = field(default_factory=dict)
    claims: _Money = field(default_factory=dict)
    reservations: Mapping[tuple[bytes, str, str], int] = field(default_factory=dict)
    records: Mapping[SettlementId, HubRecord] = field(default_factory=dict)
    last_sid: SettlementId | None = None
    watermark: SettlementId | None = None

    def region(self, name: str) -> RegionEntry | None:
        """Return a region of the registry, or None."""
        return self.regions.get(name)

    def record(self, sid: SettlementId) -> HubRecord | None:
        """Return the record of a settlement that is not closed, or None."""
        return self.records.get(sid)

    def unclosed(self) -> tuple[SettlementId, ...]:
        """Return the ids of all settlements that are not closed, ascending."""
        return tuple(sorted(self.records))

    def due(self, _height: int) -> tuple[SettlementId, ...]:
        """Return all undecided settlements. There are so few that filtering them by deadline is unnecessary."""
        return tuple(sid for sid in self.unclosed() if self.records[sid].outcome is None)

    def closing(self, _height: int) -> tuple[SettlementId, ...]:
        """Return all decided settlements that are not closed."""
        return tuple(sid for sid in self.unclosed() if self.records[sid].outcome is not None)

    def position(self, region: str, asset: str) -> int:
        """Return the net amount that a region has received in committed settlements."""
        return self.positions.get((region, asset), 0)

    def limit(self, region: str, asset: str) -> int:
        """Return how far the region's position may fall below zero."""
        return self.limits.get((region, asset), 0)

    def reserved(self, nonce: bytes, region: str, asset: str) -> int:
        """Return the region's collateral that is reserved for the netting with this nonce."""
        return self.reservations.get((nonce, region, asset), 0)

    def coupling_exposure(self, region: str, asset: str) -> int:
        """Return the region's collateral that is reserved for all nettings."""
        return sum(amount for key, amount in self.reservations.items() if key[1:] == (region, asset))

    def apply(self, transition: HubTransition) -> HubMemory:
        """Return the books after a transition."""
        records = {sid: record for sid, record in self.records.items() if sid not in transition.pruned}
        records.update((record.sid, record) for record in transition.records)
        reservations = {key: amount for key, amount in self.reservations.items() if key[0] not in transition.released}
        reservations.update(((item.nonce, item.region, item.asset), item.amount) for item in transition.reserved)
        sids = [record.sid for record in transition.records]
        frozen = {name: replace(self.regions[name], frozen=True) for name in transition.frozen}
        return replace(
            self,
            regions={**self.regions, **frozen},
            records=records,
            positions=_moved(self.positions, [((i.name, i.asset), i.amount) for i in transition.positions]),
            accounts=_moved(self.accounts, [((i.name, i.asset), i.amount) for i in transition.accounts]),
            claims=_moved(self.claims, [((i.region, i.asset), i.amount) for i in transition.claims]),
            reservations=reservations,
            last_sid=max([*sids, self.last_sid] if self.last_sid is not None else sids, default=None),
            watermark=transition.watermark or self.watermark,
        )

    def reached(self, region: str, epoch: int) -> HubMemory:
        """Return the books after the hub learned that a region's chain is in a new epoch."""
        return replace(self, regions={**self.regions, region: replace(self.regions[region], epoch=epoch)})

    def snapshot(self) -> Hashable:
        """Return everything that can change, as a value to compare and hash."""
        return (
            _items(self.regions),
            _items(self.accounts),
            _items(self.positions),
            _items(self.claims),
            _items(self.reservations),
            _items(self.records),
            self.last_sid,
            self.watermark,
        )


def reject_signature(_account: bytes, _message: bytes, _signature: bytes) -> bool:
    """Reject every signature. This is the default check of owners' signatures."""
    return False


@dataclass(frozen=True)
class RegionMemory:
    """The books of a region. Balances and credit limits are keyed by (account, asset).

    `escrow` is the money that is locked for a settlement. Its keys are (settlement, account, asset). `expected` has the
    amounts that the region itself computed for nettings. Its keys are (nonce of the netting, account, asset).
    """

    region: str
    hub_chain_id: bytes
    balances: Mapping[tuple[bytes, str], int]
    credit_limits: Mapping[tuple[bytes, str], int] = field(default_factory=dict)
    escrow: Mapping[tuple[SettlementId, bytes, str], int] = field(default_factory=dict)
    expected: Mapping[tuple[bytes, bytes, str], int] = field(default_factory=dict)
    records: Mapping[SettlementId, RegionRecord] = field(default_factory=dict)
    watermark: SettlementId | None = None
    signed: Callable[[bytes, bytes, bytes], bool] = reject_signature

    def record(self, sid: SettlementId) -> RegionRecord | None:
        """Return the region's record of a settlement, or None if the settlement is unknown or has been pruned."""
        return self.records.get(sid)

    def sids(self) -> tuple[SettlementId, ...]:
        """Return the ids of all known settlements, ascending."""
        return tuple(sorted(self.records))

    def accepts(self, _account: bytes, _asset: str) -> bool:
        """Return True: any account may hold any asset."""
        return True

    def free(self, account: bytes, asset: str) -> int:
        """Return the account's balance outside of escrow."""
        return self.balances.get((account, asset), 0)

    def credit_limit(self, account: bytes, asset: str) -> int:
        """Return how far the account's free balance may fall below zero."""
        return self.credit_limits.get((account, asset), 0)

    def pending(self, account: bytes, asset: str) -> int:
        """Return the most that an account can still receive from unfinished settlements, as payments or refunds."""
        waiting = [record for record in self.records.values() if record.state is RegionState.YES]
        legs = [leg for record in waiting for leg in record.legs if (leg.account, leg.asset) == (account, asset)]
        return sum(abs(leg.amount) for leg in legs)

    def expected_amount(self, nonce: bytes, account: bytes, asset: str) -> int | None:
        """Return the amount that this region itself computed for an account in a netting, or None."""
        return self.expected.get((nonce, account, asset))

    def authorises(self, account: bytes, message: bytes, signature: bytes) -> bool:
        """Return whether the account's owner signed the message."""
        return self.signed(account, message, signature)

    def apply(self, transition: RegionTransition) -> RegionMemory:
        """Return the books after a transition. An assertion fails if this overdraws an account or an escrow."""
        balances, escrow = dict(self.balances), dict(self.escrow)
        for item in transition.movements:
            assert item.amount > 0, f"a movement of {item.amount} in {self.region}"
            to_free, to_escrow = (sign * item.amount for sign in _SIGNS[item.kind])
            account, held = (item.account, item.asset), (item.sid, item.account, item.asset)
            balances[account] = balances.get(account, 0) + to_free
            escrow[held] = escrow.get(held, 0) + to_escrow
            assert escrow[held] >= 0, f"escrow of {item.sid} in {self.region} pays more than it holds"
            assert -self.credit_limit(*account) <= balances[account] <= INT64_MAX, (
                f"account {account} in {self.region} is overdrawn, or its balance exceeds int64"
            )
        records = {sid: record for sid, record in self.records.items() if sid not in transition.pruned}
        records.update((record.sid, record) for record in transition.records)
        expected = {key: net for key, net in self.expected.items() if key[0] not in transition.settled_nonces}
        return replace(
            self,
            balances=balances,
            escrow={key: amount for key, amount in escrow.items() if amount},
            expected=expected,
            records=records,
            watermark=transition.watermark or self.watermark,
        )

    def transferred(self, source: bytes, target: bytes, asset: str, amount: int) -> RegionMemory:
        """Return the books after an ordinary transfer within the region."""
        available = self.free(source, asset) + self.credit_limit(source, asset)
        room = INT64_MAX - self.free(target, asset) - self.pending(target, asset)
        assert 0 < amount <= min(available, room), f"{amount} {asset} cannot move within {self.region}"
        balances = _moved(self.balances, [((source, asset), -amount), ((target, asset), amount)])
        return replace(self, balances=balances)

    def snapshot(self) -> Hashable:
        """Return everything that can change, as a value to compare and hash."""
        return (
            self.region,
            _items(self.balances),
            _items(self.escrow),
            _items(self.expected),
            _items(self.records),
            self.watermark,
        )


def _moved[K](amounts: Mapping[K, int], changes: list[tuple[K, int]]) -> dict[K, int]:
    moved = dict(amounts)
    for key, change in changes:
        moved[key] = moved.get(key, 0) + change
    return moved


def _items[K](mapping: Mapping[K, object]) -> tuple[tuple[K, object], ...]:
    return tuple(sorted(mapping.items(), key=lambda item: repr(item[0])))
