"""The guide to daily plans works on real nodes, without a surprise."""

from __future__ import annotations

from pathlib import Path

import pytest

pytestmark = pytest.mark.slow

WALK = ["guides/daily-plans"]
ANNOUNCED = {
    "^output: 2024-03-01T07:00:00 +valley .* estimated": "No meters report here, so the energy is estimated",
    "tolerates no fault": "`init` warns that its chains have too few validators",
}


@pytest.mark.processes
def test_the_positions_of_a_plan_are_billed(walked: Path) -> None:
    assert "(positions)" in (walked / "output").read_text(encoding="utf-8")
