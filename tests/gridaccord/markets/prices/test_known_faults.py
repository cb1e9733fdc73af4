"""Each known fault of a price or a cost has a diagnostic, and the nearest right market has none."""

import pytest

from tests.gridaccord.markets.support.markets import market_of
from tests.support.diagnostics import codes_of, raised

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore::gridaccord.DiagnosticWarning")]
RIGID = {"devices": {"flexible_share": 0}}
AREAS = {"a": "north", "b": "south"}
WAYS = ("study", "coupled", "run")


def result_of(market, way, folder):
    return market.run(folder) if way == "run" else market.study().simulate(coupled=way == "coupled")


def depot(**keys):
    """Return a bus that wants 10 MW behind a line with 6 MW of room."""
    series = {"demand:a": [9] * 3, "demand:b": 1}
    market = market_of(AREAS, {"coal": ("a", "coal", 0, 100, 0, 20)}, series, {"line": ("a", "b", 0.1, 7)})
    vehicle = {"name": "bus", "bus": "b", "power_mw": 10, "energy_mwh": 10, "used_mwh": 8, "initial": 0}
    return market.with_keys(vehicles=[vehicle | {"arrives": 7, "leaves": 11, "plans_ahead": False} | keys], **RIGID)


@pytest.mark.heavy(keep=["study", "coupled"])
@pytest.mark.parametrize("way", WAYS)
def test_a_vehicle_that_ignores_prices_and_fills_a_line_is_named(way, tmp_path):
    result = result_of(depot(), way, tmp_path)
    assert result.prices["b"].tolist() == pytest.approx([5000, 20, 20], abs=0.01)
    warning = raised("price-of-unplanned-charging", result.diagnostics)
    assert (warning.subjects, warning.kind.casts_doubt) == (("vehicle-bus",), False)
    assert "5,000 per MWh" in warning


@pytest.mark.parametrize("keys", [{"power_mw": 5.9}, {"plans_ahead": True}])
def test_a_vehicle_that_fits_or_plans_sets_no_such_price(keys):
    result = depot(**keys).study().simulate()
    assert result.prices["b"].max() < 21
    assert "price-of-unplanned-charging" not in codes_of(result.diagnostics)


def test_a_feeder_that_bids_changes_who_is_shed_but_no_price_or_cost():
    """The parent sheds by net demand, which is 100 MW at a and 50 MW at b."""
    units = {"coal": ("a", "coal", 0, 50, 0, 20), "sun": ("b", "solar", 0, 50, 0, 0)}
    market = market_of(AREAS, units, {"demand:a": [100], "demand:b": 100}, {"line": ("a", "b", 0.1, 700)})
    whole, bidding = (
        market.with_keys(**RIGID, **keys).study().simulate() for keys in ({}, {"bid_in_parent": ["south"]})
    )
    assert [one.dispatch["load-b"].item() for one in (whole, bidding)] == pytest.approx([-50, -200 / 3])
    assert bidding.prices.equals(whole.prices)
    assert bidding.totals["total_cost"] == pytest.approx(whole.totals["total_cost"])
    assert raised("shed-demand", bidding.diagnostics).subjects == ("load-a", "load-b")
