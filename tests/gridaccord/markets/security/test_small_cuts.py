"""The check skips the outages of small branches only where a power flow would find nothing."""

import numpy as np
import pandas as pd
import pytest

from gridaccord.simulation.security.small_cuts import SmallCuts
from tests.gridaccord.markets.support.markets import market_of

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore::gridaccord.DiagnosticWarning")]


def streets(seed):
    """Return a ring with trees of houses. Roofs and loads fill their lines in both directions."""
    random = np.random.default_rng(seed)
    buses = ["a", "b", "c"]
    units = {"coal": ("a", "coal", 0, 4000, 0, 20), "gas": ("b", "gas", 0, 4000, 0, 50)}
    lines = {f"{start}{end}": (start, end, 0.1, random.choice([900, 5000])) for start, end in ("ab", "bc", "ca")}
    series = {"demand:c": [1500, 800, 1200]}
    for number in range(25):
        bus = f"house{number}"
        ends = random.permutation([bus, random.choice(buses[-6:])]).tolist()
        lines[f"to-{bus}"] = (*ends, 0.1, random.choice([0.03, 0.06, 1]))
        units[f"roof{number}"] = (bus, random.choice(["solar", "biogas"]), 0, 0.1, 0, random.choice([0, 0, 35, 80]))
        series[f"demand:{bus}"] = random.choice([0, 0.02, 0.08], 3)
        buses.append(bus)
    market = market_of(dict.fromkeys(buses, "north"), units, series, lines)
    return market.with_keys(security="n-1", emergency_factor=1, devices={"flexible_share": 0})


@pytest.mark.sample(4)
@pytest.mark.parametrize("seed", range(60))
def test_the_check_finds_the_same_overloads_without_its_bounds(seed, monkeypatch):
    are_harmless = SmallCuts.are_harmless
    skipped = []
    monkeypatch.setattr(SmallCuts, "are_harmless", lambda *given: skipped.append(are_harmless(*given)) or skipped[-1])
    found = streets(seed).study().simulate().security
    monkeypatch.setattr(SmallCuts, "are_harmless", lambda *given: np.zeros_like(are_harmless(*given)))
    expected = streets(seed).study().simulate().security
    pd.testing.assert_frame_equal(found.violations, expected.violations)
    assert expected.violations["outage"].str.startswith("to-").any()
    assert np.any(skipped)
