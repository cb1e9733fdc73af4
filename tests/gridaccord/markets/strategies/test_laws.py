"""The laws of strategies: an empty one changes nothing, a mark-up acts like a cost, and an agent like a strategy."""

import warnings
from dataclasses import replace

import numpy as np
import pytest

import gridaccord as ga
from tests.gridaccord.markets.support import reported_figures as ways
from tests.gridaccord.markets.support.figures import assert_same, simulated
from tests.gridaccord.markets.support.markets import MODES, drawn_market, market_of

pytestmark = pytest.mark.slow
SEEDS = range(4)
MARK_UPS = {"gas": 31.7, "coal": 12.3, "boiler": -4.1}
OFFERED = ("dispatch", "prices", "lmp", "payments", "stored", "positions", "day_ahead_prices")
OFFERED += ("day_ahead_payments", "real_time_payments")


def capped(auction):
    prices = auction.lmp.clip(max=60)
    revenue = auction.at_resources(prices) * auction.power_mw.clip(min=0)
    return ga.Settlement(prices, extra=(auction.offered_cost - revenue).clip(min=0))


RULES = {"nodal": "nodal", "zonal": "zonal", "flow-based": "flow-based", "pay-as-bid": "pay-as-bid", "own": capped}
WAYS = [(mode, rule) for mode in MODES for rule in RULES if mode != "day_ahead" or rule == "nodal"]


class MarkUp:
    def __init__(self, per_mwh):
        self.per_mwh = per_mwh

    def offer(self, unit):
        return [(power_mw, price + self.per_mwh) for power_mw, price in unit.cost]


def only(figures, names):
    return {key: values for key, values in figures.items() if key[0] in names}


def before_uplift(figures, mode):
    """Uplift is paid in a day's last interval. It covers a cost of the minimum power, but no mark-up on that."""
    offered = only(figures, OFFERED)
    if mode == "plain":
        return offered
    payments = {key: values[:-1] for key, values in only(offered, ["payments"]).items() if np.ndim(values)}
    return only(offered, {*OFFERED} - {"payments"}) | payments


def with_strategies(market, mark_ups):
    return replace(market, strategies={unit: MarkUp(per_mwh) for unit, per_mwh in mark_ups.items()})


def with_empty_strategies(market):
    return with_strategies(market, dict.fromkeys([*market.tables["units"].index, "storage-lake", "load-c"], 0))


def with_dearer_units(market):
    series = market.tables["series"]
    raised = {f"marginal_cost:{unit}": series[f"marginal_cost:{unit}"] + more for unit, more in MARK_UPS.items()}
    return market.with_tables(series=series.assign(**raised))


@pytest.mark.heavy(keep=["2-plain-pay-as-bid"])
@pytest.mark.sample(1)
@pytest.mark.parametrize(("mode", "rule"), WAYS)
@pytest.mark.parametrize("seed", SEEDS)
def test_a_strategy_that_returns_its_input_changes_nothing(seed, mode, rule):
    market = drawn_market(seed, mode)
    assert_same(simulated(with_empty_strategies(market), RULES[rule]), simulated(market, RULES[rule]))


@pytest.mark.heavy(keep=["2-plain-nodal"])
@pytest.mark.sample(1)
@pytest.mark.parametrize(("mode", "rule"), WAYS)
@pytest.mark.parametrize("seed", SEEDS)
def test_a_mark_up_gives_the_dispatch_prices_and_energy_payments_of_the_same_cost(seed, mode, rule):
    market = drawn_market(seed, mode)
    both = with_strategies(market, MARK_UPS), with_dearer_units(market)
    assert_same(*(before_uplift(simulated(one, RULES[rule]), mode) for one in both))


@pytest.mark.heavy(keep=["plain"])
@pytest.mark.parametrize("mode", MODES)
def test_a_mark_up_keeps_a_unit_off_that_would_pay_at_its_minimum(mode):
    def market(cost):
        sizes = {"base": (0, 170, 40), "mid": (10, 100, cost), "peak": (10, 100, 90)}
        units = {name: ("a", "generator", least_mw, most_mw, 0, c1) for name, (least_mw, most_mw, c1) in sizes.items()}
        series = {"demand:a": [110, 110, 110, 190, 190, 190, 110, 60]}
        return market_of({"a": "A"}, units, series, starts={"mid": 10, "peak": 10}).with_keys(**MODES[mode])

    marked_up = simulated(with_strategies(market(42), {"mid": 200}))
    assert not marked_up["dispatch", "mid"].any()
    assert_same(marked_up, simulated(market(242)))


@pytest.mark.heavy(keep=["plain-nodal"])
@pytest.mark.parametrize(("mode", "rule"), [way for way in WAYS if way[1] in ("nodal", "zonal", "pay-as-bid")])
def test_a_constant_action_earns_what_the_same_strategy_earns(mode, rule):
    market = drawn_market(1, mode)
    actions = {"gas": 16.0, "coal": 8.0, "storage-lake": 2.0}
    expected = simulated(with_strategies(market, actions), rule)
    with warnings.catch_warnings(action="ignore"):
        environment = market.study().environment(list(actions), rule)
        environment.reset()
        rewards = [environment.step(actions)[1] for _ in market.tables["series"].index]
    for agent in actions:
        assert [reward[agent] for reward in rewards] == pytest.approx(expected["profits", agent], abs=0.01)


def on_chains(market, folder):
    entries = [{"units": [unit], "class": strategy} for unit, strategy in market.strategies.items()]
    return ways.run(market.with_keys(strategies=entries), folder)


@pytest.mark.heavy(keep=["day_ahead"])
@pytest.mark.parametrize("mode", MODES)
def test_both_laws_hold_on_chains(mode, tmp_path):
    """Three units have mark-ups, and all else has an empty strategy.

    With `day_ahead`, a line counts as full in the third hour, but has 52 kW left. Only the boiler can use them.
    """
    market = drawn_market(0, mode)
    marked_up = with_strategies(market, dict.fromkeys(with_empty_strategies(market).strategies, 0) | MARK_UPS)
    reported = on_chains(marked_up, tmp_path)
    assert_same(reported, ways.as_reported(simulated(with_strategies(market, MARK_UPS)), reported))
    dearer = ways.as_reported(simulated(with_dearer_units(market)), reported)
    assert_same(before_uplift(reported, mode), before_uplift(dearer, mode))
