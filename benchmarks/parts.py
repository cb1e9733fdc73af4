"""Compare eight committed weeks of RTS-GMLC in four parts, on two workers, with the undivided study.

    python -m benchmarks.parts RTS-GMLC [--weeks 8] [--parts 4] [--workers 2] [--figures FILE.json]

RTS-GMLC is a copy of its repository. Neither side counts reading it, and both write their tables.

The sides run one after the other, and need an idle machine with a core for each worker. Processes that share cores
slow each other, which raises their CPU seconds too. The speed-up divides the CPU seconds of the undivided study by the
critical path of the parts: the start of Ray, dividing and joining, plus the busiest worker.
With one worker, the parts follow each other in this process, and only their CPU seconds and their cost count.
Each worker takes consecutive parts. Its first part runs again if the units began in another state than the part before
has left. `--figures` keeps the CPU seconds of every day.
"""

from __future__ import annotations

import json
import os
import sys
import time
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from statistics import fmean
from tempfile import TemporaryDirectory
from typing import Annotated, TypedDict

import numpy as np
import typer
from threadpoolctl import threadpool_limits

from benchmarks.cases import Criterion, at_most, conclude
from gridaccord import Study
from gridaccord.simulation.outcome import ClearedOutcome
from gridaccord.simulation.simulation import Simulation
from gridaccord.studies.parts.inputs import Inputs, SentScenario, sent_case
from gridaccord.studies.parts.jobs import Job, JobRunner
from gridaccord.studies.study_folder.folder import StudyFolder
from gridaccord.studies.study_folder.part import Part
from gridaccord.studies.tasks.pool import TaskPool

START = "2020-10-05T00:00:00Z"
MOST_DIFFERENCE = 0.005
LEAST_SPEED_UP_PER_WORKER = 0.8
MOST_CPU_RATIO = 1.15
MOST_CPU_RATIO_OF_SHORT_PARTS = 2.7
"""The limit for parts of under a week. Their warm-up weighs more, and a worker's first part often runs again."""
AIM_OF_SHORT_PARTS = 2.0
HOURS_PER_DAY = 24


class Clock(TypedDict):
    """The CPU time of a part's process after the warm-up and after each day, and that of a fixed loop on each day."""

    worker: int
    cpu_s: list[float]
    loop_s: list[float]


class Figures(TypedDict):
    """`rounds` has the clock of each part in the order of their ends. Parts that run again form a later round."""

    own_cpu_s: float
    ray_start_s: float
    wall_s: float
    rounds: list[list[tuple[int, Clock]]]
    totals: dict[str, float]
    cost_by_day: list[float]


class Timekeeper:
    """Reads the clock of a worker."""

    def __init__(self, _: Simulation) -> None:
        self._clock = Clock(worker=os.getpid(), cpu_s=[time.process_time()], loop_s=[])
        self._hours = 0

    def add(self, outcome: ClearedOutcome) -> None:
        self._hours += 1
        if self._hours % HOURS_PER_DAY == 0:
            started_s = time.process_time()
            sum(number * number % 7 for number in range(200_000))
            self._clock["loop_s"].append(time.process_time() - started_s)
            self._clock["cpu_s"].append(time.process_time())

    def figures(self, totals: dict[str, float]) -> Clock:
        self._clock["cpu_s"][-1] = time.process_time()
        return self._clock


class TimedFolder(StudyFolder):
    """Keeps the clock of every part, also of one that runs again."""

    def __init__(self, path: Path) -> None:
        super().__init__(path)
        self.rounds: list[list[tuple[int, Clock]]] = [[]]

    def keep(self, number: int, part: Part) -> None:
        super().keep(number, part)
        self.rounds[-1].append((number, self.notes(number)["figures"]))


def measured(repository: Path, days: int, part_days: int | None = None, workers: int = 1) -> Figures:
    study = Study(
        repository, commitment=True, day_ahead=False, start=START, intervals=HOURS_PER_DAY * days, part_days=part_days
    )
    name = "in parts" if part_days else "undivided"
    with TemporaryDirectory() as path, threadpool_limits(1):
        folder = TimedFolder(Path(path))

        def say(line: str) -> None:
            print(f"{name}: {line}", file=sys.stderr, flush=True)
            if "run again" in line:
                folder.rounds.append([])

        started_s = time.monotonic()
        with TaskPool(workers=workers) as pool:
            pool.shared(None)
            ray_start_s = time.monotonic() - started_s
            started_cpu_s = time.process_time()
            inputs = Inputs(SentScenario(study.scenario))
            job = Job(name, inputs, sent_case(study.scenario, study.case), folder, {}, observe=Timekeeper)
            for finished in JobRunner([job], pool, say).finished():
                if finished.error:
                    raise finished.error
        result = folder.result()
    return Figures(
        own_cpu_s=time.process_time() - started_cpu_s,
        ray_start_s=ray_start_s,
        wall_s=time.monotonic() - started_s,
        rounds=folder.rounds,
        totals=dict(result.totals),
        cost_by_day=result.costs.to_numpy().reshape(days, -1).sum(axis=1).tolist(),
    )


def busiest_cpu_s(rounds: list[list[tuple[int, Clock]]]) -> float:
    """Return the CPU time of the busiest worker of each round, added up. It includes the start of the worker."""
    before_s = Counter[int]()
    total_s = 0.0
    for clocks in rounds:
        after_s = {clock["worker"]: clock["cpu_s"][-1] for _, clock in clocks}
        total_s += max(cpu_s - before_s[worker] for worker, cpu_s in after_s.items())
        before_s |= Counter(after_s)
    return total_s


def print_parts(whole: Figures, divided: Figures, part_days: int) -> None:
    """Print a row for each part that has run, beside the same days of the undivided study."""
    undivided_s = np.diff(whole["rounds"][0][0][1]["cpu_s"])
    print("CPU seconds. Set-up has the warm-up day. The undivided study plans its first day in its set-up too.")
    print(f"{'part':>4} {'worker':>8} {'set-up':>7} {'its days':>9} {'undivided':>10} {'cost':>12} {'undivided':>12}")
    before_s: dict[int, float] = {}
    for number, clock in (entry for clocks in divided["rounds"] for entry in clocks):
        first_s, *_, last_s = clock["cpu_s"]
        own = slice(number * part_days, (number + 1) * part_days)
        set_up_s = first_s - before_s.get(clock["worker"], 0.0)
        before_s[clock["worker"]] = last_s
        seconds = f"{set_up_s:7.0f} {last_s - first_s:9.0f} {undivided_s[own].sum():10.0f}"
        costs = " ".join(f"{sum(side['cost_by_day'][own]):12,.0f}" for side in (divided, whole))
        print(f"{number:4} {clock['worker']:8} {seconds} {costs}")


def cpu_criteria(parts_cpu_s: float, undivided_cpu_s: float, part_days: int) -> Iterator[Criterion]:
    name = f"the parts' CPU, as a multiple of {undivided_cpu_s:.0f} s,"
    bounds = (MOST_CPU_RATIO_OF_SHORT_PARTS, AIM_OF_SHORT_PARTS) if part_days < 7 else (MOST_CPU_RATIO, None)
    return at_most(name, parts_cpu_s / undivided_cpu_s, *bounds)


def main(
    repository: Annotated[Path, typer.Argument(metavar="RTS-GMLC")],
    weeks: Annotated[int, typer.Option(min=1)] = 8,
    parts: Annotated[int, typer.Option(min=1)] = 4,
    workers: Annotated[int, typer.Option(min=1)] = 2,
    figures: Annotated[Path | None, typer.Option(metavar="FILE.json", help="Keeps the CPU time of each day.")] = None,
) -> None:
    """Compare committed weeks of RTS-GMLC in parts with the undivided study."""
    days = 7 * weeks
    part_days = -(-days // parts)
    whole = measured(repository, days)
    divided = measured(repository, days, part_days, workers)
    if figures:
        figures.write_text(json.dumps({"undivided": whole, "in parts": divided}), encoding="utf-8")
    difference = divided["totals"]["net_cost"] / whole["totals"]["net_cost"] - 1
    same_cost = Criterion("the cost is the same", abs(difference) <= MOST_DIFFERENCE, f"{difference:+.2%}")
    if workers == 1:
        conclude([same_cost, *cpu_criteria(divided["own_cpu_s"], whole["own_cpu_s"], part_days)])
        return
    print_parts(whole, divided, part_days)
    steps_s = {
        "wall seconds to start Ray": divided["ray_start_s"],
        "CPU seconds to divide and join": divided["own_cpu_s"],
        "CPU seconds of the busiest worker": busiest_cpu_s(divided["rounds"]),
    }
    path_s = sum(steps_s.values())
    print("critical path of the parts:", " + ".join(f"{seconds:.0f} {step}" for step, seconds in steps_s.items()))
    print(f"{'':10}{'net cost':>14} {'shed MWh':>9} {'critical path in s':>19} {'wall s':>7} {'fixed loop in ms':>17}")
    for name, side, seconds in (("undivided", whole, whole["own_cpu_s"]), ("in parts", divided, path_s)):
        totals = side["totals"]
        loop_ms = 1000 * fmean(loop_s for _, clock in side["rounds"][0] for loop_s in clock["loop_s"])
        times = f"{seconds:19.0f} {side['wall_s']:7.0f} {loop_ms:17.1f}"
        print(f"{name:10}{totals['net_cost']:14,.0f} {totals['shed_mwh']:9,.1f} {times}")
    print("Wall seconds include the waiting for a core. The fixed loop shows how fast the cores were for each side.")
    speed_up = whole["own_cpu_s"] / path_s
    is_fast = speed_up >= LEAST_SPEED_UP_PER_WORKER * workers
    of_workers_s = {clock["worker"]: clock["cpu_s"][-1] for clocks in divided["rounds"] for _, clock in clocks}
    conclude(
        [
            same_cost,
            *cpu_criteria(divided["own_cpu_s"] + sum(of_workers_s.values()), whole["own_cpu_s"], part_days),
            Criterion("by their critical path, parts are faster", is_fast, f"{speed_up:.2f} times"),
        ]
    )


if __name__ == "__main__":
    typer.run(main)
