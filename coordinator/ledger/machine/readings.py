"""The rules for meter readings.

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

from bisect import bisect_left
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import lru_cache
from itertools import pairwise
from typing import Protocol, runtime_checkable

import numpy as np

from coordinator.consensus.signing import Scheme
from coordinator.ledger.errors import Flaw, GenesisError, InvalidReadings, Refusal
from coordinator.ledger.formats.codec import INT64_MAX
from coordinator.ledger.formats.column import Column, Reading, SignedColumn
from coordinator.ledger.formats.column_arrays import NO_READING, ColumnArrays, ReadingArrays, reading_arrays
from coordinator.ledger.formats.envelope import SignedType, signed_bytes
from coordinator.ledger.formats.meter_batch import MeterBatch
from coordinator.ledger.machine.meter_log import UNEVENTFUL, MeterFacts
from coordinator.ledger.machine.registry import parameter
from coordinator.ledger.machine.view import View
from topology.arrays import BoolArray, IntArray

SENTINELS_WH = (2**31 - 1, 2**32 - 1, 2**63 - 1)
"""Values that broken meters send for "no value", such as 4294967.295 kWh."""
DURATION_MAX_S = 86_400
_FAR_S = 2**50
"""Up to this time, the arithmetic on arrays cannot overflow, even in milliseconds."""


@dataclass(frozen=True, slots=True)
class ReadingRules:
    """Limits for readings, set at genesis or by a quorum. Nodes keep readings for at least `late_limit_s`."""

    late_limit_s: int = 45 * 86_400
    early_limit_s: int = 60
    clock_limit_ms: int = 120_000


READING_LIMITS = ("late_limit_s", "early_limit_s", "clock_limit_ms")


def reading_rules(view: View) -> ReadingRules:
    """Return the limits of this chain. Any limit that the chain's parameters do not set has its default value."""
    return _rules(*[parameter(view, name) for name in READING_LIMITS])


@lru_cache(16)
def _rules(*texts: str | None) -> ReadingRules:
    names = READING_LIMITS
    given = dict(zip(names, texts, strict=True))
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

    def newest(self, devices: Sequence[str]) -> ReadingArrays:
        """Return the last reading of each device, or `NO_READING`."""
        ...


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


def wrong_signatures(
    columns: ColumnArrays, public_keys: Sequence[bytes | None], chain_id: bytes, scheme: Scheme
) -> Iterator[int]:
    """Yield the places of the columns that `check_signature` refuses."""
    prefix, verify = signed_bytes(chain_id, SignedType.READINGS, b""), scheme.verify
    claims = zip(public_keys, columns.payloads(), columns.signatures, strict=True)
    for place, (key, payload, signature) in enumerate(claims):
        if key is None or not verify(key, prefix + payload, signature):
            yield place


def check_times(column: Column, rules: ReadingRules, now_s: int) -> None:
    """Raise InvalidReadings if the times of a column are not acceptable in a block with the time `now_s`."""
    if not 0 < column.duration_s <= DURATION_MAX_S:
        raise flawed(Flaw.BAD_INTERVAL, column, f"the interval is {column.duration_s} s long; it may last up to a day")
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


def timely(columns: ColumnArrays, rules: ReadingRules, now_s: int | IntArray) -> BoolArray:
    """Return True for columns that `check_times` accepts. False means only that it must decide."""
    starts_s, durations_s = columns.starts_s, columns.durations_s
    is_interval = (durations_s > 0) & (durations_s <= DURATION_MAX_S)
    is_recent = (starts_s >= 0) & (starts_s < _FAR_S) & (starts_s >= now_s - min(rules.late_limit_s, _FAR_S))
    found: BoolArray = is_interval & is_recent & (columns.ends_s <= now_s + min(rules.early_limit_s, _FAR_S))
    return found


def plausible(columns: ColumnArrays, rules: ReadingRules) -> BoolArray:
    """Return True for `timely` columns whose readings `check_reading` accepts. False means only that it must decide."""
    limit_ms, end_ms = min(rules.clock_limit_ms, _FAR_S), 1000 * columns.readings().end_s
    is_punctual = (end_ms - limit_ms <= columns.clocks_ms) & (columns.clocks_ms <= end_ms + limit_ms)
    is_working = (columns.registers_wh >= 0) & ~np.isin(columns.registers_wh, SENTINELS_WH)
    return _throughout(columns, is_punctual & is_working)


def plain_sequels(
    columns: ColumnArrays,
    newest: ReadingArrays,
    rules: ReadingRules,
    now_s: int | IntArray,
    facts: MeterFacts | None = None,
) -> BoolArray:
    """Return True for columns that continue their device's `newest` reading, and that `check_column` would accept.

    Nearly all columns do. False means only that `check_column` must decide.
    """
    is_plain = timely(columns, rules, now_s) & plausible(columns, rules)
    is_plain &= (columns.versions == 0) & (newest.end_s <= columns.starts_s) & _firsts_of_devices(columns.devices)
    own, counted_from_s = columns.readings(), now_s - min(rules.late_limit_s, _FAR_S)

    def earlier(values: IntArray, before_column: IntArray) -> IntArray:
        found = np.roll(values, 1)
        found[columns.firsts] = before_column
        return found

    last_s = earlier(own.end_s, np.where(newest.end_s >= counted_from_s, newest.end_s, -1))
    increase_wh = own.register_wh - earlier(own.register_wh, newest.register_wh)
    follows = (own.clock_ms > earlier(own.clock_ms, newest.clock_ms)) & (increase_wh >= 0)
    if facts is not None:
        most_wh = _most_wh(facts, columns.devices, last_s[columns.firsts], own.end_s[columns.firsts])
        if len(last_s) > len(columns):
            # Ceilings never rise with time, so that of a column's last interval is safe for all after its first.
            lowest_wh = _most_wh(facts, columns.devices, columns.ends_s - columns.durations_s, columns.ends_s)
            most_wh = earlier(np.repeat(lowest_wh, columns.counts), most_wh)
        follows &= increase_wh <= most_wh
        if eventful := facts.eventful(columns.devices):
            is_plain &= [device not in eventful for device in columns.devices]
    return is_plain & _throughout(columns, follows | (last_s < 0))


def _throughout(columns: ColumnArrays, holds: BoolArray) -> BoolArray:
    """Return for each column whether something holds for all its readings."""
    found = np.ones(len(columns), np.bool_)
    found[np.repeat(np.arange(len(columns)), columns.counts)[~holds]] = False
    return found


def _firsts_of_devices(devices: Sequence[str]) -> BoolArray:
    found = np.zeros(len(devices), np.bool_)
    found[list(dict(zip(reversed(devices), reversed(range(len(devices))), strict=True)).values())] = True
    return found


def _most_wh(facts: MeterFacts, devices: Sequence[str], from_s: IntArray, until_s: IntArray) -> IntArray:
    """Return the ceiling of each device between its two times. Devices with the same times are looked up together."""
    found, order = np.zeros(len(devices), np.int64), np.lexsort((from_s, until_s))
    changes = np.flatnonzero(np.diff(from_s[order]) | np.diff(until_s[order])) + 1
    for places in filter(len, np.split(order, changes)):
        times_s = int(from_s[places[0]]), int(until_s[places[0]])
        if times_s[0] >= 0:
            found[places] = facts.most_each_wh([devices[place] for place in places.tolist()], *times_s)
    return found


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
        self._unread: list[Sequence[SignedColumn]] = []
        """The latest added columns. They move to `_unsorted` only if somebody asks about any device."""

    def add(self, column: Column) -> None:
        """Add a checked column. Its readings replace earlier versions."""
        self._read()
        self._unsorted.setdefault(column.device, []).append(column)

    def add_all(self, columns: Sequence[SignedColumn]) -> None:
        """Add checked columns in their order."""
        self._unread.append(columns)

    def _read(self) -> None:
        while self._unread:
            for signed in self._unread.pop(0):
                self._unsorted.setdefault(signed.column.device, []).append(signed.column)

    def _starts_of(self, device: str) -> Sequence[int]:
        self._read()
        for column in self._unsorted.pop(device, ()):
            added = {reading.start_s: reading for reading in column.readings()}
            self._added.setdefault(device, {}).update(added)
            starts = self._starts.setdefault(device, [])
            within = slice(bisect_left(starts, column.start_s), bisect_left(starts, column.end_s))
            starts[within] = sorted(added | dict.fromkeys(starts[within]))
        return self._starts.get(device, ())

    def newest(self, devices: Sequence[str]) -> ReadingArrays:
        """Return the last reading of each device, or `NO_READING`."""
        if not isinstance(self._stored, BulkIndex):
            lasts = (self.before(device, INT64_MAX) for device in devices)
            return reading_arrays([NO_READING if last is None else last.numbers for last in lasts])
        found = np.column_stack(self._stored.newest(devices))
        for place, device in enumerate(devices if self._unread or self._unsorted or self._starts else ()):
            starts = self._starts_of(device)
            if starts and found[place, 0] <= starts[-1]:
                found[place] = self._added[device][starts[-1]].numbers
        return reading_arrays(found)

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


def check_places(
    batch: MeterBatch, pending: PendingReadings, rules: ReadingRules, now_s: int, facts: MeterFacts | None = None
) -> None:
    """Raise InvalidReadings unless each column fits the earlier readings. The signatures are not checked.

    The columns are added to `pending`. After an error, do not use `pending` again.
    """
    columns = batch.arrays
    is_plain, done = plain_sequels(columns, pending.newest(columns.devices), rules, now_s, facts), 0
    for place in np.flatnonzero(~is_plain).tolist():
        if done < place:
            pending.add_all([columns[plain] for plain in range(done, place)])
        check_column(column := columns[place].column, pending, rules, now_s, facts)
        pending.add(column)
        done = place + 1
    pending.add_all(columns[done:] if done else columns)
