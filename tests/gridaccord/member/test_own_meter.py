"""An owner registers its first meter at a load that the grid's operator has measured so far."""

import asyncio

import pytest

from coordinator.node.network.node_calls import NodeCalls
from gridaccord.audit.meter_keys import key_transaction, meter_key
from tests.gridaccord.pilot import MEMBERS, Pilot, succeed
from tests.support.simulation import simulated

LOAD = {"name": "load-works", "bus": "e2", "kind": "load", "owner": "works", "agent": "grid"}
METER = "load-works.withdrawn.own"


async def register_own_meter(pilot):
    calls = NodeCalls(pilot.home("works"), "east")
    request = key_transaction(meter_key(pilot.folder, METER), METER, "works", calls.genesis.chain_id)
    assert not (await calls.send(*request)).code
    await calls.close()


@pytest.mark.slow
def test_the_operators_meter_counts_until_the_next_gate_and_the_audit_agrees(tmp_path):
    def measured_wh():
        return {at: bill.metered_wh for at, bill in pilot.bills("load-works").items() if not bill.substituted}

    with simulated(), Pilot(tmp_path, MEMBERS[:2], duration_s=15, gate_closure_s=14, resources=[LOAD]) as pilot:
        for chain in pilot.settings["chains"]:
            chain["pace"] = {"delay_ms": 1000, "heartbeat_ms": 2000}
        pilot.devices["east"]["load-works"] = pilot.devices["east"]["load-e2"]
        pilot.init()
        pilot.serve(*MEMBERS)
        pilot.gateway("east")
        paid_wh = pilot.until(measured_wh)
        asyncio.run(register_own_meter(pilot))
        pilot.until(
            lambda: any(at > max(paid_wh) and bill.substituted for at, bill in pilot.bills("load-works").items())
        )
        assert paid_wh.items() < measured_wh().items(), "also those whose gates were closed at the registration"
        assert {energy_wh for at, energy_wh in measured_wh().items() if at not in paid_wh} == {-15_000}
    succeed("audit", pilot.ledger("east"), "--quiet")
