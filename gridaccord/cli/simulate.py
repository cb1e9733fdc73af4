"""`gridaccord simulate-faults`: run simulated chains under faults, with many seeds."""

from __future__ import annotations

import hashlib
import json
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ProcessPoolExecutor
from dataclasses import asdict, dataclass, field
from functools import partial
from pathlib import Path
from typing import Annotated, Any

import typer

from coordinator import consensus, escrow, ledger, market
from gridaccord import fault_injection as simulation
from gridaccord.fault_injection.options import Fault, parse_faults
from gridaccord.fault_injection.payments.interchain import run_interchain_seed
from gridaccord.fault_injection.simulation import Outcome, run_seed
from gridaccord.fault_injection.trace import LEGEND
from gridaccord.terminal import AsJson, echo
from gridaccord_base.json_text import json_text

_PROGRESS_S = 2.0
_REPORTED_FAILURES = 20
Json = dict[str, object]


@dataclass(frozen=True, slots=True)
class Settings:
    """The settings of a simulation. With one region, there is a single chain and no hub.

    `validators` is the number of validators per chain. With several regions, the default is 4. With one region, the
    default depends on the seed.
    """

    regions: int
    validators: int | None
    faults: tuple[Fault, ...]

    def run(self, seed: int, sink: Callable[[str], None] | None = None) -> Outcome:
        """Run one seed. `sink` gets a line for each event."""
        if self.regions == 1:
            return run_seed(seed, self.faults, self.validators, sink)
        return run_interchain_seed(seed, self.regions, self.validators or 4, self.faults, sink)

    def trace(self, seed: int) -> Outcome:
        """Run one seed and print its events on standard output."""
        return self.run(seed, echo)

    def json(self) -> Json:
        """Return the settings as they appear in the results, and in the first line of the file for `--resume`."""
        faults = [fault.value for fault in self.faults]
        return {"regions": self.regions, "validators": self.validators, "faults": faults}


@dataclass(slots=True)
class Totals:
    """The totals over all seeds, and details of the first failures."""

    seeds: int = 0
    events: int = 0
    finalized: int = 0
    settlements: int = 0
    crashes: int = 0
    epochs: int = 0
    safety_failures: int = 0
    liveness_failures: int = 0
    first_failing_seed: int | None = None
    slowest_healing_deltas: float = 0.0
    failures: list[Json] = field(default_factory=list)
    code: dict[str, int] = field(default_factory=dict)

    def add(self, outcome: Outcome, code: str) -> None:
        """Add the outcome of a seed. `code` is the fingerprint of the code that ran it."""
        self.seeds += 1
        self.events += outcome.events
        self.finalized += outcome.finalized
        self.settlements += outcome.settlements
        self.crashes += outcome.crashes
        self.epochs += outcome.epochs
        self.slowest_healing_deltas = max(self.slowest_healing_deltas, outcome.healed_deltas)
        self.code[code] = self.code.get(code, 0) + 1
        if outcome.failure is None:
            return
        self.safety_failures += outcome.failure_kind == "safety"
        self.liveness_failures += outcome.failure_kind == "liveness"
        if self.first_failing_seed is None or outcome.seed < self.first_failing_seed:
            self.first_failing_seed = outcome.seed
        if len(self.failures) < _REPORTED_FAILURES:
            self.failures.append({"seed": outcome.seed, "kind": outcome.failure_kind, "failure": outcome.failure})


def fingerprint() -> str:
    """Return a hash of the source code that can affect a simulation's outcome."""
    folders = [Path(next(iter(package.__path__))) for package in (consensus, ledger, market, escrow, simulation)]
    paths = [path for folder in folders for path in sorted(folder.rglob("*.py"))]
    return hashlib.sha256(b"".join(path.read_bytes() for path in paths)).hexdigest()[:12]


class ResultFile:
    """A file of JSON lines: the settings, then the outcome of each seed.

    A truncated last line is removed.
    """

    def __init__(self, path: Path, settings: Settings) -> None:
        self.path = path
        self.done: dict[int, tuple[Outcome, str]] = {}
        lines = path.read_bytes().splitlines(keepends=True) if path.exists() else []
        head = (json_text(settings.json()) + "\n").encode()
        if lines and not lines[-1].endswith(b"\n") and (len(lines) > 1 or head.startswith(lines[0])):
            lines.pop()
        if lines and self._decoded(lines, 0) != settings.json():
            other = lines[0].decode(errors="replace").strip()[:200]
            raise typer.BadParameter(f"{path} has outcomes for other settings: {other}; give a new file")
        for number in range(1, len(lines)):
            document = self._decoded(lines, number)
            try:
                code = document.pop("code")
                self.done[document["seed"]] = Outcome(**document), code
            except KeyError, TypeError:
                raise typer.BadParameter(f"{path} line {number + 1} is not the outcome of a seed; remove it") from None
        path.write_bytes(b"".join(lines) or head)

    def _decoded(self, lines: list[bytes], number: int) -> dict[str, Any]:
        try:
            document = json.loads(lines[number])
        except ValueError, RecursionError:
            document = None
        if not isinstance(document, dict):
            raise typer.BadParameter(f"{self.path} line {number + 1} is not a JSON object; give another file")
        return document

    def add(self, outcome: Outcome, code: str) -> None:
        """Append an outcome to the file at once."""
        with self.path.open("a", encoding="utf-8") as stream:
            stream.write(json_text({**asdict(outcome), "code": code}) + "\n")


def outcomes(settings: Settings, seeds: list[int], jobs: int) -> Iterator[Outcome]:
    """Yield the outcomes of the seeds in their order."""
    if jobs == 1:
        yield from map(settings.run, seeds)
        return
    with ProcessPoolExecutor(jobs) as pool:
        yield from pool.map(partial(Settings.run, settings), seeds, chunksize=4)


def simulate(
    regions: Annotated[
        int, typer.Option(min=1, max=99, help="Number of regions. With two or more, a hub settles payments.")
    ] = 1,
    validators: Annotated[
        int | None,
        typer.Option(
            min=4, max=100, help="Validators per chain. Default: 4 with several regions, otherwise set by the seed."
        ),
    ] = None,
    seeds: Annotated[int, typer.Option(min=1, help="Number of seeds.")] = 100,
    start_seed: Annotated[int, typer.Option(min=0, help="The first seed.")] = 0,
    faults: Annotated[
        str,
        typer.Option(
            metavar="all|none|LIST", help="Kinds of faults: network, crash, disk, byzantine, separated by commas."
        ),
    ] = "all",
    jobs: Annotated[int, typer.Option(min=1, help="Number of processes.")] = 1,
    trace: Annotated[
        int | None, typer.Option(metavar="SEED", min=0, help="Run only this seed, and print a line for each event.")
    ] = None,
    resume: Annotated[
        Path | None,
        typer.Option(metavar="FILE", help="Save outcomes to this file (JSON lines). Skip seeds that it already has."),
    ] = None,
    as_json: AsJson = False,
    quiet: Annotated[bool, typer.Option("--quiet", help="Hide progress, and show only the seeds that fail.")] = False,
) -> None:
    """Run simulated chains under random faults, and report every violation of safety or liveness."""
    try:
        settings = Settings(regions, validators, parse_faults(faults))
    except ValueError as error:
        raise typer.BadParameter(str(error)) from None
    if trace is not None:
        _trace(settings, trace)
        return
    started = time.monotonic()
    totals = _run(settings, range(start_seed, start_seed + seeds), jobs, resume, as_json, quiet)
    seconds = time.monotonic() - started
    document = {"start_seed": start_seed, **settings.json(), **asdict(totals), "seconds": round(seconds, 3)}
    if as_json:
        echo(json_text(document, indent=2))
    else:
        _show(totals, seconds)
    if totals.first_failing_seed is not None:
        raise typer.Exit(1)


def _run(settings: Settings, seeds: range, jobs: int, resume: Path | None, as_json: bool, quiet: bool) -> Totals:
    """Run the seeds that are not in the file yet. Print each outcome, and the progress from time to time."""
    file = None if resume is None else ResultFile(resume, settings)
    totals, code = Totals(), fingerprint()
    done = {} if file is None else file.done
    for seed in seeds:
        if seed in done:
            totals.add(*done[seed])
    left = [seed for seed in seeds if seed not in done]
    last_progress = time.monotonic()
    for outcome in outcomes(settings, left, jobs):
        totals.add(outcome, code)
        if file is not None:
            file.add(outcome, code)
        if not as_json and (not quiet or outcome.failure is not None):
            echo(outcome.line())
        if not quiet and time.monotonic() - last_progress > _PROGRESS_S:
            last_progress = time.monotonic()
            echo(f"{totals.seeds} of {len(seeds)} seeds, {_failures(totals)}", err=True)
    return totals


def _failures(totals: Totals) -> str:
    return f"{totals.safety_failures} safety and {totals.liveness_failures} liveness failures"


def _show(totals: Totals, seconds: float) -> None:
    first = "" if totals.first_failing_seed is None else f", the first at seed {totals.first_failing_seed}"
    settled = f", {totals.settlements} settlements decided" if totals.settlements else ""
    echo(
        f"{totals.seeds} seeds, {totals.events} events, {totals.finalized} finalized heights{settled}, "
        f"{totals.crashes} crashes: {_failures(totals)}{first} ({seconds:.1f} s)"
    )


def _trace(settings: Settings, seed: int) -> None:
    """Print the command that repeats the seed, a legend, and a line for each event."""
    validators = "" if settings.validators is None else f" --validators {settings.validators}"
    faults = ",".join(fault.value for fault in settings.faults) or "none"
    echo(f"# gridaccord simulate-faults --regions {settings.regions}{validators} --faults {faults} --trace {seed}")
    for line in LEGEND.splitlines():
        echo(f"# {line}")
    outcome = settings.trace(seed)
    echo(f"# {outcome.line()}")
    echo(f"# SHA-256 {outcome.trace_hash}")
    if outcome.failure is not None:
        raise typer.Exit(1)
