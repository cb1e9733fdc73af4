"""Moves the intervals of a market to the time in which its stores fill and empty.

PyPSA takes the times of snapshots as labels. A store gains `power * weighting` in each snapshot, and keeps its energy
over gaps. GridAccord's stores follow the clock, so a market with stores gets intervals that last their `store_hours`.
Each interval keeps its values, its weight in totals, and the time at which results show it.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Sequence
from dataclasses import replace
from datetime import datetime
from itertools import groupby

import numpy as np

from gridaccord.planning.market_model import ScenarioMarket
from gridaccord.scenario import codes
from gridaccord.scenario.cases import MarketInterval
from gridaccord.scenario.scenario import Scenario
from gridaccord.scenario.stores import Battery
from gridaccord_base.errors import ConfigurationError
from topology.grid import Case
from topology.series import DURATION, SECONDS_PER_HOUR, STORE_HOURS, WEIGHT, Series

_MOST_STEPS = 24


def needs_store_time(scenario: Scenario, case: Case, *, has_chains: bool) -> bool:
    """Return whether the stores need other times. Raises ConfigurationError if the market needs the real times."""
    has_case_stores = case.stores and (scenario.commitment or not scenario.idle_stores)
    if not (case.series and (has_case_stores or scenario.batteries)):
        return False
    on_real_time = {
        "chains": has_chains,
        "households": scenario.households,
        "the scenario's devices": any(not isinstance(store, Battery) for store in scenario.stores.values()),
        "actual values": scenario.day_ahead and case.actual,
    }
    obstacles = [f"{name} follow the clock" for name, is_used in on_real_time.items() if is_used]
    series = case.table
    lengths_s = _lengths_s(series, scenario.shown_case)
    if lengths_s == series.durations_s:
        return _closes_gaps(scenario, case) and series.steps_s != lengths_s[:-1] and not obstacles
    if not all(lengths_s):
        obstacles.append(f"the interval at {series.times[lengths_s.index(0)]} would have no length")
    if obstacles:
        problem = f"the series `{STORE_HOURS[0]}` (PyPSA's weighting `stores`) cannot be used, because {obstacles[0]}"
        raise ConfigurationError(f"{scenario.shown_case}: {problem}; {codes.STORE_TIME.remedy}")
    return True


def in_store_time(
    scenario: Scenario, case: Case, intervals: Sequence[MarketInterval]
) -> tuple[Case, list[MarketInterval]]:
    """Return a case that `needs_store_time`, and some of its intervals, at their new times."""
    old = case.table.completed(scenario.shown_case)
    lengths_s = _lengths_s(old, scenario.shown_case)
    closes_gaps = _closes_gaps(scenario, case)
    starts_s = [old.starts_s[0]]
    for step_s, old_length_s, length_s in zip(old.steps_s, old.durations_s, lengths_s, strict=False):
        gap_s = 0 if closes_gaps else step_s - old_length_s
        starts_s.append(starts_s[-1] + length_s + gap_s)
    columns = {key: values for key, values in old.columns.items() if key != STORE_HOURS}
    columns |= {DURATION: np.array(lengths_s) / SECONDS_PER_HOUR, WEIGHT: old.weights_h}
    new = Series(tuple(map(_shown, starts_s, old.times)), columns)
    factor = min(lengths_s) / min(old.durations_s)
    commitment = replace(case.commitment, units=tuple(rules.scaled(time=factor) for rules in case.commitment.units))
    moved = "stores fill and empty by PyPSA's weighting `stores`, which differs from the time between the snapshots"
    warnings = (*case.warnings, codes.STORE_TIME(moved, [STORE_HOURS[0]], codes.STORE_TIME.remedy))
    case = replace(case, series=new, commitment=commitment, warnings=warnings)
    by_row = groupby(intervals, lambda interval: bisect_right(old.starts_s, interval.start_s) - 1)
    return case, [_moved(list(parts), row, old, new) for row, parts in by_row]


def with_case_times(market: ScenarioMarket, of_case: Series) -> ScenarioMarket:
    """Return a market `in_store_time` whose intervals know their times in the series of the given case."""
    of_market = market.case.table

    def labelled(interval: MarketInterval) -> MarketInterval:
        row = bisect_right(of_market.starts_s, interval.start_s) - 1
        start_s = _converted_s(interval.start_s, row, of_market, of_case)
        end_s = _converted_s(interval.end_s, row, of_market, of_case)
        time = _shown(start_s, of_case.times[row])
        return replace(interval, time=time, moved_from_s=start_s, stretched_from_s=end_s - start_s)

    ahead = market.ahead and with_case_times(market.ahead, of_case)
    return replace(market, intervals=tuple(map(labelled, market.intervals)), ahead=ahead)


def _converted_s(time_s: int, row: int, source: Series, target: Series) -> int:
    """Return the time at which the same share of a row has passed in another series."""
    return target.starts_s[row] + (time_s - source.starts_s[row]) * target.durations_s[row] // source.durations_s[row]


def _closes_gaps(scenario: Scenario, case: Case) -> bool:
    return case.stores_bridge_gaps and STORE_HOURS[0] not in scenario.ignore_series


def _lengths_s(series: Series, source: str) -> tuple[int, ...]:
    if STORE_HOURS not in series.columns:
        return series.durations_s
    exact_s = series.completed(source).columns[STORE_HOURS] * SECONDS_PER_HOUR
    # Stores need intervals of one length. Rounding each length by itself would destroy their common step.
    for parts in range(1, _MOST_STEPS + 1):
        step_s = float(exact_s.min()) / parts
        if step_s >= 1 and np.allclose(steps := (exact_s / step_s).round(), exact_s / step_s, rtol=1e-6):
            return tuple(round(step_s) * int(count) for count in steps)
    return tuple(map(round, exact_s.tolist()))


def _moved(parts: Sequence[MarketInterval], row: int, old: Series, new: Series) -> MarketInterval:
    """Return one interval for the studied parts of a row. The market has divided the row if times are uneven."""
    interval = parts[0]
    start_s = _converted_s(interval.start_s, row, old, new)
    end_s = _converted_s(parts[-1].end_s, row, old, new)
    moved = replace(interval, time=_shown(start_s, interval.time), start_s=start_s, duration_s=end_s - start_s)
    return replace(moved, weight_h=sum(part.hours for part in parts))


def _shown(start_s: int, old_time: str) -> str:
    return datetime.fromtimestamp(start_s, datetime.fromisoformat(old_time).tzinfo).isoformat()
