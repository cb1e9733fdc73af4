"""Rows go to their files as they come, and the tables that are read back have all of them."""

import pyarrow.parquet as pq
import pytest

from gridaccord.results import table_files
from gridaccord.results.table_files import each_row, write_rows, write_tables
from gridaccord.results.tables import MESSAGES, SCORES, WARNINGS


@pytest.fixture(autouse=True)
def small_groups(monkeypatch):
    monkeypatch.setattr(table_files, "_GROUP_ROWS", 3)


def scores(count):
    return (("scores", ("north", "alpha", None, score)) for score in range(count))


def test_the_few_rows_of_several_chains_share_a_row_group(tmp_path):
    rows = [row for _, row in scores(7)]
    packed = table_files.packed_rows(("scores", [row]) for row in rows[:5])
    assert write_rows(tmp_path, [SCORES], (("scores", row) for row in rows[5:]), packed=packed) == {"scores": 7}
    assert pq.read_metadata(tmp_path / "scores.parquet").num_row_groups == 3
    assert pq.read_table(tmp_path / "scores.parquet")["score"].to_pylist() == [*range(7)]


@pytest.mark.parametrize(("count", "groups"), [(2, [2]), (3, [3]), (6, [3, 3]), (7, [3, 3, 1])])
def test_rows_keep_their_order_across_row_groups(tmp_path, count, groups):
    assert write_rows(tmp_path, [SCORES], scores(count)) == {"scores": count}
    stored = pq.read_metadata(tmp_path / "scores.parquet")
    assert [stored.row_group(number).num_rows for number in range(stored.num_row_groups)] == groups
    assert [row["score"] for row in each_row(pq.read_table(tmp_path / "scores.parquet"))] == [*range(count)]


def test_only_an_optional_table_without_rows_gets_no_file(tmp_path):
    rows = [("messages", ("alpha", "hub", "proposal", 1, 100))]
    assert write_rows(tmp_path, [SCORES], rows, unless_empty=[WARNINGS, MESSAGES]) == {"scores": 0, "messages": 1}
    assert sorted(file.name for file in tmp_path.iterdir()) == ["messages.parquet", "scores.parquet"]


def test_an_interruption_leaves_the_earlier_table(tmp_path):
    def interrupted():
        yield from scores(7)
        raise KeyboardInterrupt

    write_tables(tmp_path, [SCORES], {"scores": [("south", "beta", None, 900)]})
    with pytest.raises(KeyboardInterrupt):
        write_rows(tmp_path, [SCORES], interrupted())
    assert [file.name for file in tmp_path.iterdir()] == ["scores.parquet"]
    assert pq.read_table(tmp_path / "scores.parquet")["score"].to_pylist() == [900]
