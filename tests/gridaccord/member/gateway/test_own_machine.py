"""A gateway works without its node's disk, and its key changes no bill that is paid."""

import asyncio
import json
import os
import shutil
import time
from pathlib import Path
from signal import SIGTERM

import pytest
import yaml

from coordinator.ledger.formats.column import Column, sign_column
from coordinator.ledger.formats.merkle import SALT_SIZE
from coordinator.ledger.formats.meter_batch import MeterBatch
from coordinator.ledger.machine.meter_log import METER_EVENTS, Happened, MeterEvent, MeterEvents, log_of
from coordinator.node.network.client import Client
from coordinator.node.network.node_calls import NodeCalls
from coordinator.node.services.excerpt import Excerpt
from coordinator.node.setup.errors import CallFailed
from coordinator.node.setup.home import Home
from coordinator.node.setup.identity import read_identity
from gridaccord.audit.meter_keys import key_transaction, meter_key
from gridaccord.audit.run_ledgers import read_ledger
from protos.gridaccord.v1 import service_pb2 as pb
from tests.gridaccord.member.gateway.city import OPENS_S, STEP_S, City, alerts, gas_mw, give_own_folder, sleep_until
from tests.gridaccord.pilot import succeed
from tests.gridaccord.support import gridaccord
from tests.support.simulation import launch, simulated

pytestmark = pytest.mark.slow

FILE = "field/gateway-city.yaml"
METER = "unit-gas.injected"


def start_gateway():
    return launch(("-m", "gridaccord.cli", "gateway", FILE), Path("field.log"))


@pytest.fixture
def city(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with simulated():
        city = City()
        time.sleep(2)
        city.end("city", SIGTERM)
        shutil.move("beta/gateway", "state")
        give_own_folder(Path("field"), [])
        shutil.move("state", "field/gateway")
        Path("field/gateway/city/region.copy").unlink()
        yield city


def bills():
    return [
        (round(row["paid"], 2), row["estimated"])
        for row in json.loads(succeed("bills", "beta", "--json"))
        if row["paid"]
    ]


def as_gateway(work):
    async def call():
        calls = NodeCalls(Path("field"), "city", node_signs=True)
        try:
            return await work(calls)
        finally:
            await calls.close()

    return asyncio.run(call())


def record(*event):
    return as_gateway(lambda calls: calls.send(METER_EVENTS, MeterEvents(((METER, MeterEvent(*event)),)).encode()))


def batch_of(device, start_s, version, *registers_wh):
    clocks_ms = tuple(1000 * (start_s + STEP_S * count) for count in range(1, len(registers_wh) + 1))
    column = Column(device, start_s, STEP_S, version, clocks_ms, registers_wh)
    signed = sign_column(
        meter_key(Path("field/gateway/city"), device), Home(Path("field")).genesis("city").chain_id, column
    )
    return MeterBatch(os.urandom(SALT_SIZE), (signed,))


def test_a_gateway_needs_only_its_key_and_the_genesis_files_and_corrects_no_bill(city):
    assert "unit-gas  offers 0 to 240,000,000 W" in succeed("gateway", FILE, "--check")
    gateway = start_gateway()
    sleep_until(1, 22)
    assert gas_mw()[-1] == 60
    paid = bills()[:2]
    assert paid == [(-176, False), (80, False)]
    assert alerts("beta") == []

    end_s = OPENS_S + STEP_S
    for event in (
        (Happened.CORRECTED, end_s, 10**8, 10**8),
        (Happened.EXCHANGED, end_s + 1, 10**8, 0),
        (Happened.ROLLED_OVER, end_s, 10**6),
    ):
        with pytest.raises(CallFailed, match="may record only a rollover after a meter's last reading"):
            record(*event)
    correction = batch_of(METER, OPENS_S, 1, 10**8 + 5)
    with pytest.raises(CallFailed, match="cannot correct a reading"):
        as_gateway(lambda calls: calls.deliver(correction))
    credentials = Home(Path("beta")).credentials("gateway")
    assert read_identity(credentials.certificate, credentials.authority).is_shared, "other validators refuse it too"
    extra = f"{METER}.extra"
    chain_id = Home(Path("field")).genesis("city").chain_id
    registration = key_transaction(meter_key(Path("field/gateway/city"), extra), extra, "beta", chain_id)
    assert not as_gateway(lambda calls: calls.send(*registration)).code
    with pytest.raises(CallFailed, match="a later bill was paid before this meter was registered"):
        as_gateway(lambda calls: calls.deliver(batch_of(extra, OPENS_S - STEP_S, 0, 0)))
    assert not as_gateway(lambda calls: calls.deliver(batch_of(extra, OPENS_S, 0, 10**6))).code
    time.sleep(15)
    assert bills()[:2] == paid

    async def call_node(member, method, *arguments):
        async with Client(Home(Path("beta")).settings.listen, Home(Path(member)).credentials("gateway")) as client:
            return await getattr(client, method)(*arguments)

    assert not asyncio.run(call_node("beta", "submit_readings", chain_id, correction)).code, "its owner may correct"
    with pytest.raises(CallFailed, match="serves only a gateway of beta"):
        asyncio.run(call_node("alpha", "call", "ReportAlerts", pb.AlertsReport(chain_id=chain_id)))
    assert not record(Happened.ROLLED_OVER, end_s + 10, 1).code
    assert len(log_of(read_ledger(Path("beta/chains/city/ledger.sqlite")), METER).entries) == 1

    async def call_after_close():
        async with Client(Home(Path("beta")).settings.listen, credentials) as client:
            pass
        await client.call("GetStatus", pb.StatusRequest())

    with pytest.raises(CallFailed, match="the connection was closed; try again"):
        asyncio.run(call_after_close())

    gateway.terminate()
    assert gateway.wait() == 0
    assert any("the gateway of chain city has been stopped" in text for text in alerts("beta"))


@pytest.mark.heavy
def test_a_gateway_starts_without_its_node_once_it_has_run(city):
    gateway = start_gateway()
    sleep_until(0, 5)
    gateway.kill()
    gateway.wait()
    city.end("beta", SIGTERM)
    checked = gridaccord("gateway", FILE, "--check")
    assert (checked.code, "ALERT: no node answers, so this check has the state of" in checked.out) == (1, True)
    start_gateway()
    sleep_until(0, 20)
    assert gas_mw()[-1] == 60
    sleep_until(1, 2)
    assert gas_mw()[-1] == 0
    city.start("beta")
    sleep_until(1, 25)
    assert gas_mw()[-1] == 60, "the city has missed the coupling, and holds its last exchange"
    assert "cut off" not in Path("beta.log").read_text()


@pytest.mark.heavy(keep=["True"])
@pytest.mark.parametrize("is_stalled", [False, True])
def test_a_gateway_leaves_an_old_machine_that_still_answers(city, is_stalled, monkeypatch):
    """The old machine does not know its mirror. On a chain with other validators, it would get no further block."""
    # The promotion signs no notice, as in 0.9.0. Otherwise the members would stop the old machine.
    monkeypatch.setattr("gridaccord.backup.promotion.sign_notice", lambda former: b"")
    addresses = [Home(Path("beta")).settings.listen, "127.0.0.1:7140"]
    Path(FILE).write_text(Path(FILE).read_text() + f"nodes: {json.dumps(addresses)}\n")
    succeed("backup", "beta", "-o", "backup")
    succeed("restore", "backup", "mirror", "--mirror", addresses[1])
    city.end("beta", SIGTERM)
    succeed("recover", "mirror", "reports", "--accept-loss", "--wait")
    city.start("beta")
    time.sleep(5)
    parts = Excerpt.parts

    async def stalling(excerpt, chain):
        async for part in parts(excerpt, chain):
            yield part
            if is_stalled and part.header and "beta" in chain.writer.store.path.parts:
                await asyncio.Event().wait()

    def nodes_read():
        lines = (json.loads(line) for line in Path("field.log").read_text().splitlines() if "region read" in line)
        return [line["node"] for line in lines]

    monkeypatch.setattr(Excerpt, "parts", stalling)
    start_gateway()
    time.sleep(5)
    city.start("mirror")
    time.sleep(20)
    assert nodes_read() == addresses
    city.end("mirror", SIGTERM)
    time.sleep(20)
    assert nodes_read() == addresses, "the gateway never returns"
    assert city.programs["beta"].poll() is None


@pytest.mark.heavy
def test_the_node_gives_the_readings_that_show_a_standstill_and_a_rollover(city):
    settings = yaml.safe_load(Path(FILE).read_text())
    settings["devices"]["load-centre"]["meters"]["withdrawn"] = {"csv": {"file": "own.csv"}, "rollover_wh": 10**8}
    Path(FILE).write_text(yaml.safe_dump(settings))
    Path("field/own.csv").write_text("register_wh\n99000000\n")
    start_gateway()
    sleep_until(1, 5)

    def neighbours(register_wh):
        request = pb.ReadingsRequest(
            chain_id=Home(Path("field")).genesis("city").chain_id,
            devices=["load-centre.withdrawn"],
            starts_s=[OPENS_S + STEP_S],
            registers_wh=[register_wh],
        )
        reply = as_gateway(lambda calls: calls.again(lambda client: client.call("ListReadings", request)))
        return [reading.end_s - OPENS_S for column in reply.columns for reading in Column.decode(column).readings()]

    assert (neighbours(99_000_000), neighbours(99_000_001)) == ([STEP_S], [0, STEP_S])
    Path("field/own.csv").write_text("register_wh\n1200000\n")
    sleep_until(3, 3)  # A held reading is checked again with the next one.
    assert "rollover recorded" in Path("field.log").read_text()
    assert neighbours(0) == [STEP_S, 2 * STEP_S], "the reading after the rollover is final"
