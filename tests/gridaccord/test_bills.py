"""The table of `bills` keeps its unit while a resource's power changes."""

from types import SimpleNamespace

import pytest

from coordinator.interval.chain.region_records import Resource
from gridaccord.cli.accounts import bills


@pytest.mark.parametrize(
    ("rating_w", "duration_s", "powers_mw", "is_small"),
    [
        (50_000_000, 900, [40, 0.002, 0], False),
        (50_000_000, 900, [0.002], False),
        (None, 900, [40, 0.002], False),
        (None, 900, [0], False),
        (None, 3600, [-0.002], True),
        (4_000_000, 30, [4], True),
        (4_000_000, 30, [0], True),
    ],
)
def test_the_size_of_a_resource_decides_between_kw_and_mw(monkeypatch, rating_w, duration_s, powers_mw, is_small):
    limits_w = {"lowest_w": -rating_w, "highest_w": rating_w} if rating_w else {}
    resources = {"plant": Resource("bus", "ann", **limits_w), "roof": Resource("bus", "bob", "solar", 0, 5000)}
    books = SimpleNamespace(parameters=SimpleNamespace(duration_s=duration_s), resources=lambda: resources)
    monkeypatch.setattr(bills.RegionIntervals, "of", lambda view: books)
    rows = [bills.Row("", "north", "plant", mw, 40, mw * duration_s / 3600, False, False, 0) for mw in powers_mw]
    assert bills._has_small_resource(None, "north", rows) is is_small
