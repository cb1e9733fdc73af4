"""Runs a combination as a study with a folder of its own, and joins the rows of its parts."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import partial
from pathlib import Path
from statistics import fmean
from typing import Any, TypedDict

from pydantic import JsonValue

from gridaccord.studies.parts.inputs import Inputs, SentScenario
from gridaccord.studies.parts.jobs import Job
from gridaccord.studies.study_folder.folder import StudyFolder
from gridaccord.studies.sweep.columns import LMP_PREFIX, row_of, row_of_totals
from gridaccord.studies.sweep.combinations import Combination
from gridaccord.studies.sweep.diagnostics import (
    diagnostic_cells,
    error_cells,
)
from gridaccord.studies.sweep.market_day import DayFigures, reshape_of, with_window
from topology.grid import Case


class _PartRow(TypedDict):
    """The row of one part, and the weight of each column that is weighted by demand."""

    row: dict[str, Any]
    demand_mwh: dict[str, float]


class _PartFigures(DayFigures):
    def figures(self, totals: Mapping[str, float]) -> _PartRow:
        day = self.day(totals)
        demand_mwh = {LMP_PREFIX + region: sum(part.demand for part in own) for region, own in day.prices.items()}
        return _PartRow(row=row_of(day), demand_mwh=demand_mwh)


def job_of(combination: Combination, case: Case, folder: Path) -> Job:
    scenario = SentScenario(with_window(combination.scenario, combination.study))
    coupled = combination.study.couples(combination.scenario)
    inputs = Inputs(scenario, combination.rule, reshapes=(reshape_of(combination.study),), coupled=coupled)
    observe = partial(_PartFigures, combination.study)
    return Job(combination.label, inputs, case, StudyFolder(folder), combination.identity, resume=True, observe=observe)


def row_of_job(job: Job) -> dict[str, JsonValue]:
    """Return the results of a finished job by column, or its error."""
    if job.error:
        return error_cells(job.error)
    parts = [notes["figures"] for notes in job.notes()]
    totals = row_of_totals(job.folder.totals()) | diagnostic_cells(job.folder.diagnostics())
    security = job.folder.security_summary()
    totals["security_verdict"] = security["verdict"] if security else None
    return {column: _joined(column, parts) for column in parts[0]["row"] if column not in totals} | totals


def _joined(column: str, parts: Sequence[_PartRow]) -> Any:
    values = [part["row"][column] for part in parts]
    if len(parts) == 1 or column == "stored_mwh" or values[-1] is None:
        return values[-1]
    demand_mwh = [part["demand_mwh"].get(column, 0.0) for part in parts]
    if any(demand_mwh):
        return fmean(values, demand_mwh)
    if column == "disclosed_share" or column.startswith("lmp_"):
        return fmean(values, [part["row"]["intervals_run"] for part in parts])
    return max(values) if column in ("worst_gap", "rounds_most") else sum(values)
