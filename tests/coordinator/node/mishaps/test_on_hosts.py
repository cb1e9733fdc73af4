"""A confirmed payment survives the loss of its machine, a repeated command, and the return of an old image.

Beta alone validates the valley. Its node, its mirror and the other members have no common disk.
"""

import json
import os
import shutil
import sys
from pathlib import Path

import pytest

from coordinator.ledger.machine import accounts
from gridaccord.audit.run_ledgers import read_ledger
from tests.coordinator.node.mishaps.story import EUR, MEMBERS
from tests.coordinator.node.setup.test_founding_hosts import cluster  # noqa: F401
from tests.gridaccord.backup.test_failover import MIRROR, NODE, OTHERS, RealHosts, SimulatedHosts, count_starts, until
from tests.gridaccord.pilot import succeed
from tests.support.programs import needs
from tests.support.simulation import simulated

pytestmark = pytest.mark.slow

CONTENT = json.dumps({"to": "delta", "asset": "EUR", "amount": "3000 EUR"})
PAYMENT = ("submit", "beta", "transfer", CONTENT, "--chain", "valley", "--key", "invoice-13")


def found(hosts):
    """Found the consortium in the current folder, and move each folder to its host."""
    pace = {"pace": {"delay_ms": 1000, "heartbeat_ms": 2000}}
    money = {"assets": [{"name": "EUR", "issuer": "quorum"}], "limits": {"EUR": "10_000 EUR"}}
    terms = {
        "name": "union",
        "members": [f"{name}/member.yaml" for name in MEMBERS],
        "chains": [
            {"name": "hub", "role": "hub", "validators": MEMBERS, **pace},
            {"name": "valley", "role": "region", "validators": ["beta"], **money, **pace},
        ],
    }
    funds = [{"owner": "beta", "asset": "EUR", "balance": "10_000 EUR"}]
    Path("terms.yaml").write_text(json.dumps(terms))
    Path("valley.yaml").write_text(json.dumps({"region": "valley", "accounts": funds, "approvers": "none"}))
    for port, name in enumerate(MEMBERS, 7100):
        succeed("member", "keys", name, "--address", hosts.address(NODE if name == "beta" else OTHERS, port))
    for name in MEMBERS:
        succeed("prepare", name, "terms.yaml", *(["valley.yaml"] if name == "beta" else []))
    for name in MEMBERS:
        succeed("assemble", name, *(f"{member}.part" for member in MEMBERS))
    succeed("backup", "beta", "-o", "backup")
    succeed("restore", "backup", hosts.home(MIRROR) / "beta", "--mirror", hosts.address(MIRROR, 7101))
    for name in MEMBERS:
        shutil.move(name, hosts.home(NODE if name == "beta" else OTHERS))


def received_eur(home):
    return accounts.account(read_ledger(home / "chains/valley/ledger.sqlite"), "delta", "EUR").balance / EUR


def lose_the_machine(hosts, image):
    old, new = hosts.home(NODE) / "beta", hosts.home(MIRROR) / "beta"
    for name in MEMBERS:
        hosts.start(NODE if name == "beta" else OTHERS, "serve", name)
    hosts.start(MIRROR, "serve", "beta")
    until(lambda: (old / "mirror.json").exists())
    hosts.do(NODE, "status", "beta", "--wait")
    hosts.crash(NODE)
    shutil.copytree(old, image)
    hosts.start(NODE, "serve", "beta")
    hosts.do(NODE, "status", "beta", "--wait")

    hosts.do(NODE, *PAYMENT)
    hosts.crash(NODE)
    shutil.rmtree(old)
    hosts.do(MIRROR, "recover", "beta", "reports", "--accept-loss", "--wait")
    until(lambda: count_starts(new) == 2)
    hosts.do(MIRROR, "status", "beta", "--wait")
    assert received_eur(new) == 3000
    hosts.do(MIRROR, *PAYMENT)

    shutil.move(image, old)
    assert hosts.start(NODE, "serve", "beta").wait(300) == 1
    code, errors = hosts.run(NODE, *PAYMENT)
    assert (code, "has taken over" in errors) == (1, True)
    assert (received_eur(old), received_eur(new)) == (0, 3000)
    for host in (MIRROR, OTHERS):
        hosts.crash(host)
    succeed("audit", new / "chains/valley", "--quiet")


def test_the_payee_has_the_money_once_on_the_simulated_clock(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with simulated() as simulation:
        hosts = SimulatedHosts(tmp_path, simulation.network)
        found(hosts)
        lose_the_machine(hosts, tmp_path / "image")


@pytest.mark.skipif(sys.platform != "linux" or os.geteuid() != 0, reason="creates network namespaces")
@needs("unshare", "ip", "pgrep")
@pytest.mark.processes(ci="hosts")
def test_the_payee_has_the_money_once_on_test_hosts(cluster, tmp_path, monkeypatch):  # noqa: F811
    monkeypatch.chdir(tmp_path)
    hosts = RealHosts(cluster)
    found(hosts)
    lose_the_machine(hosts, tmp_path / "image")
