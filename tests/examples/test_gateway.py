"""The wind park of the example `gateway` is scheduled, metered and paid."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from tests.examples.support import proves

pytestmark = pytest.mark.slow

WALK = ["examples/gateway/README"]
ANNOUNCED = {
    "has had no schedule since 2025": "the nodes alert that they have had no schedule",
    "cleared its last interval without the other regions": "each region clears without the other",
    "meter not read|no reading came from|offers not opened|has no offer for|estimated": "may miss a gate or a reading",
    r"the gate of the interval at \d+ s is closed|were not opened": "may miss a gate",
}


@pytest.mark.processes
@proves("gateway")
def test_the_wind_park_gets_its_price_for_the_metered_energy(walked: Path) -> None:
    """The town takes 20 of 30 MW, so the park's offer sets the price. Real meters are read a moment late."""
    output = (walked / "output").read_text(encoding="utf-8")
    bill = re.search(r"unit-breeze +(20[.,0]+) +1\.50 +([\d.]+) +([\d.]+)", output)
    scheduled, metered, paid_eur = (float(number.replace(",", "")) for number in bill.groups())
    metered_mwh = 20 * metered / scheduled  # The table is in MW or in kW.
    most_mwh = 20 * (30 + 5) / 3600
    assert most_mwh / 10 < metered_mwh <= most_mwh, "the meter's scale is wrong"
    assert paid_eur == pytest.approx(1.50 * metered_mwh, abs=0.006)
