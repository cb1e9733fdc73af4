"""The same files and the same command with running nodes, each of which computes the energy by itself."""

from __future__ import annotations

import asyncio
import re
import subprocess
import sys
import time
from datetime import UTC, datetime, timedelta

import pytest
import yaml

from actors.cluster.machines.ports import free_ports
from benchmarks.meter_import import wait_for_bills
from benchmarks.processes import SERVE, Forked
from benchmarks.street import Street
from coordinator.interval.chain.region import OFFERS, TARGET
from coordinator.interval.statements.schedules import Curve, Offers
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.machine.registry import CURRENT, committee
from coordinator.market.offers import MICRO, Step
from coordinator.node.network.node_calls import NodeCalls
from gridaccord.audit import verify
from gridaccord.audit.run_ledgers import chain_file, read_ledger
from gridaccord.retail.invoices import ledger
from tests.gridaccord.pilot import succeed
from tests.gridaccord.retail.invoices.priced import hours, table, write_folder
from tests.gridaccord.retail.invoices.support import assert_books_add_up, assert_right, edit, invoice, totals
from tests.gridaccord.support import ROOT

pytestmark = pytest.mark.slow
FIRST_OF_MONTH = datetime.now(UTC).date().replace(day=1)
LAST_MONTH = f"{FIRST_OF_MONTH - timedelta(1):%Y-%m}"


@pytest.fixture
def serve(tmp_path):
    nodes = []

    def start(*homes):
        nodes.extend(Forked([*SERVE, str(home)], tmp_path / f"{home.name}.log") for home in homes)
        succeed("status", homes[0], "--wait")

    yield start
    for node in nodes:
        node.kill()
        node.wait()


def start_consortium(tmp_path, serve, **intervals):
    names = ("werk", "grid", "town", "bank")
    common = {"assets": [{"name": "EUR"}], "pace": {"delay_ms": 1000, "heartbeat_ms": 500}}
    region = {**common, "role": "region", "limits": {"EUR": 10**9}, "parameters": {"late_limit_s": "9000000"}}
    consortium = {
        "name": "live",
        "organizations": [
            {"name": name, "address": f"127.0.0.1:{port}"} for name, port in zip(names, free_ports(4), strict=True)
        ],
        "chains": [
            {"name": "hub", "role": "hub", **common},
            *({"name": name, **region} for name in ("coast", "valley")),
        ],
        "intervals": {
            "grid": str(ROOT / "examples/five_buses/grid"),
            "opens": "2020-01-01T00:00:00Z",
            "stepper": "grid",
            "owners": {"coast": "grid", "valley": "grid"},
            **intervals,
        },
    }
    (tmp_path / "consortium.yaml").write_text(yaml.safe_dump(consortium))
    succeed("init", tmp_path / "consortium.yaml", "-o", tmp_path / "nodes")
    serve(*(tmp_path / "nodes" / name for name in names))


def catch_up(home, leader):
    """Wait until a node has all blocks of the valley that another has now. A command reads its own node's ledger."""
    ledger_file, deadline = "chains/valley/ledger.sqlite", time.monotonic() + 90
    height = chain_file(leader / ledger_file).height
    while chain_file(home / ledger_file).height < height:
        assert time.monotonic() < deadline
        time.sleep(0.1)


@pytest.mark.processes
def test_a_region_with_four_validators_and_another_meter_operator(tmp_path, serve):
    start_consortium(tmp_path, serve)
    street, folder, grid = Street.draw(LAST_MONTH, 3, 1, step_s=3600), tmp_path / "street", tmp_path / "nodes/grid"
    street.write(folder)
    edit(folder / "customers.csv", "\n", ",\n")
    edit(folder / "customers.csv", "until,", "until,operator")
    edit(folder / "customers.csv", f"M3,home,neighbours,{street.first},,", f"M3,home,neighbours,{street.first},,grid")
    file = (folder / "meters/M3.csv").rename(tmp_path / "M3.csv")

    waiting = invoice(folder, LAST_MONTH, "--node", tmp_path / "nodes/werk", "--chain", "valley")
    (proposal,) = re.findall(r"grid must accept (\w+)", waiting.err)
    assert invoice(folder, LAST_MONTH).err == waiting.err
    catch_up(grid, tmp_path / "nodes/werk")
    assert "werk supplies C3, and grid delivers" in succeed("contract", "show", grid, proposal, "--chain", "valley")
    succeed("contract", "accept", grid, proposal, "--chain", "valley")
    succeed("readings", "import", grid, file, "--meter", "M3", "--register", "--chain", "valley")
    catch_up(tmp_path / "nodes/werk", grid)
    assert_right(invoice(folder, LAST_MONTH), street, LAST_MONTH)
    assert not (folder / "ledger").exists()
    assert_books_add_up(folder)


async def clear_market(home, interval, per_mwh, count):
    """Let each region serve itself. In the valley, the diesel unit sets the price."""
    diesel = Curve(0, (Step(10**8, per_mwh * MICRO),))
    offers = {
        "coast": (("unit-steam", Curve(0, (Step(10**8, 900 * MICRO),))),),
        "valley": (("load-ridge", Curve(-(10**6), ())), ("unit-diesel", diesel)),
    }
    for region, curves in offers.items():
        calls = NodeCalls(home, region)
        await calls.send_all([(OFFERS, Offers(interval, curves).encode()), (TARGET, interval.encode())])
        await calls.close()
    wait_for_bills(home.with_name("werk"), lambda billed_wh: len(billed_wh) == count)


@pytest.mark.processes
def test_an_invoice_at_the_markets_price_has_a_proof(tmp_path, serve):
    times = hours(f"{LAST_MONTH}-01", str(FIRST_OF_MONTH))[-3:]
    start_consortium(tmp_path, serve, opens=times[0].isoformat(), duration_s=3600, collateral=10**9)
    folder = tmp_path / "street"
    folder.mkdir()
    meter = table("import usage kWh,export usage kWh", lambda at: f"{10 * (at.hour - 20)},5", times)
    home = "{per_kwh: {price: market, plus: 0.02}, feed_in_per_kwh: {price: market, resource: load-ridge, plus: -0.01}}"
    write_folder(folder, home, customers=[f"A,M1,home,,{times[0]:%Y-%m-%d %H:%M}"], M1=meter)
    for count, (at, per_mwh) in enumerate(zip(times, (40, 100, 250), strict=True), 1):
        early = invoice(folder, LAST_MONTH, "--node", tmp_path / "nodes/werk", "--chain", "valley")
        assert f"the market has no price for {at:%Y-%m-%d %H:%M}" in early.err
        asyncio.run(clear_market(tmp_path / "nodes/grid", Interval(int(at.timestamp()), 3600), per_mwh, count))
    ran = invoice(folder, LAST_MONTH)
    assert totals(ran) == {"A": 11.52}  # (10 * 0.06 + 20 * 0.12 + 30 * 0.27) * 1.2 - 5 * (0.03 + 0.09 + 0.24)
    command = [sys.executable, "-I", verify.__file__, ran.json["invoices"][0]["file"]]
    proven = subprocess.run(command, capture_output=True, text=True, check=True).stdout
    assert "mean price) 60.000 kWh at 0.185 EUR/kWh: 11.10 EUR" in proven
    assert_books_add_up(folder)


@pytest.mark.processes
def test_the_ledger_of_a_folder_admits_another_validator(tmp_path, serve, monkeypatch):
    monkeypatch.setattr(ledger, "_EPOCH_BLOCKS", 5)
    street, folder, town = Street.draw("2025-06", 3, 1, months=2, step_s=3600), tmp_path / "street", tmp_path / "town"
    street.write(folder)
    assert_right(invoice(folder, "2025-06"), street, "2025-06")
    home, (own_port, town_port) = folder / "ledger/supplier", free_ports(2)
    for name in ("node.yaml", "member.yaml"):
        edit(home / name, "7101", str(own_port))
    serve(home)
    succeed("member", "keys", town, "--address", f"127.0.0.1:{town_port}")
    succeed("tls", "certify", folder / "ledger", town / "member.yaml", "-o", tmp_path / "town.pem")
    succeed("member", "admit", home, town / "member.yaml", "-o", tmp_path / "first")
    succeed("member", "join", town, tmp_path / "first")
    succeed("tls", "install", town, tmp_path / "town.pem")
    serve(town)
    deadline = time.monotonic() + 90
    while len(committee(read_ledger(town / "chains/invoices/ledger.sqlite"), CURRENT).names) < 2:
        assert time.monotonic() < deadline
        time.sleep(0.5)
    assert_right(invoice(folder, "2025-07"), street, "2025-07")
    assert_books_add_up(folder)
