"""The level that a device reports, and whether it has failed: it says so, or its bills show that it did not deliver."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

from coordinator.interval.statements.schedules import scheduled_wh
from coordinator.node.services.alerts import Kind
from gridaccord.member.gateway.adapters.adapter import problem_of
from gridaccord.member.gateway.alerts import Alerts, when
from gridaccord.member.gateway.bidding.keys import BiddingSettings, OfferSettings
from gridaccord.member.gateway.bidding.market import Market

POLL_S = 5
_DELIVERED_SHARE = 0.1
"""A unit has failed if it delivers less than this share of its schedule."""
_TELLING_SHARE = 0.02
_TELLING_WH = 20
"""A schedule tells nothing about a failure if it is below this share of the offer, or below this energy."""


class Polled[T]:
    """The last value that a device has given, and its time."""

    def __init__(self, read: Callable[[], T]) -> None:
        self._read = read
        self.value: T | None = None
        self.time_s = time.time()
        self.problem = ""

    async def poll(self) -> None:
        try:
            self.value = await asyncio.to_thread(self._read)
        except Exception as error:
            self.problem = problem_of(error)
        else:
            self.time_s = time.time()
            self.problem = ""


class Reports:
    """The state of one device. Raises ConfigurationError if a library is missing."""

    def __init__(self, name: str, device: BiddingSettings, folder: Path, alerts: Alerts) -> None:
        self._name = name
        self._alerts = alerts
        self._retry_s = (device.offer or OfferSettings()).retry_s
        self._comes_and_goes = bool(device.store and device.store.ready)
        self._in_service = Polled(device.in_service.connect(folder).is_in_service) if device.in_service else None
        self.level_wh: Polled[float] | None = None
        if device.level and device.store:
            self.level_wh = Polled(
                partial(device.level.read_wh, device.level.connect(folder), device.store.capacity_wh)
            )
        self._judged_from_s = time.time()
        """Bills before this time tell nothing: the gateway was off, or the device has been repaired since."""
        self.is_out = False

    @property
    def has_sensors(self) -> bool:
        return bool(self._in_service or self.level_wh)

    @property
    def has_failed(self) -> bool:
        """Whether the device is out, and is not just a vehicle on a trip."""
        return self.is_out and not self._comes_and_goes

    @property
    def _says_out(self) -> bool:
        return self._in_service is not None and self._in_service.value is False

    async def poll(self, patience_s: float) -> None:
        """Read the device, and report the values that it has not given for `patience_s`."""
        if self._says_out:
            self._judged_from_s = time.time()
        for kind, key, sensor in ((Kind.UNIT, "in_service", self._in_service), (Kind.LEVEL, "level", self.level_wh)):
            if sensor is None:
                continue
            await sensor.poll()
            is_stale = sensor.problem and time.time() >= sensor.time_s + patience_s
            if is_stale and not (kind is Kind.LEVEL and self._says_out):
                problem = f"{self._name} has not reported `{key}` since {when(sensor.time_s)} ({sensor.problem})"
                remedy = (
                    "check the device and its connection; until then, offers rest on its last report and its schedules"
                )
                self._alerts.report(kind, f"{self._name}.{key}", problem, remedy)
            else:
                self._alerts.clear(kind, f"{self._name}.{key}")

    def judge(self, market: Market, uncertain_w: int) -> None:
        """Set `is_out`. The weather alone may keep a unit from delivering a schedule of up to `uncertain_w`."""
        missed_s = None if self._says_out else self._missed_until_s(market, uncertain_w)
        self.is_out = self._says_out or missed_s is not None
        if missed_s is not None:
            problem = f"{self._name} did not deliver its schedule before {when(missed_s)}, and is not offered"
            remedy = (
                f"check it and its meter; it is tried again at {when(missed_s + self._retry_s)}, or after a restart"
            )
            self._alerts.report(Kind.UNIT, self._name, problem, f"{remedy} of the gateway")
        elif self.has_failed:
            problem = f"{self._name} reports that it is out of service, and is not offered"
            self._alerts.report(Kind.UNIT, self._name, problem, "repair it; it is offered again as soon as it is back")
        else:
            self._alerts.clear(Kind.UNIT, self._name)

    def _missed_until_s(self, market: Market, uncertain_w: int) -> int | None:
        """Return the end of the last interval with a telling bill, if the unit did not deliver in it."""
        for interval in market.earlier(min(self._retry_s, market.interval.start_s - self._judged_from_s)):
            billed = market.region.position(interval, self._name)
            if billed is None or not billed.version or billed.substituted or billed.estimated_wh:
                continue
            due_wh = scheduled_wh(billed.power_w, interval.duration_s)
            if due_wh >= _TELLING_WH and billed.power_w > max(uncertain_w, _TELLING_SHARE * billed.available_w):
                return interval.end_s if billed.metered_wh < _DELIVERED_SHARE * due_wh else None
        return None
