"""Other features above and inside a feeder that bids, and the ways in."""

from dataclasses import replace

import pytest
from pandas.testing import assert_frame_equal

import gridaccord as ga
from gridaccord.studies.sweep.sweeping import run_combination
from tests.gridaccord.support import hour
from tests.support.feeders import feeder_case, sunny_lane
from topology.grid import (
    Branch,
    Bus,
    Case,
    ControllableLink,
    Converter,
    CostRow,
    Grid,
    Output,
    Ratings,
    Resource,
    SeriesRow,
)

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")]
BIDS = {"bid_in_parent": ["lane"]}


def line(ends, rating_mw, name=None):
    return Branch(name or ends, *ends, 0.001, 0.01, ratings=Ratings(rating_mw))


def town(buses=(), branches=(), series=(), **changes):
    """Return two regions and a feeder, whose wind at 5 fills its tie-line. The plants above cost 20 and 50."""
    buses = (Bus("a", area="west"), Bus("b", 9, area="east"), Bus("m", 1, area="lane"), Bus("n", area="lane"), *buses)
    branches = (line("ab", 4), line("bm", 2), line("mn", 5), *branches)
    plants = {"coal": ("a", 20), "gas": ("b", 50), "wind": ("n", 5)}
    units = tuple(Resource(name, bus, 0, 10) for name, (bus, _) in plants.items())
    costs = tuple(CostRow(name, (0, price)) for name, (_, price) in plants.items())
    return Case(replace(Grid("town", 1, buses, branches, units), **changes), costs, tuple(series))


def heated(bus, area):
    pump = Converter("pump", bus, (Output("heat", 3),))
    case = town([Bus("heat", 1.5, area=area, carrier="heat")], converters=(pump,))
    grid = replace(case.grid, resources=(*case.grid.resources, Resource("pump", "pump", 0, 1)))
    return replace(case, grid=grid, costs=(*case.costs, CostRow("pump", (0, 1))))


def switched(branch):
    return town(series=[SeriesRow(hour(number), "branch_in_service", branch, number % 2) for number in range(3)])


MARKETS = {
    "converter above": (heated("b", "east"), {}),
    "converter inside": (heated("m", "lane"), {}),
    "link above": (town(links=(ControllableLink("cable", "a", "b", -1, 1),)), {}),
    "outages inside": (town(branches=[line("mn", 1.5, "spare")]), {"security": "n-1"}),
    "open cable": (switched("mn"), {}),
    "open tie-line": (switched("bm"), {}),
    "cheap overloads": (town(), {"violation_price": 25}),
    "households": (town(), {"households": [{"name": "elm", "count": 5, "buses": ["m", "n"], "solar_kw": 5}]}),
}


@pytest.mark.parametrize("coupled", [False, True])
@pytest.mark.parametrize("name", MARKETS)
def test_a_feature_gives_the_results_of_the_whole_grid(name, coupled):
    case, keys = MARKETS[name]
    keys = keys | {"start": hour(0)}
    whole = ga.Study(case, **keys).simulate()
    bidding = ga.Study(case, **keys, **BIDS).simulate(coupled=coupled)
    for frame in ("lmp", "dispatch", "flows", "payments", "shadow_prices", "overloads"):
        assert_frame_equal(getattr(bidding, frame), getattr(whole, frame), check_like=True, atol=1e-3, obj=frame)
    assert bidding.cost_errors["feeders"] == 0


def test_a_tree_does_not_see_the_converter_in_a_feeder():
    case = heated("m", "lane")
    whole = ga.Study(case, start=hour(0)).simulate()
    bidding = ga.Study(case, start=hour(0), **BIDS).simulate(groups=2)
    assert_frame_equal(bidding.dispatch, whole.dispatch, check_like=True, atol=1e-3)


def test_a_feeder_keeps_the_rent_of_its_tie_line_because_it_gets_the_price_of_its_head():
    rents = ga.Study(town(), **BIDS).simulate().regions.congestion_rent.sum()
    assert rents.to_dict() == pytest.approx({"west": 4 * 30 / 2, "east": 4 * 30 / 2, "lane": 2 * 45})


def test_a_feeder_buys_all_losses_of_its_tie_line_and_money_adds_up():
    result = ga.Study(town(), losses=True, **BIDS).simulate()
    lost_mw = 0.001 * (result.flows[["bm", "mn"]] ** 2).sum().sum()
    assert result.regions.loss_mwh["lane"].item() == pytest.approx(lost_mw, rel=0.02)
    assert result.regions.congestion_rent.sum().sum() == pytest.approx(-result.payments.sum().sum())
    assert result.price_parts["loss"]["n"].item() < result.price_parts["loss"]["b"].item()


def test_a_sweep_compares_the_feeders_with_the_central_optimum():
    study = ga.Study(feeder_case(sunny_lane()), voltage=True, losses=True, start=hour(0), **BIDS)
    (combination,) = ga.make_sweep("feeders", study, {"study.foresight": [True]}).combinations
    row = run_combination(combination, combination.scenario.read_case())
    assert "error" not in row, row["error"]
    assert row["total_cost"] == pytest.approx(study.simulate().totals["total_cost"], abs=0.01)
    assert row["worst_gap"] < 1e-3


@pytest.mark.parametrize(
    ("keys", "arguments", "text"),
    [
        ({"pricing": "zonal"}, {}, "`pricing: zonal`"),
        ({}, {"pricing": "pay-as-bid"}, "`pricing: pay-as-bid`"),
    ],
)
def test_what_cannot_work_is_refused_by_name(keys, arguments, text):
    with pytest.raises(ga.GridAccordError, match=f"`bid_in_parent` does not work with {text}"):
        ga.Study(town(), **keys, **BIDS).simulate(**arguments)
