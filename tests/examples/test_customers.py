"""The run with contracts, whose web pages an example serves, pays what the comments of its scenario say."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.examples.five_buses import DEMAND_MW, cleared
from tests.examples.page_law import broken_laws, reported
from tests.examples.support import by_interval, proves, table
from tests.gridaccord.test_report import in_a_browser

pytestmark = pytest.mark.slow

WALK = ["examples/consortium/web/README"]


@proves("five_buses/contracts.yaml")
def test_three_contracts_pay_their_terms(walked: Path) -> None:
    payments = table(walked / "watched", "contracts")
    paid_eur = by_interval(payments, "paid_eur", of="contract")
    _, prices = cleared()
    # The tariff is 25 EUR/MWh before 10:00, and then 40. The supplier refunds the market's bill.
    tariff_eur = DEMAND_MW.mill * ([25, 25, 40, 40, 40, 40] - prices.mill)
    assert list(paid_eur["tariff of the mill"]) == pytest.approx(list(tariff_eur), abs=0.01)
    assert list(paid_eur["50 MW of baseload"]) == pytest.approx([50 * (21.5 - 22)] * 6, abs=0.01)
    assert list(paid_eur["network fee of the lake"]) == pytest.approx(list(4 * DEMAND_MW.lake), abs=0.01)
    owners = table(walked / "watched", "bills").set_index("resource").owner.to_dict()
    assert all(owners[row.resource] in (row.payer, row.payee) for row in payments.itertuples())


@in_a_browser
def test_the_pages_keep_the_law(walked: Path) -> None:
    assert broken_laws(walked, reported(walked / "watched")) == []
