"""Tests of the intervals before a region's first offer."""

from __future__ import annotations

from pathlib import Path

import pytest

from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.statements.positions import Sale, Sales
from coordinator.market.offers import MICRO
from tests.coordinator.interval.suspension.valley import Valley, hour, sells

pytestmark = pytest.mark.slow


@pytest.mark.heavy
def test_each_interval_has_its_own_bill(tmp_path: Path) -> None:
    valley = Valley(tmp_path)
    valley.trade(0, 1, hydro=None, square=None)
    for number in (0, 1):
        valley.bill(number, hydro=400, square=-400)
        assert (valley.paid_eur(number, "hydro"), valley.paid_eur(number, "square")) == (40, -40)
    assert valley.settle(2) == {"upland": 80, "town": -80}
    period = valley.books("town").period(hour(2))
    assert period is not None
    assert period.from_s == hour(2).start_s
    assert valley.failures() == []


def test_day_ahead_sales_lapse_until_somebody_offers(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    worth = 400_000 * 60 * MICRO
    sales = Sales(bytes(32), (Sale("upland", 400_000, worth), Sale("town", -400_000, -worth)))
    monkeypatch.setattr(HubIntervals, "sales", lambda *_: sales)
    valley = Valley(tmp_path)
    valley.trade(0, hydro=None, square=None)
    assert [valley.net.neutral(number) for number in range(2)] == [0, 0]
    valley.trade(1)
    assert valley.net.neutral(valley.names.index("upland")) == 24 * MICRO


def test_a_region_without_offers_shares_even_a_price_of_zero(tmp_path: Path) -> None:
    valley = Valley(tmp_path)
    valley.trade(0, hydro=sells(3000, 0), square=None)
    assert not valley.books("town").is_suspended(hour(0))
    assert valley.schedule(0, "square") == valley.schedule(0, "hydro") == (0, 0)
    assert valley.failures() == []
