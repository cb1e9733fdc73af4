"""The day-ahead stage finds the optimum of a central program that shares no code with it."""

import json
import random
from itertools import islice

import pytest

from benchmarks import central_commitment as central
from benchmarks.commitment import staged
from benchmarks.random_commitment import comparisons
from gridaccord.studies.clearing.study import Settings
from topology.case_files import read_case

pytestmark = pytest.mark.slow


def random_instance(seed, hours):
    draw, units = random.Random(seed), {}
    for number in range(5):
        least, price, is_on, down = draw.randint(10, 40), draw.randint(10, 60), number < 2, draw.randint(1, 3)
        units[f"unit{number}"] = {
            "must_run": 0,
            "power_output_minimum": least,
            "power_output_maximum": least + 60,
            **{f"ramp_{way}_limit": draw.choice((15, 25, 80)) for way in ("up", "down")},
            **{f"ramp_{step}_limit": least + draw.choice((0, 10)) for step in ("startup", "shutdown")},
            "time_up_minimum": draw.randint(1, 4),
            "time_down_minimum": down,
            "unit_on_t0": int(is_on),
            "power_output_t0": is_on * (least + 20),
            "time_up_t0": is_on * draw.randint(1, 3),
            "time_down_t0": (not is_on) * draw.randint(1, 4),
            "startup": [{"lag": down, "cost": 100}, {"lag": down + 2, "cost": draw.randint(200, 900)}],
            "piecewise_production": [{"mw": least + mw, "cost": 500 + mw * (price + mw / 9)} for mw in (0, 30, 60)],
        }
    wind = {"power_output_minimum": [0] * hours, "power_output_maximum": [draw.choice((20, 90)) for _ in range(hours)]}
    return {
        "time_periods": hours,
        "demand": [110, *(draw.randint(90, 170) for _ in range(hours - 1))],
        "reserves": [5] * hours,
        "thermal_generators": units,
        "renewable_generators": {"wind": wind},
    }


@pytest.mark.heavy(keep=["3"])
@pytest.mark.parametrize("seed", range(4))
def test_a_region_finds_the_central_optimum_of_an_instance_of_pglib_uc(tmp_path, seed):
    instance = random_instance(seed, 8)
    (tmp_path / "day.json").write_text(json.dumps(instance))
    found = staged(read_case(tmp_path / "day.json"), instance, 8, Settings(commitment=True))
    best = central.solve(instance, 8, None, 1e-6, 10_000, tight=False)
    assert best.relaxation - 1e-3 <= central.solve(instance, 8, None, 0, 0).bound <= best.cost + 1e-3
    assert not found.broken
    assert best.bound * (1 - 1e-6) <= found.cost <= best.bound * 1.005


@pytest.mark.heavy
def test_three_regions_come_close_to_the_central_optimum_and_give_a_true_bound():
    for one in islice(comparisons(), 4):
        assert not one.found.broken
        assert -1e-6 < one.excess < 0.005
        assert one.is_bound_true
