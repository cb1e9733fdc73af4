"""The MQTT adapter against Mosquitto. The settings for each maker are those of the manual."""

import json
import socket
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from select import select
from socketserver import BaseRequestHandler, ThreadingTCPServer
from threading import Thread
from types import SimpleNamespace

import pytest
import yaml
from pydantic import ValidationError

from actors.cluster.machines.ports import free_ports
from gridaccord.member.gateway.adapters import mqtt, mqtt_broker
from gridaccord.member.gateway.adapters.adapter import DeviceError
from gridaccord.member.gateway.adapters.connections import Control
from gridaccord_base.errors import ConfigurationError
from tests.docs.pages import blocks
from tests.gridaccord.member.gateway.mqtt_broker import broker, publish
from tests.gridaccord.member.gateway.test_adapters import soon
from tests.support.programs import needs, program

(MAKERS,) = (block.text for block in blocks("examples/gateway/README") if "withdrawn.tasmota" in block.text)
MANUAL = yaml.safe_load(MAKERS)["devices"]["load-town"]["meters"]
TASMOTA = '{"Time":"2026-03-01T10:00:07","ENERGY":{"Total":1.005,"Today":0.2,"Power":31}}'


@pytest.fixture
def port(tmp_path):
    (number,) = free_ports(1)
    (tmp_path / "rights").write_text("topic readwrite #\ntopic deny forbidden\n")
    with broker(tmp_path, number, more=f"acl_file {tmp_path}/rights"):
        yield number


@pytest.fixture
def meter(port, tmp_path):
    """Return a function that connects a meter, and waits until the broker has its subscriptions."""

    def connect(maker="", **settings):
        settings = (MANUAL[f"withdrawn.{maker}"]["mqtt"] if maker else {}) | settings
        adapter = topic(tmp_path, port, **settings | {"broker": {}})
        flush(tmp_path, port)
        return adapter

    return connect


@pytest.fixture
def clock(monkeypatch):
    fake = SimpleNamespace(now_s=0, monotonic=lambda: fake.now_s, sleep=time.sleep)
    for module in (mqtt, mqtt_broker):
        monkeypatch.setattr(module, "time", fake)
    return fake


def topic(folder, port, topic="x", broker=None, **settings):
    broker = {"address": f"127.0.0.1:{port}", **(broker or {})}
    return mqtt.MqttSettings(broker=broker, topic=topic, **settings).connect(folder)


def flush(folder, port):
    echo = topic(folder, port, f"echo/{time.monotonic_ns()}")
    soon(lambda: (echo.write(1), echo.read()))


def control(folder, port, topic, **settings):
    settings |= {"broker": {"address": f"127.0.0.1:{port}"}, "topic": topic}
    return Control(mqtt=settings, lowest_w=0, highest_w=1, safe_w=0).connect(folder)


def fails_soon(call, problem):
    def check():
        with pytest.raises(DeviceError) as error:
            call()
        if problem not in str(error.value):
            raise error.value

    soon(check)


@pytest.mark.parametrize(
    ("maker", "message", "energy_wh"),
    [
        ("tasmota", TASMOTA, 1005),
        ("shelly-plus", '{"id":0,"apower":8.9,"aenergy":{"total":6532.7,"by_minute":[45.1,47.1,88.3]}}', 6532),
        ("shelly-3em", '{"id":0,"a_total_act_energy":2776.17,"total_act":9012.50,"total_act_ret":3.1}', 9012),
        ("shelly-gen1", "7380", 123),
        ("dsmr-json", '{"electricity_delivered_1": "4711.250", "electricity_delivered_2": "1000.001"}', 5_711_251),
    ],
)
def test_the_settings_of_the_manual(meter, port, maker, message, energy_wh):
    adapter = meter(maker)
    publish(port, MANUAL[f"withdrawn.{maker}"]["mqtt"]["topic"], message)
    assert soon(adapter.read) == energy_wh


def test_a_value_of_tasmota_lasts_until_its_next_report(clock, meter, port, tmp_path):
    adapter = meter("tasmota")
    publish(port, "tele/plug/SENSOR", TASMOTA)
    publish(port, "tele/plug/SENSOR", '{"Switch1":"ON"}')
    flush(tmp_path, port)
    clock.now_s = 300
    assert adapter.read() == 1005
    clock.now_s = 331
    fails_soon(adapter.read, "no message within 330 s")


def test_an_unchanged_value_of_dsmr_reader_lasts_while_it_sends_anything(clock, meter, port):
    publish(port, "dsmr/reading/electricity_delivered_1", "4711.250", "--retain")
    publish(port, "dsmr/reading/timestamp", "2026-03-01T10:00:00Z", "--retain")
    adapter = meter("dsmr-tariff1")
    for clock.now_s in (0, 36_000):
        fails_soon(adapter.read, "dsmr/reading/timestamp: no message")
        publish(port, "dsmr/reading/timestamp", "2026-03-01T20:00:00Z", "--retain")
        assert soon(adapter.read) == 4_711_250


@pytest.mark.usefixtures("deep_recursion")
def test_a_message_without_the_number_names_the_cause(meter, port):
    for number, (field, message, problem) in enumerate(
        [
            ((), TASMOTA, "give `field`"),
            ((), "1,5", "'1,5' is not a number"),
            ((), "1e999999999", "is not a number"),
            ("ENERGY.total", TASMOTA, "the fields there are Total, Today, Power"),
            ("a", '{"a": [1, 2]}', "the fields there are 0, 1"),
            *(("a", f'{{"a": {value}}}', "no number at a") for value in ("null", "NaN")),
            ("a", '{"a": true}', "'True' is not a number"),
            ("a", "[" * 100_000, "is not JSON"),
            ((), "15 °C".encode("latin-1"), "is not UTF-8 text"),
        ]
    ):
        adapter = meter(topic=str(number), field=field)
        publish(port, str(number), message)
        fails_soon(adapter.read, problem)
    adapter = meter(field="SML.1.8.0.1", scale=0.3)
    publish(port, "x", '{"SML": {"1": 0, "1.8.0": [5, 10]}}')
    assert soon(adapter.read) == 3


@pytest.mark.parametrize("settings", [{"scale": 0}, {"scale": "1/0"}, {"scale": "0,1"}, {"field": ["a", "b"]}])
def test_impossible_settings_are_refused(tmp_path, port, settings):
    with pytest.raises(ValidationError, match="give"):
        control(tmp_path, port, "x", **settings)


def test_a_set_point_counts_only_if_the_broker_passes_it_on(tmp_path, port):
    fails_soon(lambda: control(tmp_path, port, "forbidden").write(1), "Not authorized")
    adapter = control(tmp_path, port, "power", field="limit.kw", scale=1000)
    fails_soon(lambda: adapter.write(1), "No matching subscribers")
    command = [program("mosquitto_sub"), "-L", f"mqtt://127.0.0.1:{port}/power", "-C", "1", "-W", "30"]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as device:
        soon(lambda: adapter.write(1500))
        assert json.loads(device.stdout.read()) == {"limit": {"kw": 1.5}}


@pytest.mark.parametrize("refusal", [b"", b"\x20\x02\x00\x01"], ids=["closes", "names the version"])
def test_a_broker_without_mqtt_5_cannot_hide_a_denial(tmp_path, port, refusal, monkeypatch):
    def forward(source, target):
        with suppress(OSError):
            while data := source.recv(4096):
                target.sendall(data)

    class OldBroker(BaseRequestHandler):
        def handle(self):
            login = self.request.recv(4096)
            if b"MQTT\x05" in login:
                self.request.sendall(refusal)
                return
            with socket.create_connection(("127.0.0.1", port)) as behind:
                behind.sendall(login)
                Thread(target=forward, args=(self.request, behind), daemon=True).start()
                forward(behind, self.request)

    with ThreadingTCPServer(("127.0.0.1", 0), OldBroker) as old:
        old.daemon_threads = True
        Thread(target=old.serve_forever, args=(0.01,), daemon=True).start()
        soon(lambda: control(tmp_path, old.server_address[1], "power").write(1))
        monkeypatch.setattr(mqtt_broker, "_PUBLISHED_WITHIN_S", 0.3)
        fails_soon(lambda: control(tmp_path, old.server_address[1], "forbidden").write(1), "did not come back")
        old.shutdown()


@needs("openssl", "mosquitto_passwd")
def test_tls_with_an_authority_of_one_s_own_and_the_causes_of_failure(tmp_path):
    (port,) = free_ports(1)
    for command in (
        "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key -out ca.pem -subj /CN=broker"
        " -addext subjectAltName=IP:127.0.0.1",
        "openssl req -x509 -key key -out renewed.pem -subj /CN=former",
        "mosquitto_passwd -c -b users gateway secret",
    ):
        subprocess.run(command.split(), cwd=tmp_path, check=True, capture_output=True)
    (tmp_path / "password").write_text("secret\r\n", encoding="utf-8-sig")
    (tmp_path / "password").chmod(0o600)
    login = {"ca_file": "ca.pem", "user": "gateway", "password_file": "password"}
    more = f"certfile {tmp_path}/ca.pem\nkeyfile {tmp_path}/key\npassword_file {tmp_path}/users"
    with broker(tmp_path, port, is_open=False, more=more):
        soon(lambda: topic(tmp_path, port, broker=login).write(1))
        for settings, problem in (
            ({"tls": True}, "certificate is not trusted: self-signed"),
            (login | {"address": f"localhost:{port}"}, "Hostname mismatch"),
            (login | {"user": "other"}, "Not authorized; check user"),
            ({}, "check the port and `tls`"),
        ):
            fails_soon(topic(tmp_path, port, broker=settings).read, problem)
        running = topic(tmp_path, port, broker=login | {"ca_file": "renewed.pem"})
        fails_soon(running.read, "certificate is not trusted")
        (tmp_path / "renewed.pem").write_bytes((tmp_path / "ca.pem").read_bytes())
        soon(lambda: running.write(1))
    fails_soon(topic(tmp_path, port, "y", login).read, "Connection refused")
    for file, problem in (("users", "is not a certificate"), ("missing", "No such file")):
        with pytest.raises(ConfigurationError, match=problem):
            topic(tmp_path, port, broker={"ca_file": file})


def test_a_car_reports_its_level_and_its_plug_in_one_message(meter, port):
    level = meter(topic="car", field="soc", scale=100)
    plug = meter(topic="car", field="connected")
    publish(port, "car", '{"soc": 0.425, "connected": false}')
    assert soon(lambda: (level.level("percent"), plug.is_in_service())) == (42.5, False)


@pytest.mark.parametrize(("word", "other"), [("Online", "Offline"), ("offline", "online")])
def test_a_retained_availability_lasts_until_the_next_one(clock, meter, port, word, other):
    publish(port, "tele/plug/LWT", word, "--retain")
    plug = meter(topic="tele/plug/LWT")
    assert soon(lambda: [plug.is_in_service()]) == [word == "Online"]
    publish(port, "tele/plug/LWT", other, "--retain")
    meter(topic="other")
    clock.now_s += 3600
    assert plug.is_in_service() == (other == "online")


@pytest.mark.slow
def test_a_burst_keeps_to_the_receive_maximum_of_the_broker(tmp_path):
    bursts = []

    class TakesThree(BaseRequestHandler):
        """Confirms its messages only once the client has paused."""

        def handle(self):
            self.request.recv(1024)
            self.request.sendall(bytes.fromhex("2006 0000 03 210003"))
            while sum(bursts) < 13:
                numbers = []
                while select([self.request], [], [], 0.1)[0]:
                    _, size = self.request.recv(2, socket.MSG_WAITALL)
                    numbers.append(self.request.recv(size, socket.MSG_WAITALL)[3:5])
                bursts.append(len(numbers))
                self.request.sendall(b"".join(b"\x40\x02" + number for number in numbers))

    with ThreadingTCPServer(("127.0.0.1", 0), TakesThree) as server, ThreadPoolExecutor(12) as threads:
        server.daemon_threads = True
        connection = mqtt_broker.BrokerConnection(
            mqtt_broker.Broker(address=f"127.0.0.1:{server.server_address[1]}"), tmp_path
        )
        server.handle_request()
        soon(lambda: connection.publish("x", "0"))
        list(threads.map(connection.publish, "x" * 12, "1" * 12))
    assert (sum(bursts), max(bursts)) == (13, 3)
