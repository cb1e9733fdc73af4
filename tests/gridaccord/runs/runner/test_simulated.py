"""A small run from offers to a verified report. Its nodes are real, but their clock and their network are simulated."""

from __future__ import annotations

import pytest

import gridaccord as ga
from tests.gridaccord.runs.runner.support import METERS, events, of_kind, scenario_file


def test_a_run_on_chains_is_verified_and_has_the_known_prices(tmp_path):
    """The line carries 50 MW at 10 per MWh. The south makes the other 10 and 30 MW at 40 per MWh."""
    scenario = scenario_file(tmp_path, intervals=2, batteries=[], devices={"meters": METERS, "flexible_share": 0})
    result = ga.run(scenario, tmp_path / "run", in_process=True)
    assert result.verified
    assert result.prices.to_dict("list") == {"a": [10, 10], "b": [40, 40]}
    assert result.totals["production_cost_eur"] == pytest.approx(2 * 50 * 10 + (10 + 30) * 40)
    assert sum(one["readings"] for one in of_kind(events(result.folder), "interval_ended")) == METERS * 3
    assert result.report.exists()
