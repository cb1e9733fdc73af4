"""Keeps the devices behind a connection within its export and import limit.

The limits bound the net flow at the connection. If a meter measures that flow, an inverter may also cover what the site
uses itself, and a battery may charge only with what the other loads leave.
"""

from __future__ import annotations

import asyncio
import time
from collections import deque
from collections.abc import Mapping
from pathlib import Path
from typing import NamedTuple

from coordinator.interval.statements.connection_limits import ConnectionLimit, LimitRules
from coordinator.node.setup.log import Log
from gridaccord.member.gateway.adapters.adapter import Adapter, problem_of
from gridaccord.member.gateway.adapters.sunspec import Inverter
from gridaccord.member.gateway.controlled import Controlled
from gridaccord.member.gateway.settings import ConnectionSettings

_DEAD_BAND = 50
"""A device that follows a meter gets more power only in steps of this fraction of its range, to spare its memory."""
_LAG_S = 7.0
"""The oldest moment that a measured power may show: five seconds ago, and a margin for reading and setting."""


class Flow(NamedTuple):
    """The measured net injection of a connection, and that of each controlled device behind it."""

    net_w: int
    device_w: Mapping[str, int]


class FlowEstimator:
    """Estimates the present flow of a connection from measurements of unknown age.

    A late meter shows the uncontrolled power plus an earlier power of the devices. Their recent powers therefore bound
    the uncontrolled power. The estimate moves only as far as these bounds force it to. So a change of the load counts
    at once, but the echo of a new set point never does, and the control cannot swing.
    """

    def __init__(self) -> None:
        self._recent: deque[tuple[float, int]] = deque()
        """Times in s, each with the total power in W that the devices had or were about to have."""
        self._setpoints_w: Mapping[str, int] = {}
        self._uncontrolled_w = 0

    def present(self, measured: Flow, setpoints_w: Mapping[str, int], now_s: float) -> Flow:
        """Take a measurement and the devices' last set points. Return the flow as a meter without lag would show it."""
        while self._recent and not 0 <= now_s - self._recent[0][0] <= _LAG_S:
            self._recent.popleft()
        devices_w = sum(measured.device_w.values())
        # A device may report its power late too, so it may have reached a new set point already.
        changes_w = sum(power_w - self._setpoints_w.get(name, power_w) for name, power_w in setpoints_w.items())
        if self._recent and changes_w:
            self._recent.append((now_s, self._recent[-1][1] + changes_w))
        self._setpoints_w = setpoints_w
        self._recent.append((now_s, devices_w))
        bounds_w = [measured.net_w - power_w for _, power_w in self._recent]
        self._uncontrolled_w = min(max(self._uncontrolled_w, min(bounds_w)), max(bounds_w))
        return measured._replace(net_w=self._uncontrolled_w + devices_w)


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


def limited_w(
    limit: ConnectionLimit, devices: Mapping[str, Controlled], wanted_w: Mapping[str, int], flow: Flow | None = None
) -> dict[str, int]:
    """Return the power to set at each of a connection's devices."""
    allowed_w = within(limit, {name: wanted_w[name] for name in devices}, flow)
    for name, device in devices.items():
        control, power_w, last_w = device.control, allowed_w[name], device.power_w
        if flow and last_w and power_w != wanted_w[name] and last_w * power_w > 0:
            is_small_rise = 0 < abs(power_w) - abs(last_w) < (control.highest_w - control.lowest_w) // _DEAD_BAND
            power_w = last_w if is_small_rise else power_w
        allowed_w[name] = min(max(power_w, control.lowest_w), control.highest_w)
    return allowed_w


class Site:
    """A connection that the configuration lists. `floors` are its limits until the first ones arrive.

    `devices` follow no schedule, and `outputs` get the value of a limit. Their keys are their names in the log.
    """

    def __init__(self, resource: str, settings: ConnectionSettings, rules: LimitRules, folder: Path) -> None:
        """Raises ConfigurationError if a library is missing."""
        self.floors = ConnectionLimit((resource,), rules.export_floor_w, rules.import_floor_w)
        self._fields = {f"{resource} {key}": key for key in settings.outputs}
        self.devices, self.outputs = (
            {name: Controlled(one, one.connect(folder)) for name, one in controls}
            for controls in (
                ((f"{resource}: {key}", one) for key, one in settings.devices.items()),
                ((name, settings.outputs[key].control) for name, key in self._fields.items()),
            )
        )
        self._meter = settings.meter.sunspec.connect(folder) if settings.meter else None
        self._sign = -1 if settings.meter and settings.meter.positive == "import" else 1
        self._problems: dict[str, str] = {}
        self._estimator = FlowEstimator()

    @property
    def full_w(self) -> dict[str, int]:
        """The power of each of `devices` if nothing limits it."""
        return {name: one.control.highest_w or one.control.lowest_w for name, one in self.devices.items()}

    def output_w(self, limit: ConnectionLimit) -> dict[str, int]:
        """Return the value of each output."""
        return {name: getattr(limit, key) for name, key in self._fields.items()}

    async def flow(self, devices: Mapping[str, Controlled], log: Log) -> Flow | None:
        """Read the meter and these devices. Return None without a meter that answers.

        A silent device counts as idle. Any power that it has then counts against its own room, which is safe.
        If it takes no set point either, it is not asked until it does, because the measurement would age meanwhile.
        """
        if self._meter is None:
            return None
        asked = {name: one.adapter for name, one in devices.items() if not (one.problem and name in self._problems)}
        sources = {f"{self.floors.name} meter": self._meter, **asked}
        net_w, *device_w = await asyncio.gather(*(self._power_w(name, one, log) for name, one in sources.items()))
        own_w = dict.fromkeys(devices, 0) | {name: power_w or 0 for name, power_w in zip(asked, device_w, strict=True)}
        if net_w is None:
            return None
        setpoints_w = {name: device.wanted_w for name, device in devices.items()}
        return self._estimator.present(Flow(self._sign * net_w, own_w), setpoints_w, time.time())

    async def _power_w(self, name: str, source: Adapter, log: Log) -> int | None:
        try:
            power_w = await asyncio.to_thread(source.power_w) if isinstance(source, Inverter) else None
        except Exception as error:
            if self._problems.get(name) != problem_of(error):
                log.warning("power not read", resource=name, reason=problem_of(error))
            self._problems[name] = problem_of(error)
            return None
        self._problems.pop(name, None)
        return power_w
