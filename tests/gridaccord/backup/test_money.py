"""A recovery neither creates nor destroys money, and nodes alert while a region's books differ from the hub's."""

import json
import random
import shutil
import time
from unittest.mock import patch

import pytest

from coordinator.escrow.chain.finalized import hub_books
from coordinator.ledger.machine.accounts import asset_of, balance
from coordinator.node.cross_chain.reconciling import LASTING_S
from tests.coordinator.node.consortium_harness import durable_state
from tests.gridaccord.backup.test_recovery import agree, lose_disk
from tests.gridaccord.support import gridaccord
from tests.support.simulation import launch, simulated

pytestmark = pytest.mark.slow

EUR = 10**6
REGIONS = {"ann": "north", "bob": "south"}
PAIR = """
name: pair
organizations: [{name: ann, address: "127.0.0.1:7001"}, {name: bob, address: "127.0.0.1:7002"}]
chains:
  - {name: hub, role: hub, validators: HUB}
  - {name: north, role: region, validators: [ann], limits: {EUR: 5000000000}, assets: [{name: EUR, issuer: ann}],
     accounts: [{owner: ann, asset: EUR, balance: 1000000000}]}
  - {name: south, role: region, validators: [bob], limits: {EUR: 5000000000}, assets: [{name: EUR, issuer: bob}],
     accounts: [{owner: bob, asset: EUR, balance: 1000000000}]}
"""


def run(*words):
    ran = gridaccord(*words)
    assert ran.code == 0, ran.out + ran.err
    return ran


class Members:
    """Simulated nodes, operated only by commands."""

    def __init__(self, folder, consortium):
        self.folder = folder
        self.running = {}
        (folder / "c.yaml").write_text(consortium)
        run("init", folder / "c.yaml", "-o", folder / "c")

    def home(self, name):
        return self.folder / "c" / name

    def start(self, *names, wait=True):
        for name in names:
            self.running[name] = launch(("-m", "gridaccord.cli", "serve", str(self.home(name))), self.log(name))
        for name in names if wait else ():
            run("status", self.home(name), "--wait")

    def log(self, name):
        return self.folder / f"{name}.log"

    def stop(self, *names):
        for name in names:
            self.running[name].kill()
        for name in names:
            self.running.pop(name).wait()

    def back_up(self, name):
        shutil.rmtree(self.folder / f"backup-{name}", ignore_errors=True)
        run("backup", self.home(name), "-o", self.folder / f"backup-{name}", "--quiet")

    def lose_disk(self, name):
        lose_disk(self.home(name), self.folder / f"backup-{name}")

    def recover(self, name, *options, folder="reports"):
        return gridaccord("recover", self.home(name), self.folder / folder, *options)

    def state(self, name, chain):
        return durable_state(self.home(name) / "chains" / chain / "ledger.sqlite")

    def alerts(self, name):
        return [text for text in run("status", self.home(name), "--json").json["alerts"] if "disk has" not in text]


class Pair(Members):
    """Two regions with one validator each, whose owners have 1,000 EUR."""

    def __init__(self, folder, hub="[ann, bob]"):
        super().__init__(folder, PAIR.replace("HUB", hub))
        self.start("ann", "bob")

    def pay(self, payer, amount_eur, *options):
        (payee,) = REGIONS.keys() - {payer}
        route = ("--from", REGIONS[payer], "--to", f"{REGIONS[payee]}:{payee}")
        run("pay", self.home(payer), *route, "--asset", "EUR", "--amount", str(amount_eur * EUR), *options)

    def mint(self, name, amount_eur):
        content = json.dumps({"owner": name, "asset": "EUR", "amount": amount_eur * EUR})
        run("submit", self.home(name), "mint", content, "--chain", REGIONS[name])

    def balances_eur(self):
        return [balance(self.state(name, region).view, name, "EUR") / EUR for name, region in REGIONS.items()]

    def go_on_from_backup(self, name):
        self.stop("ann", "bob")
        self.lose_disk(name)
        agree(list(map(self.home, REGIONS)), self.folder / "reports", "--accept-loss")
        self.start("ann", "bob")

    def logged_differences(self, name):
        entries = map(json.loads, self.log(name).read_text().splitlines())
        return [(one["kind"], one["amount_micro"], one["parties"]) for one in entries if "amount_micro" in one]


@pytest.mark.heavy
@simulated()
def test_a_restored_region_pays_again_what_the_hub_has_settled(tmp_path):
    pair = Pair(tmp_path)
    pair.back_up("ann")
    pair.pay("ann", 300, "--wait")
    time.sleep(10)
    assert pair.balances_eur() == [700, 1300]
    pair.stop("ann", "bob")
    pair.lose_disk("ann")
    assert "the amount of the hub's settlements since then is unknown" in pair.recover("ann").out
    pair.recover("bob")
    warned = pair.recover("ann")
    assert warned.code == 1
    assert "north: since then, the region has paid 300.00 EUR in the hub's settlements; the nodes apply" in warned.out
    assert "north: in this ledger, the owners hold 1,000.00 EUR and owe 0.00 EUR" in warned.out
    assert "north: not restored: the transfers, bank payments" in warned.out
    agree(list(map(pair.home, REGIONS)), tmp_path / "reports", "--accept-loss")
    pair.start("ann", "bob")
    assert pair.balances_eur() == [700, 1300], "`status --wait` has waited for the books"
    pair.pay("ann", 1, "--wait")
    time.sleep(2 * LASTING_S)
    assert pair.balances_eur() == [699, 1301]
    assert pair.alerts("ann") == pair.alerts("bob") == []
    audited = run("audit", pair.home("ann"), "--json").json
    assert {name: chain["books"]["differences"] for name, chain in audited["chains"].items()} == {
        "hub": [],
        "north": [],
    }
    assert "books          agree with the hub's" in run("audit", pair.home("ann") / "chains/north").out
    lone = shutil.copytree(tmp_path / "backup-ann/chains/north", tmp_path / "elsewhere/north")
    assert "books          not compared: the hub's ledger is not beside" in run("audit", lone).out


@pytest.mark.heavy
@simulated()
def test_a_settlement_that_cannot_be_applied_again_raises_an_alert_and_fails_the_audit(tmp_path):
    pair = Pair(tmp_path, hub="[bob]")
    pair.back_up("ann")
    pair.mint("ann", 500)
    pair.pay("bob", 20, "--wait")
    address = ("--address", "127.0.0.1:7002")
    pair.pay("ann", 1200, "--wait", *address)
    pair.go_on_from_backup("ann")
    time.sleep(2 * LASTING_S)
    assert pair.balances_eur() == [1020, 2180]
    (alert,) = pair.alerts("ann")
    assert "lacks 1 settlement with south that the hub has committed" in alert
    assert "so it has 1,200.00 EUR too much: the running nodes apply them again; register and fund" in alert
    assert pair.logged_differences("ann") == [("settlements", -1200 * EUR, "south")]
    audited = gridaccord("audit", pair.home("ann"))
    assert (audited.code, "north: table blocks, settlements" in audited.err) == (1, True)
    pair.mint("ann", 500)
    time.sleep(15)
    assert pair.balances_eur() == [320, 2180]
    assert pair.alerts("ann") == []
    run("audit", pair.home("ann"))


@pytest.mark.heavy
@simulated()
def test_without_consent_a_node_alerts_but_takes_no_money(tmp_path):
    pair = Pair(tmp_path)
    pair.back_up("ann")
    pair.pay("ann", 300, "--wait")
    with patch("gridaccord.cli.recovering.note_accepted_loss"):
        pair.go_on_from_backup("ann")
    time.sleep(2 * LASTING_S)
    assert pair.balances_eur() == [1000, 1300]
    (alert,) = pair.alerts("ann")
    assert "300.00 EUR too much" in alert
    assert "`gridaccord recover --accept-loss` again" in alert
    pair.stop("ann", "bob")
    pair.recover("ann", "--accept-loss")
    pair.start("ann", "bob")
    assert pair.balances_eur() == [700, 1300]


@simulated()
def test_regions_alert_if_the_hub_has_dropped_a_settlement(tmp_path):
    pair = Pair(tmp_path, hub="[bob]")
    pair.back_up("bob")
    pair.pay("bob", 300, "--wait")
    time.sleep(5)
    pair.stop("ann", "bob")
    run("restore", tmp_path / "backup-bob", pair.home("bob"), "--chain", "hub")
    assert "ann may have later blocks of the hub" in pair.recover("bob", "--accept-loss").err
    recovered = pair.recover("bob", "--accept-loss", "--without", "ann")
    assert "hub: not restored: the settlements and bank payments" in recovered.out
    pair.start("bob")
    time.sleep(2 * LASTING_S)
    assert pair.logged_differences("bob") == [("settlements", 300 * EUR, "north")]


@pytest.mark.heavy
@pytest.mark.sample(1, keep=[13])
@pytest.mark.parametrize("seed", range(20))
def test_at_rest_the_regions_hold_what_was_paid_in_and_agree_with_the_hub(tmp_path, seed):
    """Disks are lost at any step of a payment, also twice, and with backups of any age."""
    chance = random.Random(seed)
    with simulated(seed):
        pair = Pair(tmp_path)
        for name in REGIONS:
            pair.back_up(name)
        for _ in range(2):
            for _ in range(4):
                pair.pay(chance.choice([*REGIONS]), chance.randint(1, 99))
                time.sleep(chance.choice((0.02, 0.1, 0.5, 3)) * chance.random())
                if chance.random() < 0.25:
                    pair.back_up(chance.choice([*REGIONS]))
            pair.go_on_from_backup(chance.choice([*REGIONS]))
        time.sleep(30)
        assert sum(pair.balances_eur()) == 2000
        for name, region in REGIONS.items():
            asset = asset_of(pair.state(name, region).view, "EUR")
            at_hub = hub_books(pair.state(name, "hub")).position(region, "EUR")
            assert asset.minted - asset.burned == 1000 * EUR + at_hub
            assert run("audit", pair.home(name) / "chains" / region, "--json").json["books"]["differences"] == []
        assert pair.logged_differences("ann") == pair.logged_differences("bob") == []
