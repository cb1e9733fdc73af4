"""Reads, tabulates or verifies a run in one call. The commands do all three together, in tasks for each chain."""

from __future__ import annotations

from pathlib import Path

from gridaccord.audit.run_ledgers import ChainFile
from gridaccord.results.collect.record import RunRecord, open_with_facts, read_kept_days, record_of
from gridaccord.results.collect.rows import _named_rows, _rows_of_chains, write_record
from gridaccord.results.feeder_outcome import FeederRecord, divisions_of
from gridaccord.results.hub_history import read_hub_history
from gridaccord.results.region_history import read_region_history
from gridaccord.results.run_grid import FeederGrid
from gridaccord.results.tables import DAY_AHEAD_TABLES, OPTIONAL_TABLES, TABLES, Row
from gridaccord.verification.examination import examine_run
from gridaccord.verification.verdict import Verification
from gridaccord.verification.verification import verify_record


def read_run(run: Path) -> RunRecord:
    """Read the ledgers of a run as they are now. The run may still be going on. Raises RunError."""
    folder, facts = open_with_facts(run)
    if folder.kept_from_ms:
        return read_kept_days(folder)
    # The chains are read from the bottom up, so that no ledger is older than those below it.
    feeders = tuple(map(_read_feeder, reversed(folder.feeders)))[::-1]
    regions = tuple(read_region_history(chain) for chain in folder.regions)
    return record_of(folder, facts, regions, read_hub_history(folder), feeders)


def _read_feeder(chain: ChainFile) -> FeederRecord:
    history = read_region_history(chain)
    grid = FeederGrid.read(chain)
    return FeederRecord.of(history, grid, divisions_of(history, grid))


def collect(run: Path) -> dict[str, int]:
    """Write RUN/tables/*.parquet from the run's ledgers. Return the number of rows of each table.

    The row counts are also written to the manifest. Raises RunError if there is nothing to read.
    """
    return write_record(read_run(run))


def table_rows(record: RunRecord) -> dict[str, list[Row]]:
    """Return the rows of every table by its name."""
    rows: dict[str, list[Row]] = {table.name: [] for table in (*TABLES, *DAY_AHEAD_TABLES, *OPTIONAL_TABLES)}
    for name, of_chain in _rows_of_chains(record):
        rows[name] += of_chain
    for name, row in _named_rows(record):
        rows[name].append(row)
    return rows


def verify(run: Path) -> Verification:
    """Verify a run from the current state of its ledgers. Raises RunError if there is nothing to read."""
    examined = examine_run(run)
    return verify_record(examined.record, examined=examined)
