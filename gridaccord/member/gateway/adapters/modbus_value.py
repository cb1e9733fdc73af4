"""A level or a switch in the registers of a Modbus device that has no SunSpec models."""

from __future__ import annotations

import struct
from pathlib import Path
from typing import Annotated, Literal

from pydantic import Field

from gridaccord.member.gateway.adapters.adapter import Address, DeviceError, is_yes
from gridaccord.member.gateway.adapters.modbus import Registers, endpoint
from gridaccord_base.settings import Strict

_FORMATS = {"uint16": ">H", "int16": ">h", "uint32": ">I", "int32": ">i", "float32": ">f"}


class ModbusSettings(Strict):
    """The place and the form of one number."""

    address: Address
    """`HOST:PORT` of the device."""
    device_id: Annotated[int, Field(ge=0, le=255)] = 1
    """The Modbus unit."""
    start: Annotated[int, Field(ge=0, lt=2**16)]
    """The address of the first register, counted from 0."""
    table: Literal["holding", "input"] = "holding"
    """The kind of register."""
    type: Literal["uint16", "int16", "uint32", "int32", "float32"] = "uint16"
    """The form of the number."""
    low_word_first: bool = False
    """Whether a number of 32 bits begins with its lower half."""
    scale: Annotated[float, Field(gt=0)] = 1.0
    """A factor for the number."""

    def connect(self, folder: Path) -> ModbusValue:
        """Return the sensor. Raises ConfigurationError if its library is missing."""
        return ModbusValue(self)


class ModbusValue:
    """Reads one number. Methods raise DeviceError."""

    def __init__(self, settings: ModbusSettings) -> None:
        self._settings = settings
        self._endpoint = endpoint(settings.address)

    def level(self, unit: str) -> float:
        """Return the number."""
        return self._value()

    def is_in_service(self) -> bool:
        """Return whether the number is 1 and not 0."""
        return is_yes(str(self._value()))

    def _value(self) -> float:
        try:
            return self._endpoint.exchange(self._settings.device_id, self._read)
        except DeviceError as error:
            raise DeviceError(f"{self._settings.address}: {error}") from None

    def _read(self, registers: Registers) -> float:
        settings = self._settings
        form = struct.Struct(_FORMATS[settings.type])
        data = registers.read(settings.start, form.size // 2, is_input=settings.table == "input")
        (raw,) = form.unpack(data[2:] + data[:2] if settings.low_word_first else data)
        return float(raw) * settings.scale
