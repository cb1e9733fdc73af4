"""Runs the samples as tasks, on this machine or on a Ray cluster. The command and `Study.adequacy` both call it."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace
from numbers import Integral
from pathlib import Path
from statistics import fmean

import numpy as np

from coordinator.scheduling.stage import Say
from gridaccord.locking import locked_folder
from gridaccord.refusals import IN_MARKETS, refuse
from gridaccord.scenario.scenario import Scenario
from gridaccord.studies.adequacy.folder import AdequacyFolder
from gridaccord.studies.adequacy.inputs import WeatherSource, inputs_of
from gridaccord.studies.adequacy.result import Adequacy, Records, empty_records
from gridaccord.studies.adequacy.sample import sampled
from gridaccord.studies.adequacy.year import Year
from gridaccord.studies.tasks.options import TaskOptions
from gridaccord.studies.tasks.pool import TaskPool
from gridaccord.studies.tasks.progress import Progress
from gridaccord.studies.tasks.task import Crash
from gridaccord_base.diagnostics import Diagnostic
from gridaccord_base.errors import ConfigurationError, ServiceError
from topology.grid import Case

_SAMPLES_IN_TASK = 20
"""Each task begins with a new solver. So even the rounding errors are the same with any number of workers."""
_MOST_SAMPLES = 1_000_000


def assess(
    scenario: Scenario,
    case: Case,
    samples: int,
    tasks: TaskOptions,
    *,
    weather: WeatherSource | None = None,
    screen: bool = True,
    output: Path | None = None,
    warn: Callable[[Sequence[Diagnostic]], None] = lambda _: None,
) -> Adequacy:
    """Return the adequacy of a scenario. `Study.adequacy` explains the options. Raises GridAccordError.

    `warn` gets the warnings about the input before the long work begins.
    """
    say, address, workers, resume = tasks
    if not (isinstance(samples, Integral) and 2 <= samples <= _MOST_SAMPLES):
        raise ConfigurationError(f"samples: {samples!r} is not possible; give 2 to {_MOST_SAMPLES:,}")
    if resume and output is None:
        raise ConfigurationError("resume: there is no folder to continue; give it as the output")
    pool = TaskPool(address, 1 if workers is None and samples <= _SAMPLES_IN_TASK else workers, say)
    inputs = inputs_of(scenario, case, weather)
    warn(inputs.warnings)
    scenario.strictness.check(inputs.warnings)
    refuse(IN_MARKETS, inputs.warnings, scenario.strictness)
    years = inputs.years
    result = Adequacy(
        name=scenario.name,
        seed=scenario.seed,
        hours=fmean(year.weights_h.sum() for year in years),
        region_names=years[0].regions,
        weather_years=tuple(year.name for year in years),
        input_warnings=inputs.warnings,
        records=empty_records(samples, len(years[0].regions)),
    )
    if output is None:
        return _filled(result, years, screen, pool, None, say)
    folder = AdequacyFolder(output)
    with locked_folder(folder.path, create=True):
        folder.begin(result, {**inputs.identity(), "screen": screen}, resume=resume, say=say)
        result = _filled(result, years, screen, pool, folder, say)
        folder.finish(result)
    return result


def _filled(
    result: Adequacy, years: Sequence[Year], screen: bool, pool: TaskPool, folder: AdequacyFolder | None, say: Say
) -> Adequacy:
    """Return the result with its records and shortages, from the folder as far as it has them."""
    total = result.sample_count
    missing = []
    shortages: dict[int, Records] = {}
    for first in range(0, total, _SAMPLES_IN_TASK):
        samples = range(first, min(first + _SAMPLES_IN_TASK, total))
        if folder and (kept := folder.kept(samples)) is not None:
            result.records[samples.start : samples.stop], shortages[first] = kept
        else:
            missing.append(samples)
    done = total - sum(map(len, missing))
    say(f"drawing {total - done:,} samples" + (f"; {done:,} are kept from before" if done else ""))
    with pool:
        shared = pool.shared(years) if missing else None  # Sharing starts Ray.
        progress = Progress(total, "samples", say, done)
        for samples in missing:
            pool.submit(samples, _task_name(samples), sampled, shared, result.seed, samples, screen)
        for samples, records in pool.results():
            if isinstance(records, Crash):
                raise ServiceError(f"{_task_name(samples)}: {records.reason}; {records.remedy}")
            result.records[samples.start : samples.stop], shortages[samples.start] = records
            if folder:
                folder.keep(samples, *records)
            done += len(samples)
            progress.show(done)
    return replace(result, shortage_records=np.concatenate([shortages[first] for first in sorted(shortages)]))


def _task_name(samples: range) -> str:
    return f"samples {samples[0]} to {samples[-1]}"
