"""A pass for losses stays near the one before, so that the passes end."""

import numpy as np
import pytest
import scipy.sparse as sp

from coordinator.market.linear_program import LinearProgram, ProgramArrays
from coordinator.market.quadratic_program import exact_optimum
from coordinator.scheduling.programs.solver import Program


@pytest.mark.parametrize("first", [0, 1])
def test_a_replaced_row_leaves_the_same_of_two_equal_offers_running(first):
    program = Program()
    offers = program.columns(0, np.full(2, 10.0), 20.0)
    terms = [(column, 1.0) for column in offers.tolist()]
    old = program.row(terms, 4, 4)
    spare = program.row(terms, high=4.5)
    program.set_costs(offers[[first]], np.array([19.0]))
    program.relaxed()
    program.set_costs(offers, np.full(2, 20.0))
    between = program.row(terms, 7, 7)
    program.replace_rows({old: between, spare: None})
    new = program.row(terms, 5, 5)
    program.replace_rows({between: new})
    assert program.relaxed().values.tolist() == pytest.approx([5 * (column == first) for column in range(2)])
    assert program.duals()[[old, spare, between, new]].tolist() == pytest.approx([0, 0, 0, 20])


@pytest.mark.parametrize(
    ("size_w", "dearer_per_mwh", "battery_mw"), [(1e8, 0.01, 0.004), (1e8, 0.045, 0), (1e11, 0.06, 0), (0, 0.01, 0)]
)
def test_a_battery_beside_a_country_leaves_its_guide_only_for_a_notable_gain(size_w, dearer_per_mwh, battery_mw):
    """The guide of 100 MW blurs the cost of 10 kW by 4e-6 * 100 / 0.01 = 0.04 per MWh. The unit sets the price."""
    demand_mw = np.array([100.0])
    cost = np.array([20, 20 + dearer_per_mwh])
    arrays = ProgramArrays(cost, sp.csc_matrix([[1.0, 1.0]]), demand_mw, demand_mw, np.zeros(2), np.array([200, 0.01]))
    guide_mw = np.array([99.996, 0.004])
    optimum = exact_optimum(LinearProgram(*arrays), arrays, guide_mw, np.arange(2), unit_w=1e6, size_w=size_w)
    assert optimum.columns.tolist() == pytest.approx([100 - battery_mw, battery_mw], abs=5e-6)
    assert optimum.duals.tolist() == pytest.approx([20])
