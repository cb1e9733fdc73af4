"""The configuration file of a gateway. All paths are relative to this file's folder."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Annotated, Literal, Self

from pydantic import Field, field_validator, model_validator

from coordinator.interval.conduct.meter_names import CHECK, FEEDER, parse_register_name
from coordinator.interval.statements.connection_limits import LIMIT_MAX_W
from coordinator.node.setup.home import ChainName, is_address
from gridaccord.member.daily_plans.timetable import PlanSettings
from gridaccord.member.gateway.adapters.connections import Connection, Control, MeterConnection, ReactiveControl
from gridaccord.member.gateway.adapters.sunspec import SunSpecSettings
from gridaccord.member.gateway.bidding.keys import BiddingSettings
from gridaccord_base.setting_errors import RESOURCE_FORM
from gridaccord_base.settings import File, Name, Strict

FILL_IN = "FILL_IN"
"""Marks the places in a drafted file that its user must complete."""
_ResourceName = Annotated[str, Field(pattern=RESOURCE_FORM)]


class DeviceSettings(BiddingSettings):
    """The settings of one resource. The keys of `meters` are register names, such as `injected` or `withdrawn.h17`."""

    meters: dict[Name, MeterConnection] = Field(default_factory=dict)
    """The meters, by their registers: `injected`, `withdrawn`, `feeder`, or a point such as `withdrawn.h17`."""
    reactive: ReactiveControl | None = None

    @property
    def meters_only_withdrawal(self) -> bool:
        directions = {register.partition(".")[0] for register in self.meters}
        return "withdrawn" in directions and "injected" not in directions

    @model_validator(mode="after")
    def _check_receivers(self) -> Self:
        if self.control and self.reactive:
            files = [output.csv.file for output in (self.control, self.reactive) if output.csv]
            topics = [output.mqtt for output in (self.control, self.reactive) if output.mqtt]
            places = [*files, *((topic.broker.address, topic.topic, *topic.field) for topic in topics)]
            if len(set(places)) < len(places):
                raise ValueError("the device could not tell W from var; give `reactive` its own file, topic or field")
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
    """The meter. All `devices` of the connection must then use `sunspec` too."""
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
    """Gets the export limit in W every 30 seconds, by the adapter `mqtt` or `csv`."""
    import_limit: LimitOutput | None = None
    """Gets the import limit in W every 30 seconds, by the adapter `mqtt` or `csv`."""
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
    """The folder of the organization's node."""
    chain: ChainName
    """The chain of the region."""
    devices: dict[_ResourceName, DeviceSettings] = Field(default_factory=dict)
    """The devices, by the names of their resources, such as `unit-pv`."""
    connections: dict[_ResourceName, ConnectionSettings] = Field(default_factory=dict)
    """Passes on the limits of connections in a feeder. Each name is that of one of the resources at the connection."""
    plan: PlanSettings | None = None
    nodes: tuple[str, ...] = ()
    """HOST:PORT of the organization's node and of its mirror. Default: `listen` in the folder's `node.yaml`."""

    @field_validator("nodes")
    @classmethod
    def _check_addresses(cls, nodes: tuple[str, ...]) -> tuple[str, ...]:
        for address in nodes:
            if not is_address(address) or nodes.count(address) > 1:
                raise ValueError(
                    f"{address!r} is no HOST:PORT, or is listed twice; write it like node.example.org:7101"
                )
        return nodes

    @model_validator(mode="before")
    @classmethod
    def _check_filled_in(cls, given: object) -> object:
        if places := [*_marked_places(given, ())]:
            more = f", and in {len(places) - 1:,} more" if places[1:] else ""
            raise ValueError(f"{FILL_IN} is left in {places[0]}{more}; replace it, or remove the device")
        return given

    @model_validator(mode="after")
    def _check_work(self) -> Self:
        if not (self.devices or self.connections or self.plan):
            raise ValueError("the gateway has nothing to do; list a resource under `devices` or `connections`")
        return self


def _marked_places(value: object, keys: tuple[str, ...]) -> Iterator[str]:
    if value == FILL_IN or (isinstance(value, dict) and FILL_IN in value):
        yield ".".join(keys)
    elif isinstance(value, dict):
        for key, inner in value.items():
            yield from _marked_places(inner, (*keys, str(key)))
