"""On chains, units answer outages as in a study, and the run is verified."""

import pytest

import gridaccord as ga
from tests.gridaccord.simulation.test_outages import at_limits, over_midnight, with_hand_over

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")]
CASES = {
    "repair": (over_midnight({"unit_in_service:coal": [0, 0, 0, 0, 1]}), {"forecast_errors": {"demand": 0.03}}),
    "derate": (over_midnight({"rating:north-south": [1000, 30, 30, 30, 30], "demand:north": 20}), {}),
    "line": (over_midnight({"branch_in_service:north-south": [1, 0, 0, 0, 0]}), {}),
    "limits": (at_limits(), {}),
    "hand-over": (with_hand_over(), {"real_time_minutes": 30}),
}


@pytest.mark.heavy(keep=["line"])
@pytest.mark.sample(2, of="name")
@pytest.mark.parametrize("name", CASES)
def test_a_run_has_the_dispatch_and_prices_of_its_study(name, tmp_path):
    frames, keys = CASES[name]
    study = ga.Study(frames, day_ahead=True, organizations=1, devices={"meters": 14}, **keys)
    simulated = study.simulate(coupled=True)
    run = study.run(output=tmp_path / "run", in_process=True)
    assert run.verified, [*run.verification.failures]
    for unit in ("coal", "gas"):
        assert run.dispatch[unit].tolist() == pytest.approx(simulated.dispatch[unit].tolist(), abs=1e-4)
    assert run.prices["south"].tolist() == pytest.approx(simulated.prices["south"].tolist(), abs=0.01)
    assert run.totals["production_cost_eur"] == pytest.approx(simulated.totals["production_cost"], abs=0.01)
