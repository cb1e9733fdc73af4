"""Decodes and stores batches of readings, and checks their signatures and order. This slow work has its own thread.

The root of a batch covers its readings, but not their signatures. A peer can therefore send a copy that matches the
root but has wrong signatures. A bad copy does not invalidate the block that refers to the batch. The node drops the
copy and fetches a new one from another validator.
"""

from __future__ import annotations

import hashlib
from collections import deque
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path

import numpy as np
from cachetools import FIFOCache, LRUCache

from coordinator.consensus.signing import Ed25519Scheme
from coordinator.interval.chain.region.books import RESOURCES_PREFIX
from coordinator.interval.chain.region.ceilings import CEILINGS_PREFIX, MarketMeters
from coordinator.ledger.errors import Flaw, InvalidReadings, Refusal
from coordinator.ledger.formats.block import Block
from coordinator.ledger.formats.column import SignedColumn
from coordinator.ledger.formats.meter_batch import (
    BATCH_COLUMNS_MAX,
    BATCH_READINGS_MAX,
    MeterBatch,
    commitment_of,
    decode_batch_arrays,
    same_readings,
)
from coordinator.ledger.formats.records import DEVICE, PROTOCOL
from coordinator.ledger.formats.transaction import SignedTransaction
from coordinator.ledger.machine.block_readings import Devices, committed_batches
from coordinator.ledger.machine.gateway_batches import binds_signatures, vouching_owner
from coordinator.ledger.machine.handlers import READINGS
from coordinator.ledger.machine.meter_log import METER_LOG, logs
from coordinator.ledger.machine.readings import (
    PendingReadings,
    check_places,
    check_signature,
    check_times,
    reading_rules,
    timely,
    wrong_signatures,
)
from coordinator.ledger.machine.state import Applied, LedgerState
from coordinator.ledger.storage.database import open_database, snapshot
from coordinator.ledger.storage.store import Store
from coordinator.node.readings.exchange import Wanted
from coordinator.node.readings.file import BatchFile
from coordinator.runtime import runtime

_ANOTHER = "the batch does not match the commitment in the transaction"
_PROPOSED_READINGS = 2**17
"""Maximum number of readings in a block that this node proposes.

The other validators must be able to check them before the view times out. A block with only one batch may exceed this
limit.
"""
_REMEMBERED_CHECKS = 4
_UNCHECKED = object()
_FACTS = (METER_LOG, CEILINGS_PREFIX, RESOURCES_PREFIX, PROTOCOL)
"""The parts of the state that `MarketMeters` reads."""

_Below = tuple[int | None, tuple[bytes, ...]]
"""Identifies the readings that precede a batch.

The first item is the height of the ledger's last block with readings. The second lists the roots of earlier batches
that are not in the ledger yet. Only batches that share a device with this one are listed.
"""


@dataclass(frozen=True, slots=True)
class Above:
    """The roots of a recent block's batches. The ledger file may not have this block yet."""

    height: int
    roots: tuple[bytes, ...]


class _KnownMeters(MarketMeters):
    """Remembers the facts about meters, which hold for all states with the same `_FACTS`."""

    def __init__(self, state: LedgerState, earlier: _KnownMeters | None = None) -> None:
        super().__init__(state.view, earlier)
        self._eventful: Collection[str]
        if earlier is not None and state.tree.shares(earlier.view.tree, METER_LOG):
            self._eventful = earlier._eventful
        else:
            self._eventful = {name for name, log in logs(self.view).items() if log.entries}

    def eventful(self, devices: Sequence[str]) -> Collection[str]:
        return self._eventful

    def following(self, state: LedgerState) -> _KnownMeters:
        """Return the facts in a state: this object if they are the same, or else a new one."""
        if not all(state.tree.shares(self.view.tree, prefix) for prefix in _FACTS):
            return _KnownMeters(state, self)
        self.view = state.view
        return self


class _Copy:
    """A decoded batch, with the results of slow computations and checks.

    Whether a batch is valid depends on the readings that precede it. Each time the batch passes a check,
    `holds_after` records which readings preceded it. This avoids repeating the same check.
    """

    def __init__(self, batch: MeterBatch) -> None:
        self.batch = batch
        self.commitment = batch.commitment
        self.columns = batch.arrays
        self.holds_after: deque[_Below] = deque(maxlen=_REMEMBERED_CHECKS)
        self.holds_under: _KnownMeters | None = None
        """The facts about meters at the time of the checks in `holds_after`."""
        self.signed_by: dict[int, bytes | None] = {}
        """The key with which each column was verified, by the column's index."""
        self.signed_under: object = _UNCHECKED
        """The registered devices at the time of the last signature check. If they change, the check is repeated."""
        self.vouched_by: str | None = None
        """The owner whose devices that check skipped."""

    @cached_property
    def devices(self) -> frozenset[str]:
        return frozenset(self.columns.devices)

    @cached_property
    def binds_signatures(self) -> bool:
        return binds_signatures(self.batch)


def _digest(signed: SignedColumn) -> bytes:
    return hashlib.sha256(signed.signature + signed.column.encode()).digest()


class BatchChecks:
    """Stores and checks batches. All methods except the constructor must be called from the same thread."""

    def __init__(self) -> None:
        self._scheme = runtime().shared_scheme(Ed25519Scheme())
        self._refused: FIFOCache[bytes, bytes | None] = FIFOCache(BATCH_COLUMNS_MAX)
        """The keys of verified columns in refused batches, by `_digest`. Gateways send these columns again."""
        self._decoded: LRUCache[bytes, _Copy] = LRUCache(BATCH_READINGS_MAX, lambda copy: copy.commitment.size)

    def open(self, source: Store, batches: Path) -> Mapping[bytes, int]:
        """Open the files. Return the sizes of the stored batches in bytes, by root. Raises StoreError."""
        self._connection = open_database(source.path, read_only=True)
        self._store = Store(source.path, self._connection, source.genesis, source.state)
        self._devices, self._meters = Devices(source.state), _KnownMeters(source.state)
        self._file = BatchFile(batches)
        return self._file.sizes()

    def close(self) -> None:
        """Release the files."""
        if hasattr(self, "_file"):
            self._store.close()
            self._file.close()

    # Copies.

    def keep(self, encoded: bytes, wanted: Wanted, state: LedgerState) -> None:
        """Store a copy of a batch if it matches the commitment and is signed by devices registered in `state`.

        Raises DecodeError, InvalidReadings.
        """
        if self.copy(wanted, state) is not None:
            return
        copy = _Copy(decode_batch_arrays(encoded))
        if not same_readings(copy.commitment, wanted.commitment):
            raise InvalidReadings(_ANOTHER)
        self._check_signatures(copy, wanted, state)
        self._file.put(wanted.root, encoded, state.header.height)
        self._decoded[copy.commitment.root] = copy

    def copy(self, wanted: Wanted, state: LedgerState) -> MeterBatch | None:
        """Return a stored batch if it is signed by devices registered in `state`. Otherwise return None."""
        copy = self._load(wanted.root)
        if copy is None or not same_readings(copy.commitment, wanted.commitment):
            return None
        try:
            self._check_signatures(copy, wanted, state)
        except InvalidReadings:
            return None
        return copy.batch

    def drop(self, roots: Sequence[bytes]) -> None:
        """Delete these batches."""
        for root in roots:
            self._decoded.pop(root, None)
        self._file.drop(roots)

    def drop_before(self, height: int, in_use: Sequence[bytes]) -> Mapping[bytes, int]:
        """Delete unused batches that arrived before this height. Return the sizes of the others by root."""
        self.drop([root for root in self._file.before(height) if root not in in_use])
        return self._file.sizes()

    def _check_signatures(self, copy: _Copy, wanted: Wanted, state: LedgerState) -> None:
        """Verify the batch's signatures with the device keys in `state`. Raises InvalidReadings.

        A gateway's signature counts only if it is in `wanted`, which is what the chain records. The result is
        remembered as long as the devices do not change.
        """
        known = state.tree.part(DEVICE)
        owner = vouching_owner(wanted.commitment, state.view, state.header.chain_id, self._scheme)
        owner = owner if owner and copy.binds_signatures else None
        if copy.signed_under is known and copy.vouched_by in (None, owner):
            return
        self._devices.follow(state)
        columns, chain_id = copy.columns, state.header.chain_id
        places = self._devices.foreign(columns.devices, owner)
        keys = self._devices.keys(columns.devices) if places else []
        if self._refused:
            earlier = ((place, self._refused.pop(_digest(columns[place]), None)) for place in places)
            copy.signed_by.update((place, key) for place, key in earlier if key)
        places = [place for place in places if keys[place] is None or keys[place] != copy.signed_by.get(place)]
        unchecked = columns if len(places) == len(columns) else columns.take(np.array(places, np.int64))
        wrong = next(wrong_signatures(unchecked, [keys[place] for place in places], chain_id, self._scheme), None)
        copy.signed_by.update((place, keys[place]) for place in places[:wrong])
        if wrong is not None:
            check_signature(unchecked[wrong], keys[places[wrong]], chain_id, self._scheme)
        copy.signed_under, copy.vouched_by = known, owner

    def _load(self, root: bytes) -> _Copy | None:
        copy = self._decoded.get(root)
        if copy is None:
            encoded = self._file.get(root)
            if encoded is None:
                return None
            copy = self._decoded[root] = _Copy(decode_batch_arrays(encoded))
        return copy

    # Checks against the readings that precede a batch.

    def accept(self, encoded: bytes, state: LedgerState, above: Sequence[Above], now_s: int) -> Wanted:
        """Check a client's batch against final and pending readings, and store it.

        Raises DecodeError, InvalidReadings.
        """
        copy = _Copy(decode_batch_arrays(encoded))
        if vouching_owner(copy.commitment, state.view, state.header.chain_id, self._scheme) is None:
            copy.commitment.gateway, copy.commitment.gateway_signature = "", b""
        try:
            with snapshot(self._connection):
                self._check(copy, Wanted(copy.commitment), self._roots(above), state, now_s)
        except InvalidReadings:
            self._refused.update((_digest(copy.batch.columns[number]), key) for number, key in copy.signed_by.items())
            raise
        self._file.put(copy.commitment.root, encoded, state.header.height)
        self._decoded[copy.commitment.root] = copy
        return Wanted(copy.commitment)

    def check_kept(self, wanted: Wanted, state: LedgerState, above: Sequence[Above], now_s: int) -> None:
        """Raise InvalidReadings unless a block could still include this stored batch."""
        copy = self._load(wanted.root)
        if copy is None:
            raise InvalidReadings("the batch waited too long and was dropped; submit it again", Refusal(Flaw.TRY_AGAIN))
        with snapshot(self._connection):
            self._check(copy, wanted, self._roots(above), state, now_s)

    def check_block(self, above: Sequence[Above], before: LedgerState, block: Block, applied: Applied) -> None:
        """Check a block's batches against earlier readings. Raises InvalidReadings if one is missing or invalid."""
        with snapshot(self._connection):
            below = self._roots(above)
            for _, commitment in committed_batches(block, applied):
                copy = self._load(commitment.root)
                if copy is None or not same_readings(copy.commitment, commitment):
                    raise InvalidReadings(_ANOTHER)
                self._check(copy, Wanted(commitment), below, before, block.header.time_ms // 1000)
                below.append(commitment.root)

    def select(
        self, above: Sequence[Above], parent: LedgerState, candidates: Sequence[SignedTransaction], time_ms: int
    ) -> list[SignedTransaction]:
        """Choose transactions for the block after `parent`. Leave out any whose batch would be invalid there.

        Later transactions of the same signer are left out too, because their sequence numbers would have a gap.
        """
        selected: list[SignedTransaction] = []
        left_out: set[str] = set()
        readings = 0
        with snapshot(self._connection):
            below = self._roots(above)
            for signed in candidates:
                if signed.transaction.signer in left_out:
                    continue
                if signed.transaction.kind == READINGS:
                    wanted = Wanted(commitment_of(signed.transaction))
                    fits = not readings or readings + wanted.commitment.size <= _PROPOSED_READINGS
                    if not fits or not self._holds(wanted, below, parent, time_ms // 1000):
                        left_out.add(signed.transaction.signer)
                        continue
                    readings += wanted.commitment.size
                    below.append(wanted.root)
                selected.append(signed)
        return selected

    def _holds(self, wanted: Wanted, below: Sequence[bytes], parent: LedgerState, now_s: int) -> bool:
        copy = self._load(wanted.root)
        if copy is None or not same_readings(copy.commitment, wanted.commitment):
            return False
        try:
            self._check(copy, wanted, below, parent, now_s)
        except InvalidReadings:
            return False
        return True

    def _check(self, copy: _Copy, wanted: Wanted, below: Sequence[bytes], state: LedgerState, now_s: int) -> None:
        """Check a batch against the ledger file and the batches before it. Raises InvalidReadings.

        The order of readings is checked separately for each device, so only earlier batches that share a device with
        this batch matter. Once the batch has passed, its order is checked again only if the preceding readings may have
        changed. Signatures and times are always checked.
        """
        (committed,) = self._connection.execute("SELECT max(height) FROM reading_batches").fetchone()
        related = tuple(root for root in below if not copy.devices.isdisjoint(self._needed(root).devices))
        rules, place = reading_rules(state.view), (committed, related)
        self._check_signatures(copy, wanted, state)
        facts = self._meters = self._meters.following(state)
        if copy.holds_under is not facts:
            copy.holds_after.clear()
            copy.holds_under = facts
        if place in copy.holds_after:
            for signed in copy.columns.take(np.flatnonzero(~timely(copy.columns, rules, now_s))):
                check_times(signed.column, rules, now_s)
            return
        pending = PendingReadings(self._store.readings)
        for root in related:
            pending.add_all(self._needed(root).columns)
        check_places(copy.batch, pending, rules, now_s, facts)
        copy.holds_after.append(place)

    def _roots(self, above: Sequence[Above]) -> list[bytes]:
        """Return the batch roots of the blocks that are not in the ledger file yet, in order."""
        (tip,) = self._connection.execute("SELECT max(height) FROM blocks").fetchone()
        return [root for one in above if one.height > tip for root in one.roots]

    def _needed(self, root: bytes) -> _Copy:
        """Return an earlier batch that a check needs. Raises InvalidReadings if it is gone."""
        copy = self._load(root)
        if copy is None:
            raise InvalidReadings(
                f"cannot check this batch: the earlier batch {root.hex()} is gone; try again later",
                Refusal(Flaw.TRY_AGAIN),
            )
        return copy
