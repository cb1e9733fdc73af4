"""Devices obey proven instructions within their limits, and are in their safe state otherwise."""

from __future__ import annotations

import asyncio
import io
import time
from dataclasses import dataclass, field, replace
from pathlib import Path
from threading import Event
from types import SimpleNamespace

import pytest

from actors.fleet.fleet import Fleet
from actors.fleet.orders import DispatchOrder
from coordinator.interval.chain.region import RegionIntervals
from coordinator.node.setup.log import Log
from gridaccord.member.gateway.adapters.adapter import DeviceError, Unsteerable
from gridaccord.member.gateway.adapters.connections import Control
from gridaccord.member.gateway.adapters.csv_file import CsvSettings
from gridaccord.member.gateway.alerts import Alerts, when
from gridaccord.member.gateway.clock_watch import ClockWatch
from gridaccord.member.gateway.dispatch import Controlled, Dispatching
from gridaccord.member.gateway.gateway import controlled_devices
from gridaccord.member.gateway.settings import DeviceSettings, GatewaySettings
from gridaccord.member.gateway.store import Store
from tests.actors.fleet.support import Region, plan

UNIT, POWER_W = "unit-1", 3_000_000


@dataclass
class Device:
    """Remembers the power that it was set to."""

    set_w: list[int] = field(default_factory=list)
    is_lost: bool = False

    def read(self) -> int:
        return 0

    def write(self, power_w: int) -> None:
        if self.is_lost:
            raise DeviceError("no answer")
        self.set_w.append(power_w)


class Site:
    """A unit that can inject up to 5 MW, and is switched off in its safe state."""

    def __init__(self, folder: Path) -> None:
        made = plan()
        self.region, self.fleet = Region(made), Fleet.make(made, Region(made).chain.genesis)
        self.parameters = RegionIntervals.of(self.region.chain.state.view).parameters
        control = Control(csv=CsvSettings(file=Path("x")), lowest_w=0, highest_w=5_000_000, safe_w=0)
        self.device, self.log = Device(), io.StringIO()
        controlled = {UNIT: Controlled(control, self.device)}
        store = Store(folder / "gateway.sqlite")
        self.alerts = Alerts()
        self.last_block_s = 0.0
        clock = ClockWatch(lambda: self.last_block_s, self.alerts)
        self.dispatching = Dispatching(
            controlled, self.parameters, self.region.chain.genesis, store, alerts=self.alerts, clock=clock
        )

    def order(self, power_w: int) -> DispatchOrder:
        """Let the region schedule the first interval, and return the instruction to the unit."""
        order = self.region.schedule([self.fleet], {UNIT: power_w})
        return replace(order, instructions=tuple(one for one in order.instructions if one.resource == UNIT))

    def control(self, monkeypatch: pytest.MonkeyPatch, interval: int) -> None:
        """Control the device at a time in the middle of an interval."""
        time_s = self.parameters.opens_s + (interval + 0.5) * self.parameters.duration_s
        monkeypatch.setattr(time, "time", lambda: time_s)
        asyncio.run(self.dispatching.control(Log(self.log)))


@pytest.fixture
def site(tmp_path: Path) -> Site:
    return Site(tmp_path)


def test_an_instruction_is_obeyed_in_its_interval_only(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    site.dispatching.accept(site.order(POWER_W), Log(site.log))
    for interval in (-1, 0, 0, 1):
        site.control(monkeypatch, interval)
    assert site.device.set_w == [0, POWER_W, 0]


def test_the_instruction_of_a_promoted_mirror_replaces_one_from_a_dropped_block(site, monkeypatch, tmp_path):
    (tmp_path / "old").mkdir()
    for history, power_w in ((Site(tmp_path / "old"), 1_000_000), (site, POWER_W)):
        site.dispatching.accept(history.order(power_w), Log(site.log))
        site.control(monkeypatch, 0)
    assert site.device.set_w == [1_000_000, POWER_W]


def test_a_clock_that_is_behind_revives_no_instruction(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    site.dispatching.accept(site.order(POWER_W), Log(site.log))
    site.last_block_s = site.parameters.opens_s + 8 * site.parameters.duration_s
    for interval in (8, 0):
        site.control(monkeypatch, interval)
    asyncio.run(site.dispatching.hand_over(Log(site.log)))
    assert set(site.device.set_w) == {0}
    assert [alert.kind for alert in site.alerts.current] == ["clock"]
    site.control(monkeypatch, 8)
    assert not site.alerts.current


def test_an_instruction_beyond_the_device_s_limits_is_refused(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    site.dispatching.accept(site.order(6_000_000), Log(site.log))
    site.control(monkeypatch, 0)
    assert site.device.set_w == [0]
    assert "the limits are 0 to 5000000 W" in site.log.getvalue()


def test_an_instruction_without_a_proof_is_refused(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    order = site.order(POWER_W)
    (instruction,) = order.instructions
    changed = replace(instruction, leaf=instruction.leaf[:-1] + bytes([instruction.leaf[-1] ^ 1]))
    site.dispatching.accept(replace(order, instructions=(changed,)), Log(site.log))
    site.dispatching.accept(replace(order, proof=order.proof[:-1]), Log(site.log))
    site.control(monkeypatch, 0)
    assert site.device.set_w == [0]
    assert site.log.getvalue().count("instructions refused") == 2


def test_a_lost_device_is_set_when_it_is_back(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    site.dispatching.accept(site.order(POWER_W), Log(site.log))
    site.device.is_lost = True
    site.control(monkeypatch, 0)
    site.device.is_lost = False
    site.control(monkeypatch, 0)
    assert site.device.set_w == [POWER_W]
    assert '"device not set"' in site.log.getvalue()
    asyncio.run(site.dispatching.stop(Log(site.log)))
    assert site.device.set_w == [POWER_W, 0]


def alerts_at(site, monkeypatch, later_s):
    """Control the device some seconds after the market has opened, and return the texts of the alerts."""
    monkeypatch.setattr(time, "time", lambda: site.parameters.opens_s + later_s)
    asyncio.run(site.dispatching.control(Log(site.log)))
    return [alert.text for alert in site.alerts.current]


def test_a_device_that_takes_no_set_point_for_a_minute_raises_an_alert_until_it_is_back(site, monkeypatch):
    site.device.is_lost = True
    assert alerts_at(site, monkeypatch, 0) == alerts_at(site, monkeypatch, 59) == []
    (text,) = alerts_at(site, monkeypatch, 60)
    assert f"no set point reaches {UNIT} (since {when(site.parameters.opens_s)}, no answer)" in text
    site.device.is_lost = False
    assert alerts_at(site, monkeypatch, 61) == []
    site.dispatching.accept(site.order(POWER_W), Log(site.log))
    site.device.is_lost = True
    assert alerts_at(site, monkeypatch, 62) == alerts_at(site, monkeypatch, 121) == [], "the minute begins anew"
    assert len(alerts_at(site, monkeypatch, 122)) == 1


def test_devices_behind_one_lost_connection_share_an_alert(site, monkeypatch, tmp_path):
    devices = {f"pump-{number}": Controlled(Control(**ACTIVE), Device(is_lost=True)) for number in range(7)}
    store = Store(tmp_path / "other.sqlite")
    site.dispatching = Dispatching(devices, site.parameters, site.region.chain.genesis, store, alerts=site.alerts)
    alerts_at(site, monkeypatch, 0)
    (text,) = alerts_at(site, monkeypatch, 60)
    assert "pump-0, pump-1, pump-2, pump-3, pump-4 and 2 more" in text


def test_a_device_that_cannot_be_steered_raises_one_alert_at_once(site, monkeypatch):
    def refuse(power_w):
        raise Unsteerable("leave out revert_s")

    site.device.write = refuse
    for later_s in (0, 60):
        assert alerts_at(site, monkeypatch, later_s) == [f"{UNIT} cannot be steered: leave out revert_s"]
    del site.device.write
    assert alerts_at(site, monkeypatch, 61) == []


@pytest.mark.slow
def test_the_safe_state_comes_last_if_the_gateway_stops_during_a_write(site, monkeypatch):
    log, write, is_writing = Log(site.log), site.device.write, Event()
    site.control(monkeypatch, 0)
    site.dispatching.accept(site.order(POWER_W), log)
    failures = [DeviceError("busy")]

    def slow_and_unreliable(power_w):
        is_writing.set()
        if power_w:
            time.sleep(0.2)
        elif failures:
            raise failures.pop()
        write(power_w)

    async def interrupt():
        controlling = asyncio.create_task(site.dispatching.control(log))
        await asyncio.to_thread(is_writing.wait)
        controlling.cancel()
        await site.dispatching.stop(log)

    site.device.write = slow_and_unreliable
    asyncio.run(interrupt())
    assert site.device.set_w == [0, POWER_W, 0]


def test_a_silent_device_does_not_keep_another_at_its_old_set_point(site, monkeypatch, tmp_path):
    log, timed_out, asked_w = Log(site.log), Event(), []

    def hang(power_w):
        asked_w.append(power_w)
        timed_out.wait(10)
        raise DeviceError("no answer")

    control = Control(**ACTIVE)
    devices = {UNIT: Controlled(control, site.device), "silent": Controlled(control, SimpleNamespace(write=hang))}
    store = Store(tmp_path / "other.sqlite")
    dispatching = Dispatching(devices, site.parameters, site.region.chain.genesis, store, patience_s=0.01)
    dispatching.accept(site.order(POWER_W), log)

    async def cross_the_boundary():
        for later_s, power_w in ((-1, 0), (0, POWER_W)):
            monkeypatch.setattr(time, "time", lambda later_s=later_s: site.parameters.opens_s + later_s)
            while devices[UNIT].power_w != power_w:
                await dispatching.control(log)
                await asyncio.sleep(0.01)
        problem = devices["silent"].problem
        timed_out.set()
        return problem

    assert not asyncio.run(cross_the_boundary()), "the first write to the silent device is still under way"
    assert (site.device.set_w, asked_w) == ([0, POWER_W], [0])


ACTIVE = {"csv": {"file": "p.csv"}, "lowest_w": 0, "highest_w": POWER_W, "safe_w": 0}
REACTIVE = {"csv": {"file": "q.csv"}, "lowest_var": -900, "highest_var": 900}


@pytest.mark.parametrize(
    ("reactive", "written", "alerted"),
    [
        (REACTIVE, ["reactive_var", "0", "-700", "0"], 0),
        (REACTIVE | {"lowest_var": -600}, ["reactive_var", "0"], 1),
        (None, [], 1),
    ],
)
def test_a_reactive_set_point_is_passed_on_or_raises_an_alert(site, monkeypatch, tmp_path, reactive, written, alerted):
    settings = GatewaySettings(home="home", chain="town", devices={UNIT: {"control": ACTIVE, "reactive": reactive}})
    controlled, _ = controlled_devices(settings, tmp_path, None)
    alerts = Alerts()
    store = Store(tmp_path / "other.sqlite")
    site.dispatching = Dispatching(controlled, site.parameters, site.region.chain.genesis, store, alerts=alerts)
    assert list(site.dispatching.resources) == [UNIT]
    site.dispatching.accept(
        site.region.schedule([site.fleet], {UNIT: POWER_W}, reactive_var={UNIT: -700}), Log(site.log)
    )
    for interval in (-1, 0, 1):
        site.control(monkeypatch, interval)
    columns = {file.name: [line.split(",")[1] for line in file.read_text().split()] for file in tmp_path.glob("*.csv")}
    assert columns["p.csv"] == ["power_w", "0", str(POWER_W), "0"]
    assert columns.get("q.csv", []) == written
    assert sum("-700 var" in alert.text for alert in alerts.current) == alerted


@pytest.mark.parametrize(
    ("change", "remedy"),
    [
        ({"csv": ACTIVE["csv"]}, "its own file"),
        ({"csv": None, "sunspec": {"address": "127.0.0.1:502"}}, "give `positive"),
    ],
)
def test_a_reactive_set_point_that_could_be_misread_is_refused(change, remedy):
    with pytest.raises(ValueError, match=remedy):
        DeviceSettings(control=ACTIVE, reactive=REACTIVE | change)
