"""A snapshot continues like the whole ledger, and the audit refuses it after any change."""

from __future__ import annotations

import copy
import random
import re
import shutil
import sqlite3
from contextlib import closing
from dataclasses import replace

import pytest

from coordinator.ledger.errors import InvalidProof, StoreError
from coordinator.ledger.formats.history import verify_inclusion
from coordinator.ledger.formats.meter_batch import MeterBatch
from coordinator.ledger.proofs.audit import audit
from coordinator.ledger.proofs.trusted import TrustedCheckpoint
from coordinator.ledger.storage import snapshot
from coordinator.ledger.storage.database import (
    SNAPSHOT_TABLE,
    empty_log,
    integrity_problems,
    open_database,
    transaction,
)
from coordinator.ledger.storage.snapshot import write_snapshot
from coordinator.ledger.storage.store import Store
from gridaccord.audit.market_audit import MarketAudit
from tests.coordinator.ledger.monitor import verify_consistency
from tests.coordinator.ledger.support import QUARTER_S, TIME_MS, Chain
from tests.gridaccord.support import gridaccord
from tests.releases.stored import FORMAT_3, RELEASE_0_8, unpack

START_S, WINDOW_S = TIME_MS // 1000, 4 * QUARTER_S


def grow(chain: Chain, quarters: int):
    """Add a payment and a reading for each quarter of an hour. Return the blocks."""
    blocks = []
    for _ in range(quarters):
        number = chain.state.header.height // 2
        end_s = START_S + (number + 1) * QUARTER_S
        batch = MeterBatch(bytes([number]) * 16, (chain.column("meter-a", end_s - QUARTER_S, [number]),))
        blocks.append(chain.make(chain.pay("alice", "bob", 1), certified=False, time_ms=end_s * 1000))
        blocks.append(chain.make(chain.readings("alice", batch), batches={0: batch}))
    chain.store.commit(blocks)
    chain.store.prune_readings(WINDOW_S + 60)
    return blocks


def chain_in(folder, **options) -> Chain:
    parameters = {"late_limit_s": str(WINDOW_S)}
    return Chain(real=False, path=folder / "ledger.sqlite", epoch_length=4, parameters=parameters, **options)


def audited(chain: Chain, path):
    return audit(path, chain.modules, chain.scheme, chain_id=chain.chain_id)


@pytest.fixture(scope="module")
def good(tmp_path_factory):
    chain = chain_in(folder := tmp_path_factory.mktemp("snapshot"))
    with chain.store:
        grow(chain, 11)
        write_snapshot(chain.path, folder / "snapshot.sqlite")
    return chain, folder / "snapshot.sqlite"


@pytest.mark.parametrize(("quarters", "first"), [(1, 1), (6, 2), (9, 8), (10, 10)])
def test_a_snapshot_continues_like_the_whole_ledger(tmp_path, quarters, first):
    chain, path = chain_in(tmp_path), tmp_path / "snapshot.sqlite"
    with chain.store:
        grow(chain, quarters)
        write_snapshot(chain.path, path)
        with Store.open(path) as store:
            store.commit(grow(chain, 3))
            assert (store.first_height, store.snapshot_height) == (first, 2 * quarters)
            assert (store.state.header, store.state.history) == (chain.state.header, chain.state.history)
            history, whole = store.history, chain.store.history
            for header in store.headers(first, 100):
                size = header.height
                verify_inclusion(whole.root, whole.size, size, header.digest, history.prove_inclusion(size, whole.size))
                proof = history.prove_consistency(size, whole.size)
                verify_consistency(size, whole.size, header.history_root, whole.root, proof)
    report = audited(chain, path)
    assert (report.finding, report.base_height, report.height) == (None, 2 * quarters, 2 * quarters + 6)
    assert f"blocks from height {first} on" in report.scope
    write_snapshot(path, tmp_path / "next.sqlite")
    report = audited(chain, tmp_path / "next.sqlite")
    assert (report.finding, report.base_height) == (None, 2 * quarters + 6)


def changed(value):
    if isinstance(value, bytes):
        return value[:-1] + bytes([value[-1] ^ 1]) if value else b"x"
    return value + (1 if isinstance(value, int) else "x")


@pytest.mark.slow
def test_the_audit_refuses_a_changed_value_or_a_missing_row_in_any_table(good, tmp_path):
    (chain, intact), path, tried = good, tmp_path / "changed.sqlite", 0
    assert audited(chain, intact).valid
    with closing(sqlite3.connect(intact)) as source:
        for (table,) in source.execute("SELECT name FROM sqlite_schema WHERE type = 'table'").fetchall():
            cursor = source.execute(f"SELECT * FROM {table}")
            rows, names = cursor.fetchall(), [column[0] for column in cursor.description]
            where = " AND ".join(f"{name} = ?" for name in names)
            for row in rows[-1:] + rows[:1]:
                edits = [
                    (f"UPDATE OR REPLACE {table} SET {n} = ?", (changed(v),)) for n, v in zip(names, row, strict=True)
                ]
                for statement, values in [*edits, (f"DELETE FROM {table}", ())]:
                    path.unlink(missing_ok=True)  # A failed audit may hold its lock until garbage is collected.
                    shutil.copy(intact, path)
                    with closing(sqlite3.connect(path)) as connection, connection:
                        connection.execute("PRAGMA synchronous = OFF")
                        edited = connection.execute(f"{statement} WHERE {where}", (*values, *row))
                        assert edited.rowcount == 1
                    assert not audited(chain, path).valid, f"{statement} in {row}"
                    tried += 1
    assert tried > 60


def test_a_snapshot_must_have_all_blocks_of_the_correction_window(good, tmp_path, monkeypatch):
    chain, _ = good
    monkeypatch.setattr(snapshot, "_first_kept", lambda store, needed_height: 20)
    write_snapshot(chain.path, tmp_path / "short.sqlite")
    assert "its readings can still change bills" in audited(chain, tmp_path / "short.sqlite").finding.reason


def test_other_validators_cannot_sign_a_snapshot(tmp_path, monkeypatch):
    """The forger has the chain's genesis, but only keys of its own."""
    chain = chain_in(tmp_path)
    genuine = chain.certificate

    def forged(header, validators):
        found = genuine(header, validators)
        return replace(found, signatures=tuple(chain.signer("carol").sign(header.digest) for _ in found.signers))

    with chain.store:
        grow(chain, 8)
        monkeypatch.setattr(chain, "certificate", forged)
        grow(chain, 1)
        write_snapshot(chain.path, tmp_path / "forged.sqlite")
    finding = audited(chain, tmp_path / "forged.sqlite").finding
    assert (finding.table, finding.height) == ("certificates", 18)


def test_a_checkpoint_must_not_be_older_than_the_snapshot(good):
    with Store.open(good[1], read_only=True) as store:
        TrustedCheckpoint.of(store).check_ledger(store)
        with pytest.raises(InvalidProof, match="older than the snapshot"):
            replace(TrustedCheckpoint.of(store), size=3).check_ledger(store)


def test_a_checkpoint_before_the_snapshot_gives_no_verdict(good, monkeypatch):
    with Store.open(good[1], read_only=True) as store:
        old = replace(TrustedCheckpoint.of(store), size=3)
    monkeypatch.setattr(TrustedCheckpoint, "read", lambda path: old)
    monkeypatch.setattr(MarketAudit, "audit", lambda *_: audited(*good[:2]))
    result = gridaccord("audit", good[1], "--checkpoint", "old")
    assert (result.code, result.out) == (1, "")
    assert "older than the snapshot, so get a newer one" in result.err


def test_dropped_blocks_leave_no_bytes_in_the_files(tmp_path):
    chain = chain_in(tmp_path)
    blocks = []
    with chain.store:
        for quarters in (9, 1, 30, 2, 17, 1, 1, 40):
            blocks += grow(chain, quarters)
            assert snapshot.drop_blocks(chain.store, len(blocks))
            assert empty_log(chain.path)
            content = b"".join(file.read_bytes() for file in tmp_path.glob("ledger.*"))
            kept = [final.block.header.height for final in blocks if final.block.payload[-40:] in content]
            assert kept == list(range(len(blocks) - 10, len(blocks) + 1))
        assert audited(chain, chain.path).finding is None


@pytest.mark.slow
def test_a_large_cut_frees_the_disk(tmp_path):
    chain = chain_in(tmp_path)
    with chain.store:
        height = len(grow(chain, 200))
        assert empty_log(chain.path)
        before_bytes = chain.path.stat().st_size
        assert snapshot.drop_blocks(chain.store, height)
        assert empty_log(chain.path)
        assert chain.path.stat().st_size < before_bytes / 2
        grow(chain, 2)
        assert audited(chain, chain.path).finding is None


def entries(path, table):
    with closing(sqlite3.connect(path)) as connection:
        return connection.execute(f"SELECT * FROM {table}").fetchall()


def test_an_erased_ledger_keeps_the_state_of_its_snapshot_without_a_copy(tmp_path):
    chain = chain_in(tmp_path)
    with chain.store:
        assert snapshot.drop_blocks(chain.store, len(grow(chain, 9)))
        before = entries(chain.path, "state")
        assert entries(chain.path, "snapshot_changes") == []
        grow(chain, 3)
        assert entries(chain.path, "snapshot_state") == before != entries(chain.path, "state")
        assert audited(chain, chain.path).valid
        write_snapshot(chain.path, tmp_path / "sent.sqlite")
    with closing(sqlite3.connect(tmp_path / "sent.sqlite")) as sent:
        query = "SELECT sql FROM sqlite_schema WHERE name LIKE 'snapshot%'"
        assert sent.execute(query).fetchall() == [(SNAPSHOT_TABLE,)]
    with closing(sqlite3.connect(chain.path)) as connection, connection:
        connection.executescript("DELETE FROM state WHERE key > x'63'; INSERT INTO state VALUES (x'00', x'01')")
    assert entries(chain.path, "snapshot_state") == before
    assert audited(chain, chain.path).finding.table == "state"


@pytest.mark.parametrize("change", ["DELETE FROM snapshot_changes", "DROP TRIGGER snapshot_update"])
def test_the_audit_refuses_an_erased_ledger_that_misses_a_change(tmp_path, change):
    chain = chain_in(tmp_path)
    with chain.store:
        assert snapshot.drop_blocks(chain.store, len(grow(chain, 9)))
        grow(chain, 1)
    with closing(sqlite3.connect(chain.path)) as connection:
        connection.executescript(change)
    assert not audited(chain, chain.path).valid


def test_a_ledger_with_a_whole_copy_of_its_state_goes_on_erasing(good, tmp_path):
    """Earlier releases leave this form after an erasure."""
    chain, path = good[0], shutil.copy(good[1], tmp_path / "ledger.sqlite")
    with Store.open(path) as store:
        chain = copy.copy(chain)
        chain.store = store
        grow(chain, 3)
        assert snapshot.drop_blocks(store, 28)
        grow(chain, 1)
    report = audited(chain, path)
    assert (report.finding, report.base_height, report.height) == (None, 28, 30)


@pytest.mark.slow
@pytest.mark.parametrize("release", [FORMAT_3, RELEASE_0_8])
def test_the_ledger_of_an_earlier_release_erases(tmp_path, monkeypatch, release):
    ledgers = sorted(unpack(release, tmp_path).glob("run/consortium/*/chains/*/ledger.sqlite"))
    path = next(ledger for ledger in ledgers if entries(ledger, "readings"))
    before = [sorted(entries(path, table)) for table in ("readings", "state")]
    monkeypatch.setattr(snapshot, "_first_kept", lambda store, needed_height: 3)
    with Store.open(path) as store:
        assert snapshot.drop_blocks(store, 3)
    assert [sorted(entries(path, table)) for table in ("readings", "snapshot_state")] == before
    with Store.open(path, read_only=True) as store, closing(open_database(path)) as connection:
        assert (store.first_height, integrity_problems(connection)) == (3, [])


@pytest.mark.slow
def test_a_large_state_gets_new_pages_once_per_window_and_keeps_no_erased_entry(tmp_path, monkeypatch):
    """Each day adds entries, and removes those from before the window. Random order makes SQLite move them."""
    window_days, kept_days, day_ms = 5, 12, 86_400_000
    chance = random.Random(1)
    renewed = []
    renew_pages = snapshot._renew_pages
    monkeypatch.setattr(snapshot, "_SMALL_STATE_ENTRIES", 0)
    monkeypatch.setattr(snapshot, "_renew_pages", lambda *given: (renewed.append(given[1]), renew_pages(*given)))
    chain = Chain(real=False, path=tmp_path / "ledger.sqlite", parameters={"late_limit_s": str(window_days * 86_400)})
    with chain.store, closing(open_database(chain.path)) as connection:
        for day in range(1, 43):
            chain.store.commit([chain.make(time_ms=TIME_MS + day * day_ms)])
            with transaction(connection):
                rows = [(b"~" + chance.randbytes(8), b"<day %d>" % day * chance.randint(1, 20)) for _ in range(300)]
                connection.executemany("INSERT INTO state VALUES (?, ?)", rows)
                connection.execute("DELETE FROM state WHERE instr(value, ?)", (b"<day %d>" % (day - window_days),))
            if snapshot.drop_blocks(chain.store, day - kept_days):
                assert empty_log(chain.path)
                # Closing the file in this process would drop SQLite's locks, which no other process needs here.
                days = {*map(int, re.findall(rb"<day (\d+)>", chain.path.read_bytes()))}
                assert chain.store.first_height <= min(days) < max(days) == day
    assert renewed.count("reading_rows") == 29
    assert renewed.count("state") in (6, 7)


def test_a_snapshot_must_continue_the_own_ledger(good, tmp_path):
    whole, path = good
    path = shutil.copy(path, tmp_path / "fetched.sqlite")
    snapshot.check_continuation(path, whole.path)
    assert not snapshot.continue_from(path, whole.path, keeps_old=False)
    other = chain_in(tmp_path)
    with other.store:
        other.store.commit([other.make(other.pay("alice", "bob", 2)) for _ in range(4)])
    with pytest.raises(StoreError, match="does not continue epoch 0"):
        snapshot.check_continuation(path, other.path)
