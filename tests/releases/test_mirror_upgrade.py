"""A node and its mirror keep confirming payments while only one of them has left the last release."""

import json

import pytest

from actors.cluster.machines.ports import free_ports
from benchmarks.processes import ROOT
from coordinator.ledger.machine import accounts
from gridaccord.audit.run_ledgers import read_ledger
from tests.gridaccord.pilot import MEMBERS, Pilot, succeed
from tests.releases.stored import RELEASE_0_10
from tests.releases.test_live_upgrade import released  # noqa: F401

pytestmark = [pytest.mark.slow, pytest.mark.processes(ci="upgrade")]


@pytest.mark.parametrize("commit", [RELEASE_0_10])
def test_either_machine_may_be_upgraded_first(released, tmp_path):  # noqa: F811
    def run_released(*arguments):
        pilot.start("command", *arguments, source=released)
        assert pilot.processes.pop("command").wait(120) == 0, pilot.log("command")

    def mirrored_micro():
        view = read_ledger(pilot.home("mirror") / "chains/books/ledger.sqlite")
        return accounts.balance(view, "grid-validator", "EUR")

    node_address, mirror_address = (f"127.0.0.1:{port}" for port in free_ports(2))
    funds = [{"owner": "grid", "asset": "EUR", "balance": 100}]
    chain = {"name": "books", "assets": [{"name": "EUR", "issuer": "grid"}], "accounts": funds}
    payment = ("transfer", json.dumps({"to": "grid-validator", "asset": "EUR", "amount": 7}))
    with Pilot(tmp_path, MEMBERS) as pilot:
        node = pilot.home("grid")
        pilot.settings = {"name": "solo", "organizations": [{"name": "grid", "address": node_address}]}
        pilot.settings["chains"] = [chain]
        pilot.init(released)
        pilot.serve("grid", source=released)
        run_released("backup", node, "-o", tmp_path / "backup")
        run_released("restore", tmp_path / "backup", pilot.home("mirror"), "--mirror", mirror_address)

        pilot.start("mirror", "serve", pilot.home("mirror"), source=ROOT)
        run_released("submit", node, *payment)
        pilot.until(lambda: (node / "mirror.json").exists() and mirrored_micro() == 7)
        assert "Traceback" not in pilot.log("grid") + pilot.log("mirror")

        pilot.start("mirror", "serve", pilot.home("mirror"), source=released)
        pilot.serve("grid")
        pilot.until(lambda: pilot.log("mirror").count('"event": "serving"') == 2)
        succeed("submit", node, *payment)
        assert mirrored_micro() == 14
        assert "Traceback" not in pilot.log("grid") + pilot.log("mirror")
