"""The reference is complete: each key, fault, column and figure is there with its meaning."""

from __future__ import annotations

import csv
import re
import shutil
from pathlib import Path

import pytest

from coordinator.node.services.alerts import Kind
from docs.generators import json_keys, keys
from gridaccord.results.tables import AC_TABLES, DAY_AHEAD_TABLES, OPTIONAL_TABLES, PROOFS, TABLES
from gridaccord.scenario.faults import Fault, FaultKind
from tests.docs.pages import PAGES, ROOT
from tests.gridaccord.retail.invoices.priced import JANUARY, write_folder
from tests.gridaccord.support import gridaccord

GRID = ROOT / "examples" / "five_buses" / "grid"


def rows(page: str, heading: str) -> list[list[str]]:
    """Return the cells of the tables on a page whose first column has this heading."""
    found, inside = [], False
    for line in PAGES[page].read_text(encoding="utf-8").splitlines():
        cells = [cell.strip() for cell in re.split(r"(?<!\\)\|", line)[1:-1]]
        inside = bool(cells) and (inside or cells[0] == heading)
        if inside and cells[0] != heading and not cells[0].startswith("---"):
            found.append(cells)
    return found


def names(text: str) -> set[str]:
    """Return the words in backticks."""
    return set(re.findall(r"`([^`]+)`", text))


@pytest.mark.slow
def test_every_key_has_a_meaning() -> None:
    assert keys.undocumented() == [], "write a docstring below the field"


def test_keys_have_their_defaults() -> None:
    found = {key for key, _ in rows("reference/scenario", "Key")}
    assert {"`devices.meters: 3000`", "**`batteries[].power_mw`**", "`own_stores[].parameters: {}`"} <= found
    assert "`pace.delay_ms: 200`" in found, "the scenario's default, not that of all chains"
    repeated = dict(rows("reference/node", "Key"))["`chains[].pace`"]
    assert repeated == "As [`pace`](scenario.md), but with `delay_ms: 250`."


def test_every_column_of_a_run_has_a_meaning() -> None:
    tables = (*TABLES, *PROOFS, *AC_TABLES, *DAY_AHEAD_TABLES, *OPTIONAL_TABLES)
    assert all(column.meaning for table in tables for column in table.columns)


def test_every_fault_names_what_it_is_about() -> None:
    said = {
        row[0].strip("`"): [name.strip(" `") for name in row[1].split(",")]
        for row in rows("reference/scenario", "Kind")
    }
    assert list(said) == [kind.value for kind in FaultKind]
    values: dict[str, object] = {"validators": "alpha", "region": "1", "line": "24", "share": 0.1, "factor": 0.5}
    values |= {"organizations": ["alpha"], "delay_ms": 50, "resource": "load-101", "extra_mw": 8}
    for kind, targets in said.items():
        Fault.model_validate({"kind": kind, "interval": 1, **{target: values[target] for target in targets}})


def test_the_checks_of_a_run_are_there() -> None:
    text = (ROOT / "gridaccord" / "report" / "agreement.js").read_text(encoding="utf-8")
    known = re.findall(r"^  (\w+): ", text.partition("CHECK_MEANINGS")[2].partition("};")[0], re.MULTILINE)
    for page in ("reference/results", "gridaccord/verification/README"):
        assert sorted(known) == sorted(row[0].strip("`") for row in rows(page, "Check"))


def test_files_of_couple_have_the_columns_of_the_page(tmp_path: Path) -> None:
    assert gridaccord("couple", GRID, "--hours", "1", "--output", tmp_path / "out", "--quiet").code == 0
    for file, columns in rows("reference/results", "File"):
        with (tmp_path / "out" / file.strip("`")).open(encoding="utf-8") as stream:
            assert set(next(csv.reader(stream))) <= names(columns)


@pytest.mark.slow
def test_the_case_on_the_page_about_input(tmp_path: Path) -> None:
    for name, text in re.findall(r"^# (\w+\.csv)\n((?:\w.*\n)+)", PAGES["reference/input"].read_text("utf-8"), re.M):
        (tmp_path / name).write_text(text, encoding="utf-8")
    (scenario,) = gridaccord("couple", tmp_path, "--json").json["scenarios"]
    # The line lets hydro give 60 of 80 MW. In the second hour, hydro has only 40 of 70 MW.
    assert scenario["production_cost"] == pytest.approx((60 * 10 + 20 * 70) + (40 * 10 + 30 * 70))


def declared(name: str) -> set[str]:
    """Return the keys of a kind of JSON object, as the manual lists them."""
    return {key for group in json_keys.KEYS[name] for key in group.split()}


@pytest.mark.slow
def test_clear_and_couple_print_the_declared_keys(tmp_path: Path) -> None:
    saved = shutil.copytree(GRID, tmp_path / "saved")
    header, *units = (GRID / "units.csv").read_text(encoding="utf-8").splitlines()
    lines = [f"{header},saved_mw", *(f"{unit},10" for unit in units)]
    (saved / "units.csv").write_text("\n".join(lines), encoding="utf-8")
    checks = ("--check", "--prices", "--ac", "--security", "n-1,units")
    variants = ((GRID, *checks), (GRID, "--commitment"), (saved, "--saved"))
    cleared = {key for options in variants for key in gridaccord("clear", *options, "--json", "--quiet").json}
    assert cleared == declared("clear")
    coupled = gridaccord("couple", GRID, "--hours", "1", "--json", "--quiet").json
    assert set(coupled["scenarios"][0]) == declared("couple")


@pytest.mark.slow
def test_studies_and_runs_print_the_declared_keys(tmp_path: Path) -> None:
    file = tmp_path / "scenario.yaml"
    scenario = f"name: x\ncase: {GRID}\nintervals: 1\norganizations: 1\ndevices: {{meters: 10}}\n"
    file.write_text(f"{scenario}changes: [{{remove: unit, id: diesel}}]\n", encoding="utf-8")
    here = ("--workers", "1", "--json")
    assert set(gridaccord("study", file, "--benefit", "-o", tmp_path / "study", *here).json) == declared("benefit")
    assert set(gridaccord("adequacy", file, "--samples", "2", *here).json) == declared("adequacy")
    assert gridaccord("run", file, "--in-process", "-o", tmp_path / "run").code == 0
    assert set(gridaccord("report", tmp_path / "run", "--json").json) == declared("report")


@pytest.mark.slow
def test_invoice_and_send_print_the_declared_keys(tmp_path: Path) -> None:
    sale = "sales: [{seller: B, buyer: A, per_kwh: 10 ct/kWh, from: 2025-01-01}]"
    customers = ("A,M1,home,,2025-01-01", "B,M2,home,,2025-01-01")
    roof = "start,end,import kWh,export kWh\n2025-01-01 00:00,2025-02-01 00:00,10,100\n"
    write_folder(tmp_path, "{per_kwh: 0.25, feed_in_per_kwh: 0.05}", sale, customers=customers, M2=roof)
    result = gridaccord("invoice", tmp_path, "--month", JANUARY, "--json").json
    assert set(result) == declared("invoice")
    assert set(result["invoices"][0]) == declared("invoice-entry")
    assert set(gridaccord("send", tmp_path, "--json").json) == declared("send")


def test_each_alert_has_a_cause_and_a_remedy() -> None:
    alerts = {kind: cells for kind, *cells in rows("reference/node", "Kind")}
    assert set(alerts) == {f"`{kind}`" for kind in Kind}
    assert alerts["`disk`"] == [
        "warning",
        "Less than 2 GiB are free.",
        "Make room, because a full disk stops the node.",
    ]
