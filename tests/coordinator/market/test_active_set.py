"""The active-set method meets the conditions of optimality, also with ties, flat directions and repeated rows."""

import numpy as np
import pytest

from coordinator.market.direct.active_set import dense_optimum


@pytest.mark.parametrize("seed", range(5))
def test_no_column_can_gain_by_a_move_within_its_bounds(seed):
    draw = np.random.default_rng(seed)
    for _ in range(40):
        count = draw.integers(4, 30)
        root = draw.normal(size=(draw.integers(1, count), count - 2))
        hessian = root.T @ root
        cost = draw.choice([10.0, 20.0, 20.0, 35.0], count)
        rows = draw.normal(size=(draw.integers(1, 4), count)).round(1)
        matrix = np.vstack([rows, rows[:1]])
        lower = -draw.choice([0, 0.3, 1], count)
        upper = draw.choice([0.5, 1], count)
        columns, duals = dense_optimum(cost, hessian, matrix, np.array([lower, upper]), draw.uniform(-1, 1, count))
        margin = cost + np.append(hessian @ columns[:-2], [0, 0]) - duals @ matrix
        assert matrix @ columns == pytest.approx(0, abs=1e-8)
        assert (lower - 1e-12 <= columns).all()
        assert (columns <= upper + 1e-12).all()
        assert np.where(margin > 0, margin * (columns - lower), margin * (columns - upper)).sum() < 1e-5
