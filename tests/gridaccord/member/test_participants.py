"""In a simulated pilot: parties without a seat, a park that offers too much, and a region that falls silent."""

import asyncio
import json
import time
from dataclasses import replace

import pytest

from coordinator.extensions.contracts.chain import RegionContracts
from coordinator.extensions.contracts.templates import TEMPLATES
from coordinator.interval.chain.region import RegionIntervals
from coordinator.ledger.storage.keys import create_key
from coordinator.node.network.client import Client
from coordinator.node.parties.folder import open_party
from coordinator.node.setup.errors import CallFailed
from protos.gridaccord.v1 import service_pb2 as pb
from tests.gridaccord.pilot import MEMBERS, YEARS, Pilot, selling, succeed
from tests.gridaccord.support import gridaccord
from tests.support.simulation import simulated

pytestmark = pytest.mark.slow

DURATION_S = 15


@pytest.fixture(scope="module")
def pilot(tmp_path_factory):
    folder = tmp_path_factory.mktemp("pilot")
    difference = {"formula": TEMPLATES["difference"].formula, "values": {"strike": 80_000_000}}
    intervals = {
        "resources": [
            {"name": f"load-{name}", "bus": "e2", "kind": "load", "owner": name, "agent": "grid"}
            for name in ("rival", "cottage")
        ],
        "suspension_price": 70_000_000,
        "connections": {"load-cottage": {"withdraws_mw": 0.014, "injects_mw": 0}},
        "contracts": [
            {"name": "park", "payer": "works", "payee": "grid", "resources": ["unit-wind"], **YEARS, **difference}
        ],
    }
    with simulated(), Pilot(folder, MEMBERS[:3], duration_s=DURATION_S, gate_closure_s=14, **intervals) as pilot:
        key = create_key(folder / "cottage.key").public_key.hex()
        pilot.settings["chains"][1]["participants"] = [{"name": "cottage", "public_key": key}]
        pilot.settings["organizations"][0]["parties"] = pilot.spare_address
        pilot.devices["east"] |= {name: {"offer": {"fixed_w": -12_000}} for name in ("load-rival", "load-cottage")}
        pilot.devices["east"]["unit-wind"] = selling(30, 900)
        pilot.init()
        pilot.serve(*MEMBERS)
        for region in pilot.devices:
            pilot.gateway(region)
        succeed("party", "card", pilot.home("grid"), "-o", folder / "card.yaml")
        succeed("party", "new", pilot.home("cottage"), folder / "card.yaml", "--key", folder / "cottage.key")
        yield pilot


def test_init_warns_of_chains_that_tolerate_no_fault(pilot):
    warned = [line.split()[2] for line in pilot.log("init").splitlines() if "tolerates no fault" in line]
    assert warned == ["east", "west"]


@pytest.mark.heavy(keep=["cottage"])
@pytest.mark.parametrize("party", ["rival", "cottage"])
def test_a_party_without_a_seat_reads_accepts_and_ends_its_contract(pilot, party):
    terms = {"name": "fee", "payer": party, "payee": "works", "resources": [f"load-{party}"]}
    terms |= {"pays": "fee * duration_s", "values": {"fee": "0.45 EUR/day"}}
    file = pilot.write("fee.yaml", {"contracts": [{**terms, **YEARS, "begins": "2089-01-01T00:00:00+00:00"}]})
    proposal = succeed("contract", "propose", pilot.home("works"), file).split()[0]
    own = (pilot.home(party), "--chain", "east")
    pilot.until(lambda: f"fee: {party} pays works" in gridaccord("contract", "show", *own, proposal).out)
    assert "fee 0.45 EUR/day" in succeed("contract", "show", *own, proposal)
    succeed("contract", "accept", *own, proposal)
    (listed,) = json.loads(succeed("contract", "list", *own, "--json"))
    assert (listed["payer"], listed["state"]) == (party, "not begun")
    pilot.until(lambda: pilot.history("east").schedules)  # Until a gate has closed, no time is too early.
    assert "bad_time" in gridaccord("contract", "end", *own, listed["id"], "--at", "2021-01-01").err
    succeed("contract", "end", *own, listed["id"], "--at", "2089-06-01")


def test_the_port_for_parties_serves_nothing_else(pilot):
    succeed("party", "new", pilot.home("stranger"), pilot.folder / "card.yaml")
    assert "no participant of this region has this key" in gridaccord("bills", pilot.home("stranger")).err
    region = open_party(pilot.home("cottage"))

    async def read_block():
        async with Client(pilot.spare_address, region.credentials) as client:
            await client.call("GetBlock", pb.BlockRequest(chain_id=region.chain_id, height=1))

    with pytest.raises(CallFailed, match="unimplemented"):
        asyncio.run(read_block())
    with pytest.raises(CallFailed, match="only its own transactions of the kinds"):
        asyncio.run(region.submit("mint", b""))
    with pytest.raises(CallFailed, match="no node answers"):
        asyncio.run(replace(region, nodes=[(pilot.spare_address, bytes(32))]).read())


@pytest.mark.heavy
@pytest.mark.parametrize("party", ["rival", "cottage"])
def test_a_party_without_a_seat_reads_and_proves_its_bills(pilot, party):
    pilot.until(lambda: any(one.power_w for one in pilot.bills(f"load-{party}").values()))
    own, file = (pilot.home(party), "--chain", "east"), pilot.folder / "bill.json"
    rows = json.loads(succeed("bills", *own, "--json"))
    assert {row["resource"] for row in rows} == {f"load-{party}"}
    first = next(row for row in rows if row["scheduled_mw"])
    assert (first["metered_mwh"], first["paid"]) == (-0.00005, -0.0025)
    assert all(text in succeed("bills", *own) for text in ("metered kWh", "-0.050", "-0.0025"))
    succeed("prove", *own, "bill", f"load-{party}", first["interval"], "-o", file)
    assert "was billed 0.0025 EUR" in succeed("verify", file)
    assert gridaccord("prove", *own, "bill", "load-e2", first["interval"]).code == 1


@pytest.mark.heavy
def test_a_park_is_paid_for_no_more_than_its_connection(pilot):
    books = RegionIntervals.of(pilot.view("east"))
    assert (books.resource("load-cottage").lowest_w, books.resource("load-cottage").highest_w) == (-14_000, 0)
    offer = {"resource": "unit-wind", "fixed_w": 0, "steps": [[1_200_000_000, 900_000_000]]}
    offers = {"start_s": (int(time.time()) // DURATION_S + 9) * DURATION_S, "duration_s": DURATION_S, "offers": [offer]}
    command = ("submit", pilot.home("grid"), "interval_offers", json.dumps(offers), "--chain", "east")
    # The gateway signs with the same key, and may take the sequence number first.
    pilot.until(lambda: "exceeds the limits of its connection" in gridaccord(*command).err, 30)
    (park,) = RegionContracts.of(pilot.view("east")).covering("unit-wind")
    paid = pilot.until(lambda: RegionContracts.of(pilot.view("east")).payments(park))
    assert {amount for _, amount in paid} == {30_000_000 * (80 - 50) * DURATION_S // 3600}


@pytest.mark.heavy
def test_with_the_other_region_silent_the_schedule_comes_before_delivery(pilot):
    pilot.until(lambda: pilot.bills("unit-chp"))
    pilot.stop("west")
    pilot.stop("rival")
    from_s = time.time() + DURATION_S
    found = pilot.until(lambda: [one for one in pilot.history("east").schedules.items() if one[0].start_s > from_s])
    interval, schedule = found[0]
    assert schedule.is_alone
    assert schedule.time_ms < 1000 * interval.start_s
    assert schedule.suspension.prices_micro_per_mwh == {"electricity": 70_000_000}
    rows = json.loads(succeed("bills", pilot.home("cottage"), "--json"))
    assert {row["suspended"] for row in rows} == {False, True}
    assert "has the suspension price" in succeed("bills", pilot.home("cottage"))
