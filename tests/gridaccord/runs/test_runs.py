"""Small runs in one process and on Ray: they have the same results, and survive faults and interruptions."""

from __future__ import annotations

import json
import shutil
import sys
from collections import Counter
from pathlib import Path
from typing import Any

import pytest

from gridaccord.audit.run_ledgers import ChainFile
from gridaccord.results.collect import RunRecord
from gridaccord.results.table_files import FOLDER, read_tables
from gridaccord.verification.market import MarketChecks
from tests.actors.cluster.ray_nodes import descendants, end, title, wait
from tests.gridaccord.runs.support import (
    METERS,
    PATIENT,
    WITHIN_S,
    convicted,
    events,
    of_kind,
    run,
    scenario_file,
    start_run,
)
from tests.gridaccord.support import ROOT, gridaccord
from tests.support.run_records import read_run

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(sys.platform != "linux", reason="finds the processes of a run in /proc"),
]
Readings = list[tuple[str, int, int, int, int, int]]


def readings(chain: ChainFile) -> Readings:
    """Return all readings in a region's ledger, in a fixed order."""
    with chain.reading() as connection:
        columns = "device, start_s, version, duration_s, clock_ms, register_wh"
        return connection.execute(f"SELECT {columns} FROM readings ORDER BY device, start_s, version").fetchall()


def objectives(record: RunRecord) -> list[int]:
    """Return the objectives of all agreements in micro-units per hour."""
    return [one.agreement.agreed.objective_micro_per_h for one in record.hub.ended if one.agreement is not None]


def state(folder: Path) -> str:
    """Return the state of a run from its manifest."""
    found: str = json.loads((folder / "manifest.json").read_text(encoding="utf-8"))["state"]
    return found


def learning_scenario(folder: Path, **changes: object) -> Path:
    """Write a scenario whose units and stores remember the interval before."""
    strategy = {"units": ["G", "H"], "class": "learner:Learner", "parameters": {"mark_ups": [7, 3], "epsilon": 0.5}}
    shutil.copy(ROOT / "examples/strategies/learner.py", folder)
    vehicle = {"name": "bus", "bus": "b", "power_mw": 2, "energy_mwh": 4, "used_mwh": 3, "arrives": 18, "leaves": 1}
    return scenario_file(folder, intervals=2, strategies=[strategy], vehicles=[vehicle], market=PATIENT, **changes)


@pytest.fixture(scope="module")
def ray_run(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return a run on Ray in which validators and a fleet are killed."""
    folder = tmp_path_factory.mktemp("ray")
    faults = [
        {"kind": "kill_validators", "interval": 0, "validators": "bravo"},
        {"kind": "kill_fleet", "interval": 1, "region": "south"},
    ]
    # Each interval begins by telling every node its delays. The run therefore cannot end before bravo is back.
    run(learning_scenario(folder, faults=faults, cluster={"delay_ms": 1}), folder / "run", "--json")
    return folder / "run"


@pytest.mark.processes(ci="ray")
def test_offers_and_readings_on_ray_equal_those_in_one_process(ray_run: Path, tmp_path: Path) -> None:
    assert len(of_kind(run(learning_scenario(tmp_path), tmp_path / "one", "--in-process"), "interval_ended")) == 2
    local, on_ray = read_run(tmp_path / "one"), read_run(ray_run)
    for one, other in zip(local.regions, on_ray.regions, strict=True):
        assert one.name == other.name
        assert len(one.offers) == 2
        assert one.offers == other.offers
    offered = {
        step.price_micro_per_mwh for curves in local.regions[0].offers.values() for step in curves["unit-G"].steps
    }
    assert offered <= {17_000_000, 13_000_000}, "the cost of 10 and one of the mark-ups"
    dispatch = read_tables(ray_run / FOLDER)["dispatch"].to_pylist()
    for row in (row for row in dispatch if row["resource"] == "unit-G"):
        assert row["profit_eur_per_h"] == pytest.approx((row["lmp_eur_per_mwh"] - 10) * row["power_mw"])
    for one_chain, other_chain in zip(local.folder.regions, on_ray.folder.regions, strict=True):
        assert readings(one_chain) == readings(other_chain)
    assert sum(len(readings(chain)) for chain in local.folder.regions) == METERS * 3
    assert len(objectives(local)) == 2
    assert objectives(local) == pytest.approx(objectives(on_ray), rel=1e-6)


@pytest.mark.processes(ci="ray")
def test_a_run_continues_while_actors_are_killed(ray_run: Path) -> None:
    log = events(ray_run)
    assert isinstance(json.loads(ray_run.with_suffix(".out").read_text(encoding="utf-8")), dict), (
        "there is more than one JSON object"
    )
    finished = of_kind(log, "interval_ended")
    assert [(one["number"], one["alone"]) for one in finished] == [(0, []), (1, [])]
    assert [(one["fault"], one["target"], one["number"]) for one in of_kind(log, "fault")] == [
        ("kill_validators", "bravo", 0),
        ("kill_fleet", "south", 1),
    ]
    assert not of_kind(log, "refused_readings")
    assert sum(one["readings"] for one in finished) == METERS * 3, "a reading at the start and one after each interval"
    opened = Counter(json.loads(line)["event"] for line in (ray_run / "logs/bravo.log").read_text().splitlines())
    assert opened["opened"] == 2 * 3, "each of its chains once more"
    assert state(ray_run) == "complete"


@pytest.mark.heavy
def test_an_organization_that_equivocates_and_a_region_that_is_silent_stop_nobody(tmp_path: Path) -> None:
    faults = [
        {"kind": "silent", "interval": 1, "region": "south"},
        {"kind": "byzantine", "interval": 1, "validators": "delta"},
    ]
    scenario = scenario_file(tmp_path, intervals=3, west=True, faults=faults, market={"step_s": 5})
    log = run(scenario, tmp_path / "run", "--in-process")
    finished = of_kind(log, "interval_ended")
    assert [(one["number"], one["alone"]) for one in finished] == [(0, []), (1, ["south"]), (2, [])]
    assert [(one["fault"], one["target"], one["number"]) for one in of_kind(log, "fault")] == [
        ("silent", "south", 1),
        ("byzantine", "delta", 1),
    ]
    assert [one["number"] for one in of_kind(log, "recovered", fault="silent")] == [2]
    assert not of_kind(log, "refused_readings")
    assert sum(one["readings"] for one in finished) == METERS * 4
    assert convicted(tmp_path / "run") == {"delta"}


@pytest.mark.heavy
def test_a_region_is_an_island_for_an_interval_and_still_coupled(tmp_path: Path) -> None:
    faults = [{"kind": "islanded", "interval": 1, "region": "south"}]
    log = run(scenario_file(tmp_path, intervals=3, organizations=1, faults=faults), tmp_path / "run", "--in-process")
    assert [one["alone"] for one in of_kind(log, "interval_ended")] == [[], [], []]
    assert [one["number"] for one in of_kind(log, "fault", fault="islanded")] == [1]
    assert [one["number"] for one in of_kind(log, "recovered", fault="islanded")] == [2]
    record = read_run(tmp_path / "run")
    assert [len(ended.ties_out) for ended in record.hub.ended] == [0, 1, 0]
    checks = MarketChecks(record)
    checks.run()
    assert [failure for check in checks.checks for failure in check.failures] == []
    agreed = [one.agreement.agreed for one in record.hub.ended if one.agreement is not None]
    assert [any(item.amount for item in one.regions) for one in agreed] == [True, False, True]
    _check_costs(tmp_path / "run")


def _check_costs(folder: Path) -> None:
    """Check that production cost is that of the two units, and that stored energy has the price of its bus."""
    cheap, expensive, one_way = 10.0, 40.0, 0.949
    tables = read_tables(folder / FOLDER)
    power: dict[object, dict[str, float]] = {}
    for row in tables["dispatch"].to_pylist():
        power.setdefault(row["interval"], {})[row["resource"]] = row["power_mw"]
    for row in tables["intervals"].to_pylist():
        mw = power[row["interval"]]
        assert row["production_cost_eur_per_h"] == pytest.approx(cheap * mw["unit-G"] + expensive * mw["unit-H"])
        stored = mw["battery-hill"]
        gained_mw = -stored * one_way if stored < 0 else -stored / one_way
        assert row["stored_value_eur_per_h"] == pytest.approx(gained_mw * expensive * one_way, abs=1e-3)
    assert any(mw["battery-hill"] for mw in power.values()), "the battery was never used"


@pytest.mark.heavy
def test_a_region_returns_after_silence_and_after_an_outage_while_meters_lie(tmp_path: Path) -> None:
    faults = [
        {"kind": "silent", "interval": 2, "intervals": 2, "region": "south"},
        {"kind": "silent", "interval": 1, "region": "south"},
        {"kind": "islanded", "interval": 5, "intervals": 3, "region": "south"},
        {"kind": "lying_meters", "interval": 1, "intervals": 7, "share": 0.01},
    ]
    scenario = scenario_file(
        tmp_path, intervals=9, west=True, organizations=1, faults=faults, devices={"meters": 400}, market={"step_s": 5}
    )
    log = run(scenario, tmp_path / "run", "--in-process", "--json")
    finished = of_kind(log, "interval_ended")
    assert [one["alone"] for one in finished] == [[], *[["south"]] * 3, *[[]] * 5]
    record = read_run(tmp_path / "run")
    assert [len(ended.ties_out) for ended in record.hub.ended] == [*[0] * 5, *[2] * 3, 0]
    recovered = {(one["fault"], one["number"]) for one in of_kind(log, "recovered")}
    assert recovered == {("silent", 2), ("silent", 4), ("islanded", 8), ("lying_meters", 8)}
    liars = {one["device"] for one in of_kind(log, "refused_readings")}
    assert 1 <= len(liars) <= 8, "one in a hundred"
    printed = json.loads((tmp_path / "run.out").read_text(encoding="utf-8"))
    assert printed["verified"], "a payment or a bill is lost"
    assert printed["failures"] == []


def logged_misfits(folder: Path) -> set[tuple[str, str, str | None]]:
    """Return the region, place and blame of the misfits that validators have found during a run."""
    lines = [line for log in (folder / "logs").glob("*.log") for line in log.read_text(encoding="utf-8").splitlines()]
    found = [json.loads(line) for line in lines if "meters do not fit" in line]
    return {(one["region"], one["place"], one["blame"]) for one in found}


@pytest.mark.heavy
@pytest.mark.parametrize(("overlap", "hours"), [(False, 6), (True, 7)])
def test_a_run_names_the_bus_whose_meters_show_half_and_bills_the_missing_energy(overlap, hours, tmp_path):
    """With an overlap, the readings of the fourth hour are due one gate later."""
    faults = [{"kind": "slow_meters", "interval": 0, "intervals": hours, "share": 1, "factor": 0.5}]
    market = {"suspects": {"period_s": 4 * 3600, "losses_per_mille": 0}}
    scenario = scenario_file(
        tmp_path, intervals=hours, overlap=overlap, organizations=4 if overlap else 1, faults=faults, market=market
    )
    log = run(scenario, tmp_path / "run", "--in-process", "--json")
    assert of_kind(log, "refused_readings") == []
    assert json.loads((tmp_path / "run.out").read_text(encoding="utf-8"))["failures"] == []
    tables = read_tables(tmp_path / "run" / FOLDER)
    assert tables["misfits"]["place"].to_pylist() == ["load-b.feeder"] * hours
    assert ("south", "load-b.feeder", None) in logged_misfits(tmp_path / "run")
    (suspect,) = tables["suspects"].to_pylist()
    assert (suspect["region"], suspect["bus"], suspect["device"]) == ("south", "b", None)
    assert suspect["missing_share"] == pytest.approx(0.5, abs=0.01)
    bills = [row for row in tables["bills"].to_pylist() if row["resource"] == "load-b"]
    shares = [row["metered_mwh"] / row["scheduled_mwh"] for row in bills]
    assert shares == pytest.approx([*[0.5] * (hours - 1), 1]), (
        "suspected after four hours, and billed from the next gate on"
    )
    assert [row["substituted"] for row in bills] == [*[False] * (hours - 1), True]
    assert suspect["billed_from"] == bills[-1]["interval"]
    assert {row["score"] for row in tables["scores"].to_pylist() if row["region"] == "north"} == {1000}


@pytest.mark.heavy
def test_neighbours_notice_false_bills_but_only_the_regions_ledger_names_them(tmp_path: Path) -> None:
    faults = [{"kind": "false_bills", "interval": 0, "region": "south", "factor": 0.5}]
    run(scenario_file(tmp_path, intervals=2, faults=faults), tmp_path / "run", "--in-process", "--json", code=1)
    printed = json.loads((tmp_path / "run.out").read_text(encoding="utf-8"))
    found = {name: check["failures"] for name, check in printed["checks"].items() if check["failures"]}
    assert found == {"metered_energy": 2}
    chains = tmp_path / "run" / "consortium" / "alpha" / "chains"
    south, *others = (gridaccord("audit", chains / name) for name in ("south", "north", "hub"))
    assert south.code == 1
    assert "region south, load-b: off by" in south.err
    assert [one.code for one in others] == [0, 0]
    tables = read_tables(tmp_path / "run" / FOLDER)
    misfits, billed = tables["misfits"].to_pylist(), tables["bills"].to_pylist()
    assert {(row["region"], row["place"]) for row in misfits} == {("south", "bills")}
    half_mwh = -next(row["metered_mwh"] for row in billed if row["resource"] == "load-b")
    assert misfits[0]["missing_mwh"] == pytest.approx(half_mwh)
    assert any("bills do not fit" in log.read_text(encoding="utf-8") for log in (tmp_path / "run/logs").glob("*.log"))


@pytest.mark.heavy
def test_regions_trade_over_the_other_tie_line_during_an_outage_while_its_meter_lies(tmp_path: Path) -> None:
    slow = {"kind": "slow_tie_meter", "interval": 0, "intervals": 2, "region": "south", "line": "1", "factor": 0.5}
    faults = [{"kind": "line_outage", "interval": 1, "region": "south", "line": "3"}, slow]
    scenario = scenario_file(tmp_path, intervals=3, parallel=True, faults=faults)
    log = run(scenario, tmp_path / "run", "--in-process")
    assert [one["alone"] for one in of_kind(log, "interval_ended")] == [[], [], []]
    areas = read_tables(tmp_path / "run" / FOLDER)["regions"].to_pylist()
    shown = [price for one in of_kind(log, "interval_ended") for price in one["prices_per_mwh"].values()]
    assert shown == [row["lmp_weighted_eur_per_mwh"] for row in areas], "progress and report show the same prices"
    assert [(one["target"], one["number"]) for one in of_kind(log, "fault", fault="line_outage")] == [("3", 1)]
    ties = read_tables(tmp_path / "run" / FOLDER)["tie_lines"].to_pylist()
    disputed = [row for row in ties if row["disputed"]]
    assert [(row["branch"], row["suspect"]) for row in disputed] == [("1", "south")] * 2
    assert {("north", "tie-1", "other end"), ("south", "tie-1", "own end")} <= logged_misfits(tmp_path / "run")
    assert [row["metered_to_mwh"] / row["metered_from_mwh"] for row in disputed] == pytest.approx([0.5, 0.5])
    assert [one["number"] for one in of_kind(log, "recovered", fault="line_outage")] == [2]
    record = read_run(tmp_path / "run")
    assert [tuple(ended.ties_out) for ended in record.hub.ended] == [(), ("tie-3",), ()]
    checks = MarketChecks(record)
    checks.run()
    assert [failure for check in checks.checks for failure in check.failures] == []
    agreed = [one.agreement.agreed for one in record.hub.ended if one.agreement is not None]
    assert all(any(item.amount for item in one.regions) for one in agreed), (
        "the regions did not trade over the other line"
    )


def test_an_outage_of_another_regions_line_is_refused_before_anything_starts(tmp_path: Path) -> None:
    faults = [{"kind": "line_outage", "interval": 1, "region": "north", "line": "2"}]
    ran = gridaccord("run", scenario_file(tmp_path, intervals=2, west=True, faults=faults), "-o", tmp_path / "run")
    assert ran.code != 0
    assert "faults[0].line: region north has no line 2; use 1" in " ".join(ran.err.split())
    assert not (tmp_path / "run").exists()


@pytest.mark.processes(ci="resume")
def test_an_interrupted_run_continues_where_it_was(tmp_path: Path) -> None:
    # On the wall clock, the run cannot end before it is killed.
    scenario = scenario_file(tmp_path, intervals=3, organizations=1, clock="wall", interval_s=3)
    folder = tmp_path / "run"
    first = start_run(scenario, folder)
    started: list[int] = []
    try:
        wait(lambda: of_kind(events(folder), "interval_ended") or first.poll() is not None, "an interval", WITHIN_S)
        assert first.poll() is None, folder.with_suffix(".err").read_text()
        started = descendants(first.pid)
        assert any("ValidatorHost" in title(one) for one in started)
        end(first.pid)
        first.wait()
    finally:
        # Some processes of Ray keep running after the driver was killed.
        for one in (*started, first.pid):
            end(one)
    assert state(folder) == "running"
    log = run(scenario, folder, "--resume")
    _check_resumed(log)
    record = read_run(folder)
    assert len(record.outcomes) == 3
    assert sum(len(readings(chain)) for chain in record.folder.regions) == METERS * 4
    assert state(folder) == "complete"


def _check_resumed(log: list[dict[str, Any]]) -> None:
    assert len(of_kind(log, "run_started")) == 2
    numbers = [one["number"] for one in of_kind(log, "interval_ended")]
    assert sorted(set(numbers)) == [0, 1, 2]
    assert numbers == sorted(numbers)
    assert numbers.count(0) == 1, "a finished interval ran again"
    assert len(of_kind(log, "run_ended")) == 1
