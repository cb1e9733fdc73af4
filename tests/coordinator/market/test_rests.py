"""Beside a plan, a bound counts as reached although it has a rest. A private offer of any region still uses it."""

import numpy as np
import pytest

from benchmarks.books import split_book
from coordinator.market.coupling.hub import Hub
from coordinator.market.coupling.session import CouplingSession
from coordinator.market.errors import CertificateError, TreeMessageError
from coordinator.market.fixed_point import PRICE_BITS
from coordinator.market.offers import MICRO
from coordinator.market.tree.session import TreeSession
from coordinator.market.tree.top import TopGroup
from protos.gridaccord.v1 import coupling_pb2 as pb
from tests.coordinator.market.test_adoption import HubPair
from tests.support.coupling import MW, STANDARD_WINDOW, demand_bid, generator, interval, small_market

LINES = [(0, 1, 0.1), (1, 2, 0.1), (2, 3, 0.1), (3, 0, 0.1)]


def market(demand_w=49_950_000):
    """Coal has 50 MW at 20, and a store expects 40. A boiler in another region buys at up to 30."""
    offers = [generator("coal", 0, (50 * MW, 20)), generator("store", 0, (0, 40)), demand_bid("boiler", 2, MW, 30)]
    return small_market(LINES, "abcd", [*offers, generator("oil", 2, (10 * MW, 90))], {0: demand_w})


def flat(wanted):
    session = CouplingSession(wanted.cut(), wanted.rules)
    session.hub = HubPair(session)
    return session


def tree(wanted):
    return TreeSession(wanted.cut(), wanted.rules, [["a", "b"], ["c", "d"]])


def coupled(session, wanted):
    for region, price in zip(session.regions, (20, 40, 40, 40), strict=True):
        region.expect_prices(np.array([price * MICRO], dtype=np.float64))
    tables = split_book(session.cut, wanted.tabulated().book, wanted.rules)
    return session.couple(interval(), tables, window=STANDARD_WINDOW)


@pytest.mark.parametrize("open_session", [flat, tree])
def test_a_private_bid_in_another_region_takes_the_rest_of_a_step(open_session):
    """The boiler takes the last 50 kW of coal. Its other 950 kW stay off, which counts as a cost of 30."""
    session = open_session(market())
    outcome = coupled(session, market())
    assert outcome.agreement.objective_micro_per_h == (50 * 20 + 0.95 * 30) * MICRO
    assert [region.published_steps for region in session.regions] == [2, 0, 1, 0], "oil stays private"


@pytest.mark.parametrize("open_session", [flat, tree])
def test_a_rest_that_is_worth_nothing_reveals_no_offer(open_session):
    """100 W at a price difference of 20 are worth 0.002 an hour."""
    wanted = market(50 * MW - 100)
    session = open_session(wanted)
    assert coupled(session, wanted).rounds == 1
    assert session.regions[2].published_steps == 0


@pytest.mark.parametrize(("demand_w", "problem"), [(49_950_000, "gap"), (50 * MW, "no bound has a rest")])
def test_validators_refuse_dispatch_prices_that_would_reveal_more_offers(monkeypatch, demand_w, problem):
    def curious(hub, submissions):
        message = pb.CouplingResult.FromString(clear(hub, submissions))
        message.intervals[0].dispatch_prices.energy_price[:] = [100 * MICRO << PRICE_BITS]
        return message.SerializeToString(deterministic=True)

    clear = Hub.clear
    monkeypatch.setattr(Hub, "clear", curious)
    with pytest.raises(CertificateError, match=problem):
        coupled(flat(market(demand_w)), market(demand_w))


def test_the_validators_of_a_tree_refuse_a_wider_reach(monkeypatch):
    def curious(top):
        result, balanced, price_reach = top._cleared()
        return top.clear_like(top._divide(result, balanced=balanced, price_reach=2 * price_reach))

    monkeypatch.setattr(TopGroup, "clear", curious)
    with pytest.raises(TreeMessageError, match="more offers"):
        coupled(tree(market()), market())
