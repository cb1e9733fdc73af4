"""The figures of a sweep with the parameters that it has varied, for the charts of one against the other."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import Any

import pyarrow as pa

from gridaccord.audit.errors import RunError
from gridaccord.figures.definitions import MONEY
from gridaccord.studies.study_folder.overview import table_of_sweep
from gridaccord.studies.sweep.columns import label_of
from gridaccord.studies.sweep.combinations import shown_value
from gridaccord.studies.sweep.diagnostics import (
    sweep_diagnostics,
)
from gridaccord_base.diagnostics import (
    Diagnostic,
    note_texts,
)

_MAIN_OF_RUNS = {
    "finality_median_s": "Finality, median",
    "finality_p99_s": "Finality, 99th percentile",
    "messages_per_block": "Messages for each block",
    "votes_per_block": "Proposals and votes for each block",
    "payment_median_s": "Gate closure to payment, median",
    "transactions_per_s": "Transactions a second",
}
_MAIN_OF_MARKETS = {
    "total_cost": "Total cost",
    "production_cost": "Production cost",
    "lmp_weighted": "Price, weighted by demand",
    "curtailed_mwh": "Curtailed energy",
    "shed_mwh": "Shed demand",
}
"""The titles of the columns that always have a chart. The reader can choose any other."""
_MAIN_OF_RULES = {"consumer_payments": "Payments of consumers", "profit": "Profit of units"}
"""These come first if pricing rules or strategies vary, because they may change nothing else."""
_SEED = "seed"


@dataclass(frozen=True)
class SweepFigures:
    """The table of a finished sweep. Its parameters stand between the columns `combination` and `seed`."""

    table: pa.Table

    @property
    def name(self) -> str:
        return str(self.table.schema.metadata[b"sweep"].decode())

    @property
    def currency(self) -> str:
        """A sweep of a release before 0.11.0 does not state its currency."""
        return str(self.table.schema.metadata.get(b"currency", b"currency").decode())

    @property
    def has_chains(self) -> bool:
        return "verified" in self.table.column_names[self._first_figure :]

    @property
    def has_studies(self) -> bool:
        return "folder" in self.table.column_names and not self.has_chains

    @property
    def _first_figure(self) -> int:
        return int(self.table.column_names.index(_SEED)) + 1

    @property
    def parameters(self) -> list[str]:
        """The keys that have several values. The seed counts only if nothing else varies."""
        keys = self.table.column_names[1 : self._first_figure]
        varied = [key for key in keys if len(self.table[key].unique()) > 1]
        return [key for key in varied if key != _SEED] or varied

    @property
    def rows(self) -> list[dict[str, Any]]:
        """The rows that have results."""
        return [row for row in self.table.to_pylist() if not row["error"]]

    @cached_property
    def diagnostics(self) -> list[Diagnostic]:
        return sweep_diagnostics(self.table)

    @property
    def document(self) -> dict[str, object] | None:
        """The data of the charts, or None if there is nothing to draw."""
        rows = self.rows
        if not (rows and self.parameters):
            return None
        titles = _MAIN_OF_RUNS if self.has_chains else _MAIN_OF_MARKETS
        if not self.has_chains and any(key.partition(".")[0] in ("pricing", "strategies") for key in self.parameters):
            titles = _MAIN_OF_RULES | titles
        fields = [field for field in list(self.table.schema)[self._first_figure :] if _is_number(field)]
        return {
            "name": self.name,
            "chains": self.has_chains,
            "verified": all(row.get("verified") for row in self.table.to_pylist()),
            "parameters": [self._parameter(key, rows) for key in self.parameters],
            "notes": note_texts(self.diagnostics),
            "main": list(titles),
            "figures": [
                {
                    "key": field.name,
                    "title": titles.get(field.name) or label_of(field.name),
                    "unit": field.metadata[b"unit"].decode().replace(MONEY, self.currency),
                    "meaning": field.metadata[b"description"].decode(),
                    "values": [row[field.name] for row in rows],
                }
                for field in fields
                if any(row[field.name] is not None for row in rows)
            ],
        }

    def _parameter(self, key: str, rows: Sequence[Mapping[str, Any]]) -> dict[str, object]:
        is_number = _is_number(self.table.field(key))
        return {"key": key, "values": [row[key] if is_number else shown_value(row[key]) for row in rows]}


def _is_number(field: pa.Field) -> bool:
    return bool(pa.types.is_integer(field.type) or pa.types.is_floating(field.type))


def sweep_figures(folders: Sequence[Path]) -> SweepFigures | None:
    """Return the figures of a sweep, if it is the only folder. Raises GridAccordError."""
    table = table_of_sweep(folders[0]) if len(folders) == 1 else None
    if table is None:
        return None
    sweep = SweepFigures(table)
    if not (sweep.has_studies or sweep.document):
        raise RunError(f"{folders[0]}: this sweep has no two results to compare; see its results.parquet")
    return sweep
