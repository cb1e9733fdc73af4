"""Finds free ports for nodes that are about to start."""

from __future__ import annotations

import errno
import random
import socket
from collections.abc import Iterator
from contextlib import ExitStack
from itertools import islice

_PORTS = range(20_000, 32_000)
"""These ports lie below the ephemeral range, which starts at 32768 on Linux and at 49152 in RFC 6335.
An ephemeral port would be unsafe: before the node starts, the system could give it to Ray or an outgoing connection.
"""


def free_ports(count: int, host: str = "127.0.0.1") -> list[int]:
    """Return free ports on a local address. Raises OSError if there are not enough."""
    with ExitStack() as held:
        ports = list(islice(_bound(held, host), count))
    if len(ports) < count:
        raise OSError(f"{host}: fewer than {count} ports are free from {_PORTS.start} to {_PORTS.stop - 1}")
    return ports


def _bound(held: ExitStack, host: str) -> Iterator[int]:
    for port in random.sample(_PORTS, len(_PORTS)):
        one = socket.socket()
        try:
            one.bind((host, port))
        except OSError as error:
            one.close()
            if error.errno != errno.EADDRINUSE:
                raise
            continue
        held.enter_context(one)
        yield port
