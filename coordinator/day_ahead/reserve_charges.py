"""Charges each reserve to the demand that was bought a day ahead in its area. Studies and chains share this."""

from __future__ import annotations

from collections.abc import Callable, Mapping

from coordinator.commitment.costs import shares_micro
from coordinator.commitment.pricing.result import Position, Priced
from coordinator.commitment.pricing.settlement import amount_micro, reserve_bill_micro, unheld_reserves_w
from coordinator.commitment.pricing.sharing import Sharing
from coordinator.interval.statements.pools import PoolPart, signed_shares_micro


class ReserveCharges:
    """The payers of a region's reserves in an interval of real time, which begins `start_s` after the day."""

    def __init__(
        self,
        priced: Priced,
        sharing: Sharing | None,
        start_s: int,
        duration_s: int,
        demand_w: Callable[[Position, int], int],
    ) -> None:
        """`demand_w` returns the electric demand of a position at a power."""
        self._priced = priced
        self._number = start_s // priced.duration_s
        self._duration_s = duration_s
        self._demand_w = demand_w
        self._sites_of = {reserve: {*sites} for reserve, sites in sharing.reserve_sites} if sharing else {}

    def parts(self, missing_w: Mapping[str, tuple[int, int]], refund_micro: int) -> tuple[PoolPart, ...]:
        """Divide the region's `reserve_bill_micro` among the reserves that have a price."""
        bill_micro = reserve_bill_micro(self._priced, self._number, self._duration_s, missing_w, refund_micro)
        unheld_w = unheld_reserves_w(self._priced, missing_w)
        terms = self._priced.terms
        total = terms.total(self._number)
        own = terms.parts[terms.regions.index(self._priced.book.region)][self._number]
        costs_micro = {}
        due_micro: list[int] = []
        abroad_micro: list[int] = []
        for place, price in enumerate(terms.intervals[self._number].reserve_prices):
            held_w = total.held_w[place]
            if min(price, held_w, total.required_w[place]) > 0:
                name = terms.products[place].name
                costs_micro[name] = amount_micro(price * held_w, self._duration_s)
                for amounts, less_w in ((due_micro, unheld_w[name]), (abroad_micro, own.held_w[place])):
                    worth = price * (held_w - less_w) * own.required_w[place] // total.required_w[place]
                    amounts.append(max(0, amount_micro(worth, self._duration_s)))
        # Other regions refund one sum for all that their holders lack, so it goes by the awards that they hold.
        refunds_micro = shares_micro(max(0, sum(due_micro) - bill_micro), abroad_micro)
        weights = [max(0, due - refund) for due, refund in zip(due_micro, refunds_micro, strict=True)]
        return tuple(
            self._part(name, share_micro, costs_micro[name])
            for name, share_micro in zip(costs_micro, shares_micro(bill_micro, weights), strict=True)
        )

    def _part(self, reserve: str, bill_micro: int, cost_micro: int) -> PoolPart:
        if all(required.name != reserve for required in self._priced.book.reserves.requirements):
            # Other regions have ordered this reserve alone, so they pay for it alone.
            return PoolPart(reserve, -bill_micro, 0, 0)
        whole_demand_w = sum(self._demands_w(None))
        return PoolPart(reserve, -bill_micro, sum(self._demands_w(reserve)), cost_micro, whole_demand=whole_demand_w)

    def shares_micro(self, amounts_micro: Mapping[str, int]) -> list[int]:
        """Return what each position gets of these amounts by reserve. All demand stands in for an area without any."""
        sums_micro = [0] * len(self._priced.positions)
        for reserve, total_micro in amounts_micro.items():
            demands_w = self._demands_w(reserve)
            weights = demands_w if any(demands_w) else self._demands_w(None)
            for place, share_micro in enumerate(signed_shares_micro(total_micro, weights)):
                sums_micro[place] += share_micro
        return sums_micro

    def _demands_w(self, reserve: str | None) -> list[int]:
        sites = None if reserve is None else self._sites_of.get(reserve)
        return [
            self._demand_w(position, position.power_w[self._number]) if sites is None or position.site in sites else 0
            for position in self._priced.positions
        ]
