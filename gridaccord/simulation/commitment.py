"""Unit commitment in a simulation: the money that is due when a day ends."""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np

from gridaccord.scenario.cases import MarketInterval
from gridaccord.scenario.day_ahead.planning import Account, PlannedDay
from gridaccord.scenario.market import ScenarioMarket
from topology.arrays import FloatArray
from topology.units import W_PER_MW


def days_of(market: ScenarioMarket) -> list[PlannedDay]:
    """Plan each day from the true costs. Raises the errors of `planned_days`."""
    return list(market.planned_days())


class DayAccounts:
    """Collects the `results` of planned resources, and settles each day whose intervals have all been cleared."""

    def __init__(self, days: Sequence[PlannedDay], names: Sequence[str]) -> None:
        """`days` may still grow. `names` are those of all resources."""
        self._days, self._place = days, {name: place for place, name in enumerate(names)}
        self.results: dict[int, dict[str, tuple[int, float]]] = {}
        self.settled: list[Account] = []
        self._paid_while_idle = np.zeros(len(names))

    def due(self, timed: MarketInterval, power_w: FloatArray, paid_per_h: FloatArray) -> tuple[FloatArray, FloatArray]:
        """Return each resource's cost of starts and stops, and its side payment. Both are zero until a day ends."""
        switching_cost, side_payment = np.zeros((2, len(self._place)))
        if not self._days:
            return switching_cost, side_payment
        # A pricing rule may pay more or less than the price, and may even pay a unit that produces nothing.
        price = np.divide(paid_per_h * W_PER_MW, power_w, out=np.zeros_like(power_w), where=power_w != 0)
        self._paid_while_idle += np.where(power_w == 0, paid_per_h * timed.hours, 0)
        day = next(one for one in reversed(self._days) if one.intervals[0].start_s <= timed.start_s)
        places = ((name, self._place[name]) for name in day.outputs)
        self.results[timed.start_s] = {name: (round(power_w[at]), float(price[at])) for name, at in places}
        if timed.start_s == day.intervals[-1].start_s:
            for account in day.accounts(self.results) if day.is_cleared(self.results) else ():
                place = self._place[account.unit]
                paid = max(0.0, account.side_payment - float(self._paid_while_idle[place]))
                switching_cost[place], side_payment[place] = account.switching_cost, paid
                self.settled.append(account._replace(side_payment=paid))
            self._paid_while_idle[:] = 0
        return switching_cost, side_payment
