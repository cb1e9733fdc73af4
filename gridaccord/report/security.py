"""The verdict of the security check, from the tables of a run, and its data for a page."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import UTC
from pathlib import Path
from typing import Any

from gridaccord.report.ac import read_ac_summary
from gridaccord.results.table_files import FOLDER, StoredTables
from gridaccord.simulation.security.frames import SecurityResult
from gridaccord.simulation.security.verdict import COLUMNS, ac_failures

_MOST_ON_PAGE = 200


def read_security(run: Path) -> SecurityResult | None:
    """Return the security check of the run in this folder, if it has one."""
    tables = StoredTables(run / FOLDER)
    if not all(name in tables for name in COLUMNS):
        return None
    intervals, violations = (tables[name].to_pandas().set_index("interval").tz_convert(UTC) for name in COLUMNS)
    return SecurityResult(intervals, violations, *ac_failures(read_ac_summary(run)))


def read_security_summary(run: Path) -> dict[str, Any] | None:
    return security.summary if (security := read_security(run)) else None


def page_security(summary: Mapping[str, Any] | None) -> dict[str, Any] | None:
    """Return a summary with only the worst violations, of secured outages and of the others."""
    if summary is None:
        return None
    groups = ([row for row in summary["violations"] if row["secured"] == is_secured] for is_secured in (True, False))
    shown = [row for group in groups for row in group[:_MOST_ON_PAGE]]
    return {**summary, "violations": shown, "omitted": len(summary["violations"]) - len(shown)}
