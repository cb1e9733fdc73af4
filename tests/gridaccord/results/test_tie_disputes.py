"""Neighbours notice if a region states false readings of its tie-lines, but not which end is wrong."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from coordinator.interval.statements.schedules import Metered
from coordinator.interval.statements.topics import Interval
from gridaccord.results.tables import TIE_LINES, Row
from gridaccord.verification.money import MoneyChecks
from tests.gridaccord.results.run_folders import CARRIED_WH, RunMaker
from tests.support.run_records import read_run, table_rows

LIAR = 0


@pytest.fixture(scope="module")
def lines(tmp_path_factory: pytest.TempPathFactory) -> list[dict[str, object]]:
    """Return the tie-lines of an hour in which the meters of region 1 show half."""
    maker = RunMaker.of(1)
    honest = maker.net.tie_rows

    def stated(number: int, interval: Interval) -> tuple[Metered, ...] | None:
        rows = honest(number, interval)
        if rows is None or number != LIAR:
            return None if rows is None else tuple(rows)
        return tuple(replace(row, energy_wh=row.energy_wh // 2) for row in rows)

    maker.net.tie_rows = stated
    maker.couple(0)
    return _rows(maker.write(tmp_path_factory.mktemp("lie") / "run"))


def _rows(run: Path) -> list[dict[str, object]]:
    record = read_run(run)
    checks = MoneyChecks(record)
    checks.run()
    assert not any(check.failures for check in checks.checks), "the lie breaks no rule of the money"
    found: list[Row] = table_rows(record)["tie_lines"]
    return [dict(zip([column.name for column in TIE_LINES.columns], row, strict=True)) for row in found]


def test_all_tie_lines_of_a_lying_region_are_disputed_and_no_others(lines: list[dict[str, object]]) -> None:
    of_liar = [line for line in lines if "1" in (line["from_region"], line["to_region"])]
    assert 0 < len(of_liar) < len(lines)
    assert [line["branch"] for line in lines if line["disputed"]] == [line["branch"] for line in of_liar]


def test_the_readings_do_not_say_which_end_lies(lines: list[dict[str, object]]) -> None:
    for line in lines:
        readings = {line["from_region"]: line["metered_from_mwh"], line["to_region"]: line["metered_to_mwh"]}
        whole = CARRIED_WH / 1e6
        assert readings == {region: whole / 2 if region == "1" else whole for region in readings}
