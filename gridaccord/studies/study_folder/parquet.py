"""Converts the frames of a study to Parquet and back.

pandas spends most of its time on describing each column, however few its rows. A study has thousands of columns
of one type, so these functions describe only the first.
"""

from __future__ import annotations

from collections.abc import Hashable, Sequence

import numpy as np
import pandas as pd
import pyarrow as pa
import pyarrow.parquet as pq

from gridaccord_base.json_text import json_text

_MOST_SCHEMAS = 100
_SCHEMAS: dict[Hashable, pa.Schema] = {}
"""By all that describes a frame of floats. The parts of a study have the same few."""


def arrow_table(frame: pd.DataFrame) -> pa.Table:
    """Return a frame as a table that describes it for pandas."""
    is_plain = isinstance(frame.index, pd.DatetimeIndex) and set(frame.dtypes) == {np.dtype(np.float64)}
    names = [_field_name(column) for column in frame.columns] if is_plain else []
    if not names or None in names or len({*names, frame.index.name}) <= len(names):
        return pa.Table.from_pandas(frame)
    values = pa.array(frame.to_numpy().ravel(order="F"), from_pandas=True)
    rows = len(frame)
    columns = [values.slice(place * rows, rows) for place in range(len(names))]
    return pa.Table.from_arrays([*columns, pa.array(frame.index)], schema=_known_schema(frame, names))


def content_of(table: pa.Table) -> bytes:
    """Return a table as a Parquet file."""
    stream = pa.BufferOutputStream()
    pq.write_table(table, stream, compression="zstd", use_dictionary=False, write_statistics=False)
    return bytes(stream.getvalue())


def _field_name(column: object) -> str | None:
    """Return the name that pandas stores for a column whose levels are all text, or else None."""
    levels = column if isinstance(column, tuple) else (column,)
    return str(column) if all(type(level) is str for level in levels) else None


def _known_schema(frame: pd.DataFrame, names: Sequence[str | None]) -> pa.Schema:
    levels = frame.columns.levels if isinstance(frame.columns, pd.MultiIndex) else [frame.columns]
    key = tuple(names), tuple((axis.name, str(axis.dtype)) for axis in (*levels, frame.index))
    if (schema := _SCHEMAS.get(key)) is None:
        if len(_SCHEMAS) >= _MOST_SCHEMAS:
            _SCHEMAS.clear()
        schema = _SCHEMAS[key] = _plain_schema(frame, names)
    return schema


def _plain_schema(frame: pd.DataFrame, names: Sequence[str | None]) -> pa.Schema:
    """Return the schema of a frame of floats, in which each column has the description of the first."""
    first = pa.Table.from_pandas(frame.iloc[:, :1]).schema
    described = first.pandas_metadata
    column, index = described["columns"]
    described["columns"] = [*({**column, "name": name, "field_name": name} for name in names), index]
    fields = [*(first.field(0).with_name(name) for name in names), first.field(1)]
    return pa.schema(fields, {"pandas": json_text(described)})


def table_in(content: bytes) -> pa.Table:
    """Return the table in a Parquet file."""
    return pq.ParquetFile(pa.BufferReader(content)).read(use_threads=False)


def frames_of(tables: Sequence[pa.Table]) -> list[pd.DataFrame]:
    """Return the rows of these tables in their order: as one frame if all have the same columns."""
    if all(table.schema.equals(tables[0].schema, check_metadata=True) for table in tables):
        tables = [pa.concat_tables(tables)]
    return [table.to_pandas(use_threads=False) for table in tables]
