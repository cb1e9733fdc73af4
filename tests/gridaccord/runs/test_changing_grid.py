"""A run on real nodes follows the series of its network. `couple` and PyPSA find the same cost in each hour."""

from __future__ import annotations

import csv
import shutil
from pathlib import Path
from typing import Any

import pytest

from gridaccord.scenario.cases import market_intervals
from gridaccord.studies.clearing.study import Settings, Study
from gridaccord.verification.verification import verify_record
from tests.gridaccord.runs.support import of_kind, run
from tests.gridaccord.support import ROOT, rows
from tests.support.run_records import read_run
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
organizations: 1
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


def add_island(network: Any, case: Path, time: str) -> None:
    """Add the grid of an hour. It comes straight from the files, without GridAccord's readers."""
    now = {
        (row["element"], row["id"]): float(row["value_mw"]) for row in rows(case / "series.csv") if row["time"] == time
    }
    costs = {row["unit"]: float(row["c1"]) for row in rows(case / "cost_polynomials.csv")}
    buses = rows(case / "buses.csv")
    units = rows(case / "units.csv")
    lines = [row for row in rows(case / "branches.csv") if now.get(("branch_in_service", row["id"]), 1)]

    def names(table: list[dict[str, str]], column: str = "id") -> list[str]:
        return [f"{row[column]} {time}" for row in table]

    def values(table: list[dict[str, str]], element: str, column: str) -> list[float]:
        return [float(now.get((element, row["id"]), row[column])) for row in table]

    network.add("Bus", names(buses))
    network.add("Load", names(buses), bus=names(buses), p_set=[now.get(("demand", row["id"]), 0) for row in buses])
    network.add(
        "Generator",
        names(units),
        bus=names(units, "bus"),
        p_nom=values(units, "available", "max_mw"),
        marginal_cost=[costs.get(row["id"], 0) for row in units],
    )
    network.add(
        "Line",
        names(lines),
        bus0=names(lines, "from_bus"),
        bus1=names(lines, "to_bus"),
        x=values(lines, "reactance", "reactance_pu"),
        s_nom=values(lines, "rating", "rating_a_mw"),
    )


def costs_in_pypsa(case: Path, times: list[str]) -> list[float]:
    """Return the cost of each hour. The hours are islands of one network, because PyPSA builds each program slowly."""
    network = network_at()
    for time in times:
        add_island(network, case, time)
    optimum(network)
    costs = network.generators_t.p.iloc[0] * network.generators.marginal_cost
    return [costs.filter(like=time).sum() for time in times]


@pytest.mark.heavy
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
    assert costs == pytest.approx(costs_in_pypsa(whole, [hour.time for hour in hours]), rel=1e-6)
    study = Study(constant, Settings(convention="matpower"))
    for cost, hour in zip(costs, market_intervals(constant, "constant"), strict=True):
        assert cost != pytest.approx(study.couple(hour).objective, rel=1e-3), "each change matters"
