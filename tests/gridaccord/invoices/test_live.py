"""The same files and the same command with running nodes, each of which computes the energy by itself."""

from __future__ import annotations

import re
import time
from datetime import UTC, datetime, timedelta

import pytest
import yaml

from actors.cluster.machines.ports import free_ports
from benchmarks.processes import SERVE, Forked
from benchmarks.street import Street
from coordinator.ledger.machine.registry import CURRENT, committee
from gridaccord.invoices import ledger
from gridaccord.results.run_ledgers import read_ledger
from tests.gridaccord.invoices.support import assert_books_add_up, assert_right, edit, invoice
from tests.gridaccord.pilot import succeed
from tests.gridaccord.support import ROOT

pytestmark = pytest.mark.slow
LAST_MONTH = f"{datetime.now(UTC).replace(day=1) - timedelta(2):%Y-%m}"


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


def test_a_region_with_four_validators_and_another_meter_operator(tmp_path, serve):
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
        },
    }
    (tmp_path / "consortium.yaml").write_text(yaml.safe_dump(consortium))
    succeed("init", tmp_path / "consortium.yaml", "-o", tmp_path / "nodes")
    serve(*(tmp_path / "nodes" / name for name in names))
    street, folder, grid = Street.draw(LAST_MONTH, 3, 1, step_s=3600), tmp_path / "street", tmp_path / "nodes/grid"
    street.write(folder)
    edit(folder / "customers.csv", "\n", ",\n")
    edit(folder / "customers.csv", "until,", "until,operator")
    edit(folder / "customers.csv", f"M3,home,neighbours,{street.first},,", f"M3,home,neighbours,{street.first},,grid")
    file = (folder / "meters/M3.csv").rename(tmp_path / "M3.csv")

    waiting = invoice(folder, LAST_MONTH, "--node", tmp_path / "nodes/werk", "--chain", "valley")
    (proposal,) = re.findall(r"grid must accept (\w+)", waiting.err)
    assert invoice(folder, LAST_MONTH).err == waiting.err
    assert "werk supplies C3, and grid delivers" in succeed("contract", "show", grid, proposal, "--chain", "valley")
    succeed("contract", "accept", grid, proposal, "--chain", "valley")
    succeed("readings", "import", grid, file, "--meter", "M3", "--register", "--chain", "valley")
    time.sleep(2)
    assert_right(invoice(folder, LAST_MONTH), street, LAST_MONTH)
    assert not (folder / "ledger").exists()
    assert_books_add_up(folder)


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
