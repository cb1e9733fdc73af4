"""Laws that GridAccord still breaks, each on a market where it surely does. Once one holds, it joins the drawn laws."""

import pytest

from tests.gridaccord.laws.markets import market_of

pytestmark = pytest.mark.slow


def broken(reason):
    return pytest.mark.xfail(reason=reason, raises=AssertionError, strict=True)


def unit(bus, min_mw, max_mw, cost):
    return bus, "generator", min_mw, max_mw, 0, cost


@broken("of two regions that lack as much, the order of their names decides which one gets help")
@pytest.mark.filterwarnings("ignore")
def test_other_names_for_the_regions_leave_their_adequacy_alone():
    def unserved_mwh(west, east):
        lines = {"aw": ("a", "w", 0.2, 500), "ae": ("a", "e", 0.2, 500)}
        areas = {"a": "middle", "w": west, "e": east}
        market = market_of(areas, {"plant": unit("a", 0, 50, 20)}, {"demand:w": [50] * 2, "demand:e": [50] * 2}, lines)
        return list(market.study().adequacy(2, workers=1).regions.loc[[west, east], "eens_mwh"])

    assert unserved_mwh("one", "two") == pytest.approx(unserved_mwh("two", "one"), abs=0.001)
