"""Time `make run` in a fresh clone, without package caches: what a new user waits for until the first report.

python -m benchmarks.first_report [--against COMMIT] [--rounds N] [--repository FOLDER] [--plain]

Each commit runs `secure_day.yaml`. The benchmark also measures the CPU time of an interval in all processes, and then
repeats HEAD's run with one validator. With `--plain`, each commit runs its own default scenario, and only time counts.
With `--against`, an earlier commit is timed first, and the exit code is 1 if HEAD misses an aim.
A virtual machine's speed can drift by a fifth within minutes, so judge by the median of several rounds.
"""

from __future__ import annotations

import argparse
import os
import shlex
import subprocess
import sys
import time
from dataclasses import dataclass
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory

import yaml

from benchmarks.cases import progress
from benchmarks.watching import watched

_ROOT = Path(__file__).resolve().parent.parent
_AIMS = {"time": 2 / 3, "CPU of an interval": 0.7, "CPU of an interval, with one validator": 0.3}
"""The aims, as shares of the earlier commit's figures with its four validators."""
_PLAIN_AIMS = {"time": 1.2}
"""The limit against release 0.9.0, whose default scenario has no real feeder."""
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
    """Time the earlier commit and then HEAD, and print both. Return HEAD's shares of the earlier figures, by aim."""
    before = None
    if against:
        before = measured(repository, against, also_alone=False, is_plain=is_plain)
        print(f"{against}: {before}", flush=True)
    now = measured(repository, "HEAD", also_alone=not is_plain, is_plain=is_plain)
    print(f"HEAD: {now}", flush=True)
    if before is None:
        return {}
    if now.alone_cpu_s is None:
        return {"time": now.total_s / before.total_s}
    cpu_shares = (cpu_s / before.interval_cpu_s for cpu_s in (now.interval_cpu_s, now.alone_cpu_s))
    return dict(zip(_AIMS, (now.total_s / before.total_s, *cpu_shares), strict=True))


def main() -> int:
    """Print the times, and return the exit code."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--against", metavar="COMMIT")
    parser.add_argument("--rounds", type=int, default=1, help="alternate between the commits so many times")
    parser.add_argument("--repository", type=Path, default=_ROOT, metavar="FOLDER", help="clone this one instead")
    parser.add_argument("--plain", action="store_true", help="time the default scenario of each commit")
    arguments = parser.parse_args()
    if arguments.rounds < 1:
        parser.error("--rounds must be at least 1")
    rounds = [_shares(arguments.repository, arguments.against, arguments.plain) for _ in range(arguments.rounds)]
    has_failed = False
    for name, most in (_PLAIN_AIMS if arguments.plain else _AIMS).items() if arguments.against else ():
        shares = sorted(one[name] for one in rounds)
        is_met = median(shares) <= most
        found = f"{median(shares):.2f} of the {name} ({shares[0]:.2f} to {shares[-1]:.2f})"
        print(f"{'PASS' if is_met else 'FAIL'}  {found}; the aim is {most:.2f}")
        has_failed |= not is_met
    return int(has_failed)


if __name__ == "__main__":
    sys.exit(main())
