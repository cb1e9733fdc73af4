"""The rest of a day is committed again, even if an outage keeps a unit from following its series."""

from random import Random

import pytest

import gridaccord as ga
from coordinator.scheduling.model import Assets, Output, State, Unit
from coordinator.scheduling.programs.feasibility import is_possible
from gridaccord.simulation.two_settlement.conflicts import with_possible_units
from tests.gridaccord.simulation.stages import two_areas


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")
def test_a_repaired_unit_returns_although_it_cannot_ramp_to_its_must_take_power():
    """Coal is cheaper, so it starts with 10 MW as soon as it can. It gains 5 MW an hour, except for the forced jump."""
    tables = two_areas(
        {"coal": ("north", 10, 100, 20), "gas": ("south", 0, 100, 50)},
        {"demand:south": 70, "must_take:coal": [0, 0, 0, 0, 55, 0]},
        actual={"unit_in_service:coal": [1, 0, 1, 1, 1, 1]},
        rules={"coal": {"ramp_up_mw_per_h": 5, "quick": False}},
    )
    result = ga.Study(tables, day_ahead=True).simulate()
    assert result.dispatch["coal"].tolist() == pytest.approx([70, 0, 10, 15, 55, 60], abs=0.01)


@pytest.mark.slow
def test_any_series_leaves_a_unit_a_way_through_the_day():
    random = Random(0)

    def power_w():
        return random.randint(1, 9) * 1_000_000

    conflicts = 0
    for _ in range(100):
        outputs = tuple(Output(power_w(), ((power_w(), 1),)) if random.random() < 0.8 else None for _ in range(6))
        before = random.choice([State(False, 1), State(True, 1), State(True, 2, (power_w(),) * 2)])
        rules = (random.randint(1, 4), random.randint(1, 3), power_w() // 3, power_w() // 3, power_w(), power_w())
        unit = Unit("coal", outputs, before, *rules, must_run=random.random() < 0.5, must_run_in=(3,))
        (eased,) = with_possible_units(Assets(6, 3600, (unit,), ())).units
        assert is_possible(eased, 6, 3600), unit
        conflicts += eased != unit
    assert 50 < conflicts < 100
