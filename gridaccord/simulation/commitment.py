"""Unit commitment in a simulation: the plans of all days, and the money that is due when a day ends."""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np

from gridaccord.scenario.cases import MarketInterval
from gridaccord.scenario.day_ahead.planning import PlannedDay, planned_days
from gridaccord.scenario.market import ScenarioMarket
from topology.arrays import FloatArray
from topology.dc import build_dc_network
from topology.regions import RegionCut, cut_network
from topology.units import W_PER_MW
from topology.varying import Values, varied_grid


def days_of(market: ScenarioMarket) -> list[PlannedDay]:
    """Plan each day from the true costs. Raises the errors of `planned_days`."""

    def cut_with(values: Values) -> RegionCut:
        network = build_dc_network(varied_grid(market.case.grid, values))
        return cut_network(network, [market.region_of_site[bus] for bus in network.bus_ids])

    return [*planned_days(market.intervals, market.region_days, cut_with, market.parameters.rules)]


class DayAccounts:
    """Collects the results of each day. `names` are those of the resources."""

    def __init__(self, days: Sequence[PlannedDay], names: Sequence[str]) -> None:
        self._ending_at, self._names = {day.intervals[-1].start_s: day for day in days}, names
        self._results: dict[int, dict[str, tuple[int, float]]] = {}
        self._paid_while_idle = np.zeros(len(names))

    def due(self, timed: MarketInterval, power_w: FloatArray, paid_per_h: FloatArray) -> tuple[FloatArray, FloatArray]:
        """Return each resource's cost of starts and stops, and its side payment. Both are zero until a day ends."""
        switching_cost, side_payment = np.zeros((2, len(self._names)))
        if not self._ending_at:
            return switching_cost, side_payment
        # A pricing rule may pay more or less than the price, and may even pay a unit that produces nothing.
        price = np.divide(paid_per_h * W_PER_MW, power_w, out=np.zeros_like(power_w), where=power_w != 0)
        self._paid_while_idle += np.where(power_w == 0, paid_per_h * timed.hours, 0)
        rows = zip(map(round, power_w.tolist()), price.tolist(), strict=True)
        self._results[timed.start_s] = dict(zip(self._names, rows, strict=True))
        if day := self._ending_at.get(timed.start_s):
            for account in day.accounts(self._results):
                place = self._names.index(account.unit)
                switching_cost[place] = account.switching_cost
                side_payment[place] = max(0.0, account.side_payment - self._paid_while_idle[place])
            self._results, self._paid_while_idle = {}, np.zeros(len(self._names))
        return switching_cost, side_payment
