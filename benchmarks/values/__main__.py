"""Run the same inputs with today's code and with a commit from git, and list each value that differs.

The exit code is 0 without a difference, 1 with differences, and 2 if nothing could be compared.
"""

from __future__ import annotations

import argparse
import json
import shutil
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from benchmarks.against import checked_out
from benchmarks.cases import progress
from benchmarks.processes import ROOT
from benchmarks.values.differences import OUTCOME, Difference, Values, differences, summary
from benchmarks.values.jobs import Tree, cases_in, is_scenario, started, walks_of
from benchmarks.values.markets import write_markets
from tests.releases.stored import RELEASES

_SOURCES_AT_ONCE = 120
Job = Callable[[Tree], dict[str, Values]]


def _options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m benchmarks.values", description=__doc__)
    parser.add_argument("--against", default=RELEASES[-1], metavar="COMMIT", help="default: the last release")
    parser.add_argument("--now", metavar="COMMIT", help="a commit in place of today's code")
    parser.add_argument("--cases", type=Path, action="append", default=[], metavar="FOLDER", help="further inputs")
    parser.add_argument("--only", default="", metavar="TEXT", help="only the inputs whose names contain this text")
    parser.add_argument("--seed", type=int, default=0, help="draws other markets")
    parser.add_argument("--shown", type=int, default=3, metavar="COUNT", help="the printed inputs for each kind")
    parser.add_argument("--output", type=Path, metavar="FOLDER", help="a new folder for inputs and results")
    return parser.parse_args()


def _jobs(options: argparse.Namespace, earlier: Path, inputs: Path) -> Iterator[tuple[str, Job]]:
    """Write the inputs, and yield the work of each tree. Raises RuntimeError."""
    shutil.copytree(earlier / "examples", inputs / "examples")
    groups = {}
    for folder in options.cases:
        groups[str(folder)] = list(cases_in(folder.resolve()))
        if not groups[str(folder)]:
            raise RuntimeError(f"{folder} has no scenario and no case; give another folder")
    markets = write_markets(inputs / "markets", options.seed, options.only)
    groups["markets"] = [path.relative_to(inputs) for path in markets]
    groups["examples"] = [path.relative_to(inputs) for path in cases_in(inputs / "examples") if is_scenario(path)]
    for name, paths in groups.items():
        chosen = [path for path in paths if options.only in str(path)]
        for first in range(0, len(chosen), _SOURCES_AT_ONCE):
            yield name, partial(Tree.simulated, sources=chosen[first : first + _SOURCES_AT_ONCE], inputs=inputs)
    for walk in walks_of(earlier):
        if options.only in walk.name:
            yield walk.name, partial(Tree.walked, walk=walk, inputs=inputs)


def _compare(options: argparse.Namespace, folder: Path) -> tuple[list[Difference], Counter[str]]:
    """Return the differences, and counts of what was compared. Raises RuntimeError, OSError."""
    earlier = checked_out(options.against, folder / "code-before")
    later = checked_out(options.now, folder / "code-now") if options.now else ROOT
    if not (jobs := list(_jobs(options, earlier, folder / "inputs"))):
        raise RuntimeError(f"no input has {options.only!r} in its name; try `markets/`, `examples/` or `docs/`")
    found: list[Difference] = []
    counts = Counter[str]()
    started_s = time.monotonic()
    with started(earlier, folder / "before") as old_tree, started(later, folder / "now") as new_tree:
        pool = ThreadPoolExecutor(2)
        try:
            pending = [(name, pool.submit(job, old_tree), pool.submit(job, new_tree)) for name, job in jobs]
            for number, (name, old_job, new_job) in enumerate(pending, start=1):
                before = old_job.result()
                now = new_job.result()
                for source in before | now:
                    found += differences(source, before.get(source, {}), now.get(source, {}))
                    counts += _counts(before.get(source, {}), now.get(source, {}))
                progress(f"{number} of {len(jobs)} after {time.monotonic() - started_s:.0f} s: {name}")
        finally:
            pool.shutdown(cancel_futures=True)
    return found, counts


def _counts(before: Values, now: Values) -> Counter[str]:
    """Count the values of an input, and name each failure that both trees share, because it compares nothing."""
    counts = Counter(values=sum(len(cells) for columns in now.values() for cells in columns.values()))
    if OUTCOME in now and now[OUTCOME] == before.get(OUTCOME) and len(now) == 1:
        counts[str(now[OUTCOME][""][0])] += 1
    for command, codes in now.get("exit code", {}).items():
        counts[command] += any(codes) and codes == before.get("exit code", {}).get(command)
    return counts


def main() -> int:
    options = _options()
    try:
        if options.output:
            options.output.mkdir(parents=True)
        folder = Path(options.output or tempfile.mkdtemp(prefix="values-")).resolve()
        found, counts = _compare(options, folder)
    except (RuntimeError, OSError) as error:
        print(f"error: {' '.join(str(error).split())}", file=sys.stderr)
        return 2
    listed = folder / "differences.jsonl"
    listed.write_text("".join(f"{json.dumps(difference._asdict())}\n" for difference in found), encoding="utf-8")
    values = counts.pop("values", 0)
    for line in summary(found, options.shown):
        print(line)
    for failure, count in counts.items():
        print(f"both trees fail ({count} of the inputs): {failure}")
    print(f"{values:,} values are compared with {options.against}, and {len(found):,} columns differ: {listed}")
    return int(bool(found))


if __name__ == "__main__":
    sys.exit(main())
