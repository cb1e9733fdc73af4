"""The benchmark of feeders under RTS-GMLC, at a small size."""

import pytest

from benchmarks.feeder_curves import OBJECTIVE_LIMIT, measure


@pytest.mark.slow
def test_ten_feeders_with_voltage_limits_cost_what_they_cost_with_a_flat_hub():
    (row,) = measure([10], buses=20, hours=1, group_size=5)
    assert row.difference <= OBJECTIVE_LIMIT
    assert row.price_difference < 0.5
    assert row.rows >= 10 > row.hub_rows, "limits bind in the feeders, and the hub has none of them"
