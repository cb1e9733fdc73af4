"""Compares the report of a node that has one region with the report of the whole run."""

import shutil

import pytest

from gridaccord.audit.run_ledgers import complete_chains
from gridaccord.verification.market import MarketChecks
from tests.support.run_records import read_run, table_rows


def home_with(run, region, home):
    """Return the folder of a node that has only the hub and this region."""
    for chain in (complete_chains(run).hub.name, region):
        shutil.copytree(run / "consortium" / "alpha" / "chains" / chain, home / "chains" / chain)
    return home


def check_region_alone(whole, region, folder):
    """Assert that a region passes its checks, and finds the flows of the whole grid while all regions are coupled."""
    record = read_run(home_with(whole.folder.path, region, folder))
    checks = MarketChecks(record)
    checks.run()
    assert [str(failure) for check in checks.checks for failure in check.failures] == []
    assert checks.balance.checked
    rows = table_rows(record)
    all_rows = table_rows(whole)
    coupled_ms = {ended.interval.start_s * 1000 for ended in whole.hub.ended if not ended.excluded}
    for table in ("flows", "tie_lines"):
        expected = {row[:2]: row for row in all_rows[table]}
        compared = [row for row in rows[table] if row[0] in coupled_ms]
        assert compared
        for row in compared:
            assert row == pytest.approx(expected[row[:2]], abs=1e-4)
    assert rows["bills"] == [row for row in all_rows["bills"] if row[1] == region]
    assert {row[:5] for row in rows["prices"]} < {row[:5] for row in all_rows["prices"]}
