"""Laws that GridAccord still breaks, each on a market where it surely does. Once one holds, it joins the drawn laws."""

import pytest

from tests.gridaccord.laws.figures import assert_same, simulated
from tests.gridaccord.laws.markets import MODES, market_of

pytestmark = pytest.mark.slow


def broken(reason):
    return pytest.mark.xfail(reason=reason, raises=AssertionError, strict=True)


def unit(bus, min_mw, max_mw, cost):
    return bus, "generator", min_mw, max_mw, 0, cost


def only(figures, *names, owners=None):
    return {key: values for key, values in figures.items() if key[0] in names and (owners is None or key[1] in owners)}


@broken("the consumers of all carriers share the side payments of power plants")
@pytest.mark.parametrize("mode", ["commitment", "day_ahead"])
def test_gas_customers_without_a_converter_leave_electric_bills_alone(mode):
    units = {"plant": unit("a", 50, 200, 30), "oil": unit("a", 0, 300, 200)}
    starts = {"plant": 2000}
    alone = market_of({"a": "A"}, units, {"demand:a": [100] * 2}, starts=starts)
    units["well"] = unit("gas", 0, 2000, 25)
    both = market_of({"a": "A", "gas": "A"}, units, {"demand:a": [100] * 2, "demand:gas": [900] * 2}, starts=starts)
    both = both.with_tables(buses=both.tables["buses"].assign(carrier=["electricity", "gas"]))
    assert_same(
        *(only(simulated(one.with_keys(**MODES[mode])), "payments", owners=["load-a"]) for one in (both, alone))
    )


@broken("of two regions that lack as much, the order of their names decides which one gets help")
@pytest.mark.filterwarnings("ignore")
def test_other_names_for_the_regions_leave_their_adequacy_alone():
    def unserved_mwh(west, east):
        lines = {"aw": ("a", "w", 0.2, 500), "ae": ("a", "e", 0.2, 500)}
        areas = {"a": "middle", "w": west, "e": east}
        market = market_of(areas, {"plant": unit("a", 0, 50, 20)}, {"demand:w": [50] * 2, "demand:e": [50] * 2}, lines)
        return list(market.study().adequacy(2, workers=1).regions.loc[[west, east], "eens_mwh"])

    assert unserved_mwh("one", "two") == pytest.approx(unserved_mwh("two", "one"), abs=0.001)
