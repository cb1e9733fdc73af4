"""A meter's reading, and the column of readings that a device signs.

A reading gives a meter's register (its energy counter) and clock time at the end of an interval. A column holds
consecutive readings of one device, under one signature.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from functools import lru_cache
from typing import Annotated, Self

from coordinator.consensus.errors import DecodeError
from coordinator.consensus.signing import Signer
from coordinator.ledger.formats.codec import INT64_MAX, Int64, Record, Size, Uint32
from coordinator.ledger.formats.envelope import Envelope, SignedType, signed_bytes
from coordinator.ledger.formats.merkle import SALT_SIZE

COLUMN_READINGS_MAX = 4096
_LEAF = struct.Struct(">qIIqq")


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

    @property
    def numbers(self) -> tuple[int, int, int, int, int]:
        """All fields but the device."""
        return self.start_s, self.duration_s, self.version, self.clock_ms, self.register_wh

    def leaf(self, salt: bytes) -> bytes:
        """Return the bytes of the reading's leaf in the batch's Merkle tree."""
        name = self.device.encode()
        return salt + len(name).to_bytes(2, "big") + name + _LEAF.pack(*self.numbers)

    @classmethod
    def of_leaf(cls, leaf: bytes) -> Reading:
        """Return the reading in a leaf. Raises DecodeError."""
        size = int.from_bytes(leaf[SALT_SIZE:][:2], "big")
        name, numbers = leaf[SALT_SIZE + 2 :][:size], leaf[SALT_SIZE + 2 + size :]
        try:
            return cls(name.decode(), *_LEAF.unpack(numbers))
        except UnicodeDecodeError, struct.error:
            raise DecodeError("the leaf is not a meter reading") from None


@dataclass(frozen=True, slots=True)
class Column(Record):
    """Readings of one device for consecutive intervals, all with the same version. Original readings have version 0."""

    device: str
    start_s: Int64
    """The start of the first interval, in Unix seconds."""
    duration_s: Uint32
    version: Uint32
    clocks_ms: Annotated[tuple[Int64, ...], Size(1, COLUMN_READINGS_MAX)]
    """The device's clock at each reading, in Unix milliseconds."""
    registers_wh: Annotated[tuple[Int64, ...], Size(1, COLUMN_READINGS_MAX)]
    """The register at the end of each interval."""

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


def sign_column(signer: Signer, chain_id: bytes, column: Column) -> SignedColumn:
    """Sign a column with the device's key."""
    return SignedColumn(column, signer.sign(signed_bytes(chain_id, SignedType.READINGS, column.encode())))
