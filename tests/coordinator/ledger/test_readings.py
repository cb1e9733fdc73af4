"""Meter readings: wrong ones are refused with a reason, corrections are versions, and one reading can be revealed."""

from __future__ import annotations

import sqlite3
from collections.abc import Sequence
from contextlib import closing, nullcontext
from dataclasses import replace
from itertools import pairwise
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from benchmarks.ledger import check_block_readings
from coordinator.consensus.errors import DecodeError
from coordinator.ledger.errors import InvalidReadings
from coordinator.ledger.formats.column import Column, Reading, SignedColumn, sign_column
from coordinator.ledger.formats.merkle import MerkleTree, SaltTree, leaf_hash, revealed_salts, verify_opening
from coordinator.ledger.formats.meter_batch import BATCH_COLUMNS_MAX, MeterBatch
from coordinator.ledger.machine.block_readings import check_committed_batch
from coordinator.ledger.machine.readings import (
    SENTINELS_WH,
    PendingReadings,
    ReadingRules,
    check_places,
    reading_rules,
)
from coordinator.ledger.machine.registry import device_of
from coordinator.ledger.machine.state import SIGNAL
from coordinator.ledger.proofs.audit import audit
from coordinator.ledger.storage.store import Store
from protos.gridaccord.v1 import ledger_pb2 as pb
from tests.coordinator.ledger.support import QUARTER_S, TIME_MS, VALIDATORS, Chain, change, codes, decode_batch
from tests.support.readings import check_columns

NOW_S = TIME_MS // 1000 + 1
LAST = NOW_S // QUARTER_S * QUARTER_S - QUARTER_S
"""Start of the last interval that has ended."""


@pytest.fixture
def chain(tmp_path: Path) -> Chain:
    return Chain(path=tmp_path / "ledger.sqlite")


def at(chain: Chain, ago: int, registers: Sequence[int], *, version: int = 0, device: str = "meter-a") -> SignedColumn:
    return chain.column(device, LAST - ago * QUARTER_S, registers, version=version)


def batch_of(*columns: SignedColumn) -> MeterBatch:
    return MeterBatch(b"salt" * 4, columns)


def check(chain: Chain, batch: MeterBatch, *, pending: PendingReadings | None = None, **rules: int) -> None:
    assert chain.store is not None

    def device_key(name: str) -> bytes | None:
        device = device_of(chain.state.view, name)
        return None if device is None else device.public_key

    check_columns(
        batch,
        pending or PendingReadings(chain.store.readings),
        device_key,
        rules=replace(ReadingRules(), **rules),
        now_s=NOW_S,
        chain_id=chain.chain_id,
        scheme=chain.scheme,
    )


def commit(chain: Chain, *columns: SignedColumn) -> None:
    batch = batch_of(*columns)
    check(chain, batch)
    chain.add(chain.readings("alice", batch), batches={0: batch})


def test_good_readings_are_accepted_and_stored(chain: Chain) -> None:
    columns = (at(chain, 5, [100, 100, 130]), at(chain, 5, [9], device="meter-b"))
    commit(chain, *columns)
    assert chain.store is not None
    assert chain.store.readings.batch(1, 0) == batch_of(*columns)
    commit(chain, at(chain, 2, [131, 140]))
    assert [r.register_wh for r in chain.store.readings.between("meter-a", 0, NOW_S)] == [100, 100, 130, 131, 140]


def test_registers_of_many_devices_come_from_readings_that_end_at_that_time(chain: Chain) -> None:
    commit(chain, at(chain, 5, [100, 120, 130]), at(chain, 5, [7], device="meter-b"))
    commit(chain, at(chain, 4, [125], version=1))
    assert chain.store is not None
    registers, devices = chain.store.readings.registers_wh, ["meter-b", "meter-a", "nobody"]
    end_s = LAST - 4 * QUARTER_S
    assert registers(devices, end_s) == {"meter-a": 100, "meter-b": 7}
    assert registers(devices, end_s + QUARTER_S) == {"meter-a": 125}, "corrected"
    assert registers(["meter-b"], end_s + QUARTER_S) == {}
    assert registers(devices, end_s + 1) == registers(devices, end_s - QUARTER_S) == {}


BAD = {
    "register runs backwards": lambda c: at(c, 1, [101, 100]),
    "runs backwards, from 800 to 499": lambda c: at(c, 2, [499]),
    "runs backwards, from 801 to 500": lambda c: at(c, 9, [600, 801]),
    "no working meter": lambda c: at(c, 1, [SENTINELS_WH[1]]),
    "register shows -1 Wh": lambda c: at(c, 1, [-1]),
    "delivered before": lambda c: at(c, 4, [500]),
    "has not ended": lambda c: at(c, -1, [900]),
    "late": lambda c: at(c, 5000, [1]),
    "version is 2, but it must be 1": lambda c: at(c, 4, [500], version=2),
    "exactly the intervals that were delivered": lambda c: at(c, 2, [500], version=1),
    "runs backwards, from 801 to 800": lambda c: at(c, 4, [801], version=1),
}


@pytest.mark.parametrize("reason", BAD)
def test_wrong_readings_are_refused_with_a_reason(chain: Chain, reason: str) -> None:
    commit(chain, at(chain, 7, [500]), at(chain, 4, [501]), at(chain, 3, [800]))
    with pytest.raises(InvalidReadings, match=reason):
        check(chain, batch_of(BAD[reason](chain)))


def test_clocks_must_advance_and_be_accurate(chain: Chain) -> None:
    good = at(chain, 2, [1, 2]).column
    standing = replace(good, clocks_ms=(good.clocks_ms[0], good.clocks_ms[0]))
    for column, reason in ((standing, "clock"), (replace(good, clocks_ms=(0, 1)), "clock is off")):
        with pytest.raises(InvalidReadings, match=reason):
            check(chain, batch_of(sign(chain, column)), clock_limit_ms=2_000_000 if column is standing else 120_000)


def sign(chain: Chain, column: Column) -> SignedColumn:
    return sign_column(chain.signer(column.device), chain.chain_id, column)


def test_only_the_device_signs_and_only_for_this_chain(chain: Chain) -> None:
    good = at(chain, 2, [1, 2])
    other = Chain(epoch_length=9)
    forged = (
        replace(good, column=replace(good.column, registers_wh=(1, 3))),
        replace(good, column=replace(good.column, device="meter-b")),
        replace(good, column=replace(good.column, device="nobody")),
        at(other, 2, [1, 2]),
    )
    for signed in forged:
        with pytest.raises(InvalidReadings, match=r"signature|not a registered device"):
            check(chain, batch_of(signed))


def test_overlapping_intervals_are_refused(chain: Chain) -> None:
    commit(chain, at(chain, 4, [10]))
    hour = replace(at(chain, 0, [1]).column, start_s=LAST // 3600 * 3600 - 3600, duration_s=3600)
    hour = replace(hour, clocks_ms=(hour.end_s * 1000,))
    with pytest.raises(InvalidReadings, match=r"overlaps|delivered before"):
        check(chain, batch_of(sign(chain, hour)))


@pytest.mark.parametrize("shift_s", [1, 1800, 2700])
def test_an_hour_may_begin_at_any_second(tmp_path: Path, shift_s: int) -> None:
    start_s = LAST // 3600 * 3600 - 7200 + shift_s
    hour = Column("meter-a", start_s, 3600, 0, ((start_s + 3600) * 1000,), (70,))
    new = Chain(path=tmp_path / "ledger.sqlite")
    assert new.store is not None
    batch = batch_of(sign(new, hour))
    check_places(batch, PendingReadings(new.store.readings), reading_rules(new.state.view), NOW_S)
    commit(new, *batch.columns)
    assert new.store.readings.registers_wh(["meter-a"], start_s + 3600) == {"meter-a": 70}


def test_corrections_are_new_versions(chain: Chain) -> None:
    commit(chain, at(chain, 6, [100, 200, 300]))
    commit(chain, at(chain, 5, [150], version=1))
    commit(chain, at(chain, 5, [180], version=2))
    assert chain.store is not None
    latest = chain.store.readings.between("meter-a", 0, NOW_S)
    assert [(r.register_wh, r.version) for r in latest] == [(100, 0), (180, 2), (300, 0)]
    with closing(sqlite3.connect(chain.path)) as connection:
        history = connection.execute(
            "SELECT start_s, version, register_wh FROM readings ORDER BY device, 1, 2"
        ).fetchall()
    start = LAST - 5 * QUARTER_S
    assert history == [
        (start - QUARTER_S, 0, 100),
        (start, 0, 200),
        (start, 1, 150),
        (start, 2, 180),
        (start + QUARTER_S, 0, 300),
    ]


def test_readings_are_checked_against_uncommitted_ones(chain: Chain) -> None:
    assert chain.store is not None
    pending = PendingReadings(chain.store.readings)
    check(chain, batch_of(at(chain, 6, [100]), at(chain, 5, [150])), pending=pending)
    for columns, reason in (
        ((at(chain, 5, [150]),), "delivered before"),
        ((at(chain, 4, [149]),), "backwards"),
        ((at(chain, 7, [101]),), "backwards"),
        ((at(chain, 4, [160]), at(chain, 4, [160])), "delivered before"),
    ):
        with pytest.raises(InvalidReadings, match=reason):
            check(chain, batch_of(*columns), pending=pending)
            pending = PendingReadings(chain.store.readings)
    with pytest.raises(InvalidReadings, match="does not match the hash"):
        good, other = batch_of(at(chain, 2, [160])), batch_of(at(chain, 2, [161]))
        check_committed_batch(chain.state, other.commitment, good, chain.scheme)


@pytest.mark.heavy
@given(st.lists(st.tuples(st.integers(0, 12), st.integers(1, 4), st.integers(0, 2), st.integers(0, 30)), max_size=12))
def test_accepted_readings_are_always_in_order(steps: list[tuple[int, int, int, int]]) -> None:
    chain = Chain(real=False)
    pending = PendingReadings(_Nothing())
    chain.store = _WithReadings()  # type: ignore[assignment]
    for ago, count, version, register in steps:
        column = at(chain, ago + 3, [register + n for n in range(count)], version=version)
        trial = PendingReadings(pending)
        try:
            check(chain, batch_of(column), pending=trial)
        except InvalidReadings:
            continue
        pending.add(column.column)
    series = pending.between("meter-a", 0, NOW_S)
    for earlier, later in pairwise(series):
        assert earlier.register_wh <= later.register_wh
        assert earlier.clock_ms < later.clock_ms
        assert earlier.end_s <= later.start_s


class _Nothing:
    def before(self, device: str, start_s: int) -> None:
        return None

    def between(self, device: str, start_s: int, end_s: int) -> list[Reading]:
        return []

    after = before


class _WithReadings:
    readings = _Nothing()


STEP = st.tuples(st.integers(0, 20), st.integers(1, 5))


@pytest.mark.slow
@given(st.lists(STEP, max_size=12), st.integers(-1, 26), st.integers(0, 8))
def test_pending_readings_are_found_like_in_a_linear_search(
    steps: list[tuple[int, int]], start: int, length: int
) -> None:
    pending = PendingReadings(_Nothing())
    known: dict[int, Reading] = {}
    for version, (first, count) in enumerate(steps):
        column = Column("meter-a", first, 1, version, tuple(range(count)), tuple(range(count)))
        pending.add(column)
        known |= {reading.start_s: reading for reading in column.readings()}
    earlier = [known[at] for at in sorted(known) if at < start]
    later = [known[at] for at in sorted(known) if at >= start]
    assert pending.before("meter-a", start) == (earlier[-1] if earlier else None)
    assert pending.after("meter-a", start) == (later[0] if later else None)
    assert pending.between("meter-a", start, start + length) == [r for r in later if r.start_s < start + length]
    assert pending.before("meter-b", start) is None


class _Counted(int):
    """A time that counts how often it is compared."""

    compared = 0

    def __lt__(self, other: int) -> bool:
        _Counted.compared += 1
        return int(self) < other

    def __gt__(self, other: int) -> bool:
        _Counted.compared += 1
        return int(self) > other


def test_finding_a_pending_reading_takes_few_comparisons() -> None:
    """A batch may have thousands of columns of one device, and the check of each column needs a search."""
    pending = PendingReadings(_Nothing())
    for start_s in range(4096):
        pending.add(Column("meter-a", start_s, 1, 0, (start_s,), (start_s,)))
    _Counted.compared = 0
    found = (pending.before("meter-a", _Counted(2000)), pending.after("meter-a", _Counted(2000)))
    assert [reading.start_s for reading in found if reading is not None] == [1999, 2000]
    assert len(pending.between("meter-a", _Counted(2000), _Counted(2003))) == 3
    assert 0 < _Counted.compared <= 4 * 13


def test_a_batch_has_no_more_columns_than_a_block_s_time_allows(chain: Chain) -> None:
    column = at(chain, 6, [1]).envelope.message()
    data = pb.MeterBatch(salt_seed=bytes(16), columns=[column] * (BATCH_COLUMNS_MAX + 1)).SerializeToString()
    with pytest.raises(DecodeError, match="columns; at most"):
        decode_batch(data)
    many = pb.ReadingsCommitment(root=bytes(32), size=BATCH_COLUMNS_MAX + 1, columns=BATCH_COLUMNS_MAX + 1, end_s=1)
    assert codes(chain.add(chain.transaction("alice", "readings", many.SerializeToString()))) == ["malformed"]
    many.columns -= 1
    assert codes(chain.make(chain.transaction("alice", "readings", many.SerializeToString())).applied) == [""]


def test_one_reading_can_be_revealed_without_its_neighbours(chain: Chain) -> None:
    batch = batch_of(at(chain, 6, [100, 200, 300]), at(chain, 6, [5], device="meter-b"))
    readings, salts = list(batch.readings()), SaltTree(batch.salt_seed, batch.size)
    tree = MerkleTree([leaf_hash(r.leaf(salt)) for r, salt in zip(readings, salts.salts, strict=True)])
    salt = revealed_salts([2], batch.size, salts.reveal([2]))[2]
    verify_opening(batch.commitment.root, batch.size, {2: leaf_hash(readings[2].leaf(salt))}, tree.open([2]))
    assert batch_of(*batch.columns).commitment == decode_batch(batch.encode()).commitment
    assert replace(batch, salt_seed=bytes(16)).commitment.root != batch.commitment.root


def test_rules_come_from_genesis() -> None:
    assert reading_rules(Chain().state.view) == ReadingRules()
    assert reading_rules(Chain(parameters={"late_limit_s": "60"}).state.view).late_limit_s == 60


def test_only_old_readings_are_pruned(tmp_path: Path) -> None:
    chain = Chain(path=tmp_path / "ledger.sqlite", parameters={"late_limit_s": "3600"})
    store = chain.store
    assert isinstance(store, Store)
    for number in range(3):
        batch = batch_of(at(chain, 3 - number, [number]))
        made = chain.make(
            chain.readings("alice", batch), batches={0: batch}, time_ms=TIME_MS + 2_000_000 * (number + 1)
        )
        store.commit([made])
    assert store.prune_readings(3600) == 1
    assert [store.readings.batch(height, 0) is None for height in (1, 2, 3)] == [True, False, False]
    assert store.prune_readings(3600) == 0


@pytest.mark.parametrize(("age_s", "is_valid"), [(3600, False), (3601, True)])
def test_the_audit_lets_a_device_begin_anew_only_after_the_limit(tmp_path: Path, age_s: int, is_valid: bool) -> None:
    path = tmp_path / "ledger.sqlite"
    chain = Chain(path=path, parameters={"late_limit_s": "3600"})
    commit(chain, at(chain, 1, [500]))
    batch = batch_of(at(chain, -2, [100]))
    assert chain.store is not None
    chain.store.commit([chain.make(chain.readings("alice", batch), batches={0: batch}, time_ms=(LAST + age_s) * 1000)])
    lower = change("limit", pb.Limit(name="late_limit_s", value=60))
    chain.add(*(chain.transaction(name, SIGNAL, lower) for name in VALIDATORS[:3]))
    finding = audit(path, chain.modules, chain.scheme).finding
    assert finding is None if is_valid else "runs backwards" in str(finding)


def test_a_block_without_its_batches_is_refused(chain: Chain) -> None:
    before, good, other = chain.state, batch_of(at(chain, 6, [1, 2])), batch_of(at(chain, 6, [1, 3]))
    malformed = chain.transaction("bob", "readings", b"")
    made = chain.make(chain.pay("alice", "bob", 1), chain.readings("alice", good, ahead=1), malformed)
    assert chain.store is not None
    for batches, reason in (
        ({1: good}, None),
        ({}, "missing"),
        ({1: good, 2: good}, "an extra one"),
        ({1: other}, "does not match the hash"),
    ):
        pending = PendingReadings(chain.store.readings)
        with nullcontext() if reason is None else pytest.raises(InvalidReadings, match=reason):
            check_block_readings(before, made.block, made.applied, batches, pending, chain.scheme)


def test_after_a_long_silence_a_device_begins_anew(chain: Chain) -> None:
    """Some nodes have deleted the old reading already, so its register must not decide."""
    commit(chain, at(chain, 10, [500]))
    fresh = batch_of(at(chain, 0, [100]))
    with pytest.raises(InvalidReadings, match="runs backwards"):
        check(chain, fresh, late_limit_s=86_400)
    check(chain, fresh, late_limit_s=3_600)


def test_a_lower_clock_limit_does_not_apply_to_stored_readings(chain: Chain) -> None:
    commit(chain, at(chain, 5, [100]), at(chain, 3, [300]))
    column = at(chain, 4, [200]).column
    check(chain, batch_of(sign(chain, replace(column, clocks_ms=(column.end_s * 1000,)))), clock_limit_ms=1)


def test_the_audit_uses_the_clock_limit_of_each_block(chain: Chain) -> None:
    def set_limit(limit_ms: int) -> None:
        content = change("limit", pb.Limit(name="clock_limit_ms", value=limit_ms))
        chain.add(*(chain.transaction(name, SIGNAL, content) for name in VALIDATORS[:3]))

    assert chain.path is not None
    commit(chain, at(chain, 5, [100]))
    set_limit(1)
    assert audit(chain.path, chain.modules, chain.scheme).finding is None
    commit(chain, at(chain, 4, [200]))
    set_limit(1000)
    assert "clock is off by more than 1 ms" in str(audit(chain.path, chain.modules, chain.scheme).finding)
