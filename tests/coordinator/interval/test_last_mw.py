"""Chains price the last MW from protocol version 6 on. Earlier versions draw one of the optimal prices."""

from functools import partial

import pytest

from coordinator.market.offers import MICRO
from tests.coordinator.interval import interval_support
from tests.coordinator.interval.interval_chain import IntervalChain
from tests.coordinator.interval.test_full_lines import offer
from tests.coordinator.interval.tree.support import OPENS_S, curves
from tests.coordinator.market.test_price_rule import boundary_market


@pytest.mark.heavy(keep=["6-prices1"])
@pytest.mark.parametrize(("version", "prices"), [(5, {20, 30}), (6, {20})])
def test_each_version_has_its_own_price_rule(monkeypatch, version, prices):
    """One region buys 50 MWh from the other, which just uses up the step at 20."""
    monkeypatch.setattr(interval_support, "IntervalChain", partial(IntervalChain, version=version))
    market = boundary_market()
    resources = [{name: bus for name, (bus, _) in own.items()} for own in curves(market).values()]
    net = interval_support.IntervalNet(market.cut(), resources, OPENS_S, price_seed=bytes(range(32)).hex())
    for number in range(4):
        net.run(offer(net, market, number))
    paid = {max(transfer.amount for transfer in agreed.regions) for agreed in net.agreements()}
    assert paid == {50 * price * MICRO for price in prices}
