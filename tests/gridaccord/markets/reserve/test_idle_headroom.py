"""Units without a minimum hold a reserve that nobody else can hold. Otherwise a shortage names them."""

import pytest

from tests.gridaccord.markets.support.markets import market_of, rows

pytestmark = pytest.mark.filterwarnings("ignore")


def with_reserve(coal_min_mw, required_mw):
    units = {"coal": ("a", "coal", coal_min_mw, 100, 0, 20), "gas": ("a", "gas", 0, 100, 0, 50)}
    market = market_of({"a": "A"}, units, {"demand:a": [80, 80]})
    return market.with_tables(**{"commitment/reserves": rows(["required_mw"], all=(required_mw,))}).with_keys(
        day_ahead=True
    )


def test_idle_headroom_makes_the_reserve_free():
    result = with_reserve(0, 30).study().simulate()
    assert (result.reserve_prices["all"].tolist(), result.prices["a"].tolist()) == ([0, 0], [20, 20])


@pytest.mark.slow
def test_idle_headroom_makes_the_reserve_free_on_chains(tmp_path):
    figures = with_reserve(0, 30).run(tmp_path).tables["figures"].to_pandas().dropna(subset="region")
    assert figures.groupby("figure")["value"].sum()["consumer_payments"] == pytest.approx(160 * 20, abs=0.01)


def test_a_shortage_names_the_units_that_hold_no_reserve():
    diagnostics = with_reserve(60, 50).study().simulate().diagnostics
    (message,) = (diagnostic.message for diagnostic in diagnostics if diagnostic.code == "plan-shortfall")
    assert "by up to 10.000 MW; no reserve comes from gas, because a unit without a minimum" in message


def test_a_small_store_does_not_take_the_reserve_from_generators():
    store = {"add": "store", "id": "small", "bus": "a", "max_mwh": 10, "charge_mw": 5, "discharge_mw": 5}
    result = with_reserve(0, 30).with_keys(changes=[store]).study().simulate()
    assert result.reserve_prices["all"].tolist() == [0, 0]
    assert result.totals["total_cost"] == pytest.approx(160 * 20, abs=0.01)
