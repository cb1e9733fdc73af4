"""A device whose power the gateway sets."""

from __future__ import annotations

from dataclasses import dataclass, field
from threading import Lock

from gridaccord.member.gateway.adapters.adapter import Adapter
from gridaccord.member.gateway.adapters.connections import Control

REACTIVE = " (reactive)"
"""A resource's reactive power is controlled like another device, whose name has this suffix. Its powers are in var."""


@dataclass(slots=True)
class Controlled:
    """A device, and the last power that it has confirmed."""

    control: Control
    adapter: Adapter
    power_w: int | None = None
    written_s: float = 0.0
    problem: str = ""
    wanted_w: int = 0
    _writing: Lock = field(default_factory=Lock, compare=False)

    def write(self) -> None:
        """Send `wanted_w`. A thread outlives its cancelled task, and must not overwrite a later set point."""
        with self._writing:
            self.adapter.write(self.wanted_w)
