"""Measure how many meter readings a ledger accepts and audits per second, and compare it with bare cryptography.

    python -m benchmarks.ledger [--quick] [--tiny] [--json FILE]

Intake includes signatures, registers, clocks, replay protection, the salted root, and the SQLite commit with
synchronous=FULL. Bare Ed25519 verification and bare SHA-256 are measured before and after it in the same process,
because the speed of a shared machine drifts. A column is the set of readings that one device signs together. With one
reading per column, signatures take most of the time; with 96 (a day of quarter hours), the database does. The audit
runs in its own process, which gives its peak memory. Two sizes of ledger show whether memory grows. Block speed is
measured on a chain of small blocks, each with a certificate of three signatures.
All times are CPU times, so they leave out the waiting for the disk.
"""

from __future__ import annotations

import hashlib
import json
import os
import resource
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Annotated

import typer

from benchmarks.cases import Column as TableColumn
from benchmarks.cases import Criterion, JsonOption, Row, RowFile, conclude, print_table, progress
from benchmarks.process_clocks import peak_mb
from coordinator.consensus.certificate import Certificate
from coordinator.consensus.header import Header
from coordinator.consensus.signing import Ed25519Scheme, Ed25519Signer, Scheme, VoteKind, vote_bytes
from coordinator.ledger.errors import InvalidReadings
from coordinator.ledger.formats.block import Block
from coordinator.ledger.formats.column import Column, SignedColumn, sign_column
from coordinator.ledger.formats.meter_batch import MeterBatch
from coordinator.ledger.formats.transaction import SignedTransaction, Transaction, sign_transaction
from coordinator.ledger.machine.block_readings import check_committed_batch, committed_batches
from coordinator.ledger.machine.genesis import decode_genesis, encode_genesis
from coordinator.ledger.machine.handlers import CORE
from coordinator.ledger.machine.meter_log import MeterFacts
from coordinator.ledger.machine.readings import PendingReadings, check_places, reading_rules
from coordinator.ledger.machine.state import Applied, LedgerState, Machine
from coordinator.ledger.machine.versions import NEWEST_VERSION
from coordinator.ledger.proofs.audit import audit
from coordinator.ledger.storage.store import Finalized, Store
from protos.gridaccord.v1 import ledger_pb2 as pb

QuickOption = Annotated[bool, typer.Option("--quick", help="A tenth of the readings; takes less than a minute.")]
TinyOption = Annotated[bool, typer.Option("--tiny", help="Take rates from little work, to try the benchmark itself.")]
_START_S = 1_900_000_800
_QUARTER_S = 900
_VALIDATORS = 4
_BATCH = 9_600
_RAW = 3_000
_GROWTH_LIMIT = 1.25


@dataclass(frozen=True)
class LedgerRow:
    """One measurement. Rates are per second. `peak_mb` is the largest resident set of the auditing process."""

    name: str
    readings: int = 0
    blocks: int = 0
    seconds: float = 0.0
    readings_per_s: float | None = None
    blocks_per_s: float | None = None
    operations_per_s: float | None = None
    peak_mb: float | None = None
    file_mb: float | None = None


def check_block_readings(
    before: LedgerState,
    block: Block,
    applied: Applied,
    batches: Mapping[int, MeterBatch],
    pending: PendingReadings,
    scheme: Scheme,
) -> None:
    """Raise InvalidReadings unless `batches` has every batch that the block refers to, and all of them are valid.

    The keys of `batches` are the indices of the transactions in the block. `pending` must have the readings of all
    earlier blocks. This function adds the block's own readings to `pending`. After an error, do not use `pending`
    again.
    """
    commitments = committed_batches(block, applied)
    if sorted(batches) != [place for place, _ in commitments]:
        raise InvalidReadings(
            "the batches do not match the block's commitments: a batch is missing, or there is an extra one"
        )
    view = before.view
    for place, commitment in commitments:
        batch = batches[place]
        check_committed_batch(before, commitment, batch, scheme)
        check_places(batch, pending, reading_rules(view), block.header.time_ms // 1000, MeterFacts(view))


class Operator:
    """Four validators and a utility with meters in one process. It creates blocks and commits them."""

    def __init__(self, path: Path, devices: int) -> None:
        self.scheme = Ed25519Scheme()
        self.machine = Machine((CORE,), self.scheme)
        self.validators = [_signer(f"validator-{n}") for n in range(_VALIDATORS)]
        self.utility = _signer("utility")
        self.meters = [_signer(f"meter-{n}") for n in range(devices)]
        genesis = decode_genesis(encode_genesis(self._content()))
        self.chain_id = genesis.chain_id
        self.store = Store.create(path, genesis, self.machine)
        self.sequence = 0

    def _content(self) -> dict[str, object]:
        devices = [
            {"name": f"meter-{n}", "owner": "utility", "account": "utility", "public_key": meter.public_key.hex()}
            for n, meter in enumerate(self.meters)
        ]
        keys = [{"name": f"v{n}", "public_key": v.public_key.hex()} for n, v in enumerate(self.validators)]
        return {
            "format": "gridaccord-genesis-1",
            "name": "benchmark",
            "time_ms": _START_S * 1000,
            "version": NEWEST_VERSION,
            "epoch_length": 1000,
            "validators": keys,
            "participants": [{"name": "utility", "public_key": self.utility.public_key.hex()}],
            "devices": devices,
            "assets": [{"name": "EUR", "issuer": "utility"}],
            "accounts": [{"owner": "utility", "asset": "EUR", "balance": 10**12, "credit_limit": 0}],
            "parameters": {},
            "modules": {},
        }

    def transaction(self, kind: str, content: bytes) -> SignedTransaction:
        """Return the utility's next transaction."""
        body = Transaction("utility", self.sequence, 2**40, kind, content)
        self.sequence += 1
        return sign_transaction(self.utility, self.chain_id, body)

    def commit(self, transactions: Sequence[SignedTransaction], time_ms: int, batch: MeterBatch | None = None) -> None:
        """Create a block with its certificate and its readings, check it, and commit it to disk."""
        before, batches = self.store.state, {} if batch is None else {0: batch}
        block, applied = self.machine.build(before, transactions, time_ms)
        check_block_readings(before, block, applied, batches, PendingReadings(self.store.readings), self.scheme)
        self.store.commit([Finalized(block, applied, self._certificate(block.header), batches)])

    def _certificate(self, header: Header) -> Certificate:
        at = (header.chain_id, header.epoch, header.height, header.height - 1, header.digest)
        message = vote_bytes(VoteKind.FINALIZE, *at)
        signatures = tuple(validator.sign(message) for validator in self.validators[:3])
        return Certificate(VoteKind.FINALIZE, *at, _VALIDATORS, (0, 1, 2), signatures)

    def column(self, meter: int, first: int, count: int) -> SignedColumn:
        """Return a meter's signed readings for `count` intervals, starting with interval `first`."""
        start_s = _START_S + first * _QUARTER_S
        clocks = tuple((start_s + (n + 1) * _QUARTER_S) * 1000 for n in range(count))
        registers = tuple(range(1000 + first, 1000 + first + count))
        column = Column(f"meter-{meter}", start_s, _QUARTER_S, 0, clocks, registers)
        return sign_column(self.meters[meter], self.chain_id, column)

    def store_batch(self, batch: MeterBatch, time_s: int) -> None:
        """Commit to a batch, check it as every validator does, and store it."""
        signed = self.transaction("readings", batch.commitment.SerializeToString())
        self.commit([signed], max(time_s * 1000, self.store.state.header.time_ms + 1), batch)


def _signer(name: str) -> Ed25519Signer:
    return Ed25519Signer(hashlib.sha256(name.encode()).digest())


def batches(operator: Operator, total: int, count: int) -> Iterator[tuple[MeterBatch, int]]:
    """Yield batches, and the time at which the last interval of each batch ends.

    Columns have `count` readings each. The batches have at least `total` readings together.
    """
    meters, made, day = len(operator.meters), 0, 0
    while made < total:
        for low in range(0, meters, max(1, _BATCH // count)):
            chosen = range(low, min(meters, low + max(1, _BATCH // count)))
            columns = tuple(operator.column(meter, day * count, count) for meter in chosen)
            yield MeterBatch(hashlib.sha256(b"%d" % made).digest()[:16], columns), _ended(day, count)
            made += count * len(chosen)
            if made >= total:
                return
        day += 1


def _ended(day: int, count: int) -> int:
    return _START_S + (day + 1) * count * _QUARTER_S


def raw_rates() -> tuple[float, float]:
    """Return the number of Ed25519 verifications and of SHA-256 hashes of 200 bytes per second, on one core."""
    scheme, signers = Ed25519Scheme(), [_signer(f"raw-{n}") for n in range(50)]
    message = bytes(200)
    signed = [(signer.public_key, signer.sign(message)) for signer in signers]
    started = time.process_time()
    for number in range(_RAW):
        key, signature = signed[number % len(signed)]
        assert scheme.verify(key, message, signature)
    verified = _RAW / (time.process_time() - started)
    started = time.process_time()
    for _ in range(100 * _RAW):
        hashlib.sha256(message).digest()
    return verified, 100 * _RAW / (time.process_time() - started)


def intake(folder: Path, count: int, total: int, devices: int) -> LedgerRow:
    """Check and commit readings, `count` per signature. The time to create and sign them does not count."""
    operator = Operator(folder / f"intake{count}.sqlite", devices)
    seconds, readings, blocks = 0.0, 0, 0
    for batch, time_s in batches(operator, total, count):
        started = time.process_time()
        operator.store_batch(batch, time_s)
        seconds += time.process_time() - started
        readings, blocks = readings + batch.size, blocks + 1
    operator.store.close()
    name = f"intake, {count} per signature"
    return LedgerRow(name, readings, blocks, seconds, readings / seconds, blocks / seconds)


def transfers(path: Path, blocks: int) -> None:
    """Create a chain of blocks with ten transactions each."""
    operator = Operator(path, 1)
    content = pb.Issue(owner="utility", asset="EUR", amount=1).SerializeToString()
    for _ in range(blocks):
        signed = [operator.transaction("mint", content) for _ in range(10)]
        operator.commit(signed, operator.store.state.header.time_ms + 1000)
    operator.store.close()


def audited(path: Path, name: str) -> LedgerRow:
    """Audit a ledger in its own process."""
    command = [sys.executable, "-m", "benchmarks.ledger", "--audit", str(path)]
    done = subprocess.run(command, capture_output=True, text=True, check=True)
    found = json.loads(done.stdout)
    seconds = found["seconds"]
    return LedgerRow(
        name,
        found["readings"],
        found["blocks"],
        seconds,
        found["readings"] / seconds if found["readings"] else None,
        found["blocks"] / seconds,
        peak_mb=found["peak_mb"],
        file_mb=path.stat().st_size / 1e6,
    )


def _audit(path: Path) -> None:
    started = time.process_time()
    report = audit(path, (CORE,), Ed25519Scheme())
    seconds = time.process_time() - started
    if report.finding is not None:
        sys.exit(f"the audit failed: {report.finding}")
    # On Linux, `ru_maxrss` begins at the size of the parent process, which would hide the audit's growth.
    is_linux = sys.platform == "linux"
    own_mb = peak_mb(os.getpid()) if is_linux else resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 1e6
    print(json.dumps({"seconds": seconds, "readings": report.readings, "blocks": report.blocks, "peak_mb": own_mb}))


def measure(folder: Path, quick: bool, log: RowFile, *, tiny: bool = False) -> None:
    """Run all measurements in order."""

    def add(row: LedgerRow) -> None:
        progress(f"{row.name}: {row.seconds:.1f} s")
        log.add(asdict(row))

    def add_raw(when: str) -> None:
        verified, hashed = raw_rates()
        add(LedgerRow(f"raw Ed25519 verification, {when}", operations_per_s=verified))
        add(LedgerRow(f"raw SHA-256 of 200 bytes, {when}", operations_per_s=hashed))

    scale = 10 if quick else 1
    rate_scale = 200 if tiny else scale
    add_raw("before")
    for count, total in ((1, 50_000), (4, 100_000), (96, 300_000)):
        add(intake(folder, count, total // rate_scale, 50 if tiny else 1_000))
    add_raw("after")
    transfers(folder / "transfers.sqlite", 2_000 // rate_scale)
    add(audited(folder / "transfers.sqlite", "audit, 10 transactions per block"))
    for total in (100_000, 1_000_000):
        path = folder / f"intake96-{total}.sqlite"
        operator = Operator(path, 1_000)
        for batch, time_s in batches(operator, total // scale, 96):
            operator.store_batch(batch, time_s)
        operator.store.close()
        add(audited(path, f"audit, {total // scale:,} readings"))


def main(
    quick: QuickOption = False,
    json_file: JsonOption = None,
    audit_path: Annotated[Path | None, typer.Option("--audit", hidden=True)] = None,
    tiny: TinyOption = False,
) -> None:
    """Measure intake and audit of meter readings, and compare them with bare cryptography."""
    if audit_path is not None:
        _audit(audit_path)
        return
    log = RowFile(("name",), json_file, None)
    with tempfile.TemporaryDirectory() as folder:
        measure(Path(folder), quick, log, tiny=tiny)
    columns = (
        TableColumn("", "name"),
        TableColumn("readings", "readings", ",.0f"),
        TableColumn("blocks", "blocks", ",.0f"),
        TableColumn("s", "seconds", ".2f"),
        TableColumn("readings/s", "readings_per_s", ",.0f"),
        TableColumn("blocks/s", "blocks_per_s", ",.0f"),
        TableColumn("operations/s", "operations_per_s", ",.0f"),
        TableColumn("peak MB", "peak_mb", ".0f"),
        TableColumn("file MB", "file_mb", ".0f"),
    )
    print_table("Ledger: one process, one core, SQLite with synchronous=FULL", columns, log.rows)
    conclude(_criteria(log.rows))


def _criteria(rows: Sequence[Row]) -> list[Criterion]:
    peaks = [float(str(row["peak_mb"])) for row in rows if row["peak_mb"] is not None and row["readings"]]
    growth = peaks[-1] / peaks[0]
    detail = f"{peaks[0]:.0f} MB, with ten times the readings {peaks[-1]:.0f} MB; limit x {_GROWTH_LIMIT}"
    return [Criterion("the audit's memory does not grow with the readings", growth <= _GROWTH_LIMIT, detail)]


if __name__ == "__main__":
    typer.run(main)
