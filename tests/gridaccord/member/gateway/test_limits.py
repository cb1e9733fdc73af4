"""The limits of a connection go from the chain to inverters, MQTT topics and OpenADR clients, without a gap."""

import asyncio
import io
import json
import random
import subprocess
import time
from contextlib import nullcontext
from dataclasses import replace
from pathlib import Path

import pytest

from actors.cluster.machines.ports import free_ports
from actors.fleet.orders import make_order, order_of_leaves
from coordinator.interval.chain.region import DISPATCH_EVENT, OFFERS, RegionIntervals
from coordinator.interval.chain.region.books import LIMITS_EVENT
from coordinator.interval.statements.connection_limits import ConnectionLimit, LimitRules, ScheduledLimits
from coordinator.interval.statements.schedules import Curve, Offers, Schedule, Scheduled
from coordinator.interval.statements.topics import Step, Topic
from coordinator.node.setup.log import Log
from gridaccord.member.gateway.adapters.sunspec import Inverter
from gridaccord.member.gateway.dispatch import Dispatching
from gridaccord.member.gateway.gateway import controlled_devices
from gridaccord.member.gateway.limiting import Flow, FlowEstimator, within
from gridaccord.member.gateway.settings import GatewaySettings
from gridaccord.member.gateway.store import Store
from gridaccord.member.openadr import limits as openadr
from gridaccord.member.openadr.prices import Program
from tests.actors.fleet.support import Region, plan
from tests.coordinator.interval.interval_chain import event_proof
from tests.gridaccord.member.gateway.mqtt_broker import broker
from tests.gridaccord.member.gateway.sunspec_device import device
from tests.gridaccord.member.gateway.test_sunspec import LIMIT, TEN_KW
from tests.support.programs import program

RULES = LimitRules(export_floor_w=1500, import_floor_w=4200, base_load_per_mille=0, hold_s=120)
HOUSE, HOUR = ("load-1", "unit-1"), 3600


class Market:
    """A region whose hours begin at 3600 s. `load-1` and `unit-1` share a connection."""

    def __init__(self, rules=RULES):
        self.region = Region(plan(), connection_limits=rules)
        self.chain, self.secret = self.region.chain, self.region.chain.genesis.secret

    def schedule(self, hour, export_w, import_w=5000, unit_w=9000, resources=HOUSE):
        """Return the chain's answer to a schedule. `orders` then has the proofs."""
        self.interval = interval = plan().intervals[hour - 1]
        self.chain.block((OFFERS, Offers(interval, (("unit-1", Curve(unit_w, ())),)).encode()), signer="alice")
        self.region.state(Topic(interval, Step.GATE), b"")
        self.rows = (Scheduled("unit-1", unit_w, 0),)
        self.limits = ScheduledLimits(RULES, (ConnectionLimit(resources, export_w, import_w, import_w < 4200),))
        message = Schedule(0, self.rows, limits=self.limits).encode()
        return self.chain.block(self.chain.statement(Topic(interval, Step.SCHEDULE, 0, 1), message))[0]

    def orders(self):
        leaves = [one.encode() for one in self.limits.orders(self.interval, self.secret)]
        limits = order_of_leaves(event_proof(self.chain, LIMITS_EVENT), (), leaves, dict.fromkeys(HOUSE, 0), HOUSE)
        proof = event_proof(self.chain, DISPATCH_EVENT)
        return limits, make_order(proof, (), self.interval, self.rows, HOUSE, self.secret)


class House:
    """A gateway with these settings, on a clock that the test sets."""

    def __init__(self, folder, monkeypatch, **settings):
        self.market, self.folder, self.monkeypatch, self.text = Market(), folder, monkeypatch, io.StringIO()
        self.log, self.settings = Log(self.text), GatewaySettings(home=Path(), chain="A", **settings)
        self.start()

    def start(self):
        chain, (devices, sites) = self.market.chain, controlled_devices(self.settings, self.folder, RULES)
        parameters, store = RegionIntervals.of(chain.state.view).parameters, Store(self.folder / "gateway.sqlite")
        self.dispatching = Dispatching(devices, parameters, chain.genesis, store, sites)

    def receive(self, *limits, **more):
        assert self.market.schedule(*limits, **more) == ""
        limits, instructions = self.market.orders()
        self.dispatching.accept_limits(limits, self.log)
        self.dispatching.accept(instructions, self.log)

    def at(self, *times_s):
        for time_s in times_s:
            with self.monkeypatch.context() as patch:
                patch.setattr(time, "time", lambda time_s=time_s: time_s)
                asyncio.run(self.dispatching.control(self.log))

    def written(self, name):
        return [int(line.split(",")[1]) for line in (self.folder / name).read_text().splitlines()[1:]]


def to_file(name, **more):
    return {"csv": {"file": name}, **more}


@pytest.fixture
def house(tmp_path, monkeypatch):
    charger = to_file("charger", lowest_w=-11_000, highest_w=0, safe_w=0)
    connection = {"export_limit": to_file("export"), "import_limit": to_file("import"), "devices": {"car": charger}}
    roof = {"control": to_file("roof", lowest_w=0, highest_w=10_000, safe_w=0)}
    return House(tmp_path, monkeypatch, devices={"unit-1": roof}, connections={"load-1": connection})


def test_a_late_schedule_causes_no_dip_but_a_stopped_market_ends_in_the_fallback(house):
    house.receive(1, 7000)
    house.at(HOUR - 1, HOUR, 2 * HOUR, 2 * HOUR + 119)
    house.receive(2, 9500, 3000, unit_w=8000)
    house.at(2 * HOUR + 119, 3 * HOUR + 119, 3 * HOUR + 120)
    assert house.written("export") == [1500, 7000, 9500, 1500]
    assert house.written("import") == [4200, 5000, 3000], "a floor that was not safe is no fallback"
    assert house.written("roof") == [0, 7000, 8000, 0]
    assert house.written("charger") == [-4200, -5000, -3000]
    assert house.text.getvalue().count("floor not safe") == 1


def test_limits_outlast_a_restart_and_a_stopping_gateway_leaves_the_fallback(house):
    house.receive(1, 7000)
    house.start()
    house.at(HOUR)
    asyncio.run(house.dispatching.stop(house.log))
    found = [house.written(name) for name in ("export", "import", "roof", "charger")]
    assert found == [[7000, 1500], [5000, 4200], [7000, 0], [-5000, 0]]


def test_a_controlled_resource_keeps_its_limit_without_any_setting(tmp_path, monkeypatch):
    roof = {"control": to_file("roof", lowest_w=0, highest_w=10_000, safe_w=0)}
    house = House(tmp_path, monkeypatch, devices={"unit-1": roof})
    house.receive(1, 7000)
    house.at(HOUR)
    assert house.written("roof") == [7000]


def test_limits_without_a_proof_are_refused(house):
    assert house.market.schedule(1, 7000) == ""
    limits, instructions = house.market.orders()
    own, (true,) = limits.instructions[0], house.market.limits.orders(house.market.interval, house.market.secret)
    raised = replace(true, limit=replace(true.limit, export_w=9000)).encode()
    for forged in (replace(own, leaf=raised), replace(own, resource="load-2")):
        house.dispatching.accept_limits(replace(limits, instructions=(forged,)), house.log)
    house.dispatching.accept_limits(instructions, house.log)
    house.at(HOUR)
    assert (house.written("export"), house.text.getvalue().count("limits refused")) == ([1500], 3)


def test_the_chain_takes_limits_only_under_its_rules_and_for_its_resources():
    assert Market(None).schedule(1, 7000) == "malformed"
    assert Market().schedule(1, 7000, resources=("load-1", "stranger")) == "malformed"


@pytest.mark.parametrize(
    ("wanted_w", "flow", "allowed_w"),
    [
        ({"east": 6000, "west": 3000, "car": -900}, None, {"east": 2000, "west": 1000, "car": -900}),
        ({"roof": 9000}, Flow(1000, {"roof": 3000}), {"roof": 5000}),
        ({"roof": 9000}, Flow(6000, {"roof": 2000}), {"roof": 0}),
        ({"car": -9000}, Flow(-5000, {"car": -4000}), {"car": -3000}),
        ({"car": -9000, "roof": 2000}, Flow(-2000, {"car": -4000, "roof": 2000}), {"car": -6000, "roof": 2000}),
    ],
)
def test_the_limit_is_at_the_connection(wanted_w, flow, allowed_w):
    assert within(ConnectionLimit(HOUSE, 3000, 4000), wanted_w, flow) == allowed_w


DER_CONTROLS = {"ID": 704, "WMaxLimPct": 1000, "WMaxLimPct_SF": -1, "WMaxLimPctEna": 0}


@pytest.mark.slow
@pytest.mark.parametrize(("controls", "positive"), [(LIMIT, "import"), (DER_CONTROLS, "export")])
def test_an_inverter_also_covers_what_the_house_uses(tmp_path, monkeypatch, controls, positive):
    with device({"ID": 103, "W": 0, "W_SF": 0}, TEN_KW, controls) as inverter, device() as meter:
        roof = {"sunspec": {"address": inverter.address}, "lowest_w": 0, "highest_w": 10_000, "safe_w": 0}
        own = {"devices": {"roof": roof}, "meter": {"sunspec": {"address": meter.address}, "positive": positive}}
        house = House(tmp_path, monkeypatch, connections={"load-1": own})
        house.receive(1, 3000)
        set_w = []

        def settled_w(roof_w, load_w):
            inverter.load({"ID": 103, "W": roof_w, "W_SF": 0}, TEN_KW, controls)
            if load_w is None:
                meter.load()
            else:
                meter.load({"ID": 203, "W": (roof_w - load_w) * (1 if positive == "export" else -1), "W_SF": 0})
            house.at(HOUR + 10 * len(set_w))
            is_set = inverter.points(controls["ID"], "WMaxLimPct")[0] != 100  # Loading has reset the limit.
            set_w.append(round(100 * inverter.points(controls["ID"], "WMaxLimPct")[0]) if is_set else set_w[-1])
            return set_w[-1]

        assert [settled_w(0, 2000), settled_w(5000, 500), settled_w(3500, None)] == [5000, 3500, 3000]
        assert "power not read" in house.text.getvalue()
        assert [settled_w(3000, 1000), settled_w(4000, 1100), settled_w(4000, 900)] == [4000, 4000, 3900]
        monkeypatch.setattr(time, "time", lambda: HOUR + 100)
        asyncio.run(house.dispatching.hand_over(house.log))
        assert inverter.points(controls["ID"], "WMaxLimPct") == [30], "during a restart, the load may switch off"


def test_the_export_settles_with_a_late_sunspec_meter(tmp_path, monkeypatch):
    with device() as inverter, device() as meter:
        roof = {"sunspec": {"address": inverter.address}, "lowest_w": 0, "highest_w": 10_000, "safe_w": 0}
        site = {"devices": {"roof": roof}, "meter": {"sunspec": {"address": meter.address}, "positive": "export"}}
        house = House(tmp_path, monkeypatch, connections={"load-1": site})
        house.receive(1, 4000)
        roof_w = [2000] * 6
        for second in range(12):
            inverter.load({"ID": 103, "W": roof_w[-1], "W_SF": 0}, TEN_KW, LIMIT)
            meter.load({"ID": 203, "W": roof_w[-6] - 500, "W_SF": 0})
            house.at(HOUR + second)
            roof_w.append(json.loads(house.text.getvalue().splitlines()[-1])["power_w"])
    assert roof_w[6:] == [4500] * 12


def test_a_measurement_does_not_wait_for_a_device_that_is_known_to_be_silent(tmp_path, monkeypatch):
    asked = []

    def power_w(inverter):
        asked.append(inverter)
        return measure(inverter)

    measure = Inverter.power_w
    monkeypatch.setattr(Inverter, "power_w", power_w)
    with device() as inverter, device({"ID": 203, "W": -500, "W_SF": 0}) as meter:
        roof = {"sunspec": {"address": inverter.address}, "lowest_w": 0, "highest_w": 10_000, "safe_w": 0}
        site = {"devices": {"roof": roof}, "meter": {"sunspec": {"address": meter.address}, "positive": "export"}}
        house = House(tmp_path, monkeypatch, connections={"load-1": site})
        house.receive(1, 4000)
        house.at(HOUR, HOUR + 1)
        assert len(asked) == 2 + 1
        inverter.load({"ID": 103, "W": 0, "W_SF": 0}, TEN_KW, LIMIT)
        house.at(HOUR + 2, HOUR + 3)
        assert len(asked) == 2 + 1 + 1 + 2
        assert inverter.points(123, "WMaxLimPct") == [45]


def exports_w(loads_w, suns_w, meter_age_s, inverter_age_s=0, ramp_w_per_s=10_000):
    """Return the export in each second, under a limit of 4 kW. `meter_age_s` is a function of the second."""
    estimator = FlowEstimator()
    setpoint_w = 2000
    roof_w = [setpoint_w] * 6
    net_w = [setpoint_w - loads_w[0]] * 6
    for second, (load_w, sun_w) in enumerate(zip(loads_w, suns_w, strict=True)):
        measured = Flow(net_w[-1 - meter_age_s(second)], {"roof": roof_w[-1 - inverter_age_s]})
        flow = estimator.present(measured, {"roof": setpoint_w}, second)
        setpoint_w = within(ConnectionLimit(HOUSE, 4000, 4000), {"roof": 10_000}, flow)["roof"]
        roof_w.append(min(sun_w, roof_w[-1] + ramp_w_per_s, max(setpoint_w, roof_w[-1] - ramp_w_per_s)))
        net_w.append(roof_w[-1] - load_w)
    return net_w[6:]


METER_AGES = [lambda _: 0, lambda _: 1, lambda _: 2, lambda _: 5, lambda second: second % 6]


@pytest.mark.slow
@pytest.mark.parametrize("meter_age_s", METER_AGES)
def test_the_export_settles_within_a_minute_after_any_loads_and_clouds(meter_age_s):
    for seed in range(100):
        draw = random.Random(seed)
        loads_w = [draw.randrange(6000) for _ in range(20)] + [draw.randrange(6000)] * 90
        suns_w = [draw.randrange(10_000) for _ in range(20)] + [draw.choice([loads_w[-1] + 4200, 10_000])] * 90
        export_w = exports_w(loads_w, suns_w, meter_age_s, draw.randrange(3), draw.choice([1000, 10_000]))
        assert export_w[80:] == [4000] * 30, seed


@pytest.mark.parametrize("meter_age_s", METER_AGES)
def test_clouds_cause_neither_excess_nor_needless_curtailment(meter_age_s):
    suns_w = random.Random(0).choices(range(10_000), k=100)
    assert exports_w([500] * 100, suns_w, meter_age_s) == [min(sun_w - 500, 4000) for sun_w in suns_w]


def test_the_inverter_is_cut_as_soon_as_the_meter_shows_that_a_load_is_off():
    assert exports_w([3000] * 10 + [0] * 20, [10_000] * 30, lambda _: 2) == [4000] * 10 + [7000] * 3 + [4000] * 17


def test_a_subscriber_gets_the_limits_by_mqtt(tmp_path, monkeypatch):
    (port,) = free_ports(1)
    topic = {"broker": {"address": f"127.0.0.1:{port}"}, "topic": "house/export", "field": "kw", "scale": 1000}
    command = [
        "stdbuf",
        "-oL",
        program("mosquitto_sub"),
        "-d",
        "-L",
        f"mqtt://127.0.0.1:{port}/house/#",
    ]
    command += ["-C", "2", "-W", "30"]
    with broker(tmp_path, port), subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as subscriber:
        assert any(line.startswith("Subscribed") for line in subscriber.stdout)
        house = House(tmp_path, monkeypatch, connections={"load-1": {"export_limit": {"mqtt": topic}}})
        house.receive(1, 7250)
        for time_s, count in ((HOUR, 1), (3 * HOUR, 2)):
            while house.text.getvalue().count("device set") < count and subscriber.poll() is None:
                house.at(time_s)
        assert [line for line in subscriber.stdout if line.startswith("{")] == ['{"kw": 7.25}\n', '{"kw": 1.5}\n']


@pytest.mark.slow
def test_openadr_clients_read_limits_without_a_gap(monkeypatch):
    market = Market()
    assert [market.schedule(hour, 1000 * (6 + hour)) for hour in (1, 2, 3, 5)] == [""] * 4
    monkeypatch.setattr(openadr, "open_view", lambda _path: nullcontext(market.chain.state.view))
    region = Program(Path("A/ledger"))

    def periods(now_s):
        (document,) = openadr.limit_events(region, [*HOUSE, "load-2"], now_s)
        event = pytest.importorskip("toadr3.models").Event.model_validate(document)
        other = pytest.importorskip("openadr3.entities").coerce(document)
        assert [len(one.intervals) for one in (event, other)] == [len(document["intervals"])] * 2
        assert [(one.payload_type, one.units) for one in other.payload_descriptors] == [
            ("EXPORT_CAPACITY_LIMIT", "KW"),
            ("IMPORT_CAPACITY_LIMIT", "KW"),
        ]
        return [
            (
                one.interval_period.start.timestamp(),
                own["intervalPeriod"]["duration"],
                *(p.values[0] for p in one.payloads),
            )
            for one, own in zip(event.intervals, document["intervals"], strict=True)
        ]

    last = [(5 * HOUR, "PT3720S", 11, 5), (6 * HOUR + 120, "P3650D", 1.5, 4.2)]
    earlier = [(2 * HOUR, "PT3600S", 8, 5), (3 * HOUR, "PT3720S", 9, 5), (4 * HOUR + 120, "PT3480S", 1.5, 4.2)]
    assert periods(2 * HOUR + 1) == earlier + last
    assert periods(100 * HOUR) == last
    assert openadr.limit_events(region, ["load-2"], HOUR) == []
