"""Turns the planned powers and prices of a store into its targets."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

import numpy as np

from actors.fleet.plan import MILLION, PER_MILLE, PlannedStore, Target
from actors.fleet.storage import UNITS_PER_WH, charging_w, stored_and_spilled
from actors.fleet.store_offers import ROUNDING_W
from coordinator.market.offers import MICRO
from coordinator.scheduling.programs.look_ahead import Plan
from topology.arrays import FloatArray, IntArray, to_whole
from topology.series import SECONDS_PER_HOUR


class Trajectory(NamedTuple):
    """The plan of one store in each interval, and the value of its energy in the last.

    `spreads_per_mwh` has what a pricing rule adds to each price: for buying, and for selling.
    `whole_w` has the powers to offer. By default, each is rounded by itself.
    """

    power_w: Sequence[float]
    price_per_mwh: Sequence[float]
    reserved_wh: Sequence[float]
    last_value_per_mwh: float
    spreads_per_mwh: Sequence[Sequence[float]] = ()
    spilled_wh: Sequence[float] = ()
    whole_w: Sequence[int] = ()
    tolerance_w: int = 0
    meets_feeder_rows: bool = False
    mark_up_micro_per_mwh: int = 0
    tolerance_per_mwh: Sequence[float] = ()

    @staticmethod
    def of(plan: Plan, reserved_wh: FloatArray, column: int) -> Trajectory:
        power_w, price, reserved = (
            table[:, column].tolist() for table in (plan.power_w, plan.price_per_mwh, reserved_wh)
        )
        spilled_wh = plan.spilled_wh[:, column].tolist()
        value = float(plan.value_per_mwh[-1, column])
        return Trajectory(power_w, price, reserved, value, spilled_wh=spilled_wh).with_tolerance_of(plan, column)

    def with_tolerance_of(self, plan: Plan, column: int, periods: IntArray | slice = slice(None)) -> Trajectory:
        """`periods` has the place in the plan of each interval."""
        return self._replace(
            tolerance_w=plan.tolerance_w.item(column),
            meets_feeder_rows=plan.meets_feeder_rows.item(column),
            tolerance_per_mwh=plan.tolerance_per_mwh[periods, column].tolist(),
        )

    def as_committed(self, store: PlannedStore) -> Trajectory:
        """A day's plan keeps cars inside their feeder's limits. With a tolerance, they would buy too much."""
        has_margin = self.meets_feeder_rows and any(limits.used_wh > 0 for limits in store.limits)
        return self._replace(tolerance_w=0, meets_feeder_rows=False) if has_margin else self


def in_whole_watts(power_w: FloatArray) -> IntArray:
    """Round the powers by interval and store, so that the sum of each interval is off by half a watt at most.

    Equal stores would all round the same way, and together exceed the grain.
    """
    # The solver's noise must not move a store that is idle or at full power.
    nearest_w = to_whole(power_w)
    rest_w = (power_w - nearest_w).round(3) * (nearest_w != 0)
    return nearest_w + np.diff(to_whole(rest_w.cumsum(axis=1)), axis=1, prepend=0)


def targets_of(
    store: PlannedStore, first: int, level: int, trajectory: Trajectory, lowest: Sequence[int], duration_s: int
) -> list[Target]:
    """Return the targets of the intervals from the number `first` on, which begins at `level`.

    `lowest` has the lowest level of each. The water values follow backwards from what the store does at each price.
    """
    rounding = ROUNDING_W * duration_s * PER_MILLE
    ends = []
    for number, power_w in enumerate(trajectory.power_w, first):
        level, spilled = stored_and_spilled(store, number, level, power_w, duration_s)
        if trajectory.spilled_wh and store.limits_in(number).may_spill_early:
            early = max(round(trajectory.spilled_wh[number - first] * UNITS_PER_WH) - spilled, 0)
            level -= early
            spilled += early
        ends.append((level, spilled))
    targets: list[Target] = []
    value = highest = least = trajectory.last_value_per_mwh * MICRO
    for place, (level, spilled) in reversed(list(enumerate(ends))):
        number = first + place
        physics = store.physics_in(number)
        power_w = round(trajectory.power_w[place])
        # A strategy adds its mark-up to the honest offer, which must therefore lack it.
        price = round(trajectory.price_per_mwh[place] * MICRO) - trajectory.mark_up_micro_per_mwh
        spreads = trajectory.spreads_per_mwh[place] if trajectory.spreads_per_mwh else (0, 0)
        buying, selling = (price + round(spread * MICRO) for spread in spreads)
        limits = store.limits_in(number)
        costs = limits.costs
        # At a kink of the cost, any value between those of its two sides explains the power.
        sides = {costs.marginal_at(power_w - ROUNDING_W), costs.marginal_at(power_w + ROUNDING_W)}
        values = [
            _nearest_value(store, number, power_w, buying + side.charge, selling - side.discharge, value)
            for side in sides
        ]
        value = min(max(value, min(values)), max(values))
        if spilled > rounding:
            value = -costs.spill
        is_empty = level <= limits.least_wh * UNITS_PER_WH + rounding
        highest = value if is_empty else max(highest, value)
        if is_empty and not targets:
            # The plan needs no more than it has, and knows no use for a surplus.
            least = 0
        is_full = level >= physics.capacity_wh * UNITS_PER_WH - rounding
        least = value if is_full else min(least, value)
        reserved = min(round(trajectory.reserved_wh[place]) * UNITS_PER_WH, level)
        offered_w = trajectory.whole_w[place] if trajectory.whole_w else power_w
        target = Target(offered_w, price, level, reserved, lowest[place], round(value), round(highest), round(least))
        tolerance_per_mwh = trajectory.tolerance_per_mwh[place] if trajectory.tolerance_per_mwh else 0
        targets.append(
            target._replace(
                tolerance_w=trajectory.tolerance_w,
                meets_feeder_rows=trajectory.meets_feeder_rows,
                mark_up_micro_per_mwh=trajectory.mark_up_micro_per_mwh,
                tolerance_micro_per_mwh=round(tolerance_per_mwh * MICRO),
            )
        )
        kept = physics.kept_ppm / MILLION
        before = store.limits_in(number - 1).costs
        holding = (before.holding + before.shadow) * duration_s / SECONDS_PER_HOUR
        value = value * kept - holding
        highest = highest * kept - holding
        least = least * kept - holding
    return targets[::-1]


def _nearest_value(
    store: PlannedStore, number: int, power_w: int, buying: int, selling: int, later_micro: float
) -> float:
    """Return the water value nearest to the later one at which this power is the best answer to these prices."""
    limits = store.limits_in(number)
    physics = store.physics_in(number)
    charged_w = charging_w(store, number, power_w)
    cost = buying if store.fuel_micro_per_mwh is None else store.fuel_micro_per_mwh - selling
    bought = cost * MILLION / physics.charge_ppm
    sold = (selling if store.fuel_micro_per_mwh is None else cost) * physics.discharge_ppm / MILLION
    value = later_micro
    if charged_w < limits.charge_w:
        value = min(value, bought if charged_w >= 0 else sold)
    if charged_w > -limits.discharge_w:
        value = max(value, bought if charged_w > 0 else sold)
    return value
