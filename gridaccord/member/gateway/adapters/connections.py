"""The keys for reading a meter, and for setting the power of a device."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated, Literal, Self

from pydantic import Field, model_validator

from coordinator.node.setup.home import Key
from gridaccord.member.gateway.adapters.adapter import Adapter, MessageSource
from gridaccord.member.gateway.adapters.csv_file import CsvFile, CsvSettings
from gridaccord.member.gateway.adapters.mqtt import MqttSettings
from gridaccord.member.gateway.adapters.sunspec import Inverter, ReactiveInverter, SunSpecSettings
from gridaccord_base.settings import Strict


class Connection(Strict):
    """The connection to a meter or a device. Exactly one adapter must be configured."""

    csv: CsvSettings | None = None
    mqtt: MqttSettings | None = None
    sunspec: SunSpecSettings | None = None

    @model_validator(mode="after")
    def _check_adapters(self) -> Self:
        if len(self._given) != 1:
            raise ValueError(f"give exactly one of {', '.join(Connection.model_fields)}")
        return self

    @property
    def _given(self) -> list[CsvSettings | MqttSettings | SunSpecSettings]:
        return [one for name in Connection.model_fields if (one := getattr(self, name)) is not None]

    def connect(self, folder: Path) -> Adapter:
        """Return the adapter. Raises ConfigurationError if its library is missing."""
        return self._given[0].connect(folder)


class MeterConnection(Connection):
    """The connection through which the gateway reads one register of a meter."""

    public_key: Key | None = None
    """The key of a meter that signs its readings itself. The gateway forwards these readings unchanged."""
    rollover_wh: Annotated[int, Field(gt=0, lt=2**63)] | None = None
    """The value at which the register begins again at 0. If it is known, the gateway records rollovers by itself."""

    @model_validator(mode="after")
    def _check_signing(self) -> Self:
        if self.public_key is not None and self.sunspec is not None:
            raise ValueError("an inverter cannot sign its readings; leave out public_key, or use csv or mqtt")
        return self

    def of_register(self, register: str) -> Self:
        """Return these settings with the SunSpec counter that suits a register, unless the user has chosen one."""
        if self.sunspec is None or self.sunspec.direction is not None:
            return self
        direction = "injected" if register.startswith("injected") else "withdrawn"
        return self.model_copy(update={"sunspec": self.sunspec.model_copy(update={"direction": direction})})

    def messages(self, folder: Path) -> MessageSource:
        """Return the connection to a meter that signs readings. Raises ConfigurationError if its library is missing."""
        settings = self.csv or self.mqtt
        assert settings is not None, "only CSV files and MQTT topics have signed readings"
        return settings.connect(folder)


class Control(Connection):
    """How to set a device's power. Instructions outside `lowest_w` to `highest_w` are refused."""

    lowest_w: int
    """The lowest set point. Withdrawal is negative."""
    highest_w: int
    """The highest set point."""
    safe_w: int
    """The power that the device is set to when it has no valid instruction."""

    @model_validator(mode="after")
    def _check_limits(self) -> Self:
        if not self.lowest_w <= self.safe_w <= self.highest_w:
            raise ValueError("safe_w must be between lowest_w and highest_w")
        if self.mqtt is not None and len(self.mqtt.field) > 1:
            raise ValueError("a set point is one number; give one field")
        return self

    def connect(self, folder: Path) -> Adapter:
        """Return the adapter. Raises ConfigurationError if its library is missing."""
        if self.sunspec is not None:
            return Inverter(self.sunspec, self.safe_w, absorbs=self.lowest_w < 0)
        return super().connect(folder) if self.mqtt is None else self.mqtt.connect(folder, listens=False)


class ReactiveControl(Connection):
    """How to set a device's reactive power. Injection is positive, and raises the voltage."""

    lowest_var: int
    """The lowest set point."""
    highest_var: int
    """The highest set point."""
    safe_var: int = 0
    """The reactive power without a valid instruction."""
    positive: Literal["injection", "absorption"] | None = None
    """The direction that a SunSpec device counts as positive."""

    @model_validator(mode="after")
    def _check_limits(self) -> Self:
        if not self.lowest_var <= self.safe_var <= self.highest_var:
            raise ValueError("safe_var must be between lowest_var and highest_var")
        if self.mqtt is not None and len(self.mqtt.field) > 1:
            raise ValueError("a set point is one number; give one field")
        if self.sunspec is not None and self.positive is None:
            raise ValueError("makers differ in the sign of reactive power; give `positive: injection` or `absorption`")
        if self.sunspec is None and self.positive is not None:
            raise ValueError("files and topics get injection as a positive number; leave out `positive`")
        return self

    @property
    def control(self) -> Control:
        """The receiver as a device whose power is the reactive power."""
        return Control(
            csv=self.csv,
            mqtt=self.mqtt,
            sunspec=self.sunspec,
            lowest_w=self.lowest_var,
            highest_w=self.highest_var,
            safe_w=self.safe_var,
        )

    def connect(self, folder: Path) -> Adapter:
        """Return an adapter that writes var. Raises ConfigurationError if its library is missing."""
        if self.sunspec is not None:
            return ReactiveInverter(self.sunspec, self.safe_var, 1 if self.positive == "injection" else -1)
        if self.csv is not None:
            return CsvFile(self.csv, folder / self.csv.file, "reactive_var")
        return self.control.connect(folder)
