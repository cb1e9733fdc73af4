"""The guide to trade and plans gives the right amounts on real nodes, without a surprise."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.examples.practice import OF_FOUNDING, paid_eur
from tests.examples.support import proves

pytestmark = pytest.mark.slow

WALK = ["guides/trade"]
ANNOUNCED = OF_FOUNDING | {
    "^output: .*estimated|bills.parquet": "No meters report here, so the energy is estimated",
}


@pytest.mark.processes
@proves("consortium/practice")
@pytest.mark.parametrize(("hour", "export_mw"), [("00:00", 80), ("01:00", 70), ("02:00", 60)])
def test_steam_covers_the_coast_and_its_export(walked: Path, hour: str, export_mw: int) -> None:
    """The valley lacks 80 MW. Then one tie-line limits its import, and then its town takes 20 MW less."""
    powers_mw = {"load-lake": -80, "load-mill": -120, "unit-steam": 200 + export_mw, "unit-turbine": 0}
    paid = paid_eur(walked / "alpha", hour)
    assert {name: paid[name] for name in powers_mw} == pytest.approx({name: 22 * mw for name, mw in powers_mw.items()})
