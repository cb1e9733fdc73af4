"""A sweep clears directly, and couples the regions only if a key asks for that."""

import pytest

import gridaccord as ga
from gridaccord.studies.sweep.sweeping import run_combination
from tests.gridaccord.markets.support.markets import market_of

EFFORT = ("rounds", "rounds_most", "bytes_sent", "disclosed_share")
UNITS = {"coal": ("a", "coal", 0, 200, 0, 20), "gas": ("b", "gas", 0, 200, 0, 50)}
TOWNS = market_of({"a": "north", "b": "south"}, UNITS, {"demand:b": [150, 60]}, {"tie": ("a", "b", 0.1, 100)})
COST = (100 + 60) * 20 + 50 * 50


def rows_of(parameters, **keys):
    study = TOWNS.with_keys(**keys).study()
    plan = ga.make_sweep("towns", study, {"study.foresight": [False], **parameters})
    return [run_combination(combination, study.case) for combination in plan.combinations]


@pytest.mark.parametrize("keys", [{}, {"part_days": 1}], ids=str)
def test_only_the_columns_of_effort_need_a_coupling(keys):
    direct, coupled = rows_of({"study.count_rounds": [False, True]}, **keys)
    assert [direct[column] for column in EFFORT] == [None] * 4
    assert all(coupled[column] > 0 for column in EFFORT)
    assert direct["objective"] == direct["central_objective"] == pytest.approx(COST)
    for column in direct.keys() - {"study.count_rounds", "seconds", "folder", *EFFORT}:
        assert direct[column] == pytest.approx(coupled[column], abs=1e-4), column


@pytest.mark.parametrize(
    ("parameters", "keys"),
    [
        ({"market.round_limit": [20]}, {}),
        ({"study.window_per_mwh": [3]}, {}),
        ({}, {"market": {"round_limit": 9}}),
        ({}, {"market": {"window_per_mwh": 9}}),
        ({}, {"groups": 2}),
    ],
    ids=str,
)
def test_a_key_of_the_coupling_makes_the_regions_couple(parameters, keys):
    (row,) = rows_of(parameters, **keys)
    assert row["rounds"] >= 2
    assert row["objective"] == pytest.approx(COST)
