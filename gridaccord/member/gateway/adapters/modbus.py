"""Reads and writes the registers of devices over Modbus TCP.

A connection lasts for one reading or one set point. So no device can close it while it is idle, and the number of open
sockets does not grow with the number of devices. The MQTT library waits with `select`, which fails once a process has
1,024 open files.
"""

from __future__ import annotations

import socket
import struct
import time
from collections.abc import Callable
from contextlib import suppress
from functools import cache
from threading import Lock
from typing import Any

from gridaccord.member.gateway.adapters.adapter import DeviceError, host_and_port, imported

READ_MAX = 125
"""The most registers that one request can read."""
_TIMEOUT_S = 3.0
_PROBE_S = 0.5
_ILLEGAL_FUNCTION = 1
_EXCEPTIONS = {
    _ILLEGAL_FUNCTION: "illegal function",
    2: "illegal data address",
    3: "illegal data value",
    4: "device failure",
    6: "device busy",
    10: "no path to this device_id",
    11: "no answer from this device_id",
}


class Refused(DeviceError):
    """The device has answered with a Modbus exception."""


class _UnknownFunction(Refused):
    """The device lacks the Modbus function of the request."""


class Unanswered(DeviceError):
    """The connection broke, or the device did not answer in time."""


class Registers:
    """The registers of one device, during one connection. Methods raise Refused or Unanswered."""

    def __init__(self, client: Any, device_id: int) -> None:
        self._client = client
        self._device_id = device_id

    def read(self, address: int, count: int, *, is_input: bool = False) -> bytes:
        """Return two bytes for each holding register, or for each input register."""
        method = self._client.read_input_registers if is_input else self._client.read_holding_registers
        values = self._call(method, address, count=count).registers
        if len(values) != count:
            raise Unanswered(f"register {address}: the answer has {len(values)} registers instead of {count}")
        return struct.pack(f">{count}H", *values)

    def write(self, address: int, data: bytes) -> None:
        """Write consecutive registers in one request."""
        values = list(struct.unpack(f">{len(data) // 2}H", data))
        if len(values) == 1:
            # Some devices know only function 6 for one register. Those before SunSpec 1.2 may know only function 16.
            with suppress(_UnknownFunction):
                self._call(self._client.write_register, address, value=values[0])
                return
        self._call(self._client.write_registers, address, values=values)

    def _call(self, method: Callable[..., Any], address: int, **arguments: object) -> Any:
        errors = imported("pymodbus.exceptions")
        try:
            reply = method(address, device_id=self._device_id, **arguments)
        except errors.ConnectionException, OSError:
            self._client.close()
            raise Unanswered("the device closed the connection; check whether another client is using it") from None
        except errors.ModbusException:
            raise Unanswered(f"no answer within {_TIMEOUT_S:g} s; check device_id") from None
        if reply.isError():
            code = reply.exception_code
            kind = _UnknownFunction if code == _ILLEGAL_FUNCTION else Refused
            raise kind(f"register {address}: {_EXCEPTIONS.get(code, 'refused')} (Modbus exception {code})")
        return reply


class Endpoint:
    """One HOST:PORT. The devices behind it take turns, because many endpoints accept only one connection."""

    def __init__(self, address: str) -> None:
        self._host, self._port = host_and_port(address)
        self._new_client = imported("pymodbus.client").ModbusTcpClient
        self._turn = Lock()
        self._failed_s, self._failure = -float("inf"), ""

    def exchange[T](self, device_id: int, work: Callable[[Registers], T]) -> T:
        """Do some work on a new connection, and once more if that connection fails. Raises DeviceError."""
        asked_s = time.monotonic()
        with self._turn:
            if self._failed_s > asked_s:  # Otherwise each device behind a dead endpoint would wait for its own timeout.
                raise DeviceError(self._failure)
            with suppress(Unanswered):
                return self._attempt(device_id, work)
            return self._attempt(device_id, work)

    def _attempt[T](self, device_id: int, work: Callable[[Registers], T]) -> T:
        client = self._new_client(self._host, port=self._port, timeout=_TIMEOUT_S, retries=0)
        if not client.connect():
            self._failure = f"no connection: {self._obstacle()}"
            self._failed_s = time.monotonic()
            raise DeviceError(self._failure)
        with client:
            return work(Registers(client, device_id))

    def _obstacle(self) -> str:
        """Return why a connection fails, which the library does not say."""
        try:
            socket.create_connection((self._host, self._port), _PROBE_S).close()
        except OSError as error:
            return str(error.strerror or error)
        return "the device was busy"


endpoint = cache(Endpoint)
