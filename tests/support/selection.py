"""Chooses the tests of a run, orders them, and groups them for the cores."""

from __future__ import annotations

import hashlib
import re
from argparse import ArgumentTypeError
from collections import defaultdict
from collections.abc import Iterable, Sequence
from pathlib import Path

import pytest

from gridaccord_base.release import release

SUBJECTS = ("tls", "kill", "ray", "hosts", "wheel", "gateway", "upgrade", "launcher", "loss", "resume", "attack")
"""CI tests each of these with real processes."""
FIXED_DRAW = "7a2c68a811ee5975ee119ba0d7aa88f4c3790260"
"""Draws the seeds of CI. If each commit drew its own, a rebase would change the tests, and old faults would fail it."""
_LONGEST_FIRST = ("tests/examples/", "tests/docs/", "tests/benchmarks/", "tests/releases/")
"""The folders with the longest groups of tests. A long group that began late would leave the other cores idle."""


def commit_of(root: Path) -> str:
    """Return the hash of the checked-out commit, without the program git. Without a repository, hash the source."""
    try:
        folder = root / ".git"
        if folder.is_file():  # A linked work tree.
            folder = root / folder.read_text().removeprefix("gitdir:").strip()
        head = (folder / "HEAD").read_text().strip()
        if not head.startswith("ref: "):
            return head
        branch = head.removeprefix("ref: ")
        if (folder / "commondir").exists():
            folder /= (folder / "commondir").read_text().strip()
        if (folder / branch).exists():
            return (folder / branch).read_text().strip()
        packed = (folder / "packed-refs").read_text().splitlines()
        return next(line.split()[0] for line in packed if line.endswith(f" {branch}"))
    except OSError, StopIteration:
        return release()


def drawn(seeds: Iterable[object], count: int, commit: str) -> set[object]:
    """Return `count` of the seeds. Tests with the same seeds draw alike, so they can share their results."""
    return set(sorted(set(seeds), key=lambda seed: _rank(commit, seed))[:count])


def undrawn(items: Iterable[pytest.Item], draws: Sequence[str]) -> set[pytest.Item]:
    """Return the slow cases of tests with the mark `sample` whose seeds are neither drawn nor kept."""
    families = defaultdict(list)
    for item in items:
        if item.get_closest_marker("sample") and item.get_closest_marker("slow"):
            families[function_of(item.nodeid)].append(item)
    left = set()
    for cases in families.values():
        mark = cases[0].get_closest_marker("sample")
        seeds = {case: _seed_of(case) for case in cases}
        kept = set(mark.kwargs.get("keep", ()))
        wanted = kept.union(*(drawn(set(seeds.values()) - kept, mark.args[0], draw) for draw in draws))
        left |= {case for case, seed in seeds.items() if seed not in wanted}
    return left


def _seed_of(item: pytest.Item) -> object:
    return item.callspec.params[item.get_closest_marker("sample").kwargs.get("of", "seed")]


def is_heavy(item: pytest.Item) -> bool:
    """Return whether the mark `heavy` applies. It spares the cases in `keep`, or else each seed that has failed."""
    heavy = item.get_closest_marker("heavy")
    if heavy is None:
        return False
    if "keep" in heavy.kwargs:
        return _case_of(item) not in heavy.kwargs["keep"]
    sample = item.get_closest_marker("sample")
    return not (sample and _seed_of(item) in sample.kwargs.get("keep", ()))


def missing_cases(items: Sequence[pytest.Item], left_out: set[pytest.Item]) -> set[str]:
    """Return the cases that a mark `heavy` keeps, but that are renamed or not drawn."""
    marks = {function_of(item.nodeid): item.get_closest_marker("heavy") for item in items}
    kept = {f"{function}[{case}]" for function, mark in marks.items() if mark for case in mark.kwargs.get("keep", ())}
    return kept - {item.nodeid for item in items if item not in left_out}


def _case_of(item: pytest.Item) -> str:
    return item.name.partition("[")[2].removesuffix("]")


def subject_of(item: pytest.Item) -> str | None:
    """Return the subject for which CI runs a test with real processes, or None."""
    mark = item.get_closest_marker("processes")
    return mark.kwargs.get("ci") if mark else None


def runs_in_ci(item: pytest.Item) -> bool:
    """Return False for a heavy case, and for a test with real processes that names no subject."""
    return not is_heavy(item) and (subject_of(item) is not None or not item.get_closest_marker("processes"))


def read_part(text: str) -> tuple[int, int]:
    """Return the number of a part and the count of parts in a text such as `2/6`."""
    match = re.fullmatch(r"(\d+)/(\d+)", text)
    if not match or not 1 <= int(match[1]) <= int(match[2]):
        raise ArgumentTypeError(f"there is no part {text}; write 2/6 for the second of six parts")
    return int(match[1]), int(match[2])


def part_beyond_ci(items: Sequence[pytest.Item], number: int, count: int) -> set[pytest.Item]:
    """Return one of `count` parts of the cases that CI leaves out.

    A case's part follows from its name alone, so parts that run on different commits still reach every case.
    Cases that share a fixture or a cache stay together, because each part would repeat that work.
    """
    other_seeds = undrawn(items, [FIXED_DRAW])

    def part_of(item: pytest.Item) -> int:
        name = item.nodeid.partition("::")[0] if _shares_work(item) else item.nodeid
        return int.from_bytes(_rank(FIXED_DRAW, name)) % count + 1

    return {item for item in items if (item in other_seeds or not runs_in_ci(item)) and part_of(item) == number}


def in_order(items: Sequence[pytest.Item]) -> list[pytest.Item]:
    """Return the tests with real processes, then the slow files, beginning with long ones, and then the quick files."""
    slow_files = {item.path for item in items if item.get_closest_marker("slow")}

    def place(item: pytest.Item) -> tuple[bool, ...]:
        is_real = bool(item.get_closest_marker("processes"))
        return is_real, item.path in slow_files, *map(item.nodeid.startswith, _LONGEST_FIRST)

    return sorted(items, key=place, reverse=True)


def _rank(commit: str, name: object) -> bytes:
    return hashlib.sha256(f"{commit} {name}".encode()).digest()


def group_of(item: pytest.Item) -> str:
    """Return the name of the tests that one worker runs in a row: a file, or a slow function that shares nothing.

    All tests with real processes are one group. Side by side, their nodes would slow each other into timeouts.
    """
    if item.get_closest_marker("processes"):
        return "processes"
    if _shares_work(item) or not item.get_closest_marker("slow"):
        return item.nodeid.partition("::")[0]
    return function_of(item.nodeid)


def _shares_work(item: pytest.Item) -> bool:
    fixtures = [found for named in item._fixtureinfo.name2fixturedefs.values() for found in named]
    shares_fixture = any(fixture.scope in ("class", "module", "package") for fixture in fixtures)
    return shares_fixture or any(hasattr(type(value), "cache_info") for value in vars(item.module).values())


def function_of(test_id: str) -> str:
    """Return the id of a test without its parameters."""
    return test_id.partition("[")[0]
