"""Wherever a node's ledgers begin, its tables have whole intervals, with the rows of a node that has all blocks."""

import shutil
from contextlib import closing

import pytest

from coordinator.ledger.storage import snapshot
from coordinator.ledger.storage.database import SNAPSHOT_VIEW, open_database, transaction
from coordinator.ledger.storage.store import Store
from gridaccord.ledgers.run_ledgers import LEDGER, complete_chains
from gridaccord.report.command import create_report
from gridaccord.runs.results.collect import read_run, table_rows
from tests.gridaccord.web.browser import opened_browser
from tests.support.programs import needs

pytestmark = pytest.mark.slow

EQUAL_TABLES = (
    "offers", "dispatch", "bills", "rounds", "contracts", "commitment", "side_payments", "positions", "reserves",
    "bidding_feeders", "voltages",
)  # fmt: skip


def home_of(run, home):
    chains = complete_chains(run)
    for chain in (chains.hub, *chains.groups, *chains.regions, *chains.feeders):
        shutil.copytree(chain.path.parent, home / "chains" / chain.name)
    return home


def cut(whole, home, share):
    """Return a copy of a node's folder that lacks a share of each chain's blocks. Their readings stay."""
    for ledger in shutil.copytree(whole, home).glob(f"chains/*/{LEDGER}"):
        with Store.open(ledger, read_only=True) as store:
            height = store.state.header.height
        with closing(open_database(ledger)) as connection, transaction(connection):
            snapshot._cut(connection, max(2, round(share * height)), height)
            for statement in SNAPSHOT_VIEW.values():
                connection.execute(statement)
    return home


def check_cuts(run, folder, shares):
    """Return the number of intervals that remain after each cut."""
    whole = home_of(run, folder / "whole")
    all_rows = table_rows(read_run(whole))
    counts = []
    for share in shares:
        rows = table_rows(read_run(cut(whole, folder / str(share), share)))
        starts_ms = {row[0] for row in rows["intervals"]}
        counts.append(len(starts_ms))
        for name in EQUAL_TABLES:
            assert rows[name] == [row for row in all_rows[name] if row[0] >= min(starts_ms, default=2**63)], name
        legs = [row for row in all_rows["settlements"] if row[0] in starts_ms and row[1].endswith("_leg")]
        assert [row for row in rows["settlements"] if row[1].endswith("_leg")] == legs
        known = {row[:3]: row[3] for row in all_rows["figures"]}
        stated = {row[:3]: row[3] for row in rows["figures"] if row[3] is not None}
        assert {key[2] for key, value in stated.items() if value != pytest.approx(known[key])} == set()
    return counts


def test_any_cut_leaves_whole_intervals(small_run, tmp_path):
    counts = check_cuts(small_run, tmp_path, [tenths / 10 for tenths in range(11)])
    assert counts == sorted(counts, reverse=True)
    assert {2, 1, 0} <= {*counts}


@needs("chromium")
@pytest.mark.parametrize("share", [0.2, 1])
def test_the_page_names_the_oldest_day(small_run, tmp_path, share):
    home = cut(home_of(small_run, tmp_path / "whole"), tmp_path / "cut", share)
    create_report(home, lambda line: None)
    with opened_browser(tmp_path / "profile") as browser:
        browser.open((home / "report.html").as_uri())
        text = browser.run("document.body.innerText")
        assert "this node's oldest day is" in text
        assert "cannot compute the flows" in text
        assert not [claim for claim in ("No tie-line", "reach a limit", "no payments between") if claim in text]
        assert browser.errors == []
