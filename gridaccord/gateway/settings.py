"""The configuration file of a gateway. All paths are relative to this file's folder."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated, Literal, Self

from pydantic import Field, field_validator, model_validator

from coordinator.interval.conduct.meter_names import CHECK, FEEDER, parse_register_name
from coordinator.interval.statements.connection_limits import LIMIT_MAX_W
from coordinator.interval.statements.schedules import STEPS_MAX, Curve
from coordinator.interval.statements.topics import Interval
from coordinator.market.offers import MICRO, Step
from coordinator.node.setup.errors import ConfigurationError
from coordinator.node.setup.home import ChainName, File, Key, Name, Strict
from gridaccord.gateway.adapters.adapter import Adapter, MessageSource
from gridaccord.gateway.adapters.csv_file import CsvSettings
from gridaccord.gateway.adapters.mqtt import MqttSettings
from gridaccord.gateway.adapters.sunspec import Inverter, SunSpecSettings
from gridaccord.meter_files.forecast import read_forecast_w
from topology.errors import GridError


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
    highest_w: int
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


class OfferStep(Strict):
    """One step of an offer: additional power in W, and its price per MWh."""

    power_w: Annotated[int, Field(gt=0)]
    price_per_mwh: float


class OfferSettings(Strict):
    """A resource's offer for each interval: a fixed power, plus steps of additional power at rising prices."""

    fixed_w: int = 0
    """Power that is injected at any price. It is negative for a load."""
    forecast: File | None = None
    """A CSV file that overrides `fixed_w`. Each line has the start of an interval (Unix time) and a power in W."""
    steps: Annotated[tuple[OfferStep, ...], Field(max_length=STEPS_MAX)] = ()

    def curve(self, interval: Interval, folder: Path) -> Curve:
        """Return the offer for an interval. Raises ConfigurationError if the forecast cannot be read."""
        fixed_w = self.fixed_w if self.forecast is None else self._forecast_w(folder / self.forecast, interval)
        return Curve(fixed_w, tuple(Step(step.power_w, round(step.price_per_mwh * MICRO)) for step in self.steps))

    def _forecast_w(self, path: Path, interval: Interval) -> int:
        try:
            return read_forecast_w(path).get(interval.start_s, self.fixed_w)
        except GridError as error:
            raise ConfigurationError(str(error)) from None


class DeviceSettings(Strict):
    """The settings of one resource. The keys of `meters` are register names, such as `injected` or `withdrawn.h17`."""

    meters: dict[Name, MeterConnection] = Field(default_factory=dict)
    control: Control | None = None
    offer: OfferSettings | None = None

    @field_validator("meters")
    @classmethod
    def _check_registers(cls, meters: dict[str, MeterConnection]) -> dict[str, MeterConnection]:
        for register in meters:
            parsed = parse_register_name(f"resource.{register}".removesuffix(CHECK))
            if f".{register}" != FEEDER and (parsed is None or parsed[0] != "resource"):
                raise ValueError(f"{register} is not a register; use injected, withdrawn, withdrawn.POINT, or feeder")
        return {register: connection.of_register(register) for register, connection in meters.items()}


class PowerMeter(Strict):
    """The meter that measures the net power at a connection."""

    sunspec: SunSpecSettings
    positive: Literal["export", "import"]
    """The flow that the meter shows as a positive power. Makers differ in this."""


class LimitOutput(Connection):
    """The receiver of a limit, such as an energy manager. It gets a number of W that is never negative."""

    @model_validator(mode="after")
    def _check_receiver(self) -> Self:
        if self.sunspec is not None:
            raise ValueError("SunSpec limits a device, not a connection; list the inverter under `devices`")
        if self.mqtt is not None and len(self.mqtt.field) > 1:
            raise ValueError("a limit is one number; give one field")
        return self

    @property
    def control(self) -> Control:
        """The receiver as a device whose power is the limit."""
        return Control(csv=self.csv, mqtt=self.mqtt, lowest_w=0, highest_w=LIMIT_MAX_W, safe_w=0)


class ConnectionSettings(Strict):
    """The ways in which the limits of a connection take effect."""

    export_limit: LimitOutput | None = None
    import_limit: LimitOutput | None = None
    devices: dict[Name, Control] = Field(default_factory=dict)
    """Devices without a schedule of their own. Each may use its full power, as far as the limits allow."""
    meter: PowerMeter | None = None

    @field_validator("devices")
    @classmethod
    def _check_directions(cls, devices: dict[str, Control]) -> dict[str, Control]:
        for name in (name for name, one in devices.items() if one.lowest_w < 0 < one.highest_w):
            raise ValueError(f"{name} can inject and withdraw, so it needs a schedule; make it a resource's `control`")
        return devices

    @property
    def outputs(self) -> dict[str, LimitOutput]:
        """The receivers, by the field of the limits that they get."""
        return {key: one for key, one in (("export_w", self.export_limit), ("import_w", self.import_limit)) if one}


class GatewaySettings(Strict):
    """The content of a configuration file."""

    home: File
    chain: ChainName
    devices: dict[Name, DeviceSettings] = Field(default_factory=dict)
    connections: dict[Name, ConnectionSettings] = Field(default_factory=dict)
    """Each key is one of the resources at the connection."""

    @model_validator(mode="after")
    def _check_work(self) -> Self:
        if not self.devices and not self.connections:
            raise ValueError("the gateway has nothing to do; list a resource under `devices` or `connections`")
        return self
