"""The attempts of the solver, in the market's programs and in those of plans."""

import signal
import threading

import highspy
import numpy as np
import pytest
import scipy.sparse as sp

from coordinator.market import linear_program
from coordinator.market.errors import InfeasibleError, SolverError
from coordinator.market.linear_program import LinearProgram, run_solver
from coordinator.scheduling.programs.solver import Program

COSTS = np.array([20.0, 70.0])
LOW_MW = np.zeros(2)
HIGH_MW = np.array([60.0, 60.0])


def market_cost(demand_mw):
    demand = np.array([demand_mw])
    return LinearProgram(COSTS, sp.csc_matrix([[1.0, 1.0]]), demand, demand, LOW_MW, HIGH_MW).solve().objective


def plan_cost(demand_mw):
    program = Program()
    columns = [program.column(0, high_mw, cost) for high_mw, cost in zip(HIGH_MW, COSTS, strict=True)]
    program.row([(column, 1) for column in columns], demand_mw, demand_mw)
    return program.relaxed().cost


def run_only_if(monkeypatch, works):
    """Let HiGHS end without a status, unless its algorithm and its scaling work."""

    def run(highs):
        if works(highs.getOptionValue("solver")[1], bool(highs.getOptionValue("simplex_scale_strategy")[1])):
            run_solver(highs)

    monkeypatch.setattr(linear_program, "run_solver", run)


@pytest.mark.parametrize("cost", [market_cost, plan_cost])
@pytest.mark.parametrize("algorithm", ["simplex", "ipm"])
@pytest.mark.parametrize("is_scaled", [True, False])
def test_one_attempt_that_works_suffices(monkeypatch, cost, algorithm, is_scaled):
    run_only_if(monkeypatch, lambda *attempt: attempt == (algorithm, is_scaled))
    assert cost(100.0) == pytest.approx(60 * 20 + 40 * 70)
    with pytest.raises(InfeasibleError):
        cost(121.0)


@pytest.mark.parametrize("cost", [market_cost, plan_cost])
def test_the_error_lists_the_failed_attempts(monkeypatch, cost):
    run_only_if(monkeypatch, lambda *_: False)
    with pytest.raises(SolverError, match="simplex: Not Set; ipm: Not Set"):
        cost(100.0)


def test_ctrl_c_ends_a_search_that_would_take_hours():
    """A market split problem: 50 switches must divide each of 6 sums into halves."""
    weights = np.random.default_rng(0).integers(0, 100, (6, 50)).astype(np.float64)
    halves = weights.sum(axis=1) // 2
    program = LinearProgram(np.zeros(50), sp.csc_matrix(weights), halves, halves, np.zeros(50), np.ones(50))
    program.limit_time(100)
    threading.Timer(0.3, signal.pthread_kill, (threading.get_ident(), signal.SIGINT)).start()
    with pytest.raises(KeyboardInterrupt):
        program.search(np.arange(50), 10**9)
    assert program._highs.getModelStatus() == highspy.HighsModelStatus.kInterrupt


def test_a_program_goes_on_from_its_basis_after_it_has_released_its_memory():
    """Each of many units has 1 MW, and costs its number. The demand takes the first hundred and a half."""
    count = 30_000
    demand_mw = np.array([100.5])
    matrix = sp.csc_matrix(np.ones((1, count)))
    program = LinearProgram(np.arange(float(count)), matrix, demand_mw, demand_mw, np.zeros(count), np.ones(count))
    solver = program._highs
    assert program.solve().objective == pytest.approx(4950 + 50)
    program.release_memory()
    assert program._highs is not solver
    assert program.solve().duals.tolist() == [100]
    assert program._highs.getInfo().simplex_iteration_count == 0
    program.set_column_bounds(np.array([1]), np.zeros(1), np.zeros(1))
    assert program.solve().objective == pytest.approx(5050 - 1 + 50.5)
