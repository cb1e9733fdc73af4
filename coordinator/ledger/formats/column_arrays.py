"""Many signed columns as arrays. They are decoded, hashed and encoded without an object for each reading."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import cached_property
from itertools import chain, pairwise
from typing import NamedTuple, overload

import numpy as np

from coordinator.ledger.formats.codec import INT64_MAX
from coordinator.ledger.formats.column import COLUMN_READINGS_MAX, Column, SignedColumn
from topology.arrays import IntArray

_WORD = np.dtype(">u4")
"""After the device's name, an encoded column consists of 32-bit words: the start (2), the duration, the version, the
count, the clocks (2 each), the count again, and the registers (2 each)."""
_DURATION, _VERSION, _COUNT, _CLOCKS, _FIXED_WORDS = 2, 3, 4, 5, 6
_LEAF_NUMBERS = np.dtype(">i8, >u4, >u4, >i8, >i8")


class ReadingArrays(NamedTuple):
    """The numbers of many readings, as in `Reading`."""

    start_s: IntArray
    duration_s: IntArray
    version: IntArray
    clock_ms: IntArray
    register_wh: IntArray

    @property
    def end_s(self) -> IntArray:
        """The end of each interval."""
        return self.start_s + self.duration_s


NO_READING = (-1, 0, 0, 0, 0)
"""The entry of `ReadingArrays` for a device that has no reading."""


def reading_arrays(rows: Sequence[Sequence[int]] | IntArray) -> ReadingArrays:
    """Return the arrays for readings that are given one after another."""
    return ReadingArrays(*np.array(rows, np.int64).reshape(-1, len(NO_READING)).T)


@dataclass(frozen=True, eq=False)
class ColumnArrays(Sequence[SignedColumn]):
    """Signed columns, which behave like a tuple of them.

    `clocks_ms` and `registers_wh` have the readings of one column after another.
    """

    devices: Sequence[str]
    starts_s: IntArray
    durations_s: IntArray
    versions: IntArray
    counts: IntArray
    clocks_ms: IntArray
    registers_wh: IntArray
    signatures: Sequence[bytes]

    @staticmethod
    def of(columns: Sequence[SignedColumn]) -> ColumnArrays:
        """Return any sequence of columns in this form."""
        if isinstance(columns, ColumnArrays):
            return columns
        plain = [signed.column for signed in columns]
        heads = [(one.start_s, one.duration_s, one.version, len(one.clocks_ms)) for one in plain]
        starts_s, durations_s, versions, counts = np.array(heads, np.int64).reshape(-1, 4).T
        readings = chain.from_iterable(zip(one.clocks_ms, one.registers_wh, strict=True) for one in plain)
        clocks_ms, registers_wh = np.array(list(readings), np.int64).reshape(-1, 2).T
        devices, signatures = [one.device for one in plain], [signed.signature for signed in columns]
        return ColumnArrays(devices, starts_s, durations_s, versions, counts, clocks_ms, registers_wh, signatures)

    @staticmethod
    def decode(payloads: Sequence[bytes], signatures: Sequence[bytes]) -> ColumnArrays:
        """Return the columns that these payloads encode. Raises DecodeError."""
        with suppress(IndexError, UnicodeDecodeError):
            if (found := _decoded(payloads, signatures)) is not None:
                return found
        # Something is wrong. The decoder of single columns finds and names it.
        return ColumnArrays.of([*map(SignedColumn, map(Column.decode, payloads), signatures)])

    def __len__(self) -> int:
        return len(self.devices)

    @overload
    def __getitem__(self, place: int) -> SignedColumn: ...
    @overload
    def __getitem__(self, place: slice) -> ColumnArrays: ...
    def __getitem__(self, place: int | slice) -> SignedColumn | ColumnArrays:
        if isinstance(place, slice):
            return self.take(np.arange(len(self))[place])
        device, own = self.devices[place], slice(self.firsts[place], self.firsts[place] + self.counts[place])
        head = int(self.starts_s[place]), int(self.durations_s[place]), int(self.versions[place])
        readings = tuple(self.clocks_ms[own].tolist()), tuple(self.registers_wh[own].tolist())
        return SignedColumn(Column(device, *head, *readings), self.signatures[place])

    def __iter__(self) -> Iterator[SignedColumn]:
        clocks_ms, registers_wh = tuple(self.clocks_ms.tolist()), tuple(self.registers_wh.tolist())
        heads = zip(
            self.devices, self.starts_s.tolist(), self.durations_s.tolist(), self.versions.tolist(), strict=True
        )
        spans = pairwise([*self.firsts.tolist(), len(clocks_ms)])
        for head, (first, end), signature in zip(heads, spans, self.signatures, strict=True):
            yield SignedColumn(Column(*head, clocks_ms[first:end], registers_wh[first:end]), signature)

    def __add__(self, others: Sequence[SignedColumn]) -> tuple[SignedColumn, ...]:
        return (*self, *others)

    def __radd__(self, others: Sequence[SignedColumn]) -> tuple[SignedColumn, ...]:
        return (*others, *self)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Sequence) and tuple(self) == tuple(other)

    def __hash__(self) -> int:
        return hash(tuple(self))

    def take(self, places: IntArray) -> ColumnArrays:
        """Return the columns at these places."""
        chosen, counts = places.tolist(), self.counts[places]
        own = np.repeat(self.firsts[places], counts) + _steps(counts)
        heads = self.starts_s[places], self.durations_s[places], self.versions[places]
        devices, signatures = [self.devices[place] for place in chosen], [self.signatures[place] for place in chosen]
        return ColumnArrays(devices, *heads, counts, self.clocks_ms[own], self.registers_wh[own], signatures)

    @cached_property
    def firsts(self) -> IntArray:
        """The place of each column's first reading."""
        return _firsts(self.counts)

    @property
    def ends_s(self) -> IntArray:
        """The end of each column's last interval."""
        return self.starts_s + self.durations_s * self.counts

    def readings(self) -> ReadingArrays:
        """Return the numbers of all readings."""
        starts_s, durations_s, versions = np.repeat([self.starts_s, self.durations_s, self.versions], self.counts, 1)
        starts_s += durations_s * _steps(self.counts)
        return ReadingArrays(starts_s, durations_s, versions, self.clocks_ms, self.registers_wh)

    def reading_devices(self) -> Sequence[str]:
        """Return the device of each reading."""
        if len(self.clocks_ms) == len(self):
            return self.devices
        return list(map(self.devices.__getitem__, np.repeat(np.arange(len(self)), self.counts).tolist()))

    def payloads(self) -> list[bytes]:
        """Return `Column.encode` of each column."""
        sizes = _FIXED_WORDS + 4 * self.counts
        words, at = np.empty(sizes.sum(), _WORD), _firsts(sizes)
        clocks_at, registers_at = _places_of_readings(at, self.counts)
        for places, values in ((at, self.starts_s), (clocks_at, self.clocks_ms), (registers_at, self.registers_wh)):
            words[places], words[places + 1] = values.astype(">i8").view(_WORD).reshape(-1, 2).T
        words[at + _DURATION], words[at + _VERSION] = self.durations_s, self.versions
        words[at + _COUNT] = words[at + _CLOCKS + 2 * self.counts] = self.counts
        data = words.tobytes()
        spans = pairwise([*(at * _WORD.itemsize).tolist(), len(data)])
        return [name + data[first:end] for name, (first, end) in zip(_sized(self.devices), spans, strict=True)]

    def leaves(self, salts: Sequence[bytes]) -> list[bytes]:
        """Return `Reading.leaf` of each reading."""
        numbers = np.rec.fromarrays(self.readings(), _LEAF_NUMBERS).view(np.ndarray).view(f"V{_LEAF_NUMBERS.itemsize}")
        return list(map(b"".join, zip(salts, _sized(self.reading_devices()), numbers.tolist(), strict=True)))


def _firsts(sizes: IntArray) -> IntArray:
    return np.cumsum(sizes) - sizes


def _steps(counts: IntArray) -> IntArray:
    """Return the place of each reading in its column."""
    steps: IntArray = np.arange(counts.sum()) - np.repeat(_firsts(counts), counts)
    return steps


def _sized(devices: Sequence[str]) -> list[bytes]:
    return [len(name).to_bytes(2) + name for name in map(str.encode, devices)]


def _places_of_readings(at: IntArray, counts: IntArray) -> tuple[IntArray, IntArray]:
    """Return the first word of each clock and of each register, given the first word of each column."""
    clocks_at = np.repeat(at + _CLOCKS, counts) + 2 * _steps(counts)
    return clocks_at, clocks_at + np.repeat(2 * counts + 1, counts)


def _decoded(payloads: Sequence[bytes], signatures: Sequence[bytes]) -> ColumnArrays | None:
    """Return the columns, or None if `Column.decode` refuses one. Raises IndexError or UnicodeDecodeError."""
    name_ends = [2 + (payload[0] << 8 | payload[1]) for payload in payloads]
    devices = [payload[2:end].decode() for payload, end in zip(payloads, name_ends, strict=True)]
    tails = [payload[end:] for payload, end in zip(payloads, name_ends, strict=True)]
    counts, odd = np.divmod(np.fromiter(map(len, tails), np.int64) - _FIXED_WORDS * _WORD.itemsize, 4 * _WORD.itemsize)
    if odd.any() or ((counts < 1) | (counts > COLUMN_READINGS_MAX)).any():
        return None
    words, at = np.frombuffer(b"".join(tails), _WORD).astype(np.int64), _firsts(_FIXED_WORDS + 4 * counts)
    starts_s, clocks_ms, registers_wh = (
        words[one] << 32 | words[one + 1] for one in (at, *_places_of_readings(at, counts))
    )
    durations_s, versions = words[at + _DURATION], words[at + _VERSION]
    is_valid = (words[at + _COUNT] == counts) & (words[at + _CLOCKS + 2 * counts] == counts)
    is_valid &= (starts_s >= 0) & (durations_s >= 1) & (starts_s <= INT64_MAX - durations_s * counts)
    if not is_valid.all():
        return None
    return ColumnArrays(devices, starts_s, durations_s, versions, counts, clocks_ms, registers_wh, signatures)
