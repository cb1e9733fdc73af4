"""Measure one run of a scenario on Ray from outside: wall time by phase, CPU time by process and thread.

Wall times come from `events.jsonl`. CPU times are sampled when an interval opens, so an interval includes everything
until the next one opens; the last includes everything until its bills are ready. The scenario uses `prepare`, `Driver`
and `RayBackend` as `gridaccord run` does. At the end of the run, validators are asked once for the names of their
threads.
"""

from __future__ import annotations

import asyncio
import os
import statistics
import threading
import time
from collections.abc import Mapping
from dataclasses import asdict, dataclass, field
from itertools import pairwise
from pathlib import Path
from typing import Any

import ray

import benchmarks
from actors.backends.ray_backend import RayBackend
from benchmarks.cases import Row
from benchmarks.process_clocks import Clocks, Role, clocks, cpu_difference, peak_mb, processes
from benchmarks.run_parts import RayParts, encoded_bytes, measure_parts, measure_ray
from coordinator.settings.chains import Pace
from gridaccord.audit.run_ledgers import chain_files
from gridaccord.runs.driver import Driver, Run
from gridaccord.runs.events import Events, Value
from gridaccord.runs.prepare import prepare
from gridaccord.runs.run_folder import RunFolder
from gridaccord.scenario.scenario import Scenario
from gridaccord.scenario.sections import Devices, Market

KIND = "run"
CASE = Path(__file__).resolve().parent.parent / "examples" / "rts_gmlc" / "2020-01-27"
PHASES = ("offers", "coupling", "dispatch", "readings")
_HEARTBEAT_MS = 500
"""Time between empty blocks with three regions. More regions get longer, because they share four processes."""
PATIENT_S = 86_400
"""So long that no region is excluded: a slow machine must not change the result."""

VERIFY, INTERVALS, CONSENSUS, LEDGER, NATIVE = "verify", "intervals", "consensus", "ledger", "native"
WORK = (VERIFY, INTERVALS, CONSENSUS, LEDGER, NATIVE, Role.GATEWAY, Role.FLEET, Role.RUNNER, Role.RAY)
"""The categories of CPU time: threads of validators by purpose, then the other processes."""
_THREADS = (
    ("check-readings", VERIFY),
    ("serve-readings", VERIFY),
    ("intervals", INTERVALS),
    ("node-", CONSENSUS),
    ("execute", LEDGER),
    ("disk-", LEDGER),
    ("guard-", LEDGER),
    ("prove", LEDGER),
    ("read", LEDGER),
    ("Thread-", NATIVE),
    ("MainThread", NATIVE),
    ("PythonGCThread", NATIVE),
)
"""Thread names in validator processes, by their first letters. Other named threads belong to the node's event loop.
Threads without a name in Python belong to gRPC or Ray and count as native. So do gRPC's poller, which has a numbered
name, and the main thread, in which Ray calls the actor."""


@dataclass(frozen=True, slots=True)
class Config:
    """One configuration. `devices` is the number in all regions together."""

    devices: int
    regions: int
    intervals: int

    @property
    def name(self) -> str:
        """The key of its row."""
        return f"{self.devices:,} devices, {self.regions} regions, {self.intervals} intervals"

    @property
    def scenario(self) -> Scenario:
        """The scenario, without faults, batteries and false readings."""
        return Scenario(
            name=self.name,
            case=CASE,
            commitment=False,
            regions=str(self.regions),
            intervals=self.intervals,
            devices=Devices(meters=self.devices),
            pace=Pace(delay_ms=200, heartbeat_ms=_HEARTBEAT_MS * max(3, self.regions) // 3),
            market=Market(step_s=PATIENT_S, absent_s=PATIENT_S),
        )


@dataclass(slots=True)
class Observed:
    """The measurements of a run, collected from outside."""

    create_s: float = 0.0
    start_s: float = 0.0
    bills_s: float = 0.0
    wall: list[Mapping[str, Value]] = field(default_factory=list)
    blocks: list[int] = field(default_factory=list)
    """Number of blocks of all chains, when each interval opened and when the last bills were ready."""
    marks: list[tuple[float, Clocks]] = field(default_factory=list)
    """The time and the CPU clocks when the first interval opened, and when each one ended. Intervals overlap."""
    billed: Clocks = field(default_factory=dict)
    names: dict[tuple[int, int], str] = field(default_factory=dict)
    peaks_mb: dict[Role, float] = field(default_factory=dict)
    ray: RayParts | None = None


class _Observer:
    """Collects measurements from the events of a run."""

    def __init__(self, run: Run) -> None:
        self.observed = Observed()
        self._folder = run.folder.path
        self._scenario = run.scenario
        devices_a_fleet = max(plan.meters for part in run.parts for plan in part.fleets)
        self._batch_bytes = encoded_bytes(devices_a_fleet)

    def on_event(self, kind: str, fields: Mapping[str, Value]) -> None:
        """Process an event."""
        observed = self.observed
        if kind == "chains_ready":
            observed.start_s = float(str(fields["seconds"]))
        elif kind == "interval_opened":
            observed.blocks.append(self._blocks())
            observed.marks = observed.marks or [(time.monotonic(), clocks(os.getpid()))]
        elif kind == "interval_ended":
            observed.wall.append(dict(fields))
            observed.marks.append((time.monotonic(), clocks(os.getpid())))
        elif kind == "bills_made":
            observed.blocks.append(self._blocks())
            observed.bills_s = float(str(fields["seconds"]))
            observed.billed = clocks(os.getpid())
            self._finish()

    def _blocks(self) -> int:
        chains = chain_files(self._folder, self._scenario.organizations[0])
        return sum(chain.height for chain in chains.values())

    def _finish(self) -> None:
        """Collect thread names and peak memory before the run's processes end."""
        hosts = [ray.get_actor(f"validators-{name}") for name in self._scenario.organizations]
        replies: list[tuple[int, dict[int, str]]] = ray.get([host.__ray_call__.remote(_thread_names) for host in hosts])
        for validators, names in replies:
            self.observed.names.update({(validators, thread): name for thread, name in names.items()})
        for process, role in processes(os.getpid()).items():
            peaks = self.observed.peaks_mb
            peaks[role] = max(peaks.get(role, 0.0), peak_mb(process))
        self.observed.ray = measure_ray(hosts[0], self._batch_bytes)


def _thread_names(actor: object) -> tuple[int, dict[int, str]]:
    """Return the process number and the names of its threads. It runs in the process of an actor."""
    found = {thread.native_id: thread.name for thread in threading.enumerate() if thread.native_id is not None}
    return os.getpid(), found


def measured(config: Config, folder: Path) -> Row:
    """Run a configuration in a new folder and return its row. Raises the errors of the run."""
    scenario, started = config.scenario, time.perf_counter()
    run = prepare(scenario, RunFolder(folder), resume=False)
    create_s = time.perf_counter() - started
    observed = _observe(run)
    observed.create_s = create_s
    parts = measure_parts(CASE, scenario.regions, config.intervals)
    assert observed.ray is not None, "a run ends when its bills are ready"
    row = {**row_of(config, observed), "region_count": len(run.parts)}
    return row | {f"part_{name}": value for name, value in {**asdict(parts), **asdict(observed.ray)}.items()}


def _observe(run: Run) -> Observed:
    # Workers have only the product's packages, so the benchmark sends them the code of its functions.
    ray.cloudpickle.register_pickle_by_value(benchmarks)  # type: ignore[no-untyped-call]
    backend = RayBackend(run.scenario.cluster, run.folder.logs)
    observer = _Observer(run)
    with Events(run.folder.events, observer.on_event) as events:
        asyncio.run(Driver(run, backend, events).run())
    return observer.observed


def row_of(config: Config, observed: Observed) -> Row:
    """Return the medians over all intervals of wall and CPU seconds. Bills are those of the last interval."""
    times_s, used = zip(*observed.marks, strict=True)
    work = [work_of(cpu_difference(*pair), observed.names) for pair in pairwise(used)]
    cpu = {f"cpu_{name}": statistics.median(one[name] for one in work) for name in WORK}
    phases = {f"{name}_s": statistics.median(_phase(one, name) for one in observed.wall) for name in PHASES}
    bills_cpu = sum(work_of(cpu_difference(used[-1], observed.billed), observed.names).values())
    return {
        "kind": KIND,
        "name": config.name,
        "devices": config.devices,
        "regions": config.regions,
        "intervals": config.intervals,
        "interval_s": statistics.median(later - earlier for earlier, later in pairwise(times_s)),
        **phases,
        "blocks": round((observed.blocks[-1] - observed.blocks[0]) / config.intervals),
        "bills_s": observed.bills_s,
        "bills_cpu_s": bills_cpu,
        **cpu,
        "cpu_s": statistics.median(sum(one.values()) for one in work),
        "readings": statistics.median_low(int(str(one["readings"])) for one in observed.wall),
        "alone": sum(len(_listed(one["alone"])) for one in observed.wall),
        "create_s": observed.create_s,
        "start_s": observed.start_s,
        **{f"peak_{role}_mb": peak for role, peak in observed.peaks_mb.items()},
        "error": None,
    }


def work_of(clocks: Clocks, names: Mapping[tuple[int, int], str]) -> dict[str, float]:
    """Add up CPU seconds by category."""
    found = dict.fromkeys(map(str, WORK), 0.0)
    for thread, seconds in clocks.items():
        name = names.get((thread.process, thread.thread))
        found[work_name(thread.role, name)] += seconds
    return found


def work_name(role: Role, name: str | None) -> str:
    """Return the category of a thread. `name` is its name in Python, or None if it has none."""
    if role is not Role.VALIDATORS:
        return str(role)
    if name is None:
        return NATIVE
    return next((work for head, work in _THREADS if name.startswith(head)), CONSENSUS)


def _phase(ended: Mapping[str, Value], name: str) -> float:
    phases: Any = ended["phases"]
    return float(phases[name])


def _listed(value: Value) -> list[object]:
    return value if isinstance(value, list) else []
