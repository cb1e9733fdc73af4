"""A folder gives back the frames of a simulation, and notices every file that is missing or damaged."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

import gridaccord as ga
from gridaccord.studies.study_folder.folder import StudyFolder
from gridaccord.studies.study_folder.parquet import arrow_table, content_of, frames_of, table_in
from gridaccord.studies.study_folder.part import Part
from tests.gridaccord.studies.study_folder.support import parts_of, stored, two_towns

pytestmark = pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")


@pytest.fixture(scope="module")
def parts() -> list[Part]:
    return parts_of(two_towns())


@pytest.mark.heavy(keep=["keys0"])
@pytest.mark.parametrize("keys", [{}, {"day_ahead": True}, {"pricing": "flow-based"}, {"security": "n-1"}])
def test_parts_read_back_as_the_whole_simulation(tmp_path: Path, keys: dict[str, Any]) -> None:
    study = ga.example("five_buses", **keys)
    whole = study.simulate(ac=True)
    stored(tmp_path, parts_of(study, ac=True))
    result = ga.read_study(tmp_path)
    pd.testing.assert_series_equal(result.totals, whole.totals)
    pd.testing.assert_series_equal(result.regions.sum(), whole.regions.sum())
    for name, frame in Part.of(result).tables.items():
        pd.testing.assert_frame_equal(pd.read_parquet(tmp_path / "tables" / name), frame)
    for name, frame in Part.of(whole).tables.items():
        if name != "regions":
            pd.testing.assert_frame_equal(Part.of(result).tables[name], frame, check_like=True)
    assert repr(result.ac) == repr(whole.ac)


@pytest.mark.slow
@pytest.mark.parametrize("memory_bytes", [2_000, 1 << 20], ids=["some tables", "all tables"])
def test_tables_in_memory_give_the_same_result_as_their_files(tmp_path: Path, memory_bytes: int) -> None:
    parts = parts_of(ga.example("five_buses", security="n-1"), ac=True)
    folder = StudyFolder(tmp_path, memory_bytes=memory_bytes)
    folder.begin("five buses", {}, len(parts), resume=False)
    for number, part in enumerate(parts):
        folder.keep(number, part)
    folder.finish()
    tables = Part.of(folder.result()).tables
    for name, frame in Part.of(ga.read_study(tmp_path)).tables.items():
        pd.testing.assert_frame_equal(tables[name], frame, check_exact=True)
    (tmp_path / "tables/flows/0000.parquet").write_bytes(b"damaged")
    with pytest.raises(ga.GridAccordError, match="missing or damaged"):
        folder.table("flows")


@pytest.mark.slow
def test_pandas_sees_a_limit_that_binds_only_in_a_later_part(tmp_path: Path, parts: list[Part]) -> None:
    tables = {**parts[1].tables, "shadow_prices": parts[1].tables["shadow_prices"].assign(interface=7.0)}
    folder = stored(tmp_path, [parts[0], replace(parts[1], tables=tables)])
    assert pd.read_parquet(tmp_path / "tables/shadow_prices")["interface"].tolist() == [0, 7]
    assert folder.missing() == []


@pytest.mark.slow
@pytest.mark.parametrize("file", ["tables/flows/0001.parquet", "parts/0001.json"])
def test_a_damaged_part_is_refused_until_it_is_stored_again(tmp_path: Path, parts: list[Part], file: str) -> None:
    folder = stored(tmp_path, parts)
    path = tmp_path / file
    content = path.read_bytes()
    for damaged in (content[:100], content.replace(b"4", b"5", 1), None):
        path.unlink()
        if damaged:
            path.write_bytes(damaged)
        assert folder.missing() == [1]
        with pytest.raises(ga.GridAccordError, match=f"{file}: missing or damaged; .* --resume"):
            ga.read_study(tmp_path)
    folder.keep(1, parts[1])
    folder.finish()
    assert ga.read_study(tmp_path).totals["net_cost"] == pytest.approx(6000)


def test_only_the_same_study_resumes(tmp_path: Path, parts: list[Part]) -> None:
    folder = stored(tmp_path, parts[:1], absent=1)
    with pytest.raises(ga.GridAccordError, match="unfinished, with 1 of 2 parts"):
        ga.read_study(tmp_path)
    with pytest.raises(FileExistsError, match="--resume"):
        folder.begin("towns", {"seed": 1}, 2, resume=False)
    with pytest.raises(ga.GridAccordError, match="other values of seed;"):
        folder.begin("towns", {"seed": 2}, 2, resume=True)
    folder.begin("towns", {"seed": 1}, 2, resume=True)
    assert folder.missing() == [1]


def test_a_later_format_and_another_folder_are_refused(tmp_path: Path) -> None:
    with pytest.raises(ga.GridAccordError, match=r"no manifest\.json of a study"):
        ga.read_study(tmp_path)
    (tmp_path / "manifest.json").write_text('{"format": "gridaccord-study-2"}')
    with pytest.raises(ga.GridAccordError, match="upgrade GridAccord"):
        ga.read_study(tmp_path)


@pytest.mark.parametrize(
    "columns",
    [
        pd.Index(["north", "süd 'a', \"b\""], name="bus"),
        pd.Index(["north", "süd 'a', \"b\""], name="region"),
        pd.Index(["north", "time"]),
        pd.Index([1, 2]),
        pd.MultiIndex.from_tuples([("cost", "north"), ("rent", "o'clock")], names=["quantity", "region"]),
    ],
)
def test_a_wide_frame_is_stored_as_pandas_would_store_it(columns):
    times = pd.DatetimeIndex(["2030-03-31 01:00", "2030-03-31 03:00"], tz="Europe/Berlin", name="time")
    frame = pd.DataFrame([[1.5, np.nan], [-2.0, 3.0]], times, columns)
    content = content_of(arrow_table(frame))
    assert (
        pq.read_schema(pa.BufferReader(content)).pandas_metadata == pa.Table.from_pandas(frame).schema.pandas_metadata
    )
    pd.testing.assert_frame_equal(frames_of([table_in(content)])[0], pa.Table.from_pandas(frame).to_pandas())
