"""The store: accepted blocks survive a kill, a full disk never leaves half a commit, and damage is reported."""

from __future__ import annotations

import json
import sqlite3
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

import pytest

from coordinator.consensus.header import payload_digest
from coordinator.ledger.errors import StoreCorrupt, StoreError, StoreFull
from coordinator.ledger.formats.history import verify_inclusion
from coordinator.ledger.formats.meter_batch import MeterBatch
from coordinator.ledger.machine.genesis import start
from coordinator.ledger.proofs.audit import audit
from coordinator.ledger.storage.store import Store
from tests.coordinator.ledger import crash_child
from tests.coordinator.ledger.support import QUARTER_S, TIME_MS, Chain

ROOT = Path(__file__).resolve().parents[3]


@pytest.fixture
def chain(tmp_path: Path) -> Chain:
    return Chain(path=tmp_path / "ledger.sqlite", epoch_length=4)


def stored(chain: Chain) -> Store:
    assert chain.store is not None
    return chain.store


def grow(chain: Chain, blocks: int) -> None:
    for number in range(blocks):
        first = chain.make(chain.pay("alice", "bob", 10 + number), certified=False)
        stored(chain).commit([first, chain.make()])


def reopened(chain: Chain) -> Store:
    stored(chain).close()
    chain.store = Store.open(stored(chain).path)
    return chain.store


def sql(path: Path, statement: str, *arguments: object) -> None:
    connection = sqlite3.connect(path)
    with connection:
        connection.execute(statement, arguments)
    connection.close()


def test_everything_is_there_after_reopening(chain: Chain) -> None:
    grow(chain, 5)
    block, receipts = stored(chain).block(3), stored(chain).receipts(3)
    store = reopened(chain)
    assert store.state.header == chain.state.header
    assert store.state.history == chain.state.history
    assert store.state.tree.root == chain.state.tree.root
    assert (store.block(3), store.receipts(3)) == (block, receipts)
    assert block is not None
    assert store.header_by_digest(block.header.digest) == block.header
    assert store.payload(block.header.payload_digest) == block.payload
    assert (store.certificate(3), store.certified_from(3)) == (None, 4)
    assert [boundary.header.height for boundary in store.boundaries()] == [4, 8]
    assert store.path.stat().st_mode & 0o777 == 0o600


def test_settings_are_checked_and_files_are_not_overwritten(chain: Chain, tmp_path: Path) -> None:
    connection = stored(chain)._connection
    assert connection.execute("PRAGMA journal_mode").fetchone() == ("wal",)
    assert connection.execute("PRAGMA synchronous").fetchone() == (2,)
    with pytest.raises(StoreError, match="already"):
        Store.create(stored(chain).path, chain.genesis, chain.machine)
    with pytest.raises(StoreError, match="no ledger file"):
        Store.open(tmp_path / "missing")
    (tmp_path / "text").write_text("not a database, " * 100)
    with pytest.raises(StoreCorrupt):
        Store.open(tmp_path / "text")


def test_replay_from_genesis_gives_the_same_root(chain: Chain) -> None:
    grow(chain, 6)
    state = start(chain.genesis, chain.machine)
    for height in range(1, 13):
        block = stored(chain).block(height)
        assert block is not None
        state = chain.machine.apply(state, block).state
    assert (state.tree.root, state.history) == (chain.state.tree.root, chain.state.history)


def test_history_proofs_come_from_stored_nodes(chain: Chain) -> None:
    grow(chain, 5)
    store = reopened(chain)
    for height in range(11):
        block = store.block(height)
        assert block is not None
        proof = store.history.prove_inclusion(height, 11)
        verify_inclusion(store.state.history.root, 11, height, block.header.digest, proof)


@pytest.mark.parametrize(
    "damage",
    [
        "UPDATE state SET value = zeroblob(16) WHERE key = (SELECT min(key) FROM state)",
        "DELETE FROM state WHERE key = (SELECT max(key) FROM state)",
        "DELETE FROM history_nodes WHERE place = 0",
        "DELETE FROM blocks",
        "UPDATE blocks SET header = zeroblob(3)",
        "DELETE FROM meta WHERE name = 'genesis'",
        "UPDATE meta SET value = 'x' WHERE name = 'format'",
        "DROP TABLE receipts",
        "DROP INDEX blocks_by_payload",
    ],
)
def test_damage_is_reported_with_the_name_of_the_table(chain: Chain, damage: str) -> None:
    grow(chain, 3)
    path = stored(chain).path
    stored(chain).close()
    sql(path, damage.replace("'x'", "x'00'"))
    with pytest.raises(StoreCorrupt, match=r"table |index "):
        Store.open(path)


def test_an_empty_payload_is_not_a_missing_one(chain: Chain) -> None:
    assert stored(chain).payload(payload_digest(b"")) == b"", "genesis has an empty payload"


def test_requests_of_peers_need_no_table_scan(chain: Chain) -> None:
    """Any peer may request payloads and ranges, so an answer must not delay the commits of blocks."""
    grow(chain, 3)
    store = stored(chain)
    statements: list[str] = []
    store._connection.set_trace_callback(statements.append)
    assert store.payload(bytes(32)) is None
    assert [header.height for header in store.headers(2, 3)] == [2, 3, 4]
    assert [header.height for header in store.headers(5, 2**62)] == [5, 6]
    assert (store.headers(7, 5), store.headers(1, 0), store.headers(1, -1)) == ((), (), ())
    store._connection.set_trace_callback(None)
    assert len(statements) == 6
    for statement in statements:
        plan = store._connection.execute(f"EXPLAIN QUERY PLAN {statement}").fetchall()
        assert all(row[-1].startswith("SEARCH") for row in plan), (statement, plan)
    assert all("payload" not in statement for statement in statements[1:])


def test_commits_of_wrong_blocks_fail(chain: Chain) -> None:
    first, second = chain.make(certified=False), chain.make()
    for wrong in ([first], [second], [second, replace(first, certificate=second.certificate)]):
        with pytest.raises(AssertionError):
            stored(chain).commit(wrong)
    stored(chain).commit([first, second])
    assert stored(chain).state.header.height == 2


def test_a_full_disk_leaves_no_half_commit_and_the_store_continues_with_free_space(chain: Chain) -> None:
    grow(chain, 2)
    store = stored(chain)
    (pages,) = store._connection.execute("PRAGMA page_count").fetchone()
    store._connection.execute(f"PRAGMA max_page_count = {pages + 2}")
    accepted, chain_before = store.state.header.height, chain.state
    with pytest.raises(StoreFull, match="make room"):
        for _ in range(100):
            chain_before = chain.state
            store.commit([chain.make(chain.pay("alice", "bob", 1))])
            accepted = store.state.header.height
    chain.state = chain_before
    assert store.state.header.height == accepted
    store._connection.execute("PRAGMA max_page_count = 100000")
    store.commit([chain.make(chain.pay("alice", "bob", 1))])
    assert reopened(chain).state.header.height == accepted + 1
    assert audit(store.path, chain.modules, chain.scheme).finding is None


@pytest.mark.heavy
def test_nothing_accepted_is_lost_when_the_process_is_killed_anywhere(tmp_path: Path) -> None:
    command = [sys.executable, "-m", "tests.coordinator.ledger.crash_child", str(tmp_path)]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=300, check=False)
    assert done.returncode == 0, done.stderr
    runs = [json.loads(line) for line in done.stdout.splitlines()]
    assert len(runs) == len(crash_child.STEPS) + len(crash_child.SPINS)
    chain = Chain(real=False, epoch_length=5)
    assert any(0 < run["height"] < 2 * crash_child.BLOCKS for run in runs), "kills hit the middle"
    for run in runs:
        with Store.open(Path(run["path"])) as store:
            height = store.state.header.height
        # One commit may have become durable just before the child could report it.
        assert height in (run["height"], run["height"] + 2), run
        assert audit(Path(run["path"]), chain.modules, chain.scheme).finding is None


@pytest.mark.heavy
def test_a_torn_write_ahead_log_loses_only_commits_at_its_end(chain: Chain, tmp_path: Path) -> None:
    store = stored(chain)
    heights = {}
    wal = store.path.with_name(store.path.name + "-wal")
    store._connection.execute("PRAGMA wal_autocheckpoint = 0")
    for _ in range(6):
        grow(chain, 1)
        heights[wal.stat().st_size] = store.state.header.height
    data, log = store.path.read_bytes(), wal.read_bytes()
    for cut in range(0, len(log), max(1, len(log) // 60)):
        for torn in (log[:cut], log[:cut] + bytes(len(log) - cut)):
            copy = tmp_path / "torn.sqlite"
            copy.write_bytes(data)
            copy.with_name("torn.sqlite-wal").write_bytes(torn)
            whole = max((height for size, height in heights.items() if size <= cut), default=0)
            with _opened_or_empty(copy) as again:
                if again is not None:
                    assert again.state.header.height >= whole
                    assert audit(copy, chain.modules, chain.scheme).finding is None
                else:
                    assert whole == 0, "only the creation itself may be missing"


@contextmanager
def _opened_or_empty(path: Path) -> Iterator[Store | None]:
    """Open the store, or give None if not even its tables were written."""
    try:
        store = Store.open(path)
    except StoreCorrupt as error:
        assert "table meta is missing" in str(error) or "genesis: missing" in str(error)
        yield None
        return
    with store:
        yield store


def test_a_reading_is_never_stored_twice(chain: Chain) -> None:
    start_s = TIME_MS // 1000 // QUARTER_S * QUARTER_S - 4 * QUARTER_S
    batch = MeterBatch(bytes(16), (chain.column("meter-a", start_s, [1, 2]),))
    chain.add(chain.readings("alice", batch), batches={0: batch})
    before = chain.state
    with pytest.raises(ValueError, match="stored already"):
        chain.add(chain.readings("alice", batch), batches={0: batch})
    assert stored(chain).state.header == before.header


def test_pruning_a_ledger_without_readings_decodes_no_headers(chain: Chain, monkeypatch: pytest.MonkeyPatch) -> None:
    grow(chain, 3)
    monkeypatch.setattr("coordinator.ledger.storage.store.decode_header", None)
    assert stored(chain).prune_readings(0) == 0
