"""Offers are remembered, but only for units whose costs and limits are the same."""

from coordinator.market.offers import MICRO, MarketRules
from gridaccord.scenario.cases import MarketInterval
from gridaccord.scenario.units import unit_offers
from topology.grid import Bus, Case, CostRow, Grid, Resource

GRID = Grid("one bus", 100.0, (Bus("a", 10.0),), (), (Resource("G", "a", 0.0, 20.0),))


def offer_of(polynomial, available_mw=20.0):
    case = Case(GRID, (CostRow("G", polynomial),))
    interval = MarketInterval(available_mw={"G": available_mw})
    (offer,) = unit_offers(case, interval, MarketRules(), None, may_cap=False, segments=1)
    return offer


def test_a_unit_repeats_its_offer_until_its_cost_or_its_power_changes():
    assert offer_of((0, 30)) is offer_of([0, 30])
    assert offer_of((0, 30)).steps == ((20_000_000, 30 * MICRO),)
    assert offer_of((0, 31)).steps == ((20_000_000, 31 * MICRO),)
    assert offer_of((0, 30), 5.0).steps == ((5_000_000, 30 * MICRO),)


def test_equal_steps_keep_their_own_true_costs():
    """From 0 to 20 MW, all three cost 30 per MWh on average."""
    linear, flat, steep = map(offer_of, ((0, 30), (0, 20, 0.5), (0, 10, 1)))
    assert linear == flat == steep
    assert linear.true_cost is None
    assert [one.true_cost.cost_per_h(10) for one in (flat, steep)] == [250, 200]
