"""The diagnostics of a result as the data that `diagnostics.js` shows at the top of a page."""

from __future__ import annotations

from collections.abc import Iterable

from gridaccord.report.figures import Json
from gridaccord_base.diagnostics import Diagnostic, records
from gridaccord_base.verdicts import caution


def page_diagnostics(diagnostics: Iterable[Diagnostic]) -> Json:
    """Return the keys to merge into the data of a page."""
    distinct = [*dict.fromkeys(diagnostics)]
    return {"caution": caution(distinct), "diagnostics": records(distinct)}
