"""The flowgate program checks the solver's answers: it solves again if an optimum misses its rows."""

from __future__ import annotations

from dataclasses import replace

import numpy as np
import pytest

from coordinator.market.component_balance import ComponentBalance
from coordinator.market.flowgate_prices import solve_flowgates
from coordinator.market.flowgate_program import MISS_W, FlowgateProgram
from coordinator.market.linear_program import LinearProgram, Solution
from coordinator.market.offers import MICRO

MW = 1e6
DRIFT = 1e-6
"""In units of 1e8 W, so 100 W, as seen on 8387_pegase."""


def congested_program() -> FlowgateProgram:
    """Cheap supply behind a gate of 60 MW, and expensive supply next to a demand of 100 MW."""
    nothing = np.zeros(1, dtype=np.int64)
    return FlowgateProgram(
        price_micro_per_mwh=np.array([20.0, 50.0]) * MICRO,
        lower_w=np.zeros(2),
        upper_w=np.full(2, 200 * MW),
        balance=ComponentBalance.of(1, np.zeros(2, dtype=np.int64), nothing[:0], nothing[:0]),
        factors=np.array([[1.0, 0.0]]),
        base_w=np.array([-100 * MW]),
        gate_base_w=np.zeros(1),
        gate_min_w=np.array([-60 * MW]),
        gate_max_w=np.array([60 * MW]),
        row_names=["balance/0", "0/a"],
        line_violation_micro_per_mwh=100_000 * MICRO,
        unpublished_more_w=nothing,
        unpublished_less_w=nothing,
    )


@pytest.mark.parametrize("wrong_answers", [1, 2])
def test_an_optimum_that_misses_its_rows_is_solved_again(
    wrong_answers: int, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """The first answers have columns that miss their rows, but the row activities that they report look right."""
    caplog.set_level("DEBUG", "coordinator.market.flowgate_program")
    honest = LinearProgram.solve
    answers = []

    def drifting(self: LinearProgram) -> Solution:
        solution = honest(self)
        answers.append(solution)
        drift = np.zeros_like(solution.columns)
        drift[0] = DRIFT if len(answers) <= wrong_answers else 0.0
        return replace(solution, columns=solution.columns + drift)

    monkeypatch.setattr(LinearProgram, "solve", drifting)
    optimum = solve_flowgates(congested_program())
    assert optimum.quantity_w == pytest.approx([60 * MW, 40 * MW], abs=MISS_W)
    assert caplog.text.count("missed a row by 100 W") == wrong_answers
