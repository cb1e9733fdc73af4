"""Binary fields: big-endian integers, hashes, and length-prefixed byte strings.

Decoding is strict: no byte may be missing or left over. Each length in a message is compared with the number of
remaining bytes before any memory is allocated. The memory for decoding is therefore at most a small multiple of the
size of the input.
"""

from __future__ import annotations

import struct

from coordinator.consensus.errors import DecodeError

HASH_BYTES = 32
SIGNATURE_BYTES = 64
ZERO_HASH = bytes(HASH_BYTES)

_U8, _U16, _U32, _U64 = struct.Struct(">B"), struct.Struct(">H"), struct.Struct(">I"), struct.Struct(">Q")


class Reader:
    """Reads fields in order. It raises DecodeError if bytes are missing or left over."""

    __slots__ = ("_data", "_offset", "_what")

    def __init__(self, data: bytes, what: str) -> None:
        self._data = data
        self._offset = 0
        self._what = what

    @property
    def remaining(self) -> int:
        """Number of bytes that are not read yet."""
        return len(self._data) - self._offset

    def take(self, size: int, field: str) -> bytes:
        """Return the next `size` bytes."""
        end = self._offset + size
        if end > len(self._data):
            raise DecodeError(f"{self._what}: {field} is cut short, {size} bytes expected, {self.remaining} left")
        taken = self._data[self._offset : end]
        self._offset = end
        return taken

    def _integer(self, form: struct.Struct, field: str) -> int:
        value: int = form.unpack(self.take(form.size, field))[0]
        return value

    def u8(self, field: str) -> int:
        """Return an integer of one byte."""
        return self._integer(_U8, field)

    def u16(self, field: str) -> int:
        """Return an integer of two bytes."""
        return self._integer(_U16, field)

    def u32(self, field: str) -> int:
        """Return an integer of four bytes."""
        return self._integer(_U32, field)

    def u64(self, field: str) -> int:
        """Return an integer of eight bytes."""
        return self._integer(_U64, field)

    def hash(self, field: str) -> bytes:
        """Return the next 32 bytes: a SHA-256 value or a public key."""
        return self.take(HASH_BYTES, field)

    def sized(self, limit: int, field: str) -> bytes:
        """Read a four-byte length, which must not exceed `limit`, and return that many bytes."""
        size = self.u32(f"length of {field}")
        if size > limit:
            raise DecodeError(f"{self._what}: {field} of {size} bytes is longer than the limit of {limit}")
        return self.take(size, field)

    def end(self) -> None:
        """Raise DecodeError if bytes are left over."""
        if self.remaining:
            raise DecodeError(f"{self._what}: found {self.remaining} extra bytes after its end")


def sized(data: bytes) -> bytes:
    """Return the bytes, preceded by their length in four bytes."""
    return _U32.pack(len(data)) + data
