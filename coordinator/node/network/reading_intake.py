"""Removes the readings of broken meters from a batch, so that the node accepts the rest.

A batch consists of columns, each with the readings of one device. If a single column is wrong, the node refuses the
whole batch and reports that column's device. The gateway therefore checks each column against the device's earlier
readings and leaves out the columns that fail. If the node still refuses the batch, the gateway leaves out the reported
device too. From then on, the gateway also checks that device's signatures. The signatures of other devices are normally
checked only by the node, unless the gateway vouches for them (`BatchMaker`).
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path

import numpy as np

from coordinator.consensus.signing import Ed25519Scheme
from coordinator.ledger.errors import InvalidReadings
from coordinator.ledger.formats.column import Reading, SignedColumn
from coordinator.ledger.formats.column_arrays import NO_READING, ColumnArrays, ReadingArrays, reading_arrays
from coordinator.ledger.formats.merkle import SALT_SIZE
from coordinator.ledger.formats.meter_batch import MeterBatch
from coordinator.ledger.machine.gateway_batches import GATEWAY_BATCHES, OWNERS, gateway_batch
from coordinator.ledger.machine.readings import (
    ReadingRules,
    check_column,
    check_signature,
    plain_sequels,
    wrong_signatures,
)
from coordinator.ledger.storage.keys import load_key
from coordinator.node.setup.credential_files import GATEWAY_SECRET
from coordinator.node.setup.errors import CallFailed
from coordinator.node.setup.home import Home

_SEED_DOMAIN = b"gridaccord/v1/batch-salts"
_NO_READING = np.array(NO_READING, np.int64).tobytes()


class _Latest:
    """The last delivered reading of each device. `check_column` uses this class as its `ReadingIndex`."""

    def __init__(self) -> None:
        self._latest: dict[str, bytes] = {}
        """The numbers of each reading as int64. A list of them would need three times the memory."""

    def add(self, columns: ColumnArrays) -> None:
        """Replace the devices' last readings with later ones."""
        lasts = np.column_stack(columns.readings())[columns.firsts + columns.counts - 1]
        self._latest.update(zip(columns.devices, map(np.ndarray.tobytes, lasts), strict=True))

    def newest(self, devices: Sequence[str]) -> ReadingArrays:
        """Return the last reading of each device, or `NO_READING`."""
        found = b"".join([self._latest.get(device, _NO_READING) for device in devices])
        return reading_arrays(np.frombuffer(found, np.int64))

    def _of(self, device: str) -> Reading | None:
        found = self._latest.get(device)
        return None if found is None else Reading(device, *np.frombuffer(found, np.int64).tolist())

    def before(self, device: str, start_s: int) -> Reading | None:
        """Return the device's last reading if its interval starts before `start_s`, or None."""
        found = self._of(device)
        return found if found is not None and found.start_s < start_s else None

    def between(self, device: str, start_s: int, end_s: int) -> Sequence[Reading]:
        """Return the device's last reading if its interval starts in [start_s, end_s)."""
        found = self._of(device)
        return [found] if found is not None and start_s <= found.start_s < end_s else []

    def after(self, device: str, start_s: int) -> Reading | None:
        """Return the device's last reading if its interval starts at `start_s` or later, or None."""
        found = self._of(device)
        return found if found is not None and found.start_s >= start_s else None


@dataclass(frozen=True, slots=True)
class RefusedReading:
    """A device whose column was left out, and the reason."""

    device: str
    reason: str


class ReadingIntake:
    """Checks the readings of one gateway. `device_key` returns a device's public key, or None for an unknown device."""

    def __init__(self, chain_id: bytes, device_key: Callable[[str], bytes | None]) -> None:
        self._chain_id = chain_id
        self._device_key = device_key
        self._rules = ReadingRules(late_limit_s=2**40)
        self._latest = _Latest()
        self._suspects: set[str] = set()
        self._scheme = Ed25519Scheme()

    def sift(self, columns: Sequence[SignedColumn]) -> tuple[tuple[SignedColumn, ...], list[RefusedReading]]:
        """Return the columns to send, and the devices that are left out.

        This method does not check whether readings are on time; the chain does that. The local clock is useless for
        that check, because a run may simulate a day that is years in the past.
        """
        passed, refused = self.sift_arrays(ColumnArrays.of(columns))
        return tuple(passed), refused

    def sift_arrays(self, columns: ColumnArrays) -> tuple[ColumnArrays, list[RefusedReading]]:
        """Do the same as `sift`, with columns as arrays."""
        # Each column is judged at its own end. No earlier reading is too old to be compared with it.
        is_plain = plain_sequels(columns, self._latest.newest(columns.devices), self._rules, columns.ends_s)
        if self._suspects:
            is_plain &= [device not in self._suspects for device in columns.devices]
        refused = {}
        for place in np.flatnonzero(~is_plain).tolist():
            signed = columns[place]
            try:
                if signed.column.device in self._suspects:
                    self._check_signature(signed)
                check_column(signed.column, self._latest, self._rules, signed.column.end_s)
            except InvalidReadings as error:
                refused[place] = RefusedReading(signed.column.device, str(error))
        return columns.take(np.delete(np.arange(len(columns)), [*refused])) if refused else columns, [*refused.values()]

    def delivered(self, columns: Sequence[SignedColumn]) -> None:
        """Remember the last readings of these columns, which are final now."""
        self._latest.add(ColumnArrays.of(columns))

    def blamed(self, columns: Sequence[SignedColumn], refusal: CallFailed) -> list[RefusedReading]:
        """Return the devices to leave out after a node has refused a batch.

        `refusal` is the node's error. If it is about no device, the result is empty.

        The node reports only one device, even if several are faulty. If that device's signature is wrong, this method
        checks all other signatures too. This saves the gateway from resending the batch once for each wrong signature.
        """
        device = refusal.refusal.device if refusal.refusal else None
        named = next((signed for signed in columns if signed.column.device == device), None)
        if named is None:
            return []
        forged = self._wrong_signatures(columns) if self._wrong_signatures([named]) else []
        found = forged or [RefusedReading(named.column.device, str(refusal))]
        self._suspects.update(one.device for one in found)
        return found

    def _wrong_signatures(self, columns: Sequence[SignedColumn]) -> list[RefusedReading]:
        found = []
        for signed in columns:
            try:
                self._check_signature(signed)
            except InvalidReadings as error:
                found.append(RefusedReading(signed.column.device, str(error)))
        return found

    def _check_signature(self, signed: SignedColumn) -> None:
        check_signature(signed, self._device_key(signed.column.device), self._chain_id, self._scheme)


class BatchMaker:
    """Makes the batches of an organization's gateway, and signs them if the chain's genesis allows that."""

    def __init__(self, home: Path, chain: str, *, node_signs: bool = False) -> None:
        """Raises ConfigurationError if the organization's folder `home` is not usable."""
        opened = Home(home)
        genesis = opened.genesis(chain)
        parameters = genesis.content["parameters"]
        self.signs = not node_signs and isinstance(parameters, dict) and parameters.get(GATEWAY_BATCHES) == OWNERS
        self._chain_id = genesis.chain_id
        self._organization = opened.settings.organization
        self._signer = load_key(home / (GATEWAY_SECRET if node_signs else "keys/participant.key"))

    def batch(self, columns: Sequence[SignedColumn], device_key: Callable[[str], bytes | None]) -> MeterBatch:
        """Return a batch. It has no gateway's signature if a device's is wrong, so the node names that device."""
        arrays = ColumnArrays.of(columns)
        if self.signs:
            keys = list(map(device_key, arrays.devices))
            if next(wrong_signatures(arrays, keys, self._chain_id, Ed25519Scheme()), None) is None:
                return gateway_batch(self._signer, self._organization, self._chain_id, arrays)
        # The same columns get the same secret seed, so a restarted gateway finds a batch that it has already delivered.
        digest = hashlib.sha256(b"".join(arrays.signatures)).digest()
        return MeterBatch(hashlib.sha256(self._signer.sign(_SEED_DOMAIN + digest)).digest()[:SALT_SIZE], arrays)
