"""Our side of the benchmark of tariffs, against a calculation by hand. The tests do not have PySAM."""

import asyncio
from calendar import monthrange

import numpy as np
import pytest

from benchmarks.tariffs import import_houses, our_bills
from gridaccord.retail.invoices.ledger import preview_ledger

TIERS = {
    "energyratestructure": [[{"rate": 0.1, "max": 500, "unit": "kWh"}, {"rate": 0.2, "unit": "kWh"}]],
    "energyweekdayschedule": [[0] * 24] * 12,
    "energyweekendschedule": [[0] * 24] * 12,
    "fixedmonthlycharge": 5,
}


@pytest.mark.slow
def test_a_record_with_two_tiers_gives_its_twelve_bills(tmp_path):
    async def bills():
        async with preview_ledger(tmp_path) as ledger:
            with ledger.scratch() as scratch:
                return await our_bills(tmp_path, scratch, TIERS, "plain")

    import_houses(tmp_path, {"plain": np.ones(8760)})
    used_kwh = [24 * monthrange(2018, month)[1] for month in range(1, 13)]
    assert asyncio.run(bills()) == pytest.approx([5 + 50 + 0.2 * (kwh - 500) for kwh in used_kwh])
