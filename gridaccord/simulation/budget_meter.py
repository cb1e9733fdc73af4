"""Counts how much of each budget the intervals of a simulation use."""

from __future__ import annotations

from collections.abc import Sequence
from copy import copy

import numpy as np

from gridaccord.planning.market_model import ScenarioMarket
from topology.arrays import FloatArray, IntArray
from topology.budgets import Usage, use_per_mwh


class BudgetMeter:
    """`usages` has an entry for each budget. `totals` has the shadow price of CO2, if an allotment gives one."""

    def __init__(self, market: ScenarioMarket, names: Sequence[str], before_h: float) -> None:
        """`names` has all resources. The intervals of the market begin `before_h` weighted hours into the study."""
        case = market.case
        self._market = market
        self._factors: list[tuple[IntArray, FloatArray, FloatArray]] = []
        for budget in case.budgets:
            hours = np.array([interval.hours for interval in market.intervals])
            per_mwh = use_per_mwh(budget, case, hours, before_h)
            places = np.array([names.index(case.grid.resource_names[unit]) for unit in per_mwh], dtype=np.int64)
            per_mw = np.array([*per_mwh.values()]).reshape(len(places), len(hours)) * hours
            of_store = {row.resource: budget.per_stored_mwh.get(row.id, 0.0) for row in case.stores}
            per_stored_mwh = np.array([of_store.get(site.store.name, 0.0) for site in market.parameters.stores])
            self._factors.append((places, per_mw.T, per_stored_mwh))
        self.totals: dict[str, float] = {}
        self.restart()

    def __deepcopy__(self, memo: object) -> BudgetMeter:
        """Return a copy that shares all entries, because `add` replaces them."""
        return copy(self)

    def restart(self) -> None:
        self.usages = [Usage(0.0, 0.0, 0.0)] * len(self._factors)

    def add(self, number: int, power_mw: FloatArray, lost_mwh: FloatArray) -> None:
        """Count an interval, given the power of each resource, and the energy that each store has lost."""
        interval = self._market.intervals[number]
        usages = []
        for before, (places, per_mw, per_stored_mwh) in zip(self.usages, self._factors, strict=True):
            of_units = Usage.of(per_mw[number], power_mw[places], interval.hours)
            usages.append(Usage.joined([before, of_units, Usage.of(per_stored_mwh, lost_mwh, 0.0)]))
        self.usages = usages
        allotment = self._market.allotment
        if allotment and (part := allotment.shares[interval.start_s].co2_price_part) is not None:
            self.totals = {"co2_shadow_price": self.totals.get("co2_shadow_price", 0.0) + part}
