"""The report shows the numbers of the tables, uses no network, and opens in a browser without an error."""

from __future__ import annotations

import json
import re
import shutil
from datetime import UTC, datetime, timedelta
from html.parser import HTMLParser
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from gridaccord.report.command import show
from gridaccord.report.figures import figures
from gridaccord.report.page import page
from gridaccord.results.table_files import FOLDER, read_tables
from gridaccord.verification.verdict import Check, Verification
from tests.gridaccord.results.own_regions import home_with
from tests.gridaccord.studies.clearing.coupled_tables import coupled_tables, many_areas
from tests.gridaccord.support import folder_that_hides_modules, gridaccord
from tests.gridaccord.web.browser import opened_browser
from tests.support.programs import needs

in_a_browser = needs("chromium")


@pytest.fixture(scope="module")
def run(small_run: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return a run with its report."""
    copy = tmp_path_factory.mktemp("reports") / small_run.name
    shutil.copytree(small_run, copy)
    assert gridaccord("report", copy, "--quiet").code == 0
    return copy


@pytest.fixture(scope="module")
def tables(run: Path) -> dict[str, pa.Table]:
    return read_tables(run / FOLDER)


def embedded(run: Path) -> dict[str, object]:
    text = (run / "report.html").read_text(encoding="utf-8")
    found = re.search(r'<script type="application/json" id="figures">(.*?)</script>', text, re.DOTALL)
    assert found is not None
    document: dict[str, object] = json.loads(found[1])
    return document


@pytest.mark.heavy
def test_report_prints_the_results_of_the_verification(
    run: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(folder_that_hides_modules(tmp_path))
    document = gridaccord("report", run, "--json", "--quiet").json
    assert document["verified"] is True
    assert document["failures"] == []
    assert document["checks"]["optimum"]["checked"] == 3
    assert document["tables"]["intervals"] == 3
    assert document["report"] == str(run / "report.html")
    ran = gridaccord("report", run)
    answers = re.findall(r"^  (\w+) +yes: ", ran.out, re.M)
    assert answers == ["paid", "proven"]
    assert re.search(r"optimal +in part: .*; but an area that cleared its own market was checked on its own", ran.out)
    # The trade of the others flows through the excluded region, which cannot object, and overloads one of its lines.
    assert "  feasible       only with overloaded lines" in ran.out
    assert "reading the ledgers" in ran.err


@pytest.mark.heavy
def test_a_failed_check_is_an_error_and_is_in_the_report(run: Path, tmp_path: Path) -> None:
    broken = tmp_path / "broken"
    shutil.copytree(run, broken)
    ledger = broken / "consortium" / "beta" / "chains" / "1" / "ledger.sqlite"
    shutil.copy(broken / "consortium" / "beta" / "chains" / "3" / "ledger.sqlite", ledger)
    ran = gridaccord("report", broken, "--quiet")
    assert ran.code == 1
    assert "tips: 1 of beta" in ran.err
    assert [failure["element"] for failure in embedded(broken)["failures"]] == ["1 of beta"]  # type: ignore[attr-defined]


@pytest.mark.heavy
def test_the_folder_of_a_node_has_a_report_too(run: Path, tables: dict[str, pa.Table], tmp_path: Path) -> None:
    home = tmp_path / "alpha"
    shutil.copytree(run / "consortium" / "alpha", home)
    assert gridaccord("report", home, "--quiet").code == 0
    found = read_tables(home / FOLDER)
    assert all(found[name].equals(tables[name]) for name in ("bills", "prices", "settlements", "regions"))


def test_a_folder_without_a_run_gives_one_line(tmp_path: Path) -> None:
    ran = gridaccord("report", tmp_path, "--quiet")
    assert ran.code == 1
    assert ran.err.startswith("error: ")
    assert ran.err.count("\n") == 1


@pytest.mark.slow
def test_the_page_has_the_data_of_the_tables_and_uses_no_network(run: Path, tables: dict[str, pa.Table]) -> None:
    document = embedded(run)
    expected = json.loads(json.dumps(figures(tables)))
    assert {key: document[key] for key in expected} == expected
    assert document["title"] == run.name
    text = (run / "report.html").read_text(encoding="utf-8")
    assert "default-src 'none'" in text
    assert set(re.findall(r"https?://[^\s\"']+", text)) == {"http://www.w3.org/2000/svg"}
    assert "{{" not in text


@pytest.mark.slow
def test_refused_readings_are_counted_by_reason(tables: dict[str, pa.Table]) -> None:
    refused = figures(tables)["refused"]
    assert refused == [{"kind": "refused_readings", "reason": "register of … Wh runs backwards", "count": 2}]


@pytest.mark.slow
def test_a_fault_has_the_time_for_which_its_target_was_missing_in_certificates(tables: dict[str, pa.Table]) -> None:
    start = datetime(2030, 1, 1, tzinfo=UTC)
    both, one = ["alpha-validator", "beta-validator"], ["alpha-validator"]
    blocks = [("center", number, both if number < 3 or number > 9 else one) for number in range(20)]
    first = tables["blocks"].to_pylist()[0]
    fault = {"time": start + timedelta(seconds=2.5), "kind": "fault", "fault": "kill_validators", "elapsed_s": 2.5}
    changed = {
        **tables,
        "faults": pa.Table.from_pylist(
            [fault | {"target": name} for name in ("beta", "alpha", "gamma")], schema=tables["faults"].schema
        ),
        "blocks": pa.Table.from_pylist(
            [
                first
                | {"chain": chain, "height": number, "signers": signers, "time": start + timedelta(seconds=number)}
                for chain, number, signers in blocks
            ],
            schema=tables["blocks"].schema,
        ),
    }
    absent = [row["absent_s"] for row in figures(changed)["faults"]]  # type: ignore[attr-defined]
    assert absent == [8.0, 1.0, None]


def test_text_cannot_leave_the_element_it_is_embedded_in() -> None:
    text = page({}, "</script><script>alert(1)</script>", {})
    assert "alert(1)</script>" not in text
    assert "\\u003cscript>alert(1)" in text


class Shown(HTMLParser):
    """The exact values behind the numbers on a page, by name, after a browser has run its scripts."""

    def __init__(self, text: str) -> None:
        super().__init__()
        self.figures: dict[str, str] = {}
        self.pairs: dict[str, float] = {}
        self.ties: dict[str, float] = {}
        self.wide: str | None = None
        self.feed(text)

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        named = {name: value or "" for name, value in attrs}
        if "data-figure" in named:
            self.figures[named["data-figure"]] = named["data-value"]
        for name, flows in (("data-pair", self.pairs), ("data-tie", self.ties)):
            if name in named:
                flows[named[name]] = float(named["data-flow"])
        self.wide = named.get("data-wide", self.wide)


def opened(file: Path, folder: Path) -> tuple[str, list[str]]:
    """Return the elements of a page after its scripts have run, and its errors and the faults of its charts."""
    with opened_browser(folder) as browser:
        browser.open(file.resolve().as_uri(), width=780)
        text = browser.run("document.documentElement.outerHTML")
        faults = browser.charts(presses_choices=True).faults
        return text, browser.errors + faults


AFTER = """<script>
document.querySelector('[data-pair="Area A/Area B"]').dispatchEvent(new MouseEvent("click"));
const boxes = [...document.querySelectorAll(".tile, .tile *, .card")].filter((one) => one.clientWidth);
document.body.dataset.wide = boxes.filter((one) => one.scrollWidth > one.clientWidth + 1).map((one) => one.textContent);
</script>"""
"""A script that clicks on an arrow, and stores the text of every box that is narrower than its content."""


@pytest.mark.slow
@in_a_browser
def test_a_browser_shows_the_numbers_of_the_tables(run: Path, tables: dict[str, pa.Table], tmp_path: Path) -> None:
    text, complaints = opened(run / "report.html", tmp_path)
    assert complaints == []
    shown = Shown(text).figures
    intervals = tables["intervals"].to_pylist()
    cost = sum(row["objective_eur_per_h"] * row["duration_s"] / 3600 for row in intervals)
    prices = tables["prices"]["lmp_eur_per_mwh"].to_pylist()
    assert float(shown["cost_eur"]) == pytest.approx(cost, rel=1e-12)
    produced = sum(row["production_cost_eur_per_h"] * row["duration_s"] / 3600 for row in intervals)
    assert float(shown["production_eur"]) == pytest.approx(produced, rel=1e-12)
    values = tables["figures"].to_pandas().groupby(["figure", "region"])["value"].sum()
    assert float(shown["total_cost_eur"]) == pytest.approx(values["total_cost"].sum())
    for name in ("consumer_surplus", "congestion_rent"):
        assert {region: float(shown[f"{name}/{region}"]) for region in "123"} == pytest.approx(values[name].to_dict())
    assert "producer_surplus/1" not in shown, "this run has no case with true costs"
    assert int(shown["coupled"]) == sum(row["coupled"] and not row["excluded"] for row in intervals)
    assert [float(value) for value in shown["price_range"].split()] == [min(prices), max(prices)]
    assert float(shown["rounds_mean"]) == pytest.approx(sum(row["rounds"] for row in intervals) / 3)
    legs = [row for row in tables["settlements"].to_pylist() if row["settlement"] is not None]
    by_region = {name: sum(r["amount_micro"] for r in legs if r["party"] == name) for name in ("1", "2", "3")}
    assert {name: int(shown[f"settled/{name}"]) for name in by_region} == by_region
    assert float(shown["moved_eur"]) == pytest.approx(sum(max(0, amount) for amount in by_region.values()) / 1e6)
    areas = [row for row in tables["regions"].to_pylist() if row["demand_mw"]]
    paid = sum(row["lmp_weighted_eur_per_mwh"] * row["demand_mw"] for row in areas)
    assert float(shown["lmp_weighted"]) == pytest.approx(paid / sum(row["demand_mw"] for row in areas))
    bills = tables["bills"].to_pylist()
    assert int(shown["bills"]) == len({(row["interval"], row["resource"]) for row in bills})
    credited = {name: sum(row["paid_micro"] for row in bills if row["region"] == name) for name in by_region}
    assert {name: int(shown[f"credit_micro/{name}"]) for name in credited} == credited
    assert int(shown["credit_micro/"]) == sum(credited.values())
    for check in tables["checks"].to_pylist():
        assert int(shown[f"checked/{check['check']}"]) == check["checked"]
    assert f"{sum(tables['checks']['checked'].to_pylist()):,} conditions hold" in text


@pytest.mark.slow
@in_a_browser
def test_eight_areas_have_an_arrow_for_each_pair_and_sums_that_fit(tmp_path: Path) -> None:
    case = many_areas(areas=8, ties=30, intervals=1, scale=2000.0)
    tables = coupled_tables(case)
    file = tmp_path / "many.html"
    file.write_text(page(figures(tables), "many", {}) + AFTER, encoding="utf-8")
    text, complaints = opened(file, tmp_path / "profile")
    assert complaints == []
    shown, net, ties = Shown(text), dict[str, float](), dict[str, float]()
    for row in tables["tie_lines"].to_pylist():
        ends = (row["from_region"], row["to_region"])
        sign = 1 if ends == tuple(sorted(ends)) else -1
        pair = "/".join(sorted(ends))
        net[pair] = net.get(pair, 0.0) + sign * row["flow_mw"]
        ties |= {row["branch"]: row["flow_mw"]} if pair == "Area A/Area B" else {}
    assert len(net) == 28
    assert shown.pairs == pytest.approx(net)
    assert len(ties) == 2
    assert shown.ties == pytest.approx(ties), "only the lines of the pair that was clicked"
    assert shown.wide == "", "some texts are wider than their boxes"
    assert float(shown.figures["cost_eur"]) > 1e7
    assert "1 Feb 00:00 2035 (UTC+01:00)" in text, "times are those of the case"


@pytest.mark.slow
@in_a_browser
def test_a_run_without_an_interval_yet_has_a_page(tables: dict[str, pa.Table], tmp_path: Path) -> None:
    filled = ("offers", "blocks", "chains", "checks", "rounds")
    early = {name: table if name in filled else table.slice(0, 0) for name, table in tables.items()}
    file = tmp_path / "early.html"
    file.write_text(page(figures(early), "early", {}), encoding="utf-8")
    text, complaints = opened(file, tmp_path / "profile")
    assert complaints == []
    assert "No interval has ended yet" in text


@pytest.mark.slow
@in_a_browser
def test_an_error_on_the_page_would_be_noticed(tmp_path: Path) -> None:
    file = tmp_path / "wrong.html"
    file.write_text(page({}, "nothing to draw", {}), encoding="utf-8")
    _, complaints = opened(file, tmp_path / "profile")
    assert complaints


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "column", "answer"),
    [
        ("intervals", "shed_mw", "only with shed demand"),
        ("flows", "flow_mw", "only with overloaded lines"),
        ("flows", "limit_mw", "yes: supply meets demand"),
    ],
)
def test_the_summary_names_shed_demand_and_overloads(
    run: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str], name: str, column: str, answer: str
) -> None:
    file = shutil.copytree(run / FOLDER, tmp_path / FOLDER) / f"{name}.parquet"
    table = pq.read_table(file)
    pq.write_table(table.drop_columns(column).append_column(column, pa.array([9999.0] * len(table))), file)
    show(Verification((Check("limits", 0.0, "W", checked=1),), ()), tmp_path / "report.html")
    printed = capsys.readouterr().out
    assert f"feasible       {answer}" in printed
    assert "optimal        not checked" in printed


@pytest.mark.slow
@in_a_browser
def test_a_node_with_one_region_gets_a_report_that_names_its_gaps(run, tmp_path):
    home = home_with(run, "2", tmp_path / "home")
    ran = gridaccord("report", home, "--quiet")
    assert ran.code == 0, ran.err
    assert re.findall(r"^  (\w+) +yes: ", ran.out, re.M) == ["proven"]
    for part in ("verified in part", "the offers, grids and bills of 1, 3", "an interval without coupling (1)"):
        assert part in ran.out
    text, complaints = opened(home / "report.html", tmp_path)
    assert complaints == []
    assert "verified without 1, 3" in text
    assert Shown(text).figures["optimum_worst"] == ""
