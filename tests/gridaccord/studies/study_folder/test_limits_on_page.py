"""The saving that a study's page states for one more MW is what a study with that MW saves."""

import pytest

import gridaccord as ga
from tests.gridaccord.studies.sizing.test_circuits import case_of
from tests.gridaccord.support import gridaccord
from tests.gridaccord.test_report import in_a_browser
from tests.gridaccord.test_report_of_links import data_of
from tests.gridaccord.test_report_questions import each, rows
from tests.gridaccord.web.browser import opened_browser

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")]


@pytest.mark.parametrize(
    ("lines", "keys", "names", "outage"),
    [
        ([("ac", 0.1, 100)], {}, ["ac"], None),
        ([("ac", 0.1, 50), ("ac2", 0.1, 50)], {}, ["ac", "ac2"], None),
        ([("ac", 0.2, 40), ("ac2", 0.1, 80)], {}, ["ac", "ac2"], None),
        ([("ab", 0.1, 100), ("bc", 0.3, 100)], {}, ["ab", "bc"], None),
        ([("ab", 0.1, 100), ("bc", 0.3, 120)], {}, ["ab"], None),
        ([("ac", 0.1, 50), ("ac2", 0.1, 50)], {"security": "n-1"}, ["ac", "ac2"], "one of them"),
        ([("ac", 0.1, 40), ("ac2", 0.1, 70)], {"security": "n-1"}, ["ac"], "ac2"),
        ([("ac", 0.2, 40), ("ac2", 0.1, 80)], {"security": "n-1"}, ["ac"], "ac2"),
    ],
)
def test_lines_that_are_full_together_share_one_saving(lines, keys, names, outage, tmp_path):
    case = case_of(200, *lines)
    before = ga.Study(case, **keys).simulate(output=tmp_path / "study", workers=1)
    assert gridaccord("report", tmp_path / "study").code == 0
    [limit] = data_of(tmp_path / "study/report.html")["binding_limits"]["dearest"]
    assert (limit["names"], limit["outage"]) == (names, outage)
    assert limit["ends"] == [[*name[:2]] for name in names]
    wider = [{"change": "line", "id": line, "rating_mw": mw + 1} for line, _, mw in lines if line in names]
    after = ga.Study(case, changes=wider, **keys).simulate()
    saving = before.totals["total_cost"] - after.totals["total_cost"]
    assert limit["saving_per_mw"] == (None if outage else pytest.approx(saving, rel=1e-4))
    assert limit["shadow_price"] * limit["hours"] == pytest.approx(saving, rel=1e-4)


def test_no_saving_is_promised_for_one_of_two_limits_after_outages(tmp_path):
    """Each line must carry all 50 MW if the other fails. So more room on only one of them saves nothing."""
    ga.Study(case_of(200, ("ac", 0.1, 50), ("ac2", 0.05, 50)), security="n-1").simulate(output=tmp_path, workers=1)
    assert gridaccord("report", tmp_path).code == 0
    assert {limit["saving_per_mw"] for limit in data_of(tmp_path / "report.html")["binding_limits"]["dearest"]} == {
        None
    }


@in_a_browser
def test_a_study_has_the_table_of_a_run(tmp_path):
    case = case_of(200, ("ac", 0.1, 50), ("ac2", 0.1, 50))
    result = ga.Study(case, security="n-1").simulate(output=tmp_path / "study", workers=1)
    assert gridaccord("report", tmp_path / "study").code == 0
    with opened_browser(tmp_path / "profile") as page:
        page.open((tmp_path / "study/report.html").as_uri())
        headings = each(page, "#binding-limits th", "one.textContent")
        [row] = rows(page, "#binding-limits")
        page.click("#binding-limits button")
        assert (page.errors, page.charts().faults) == ([], [])
    assert headings[:4] == ["line or limit", "after the outage of", "hours at the limit", "shadow price, EUR/MWh"]
    assert row[:2] == ["ac (a\N{EN DASH}c) and ac2 (a\N{EN DASH}c) together", "one of them"]
    assert row[2] == f"{result.totals['congested_hours']:,.0f}"
    assert float(row[3]) == pytest.approx((result.lmp["c"] - result.lmp["a"]).mean(), abs=0.005)
