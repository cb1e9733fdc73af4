"""The example with five carriers runs with faults, and the store of the Python guide runs on Ray."""

from __future__ import annotations

import json
import shutil
from collections import defaultdict
from pathlib import Path

import pytest

from gridaccord.results.table_files import FOLDER, read_tables
from gridaccord.scenario.cases import market_intervals
from gridaccord.scenario.faults import Fault, FaultKind
from gridaccord.scenario.reading import read_scenario
from gridaccord.scenario.sections import Market
from gridaccord.studies.clearing.study import Settings, Study
from gridaccord.studies.sweep import combinations
from gridaccord.studies.sweep.market_day import run_day
from tests.gridaccord.runs.support import run
from tests.gridaccord.support import ROOT
from tests.gridaccord.test_report import Shown, in_a_browser, opened
from tests.support.operations import operations
from topology.case_files import read_case

pytestmark = pytest.mark.slow


@in_a_browser
def test_five_carriers_are_traded_although_a_meter_is_slow_and_a_region_silent(tmp_path: Path) -> None:
    slow = Fault(kind=FaultKind.SLOW_TIE_METER, interval=0, region="valley", line="heat-main", factor=0.5)
    faults = slow, Fault(kind=FaultKind.SILENT, interval=1, region="city")
    changes = {"intervals": 2, "faults": faults, "market": Market(fallback="held")}
    scenario = read_scenario(ROOT / "examples/five_carriers/winter.yaml").model_copy(update=changes)
    (tmp_path / "scenario.yaml").write_text(scenario.resolved, encoding="utf-8")
    run(tmp_path / "scenario.yaml", tmp_path / "run", "--json", "--in-process")
    assert json.loads((tmp_path / "run.out").read_text(encoding="utf-8"))["verified"]
    tables = {name: table.to_pylist() for name, table in read_tables(tmp_path / "run" / FOLDER).items()}
    # Only an electric grid without converters can tell which end is wrong, so nobody is accused.
    (disputed,) = (row for row in tables["tie_lines"] if row["disputed"])
    assert (disputed["branch"], disputed["suspect"]) == ("heat-main", None)
    assert {"unit-offshore", "unit-digester", "unit-wood"} <= {
        row["resource"] for row in tables["certificates_of_origin"]
    }
    left_mw = defaultdict[str, float](float)
    for row in tables["balances"]:
        left_mw[row["carrier"]] += row["power_mw"]
    # The silent city keeps its export, of which the town and the valley can use 47.5 and 83 MW in the second hour.
    held_mw = 52.219286 + 83.2
    balanced = dict.fromkeys(("gas", "heat", "cold", "water"), 0)
    assert left_mw == pytest.approx(balanced | {"electricity": held_mw - 47.5 - 83}, abs=1e-4)
    water = next(row for row in tables["carriers"] if row["carrier"] == "water")
    assert water["price_eur_per_unit"] == pytest.approx((1 + 50) / 250), "wind power and desalination, per m3"

    text, complaints = opened(tmp_path / "run" / "report.html", tmp_path / "profile")
    shown, case = Shown(text).figures, read_case(scenario.case)
    assert complaints == []
    burnt_mwh = sum(row["metered_mwh"] for row in tables["bills"] if row["resource"] == "converter-boiler")
    assert float(shown["flow/gas/boiler"]) == pytest.approx(burnt_mwh)
    assert float(shown["flow/boiler/heat"]) == pytest.approx(0.92 * burnt_mwh)
    nothing, carriers, regions, both = (float(shown[f"coupling/{way}"]) for way in range(4))
    assert both < min(carriers, regions) <= max(carriers, regions) < nothing
    study = Study(case, Settings())
    assert both == pytest.approx(sum(study.couple(one).objective for one in market_intervals(case, "")[:2]))


@pytest.mark.heavy
def test_outages_and_islanding_stop_pipelines_and_mains(tmp_path: Path) -> None:
    aqueduct = Fault(kind=FaultKind.LINE_OUTAGE, interval=1, region="city", line="aqueduct")
    island = Fault(kind=FaultKind.ISLANDED, interval=2, region="valley")
    changes = {"intervals": 3, "organizations": ("alpha",), "faults": (aqueduct, island)}
    scenario = read_scenario(ROOT / "examples/five_carriers/winter.yaml").model_copy(update=changes)
    (tmp_path / "scenario.yaml").write_text(scenario.resolved, encoding="utf-8")
    run(tmp_path / "scenario.yaml", tmp_path / "run", "--json", "--in-process")
    assert json.loads((tmp_path / "run.out").read_text(encoding="utf-8"))["verified"]
    tables, flows = read_tables(tmp_path / "run" / FOLDER), defaultdict[str, list[bool]](list)
    for row in tables["dispatch"].to_pylist():
        flows[row["resource"]].append(row["power_mw"] > 0.001)
    assert flows["converter-aqueduct:losses"] == [True, False, True]
    assert flows["converter-valley-pipeline:losses"] == [True, True, False]
    main = [row["flow_mw"] for row in tables["tie_lines"].to_pylist() if row["branch"] == "heat-main"]
    assert list(map(bool, main)) == [True, True, False]


@pytest.mark.processes
def test_the_own_store_of_the_guide_acts_on_ray_as_in_memory_and_reports_run_none_of_its_code(tmp_path: Path) -> None:
    page = (ROOT / "docs/guides/python.md").read_text(encoding="utf-8")
    for name in ("freezer.py", "bidding.py", "cold.yaml"):
        (tmp_path / name).write_text(page.split(f"# {name}\n")[1].split("```")[0], encoding="utf-8")
    with (tmp_path / "freezer.py").open("a", encoding="utf-8") as code:
        code.write(f"import os; assert not os.path.exists({str(tmp_path / 'run' / 'stores.json')!r})")
    grid = shutil.copytree(ROOT / "examples/five_buses/grid", tmp_path / "examples/five_buses/grid")
    (grid / "stores.csv").write_text("id,bus,max_mwh,charge_mw,discharge_mw\nold lake,town,9,3,3\n", encoding="utf-8")
    scenario = read_scenario(tmp_path / "cold.yaml")
    day = run_day(scenario, combinations.Study(foresight=False), read_case(scenario.case))
    run(tmp_path / "cold.yaml", tmp_path / "run")
    tables = read_tables(tmp_path / "run" / FOLDER)
    used = {row["resource"] for row in tables["dispatch"].to_pylist() if row["power_mw"]}
    assert {"storage-fish", "storage-old_lake-9aa8f8b5"} <= used
    in_memory = [one.production_cost for one in operations(day)]
    assert tables["intervals"]["production_cost_eur_per_h"].to_pylist() == pytest.approx(in_memory)
