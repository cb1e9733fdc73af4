"""A run that is killed at random moments and resumed each time has the same results as one without interruptions."""

from __future__ import annotations

from pathlib import Path
from random import Random

import pytest

from benchmarks.interruptions import EXAMPLE, RunProcess, differences, interrupted_run

pytestmark = pytest.mark.slow

_INTERRUPTIONS = 10


def test_ten_interruptions_at_random_moments_change_nothing(tmp_path: Path) -> None:
    whole, lot, count = tmp_path / "whole", Random(12), 0
    RunProcess(EXAMPLE, whole, "--in-process").finish()
    while count < _INTERRUPTIONS:
        run = tmp_path / f"run-{count}"
        more, _ = interrupted_run(EXAMPLE, run, lot, _INTERRUPTIONS - count, "--in-process")
        assert differences(whole, run) == []
        count += more
