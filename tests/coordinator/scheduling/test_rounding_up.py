"""The first commitment of a search rounds the relaxation up, but keeps a unit's outages and minimum times."""

from itertools import product

import numpy as np
import pytest

from coordinator.scheduling.model import Output, State, Unit
from coordinator.scheduling.programs.solver import Program
from coordinator.scheduling.programs.unit_rows import UnitColumns, can_follow

HOURS = 10


@pytest.mark.parametrize(("min_up", "min_down"), [*product((1, 2, 3), repeat=2)])
def test_a_unit_rests_for_its_minimum_down_time_after_an_outage(min_up, min_down):
    for first, length, until in product(range(4), (1, 2, 3), range(6, HOURS + 1)):
        outage = range(first, first + length)
        outputs = tuple(None if hour in outage else Output(10) for hour in range(HOURS))
        unit = Unit("coal", outputs, State(True, 24), min_up=min_up, min_down=min_down)
        relaxed = np.array(
            [0.5 * (hour not in outage and hour < max(until, outage.stop + min_up)) for hour in range(HOURS)]
        )
        on = UnitColumns(Program(), unit, HOURS, 3600, None, 0.0).rounded_up(relaxed)
        assert can_follow(unit, on)
        assert on.index(True, first) == first + max(length, min_down)
