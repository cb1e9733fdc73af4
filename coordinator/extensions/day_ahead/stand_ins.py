"""Offers that stand in for regions that miss the plan. Their tie-lines will carry power all the same.

Each present region states the net export that it expects. The sum is what the absent regions take. It is spread over
the lines to them by their capacity, as offers at the present end of each line. Nobody has registered these offers, so
the positions of such a plan are not paid (`DayPlan.expects_trade`).
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from statistics import median_low
from typing import Any, NamedTuple

from coordinator.interval.validator.region_party import RegionKnowledge
from coordinator.ledger.formats.codec import Int64, Record
from coordinator.market.offers import MarketRules, Offer, Step
from coordinator.scheduling.disclosure import RegionDay
from coordinator.scheduling.model import NO_LIMIT_W, Output
from coordinator.scheduling.turn import MessageError

_MARGIN_W = 200
"""A stand-in may leave the expected trade by this much at the expected price, so that it can set that price."""


class Trade(NamedTuple):
    """A region's net export in an interval, and its price in micro-units per MWh."""

    export_w: int
    price: int


@dataclass(frozen=True, slots=True)
class Expectation(Record):
    """A region's `Trade` in each interval of the day, or in none if it cannot tell.

    The region can neither take nor give more than `size_w`. None of its supply costs more than `dearest_price`.
    """

    MAGIC = b"expectation"
    trades: tuple[tuple[Int64, Int64], ...]
    size_w: Int64
    dearest_price: Int64

    @staticmethod
    def of(day: RegionDay, trades: Sequence[Trade]) -> Expectation:
        """Return the message of a region with this day."""
        outputs = [
            [*map(Output.of, offers), *filter(None, (unit.output(number) for unit in span.assets.units))]
            for span in filter(None, (day, day.ahead))
            for number, offers in enumerate(span.offers)
        ]
        size_w = max(sum(max(-output.min_w, output.max_w) for output in offered) for offered in outputs)
        size_w += sum(max(*store.charge_w, *store.discharge_w) for store in day.assets.stores)
        prices = (price for offered in outputs for output in offered if output.min_w >= 0 for _, price in output.steps)
        return Expectation(tuple(trades), min(size_w, NO_LIMIT_W), max(prices, default=0))

    def fits(self, count: int, rules: MarketRules) -> bool:
        """Return whether the message suits a day of `count` intervals."""
        prices = (self.dearest_price, *(price for _, price in self.trades))
        return (
            len(self.trades) in (0, count)
            and self.size_w >= 0
            and all(rules.price_floor_micro_per_mwh <= price <= rules.price_cap_micro_per_mwh for price in prices)
        )


class Border(NamedTuple):
    """A line from a present region to an absent one. `bus` is its present end, if that is in the own region."""

    bus: str | None
    export_limit_w: int
    import_limit_w: int


def borders(known: RegionKnowledge, present: Collection[str]) -> list[Border]:
    """Return the tie-lines and links in service that lead to absent regions."""
    public = known.public.interconnection
    grid = known.grid
    buses = grid.network.bus_ids
    is_present = [name in present for name in public.region_names]
    region_at = public.boundary_region
    bus_at = {public.offsets[grid.index] + place: buses[bus] for place, bus in enumerate(grid.boundary)}
    bus_of_link = {end.link: buses[end.bus] for end in grid.link_ends}
    ties = zip(public.tie_from, public.tie_to, public.tie_flow_min_w, public.tie_flow_max_w, strict=True)
    links = zip(public.link_from_region, public.link_to_region, public.link_min_w, public.link_max_w, strict=True)
    lines: list[tuple[Any, ...]] = [
        (bus_at.get(near, bus_at.get(far)), region_at[near], region_at[far], *limits_w) for near, far, *limits_w in ties
    ]
    lines += [(bus_of_link.get(number), *link) for number, link in enumerate(links)]
    crossing = []
    for bus, near, far, min_w, max_w in lines:
        if is_present[near] != is_present[far] and (min_w or max_w):
            export_w, import_w = (max_w, -min_w) if is_present[near] else (-min_w, max_w)
            crossing.append(Border(bus, max(int(export_w), 0), max(int(import_w), 0)))
    return crossing


class StandIns:
    """The stand-ins in a region's day. `lines` has the borders of each interval, also in the look-ahead."""

    def __init__(
        self, day: RegionDay, lines: Sequence[Sequence[Border]], messages: Mapping[str, Expectation], rules: MarketRules
    ) -> None:
        """Raises MessageError."""
        for name, message in messages.items():
            if not message.fits(day.assets.count, rules):
                raise MessageError(name, "its expected trade does not fit the day, or the limits of prices")
        self._day = day
        self._lines = lines
        self._trades = {name: message.trades for name, message in messages.items() if message.trades}
        self._size_w = min(2 * sum(message.size_w for message in messages.values()) + _MARGIN_W, NO_LIMIT_W // 4)
        self._dearest_price = max(message.dearest_price for message in messages.values())

    def days(self) -> Iterator[RegionDay]:
        """Yield the days to plan, until a plan misses nothing. There is none if no region expects anything.

        The first day imports no more than expected, so that units start if the neighbours have no more to give.
        A reserve that only absent regions could hold is not bought, because its shortage would raise all prices.
        """
        for may_import_more in (False, True) if self._trades else ():
            day = self._with_offers(self._day, 0, may_import_more)
            day = replace(day, ahead=day.ahead and self._with_offers(day.ahead, day.assets.count, True))
            yield day
            yield _without_reserve(day)

    def _with_offers(self, span: RegionDay, first: int, may_import_more: bool) -> RegionDay:
        numbered = enumerate(span.offers, first)
        return replace(span, offers=[[*offers, *self._offers(number, may_import_more)] for number, offers in numbered])

    def _offers(self, number: int, may_import_more: bool) -> Iterator[Offer]:
        trades = {name: Trade(*day[number % len(day)]) for name, day in self._trades.items()}
        export_w = sum(trade.export_w for trade in trades.values())
        region = self._day.region
        price = trades[region].price if region in trades else median_low(trade.price for trade in trades.values())
        lines = self._lines[number]
        capacity_w = sum(line.export_limit_w if export_w > 0 else line.import_limit_w for line in lines)
        for bus in dict.fromkeys(line.bus for line in lines if line.bus is not None):
            out_w = sum(line.export_limit_w for line in lines if line.bus == bus)
            in_w = sum(line.import_limit_w for line in lines if line.bus == bus)
            expected_w = -export_w * (out_w if export_w > 0 else in_w) // (capacity_w or 1)
            limits_w = -min(out_w, self._size_w), min(in_w, self._size_w)
            yield self._offer(bus, limits_w, expected_w, price, may_import_more)

    def _offer(self, bus: str, limits_w: tuple[int, int], expected_w: int, price: int, may_import_more: bool) -> Offer:
        """Return an injection at the expected price. More export earns half of it, and more import is dearest."""
        lowest_w, highest_w = limits_w
        low_w = min(max(min(expected_w, 0) - _MARGIN_W, lowest_w), highest_w)
        high_w = min(max(expected_w + _MARGIN_W, lowest_w), highest_w)
        steps = [Step(low_w - lowest_w, min(price // 2, price)), Step(high_w - low_w, price)]
        if may_import_more:
            steps.append(Step(highest_w - high_w, max(price, self._dearest_price)))
        return Offer(f"absent regions at {bus}", bus, lowest_w, tuple(step for step in steps if step.width_w))


def _without_reserve(day: RegionDay) -> RegionDay:
    zeros = (0,) * day.assets.count
    reserves = day.reserves and replace(
        day.reserves, requirements=tuple(replace(reserve, required_w=zeros) for reserve in day.reserves.requirements)
    )
    return replace(day, reserve_w=zeros, reserves=reserves, ahead=day.ahead and _without_reserve(day.ahead))
