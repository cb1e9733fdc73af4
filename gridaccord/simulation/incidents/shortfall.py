"""Counts the energy that the owner of a store lacks. Simulations and the tables of a run both use it."""

from __future__ import annotations

from dataclasses import dataclass

from actors.fleet.plan import MILLION, PlannedStore
from actors.fleet.store_offers import drift_w
from gridaccord.scenario.cases import SECONDS_PER_HOUR
from gridaccord.simulation.incidents.facts import ROUNDING_W


def rounding_wh(store: PlannedStore, number: int, duration_s: int) -> float:
    """Return the energy by which rounding may take a store beyond a limit."""
    rounding_w = ROUNDING_W + drift_w(store.limits_in(number).discharge_w)
    return rounding_w * duration_s / SECONDS_PER_HOUR * MILLION / store.physics_in(number).discharge_ppm


@dataclass(slots=True)
class Shortfall:
    """The shortfalls of one store that have been counted.

    A level below zero stands for energy that the owner could not use. A price taker keeps that debt, so its later
    levels are too low by `unused_wh`, until it is full. Other stores go on from zero.
    `below_wh` is the distance to the lowest allowed level, of which only growth counts.
    """

    unused_wh: float = 0.0
    below_wh: float = 0.0

    def added_wh(self, store: PlannedStore, number: int, level_wh: float, duration_s: int) -> float:
        """Return the energy that is newly missing, given the level at the end of the next interval."""
        least_wh = store.limits_in(number).least_wh
        if self.unused_wh:
            self.unused_wh = min(self.unused_wh * store.kept_ppm / MILLION, store.capacity_wh - level_wh)
            level_wh += self.unused_wh
        if level_wh >= least_wh:
            self.below_wh = 0.0
            return 0.0
        unused_wh = max(-level_wh, 0.0)
        below_wh = least_wh - max(level_wh, 0.0)
        self.below_wh = min(self.below_wh, below_wh)
        missing_wh = unused_wh + below_wh - self.below_wh
        if round(missing_wh, 3) <= rounding_wh(store, number, duration_s):
            return 0.0
        if store.is_price_taker:
            self.unused_wh += unused_wh
        self.below_wh = below_wh
        return missing_wh
