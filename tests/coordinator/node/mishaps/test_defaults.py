"""A new consortium is safe without any option, and `status` tells an older folder what it lacks."""

import os
import stat
import time
from pathlib import Path

import pytest

from coordinator.node.setup.credential_files import GATEWAY_KEY, GATEWAY_SECRET, read_renewed
from coordinator.node.setup.identity import read_identity
from tests.coordinator.node.mishaps.story import union_in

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
