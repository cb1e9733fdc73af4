"""Plans look beyond their day. The right values are computed by hand, or by a linear program over the whole study."""

import math
from dataclasses import replace
from datetime import UTC, datetime, timedelta

import numpy as np
import pytest
from scipy.optimize import linprog

import gridaccord as ga
from gridaccord.api.studies import StudyWarning
from tests.gridaccord.support import gridaccord
from topology.csv_folder import write_csv_folder
from topology.grid import Branch, Bus, Case, Commitment, CostRow, Grid, Ratings, Resource, StoreRow, UnitRules
from topology.series import Series

pytestmark = pytest.mark.slow


def case_of(units, demand_mw, *, rules=(), stores=(), series=(), hours=None):
    """`units` has pairs of a unit and its price. All demand is in the south."""
    start = datetime(2030, 1, 1, tzinfo=UTC)
    times = tuple((start + timedelta(hours=hour)).isoformat() for hour in hours or range(len(demand_mw)))
    columns = {key: np.array(own, float) for key, own in {("demand", "south"): demand_mw, **dict(series)}.items()}
    buses = (Bus("north", area="north"), Bus("south", 1, area="south"))
    lines = tuple(Branch(name, "north", "south", 0, 0.1, ratings=Ratings(60)) for name in ("one", "two"))
    grid = Grid("two", 100, buses, lines, tuple(unit for unit, _ in units))
    costs = tuple(CostRow(unit.id, (0, price)) for unit, price in units)
    return Case(grid, costs, Series(times, columns), stores=tuple(stores), commitment=Commitment(tuple(rules)))


def simulated(case, **keys):
    return ga.Study(case, commitment=True, **keys).simulate()


def midnight_outage(count=26, step_h=1):
    units = [
        (Resource("coal", "north", 30, 100, ramp_mw_per_h=40 / step_h), 20),
        (Resource("gas", "south", 0, 150), 50),
    ]
    hours = range(0, count * step_h, step_h)
    return case_of(units, [120] * count, series={("unit_in_service", "coal"): [at < 24 for at in hours]}, hours=hours)


def low_at_midnight():
    units = [(Resource("coal", "south", 15, 100), 20), (Resource("gas", "south", 0, 60), 90)]
    rules = UnitRules("coal", min_down_h=8, standby_cost_per_h=1500, start_costs=((0.0, 5000.0),))
    return case_of(units, [90] * 23 + [20] + [90] * 12, rules=[rules])


@pytest.mark.heavy
def test_a_unit_ramps_down_for_an_outage_at_midnight():
    result = simulated(midnight_outage())
    assert result.dispatch["coal"].iloc[21:25].tolist() == pytest.approx([100, 80, 40, 0], abs=0.01)
    assert result.totals["production_cost"] == pytest.approx(86_400, abs=0.5)


@pytest.mark.heavy
def test_without_a_look_ahead_the_outage_cuts_the_unit_off():
    with pytest.warns(StudyWarning, match="1 unit has series that break a ramp or minimum time at once .unit-coal"):
        assert simulated(midnight_outage(), look_ahead_h=0).totals["production_cost"] == pytest.approx(84_000)


@pytest.mark.heavy
def test_a_unit_stays_on_for_the_next_morning_and_the_command_prints_the_bound(tmp_path):
    write_csv_folder(low_at_midnight(), tmp_path)
    (found,) = gridaccord("couple", tmp_path, "--commitment", "--json", "--quiet").json["scenarios"]
    assert found["production_cost"] == pytest.approx(117_400)
    first, second = found["day_ahead"]["plans"]
    assert (first["hours"], second["hours"]) == (36, 12)
    assert (first["cost"], first["bound"]) == pytest.approx((117_400, 117_400), rel=0.002)


@pytest.mark.heavy
@pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")
def test_without_a_look_ahead_that_unit_stops_and_demand_is_shed():
    assert simulated(low_at_midnight(), look_ahead_h=0).totals["shed_mwh"] == pytest.approx(210)


def test_the_last_band_lets_a_unit_stop_at_midnight():
    units = [(Resource("coal", "south", 30, 100), 20), (Resource("gas", "south", 0, 100), 25)]
    rules = UnitRules("coal", stop_mw=30.0)
    result = simulated(case_of(units, [100, 100, 10, 10], rules=[rules], hours=range(0, 48, 12)))
    assert result.dispatch["coal"].tolist() == pytest.approx([100, 30, 0, 0])


def test_a_unit_stays_on_for_the_outage_of_a_line_in_the_next_day():
    units = [(Resource("wind", "north", 0, 200), 0), (Resource("coal", "south", 30, 100), 20)]
    rules, series = [UnitRules("coal", min_down_h=24)], {("branch_in_service", "two"): [1, 1, 0, 1]}
    result = simulated(case_of(units, [150, 100, 100, 100], rules=rules, series=series, hours=range(0, 48, 12)))
    assert result.dispatch["coal"].tolist() == pytest.approx([30, 30, 40, 0], abs=0.01)


def test_a_look_ahead_that_a_unit_cannot_follow_does_not_stop_the_day():
    case = midnight_outage(4, 12)
    case = replace(case, commitment=Commitment((UnitRules("coal", min_up_h=48, hours_before=12.0),)))
    with pytest.warns(StudyWarning, match="unit-coal"):
        assert simulated(case).dispatch["coal"].tolist() == pytest.approx([100, 100, 0, 0])


PEAKS = [(Resource("coal", "north", 30, 100), 20), (Resource("gas", "south", 0, 100), 90)]
LAKE = StoreRow("lake", "south", 200, 0, 40, initial_mwh=200)


def test_a_full_reservoir_is_used():
    result = simulated(case_of(PEAKS, [140, 140, 120, 120], stores=[LAKE]))
    assert result.totals["production_cost"] == pytest.approx(7_200)


def test_a_reservoir_keeps_the_energy_that_its_last_interval_demands():
    case = case_of(PEAKS, [140, 140, 120, 120], stores=[LAKE], series={("min_mwh", "lake"): [0, 0, 0, 100]})
    assert simulated(case).totals["production_cost"] == pytest.approx(400 * 20 + 20 * 90, abs=0.1)


def test_typical_days_get_no_energy_for_free():
    battery = LAKE._replace(charge_mw=40)
    result = simulated(case_of(PEAKS, [60, 60, 140] * 2, stores=[battery], hours=[0, 1, 2, 100, 101, 102]))
    (power_mw,) = result.dispatch.filter(like="lake").to_numpy().T
    assert (power_mw[:3].sum(), power_mw[3:].sum()) == pytest.approx((0, 0), abs=0.001)


@pytest.mark.heavy
@pytest.mark.parametrize(
    "store",
    [
        StoreRow("lake", "south", 4000, 0, 80, initial_mwh=3000, inflow_mw=2),
        StoreRow("lake", "south", 4000, 30, 80, 0.8, 0.9),
    ],
    ids=["reservoir", "pumped"],
)
def test_a_store_saves_its_energy_for_dear_days_beyond_the_look_ahead(store):
    """Demand rises for eight days."""
    count, step_h, prices, most_mw = 32, 6, (20, 50, 120), (60, 50, 200)
    demand_mw = [round(40 + 4 * number + 20 * math.sin(number * math.pi / 2)) for number in range(count)]
    units = [(Resource(f"at-{price}", "south", 0, mw), price) for price, mw in zip(prices, most_mw, strict=True)]
    each, so_far = np.eye(count), step_h * np.tri(count)
    gained = np.hstack([0 * each] * 3 + [-so_far / store.discharge_efficiency, so_far * store.charge_efficiency])
    idle_mwh = store.initial_mwh + store.inflow_mw * so_far.sum(axis=1)
    best = linprog(
        np.repeat([*prices, 0, 0], count) * step_h,
        np.vstack([gained, -gained]),
        np.concatenate([store.max_mwh - idle_mwh, idle_mwh]),
        np.hstack([each] * 4 + [-each]),
        demand_mw,
        [(0, mw) for mw in np.repeat([*most_mw, store.discharge_mw, store.charge_mw], count)],
    )
    result = simulated(case_of(units, demand_mw, stores=[store], hours=range(0, count * step_h, step_h)))
    assert best.fun * (1 - 1e-6) <= result.totals["production_cost"] <= best.fun * 1.002


@pytest.mark.heavy
@pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")
@pytest.mark.parametrize(("hours", "coal_mw"), [(12, [80, 40, 0, 0]), (0, [100, 100, 0, 0])])
def test_chains_follow_the_plan_across_midnight(tmp_path, hours, coal_mw):
    keys = {"organizations": 1, "devices": {"meters": 6}, "look_ahead_h": hours}
    result = ga.Study(midnight_outage(4, 12), commitment=True, **keys).run(output=tmp_path / "run", in_process=True)
    assert result.verification.passed
    assert result.dispatch["coal"].tolist() == pytest.approx(coal_mw, abs=0.01)
