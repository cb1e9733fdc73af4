"""`validate` builds the offers of a few intervals only, and still finds what a check of all intervals finds."""

from collections import Counter
from dataclasses import replace
from pathlib import Path
from random import Random

import numpy as np
import pytest

from coordinator.market.errors import OfferError
from gridaccord.scenario.cases import market_intervals
from gridaccord.studies.clearing.study import check_case
from topology.case_files import read_case
from topology.series import Series
from topology.varying import extreme_intervals

CASE = read_case(Path(__file__).parents[4] / "examples/five_buses/grid")
TIMES = tuple(f"2030-01-01T{hour:02}:00:00+00:00" for hour in range(24))
USUAL_AND_RARE = {
    ("demand", "town"): ((50, 90), (-1e8, -20)),
    ("available", "steam"): ((100, 400), (-1, 30, 60)),
    ("must_take", "steam"): ((-20, 90), (0, 150, 200, 360)),
    ("quadratic_cost", "steam"): ((0, 0.1), (-0.1,)),
}


def random_case(random):
    columns = {
        key: [random.choice(rare) if random.random() < 0.02 else random.uniform(*usual) for _ in TIMES]
        for key, (usual, rare) in USUAL_AND_RARE.items()
    }
    columns[random.choice(("committed", "unit_in_service")), "steam"] = [random.random() < 0.7 for _ in TIMES]
    return replace(CASE, series=Series(TIMES, {key: np.array(one, dtype=float) for key, one in columns.items()}))


def is_valid(case, intervals):
    try:
        check_case(case, intervals)
    except OfferError:
        return False
    return True


@pytest.mark.slow
def test_the_extreme_intervals_decide():
    verdicts = Counter()
    for seed in range(100):
        case = random_case(Random(seed))
        intervals, extremes = market_intervals(case, "case"), extreme_intervals(case.table)
        assert len(extremes) <= len(TIMES) / 2
        verdicts[is_valid(case, intervals), is_valid(case, [intervals[number] for number in extremes])] += 1
    assert set(verdicts) == {(True, True), (False, False)}
