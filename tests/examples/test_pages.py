"""The page of each scenario keeps the law of `page_law.py`, and the law finds each kind of fault.

The tests that follow a guide apply the law to the pages that it makes anyway. Here are the remaining pages.
"""

from __future__ import annotations

import re
from pathlib import Path

import pytest

import gridaccord as ga
from tests.examples.page_law import broken_laws, reported, summary_of
from tests.examples.support import EXAMPLES
from tests.gridaccord.test_report import in_a_browser

pytestmark = [pytest.mark.slow, in_a_browser, pytest.mark.filterwarnings("ignore::gridaccord.DiagnosticWarning")]

TEXTS = {file.relative_to(EXAMPLES).as_posix(): file.read_text("utf-8") for file in sorted(EXAMPLES.glob("*/*.yaml"))}
SCENARIOS = [name for name, text in TEXTS.items() if re.search("^case:", text, re.M) and "\ncandidates:" not in text]
RUN_BY_OTHER_TESTS = {
    *("carriers/day.yaml", "community/day.yaml", "five_buses/contracts.yaml", "five_buses/day.yaml"),
    *("five_carriers/winter.yaml", "rts_gmlc/feeders.yaml", "strategies/market.yaml", "village/cars.yaml"),
    *("village/noon.yaml", "wind/morning.yaml"),
}


@pytest.mark.sample(2, of="scenario")
@pytest.mark.parametrize("scenario", SCENARIOS)
def test_the_page_of_a_study_keeps_the_law(scenario: str, tmp_path: Path) -> None:
    ga.Study(EXAMPLES / scenario).simulate(output=tmp_path / "study", workers=1)
    assert broken_laws(tmp_path, reported(tmp_path / "study")) == []


@pytest.mark.sample(1, of="scenario")
@pytest.mark.parametrize("scenario", [name for name in SCENARIOS if name not in RUN_BY_OTHER_TESTS])
def test_the_page_of_the_first_hours_of_a_run_keeps_the_law(scenario: str, tmp_path: Path) -> None:
    study = ga.Study(EXAMPLES / scenario, hours=2, organizations=1, faults=[], strict=False, devices={"meters": 400})
    run = study.run(output=tmp_path / "run", in_process=True)
    assert broken_laws(tmp_path, summary_of(run)) == []


def test_the_law_finds_each_kind_of_fault(tmp_path: Path) -> None:
    ga.Study(EXAMPLES / "five_buses/day.yaml").simulate(output=tmp_path / "study", workers=1)
    printed = reported(tmp_path / "study").replace("51,401.76", "51,410.76", 1)
    faulty = """<div class="card" id="faulty">
      <table><tr><th>area<th>paid<tr><td>a<td>1<tr><td>b<td>2<tr class="sum"><td>both<td>5</table>
      <p style="width:30px;overflow-wrap:anywhere">87,500,000</p>
      <p style="width:30px;overflow:hidden">hidden</p>
      <svg viewBox="0 0 300 20"><text x="-9" y="12">label</text></svg></div>"""
    page = tmp_path / "study/report.html"
    page.write_text(page.read_text("utf-8").replace("</main>", f"{faulty}</main>"), "utf-8")
    assert [fault.removeprefix("study/report.html: ") for fault in broken_laws(tmp_path, printed)] == [
        "the page lacks 51,410.76 of: production cost 51,410.76 EUR",
        "#faulty: both of paid is 5, but its parts are 3.00",
        "#faulty: it scrolls without a sign: hidden",
        "#faulty: a label leaves its chart: label",
        "#faulty: a line breaks inside: 87,500,000",
    ]
