"""Tasks in this process, and the time left. The tests of sweeps and of parts run tasks on Ray."""

from __future__ import annotations

from collections.abc import Generator

import pytest

from gridaccord.studies.tasks.pool import TaskPool
from gridaccord.studies.tasks.progress import Progress
from gridaccord_base.errors import GridAccordError


def count_to(last: int) -> Generator[float, None, str]:
    yield from range(1, last + 1)
    return "counted"


def test_a_result_can_lead_to_a_long_task() -> None:
    events: list[object] = []
    with TaskPool("local", workers=1) as pool:
        pool.submit("first", "length", len, pool.shared("ab"))
        for key, result in pool.results(lambda *step: events.append(step)):
            events.append((key, result))
            if key == "first":
                pool.submit("second", "count", count_to, result)
    assert events == [("first", 2), ("second", 1), ("second", 2), ("second", "counted")]


def test_a_pool_needs_a_worker() -> None:
    with pytest.raises(GridAccordError, match=r"workers: 0 .* give 1 or more"):
        TaskPool(workers=0)


def test_kept_work_does_not_count_in_the_pace() -> None:
    lines: list[str] = []
    progress = Progress(365, "days", lines.append, kept=100, clock=iter([0, 60, 61, 2640]).__next__)
    for done in (102, 103, 364):
        progress.show(done)
    assert lines == ["102 of 365 days, about 2 h 12 min left", "364 of 365 days, about 10 s left"]
