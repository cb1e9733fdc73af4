"""Two towns with one tie-line, small enough to work out by hand, and a way to store their studies."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import Any

import pandas as pd

import gridaccord as ga
from gridaccord.simulation.result import Recorder
from gridaccord.simulation.setting import Setting
from gridaccord.simulation.simulation import Simulation
from gridaccord.studies.study_folder.folder import StudyFolder
from gridaccord.studies.study_folder.outline import outline
from gridaccord.studies.study_folder.part import Part, Seam


def two_towns(
    tie_mw: float = 20, east_mw: Sequence[float] = (60, 100), changes: Sequence[object] = (), **keys: Any
) -> ga.Study:
    """West needs 50 MW, and has 80 MW of wind and 100 MW of coal at 20. East has 100 MW of gas at 50."""
    units = {"bus": ["w", "w", "e"], "min_mw": 0, "max_mw": [80, 100, 100], "co2_t_per_mwh": [0, 1, 0.4]}
    names = ["wind", "coal", "gas"]
    hours = pd.date_range("2030-01-01", periods=len(east_mw), freq="h", tz="UTC")
    tables = {
        "buses": pd.DataFrame({"area": ["west", "east"]}, index=["w", "e"]),
        "units": pd.DataFrame(units | {"kind": names}, index=names),
        "cost_polynomials": pd.DataFrame({"c0": 0, "c1": [0, 20, 50]}, index=names),
        "series": pd.DataFrame({"demand:w": 50, "demand:e": east_mw}, index=hours),
    }
    tie = {"add": "line", "id": "tie", "from_bus": "w", "to_bus": "e", "reactance_pu": 0.1, "rating_mw": tie_mw}
    return ga.Study(tables, changes=[tie, *changes], **keys)


def parts_of(study: ga.Study, count: int = 2, *, ac: bool = False) -> list[Part]:
    """Run one simulation, and record it in parts of equal length."""
    simulation = Simulation(Setting(study.scenario, study.case))
    parts = []
    for _ in range(count):
        recorder = Recorder(simulation, ac=ac)
        for _ in range(len(simulation.setting.market.intervals) // count):
            recorder.add(simulation.step())
        parts.append(Part.of(recorder.result(), simulation.warnings, {"outline": outline(simulation.setting)}))
    return parts


def stored(path: Path, parts: Sequence[Part], seams: Sequence[Seam] = (), *, absent: int = 0) -> StudyFolder:
    """Write a folder. If further parts are `absent`, it stays unfinished."""
    folder = StudyFolder(path)
    folder.begin(path.name, {"seed": 1}, len(parts) + absent, resume=False)
    for number, part in enumerate(parts):
        folder.keep(number, part)
    if not absent:
        folder.finish(seams)
    return folder
