"""A load that stops making offers stays in the market with its last scheduled withdrawal."""

from __future__ import annotations

from pathlib import Path

import pytest

from coordinator.interval.chain.region.silence import silent_loads_w
from tests.coordinator.interval.suspension.valley import LINE_KW, Valley, sells, takes

pytestmark = pytest.mark.slow


def test_a_silent_load_keeps_its_line_within_the_limit_and_pays_the_price_behind_it(tmp_path: Path) -> None:
    """The square takes 100 kW more than the line carries, so the engine must run, and sets the price."""
    valley = Valley(tmp_path)
    valley.offers["engine"] = sells(900, 90)
    valley.trade(0, square=takes(LINE_KW + 100))
    valley.trade(1, 2, square=None)
    for number in (1, 2):
        schedules = [valley.schedule(number, name) for name in ("square", "engine", "hydro")]
        assert schedules == [(-LINE_KW - 100, 90), (100, 90), (LINE_KW, 50)]
    valley.trade(3, square=takes(0))
    valley.trade(4, square=None)
    assert [valley.schedule(number, "square")[0] for number in (3, 4)] == [0, 0]
    assert valley.failures() == []


def test_a_standing_offer_ends_with_the_time_for_late_readings(tmp_path: Path) -> None:
    valley = Valley(tmp_path, parameters={"late_limit_s": "7200"})
    valley.offers["engine"] = sells(900, 90)
    valley.trade(0)
    valley.trade(*range(1, 6), square=None)
    assert [valley.schedule(number, "square")[0] for number in (3, 4, 5)] == [-400, 0, 0]
    assert silent_loads_w(valley.books("town")) == {}
