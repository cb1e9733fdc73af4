"""Audits meter readings: batches must match their hashes on the chain, and a device's readings must be consistent."""

from __future__ import annotations

import sqlite3
from collections import defaultdict
from collections.abc import Mapping, Sequence
from itertools import pairwise

import numpy as np

from coordinator.consensus.header import Header
from coordinator.consensus.signing import Scheme
from coordinator.ledger.errors import InvalidReadings
from coordinator.ledger.formats.block import Block
from coordinator.ledger.formats.column import Column, Reading
from coordinator.ledger.formats.meter_batch import MeterBatch, same_readings
from coordinator.ledger.formats.records import KEY, KeyHolder
from coordinator.ledger.machine.block_readings import Devices, committed_batches
from coordinator.ledger.machine.gateway_batches import binds_signatures, vouching_owner
from coordinator.ledger.machine.meter_log import MeterLog
from coordinator.ledger.machine.readings import (
    check_order,
    check_reading,
    check_signature,
    check_succession,
    check_times,
    plausible,
    reading_rules,
    timely,
    wrong_signatures,
)
from coordinator.ledger.machine.state import Applied, LedgerState
from coordinator.ledger.storage.reading_store import History, StoredReadings

DISPUTED_MAX = 100


def all_device_keys(state: LedgerState) -> defaultdict[str, list[bytes]]:
    """Return every key that each device has ever had."""
    keys = defaultdict[str, list[bytes]](list)
    for key, value in state.tree.items(KEY):
        holder = KeyHolder.decode(value)
        if holder.is_device:
            keys[holder.name].append(key.removeprefix(KEY))
    return keys


class BatchAuditor:
    """Checks batches of readings, block by block. It does not keep the batches in memory."""

    def __init__(self, connection: sqlite3.Connection, scheme: Scheme) -> None:
        self._connection = connection
        self._stored = StoredReadings(connection)
        self._scheme = scheme
        self._devices: Devices | None = None
        self._batches = self._columns = self._readings = 0
        self._last_pruned: tuple[int, int] | None = None
        self.readings_disputed = 0
        self.disputed: list[str] = []
        """The first columns that only a gateway has signed. Validators accept them, so the ledger is valid."""
        self.oldest_s: dict[int, int] = {}
        """The cutoff time for readings, by block height. It is the block's time minus `late_limit_s`.

        Validators did not compare a block's readings with readings from before the cutoff, so neither does the audit.
        """

    def check(
        self, before: LedgerState, block: Block, applied: Applied, keys: Mapping[str, Sequence[bytes]] | None = None
    ) -> tuple[int, int]:
        """Verify a block's readings. Return the number of verified readings and the number of pruned ones.

        For a block of a snapshot, `before` is a later state, and `keys` has `all_device_keys`. The rules of the block's
        time are then unknown, so only hashes and signatures are checked. Raises InvalidReadings or StoreCorrupt.
        """
        verified = pruned = 0
        height = block.header.height
        for place, commitment in committed_batches(block, applied):
            batch = self._stored.batch_arrays(height, place)
            if batch is None:
                self._last_pruned = (height, block.header.time_ms)
                pruned += commitment.size
                continue
            if not same_readings(batch.commitment, commitment):
                raise InvalidReadings(f"the batch of transaction {place} does not match its hash on the chain")
            if keys is None:
                owner = vouching_owner(commitment, before.view, block.header.chain_id, self._scheme)
                self._check_columns(batch, before, block.header, owner if owner and binds_signatures(batch) else None)
            else:
                self._check_signers(batch, keys, block.header, commitment.gateway if binds_signatures(batch) else "")
            self.oldest_s[height] = block.header.time_ms // 1000 - reading_rules(before.view).late_limit_s
            verified += batch.size
            self._batches += 1
            self._columns += len(batch.columns)
        self._readings += verified
        return verified, pruned

    def _check_columns(self, batch: MeterBatch, before: LedgerState, header: Header, owner: str | None) -> None:
        """Check each column by itself. A wrong signature for which `owner` vouches goes into `disputed`."""
        self._devices = self._devices or Devices(before)
        self._devices.follow(before)
        columns, rules, now_s = batch.arrays, reading_rules(before.view), header.time_ms // 1000
        for signed in columns.take(np.flatnonzero(~(timely(columns, rules, now_s) & plausible(columns, rules)))):
            check_times(signed.column, rules, now_s)
            for reading in signed.column.readings():
                check_reading(reading, rules)
        keys = self._devices.keys(columns.devices)
        for place in wrong_signatures(columns, keys, header.chain_id, self._scheme):
            if not self._devices.belongs_to(columns.devices[place], owner):
                check_signature(columns[place], keys[place], header.chain_id, self._scheme)
            self._dispute(columns[place].column, header.height, owner)

    def _check_signers(
        self, batch: MeterBatch, keys: Mapping[str, Sequence[bytes]], header: Header, gateway: str
    ) -> None:
        """Check each column against all keys of its device. With a `gateway`, a wrong one goes into `disputed`."""
        for signed in batch.columns:
            device = signed.column.device
            if any(signed.envelope.is_signed_by(key, header.chain_id, self._scheme) for key in keys.get(device, ())):
                continue
            if not gateway:
                raise InvalidReadings(f"{device} has not signed its readings")
            self._dispute(signed.column, header.height, gateway)

    def _dispute(self, column: Column, height: int, owner: str | None) -> None:
        self.readings_disputed += len(column.clocks_ms)
        if len(self.disputed) < DISPUTED_MAX:
            place = f"height {height}: {column.device}, interval at {column.start_s} s"
            self.disputed.append(f"{place}: the gateway of {owner} vouched for a signature that is not the device's")

    def finish(self, state: LedgerState) -> None:
        """Raise InvalidReadings if a table has rows that belong to no block, or if a batch was pruned too early."""
        for table, expected in (
            ("reading_batches", self._batches),
            ("reading_columns", self._columns),
            ("readings", self._readings),
        ):
            query = f"SELECT count(*) FROM {table}"
            found = self._stored.count() if table == "readings" else self._connection.execute(query).fetchone()[0]
            if found != expected:
                raise InvalidReadings(
                    f"table {table} has {found} rows, but should have {expected} according to the blocks"
                )
        limit_ms = reading_rules(state.view).late_limit_s * 1000
        if self._last_pruned is not None and self._last_pruned[1] >= state.header.time_ms - limit_ms:
            raise InvalidReadings(f"a batch of block {self._last_pruned[0]} was pruned before late_limit_s had passed")


def check_devices(
    connection: sqlite3.Connection,
    oldest_s: Mapping[int, int],
    pruned: bool,
    logs: Mapping[str, MeterLog] | None = None,
) -> None:
    """Raise InvalidReadings if a device's readings contradict each other, or if a version of a reading is missing.

    Each correction of a reading adds a version. Only the last version is compared with the device's previous and next
    readings. If `pruned` is true, some batches were deleted, so the first versions of a reading may be missing.
    Registers are not compared across an entry of the device's log.
    """
    for device, history in StoredReadings(connection).histories():
        if not _is_plain(history):
            _check_history(device, history, oldest_s, pruned, logs or {})


def _is_plain(history: History) -> bool:
    """Return True if a device has only original readings, and its times, clock and register never go back."""
    return not any(reading[2] for reading in history) and all(
        start_s + duration_s <= later[0] and clock_ms < later[3] and register_wh <= later[4]
        for (start_s, duration_s, _, clock_ms, register_wh, _), later in pairwise(history)
    )


def _check_history(
    device: str, history: History, oldest_s: Mapping[int, int], pruned: bool, logs: Mapping[str, MeterLog]
) -> None:
    before: Reading | None = None
    current: Reading | None = None
    for *numbers, height in history:
        reading = Reading(device, *numbers)
        if current is not None and current.start_s == reading.start_s:
            expected = current.version + 1
        else:
            _check_pair(before, current, logs)
            before, expected = current, reading.version if pruned else 0
        if reading.version != expected:
            place = f"{reading.device} at {reading.start_s}"
            raise InvalidReadings(f"height {height}: {place} has version {reading.version} instead of {expected}")
        if before is not None and before.end_s < oldest_s[height]:
            before = None  # The validators also ignored this reading as too old (see `check_column`).
        current = reading
    _check_pair(before, current, logs)


def _check_pair(earlier: Reading | None, later: Reading | None, logs: Mapping[str, MeterLog]) -> None:
    if earlier is None or later is None:
        return
    log = logs.get(later.device)
    if log is not None and any(earlier.end_s <= entry.event.at_s <= later.end_s for entry in log.entries):
        check_succession(earlier, later, later)
    else:
        check_order(earlier, later)
