"""Keeps the tables of a run of another release when `report` verifies it.

Some columns come from the case and the scenario, which another release may have read differently. So each stored
column stays. Only if the page needs a table or a column that the run lacks are tables built, by today's rules.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import cast

import pyarrow.parquet as pq

from actors.cluster.machines.disk import remove_folder
from gridaccord.results.collect import complete_manifest
from gridaccord.results.table_files import FOLDER
from gridaccord.results.tables import FEEDER_DETAILS, SETTLEMENTS, TABLES, Table
from gridaccord.runs.run_folder import COMPLETE, RunFolder

_ASIDE = f"{FOLDER}.stored"
_VERDICT = ("chains", "checks", "failures")


def has_final_tables(run: Path, intervals: int) -> bool:
    """Return whether another release has finished a run with this many intervals, and left all that a page needs."""
    folder = RunFolder(run)
    if not folder.is_of_other_release() or folder.manifest().get("state") != COMPLETE:
        return False
    listed = cast("dict[str, int]", folder.manifest().get("tables", {}))
    files = {name: run / FOLDER / f"{name}.parquet" for name in (*listed, *(table.name for table in TABLES))}
    return (
        all(map(_is_table, files.values()))
        and all(_needed_columns(table) <= {*pq.read_schema(files[table.name]).names} for table in TABLES)
        and _rows(files["intervals"]) >= intervals
    )


def _needed_columns(table: Table) -> set[str]:
    """A table of settlements without the columns from `version` on has no later versions for a page to show."""
    names = table.schema.names
    return {*names[: names.index("version")]} if table is SETTLEMENTS else {*names}


@contextmanager
def tables_kept(run: Path) -> Iterator[dict[str, int]]:
    """Set the tables of a run of another release aside while a block writes tables.

    The block gets a place for the number of rows of each table. Afterwards, a kept table has its own number there.
    """
    restore_tables(run)  # A report may have been killed.
    if RunFolder(run).is_of_other_release() and (run / FOLDER).is_dir():
        (run / FOLDER).rename(run / _ASIDE)
    counts: dict[str, int] = {}
    try:
        yield counts
    finally:
        counts |= restore_tables(run)


def restore_tables(run: Path) -> dict[str, int]:
    """Put back the tables that were set aside, if any. Return the number of rows of each."""
    stored = run / _ASIDE
    built = run / FOLDER
    if not stored.is_dir():
        return {}
    built.mkdir(exist_ok=True)
    # Tables that were written before the ledgers had their last block are no result to keep.
    is_outdated = 0 < _rows(stored / "blocks.parquet") < _rows(built / "blocks.parquet")
    has_failed = _rows(stored / "failures.parquet") or _rows(built / "failures.parquet")
    counts = {}
    for file in sorted(stored.iterdir()):
        new = built / file.name
        # The page must show a failure that today's checks find, and an AC check runs only on request.
        is_renewed = is_outdated or file.name.startswith("ac_") or (has_failed and file.stem in _VERDICT)
        if new.exists() and (is_renewed or not _is_table(file)):
            continue
        _with_added_columns(file, new).replace(new)
        if _is_table(new) and new.stem not in (table.name for table in FEEDER_DETAILS):
            counts[new.stem] = _rows(new)
    remove_folder(stored)
    return complete_manifest(run, counts)


def _with_added_columns(stored: Path, built: Path) -> Path:
    """Return a file with the stored table, and with those further columns of the built one that fit its rows."""
    if not _is_table(built) or _rows(stored) != _rows(built):
        return stored
    known = pq.read_schema(stored).names
    if not (added := [field for field in pq.read_schema(built) if field.name not in known]):
        return stored
    table = pq.read_table(stored)
    for field in added:
        table = table.append_column(field, pq.read_table(built, columns=[field.name])[field.name])
    joined = built.with_name(f"{built.name}.partial")
    pq.write_table(table, joined, compression="zstd")
    return joined


def _is_table(file: Path) -> bool:
    try:
        pq.read_metadata(file)
    except OSError, ValueError:
        return False
    return True


def _rows(file: Path) -> int:
    return pq.read_metadata(file).num_rows if _is_table(file) else 0
