"""Shared code for the guides that begin with the practice market."""

from __future__ import annotations

import json
from pathlib import Path

from tests.gridaccord.support import gridaccord

OF_FOUNDING = {"^output: warning: chain .* tolerates no fault": "The script warns"}


def paid_eur(home: Path, hour: str) -> dict[str, float]:
    """Return what each resource of a node's organization got for an hour of 1 January 2030."""
    rows = json.loads(gridaccord("bills", home, "--json").out)
    return {row["resource"]: row["paid"] for row in rows if row["interval"].startswith(f"2030-01-01T{hour}")}
