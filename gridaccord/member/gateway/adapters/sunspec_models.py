"""Finds a device's SunSpec models, and converts between their registers and numbers.

A model is a numbered block of registers, and a point is one value in it. The places, types and scale factors of points,
and the values that mean "not implemented", come from the SunSpec Alliance's library `pysunspec2`.
"""

from __future__ import annotations

import math
import struct
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from fractions import Fraction
from functools import cache
from typing import Any

from gridaccord.member.gateway.adapters.adapter import DeviceError, imported
from gridaccord.member.gateway.adapters.modbus import READ_MAX, Refused, Registers, Unanswered

_BASES, _MARK, _END = (40_000, 0, 50_000), b"SunS", 0xFFFF
_HEADER = struct.Struct(">HH")
_HEADER_SIZE = 2
_EXPONENT_MAX = 10


@dataclass(frozen=True, slots=True)
class Place:
    """Where a model begins, and how many registers follow its header."""

    model: int
    address: int
    length: int


@dataclass(frozen=True, slots=True)
class _Point:
    offset: int
    end: int
    type: str
    scale_factor: str | None

    @property
    def codec(self) -> Any:
        return imported("sunspec2.mb").point_type_info[self.type]


@cache
def _points(model: int) -> Mapping[str, _Point]:
    points, offset = {}, 0
    for point in imported("sunspec2.device").get_model_def(model)["group"]["points"]:
        points[point["name"]] = _Point(offset, offset + point["size"], point["type"], point.get("sf"))
        offset += point["size"]
    return points


def find_models(registers: Registers) -> Sequence[Place]:
    """Return a device's models in the order of their addresses. Raises DeviceError."""
    places, address = [], _base(registers) + _HEADER_SIZE
    while address < _END:
        try:
            model, length = _HEADER.unpack(registers.read(address, _HEADER_SIZE))
        except Refused:
            if registers.read(address, 1) != _END.to_bytes(2):  # Some devices have no length after the end mark.
                raise
            break
        if model in (0, _END):
            break
        places.append(Place(model, address, length))
        address += _HEADER_SIZE + length
    return places


def _base(registers: Registers) -> int:
    errors = []
    for base in _BASES:
        try:
            if registers.read(base, _HEADER_SIZE) == _MARK:
                return base
        except (Refused, Unanswered) as error:
            errors.append(error)
    if unanswered := [error for error in errors if isinstance(error, Unanswered)]:
        raise unanswered[0]
    cause = f": {errors[0]}" if errors else ""
    raise DeviceError(f"there is no SunSpec device at register 40000, 0 or 50000{cause}; enable SunSpec on the device")


class Model:
    """The points of one model. One request reads them all, so that values and scale factors belong together."""

    def __init__(self, registers: Registers, place: Place) -> None:
        """Raises DeviceError, as do all methods."""
        self.number = place.model
        self._place = place
        self._registers, self._address = registers, place.address
        most = min(_HEADER_SIZE + place.length, READ_MAX)
        self._points = {name: point for name, point in _points(place.model).items() if point.end <= most}
        self._data = registers.read(place.address, max(point.end for point in self._points.values()))
        if _HEADER.unpack_from(self._data) != (place.model, place.length):
            raise DeviceError(f"model {place.model} has moved, as after an update of the firmware")

    def has(self, *names: str) -> bool:
        """Return whether the device implements all these points."""
        return all(name in self._points and self._points[name].codec.is_impl(self._raw(name)) for name in names)

    def value(self, name: str) -> Fraction:
        """Return the exact value of a point, with its scale factor applied."""
        if not self.has(name) or not math.isfinite(raw := self._raw(name)):
            raise DeviceError(f'model {self.number} reports "not implemented" for {name}')
        return Fraction(raw) * self._step(name)

    def rollover(self, name: str) -> int | None:
        """Return the value at which a 32-bit counter returns to zero, or None for other points."""
        return round(2**32 * self._step(name)) if self._point(name).type == "acc32" else None

    def set(self, name: str, value: Fraction | int) -> None:
        """Write a point, rounded towards zero to the device's resolution."""
        point = self._point(name)
        try:
            data = point.codec.to_data(int(value / self._step(name)))
        except struct.error:
            raise DeviceError(f"model {self.number}: {name} cannot hold {float(value):g}") from None
        try:
            self._registers.write(self._address + point.offset, data)
        except Refused as error:
            raise Refused(f"the device refused {name}: {error}; allow control over Modbus") from None

    def ensure(self, name: str, value: Fraction | int) -> None:
        """Write a setting unless it has this value. Devices may keep settings in flash memory, which wears out."""
        if self._raw(name) != int(value / self._step(name)):
            self.set(name, value)

    def reread(self) -> Model:
        """Return the model with the values that the device has now."""
        return Model(self._registers, self._place)

    def _point(self, name: str) -> _Point:
        if name not in self._points:
            raise DeviceError(f"model {self.number} is too short to hold {name}")
        return self._points[name]

    def _raw(self, name: str) -> Any:
        point = self._point(name)
        return point.codec.data_to(self._data[2 * point.offset : 2 * point.end])

    def _step(self, name: str) -> Fraction:
        scale_factor = self._point(name).scale_factor
        exponent: int = 0 if scale_factor is None else self._raw(scale_factor)
        if abs(exponent) > _EXPONENT_MAX:
            raise DeviceError(f"model {self.number} does not implement {name}: it reports the scale factor {exponent}")
        return Fraction(10) ** exponent
