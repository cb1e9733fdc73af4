"""A node whose ledger file is deleted, replaced or damaged says so, confirms nothing, and has no backup made."""

import os
import shutil
import time
from pathlib import Path

import pytest

from coordinator.ledger.storage.database import copy_database, empty_log
from tests.coordinator.node.mishaps.story import union_in

pytestmark = pytest.mark.slow
LEDGER = Path("beta/chains/valley/ledger.sqlite")


def delete():
    for file in LEDGER.parent.glob("ledger.sqlite*"):
        file.unlink()


def damage():
    empty_log(LEDGER)
    LEDGER.write_bytes(LEDGER.read_bytes().replace(b"delta", b"gamma"))


def halts(union, machine="beta"):
    return [text for text in union.status(machine)["alerts"] if "has halted" in text]


@pytest.mark.heavy(keep=["log_deleted"])
@pytest.mark.parametrize(
    ("mishap", "finding"),
    [
        (delete, "ledger.sqlite was deleted"),
        (Path(f"{LEDGER}-wal").unlink, "ledger.sqlite-wal was deleted"),
        (lambda: Path("older.sqlite").replace(LEDGER), "ledger.sqlite was replaced"),
        (damage, "ledger.sqlite was damaged or overwritten"),
    ],
    ids=["deleted", "log_deleted", "replaced", "damaged"],
)
def test_a_lost_ledger_halts_its_chain_and_fails_the_backup(tmp_path, mishap, finding):
    with union_in(tmp_path) as union:
        union.found()
        copy_database(LEDGER, Path("older.sqlite"))
        assert union.transfer("beta", 3000).code == 0
        time.sleep(5)
        mishap()
        time.sleep(2)
        (alert,) = halts(union)
        assert "chain valley" in alert
        assert finding in alert
        refused = union.transfer("beta", 500)
        assert (refused.code != 0, finding in refused.err) == (True, True)
        failed = union.run("backup", "beta", "-o", "nightly")
        assert (failed.code, finding in failed.err, Path("nightly").exists()) == (1, True, False)
        assert [chain["name"] for chain in union.status("beta")["chains"] if chain["healthy"]] == ["hub"]


def test_no_order_is_confirmed_in_the_second_after_the_loss_and_the_remedy_works(tmp_path):
    with union_in(tmp_path) as union:
        union.found()
        assert union.transfer("beta", 3000).code == 0
        union.succeed("backup", "beta", "-o", "nightly")
        delete()
        assert union.run("backup", "beta", "-o", "later").code == 1
        assert union.transfer("beta", 500).code != 0
        union.kill("beta")
        union.succeed("restore", "nightly", "beta", "--chain", "valley")
        union.succeed("recover", "beta", "reports", "--chain", "valley", "--accept-loss")
        union.start("beta")
        union.succeed("status", "beta", "--wait")
        assert union.transfer("beta", 11).code == 0
        assert union.balance_eur("beta") == 3011
        union.succeed("backup", "beta", "-o", "later")


def test_other_programs_may_read_touch_and_checkpoint_a_ledger(tmp_path):
    with union_in(tmp_path) as union:
        union.found()
        assert union.transfer("beta", 3000).code == 0
        shutil.copytree("beta", "copy")
        os.utime(LEDGER)
        assert empty_log(LEDGER)
        time.sleep(2)
        assert union.transfer("beta", 11).code == 0
        assert (halts(union), union.balance_eur("beta")) == ([], 3011)


def test_a_lost_ledger_of_a_followed_chain_raises_an_alert(tmp_path):
    with union_in(tmp_path) as union:
        union.found(hub=["gamma"])
        Path("beta/chains/hub/ledger.sqlite").unlink()
        time.sleep(20)
        (alert,) = halts(union)
        assert "chain hub has halted" in alert
        assert union.run("backup", "beta", "-o", "nightly").code == 1
