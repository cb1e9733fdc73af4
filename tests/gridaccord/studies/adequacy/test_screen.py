"""The screen changes no result, and the unserved energy is that of an independent linear program."""

from dataclasses import replace
from datetime import UTC
from runpy import run_path

import numpy as np
import pytest
from pandas.testing import assert_frame_equal
from scipy.optimize import linprog

from gridaccord import Battery, Study
from gridaccord.studies.adequacy.draws import Failures
from tests.docs.pages import ROOT
from tests.gridaccord.studies.adequacy.support import adequacy, figures, frames
from topology.series import Series

pytestmark = pytest.mark.slow
BUSES = "abcdef"
HOURS = 24


def random_case(seed, **tables):
    random = np.random.default_rng(seed)
    lines = ("ab", "bc", "ca", "cd", "de", "eb", "ef")
    case = frames(
        {f"demand:{bus}": random.uniform(5, 45, HOURS) for bus in BUSES} | {"rating:bc": random.uniform(5, 60, HOURS)},
        buses=list(zip(BUSES, "xxyyzz", strict=True)),
        units=[(f"unit {bus}", bus, random.uniform(20, 90), 0.15, 3) for bus in BUSES],
        branches=[(line, *line, random.uniform(15, 50), 0.1, 6) for line in lines],
        **tables,
    )
    case["branches"]["reactance_pu"] = random.uniform(0.05, 0.3, len(lines))
    return case


def least_unserved_mw(case, sample, hour):
    """Return the least shedding with which no region is worse off than alone, as far as that is possible."""
    return unserved_mw(case, sample, hour, unserved_mw(case, sample, hour)).sum()


def unserved_mw(case, sample, hour, alone_mw=None):
    """Solve for outputs, shedding, angles, and shedding beyond `alone_mw`. Without that, there are no tie-lines."""
    area = case["buses"].set_index("id")["area"]
    members = np.array([area == name for name in "xyz"], dtype=float)

    def works(kind, row):
        return not Failures(f"{kind} {row.id}", row.outage_rate, row.repair_h).is_out(0, sample, np.array([hour]))[0]

    values = case["series"].iloc[hour]
    lines = [line for line in case["branches"].itertuples() if works("line", line)]
    lines = [line for line in lines if alone_mw is not None or area[line.from_bus] == area[line.to_bus]]
    incidence = np.array([[(bus == line.from_bus) - (bus == line.to_bus) for bus in BUSES] for line in lines])
    flows = incidence / np.array([[line.reactance_pu] for line in lines])
    demand_mw = [values[f"demand:{bus}"] for bus in BUSES]
    supply_mw = [unit.max_mw * works("unit", unit) for unit in case["units"].itertuples()]
    regions = np.hstack([np.zeros((3, 6)), members, np.zeros((3, 6)), -np.eye(3)])
    ratings_mw = [values.get(f"rating:{line.id}", line.rating_a_mw) for line in lines]
    solution = linprog(
        np.repeat([0, 1, 0, 1e5], [6, 6, 6, 3]),
        A_ub=np.vstack([np.pad(np.vstack([flows, -flows]), ((0, 0), (12, 3))), regions]),
        b_ub=[*ratings_mw, *ratings_mw, *(members @ demand_mw if alone_mw is None else alone_mw)],
        A_eq=np.hstack([np.eye(6), np.eye(6), -incidence.T @ flows, np.zeros((6, 3))]),
        b_eq=demand_mw,
        bounds=[*((0, power_mw) for power_mw in (*supply_mw, *demand_mw)), *[(None, None)] * 6, *[(0, None)] * 3],
    )
    return members @ solution.x[6:12]


def assert_screen_changes_nothing(source, samples, intervals):
    screened = adequacy(source, samples)
    whole = adequacy(source, samples, screen=False)
    assert_frame_equal(figures(screened), figures(whole), rtol=0, atol=1e-4)
    assert whole.samples.cleared_intervals.min() == intervals
    assert screened.lole_h > 0
    return screened


@pytest.mark.heavy
@pytest.mark.parametrize("seed", range(3))
def test_a_meshed_grid_sheds_the_least_that_own_demand_first_allows(seed):
    case = random_case(seed)
    result = adequacy(case)
    least_mw = np.array([[least_unserved_mw(case, sample, hour) for hour in range(HOURS)] for sample in range(2)])
    assert least_mw.any()
    assert result.values("eens_mwh") == pytest.approx(least_mw.sum(axis=1), abs=1e-3)
    assert result.values("lole_h") == pytest.approx((least_mw > 1e-5).sum(axis=1))


@pytest.mark.heavy(keep=["0"])
@pytest.mark.parametrize("seed", range(3))
def test_the_screen_is_safe_with_stores_links_and_interfaces(seed):
    case = random_case(
        seed,
        stores=[("one", "a", 20, 8, 8, 3, 0.9, 0.9), ("two", "e", 20, 8, 8, 3), ("lake", "d", 30, 0, 9, 5, 1, 1, 1)],
        links=[("af", "a", "f", -5, 5, 1, 0.2, 4)],
        interfaces=[("south", "cd", -15, 15)],
    )
    assert_screen_changes_nothing(case, 2, HOURS)


@pytest.mark.heavy
def test_the_screen_changes_no_result_of_rts_gmlc_with_raised_demand():
    script = run_path(str(ROOT / "examples" / "rts_gmlc" / "convert.py"))
    case = script["with_outages"](script["convert"]("2020-07-06", 0.4, UTC))
    columns = {key: values * (1.6 if key[0] == "demand" else 1) for key, values in case.table.columns.items()}
    lines = tuple(replace(line, outage_rate=0.005, repair_h=10) for line in case.grid.branches)
    case = replace(case, grid=replace(case.grid, branches=lines), series=Series(case.table.times, columns))
    battery = Battery(name="hill", bus="313", power_mw=50, energy_mwh=150)
    result = assert_screen_changes_nothing(Study(case, stores=[battery]), 10, 48)
    assert result.samples.cleared_intervals.mean() < 40
    assert (result.regions.eens_mwh > 0).all()
