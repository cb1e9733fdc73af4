"""Meters and set points on MQTT topics, as plain numbers or as fields of JSON messages."""

from __future__ import annotations

import json
import re
import time
from contextlib import suppress
from fractions import Fraction
from functools import cache
from pathlib import Path
from typing import Annotated

from pydantic import Field, field_validator

from gridaccord.member.gateway.adapters.adapter import DeviceError, Unit, is_yes, register_wh
from gridaccord.member.gateway.adapters.mqtt_broker import NEVER, Broker, BrokerConnection
from gridaccord_base.json_text import json_text
from gridaccord_base.settings import Strict

Topic = Annotated[str, Field(min_length=1, max_length=2**14 - 1, pattern=r"^[^#+]+$")]
_NUMBER = re.compile(r"[-+]?(\d{1,30}\.?\d{0,30}|\.\d{1,30})([eE][-+]?\d{1,2})?")
_connection = cache(BrokerConnection)


class MqttSettings(Strict):
    """An MQTT topic. It carries a meter's register values, or a device's set points in W."""

    broker: Broker
    topic: Topic
    """The topic to read, or to publish set points on."""
    unit: Unit = "Wh"
    """The unit of a register."""
    valid_s: Annotated[int, Field(ge=1)] = 60
    """Seconds after which the last message is too old."""
    field: tuple[Annotated[str, Field(min_length=1)], ...] = ()
    """The place of the number in a JSON message, such as `ENERGY.Total`. The fields of a list are added up."""
    scale: Fraction = Fraction(1)
    """What 1 in a message stands for, in `unit` or in W. For example, it is `1/60` for watt-minutes."""
    heartbeat_topic: Topic | None = None
    """For a sender that skips unchanged values: a topic that it always sends. `valid_s` then applies to that topic."""

    @field_validator("field", mode="before")
    @classmethod
    def _listed(cls, field: object) -> object:
        return field if isinstance(field, list | tuple) else (field,)

    @field_validator("scale", mode="before")
    @classmethod
    def _exact(cls, scale: object) -> Fraction:
        above, is_ratio, below = str(scale).partition("/")
        with suppress(DeviceError, ZeroDivisionError):
            if exact := _number(above) / (_number(below) if is_ratio else 1):
                return exact
        raise ValueError("give a number other than 0, such as 0.1 or 1/60")

    def connect(self, folder: Path, *, listens: bool = True) -> MqttTopic:
        """Return the adapter. `folder` contains the configuration file."""
        return MqttTopic(self, _connection(self.broker, folder), listens=listens)


class MqttTopic:
    """Reads the latest message on a topic, or publishes one.

    An adapter for set points should not listen. The broker can then tell it when a set point has reached nobody.
    """

    def __init__(self, settings: MqttSettings, connection: BrokerConnection, *, listens: bool = True) -> None:
        self._settings = settings
        self._connection = connection
        self._usable: tuple[float, list[str]] = NEVER, []
        if listens:
            connection.subscribe(settings.topic, self._on_message)
            if settings.heartbeat_topic:
                connection.subscribe(settings.heartbeat_topic)

    def read(self) -> int:
        """Return the meter reading in Wh from the latest message."""
        return int(sum(map(_number, self._texts())) * self._settings.scale * register_wh("1", self._settings.unit))

    def message(self) -> str:
        """Return the latest message, or its field."""
        return "".join(self._texts())

    def level(self, unit: str) -> float:
        """Return the number in the latest message."""
        return float(sum(map(_number, self._texts())) * self._settings.scale)

    def is_in_service(self) -> bool:
        """Return whether all switches in the latest message are on.

        A device says `online` once, and its broker says `offline` for it. So these words last, also if retained.
        """
        with suppress(DeviceError):
            payload = self._connection.current(self._settings.topic)
            words = {text.strip().lower() for text in self._fields(payload)} if payload else set()
            if "offline" in words:
                return False
            if words == {"online"} and not self._settings.heartbeat_topic:
                return True
        return all(map(is_yes, self._texts()))

    def write(self, power_w: int) -> None:
        """Publish the power. MQTT's retain flag is off, so that late subscribers get no expired set point."""
        value = power_w / self._settings.scale
        content: object = int(value) if value.denominator == 1 else float(value)
        for key in reversed(self._settings.field[0].split(".") if self._settings.field else ()):
            content = {key: content}
        self._connection.publish(self._settings.topic, json_text(content))

    def _on_message(self, payload: bytes) -> None:
        with suppress(DeviceError):  # A device may send messages of several kinds on one topic.
            self._usable = time.monotonic(), self._fields(payload)

    def _texts(self) -> list[str]:
        topic, heartbeat, connection = self._settings.topic, self._settings.heartbeat_topic, self._connection
        received_s, texts = self._usable
        if self._is_fresh(received_s):
            return texts
        watched, payload = heartbeat or topic, connection.current(topic)
        if not self._is_fresh(connection.latest(watched)[0]):
            cause = connection.problem(watched) or "check the topic and the user's rights, or raise valid_s"
            raise DeviceError(f"{watched}: no message within {self._settings.valid_s} s; {cause}")
        if payload is None:
            raise DeviceError(f"{topic}: no value; {connection.problem(topic) or 'let the sender retain its messages'}")
        return self._fields(payload)

    def _is_fresh(self, received_s: float) -> bool:
        return time.monotonic() - received_s <= self._settings.valid_s

    def _fields(self, payload: bytes) -> list[str]:
        try:
            text = payload.decode("utf-8-sig")
        except UnicodeDecodeError:
            raise DeviceError(f"{self._settings.topic}: {payload[:40]!r} is not UTF-8 text") from None
        if not self._settings.field:
            return [text]
        try:
            content = json.loads(text, parse_float=str, parse_int=str)  # A float would turn 1.005 kWh into 1,004 Wh.
            return [_field(content, path) for path in self._settings.field]
        except ValueError, RecursionError:
            raise DeviceError(f"{self._settings.topic}: {text[:40]!r} is not JSON") from None


def _field(content: object, path: str) -> str:
    """Return the text at a dotted path. Lists count from 0. A key may itself contain dots, as OBIS codes do."""
    rest = f"{path}."
    while isinstance(content, dict | list):
        members = content if isinstance(content, dict) else {str(index): one for index, one in enumerate(content)}
        key = max((key for key in members if rest.startswith(f"{key}.")), key=len, default=None)
        if key is None:
            raise DeviceError(f"the message has no number at {path}; the fields there are {', '.join(members)[:200]}")
        content, rest = members[key], rest[len(key) + 1 :]
    if rest or not isinstance(content, str | bool):
        raise DeviceError(f"the message has no number at {path}")
    return str(content)


def _number(text: str) -> Fraction:
    text = text.strip()
    if text.startswith(("{", "[")):
        raise DeviceError("the message is JSON; give `field`, such as ENERGY.Total")
    if not _NUMBER.fullmatch(text):
        raise DeviceError(f"{text[:40]!r} is not a number")
    return Fraction(text)
