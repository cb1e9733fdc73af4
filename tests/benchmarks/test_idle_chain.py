"""With the defaults, real nodes without work store less than 8.8 MB a day."""

from __future__ import annotations

import pytest

from benchmarks.idle_chain import DAILY_BYTES_MAX, measure


@pytest.mark.processes
@pytest.mark.slow
def test_an_idle_chain_grows_slowly() -> None:
    row = measure(timed_blocks=1, stored_blocks=800)
    assert 1_000_000 < float(str(row["daily_bytes"])) <= DAILY_BYTES_MAX
