"""Gives each Ray process of a test host the address of that host. Python imports a copy of this module at its start.

Ray's workers and agents otherwise look up the route to a public name server, even if their node has been given its
address. Ray has no setting for this on a machine that joins a cluster.
"""

from __future__ import annotations

import socket
import sys
from collections.abc import Sequence
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from types import ModuleType

_SERVICES = "ray._private.services"


def _own_address(address: str | None = None) -> str:
    """Return the address of this host from its /etc/hosts. It has only one, whichever `address` it wants to reach."""
    return socket.gethostbyname(socket.gethostname())


class _Loader(SourceFileLoader):
    def exec_module(self, module: ModuleType) -> None:
        super().exec_module(module)
        vars(module)["node_ip_address_from_perspective"] = _own_address


class _Finder:
    def find_spec(self, name: str, path: Sequence[str] | None, target: ModuleType | None = None) -> ModuleSpec | None:
        spec = PathFinder.find_spec(name, path) if name == _SERVICES else None
        if spec and spec.origin:
            spec.loader = _Loader(name, spec.origin)
        return spec


def install() -> None:
    """Change Ray as soon as this process imports it."""
    sys.meta_path.insert(0, _Finder())
