"""`gridaccord compare` shows the figures of the tables, in the terminal and in a browser."""

import json
import re
import shutil

import pandas as pd
import pyarrow.compute as pc
import pyarrow.parquet as pq
import pytest

import gridaccord as ga
from tests.gridaccord.support import gridaccord
from tests.gridaccord.test_report import in_a_browser, opened
from tests.support.diagnostics import raised

pytestmark = pytest.mark.slow

NAME = "<img src=x> {{charts.js}}"


def change(run, table, edit):
    file = run / "tables" / f"{table}.parquet"
    pq.write_table(edit(pq.read_table(file)), file)


def plus(column, amount):
    return lambda table: table.set_column(table.column_names.index(column), column, pc.add(table[column], amount))


@pytest.fixture(scope="module")
def runs(small_run, tmp_path_factory):
    """Return a run of three hours, a copy with higher costs and prices, and a copy that is shorter and has failed.

    The copies lack the table `figures`, like the tables of release 0.5.0.
    """
    folder = tmp_path_factory.mktemp("compared")
    base, dearer, short = (folder / name for name in ("base", NAME, "short"))
    shutil.copytree(small_run, base)
    assert gridaccord("report", base, "--quiet").code == 0
    for copy in (dearer, short):
        shutil.copytree(base / "tables", copy / "tables", ignore=shutil.ignore_patterns("figures.*"))
    change(dearer, "intervals", plus("production_cost_eur_per_h", 1000))
    change(dearer, "regions", plus("lmp_weighted_eur_per_mwh", 2))
    change(short, "intervals", lambda table: table[:2])
    change(short, "checks", plus("failures", 1))
    return base, dearer, short


def test_figures_are_those_of_the_tables(runs, tmp_path):
    found = gridaccord("compare", *runs[:2], "-o", tmp_path / "page.html", "--json").json
    base, dearer = found["runs"]["base"], found["runs"][NAME]
    regions = pq.read_table(runs[0] / "tables" / "regions.parquet").to_pandas()
    paid = (regions.lmp_weighted_eur_per_mwh * regions.demand_mw).sum()
    assert (base["verified"], base["hours"], base["uncoupled_hours"]) == (True, 3, 1)
    (of_both_runs,) = found["warnings"]
    assert of_both_runs.startswith(f"base, {NAME}: limits are overloaded")
    assert base["lmp_weighted"] == pytest.approx(paid / regions.demand_mw.sum())
    for key in ("demand_mwh", "curtailed_mwh", "congested_hours"):
        assert dearer[key] == pytest.approx(base[key])
    assert dearer["lmp_weighted_2"] - base["lmp_weighted_2"] == pytest.approx(2)


def test_a_run_has_the_frames_of_a_simulation(runs):
    run, simulated = ga.RunResult(runs[0], runs[0], {}, None), ga.example("rts", hours=3).simulate()
    assert run.prices.index.equals(simulated.prices.index)
    assert (run.prices - simulated.prices).iloc[0].abs().max(skipna=False) < 1e-5
    assert "101_STEAM_3" in run.dispatch


def test_the_table_shows_changes_and_warns_of_unequal_runs(runs, tmp_path):
    shown = gridaccord("compare", *runs, "-o", tmp_path / "page.html")
    assert re.search(r"production cost +EUR +[\d,]+ +[\d,]+ +\+3,000 ", shown.out)
    assert re.search("verified +yes +yes +no", shown.out)
    assert "short has other intervals than base" in shown.err
    assert "nan" not in shown.out


@in_a_browser
def test_a_browser_shows_the_page_and_names_stay_text(runs, tmp_path):
    assert gridaccord("compare", *runs, "-o", tmp_path / "page.html").code == 0
    text, complaints = opened(tmp_path / "page.html", tmp_path / "browser")
    assert complaints == []
    assert "<img" not in text
    assert "&lt;img src=x&gt; {{charts.js}}</th>" in text
    assert "<small>+3,000</small>" in text
    assert text.count('stroke-width="2.2"') == 6


def test_mistakes_are_named_and_other_files_are_kept(runs, tmp_path):
    mine = tmp_path / "mine.html"
    mine.write_text("mine")
    for arguments, message in (
        (runs[:1], "two or more runs"),
        ((runs[0], tmp_path), "tables are missing"),
        ((*runs, "-o", mine), "is not a comparison"),
    ):
        shown = gridaccord("compare", *arguments)
        assert (shown.code, message in shown.err) == (1, True)
    assert mine.read_text() == "mine"


NOW = {"gridaccord": "0.4.0+aaa", "releases": ["0.4.0+aaa"], "solver": "highspy 1.15.1"}
OLD = {"gridaccord": "0.1.0", "solver": "highspy 1.15.1"}


@pytest.mark.heavy(keep=["first5-second5-b was solved by highspy 1.13.0, but a by highspy 1.15.1"])
@pytest.mark.parametrize(
    ("first", "second", "warned"),
    [
        (NOW, NOW, ""),
        (OLD, NOW, "b was made by GridAccord 0.4.0+aaa, but a by 0.1.0"),
        (NOW, NOW | {"releases": ["0.4.0+bbb"]}, "b was made by GridAccord 0.4.0+bbb, but a by 0.4.0+aaa"),
        (NOW, NOW | {"releases": ["0.1.0", "0.4.0+aaa"]}, "b was made by GridAccord 0.1.0 and then 0.4.0+aaa"),
        (OLD, OLD, "a and b may be of different releases"),
        (NOW, NOW | {"solver": "highspy 1.13.0"}, "b was solved by highspy 1.13.0, but a by highspy 1.15.1"),
    ],
)
def test_runs_of_different_code_are_named(runs, tmp_path, first, second, warned):
    for name, manifest in (("a", first), ("b", second)):
        shutil.copytree(runs[0] / "tables", tmp_path / name / "tables", ignore=shutil.ignore_patterns("warnings.*"))
        (tmp_path / name / "manifest.json").write_text(json.dumps(manifest))
    found = gridaccord("compare", tmp_path / "a", tmp_path / "b", "-o", tmp_path / "page.html", "--json").json
    assert [line[: len(warned)] for line in found["warnings"]] == [warned] * bool(warned)
    if "solved" in warned:
        assert raised("compared-solvers-differ", found["diagnostics"]).subjects == ("b",)
    elif warned:
        assert raised("compared-releases-differ", found["diagnostics"]).subjects == ("b",)
    assert found["releases"]["a"] == [first["gridaccord"]]


def test_a_strict_comparison_refuses_a_run_that_is_not_verified(runs, tmp_path):
    shutil.copytree(runs[0] / "tables", tmp_path / "failed/tables")
    checks = tmp_path / "failed/tables/checks.parquet"
    pd.read_parquet(checks).assign(failures=1).to_parquet(checks)
    refused = gridaccord("compare", runs[0], tmp_path / "failed", "-o", tmp_path / "page.html", "--strict")
    assert refused.code == 1
    assert "failed is not verified" in raised("unverified-run", refused.err)
