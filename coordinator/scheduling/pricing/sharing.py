"""A plan states the charges that its regions share. Each region derives them from the checked messages."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from coordinator.ledger.formats.codec import Height, Int64, Int128, Record, Uint32
from coordinator.market.fixed_point import PRICE_BITS
from coordinator.scheduling.bands import bands
from coordinator.scheduling.costs import day_cost_micro
from coordinator.scheduling.model import Assets, Plan, Powers
from coordinator.scheduling.pricing.result import Priced
from coordinator.scheduling.pricing.settlement import amount_micro
from coordinator.scheduling.reserves import NO_SIDES


@dataclass(frozen=True, slots=True)
class SoldLosses(Record):
    """The losses that positions have paid for: the flow on each of a region's lines, and the losses at each bus.

    `surplus` is what day-ahead prices collect beyond the cost of the losses, in W times micro-units per MWh.
    """

    surplus: tuple[Int128, ...]
    flows_w: tuple[tuple[str, Powers], ...]
    losses_w: tuple[tuple[str, Powers], ...]

    def has_intervals(self, count: int) -> bool:
        lengths = {len(powers_w) for _, powers_w in (*self.flows_w, *self.losses_w)}
        return lengths | {len(self.surplus)} == {count}

    def added_surplus_micro(
        self, number: int, line_prices: Mapping[str, int], lmps: Mapping[str, int], duration_s: int
    ) -> int:
        """Return what the positions add to the surplus of real time, whose prices are in 2**-20 micro-units per MWh.

        They have paid their own surplus, and are bought back at the loss prices of real time:
        surplus + sum(shadow price of the region's loss rows on a line * flow) + sum(LMP * losses).
        """
        worth = self.surplus[number] << PRICE_BITS
        for prices, powers_w in ((line_prices, self.flows_w), (lmps, self.losses_w)):
            worth += sum(prices.get(name, 0) * power_w[number] for name, power_w in powers_w)
        return amount_micro(worth, duration_s, PRICE_BITS)

    def only(self, number: int) -> SoldLosses:
        """Return the record of one interval."""
        return SoldLosses(
            (self.surplus[number],),
            tuple((line, (flow_w[number],)) for line, flow_w in self.flows_w),
            tuple((bus, (loss_w[number],)) for bus, loss_w in self.losses_w),
        )


@dataclass(frozen=True, slots=True)
class SoldIsland(Record):
    """The island in which some terminals were sold: its number and the sum of all its shares, in each interval."""

    terminals: tuple[str, ...]
    numbers: tuple[Uint32, ...]
    shares: tuple[Height, ...]


@dataclass(frozen=True, slots=True)
class Sharing(Record):
    """The `regions` that have planned together, and the sum of their `planned_uplift_micro`.

    `reserve_sites` has the region's sites in the area of each reserve. All sites pay for a reserve without an entry.
    """

    ADDED = 3
    regions: tuple[str, ...] = ()
    uplift_micro: Int128 = 0
    reserve_sites: tuple[tuple[str, tuple[str, ...]], ...] = ()
    losses: SoldLosses | None = None
    lowest_price: Int64 = 0
    """Without day-ahead prices: the lowest offer of any region if it is negative, in micro-units per MWh."""
    feeders_micro: tuple[tuple[str, Height], ...] = ()
    """The region's bidding feeders that have planned units in or below them, each with their planned uplift."""
    stated_losses_w: tuple[tuple[str, Powers], ...] = ()
    """With day-ahead prices: the losses in the region's bidding feeders for which room was sold, by their terminal."""
    islands: tuple[SoldIsland, ...] = ()
    """With day-ahead prices and responders. The sold room stays that of these islands, even if the grid changes."""


def planned_uplift_micro(assets: Assets, plan: Plan, priced: Priced | None = None, lowest_price: int = 0) -> list[int]:
    """Return the most uplift of each unit that a plan explains. Other regions share no more than this.

    With prices, it is the unit's loss on its positions and awards. Without prices, it is the cost that the plan forces
    on the unit: its starts, its stops, and the lowest power of its bands, sold at the `lowest_price`.
    """
    units = zip(assets.units, plan.units, strict=True)
    losses_micro = []
    if priced is None:
        for unit, planned in units:
            forced_w = [band.low_w for band in bands(unit, planned)]
            cost_micro = day_cost_micro(unit, planned.on, forced_w, assets.duration_s)
            losses_micro.append(max(0, cost_micro - amount_micro(sum(forced_w) * lowest_price, assets.duration_s)))
        return losses_micro
    prices = dict(priced.prices)
    sides = priced.book.reserves.sides()
    for (unit, planned), sold in zip(units, priced.positions, strict=False):
        earned = sum(power_w * price for power_w, price in zip(sold.power_w, prices[sold.site], strict=True))
        for side, awards_w in zip(sides.get(sold.name, NO_SIDES), (sold.up_w, sold.down_w), strict=True):
            for number, award_w in enumerate(awards_w):
                earned += award_w * (priced.terms.shadow_price(number, side.counts_for) - side.price)
        cost_micro = day_cost_micro(unit, planned.on, sold.power_w, assets.duration_s)
        losses_micro.append(max(0, cost_micro - amount_micro(earned, assets.duration_s)))
    return losses_micro
