"""The benchmark of a whole run works with real nodes on Ray."""

from __future__ import annotations

import pytest

from benchmarks.measured_run import Config
from benchmarks.process_clocks import HAS_PROC
from benchmarks.run import in_process


@pytest.mark.skipif(not HAS_PROC, reason="needs /proc")
def test_the_benchmark_measures_an_interval() -> None:
    row = in_process(Config(devices=300, regions=3, intervals=1))
    assert row["error"] is None
    assert (row["readings"], row["alone"]) == (2 * 300, 0), "meters are read at both ends of the first interval"
    assert float(str(row["cpu_consensus"])) > 0
