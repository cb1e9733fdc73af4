"""The only validator of a chain outlives a damaged index, and its backup notices a damaged history."""

import asyncio
import shutil
import signal
import sqlite3
from contextlib import closing

import pytest

from tests.coordinator.node.consortium_harness import HUB, Consortium
from tests.coordinator.node.small_market import write_grid
from tests.coordinator.node.test_different_seats import MEMBERS, SEATS, succeed
from tests.gridaccord.support import gridaccord
from tests.support.simulation import simulated

PAYMENT = ("--from", "north", "--to", "south:gamma", "--asset", "EUR", "--amount", "5", "--wait")
PAGE_BYTES = 4096


def rows(path, table):
    with closing(sqlite3.connect(path)) as connection:
        return {*connection.execute(f"SELECT * FROM {table}")}


def pay(consortium):
    assert "commit" in succeed("pay", consortium.home("beta"), *PAYMENT).out


@pytest.fixture
def stopped(tmp_path):
    """A consortium in which beta has paid from its region north, and then stopped."""
    intervals = {**write_grid(tmp_path), "stepper": "alpha", "collateral": 10**8}
    seats = SEATS | {HUB: ["alpha", "beta"]}
    with simulated(), Consortium(tmp_path, organizations=MEMBERS, seats=seats, intervals=intervals) as consortium:
        asyncio.run(consortium.ready())
        pay(consortium)
        consortium.kill("beta", number=signal.SIGTERM)
        yield consortium


@pytest.mark.heavy(keep=["1"])
@pytest.mark.parametrize("page", [0, 1])
def test_a_node_rebuilds_damaged_indexes(stopped, page):
    folder = stopped.home("beta") / "chains/north"
    tables = {folder / "index.sqlite": "places", folder / "escrow.sqlite": "events"}
    before = {path: rows(path, table) for path, table in tables.items()}
    for path in tables:
        with path.open("r+b") as stream:
            stream.seek(page * PAGE_BYTES)
            stream.write(bytes(PAGE_BYTES))
    stopped.start("beta")
    asyncio.run(stopped.ready())
    pay(stopped)
    assert all(set() < before[path] < rows(path, table) for path, table in tables.items())


@pytest.mark.slow
def test_a_backup_refuses_a_damaged_history(stopped, tmp_path):
    succeed("backup", stopped.home("beta"), "-o", tmp_path / "whole")
    damages = {
        "blocks, height 2, payload": "UPDATE blocks SET payload = x'01'",
        "blocks, height 2, height": "DELETE FROM blocks",
        "receipts, height 2": "UPDATE receipts SET receipt = x'01'",
    }
    for number, (place, damage) in enumerate(damages.items()):
        home = shutil.copytree(stopped.home("beta"), tmp_path / f"home{number}")
        with closing(sqlite3.connect(home / "chains/north/ledger.sqlite")) as connection:
            connection.executescript(f"{damage} WHERE height = 2")
        ran = gridaccord("backup", home, "-o", tmp_path / "copy", "--quiet")
        assert ran.code == 1
        assert place in ran.err
        assert "gridaccord recover" in ran.err
        assert not (tmp_path / "copy").exists()
