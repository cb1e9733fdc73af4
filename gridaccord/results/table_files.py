"""Writes the tables of a run to Parquet files, and reads them back. `tables` defines their columns."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, closing
from itertools import islice
from pathlib import Path
from typing import Any

import pyarrow as pa
import pyarrow.parquet as pq

from gridaccord.figures.columns import Column
from gridaccord.results.tables import (
    AC_TABLES,
    CONNECTION_LIMITS,
    DAY_AHEAD_TABLES,
    LIMITS,
    OPTIONAL_TABLES,
    OUTAGES,
    PROOFS,
    TABLES,
    VOLTAGES,
    Row,
    Table,
)
from topology.grid import real_bus

FOLDER = "tables"
_GROUP_ROWS = 4096
"""The number of rows in a row group of a file. No more of a table's rows are in memory while it is written."""


PackedRows = tuple[str, bytes]
"""The name of a table, and a group of its rows in Arrow's compressed format."""


def packed_rows(parts: Iterable[tuple[str, Iterable[Row]]]) -> Iterator[PackedRows]:
    """Pack the rows of named tables, so that they take little memory, and little time on their way to the driver."""
    tables = {table.name: table for table in (*TABLES, *DAY_AHEAD_TABLES, *OPTIONAL_TABLES)}
    options = pa.ipc.IpcWriteOptions(compression="zstd", use_threads=False)
    for name, rows in parts:
        remaining = iter(rows)
        while group := [*islice(remaining, _GROUP_ROWS)]:
            packed = pa.BufferOutputStream()
            with pa.ipc.new_stream(packed, tables[name].fields, options=options) as writer:
                writer.write_table(_data(tables[name], group))
            yield name, packed.getvalue().to_pybytes()


class _TableFile:
    """Writes a table in row groups. An earlier file stays until `finish` is called."""

    def __init__(self, folder: Path, table: Table) -> None:
        self.count = 0
        self._table = table
        self._partial = folder / f"{table.name}.parquet.partial"
        self._writer = pq.ParquetWriter(self._partial, table.schema, compression="zstd")
        self._waiting: list[Row] = []
        self._unpacked: list[pa.Table] = []
        self._unpacked_rows = 0

    def add(self, row: Row) -> None:
        if len(self._waiting) == _GROUP_ROWS:
            self._write_group()
        self._waiting.append(row)
        self.count += 1

    def add_packed(self, packed: bytes) -> None:
        group = pa.ipc.open_stream(packed, options=pa.ipc.IpcReadOptions(use_threads=False)).read_all()
        # Each chain packs its own rows. Thousands of tiny row groups would be slow to write and to read.
        if self._unpacked_rows + group.num_rows > _GROUP_ROWS:
            self._write_unpacked()
        self._unpacked.append(group)
        self._unpacked_rows += group.num_rows
        self.count += group.num_rows

    def _write_unpacked(self) -> None:
        if self._unpacked:
            self._writer.write_table(pa.concat_tables(self._unpacked).combine_chunks())
        self._unpacked.clear()
        self._unpacked_rows = 0

    def _write_group(self) -> None:
        self._write_unpacked()
        self._writer.write_table(_data(self._table, self._waiting))
        self._waiting.clear()

    def finish(self) -> None:
        self._write_unpacked()
        if self._waiting or not self.count:
            self._write_group()
        self._writer.close()
        self._partial.replace(self._partial.with_suffix(""))

    def close(self) -> None:
        self._writer.close()
        self._partial.unlink(missing_ok=True)


def write_tables(folder: Path, tables: Sequence[Table], rows: Mapping[str, Sequence[Row]]) -> dict[str, int]:
    """Write these tables, even those without rows. Return the number of rows of each. Earlier files are replaced."""
    return write_rows(folder, tables, ((table.name, row) for table in tables for row in rows.get(table.name, ())))


def write_rows(
    folder: Path,
    tables: Sequence[Table],
    rows: Iterable[tuple[str, Row]],
    unless_empty: Collection[Table] = (),
    packed: Iterable[PackedRows] = (),
) -> dict[str, int]:
    """Write rows as they come, each to the table that it names. Return the number of rows of each written table.

    The `packed` rows come first. Earlier files are replaced only after the last row.
    """
    folder.mkdir(parents=True, exist_ok=True)
    with ExitStack() as stack:
        files = {one.name: stack.enter_context(closing(_TableFile(folder, one))) for one in (*tables, *unless_empty)}
        for name, group in packed:
            files[name].add_packed(group)
        for name, row in rows:
            files[name].add(row)
        written = (*tables, *(table for table in unless_empty if files[table.name].count))
        for table in written:
            files[table.name].finish()
    return {table.name: files[table.name].count for table in written}


def _shown(values: Iterable[Any], column: Column) -> list[Any]:
    """Return the values of a column, in which each load site has the name of its bus."""
    return [value and real_bus(value) for value in values] if column.name in ("bus", "site") else list(values)


def _data(table: Table, rows: Sequence[Row]) -> pa.Table:
    columns = zip(*rows, strict=True) if rows else ([] for _ in table.columns)
    pairs = zip(columns, table.columns, strict=True)
    arrays = [pa.array(_shown(values, column), type=column.type) for values, column in pairs]
    return pa.Table.from_arrays(arrays, schema=table.fields)


class StoredTables(Mapping[str, pa.Table]):
    """The tables of a run by their names. Each is read whenever it is asked for. Raises OSError if it is missing."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        ac = AC_TABLES if all(self._file(table.name).is_file() for table in AC_TABLES) else ()
        planned = DAY_AHEAD_TABLES if self._file("commitment").is_file() else ()
        optional = (one for one in OPTIONAL_TABLES if self._file(one.name).is_file())
        self._tables = {one.name: one for one in (*TABLES, *PROOFS, *ac, *planned, *optional)}

    def _file(self, name: str) -> Path:
        return self._folder / f"{name}.parquet"

    def __getitem__(self, name: str) -> pa.Table:
        table = self._tables[name]
        # Earlier releases did not write these tables.
        if table in (CONNECTION_LIMITS, VOLTAGES, OUTAGES, LIMITS) and not self._file(name).is_file():
            return table.schema.empty_table()
        pa.default_memory_pool().release_unused()  # Otherwise Arrow keeps the room of the tables that were read before.
        with pq.ParquetFile(self._file(name)) as file:
            return file.read(use_threads=False)

    def __contains__(self, name: object) -> bool:
        return name in self._tables

    def __iter__(self) -> Iterator[str]:
        return iter(self._tables)

    def __len__(self) -> int:
        return len(self._tables)


def read_tables(folder: Path) -> dict[str, pa.Table]:
    """Return every table of a run by its name. Raises OSError if one is missing."""
    return dict(StoredTables(folder))


def each_row(table: pa.Table) -> Iterator[dict[str, Any]]:
    """Yield the rows of `table.to_pylist()`, without holding all of them."""
    for batch in table.to_batches(_GROUP_ROWS):
        yield from batch.to_pylist()
