"""Reads the meters at the end of each interval, and signs and delivers the readings. Failed deliveries are retried.

Some meters sign their readings themselves. The gateway cannot change these readings.

A reading that contradicts the earlier ones is held back, and checked again with each new reading. It is delivered once
the meter's log explains it.
"""

from __future__ import annotations

import asyncio
import os
import time
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from itertools import chain

from coordinator.consensus.errors import DecodeError
from coordinator.consensus.signing import Ed25519Scheme, Signer
from coordinator.interval.chain.region_records import Parameters
from coordinator.interval.metering.sieve import Sieve
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.errors import HELD, Flaw, InvalidReadings, StoreError
from coordinator.ledger.formats.column import Column, Reading, SignedColumn, sign_column
from coordinator.ledger.formats.envelope import SignedType, decode_envelope
from coordinator.ledger.formats.merkle import SALT_SIZE
from coordinator.ledger.formats.meter_batch import MeterBatch
from coordinator.ledger.machine.meter_log import METER_EVENTS, MeterEvent, MeterEvents
from coordinator.ledger.machine.readings import check_signature
from coordinator.node.network.node_calls import COLUMNS_PER_BATCH, NodeCalls
from coordinator.node.network.reading_intake import BatchMaker
from coordinator.node.setup.errors import CallFailed
from coordinator.node.setup.log import Log
from coordinator.node.setup.trading import check_trading
from gridaccord.audit.node_ledger import RegionLedger, interval_at
from gridaccord.member.gateway.adapters.adapter import Adapter, DeviceError, MessageSource, problem_of
from gridaccord.member.gateway.alerts import Alerts
from gridaccord.member.gateway.meter_alerts import MeterAlerts
from gridaccord.member.gateway.store import Place, Store, place

READERS = 32
"""Number of meters that the gateway reads at the same time. A separate task for each meter would be slower."""
_STORED_AT_ONCE = 1000
_LATEST_S = 60
"""How long after the end of an interval the meters may still be read.

The chain accepts timestamps up to 120 s from the end of the interval, so 60 s leaves a safety margin.
"""
_LATEST_SHARE = 10
_ALWAYS_IN_TIME_S = 5
"""A register counts for the end of an interval only within a tenth of an interval, or these seconds.

A later one would move energy between two bills that both count as measured.
"""
_LATER = (Flaw.DELIVERED_BEFORE, Flaw.TOO_EARLY, Flaw.TRY_AGAIN)
"""After these refusals, the gateway sends the batch again. The retry skips readings that are already final."""


@dataclass(frozen=True, slots=True)
class Meter:
    """A meter that cannot sign. The gateway reads it, and signs the readings with `signer`."""

    device: str
    adapter: Adapter
    signer: Signer
    rollover_wh: int | None = None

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
    rollover_wh: int | None = None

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
        maker: BatchMaker | None = None,
        alerts: Alerts | None = None,
        fetch_readings: Callable[[Sequence[Column]], Awaitable[None]] | None = None,
    ) -> None:
        """`fetch_readings` gives a `ledger` that is on another machine the final readings around new ones."""
        self._fetch_readings = fetch_readings
        self.alerts = MeterAlerts(alerts or Alerts())
        self._maker = maker
        self._meters = meters
        self._parameters = parameters
        self._ledger = ledger
        self._store = store
        self._calls = calls
        self._chain_id = calls.genesis.chain_id
        self._by_name = {meter.device: meter for meter in meters}
        self._held: set[Place] = set()
        self._jumped: dict[str, Reading] = {}
        self._reported_s: dict[str, int] = {}
        """The start of each meter's last reading whose refusal has been logged."""
        self._last = store.last_readings()
        self._unsaved: list[SignedColumn] = []
        self._failing: dict[str, str] = {}
        self._asked_first_s: dict[str, int] = {}
        """The start of the last interval in which a round began with each meter."""
        self._started_s: float | None = None
        self._seen_block_s: float | None = None
        """The time of the last block, while some readings seem to be from the future."""
        length_s = parameters.duration_s
        self._window_s: dict[type, int] = {
            Meter: min(_LATEST_S, length_s, max(length_s // _LATEST_SHARE, _ALWAYS_IN_TIME_S)),
            SigningMeter: min(_LATEST_S, length_s),
        }
        """How long after the end of an interval each kind of meter is read. One that signs has read itself in time."""
        self._closed: dict[type, Interval] = {}
        """For each kind of meter, the last interval whose window is over."""

    async def read(self, log: Log) -> None:
        """Read the meters that have no reading for the last interval yet, and store the readings."""
        now_s = time.time()
        self._drop_misdated(now_s, log)
        self._note_unread(now_s)
        self.alerts.show()  # After a long round, the next readings are due already, and would hide the gap.
        interval = interval_at(self._parameters, now_s - self._parameters.duration_s)
        if kinds := tuple(kind for kind, window_s in self._window_s.items() if now_s < interval.end_s + window_s):
            lacking = (meter for meter in self._meters if self._last.get(meter.device, -1) < interval.start_s)
            due = [meter for meter in lacking if isinstance(meter, kinds)]
            due.sort(key=self._rank)
            if due:
                self._asked_first_s[due[0].device] = interval.start_s
            waiting = iter(due)
            threads = (asyncio.to_thread(_read, waiting, interval, self._chain_id) for _ in due[:READERS])
            for device, result in chain.from_iterable(await asyncio.gather(*threads)):
                self._take(device, result, log)
        self.alerts.show()
        while self._unsaved:
            # If the disk is full, the readings stay here, and the next call tries to store them again.
            self._store.add_readings(self._unsaved[:_STORED_AT_ONCE])
            del self._unsaved[:_STORED_AT_ONCE]

    def _drop_misdated(self, now_s: float, log: Log) -> None:
        """Drop readings from the future. Their meters would go unread until then, and be billed by old registers."""
        newest_start_s = now_s + _LATEST_S - self._parameters.duration_s
        ahead = [device for device, start_s in self._last.items() if start_s > newest_start_s]
        if not ahead:
            self._seen_block_s = None
        elif self._is_clock_confirmed(now_s):
            self._store.drop_readings_after(ahead, newest_start_s)
            kept = self._store.last_readings()
            for device in ahead:
                if device in kept and kept[device] <= newest_start_s and not self._unsaved:
                    log.warning("readings dropped", device=device, reason="the clock was ahead")
                    self._last[device] = kept[device]
                    self._reported_s.pop(device, None)

    def _is_clock_confirmed(self, now_s: float) -> bool:
        """Return whether a new block shows this time. A clock that is behind also passes the time of an old block."""
        before_s = self._seen_block_s
        try:
            block_s = self._ledger.last_block_s()
        except StoreError:  # The other meters must still be read.
            return False
        self._seen_block_s = block_s
        return before_s is not None and block_s > before_s and abs(now_s - block_s) <= _LATEST_S

    def _rank(self, meter: Meter | SigningMeter) -> tuple[bool, int]:
        """Order the meters so that the same ones do not go unread again and again if the time does not suffice.

        A meter that was asked first has had its turn, even if it was too slow.
        """
        device = meter.device
        return device in self._failing, max(self._last.get(device, -1), self._asked_first_s.get(device, -1))

    def _note_unread(self, now_s: float) -> None:
        """Note the meters that have missed their window. One that was over when the gateway started does not count."""
        self._started_s = self._started_s or now_s
        for kind, window_s in self._window_s.items():
            closed = interval_at(self._parameters, now_s - self._parameters.duration_s - window_s)
            if closed == self._closed.get(kind) or closed.end_s + window_s <= self._started_s:
                continue
            self._closed[kind] = closed
            for meter in self._meters:
                if isinstance(meter, kind) and self._last.get(meter.device, -1) < closed.start_s:
                    reason = self._failing.get(meter.device, f"none within {window_s} s")
                    self.alerts.note_unread(meter.device, closed.end_s, reason)

    def _take(self, device: str, result: SignedColumn | str | None, log: Log) -> None:
        if result is None:
            return
        if isinstance(result, str):
            if self._failing.get(device) != result:
                log.warning("meter not read", device=device, reason=result)
            self._failing[device] = result
            return
        self._failing.pop(device, None)
        if self._is_late(result.column):
            return
        self.alerts.note_read(device)
        self._unsaved.append(result)
        self._last[device] = result.column.start_s

    def _is_late(self, column: Column) -> bool:
        """Return whether a register was read after its window. A round that begins in time can outlast it."""
        closes_ms = (column.end_s + self._window_s[Meter]) * 1000
        return isinstance(self._by_name[column.device], Meter) and column.clocks_ms[0] >= closes_ms

    async def deliver(self, log: Log) -> None:
        """Deliver all waiting readings. Raises CallFailed if the node does not accept them now."""
        if self._held and self._store.waiting_readings(1):
            self._store.queue_again(self._held)
            self._held.clear()
        while waiting := self._store.waiting_readings(COLUMNS_PER_BATCH):
            if self._fetch_readings:
                await self._fetch_readings([signed.column for signed in waiting])
            passed, alarming, rollovers = self._sift(self._without_final(waiting, log), log)
            if passed:
                await self._send(passed, log)
            for device, event in rollovers.items():
                reply = await self._calls.send(METER_EVENTS, MeterEvents(((device, event),)).encode())
                if reply.code:
                    raise CallFailed(f"{device}: its rollover was not recorded: {reply.code}: {reply.detail}")
                log.info("rollover recorded", device=device, height=reply.height)
            for signed in alarming:
                with suppress(CallFailed):  # The node refuses the reading, and raises an alert.
                    await self._calls.deliver(MeterBatch(os.urandom(SALT_SIZE), (signed,)))
        self.alerts.show()

    def _sift(
        self, waiting: Sequence[SignedColumn], log: Log
    ) -> tuple[list[SignedColumn], list[SignedColumn], dict[str, MeterEvent]]:
        """Set flawed readings aside. Return the others, a held one of each meter in new trouble, and any rollovers."""
        with self._ledger.meters() as (stored, facts):
            check_trading(facts.view, self._calls.genesis.name)
            sieve = Sieve(stored, facts, int(time.time()), self._jumped)
            flaws = {signed: flaw for signed in waiting if (flaw := sieve.check(signed.column))}
            rollovers: dict[str, MeterEvent] = {}
            for column in (signed.column for signed, flaw in flaws.items() if flaw.refusal.code == Flaw.BACKWARDS):
                range_wh = self._range_wh(column.device)
                if range_wh and (event := sieve.rollover(column, range_wh)):
                    rollovers.setdefault(column.device, event)
        troubled = self._set_aside(flaws, log) - rollovers.keys()
        alarming = {sieve.refused_by_chain.get(device) for device in troubled}
        return [one for one in waiting if one not in flaws], [one for one in flaws if one.column in alarming], rollovers

    def _range_wh(self, device: str) -> int | None:
        """Return the value at which a register rolls over, from the configuration or else from the adapter."""
        meter = self._by_name.get(device)
        if isinstance(meter, Meter) and meter.rollover_wh is None:
            return getattr(meter.adapter, "rollover_wh", None)
        return None if meter is None else meter.rollover_wh

    def _batch(self, columns: Sequence[SignedColumn]) -> MeterBatch:
        if self._maker is None or not self._maker.signs:
            return MeterBatch(os.urandom(SALT_SIZE), tuple(columns))
        known = self._ledger.devices({signed.column.device for signed in columns})
        return self._maker.batch(columns, {name: device.public_key for name, device in known.items()}.get)

    async def _send(self, columns: Sequence[SignedColumn], log: Log) -> None:
        try:
            reply = await self._calls.deliver(await asyncio.to_thread(self._batch, columns))
        except CallFailed as error:
            flaws = {} if error.is_transient else self._blamed(columns, error)
            if not flaws:
                raise
            self._set_aside(flaws, log)
            return
        if reply.code:
            raise CallFailed(f"readings: {reply.code}: {reply.detail}")
        self._store.set_final(map(place, columns))
        for signed in columns:
            self._note_verdict(signed, None)
        log.info("readings final", count=len(columns), height=reply.height)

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
        for signed in waiting:
            if place(signed) in final:
                self._note_verdict(signed, None)
        return [signed for signed in waiting if place(signed) not in final]

    def _blamed(self, sent: Sequence[SignedColumn], error: CallFailed) -> dict[SignedColumn, InvalidReadings]:
        """Return the readings for which a node has refused a batch."""
        refusal, flaws = error.refusal, {}
        if refusal is not None and refusal.code not in (Flaw.BAD_SIGNATURE, Flaw.UNKNOWN_DEVICE):
            named = (one for one in sent if place(one) == (refusal.device, refusal.start_s))
            return {} if refusal.code in _LATER else dict.fromkeys(named, InvalidReadings(str(error), refusal))
        # The file may hold readings with an old key, or of a meter that has left the configuration.
        known = self._ledger.devices({signed.column.device for signed in sent})
        for signed in sent:
            holder = self._by_name.get(signed.column.device) or known.get(signed.column.device)
            try:
                check_signature(signed, holder.public_key if holder else None, self._chain_id, Ed25519Scheme())
            except InvalidReadings as flaw:
                flaws[signed] = flaw
        return flaws

    def _set_aside(self, flaws: Mapping[SignedColumn, InvalidReadings], log: Log) -> set[str]:
        """Mark readings as refused, and log each once. Return the meters with a reading that was not logged before."""
        troubled, by_code = set(), dict[str, list[Place]]()
        for signed, flaw in flaws.items():
            (device, start_s), code = place(signed), flaw.refusal.code
            by_code.setdefault(code, []).append(place(signed))
            self._note_verdict(signed, flaw)
            if start_s > self._reported_s.get(device, -1):
                log.warning("readings refused", device=device, reason=str(flaw), code=code)
                self._reported_s[device] = start_s
                troubled.add(device)
        for code, places in by_code.items():
            self._store.refuse(places, str(code))
            if code in (*HELD, Flaw.TOO_EARLY):
                self._held.update(places)
        return troubled

    def _note_verdict(self, signed: SignedColumn, flaw: InvalidReadings | None) -> None:
        """Let only the newest reading of a meter in the configuration begin or end its alert."""
        device, start_s = place(signed)
        if device in self._by_name and start_s >= self._last.get(device, -1):
            self.alerts.note_verdict(device, flaw)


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
