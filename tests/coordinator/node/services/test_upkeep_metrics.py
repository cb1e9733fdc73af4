"""The page of a running node shows what its operator needs to plan the upkeep."""

import math
import time
import urllib.request
from datetime import datetime

import pytest
from prometheus_client.parser import text_string_to_metric_families

from gridaccord.backup.folder import read_manifest
from gridaccord_base.release import VERSION
from tests.gridaccord.pilot import succeed
from tests.gridaccord.support import gridaccord
from tests.support.simulation import launch, simulated

CONSORTIUM = """
name: lone
organizations: [{name: alpha, address: "127.0.0.1:7101", metrics: "127.0.0.1:7201"}]
chains: [{name: hub}]
"""


def shown(name, **labels):
    families = text_string_to_metric_families(urllib.request.urlopen("http://127.0.0.1:7201").read().decode())
    (family,) = (family for family in families if family.name == f"gridaccord_{name}")
    return next(sample.value for sample in family.samples if sample.labels == labels)


@pytest.mark.slow
@simulated()
def test_the_page_follows_backups_renewals_and_the_ledger(tmp_path):
    home = tmp_path / "nodes" / "alpha"
    (tmp_path / "lone.yaml").write_text(CONSORTIUM)
    succeed("init", tmp_path / "lone.yaml", "-o", home.parent)
    launch(("-m", "gridaccord.cli", "serve", str(home)), tmp_path / "alpha.log")
    time.sleep(5)
    assert shown("release_info", version=VERSION) == 1
    assert shown("ledger_bytes", chain="hub") >= (home / "chains/hub/ledger.sqlite").stat().st_size > 0

    assert gridaccord("backup", home, "-o", home / "inside").code == 1
    assert shown("last_backup_timestamp_seconds") == 0
    succeed("backup", home, "-o", tmp_path / "backup")
    created = datetime.fromisoformat(read_manifest(tmp_path / "backup").created)
    assert shown("last_backup_timestamp_seconds") == created.timestamp()

    end = "certificate_end_timestamp_seconds"
    assert round((shown(end, holder="authority") - time.time()) / 86_400) == 3650
    before_s = {holder: shown(end, holder=holder) for holder in ("node", "gateway", "auditor")}
    succeed("tls", "renew", home.parent, "alpha")
    time.sleep(2)
    assert {shown(end, holder=holder) - end_s for holder, end_s in before_s.items()} == {5}
    (home / "tls/auditor.pem").unlink()
    assert math.isnan(shown(end, holder="auditor"))
