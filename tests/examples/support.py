"""Shared code for the tests of examples. Each module's `WALK` lists the pages that its fixture `walked` follows."""

from __future__ import annotations

import warnings
from collections.abc import Callable, Mapping
from pathlib import Path

import pandas as pd

import gridaccord as ga
from tests.docs.pages import PAGES, ROOT
from tests.examples.surprises import unannounced

EXAMPLES = ROOT / "examples"


def proves(*files: str) -> Callable:
    """Say that a test checks the amounts of these files or folders in `examples/`."""

    def noted(test: Callable) -> Callable:
        test.proves = files
        return test

    return noted


def text_of(*pages: str) -> str:
    """Return the text of pages, with single spaces between all words."""
    return " ".join(word for page in pages for word in PAGES[page].read_text(encoding="utf-8").split())


def table(run: Path, name: str) -> pd.DataFrame:
    return pd.read_parquet(run / "tables" / f"{name}.parquet")


def by_interval(rows: pd.DataFrame, column: str, of: str = "resource") -> pd.DataFrame:
    """Return one column of a table, with a row for each interval and a column for each element."""
    return rows.pivot_table(values=column, index="interval", columns=of, aggfunc="sum")


def series(grid: str, name: str = "series") -> pd.DataFrame:
    """Read the series of a case without GridAccord. Columns have names such as `demand:town`."""
    rows = pd.read_csv(EXAMPLES / grid / f"{name}.csv", dtype={"id": str})
    if "element" in rows:
        # Values with a unit of their own, such as m3/h, are left out.
        rows = rows.assign(name=rows.element + ":" + rows.id, mw=pd.to_numeric(rows.value_mw, errors="coerce"))
        rows = rows.pivot_table("mw", "time", "name").reset_index()
    return rows.drop(columns="time").set_axis(pd.to_datetime(rows.time, utc=True))


def simulated(file: str, announced: Mapping[str, str] | None = None, **keys: object) -> ga.StudyResult:
    """Simulate a scenario that no page runs. It may warn only of what its own text announces."""
    with warnings.catch_warnings(record=True, action="always", category=UserWarning) as caught:
        result = ga.Study(EXAMPLES / file, **keys).simulate()
    comments = (EXAMPLES / file).read_text(encoding="utf-8").replace("#", "")
    assert unannounced([str(warning.message) for warning in caught], announced or {}, comments) == []
    assert result.totals["shed_mwh"] == 0
    return result
