"""A load without an offer and with a glitch, on a real node: from the coupled market to the alert and the proofs."""

from __future__ import annotations

import asyncio
import json
import time

import pytest

from benchmarks.meter_import import create_homes, prepare
from benchmarks.processes import SERVE, Forked
from coordinator.ledger.errors import Refusal
from coordinator.ledger.formats.column import Column, sign_column
from coordinator.ledger.formats.meter_batch import MeterBatch
from coordinator.node.network.node_calls import NodeCalls
from coordinator.node.setup.errors import CallFailed
from gridaccord.audit.meter_keys import meter_key, state_folder
from gridaccord.retail.meter_imports.own_meters import time_text
from tests.gridaccord.pilot import succeed
from tests.gridaccord.support import gridaccord
from tests.support.run_records import verify

pytestmark = pytest.mark.slow

METER, OPENS_S = "load-ridge.withdrawn", (int(time.time()) // 3600 - 2) * 3600
TIMES = [time_text(OPENS_S + 900 * number) for number in range(3)]


@pytest.fixture
def home(tmp_path):
    (home,) = create_homes(tmp_path / "homes", 1, OPENS_S)
    node = Forked([*SERVE, str(home)], tmp_path / "node.log")
    try:
        asyncio.run(prepare(home, OPENS_S, intervals=2, meters=3))
        yield home
    finally:
        node.kill()
        node.wait()


def wait_for_payments(home, expected):
    deadline = time.monotonic() + 120
    while True:
        paid = [row["paid"] for row in json.loads(succeed("bills", home, "--json")) if row["resource"] == "load-ridge"]
        if paid == expected:
            return
        assert time.monotonic() < deadline, paid
        time.sleep(0.5)


async def refusal_of(home, column):
    calls = NodeCalls(home, "valley")
    signed = sign_column(meter_key(state_folder(home, "valley"), METER), calls.genesis.chain_id, column)
    with pytest.raises(CallFailed) as failure:
        await calls.deliver(MeterBatch(bytes(16), (signed,)))
    await calls.close()
    return failure.value.refusal


@pytest.mark.processes
def test_a_load_without_an_offer_pays_the_price_of_its_bus(home, tmp_path):
    file = tmp_path / "ridge.csv"
    file.write_text(f"time,register MWh\n{TIMES[0]},50\n{TIMES[1]},999999\n{TIMES[2]},54\n")
    gridaccord("readings", "import", home, file, "--meter", METER, "--register", "--chain", "valley")
    wait_for_payments(home, [-2 * 22, -2 * 22])
    assert f"{METER} (beyond_capacity)" in str(gridaccord("status", home, "--json"))
    lower = Column(METER, OPENS_S, 900, 0, ((OPENS_S + 900) * 1000,), (7,))
    assert asyncio.run(refusal_of(home, lower)) == Refusal("backwards", METER, OPENS_S)
    correction = ("--at", TIMES[1], "--register", "51MWh", "--reason", "photo", "--chain", "valley")
    succeed("readings", "correct", home, METER, *correction)
    wait_for_payments(home, [-1 * 22, -3 * 22])
    assert "held back" not in str(gridaccord("status", home, "--json"))
    assert "none, because there was no offer" in succeed("trace", home, "load-ridge", TIMES[1])
    assert "error:" in str(gridaccord("prove", home, "instruction", "load-ridge", TIMES[1]))
    assert [str(failure) for failure in verify(home).failures] == []
