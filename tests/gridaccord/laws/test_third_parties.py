"""Somebody who takes no part in a trade changes nobody's money, in a study or on chains."""

import pytest

from tests.gridaccord.laws import ways
from tests.gridaccord.laws.figures import assert_same, simulated
from tests.gridaccord.laws.markets import MODES, market_of

pytestmark = pytest.mark.slow


def unit(bus, min_mw, max_mw, cost):
    return bus, "generator", min_mw, max_mw, 0, cost


def only(figures, *names, owners=None):
    return {key: values for key, values in figures.items() if key[0] in names and (owners is None or key[1] in owners)}


def without_and_with_a_bystander(mode):
    units = {"cheap": unit("a", 0, 500, 20), "dear": unit("b", 0, 500, 80)}
    lines = {"ab": ("a", "b", 0.2, 200)}
    alone = market_of({"a": "big", "b": "big"}, units, {"demand:b": [300]}, lines)
    series = {"demand:b": [300], "demand:c": [0.001]}
    joined = market_of({"a": "big", "b": "big", "c": "small"}, units, series, lines | {"ac": ("a", "c", 0.2, 500)})
    return (market.with_keys(**MODES[mode]) for market in (alone, joined))


@pytest.mark.parametrize("mode", MODES)
def test_a_region_that_trades_almost_nothing_leaves_the_rent_alone(mode):
    alone, joined = (only(simulated(market), "congestion_rent") for market in without_and_with_a_bystander(mode))
    assert_same(joined, alone)
    assert alone["congestion_rent", "big"] == pytest.approx([200 * 60])


def test_a_region_that_trades_almost_nothing_leaves_the_rent_alone_on_chains(tmp_path):
    _, joined = without_and_with_a_bystander("day_ahead")
    figures = ways.run(joined.with_keys(organizations=["alpha"]), tmp_path)
    rents = [figures["congestion_rent", f"sum/{region}"] for region in ("big", "small")]
    assert rents == pytest.approx([200 * 60, 0], abs=0.01)
