"""What happens in real time: the intervals of a case with its actual values, and with random errors of its forecast."""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from random import Random
from statistics import NormalDist
from typing import NamedTuple

import numpy as np

from actors.fleet.plan import drawn
from coordinator.scheduling.bands import slack_w
from coordinator.scheduling.check import broken_limits
from coordinator.scheduling.model import Unit, UnitPlan
from gridaccord.planning.schedules.inputs import SECONDS_PER_DAY, committed_units
from gridaccord.planning.schedules.outages import forced_outages, nominal_capacities, renewables
from gridaccord.scenario.cases import SECONDS_PER_HOUR, MarketInterval, Row, market_intervals
from gridaccord.scenario.scenario import Scenario
from gridaccord.scenario.sections import ForecastErrors
from gridaccord_base.diagnostics import Diagnostic, restored
from gridaccord_base.errors import ConfigurationError
from topology.arrays import FloatArray, IntArray
from topology.codes import AVAILABLE_FAR_TOO_HIGH, DEMAND_ABOVE_CAPACITY, DEMAND_FAR_TOO_LOW
from topology.csv_folder.layout import SERIES
from topology.errors import GridError
from topology.grid import Case
from topology.plausibility import check_plausibility
from topology.series import DURATION, WEIGHT, Key, Series
from topology.varying import QUANTITIES, Values

RAMP_TOLERANCE_W = 8
"""Positions are rounded to watts. A unit may exceed a ramp by this much, so that rounding makes nothing scarce."""
_SLACK_PER_TOLERANCE = 10
_SAME = 1e-8
_SHORTEST_S = 300
_Columns = dict[Key, FloatArray]


class ActualValues(NamedTuple):
    """The case with all loads that occur, the intervals of real time, and the forced outages by their numbers."""

    case: Case
    intervals: tuple[MarketInterval, ...]
    outages: Mapping[int, Values]
    warnings: list[Diagnostic]


def in_real_time(scenario: Scenario, case: Case, expected: Sequence[MarketInterval]) -> ActualValues:
    """Return what happens. A series without actual values follows its forecast, and drawn errors come on top.

    Raises GridError, ConfigurationError.
    """
    actual, warnings = _actual_series(scenario, case)
    length_s = _length_s(scenario, actual, expected[0].duration_s)
    parts = expected[0].duration_s // length_s
    times = tuple(_time(one, part * length_s) for one in expected for part in range(parts))
    starts_s = np.array([one.start_s + part * length_s for one in expected for part in range(parts)])
    forecast = in_parts(case, expected, parts)
    columns = dict(forecast)
    outages: dict[int, Values] = {}
    if actual and case.actual:
        means = _means(actual, starts_s, length_s, times, (scenario.shown_case, case.actual.name))
        outages = forced_outages(case.grid, forecast, means, len(times) * length_s / SECONDS_PER_DAY)
        step_s = math.gcd(expected[0].duration_s, *actual.durations_s)
        means |= _interpolated(case, means, forecast, starts_s, length_s, step_s)
        columns |= means
    if scenario.forecast_errors is not None:
        erring = {key: values for key, values in columns.items() if key in forecast or key[0] != "available"}
        columns |= _with_errors(scenario.forecast_errors, scenario.seed, case, erring, starts_s)
    for (element, unit), values in columns.items():
        if element == "must_take" and (element, unit) not in actual.columns:
            columns[element, unit] = np.minimum(values, columns.get(("available", unit), math.inf))
    columns[DURATION] = np.full(len(times), length_s / SECONDS_PER_HOUR)
    if expected[0].weight_h is not None:
        columns[WEIGHT] = np.repeat([one.hours / parts for one in expected], parts)
    planned = {key: tuple(one.repeat(parts)) for key, one in Row.columns([one.day_ahead for one in expected]).items()}
    real = replace(case, series=Series(times, columns), commitment=replace(case.commitment, series=planned))
    if new_loads := [bus for bus in real.load_buses if bus not in case.load_buses]:
        idle = {("demand", bus): np.zeros(len(case.table.times)) for bus in new_loads}
        case = replace(case, series=Series(case.table.times, {**case.table.columns, **idle}))
    return ActualValues(case, market_intervals(real, scenario.shown_case), outages, warnings)


def in_parts(case: Case, expected: Sequence[MarketInterval], parts: int) -> _Columns:
    """Return the forecast for the intervals of real time, of which each period has `parts`."""
    columns = {key: values.repeat(parts) for key, values in series_of(expected).items()}
    period_s = expected[0].duration_s
    starts_s = np.add.outer([period.start_s for period in expected], range(0, period_s, period_s // parts)).ravel()
    return columns | _interpolated(case, columns, columns, starts_s, period_s // parts, period_s)


def _interpolated(
    case: Case, columns: _Columns, forecast: _Columns, starts_s: IntArray, length_s: int, step_s: int
) -> _Columns:
    """Return demand and renewable power on straight lines between the middles of their steps, if ramps need that.

    A unit that can follow the steps from one period to the next can also follow these lines. They keep the energy of
    the whole series, and have no higher peak.
    """
    parts, rest_s = divmod(step_s, length_s)
    if parts < 2 or rest_s or not _has_slow_ramps(case, length_s):
        return {}
    offset = (np.arange(len(starts_s)) % parts + 0.5) / parts - 0.5
    neighbour_s = starts_s + np.sign(offset) * step_s
    neighbour = np.searchsorted(starts_s, neighbour_s).clip(max=len(starts_s) - 1)
    weight = abs(offset) * (starts_s[neighbour] == neighbour_s)
    units = {unit for _, unit in renewables(case.grid, forecast)}
    return {
        (element, name): (values + weight * (values[neighbour] - values)).round(6)
        for (element, name), values in columns.items()
        if element == "demand" or (element in ("available", "must_take") and name in units)
    }


def _has_slow_ramps(case: Case, length_s: int) -> bool:
    """Return whether a unit needs more than one interval from its lowest to its highest power."""
    rules = committed_units(case)
    return any(
        ramp_mw_per_h is not None and ramp_mw_per_h * length_s / SECONDS_PER_HOUR < unit.max_mw - unit.min_mw
        for unit in case.grid.resources
        if unit.id in rules
        for ramp_mw_per_h in (unit.ramp_mw_per_h, rules[unit.id].ramp_up_mw_per_h, rules[unit.id].ramp_down_mw_per_h)
    )


def differs(case: Case, forecast: MarketInterval, real: MarketInterval) -> bool:
    """Return whether any series of an interval differs from its forecast."""
    expected = {key: values.item() for key, values in series_of([forecast]).items()}
    actual = series_of([real])
    if not actual.keys() <= expected.keys():
        expected = (
            nominal_capacities(case.grid) | {("demand", bus.id): bus.demand_mw for bus in case.grid.buses} | expected
        )
    return any(abs(values.item() - expected.get(key, math.inf)) > _SAME for key, values in actual.items())


def ramp_tolerance_w(unit_slack_w: int) -> int:
    """Return by how much a unit with this slack may exceed a ramp. Only a market with losses gives units a slack.

    Real time finds its losses within a tolerance. If they exceed the plan's by some watts, no ramp may become scarce.
    """
    return RAMP_TOLERANCE_W + unit_slack_w // _SLACK_PER_TOLERANCE


def broken_in_real_time(unit: Unit, real: UnitPlan, *, has_losses: bool = False) -> Iterator[tuple[int, str]]:
    """Yield each limit that a unit breaks, unless an outage or a change of its limits left it no choice."""
    more_w = ramp_tolerance_w(max((slack_w(output) for output in unit.outputs if output and has_losses), default=0))
    unit = replace(unit, ramp_up_w=unit.ramp_up_w + more_w, ramp_down_w=unit.ramp_down_w + more_w)
    for number, problem in broken_limits(unit, real):
        output = unit.output(number)
        has_moved = not number or output != unit.output(number - 1)
        if output is None and not real.power_w[number]:
            continue
        if not (has_moved and output and real.on[number] and real.power_w[number] in (output.min_w, output.max_w)):
            yield number, problem


def _actual_series(scenario: Scenario, case: Case) -> tuple[Series, list[Diagnostic]]:
    if case.actual is None:
        return Series(), []
    name, source = case.actual.name, scenario.shown_case
    series, warnings = case.actual.content
    if not series:
        raise GridError(source, name, "has no values", "add them, or remove the file")
    if WEIGHT in series.columns:
        raise GridError(source, name, "intervals keep the `weight` of their forecast", "remove this series")
    kept = {key: values for key, values in series.columns.items() if key[0] not in scenario.ignore_series}
    series = Series(series.times, kept).completed(source, name)
    try:
        doubts = check_plausibility(replace(case, series=series, warnings=()), source).diagnostics
    except GridError as error:
        raise GridError(source, name, error.problem.replace("series.csv", name), error.remedy) from None
    of_wrong_units = {DEMAND_FAR_TOO_LOW.name, AVAILABLE_FAR_TOO_HIGH.name}
    # A smaller shortage in real time may be just what the study is about.
    peak_mw = np.max(np.sum([*series.of_element("demand").values()], axis=0))
    if peak_mw > 2 * sum(max(unit.max_mw, 0) for unit in case.grid.resources if unit.in_service):
        of_wrong_units.add(DEMAND_ABOVE_CAPACITY.name)
    return series, [
        *map(restored, warnings),
        *(_about(name, doubt) for doubt in doubts if doubt.code in of_wrong_units),
    ]


def _about(file: str, doubt: Diagnostic) -> Diagnostic:
    """Return a doubt about series that names this file, and not that of the forecast."""
    subjects = [file if subject == SERIES else subject for subject in doubt.subjects]
    return doubt.changed(message=doubt.message.replace(SERIES, "this file"), subjects=subjects).at(file)


def _length_s(scenario: Scenario, actual: Series, plan_s: int) -> int:
    """Return the length of an interval in real time, which divides that of the plan."""
    given_s = math.gcd(plan_s, *actual.durations_s) if actual else plan_s
    length_s = 60 * scenario.real_time_minutes if scenario.real_time_minutes else given_s
    remedy = f"give 5 minutes or more that divide the {plan_s / 60:g} minutes of the forecast"
    if plan_s % length_s:
        raise ConfigurationError(f"real_time_minutes: {scenario.real_time_minutes} does not fit; {remedy}")
    if length_s < min(plan_s, _SHORTEST_S):
        problem = f"the actual values need intervals of {length_s} s, which is too short"
        raise ConfigurationError(
            f"{scenario.shown_case}: {problem}; to use their means, set real_time_minutes: {remedy}"
        )
    return length_s


def _time(interval: MarketInterval, later_s: int) -> str:
    if interval.time and not later_s:
        return interval.time
    start = datetime.fromisoformat(interval.time) if interval.time else datetime.fromtimestamp(interval.start_s, UTC)
    return (start + timedelta(seconds=later_s)).isoformat()


def series_of(intervals: Sequence[MarketInterval]) -> _Columns:
    """Return the values of each series in these intervals."""
    found = Row.columns([one.changes for one in intervals])
    for element in ("demand", "available", "must_take"):
        powers = Row.columns([getattr(one, f"{element}_mw") for one in intervals])
        found |= {(element, name): values for name, values in powers.items()}
    return found


def _means(actual: Series, starts_s: IntArray, length_s: int, times: Sequence[str], place: tuple[str, str]) -> _Columns:
    """Return the mean of each series in each interval. What is out of service for a part of it is out for all of it."""
    begins_s = np.array(actual.starts_s)
    ends_s = begins_s + actual.durations_s
    cuts_s = np.unique(np.concatenate([starts_s, starts_s + length_s, begins_s, ends_s]))
    number = np.searchsorted(starts_s, cuts_s[:-1], "right") - 1
    is_inside = (number >= 0) & (cuts_s[:-1] < starts_s[number] + length_s)
    pieces_s, share, number = cuts_s[:-1][is_inside], np.diff(cuts_s)[is_inside] / length_s, number[is_inside]
    row = np.searchsorted(begins_s, pieces_s, "right") - 1
    for missing in number[(row < 0) | (pieces_s >= ends_s[row])]:
        raise GridError(*place, f"no values cover the interval at {times[missing]}", "add them, or clear other hours")
    firsts = np.flatnonzero(np.diff(number, prepend=-1))
    return {
        key: np.minimum.reduceat(values[row], firsts)
        if QUANTITIES[key[0]].is_switch
        else np.add.reduceat(values[row] * share, firsts).round(9)
        for key, values in actual.columns.items()
        if key != DURATION
    }


def _with_errors(
    errors: ForecastErrors, seed: int, case: Case, forecast: Mapping[Key, FloatArray], starts_s: IntArray
) -> _Columns:
    """Return the series that err. The availability of a unit with a minimum power is known."""

    def factors(element: str, name: str, deviation: float) -> FloatArray:
        draws = _normal_walk(Random(drawn(seed, element, "forecast error", name, 32)), starts_s, errors.hours)
        return np.maximum(1 + deviation * np.fromiter(draws, np.float64), 0)

    found = {}
    for unit in case.grid.resources if errors.available else ():
        if ("available", unit.id) in forecast and unit.min_mw <= 0 and unit.id not in case.grid.former_parts:
            factor = factors("available", unit.id, errors.available)
            for key in forecast.keys() & {("available", unit.id), ("must_take", unit.id)}:
                found[key] = np.minimum((np.minimum(forecast[key], unit.max_mw) * factor).round(6), unit.max_mw)
    loads = [bus for bus in case.grid.buses if errors.demand and (bus.demand_mw or ("demand", bus.id) in forecast)]
    of_area = {area: factors("demand", area, errors.demand) for area in {bus.area for bus in loads}}
    for bus in loads:
        found["demand", bus.id] = (forecast.get(("demand", bus.id), bus.demand_mw) * of_area[bus.area]).round(6)
    return found


def _normal_walk(random: Random, starts_s: IntArray, hours: float) -> Iterator[float]:
    """Yield a standard normal number for each time. Their correlation decays exponentially with their distance."""
    value, normal = 0.0, NormalDist()
    for step_s in np.diff(starts_s, prepend=-math.inf).tolist():
        kept = math.exp(-step_s / (hours * SECONDS_PER_HOUR)) if hours else 0.0
        # Of all methods of `Random`, only this one gives the same numbers in every version of Python.
        value = kept * value + math.sqrt(1 - kept**2) * normal.inv_cdf(random.random() or 0.5)
        yield value
