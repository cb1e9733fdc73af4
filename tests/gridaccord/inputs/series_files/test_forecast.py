"""A forecast is read like every other table."""

import pytest

from gridaccord.inputs.series_files.forecast import read_forecast_w
from topology.errors import GridError


@pytest.mark.parametrize(
    "text",
    [
        "start_s,power_w\n1927584000,7\n1927584000,-1500\n",
        "1927584000,-1500\n",
        "Valeur (W),t\n-1500,1927584000\n",
        "# t,upper_w\n1927584000000,-1500\n",
        "t,P/kW,notes\n1927584000.0,-1.5,\n",
        "notes,t,p\ncold,1927584000,-1500\n",
        ",0\n2031-01-31 00:00:00+00:00,-1500\n",
        "Forecast\n\nPower (kW);Time;Notes\n-1,5;31.01.2031 01:00+01:00;cold\n",
    ],
)
def test_saved_forecasts(tmp_path, text):
    (tmp_path / "forecast.csv").write_text(text, encoding="utf-8-sig")
    assert read_forecast_w(tmp_path / "forecast.csv") == {1927584000: -1500}


def test_a_local_time_is_refused(tmp_path):
    (tmp_path / "forecast.csv").write_text("time,power_w\n2031-01-31 00:00,1\n")
    with pytest.raises(GridError, match=r"line 2: .* has no offset"):
        read_forecast_w(tmp_path / "forecast.csv")
