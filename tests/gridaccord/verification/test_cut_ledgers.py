"""Wherever a node's ledgers begin, its tables have whole intervals, with the rows of a node that has all blocks."""

import shutil
from contextlib import closing

import pytest

from coordinator.interval.chain.region import NEW_OWNER_EVENT, RegionIntervals
from coordinator.interval.statements.topics import Interval, Step
from coordinator.ledger.formats.receipt import Event
from coordinator.ledger.storage import snapshot
from coordinator.ledger.storage.database import SNAPSHOT_VIEW, open_database, transaction
from coordinator.ledger.storage.store import Store
from gridaccord.audit import settled_bills
from gridaccord.audit.run_ledgers import LEDGER, complete_chains, stored_view
from gridaccord.report.command import create_report
from tests.gridaccord.web.browser import opened_browser
from tests.support.programs import needs
from tests.support.run_records import read_run, table_rows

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


def test_the_blocks_have_the_bills_of_the_state_but_none_from_before_a_sale(small_run, monkeypatch):
    def amounts(positions):
        return {name: (one.power_w, one.price, one.version, one.metered_wh, one.credited) for name, one in positions}

    with complete_chains(small_run).regions[0].reading() as connection:
        books = RegionIntervals.of(stored_view(connection))
        first, second, last = books.scheduled()
        name, position = next(iter(books.positions(first).items()))
        bills = settled_bills.settled_bills(connection, books, position.owner, last, 5)
        assert [*bills.positions] == [second, first]
        for interval, positions in bills.positions.items():
            stored = ((name, one) for name, one in books.positions(interval).items() if one.owner == position.owner)
            assert amounts(positions.items()) == amounts(stored)

        # The sale comes after the second gate, whose offers therefore are still the seller's.
        entries = [*settled_bills._newest_first(connection)]
        topics = [(entry.topic.step, entry.topic.interval) if hasattr(entry, "topic") else None for entry in entries]
        entries.insert(topics.index((Step.GATE, second)), Event(NEW_OWNER_EVENT, name.encode()))
        monkeypatch.setattr(settled_bills, "_newest_first", lambda connection: entries)
        bills = settled_bills.settled_bills(connection, books, position.owner, Interval(last.end_s, 3600), 5)
    assert [name in positions for positions in bills.positions.values()] == [True, False, False]
    assert bills.sold == {name}


@pytest.mark.heavy(keep=["1"])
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
