"""The findings of the AC check, from its tables, for the terminal and the page."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path
from typing import Any

from gridaccord.report.figures import Tables
from gridaccord.results.table_files import FOLDER, StoredTables
from gridaccord.runs.stored_diagnostics import Origin, stored_diagnostics
from gridaccord_base.diagnostics import Diagnostic
from topology.ac.check import Violations, summary


def read_ac_summary(run: Path) -> dict[str, Any] | None:
    """Return the `ac_summary` of the run in this folder."""
    if not (run / FOLDER / "ac_intervals.parquet").is_file():
        return None
    return ac_summary(StoredTables(run / FOLDER), stored_diagnostics(run, Origin.AC_CHECK))


def ac_summary(tables: Tables, diagnostics: Iterable[Diagnostic] = ()) -> dict[str, Any] | None:
    """Return the totals of the intervals that converged, and the findings in words. None if there was no AC check."""
    if "ac_intervals" not in tables:
        return None
    hours = {row["interval"]: row["duration_s"] / 3600 for row in tables["intervals"].to_pylist()}
    with_codes = {str(diagnostic): diagnostic for diagnostic in diagnostics}
    # Earlier releases did not tell guesses from other assumptions.
    assumptions = {
        with_codes.get(row["assumption"], row["assumption"]): row.get("is_guess", True)
        for row in tables["ac_assumptions"].to_pylist()
    }
    outages = tables["ac_outages"].to_pylist() if "ac_outages" in tables else []
    checked = tables["ac_intervals"].to_pylist()
    violations = Violations()
    for elements in ("buses", "branches"):
        if any(row[f"violated_{elements}"] for row in checked):
            table = tables[f"ac_{elements}"]
            violations.add(table.filter(table["violated"]).to_pylist())
    return summary(checked, hours, assumptions, outages, violations)
