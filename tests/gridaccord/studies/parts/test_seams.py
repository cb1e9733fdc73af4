"""A study in parts is close to the undivided one. Each part begins in the state that the part before has left."""

from unittest.mock import Mock

import numpy as np
import pandas as pd
import pytest

import gridaccord as ga
from gridaccord.api.studies import StudyWarning
from gridaccord.planning.storage_plans import outlook
from gridaccord.studies.parts import jobs, worker
from gridaccord.studies.sweep.sweeping import run_combination
from gridaccord.studies.tasks.pool import TaskPool
from tests.gridaccord.studies.parts.support import BATTERY, DEMAND_MW, STEP_H, TIMES, assert_same, in_parts, towns
from tests.support.diagnostics import raised
from topology.grid import StoreRow, UnitRules

pytestmark = pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")
LAKE = StoreRow("lake", "e", 3000, 0, 30, initial_mwh=300, inflow_mw=3)
VAN = {"name": "van", "bus": "e", "power_mw": 5, "energy_mwh": 60, "used_mwh": 40, "arrives": 20, "leaves": 8}
HOMES = {
    "name": "elm",
    "count": 2,
    "buses": ["e"],
    "solar_kw": 5,
    "battery_kwh": 8,
    "battery_kw": 3,
    "flexible_share": 0,
}


class Seller:
    def offer(self, unit):
        return [(min(power_mw, 1), 0) for power_mw, _ in unit.cost if power_mw > 0][:1]


class Hoarder:
    def offer(self, unit):
        return [(power_mw, 900) for power_mw, _ in unit.cost if power_mw < 0]


def assert_energy_is_kept(result, store="battery-hill", inflow_mw=0):
    """The level of a lossless store follows from its power."""
    gained_mwh = result.stored[store].diff() + (result.dispatch[store] - inflow_mw) * STEP_H + result.spilled[store]
    assert gained_mwh.abs().max() < 1e-4


@pytest.mark.slow
def test_without_any_state_parts_change_no_result_and_no_warning():
    case = towns(DEMAND_MW * 1.5)
    with pytest.warns(StudyWarning) as of_whole:
        whole = ga.Study(case, commitment=False).simulate()
    with pytest.warns(StudyWarning) as of_parts:
        divided = in_parts(case, part_days=4, commitment=False)
    assert whole.totals.shed_mwh > 0
    assert [str(warning.message) for warning in of_parts] == [str(warning.message) for warning in of_whole]
    pd.testing.assert_series_equal(divided.totals, whole.totals)
    pd.testing.assert_frame_equal(divided.payments, whole.payments)
    assert divided.seams.empty


@pytest.mark.heavy(keep=["part_days1"])
@pytest.mark.parametrize(
    "keys",
    [
        {},
        {"part_days": 1},
        {"part_days": 5},
        {"commitment": True},
        {"commitment": True, "pricing": "zonal"},
        {"vehicles": [VAN], "households": [HOMES]},
        {"vehicles": [VAN | {"plans_ahead": False}], "commitment": True},
        {"day_ahead": True, "forecast_errors": {"demand": 0.05}, "vehicles": [VAN], "households": [HOMES]},
    ],
    ids=" ".join,
)
def test_stores_keep_their_energy_and_their_value(keys):
    # A rating doubles the time of a daily plan. Other cases have the rating with plans, and with vehicles.
    plans_vehicles = "vehicles" in keys and ("commitment" in keys or "day_ahead" in keys)
    case = towns(stores=(LAKE,), rating_mw=None if plans_vehicles else 95)
    keys = {"commitment": False} | keys
    whole = ga.Study(case, batteries=[BATTERY], **keys | {"part_days": None}).simulate()
    divided = in_parts(case, batteries=[BATTERY], **keys)
    assert_energy_is_kept(divided)
    assert_energy_is_kept(divided, divided.stored.filter(like="lake").columns[0], LAKE.inflow_mw)
    # Levels at seams come from the forecast, so stores cannot spread its errors over more than these two days.
    tolerance = 0.05 if "forecast_errors" in keys else 0.02
    assert divided.totals.net_cost == pytest.approx(whole.totals.net_cost, rel=tolerance)
    assert divided.totals.shed_mwh == divided.totals.missing_mwh == 0
    pd.testing.assert_frame_equal(divided.dispatch.filter(like="load"), whole.dispatch.filter(like="load"))


@pytest.mark.heavy
@pytest.mark.parametrize("has_windows", [False, True])
def test_parts_follow_the_undivided_plan_and_repeat_no_work(has_windows, monkeypatch):
    if has_windows:
        monkeypatch.setattr(outlook, "EXACT_COLUMNS", 0)
        monkeypatch.setattr(outlook, "_COLUMNS", 0)
    plans = Mock(wraps=outlook.LookAhead)
    markets = Mock(wraps=worker.market_of)
    monkeypatch.setattr(outlook, "LookAhead", plans)
    monkeypatch.setattr(worker, "market_of", markets)
    case = towns(stores=(LAKE,))
    whole = ga.Study(case, batteries=[BATTERY], commitment=False).simulate()
    windows = plans.call_count
    divided = in_parts(case, batteries=[BATTERY], commitment=False)
    assert (windows > 1, plans.call_count, markets.call_count) == (has_windows, 2 * windows, 1)
    assert divided.seams.empty
    for name in ("dispatch", "stored", "lmp"):
        pd.testing.assert_frame_equal(getattr(divided, name), getattr(whole, name), atol=1e-4, obj=name)


@pytest.fixture(params=[1, None], ids=["in turn", "all at once"])
def _any_width(request, monkeypatch):
    """Parts that begin at once guess their states, as on a large cluster."""
    monkeypatch.setattr(TaskPool, "width", request.param)


@pytest.mark.heavy
@pytest.mark.usefixtures("_any_width")
def test_a_part_runs_again_if_the_one_before_leaves_too_little():
    study = ga.Study(towns(DEMAND_MW[np.arange(36) - 3]), batteries=[BATTERY], part_days=1, commitment=False)
    result = study.simulate({"battery-hill": Seller}, workers=1)
    assert_energy_is_kept(result)
    assert result.dispatch["battery-hill"].sum() * STEP_H == pytest.approx(100)


@pytest.mark.slow
@pytest.mark.usefixtures("_any_width")
def test_a_store_that_ends_a_part_fuller_than_planned_keeps_its_energy():
    study = ga.Study(towns(), batteries=[BATTERY], part_days=3, commitment=False)
    result = study.simulate({"battery-hill": Hoarder}, workers=1)
    assert result.dispatch["battery-hill"].sum() * STEP_H == pytest.approx(-100, abs=1e-3)
    assert_energy_is_kept(result)


@pytest.mark.heavy
@pytest.mark.parametrize("keys", [{}, {"pricing": "zonal"}, {"day_ahead": True}], ids=str)
@pytest.mark.usefixtures("_any_width")
def test_a_unit_rests_and_ramps_across_seams(keys):
    """Coal stops at once, and rests for 40 hours. It starts at 20 MW, and gains 4 MW a step until the line is full."""
    coal = UnitRules("coal", min_down_h=40, ramp_up_mw_per_h=1, start_costs=((0, 500),))
    result = in_parts(towns([0] * 3 + [120] * 15, coal, times=TIMES[:18]), commitment=True, **keys)
    assert result.dispatch["coal"].tolist() == pytest.approx([0] * 10 + [20, 24, 28, 32, 36, 40, 40, 40], abs=0.01)
    assert result.totals.switching_cost == 500
    # The next test explains this bound.
    assert [diagnostic.code for diagnostic in result.diagnostics if diagnostic in result.warnings] == [
        "cheaper-optimum"
    ]


@pytest.mark.slow
def test_one_worker_runs_each_part_once_and_has_the_result_of_many(monkeypatch):
    """Coal stops on the first day and rests for 70 hours, which no warm-up of a day can know."""
    coal = UnitRules("coal", min_down_h=70, ramp_up_mw_per_h=1, start_costs=((0, 500),))
    case = towns([0] * 3 + [120] * 21, coal, times=TIMES[:24])
    runs = Mock(wraps=jobs.run_part)
    monkeypatch.setattr(jobs, "run_part", runs)
    in_turn = in_parts(case, commitment=True, part_days=1)
    assert runs.call_count == 4
    for width in (2, None):
        runs.reset_mock()
        monkeypatch.setattr(TaskPool, "width", width)
        assert_same(in_parts(case, commitment=True, part_days=1), in_turn)
        assert runs.call_count > 4


@pytest.mark.slow
def test_a_bound_that_a_seam_widens_names_the_length_of_the_parts():
    """The plan is optimal. But the bound lets coal begin the third day at 40 MW, and each MWh of it saves 30."""
    coal = UnitRules("coal", min_down_h=40, ramp_up_mw_per_h=1, start_costs=((0, 500),))
    case = towns([0] * 3 + [120] * 15, coal, times=TIMES[:18])
    divided = in_parts(case, commitment=True)
    whole = in_parts(case, commitment=True, part_days=3)
    assert divided.totals.total_cost == pytest.approx(whole.totals.total_cost)
    assert divided.cost_errors["horizon"] == pytest.approx((12 + 8 + 4) * STEP_H * 30, abs=1)
    assert "raise `part_days`" in raised("cheaper-optimum", divided.diagnostics)
    assert whole.cost_errors["horizon"] == pytest.approx(0, abs=1)


@pytest.mark.heavy
def test_the_row_of_a_sweep_joins_its_parts():
    study = ga.Study(towns(), commitment=True)
    plan = ga.make_sweep("parts", study, {"part_days": [None, 4], "study.tie_line_scale": [0.9]})
    whole, divided = (run_combination(combination, study.case) for combination in plan.combinations)
    assert whole["switching_cost"] > 0
    assert divided["foresight_cost"] is None
    # Coupling begins without prices in each part.
    of_coupling = {"rounds", "rounds_most", "bytes_sent", "disclosed_share"}
    for column in whole.keys() - {"part_days", "seconds", "foresight_cost", "foresight_shed_mwh", *of_coupling}:
        assert divided[column] == pytest.approx(whole[column], abs=1e-4), column


def test_gaps_are_refused():
    with pytest.raises(ga.GridAccordError, match="`part_days` needs intervals without gaps"):
        in_parts(towns([50] * 24, times=TIMES[:12].append(TIMES[24:])))
