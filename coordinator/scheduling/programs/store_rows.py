"""The variables and constraints of stores. Every program over time gets its stores from here.

power     power = discharge - charge + solar; a store that burns fuel injects its charge instead
balance   level = kept * level before - used + hours * (charge * efficiency - discharge / efficiency)
                  - spill + missing - overflow
kinks     excess >= power - kink, where the excess bears the rise of the cost at that kink
terminal  last level + shortfall >= least level + the steps of the terminal value
"""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np

from coordinator.scheduling.model import MILLION, SECONDS_PER_HOUR, Assets, Kinks, Worth
from coordinator.scheduling.programs.formulation import Entries, Formulation, Terms
from coordinator.scheduling.programs.periods import StoreLimits
from topology.arrays import FloatArray, IntArray

_NOTHING_MW = 1e-7


class StoreColumns:
    """Adds stores to a program. Columns are by period and store.

    A `level` counts from the first energy, so a huge reservoir costs no precision. The columns `initial`, `missing`
    and `overflow` are fixed at 0 until the caller frees them.
    """

    def __init__(
        self,
        program: Formulation,
        limits: StoreLimits,
        initial_wh: FloatArray,
        kinks: Sequence[Kinks],
        hours: FloatArray,
        weight: FloatArray,
        wear_per_mwh: float = 0.0,
        restarts: Sequence[int] = (),
    ) -> None:
        """`hours` and the `weight` of costs have a row for each period. In `restarts`, stores begin anew."""
        self.limits = limits
        self.initial_wh = initial_wh
        self._program = program
        self._hours = hours
        zeros = np.zeros(limits.kept.shape)
        add = program.columns
        self.charge = add(0, limits.charge_w / MILLION, (limits.charge_per_mwh + wear_per_mwh) * weight)
        self.discharge = add(0, limits.discharge_w / MILLION, (limits.discharge_per_mwh + wear_per_mwh) * weight)
        self.solar = add(0, limits.solar_w / MILLION)
        self.spill = add(0, self._spillable_wh() / MILLION, limits.spill_per_mwh * weight / hours)
        self.missing = add(0, zeros)
        self.overflow = add(0, zeros)
        self.holding_cost = limits.holding_per_mwh_h * weight
        least_wh = np.minimum(limits.least_wh, limits.most_wh)
        self.level = add(self.as_level(least_wh), self.as_level(limits.most_wh), self.holding_cost)
        self.initial = add(0, zeros[0])
        self.power_terms = [
            (self.charge, 2 * limits.burns_fuel - 1),
            (self.discharge, zeros + 1),
            (self.solar, zeros + 1),
        ]
        self.balances = self._add_balances(restarts)
        self.excess = self._add_kinks(kinks, weight)
        self.terminals = np.zeros(0, dtype=np.int64)

    def as_level(self, energy_wh: FloatArray) -> FloatArray:
        return (energy_wh - self.initial_wh) / MILLION

    def power(self, period: int, store: int) -> Terms:
        return [(columns.item(period, store), sign.item(period, store)) for columns, sign in self.power_terms]

    @property
    def by_period(self) -> IntArray:
        """All columns that belong to a period, with a row for each period."""
        return np.hstack(
            [self.charge, self.discharge, self.solar, self.spill, self.missing, self.overflow, self.level, self.excess]
        )

    def costs(self, values: FloatArray) -> FloatArray:
        """Return the cost of each period in a solution. Holding the first energy has a cost too."""
        columns = self.by_period
        paid = (values[columns] * self._program.variables.cost[columns]).sum(axis=1)
        return np.asarray(paid + self.holding_cost @ self.initial_wh / MILLION)

    def _spillable_wh(self) -> FloatArray:
        """A store spills only its inflow, or what no longer fits. A plant that burns fuel has a cooler."""
        limits = self.limits
        shrunk_wh = np.maximum(np.vstack([self.initial_wh, limits.most_wh[:-1]]) - limits.most_wh, 0)
        cooled_wh = limits.burns_fuel * limits.charge_w * limits.charge_efficiency * self._hours
        return np.asarray(np.maximum(-limits.used_wh, 0) + shrunk_wh * (1 - limits.is_sealed) + cooled_wh)

    def _add_balances(self, restarts: Sequence[int]) -> IntArray:
        limits = self.limits
        rows = np.arange(self.level.size).reshape(self.level.shape)
        before = np.vstack([self.initial, self.level[:-1]])
        before[list(restarts)] = self.initial
        entries: list[Entries] = [
            (rows, self.level, 1.0),
            (rows, before, -limits.kept),
            (rows, self.charge, -self._hours * limits.charge_efficiency),
            (rows, self.discharge, self._hours / limits.discharge_efficiency),
            (rows, self.spill, 1.0),
            (rows, self.overflow, 1.0),
            (rows, self.missing, -1.0),
        ]
        gain_mwh = ((limits.kept - 1) * self.initial_wh - limits.used_wh) / MILLION
        return self._program.rows(entries, gain_mwh, gain_mwh)

    def _add_kinks(self, kinks: Sequence[Kinks], weight: FloatArray) -> IntArray:
        listed = [(store, *kink) for store, own in enumerate(kinks) for kink in own]
        store, kink_w, rise_micro = np.array(listed, dtype=np.int64).reshape(-1, 3).T
        excess = self._program.columns(0, np.inf, rise_micro / MILLION * weight)
        if listed:
            rows = np.arange(excess.size).reshape(excess.shape)
            power = np.where(kink_w > 0, self.discharge[:, store], self.charge[:, store])
            self._program.rows(
                [(rows, power, 1.0), (rows, excess, -1.0)], np.full(rows.shape, -np.inf), abs(kink_w) / MILLION
            )
        return excess

    def add_terminal_values(
        self, worths: Sequence[Worth], weight: float, cap_per_mwh: FloatArray
    ) -> tuple[IntArray, IntArray]:
        """Value the energy after the last period. Return the columns of the steps, and those of the shortfalls.

        Each store has a cap on the value, so that no demand is shed to keep energy for later.
        """
        listed = [(store, *step) for store, worth in enumerate(worths) for step in worth.steps]
        store, width_wh, stated_price = np.array(listed, dtype=np.int64).reshape(-1, 3).T
        price = np.minimum(stated_price, cap_per_mwh[store] * MILLION - 1)
        steps = self._program.columns(0, width_wh / MILLION, -price / MILLION * weight)
        shortfall = self._program.columns(0, np.inf, cap_per_mwh * weight)
        rows = np.arange(len(worths))
        least = self.as_level(np.array([worth.least_wh for worth in worths], dtype=np.float64))
        entries: list[Entries] = [(rows, self.level[-1], 1.0), (rows, shortfall, 1.0), (store, steps, -1.0)]
        self.terminals = self._program.rows(entries, least, np.inf)
        return steps, shortfall

    def trade_initial_energy(self, least_wh: FloatArray, most_wh: FloatArray, cost_per_mwh: FloatArray) -> None:
        """Let the stores begin at any level in a range, and pay for the difference, unless its cost is NaN."""
        trades = ~np.isnan(cost_per_mwh)
        wanted = cost_per_mwh, self.as_level(least_wh), self.as_level(most_wh)
        for part, values in zip(self._program.variables, wanted, strict=True):
            part[self.initial[trades]] = values[trades]

    def room_for_reserve(self, period: int, store: int, least_wh: float, *, is_down: bool) -> list[tuple[Terms, float]]:
        """Return the limits `terms + award <= most` of the power and of the energy. An award must last for a period.

        upward    discharge - charge + award <= discharge limit;  level - award * hours / efficiency >= least_wh
        downward  charge - discharge + award <= charge limit;     level + award * hours * efficiency <= highest level

        A downward call first replaces the discharge, so the losses of that round trip need room too. If the highest
        level falls, the store may have to discharge, and its whole award counts as a spared discharge.
        """
        limits = self.limits
        at = period, store
        drained_wh_per_w = self._hours.item(period) / limits.discharge_efficiency[at]
        spared: Terms = []
        if is_down:
            limit_w = limits.charge_w[at]
            wh_per_w = self._hours.item(period) * limits.charge_efficiency[at]
            spare_wh = limits.most_wh[at] - self.initial_wh[store]
            if limits.discharge_w[at] and drained_wh_per_w > wh_per_w:
                if limits.most_wh[at] < (limits.most_wh[period - 1, store] if period else self.initial_wh[store]):
                    wh_per_w = drained_wh_per_w
                else:
                    spared = [(self.discharge.item(at), drained_wh_per_w / wh_per_w - 1)]
        else:
            limit_w = limits.discharge_w[at]
            wh_per_w = drained_wh_per_w
            spare_wh = self.initial_wh[store] - least_wh
        sign = -1.0 if is_down else 1.0
        return [
            ([(self.discharge.item(at), sign), (self.charge.item(at), -sign)], limit_w / MILLION),
            ([(self.level.item(at), -sign / wh_per_w), *spared], spare_wh / wh_per_w / MILLION),
        ]

    def wasting(self, values: FloatArray, planned_w: FloatArray | float = 0.0) -> IntArray:
        """Return a column to close wherever a solution charges and discharges at once. Negative prices reward that.

        The direction of a planned power stays open, or else the stronger one.
        """
        charge = values[self.charge]
        discharge = values[self.discharge]
        fills = charge * self.limits.charge_efficiency > discharge / self.limits.discharge_efficiency
        fills = np.where(planned_w, planned_w < self.limits.solar_w, fills)
        return np.sort(np.where(fills, self.discharge, self.charge)[np.minimum(charge, discharge) > _NOTHING_MW])

    def add_directions(self) -> IntArray:
        """Return columns that forbid waste if they are whole.

        charge <= charge limit * fills;  discharge <= discharge limit * (1 - fills)
        """
        limits = self.limits
        can_waste = (
            limits.charge_w * limits.discharge_w * (1 - limits.charge_efficiency * limits.discharge_efficiency) > 0
        )
        charge_mw = limits.charge_w[can_waste] / MILLION
        discharge_mw = limits.discharge_w[can_waste] / MILLION
        rows = np.arange(len(charge_mw))
        fills = self._program.columns(0, np.ones(len(rows)))
        self._program.rows(
            [(rows, self.charge[can_waste], 1.0), (rows, fills, -charge_mw)], -np.inf, np.zeros(len(rows))
        )
        self._program.rows([(rows, self.discharge[can_waste], 1.0), (rows, fills, discharge_mw)], -np.inf, discharge_mw)
        return fills


def recorded_stores(program: Formulation, assets: Assets, binding: int, weight_h: FloatArray) -> StoreColumns:
    """Add the stores of a plan. They reach their `final_wh` after the first `binding` intervals."""
    hours = np.full((assets.count, 1), assets.duration_s / SECONDS_PER_HOUR)
    limits = StoreLimits.of_records(assets.stores, assets.count, hours.item(0))
    limits.least_wh[binding - 1] = [store.final_wh for store in assets.stores]
    initial_wh = np.array([store.initial_wh for store in assets.stores], dtype=np.float64)
    kinks = [store.kinks for store in assets.stores]
    return StoreColumns(program, limits, initial_wh, kinks, hours, weight_h[:, None])
