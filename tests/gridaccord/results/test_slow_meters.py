"""Slow meters are found with the feeder meter of their bus, and honest ones are not accused."""

from __future__ import annotations

from dataclasses import replace

import numpy as np
import pytest

from benchmarks.meters import HOUSEHOLDS, TOLERANCES, Variant, measured, score
from coordinator.interval.metering.slow_meters import BusReadings, Tolerances, find_slow_meters
from topology.arrays import BoolArray


def readings(slow: BoolArray, factor: float = 0.5, days: int = 7, seed: int = 1) -> BusReadings:
    return measured(np.random.default_rng(seed), slow, Variant(0, factor, days))


def some(*numbers: int) -> BoolArray:
    return np.isin(np.arange(HOUSEHOLDS), numbers)


def test_a_slow_meter_is_named_with_its_missing_energy() -> None:
    found = find_slow_meters(readings(some(7, 30)), TOLERANCES)
    assert [one.number for one in found] == [7, 30]
    assert [one.missing_share for one in found] == pytest.approx([0.5, 0.5], abs=0.05)


@pytest.mark.heavy
def test_most_slow_meters_are_found_and_no_honest_one_is_accused() -> None:
    result = score(Variant(0.03, 0.5, 7), buses=40, seed=1)
    assert result.found >= 0.95 * result.slow > 40
    assert result.accused == 0


@pytest.mark.parametrize(("days", "factor"), [(1, 0.5), (7, 0.5), (1, 0.0)])
def test_a_bus_is_named_if_all_its_meters_are_slow(days: int, factor: float) -> None:
    first, *_ = find_slow_meters(readings(some(*range(HOUSEHOLDS)), factor, days), TOLERANCES)
    assert first.number is None
    assert first.missing_share == pytest.approx(1 - factor, abs=0.03)


def test_a_single_meter_is_not_named_after_a_few_hours() -> None:
    whole = readings(some(7), factor=0.1)
    early = BusReadings(whole.feeder_wh[:12], whole.households_wh[:12])
    assert not [one for one in find_slow_meters(early, Tolerances()) if one.number is not None]


def test_a_meter_without_readings_leads_to_no_false_accusation() -> None:
    whole = readings(some(7))
    whole.households_wh[:, 3] = np.nan
    whole.households_wh[5:9, 12] = np.nan
    assert {one.number for one in find_slow_meters(whole, TOLERANCES)} <= {7}


def test_exact_meters_are_not_accused() -> None:
    whole = readings(some())
    exact = replace(whole, feeder_wh=whole.households_wh.sum(axis=1))
    assert find_slow_meters(exact, Tolerances()) == []


def test_a_thief_cannot_hide_by_holding_readings_back() -> None:
    whole = readings(some(7))
    whole.households_wh[::12, 7] = np.nan
    assert [one.number for one in find_slow_meters(whole, TOLERANCES)] == [7]


@pytest.mark.slow
def test_a_thief_cannot_hide_behind_silent_meters_that_measure_nothing() -> None:
    whole = readings(some(7))
    with_silent = replace(whole, households_wh=np.pad(whole.households_wh, ((0, 0), (0, 5)), constant_values=np.nan))
    assert [one.number for one in find_slow_meters(with_silent, TOLERANCES)] == [7]
