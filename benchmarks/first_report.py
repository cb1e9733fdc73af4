"""Time `make run` in a fresh clone, without package caches: what a new user waits for until the first report.

python -m benchmarks.first_report [--against COMMIT] [--repository FOLDER]

With `--against`, an earlier commit is timed first, and the exit code is 1 if HEAD needs more than 0.6 of its time.
"""

from __future__ import annotations

import argparse
import os
import subprocess
import sys
import time
from pathlib import Path
from tempfile import TemporaryDirectory

from benchmarks.cases import progress

_ROOT = Path(__file__).resolve().parent.parent
_MOST_SHARE = 0.6
_PHASES = {
    "install": "/gridaccord run ",
    "plan": "starting the nodes",
    "start": "the chains are ready",
    "intervals": "reading the ledgers",
    "report": "(open it in a browser)",
}
"""Each phase ends with the line that has these words."""


def phases_s(repository: Path, commit: str) -> dict[str, float]:
    """Return the seconds of each phase, from the clone to the verified report. Raises RuntimeError."""
    # A new user has neither uv nor this environment.
    path = os.pathsep.join(folder for folder in os.get_exec_path() if not (Path(folder) / "uv").exists())
    environment = os.environ | {"PATH": path, "PIP_NO_CACHE_DIR": "1", "PYTHONPATH": ""}
    found, lines = {}, []
    with TemporaryDirectory() as folder:
        clone, before = Path(folder) / "clone", time.monotonic()
        subprocess.run(["git", "clone", "--quiet", "--no-checkout", repository, clone], check=True)
        subprocess.run(["git", "checkout", "--quiet", commit], cwd=clone, check=True)
        with subprocess.Popen(
            ["make", "run"],
            cwd=clone,
            env=environment | {"UV_CACHE_DIR": str(Path(folder) / "cache")},
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        ) as process:
            for line in process.stdout or ():
                lines.append(line)
                for phase in (name for name, words in _PHASES.items() if words in line):
                    found[phase], before = time.monotonic() - before, time.monotonic()
                    progress(f"{commit}: {phase} {found[phase]:.0f} s")
    if process.returncode or found.keys() != _PHASES.keys():
        raise RuntimeError(f"make run of {commit} failed:\n{''.join(lines[-20:])}")
    return found


def main() -> int:
    """Print the times, and return the exit code."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--against", metavar="COMMIT")
    parser.add_argument("--repository", type=Path, default=_ROOT, metavar="FOLDER", help="clone this one instead")
    arguments = parser.parse_args()
    against = arguments.against
    totals_s = []
    for commit in filter(None, (against, "HEAD")):
        found = phases_s(arguments.repository, commit)
        totals_s.append(sum(found.values()))
        print(f"{commit}: {totals_s[-1]:.0f} s ({', '.join(f'{name} {one:.0f}' for name, one in found.items())})")
    if not against:
        return 0
    share = totals_s[1] / totals_s[0]
    print(f"{'PASS' if share <= _MOST_SHARE else 'FAIL'}: {share:.2f} of the time; the aim is {_MOST_SHARE}")
    return int(share > _MOST_SHARE)


if __name__ == "__main__":
    sys.exit(main())
