"""Finds the stores that gain by redispatch.

Redispatch pays offers, so a unit keeps the profit that it had in the zonal market. A store can get more, because its
offer also steers it back to its plan, and because it offers the same energy again.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from actors.fleet.plan import Target
from actors.fleet.storage import UNITS_PER_WH
from coordinator.market.offers import MICRO
from gridaccord.scenario.cases import SECONDS_PER_HOUR
from gridaccord.simulation.incidents.facts import ROUNDING_W, ClearedInterval, Roster
from gridaccord.simulation.incidents.log import IncidentLog, Kind
from gridaccord.simulation.outcome import ClearedOutcome
from topology.units import W_PER_MW

_CENT = 0.01
_TOLERATED_SHARE = 0.01
"""A store may gain this share of the money that its plan pays and receives."""
_CAUSE = "a store's offer gets dearer as redispatch moves it from its plan, and it offers the same energy again"


@dataclass
class _Account:
    """The money of a store since redispatch first moved it. `margin` is what it got beyond the zonal price."""

    margin: float = 0.0
    beyond_plan: float = 0.0
    planned_turnover: float = 0.0
    noted: float = 0.0

    def gain(self, target: Target, stored_mwh: float) -> float:
        """Return the gain over the plan. Energy that differs from the plan has its least favourable water value."""
        surplus_mwh = stored_mwh - target.level / UNITS_PER_WH / W_PER_MW
        worth = surplus_mwh * (target.lowest_micro_per_mwh if surplus_mwh > 0 else target.highest_micro_per_mwh) / MICRO
        return min(self.beyond_plan + worth, self.margin)


class RedispatchGains:
    """Compares what each store earns under a zonal rule with what its plan earns at the same prices."""

    def __init__(self, roster: Roster) -> None:
        self._roster = roster
        self._accounts: dict[int, _Account] = {}
        self._end_s: int | None = None

    def begin_anew(self) -> None:
        """Forget the gains so far, because new plans begin from the real levels."""
        self._accounts = {}

    def note(
        self,
        log: IncidentLog,
        cleared: ClearedInterval,
        outcome: ClearedOutcome,
        target_of: Callable[[str, int], Target],
    ) -> None:
        """Note how much the gain of each store has grown in an interval."""
        roster = self._roster
        timed = cleared.interval
        if self._end_s != timed.start_s:
            self.begin_anew()
        self._end_s = timed.end_s
        hours = timed.duration_s / SECONDS_PER_HOUR
        repetitions = timed.hours / hours
        sizes = {}
        for (place, store), stored_mwh in zip(roster.stores.items(), outcome.stored_mwh.tolist(), strict=True):
            is_moved = abs(outcome.redispatch_mw[place]) * W_PER_MW > ROUNDING_W
            if store.is_price_taker or not (is_moved or place in self._accounts):
                continue
            target = target_of(store.name, cleared.number)
            planned_mw = target.power_w / W_PER_MW
            per_mw = (outcome.price_paid.item(place) - (store.fuel_micro_per_mwh or 0) / MICRO) * hours
            margin = outcome.extra_payment.item(place) / repetitions
            account = self._accounts.setdefault(place, _Account())
            account.margin += margin
            account.beyond_plan += margin + (outcome.power_mw.item(place) - planned_mw) * per_mw
            account.planned_turnover += abs(planned_mw * per_mw)
            gain = account.gain(target, stored_mwh)
            if gain > (account.noted or _TOLERATED_SHARE * account.planned_turnover) + _CENT:
                sizes[roster.shown[place]] = (gain - account.noted) * repetitions
                account.noted = gain
        log.add(Kind.REDISPATCH, timed, sizes, {_CAUSE: []})
