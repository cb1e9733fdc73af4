"""A consortium secures the loss of a unit with the stated shares, in its plans and in real time."""

import pytest

from coordinator.extensions.day_ahead.books import DERATES, Derates
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.statements.schedules import Curve
from coordinator.market.offers import Step
from coordinator.scheduling.pricing.availability import Derate
from gridaccord.verification.plans.market import PositionChecks
from gridaccord_base.errors import ConfigurationError
from tests.gridaccord.member.daily_plans.support import FILES, M, at, hours, pilot, series, sold_mw
from tests.support.run_records import read_run, verify

pytestmark = pytest.mark.slow

# If the cheap engine fails, the hydro plant replaces all of it through a line of 1.2 MW. So the turbine must run.
TOWN = {
    "branches.csv": FILES["branches.csv"].replace("square,0,0.01,20", "square,0,0.01,1.2"),
    "units.csv": "id,bus,kind,min_mw,max_mw,pickup_share\n"
    "hydro,dam,hydro,0,3,1\nsun,pass,solar,0,1,\nengine,square,gas,0,1,\nturbine,square,gas,0,2,\n",
    "cost_polynomials.csv": "unit,c0,c1\nhydro,0,50\nsun,0,0\nengine,0,20\nturbine,0,200\n",
    "stores.csv": "id,bus,max_mwh,charge_mw,discharge_mw\n",
    "commitment/units.csv": "id,min_up_h,on_before\nengine,1,true\nhydro,1,true\n",
    "commitment/starts.csv": "unit,cost\nengine,0\n",
}
SECURITY = ["unit-engine"]


def test_a_plan_keeps_the_line_free_for_the_pick_up(tmp_path):
    with pilot(tmp_path, series([1.5] * 2) | TOWN, is_shared=True, security=SECURITY) as live:
        upland, town = live.plan(hours(0, 2))
    assert sold_mw(town.planned, "unit-turbine") == pytest.approx([0.3] * 2, abs=1e-3)
    assert sold_mw(town.planned, "unit-engine") == pytest.approx([1.0] * 2, abs=1e-3)
    assert sold_mw(upland.planned, "unit-hydro") == pytest.approx([0.2] * 2, abs=1e-3)
    checks = PositionChecks(read_run(live.programs.home("upland")))
    checks.run()
    assert checks.positions.checked
    assert not checks.positions.failures


def test_a_plan_starts_a_unit_for_the_room_that_another_region_needs(tmp_path):
    """The hydro plant can replace 2 of the sun's 3 MW, and the turbine would serve the rest, for 240 an hour.

    With the engine at its minimum, the sun serves 2.5 MW, and each responder replaces half. An hour then costs 150.
    """
    files = {
        "units.csv": "id,bus,kind,min_mw,max_mw,pickup_share\n"
        "hydro,dam,hydro,0,2,1\nsun,pass,solar,0,3,\nengine,square,gas,0.5,2,1\nturbine,square,gas,0,2,\n",
        "cost_polynomials.csv": "unit,c0,c1\nhydro,0,50\nsun,0,0\nengine,0,300\nturbine,0,240\n",
        "stores.csv": TOWN["stores.csv"],
    }
    with pilot(tmp_path, series([3] * 2, sun_mw=[3] * 2) | files, is_shared=True, security=["unit-sun"]) as live:
        upland, town = live.plan(hours(0, 2))
    assert sold_mw(town.planned, "unit-engine") == pytest.approx([0.5] * 2, abs=1e-3)
    assert sold_mw(upland.planned, "unit-sun") == pytest.approx([2.5] * 2, abs=1e-3)
    assert "plan-not-settled" not in [diagnostic.code for diagnostic in (*upland.diagnostics, *town.diagnostics)]


def test_a_plan_stops_a_unit_whose_share_would_overload_the_line_to_another_region(tmp_path):
    """The town imports 1 MW. The diesel is cheaper than hydro, but would add 0.75 MW to that if the engine fails."""
    files = {
        "units.csv": "id,bus,kind,min_mw,max_mw,pickup_share\nhydro,dam,hydro,0,3,\ndiesel,dam,oil,0.1,3,3\n"
        "sun,pass,solar,0,1,\nengine,square,gas,0,1,\nturbine,square,gas,0,2,1\n",
        "cost_polynomials.csv": TOWN["cost_polynomials.csv"] + "diesel,0,40\n",
        "commitment/units.csv": TOWN["commitment/units.csv"] + "diesel,1,true\n",
    }
    with pilot(tmp_path, series([2] * 2) | TOWN | files, is_shared=True, security=SECURITY) as live:
        upland, town = live.plan(hours(0, 2))
    assert sold_mw(upland.planned, "unit-hydro") == pytest.approx([1] * 2, abs=1e-3)
    assert sold_mw(upland.planned, "unit-diesel") == pytest.approx([0] * 2, abs=1e-3)
    assert sold_mw(town.planned, "unit-engine") == pytest.approx([1] * 2, abs=1e-3)
    assert "plan-not-settled" not in [diagnostic.code for diagnostic in (*upland.diagnostics, *town.diagnostics)]


def test_real_time_keeps_the_line_free_and_each_member_verifies_it(tmp_path):
    town = {
        "load-square": Curve(-1_500_000, ()),
        "unit-engine": Curve(0, (Step(M, 20 * M),)),
        "unit-turbine": Curve(0, (Step(2 * M, 200 * M),)),
    }
    with pilot(tmp_path, series([1.5] * 2) | TOWN, is_shared=True, security=SECURITY) as live:
        live.clear(0, upland={"unit-hydro": Curve(0, (Step(3 * M, 50 * M),))}, town=town)
        with live.view("town", "town") as view:
            positions = RegionIntervals.of(view).positions(hours(0, 1))
    assert positions["unit-turbine"].power_w == pytest.approx(300_000, abs=10)
    for organization in ("upland", "town"):
        assert [str(failure) for failure in verify(live.programs.home(organization)).failures] == []


def test_a_consortium_without_stated_shares_is_refused(tmp_path):
    files = series([1.5] * 2) | TOWN | {"units.csv": TOWN["units.csv"].replace("3,1\n", "3,\n")}
    with (
        pytest.raises(ConfigurationError, match=r"unit-engine .* `pickup_share`"),
        pilot(tmp_path, files, security=SECURITY),
    ):
        pass


@pytest.mark.heavy
@pytest.mark.parametrize("is_priced", [False, True])
def test_real_time_counts_on_no_more_than_the_declared_power_of_a_responder(tmp_path, is_priced):
    """With 0.8 of its 3 MW, hydro can replace only 0.8 MW of the engine. So the turbine serves the other 0.7 MW."""
    town = {
        "load-square": Curve(-1_500_000, ()),
        "unit-engine": Curve(0, (Step(M, 20 * M),)),
        "unit-turbine": Curve(0, (Step(2 * M, 200 * M),)),
    }
    with pilot(tmp_path, series([1.5] * 2) | TOWN, is_shared=True, security=SECURITY) as live:
        live.plan(hours(0, 2), is_priced=is_priced)
        live.send("upland", DERATES, Derates((Derate("unit-hydro", at(0), 800_000),)))
        live.clear(0, upland={"unit-hydro": Curve(0, (Step(800_000, 50 * M),))}, town=town)
        with live.view("town", "town") as view:
            positions = RegionIntervals.of(view).positions(hours(0, 1))
    assert positions["unit-turbine"].power_w == pytest.approx(700_000, abs=10)
    assert [str(failure) for failure in verify(live.programs.home("upland")).failures] == []
