"""The table of a sweep has column types that fit the values, and null for unknown values."""

from __future__ import annotations

import pyarrow as pa

from gridaccord.studies.sweep.columns import Row, table_of
from gridaccord.studies.sweep.combinations import Sweep


def test_types_follow_from_values_and_what_is_not_known_is_null() -> None:
    rows: list[Row] = [
        {"combination": 0, "a": 1, "b": True, "c": 1, "d": "x", "e": [1, 2], "seed": 1, "lmp_weighted_N": 2.0},
        {"combination": 1, "a": 2, "b": False, "c": 0.5, "d": "y", "e": "z", "seed": 1, "error": "no agreement"},
    ]
    table = table_of(Sweep("mixed", ("a", "b", "c", "d", "e"), ()), rows)
    types = [table.schema.field(name).type for name in "abcde"]
    assert types == [pa.int64(), pa.bool_(), pa.float64(), pa.string(), pa.string()]
    first, second = table.to_pylist()
    assert (first["e"], first["lmp_weighted_N"], first["error"]) == ("[1, 2]", 2.0, None)
    assert (second["e"], second["lmp_weighted_N"], second["objective"]) == ("z", None, None)
    assert second["error"] == "no agreement"
    assert table.schema.field("worst_gap").metadata[b"description"].startswith(b"largest relative difference")
