"""A run on real nodes follows the series of its network. `couple` and PyPSA find the same cost in each hour."""

from __future__ import annotations

import csv
import shutil
from pathlib import Path

import pytest

from gridaccord.runs.results.checks.verification import verify_record
from gridaccord.runs.results.collect import read_run
from gridaccord.scenario.cases import market_intervals
from gridaccord.studies.clearing.study import Settings, Study
from tests.gridaccord.runs.runner.support import of_kind, run
from tests.gridaccord.support import ROOT, rows
from tests.topology.pypsa.support import WITHOUT_ADVICE, network_at, optimum
from topology.case_files import read_case

pytestmark = pytest.mark.slow

SERIES = {
    ("rating", "1"): (120, 220, 220, 220, 220, 220),
    ("rating", "5"): (50, 20, 90, 50, 50, 50),
    ("rating", "4"): (70, 70, 110, 70, 70, 70),
    ("reactance", "3"): (0.1, 0.1, 0.1, 0.02, 0.1, 0.1),
    ("branch_in_service", "1"): (1, 1, 1, 1, 0, 1),
    ("branch_in_service", "2"): (1, 1, 1, 1, 0, 1),
    ("branch_in_service", "7"): (0, 0, 0, 0, 0, 1),
}
"""In hour 4, the harbour is an island. In hour 5, a new line replaces line 6, which a fault takes out of service."""
SCENARIO = """name: changing
case: grid
convention: matpower
devices: {meters: 30, flexible_share: 0}
market: {step_s: 120}
pace: {delay_ms: 2000, heartbeat_ms: 1000}
hub_pace: {delay_ms: 2000, heartbeat_ms: 1000}
faults: [{kind: line_outage, interval: 5, region: valley, line: 6}]
"""


def write_case(case: Path, series: dict[tuple[str, str], tuple[float, ...]]) -> Path:
    shutil.copytree(ROOT / "examples/five_buses/grid", case)
    header, *lines = (case / "branches.csv").read_text().splitlines()
    lines = [f"{header},in_service", *(f"{line},true" for line in lines), "7,town,ridge,0.01,0.3,4,false"]
    (case / "branches.csv").write_text("\n".join(lines))
    times = sorted({row["time"] for row in rows(case / "series.csv")})
    with (case / "series.csv").open("a", newline="") as file:
        added = (
            (time, *key, value) for key, values in series.items() for time, value in zip(times, values, strict=True)
        )
        csv.writer(file, lineterminator="\n").writerows(added)
    return case


def cost_in_pypsa(case: Path, time: str) -> float:
    """Return the cost of an hour. The network comes straight from the files, without GridAccord's readers."""
    now = {
        (row["element"], row["id"]): float(row["value_mw"]) for row in rows(case / "series.csv") if row["time"] == time
    }
    network, costs = network_at(), {row["unit"]: float(row["c1"]) for row in rows(case / "cost_polynomials.csv")}
    for bus in (row["id"] for row in rows(case / "buses.csv")):
        network.add("Bus", bus)
        network.add("Load", bus, bus=bus, p_set=now.get(("demand", bus), 0))
    for row in rows(case / "units.csv"):
        most_mw = now.get(("available", row["id"]), float(row["max_mw"]))
        network.add("Generator", row["id"], bus=row["bus"], p_nom=most_mw, marginal_cost=costs.get(row["id"], 0))
    for row in rows(case / "branches.csv"):
        if now.get(("branch_in_service", name := row["id"]), 1):
            x, s_nom = now.get(("reactance", name), row["reactance_pu"]), now.get(("rating", name), row["rating_a_mw"])
            network.add("Line", name, bus0=row["from_bus"], bus1=row["to_bus"], x=float(x), s_nom=float(s_nom))
    return optimum(network)


@WITHOUT_ADVICE
def test_a_run_follows_ratings_outages_an_island_and_a_new_line(tmp_path: Path) -> None:
    write_case(tmp_path / "grid", SERIES)
    (tmp_path / "day.yaml").write_text(SCENARIO)
    log = run(tmp_path / "day.yaml", tmp_path / "run", "--in-process", "--ac")
    assert [one["alone"] for one in of_kind(log, "interval_ended")] == [[]] * 6
    record = read_run(tmp_path / "run")
    assert verify_record(record).passed
    costs = [one.agreement.agreed.objective_micro_per_h / 10**6 for one in record.hub.ended if one.agreement]

    whole = write_case(tmp_path / "whole", SERIES | {("branch_in_service", "6"): (1, 1, 1, 1, 1, 0)})
    case, constant = read_case(whole), read_case(ROOT / "examples/five_buses/grid")
    hours, study = market_intervals(case, "whole"), Study(case, Settings(convention="matpower"))
    assert costs == pytest.approx([study.couple(hour).objective for hour in hours], rel=1e-6)
    assert costs == pytest.approx([cost_in_pypsa(whole, hour.time) for hour in hours], rel=1e-6)
    study = Study(constant, Settings(convention="matpower"))
    for cost, hour in zip(costs, market_intervals(constant, "constant"), strict=True):
        assert cost != pytest.approx(study.couple(hour).objective, rel=1e-3), "each change matters"
