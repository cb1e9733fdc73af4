"""A node that forgets still has a report and bills for the days that it keeps."""

import json
import shutil
import time

import pandas as pd
import pytest

from benchmarks.week.commands import edited
from tests.coordinator.node.test_retention import DAY_S
from tests.coordinator.node.two_towns import TwoTowns
from tests.gridaccord.member.gateway.test_after_upkeep import begin_day
from tests.gridaccord.support import gridaccord
from tests.support.diagnostics import raised
from tests.support.simulation import simulated

pytestmark = pytest.mark.slow


def bills(home):
    ran = gridaccord("bills", home, "--last", "100000", "--json")
    assert ran.code == 0, ran.err
    rows = {(row["interval"], row["resource"]): row for row in json.loads(ran.out) if row["kind"] == "energy"}
    return {key: row | {"suspected": None} for key, row in rows.items()}, ran.err


def table(home, name):
    return pd.read_parquet(home / "tables" / f"{name}.parquet")


@pytest.fixture(scope="module")
def homes(tmp_path_factory):
    """Return a node's folder after 14 days, after 60 days, and after it has erased the first 11 days."""
    folder = tmp_path_factory.mktemp("towns")
    home = folder / "beta"
    copies = []

    def stop_and_copy():
        towns.stop("beta")
        copies.append(shutil.copytree(home, folder / "copies" / str(len(copies)) / "beta"))

    with simulated():
        towns = TwoTowns(folder, DAY_S)
        time.sleep(5)
        for day in (1, 2, 11, 12, 13, 14):
            begin_day(day)
        stop_and_copy()
        towns.start("beta")
        begin_day(60)
        stop_and_copy()
        with edited(home / "node.yaml") as settings:
            settings["retain_days"] = 92
        towns.start("beta")
        begin_day(103)
        stop_and_copy()
    return copies


def test_bills_reach_back_beyond_the_state_and_name_the_oldest_day(homes):
    (in_state, silent), (in_blocks, warning), (kept, warnings) = map(bills, homes)
    billed = {key: row for key, row in in_state.items() if key[0] < "2025-01-14"}
    assert silent == ""
    assert all(in_blocks[key] == row for key, row in billed.items())
    assert "before 2025-01-15 00:00:00 UTC, the rows of city lack shared charges" in raised(
        "old-bills-only-energy", warning
    )
    assert "bills-erased" not in warning

    oldest = min(kept)[0]
    assert oldest.startswith("2025-01-13")
    assert all(kept[key] == row for key, row in billed.items() if key[0] >= oldest)
    # On day 60, the state still had these bills. On day 103, only the blocks have them.
    settled = {key: row for key, row in in_blocks.items() if "2025-01-15" < key[0] < "2025-02-20"}
    assert any(row["paid"] for row in settled.values())
    assert all(kept[key] == row for key, row in settled.items())
    assert oldest[:10] in raised("bills-erased", warnings)
    assert gridaccord("bills", homes[-1], "--last", "3").err == ""


def test_a_report_has_the_kept_days_and_names_the_oldest(homes):
    whole, _, forgetting = homes
    assert gridaccord("report", whole).code == 0
    ran = gridaccord("report", forgetting, "--json")
    assert (ran.code, ran.json["failures"]) == (0, [])
    assert "oldest day is 2025-01-12, so the report begins at 2025-01-13" in raised(
        "report-of-kept-days", ran.json["diagnostics"]
    )
    assert all(ran.json["checks"][name]["checked"] for name in ("bills", "bills_paid", "audits"))
    assert "for lack of old blocks" in ran.json["unchecked"][0]
    day = pd.Timestamp("2025-01-13", tz="UTC")
    for name in ("offers", "dispatch", "bills", "prices", "regions", "rounds"):
        before, after = (table(home, name) for home in (whole, forgetting))
        assert after["interval"].min() == day
        rows = [frame[frame["interval"] == day].reset_index(drop=True) for frame in (before, after)]
        pd.testing.assert_frame_equal(*rows, obj=name)
    figures = table(forgetting, "figures")
    assert figures[figures["figure"] == "overload_mwh"]["value"].isna().unique().tolist() == [True]
    assert "verified in part" in gridaccord("report", forgetting).out
