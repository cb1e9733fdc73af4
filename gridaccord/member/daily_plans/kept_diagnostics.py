"""Keeps the diagnostics of a region's latest plans in its operator's folder, because the chain has only the plans."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import Any

from coordinator.extensions.day_ahead.books import DayPlan
from coordinator.ledger.storage.files import checksum, replace_file
from gridaccord_base.diagnostics import Diagnostic, records, restored
from gridaccord_base.json_text import json_text
from gridaccord_base.stamps import Format

_FORMAT = Format("plan-diagnostics")
_PLANS_KEPT = 31


class KeptDiagnostics:
    """The diagnostics by the hash of their plan, so that a plan never shows those of the plan that it has replaced."""

    def __init__(self, chain_folder: Path) -> None:
        self._file = chain_folder / "plan-diagnostics.json"

    def keep(self, plan: DayPlan, diagnostics: Sequence[Diagnostic]) -> None:
        entries = [*self._by_plan().items(), (_key(plan), records(diagnostics))]
        self._file.parent.mkdir(parents=True, exist_ok=True)
        replace_file(self._file, json_text(_FORMAT.stamped({"plans": dict(entries[-_PLANS_KEPT:])})).encode())

    def of(self, plan: DayPlan) -> tuple[Diagnostic, ...] | None:
        """Return the diagnostics of a plan, or None if the plan was not made here."""
        stored = self._by_plan().get(_key(plan))
        return None if stored is None else tuple(map(restored, stored))

    def _by_plan(self) -> dict[str, Any]:
        return dict(_FORMAT.read_json(self._file)["plans"]) if self._file.is_file() else {}


def _key(plan: DayPlan) -> str:
    return checksum(plan.encode()).hex()
