"""Somebody who takes no part in a trade changes nobody's money, in a study or on chains."""

import pytest

from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region.charges import Reason, charges
from tests.gridaccord.markets.support import reported_figures as ways
from tests.gridaccord.markets.support.figures import assert_same, simulated
from tests.gridaccord.markets.support.markets import MODES, market_of, rows
from tests.support.run_records import read_run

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


@pytest.mark.heavy
def test_a_region_that_trades_almost_nothing_leaves_the_rent_alone_on_chains(tmp_path):
    _, joined = without_and_with_a_bystander("day_ahead")
    figures = ways.run(joined, tmp_path)
    rents = [figures["congestion_rent", f"sum/{region}"] for region in ("big", "small")]
    assert rents == pytest.approx([200 * 60, 0], abs=0.01)


def without_and_with_gas(mode):
    """A plant starts for a town behind a line with losses. With `day_ahead`, it also holds reserve."""
    units = {"plant": unit("a", 50, 200, 30), "oil": unit("a", 0, 300, 200)}
    areas = {"a": "A", "b": "A"}
    series = {"demand:b": [100] * 2}
    lines = {"ab": ("a", "b", 0.2, 500)}
    alone = market_of(areas, units, series, lines, {"plant": 2000})
    units["well"] = unit("gas", 0, 2000, 25)
    both = market_of(areas | {"gas": "A"}, units, series | {"demand:gas": [900] * 2}, lines, {"plant": 2000})
    both = both.with_tables(buses=both.tables["buses"].assign(carrier=["electricity", "electricity", "gas"]))
    tables = {"branches": alone.tables["branches"].assign(resistance_pu=0.02)}
    if mode == "day_ahead":
        tables["commitment/reserves"] = rows(["required_mw"], spin=(50,))
        tables["commitment/reserve_offers"] = rows(["up_price"], plant=(10,), oil=(20,))
    return (market.with_tables(**tables).with_keys(losses=True, **MODES[mode]) for market in (alone, both))


@pytest.mark.heavy(keep=["plain"])
@pytest.mark.parametrize("mode", MODES)
def test_gas_customers_without_a_converter_leave_electric_bills_alone(mode):
    alone, both = map(simulated, without_and_with_gas(mode))
    assert_same(*(only(figures, "payments", owners=["load-b", "plant"]) for figures in (both, alone)))
    assert both["payments", "load-gas"] == pytest.approx([-900 * 25] * 2)


@pytest.mark.heavy
@pytest.mark.parametrize("mode", ["commitment", "day_ahead"])
def test_gas_customers_pay_only_for_gas_on_chains(mode, tmp_path):
    _, both = without_and_with_gas(mode)
    result = both.run(tmp_path)
    (region,) = read_run(result.folder).regions
    books = RegionIntervals.of(region.view)
    last = max(region.schedules)
    for reason, electric_wh in ((Reason.LOSS_REFUND, 100e6), (Reason.SHARE_OF_SIDE_PAYMENTS, 200e6)):
        lines = charges(books, reason, last)
        assert lines[region.resources["load-b"].owner].amount
        assert sum(line.energy_wh for line in lines.values()) == electric_wh
    settled = [line for lines in region.day_ahead.settled.values() for line in lines]
    assert {line.resource for line in settled if line.reserve_charge} == ({"load-b"} if mode == "day_ahead" else set())
    study = simulated(both)
    assert result.totals["consumer_payments_eur"] == pytest.approx(study["consumer_payments", ""], abs=0.05)
