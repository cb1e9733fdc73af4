"""Among optimal prices, a consortium's day takes those that the plan of the day before has expected."""

from dataclasses import replace

import pytest

from gridaccord.member.daily_plans.kept_prices import KeptPrices
from tests.gridaccord.member.daily_plans.support import RESERVE, hours, pilot, weather

pytestmark = pytest.mark.slow


def test_a_day_has_the_prices_on_which_the_day_before_has_relied(tmp_path):
    """The battery links the hours 5 and 6 of the second day, so they can swap their prices of reserve."""
    with pilot(tmp_path, weather(71) | RESERVE) as live:
        _, first = live.plan(hours(0, 24))
        kept = KeptPrices(next((tmp_path / "nodes" / "town").rglob("plan-prices.json")).parent)
        expected = kept.after(first.planned)
        assert not kept.after(replace(first.planned, expects_trade=True)), "another plan of that day"
        _, second = live.plan(hours(24, 23))
    [(_, reserve)] = second.planned.priced.reserve_prices
    assert reserve[:12] == expected[":reserve/spinning"]
    assert dict(second.planned.priced.prices)["square"][:12] == expected["square"]
