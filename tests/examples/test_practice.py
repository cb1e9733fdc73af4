"""The program in the README of the practice market delivers readings that are billed."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.examples.practice import OF_FOUNDING, paid_eur

pytestmark = pytest.mark.slow

WALK = ["examples/consortium/practice/README"]
ANNOUNCED = OF_FOUNDING


@pytest.mark.processes
def test_the_signed_readings_replace_the_schedules(walked: Path) -> None:
    paid = paid_eur(walked / "beta", "00:00")
    assert (paid["unit-breeze"], paid["load-town"]) == pytest.approx((22 * 138, -22 * 158))
