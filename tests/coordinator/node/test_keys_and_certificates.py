"""A market whose regions have one validator each keeps trading while operators work on certificates and keys.

The hill's cheap hydro fills the tie-line of 72 MW. The city takes 132 MW, so its gas plant must give 60 MW.
"""

import asyncio
import json
import re
import shutil
import time
from datetime import timedelta
from pathlib import Path

import pytest

from coordinator.ledger.formats.block import decode_block
from coordinator.ledger.machine.registry import CURRENT, committee
from coordinator.ledger.storage.keys import load_ring
from coordinator.node.network.client import Client
from coordinator.node.setup.certificates import renew_own
from coordinator.node.setup.home import Home
from coordinator.runtime import runtime
from gridaccord.audit.run_ledgers import read_ledger
from protos.gridaccord.v1 import service_pb2 as pb
from tests.coordinator.node.setup.test_authorities import succeeds
from tests.gridaccord.support import gridaccord
from tests.support.simulation import launch, simulated

pytestmark = pytest.mark.slow

INTERVAL_S = 12
FIRST_CERTIFICATE_S = 5 * INTERVAL_S
GAS_W = 60_000_000
MEMBERS = {"alpha": ["hill.yaml"], "beta": ["city.yaml"], "gamma": []}
COMMON = "assets: [{name: EUR, issuer: quorum}], epoch_length: 20"
TERMS = f"""
name: union
members: [alpha/member.yaml, beta/member.yaml, gamma/member.yaml]
chains:
  - {{name: hub, role: hub, validators: [gamma], {COMMON}}}
  - {{name: hill, role: region, validators: [alpha], limits: {{EUR: 1_000_000 EUR}}, {COMMON}}}
  - {{name: city, role: region, validators: [beta], limits: {{EUR: 1_000_000 EUR}}, {COMMON}}}
intervals: {{opens: "2025-01-01T00:00:00+00:00", duration_s: {INTERVAL_S}, gate_closure_s: 8, opening_s: 4, step_s: 6,
  absent_s: 4, billing_delay_s: 6, owners: {{hill: alpha, city: beta}}, collateral: 100_000 EUR}}
"""


def write_region(region, owner, unit, bus, price):
    tables = {
        "system": "key,value\nbase_mva,100",
        "buses": f"id,area,demand_mw\nvillage,hill,0\ncentre,city,{132 * (region == 'city')}",
        "branches": "id,from_bus,to_bus,resistance_pu,reactance_pu,rating_a_mw\nvc,village,centre,0,0.1,72",
        "units": f"id,bus,kind,min_mw,max_mw\n{unit},{bus},{unit},0,240",
        "cost_polynomials": f"unit,c0,c1\n{unit},0,{price}",
    }
    Path(region).mkdir()
    for name, rows in tables.items():
        Path(region, f"{name}.csv").write_text(f"{rows}\n")
    account = f"{{owner: {owner}, asset: EUR, balance: 5_000_000 EUR}}"
    Path(f"{region}.yaml").write_text(f"region: {region}\ngrid: {region}\naccounts: [{account}]")


async def main(folder):
    """Play the meters, as a simulated program."""
    powers_mw = {"load-centre.withdrawn": 132, "unit-gas.injected": 60, "unit-hydro.injected": 72}
    for count in range(1_000):
        for meter, power_mw in powers_mw.items():
            Path(folder, f"{meter}.csv").write_text(f"register_wh\n{count * power_mw * 10**6 * INTERVAL_S // 3600}\n")
        await asyncio.sleep(INTERVAL_S if count else INTERVAL_S / 2)


@pytest.fixture(scope="module")
def market(tmp_path_factory):
    folder = tmp_path_factory.mktemp("market")
    with pytest.MonkeyPatch.context() as patches, simulated():
        patches.chdir(folder)
        write_region("hill", "alpha", "hydro", "village", 30)
        write_region("city", "beta", "gas", "centre", 80)
        Path("terms.yaml").write_text(TERMS)
        for port, name in enumerate(MEMBERS, 7101):
            succeeds("member", "keys", name, "--address", f"127.0.0.1:{port}")
        for name, regions in MEMBERS.items():
            succeeds("prepare", name, "terms.yaml", *regions)
        for name in MEMBERS:
            succeeds("assemble", name, *sorted(folder.glob("*.part")))
            renew_own(folder / name, runtime().utc_now() + timedelta(days=-398, seconds=FIRST_CERTIFICATE_S), 398)
            launch(["-m", "gridaccord.cli", "serve", str(folder / name)], folder / f"{name}.log")
        launch(["-m", __name__, str(folder)], folder / "meters.log")
        time.sleep(1)
        for file in sorted(folder.glob("*/gateway-*.yaml")):
            file.write_text(re.sub(r"FILL_IN: ([a-z.-]+)", r"csv: {file: ../\1.csv}", file.read_text()))
            launch(["-m", "gridaccord.cli", "gateway", str(file)], folder / f"{file.stem}.log")
        time.sleep(FIRST_CERTIFICATE_S - INTERVAL_S)
        for name in MEMBERS:
            succeeds("tls", "renew", name)
        yield


def check_trade(intervals):
    for _ in range(intervals * INTERVAL_S):
        time.sleep(1)
        assert int(Path("unit-gas.control.csv").read_text().split()[-1].split(",")[1]) == GAS_W


def test_trade_goes_on_when_the_first_certificates_of_all_members_end(market):
    check_trade(5)
    bills = [row for row in json.loads(succeeds("bills", "beta", "--last", "6", "--json")) if row["paid"]]
    # At 80 EUR/MWh, gas sells 0.2 MWh, and the centre buys 0.44 MWh. Nobody pays a penalty.
    assert {row["paid"] for row in bills} == {16.0, -35.2}


@pytest.mark.heavy
def test_a_gateway_and_a_program_s_stream_outlive_a_leaked_key(market):
    home = Home(Path("beta"))

    async def follow():
        async with Client(home.settings.listen, home.credentials("gateway")) as client:
            (status,) = (one for one in (await client.call("GetStatus", pb.StatusRequest())).chains if not one.followed)
            blocks = client.stream(pb.StreamRequest(chain_id=status.chain_id, from_height=status.height))
            for height in range(status.height, status.height + 12):
                assert decode_block((await anext(blocks)).block).header.height == height
                if height == status.height:
                    shutil.copy("beta/tls/gateway.pem", "leaked.pem")
                    succeeds("tls", "renew", "beta")
                    succeeds("tls", "revoke", "beta", "leaked.pem")
            await blocks.aclose()

    asyncio.run(follow())
    check_trade(2)


def test_no_command_shuts_out_the_only_validator_of_a_chain(market):
    def settings():
        return {file: file.read_bytes() for name in ("*/node.yaml", "*/*/*.pem") for file in Path().glob(name)}

    succeeds("member", "keys", "new/beta", "--address", "127.0.0.1:7104")
    before = settings()
    for command, problem in (
        *((f"member admit {name} new/beta/member.yaml --chain city", "stop chain city") for name in MEMBERS),
        ("tls distrust gamma beta", "stop chain city"),
        ("tls distrust beta gamma", "stop chain hub"),
        ("tls revoke beta beta/tls/node.pem", "stop chain city"),
        ('signal beta frozen {"participant":"beta-validator","frozen":true}', "lock chain city"),
    ):
        refused = gridaccord(*command.split())
        assert refused.code == 1
        assert f"this change would {problem}" in refused.err
    assert settings() == before
    succeeds("tls", "distrust", "alpha", "beta", "--force")
    succeeds("member", "admit", "alpha", "beta/member.yaml", "--chain", "city")
    check_trade(2)


@pytest.mark.heavy
def test_the_only_validators_of_a_region_and_of_the_hub_rotate_their_keys(market):
    for name in ("beta", "gamma"):
        succeeds("member", "rotate", name, "--validator")
        check_trade(1)
    check_trade(2)
    for name, chain in (("beta", "city"), ("gamma", "hub")):
        _, new_key = load_ring(Path(name, "keys/validator.key")).public_keys
        assert committee(read_ledger(Path("beta/chains", chain, "ledger.sqlite")), CURRENT).public_keys == (new_key,)


@pytest.mark.heavy
def test_a_member_with_its_own_authority_is_told_to_renew_after_a_rotation(market):
    assert "run `gridaccord tls renew gamma`" in succeeds("member", "rotate", "gamma")
    succeeds("tls", "renew", "gamma")
    check_trade(1)
