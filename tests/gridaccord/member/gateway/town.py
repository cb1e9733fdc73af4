"""A town on one bus, for a gateway's bidders: the entries of its chain, a clock, and a merit order as its market."""

import asyncio
import io
import os
import time
from contextlib import nullcontext
from dataclasses import replace

from coordinator.extensions.day_ahead.books import (
    DERATE_KEY,
    INSTRUCTIONS_KEY,
    MODEL_KEY,
    PLAN_KEY,
    DayAhead,
    Instructions,
)
from coordinator.interval.chain.region import RegionIntervals, books
from coordinator.interval.chain.region_records import Parameters, Position, Resource
from coordinator.interval.statements.topics import Interval, Step, Topic
from coordinator.ledger.formats.records import PROTOCOL, Protocol
from coordinator.ledger.formats.state_tree import tree_of
from coordinator.ledger.machine.versions import NEWEST_VERSION
from coordinator.ledger.machine.view import View
from coordinator.market.fixed_point import PRICE_BITS
from coordinator.node.setup.log import Log
from gridaccord.member.gateway.alerts import Alerts
from gridaccord.member.gateway.bidding.bidding import Bidding
from gridaccord.member.gateway.settings import DeviceSettings

OPENS_S = 1_893_456_000
KINDS = {
    "load-square": "load",
    "storage-bat": "battery",
    "unit-engine": "gas",
    "unit-hydro": "hydro",
    "unit-solar": "solar",
}


def write_files(folder, files):
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)


def hourly(powers_mw, first=0):
    return "start_s,power MW\n" + "".join(f"{OPENS_S + 3600 * hour},{mw}\n" for hour, mw in enumerate(powers_mw, first))


def merit_order(curves):
    """Return the power of each resource, and the price in micro-units."""
    power_w = {name: curve.fixed_w for name, curve in curves.items()}
    steps = sorted((price, name, width_w) for name, curve in curves.items() for width_w, price in curve.steps)
    assert sum(power_w.values()) <= 0, "fixed power is curtailed"
    for price, name, width_w in steps:
        power_w[name] += min(width_w, -sum(power_w.values()))
        if not sum(power_w.values()):
            return power_w, price
    raise AssertionError("demand is shed")


class Town:
    """Stands in for a `RegionLedger`. The clock is halfway through the interval before the offered one."""

    def __init__(self, folder, monkeypatch, duration_s=3600):
        self.folder = folder
        self.interval = Interval(OPENS_S, duration_s)
        self.parameters = Parameters("EUR", bytes(32), "", "alpha", OPENS_S, duration_s, 0, 0, 96, 0)
        self._view = View(tree_of([]))
        self._view.put(PROTOCOL, Protocol(*[NEWEST_VERSION] * 3).encode())
        self._region = RegionIntervals.of(self._view)
        self._day_ahead = DayAhead.of(self._view).records
        self._region.records.put(books.PARAMETERS_KEY, self.parameters.encode())
        for name, kind in KINDS.items():
            self._region.records.put(books.RESOURCE_KEY + name.encode(), Resource("square", "alpha", kind).encode())
        self.resources = self._region.resources
        monkeypatch.setattr(time, "time", lambda: self.interval.start_s - duration_s / 2)

    def view(self):
        return nullcontext(self._view)

    def register(self, planned):
        for name, models in planned.models.singles().items():
            self._day_ahead.put(MODEL_KEY + name.encode(), models.encode())

    def set_plan(self, planned):
        self.register(planned)
        self._day_ahead.put(PLAN_KEY + planned.day.encode(), planned.encode())

    def instruct(self, day, *instructions):
        self._day_ahead.put(INSTRUCTIONS_KEY + day.encode(), Instructions(instructions).encode())

    def declare(self, derate):
        planned = DayAhead(self._day_ahead).plan_at(derate.start_s)
        key = planned.day.encode() + derate.start_s.to_bytes(8) + planned.names.index(derate.resource).to_bytes(4)
        self._day_ahead.put(DERATE_KEY + key, derate.available_w.to_bytes(8))

    def start(self, devices, store=None):
        self._alerts = Alerts()
        settings = {name: DeviceSettings.model_validate(device) for name, device in devices.items()}
        self.bidding = Bidding(settings, self.folder, self, "alpha", self._alerts, store)

    def report(self, file, value):
        (self.folder / file).write_text(f"value\n{value}\n")
        os.utime(self.folder / file, (time.time(), time.time()))

    @property
    def alerts(self):
        return {alert.subject: alert.text for alert in self._alerts.current}

    def offers(self):
        asyncio.run(self.bidding.read_devices(Log(io.StringIO())))
        with self.bidding.market(self.interval) as market:
            self.bidding.observe(market)
            return dict(asyncio.run(self.bidding.offers(market)).curves)

    def clear(self, undelivered=()):
        """Schedule and bill the next interval. Return the powers, and keep the price."""
        power_w, price = merit_order(self.offers())
        self.price = price / 1e6
        for name, scheduled_w in power_w.items():
            metered_wh = 0 if name in undelivered else scheduled_w * self.interval.duration_s // 3600
            row = Position(scheduled_w, price << PRICE_BITS, "alpha", version=1, metered_wh=metered_wh)
            self._region.records.put(books.SCHEDULE_KEY + self.interval.encode() + name.encode(), row.encode())
        self._region.records.put(books.SCHEDULED_KEY, Topic(self.interval, Step.SCHEDULE).encode())
        self.skip()
        return power_w

    def skip(self, count=1):
        self.interval = replace(self.interval, start_s=self.interval.start_s + count * self.interval.duration_s)
