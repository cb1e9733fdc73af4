"""Everything may vary in time. `couple` and sweeps follow each series; a run follows it too, or refuses it by name.

Coal in the north costs 20 per MWh and gas in the south 70. The south needs 120 MW, and the line carries 100 MW.
"""

from datetime import UTC, datetime, timedelta

import pytest

from gridaccord.planning.market import market_of
from gridaccord.scenario.scenario import Scenario
from gridaccord.scenario.sections import Devices
from gridaccord.studies.sweep.combinations import Study
from gridaccord.studies.sweep.market_day import run_day
from gridaccord_base.errors import GridAccordError
from tests.gridaccord.support import gridaccord, two_buses
from topology.case_files import read_case
from topology.grid import CostRow, Resource, SeriesRow

USUAL = 100 * 20 + 20 * 70


def rows(element, name, values, minutes=(0, 60, 120)):
    times = (datetime(2020, 5, 5, tzinfo=UTC) + timedelta(minutes=minute) for minute in minutes)
    return [SeriesRow(time.isoformat(), element, name, value) for time, value in zip(times, values, strict=False)]


def scenario_with(folder, series, **keys):
    units = [Resource("coal", "a", 0.0, 200.0), Resource("gas", "b", 30.0, 200.0)]
    costs = [CostRow("coal", (0.0, 20.0)), CostRow("gas", (0.0, 70.0))]
    two_buses(folder, units=units, demand_mw=120.0, costs=costs, series=series)
    keys = {"commitment": False} | keys  # As in `couple`.
    return Scenario(name="varying", case=folder, devices=Devices(flexible_share=0, meters=10), **keys)


def assert_costs(scenario, cost):
    (coupled,) = gridaccord("couple", scenario.case, "--json").json["scenarios"]
    day = run_day(scenario, Study(foresight=True), read_case(scenario.case))
    swept = sum(one.objective * one.hours for one in day.intervals)
    assert [coupled["objective"], swept, day.foresight.cost] == pytest.approx([cost] * 3)


@pytest.mark.heavy(keep=["series4-3600-None"])
@pytest.mark.parametrize(
    ("series", "cost", "refusal"),
    [
        (rows("marginal_cost", "gas", [70, 10]), USUAL + 120 * 10, None),
        (rows("unit_in_service", "coal", [1, 0]), USUAL + 120 * 70, None),
        (rows("committed", "gas", [1, 1]) + rows("fixed_cost", "gas", [0, 9]), 2 * (90 * 20 + 30 * 70) + 9, None),
        (rows("branch_in_service", "1", [1, 0, 1]), 2 * USUAL + 120 * 70, None),
        (rows("demand", "b", [60] * 6, [0, 60, 120, 135, 150, 165]), 3600, None),
        (rows("demand", "b", [60, 80]) + rows("marginal_cost", "coal", [1, 3, 5, 7], [0, 30, 60, 90]), 600, None),
        (rows("duration", "all", [1, 0.5]), 1.5 * USUAL, None),
        (rows("demand", "b", [120] * 4, [0, 60, 9000, 9060]), 4 * USUAL, "without gaps.*`intervals: 2`"),
        (rows("branch_in_service", "1", [0, 1]), USUAL + 120 * 70, "`branch_in_service` of 1.*first interval"),
        (rows("rating", "1", [100, 50]), USUAL + 50 * 20 + 70 * 70, None),
        (rows("reactance", "1", [0.1, 0.2]), 2 * USUAL, r"`reactance` of 1.*tie-line.*ignore_series: \[reactance\]"),
        (rows("weight", "all", [5, 3]) + rows("demand", "b", [60, 120]), 5 * 1200 + 3 * USUAL, "`weight`"),
        (rows("marginal_cost", "gas", [70, 1e6]), USUAL + 2000 + 20 * 1e6, "gas.*1,000,000 per MWh.*cap_offers"),
    ],
)
def test_a_series_is_followed_or_refused(tmp_path, series, cost, refusal):
    scenario = scenario_with(tmp_path, series)
    assert_costs(scenario, cost)
    if refusal is None:
        assert len({one.duration_s for one in market_of(scenario, read_case(tmp_path)).intervals}) == 1
    else:
        with pytest.raises(GridAccordError, match=refusal):
            market_of(scenario, read_case(tmp_path))


@pytest.mark.slow
def test_the_series_of_a_link_with_losses_apply_in_both_directions(tmp_path):
    scenario = scenario_with(
        tmp_path, rows("link_min", "dc", [-2, -10, -10]) + rows("link_in_service", "dc", [1, 1, 0])
    )
    (tmp_path / "links.csv").write_text("id,from_bus,to_bus,min_mw,max_mw,efficiency\ndc,b,a,-2,2,0.5\n")
    assert_costs(scenario, 3 * USUAL - 12 * (0.5 * 70 - 20))


def test_costs_count_with_all_their_decimals(tmp_path):
    scenario_with(tmp_path, rows("marginal_cost", "gas", [0.0123456789]))
    found = gridaccord("clear", tmp_path, "--check", "--json").json
    costs = [found["objective"], found["production_cost"], found["central"]["objective"]]
    assert costs == pytest.approx([120 * 0.0123456789] * 3, rel=1e-9)


def test_regions_announce_the_outages_of_tie_lines(tmp_path):
    scenario = scenario_with(tmp_path, rows("branch_in_service", "1", [1, 0, 0, 1, 0], range(0, 300, 60)))
    outages = market_of(scenario, read_case(tmp_path)).outages
    assert [(one.line, one.interval, one.intervals) for one in outages] == [("1", 1, 2), ("1", 4, 1)]


def test_a_scenario_can_accept_approximations(tmp_path):
    series = rows("rating", "1", [100, 50]) + rows("marginal_cost", "gas", [70, 1e5])
    scenario = scenario_with(tmp_path, series, ignore_series=["rating"], cap_offers=True)
    gas = market_of(scenario, read_case(tmp_path)).plans["south"].resources[0]
    assert [curve.steps[0].price_micro_per_mwh for curve in gas.curves] == [70e6, 9000e6]


@pytest.mark.parametrize(
    ("series", "message"),
    [
        (rows("rating", "1", [100, -1]), "rating of 1 is -1 at 2020-05-05T01:00"),
        (rows("committed", "gas", [0.5]), "give 0 or 1"),
        (rows("duration", "all", [2, 1]), "lasts beyond the start of the next"),
        (rows("demand", "b", [1, 2, 3]) + rows("rating", "1", [9, 9], [0, 120]), "rating of 1 has no value"),
    ],
)
def test_impossible_series_are_named(tmp_path, series, message):
    ran = gridaccord("validate", scenario_with(tmp_path, series).case)
    assert ran.code != 0
    assert message in ran.err
