"""The pages of a run, of its study and of their comparison show a lossy link, the clock and the currency alike.

A link of 50 MW in each direction delivers 90 % of its flow. East needs 100 MW, and has gas at 80.

hour   cost of coal in the west  flow  price west  price east
18:00  20                        50    20          80
19:00  200                       -50   200         80
"""

from __future__ import annotations

import json
import re
import shutil
from dataclasses import replace
from datetime import UTC, datetime

import pandas as pd
import pytest

import gridaccord as ga
from gridaccord.report.steps import Steps
from gridaccord.results.overview import run_overview
from tests.gridaccord.studies.study_folder.support import parts_of, stored, two_towns
from tests.gridaccord.support import gridaccord
from tests.gridaccord.test_report import Shown, in_a_browser, opened
from tests.support.simulated_runs import simulated_runs

TIMES = ["2030-01-08T18:00:00+09:00", "2030-01-08T19:00:00+09:00"]
TABLES = {
    "system": "key,value\nbase_mva,100",
    "buses": "id,area,lat,lon\na,west,55,13\nb,east,57,18",
    "branches": "id,from_bus,to_bus,resistance_pu,reactance_pu,rating_a_mw",
    "links": "id,from_bus,to_bus,min_mw,max_mw,efficiency\ndc,a,b,-50,50,0.9",
    "units": "id,bus,kind,min_mw,max_mw\ncoal,a,coal,0,300\ngas,b,gas,0,300",
    "cost_polynomials": "unit,c0,c1\ncoal,0,20\ngas,0,80",
    "series": f"time,demand:a,demand:b,marginal_cost:coal\n{TIMES[0]},100,100,20\n{TIMES[1]},100,100,200",
}


@pytest.fixture(scope="module")
def case(tmp_path_factory):
    folder = tmp_path_factory.mktemp("case")
    for name, text in TABLES.items():
        (folder / f"{name}.csv").write_text(text + "\n")
    return folder


@pytest.fixture(scope="module")
def results(case, tmp_path_factory):
    folder = tmp_path_factory.mktemp("results")
    study = ga.Study(case, organizations=1, devices={"meters": 12, "flexible_share": 0}, market={"asset": "SEK"})
    study.simulate(output=folder / "study", workers=1)
    with simulated_runs():
        assert study.run(output=folder / "run", in_process=True).verified
    assert gridaccord("report", folder / "study").code == 0
    return folder


def data_of(file):
    return json.loads(re.search(r'id="figures">(.*?)</script>', file.read_text(encoding="utf-8"), re.DOTALL)[1])


@pytest.mark.slow
@pytest.mark.parametrize("name", ["run", "study"])
def test_a_page_has_one_link_between_real_buses(results, name):
    data = data_of(results / name / "report.html")
    (link,) = data["ties"]
    assert (link["branch"], link["from_bus"], link["to_bus"]) == ("dc", "a", "b")
    assert link["flow_mw"] == pytest.approx([50, -50], abs=0.001)
    assert (link["limit_mw"], link["binding"]) == ([50, 50], [True, True])
    assert link["shadow_price_eur_per_mwh"] == pytest.approx([0.9 * 80 - 20, 0.9 * 200 - 80], abs=0.001)
    assert [one["bus"] for one in data["buses"]] == [one["bus"] for one in data["network"]["buses"]] == ["a", "b"]
    assert data["network"]["located"] == 2
    drawn = [line for line in data["network"]["branches"] if line.get("is_link")]
    assert [(line["from_bus"], line["to_bus"]) for line in drawn] == [("a", "b")]
    for extreme in ("lmp_min_eur_per_mwh", "lmp_max_eur_per_mwh"):
        assert data["areas"]["west"][extreme] == pytest.approx([20, 200], abs=0.001)
        assert data["areas"]["east"][extreme] == pytest.approx([80, 80], abs=0.001)


@pytest.mark.slow
@in_a_browser
@pytest.mark.parametrize("name", ["run", "study"])
def test_a_browser_draws_the_link_at_the_time_of_the_case(results, name, tmp_path):
    text, complaints = opened(results / name / "report.html", tmp_path)
    assert complaints == []
    assert Shown(text).pairs == pytest.approx({"west/east": 50}, abs=0.001)
    assert "<small>1 link</small>" in text
    assert ">8 Jan 18:00</output>" in text
    assert (">remainder: congestion rent without links<" in text) == (name == "run")


@pytest.mark.slow
@pytest.mark.parametrize("first", ["run", "study"])
def test_a_comparison_has_the_times_of_the_case(results, first, tmp_path):
    folders = sorted(results.iterdir(), key=lambda folder: folder.name != first)
    assert gridaccord("compare", *folders, "-o", tmp_path / "both.html").code == 0
    data = data_of(tmp_path / "both.html")
    assert [one["interval"] for one in data["intervals"]] == TIMES
    assert data["period"] == "2030-01-08 18:00 to 2030-01-08 19:00 UTC+09:00"


@pytest.mark.slow
@pytest.mark.parametrize("lacking", ["scenario.yaml", "consortium"])
def test_tables_without_figures_have_the_currency_of_their_market(results, lacking, tmp_path):
    shutil.copytree(results / "run", tmp_path / "run", ignore=shutil.ignore_patterns("figures.parquet", lacking))
    assert run_overview(tmp_path / "run").currency == "SEK"


@pytest.mark.slow
def test_printed_prices_are_those_of_real_buses(case):
    assert re.search(r"west +\d+ +20\.00 +20\.00 +20\.00 ", gridaccord("clear", case).out)
    assert re.search(r" 200\.00 +200\.00 +200\.00 +80\.00 +80\.00 +80\.00", gridaccord("couple", case).out)


def test_steps_follow_a_change_of_the_clock():
    starts = pd.date_range("2030-03-31", periods=2, freq="h", tz="UTC")
    times = ["2030-03-31T01:00:00+01:00", "2030-03-31T03:00:00+02:00"]
    steps = Steps(starts, times)
    assert [one["interval"] for one in steps.document["intervals"]] == times
    period = steps.period(starts[0], datetime(2030, 3, 31, 2, tzinfo=UTC))
    assert period == "2030-03-31 01:00 to 2030-03-31 04:00 UTC+01:00, UTC+02:00"


@pytest.mark.slow
@in_a_browser
@pytest.mark.parametrize("lacking", [[], ["total_cost"]], ids=["today", "as in 0.5.0"])
def test_the_chart_of_savings_counts_shed_demand(tmp_path, lacking):
    """East needs 130 MW. A stronger line replaces 10 MW of shed demand at 10,000 with wind, and 10 of gas with coal."""
    for name, tie_mw in (("base", 20), ("line", 40)):
        (part,) = parts_of(two_towns(tie_mw, east_mw=(130, 130)), 1)
        regions = part.tables["regions"].drop(columns=lacking, level="quantity")
        stored(tmp_path / name, [replace(part, tables={**part.tables, "regions": regions})])
    assert gridaccord("compare", tmp_path / "base", tmp_path / "line", "-o", tmp_path / "both.html").code == 0
    with (tmp_path / "both.html").open("a") as file:
        file.write('<script>document.querySelector("#saving-part details").open = true;</script>')
    text, complaints = opened(tmp_path / "both.html", tmp_path / "browser")
    assert complaints == []
    assert f">{10 * 10_000 + 10 * (50 - 20):,}</td>" in text.partition('id="saving-part"')[2]
