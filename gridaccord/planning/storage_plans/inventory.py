"""How results value the change of a store's energy, so that the costs of variants can be compared."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from actors.fleet.plan import MILLION, PlannedStore, Target
from actors.fleet.production import stored_price
from actors.fleet.storage import UNITS_PER_WH, charging_w, gained
from actors.fleet.store_offers import USUAL_RULES
from coordinator.market.offers import MICRO
from topology.units import W_PER_MW

_SCARCE_MICRO_PER_MWH = USUAL_RULES.price_cap_micro_per_mwh // 2


@dataclass(frozen=True, slots=True)
class Inventory:
    """The energy of a store counts at one price, and only up to the level `most_wh`."""

    first_wh: int
    most_wh: int
    micro_per_mwh: int

    @staticmethod
    def of(store: PlannedStore, forecast_micro: Sequence[int], targets: Sequence[Target], duration_s: int) -> Inventory:
        """A price taker values all energy by its forecast. To any other store, energy left over is worth nothing.

        But using up its first energy is no saving. That energy counts with the cheapest ways to have it again at the
        end, and at most with the mean price of the intervals without scarcity. A reservoir that cannot charge has
        its water for free, like its inflow.
        """
        if store.handover:
            return Inventory(store.stored_wh, store.stored_wh, store.handover.value_micro_per_mwh)
        if store.is_price_taker:
            return Inventory(store.stored_wh, store.capacity_wh, stored_price(forecast_micro, store))
        if not any(limits.charge_w for limits in store.limits):
            return Inventory(store.stored_wh, store.stored_wh, 0)
        prices = map(_market_price, targets)
        mean_micro = stored_price([price for price in prices if price < _SCARCE_MICRO_PER_MWH], store)
        used_up = store.stored_wh * UNITS_PER_WH - targets[-1].level if targets else 0
        left = used_up
        discount = 0
        for price_micro, energy in sorted(_ways_to_refill(store, targets, duration_s)):
            if left <= 0:
                break
            discount += min(energy, left) * (mean_micro - price_micro)
            left -= energy
        return Inventory(store.stored_wh, store.stored_wh, mean_micro - max(discount, 0) // max(used_up, 1))

    def gained(self, level_wh: float) -> float:
        """Return the value that the store has gained since the start, in money."""
        return (min(level_wh, self.most_wh) - self.first_wh) * self.micro_per_mwh / (W_PER_MW * MICRO)


def _market_price(target: Target) -> int:
    """A strategy's mark-up is no cost, so it must not lower the value of the energy."""
    return target.price_micro_per_mwh + target.mark_up_micro_per_mwh


def _ways_to_refill(store: PlannedStore, targets: Sequence[Target], duration_s: int) -> Iterator[tuple[int, int]]:
    """Yield the price and the stored energy of each sale, and of each purchase left out, since the store was full."""
    for number, target in reversed(list(enumerate(targets))):
        physics = store.physics_in(number)
        if target.level >= (physics.capacity_wh - 1) * UNITS_PER_WH:
            return
        price_micro = store.charging_price(_market_price(target))
        charged_w = charging_w(store, number, target.power_w)
        unused_w = store.limits_in(number).charge_w - max(charged_w, 0)
        yield price_micro * physics.discharge_ppm // MILLION, -gained(physics, min(charged_w, 0), duration_s)
        yield price_micro * MILLION // physics.charge_ppm, gained(physics, unused_w, duration_s)
