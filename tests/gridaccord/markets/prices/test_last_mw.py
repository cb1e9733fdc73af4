"""Among optimal prices, every stage and way in takes the cost of the last MW. The seed has no say."""

import pytest

from tests.gridaccord.markets.support.figures import assert_same, simulated
from tests.gridaccord.markets.support.markets import MODES, market_of, rows
from tests.gridaccord.markets.support.round_markets import round_market

pytestmark = pytest.mark.slow
STAGES = MODES | {"zonal": {"commitment": True, "pricing": "zonal"}}


@pytest.mark.sample(3, keep=[1])
@pytest.mark.parametrize("seed", range(100))
def test_without_random_inputs_the_seed_changes_no_price_or_payment(seed):
    market = round_market(seed, [*MODES][seed % len(MODES)])
    figures = simulated(market)
    assert_same(simulated(market.with_keys(seed=seed + 1)), figures)
    assert max(figures["lmp", bus].max() for bus in "abc") < 1000, "nothing is short"


def full_coal():
    """Demand just fills coal in the second hour, while gas is off. With this seed, a drawn price would be the cap."""
    units = {"coal": ("a", "coal", 40, 100, 0, 20), "gas": ("a", "gas", 10, 100, 0, 50)}
    return market_of({"a": "A"}, units, {"demand:a": [80, 100, 80]}, starts={"gas": 500}).with_keys(seed=1)


@pytest.mark.parametrize("stage", STAGES)
def test_a_full_unit_is_no_shortage(stage):
    result = full_coal().with_keys(**STAGES[stage]).study().simulate()
    assert result.totals["consumer_payments"] == pytest.approx(260 * 20, abs=0.01)
    assert "price-at-cap" not in {diagnostic.code for diagnostic in result.diagnostics}


@pytest.mark.heavy
def test_a_full_unit_is_no_shortage_in_a_run(tmp_path):
    result = full_coal().with_keys(commitment=True).run(tmp_path)
    assert result.prices["a"].tolist() == pytest.approx([20] * 3)


@pytest.mark.parametrize("stage", ["commitment", "day_ahead", "zonal"])
def test_the_next_mw_sets_the_price_if_no_unit_can_produce_less(stage):
    """In the last hour, coal is off, and nothing is on offer."""
    units = {"coal": ("a", "coal", 40, 100, 0, 20)}
    market = market_of({"a": "A"}, units, {"demand:a": [80, 40, 0]}, starts={"coal": 100})
    assert simulated(market.with_keys(**STAGES[stage]))["prices", "a"] == pytest.approx([20, 20, 0], abs=0.002)


@pytest.mark.parametrize("stage", ["commitment", "day_ahead", "zonal"])
def test_a_ramp_that_is_just_reached_lets_no_dearer_unit_set_the_price(stage):
    units = {"coal": ("a", "coal", 20, 200, 0, 20), "oil": ("a", "oil", 0, 100, 0, 80)}
    ramps = rows(["ramp_up_mw_per_h", "ramp_down_mw_per_h"], coal=(40, 40))
    market = market_of({"a": "A"}, units, {"demand:a": [60, 100, 90]}).with_tables(**{"commitment/units": ramps})
    figures = simulated(market.with_keys(**STAGES[stage]))
    assert figures["prices", "a"] == pytest.approx([20, 20, 20], abs=0.002)
    assert figures["dispatch", "oil"].tolist() == [0, 0, 0]
    assert figures["profits", "coal"].sum() == pytest.approx(0, abs=0.01)


@pytest.mark.heavy(keep=["plain"])
@pytest.mark.parametrize("stage", STAGES)
def test_a_negative_offer_that_is_just_used_up_sets_the_price(stage):
    units = {
        "wind": ("a", "wind", 0, 50, 0, -10),
        "sun": ("a", "solar", 0, 20, 0, -30),
        "coal": ("b", "coal", 0, 100, 0, 20),
    }
    market = market_of({"a": "A", "b": "B"}, units, {"demand:b": [70, 20]}, {"ab": ("a", "b", 0.1, 500)})
    figures = simulated(market.with_keys(**STAGES[stage]))
    assert figures["payments", "load-b"] == pytest.approx([700, 600], abs=0.01)


@pytest.mark.parametrize("stage", MODES)
def test_the_narrower_of_two_full_lines_has_the_shadow_price(stage):
    units = {"coal": ("a", "coal", 0, 100, 0, 20), "oil": ("c", "oil", 0, 100, 0, 80)}
    lines = {"ab": ("a", "b", 0.1, 60), "bc": ("b", "c", 0.1, 40)}
    market = market_of({"a": "A", "b": "B", "c": "B"}, units, {"demand:b": [20] * 2, "demand:c": [90, 40]}, lines)
    paid = simulated(market.with_keys(**MODES[stage]))["consumer_payments", ""]
    assert paid == pytest.approx(20 * 20 + 90 * 80 + 60 * 20, abs=0.01)


@pytest.mark.parametrize("stage", STAGES)
def test_a_full_heat_pump_sets_the_price_of_heat(stage):
    """The pump turns 20 MW of coal at 30 into all 60 MW of heat. In the second hour, coal is full too."""
    series = {"demand:a": [50, 80], "demand:heat": [60, 60]}
    market = market_of({"a": "A", "heat": "A"}, {"coal": ("a", "coal", 0, 100, 0, 30)}, series)
    market = market.with_tables(
        buses=market.tables["buses"].assign(carrier=["electricity", "heat"]),
        converters=rows(["from_bus", "to_bus", "efficiency", "max_mw"], pump=("a", "heat", 3, 20)),
    )
    paid = simulated(market.with_keys(**STAGES[stage]))["payments", "load-heat"]
    assert paid == pytest.approx([-60 * 10] * 2, abs=0.01)


def test_a_neighbouring_market_with_a_negative_price_is_not_curtailed():
    units = {"neighbour": ("a", "market", -1000, 1000, 0, -10), "wind": ("a", "wind", 0, 50, 0, 0)}
    result = market_of({"a": "A"}, units, {"demand:a": [30]}).study().simulate()
    assert result.totals["curtailed_mwh"] == pytest.approx(50)
