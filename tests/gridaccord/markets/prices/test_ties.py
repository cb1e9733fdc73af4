"""Rounding sets no price, and all stages and divisions choose the same among optimal prices."""

from fractions import Fraction

import pytest

from tests.gridaccord.markets.support.exact_prices import Tied, drawn_ties, exact_prices
from tests.gridaccord.markets.support.markets import market_of

pytestmark = pytest.mark.filterwarnings("ignore")
SOURCES = {"well": ("gas", 1000, 30), "coal": ("a", 50, 50)}
BOILER = {"boiler": ("gas", 100, {"heat": 0.9})}
CASES = {
    "a full boiler": (
        Tied(SOURCES | {"oil": ("heat", 50, 120)}, BOILER, {"b": [10], "heat": [90]}),
        {"heat": [30 / 0.9]},
    ),
    "only a boiler": (Tied(SOURCES, BOILER, {"b": [10] * 3, "heat": [90, 0, 9]}), {"heat": [30 / 0.9] * 3}),
    "kilowatts": (
        Tied({"roof": ("a", 0.004, 3), "grid": ("a", 0.01, 29)}, {}, {"b": [0.004003, 0.003997, 0.004015]}),
        {"b": [29, 3, 29]},
    ),
    "joint products": (
        Tied(
            {"well": ("gas", 1000, 100)},
            {"turbine": ("gas", 5, {"a": 0.4}), "chp": ("gas", 10, {"a": 0.3, "heat": 0.3})},
            {"b": [5], "heat": [3]},
        ),
        {"b": [100 / 0.4], "heat": [100 / 0.3 - 100 / 0.4]},
    ),
    "negative heat": (
        Tied(
            {"well": ("gas", 500, 20), "peak": ("a", 200, 120)},
            {"chp": ("gas", 100, {"a": 0.25, "heat": 0.5}), "boiler": ("gas", 100, {"heat": 0.8})},
            {"b": [80], "heat": [50]},
        ),
        {"b": [120], "heat": [(20 - 0.25 * 120) / 0.5]},
    ),
}
MARKETS = {name: (tied.market("ABAA"), prices) for name, (tied, prices) in CASES.items()}
MARKETS["thirds"] = (
    market_of(
        {"a": "A", "b": "B", "c": "B"},
        {"coal": ("a", "coal", 0, 200, 0, 20), "gas": ("a", "gas", 0, 200, 0, 80)},
        {f"demand:{bus}": [200 / 3] for bus in "abc"},
        {ends: (*ends, 0.1, 1000) for ends in ("ab", "bc")},
    ),
    {"c": [20]},
)
MARKETS["sixths"] = (
    market_of(
        dict.fromkeys("abcdef", "A"),
        {"coal": ("a", "coal", 0, 1, 0, 20), "gas": ("a", "gas", 0, 1, 0, 50)},
        {f"demand:{bus}": [1 / 6] for bus in "abcdef"},
        {f"a{bus}": ("a", bus, 0.1, 10) for bus in "bcdef"},
    ),
    {"f": [20]},
)


def assert_prices(frame, expected):
    for bus, prices in expected.items():
        assert frame[bus].tolist() == pytest.approx(prices, abs=1e-3), bus


@pytest.mark.parametrize("name", MARKETS)
def test_all_stages_of_a_study_take_the_last_mw(name):
    market, expected = MARKETS[name]
    plain, staged = (market.with_keys(day_ahead=key).study().simulate() for key in (False, True))
    for frame in (plain.prices, staged.day_ahead_prices, staged.prices):
        assert_prices(frame, expected)
    assert plain.totals["shed_mwh"] == staged.totals["shed_mwh"] == 0


@pytest.mark.slow
@pytest.mark.heavy(keep=["joint products"])
@pytest.mark.parametrize("name", MARKETS)
def test_chains_take_the_last_mw(name, tmp_path):
    market, expected = MARKETS[name]
    result = market.run(tmp_path)
    assert_prices(result.prices, expected)
    assert result.totals["shed_mwh"] == 0


def test_the_reference_splits_a_joint_cost():
    tenths = Fraction(1, 10)
    converters = {"turbine": ("gas", 5, {"a": 4 * tenths}), "chp": ("gas", 10, {"a": 3 * tenths, "heat": 3 * tenths})}
    (prices,) = exact_prices(CASES["joint products"][0]._replace(converters=converters))
    assert prices == pytest.approx({"a": 250, "b": 250, "heat": 250 / 3, "gas": 100})


@pytest.mark.heavy(keep=["90", "179"])
@pytest.mark.sample(3, keep=[90, 179])
@pytest.mark.parametrize("seed", range(300))
def test_prices_equal_those_in_exact_fractions(seed):
    tied = drawn_ties(seed)
    staged = tied.market("ABAA").with_keys(day_ahead=True).study().simulate()
    found = {"day ahead": staged.day_ahead_prices, "real time": staged.prices}
    found["one stage"] = tied.market().study().simulate().prices
    found |= {areas: tied.market(areas).study().simulate(coupled=True).prices for areas in ("AAAA", "ABAA")}
    for hour, expected in enumerate(exact_prices(tied)):
        for way, frame in found.items():
            prices = frame.iloc[hour].to_dict()
            assert {bus: prices[bus] for bus in expected} == pytest.approx(expected, abs=1e-3), (hour, way)
            assert prices == pytest.approx(found["one stage"].iloc[hour].to_dict(), abs=1e-3), (hour, way)
