"""`clear`, `couple`, the offers of a run, and an independent program compute the same cost for the same dispatch.

The judge is a linear program in scipy over the convex hull of what each unit can do: stand still, or run between its
minimum and maximum at its published cost.
"""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

import numpy as np
import pytest
from scipy.optimize import linprog

from coordinator.market.errors import OfferError
from gridaccord.planning.market import market_of
from gridaccord.scenario.cases import interval_offers, market_intervals
from gridaccord.scenario.scenario import Scenario
from gridaccord.scenario.sections import Devices
from gridaccord.studies.sweep.combinations import Study
from gridaccord.studies.sweep.market_day import run_day
from tests.gridaccord.support import gridaccord, hour, two_buses
from tests.support.operations import operations
from topology.case_files import read_case
from topology.grid import CostRow, Resource, SeriesRow

DEMAND_MW = (100.0, 60.0, 190.0)
UNITS = {"small": (50.0, 100.0, 2000.0, 10.0), "big": (50.0, 100.0, 0.0, 20.0), "committed": (10.0, 40.0, 300.0, 5.0)}
"""Minimum and maximum in MW, fixed cost per hour, and cost per MWh of each unit."""
MUST_TAKE_MW = 20.0


def case_folder(folder: Path, *, polynomial: bool, committed: bool) -> Path:
    """Write a case with these units, whose costs are polynomials or points. One unit may have a `must_take` series."""
    units = {name: unit for name, unit in UNITS.items() if committed or name != "committed"}
    costs = [
        CostRow(name, polynomial=(fixed, slope))
        if polynomial
        else CostRow(name, points=((low, fixed + slope * low), (high, fixed + slope * high)))
        for name, (low, high, fixed, slope) in units.items()
    ]
    series = [SeriesRow(hour(number), "demand", "b", power) for number, power in enumerate(DEMAND_MW)]
    if committed:
        series += [SeriesRow(hour(number), "must_take", "committed", MUST_TAKE_MW) for number in range(len(DEMAND_MW))]
    resources = [Resource(name, "a", low, high) for name, (low, high, _, _) in units.items()]
    return two_buses(folder, units=resources, demand_mw=100.0, rating_mw=500.0, costs=costs, series=series)


def least_cost(demand_mw: float, states: Mapping[str, list[tuple[float, float]]]) -> float:
    """Mix each unit's states (MW, cost per hour), whose shares add up to one, so that demand is met."""
    names = [name for name, known in states.items() for _ in known]
    powers, costs = np.array([state for known in states.values() for state in known]).T
    shares = [[float(name == unit) for name in names] for unit in states]
    found = linprog(costs, A_eq=np.array([powers, *shares]), b_eq=[demand_mw, *[1.0] * len(states)], bounds=(0, 1))
    assert found.success
    assert found.fun is not None
    return float(found.fun)


def judged(committed: bool) -> list[float]:
    """Return the cost of each hour."""
    states = {}
    for name, (low, high, fixed, slope) in UNITS.items():
        if name != "committed":
            states[name] = [(0.0, 0.0), (low, fixed + slope * low), (high, fixed + slope * high)]
        elif committed:
            states[name] = [(power, fixed + slope * power) for power in (MUST_TAKE_MW, high)]
    return [least_cost(demand, states) for demand in DEMAND_MW]


@pytest.mark.heavy(keep=["polynomial-free"])
@pytest.mark.parametrize("committed", [False, True], ids=["free", "must-take"])
@pytest.mark.parametrize("polynomial", [True, False], ids=["polynomial", "points"])
def test_every_command_and_an_independent_program_agree(tmp_path: Path, polynomial: bool, committed: bool) -> None:
    folder = case_folder(tmp_path, polynomial=polynomial, committed=committed)
    expected = judged(committed)
    if not committed:
        assert expected[0] == pytest.approx(2000.0), "the big unit alone: the small one costs 30 per MWh at best"
    cleared = [gridaccord("clear", folder, "--time", hour(place), "--json").json for place in range(len(DEMAND_MW))]
    (coupled,) = gridaccord("couple", folder, "--json").json["scenarios"]
    scenario = Scenario(name="same", case=folder, commitment=False, devices=Devices(flexible_share=0.0))
    ran = run_day(scenario, Study(), read_case(folder))
    for costs in (
        [one["objective"] for one in cleared],
        [one["production_cost"] for one in cleared],
        [one["objective"] for one in coupled["interval_results"]],
        [one["production_cost"] for one in coupled["interval_results"]],
        [one.objective for one in ran.intervals],
        [one.production_cost for one in operations(ran)],
    ):
        assert costs == pytest.approx(expected)
    assert coupled["production_cost"] == pytest.approx(sum(expected))


@pytest.mark.slow
def test_with_minimums_kept_clear_and_couple_agree_and_say_so(tmp_path: Path) -> None:
    folder = case_folder(tmp_path, polynomial=True, committed=False)
    cleared = gridaccord("clear", folder, "--keep-minimum", "--json").json
    (coupled,) = gridaccord("couple", folder, "--keep-minimum", "--hours", "1", "--json").json["scenarios"]
    by_hand = 2000 + 50 * 10 + 50 * 20
    assert [cleared["objective"], coupled["objective"], coupled["production_cost"]] == pytest.approx([by_hand] * 3)
    assert coupled["commitment"]["note"].startswith("kept minimums")
    assert "kept minimums" in gridaccord("clear", folder, "--keep-minimum").out
    assert "relaxed commitment" in gridaccord("clear", folder).out


def test_production_cost_has_no_penalty_for_what_is_shed(tmp_path: Path) -> None:
    folder = two_buses(
        tmp_path,
        units=[Resource("G", "a", 0.0, 200.0)],
        demand_mw=120.0,
        rating_mw=100.0,
        costs=[CostRow("G", polynomial=(0.0, 20.0))],
    )
    cleared = gridaccord("clear", folder, "--json").json
    assert cleared["production_cost"] == pytest.approx(100 * 20.0)
    assert cleared["objective"] == pytest.approx(100 * 20.0 + 20 * 10_000.0)
    assert [power["mw"] for power in cleared["shed"]] == pytest.approx([20.0])


def test_demand_that_only_a_series_has_is_served_by_every_command(tmp_path: Path) -> None:
    series = [SeriesRow(hour(0), "demand", "b", 100.0)]
    units, costs = [Resource("G", "a", 0.0, 200.0)], [CostRow("G", polynomial=(0.0, 20.0))]
    case = two_buses(tmp_path, units=units, demand_mw=0.0, costs=costs, series=series)
    (coupled,) = gridaccord("couple", case, "--json").json["scenarios"]
    (ran,) = operations(
        run_day(Scenario(name="series", case=case, devices=Devices(flexible_share=0.0)), Study(), read_case(case))
    )
    assert [coupled["production_cost"], ran.production_cost] == pytest.approx([2000.0, 2000.0])


def test_a_unit_that_must_take_nothing_offers_as_one_without_that_series(tmp_path: Path) -> None:
    """Regression: the offer at a quadratic cost began at 0 MW, not at the published minimum."""
    rows = [SeriesRow(hour(0), "demand", "b", 60.0)]
    units, costs = [Resource("G", "a", 50.0, 100.0)], [CostRow("G", polynomial=(100.0, 10.0, 0.05))]
    offers = []
    for name, more in (("without", []), ("zero", [SeriesRow(hour(0), "must_take", "G", 0.0)])):
        case = read_case(two_buses(tmp_path / name, units=units, demand_mw=60.0, costs=costs, series=[*rows, *more]))
        (interval,) = market_intervals(case, name)
        offers += interval_offers(case, interval, segments=3, relax_minimum=True, asset="EUR")
    assert offers[0] == offers[1]


@pytest.mark.parametrize(
    ("polynomial", "problem"),
    [((0.0, 9_500.0), "it costs 9,500 per MWh, outside"), ((2_000_000.0, 10.0), "the fixed cost of .* exceeds")],
)
def test_a_cost_that_no_chain_takes_is_named_before_a_run_begins(
    tmp_path: Path, polynomial: tuple[float, ...], problem: str
) -> None:
    rows = [SeriesRow(hour(0), "demand", "b", 100.0), SeriesRow(hour(0), "must_take", "G", 50.0)]
    units, costs = [Resource("G", "a", 0.0, 100.0)], [CostRow("G", polynomial=polynomial)]
    case = two_buses(tmp_path, units=units, demand_mw=100.0, costs=costs, series=rows)
    with pytest.raises(OfferError, match=f"offer G at bus a.*{problem}"):
        market_of(Scenario(name="dear", case=case), read_case(case))
