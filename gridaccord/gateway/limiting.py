"""Keeps the devices behind a connection within its export and import limit.

The limits bound the net flow at the connection. If a meter measures that flow, an inverter may also cover what the site
uses itself, and a battery may charge only with what the other loads leave.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

from coordinator.interval.statements.connection_limits import ConnectionLimit
from gridaccord.gateway.adapters.sunspec import Inverter


class Flow(NamedTuple):
    """The measured net injection of a connection, and that of each controlled device behind it."""

    net_w: int
    device_w: Mapping[str, int]


@dataclass(slots=True)
class Site:
    """What a gateway has at a connection, besides the controls of resources. All are named as in the log.

    `before` are the limits until the first ones arrive. `devices` follow no schedule. `outputs` maps a field of the
    limits to the receiver of its value. `meter` shows a net injection with the `sign`.
    """

    before: ConnectionLimit
    devices: tuple[str, ...] = ()
    outputs: Mapping[str, str] = field(default_factory=dict)
    meter: Inverter | None = None
    sign: int = 1
    problem: str = ""


def within(limit: ConnectionLimit, wanted_w: Mapping[str, int], flow: Flow | None = None) -> dict[str, int]:
    """Return the power of each device. The devices that push the flow beyond a limit are cut by the same share.

    Without a measured `flow`, nothing else at the connection counts.
    """
    allowed_w = dict(wanted_w)
    for sign, room_w in ((1, limit.export_w), (-1, limit.import_w)):
        pushing_w = {name: sign * power_w for name, power_w in wanted_w.items() if sign * power_w > 0}
        others_w = 0 if flow is None else flow.net_w - sum(flow.device_w[name] for name in pushing_w)
        left_w, total_w = max(room_w - sign * others_w, 0), sum(pushing_w.values())
        if total_w > left_w:
            allowed_w |= {name: sign * (power_w * left_w // total_w) for name, power_w in pushing_w.items()}
    return allowed_w
