"""Builds markets whose regions share uplift, reserve and the surplus of losses."""

import pytest

from tests.gridaccord.markets.support.markets import market_of, rows
from tests.gridaccord.markets.support.payers import unit

AREAS = {"a": "A", "b": "B"}
LINE = {"ab": ("a", "b", 0.1, 900)}
UNITS = {"coal": unit("a", 0, 130, 20), "gas": unit("a", 0, 100, 25), "oil": unit("b", 0, 100, 90)}


def simulated(market, folder=None):
    """Return a study that leaves no rent. With a folder, a run must give each region the same amounts."""
    study = market.study().simulate()
    assert study.regions["congestion_rent"].to_numpy() == pytest.approx(0, abs=0.02)
    assert not study.warnings
    if folder:
        run = market.run(folder)
        figures = run.tables["figures"].to_pandas().dropna(subset="region").groupby(["figure", "region"])["value"].sum()
        for name in ("congestion_rent", "consumer_payments", "unit_profits", "store_profits", "loss_refund"):
            assert figures[name].to_dict() == pytest.approx(study.regions[name].sum().to_dict(), abs=0.02), name
        assert not run.warnings
    return study


def paid(frame):
    return pytest.approx({name: total for name, total in frame.sum().items() if abs(total) > 0.01}, abs=0.01)


def lossy(demands_mw, cost=50, areas=AREAS, lines=LINE):
    market = market_of(areas, {"gas": unit("a", 0, 900, cost)}, demands_mw, lines)
    return market.with_tables(branches=market.tables["branches"].assign(resistance_pu=0.01)).with_keys(losses=True)


def with_reserve(market, **holders):
    """Oil holds 50 MW at 15, which costs 750 an hour."""
    reserves = rows(["required_mw", *holders], spin=(50, *holders.values()))
    tables = {"commitment/reserves": reserves, "commitment/reserve_offers": rows(["up_price"], oil=(15,))}
    return market.with_tables(**tables).with_keys(day_ahead=True)
