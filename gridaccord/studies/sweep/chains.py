"""Makes each combination of a sweep a run on chains. Each run is a task that reserves CPUs on one machine.

Studies know nothing of runs, so the caller gives the function that makes one. The task brings the files that the
scenario names, works in `cluster.folder` of its machine, and returns the whole folder of the run.
"""

from __future__ import annotations

import os
import platform
import secrets
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, closing
from dataclasses import dataclass
from pathlib import Path

import pyarrow as pa
from pydantic import JsonValue

from actors.cluster.address import OWN_CLUSTER, is_own_cluster
from actors.cluster.machines import disk
from coordinator.scheduling.stage import Say
from gridaccord.figures.columns import Column
from gridaccord.scenario.case_hashes import HeldCase
from gridaccord.scenario.scenario import Scenario
from gridaccord.studies.parts.inputs import sent_case
from gridaccord.studies.sweep.columns import DIAGNOSTICS, OWN_COLUMNS, TOTALS
from gridaccord.studies.sweep.combinations import Combination
from gridaccord.studies.tasks.pool import TaskPool
from gridaccord.studies.tasks.progress import Progress
from gridaccord.studies.tasks.task import Crash, usable_cores
from gridaccord_base.settings import read_settings
from topology.case_files import regions_file

Row = dict[str, JsonValue]
RunFiles = dict[Path, tuple[bytes, int]]
"""The content and the permissions of each file of a folder."""
_CPUS_BESIDE_NODES = 2
"""One is for the driver and the audits, and one for gateways and devices."""

VERIFIED = Column("verified", pa.bool_(), "", "whether the run has passed every check")
PLACEMENT = (
    Column("tolerated_faults", pa.int64(), "", "faulty validators that every chain tolerates; 0 with fewer than four"),
    Column("validators", pa.int64(), "", "number of organizations that ran a node"),
    Column("machine", pa.string(), "", "name of the machine that made the run"),
    Column("cpus", pa.float64(), "", "cores that no other task of the cluster could use; null if none were reserved"),
    Column("cpus_needed", pa.int64(), "", "one for each process of validators, and two for all else; 1 if simulated"),
    Column(
        "shared_cpus",
        pa.bool_(),
        "",
        "whether a run on the real network had fewer `cpus`, or one process. This changes its times and counts",
    ),
    Column("seconds", pa.float64(), "s", "real duration of the run, with its start and its verification"),
)


@dataclass(frozen=True, slots=True)
class Runs:
    """The maker of runs. `make` fills a new folder, and returns a row with `verified` or with `error`.

    The row may also have the `measured` columns, the market's figures, `warnings` and `diagnostics`.
    """

    make: Callable[[Scenario, Path], Row]
    measured: Sequence[Column]
    in_process: bool

    @property
    def columns(self) -> tuple[Column, ...]:
        warnings = (column for column in OWN_COLUMNS if column.name == "warnings")
        return (VERIFIED, *self.measured, *PLACEMENT, *TOTALS, *warnings, DIAGNOSTICS)

    def cpus_wanted(self, scenario: Scenario) -> int:
        """Return the CPUs to reserve for a run. A run in one process can use no more than those beside the nodes."""
        needed = _cpus_needed(scenario)
        return min(needed, _CPUS_BESIDE_NODES) if self.in_process else needed


def _cpus_needed(scenario: Scenario, nodes: int = 0) -> int:
    if scenario.cluster.is_simulated:
        return 1
    return (nodes or len(scenario.organizations)) * (scenario.cluster.processes or 1) + _CPUS_BESIDE_NODES


def places_itself(scenario: Scenario) -> bool:
    """Return whether a scenario names machines or ports, so that its run is not free to go anywhere."""
    return bool(scenario.cluster.placing_keys)


def pool_for(runs: Runs, scenarios: Sequence[Scenario], address: str | None, workers: int | None, say: Say) -> TaskPool:
    """Return the pool for these runs. This process starts them one by one, if no two can run side by side."""
    is_small = is_own_cluster(address) and usable_cores() < 2 * min(map(runs.cpus_wanted, scenarios))
    if any(map(places_itself, scenarios)):
        say("the key `cluster` names machines or ports, so the runs start from here, one after the other")
    elif not is_small:
        return TaskPool(address, workers, say, is_timed=True)
    return TaskPool(OWN_CLUSTER, 1, say)


def run_rows(
    runs: Runs,
    combinations: Mapping[int, Combination],
    folder_of: Callable[[Combination], Path],
    pool: TaskPool,
    address: str | None,
    say: Say,
) -> Iterator[tuple[int, Row]]:
    """Make the runs, and store their folders. Yield the number and the row of each."""
    inputs: dict[str, RunInputs] = {}
    for number, combination in combinations.items():
        scenario = combination.scenario
        files = [*named_files(scenario), *((entry.case, entry.name) for entry in scenario.feeders)]
        key = repr(
            (scenario.case, scenario.plan, scenario.allow_unread, scenario.commitment, scenario.day_ahead, files)
        )
        if key not in inputs:
            inputs[key] = pool.shared(_read_inputs(scenario))
        # The pool is this process if the runs place themselves. Without an address, they use the sweep's cluster.
        cluster_address = address or os.environ.get("RAY_ADDRESS") if pool.is_in_process else None
        sent = _placed(scenario, cluster_address).holding(None)
        arguments = (runs, sent, inputs[key], pool.is_in_process)
        pool.submit(number, f"combination {number}", _make_run, *arguments, cpus=runs.cpus_wanted(scenario))
    progress = Progress(len(combinations), "runs", say)
    for done, (number, result) in enumerate(pool.results(), start=1):
        row, run_files = ({"error": f"{result.reason}; {result.remedy}"}, {}) if isinstance(result, Crash) else result
        store_files(run_files, folder_of(combinations[number]))
        yield number, {**row}
        progress.show(done)


def _placed(scenario: Scenario, address: str | None) -> Scenario:
    """Return the scenario with the cluster that it joins, or with as many processes as it has reserved CPUs for."""
    cluster = scenario.cluster
    if places_itself(scenario):
        cluster = cluster.model_copy(update={"address": cluster.address or address})
    else:
        cluster = cluster.model_copy(update={"processes": cluster.processes or 1})
    return scenario.model_copy(update={"cluster": cluster})


@dataclass(frozen=True, slots=True)
class RunInputs:
    """The case of a scenario before its series and changes, and the other files that the scenario names."""

    case: HeldCase
    files: Mapping[Path, bytes]


def named_files(scenario: Scenario) -> list[Path]:
    files = (regions_file(scenario.regions), *(entry.file for entry in scenario.series))
    return [file for file in files if file and file.is_file()]


def _read_inputs(scenario: Scenario) -> RunInputs:
    feeders = {path: sent_case(scenario, feeder) for path, feeder in scenario.read_feeders().items()}
    case = HeldCase(sent_case(scenario, scenario.read_bare_case()), scenario.case_hashes, feeders)
    return RunInputs(case, {file: file.read_bytes() for file in named_files(scenario)})


class Workspace:
    """A temporary folder on this machine, in which `scenario` finds its files. Its run goes into `folder`."""

    def __init__(self, scenario: Scenario, inputs: RunInputs) -> None:
        self._regions = scenario.regions
        self._work = disk.create_folder(Path(scenario.cluster.folder) / f"sweep-{secrets.token_hex(8)}")
        self.folder = self._work / "run"
        self._copies = {file: self._work / str(number) / file.name for number, file in enumerate(inputs.files)}
        with ExitStack() as on_error:
            on_error.callback(self.close)
            for file, copy in self._copies.items():
                disk.write_part(copy, 0, inputs.files[file], 0o600)
            on_error.pop_all()
        here = scenario.with_series_at(lambda file: self._copies.get(file, file)).holding(inputs.case)
        regions = str(self._copies.get(Path(scenario.regions), scenario.regions))
        self.scenario = here.model_copy(update={"regions": regions})

    def files(self) -> RunFiles:
        """Return the files of the finished run."""
        _restore_regions(self.folder / "scenario.yaml", self._regions)
        paths = {name: self.folder / name for name in disk.file_sizes(self.folder)}
        return {name: (path.read_bytes(), path.stat().st_mode) for name, path in paths.items()}

    def with_users_paths(self, error: str) -> str:
        """Return the text of an error without the temporary paths."""
        error = error.replace(f"{self.folder}{os.sep}", f"the run's folder{os.sep}")
        for file, copy in self._copies.items():
            error = error.replace(str(copy), str(file))
        return error

    def close(self) -> None:
        disk.remove_folder(self._work)


def _own_cpus(is_alone: bool) -> float:
    if is_alone:
        return usable_cores()
    from gridaccord.studies.tasks.ray_queue import reserved_cpus

    return reserved_cpus()


def _make_run(runs: Runs, scenario: Scenario, inputs: RunInputs, is_alone: bool) -> tuple[Row, RunFiles]:
    """Make a run on this machine. If it `is_alone`, no other task runs here."""
    started_s = time.monotonic()
    cpus = None if places_itself(scenario) and not runs.in_process else _own_cpus(is_alone)
    with closing(Workspace(scenario, inputs)) as place:
        row = runs.make(place.scenario, place.folder)
        files = place.files()
    if "error" in row:
        row["error"] = place.with_users_paths(str(row["error"]))
    # With `committee` or bidding feeders, the number of nodes depends on the case.
    nodes = sum(name.match("logs/*.log") for name in files)
    needed = _cpus_needed(scenario, nodes)
    shares_actors = scenario.cluster.actors is not None and scenario.cluster.actors < needed - _CPUS_BESIDE_NODES
    lacks_cpus = runs.in_process or shares_actors or cpus is None or cpus < needed
    placement: Row = {
        "validators": nodes or len(scenario.organizations),
        "machine": platform.node(),
        "cpus": cpus,
        "cpus_needed": needed,
        "shared_cpus": not scenario.cluster.is_simulated and lacks_cpus,
        "seconds": time.monotonic() - started_s,
    }
    return row | placement, files


def _restore_regions(stored: Path, regions: str) -> None:
    """Let the stored scenario name the user's file of regions, because its copy is about to be deleted."""
    if regions_file(regions) and stored.is_file():
        scenario = read_settings(stored, Scenario).model_copy(update={"regions": regions})
        stored.write_text(scenario.resolved, encoding="utf-8")


def store_files(files: RunFiles, folder: Path) -> None:
    """Replace the folder of a run. A failed run may have left no files."""
    disk.remove_folder(folder)
    for name, (data, mode) in files.items():
        disk.write_part(folder / name, 0, data, mode)
