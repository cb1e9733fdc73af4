"""The reference is complete: each key, fault, column and figure is there with its meaning."""

from __future__ import annotations

import csv
import re
from pathlib import Path

import pytest

from docs.generators import keys
from gridaccord.results.tables import AC_TABLES, DAY_AHEAD_TABLES, OPTIONAL_TABLES, PROOFS, TABLES
from gridaccord.scenario.faults import Fault, FaultKind
from gridaccord.strictness import all_codes
from tests.docs.pages import DOCS, ROOT
from tests.gridaccord.support import gridaccord

GRID = ROOT / "examples" / "five_buses" / "grid"


def rows(page: str, heading: str) -> list[list[str]]:
    """Return the cells of the tables on a page whose first column has this heading."""
    found, inside = [], False
    for line in (DOCS / f"{page}.md").read_text(encoding="utf-8").splitlines():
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
    assert sorted(known) == sorted(row[0].strip("`") for row in rows("reference/tables", "Check"))


def test_files_of_couple_have_the_columns_of_the_page(tmp_path: Path) -> None:
    assert gridaccord("couple", GRID, "--hours", "1", "--output", tmp_path / "out", "--quiet").code == 0
    for file, columns in rows("reference/output", "File"):
        with (tmp_path / "out" / file.strip("`")).open(encoding="utf-8") as stream:
            assert set(next(csv.reader(stream))) <= names(columns)


@pytest.mark.slow
def test_json_output_has_the_keys_of_the_page() -> None:
    known = {name for row in rows("reference/output", "Key") for name in names(row[0])}
    cleared = gridaccord("clear", GRID, "--check", "--prices", "--json", "--quiet").json
    coupled = gridaccord("couple", GRID, "--hours", "1", "--json", "--quiet").json
    assert set(cleared) <= known
    assert set(coupled["scenarios"][0]) <= known


def test_each_fault_has_an_effect_a_remedy_and_diagnostics_that_exist() -> None:
    limits = rows("limits", "Fault")
    assert 0 < len(limits) <= 40
    assert [row for row in limits if len(row) != 4 or not all(row)] == []
    known = {code.name for code in all_codes()}
    known |= {alert for kinds, _ in rows("reference/node", "Kind") for alert in names(kinds)}
    named = {
        name for _, _, diagnostic, _ in limits if diagnostic.startswith(("`", "alert")) for name in names(diagnostic)
    }
    assert named - known == set()
