"""The ledgers of the releases replay under their old rules, and their backups can be restored."""

import hashlib
import json
from pathlib import Path

import pytest

from tests.gridaccord.support import gridaccord
from tests.releases.stored import read_json, restore_keys

pytestmark = pytest.mark.slow


def test_ledgers_with_new_terms_reserves_and_tariff_components_replay(since_0_5):
    ledgers = list(Path("ledgers").glob("*/chains/*/ledger.sqlite"))
    assert len(ledgers) == 6
    for ledger in ledgers:
        assert gridaccord("audit", ledger, "--json", "--quiet").json["valid"], ledger
    (settings,) = Path("ledgers").glob("*/node.yaml")
    assert gridaccord("report", settings.parent, "--json", "--quiet").json["verified"]


def assert_has(today, released):
    """A later release may add keys."""
    if isinstance(released, dict):
        for key, value in released.items():
            assert_has(today[key], value)
    elif isinstance(released, list):
        for pair in zip(today, released, strict=True):
            assert_has(*pair)
    else:
        assert today == (pytest.approx(released) if isinstance(released, float) else released)


def test_commands_that_read_ledgers_print_the_same_values(since_0_5):
    released = read_json("printed.json")["read"]
    assert len(released) == 4
    for command, printed in released.items():
        assert_has(json.loads(gridaccord(*command.split(), "--json").out), printed)


def test_a_backup_is_restored(since_0_5):
    """The archive has no private files, so the keys are written again, and the others leave the backup's list."""
    backup = Path("backup").rename("delta")
    restore_keys(backup)
    manifest = read_json(backup / "backup.json")
    manifest["sha256"] = {name: digest for name, digest in manifest["sha256"].items() if (backup / name).exists()}
    key = (backup / "keys/validator.key").read_bytes()
    assert manifest["sha256"]["keys/validator.key"] == hashlib.sha256(key).hexdigest()
    (backup / "backup.json").write_text(json.dumps(manifest))
    heights = gridaccord("restore", backup, "home", "--json", "--quiet").json["heights"]
    assert len(heights) == 3
    for chain, height in heights.items():
        audit = gridaccord("audit", f"home/chains/{chain}", "--json", "--quiet").json
        assert audit["valid"]
        assert audit["height"] == height > 10
