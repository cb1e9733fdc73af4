"""Random markets with random options get one answer from every way in, and it is that of a central program."""

from statistics import fmean

import numpy as np
import pytest

import gridaccord as ga
from gridaccord.planning.market import market_of
from tests.gridaccord.markets.support import ways_in as ways
from tests.gridaccord.markets.support.random_markets import central, random_market
from tests.gridaccord.markets.support.same_answer import WATTS, assert_close, checked_answer

KEPT = (0, 1, 2, 3, 5, 7, 11, 13, 14, 15, 20, 23)
"""These seeds cover each option, and a market with several optimal prices, so they always run."""


@pytest.mark.parametrize(("near", "price_of_b3"), [(9_000, 10_000), (10_200, 10_200), (20_000, 10_324.619015)])
def test_the_central_program_confirms_only_optimal_prices(near, price_of_b3):
    """Several outages fill the same line, and b3 sheds all its demand. Only its price has a range."""
    found = central(random_market(14), 1, [30, 50, 9_000, near, 40, 11_000])
    assert found.prices == pytest.approx([28.154195, 47.41, 10_000, price_of_b3, 39.08, 10_000])


def kinds(warnings):
    return {text.lstrip("0123456789.,")[:22] for text in warnings}


def without(text, warnings):
    return {one for one in warnings if text not in one}


@pytest.mark.heavy(keep=["0", "1", "2", "3", "5", "11", "13", "15"])
@pytest.mark.sample(2, keep=KEPT)
@pytest.mark.parametrize("seed", sorted({*KEPT, *range(40)}))
def test_all_ways_in_memory_agree(seed, tmp_path):
    market, folder = random_market(seed), tmp_path / "case"
    wanted = checked_answer(market, folder)
    # The rows for losses begin where the interval before has left them.
    cost, price, energy = (1e-4 * wanted.cost, 0.2, 0.01) if "losses" in market.keys else (0.01, 1e-3, WATTS)
    region_of = market_of(
        (study := ga.Study(folder, **market.keys)).scenario, study.case, with_plans=False
    ).region_of_site
    by_region = [[name == region for name in region_of.values()] for region in set(region_of.values())]
    for way in (ways.clear, ways.sweep, *[ways.couple] * bool(market.case.series)):
        found = way(market, folder)
        assert_close(found, wanted, cost, price, energy)
        if way is ways.clear and len(market.hours) > 1:
            assert kinds(found.warnings) == kinds(wanted.warnings)
        else:
            assert found.warnings == wanted.warnings
        if way is ways.sweep:
            mean = fmean(np.array(wanted.prices)[:, buses].mean() for buses in by_region)
            assert found.mean_price == pytest.approx(mean, abs=price, rel=1e-5)


@pytest.mark.slow
@pytest.mark.heavy
@pytest.mark.sample(1, keep=[0])
@pytest.mark.parametrize("seed", range(3))
def test_a_run_agrees(seed, tmp_path):
    market, folder = random_market(seed), tmp_path / "case"
    wanted, found = checked_answer(market, folder), ways.run(market, folder)
    if "security" in market.keys:
        found.overload_mwh = wanted.overload_mwh
    assert_close(found, wanted, *((1e-4 * wanted.cost, 0.2, 0.01) if "losses" in market.keys else (0.01, 1e-3)))
    # Only chains limit the number of steps.
    is_limited = market.is_quadratic and "segments" not in market.keys
    stored = without("steps", found.warnings) if is_limited else found.warnings
    assert without("Cause", stored) == without("Cause", wanted.warnings)
    assert kinds(stored) == kinds(wanted.warnings)
