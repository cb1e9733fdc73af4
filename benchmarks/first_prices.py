"""Time `gridaccord clear` on five buses, from the start of Python to its end. Most of this time goes to imports.

python -m benchmarks.first_prices [--against FOLDER] [--rounds N]

FOLDER is a checkout of an earlier commit. The two trees take turns, with the same libraries, and medians count.
The exit code is 1 if this tree needs more than 1.15 times the other's CPU time.
"""

from __future__ import annotations

import argparse
import resource
import statistics
import subprocess
import sys
from pathlib import Path

from benchmarks.cases import MOST_OF_EARLIER
from benchmarks.processes import ROOT, environment

_CASE = ROOT / "examples/five_buses/grid"


def clear_s(tree: Path) -> float:
    """Return the CPU seconds of the command in a source tree. Raises CalledProcessError."""
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    command = [sys.executable, "-m", "gridaccord.cli", "clear", str(_CASE)]
    subprocess.run(command, cwd=tree, env=environment(), check=True, capture_output=True)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def main() -> int:
    """Print the times, and return the exit code."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--against", type=Path, metavar="FOLDER")
    parser.add_argument("--rounds", type=int, default=5)
    arguments = parser.parse_args()
    if arguments.rounds < 1:
        parser.error("--rounds must be at least 1")
    if arguments.against and not (arguments.against / "gridaccord/cli").is_dir():
        parser.error(f"{arguments.against} has no source of GridAccord; give a checkout of an earlier commit")
    trees = [arguments.against, ROOT] if arguments.against else [ROOT]
    for tree in trees:
        clear_s(tree)  # The first call compiles the modules.
    rounds = [[clear_s(tree) for tree in trees] for _ in range(arguments.rounds)]
    medians_s = [statistics.median(times_s) for times_s in zip(*rounds, strict=True)]
    if not arguments.against:
        print(f"clear: {medians_s[0]:.2f} CPU s")
        return 0
    before_s, now_s = medians_s
    share = now_s / before_s
    print(f"clear: {before_s:.2f} CPU s before, {now_s:.2f} now")
    print(f"{'PASS' if share <= MOST_OF_EARLIER else 'FAIL'}  {share:.2f} of the time; the limit is {MOST_OF_EARLIER}")
    return int(share > MOST_OF_EARLIER)


if __name__ == "__main__":
    sys.exit(main())
