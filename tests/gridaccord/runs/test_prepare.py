"""Preparing a run from a scenario: intervals, regions, consortium, and errors before anything starts."""

from __future__ import annotations

import gc
import json
import time
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from actors.cluster.settings import Cluster
from coordinator.ledger.formats.column import Column
from coordinator.ledger.machine.readings import READING_LIMITS, ReadingRules, check_times
from coordinator.node.setup.consortium import DeviceSettings
from gridaccord.planning.market import market_of
from gridaccord.runs.prepare import prepare
from gridaccord.runs.run_folder import RunFolder
from gridaccord.scenario.faults import Fault, FaultKind
from gridaccord.scenario.scenario import Scenario
from gridaccord.scenario.sections import Devices
from gridaccord_base.errors import ConfigurationError
from tests.gridaccord.support import pglib, two_buses
from topology.case_files import read_case
from topology.grid import Branch, Bus, CostRow, Resource, SeriesRow

BATTERY = {"name": "lake", "bus": 309, "power_mw": 1, "energy_mwh": 1}
SILENT = {"kind": "silent", "interval": 1, "region": "north"}
KILL = {"kind": "kill_validators", "interval": 1, "validators": "alpha"}
OUTAGE = {"kind": "line_outage", "interval": 1, "region": "north", "line": 7}
PROFILE = {"start": "2035-07-01T00:00:00+02:00", "factors": [0.5, 1.1], "minutes": 30}
UNIT, COST = Resource("G", "a", 0.0, 90.0), CostRow("G", polynomial=(0.0, 10.0))


def case(folder: Path, begins: datetime, minutes: int, count: int) -> Path:
    """Write a case with two regions, and with `count` intervals of `minutes` minutes."""
    times = [(begins + timedelta(minutes=minutes * number)).isoformat() for number in range(count)]
    series = [SeriesRow(time, "demand", "b", 50.0) for time in times]
    return two_buses(folder, units=[UNIT], costs=[COST], demand_mw=50.0, series=series)


def test_intervals_need_not_make_whole_hours(tmp_path: Path) -> None:
    path = case(tmp_path, datetime(2020, 5, 1, tzinfo=UTC), minutes=15, count=6)
    market = market_of(Scenario(name="quarters", case=path, intervals=5), read_case(path))
    assert [interval.duration_s for interval in market.intervals] == [900] * 5
    assert {name: len(plan.intervals) for name, plan in market.plans.items()} == {"north": 5, "south": 5}


def test_the_place_of_a_region_is_the_mean_of_its_buses(tmp_path: Path) -> None:
    path = case(tmp_path, datetime(2020, 5, 1, tzinfo=UTC), minutes=60, count=1)
    read = read_case(path)
    buses = (*read.grid.buses, Bus("c", area="north"), Bus("d", area="north"))
    at = ((50.0, 6.0), (None, None), (52.0, 9.0), (None, 7.0))
    placed = [replace(bus, latitude_deg=lat, longitude_deg=lon) for bus, (lat, lon) in zip(buses, at, strict=True)]
    branches = [*read.grid.branches, *(Branch(bus, "a", bus, 0.0, 0.1) for bus in "cd")]
    grid = replace(read.grid, buses=tuple(placed), branches=tuple(branches))
    market = market_of(Scenario(name="map", case=path), replace(read, grid=grid))
    assert market.places == {"north": (51.0, 7.5)}


@pytest.mark.slow
def test_a_prepared_run_leaves_no_settings_of_devices_in_memory(tmp_path: Path) -> None:
    def count() -> int:
        return sum(type(one) is DeviceSettings for one in gc.get_objects())

    path, before = case(tmp_path / "case", datetime(2030, 5, 1, tzinfo=UTC), minutes=60, count=1), count()
    prepare(Scenario(name="lean", case=path, devices=Devices(meters=4)), RunFolder(tmp_path / "run"), resume=False)
    assert count() <= before


@pytest.mark.slow
@pytest.mark.parametrize("year", [1985, 2035, 2100])
def test_chains_accept_readings_of_a_case_that_is_years_away(tmp_path: Path, year: int) -> None:
    """Regression: a case in the future, by the machine's clock, was refused."""
    path = case(tmp_path / "case", datetime(year, 5, 1, tzinfo=UTC), minutes=60, count=1)
    run = prepare(Scenario(name="far", case=path, devices=Devices(meters=4)), RunFolder(tmp_path / "run"), resume=False)
    genesis = json.loads((run.folder.home("alpha") / "chains" / "north" / "genesis.json").read_bytes())
    rules = ReadingRules(
        **{name: int(value) for name, value in genesis["parameters"].items() if name in READING_LIMITS}
    )
    interval = run.intervals[0]
    check_times(Column("m", interval.start_s, interval.duration_s, 0, (0,), (0,)), rules, int(time.time()))


def test_too_many_silent_regions_are_refused(tmp_path: Path) -> None:
    path = case(tmp_path / "case", datetime(2020, 5, 1, tzinfo=UTC), minutes=60, count=3)
    silent = Fault(kind=FaultKind.SILENT, interval=1, region="south")
    folder = RunFolder(tmp_path / "run")
    with pytest.raises(ConfigurationError, match="only 1 of 2 regions take part in interval 1"):
        prepare(Scenario(name="silence", case=path, faults=(silent,)), folder, resume=False)
    assert not folder.path.exists()


def test_an_address_of_another_machine_is_refused_before_anything_is_written(tmp_path: Path) -> None:
    """Regression: the error did not name the key, and left a folder that could not be used again."""
    path = case(tmp_path / "case", datetime(2020, 5, 1, tzinfo=UTC), minutes=60, count=1)
    folder = RunFolder(tmp_path / "run")
    with pytest.raises(ConfigurationError, match=r"cluster.host 192.0.2.1: .*; give an address of this machine"):
        prepare(Scenario(name="far", case=path, cluster=Cluster(host="192.0.2.1")), folder, resume=False)
    assert not folder.path.exists()


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        ({"batteries": [BATTERY]}, "batteries[0].bus: there is no bus 309 in CASE; use a, b"),
        ({"intervals": 5}, "intervals: 5 is more than the 3 intervals of CASE; give at most 3"),
        ({"faults": [SILENT | {"interval": 3}]}, "faults[0].interval: 3 is after the last interval, which is 2"),
        ({"faults": [SILENT | {"region": "nord"}]}, "faults[0].region: there is no region nord; did you mean north?"),
        ({"faults": [KILL | {"validators": "alfa"}]}, "faults[0].validators: there is no organization alfa; did you"),
        ({"faults": [KILL, OUTAGE]}, "faults[1].line: region north has no line 7; use 1"),
        ({"load_profile": PROFILE}, "`load_profile` does not work with the series of CASE"),
    ],
)
def test_a_scenario_with_unknown_elements_is_refused(tmp_path: Path, changes: dict[str, object], message: str) -> None:
    """Regression: a fault after the last interval was ignored, and so were intervals that the case does not have."""
    path = case(tmp_path / "case", datetime(2020, 5, 1, tzinfo=UTC), minutes=60, count=3)
    folder = RunFolder(tmp_path / "run")
    with pytest.raises(ConfigurationError) as refused:
        prepare(Scenario.model_validate({"name": "wrong", "case": path, **changes}), folder, resume=False)
    assert str(refused.value).startswith(message.replace("CASE", str(path)))
    assert not folder.path.exists()


def test_a_load_profile_makes_the_intervals_of_a_case_without_series() -> None:
    scenario = Scenario.model_validate({"name": "pjm", "case": pglib("5_pjm"), "load_profile": PROFILE})
    market = market_of(scenario, read_case(scenario.case))
    assert [interval.time for interval in market.intervals] == [
        "2035-07-01T00:00:00+02:00",
        "2035-07-01T00:30:00+02:00",
    ]
    assert [interval.demand_mw["2"] for interval in market.intervals] == [150.0, 330.0]
    assert market.intervals[0].duration_s == 1800


def test_a_load_profile_of_one_interval_has_its_length() -> None:
    """Regression: a single interval took an hour, whatever the value of `minutes` was."""
    profile = PROFILE | {"factors": [1.0], "minutes": 15}
    scenario = Scenario.model_validate({"name": "pjm", "case": pglib("5_pjm"), "load_profile": profile})
    assert [interval.duration_s for interval in market_of(scenario, read_case(scenario.case)).intervals] == [900]


def test_two_faults_of_the_same_tie_line_meter_are_refused(tmp_path: Path) -> None:
    """Regression: the first fault was ignored."""
    path = case(tmp_path / "case", datetime(2020, 5, 1, tzinfo=UTC), minutes=60, count=3)
    line, kind = read_case(path).grid.branches[0].id, FaultKind.SLOW_TIE_METER
    faults = tuple(Fault(kind=kind, interval=at, region="south", line=line, factor=0.5) for at in (0, 2))
    with pytest.raises(ConfigurationError, match="south has two `slow_tie_meter` faults on one line"):
        prepare(Scenario(name="twice", case=path, faults=faults), RunFolder(tmp_path / "run"), resume=False)


@pytest.mark.slow
def test_a_partial_pace_has_the_default_delay_of_scenarios(tmp_path: Path) -> None:
    path = case(tmp_path, datetime(2020, 5, 1, tzinfo=UTC), minutes=60, count=1)
    keys = {"name": "partial", "case": path, "hub_pace": {"block_transactions": 50}}
    partial = Scenario.model_validate(keys | {"pace": {"heartbeat_ms": 300}})
    assert (partial.pace.delay_ms, partial.pace.heartbeat_ms, partial.hub_pace.delay_ms) == (200, 300, 200)
    assert partial.hub_pace.model_fields_set == {"block_transactions"}, "so its delay still grows with the case"
