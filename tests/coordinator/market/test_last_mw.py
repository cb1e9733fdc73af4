"""One hub, a tree and a region alone take the same of several optimal prices: the cost of the last MW."""

from dataclasses import replace

import pytest

from coordinator.market.fixed_point import PRICE_BITS
from coordinator.market.offers import MICRO
from tests.coordinator.market.test_never_refused import WAYS, tree
from tests.support.coupling import MW, generator, small_market

ROW = [(0, 1, 0.1), (1, 2, 0.1)]
LOOP = [*ROW, (0, 2, 0.1)]
COAL = generator("coal", 0, (100 * MW, 20))
OIL = generator("oil", 2, (100 * MW, 80))
WIND = generator("wind", 0, (50 * MW, -10))
BLOCK = replace(generator("block", 0), fixed_w=40 * MW)
CASES = {
    "a full unit": (ROW, [COAL, OIL], {2: 100}, {}, [20, 20, 20]),
    "all units are full": (ROW, [COAL], {2: 100}, {}, [20, 20, 20]),
    "a watt is missing": (ROW, [COAL], {2: 100.000001}, {}, [20] * 3),
    "more than a grain is missing": (ROW, [COAL], {2: 100.000049}, {}, [10_000] * 3),
    "a full line": (ROW, [COAL], {2: 60}, {1: 60}, [20, 20, 20]),
    "a full line and a full unit behind it": (ROW, [COAL, OIL], {2: 160}, {1: 60}, [20, 20, 80]),
    "two full lines in a row": (ROW, [COAL, OIL], {1: 20, 2: 90}, {0: 60, 1: 40}, [20, 20, 80]),
    "a full line in a loop": (LOOP, [COAL, OIL], {2: 60}, {2: 40}, [20, 20, 20]),
    "two full lines in a loop": (LOOP, [COAL, OIL], {2: 90}, {0: 20, 2: 40}, [20, 50, 80]),
    "all units at their minimum": (ROW, [BLOCK, COAL], {2: 40}, {}, [20, 20, 20]),
    "no offer can move": (ROW, [BLOCK], {2: 40}, {}, [0, 0, 0]),
    "a watt too much": (ROW, [BLOCK, COAL], {2: 39.999999}, {}, [20] * 3),
    "more than a grain too much": (ROW, [BLOCK, COAL], {2: 39.999951}, {}, [-10_000] * 3),
    "no demand": (ROW, [COAL, OIL], {}, {}, [20, 20, 20]),
    "all wind is used": (ROW, [WIND, COAL], {2: 50}, {}, [-10, -10, -10]),
    "no wind is used": (ROW, [BLOCK, WIND], {2: 40}, {}, [-10, -10, -10]),
}
"""The lines, the offers, the demand and the ratings in MW, and the prices."""


@pytest.mark.parametrize("way", WAYS)
@pytest.mark.parametrize("name", CASES)
def test_the_last_mw_sets_the_price(name, way):
    lines, offers, demand_mw, limits_mw, expected = CASES[name]
    demand_w = {bus: round(power_mw * MW) for bus, power_mw in demand_mw.items()}
    # A tree sees only the offer curve of a feeder, so it cannot compare the feeder's line with the tie-line.
    hides_a_line = way is tree and name == "two full lines in a row"
    for regions in ("ABC" if hides_a_line else "AAB", "ABB"):
        _, clearing = way(small_market(lines, regions, offers, demand_w, limits_mw=limits_mw))
        assert clearing.price / (MICRO << PRICE_BITS) == pytest.approx(expected, abs=1e-5)


@pytest.mark.parametrize("way", WAYS)
def test_a_link_that_just_serves_an_island_brings_its_price_there(way):
    lines = [(0, 1, 0.1), (2, 3, 0.1)]
    _, clearing = way(small_market(lines, "AABB", [COAL], {3: 50 * MW}, links=[(1, 2, -50.0, 50.0)]))
    assert clearing.price / (MICRO << PRICE_BITS) == pytest.approx([20] * 4)
