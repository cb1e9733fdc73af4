"""Reads the meters at the end of each interval, and signs and delivers the readings. Failed deliveries are retried.

Some meters sign their readings themselves. The gateway cannot change these readings.
"""

from __future__ import annotations

import asyncio
import os
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import chain

from coordinator.consensus.errors import DecodeError
from coordinator.consensus.signing import Ed25519Scheme, Ed25519Signer
from coordinator.interval.chain.region_records import Parameters
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.errors import InvalidReadings
from coordinator.ledger.formats.envelope import SignedType, decode_envelope
from coordinator.ledger.formats.merkle import SALT_SIZE
from coordinator.ledger.machine.readings import Column, MeterBatch, SignedColumn, check_signature, sign_column
from coordinator.node.network.node_calls import COLUMNS_PER_BATCH, NodeCalls
from coordinator.node.network.reading_intake import ReadingIntake
from coordinator.node.setup.errors import CallFailed
from coordinator.node.setup.log import Log
from gridaccord.gateway.adapter import Adapter, DeviceError, MessageSource, problem_of
from gridaccord.gateway.ledger import RegionLedger, interval_at
from gridaccord.gateway.store import Store, place

READERS = 32
"""Number of meters that the gateway reads at the same time. A separate task for each meter would be slower."""
_STORED_AT_ONCE = 1000
_LATEST_S = 60
"""How long after the end of an interval the meters may still be read.

The chain accepts timestamps up to 120 s from the end of the interval, so 60 s leaves a safety margin.
"""
_LATER = ("delivered before", "has not ended by", "try again later", "not a registered device")
"""The gateway retries if a refusal contains one of these phrases. The retry skips readings that are already final."""


@dataclass(frozen=True, slots=True)
class Meter:
    """A meter that cannot sign. The gateway reads it, and signs the readings with `signer`."""

    device: str
    adapter: Adapter
    signer: Ed25519Signer

    @property
    def public_key(self) -> bytes:
        return self.signer.public_key

    def read(self, interval: Interval, chain_id: bytes) -> SignedColumn:
        """Read the register, and return it as the reading of the interval that has just ended. Raises DeviceError."""
        register_wh = self.adapter.read()
        clock_ms = int(time.time() * 1000)
        column = Column(self.device, interval.start_s, interval.duration_s, 0, (clock_ms,), (register_wh,))
        return sign_column(self.signer, chain_id, column)


@dataclass(frozen=True, slots=True)
class SigningMeter:
    """A meter that signs its readings itself. Each message is a signed column, encoded in hexadecimal."""

    device: str
    source: MessageSource
    public_key: bytes

    def read(self, interval: Interval, chain_id: bytes) -> SignedColumn | None:
        """Return the meter's reading for an interval, or None if its latest reading is for a different interval.

        Raises DeviceError if the meter is silent, or has not signed its message.
        """
        try:
            envelope = decode_envelope(bytes.fromhex(self.source.message()), SignedType.READINGS)
            signed = SignedColumn(Column.decode(envelope.payload), envelope.signature)
            check_signature(signed, self.public_key, chain_id, Ed25519Scheme())
        except (ValueError, DecodeError, InvalidReadings) as error:
            raise DeviceError(f"the message is not a signed reading of this meter: {error}") from None
        column = signed.column
        if column.device != self.device:
            raise DeviceError(f"the message is a reading of {column.device}, not of this meter")
        return signed if (column.start_s, column.end_s) == (interval.start_s, interval.end_s) else None


class Metering:
    """The meters of a gateway."""

    def __init__(
        self,
        meters: Sequence[Meter | SigningMeter],
        parameters: Parameters,
        ledger: RegionLedger,
        store: Store,
        calls: NodeCalls,
    ) -> None:
        self._meters = meters
        self._parameters = parameters
        self._ledger = ledger
        self._store = store
        self._calls = calls
        self._chain_id = calls.genesis.chain_id
        self._keys = {meter.device: meter.public_key for meter in meters}
        self._intake = ReadingIntake(self._chain_id, self._keys.get)
        self._last = store.last_readings()
        self._unsaved: list[SignedColumn] = []
        self._failing: dict[str, str] = {}

    async def read(self, log: Log) -> None:
        """Read the meters that have no reading for the last interval yet, and store the readings."""
        interval = interval_at(self._parameters, time.time() - self._parameters.duration_s)
        if time.time() < interval.end_s + _LATEST_S:
            due = [meter for meter in self._meters if self._last.get(meter.device, -1) < interval.start_s]
            waiting = iter(due)
            threads = (asyncio.to_thread(_read, waiting, interval, self._chain_id) for _ in due[:READERS])
            for device, result in chain.from_iterable(await asyncio.gather(*threads)):
                self._take(device, result, log)
        while self._unsaved:
            # If the disk is full, the readings stay here, and the next call tries to store them again.
            self._store.add_readings(self._unsaved[:_STORED_AT_ONCE])
            del self._unsaved[:_STORED_AT_ONCE]

    def _take(self, device: str, result: SignedColumn | str | None, log: Log) -> None:
        if result is None:
            return
        if isinstance(result, str):
            if self._failing.get(device) != result:
                log.warning("meter not read", device=device, reason=result)
            self._failing[device] = result
            return
        self._failing.pop(device, None)
        self._unsaved.append(result)
        self._last[device] = result.column.start_s

    async def deliver(self, log: Log) -> None:
        """Deliver all waiting readings. Raises CallFailed if the node does not accept them now."""
        while waiting := self._without_final(self._store.waiting_readings(COLUMNS_PER_BATCH), log):
            try:
                reply = await self._calls.deliver(MeterBatch(os.urandom(SALT_SIZE), tuple(waiting)))
            except CallFailed as error:
                if error.is_transient or any(text in str(error) for text in _LATER):
                    raise
                self._refuse(waiting, error, log)
                continue
            if reply.code:
                raise CallFailed(f"readings: {reply.code}: {reply.detail}")
            self._store.set_final(map(place, waiting))
            log.info("readings final", count=len(waiting), height=reply.height)

    def _without_final(self, waiting: Sequence[SignedColumn], log: Log) -> list[SignedColumn]:
        """Mark readings as final if the node's ledger already has them. Return the rest.

        An earlier delivery may have succeeded unnoticed, because the gateway was killed or the reply was lost.
        """
        final = self._ledger.final_readings([place(signed) for signed in waiting])
        for signed in waiting:
            found = final.get(place(signed))
            if found is not None and found not in signed.column.readings():
                log.warning("the chain already has a different reading", device=found.device, start_s=found.start_s)
        if final:
            self._store.set_final(final)
        return [signed for signed in waiting if place(signed) not in final]

    def _refuse(self, sent: Sequence[SignedColumn], error: CallFailed, log: Log) -> None:
        """Set aside the readings that the node refused. Re-raise `error` if its message mentions no device."""
        blamed = self._intake.blamed(sent, str(error))
        if not blamed:
            raise error
        for one in blamed:
            of_device = [signed for signed in sent if signed.column.device == one.device]
            wrong = [signed for signed in of_device if self._is_wrong(signed, one.reason)]
            self._store.refuse(list(map(place, wrong or of_device)), one.reason)
            log.warning("readings refused", device=one.device, reason=one.reason)

    def _is_wrong(self, signed: SignedColumn, reason: str) -> bool:
        """Return whether this reading caused the node's refusal.

        The reading is to blame if it was signed with an old key, or if `reason` mentions the reading's interval.
        """
        is_signed = signed.envelope.is_signed_by(self._keys[signed.column.device], self._chain_id, Ed25519Scheme())
        return not is_signed or f"interval at {signed.column.start_s} s" in reason


def _read(
    waiting: Iterator[Meter | SigningMeter], interval: Interval, chain_id: bytes
) -> list[tuple[str, SignedColumn | str | None]]:
    """Read meters from `waiting` until none is left. Several threads share this iterator.

    For each device, return its reading, an error message, or None if the reading may still arrive.
    """
    found: list[tuple[str, SignedColumn | str | None]] = []
    for meter in waiting:
        try:
            found.append((meter.device, meter.read(interval, chain_id)))
        except Exception as error:
            found.append((meter.device, problem_of(error)))
    return found
