"""Units keep their minimum power, or are off."""

import numpy as np
import pytest

import gridaccord as ga
from gridaccord.api.studies import StudyWarning
from tests.gridaccord.markets.support.textbook_cases import folder_of, market
from tests.gridaccord.simulation.stages import two_areas
from tests.gridaccord.support import gridaccord, pglib
from tests.support.diagnostics import raised

pytestmark = pytest.mark.filterwarnings("error::gridaccord.api.studies.StudyWarning")


@pytest.mark.slow
def test_a_case_without_series_keeps_its_minimums():
    """Wood and Wollenberg, Power Generation, Operation and Control, example 3A."""
    units = {
        "u1": ("b", 150, 600, 561, 7.92, 0.001562),
        "u2": ("b", 100, 400, 310, 7.85, 0.00194),
        "u3": ("b", 50, 200, 78, 7.97, 0.00482),
    }
    result = ga.Study(market({"b": 850}, units)).simulate()
    assert result.prices.iloc[0, 0] == pytest.approx(9.148, abs=5e-4)
    assert result.totals["production_cost"] == pytest.approx(8194.36, abs=0.005)
    for minimums, cost in ((None, 61_001.24), ("relaxed", 51_694.52)):
        with pytest.warns(StudyWarning, match="tap other than 1"):
            totals = ga.Study(pglib("24_ieee_rts"), minimums=minimums).simulate().totals
        assert totals["production_cost"] == pytest.approx(cost, abs=0.01)


@pytest.mark.slow
@pytest.mark.parametrize("way", ["--commitment", "--keep-minimum"])
def test_a_unit_with_less_than_its_minimum_is_off_unless_it_is_not_committable(way, tmp_path):
    units = {"coal": ("b", 40, 100, 0, 20), "gas": ("b", 0, 100, 0, 70), "roof": ("b", 5, 5, 0, 0)}
    series = {"available:coal": [100, 0, 30], "available:roof": [5, 3, 0]}
    folder = folder_of(market({"b": 80}, units, series=series), tmp_path)
    result = ga.Study(folder, **{"commitment": True} if way == "--commitment" else {"minimums": "kept"}).simulate()
    assert np.allclose(result.dispatch[["coal", "roof"]], [[75, 5], [0, 3], [0, 0]])
    (coupled,) = gridaccord("couple", folder, way, "--json").json["scenarios"]
    assert [coupled["production_cost"], result.totals["production_cost"]] == pytest.approx([1500 + 157 * 70] * 2)


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore::gridaccord.DiagnosticWarning")
def test_a_run_is_verified_although_a_surplus_forces_a_unit_below_its_minimum(tmp_path):
    """Coal must run with at least 60 MW, but only 40 MW find a taker. No market could avoid that surplus."""
    frames = two_areas({"coal": ("north", 60, 100, 20)}, {"demand:south": [80, 40]}, rules={"coal": {"must_run": True}})
    study = ga.Study(frames, commitment=True, organizations=1, devices={"meters": 8, "flexible_share": 0})
    run = study.run(output=tmp_path / "run", in_process=True)
    assert run.verified, [*map(str, run.verification.failures)]
    assert run.dispatch["coal"].tolist() == pytest.approx([80, 40])
    assert raised("below-minimum-power", run.diagnostics).subjects == ("coal",)
