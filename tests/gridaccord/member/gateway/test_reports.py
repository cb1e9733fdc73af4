"""Devices report their level and their state, and a gateway reports its alerts to its node."""

import struct
from datetime import UTC, datetime, timedelta

import pytest

from coordinator.node.services.alerts import Kind
from coordinator.node.services.gateway_alerts import ALERTS_FILE, gateway_alerts
from gridaccord.member.gateway.adapters.adapter import DeviceError
from gridaccord.member.gateway.adapters.reports import LevelReport, Report
from gridaccord.member.gateway.alerts import Alerts
from tests.gridaccord.member.gateway.sunspec_device import device


def level_wh(folder, **keys):
    report = LevelReport.model_validate(keys)
    return report.read_wh(report.connect(folder), 10_000)


@pytest.mark.parametrize(
    "model",
    [
        {"ID": 713, "SoC": 425, "Pct_SF": -1},
        {"ID": 802, "SoC": 425, "SoC_SF": -1},
        {"ID": 124, "ChaState": 4250, "ChaState_SF": -2},
    ],
)
def test_each_storage_model_of_sunspec_gives_the_level(tmp_path, model):
    with device(model) as battery:
        assert level_wh(tmp_path, sunspec={"address": battery.address}) == 4250


@pytest.mark.parametrize(
    ("model", "is_in_service"),
    [
        ({"ID": 701, "InvSt": 6}, False),
        ({"ID": 701, "InvSt": 7}, True),
        ({"ID": 701, "InvSt": 7, "ConnSt": 0}, False),
        ({"ID": 701, "InvSt": 1, "ConnSt": 0}, True),
        ({"ID": 701, "InvSt": 3, "ConnSt": 1}, True),
        ({"ID": 713, "Sta": 2}, False),
        ({"ID": 713, "Sta": 1}, True),
        ({"ID": 802, "State": 1}, False),
        ({"ID": 103, "St": 7}, False),
        ({"ID": 103, "St": 2}, True),
    ],
)
def test_only_a_fault_takes_an_inverter_out_of_service(tmp_path, model, is_in_service):
    with device(model) as inverter:
        assert Report(sunspec={"address": inverter.address}).connect(tmp_path).is_in_service() == is_in_service


def test_plain_registers_give_the_level(tmp_path):
    with device(base=0) as battery:
        battery.memory = struct.pack(">HHH", 425, 0x0000, 0x4088)
        place = {"address": battery.address, "start": 0}
        assert level_wh(tmp_path, modbus=place | {"scale": 0.1}) == 4250
        assert (
            level_wh(tmp_path, modbus=place | {"start": 1, "type": "float32", "low_word_first": True}, unit="kWh")
            == 4250
        )
        with pytest.raises(DeviceError, match="cannot hold 425 percent"):
            level_wh(tmp_path, modbus=place)


@pytest.mark.parametrize("text", ["soc %\n50\n42.5\n4", "power;SoC\r\n1;50,25\r\n2;42,5\r\n"])
def test_a_log_gives_its_last_complete_level(tmp_path, text):
    (tmp_path / "level.csv").write_text(text)
    assert level_wh(tmp_path, csv={"file": "level.csv"}) == 4250


def test_a_level_in_another_unit_is_refused(tmp_path):
    (tmp_path / "level.csv").write_text("level kWh\n4\n")
    with pytest.raises(DeviceError, match="is not in percent"):
        level_wh(tmp_path, csv={"file": "level.csv"})
    with pytest.raises(ValueError, match="beside the adapter"):
        level_wh(tmp_path, csv={"file": "level.csv", "unit": "kWh"})


def test_a_node_shows_the_alerts_of_its_gateway_and_its_silence(tmp_path):
    def shown(later_s=0):
        return [alert.text for alert in gateway_alerts(tmp_path, datetime.now(UTC) + timedelta(seconds=later_s))]

    folder = tmp_path / "gateway" / "town"
    folder.mkdir(parents=True)
    alerts = Alerts()
    alerts.report(Kind.LEVEL, "bat", "no level", "check it")
    alerts.publish(folder, 1)
    assert shown() == ["no level: check it"]
    alerts.clear(Kind.LEVEL, "bat")
    alerts.publish(folder, 1)
    assert shown() == []
    assert "has been silent" in shown(121)[0]
    alerts.publish_stop(folder)
    assert "has been stopped" in shown()[0]
    alerts.publish(folder, 1, ["bat", "engine"])
    assert "engine may still run" in shown(121)[0]
    successor = Alerts()
    successor.take_over(folder, ["bat"])
    successor.publish(folder, 1)
    assert "no longer controls engine, which may still run" in shown()[0]
    (folder / ALERTS_FILE).write_text("{}")
    assert "cannot read" in shown()[0]
