"""Puts the snapshots of a PyPSA network on one time line, and collects the series of the case along it.

Investment periods and scenarios repeat the same times. Each repetition moves to a year of its own. Its weights include
the weight of the period and the probability of the scenario, so that totals are PyPSA's expected cost of operation.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from datetime import MAXYEAR, UTC, datetime, timedelta
from functools import cached_property
from itertools import groupby
from typing import Any

import numpy as np

from gridaccord_base.diagnostics import Diagnostic
from topology import codes
from topology.arrays import FloatArray
from topology.grid import InvestmentPeriod
from topology.pypsa.elements import compact
from topology.series import DISCOUNT, DURATION, SECONDS_PER_HOUR, STORE_HOURS, WEIGHT, Key, Series

_FIRST_HOUR = datetime(2000, 1, 1, tzinfo=UTC)
"""The time of the first snapshot, if snapshots have numbers or names instead of times."""


class Snapshots:
    """The snapshots of a network. `times` is empty if there is only one, and it has no time.

    `cost_hours` weigh costs within a scenario. `store_hours` are the hours for which stores fill or empty.
    With `needs_times`, any snapshot gets a time.
    """

    def __init__(self, network: Any, *, needs_times: bool = False) -> None:
        self.periods: list[InvestmentPeriod] = []
        self.notes: list[Diagnostic] = []
        weights, cost_hours = network.snapshot_weightings, network.snapshot_weightings["objective"]
        energy_hours = weights["generators"]
        if network.has_periods:
            periods = network.investment_period_weightings
            cost_hours = cost_hours.mul(periods["objective"], level=0)
            energy_hours = energy_hours.mul(periods["years"], level=0)
        chances = network.scenario_weightings["weight"].to_dict() if network.has_scenarios else {"": 1.0}
        self.cost_hours: FloatArray = np.tile(cost_hours.to_numpy(dtype=np.float64), len(chances))
        self.store_hours: FloatArray = np.tile(weights["stores"].to_numpy(dtype=np.float64), len(chances))
        self._weights_h = self.cost_hours * np.repeat(list(chances.values()), len(weights))
        is_undated = len(self._weights_h) == 1 and not isinstance(network.snapshots[0], datetime)
        self.times = [] if is_undated and not needs_times else self._time_line(network, list(chances))
        self.order = sorted(range(len(self.times)), key=self.times.__getitem__)
        """The numbers of the snapshots in order of time."""
        self._columns: dict[Key, FloatArray] = {}
        # Costs that count for fewer hours than energy are discounted. A snapshot without weight counts in no total.
        is_discounted = (cost_hours > 0) & (cost_hours < energy_hours)
        if is_discounted.any():
            self.add(*DISCOUNT, (cost_hours / energy_hours).where(is_discounted, 1.0).to_numpy(dtype=np.float64))

    @cached_property
    def shortest_h(self) -> float:
        """The shortest time in which a store fills, by its weighting or by the clock."""
        lengths_s = self.series().durations_s
        return min(float(self.store_hours.min() or 1.0), min(lengths_s, default=np.inf) / SECONDS_PER_HOUR)

    def add(self, element: str, name: str, values: FloatArray) -> None:
        """Add a series, even if it is constant."""
        self._columns[element, name] = np.resize(values, len(self.times))

    def vary(self, element: str, name: str, values: FloatArray) -> float:
        """Add a series unless it is constant. Return its highest value."""
        if len(compact(values)) > 1:
            self.add(element, name, values)
        return float(values.max())

    def apart(self, columns: dict[Key, FloatArray]) -> Series:
        """Return series that are not among those of the case."""
        if not (self.times and columns):
            return Series()
        times = tuple(self.times[place].isoformat() for place in self.order)
        return Series(times, {key: np.resize(values, len(times))[self.order] for key, values in columns.items()})

    def series(self) -> Series:
        """Return all series in order of time. Lengths and weights are stated unless they follow from the times."""
        if not self.times:
            return Series()
        bare = Series(tuple(self.times[place].isoformat() for place in self.order))
        columns = {key: values[self.order] for key, values in self._columns.items()}
        hours, lengths_h = self.store_hours[self.order], bare.weights_h
        is_gapless = np.allclose(hours[:-1] * SECONDS_PER_HOUR, bare.steps_s, rtol=0, atol=0.1)
        if is_gapless and hours[-1] > 0 and len(set(bare.steps_s)) > 1:
            columns[DURATION] = lengths_h = hours
        if not columns or not np.allclose(self._weights_h[self.order], lengths_h, rtol=1e-9):
            columns[WEIGHT] = self._weights_h[self.order]
        if not np.allclose(hours, lengths_h, rtol=0, atol=0.5 / SECONDS_PER_HOUR):
            columns[STORE_HOURS] = hours
        return Series(bare.times, columns)

    def _time_line(self, network: Any, scenarios: Sequence[str]) -> list[datetime]:
        times: list[datetime] = []
        starts, periods, free_year = [], list(self._periods(network)), 0
        for scenario in scenarios:
            for period, own in periods:
                first = min(own)
                year = max(period if period and _FIRST_HOUR.year <= period < MAXYEAR else first.year, free_year)
                later = first.replace(year=year, day=1) - first.replace(day=1)
                times += (time + later for time in own)
                if period is not None:
                    weight = float(network.investment_period_weightings["objective"][period])
                    self.periods.append(InvestmentPeriod(int((first + later).timestamp()), int(period), weight))
                starts.append(f"{scenario} {'' if period is None else period}".strip() + f" in {year}")
                free_year = (max(own) + later).year + 1
        if len(starts) > 1:
            note = f"scenarios and periods follow one another, and totals weigh them: {', '.join(starts)}"
            self.notes.append(codes.FORMAT_CONVENTION(note))
        return times

    def _periods(self, network: Any) -> Iterator[tuple[int | None, list[datetime]]]:
        labels = list(network.snapshots) if network.has_periods else [(None, one) for one in network.snapshots]
        are_times = all(isinstance(label, datetime) for _, label in labels) and len(set(labels)) == len(labels)
        if not are_times:
            note = "snapshots have no distinct times, so they are shown as hours from 1 January"
            self.notes.append(codes.FORMAT_CONVENTION(note))
        step = timedelta(hours=1)
        for period, own in groupby(labels, key=lambda label: label[0]):
            if are_times:
                yield period, [label.to_pydatetime().replace(tzinfo=label.tzinfo or UTC) for _, label in own]
            else:
                yield period, [_FIRST_HOUR + number * step for number, _ in enumerate(own)]
