"""Do one piece of work of `benchmarks.features`, and write its CPU time and that of its floor.

    python -P benchmarks/timed_work.py RESULT.json WAY ARGUMENT...

It uses only public names, so that it also runs with the tree of an earlier release in PYTHONPATH.
"""

from __future__ import annotations

import json
import runpy
import sys
import time
import warnings
from collections.abc import Callable
from importlib import import_module
from pathlib import Path
from types import SimpleNamespace
from typing import Any

MONTH = "2025-03"
SAMPLES = 20
VARIANTS = 4


class Floor:
    """Adds up the CPU time inside HiGHS, Clarabel and the signatures. GridAccord must be imported afterwards."""

    def __init__(self) -> None:
        self.cpu_s = 0.0
        import_module("scipy.sparse")
        highs: Any = import_module("highspy").Highs
        highs.run = self._timed(highs.run)
        clarabel: Any = import_module("clarabel")
        solver = self._timed(clarabel.DefaultSolver)
        clarabel.DefaultSolver = lambda *program: SimpleNamespace(solve=self._timed(solver(*program).solve))
        bindings = import_module("nacl.bindings")
        for name in ("crypto_sign", "crypto_sign_open"):
            setattr(bindings, name, self._timed(getattr(bindings, name)))

    def _timed(self, function: Callable[..., Any]) -> Callable[..., Any]:
        def timed(*arguments: Any) -> Any:
            started_s = time.thread_time()
            try:
                return function(*arguments)
            finally:
                self.cpu_s += time.thread_time() - started_s

        return timed


def command(*arguments: str) -> None:
    """Run a command in this process. Exit if it fails."""
    sys.argv = ["gridaccord", *arguments]
    try:
        runpy.run_module("gridaccord", run_name="__main__")
    except SystemExit as end:
        if end.code:
            raise


def swept(ga: Any, study: Any, variants: int) -> None:
    scales = [1 - number / 100 for number in range(variants)]
    ga.sweep(ga.make_sweep("ties", study, {"study.tie_line_scale": scales}), f"sweep-{variants}", workers=1)


def in_python(ga: Any, way: str, file: str) -> dict[str, float]:
    """Call the library, and return the cost if the work has one."""
    if way == "invoice":
        ga.invoice(file, MONTH)
        return {}
    study = ga.Study(file)
    match way:
        case "simulate" | "coupled":
            workers = 1 if study.scenario.part_days else None
            return {"cost": float(study.simulate(coupled=way == "coupled", workers=workers).totals["total_cost"])}
        case "sweep":
            swept(ga, study, VARIANTS)
        case "adequacy":
            study.adequacy(SAMPLES, workers=1)
        case "size" | "benefit":
            getattr(study, way)(workers=1)
        case _:
            raise ValueError(f"there is no way {way}")
    return {}


def further_variant(ga: Any, file: str, floor: Floor) -> dict[str, float]:
    """Return the CPU time of a further variant of a sweep, and as its peer that of the study, without any import."""
    study = ga.Study(file)
    swept(ga, study, 1)

    def timed(work: Callable[[], object]) -> tuple[float, float]:
        started_s = time.process_time()
        floor.cpu_s = 0.0
        work()
        return time.process_time() - started_s, floor.cpu_s

    few_s, few_floor_s = timed(lambda: swept(ga, study, 2))
    many_s, many_floor_s = timed(lambda: swept(ga, study, 2 + VARIANTS))
    return {
        "cpu_s": (many_s - few_s) / VARIANTS,
        "floor_s": (many_floor_s - few_floor_s) / VARIANTS,
        "peer_s": timed(lambda: ga.Study(file).simulate())[0],
    }


def measured(floor: Floor, way: str, *arguments: str) -> dict[str, float]:
    """Return the CPU seconds of the work and of its floor. Those of a command include the imports."""
    if way == "command":
        libraries_s = time.process_time()
        command(*arguments)
        return {"cpu_s": time.process_time(), "floor_s": libraries_s + floor.cpu_s}
    ga = import_module("gridaccord")
    getattr(ga, "invoice" if way == "invoice" else "Study")
    if way == "variant":
        return further_variant(ga, arguments[0], floor)
    started_s = time.process_time()
    figures = in_python(ga, way, arguments[0])
    ended_s = time.process_time()
    return figures | {"cpu_s": ended_s - started_s, "floor_s": floor.cpu_s, "process_s": ended_s}


if __name__ == "__main__":
    warnings.simplefilter("ignore")
    result = Path(sys.argv[1])
    result.write_text(json.dumps(measured(Floor(), *sys.argv[2:])), encoding="utf-8")
