"""Small worlds: Twins scenarios, and a crash between any two effects of a run of three views."""

from __future__ import annotations

import itertools

import pytest

from gridaccord.fault_injection.twins import (
    CRASH_VIEWS,
    DIVISIONS,
    SIZE,
    Scenario,
    crash_points,
    run_crash,
    run_scenario,
    sample_scenarios,
    scenarios,
)

SAMPLED, CHUNK = 500, 50


@pytest.mark.slow
@pytest.mark.sample(1, of="first")
@pytest.mark.parametrize("first", range(0, SAMPLED, CHUNK))
def test_sampled_scenarios_of_four_views(first: int) -> None:
    for scenario in sample_scenarios(0, SAMPLED, 4)[first : first + CHUNK]:
        try:
            run_scenario(scenario)
        except Exception as error:
            raise AssertionError(f"{scenario}: {error}") from error


@pytest.mark.slow
def test_every_scenario_of_one_view() -> None:
    for scenario in scenarios(1):
        run_scenario(scenario)


def test_only_one_of_two_equivalent_scenarios_is_run() -> None:
    kept = list(scenarios(2))
    every = {Scenario(seat, pair) for seat in range(SIZE) for pair in itertools.product(range(DIVISIONS), repeat=2)}
    assert len(kept) < len(every) == SIZE * DIVISIONS**2
    assert {one for scenario in kept for one in (scenario, scenario.swapped())} == every
    assert all(scenario.swapped().swapped() == scenario for scenario in every)


@pytest.mark.heavy
@pytest.mark.parametrize("ledger_ahead", [False, True], ids=["a torn end", "ledger ahead"])
@pytest.mark.parametrize("node", range(SIZE))
def test_a_crash_between_any_two_effects(node: int, ledger_ahead: bool) -> None:
    points = [point for point in crash_points() if point[0] == node]
    assert len(points) > 10 * CRASH_VIEWS
    for point in points:
        run_crash(point, ledger_ahead=ledger_ahead)
