"""`gridaccord init` says what a grid's files hold that the chains lack."""

import shutil

import yaml

from tests.gridaccord.support import ROOT, gridaccord


def test_unread_files_and_unlisted_stores_are_reported(tmp_path):
    grid = shutil.copytree(ROOT / "examples/five_buses/grid", tmp_path / "grid")
    (grid / "flywheels.csv").write_text("id\nwheel\n")
    (grid / "stores.csv").write_text("id,bus,max_mwh,charge_mw,discharge_mw\ndam,ridge,60,5,5\npond,lake,60,5,5\n")
    assets = [{"name": "EUR", "issuer": "alpha"}]
    regions = [{"name": name, "role": "region", "limits": {"EUR": 1}, "assets": assets} for name in ("coast", "valley")]
    listed = [{"name": "storage-dam", "bus": "ridge", "kind": "battery"}]
    consortium = {
        "name": "stores",
        "organizations": [{"name": "alpha", "address": "127.0.0.1:7001"}],
        "chains": [{"name": "hub", "role": "hub", "assets": assets}, *regions],
        "intervals": {"grid": "grid", "opens": "2024-03-01T08:00:00+01:00", "resources": listed},
    }
    (tmp_path / "stores.yaml").write_text(yaml.safe_dump(consortium))
    ran = gridaccord("init", tmp_path / "stores.yaml", "-o", tmp_path / "homes")
    assert ran.code == 0, ran.err
    problem = "1 store is not on the chains, because `intervals.resources` does not list it"
    assert f"{problem} (storage-pond at bus lake)" in ran.err
    assert "note: 1 file in the folder is ignored (flywheels.csv)" in ran.err
