"""In the layout of the founding guide, a stuck meter causes no deficit, and gives one alert."""

import json
from pathlib import Path

import pytest

from tests.gridaccord.member.gateway.city import City, alerts, sleep_until
from tests.gridaccord.pilot import succeed
from tests.support.simulation import simulated


def paid_eur():
    return [round(row["paid"], 2) for row in json.loads(succeed("bills", "beta", "--json")) if row["paid"]]


@pytest.mark.slow
def test_the_centre_repeats_its_value_and_catches_up(tmp_path, monkeypatch):
    """In a minute, the centre takes 2.2 MWh at 80, and gas gives 1 MWh."""
    monkeypatch.chdir(tmp_path)
    meter = Path("load-centre.withdrawn.csv")
    with simulated():
        City()
        sleep_until(0, 5)
        old_value = meter.read_text()
        for interval in (0, 1):
            sleep_until(interval, 59)
            meter.write_text(old_value)
        sleep_until(2, 10)
        (text,) = alerts("beta")
        assert "the register of load-centre.withdrawn has stood still" in text
        assert "4,400.0 kWh for 352.00 EUR" in text
        assert (paid_eur(), alerts("alpha")) == ([-176, 80] * 2, [])
        sleep_until(3, 10)
        assert (paid_eur(), alerts("beta")) == ([-176, 80] * 3, [])
