"""The adequacy of a region depends neither on its name nor on the order of rows, and neighbours never harm it."""

import numpy as np
import pandas as pd
import pytest

from tests.gridaccord.markets.support.markets import market_of
from tests.gridaccord.studies.adequacy.support import adequacy, frames

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore")]


def test_other_names_for_the_regions_leave_their_adequacy_alone():
    def unserved_mwh(west, east):
        lines = {"aw": ("a", "w", 0.2, 500), "ae": ("a", "e", 0.2, 500)}
        areas = {"a": "middle", "w": west, "e": east}
        units = {"plant": ("a", "generator", 0, 50, 0, 20)}
        market = market_of(areas, units, {"demand:w": [50] * 2, "demand:e": [50] * 2}, lines)
        return list(market.study().adequacy(2, workers=1).regions.loc[[west, east], "eens_mwh"])

    assert unserved_mwh("one", "two") == pytest.approx([50, 50], abs=0.001)
    assert unserved_mwh("two", "one") == pytest.approx([50, 50], abs=0.001)


def meshed_regions(seed):
    """Return four regions of one bus each, whose round numbers give many ties."""
    random = np.random.default_rng(seed)
    case = frames(
        {f"demand:{bus}": 10 * random.integers(0, 16, 12) for bus in "abcd"},
        buses=["aa", "bb", "cc", "dd"],
        units=[(f"coal {bus}", bus, 10 * random.integers(5, 15), 0.2, 2) for bus in "abcd"],
        branches=[(ends, *ends, 10 * random.integers(1, 9), 0.1, 2) for ends in ("ab", "bc", "cd", "da", "ac")],
        links=[("bd", "b", "d", -10, 10)],
    )
    case["branches"]["reactance_pu"] = random.choice([0.1, 0.2], 5)
    return case


@pytest.mark.heavy
@pytest.mark.sample(3)
@pytest.mark.parametrize("seed", range(30))
def test_each_region_keeps_its_shortages_under_other_names_and_never_has_more_than_alone(seed):
    case = meshed_regions(seed)
    names = dict(zip("abcd", "zyxw", strict=True))
    other = {name: table if name == "series" else table[::-1] for name, table in case.items()}
    other["buses"] = other["buses"].assign(area=other["buses"]["area"].map(names))
    result = adequacy(case, 4)
    renamed = adequacy(other, 4).regions.loc[list(names.values())].set_axis(result.regions.index)
    pd.testing.assert_frame_equal(result.regions, renamed, atol=1e-4)
    for region in names:
        assert (result.values("eens_mwh", region) <= result.values("alone_eens_mwh", region) + 1e-4).all()
    assert 0 < result.eens_mwh < result.estimate("alone_eens_mwh").mean
