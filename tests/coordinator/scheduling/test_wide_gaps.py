"""A search goes on by default while its gap is wide enough for a warning."""

import pytest

import gridaccord as ga
from tests.gridaccord.support import JANUARY

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")]


@pytest.mark.heavy
def test_a_winter_day_with_reserves_reaches_its_gap():
    """The promising choices alone give 600,221. A search with `plan_gap: 0.005` finds 592,182."""
    result = ga.Study(JANUARY, day_ahead=True, hours=24).simulate()
    assert result.totals["total_cost"] <= 592_183
    assert "plan-gap" not in [diagnostic.code for diagnostic in result.diagnostics]
