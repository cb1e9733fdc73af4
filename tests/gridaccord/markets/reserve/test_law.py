"""The law of reserve: a holder's dispatch and its paid, uncalled reserve fit its available power."""

import numpy as np
import pytest

from tests.gridaccord.markets.support.markets import HOURS, drawn_market, hourly, rows
from tests.gridaccord.markets.support.round_markets import round_market

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore")]
UNITS = ["wind", "coal", "gas", "oil"]
STORE = ["bus", "max_mwh", "initial_mwh", "charge_mw", "discharge_mw", "charge_efficiency", "discharge_efficiency"]
ROUNDING_MW = 0.001
CALL_PER_MWH = 0.0005


class Eager:
    """Tries to trade its reserve as energy, with another price in real time."""

    def __init__(self, mark_up):
        self.mark_up = mark_up

    def offer(self, unit):
        return [(power_mw, price + self.mark_up * (unit.stage != "day_ahead")) for power_mw, price in unit.cost]


def with_holders(seed, is_down):
    """Return a market whose units and store hold reserve. Odd seeds have round numbers, and some have a derate."""
    random = np.random.default_rng([seed, 1])
    if seed % 2:
        market = round_market(seed, "day_ahead").with_tables(stores=rows(STORE, lake=("c", 20, 10, 10, 10, 1, 1)))
    else:
        market = drawn_market(seed, "day_ahead")
    # A positive price lets the payment show how much reserve was paid.
    offers = {name: [random.choice([1, 1, 5, 50] if name != "oil" else [70])] * 2 for name in (*UNITS, "lake")}
    required = "down" if is_down else "up", random.choice([20, 40, 60])
    coal_mw = market.tables["units"].loc["coal", "max_mw"]
    actual = market.tables.get("actual")
    if random.random() < 0.5:
        derated = hourly({"available:coal": coal_mw - random.choice([0, 20], HOURS)})
        actual = derated if actual is None else actual.join(derated)
    tables = {
        "commitment/reserves": rows(["direction", "required_mw"], spin=required),
        "commitment/reserve_offers": rows(["up_price", "down_price"], **offers),
    }
    strategies = {str(random.choice(UNITS)): Eager(100 if is_down else -100)} if random.random() < 0.3 else {}
    return market.with_tables(actual=actual, **tables), strategies


def available_mw(market, result):
    """Yield each holder with its bus, and its lowest and highest power in each hour, from the input alone."""
    series = {**market.tables["series"], **market.tables.get("actual", {})}
    for name, unit in market.tables["units"].loc[UNITS].iterrows():
        yield name, unit.bus, unit.min_mw, np.asarray(series.get(f"available:{name}", unit.max_mw))
    lake = market.tables["stores"].loc["lake"]
    before_mwh = np.append(lake.initial_mwh, result.stored["storage-lake"].to_numpy()[:-1])
    charge_mw = np.minimum(lake.charge_mw, (lake.max_mwh - before_mwh) / lake.charge_efficiency)
    yield "storage-lake", lake.bus, -charge_mw, np.minimum(lake.discharge_mw, before_mwh * lake.discharge_efficiency)


@pytest.mark.heavy(keep=["30"])
@pytest.mark.sample(4)
@pytest.mark.parametrize("seed", range(100))
def test_dispatch_and_uncalled_reserve_fit_the_available_power(seed):
    is_down = seed % 3 == 0
    market, strategies = with_holders(seed, is_down)
    result = market.study().simulate(strategies)
    assert result.totals["reserve_payments"] > 0
    for name, bus, lowest_mw, highest_mw in available_mw(market, result):
        paid_mw = (result.reserve_payments[name] / result.reserve_prices["spin"]).to_numpy()
        rise = (result.prices[bus] - result.day_ahead_prices[bus]).to_numpy()
        is_called = (-rise if is_down else rise) > CALL_PER_MWH
        # Reserve that is called must still fit beside the position.
        power_mw = np.where(is_called, result.positions[name], result.dispatch[name])
        free_mw = power_mw - lowest_mw if is_down else highest_mw - power_mw
        assert (paid_mw <= np.maximum(free_mw, 0) + ROUNDING_MW).all(), (name, paid_mw, free_mw, rise)
