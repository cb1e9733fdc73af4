"""Runs a sweep from its file or its plan."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pyarrow as pa

from gridaccord.api.files import AnyPath, new_results_folder
from gridaccord.studies.sweep.combinations import Sweep, read_sweep
from gridaccord.studies.sweep.sweeping import sweep as sweep_plan
from gridaccord_base.errors import ConfigurationError


def sweep(
    plan: Sweep | AnyPath,
    output: AnyPath | None = None,
    *,
    address: str | None = None,
    resume: bool = False,
    hourly: bool = False,
    workers: int | None = None,
) -> pa.Table:
    """Run every combination of a sweep on Ray, and return a table with a row for each.

    `plan` is a sweep file, or the result of `make_sweep`. `output` is a new folder, by default one in `results/`.
    `address="auto"` uses the Ray cluster that is running. With `resume`, finished combinations do not run again.
    With `hourly`, the column `folder` names the stored study of each. At most `workers` tasks run at a time.
    """
    if resume and output is None:
        raise ConfigurationError("resume needs `output`, the folder of the sweep to continue")
    given = plan if isinstance(plan, Sweep) else read_sweep(Path(plan))
    folder = new_results_folder(given.name) if output is None else Path(output)
    given = replace(given, hourly=given.hourly or hourly)
    return sweep_plan(given, folder, address=address, resume=resume, workers=workers)
