"""Tables of runs and sweeps and the metrics of a node, from the code that writes them."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

import pyarrow as pa

from coordinator.node.setup.metrics import NodeMetrics
from docs.extension.text import inline, sentence, table
from gridaccord.results.tables import AC_TABLES, DAY_AHEAD_TABLES, OPTIONAL_TABLES, PROOFS, TABLES, Column, Table
from gridaccord.sweep.columns import COMBINATION, ERROR, FIGURES, FOLDER, LMP, LMP_MEAN, PROFIT, SEED


def run_tables() -> str:
    """Return the tables of a run with their columns."""
    return _sections(TABLES)


def proof_tables() -> str:
    """Return the tables of a run's verification with their columns."""
    return _sections(PROOFS)


def ac_tables() -> str:
    """Return the tables of the AC check with their columns."""
    return _sections(AC_TABLES)


def day_ahead_tables() -> str:
    """Return the tables of the day-ahead stage and of emissions with their columns."""
    return _sections((*DAY_AHEAD_TABLES, *OPTIONAL_TABLES))


def sweep_columns() -> str:
    """Return the columns of the table of a sweep."""
    return _columns((COMBINATION, SEED, *FIGURES, LMP, LMP_MEAN, PROFIT, FOLDER, ERROR))


def metrics() -> str:
    """Return the metrics of a node, with the names that Prometheus shows."""
    rows = []
    for family in NodeMetrics().registry.collect():
        name = f"{family.name}_total" if family.type == "counter" else family.name
        rows.append([f"`{name}`", family.type, sentence(inline(family.documentation))])
    return table(["metric", "type", "meaning"], sorted(rows))


def _sections(tables: Sequence[Table]) -> str:
    return "\n\n".join(f"### {one.name}\n\nA row for each {one.row}.\n\n{_columns(one.columns)}" for one in tables)


def _columns(columns: Iterable[Column]) -> str:
    rows = ([f"`{one.name}`", _type(one.type), one.unit, sentence(inline(one.meaning))] for one in columns)
    return table(["column", "type", "unit", "meaning"], rows)


def _type(kind: pa.DataType) -> str:
    if pa.types.is_timestamp(kind):
        return "time"
    if pa.types.is_list(kind):
        return "list of texts"
    return {pa.string(): "text", pa.int64(): "whole number", pa.float64(): "number", pa.bool_(): "true or false"}[kind]
