"""The hub's side of an excluded region's exchange, on chains in memory."""

from __future__ import annotations

from pathlib import Path

import pytest

from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.statements.positions import Sale, Sales
from coordinator.interval.validator.sold_flows import are_delivered
from coordinator.market.offers import MICRO
from coordinator.scheduling.pricing.result import Border
from tests.coordinator.interval.suspension.valley import Valley, hour, sells, takes

pytestmark = pytest.mark.slow
SOLD_W = {"upland": 700_000, "town": -400_000, "village": -300_000}


def sales_of(valley: Valley, regions: tuple[str, ...] = (*SOLD_W,), reserve_worth: int = 0) -> Sales:
    """Return sales at 50 per MWh, in which the village buys 300 kW. It may also sell reserve."""
    ties = valley.net.public.interconnection
    worth = {name: 50 * MICRO * SOLD_W[name] for name in regions}
    flows_w = tuple((name, -SOLD_W[name]) for name in ties.tie_ids)
    flows = Border(tuple((bus, 0) for bus in ties.boundary_ids), flows_w, (), tuple(worth.items()))
    sold = (Sale(name, SOLD_W[name], worth[name] + reserve_worth * (name == "village")) for name in regions)
    return Sales(bytes(32), tuple(sold), flows)


@pytest.mark.parametrize(("version", "is_suspended"), [(9, True), (10, False)])
def test_a_shortage_beyond_the_silent_line_is_real_from_version_10_on(tmp_path: Path, version, is_suspended):
    """The others lack 3,400 kW, and the village's line carries 2,000."""
    valley = Valley(tmp_path, has_village=True, version=version)
    valley.trade(0, off=["village"], hydro=sells(1000, 50), mill=takes(4000))
    assert valley.books("upland").is_suspended(hour(0)) == is_suspended


@pytest.mark.parametrize(
    ("settings", "regions", "hydro_kw"),
    [
        ({"fallback": "held"}, (*SOLD_W,), 700),
        ({"fallback": "held"}, ("upland", "village"), 500),
        ({"fallback": "held", "version": 9}, (*SOLD_W,), 500),
        ({"fallback": "zero_exchange"}, (*SOLD_W,), 400),
    ],
)
def test_only_the_day_ahead_schedule_of_all_regions_replaces_the_last_exchange(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, settings, regions, hydro_kw
):
    """The town takes 400 kW. The village has last imported 100 kW."""
    valley = Valley(tmp_path, has_village=True, **settings)
    valley.trade(0)
    sales = sales_of(valley, regions)
    monkeypatch.setattr(HubIntervals, "sales", lambda *_: sales)
    valley.trade(1, off=["village"])
    assert valley.schedule(1, "hydro") == (hydro_kw, 50)


def test_sales_lapse_unless_an_excluded_region_delivers_them_all(tmp_path: Path):
    valley = Valley(tmp_path, has_village=True)
    public = valley.net.public
    village = (valley.names.index("village"),)
    assert are_delivered(sales_of(valley), public, village, village)
    assert not are_delivered(sales_of(valley), public, village, ())
    assert not are_delivered(sales_of(valley, reserve_worth=MICRO), public, village, village)
    assert are_delivered(sales_of(valley, ("upland", "town")), public, village, ())
