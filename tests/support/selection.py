"""Chooses the tests of a run, groups them for the cores, and counts the test functions that no run has passed."""

from __future__ import annotations

import hashlib
from collections import defaultdict
from collections.abc import Iterable
from pathlib import Path

import pytest

from gridaccord_base.release import release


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
    except (OSError, StopIteration):
        return release()


def drawn(seeds: Iterable[object], count: int, commit: str) -> set[object]:
    """Return `count` of the seeds. Tests with the same seeds draw alike, so they can share their results."""
    return set(sorted(set(seeds), key=lambda seed: hashlib.sha256(f"{commit} {seed}".encode()).digest())[:count])


def undrawn(items: Iterable[pytest.Item], commit: str) -> set[pytest.Item]:
    """Return the slow cases of tests with the mark `sample` whose seeds are neither drawn nor kept."""
    families = defaultdict(list)
    for item in items:
        if item.get_closest_marker("sample") and item.get_closest_marker("slow"):
            families[function_of(item.nodeid)].append(item)
    left = set()
    for cases in families.values():
        mark = cases[0].get_closest_marker("sample")
        seeds = {case: case.callspec.params[mark.kwargs.get("of", "seed")] for case in cases}
        kept = set(mark.kwargs.get("keep", ()))
        wanted = kept | drawn(set(seeds.values()) - kept, mark.args[0], commit)
        left |= {case for case, seed in seeds.items() if seed not in wanted}
    return left


def group_of(item: pytest.Item) -> str:
    """Return the name of the tests that one core runs in a row: a file, or a slow function that shares nothing."""
    fixtures = [found for named in item._fixtureinfo.name2fixturedefs.values() for found in named]
    shares_fixture = any(fixture.scope in ("class", "module", "package") for fixture in fixtures)
    shares_results = any(hasattr(type(value), "cache_info") for value in vars(item.module).values())
    if shares_fixture or shares_results or not item.get_closest_marker("slow"):
        return item.nodeid.partition("::")[0]
    return function_of(item.nodeid)


def function_of(test_id: str) -> str:
    """Return the id of a test without its parameters."""
    return test_id.partition("[")[0]
