"""Time `make run` in a fresh clone, without package caches: what a new user waits for until the first report.

python -m benchmarks.first_report [--against COMMIT] [--rounds N] [--repository FOLDER] [--plain]

Each commit runs `secure_day.yaml`. The benchmark also measures the CPU time of an interval in all processes, and then
repeats HEAD's run with one validator. Each validator checks every reading's signature, so fewer of them save much time.
With `--against`, an earlier commit is timed first, and the exit code is 1 if HEAD has become slower.

With `--plain`, each commit runs its own default scenario, and only time counts. The earlier commit is then by default
the last release, and the aim is 0.8 of its time.

A virtual machine's speed can drift by a fifth within minutes, so judge by the median of several rounds.
"""

from __future__ import annotations

import os
import shlex
import subprocess
import time
from dataclasses import dataclass
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from typing import Annotated

import typer
import yaml

from benchmarks.cases import MOST_OF_EARLIER, Criterion, at_most, conclude, progress
from benchmarks.watching import watched
from tests.releases.stored import RELEASES

_ROOT = Path(__file__).resolve().parent.parent
_PLAIN_LIMIT = 1.2
_PLAIN_AIM = 0.8
_SAME_SCENARIO = "SCENARIO=examples/rts_gmlc/secure_day.yaml"
_PHASES = {
    "install": "/gridaccord run ",
    "plan": " market interval",
    "start": " demand MW ",
    "intervals": "reading the ledgers",
    "report": "(open it in a browser)",
}
"""Each phase ends with the line that has these words."""


@dataclass(frozen=True, slots=True)
class Figures:
    """The seconds of each phase, and the CPU seconds of an interval, also with one validator if that was measured."""

    phases_s: dict[str, float]
    interval_cpu_s: float
    alone_cpu_s: float | None

    @property
    def total_s(self) -> float:
        return sum(self.phases_s.values())

    def __str__(self) -> str:
        phases = ", ".join(f"{name} {seconds:.0f}" for name, seconds in self.phases_s.items())
        alone = "" if self.alone_cpu_s is None else f", and {self.alone_cpu_s:.2f} with one validator"
        return f"{self.total_s:.0f} s ({phases}); an interval takes {self.interval_cpu_s:.2f} CPU s{alone}"


def measured(repository: Path, commit: str, *, also_alone: bool, is_plain: bool = False) -> Figures:
    """Measure a commit from the clone to the verified report. Raises RuntimeError."""
    # A new user has neither uv nor this environment.
    path = os.pathsep.join(folder for folder in os.get_exec_path() if not (Path(folder) / "uv").exists())
    found, lines = {}, []
    with TemporaryDirectory() as folder:
        fresh = {"PATH": path, "PIP_NO_CACHE_DIR": "1", "PYTHONPATH": "", "UV_CACHE_DIR": str(Path(folder) / "cache")}
        environment = os.environ | fresh
        clone, before = Path(folder) / "clone", time.monotonic()
        subprocess.run(["git", "clone", "--quiet", "--no-checkout", repository, clone], check=True)
        subprocess.run(["git", "checkout", "--quiet", commit], cwd=clone, check=True)
        make = ["make", "run"] if is_plain else ["make", "run", _SAME_SCENARIO]
        with _started(make, clone, environment) as process, watched(process.pid) as usage:
            for line in process.stdout or ():
                lines.append(line)
                for phase in (name for name, words in _PHASES.items() if words in line):
                    found[phase], before = time.monotonic() - before, time.monotonic()
                    progress(f"{commit}: {phase} {found[phase]:.0f} s")
        if process.returncode or found.keys() != _PHASES.keys():
            raise RuntimeError(f"make run of {commit} failed:\n{''.join(lines[-20:])}")
        (run,) = (clone / "results").iterdir()
        command = shlex.split(next(line for line in lines if _PHASES["install"] in line))
        alone_cpu_s = _alone_cpu_s(command, clone, environment) if also_alone else None
        return Figures(found, usage.interval_cpu_s(run), alone_cpu_s)


def _alone_cpu_s(command: list[str], clone: Path, environment: dict[str, str]) -> float:
    """Repeat the command of `make run` with one validator. Return the CPU seconds of an interval."""
    scenario = clone / command[command.index("run") + 1]
    keys = yaml.safe_load(scenario.read_text(encoding="utf-8")) | {"organizations": ["alpha"]}
    scenario.write_text(yaml.safe_dump(keys), encoding="utf-8")
    with _started([*command, "-o", "alone"], clone, environment) as process, watched(process.pid) as usage:
        output, _ = process.communicate()
    if process.returncode:
        raise RuntimeError(f"the run with one validator failed:\n{output[-2000:]}")
    return usage.interval_cpu_s(clone / "alone")


def _started(command: list[str], folder: Path, environment: dict[str, str]) -> subprocess.Popen[str]:
    return subprocess.Popen(
        command, cwd=folder, env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
    )


def _shares(repository: Path, against: str | None, is_plain: bool) -> dict[str, float]:
    """Time the earlier commit and then HEAD, and print both. Return HEAD's shares of the earlier figures."""
    before = None
    if against:
        before = measured(repository, against, also_alone=False, is_plain=is_plain)
        print(f"{against}: {before}", flush=True)
    now = measured(repository, "HEAD", also_alone=not is_plain, is_plain=is_plain)
    print(f"HEAD: {now}", flush=True)
    if before is None:
        return {}
    shares = {"time": now.total_s / before.total_s}
    return shares if is_plain else shares | {"CPU of an interval": now.interval_cpu_s / before.interval_cpu_s}


def main(
    against: Annotated[str | None, typer.Option(metavar="COMMIT", help="With --plain: the last release.")] = None,
    rounds: Annotated[int, typer.Option(min=1, help="Alternate between the commits so many times.")] = 1,
    repository: Annotated[Path, typer.Option(metavar="FOLDER", help="Clone this one instead.")] = _ROOT,
    plain: Annotated[bool, typer.Option("--plain", help="Time the default scenario of each commit.")] = False,
) -> None:
    """Time `make run` in a fresh clone, without package caches."""
    against = against or (RELEASES[-1] if plain else None)
    pairs = [_shares(repository, against, plain) for _ in range(rounds)]
    bounds = (_PLAIN_LIMIT, _PLAIN_AIM) if plain else (MOST_OF_EARLIER, None)
    criteria: list[Criterion] = []
    for name in pairs[0]:
        shares = sorted(pair[name] for pair in pairs)
        criteria += at_most(f"the share of the {name} ({shares[0]:.2f} to {shares[-1]:.2f})", median(shares), *bounds)
    conclude(criteria)


if __name__ == "__main__":
    typer.run(main)
