"""The columns of stored tables. Their units and meanings go into the files, the report and the documentation."""

from __future__ import annotations

from dataclasses import dataclass

import pyarrow as pa


@dataclass(frozen=True, slots=True)
class Column:
    """A column. `unit` is empty for names, counts and flags. Times are milliseconds since 1970, and stored as UTC."""

    name: str
    type: pa.DataType
    unit: str
    meaning: str
