"""The adapter interface and shared helpers. An adapter connects the gateway to one kind of meter or device."""

from __future__ import annotations

from decimal import Decimal, InvalidOperation
from importlib import import_module
from typing import Annotated, Any, Literal, Protocol

from pydantic import AfterValidator

from coordinator.node.setup.home import is_address
from gridaccord_base.errors import ConfigurationError, GridAccordError

REPEAT_S = 30
"""Seconds after which a set point is sent again, because the device may have restarted."""
Unit = Literal["Wh", "kWh"]
_YES = ("1", "true", "on", "yes", "online")
_NO = ("0", "false", "off", "no", "offline")
_WH = {"Wh": 1, "kWh": 1000}


def _check_address(address: str) -> str:
    host_and_port(address)
    return address


Address = Annotated[str, AfterValidator(_check_address)]
"""HOST:PORT."""


class DeviceError(GridAccordError):
    """A meter or device did not answer, or its answer is not usable. The gateway tries again."""


class Unsteerable(DeviceError):
    """A device has answered, but lacks the controls or the range for its instructions."""


def problem_of(error: Exception) -> str:
    """Describe an adapter's error for the log. The description of an unexpected error includes its type."""
    return str(error) if isinstance(error, DeviceError) else f"{type(error).__name__}: {error}"


class Adapter(Protocol):
    """A connection to a meter or a device. The gateway calls it from a thread, so both methods may wait for a reply."""

    def read(self) -> int:
        """Return the meter's current register value in Wh. Raises DeviceError if no recent value is available."""
        ...

    def write(self, power_w: int) -> None:
        """Set the power, positive for injection. Raises DeviceError unless the device has received it."""
        ...


class MessageSource(Protocol):
    """A connection to a meter that signs its readings itself."""

    def message(self) -> str:
        """Return the last message as the meter wrote it. Raises DeviceError if there is no recent message."""
        ...


class Sensor(Protocol):
    """A connection that tells the state of a device. Methods raise DeviceError if there is no recent value."""

    def level(self, unit: str) -> float:
        """Return how full a store is. The user has said that the device gives this in `unit`."""
        ...

    def is_in_service(self) -> bool:
        """Return whether the device can follow instructions."""
        ...


def is_yes(text: str) -> bool:
    """Convert the text of a switch. Raises DeviceError."""
    word = text.strip().lower().removesuffix(".0")
    if word not in (*_YES, *_NO):
        raise DeviceError(f"{text.strip()[:40]!r} is none of {', '.join((*_YES, *_NO))}")
    return word in _YES


def host_and_port(address: str) -> tuple[str, int]:
    """Return the two parts of an address. Raises ValueError."""
    if not is_address(address):
        raise ValueError(f"{address!r} is not an address; give HOST:PORT, such as 127.0.0.1:1883")
    host, _, port = address.rpartition(":")
    return host, int(port)


def register_wh(text: str, unit: Unit) -> int:
    """Convert a register value from text to Wh. Raises DeviceError."""
    try:
        return int(Decimal(text.strip()) * _WH[unit])
    except InvalidOperation, ValueError, OverflowError:
        raise DeviceError(f"{text.strip()[:40]!r} is not a number") from None


def imported(module: str) -> Any:
    """Import a library from the optional `gateway` extra. Raises ConfigurationError if it is not installed."""
    try:
        return import_module(module)
    except ModuleNotFoundError as error:
        remedy = "run `pip install paho-mqtt pymodbus pysunspec2`"
        raise ConfigurationError(f"this connection needs the library {error.name}; {remedy}") from None
