"""A new member's node begins with snapshots. It then votes, signs bills and passes the audit."""

import asyncio
import signal
import sqlite3
from contextlib import closing

import pytest

from actors.cluster.machines.ports import free_ports
from coordinator.ledger.formats.column import Column, sign_column
from coordinator.ledger.formats.meter_batch import MeterBatch
from coordinator.node.setup.errors import CallFailed
from protos.gridaccord.v1 import service_pb2 as pb
from tests.coordinator.node.consortium_harness import HUB, ORGANIZATIONS, REGIONS
from tests.coordinator.node.readings.test_readings import meter
from tests.coordinator.node.test_intervals import running_market
from tests.gridaccord.support import gridaccord

pytestmark = pytest.mark.slow

NEW, LOAD, METER = "epsilon", "load-101", "load-101.withdrawn"
PACE = {"delay_ms": 200, "heartbeat_ms": 500}
FIRST_WH, SECOND_WH = 91_000_000, 77_000_000


def succeeds(*arguments) -> str:
    ran = gridaccord(*arguments)
    assert ran.code == 0, ran.err
    return ran.out


async def until_billed(market, interval, energy_wh, at):
    async def is_billed():
        position = market.books("north", at).position(interval, LOAD)
        return position is not None and position.metered_wh == -energy_wh

    await market.consortium.until(f"{at} has a bill of {energy_wh} Wh", is_billed)


async def first_hour(market):
    await market.register_meter("north", METER)
    interval = await market.open_hour()
    await market.scheduled(interval)
    await market.read("north", METER, interval, FIRST_WH)
    await until_billed(market, interval, FIRST_WH, "alpha")


async def second_hour(market):
    """The bill needs the meter's earlier reading, which the new node has only from its snapshot."""
    interval, chain_id = await market.open_hour(), market.consortium.genesis["north"].chain_id
    await market.scheduled(interval, NEW)
    registers_wh = (10**6 + FIRST_WH + SECOND_WH,)
    column = Column(METER, interval.start_s, interval.duration_s, 0, (interval.end_s * 1000,), registers_wh)
    async with market.consortium.client(NEW) as client:
        await client.submit_readings(chain_id, MeterBatch(bytes(16), (sign_column(meter(METER), chain_id, column),)))
        with pytest.raises(CallFailed, match="joined from a snapshot"):
            await client.call("GetBlock", pb.BlockRequest(chain_id=market.consortium.genesis[HUB].chain_id, height=1))
    await until_billed(market, interval, SECOND_WH, NEW)


def check_refusal(home, files):
    snapshot = files / "chains" / HUB / "snapshot.sqlite"
    intact = snapshot.read_bytes()
    with closing(sqlite3.connect(snapshot)) as connection, connection:
        for table in ("state", "snapshot_state"):
            connection.execute(f"DELETE FROM {table} WHERE key = (SELECT max(key) FROM {table})")
    refused = gridaccord("member", "join", home, files, "--quiet")
    assert (refused.code, len(refused.err.splitlines())) == (1, 1)
    assert f"{snapshot}: refused: table snapshot_state" in refused.err
    assert not [*(home / "chains" / HUB).glob("ledger*")]
    snapshot.write_bytes(intact)


def test_a_member_joins_from_snapshots(tmp_path):
    with running_market(tmp_path, epoch_length=12, pace=PACE, hub_pace=PACE) as market:
        consortium, files, certificates = market.consortium, tmp_path / "files", tmp_path / "tls.pem"
        asyncio.run(first_hour(market))
        home, (consortium.ports[NEW],) = consortium.home(NEW), free_ports(1)
        member = home / "member.yaml"
        succeeds("member", "keys", home, "--address", f"127.0.0.1:{consortium.ports[NEW]}")
        succeeds("tls", "certify", consortium.folder, member, "-o", certificates)
        assert "add -o DIR" in gridaccord("member", "admit", consortium.home("alpha"), member, "--snapshot").err
        succeeds("member", "admit", consortium.home("alpha"), member, "-o", files, "--snapshot")
        for name in ORGANIZATIONS[1:]:
            succeeds("member", "admit", consortium.home(name), member)
        check_refusal(home, files)
        assert succeeds("member", "join", home, files).count("the snapshot is valid") == 4
        succeeds("tls", "install", home, certificates)
        consortium.seats = {chain: (*seats, NEW) for chain, seats in consortium.seats.items()}
        consortium.start(NEW)
        asyncio.run(consortium.ready([NEW]))
        assert succeeds("member", "join", home, files).count("the snapshot is not used") == 4
        consortium.kill("delta")  # From here on, every block and every bill needs the new node.
        asyncio.run(second_hour(market))
        consortium.kill(NEW, number=signal.SIGTERM)
    assert consortium.log(NEW).count("ledger begins with a snapshot") == 4
    assert '"level": "error"' not in consortium.log(NEW)
    for chain in (HUB, *REGIONS):
        report = gridaccord("audit", consortium.ledger(NEW, chain), "--json", "--quiet").json
        assert 0 < report["base_height"] < report["height"]
    assert "snapshot at height" in succeeds("audit", consortium.ledger(NEW, "north"))
