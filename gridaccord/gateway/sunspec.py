"""Inverters with SunSpec registers over Modbus TCP.

SunSpec groups an inverter's Modbus registers into numbered blocks, called models. The gateway needs these models:

Model         Registers
101, 102, 103 the energy that the inverter has produced, `WH`
121           the power at 100 %, `WMax`
123           the limit in percent, `WMaxLimPct`, and whether it applies, `WMaxLim_Ena`
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import cache
from pathlib import Path
from threading import Lock
from typing import Annotated

from pydantic import Field

from coordinator.node.setup.home import Strict
from gridaccord.gateway.adapter import Address, DeviceError, host_and_port, imported

_START, _MARK, _END = 40_000, [0x5375, 0x6E53], 0xFFFF
_INVERTERS, _SETTINGS, _CONTROLS = (101, 102, 103), 121, 123
_WH, _WH_SF, _WMAX, _WMAX_SF, _LIMIT, _LIMIT_ENABLED, _LIMIT_SF = 24, 26, 2, 22, 5, 9, 23
"""Offsets of registers, counted from the start of their model."""
_TIMEOUT_S = 3.0
_EXPONENT_MAX = 10
"""Valid scale factors are -10 to 10. An inverter reports -32768 for a value that it does not support."""


class SunSpecSettings(Strict):
    """The address of an inverter."""

    address: Address
    device_id: Annotated[int, Field(ge=0, le=255)] = 1

    def connect(self, folder: Path) -> Inverter:
        """Return the adapter. Metering and control share it, because many inverters accept only one connection."""
        return _inverter(self)


class Inverter:
    """Reads the energy that an inverter has produced, and limits its power."""

    def __init__(self, settings: SunSpecSettings) -> None:
        self._settings = settings
        client = imported("pymodbus.client").ModbusTcpClient
        host, port = host_and_port(settings.address)
        self._client = client(host, port=port, timeout=_TIMEOUT_S, retries=1)
        self._error = imported("pymodbus").ModbusException
        self._lock = Lock()
        self._models: dict[int, int] = {}
        """The first register of each model."""

    def read(self) -> int:
        """Return the energy that the inverter has produced."""
        with self._lock:
            start = self._start(*_INVERTERS)
            high, low, exponent = self._read(start + _WH, _WH_SF - _WH + 1)
            return int(_scaled(high << 16 | low, exponent))

    def write(self, power_w: int) -> None:
        """Limit the power. The limit is rounded down to the inverter's resolution."""
        with self._lock:
            settings, controls = self._start(_SETTINGS), self._start(_CONTROLS)
            (most,), (most_exponent,) = self._read(settings + _WMAX, 1), self._read(settings + _WMAX_SF, 1)
            (exponent,) = self._read(controls + _LIMIT_SF, 1)
            most_w = _scaled(most, most_exponent)
            if not power_w >= 0 or not most_w:
                raise DeviceError(f"an inverter of {most_w:.0f} W cannot be set to {power_w} W")
            limit = min(power_w / most_w, 1.0) * 100 / _scaled(1, exponent)
            self._write(controls + _LIMIT, int(limit + 1e-9))
            self._write(controls + _LIMIT_ENABLED, 1)

    def _start(self, *models: int) -> int:
        """Find the first of these models that the inverter supports, and return its start address."""
        if not self._models:
            self._models = self._find_models()
        found = [self._models[model] for model in models if model in self._models]
        if not found:
            raise DeviceError(f"{self._settings.address}: the inverter has no SunSpec model {models[0]}")
        return found[0]

    def _find_models(self) -> dict[int, int]:
        if self._read(_START, 2) != _MARK:
            raise DeviceError(f"{self._settings.address}: there is no SunSpec device")
        models, place = dict[int, int](), _START + 2
        while place < _END:
            model, length = self._read(place, 2)
            if model == _END:
                break
            models[model] = place
            place += 2 + length
        return models

    def _read(self, address: int, count: int) -> Sequence[int]:
        try:
            reply = self._client.read_holding_registers(address, count=count, device_id=self._settings.device_id)
        except (self._error, OSError) as error:
            raise DeviceError(f"{self._settings.address}: {error}") from None
        if reply.isError():
            raise DeviceError(f"{self._settings.address}: register {address}: {reply}")
        registers: list[int] = reply.registers
        return registers

    def _write(self, address: int, value: int) -> None:
        try:
            reply = self._client.write_register(address, value, device_id=self._settings.device_id)
        except (self._error, OSError) as error:
            raise DeviceError(f"{self._settings.address}: {error}") from None
        if reply.isError():
            raise DeviceError(f"{self._settings.address}: register {address}: {reply}")


_inverter = cache(Inverter)


def _scaled(value: int, exponent: int) -> float:
    """Return `value * 10**exponent`. The register `exponent` is read as a signed 16-bit number."""
    signed = exponent - 2**16 if exponent >= 2**15 else exponent
    if abs(signed) > _EXPONENT_MAX:
        raise DeviceError(f"the inverter reports the scale factor {signed}; check that it supports this SunSpec value")
    return float(value * 10.0**signed)
