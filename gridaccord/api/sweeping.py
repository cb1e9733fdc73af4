"""Runs a sweep from its file or its plan."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pyarrow as pa

from gridaccord.api.files import AnyPath, new_results_folder
from gridaccord.studies.sweep.chains import Runs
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
    in_process: bool = False,
) -> pa.Table:
    """Run every combination of a sweep on Ray, and return a table with a row for each.

    `plan` is a sweep file, or the result of `make_sweep`. `output` is a new folder, by default one in `results/`.
    `address="auto"` uses the Ray cluster that is running. With `resume`, finished combinations do not run again.
    With `hourly`, the column `folder` names the stored study of each. At most `workers` tasks run at a time.
    With `in_process`, each run of a sweep with `chains` has one process for all its nodes.
    """
    if resume and output is None:
        raise ConfigurationError("resume needs `output`, the folder of the sweep to continue")
    given = plan if isinstance(plan, Sweep) else read_sweep(Path(plan))
    folder = new_results_folder(given.name) if output is None else Path(output)
    given = replace(given, hourly=given.hourly or hourly)
    return sweep_plan(given, folder, address=address, resume=resume, workers=workers, runs=runs_of(given, in_process))


def runs_of(plan: Sweep, in_process: bool) -> Runs | None:
    """Return the maker of a sweep's runs, or None if it has no chains. Raises ConfigurationError."""
    if plan.chains:
        from gridaccord.api.sweep_runs import chain_runs  # Other sweeps start without the code of runs.

        return chain_runs(in_process=in_process)
    if in_process:
        raise ConfigurationError("--in-process needs a sweep with `chains: true`; to do without Ray, use --workers 1")
    return None
