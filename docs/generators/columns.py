"""Columns of runs and sweeps and the metrics of a node, from the code that writes them."""

from __future__ import annotations

import re
from importlib.resources import files

from coordinator.node.setup.metrics import NodeMetrics
from docs.generators.text import code_list, inline, sentence, table
from gridaccord.figures.definitions import FIGURES
from gridaccord.results.tables import AC_TABLES, DAY_AHEAD_TABLES, MEASURED, OPTIONAL_TABLES, PROOFS, TABLES
from gridaccord.studies.sweep.chains import PLACEMENT, VERIFIED
from gridaccord.studies.sweep.columns import COMBINATION, ERROR, FOLDER, LMP, LMP_MEAN, OWN_COLUMNS, PROFIT, SEED


def run_tables() -> str:
    """Return a row for each table of a run, with the names of its columns."""
    rows = (
        [f"`{one.name}`", inline(one.row), code_list(column.name for column in one.columns)]
        for one in (*TABLES, *PROOFS, *AC_TABLES, *DAY_AHEAD_TABLES, *OPTIONAL_TABLES)
    )
    return table(["Table", "A row for each", "Columns"], rows)


def figures() -> str:
    """Return the unit and the meaning of each figure."""
    rows = ([f"`{name}`", one.unit, sentence(inline(one.meaning))] for name, one in FIGURES.items())
    return table(["Figure", "Unit", "Meaning"], rows)


def checks() -> str:
    """Return the checks of a run with the meanings that its report shows."""
    script = files("gridaccord.report").joinpath("agreement.js").read_text(encoding="utf-8")
    entries = script.partition("CHECK_MEANINGS = {")[2].partition("};")[0]
    meanings = re.findall(r'^  (\w+): .*?"([^"]+)",$', entries, re.MULTILINE | re.DOTALL)
    return table(["Check", "Condition"], ([f"`{name}`", sentence(inline(text))] for name, text in meanings))


def sweep_columns() -> str:
    """Return the columns that only the table of a sweep has."""
    columns = (COMBINATION, SEED, *OWN_COLUMNS, LMP, LMP_MEAN, PROFIT, FOLDER, ERROR)
    return table(["Column", "Meaning"], ([f"`{one.name}`", sentence(inline(one.meaning))] for one in columns))


def measured_columns() -> str:
    """Return what a run measures about itself."""
    return table(["Column", "Meaning"], ([f"`{one.name}`", inline(one.meaning)] for one in MEASURED))


def chain_sweep_columns() -> str:
    """Return the columns that only a sweep with chains has."""
    rows = ([f"`{one.name}`", sentence(inline(one.meaning))] for one in (VERIFIED, *PLACEMENT))
    return table(["Column", "Meaning"], rows)


def metrics() -> str:
    """Return the metrics of a node, with the names that Prometheus shows."""
    rows = []
    for family in NodeMetrics().registry.collect():
        name = f"{family.name}_total" if family.type == "counter" else family.name
        rows.append([f"`{name}`", sentence(inline(family.documentation))])
    return table(["Metric", "Meaning"], sorted(rows))
