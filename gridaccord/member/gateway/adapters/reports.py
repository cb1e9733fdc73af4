"""The keys for reading the level of a store, and whether a device is in service."""

from __future__ import annotations

from pathlib import Path
from typing import Literal, Self

from pydantic import model_validator

from gridaccord.inputs.meter_files.series import WH_PER_UNIT
from gridaccord.member.gateway.adapters.adapter import DeviceError, Sensor
from gridaccord.member.gateway.adapters.csv_file import CsvSettings
from gridaccord.member.gateway.adapters.modbus_value import ModbusSettings
from gridaccord.member.gateway.adapters.mqtt import MqttSettings
from gridaccord.member.gateway.adapters.sunspec import SunSpecSettings
from gridaccord_base.settings import Strict

_FULLEST = 1.05
"""A new battery may hold a little more than its rated capacity."""


class Report(Strict):
    """The connection through which a device tells its state. Exactly one adapter must be configured."""

    csv: CsvSettings | None = None
    mqtt: MqttSettings | None = None
    modbus: ModbusSettings | None = None
    sunspec: SunSpecSettings | None = None

    @model_validator(mode="after")
    def _check_adapters(self) -> Self:
        if len(self._adapters) != 1:
            raise ValueError(f"give exactly one of {', '.join(Report.model_fields)}")
        for key in sorted(self._adapters[0].model_fields_set & {"unit", "kind", "model", "direction", "revert_s"}):
            remedy = "give the `unit` of a level beside the adapter" if key == "unit" else "remove it"
            raise ValueError(f"the adapter's key `{key}` has no effect here; {remedy}")
        return self

    @property
    def _adapters(self) -> list[CsvSettings | MqttSettings | ModbusSettings | SunSpecSettings]:
        return [adapter for adapter in (self.csv, self.mqtt, self.modbus, self.sunspec) if adapter]

    def connect(self, folder: Path) -> Sensor:
        """Return the sensor. Raises ConfigurationError if its library is missing."""
        return self._adapters[0].connect(folder)


class LevelReport(Report):
    """The connection through which a store tells how full it is."""

    unit: Literal["percent", "Wh", "kWh", "MWh"] = "percent"
    """The unit of the level."""

    @model_validator(mode="after")
    def _check_unit(self) -> Self:
        if self.sunspec and self.unit != "percent":
            raise ValueError("SunSpec gives a level in percent; remove `unit`")
        return self

    def read_wh(self, sensor: Sensor, capacity_wh: int) -> float:
        """Return the stored energy. Raises DeviceError."""
        value = sensor.level(self.unit)
        level_wh = value * (capacity_wh / 100 if self.unit == "percent" else WH_PER_UNIT[self.unit.lower()])
        if not 0 <= level_wh <= capacity_wh * _FULLEST:
            raise DeviceError(f"a store of {capacity_wh:,} Wh cannot hold {value:g} {self.unit}; check `unit`")
        return min(level_wh, capacity_wh)
