"""The saving that a study's page states for one more MW is what a study with that MW saves."""

import pytest

import gridaccord as ga
from tests.gridaccord.studies.sizing.test_circuits import case_of
from tests.gridaccord.support import gridaccord
from tests.gridaccord.test_report_of_links import data_of

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")]


@pytest.mark.parametrize(
    ("lines", "keys", "name"),
    [
        ([("ac", 0.1, 100)], {}, "ac"),
        ([("ac", 0.1, 50), ("ac2", 0.1, 50)], {}, "ac and ac2 together"),
        ([("ac", 0.2, 40), ("ac2", 0.1, 80)], {}, "ac and ac2 together"),
        ([("ab", 0.1, 100), ("bc", 0.3, 100)], {}, "ab and bc together"),
        ([("ab", 0.1, 100), ("bc", 0.3, 120)], {}, "ab"),
        (
            [("ac", 0.1, 50), ("ac2", 0.1, 50)],
            {"security": "n-1"},
            "ac and ac2 together, after the outage of one of them",
        ),
    ],
)
def test_lines_that_are_full_together_share_one_saving(lines, keys, name, tmp_path):
    case = case_of(200, *lines)
    before = ga.Study(case, **keys).simulate(output=tmp_path / "study", workers=1)
    assert gridaccord("report", tmp_path / "study").code == 0
    [limit] = data_of(tmp_path / "study/report.html")["savings"]
    assert limit["name"] == name
    named = name.replace(",", "").split()
    wider = [{"change": "line", "id": line, "rating_mw": mw + 1} for line, _, mw in lines if line in named]
    after = ga.Study(case, changes=wider, **keys).simulate()
    assert limit["saving_per_mw"] == pytest.approx(before.totals["total_cost"] - after.totals["total_cost"], rel=1e-4)
