"""A new consortium is safe without any option, and `status` tells an older folder what it lacks."""

import asyncio
import os
import shutil
import stat
import time
from datetime import UTC, datetime
from pathlib import Path
from types import SimpleNamespace

import pytest

from coordinator.node.network.access import Trust
from coordinator.node.network.revocations import Revocations
from coordinator.node.setup.credential_files import GATEWAY_KEY, GATEWAY_SECRET, read_renewed
from coordinator.node.setup.home import Home
from coordinator.node.setup.identity import make_authority, make_revocations, read_identity
from tests.coordinator.node.mishaps.story import union_in
from tests.gridaccord.operation.gateway.test_after_upkeep import skip_to

pytestmark = pytest.mark.slow


@pytest.fixture
def union(tmp_path):
    umask = os.umask(0o022)
    with union_in(tmp_path) as union:
        yield union
    os.umask(umask)


def mode_of(folder):
    return stat.S_IMODE(Path(folder).stat().st_mode)


def kinds_of_alerts(union, machine):
    return {one["kind"] for one in union.status(machine)["alert_details"]}


def test_new_folders_are_private_and_their_gateways_cannot_pay(union):
    union.found()
    union.succeed("member", "keys", "epsilon", "--address", "127.0.0.1:7135")
    assert {mode_of(name) for name in ("beta", "epsilon")} == {0o700}
    assert (Path("epsilon") / GATEWAY_SECRET).exists()
    credentials = read_renewed(Path("beta") / GATEWAY_KEY)
    assert read_identity(credentials.certificate, credentials.authority).is_shared

    assert [*union.status("beta")["unsafe"]] == ["mirror"]
    assert "unsafe" not in union.status("delta")
    Path("delta").chmod(0o755)
    assert "unsafe: mode 0755 opens the folder to other users" in union.succeed("status", "delta").out

    union.make_mirror()
    assert mode_of(union.homes["mirror"]) == 0o700
    assert "unsafe" not in union.status("beta")


def test_a_sole_validator_raises_an_alert_after_two_days_without_a_copy(union):
    union.found()
    start_s = time.time()
    skip_to(start_s + 47 * 3600)
    assert "backup" not in kinds_of_alerts(union, "beta")
    skip_to(start_s + 49 * 3600)
    assert "backup" in kinds_of_alerts(union, "beta")
    assert "backup" not in kinds_of_alerts(union, "delta")
    union.succeed("backup", "beta", "-o", "backup")
    assert "backup" not in kinds_of_alerts(union, "beta")


def calls(union, caller, node):
    return union.run("status", caller, "--address", Home(Path(node)).settings.listen)


def test_a_dismissed_member_loses_its_access_unless_it_keeps_an_account(union):
    union.found(epoch_length=5)
    assert union.transfer("beta", 10).code == 0
    for name in ("alpha", "beta", "delta"):
        union.succeed("member", "dismiss", name, "delta", "--chain", "hub")
    assert calls(union, "delta", "alpha").code == 0
    time.sleep(40)
    # Gamma has not run the command, and only the valley has delta's account.
    assert "delta was dismissed" in calls(union, "delta", "gamma").err
    assert calls(union, "delta", "beta").code == 0
    union.kill("alpha")
    union.start("alpha")
    assert "delta" not in union.succeed("status", "alpha", "--wait").out
    assert "delta was dismissed" in calls(union, "delta", "alpha").err

    for name in ("alpha", "beta", "gamma"):
        union.succeed("member", "admit", name, "delta/member.yaml", "--chain", "hub")
    time.sleep(40)
    assert union.status("delta")["chains"][0]["may_vote"]


def test_a_revocation_reaches_all_nodes_and_one_that_was_off(union):
    union.found()
    union.kill("gamma")
    shutil.copytree("beta", "thief", ignore=shutil.ignore_patterns("*.sqlite*"))
    assert calls(union, "thief", "delta").code == 0
    union.succeed("tls", "revoke", "union", "thief/tls/auditor.pem")
    union.succeed("tls", "install", "alpha", "union/authority/revoked.pem")
    time.sleep(5)
    assert "is revoked" in calls(union, "thief", "delta").err
    union.start("gamma")
    time.sleep(15)
    assert "is revoked" in calls(union, "thief", "gamma").err
    assert calls(union, "alpha", "gamma").code == 0


def test_a_list_counts_only_if_the_issuer_has_signed_it(union):
    union.found()
    home = Home(Path("delta"))
    now = datetime.now(UTC)
    serial = read_identity(Path("beta/tls/auditor.pem").read_bytes(), home.credentials().authority).serial
    trust = Trust(home)
    lists = Revocations(home.path, trust, SimpleNamespace(links={}))
    for data in (b"no list", make_revocations(make_authority("union", now, 1), [serial], now)):
        asyncio.run(lists.receive(b"alpha", data))
    lists.exchange()
    assert not home.revoked(trust.credentials.authority)
