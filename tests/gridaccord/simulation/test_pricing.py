"""Pricing rules give the payments that one finds by hand."""

import numpy as np
import pandas as pd
import pytest

import gridaccord as ga
from tests.gridaccord.simulation.support import Markup, frames

STUDY = ga.Study(frames())


def second(frame):
    return frame.iloc[1].round(6).to_dict()


def test_nodal_prices_leave_the_operator_the_rent_of_the_full_line():
    result = STUDY.simulate()
    assert result.prices.round(6).to_numpy().tolist() == [[10, 10, 10], [10, 40, 40]]
    assert second(result.dispatch) == {"wind": 50, "gas": 40, "oil": 0, "load-b": -90}
    assert second(result.flows) == {"ab": 50, "bc": 0}
    assert result.totals["operator_surplus"] == pytest.approx(50 * 30)


def test_a_zone_has_one_price_and_the_operator_pays_for_redispatch():
    result = STUDY.simulate(pricing="zonal")
    assert second(result.prices) == {"a": 10, "b": 10, "c": 10}
    assert second(result.redispatch) == {"wind": -40, "gas": 40, "oil": 0, "load-b": 0}
    assert second(result.payments) == {"wind": 500, "gas": 1600, "oil": 0, "load-b": -900}
    assert result.totals[["operator_surplus", "redispatch_mwh"]].tolist() == pytest.approx([-1200, 80])


def test_a_unit_that_is_turned_down_keeps_its_margin():
    study = ga.Study(frames((40.0, 130.0)))
    result = study.simulate({"wind": Markup(0)}, "zonal")
    assert second(result.prices)["a"] == 40
    assert second(result.profits)["wind"] == (40 - 10) * 100
    seen = result.strategies["wind"].results[1]
    assert (seen.price, seen.power_mw, seen.profit) == pytest.approx((40, 50, 3000))


def test_zones_can_be_chosen_and_their_ties_limited():
    apart = STUDY.simulate(pricing=ga.Zonal({"a": 1, "b": 2, "c": 2}))
    assert np.allclose(apart.prices, apart.lmp)
    assert apart.totals["redispatch_mwh"] == 0
    halved = STUDY.simulate(pricing=ga.Zonal({"a": 1, "b": 2, "c": 2}, tie_share=0.5))
    assert second(halved.redispatch) == {"wind": 25, "gas": -25, "oil": 0, "load-b": 0}


@pytest.mark.slow
def test_equal_offers_cause_no_redispatch_without_congestion():
    result = ga.example("rts").simulate(pricing="zonal")
    is_free = (result.lmp.max(axis=1) - result.lmp.min(axis=1)) < 1e-6
    assert 0 < is_free.sum() < 48
    assert result.redispatch[is_free].abs().max().max() < 1e-4
    assert np.allclose(result.prices[is_free], result.lmp[is_free])


def test_pay_as_bid_pays_the_offers_and_leaves_no_surplus():
    result = STUDY.simulate({"gas": Markup(5)}, "pay-as-bid")
    assert second(result.payments) == {"wind": 500, "gas": 1800, "oil": 0, "load-b": -2300}
    assert second(result.profits) == {"wind": 0, "gas": 200, "oil": 0}


def test_a_rule_of_ones_own_sees_the_offers():
    def lowest_accepted(auction):
        offers = auction.offers.query("accepted_mw > 0")
        return ga.Settlement(offers.price.min(), extra=pd.Series({"gas": 7.0}))

    assert second(STUDY.simulate(pricing=lowest_accepted).payments) == {
        "wind": 500,
        "gas": 407,
        "oil": 0,
        "load-b": -900,
    }


@pytest.mark.parametrize(
    ("rule", "message"),
    [
        ("zonel", "did you mean zonal"),
        (lambda auction: auction.lmp, "return a Settlement"),
        (lambda _: ga.Settlement([1, 2]), "prices has 2 values"),
        (lambda _: ga.Settlement(pd.Series({"a": 1, "b": 1})), "no number for bus c"),
        (lambda _: ga.Settlement(1, pd.Series({"gaz": 1})), "there is no resource 'gaz'"),
        (ga.Zonal({"a": 1}), "bus b has no zone"),
    ],
)
def test_a_wrong_rule_is_refused(rule, message):
    with pytest.raises(ga.GridAccordError, match=message):
        STUDY.simulate(pricing=rule)


@pytest.mark.parametrize(("rule", "name"), [("zonal", "zonal"), ("pay-as-bid", "pay-as-bid"), (second, "second")])
def test_a_chain_refuses_other_rules_by_name(rule, name, tmp_path):
    with pytest.raises(ga.GridAccordError, match=f"`pricing: {name}`.* a chain can verify only nodal"):
        STUDY.run(pricing=rule, output=tmp_path / "run")
    assert not any(tmp_path.iterdir())
