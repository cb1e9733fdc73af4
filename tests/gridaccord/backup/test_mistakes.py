"""An abandoned or repeated recovery silences no validator without an alert, and reports no false agreement."""

import json
import shutil
import time

import pytest

from coordinator.ledger.machine.accounts import balance
from tests.gridaccord.backup.test_money import EUR, Members, run
from tests.gridaccord.backup.test_recovery import agree
from tests.support.simulation import simulated

pytestmark = pytest.mark.slow

ALL = ("ann", "bob", "cy", "dee")
LOST = ("cy", "dee")


class Four(Members):
    """A chain of four, stopped after two payments. Two members have lost their disks since the first."""

    def __init__(self, folder):
        members = [{"name": name, "address": f"127.0.0.1:{7001 + number}"} for number, name in enumerate(ALL)]
        accounts = [{"owner": "ann", "asset": "EUR", "balance": 100 * EUR}]
        chain = {"name": "hub", "assets": [{"name": "EUR", "issuer": "quorum"}], "accounts": accounts}
        super().__init__(folder, json.dumps({"name": "four", "organizations": members, "chains": [chain]}))
        self.start(*ALL)
        self.pay()
        for name in LOST:
            self.back_up(name)
        self.pay()
        self.stop(*ALL)
        for name in LOST:
            shutil.copytree(self.home(name), folder / "old" / name)
            self.lose_disk(name)

    def pay(self):
        run("submit", self.home("ann"), "transfer", json.dumps({"to": "bob", "asset": "EUR", "amount": EUR}))

    def result(self, name, folder):
        ran = self.recover(name, "--json", folder=folder)
        return ran.code, json.loads(ran.out)["chains"]["hub"]

    def agree_and_pay(self, folder):
        agree(list(map(self.home, ALL)), self.folder / folder)
        self.start(*ALL)
        self.pay()

    @property
    def paid_eur(self):
        return balance(self.state("ann", "hub").view, "bob", "EUR") / EUR


@simulated()
def test_an_abandoned_recovery_raises_an_alert_and_does_not_hinder_the_next(tmp_path):
    four = Four(tmp_path)
    for name in ("bob", "cy", "dee", "ann"):
        four.recover(name)
    for name in LOST:
        shutil.rmtree(four.home(name))
        (tmp_path / "old" / name).rename(four.home(name))
    four.start("ann", wait=False)
    four.start("bob", *LOST)
    four.pay()
    time.sleep(35)
    (alert,) = four.alerts("ann")
    assert "does not vote on chain hub, because it has signed for a recovery" in alert
    assert "keep all other validators running until it votes again after block 10,000" in alert
    assert four.alerts("bob") == []

    four.stop(*ALL)
    results = [four.result(name, "second") for name in (*ALL, "ann")]
    assert "it has signed for a recovery that was not finished" in results[-1][1]["message"]

    height = four.state("bob", "hub").header.height
    for name in LOST:
        four.lose_disk(name)
    results = [four.result(name, "third")[1] for name in ALL * 2]
    assert "ledger_beyond" not in {result["status"] for result in results}
    assert all(result["height"] is None or result["height"] >= height for result in results)
    four.agree_and_pay("third")
    assert four.paid_eur == 4
    assert four.alerts("ann") == []


@pytest.mark.heavy
@pytest.mark.parametrize("order", [ALL, ALL[::-1]])
@simulated()
def test_the_reports_of_an_earlier_recovery_give_no_agreement(tmp_path, order):
    four = Four(tmp_path)
    four.agree_and_pay("reports")
    four.stop(*ALL)
    time.sleep(1)
    height = four.state("ann", "hub").header.height
    for name in LOST:
        four.lose_disk(name)
    for name in order:
        code, result = four.result(name, "reports")
        assert code == 3, result
        assert result["height"] is None or result["height"] >= height
    four.agree_and_pay("reports")
    assert four.paid_eur == 4
