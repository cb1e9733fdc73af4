"""In one process, more regions need no more programs of all regions."""

from unittest.mock import patch

import pytest

from coordinator.market.coupling.session import CouplingSession
from coordinator.market.offers import Offer
from coordinator.scheduling.disclosure import RegionDay
from coordinator.scheduling.model import Assets, Output, State, Unit
from coordinator.scheduling.programs.day_program import DayProgram
from coordinator.scheduling.whole_day import plan_day
from tests.coordinator.scheduling.test_stage import EUR, MW, RULES, in_order
from topology.dc_builder import build_dc_network
from topology.grid import Branch, Bus, Grid
from topology.regions import cut_network


def planned(count):
    """Each region needs 10 MW, and has a unit from 30 to 50 MW. Return the cost, and the number of programs."""
    names = [f"r{number}" for number in range(count)]
    lines = tuple(Branch(name, names[0], name, 0.0, 0.1) for name in names[1:])
    cut = cut_network(build_dc_network(Grid("star", 100.0, tuple(map(Bus, names)), lines)), names)
    days = []
    for price, name in enumerate(reversed(names), 10):
        unit = Unit(name, (Output(30 * MW, ((20 * MW, price * EUR),), 30 * price * EUR),), State(False, 9))
        days.append(RegionDay(name, Assets(1, 3600, (unit,)), {name: name}, [[Offer("load", name, -10 * MW, ())]], [0]))
    with patch.object(DayProgram, "__init__", autospec=True, side_effect=DayProgram.__init__) as built:
        stage = plan_day(in_order(cut, days), [CouplingSession(cut, RULES)], RULES)
    return stage.planned["r0"].turn.cost_micro / EUR, built.call_count


@pytest.mark.slow
def test_twice_the_regions_get_their_optimum_from_as_many_programs():
    cost, programs = planned(11)
    assert cost == pytest.approx(50 * 10 + 30 * 11 + 30 * 12)
    assert planned(22) == (pytest.approx(50 * (10 + 11 + 12) + 40 * 13 + 30 * 14), programs)
