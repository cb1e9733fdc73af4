"""Follows the dispatch of planned units, and finds the limits that it breaks.

A unit counts as running while it produces. Without a minimum power it may run at zero, so its minimum times cannot
be broken. A unit that fails, or follows a jump of its own series, has no choice and breaks no limit.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from coordinator.commitment.model import NO_LIMIT_W, Unit
from gridaccord.scenario.cases import SECONDS_PER_HOUR, MarketInterval
from gridaccord.simulation.incidents.facts import ROUNDING_W, Roster
from gridaccord.simulation.incidents.log import Kind
from topology.grid import UnitRules
from topology.units import W_PER_MW


@dataclass
class WatchedUnit:
    """A unit whose `model` counts periods of `period_s` from `day_s` to `end_s`. It last switched at `switched_s`."""

    roster: Roster
    place: int
    model: Unit
    rules: UnitRules | None
    day_s: int
    end_s: int
    period_s: int
    last_w: float | None = None
    is_on: bool | None = None
    switched_s: int | None = None

    def begin(self, start_s: int, duration_s: int) -> None:
        """Begin in the first state of the plan. Later in its day, the state is unknown."""
        before = self.model.before
        self.last_w = self.is_on = self.switched_s = None
        if start_s == self.day_s:
            self.is_on = before.on
            self.switched_s = start_s - before.intervals * self.period_s
            if not before.on:
                self.last_w = 0
            elif before.power_w and before.power_w[0] == before.power_w[1] and duration_s == self.period_s:
                self.last_w = before.power_w[0]

    def range_w(self, interval: MarketInterval) -> tuple[int, int]:
        """Return the lowest and the highest power while the unit runs: from the case, or else as it was planned."""
        if self.place in self.roster.units:
            return self.roster.range_w(self.place, interval)
        output = self.model.output((interval.start_s - self.day_s) // self.period_s)
        return (output.min_w, output.max_w) if output else (0, 0)

    def reach_w(self, interval: MarketInterval) -> tuple[float, float]:
        """Return the lowest and the highest power that the ramps allow in the next interval, without a stop."""
        if self.last_w is None:
            return 0, NO_LIMIT_W
        share = interval.duration_s / self.period_s
        highest_w = self.last_w + self.model.ramp_up_w * share
        if not self.is_on:
            highest_w = self.model.start_w if self.range_w(interval)[0] else max(highest_w, self.model.start_w)
        return self.last_w - self.model.ramp_down_w * share, highest_w

    def is_in_transition(self, interval: MarketInterval, fixed_w: int) -> bool:
        """Return whether a start or stop takes several short intervals, given where the unit's offer begins."""
        least_w = self.range_w(interval)[0] - ROUNDING_W
        return interval.duration_s < self.period_s and any(0 < w < least_w for w in (fixed_w, self.last_w or 0))

    def broken_limits(
        self, interval: MarketInterval, previous: MarketInterval | None, power_w: float, fixed_w: int
    ) -> Iterator[tuple[Kind, float]]:
        """Yield each limit that this power breaks, with the excess in MW or hours. The offer begins at `fixed_w`."""
        is_on = max(power_w, fixed_w) > 0
        if not is_on and not self.is_on:
            return
        least_w, most_w = self.range_w(interval)
        if is_on and (below_w := min(least_w, most_w) - power_w) > ROUNDING_W:
            yield Kind.MINIMUM, below_w / W_PER_MW
        if most_w < max(least_w, 1):
            return
        low_w, high_w = self.reach_w(interval)
        if not is_on:
            beyond_stop_w = (self.last_w or 0) - self.model.stop_w
            low_w = beyond_stop_w if least_w else min(low_w, beyond_stop_w)
        if (excess_w := max(min(low_w, most_w) - power_w, power_w - high_w)) > ROUNDING_W:
            has_jumped = previous is None or (self.place in self.roster.units and self.range_w(previous)[0] < least_w)
            if not (has_jumped and high_w < power_w <= least_w):
                yield Kind.RAMP, excess_w / W_PER_MW
        if least_w and is_on != self.is_on and self.switched_s is not None:
            lasted_s = interval.start_s - self.switched_s
            if self.rules:
                early_s = round((self.rules.min_down_h if is_on else self.rules.min_up_h) * SECONDS_PER_HOUR) - lasted_s
            else:
                # The model's times are rounded up to whole periods, so only whole periods are surely missing.
                early_s = (self.model.min_down if is_on else self.model.min_up) * self.period_s - lasted_s
                early_s -= early_s % self.period_s
            if early_s > 0:
                yield Kind.MINIMUM_TIME, early_s / SECONDS_PER_HOUR

    def operate(self, interval: MarketInterval, power_w: float, fixed_w: int) -> None:
        """End the interval."""
        is_on = max(power_w, fixed_w) > 0
        if self.is_on is not None and is_on != self.is_on:
            least_w, most_w = self.range_w(interval)
            self.switched_s = interval.start_s if 0 < least_w <= most_w else None
        self.is_on = is_on
        self.last_w = power_w
