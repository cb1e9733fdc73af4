"""Charges each reserve to the demand that was bought a day ahead in its area. Studies and chains share this."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from types import MappingProxyType
from typing import NamedTuple

from coordinator.interval.statements.pools import REFUNDS, PoolPart, StatedReserve, signed_shares_micro
from coordinator.scheduling.costs import shares_micro
from coordinator.scheduling.pricing.result import FeederSale, Position, Priced
from coordinator.scheduling.pricing.settlement import amount_micro, reserve_bill_micro, unheld_reserves_w
from coordinator.scheduling.pricing.sharing import Sharing


class _Reserve(NamedTuple):
    """A reserve in one interval: its price, the sums of all regions, and those of this one."""

    name: str
    price: int
    held_w: int
    required_w: int
    own_held_w: int
    own_required_w: int


class ReserveCharges:
    """The payers of a region's reserves in an interval of real time, which begins `start_s` after the day."""

    def __init__(
        self,
        priced: Priced,
        sharing: Sharing | None,
        start_s: int,
        duration_s: int,
        demand_w: Callable[[Position, int], int],
        of_feeders: Mapping[str, StatedReserve] = MappingProxyType({}),
    ) -> None:
        """`demand_w` returns the electric demand of a position at a power, unless it is one `of_feeders`."""
        self._of_feeders = of_feeders
        self._priced = priced
        self._number = start_s // priced.duration_s
        self._duration_s = duration_s
        self._demand_w = demand_w
        self._sites_of = {reserve: {*sites} for reserve, sites in sharing.reserve_sites} if sharing else {}

    def parts(self, missing_w: Mapping[str, tuple[int, int]], refund_micro: int) -> tuple[PoolPart, ...]:
        """Divide the region's `reserve_bill_micro` among the reserves that have a price.

        Only a holder's region knows which reserve it lacks, so it credits that reserve with all that it withholds:
        amount = price * (lacking - held * own requirement / all requirements). The coupling has passed on one net
        refund for all reserves, which gets a part of its own.
        """
        bill_micro = reserve_bill_micro(self._priced, self._number, self._duration_s, missing_w, refund_micro)
        unheld_w = unheld_reserves_w(self._priced, missing_w)
        parts = []
        for one in self._reserves():
            owed = one.price * one.held_w * one.own_required_w // one.required_w - one.price * unheld_w[one.name]
            parts.append(self._part(one, amount_micro(owed, self._duration_s)))
        rest_micro = -bill_micro - sum(part.amount_micro for part in parts)
        if refund_micro:
            # The refunds sum to zero, so any weight divides them.
            parts.append(PoolPart(REFUNDS, rest_micro, 1, 0))
        elif parts:
            place = min(range(len(parts)), key=lambda place: parts[place].amount_micro)
            parts[place] = replace(parts[place], amount_micro=parts[place].amount_micro + rest_micro)
        of_feeders_micro = self._withheld_in_feeders_micro()
        return tuple(replace(part, amount_micro=part.amount_micro + of_feeders_micro[part.subject]) for part in parts)

    def parts_of_feeder(self, missing_w: Mapping[str, tuple[int, int]]) -> tuple[PoolPart, ...]:
        """Return the sums that a feeder states. It has no bill of its own, so each amount is what it withholds."""
        unheld_w = unheld_reserves_w(self._priced, missing_w)
        withheld_micro = self._withheld_in_feeders_micro()
        for one in self._reserves():
            withheld_micro[one.name] += amount_micro(one.price * unheld_w[one.name], self._duration_s)
        return tuple(self._part(one, -withheld_micro[one.name]) for one in self._reserves())

    def earned_micro(self, sale: FeederSale) -> int:
        """Return what a feeder gets for the reserve that its holders can deliver."""
        return sum(self._awarded_micro(sale).values()) - sum(self._withheld_micro(sale).values())

    def _awarded_micro(self, sale: FeederSale) -> dict[str, int]:
        held_w = dict(
            zip((one.name for one in self._priced.terms.products), sale.part[self._number].held_w, strict=True)
        )
        return {one.name: amount_micro(one.price * held_w[one.name], self._duration_s) for one in self._reserves()}

    def _withheld_micro(self, sale: FeederSale) -> dict[str, int]:
        """A feeder that states nothing has made no offer in time. Like any such holder, it earns nothing."""
        awarded_micro = self._awarded_micro(sale)
        stated = self._of_feeders.get(sale.name)
        lacking_micro = awarded_micro | {part.subject: part.amount_micro for part in (stated.parts if stated else ())}
        return {name: max(0, min(lacking_micro[name], most_micro)) for name, most_micro in awarded_micro.items()}

    def _withheld_in_feeders_micro(self) -> Counter[str]:
        sums_micro = Counter[str]()
        for sale in self._priced.book.feeders:
            sums_micro.update(self._withheld_micro(sale))
        return sums_micro

    def parts_before_v10(self, missing_w: Mapping[str, tuple[int, int]], refund_micro: int) -> tuple[PoolPart, ...]:
        """Like `parts`, but the net refund goes to the reserves by the awards that other regions hold."""
        bill_micro = reserve_bill_micro(self._priced, self._number, self._duration_s, missing_w, refund_micro)
        unheld_w = unheld_reserves_w(self._priced, missing_w)
        reserves = [*self._reserves()]
        due_micro: list[int] = []
        abroad_micro: list[int] = []
        for one in reserves:
            for amounts, less_w in ((due_micro, unheld_w[one.name]), (abroad_micro, one.own_held_w)):
                worth = one.price * (one.held_w - less_w) * one.own_required_w // one.required_w
                amounts.append(max(0, amount_micro(worth, self._duration_s)))
        refunds_micro = shares_micro(max(0, sum(due_micro) - bill_micro), abroad_micro)
        weights = [max(0, due - refund) for due, refund in zip(due_micro, refunds_micro, strict=True)]
        return tuple(map(self._part, reserves, shares_micro(bill_micro, weights)))

    def _reserves(self) -> Iterator[_Reserve]:
        """Yield the reserves that cost something."""
        terms = self._priced.terms
        total = terms.total(self._number)
        own = terms.parts[terms.regions.index(self._priced.book.region)][self._number]
        for place, price in enumerate(terms.intervals[self._number].reserve_prices):
            sums_w = total.held_w[place], total.required_w[place]
            if min(price, *sums_w) > 0:
                yield _Reserve(terms.products[place].name, price, *sums_w, own.held_w[place], own.required_w[place])

    def _part(self, one: _Reserve, bill_micro: int) -> PoolPart:
        reserve = one.name
        if all(required.name != reserve for required in self._priced.book.reserves.requirements):
            # Other regions have ordered this reserve alone, so they pay for it alone.
            return PoolPart(reserve, -bill_micro, 0, 0)
        cost_micro = amount_micro(one.price * one.held_w, self._duration_s)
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

        def demand_w(position: Position) -> int:
            if stated := self._of_feeders.get(position.name):
                return stated.demand_w(reserve)
            is_inside = sites is None or position.site in sites
            return self._demand_w(position, position.power_w[self._number]) if is_inside else 0

        return [*map(demand_w, self._priced.positions)]
