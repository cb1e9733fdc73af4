"""Converts the frames of a study to Parquet and back.

pandas spends most of its time on describing each column, however few its rows. The parts of a study have the same
columns, so these functions describe them only once.
"""

from __future__ import annotations

from collections.abc import Sequence

import pandas as pd
import pyarrow as pa
import pyarrow.parquet as pq


class FrameWriter:
    """Converts the frames of one table. It reuses the schema of the frame before if that fits."""

    def __init__(self) -> None:
        self._layout: object = None
        self._schema: pa.Schema | None = None

    def content(self, frame: pd.DataFrame) -> bytes:
        is_plain = isinstance(frame.index, pd.DatetimeIndex) and all(dtype == "float64" for dtype in frame.dtypes)
        layout = (frame.columns.tolist(), frame.columns.names, frame.index.name, str(frame.index.dtype))
        if is_plain and layout == self._layout:
            columns = [pa.array(values, from_pandas=True) for values in (*frame.to_numpy().T, frame.index)]
            table = pa.Table.from_arrays(columns, schema=self._schema)
        else:
            table = pa.Table.from_pandas(frame)
        self._layout = layout if is_plain else None
        self._schema = table.schema
        stream = pa.BufferOutputStream()
        pq.write_table(table, stream, compression="zstd", use_dictionary=False, write_statistics=False)
        return bytes(stream.getvalue())


def frames_of(contents: Sequence[bytes]) -> list[pd.DataFrame]:
    """Return the rows of these files in their order: as one frame if all have the same columns."""
    tables = [pq.ParquetFile(pa.BufferReader(content)).read(use_threads=False) for content in contents]
    if all(table.schema.equals(tables[0].schema, check_metadata=True) for table in tables):
        tables = [pa.concat_tables(tables)]
    return [table.to_pandas(use_threads=False) for table in tables]
