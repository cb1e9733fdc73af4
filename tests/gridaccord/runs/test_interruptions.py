"""A run that is killed at random moments and resumed each time has the same results as one without interruptions."""

from __future__ import annotations

from itertools import count
from random import Random

import pytest

from benchmarks.interruptions import differences, interrupted_run
from tests.gridaccord.runs.support import PATIENT, run, scenario_file

pytestmark = pytest.mark.slow

_INTERRUPTIONS = 2
"""The first is SIGTERM, and the second SIGKILL."""


@pytest.mark.processes
@pytest.mark.sample(1)
@pytest.mark.parametrize("seed", range(12, 32))
def test_interruptions_at_random_moments_change_nothing(seed, tmp_path, monkeypatch):
    monkeypatch.setattr("benchmarks.interruptions._LONGEST_DELAY_S", 1.0)  # An interval of this scenario is short.
    devices = {"meters": 100, "flexible_share": 0}
    scenario = scenario_file(tmp_path, intervals=6, devices=devices, market=PATIENT)
    whole, lot = tmp_path / "whole", Random(seed)
    run(scenario, whole, "--in-process")
    for attempt in count():
        broken = tmp_path / f"run-{attempt}"
        interruptions, _ = interrupted_run(scenario, broken, lot, _INTERRUPTIONS, "--in-process")
        assert differences(whole, broken) == []
        if interruptions == _INTERRUPTIONS:
            break
