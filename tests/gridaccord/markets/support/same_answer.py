"""Checks the answer of a way in against a central program."""

import numpy as np
import pytest

from tests.gridaccord.markets.support import ways_in as ways
from tests.gridaccord.markets.support.random_markets import central
from topology.csv_folder import write_csv_folder

WATTS = 1e-4
"""Each way rounds to whole watts. This many MW cover all roundings of a market."""


def assert_close(found, wanted, cost, price, energy=WATTS):
    assert found.cost == pytest.approx(wanted.cost, abs=cost)
    assert (found.shed_mwh, found.overload_mwh) == pytest.approx((wanted.shed_mwh, wanted.overload_mwh), abs=energy)
    if found.prices is not None and price is not None:
        assert np.array(found.prices) == pytest.approx(np.array(wanted.prices), abs=price, rel=1e-5)


def checked_answer(market, folder):
    """Return the answer of a study, once the central program has confirmed it."""
    write_csv_folder(market.case, folder)
    found, keys = ways.simulate(market, folder), market.keys
    hours = zip(market.hours, found.prices, strict=True)
    wanted = ways.Answer.of([central(market, number, prices) for number, prices in hours])
    if "commitment" in keys:
        # The regions search in turn, each to within 0.2 %. Prices depend on which units they then run.
        assert_close(found, wanted, 0.01 * wanted.cost, None, 0.01)
    elif "losses" in keys:
        assert_close(found, wanted, 1e-3 * wanted.cost, 0.2, 0.01)
    else:
        # The central program cuts a quadratic cost into 600 steps.
        assert_close(
            found, wanted, *((5, 0.2, 0.01) if market.is_quadratic and "segments" not in keys else (0.01, 1e-4))
        )
    assert any("overloaded" in text for text in found.warnings) == (wanted.overload_mwh > WATTS)
    return found
