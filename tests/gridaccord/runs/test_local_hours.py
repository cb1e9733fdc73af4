"""A run whose hours do not begin with those of UTC has all its readings and bills."""

import pandas as pd
import pytest

import gridaccord as ga
from tests.gridaccord.runs.support import events, of_kind
from tests.gridaccord.simulation.stages import two_areas

pytestmark = pytest.mark.slow


@pytest.mark.heavy(keep=["2030-01-07T00:00:07+05:45"])
@pytest.mark.parametrize("start", ["2030-01-07T00:00:00+05:30", "2030-01-07T00:00:07+05:45"])
def test_an_hourly_run_is_verified_with_its_bills(tmp_path, start):
    """The south takes 100 MW for two hours, at 50 per MWh."""
    frames = two_areas({"gas": ("north", 0, 300, 50)}, {"demand:south": [100, 100]})
    frames["series"].index = pd.date_range(start, periods=2, freq="h")
    devices = {"meters": 12, "flexible_share": 0}
    result = ga.Study(frames, organizations=1, devices=devices).run(output=tmp_path / "run", in_process=True)
    assert result.verified
    assert not of_kind(events(result.folder), "refused_readings")
    bills = result.tables["bills"].to_pandas()
    assert not bills.substituted.any()
    by_resource = bills.groupby("resource")[["metered_mwh", "credit_eur"]].sum()
    assert list(by_resource.loc["unit-gas"]) == pytest.approx([200, 10_000], rel=1e-6)
    assert list(by_resource.loc["load-south"]) == pytest.approx([-200, -10_000], rel=1e-6)
