"""A small run from offers to a verified report. Its nodes are real, but their clock and their network are simulated."""

from __future__ import annotations

import json
from collections import defaultdict

import pytest

import gridaccord as ga
from coordinator.interval.statements.signed import STATEMENT, Statement
from gridaccord.audit.ledger_blocks import read_blocks
from gridaccord.results.run_grid import open_run
from tests.gridaccord.runs.support import METERS, events, of_kind, scenario_file
from tests.gridaccord.support import gridaccord


def test_a_run_on_chains_is_verified_and_has_the_known_prices(tmp_path):
    """The line carries 50 MW at 10 per MWh. The south makes the other 10 and 30 MW at 40 per MWh."""
    scenario = scenario_file(tmp_path, intervals=2, batteries=[], devices={"meters": METERS, "flexible_share": 0})
    result = ga.run(scenario, tmp_path / "run", in_process=True)
    assert result.verified
    assert result.prices.to_dict("list") == {"a": [10, 10], "b": [40, 40]}
    assert result.totals["production_cost_eur"] == pytest.approx(2 * 50 * 10 + (10 + 30) * 40)
    assert sum(one["readings"] for one in of_kind(events(result.folder), "interval_ended")) == METERS * 3
    assert result.report.exists()
    assert (result.verification.tolerated_faults, result.verification.trust) == (1, "")


@pytest.mark.heavy
@pytest.mark.parametrize(("names", "counted"), [(["alpha"], "one validator"), (["a", "b", "c"], "3 validators")])
def test_a_run_with_few_validators_says_that_it_tolerates_no_fault(tmp_path, names, counted):
    devices = {"meters": METERS, "flexible_share": 0}
    changes = {"batteries": [], "devices": devices, "organizations": names, "cluster": {"delay_ms": 10}}
    scenario = scenario_file(tmp_path, intervals=2, **changes)
    ran = gridaccord("run", scenario, "-o", tmp_path / "run", "--in-process")
    sentence = f"a chain with {counted} tolerates no fault"
    assert ran.code == 0
    assert sentence in ran.out
    assert sentence in (tmp_path / "run" / "report.html").read_text()
    assert ("cluster.delay_ms has no effect" in ran.err) == (len(names) == 1)
    report = json.loads(gridaccord("report", tmp_path / "run", "--json").out)
    assert (report["verified"], report["tolerated_faults"]) == (True, 0)
    assert report["totals"]["production_cost_eur"] == pytest.approx(2 * 50 * 10 + (10 + 30) * 40)


@pytest.mark.heavy
def test_one_validator_submits_a_step_for_all_regions(tmp_path):
    """Its requests for signatures then share their frames. Different steps still fall to different validators."""
    result = ga.run(scenario_file(tmp_path, intervals=2, west=True), tmp_path / "run", in_process=True)
    signers = defaultdict(set)
    for block in read_blocks(open_run(result.folder).hub):
        for transaction, _ in block.done():
            if transaction.kind == STATEMENT:
                signers[Statement.decode(transaction.content).topic].add(transaction.signer)
    assert {len(names) for names in signers.values()} == {1}
    assert len(set().union(*signers.values())) > 1
