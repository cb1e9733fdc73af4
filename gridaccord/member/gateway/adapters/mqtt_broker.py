"""The gateway's connection to an MQTT broker.

It uses MQTT 5, in which a broker says whether it has passed a message on. A broker that knows only MQTT 3.1.1 confirms
even the messages that it drops. There, a message counts as delivered once it has come back to the gateway.
"""

from __future__ import annotations

import ssl
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from threading import Condition, Event, Semaphore, Thread
from typing import Any

from coordinator.ledger.storage.files import is_private
from gridaccord.member.gateway.adapters.adapter import REPEAT_S, Address, DeviceError, host_and_port, imported
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.settings import File, Strict

_PUBLISHED_WITHIN_S, _KEEP_ALIVE_S = 5.0, 20
_FIRST_PAUSE_S, _LONGEST_PAUSE_S = 0.25, 4.0
"""Pauses between attempts to connect. Longer ones would cause missed readings."""
_UNSUPPORTED_VERSION = 0x84
_MOST_UNCONFIRMED = 20
"""The client library sends no more messages at once, whatever the broker allows."""
NEVER = -float("inf")
Listener = Callable[[bytes], None]


class Broker(Strict):
    """The address of a broker, and how to log in."""

    address: Address
    """`HOST:PORT` of the broker."""
    tls: bool = False
    """Whether to use TLS with the system's authorities."""
    user: str = ""
    """The name with which to log in."""
    password_file: File | None = None
    """A file with the password, which only you can read."""
    ca_file: File | None = None
    """The PEM certificate of the broker's own authority. It turns on TLS."""


class _Session:
    """One network connection. Each has a new client, because a client resends old set points when it reconnects."""

    def __init__(self, *, is_version_5: bool) -> None:
        mqtt = imported("paho.mqtt.client")
        self.is_version_5 = is_version_5
        protocol = mqtt.MQTTv5 if is_version_5 else mqtt.MQTTv311
        self.client = mqtt.Client(mqtt.CallbackAPIVersion.VERSION2, protocol=protocol, reconnect_on_failure=False)
        self.ended, self.changed = Event(), Condition()
        self.greeting: Any = None
        """The broker's answer to the login."""
        self.quota = Semaphore(0)
        """A broker disconnects a client that has more unconfirmed messages than its Receive Maximum (MQTT 5, 4.9)."""
        self.current: dict[str, bytes] = {}
        self._subscriptions: dict[str, int] = {}
        self._denials: dict[int, str] = {}
        self._confirmations: dict[int, Any] = {}
        self.client.on_subscribe, self.client.on_publish = self._on_subscribe, self._on_publish
        self.client.on_disconnect = lambda *_: self.ended.set()

    def subscribe(self, topic: str) -> None:
        self._subscriptions[topic] = self.client.subscribe(topic, qos=1)[1]

    def denial(self, topic: str) -> str:
        return self._denials.get(self._subscriptions.get(topic, 0), "")

    def publish(self, topic: str, payload: str) -> None:
        properties = None
        if self.is_version_5:
            library = imported("paho.mqtt.properties")
            properties = library.Properties(library.PacketTypes.PUBLISH)
            properties.MessageExpiryInterval = REPEAT_S  # A broker may keep messages for a device that is offline.
        with self.quota:
            if self.ended.is_set():
                raise DeviceError(f"{topic}: the broker is not connected: the connection was lost")
            number = self.client.publish(topic, payload, qos=1, properties=properties).mid
            if not self.wait_for(lambda: number in self._confirmations):
                self.ended.set()
                raise DeviceError(f"{topic}: the broker did not confirm the message")
        reason = self._confirmations.pop(number)
        if reason.value:
            remedy = "check the user's rights" if reason.is_failure else "check that the device is online"
            raise DeviceError(f"{topic}: the broker did not deliver the message: {reason}; {remedy}")

    def wait_for(self, condition: Callable[[], bool]) -> bool:
        with self.changed:
            return self.changed.wait_for(condition, _PUBLISHED_WITHIN_S)

    def _on_subscribe(self, client: object, data: object, number: int, reasons: Any, properties: object) -> None:
        if reasons[0].is_failure:
            self._denials[number] = f"the broker denied the subscription: {reasons[0]}; check the user's rights"

    def _on_publish(self, client: object, data: object, number: int, reason: Any, properties: object) -> None:
        with self.changed:
            self._confirmations[number] = reason
            self.changed.notify_all()


class BrokerConnection:
    """A connection to a broker. It reconnects by itself, and then subscribes again."""

    def __init__(self, broker: Broker, folder: Path) -> None:
        """Raises ConfigurationError."""
        self._broker, self._password = broker, _password(broker, folder) if broker.user else None
        self._folder = folder
        self._tls = _tls(broker, folder)
        self._listeners: dict[str, list[Listener]] = {}
        self._latest: dict[str, tuple[float, bytes]] = {}
        self._cause = "no answer yet"
        self._session = _Session(is_version_5=True)
        Thread(target=self._stay_connected, name=f"mqtt-{broker.address}", daemon=True).start()

    def subscribe(self, topic: str, listener: Listener | None = None) -> None:
        """Receive the messages on a topic from now on. `listener` gets each new one, in the connection's thread."""
        is_new = topic not in self._listeners
        self._listeners.setdefault(topic, []).extend([listener] if listener else [])
        if is_new and self._session.client.is_connected():
            self._session.subscribe(topic)

    def latest(self, topic: str) -> tuple[float, bytes]:
        """Return when the latest message on a topic arrived, and its payload. Retained messages do not count."""
        return self._latest.get(topic, (NEVER, b""))

    def current(self, topic: str) -> bytes | None:
        """Return a topic's last message, retained or not. Return None if a later one may have been missed."""
        return self._session.current.get(topic)

    def problem(self, topic: str) -> str:
        """Return why no messages on a topic can arrive, or an empty text."""
        session = self._session
        return session.denial(topic) if session.client.is_connected() else self._unconnected

    def publish(self, topic: str, payload: str) -> None:
        """Publish a message, and wait until the broker has passed it on. Raises DeviceError."""
        session = self._session
        if not session.client.is_connected():
            raise DeviceError(f"{topic}: {self._unconnected}")
        if session.is_version_5:
            session.publish(topic, payload)
            return
        self.subscribe(topic)
        self._latest.pop(topic, None)
        session.publish(topic, payload)
        if not session.wait_for(lambda: self.latest(topic)[1] == payload.encode()):
            remedy = "with MQTT 3.1.1, the user must be allowed to write and read this topic"
            raise DeviceError(f"{topic}: the message did not come back from the broker; {remedy}")

    @property
    def _unconnected(self) -> str:
        return f"the broker is not connected: {self._broker.address}: {self._cause}"

    def _stay_connected(self) -> None:
        pause_s = _FIRST_PAUSE_S
        while True:
            session, is_version_refused = self._session, False
            try:
                self._run(session)
            except ssl.SSLCertVerificationError as error:
                self._cause = f"its certificate is not trusted: {error.verify_message}; check ca_file and the address"
            except (OSError, UnicodeError) as error:
                self._cause = str(getattr(error, "strerror", None) or error)
            else:
                # Old brokers either name the version as their reason, or just close the connection.
                is_version_refused = session.greeting is None or session.greeting.value == _UNSUPPORTED_VERSION
                if is_version_refused:
                    self._cause = "it did not answer in MQTT; check the port and `tls`"
                elif session.greeting.is_failure:
                    self._cause = f"{session.greeting}; check user and password_file"
                else:
                    pause_s = _FIRST_PAUSE_S
            falls_back = is_version_refused and session.is_version_5
            self._session = _Session(is_version_5=not falls_back)
            if not falls_back:
                time.sleep(pause_s)
                pause_s = min(2 * pause_s, _LONGEST_PAUSE_S)

    def _run(self, session: _Session) -> None:
        """Connect, and return when the connection has ended."""
        client = session.client
        # The broker's authority may have been renewed. While its file is unusable, the previous one stays.
        with suppress(ConfigurationError):
            self._tls = _tls(self._broker, self._folder)
        if self._tls is not None:
            client.tls_set_context(self._tls)
        if self._broker.user:
            client.username_pw_set(self._broker.user, self._password)
        client.on_connect, client.on_message = self._on_connect, self._on_message
        client.user_data_set(session)
        client.connect(*host_and_port(self._broker.address), keepalive=_KEEP_ALIVE_S)
        client.loop_start()
        while not session.ended.wait(_KEEP_ALIVE_S) and client.is_connected():
            pass
        client.disconnect()

    def _on_connect(self, client: object, session: _Session, flags: object, reason: Any, properties: object) -> None:
        session.greeting = reason
        session.quota.release(min(getattr(properties, "ReceiveMaximum", _MOST_UNCONFIRMED), _MOST_UNCONFIRMED))
        if not reason.is_failure:
            self._cause = "the connection was lost"
            for topic in tuple(self._listeners):
                session.subscribe(topic)

    def _on_message(self, client: object, session: _Session, message: Any) -> None:
        topic, payload = message.topic, message.payload
        session.current[topic] = payload
        if message.retain:  # Its age is unknown.
            return
        for listener in self._listeners.get(topic, ()):
            listener(payload)
        with session.changed:
            self._latest[topic] = time.monotonic(), payload
            session.changed.notify_all()


def _tls(broker: Broker, folder: Path) -> ssl.SSLContext | None:
    if broker.ca_file is None:
        return ssl.create_default_context() if broker.tls else None
    path = folder / broker.ca_file
    try:
        return ssl.create_default_context(cafile=path)
    except OSError as error:
        problem = "is not a certificate" if isinstance(error, ssl.SSLError) else error.strerror
        raise ConfigurationError(f"{path}: {problem}; give the PEM file of the broker's authority as ca_file") from None


def _password(broker: Broker, folder: Path) -> str | None:
    if broker.password_file is None:
        return None
    path = folder / broker.password_file
    if not is_private(path.stat()):
        raise ConfigurationError(f"{path}: other users can read the password; chmod 600 it")
    return path.read_text(encoding="utf-8-sig").strip()
