"""Charging a store is no demand, so it bears no uplift."""

import pytest

from tests.gridaccord.markets.support.markets import market_of, rows
from tests.gridaccord.markets.support.payers import unit
from tests.support.diagnostics import raised

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore")]


def test_a_store_pays_uplift_only_in_an_earlier_run(run_of_version_5):
    """The store buys 10 MWh at 30, and sells them at 35. Its purchase is a 25th of all withdrawals."""
    units = {"base": unit("a", 0, 120, 30), "plant": unit("a", 10, 100, 35)}
    market = market_of({"a": "A"}, units, {"demand:a": [80, 160]}, starts={"plant": 2500})
    columns = ["bus", "max_mwh", "initial_mwh", "charge_mw", "discharge_mw"]
    market = market.with_tables(stores=rows(columns, lake=("a", 10, 0, 10, 10)))
    market = market.with_keys(commitment=True, look_ahead_h=0)
    study = market.study().simulate()
    assert study.payments["storage-lake"].sum() == pytest.approx(50, abs=0.01)
    assert study.side_payments["load-a"].sum() == pytest.approx(-2500, abs=0.01)
    assert not study.warnings
    assert raised("store-uplift", run_of_version_5("store_uplift").diagnostics).startswith("stores pay 100 of uplift")
