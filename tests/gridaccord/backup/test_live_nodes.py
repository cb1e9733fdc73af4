"""A running validator is backed up and restored. It does not vote while it could contradict a forgotten vote."""

import asyncio
import shutil

import pytest

from benchmarks.cluster import ORGANIZATIONS, Cluster
from coordinator.ledger.storage.keys import load_key
from coordinator.ledger.storage.sign_guard import SignGuard
from tests.coordinator.node.test_cluster import PACE, balance, check_audits, pay
from tests.gridaccord.support import gridaccord
from tests.support.simulation import simulated

pytestmark = pytest.mark.slow


@pytest.mark.heavy(keep=["disk"])
@pytest.mark.parametrize("loss", ["disk", "disk, with a backup from before the first start", "ledger"])
@simulated()
def test_a_restored_validator_never_votes_twice(tmp_path, loss):
    cluster, backup = Cluster(tmp_path, pace=PACE, epoch_length=12), tmp_path / "backup"
    home = cluster.home("delta")

    def votes():
        key = load_key(home / "keys/validator.key").public_key
        with SignGuard(home / "chains/hub/sign.guard", cluster.chain_id, key) as guard:
            return set(guard.votes())

    def wait_until(condition, names=("delta",)):
        asyncio.run(cluster.wait_until(condition, names, 120.0))

    if "first start" in loss:
        assert gridaccord("backup", home, "-o", backup).code == 0
    with cluster:
        wait_until(lambda status: status.epoch >= 1, ORGANIZATIONS)
        if not backup.exists():
            assert gridaccord("backup", home, "-o", backup).code == 0
            assert gridaccord("audit", backup / "chains/hub").code == 0
            assert "stop it first" in gridaccord("restore", backup, home, "--chain", "hub").err
        paid = asyncio.run(pay(cluster, "alpha", "delta", 7))
        wait_until(lambda status: status.height > paid.height + 12)
        for name in ORGANIZATIONS:
            cluster.kill(name)
        earlier = votes()
        if loss == "ledger":
            cluster.ledger("delta").write_text("damaged")
            assert gridaccord("restore", backup, home, "--chain", "hub").code == 0
        else:
            shutil.rmtree(home)
            assert gridaccord("restore", backup, home).code == 0

        # Alone, a forgetful node would time out, and vote to skip a view that it has helped to finalize.
        for _ in range(2):
            cluster.start("delta")
            wait_until(lambda status: True)
            asyncio.run(asyncio.sleep(1.5))
            cluster.kill("delta")
            assert votes() <= earlier

        for name in ORGANIZATIONS:
            cluster.start(name)
        last = max(vote.round for vote in earlier)
        wait_until(lambda status: status.may_vote and status.epoch > last[0] + 2)
        cluster.kill("alpha")  # From here on, every block needs the restored node.
        assert asyncio.run(pay(cluster, "delta", "beta", 2)).code == ""
        assert asyncio.run(balance(cluster, "delta", "delta")) == 10**12 + 5
    assert min(vote.round for vote in votes() - earlier) > last
    check_audits(cluster)
