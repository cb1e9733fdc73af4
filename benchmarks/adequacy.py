"""Are sampled years right and quick, and does memory stay the same with more of them?

    python -m benchmarks.adequacy [--samples 1000]

The cases are one and two areas of the IEEE Reliability Test System of 1979. Each measurement has a new process. The
CPU time of a sample includes the clearings with and without the tie-line. The two areas have peaks of 3,000 and
3,100 MW, and a tie-line of 300 MW. The exact values come from a convolution.
"""

from __future__ import annotations

import multiprocessing
import os
import time
from concurrent.futures import ProcessPoolExecutor
from datetime import UTC, datetime, timedelta
from typing import Annotated, Any, NamedTuple

import numpy as np
import typer

from benchmarks.cases import Column, Criterion, conclude, print_table, progress
from benchmarks.process_clocks import peak_mb
from gridaccord.api.studies import Study
from gridaccord.studies.adequacy.sampling import assess
from gridaccord.studies.tasks.options import TaskOptions
from topology.arrays import FloatArray
from topology.grid import Branch, Bus, Case, CostRow, Grid, Ratings, Resource
from topology.series import Series


class System(NamedTuple):
    """The peak demand of each area, and the exact figures from a convolution of the units' outages."""

    name: str
    peaks_mw: dict[str, float]
    lole_h: float
    eens_mwh: float


ONE_AREA = System("one area", {"a": 2850}, 9.39418, 1176.3)
TWO_AREAS = System("two areas", {"a": 3000, "b": 3100}, 10.95131, 1664.6)
_TIE = Branch("tie", "a", "b", 0.0, 0.1, ratings=Ratings(300))
_UNITS = {
    12: (5, 0.02, 60, 57),
    20: (4, 0.10, 50, 130),
    50: (6, 0.01, 20, 1),
    76: (4, 0.02, 40, 16),
    100: (3, 0.04, 50, 44),
    155: (4, 0.04, 40, 13),
    197: (3, 0.05, 50, 49),
    350: (1, 0.08, 100, 12),
    400: (2, 0.12, 150, 5),
}
"""By MW: the number of units, their outage rate, their hours of repair, and an invented cost per MWh."""
_WEEKS_PERCENT = """
    86.2 90.0 87.8 83.4 88.0 84.1 83.2 80.6 74.0 73.7 71.5 72.7 70.4
    75.0 72.1 80.0 75.4 83.7 87.0 88.0 85.6 81.1 90.0 88.7 89.6 86.1
    75.5 81.6 80.1 88.0 72.2 77.6 80.0 72.9 72.6 70.5 78.0 69.5 72.4
    72.4 74.3 74.4 80.0 88.1 88.5 90.9 94.0 89.0 94.2 97.0 100 95.2
"""
_DAYS_PERCENT = "93 100 98 96 94 77 75"
_HOURS_PERCENT = """
    67 63 60 59 59 60 74 86 95 96 96 95 95 95 93 94 99 100 100 96 91 83 73 63
    78 72 68 66 64 65 66 70 80 88 90 91 90 88 87 87 91 100 99 97 94 92 87 81
    63 62 60 58 59 65 72 85 95 99 100 99 93 92 90 88 90 92 96 98 96 90 80 70
    75 73 69 66 65 65 68 74 83 89 92 94 91 90 90 86 85 88 92 100 97 95 90 85
    64 60 58 56 56 58 64 76 87 95 99 100 99 100 100 97 96 96 93 92 92 93 87 72
    74 70 66 65 64 62 62 66 81 86 91 93 93 92 91 91 92 94 95 95 100 93 88 80
"""
"""A weekday and a day of the weekend: in winter, in spring or autumn, and in summer."""
_SEASON_OF_WEEK = np.repeat([0, 1, 2, 1, 0], [8, 9, 13, 13, 9])
_LEAST_SAMPLES = 200
"""Fewer years often lack the rare, long shortages. Their mean and its standard error are then both too small."""
_GROWTH_LIMIT = 1.05
_COLUMNS = (
    Column("case", "name"),
    Column("samples", "samples", ",.0f"),
    Column("LOLE h", "lole_h", ".2f"),
    Column("error", "lole_h_error", ".2f"),
    Column("EENS MWh", "eens_mwh", ",.0f"),
    Column("error", "eens_mwh_error", ",.0f"),
    Column("hours cleared", "cleared_intervals", ".0f"),
    Column("CPU s a sample", "sample_s", ".3f"),
    Column("memory MB", "memory_mb", ",.0f"),
)


def reliability_test_system(system: System) -> Case:
    """Return the 8,736 hours of a system, with one bus for each area."""
    units = []
    costs = []
    for area in system.peaks_mw:
        for size_mw, (count, rate, repair_h, cost_per_mwh) in _UNITS.items():
            names = [f"{area}_U{size_mw}_{number}" for number in range(1, count + 1)]
            units += [Resource(name, area, 0, size_mw, outage_rate=rate, repair_h=repair_h) for name in names]
            costs += [CostRow(name, (0, cost_per_mwh)) for name in names]
    hours = _shares(_HOURS_PERCENT).reshape(3, 2, 24)[_SEASON_OF_WEEK].repeat([5, 2], axis=1)
    profile = np.einsum("w,d,wdh->wdh", _shares(_WEEKS_PERCENT), _shares(_DAYS_PERCENT), hours).ravel()
    times = tuple(
        (datetime(2029, 1, 1, tzinfo=UTC) + timedelta(hours=hour)).isoformat() for hour in range(len(profile))
    )
    demand = {("demand", area): peak_mw * profile for area, peak_mw in system.peaks_mw.items()}
    buses = tuple(Bus(area, area=area) for area in system.peaks_mw)
    grid = Grid(system.name, 100, buses, (_TIE,) if len(buses) > 1 else (), tuple(units))
    return Case(grid, tuple(costs), Series(times, demand))


def _shares(percentages: str) -> FloatArray:
    return np.array(percentages.split(), dtype=np.float64) / 100


def measured(system: System, samples: int) -> dict[str, Any]:
    """Draw the samples in this process, and return the result with the CPU time and the peak of memory."""
    study = Study(reliability_test_system(system))
    started_s = time.process_time()
    result = assess(study.scenario, study.case, samples, TaskOptions(progress, "local", workers=1))
    sample_s = (time.process_time() - started_s) / samples
    return result.summary() | {"sample_s": sample_s, "memory_mb": peak_mb(os.getpid())}


def _accuracy(system: System, row: dict[str, Any], figure: str) -> Criterion:
    errors = (row[figure] - getattr(system, figure)) / row[f"{figure}_error"]
    return Criterion(f"{system.name}: {figure} within 3 standard errors", abs(errors) <= 3, f"{errors:+.1f}")


def main(
    samples: Annotated[int, typer.Option(min=_LEAST_SAMPLES, help="The samples of each case.")] = 1000,
) -> None:
    """Measure both cases, and the two areas also with a twentieth of the samples."""
    rows = []
    for system, count in ((ONE_AREA, samples), (TWO_AREAS, samples // 20), (TWO_AREAS, samples)):
        with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as worker:
            rows.append(worker.submit(measured, system, count).result())
    print_table("Sampled years", _COLUMNS, rows)
    one_area, few_samples, two_areas = rows
    growth = two_areas["memory_mb"] / few_samples["memory_mb"]
    conclude(
        [
            *(_accuracy(ONE_AREA, one_area, figure) for figure in ("lole_h", "eens_mwh")),
            *(_accuracy(TWO_AREAS, two_areas, figure) for figure in ("lole_h", "eens_mwh")),
            Criterion(f"memory grows at most {_GROWTH_LIMIT} times", growth <= _GROWTH_LIMIT, f"x {growth:.2f}"),
        ]
    )


if __name__ == "__main__":
    typer.run(main)
