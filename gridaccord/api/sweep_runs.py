"""Makes one run for a sweep with `chains: true`, and returns its row.

A run with processes needs a Ray cluster of its own, but the task that makes it belongs to the sweep's. So that run is a
program: this module, which reads the scenario from its standard input.
"""

from __future__ import annotations

import asyncio
import json
import os
import pickle
import secrets
import shutil
import signal
import subprocess
import sys
import threading
from contextlib import suppress
from functools import partial
from math import isnan
from pathlib import Path

import cloudpickle

from coordinator.ledger.storage.files import require_posix
from gridaccord.api.running import SilentListener, run
from gridaccord.results.overview import run_overview
from gridaccord.results.performance import run_performance
from gridaccord.results.tables import MEASURED
from gridaccord.scenario.scenario import Scenario
from gridaccord.studies import codes
from gridaccord.studies.sweep.chains import Row, Runs
from gridaccord.studies.sweep.columns import row_of_totals
from gridaccord.studies.sweep.diagnostics import (
    diagnostic_cells,
    error_cells,
)
from gridaccord_base.errors import GridAccordError
from gridaccord_base.json_text import json_text
from gridaccord_base.verdicts import StrictError

_PROGRAM = "gridaccord.api.sweep_runs"
_ROW, _OUTPUT = "row.json", "output.log"
"""The files of the program, beside the folder of its run."""
_OF_MACHINE = ("RAY_TMPDIR", "RAY_ENABLE_WINDOWS_OR_OSX_CLUSTER")
"""The other variables of Ray describe the sweep's cluster and job."""


def chain_runs(*, in_process: bool) -> Runs:
    """Return the maker of runs for a sweep."""
    require_posix()
    return Runs(partial(_make, in_process=in_process), MEASURED, in_process)


def _make(scenario: Scenario, folder: Path, *, in_process: bool) -> Row:
    if in_process or scenario.cluster.is_simulated:
        return _row_of_run(scenario, folder, in_process=True)
    return _run_as_program(scenario, folder)


def _row_of_run(scenario: Scenario, folder: Path, *, in_process: bool) -> Row:
    try:
        result = run(scenario, folder, in_process=in_process, listener=SilentListener())
    except StrictError as error:
        if error.result is None:
            return error_cells(error)
        result = error.result  # The sweep keeps the row, and fails at its end.
    except (GridAccordError, OSError) as error:
        return error_cells(error)
    except asyncio.CancelledError:
        # The run has taken a SIGTERM that was meant for this process. The task of an ended worker begins again.
        raise SystemExit(128 + signal.SIGTERM) from None
    diagnostics = [*result.diagnostics]
    diagnostics += (codes.PARTLY_CHECKED_RUN(f"not checked: {line}") for line in result.verification.unchecked)
    if not result.verified:
        failure = next(result.verification.failures, "no chain was audited")
        diagnostics.append(codes.UNVERIFIED_RUN(f"not verified: {failure}"))
    totals = {name: total for name, total in run_overview(folder).totals.items() if not isnan(total)}
    measured: Row = {**run_performance(folder), "tolerated_faults": result.verification.tolerated_faults}
    return {"verified": result.verified, **measured, **row_of_totals(totals), **diagnostic_cells(diagnostics)}


def _run_as_program(scenario: Scenario, folder: Path) -> Row:
    row_file = folder.with_name(_ROW)
    output = folder.with_name(_OUTPUT)
    with (
        output.open("wb") as stream,
        subprocess.Popen(
            [sys.executable, "-P", "-m", _PROGRAM, str(folder)],
            bufsize=0,
            stdin=subprocess.PIPE,
            stdout=stream,
            stderr=stream,
            env=_environment(scenario),
            start_new_session=True,
        ) as program,
    ):
        assert program.stdin is not None
        try:
            with suppress(BrokenPipeError):
                cloudpickle.dump(scenario, program.stdin)
            program.wait()
        finally:
            with suppress(ProcessLookupError):
                os.killpg(program.pid, signal.SIGKILL)
    if row_file.is_file():
        row: Row = json.loads(row_file.read_bytes())
        return row
    last_line = output.read_text(encoding="utf-8", errors="replace").strip().rpartition("\n")[2]
    folder.mkdir(exist_ok=True)
    output.replace(folder / _OUTPUT)
    return {"error": f"the run ended with exit code {program.returncode} ({last_line}); see {folder / _OUTPUT}"}


def _environment(scenario: Scenario) -> dict[str, str]:
    if scenario.cluster.address is not None:
        return dict(os.environ)
    kept = {name: value for name, value in os.environ.items() if not name.startswith("RAY_") or name in _OF_MACHINE}
    # Without a token of their own, the first runs on a machine would overwrite each other's in `~/.ray`.
    return kept | {"RAY_AUTH_TOKEN": secrets.token_hex(32)}


def _end_with_sweep(folder: Path) -> None:
    """Wait until the sweep's task is gone, which closes the input. Then leave no file and no process behind."""
    os.read(sys.stdin.fileno(), 1)
    shutil.rmtree(folder.parent, ignore_errors=True)
    os.killpg(0, signal.SIGKILL)


def _main(folder: Path) -> None:
    scenario = pickle.load(sys.stdin.buffer)
    threading.Thread(target=_end_with_sweep, args=(folder,), daemon=True).start()
    row = _row_of_run(scenario, folder, in_process=False)
    folder.with_name(_ROW).write_text(json_text(row), encoding="utf-8")


if __name__ == "__main__":
    _main(Path(sys.argv[1]))
