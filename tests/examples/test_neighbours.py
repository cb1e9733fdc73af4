"""Two households of the street sign a contract on real nodes. `test_street.py` works out the amounts."""

from __future__ import annotations

from pathlib import Path

import pandas as pd
import pytest

pytestmark = pytest.mark.slow

WALK = ["examples/street/README"]
ANNOUNCED = {
    "tolerates no fault": "`init` warns that two validators survive no failure",
    "cleared its last interval without the hub": "get the suspension price, and raise an alert",
    "has a schedule for house5": "`bills` fails until the first hour has its schedule",
    "contract-energy-unsure|contract-not-cleared": "Its strict folder issues nothing until the last hour is billed",
}


@pytest.mark.processes
def test_the_bank_collects_both_invoices(walked: Path) -> None:
    debits = pd.read_csv(walked / "neighbours/outbox/batch-0001/expected-payments.csv")
    assert dict(zip(debits.customer, debits.amount, strict=True)) == {"C4": 45.91, "C5": 95.56}
