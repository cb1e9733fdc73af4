"""Conversions between arrays and messages, the id of a topology, and checks that reject unusable messages."""

from __future__ import annotations

import hashlib
import struct
from collections.abc import Collection, Iterable, Sequence
from typing import Any, Protocol

import numpy as np
from google.protobuf.message import DecodeError, Message

from coordinator.market.errors import ProtocolError
from coordinator.market.fixed_point import FINE_BITS, PRICE_BEYOND_RANGE, PRICE_LIMIT, magnitude
from protos.gridaccord.v1 import coupling_pb2 as pb
from topology.arrays import BoolArray, FloatArray, IntArray

HUB = -1
"""The sender number that stands for the hub in errors."""
_OUTAGES = b"gridaccord/v1/topology/contingencies\x00"


def parse[M: Message](kind: type[M], data: bytes, sender: int) -> M:
    """Parse a message. Raises ProtocolError, which names the sender, if the bytes are not valid."""
    try:
        return kind.FromString(data)
    except DecodeError as error:
        raise ProtocolError(
            sender, f"bytes are not a {kind.DESCRIPTOR.name} message ({error}); send it again"
        ) from error


def only[M: Message](intervals: Sequence[M], sender: int) -> M:
    """Return the one interval of a message. Raises ProtocolError if it has none or several."""
    if len(intervals) != 1:
        raise ProtocolError(sender, f"the message is about {len(intervals)} intervals; send one at a time")
    return intervals[0]


class _Scope(Protocol):
    carrier: str
    asset: str
    topology_id: bytes
    region: int


def expect_scope(scope: _Scope, expected: _Scope, sender: int) -> None:
    """Raise ProtocolError unless a message is about this market and topology, and names its real sender."""
    same = (scope.carrier, scope.asset) == (expected.carrier, expected.asset)
    expect(
        same,
        sender,
        f"it sent a message about {scope.carrier} in {scope.asset}, not {expected.carrier} in {expected.asset}",
    )
    expect(scope.topology_id == expected.topology_id, sender, "the message is for another topology; publish it again")
    expect(sender < 0 or scope.region == sender, sender, f"the message gives its sender as region {scope.region}")


def parse_interval(kind: type[Any], data: bytes, scope: _Scope, interval: Message | None, sender: int = HUB) -> Any:
    """Return the content of a message. Raises ProtocolError unless it has this scope and any given interval."""
    message = parse(kind, data, sender)
    expect_scope(message.scope, scope, sender)
    content = only(message.intervals, sender)
    expect(interval is None or content.interval == interval, sender, "it sent a message for another interval")
    return content


def lasting_opening(opening: bytes) -> bytes:
    """Return a `RoundOpening` without its rows for losses. They are large, and later intervals do not need them."""
    try:
        message = pb.RoundOpening.FromString(opening)
    except DecodeError:
        return opening
    for interval in message.intervals:
        interval.ClearField("loss_rows")
    return message.SerializeToString(deterministic=True)


def lines_digest(flowgates: Iterable[pb.Flowgate]) -> bytes:
    """Return a hash of these published lines, whatever their order."""
    hashes = sorted(hashlib.sha256(gate.SerializeToString(deterministic=True)).digest() for gate in flowgates)
    return hashlib.sha256(b"".join(hashes)).digest()


def expect(condition: bool, sender: int, problem: str) -> None:
    """Raise ProtocolError unless the condition holds."""
    if not condition:
        raise ProtocolError(sender, problem)


def scattered(size: int, index: Sequence[int], values: Sequence[int], sender: int, subject: str) -> IntArray:
    """Return an array with `values` at the positions `index` and zeros elsewhere.

    Raises ProtocolError if a position is invalid or the lengths differ.
    """
    return overwritten(np.zeros(size, dtype=np.int64), index, values, sender, subject)


def overwritten(base: IntArray, index: Sequence[int], values: Sequence[int], sender: int, subject: str) -> IntArray:
    """Return a copy of `base` with `values` at the positions `index`. Raises ProtocolError as `scattered` does."""
    result = base.copy()
    positions = integers(index)
    expect(len(positions) == len(values), sender, f"{subject}: each position needs exactly one value")
    if not positions.size:
        return result
    ascending = bool((positions[:-1] < positions[1:]).all())
    in_range = positions[0] >= 0 and positions[-1] < len(base)
    expect(ascending and in_range, sender, f"{subject}: positions must ascend and be less than {len(base)}")
    result[positions] = integers(values)
    return result


def integers(values: Iterable[int], sender: int = -1) -> IntArray:
    """Convert a repeated field to an array.

    Raises ProtocolError, which names the sender, if a number needs more than 64 bits.
    """
    try:
        return np.array(list(values), dtype=np.int64)
    except OverflowError as error:
        raise ProtocolError(sender, "a number does not fit a signed 64-bit integer") from error


def fine(value: float) -> int:
    """Return a number in units of 2**-10, rounded half to even."""
    return round(value * (1 << FINE_BITS))


def to_fine(values: FloatArray) -> IntArray:
    """Return numbers in units of 2**-10, rounded half to even."""
    return np.rint(np.ldexp(values, FINE_BITS)).astype(np.int64)


def from_fine(values: IntArray) -> FloatArray:
    """Convert numbers back from units of 2**-10."""
    return np.ldexp(values.astype(np.float64), -FINE_BITS)


def runs(sorted_values: IntArray) -> list[int]:
    """Encode ascending distinct integers as runs, each with a start and a length: 4, 5, 6, 9 becomes 4, 3, 9, 1."""
    if not sorted_values.size:
        return []
    starts = np.concatenate([[0], np.flatnonzero(np.diff(sorted_values) != 1) + 1])
    counts = np.diff(np.concatenate([starts, [len(sorted_values)]]))
    return [int(v) for pair in zip(sorted_values[starts], counts, strict=True) for v in pair]


def from_runs(values: Iterable[int], limit: int, total: int) -> IntArray:
    """Decode `runs`. Raises ValueError unless they ascend, stay below `limit`, and contain `total` numbers."""
    flat = list(values)
    if sum(flat[1::2]) != total or len(flat) % 2:
        raise ValueError(f"the runs have {sum(flat[1::2])} numbers instead of {total}, or are not pairs")
    pairs = list(zip(flat[::2], flat[1::2], strict=True))
    position = 0
    for first, count in pairs:
        if first < position or count < 1 or first + count > limit:
            raise ValueError(f"the run of {count} numbers starting at {first} is out of order or goes beyond {limit}")
        position = first + count
    return np.concatenate([np.arange(f, f + c) for f, c in pairs]) if pairs else np.zeros(0, dtype=np.int64)


def bitmap(flags: BoolArray) -> bytes:
    """Encode flags as bits, lowest bit first."""
    return np.packbits(flags, bitorder="little").tobytes()


def from_bitmap(data: bytes, size: int) -> BoolArray:
    """Decode `bitmap`. Raises ValueError if the length is wrong or bits beyond `size` are set."""
    bits = np.unpackbits(np.frombuffer(data, dtype=np.uint8), bitorder="little").astype(np.bool_)
    if len(data) != -(-size // 8) or bits[size:].any():
        raise ValueError(f"a bitmap of {len(data)} bytes is not a valid encoding of {size} flags")
    return bits[:size]


def topology_without(topology: bytes, names: Collection[str]) -> bytes:
    """Return the id of a topology with these tie-lines out of service, or `topology` if `names` is empty."""
    if not names:
        return topology
    digest = hashlib.sha256(_OUTAGES + topology)
    for name in sorted(name.encode() for name in names):
        digest.update(len(name).to_bytes(4, "big") + name)
    return digest.digest()


def step_contents(columns: Sequence[IntArray], converted: tuple[IntArray, IntArray, IntArray]) -> list[bytes]:
    """Encode each offer step as the content of a leaf of the region's Merkle tree.

    `columns` has four arrays, with one entry per offer step: its bus, price, width in W and grid component.

    A converter, such as a heat pump, also affects other components. `converted` has three arrays, with one entry per
    effect: the step's index, the affected component and the conversion ratio.
    """
    rows, size = np.stack(columns, axis=1).astype(">i8").tobytes(), 8 * len(columns)
    contents = [rows[start : start + size] for start in range(0, len(rows), size)]
    for step, component, ratio in zip(*converted, strict=True):
        contents[step] += struct.pack(">qq", component, ratio)
    return contents


def read_prices(
    message: pb.IntervalResult | pb.DispatchPrices, components: int, rows: int
) -> tuple[IntArray, IntArray]:
    """Return the energy price of each component, and the shadow price of each row. Raises ProtocolError."""
    energy = integers(message.energy_price)
    expect(len(energy) == components, HUB, "the result does not cover every component")
    shadow = scattered(rows, message.priced_flowgate, message.shadow_price, HUB, "shadow prices")
    expect(magnitude(np.append(energy, shadow)) < PRICE_LIMIT, HUB, PRICE_BEYOND_RANGE)
    return energy, shadow
