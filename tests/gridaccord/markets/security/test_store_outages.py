"""A store that discharges can fail like a unit."""

import pytest

import gridaccord as ga
from tests.gridaccord.markets.support.secured_cases import LINES, written
from tests.gridaccord.markets.support.unit_outages import RIGID, STAGES

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")]

TOWN = {
    "buses": "id,area\nnorth,hills\nsouth,coast\nlane,lane",
    "branches": LINES + "line,north,south,0,0.1,300,320\ncable,south,lane,0,0.1,100,100",
    "units": "id,bus,min_mw,max_mw,pickup_share\nhydro,north,0,900,3\ngas,south,0,400,1",
    "cost_polynomials": "unit,c0,c1\nhydro,0,10\ngas,0,60",
    "series": "time,demand:south\n2030-01-01T00:00Z,400\n2030-01-01T01:00Z,100",
}
"""If the battery fails, three quarters of its 40 MW come over the line: hydro + 30 <= 320, so gas makes 70 MW.

That limit saves 50 for each MW, so the battery gets 60 - 0.75 * 50 = 22.5. That is more than the second hour's 10.
"""
BATTERY = {"name": "town", "bus": "south", "power_mw": 40, "energy_mwh": 40, "initial": 1, "efficiency": 1}
IN_CASE = {"stores": "id,bus,max_mwh,charge_mw,discharge_mw,initial_mwh\ntown,south,40,40,40,40"}


def study_of(folder, security="battery-town", tables=TOWN, batteries=(BATTERY,), **keys):
    return ga.Study(written(folder / "case", tables), security=security, batteries=batteries, **RIGID | keys)


def assert_secured(result):
    assert result.dispatch.iloc[0][["hydro", "gas"]].tolist() == pytest.approx([290, 70], abs=0.01)
    assert result.security.intervals.secured.min() == 1
    assert result.security.violations.query("secured").empty


@pytest.mark.parametrize("coupled", [False, True])
@pytest.mark.parametrize("stages", STAGES, ids=str)
def test_the_line_keeps_room_for_a_lost_battery(tmp_path, stages, coupled):
    result = study_of(tmp_path, **stages).simulate(coupled=coupled)
    assert_secured(result)
    assert result.own_lmp["battery-town"].iloc[0] == pytest.approx(22.5, abs=0.01)


def test_a_store_of_the_case_can_fail(tmp_path):
    assert_secured(study_of(tmp_path, "storage-town", TOWN | IN_CASE, ()).simulate())


@pytest.mark.parametrize("stages", STAGES, ids=str)
def test_a_store_in_a_bidding_feeder_can_fail(tmp_path, stages):
    batteries = [BATTERY | {"bus": "lane"}]
    assert_secured(study_of(tmp_path, batteries=batteries, bid_in_parent=["lane"], **stages).simulate())


def test_units_includes_the_stores_that_inject(tmp_path):
    """Hydro alone picks up, and has 10 MW left for that: hydro + battery <= 360. Gas makes the other 40 MW."""
    tables = TOWN | {
        "branches": LINES + "line,north,south,0,0.1,900,900\ncable,south,lane,0,0.1,100,100",
        "units": "id,bus,kind,min_mw,max_mw,pickup_share\nhydro,north,ext_grid,0,360,1\ngas,south,ext_grid,0,400,",
    }
    car = {"name": "car", "bus": "south", "power_mw": 1, "energy_mwh": 1, "used_mwh": 0, "initial": 1}
    result = study_of(tmp_path, ["units"], tables, vehicles=[car]).simulate()
    assert result.dispatch["gas"].iloc[0] == pytest.approx(40, abs=0.01)
    assert result.security.intervals.secured.tolist() == [1, 1]


@pytest.mark.heavy(keep=["lane-{'day_ahead': True}"])
@pytest.mark.parametrize("stages", STAGES, ids=str)
@pytest.mark.parametrize("bus", ["south", "lane"])
def test_chains_secure_a_lost_battery(tmp_path, bus, stages):
    keys = {"organizations": 1, "devices": {"meters": 6, "flexible_share": 0}, "bid_in_parent": ["lane"]}
    study = study_of(tmp_path, batteries=[BATTERY | {"bus": bus}], **keys, **stages)
    run = study.run(output=tmp_path / "run", in_process=True)
    assert run.verified
    assert_secured(run)
