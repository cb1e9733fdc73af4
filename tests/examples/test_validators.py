"""The runs of the sweep over validators have the counts and times that its README works out by hand."""

import json
from dataclasses import replace

import pytest

import gridaccord as ga
from gridaccord.studies.sweep.combinations import read_sweep
from tests.examples.support import EXAMPLES, proves, table, text_of
from tests.support.diagnostics import raised

BY_HAND = {4: (24, 12), 7: (84, 60), 10: (180, 144)}
"""The proposals and votes for a block, with all validators and with one that is cut off."""


@proves("five_buses/validators.yaml")
@pytest.mark.heavy(keep=["1"])
@pytest.mark.sample(1, keep=[1])
@pytest.mark.parametrize("seed", range(12))
def test_a_run_has_the_votes_and_the_finality_of_the_guide(seed, tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))
    plan = read_sweep(EXAMPLES / "five_buses/validators.yaml")
    assert len(plan.combinations) == 12
    one_run = replace(plan, combinations=plan.combinations[seed : seed + 1])
    (row,) = ga.sweep(one_run, tmp_path / "out", address="local", in_process=True, workers=1).to_pylist()
    whole, cut = BY_HAND[row["validators"]]
    assert f"| {row['validators']} | {whole} | {cut} |" in text_of("examples/five_buses/README")
    assert row["verified"]
    if row["faults"] != "[]":
        assert "delta" in raised("partly-checked-run", json.loads(row["diagnostics"]))
    # Delta has taken part in the blocks before the cut. Each chain may be in the middle of a block at the end.
    blocks = table(tmp_path / "out" / row["folder"], "performance").set_index("name")["blocks"]
    share_with_delta = blocks["delta"] / row["blocks"]
    assert share_with_delta > 0.9 if row["faults"] == "[]" else share_with_delta < 0.3
    assert row["votes_per_block"] == pytest.approx(cut + (whole - cut) * share_with_delta, rel=0.08)
    assert row["finality_median_s"] == pytest.approx(3 * row["cluster.delay_ms"] / 1000, abs=0.02)
