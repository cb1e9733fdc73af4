"""If bids nearly cancel the costs of an hour, its objective is no scale for the rounding to whole watts."""

from dataclasses import replace

import pytest

import gridaccord as ga
from coordinator.market.offers import Step
from gridaccord.studies.sweep.sweeping import run_combination
from tests.gridaccord.markets.support.markets import market_of, rows
from tests.gridaccord.verification.test_verification import failures, tampered
from tests.support.run_records import read_run

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def study():
    """11 MW of diesel cost what the smelter bids for 20 MW. That leaves 1.05 for 70 MW of wind."""
    units = {
        "wind": ("land", "wind", 0, 200, 0, 0.015),
        "smelter": ("land", "industry", -20, 0, 0, 82.5),
        "diesel": ("isle", "oil", 0, 50, 0, 150),
    }
    market = market_of({"land": "A", "isle": "B"}, units, {"demand:land": [30], "demand:isle": [30]})
    links = rows(["from_bus", "to_bus", "min_mw", "max_mw", "efficiency"], cable=("land", "isle", -20, 20, 0.95))
    return (
        market.with_tables(links=links).with_keys(organizations=1, devices={"meters": 20, "flexible_share": 0}).study()
    )


@pytest.mark.heavy
def test_an_honest_run_is_verified_and_two_cents_are_noticed(study, tmp_path):
    result = study.run(output=tmp_path / "run", in_process=True)
    assert result.tables["intervals"]["objective_eur_per_h"].to_pylist() == pytest.approx([1.05], abs=0.001)
    assert result.verified, list(result.verification.failures)
    assert result.verification.check("optimum").worst > 1e-6, "the rounding shows"

    def dearer(region, ended):
        """70 MW of wind then cost 0.021 more than was agreed."""
        offers = region.offers[ended.interval]
        offers["unit-wind"] = replace(offers["unit-wind"], steps=(Step(200_000_000, 15_300),))

    assert "optimum" in failures(tampered(read_run(tmp_path / "run"), dearer))


def test_a_sweep_finds_no_gap(study):
    (combination,) = ga.make_sweep("cancelled", study, {"intervals": [1], "study.count_rounds": [True]}).combinations
    row = run_combination(combination, combination.scenario.read_case())
    assert row["objective"] == pytest.approx(1.05, abs=0.001)
    assert row["worst_gap"] == 0
