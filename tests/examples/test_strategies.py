"""The six learners earn more than honest units, in memory and on chains."""

from __future__ import annotations

from pathlib import Path

import pytest

import gridaccord as ga
from tests.examples.page_law import broken_laws, summary_of
from tests.examples.support import EXAMPLES, proves, simulated, table
from tests.examples.surprises import surprises_in

pytestmark = pytest.mark.slow

SIZES_MW = {20: 150, 24: 100, 28: 150, 32: 100, 36: 150, 40: 100}
"""The units by their costs."""


@proves("strategies/market.yaml", "strategies/learner.py")
def test_six_learners_earn_on_chains_what_they_earn_in_memory_and_more_than_honest_units(tmp_path: Path) -> None:
    """Honest prices are 32 in the three hours below 500 MW, and else 36."""
    honest_eur = 3 * sum(mw * max(0, price - cost) for price in (32, 36) for cost, mw in SIZES_MW.items())
    assert simulated("strategies/market.yaml", strategies=[]).totals["unit_profits"] == pytest.approx(honest_eur)
    learning = simulated("strategies/market.yaml")
    scenario = ga.Study(EXAMPLES / "strategies/market.yaml", organizations=1).scenario
    run = ga.run(scenario, tmp_path / "run", in_process=True)
    assert run.verified
    assert surprises_in(tmp_path) == []
    on_chains_eur = table(tmp_path / "run", "dispatch").profit_eur_per_h.sum()
    assert on_chains_eur == pytest.approx(learning.totals["unit_profits"])
    assert on_chains_eur > 1.2 * honest_eur
    assert broken_laws(tmp_path, summary_of(run)) == []
