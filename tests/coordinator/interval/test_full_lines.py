"""Lines that are full to the watt on chains. Protocol version 3 clears them, and version 2 keeps its rules."""

from dataclasses import replace
from functools import partial

import pytest

from coordinator.interval.statements.topics import Interval
from coordinator.interval.validator.region_party import RegionParty
from coordinator.market.offers import MarketRules
from tests.coordinator.interval import interval_support
from tests.coordinator.interval.interval_chain import IntervalChain
from tests.coordinator.interval.tree import support
from tests.coordinator.interval.tree.support import OPENS_S, TreeNet, curves
from tests.coordinator.market.test_never_refused import lanes

pytestmark = pytest.mark.slow

EXACT, WITH_30_W_OF_OVERLOAD = 17_100_000, 17_097_000


def flat_net(market):
    resources = [{name: bus for name, (bus, _) in own.items()} for own in curves(market).values()]
    return interval_support.IntervalNet(market.cut(), resources, OPENS_S)


def offer(net, market, number):
    interval = Interval(OPENS_S + 3600 * number, 3600)
    for region, own in enumerate(curves(market).values()):
        net.offer(region, interval, {name: curve for name, (_, curve) in own.items()})
    return interval


@pytest.mark.parametrize(("version", "cost"), [(2, WITH_30_W_OF_OVERLOAD), (3, EXACT)])
def test_each_version_has_its_own_result(monkeypatch, version, cost):
    for module in (interval_support, support):
        monkeypatch.setattr(module, "IntervalChain", partial(IntervalChain, version=version))
    monkeypatch.setattr("coordinator.market.tree.feeder.is_feeder", lambda *_: version >= 3)

    def vote_as_then(party, _on_hub):
        party._known = replace(party._known, rules=MarketRules(is_exact=version >= 3, draws_prices=True))

    monkeypatch.setattr(RegionParty, "follow_rules", vote_as_then)
    market = lanes(1, 30)
    net = flat_net(market)
    net.run(offer(net, market, 0))
    assert [one.objective_micro_per_h for one in net.agreements()] == [cost]
    assert TreeNet(market, [["A"], ["B"]]).run().agreed.objective_micro_per_h == cost
