"""Meter readings. Devices sign them and nodes store them. The chain stores only a hash of the readings.

A reading gives a meter's register (its energy counter) and clock time at the end of an interval. A column holds
consecutive readings of one device, under one signature. A batch contains the columns of many devices. The chain
stores only the root of a Merkle tree over the batch. Each leaf of the tree is a reading with a secret salt. A single
reading can therefore be shown without the others, and nobody can guess readings from the root.

Readings are never changed. A correction is another reading of the same interval, with the next version number. A
reading is refused if
  * the device did not sign it
  * the register has a value that broken meters send
  * the register decreases or rises faster than its connection allows, and the meter's log does not explain why
  * the meter is out of service
  * the clock does not advance, or is wrong
  * the interval already has a reading, overlaps another interval, or is too old
"""

from __future__ import annotations

import struct
from bisect import bisect_left
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, fields
from functools import lru_cache
from itertools import pairwise
from typing import Annotated, Protocol, Self, runtime_checkable

from coordinator.consensus.errors import DecodeError
from coordinator.consensus.signing import Scheme, Signer
from coordinator.ledger.errors import Flaw, GenesisError, InvalidReadings, Refusal
from coordinator.ledger.formats.codec import INT64_MAX, Int64, Record, Size, Uint32
from coordinator.ledger.formats.envelope import SIGNATURE_SIZE, Envelope, SignedType, checked_envelope, signed_bytes
from coordinator.ledger.formats.merkle import SALT_SIZE, MerkleTree, SaltTree, leaf_hash
from coordinator.ledger.formats.messages import parse, refuse_unknown
from coordinator.ledger.formats.transaction import NAME_MAX
from coordinator.ledger.machine.meter_log import UNEVENTFUL, MeterFacts
from coordinator.ledger.machine.registry import parameter
from coordinator.ledger.machine.view import View
from protos.gridaccord.v1 import ledger_pb2 as pb

BATCH_MAX = 64 * 2**20
COLUMN_READINGS_MAX = 4096
BATCH_READINGS_MAX = 2**20
BATCH_COLUMNS_MAX = 2**16
SENTINELS_WH = (2**31 - 1, 2**32 - 1, 2**63 - 1)
"""Values that broken meters send for "no value", such as 4294967.295 kWh."""
_DURATION_MAX_S = 86_400
_LEAF = struct.Struct(">qIIqq")
_SUMMARY = ("root", "size", "columns", "start_s", "end_s", "corrections")


@lru_cache(256)
def _column_layout(name_bytes: int, count: int) -> struct.Struct:
    """Return the encoding of a `Column` as one struct, which is several times as fast as going field by field."""
    return struct.Struct(f">H{name_bytes}sqIII{count}qI{count}q")


@dataclass(frozen=True, slots=True)
class Reading:
    """A register reading at the end of the interval that starts at `start_s`. `clock_ms` is the device's own time."""

    device: str
    start_s: int
    duration_s: int
    version: int
    clock_ms: int
    register_wh: int

    @property
    def end_s(self) -> int:
        """The end of the interval."""
        return self.start_s + self.duration_s

    def leaf(self, salt: bytes) -> bytes:
        """Return the bytes of the reading's leaf in the batch's Merkle tree."""
        name = self.device.encode()
        numbers = _LEAF.pack(self.start_s, self.duration_s, self.version, self.clock_ms, self.register_wh)
        return salt + len(name).to_bytes(2, "big") + name + numbers

    @classmethod
    def of_leaf(cls, leaf: bytes) -> Reading:
        """Return the reading in a leaf. Raises DecodeError."""
        size = int.from_bytes(leaf[SALT_SIZE:][:2], "big")
        name, numbers = leaf[SALT_SIZE + 2 :][:size], leaf[SALT_SIZE + 2 + size :]
        try:
            return cls(name.decode(), *_LEAF.unpack(numbers))
        except (UnicodeDecodeError, struct.error):
            raise DecodeError("the leaf is not a meter reading") from None


@dataclass(frozen=True, slots=True)
class Column(Record):
    """Readings of one device for consecutive intervals, all with the same version. Original readings have version 0."""

    device: str
    start_s: Int64
    duration_s: Uint32
    version: Uint32
    clocks_ms: Annotated[tuple[Int64, ...], Size(1, COLUMN_READINGS_MAX)]
    registers_wh: Annotated[tuple[Int64, ...], Size(1, COLUMN_READINGS_MAX)]

    @property
    def end_s(self) -> int:
        """The end of the last interval."""
        return self.start_s + self.duration_s * len(self.clocks_ms)

    def readings(self) -> Iterator[Reading]:
        """Yield the readings in the order of their intervals."""
        start, step = self.start_s, self.duration_s
        for clock, register in zip(self.clocks_ms, self.registers_wh, strict=True):
            yield Reading(self.device, start, step, self.version, clock, register)
            start += step

    def encode(self) -> bytes:
        """Return the column's only valid encoding. Raises DecodeError for a value that its field cannot hold."""
        name, count = self.device.encode(), len(self.clocks_ms)
        head = len(name), name, self.start_s, self.duration_s, self.version
        try:
            return _column_layout(len(name), count).pack(*head, count, *self.clocks_ms, count, *self.registers_wh)
        except struct.error:
            return Record.encode(self)

    @classmethod
    def decode(cls, data: bytes) -> Self:
        """Return the column that these bytes encode. Raises DecodeError."""
        name_bytes = int.from_bytes(data[:2], "big")
        count = (len(data) - name_bytes - _column_layout(0, 0).size) // 16
        if 0 < count <= COLUMN_READINGS_MAX:
            # If anything is wrong, the general decoder finds and names it.
            with suppress(struct.error, UnicodeDecodeError, DecodeError):
                found = _column_layout(name_bytes, count).unpack(data)
                if found[5] == count == found[6 + count]:
                    clocks_ms, registers_wh = found[6 : 6 + count], found[7 + count :]
                    column = cls(found[1].decode(), found[2], found[3], found[4], clocks_ms, registers_wh)
                    column.check()
                    return column
        return super(Column, cls).decode(data)

    def check(self) -> None:
        """Raise DecodeError if the column has no readings or impossible times."""
        count = len(self.clocks_ms)
        if not count or count != len(self.registers_wh):
            raise DecodeError("a column needs at least one reading, and one clock time for each register value")
        if self.start_s < 0 or self.duration_s < 1 or self.start_s + self.duration_s * count > INT64_MAX:
            raise DecodeError("a column must start in 1970 or later, have a positive duration, and use int64 times")


@dataclass(frozen=True, slots=True)
class SignedColumn:
    """A column and its device's signature."""

    column: Column
    signature: bytes

    @property
    def envelope(self) -> Envelope:
        """The column in an envelope, with the exact bytes that are signed."""
        return Envelope(SignedType.READINGS, self.column.encode(), self.signature)


@dataclass(frozen=True, slots=True)
class MeterBatch:
    """Columns of many devices, and the secret from which the salts of their readings are derived.

    A `gateway` may sign the batch as a whole (`gateway_batches.py`). The ledger keeps that signature in the batch's
    transaction, so a stored batch lacks it.
    """

    salt_seed: bytes
    columns: tuple[SignedColumn, ...]
    gateway: str = ""
    gateway_signature: bytes = b""

    @property
    def size(self) -> int:
        """The number of readings."""
        return sum(len(signed.column.clocks_ms) for signed in self.columns)

    def readings(self) -> Iterator[Reading]:
        """Yield the readings in the order of their leaves."""
        for signed in self.columns:
            yield from signed.column.readings()

    def leaves(self) -> Iterator[bytes]:
        """Yield the leaves of the batch's Merkle tree: each reading with its salt."""
        salts = iter(SaltTree(self.salt_seed, self.size).salts)
        # The same bytes as `Reading.leaf`, without an object for each reading.
        for signed in self.columns:
            column = signed.column
            name, start_s, duration_s = column.device.encode(), column.start_s, column.duration_s
            named = len(name).to_bytes(2, "big") + name
            for clock_ms, register_wh in zip(column.clocks_ms, column.registers_wh, strict=True):
                yield next(salts) + named + _LEAF.pack(start_s, duration_s, column.version, clock_ms, register_wh)
                start_s += duration_s

    @property
    def commitment(self) -> pb.ReadingsCommitment:
        """The batch's root hash, size and time range. A transaction puts this summary on the chain."""
        columns = [signed.column for signed in self.columns]
        return pb.ReadingsCommitment(
            root=MerkleTree([leaf_hash(leaf) for leaf in self.leaves()]).root,
            size=self.size,
            columns=len(columns),
            start_s=min(column.start_s for column in columns),
            end_s=max(column.end_s for column in columns),
            corrections=sum(len(column.clocks_ms) for column in columns if column.version),
            gateway=self.gateway,
            gateway_signature=self.gateway_signature,
        )

    def encode(self) -> bytes:
        """Encode as protobuf."""
        message = pb.MeterBatch(
            salt_seed=self.salt_seed, gateway=self.gateway, gateway_signature=self.gateway_signature
        )
        add, kind = message.columns.add, int(SignedType.READINGS)
        for signed in self.columns:
            add(type=kind, payload=signed.column.encode(), signature=signed.signature)
        return message.SerializeToString()


@dataclass(frozen=True, slots=True)
class ReadingRules:
    """Limits for readings, set at genesis or by a quorum. Nodes keep readings for at least `late_limit_s`."""

    late_limit_s: int = 45 * 86_400
    early_limit_s: int = 60
    clock_limit_ms: int = 120_000


READING_LIMITS = tuple(limit.name for limit in fields(ReadingRules))


def reading_rules(view: View) -> ReadingRules:
    """Return the limits of this chain. Any limit that the chain's parameters do not set has its default value."""
    names = READING_LIMITS
    given = {name: parameter(view, name) for name in names}
    try:
        rules = {name: int(text) for name, text in given.items() if text is not None}
    except ValueError:
        rules = {names[0]: -1}
    if any(limit < 0 for limit in rules.values()):
        raise GenesisError(f"parameters: {', '.join(names)} must be whole numbers, and not negative")
    return ReadingRules(**rules)


class ReadingIndex(Protocol):
    """An index of known readings, with the latest version of each interval."""

    def before(self, device: str, start_s: int) -> Reading | None:
        """Return a device's last reading whose interval starts before `start_s`, or None."""
        ...

    def between(self, device: str, start_s: int, end_s: int) -> Sequence[Reading]:
        """Return a device's readings whose intervals start in [start_s, end_s), in order."""
        ...

    def after(self, device: str, start_s: int) -> Reading | None:
        """Return a device's first reading whose interval starts at `start_s` or later, or None."""
        ...


@runtime_checkable
class BulkIndex(Protocol):
    """A `ReadingIndex` that also answers for many devices at once."""

    def newest(self, devices: Collection[str]) -> dict[str, Reading]:
        """Return the last reading of each device that has one."""
        ...


def sign_column(signer: Signer, chain_id: bytes, column: Column) -> SignedColumn:
    """Sign a column with the device's key."""
    return SignedColumn(column, signer.sign(signed_bytes(chain_id, SignedType.READINGS, column.encode())))


def decode_batch(data: bytes) -> MeterBatch:
    """Decode a batch. Raises DecodeError."""
    message = parse(pb.MeterBatch, data, BATCH_MAX)
    if len(message.salt_seed) != SALT_SIZE:
        raise DecodeError(f"the salt seed has {len(message.salt_seed)} bytes; it must have {SALT_SIZE}")
    if len(message.columns) > BATCH_COLUMNS_MAX:
        raise DecodeError(f"the batch has {len(message.columns)} columns; at most {BATCH_COLUMNS_MAX} are allowed")
    columns = []
    for part in message.columns:
        refuse_unknown(part)
        envelope = checked_envelope(part, SignedType.READINGS)
        columns.append(SignedColumn(Column.decode(envelope.payload), envelope.signature))
    if len(message.gateway) > NAME_MAX or len(message.gateway_signature) != (SIGNATURE_SIZE if message.gateway else 0):
        raise DecodeError(f"a gateway signs a batch with its name and a signature of {SIGNATURE_SIZE} bytes")
    batch = MeterBatch(message.salt_seed, tuple(columns), message.gateway, message.gateway_signature)
    if not 1 <= batch.size <= BATCH_READINGS_MAX:
        raise DecodeError(f"the batch has {batch.size} readings; send 1 to {BATCH_READINGS_MAX}")
    return batch


def same_readings(one: pb.ReadingsCommitment, other: pb.ReadingsCommitment) -> bool:
    """Return whether two commitments are equal apart from a gateway's signature."""
    return all(getattr(one, name) == getattr(other, name) for name in _SUMMARY)


def flawed(code: Flaw, about: Column | Reading, problem: str) -> InvalidReadings:
    """Return the error for a reading, or for the first reading of a column."""
    message = f"{about.device}, interval at {about.start_s} s: {problem}"
    return InvalidReadings(message, Refusal(code, about.device, about.start_s))


def check_signature(signed: SignedColumn, public_key: bytes | None, chain_id: bytes, scheme: Scheme) -> None:
    """Raise InvalidReadings unless the registered device signed the column."""
    device = signed.column.device[:60]
    if public_key is None:
        raise InvalidReadings(f"{device!r}: not a registered device", Refusal(Flaw.UNKNOWN_DEVICE, device))
    message = signed_bytes(chain_id, SignedType.READINGS, signed.column.encode())
    if not scheme.verify(public_key, message, signed.signature):
        problem = f"{device}: the signature was not made by this device for this chain"
        raise InvalidReadings(problem, Refusal(Flaw.BAD_SIGNATURE, device, signed.column.start_s))


def check_times(column: Column, rules: ReadingRules, now_s: int) -> None:
    """Raise InvalidReadings if the times of a column are not acceptable in a block with the time `now_s`."""
    if not 0 < column.duration_s <= _DURATION_MAX_S or column.start_s % column.duration_s:
        rule = "it must last at most a day and start at a multiple of its length"
        raise flawed(Flaw.BAD_INTERVAL, column, f"the interval is {column.duration_s} s long; {rule}")
    if column.start_s < now_s - rules.late_limit_s:
        raise flawed(Flaw.TOO_LATE, column, f"the reading comes too late; it may be at most {rules.late_limit_s} s old")
    if column.end_s > now_s + rules.early_limit_s:
        raise flawed(Flaw.TOO_EARLY, column, "the interval has not ended by the time of this block")


def check_column(
    column: Column, index: ReadingIndex, rules: ReadingRules, now_s: int, facts: MeterFacts | None = None
) -> None:
    """Raise InvalidReadings if a column violates a rule. `now_s` is the time in the block's header."""
    check_times(column, rules, now_s)
    _check_versions(column, index.between(column.device, column.start_s, column.end_s))
    before, after = index.before(column.device, column.start_s), index.after(column.device, column.end_s)
    if before is not None and before.end_s < now_s - rules.late_limit_s:
        before = None  # Some nodes may have deleted this reading, so all must ignore it to reach the same verdict.
    readings = tuple(column.readings())
    for reading in readings:
        check_reading(reading, rules)
    for earlier, later in pairwise(reading for reading in (before, *readings, after) if reading):
        check_succession(earlier, later, earlier if later is after else later)
    _check_registers(readings, [reading for reading in (before, after) if reading], facts)


def is_plain_sequel(
    column: Column, newest: Reading | None, rules: ReadingRules, now_s: int, facts: MeterFacts | None = None
) -> bool:
    """Return True if a column continues its device's `newest` reading, and `check_column` would accept it.

    Nearly all columns do. False means only that `check_column` must decide. Raises InvalidReadings like `check_times`.
    """
    check_times(column, rules, now_s)
    device, end_s = column.device, column.start_s
    if column.version or (newest and newest.end_s > end_s) or (facts and facts.life(device).events):
        return False
    last = None
    if newest and newest.end_s >= now_s - rules.late_limit_s:
        last = newest.end_s, newest.clock_ms, newest.register_wh
    for clock_ms, register_wh in zip(column.clocks_ms, column.registers_wh, strict=True):
        end_s += column.duration_s
        if register_wh < 0 or register_wh in SENTINELS_WH or abs(clock_ms - end_s * 1000) > rules.clock_limit_ms:
            return False
        if last:
            last_s, last_ms, last_wh = last
            most_wh = INT64_MAX if facts is None else facts.most_wh(device, last_s, end_s)
            if clock_ms <= last_ms or not 0 <= register_wh - last_wh <= most_wh:
                return False
        last = end_s, clock_ms, register_wh
    return True


def _check_versions(column: Column, known: Sequence[Reading]) -> None:
    if column.version == 0:
        if known:
            problem = "a reading was delivered before; to correct it, use the next version number"
            raise flawed(Flaw.DELIVERED_BEFORE, column, problem)
        return
    starts = [reading.start_s for reading in known]
    same = starts == [reading.start_s for reading in column.readings()]
    if not same or any(reading.duration_s != column.duration_s for reading in known):
        raise flawed(
            Flaw.BAD_VERSION, column, "a correction must have exactly the intervals that were delivered before"
        )
    for reading in known:
        if reading.version != column.version - 1:
            problem = f"the version is {column.version}, but it must be {reading.version + 1}"
            raise flawed(Flaw.BAD_VERSION, column, problem)


def check_reading(reading: Reading, rules: ReadingRules) -> None:
    """Raise InvalidReadings for an impossible register value or device time."""
    if reading.register_wh < 0 or reading.register_wh in SENTINELS_WH:
        problem = f"the register shows {reading.register_wh} Wh, which no working meter sends"
        raise flawed(Flaw.BAD_REGISTER, reading, problem)
    if abs(reading.clock_ms - reading.end_s * 1000) > rules.clock_limit_ms:
        raise flawed(Flaw.BAD_CLOCK, reading, f"the clock is off by more than {rules.clock_limit_ms} ms")


def check_order(earlier: Reading, later: Reading) -> None:
    """Raise InvalidReadings if two consecutive readings contradict each other. No event may lie between them."""
    check_succession(earlier, later, later)
    if later.register_wh < earlier.register_wh:
        raise _backwards(later, earlier.register_wh, later.register_wh)


def check_succession(earlier: Reading, later: Reading, new: Reading) -> None:
    """Raise InvalidReadings about `new`, one of two consecutive readings, if their times contradict each other."""
    if later.start_s < earlier.end_s:
        other = earlier if new is later else later
        raise flawed(Flaw.BAD_INTERVAL, new, f"overlaps the interval at {other.start_s} s")
    if later.clock_ms <= earlier.clock_ms:
        problem = f"the clock does not advance: it shows {earlier.clock_ms} ms, then {later.clock_ms} ms"
        raise flawed(Flaw.BAD_CLOCK, new, problem)


def _check_registers(readings: Sequence[Reading], neighbours: Sequence[Reading], facts: MeterFacts | None) -> None:
    """Check the energy between each new reading and the readings or events next to it."""
    device = readings[0].device
    life = UNEVENTFUL if facts is None else facts.life(device)
    new = {at_s: reading for reading in readings if (at_s := reading.end_s) not in life.by_time}
    for at_s in new if life.events else ():
        if not life.serves(at_s):
            raise flawed(Flaw.OUT_OF_SERVICE, new[at_s], "the meter is not in service at that time")
    for earlier, later in pairwise(life.marks({one.end_s: one.register_wh for one in (*readings, *neighbours)})):
        reading, increase_wh = new.get(later.at_s) or new.get(earlier.at_s), life.increase_wh(earlier, later)
        if reading is None or increase_wh is None:
            continue
        if increase_wh < 0:
            raise _backwards(reading, earlier.after_wh, later.before_wh)
        if facts is not None and increase_wh > facts.most_wh(device, earlier.at_s, later.at_s):
            rise = f"the register rises by {increase_wh} Wh in {later.at_s - earlier.at_s} s"
            raise flawed(Flaw.BEYOND_CAPACITY, reading, f"{rise}, which is more than the connection can carry")


def _backwards(reading: Reading, from_wh: int | None, to_wh: int | None) -> InvalidReadings:
    return flawed(Flaw.BACKWARDS, reading, f"the register runs backwards, from {from_wh} to {to_wh} Wh")


class PendingReadings:
    """An index that combines the stored readings with new readings whose blocks are not stored yet."""

    def __init__(self, stored: ReadingIndex) -> None:
        self._stored = stored
        self._added: dict[str, dict[int, Reading]] = {}
        self._starts: dict[str, list[int]] = {}
        """The sorted keys of `_added` for each device, for binary search."""
        self._unsorted: dict[str, list[Column]] = {}
        """Added columns. They move to `_added` only if somebody asks about their device."""

    def add(self, column: Column) -> None:
        """Add a checked column. Its readings replace earlier versions."""
        self._unsorted.setdefault(column.device, []).append(column)

    def _starts_of(self, device: str) -> Sequence[int]:
        for column in self._unsorted.pop(device, ()):
            added = {reading.start_s: reading for reading in column.readings()}
            self._added.setdefault(device, {}).update(added)
            starts = self._starts.setdefault(device, [])
            within = slice(bisect_left(starts, column.start_s), bisect_left(starts, column.end_s))
            starts[within] = sorted(added | dict.fromkeys(starts[within]))
        return self._starts.get(device, ())

    def newest(self, devices: Collection[str]) -> dict[str, Reading]:
        """Return the last reading of each device that has one."""
        if not isinstance(self._stored, BulkIndex):
            return {device: last for device in devices if (last := self.before(device, INT64_MAX))}
        found = self._stored.newest(devices)
        for device in devices if self._unsorted or self._starts else ():
            starts = self._starts_of(device)
            if starts and (device not in found or found[device].start_s <= starts[-1]):
                found[device] = self._added[device][starts[-1]]
        return found

    def before(self, device: str, start_s: int) -> Reading | None:
        """Return a device's last reading whose interval starts before `start_s`, or None."""
        starts = self._starts_of(device)
        place = bisect_left(starts, start_s)
        stored = self._stored.before(device, start_s)
        if place == 0 or (stored is not None and stored.start_s > starts[place - 1]):
            return stored
        return self._added[device][starts[place - 1]]

    def between(self, device: str, start_s: int, end_s: int) -> Sequence[Reading]:
        """Return a device's readings whose intervals start in [start_s, end_s), in order."""
        merged = {reading.start_s: reading for reading in self._stored.between(device, start_s, end_s)}
        starts = self._starts_of(device)
        for start in starts[bisect_left(starts, start_s) : bisect_left(starts, end_s)]:
            merged[start] = self._added[device][start]
        return [merged[start] for start in sorted(merged)]

    def after(self, device: str, start_s: int) -> Reading | None:
        """Return a device's first reading whose interval starts at `start_s` or later, or None."""
        starts = self._starts_of(device)
        place = bisect_left(starts, start_s)
        stored = self._stored.after(device, start_s)
        if place == len(starts) or (stored is not None and stored.start_s < starts[place]):
            return stored
        return self._added[device][starts[place]]


def check_batch(
    batch: MeterBatch,
    commitment: pb.ReadingsCommitment,
    pending: PendingReadings,
    device_key: Callable[[str], bytes | None],
    *,
    rules: ReadingRules,
    now_s: int,
    chain_id: bytes,
    scheme: Scheme,
    facts: MeterFacts | None = None,
) -> None:
    """Raise InvalidReadings unless a batch matches its commitment and all its columns are valid.

    The columns are added to `pending`. After an error, do not use `pending` again.
    `device_key` returns a device's key in the state before the block.
    """
    if not same_readings(batch.commitment, commitment):
        raise InvalidReadings("the batch does not match the hash and summary in its transaction")
    check_columns(batch, pending, device_key, rules=rules, now_s=now_s, chain_id=chain_id, scheme=scheme, facts=facts)


def check_columns(
    batch: MeterBatch,
    pending: PendingReadings,
    device_key: Callable[[str], bytes | None],
    *,
    rules: ReadingRules,
    now_s: int,
    chain_id: bytes,
    scheme: Scheme,
    facts: MeterFacts | None = None,
) -> None:
    """Check a batch like `check_batch`, but skip the commitment, because computing the root is slow."""
    for signed in batch.columns:
        check_signature(signed, device_key(signed.column.device), chain_id, scheme)
    check_places(batch, pending, rules, now_s, facts)


def check_places(
    batch: MeterBatch, pending: PendingReadings, rules: ReadingRules, now_s: int, facts: MeterFacts | None = None
) -> None:
    """Check a batch like `check_columns`, but skip the signatures."""
    untouched = {signed.column.device for signed in batch.columns}
    newest = pending.newest(untouched)
    for column in (signed.column for signed in batch.columns):
        if column.device not in untouched or not is_plain_sequel(
            column, newest.get(column.device), rules, now_s, facts
        ):
            check_column(column, pending, rules, now_s, facts)
        untouched.discard(column.device)
        pending.add(column)
