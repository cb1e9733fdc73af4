"""The notebooks of the example run from top to bottom, and are in git without outputs."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import nbformat
import pandas as pd
import pytest
from nbclient import NotebookClient

from tests.examples.rts import optimum
from tests.examples.support import proves
from tests.examples.surprises import surprises_in, unannounced

NOTEBOOKS = sorted((Path(__file__).parents[2] / "examples" / "notebooks").glob("*.ipynb"))
_CELL_S = 400
"""Longest time of a cell. One of them starts Ray, and the machine may be several times slower than usual."""


def code_cells(path: Path) -> tuple[Any, list[Any]]:
    """Return a notebook and its code cells."""
    notebook = nbformat.read(path, as_version=4)  # type: ignore[no-untyped-call]
    return notebook, [cell for cell in notebook.cells if cell.cell_type == "code"]


def test_there_are_notebooks() -> None:
    assert [path.name for path in NOTEBOOKS] == ["strategies.ipynb", "sweep.ipynb"]


@pytest.mark.parametrize("path", NOTEBOOKS, ids=lambda path: path.stem)
def test_it_has_no_outputs(path: Path) -> None:
    notebook, cells = code_cells(path)
    nbformat.validate(notebook)
    assert [(cell.outputs, cell.execution_count) for cell in cells] == [([], None)] * len(cells)


@pytest.mark.slow
@pytest.mark.filterwarnings("error::gridaccord.api.studies.StudyWarning", "ignore:.*a limited number of steps")
@proves("notebooks/strategies.ipynb")
def test_strategies_reproduce_three_known_results() -> None:
    names: dict[str, Any] = {}
    for cell in code_cells(NOTEBOOKS[0])[1]:
        assert len(cell.source.splitlines()) < 40
        exec(cell.source, names)
    theory = {
        "cournot": [44, 24, 14, 18],
        "inc_dec": [49, 60, 10.5, 15.5, 20 + 240 + 980, 1350],
        "storage": [100, 50, 1000, 4 / 3],
    }
    for table, values in theory.items():
        assert names[table]["theory"].tolist() == pytest.approx(values)
        assert names[table]["simulated"].tolist() == pytest.approx(values, rel=0.01)


@pytest.mark.slow
@pytest.mark.processes
@proves("notebooks/sweep.ipynb", "rts_gmlc/storage.yaml")
def test_the_batteries_save_against_an_independent_optimum_without_them(tmp_path: Path) -> None:
    path = NOTEBOOKS[1]
    notebook, cells = code_cells(path)
    notebook.cells.append(nbformat.v4.new_code_cell(f"frame.to_parquet({str(tmp_path / 'frame.parquet')!r})"))
    NotebookClient(notebook, timeout=_CELL_S, resources={"metadata": {"path": str(path.parent)}}).execute()
    (counted,) = (cell for cell in cells if "len(plan.combinations)" in cell.source)
    assert counted.outputs[0]["data"]["text/plain"] == "4"
    assert "study.tie_line_scale" in cells[-1].outputs[0]["data"]["text/plain"]
    (tmp_path / "output").write_text("".join(output.get("text", "") for cell in cells for output in cell.outputs))
    announced = {
        "`faults` have no effect": "warns that it leaves its faults out",
        "stored.value": "their saving is an estimate",
        "reserve is not held": "the market holds no reserve",
    }
    assert unannounced(surprises_in(tmp_path), announced, path.read_text(encoding="utf-8")) == []
    for scale, rows in pd.read_parquet(tmp_path / "frame.parquet").groupby("study.tie_line_scale"):
        optimum_eur = optimum("2020-01-27", 24, scale, flexible_share=0.05).cost_eur.sum()
        assert list(rows.net_cost[rows.storage == "without"]) == pytest.approx([optimum_eur])
        with_batteries = rows[rows.storage == "with"]
        assert with_batteries.net_cost.between(with_batteries.foresight_cost - 0.01, optimum_eur - 1000).all()
