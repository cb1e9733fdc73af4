"""The configuration file of a gateway. All paths are relative to this file's folder."""

from __future__ import annotations

from datetime import datetime, time, timedelta
from pathlib import Path
from typing import Annotated, Literal, Self
from zoneinfo import ZoneInfo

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
from gridaccord.gateway.adapters.reports import LevelReport, Report
from gridaccord.gateway.adapters.sunspec import Inverter, SunSpecSettings
from gridaccord.meter_files.forecast import Forecast, read_forecast_w
from gridaccord.scenario.stores import OwnClass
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
    """A CSV file of times and powers that overrides `fixed_w`. For sun and wind without steps, it means `available`."""
    available: File | None = None
    """A CSV file of times and powers. The unit offers no more than this power."""
    steps: Annotated[tuple[OfferStep, ...], Field(max_length=STEPS_MAX)] = ()
    strategy: OwnClass | None = None
    """A class that changes the offer, as in studies."""
    standby: bool = True
    """Whether the market may call a unit that its plan leaves off."""
    retry_s: Annotated[int, Field(ge=0, le=86_400)] = 4 * 3600
    """For how long a unit is not offered after an interval in which it did not deliver."""

    @property
    def has_power(self) -> bool:
        """Whether these keys give the resource's power. Otherwise it comes from a store or a plan."""
        return bool(self.steps or self.forecast or self.available or "fixed_w" in self.model_fields_set)

    def curve(self, interval: Interval, folder: Path) -> Curve:
        """Return the fixed power in an interval, and all steps. Raises ConfigurationError for a broken forecast."""
        try:
            rows = {} if self.forecast is None else read_forecast_w(folder / self.forecast)
        except GridError as error:
            raise ConfigurationError(str(error)) from None
        fixed_w = Forecast(rows, interval.duration_s).mean_w(interval.start_s, interval.end_s)
        return Curve(self.fixed_w if fixed_w is None else fixed_w, self.whole_steps)

    @property
    def whole_steps(self) -> tuple[Step, ...]:
        """The steps with prices in micro-units."""
        return tuple(Step(step.power_w, round(step.price_per_mwh * MICRO)) for step in self.steps)


class Ready(Strict):
    """The energy that a vehicle needs by a time of each day."""

    level_wh: Annotated[int, Field(gt=0)]
    at: time
    time_zone: ZoneInfo

    @field_validator("at", mode="before")
    @classmethod
    def _of_clock(cls, at: object) -> time:
        try:
            return time.fromisoformat(str(at).zfill(5) if ":" in str(at) else "")
        except ValueError:
            raise ValueError('give a time of day in quotes, such as "07:00"') from None

    def next_s(self, time_s: int) -> int:
        """Return the first such time from `time_s` on."""
        today = datetime.combine(datetime.fromtimestamp(time_s, self.time_zone), self.at, self.time_zone)
        return int((today if today.timestamp() >= time_s else today + timedelta(days=1)).timestamp())


class StoreSettings(Strict):
    """A battery or a vehicle. In a day with a plan, the plan's description of it counts."""

    capacity_wh: Annotated[int, Field(gt=0, le=10**15)]
    charge_w: Annotated[int, Field(gt=0)]
    discharge_w: Annotated[int, Field(ge=0)]
    charge_efficiency: Annotated[float, Field(ge=0.01, le=1)] = 0.95
    discharge_efficiency: Annotated[float, Field(ge=0.01, le=1)] = 0.95
    min_wh: Annotated[int, Field(ge=0)] = 0
    ready: Ready | None = None

    @model_validator(mode="after")
    def _check_levels(self) -> Self:
        if max(self.min_wh, self.ready.level_wh if self.ready else 0) > self.capacity_wh:
            raise ValueError("min_wh and ready.level_wh must be at most capacity_wh")
        return self


class DeviceSettings(Strict):
    """The settings of one resource. The keys of `meters` are register names, such as `injected` or `withdrawn.h17`."""

    meters: dict[Name, MeterConnection] = Field(default_factory=dict)
    control: Control | None = None
    offer: OfferSettings | None = None
    store: StoreSettings | None = None
    level: LevelReport | None = None
    in_service: Report | None = None
    """A switch that is off while a unit has failed, or a vehicle is away."""

    @property
    def bids(self) -> bool:
        """Whether the gateway makes the offers. A `control` is enough for that, unless `offer` is null."""
        return bool(self.offer if "offer" in self.model_fields_set else self.control or self.store)

    @model_validator(mode="after")
    def _check_bidding(self) -> Self:
        if (self.store is None) != (self.level is None):
            raise ValueError("give both `store` and `level`, because a store plans from its level")
        if self.store and self.offer and self.offer.has_power:
            raise ValueError("the offer of a store follows from its level; remove its powers and steps from `offer`")
        if (self.store or self.in_service) and not self.bids:
            raise ValueError("`store` and `in_service` only change offers; add `offer: {}`, or remove them")
        return self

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
