"""Adapters read meters and set devices: CSV files, a real MQTT broker, and a simulated inverter over Modbus TCP."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from pymodbus.client import ModbusTcpClient

from actors.cluster.machines.ports import free_ports
from gridaccord.member.gateway.adapters.adapter import DeviceError
from gridaccord.member.gateway.adapters.csv_file import CsvSettings
from gridaccord.member.gateway.adapters.mqtt import MqttSettings, MqttTopic
from gridaccord.member.gateway.adapters.sunspec import SunSpecSettings
from tests.gridaccord.member.gateway.mqtt_broker import broker, publish

ROOT = Path(__file__).resolve().parents[4]


def soon(call: Callable[[], int | None]) -> int | None:
    """Repeat a call until it succeeds."""
    deadline = time.monotonic() + 20
    while True:
        try:
            return call()
        except DeviceError:
            if time.monotonic() > deadline:
                raise
            time.sleep(0.05)


def test_a_csv_file_shows_its_last_complete_line(tmp_path: Path) -> None:
    file = tmp_path / "meter.csv"
    file.write_text("time,total,other\n1,5.25,x\n2,6.5,y\n3,9")
    assert CsvSettings(file=Path("meter.csv"), column="total", unit="kWh").connect(tmp_path).read() == 6500
    file.write_text("time,register\n" + "1,5\n" * 10_000 + "2,7\n")
    adapter = CsvSettings(file=Path("meter.csv")).connect(tmp_path)
    assert adapter.read() == 7
    os.utime(file, (time.time() - 100,) * 2)
    with pytest.raises(DeviceError, match="no line was added in the last 60 s"):
        adapter.read()


@pytest.mark.parametrize(
    ("content", "problem"),
    [("", "no line"), ("a,b\n", "no line"), ("a,b\n1,x\n", "'x' is not a finite"), ("a,b\n1\n", "2 cells")],
)
def test_a_csv_file_without_a_register_is_an_error(content: str, problem: str, tmp_path: Path) -> None:
    (tmp_path / "meter.csv").write_text(content)
    with pytest.raises(DeviceError, match=problem):
        CsvSettings(file=Path("meter.csv")).connect(tmp_path).read()


def test_set_points_are_added_to_a_csv_file(tmp_path: Path) -> None:
    adapter = CsvSettings(file=Path("power.csv")).connect(tmp_path)
    adapter.write(5)
    adapter.write(-7)
    header, *lines = (tmp_path / "power.csv").read_text().splitlines()
    assert header == "time_s,power_w"
    assert [line.split(",")[1] for line in lines] == ["5", "-7"]


def topic(folder: Path, port: int, name: str) -> MqttTopic:
    return MqttSettings.model_validate({"broker": {"address": f"127.0.0.1:{port}"}, "topic": name}).connect(folder)


def test_mqtt_reads_fresh_messages_only_and_survives_a_lost_broker(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (port,) = free_ports(1)
    with broker(tmp_path, port) as process:
        publish(port, "meter", "1", "--retain")
        meter, other, power, expired = (topic(tmp_path, port, name) for name in ("meter", "other", "power", "expired"))
        soon(lambda: power.write(5_000))
        assert soon(power.read) == 5_000
        with pytest.raises(DeviceError, match="no message within 60 s"):
            meter.read()
        publish(port, "meter", "12500")
        assert soon(meter.read) == 12_500
        process.send_signal(signal.SIGSTOP)
        with monkeypatch.context() as patch, pytest.raises(DeviceError, match="did not confirm"):
            patch.setattr("gridaccord.member.gateway.adapters.mqtt_broker._PUBLISHED_WITHIN_S", 0.2)
            expired.write(1)
    with broker(tmp_path, port):
        soon(lambda: power.write(7))
        publish(port, "other", "13")
        assert soon(other.read) == 13
        time.sleep(0.5)
        with pytest.raises(DeviceError, match="no message"):
            expired.read()  # A set point must not arrive after its time.


def test_mqtt_says_why_the_broker_refuses_a_connection(tmp_path: Path) -> None:
    (port,) = free_ports(1)
    with broker(tmp_path, port, is_open=False):
        adapter = topic(tmp_path, port, "x")
        problem = ""
        while "Not authorized" not in problem:
            with pytest.raises(DeviceError, match="the broker is not connected") as refused:
                adapter.write(1)
            problem = str(refused.value)


@pytest.fixture
def inverter(tmp_path: Path) -> Iterator[str]:
    """Run the example's inverter, and return its address."""
    address = f"127.0.0.1:{free_ports(1)[0]}"
    with (tmp_path / "log").open("w") as log:
        process = subprocess.Popen([sys.executable, ROOT / "examples/gateway/inverter.py", address], stdout=log)
        yield address
        process.kill()
        process.wait()


@pytest.mark.heavy
def test_an_inverter_is_read_and_limited_over_modbus(inverter: str, tmp_path: Path) -> None:
    adapter = SunSpecSettings(address=inverter).connect(tmp_path)
    first = soon(adapter.read)
    assert first is not None
    adapter.write(12_345_678)
    adapter.write(0)
    stopped = adapter.read()
    time.sleep(0.1)
    assert first <= stopped == adapter.read()
    with pytest.raises(DeviceError, match="cannot be set to -1 W"):
        adapter.write(-1)
    assert (tmp_path / "log").read_text().splitlines() == ["inverter set to 12,345 kW", "inverter set to 0 kW"]


@pytest.mark.slow
def test_an_inverter_without_an_energy_counter_does_not_read_as_zero(inverter: str, tmp_path: Path) -> None:
    adapter = SunSpecSettings(address=inverter).connect(tmp_path)
    assert soon(adapter.read)
    host, port = inverter.split(":")
    scale_factor, not_supported = 40_028, 0x8000
    client = ModbusTcpClient(host, port=int(port))
    with client:
        client.write_register(scale_factor, not_supported)
    with pytest.raises(DeviceError, match="scale factor -32768"):
        adapter.read()
