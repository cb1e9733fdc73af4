"""The readings of the guide to meters and devices correct the bills on real nodes."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.examples.practice import OF_FOUNDING, paid_eur

pytestmark = pytest.mark.slow

WALK = ["guides/devices"]
ANNOUNCED = OF_FOUNDING | {
    "is left out, because the connection cannot carry": "The command leaves the glitch out",
    r"held back readings of load-ridge.withdrawn \(beyond_capacity": "The node raises an alert",
}


@pytest.mark.processes
def test_the_ridge_pays_for_the_energy_between_its_registers(walked: Path) -> None:
    paid = [paid_eur(walked / "beta", hour)["load-ridge"] for hour in ("00:00", "01:00")]
    assert paid == pytest.approx([-22 * (5059 - 5000), -22 * (5124 - 5059)])
