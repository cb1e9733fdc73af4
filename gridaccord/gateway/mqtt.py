"""Meters and set points over MQTT. The gateway has one connection to each broker."""

from __future__ import annotations

import time
from contextlib import suppress
from functools import cache
from pathlib import Path
from threading import Lock
from typing import Annotated, Any

from pydantic import Field

from coordinator.node.setup.errors import ConfigurationError
from coordinator.node.setup.home import File, Strict
from gridaccord.gateway.adapter import Address, DeviceError, Unit, host_and_port, imported, register_wh

_PUBLISHED_WITHIN_S, _KEEP_ALIVE_S = 5.0, 20
_RECONNECT_S = 4
"""Longest pause between attempts to connect. The library's default of two minutes would cause missed readings."""


class Broker(Strict):
    """The address of a broker, and how to log in."""

    address: Address
    tls: bool = False
    user: str = ""
    password_file: File | None = None


class MqttSettings(Strict):
    """An MQTT topic. It carries plain numbers: a meter's register values, or a device's set points in W."""

    broker: Broker
    topic: Annotated[str, Field(min_length=1, pattern=r"^[^#+]+$")]
    unit: Unit = "Wh"
    valid_s: Annotated[int, Field(ge=1)] = 60
    """Seconds after which the last message is too old."""

    def connect(self, folder: Path) -> MqttTopic:
        """Return the adapter. `folder` contains the configuration file."""
        return MqttTopic(self, _connection(self.broker, folder))


class MqttTopic:
    """Reads the latest message on a topic, or publishes one."""

    def __init__(self, settings: MqttSettings, connection: BrokerConnection) -> None:
        self._settings = settings
        self._connection = connection
        connection.subscribe(settings.topic)

    def read(self) -> int:
        """Return the meter reading in Wh from the latest message."""
        return register_wh(self.message(), self._settings.unit)

    def message(self) -> str:
        """Return the latest message."""
        topic, valid_s = self._settings.topic, self._settings.valid_s
        received_s, payload = self._connection.latest(topic)
        if time.monotonic() - received_s > valid_s:
            raise DeviceError(f"{topic}: no message within {valid_s} s")
        return payload.decode(errors="replace")

    def write(self, power_w: int) -> None:
        """Publish the power. MQTT's retain flag is off, so that late subscribers get no expired set point."""
        self._connection.publish(self._settings.topic, str(power_w))


class BrokerConnection:
    """A connection to a broker. It reconnects by itself, and then subscribes again."""

    def __init__(self, broker: Broker, folder: Path) -> None:
        self._mqtt = imported("paho.mqtt.client")
        self._broker, self._password = broker, _password(broker, folder) if broker.user else None
        self._replacing = Lock()
        self._latest: dict[str, tuple[float, bytes]] = {}
        self._refusal = ""
        """The reason why the broker refused the last attempt to connect."""
        self._connect()

    def _connect(self) -> None:
        broker = self._broker
        self._client = self._mqtt.Client(self._mqtt.CallbackAPIVersion.VERSION2)
        if broker.tls:
            self._client.tls_set()
        if broker.user:
            self._client.username_pw_set(broker.user, self._password)
        self._client.reconnect_delay_set(max_delay=_RECONNECT_S)
        self._client.on_connect = self._on_connect
        self._client.on_message = self._on_message
        self._client.connect_async(*host_and_port(broker.address), keepalive=_KEEP_ALIVE_S)
        self._client.loop_start()

    def subscribe(self, topic: str) -> None:
        """Receive the messages on a topic from now on."""
        self._latest.setdefault(topic, (-float("inf"), b""))
        self._client.subscribe(topic, qos=1)

    def latest(self, topic: str) -> tuple[float, bytes]:
        """Return when the latest message on a topic arrived, and its payload."""
        return self._latest[topic]

    def publish(self, topic: str, payload: str) -> None:
        """Publish a message, and wait until the broker has it. Raises DeviceError."""
        client = self._client
        if not client.is_connected():
            # The library would keep the message and publish it later, when the instruction may have expired.
            raise DeviceError(f"{topic}: the broker is not connected{self._refusal}")
        sent = client.publish(topic, payload, qos=1)
        with suppress(RuntimeError):  # The library raises this error if the connection has just broken.
            sent.wait_for_publish(_PUBLISHED_WITHIN_S)
            if sent.is_published():
                return
        # This client would resend the message after reconnecting, so replace it with a new client.
        with self._replacing:
            if client is self._client:
                client.disconnect()
                self._connect()
        raise DeviceError(f"{topic}: the broker did not confirm the message")

    def _on_connect(self, client: Any, data: object, flags: object, reason: Any, properties: object) -> None:
        self._refusal = f": {reason}" if reason.is_failure else ""
        for topic in tuple(self._latest):
            client.subscribe(topic, qos=1)

    def _on_message(self, client: Any, data: object, message: Any) -> None:
        if not message.retain:  # The age of a retained message is unknown.
            self._latest[message.topic] = time.monotonic(), message.payload


_connection = cache(BrokerConnection)


def _password(broker: Broker, folder: Path) -> str | None:
    if broker.password_file is None:
        return None
    path = folder / broker.password_file
    if path.stat().st_mode & 0o077:
        raise ConfigurationError(f"{path}: other users can read the password; chmod 600 it")
    return path.read_text(encoding="utf-8").strip()
