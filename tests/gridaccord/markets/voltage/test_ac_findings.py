"""A failed AC check names the buses and branches that break their limits."""

import pytest

import gridaccord as ga
from gridaccord.studies.study_folder.part import Part, result_of

CASE = """function mpc = line
mpc.version = '2';
mpc.baseMVA = 100;
mpc.bus = [1 3 0 0 0 0 1 1 0 110 1 1.1 0.9; 2 1 96 0 0 0 1 1 0 110 1 1.1 0.97];
mpc.gen = [1 0 0 99 -99 1 100 1 200 0];
mpc.branch = [1 2 0 0.28 0 98 0 0 0 0 1 -360 360];
mpc.gencost = [2 0 0 2 20 0];
"""


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")
def test_each_element_is_named_once_with_its_worst_value(tmp_path):
    """A current of 1 pu drops 0.28 pu at a right angle to the load's 0.96 pu. It is 102 % of the rating."""
    (tmp_path / "line.m").write_text(CASE)
    profile = {"start": "2030-01-01T00:00:00Z", "factors": [1, 0.99, 0.5]}
    result = ga.Study(tmp_path / "line.m", load_profile=profile).simulate(ac=True)
    assert result.ac.findings[1].endswith("in 2 of 3 intervals: bus 2 (0.960 pu)")
    assert result.ac.findings[2].endswith("in 2 of 3 intervals: branch 1 (102.0 %)")
    assert result_of(Part.of(result)).ac.findings == result.ac.findings
