"""What a plan knows about the time after its day: the next hours, and the value of what stores have left after them.

That value is the most that the energy can save in all later intervals. These are cleared with several powers of the
stores, so a large reservoir knows that it lowers the price.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from itertools import pairwise

from actors.fleet.plan import PlannedStore
from actors.fleet.storage import UNITS_PER_WH, Segment, Trade, Value, value_before
from coordinator.commitment.disclosure import RegionDay
from coordinator.commitment.horizon import lasting_store, lasting_unit
from coordinator.commitment.model import Assets, Worth
from coordinator.market.offers import MarketRules, Offer, OfferBook, build_book
from gridaccord.scenario.case_plan import case_intervals
from gridaccord.scenario.cases import SECONDS_PER_HOUR, MarketInterval
from gridaccord.scenario.day_ahead.inputs import days
from gridaccord.scenario.forecast import local_prices
from gridaccord.scenario.grid_changes import networks_of
from gridaccord.scenario.stores import CaseStore
from topology.dc import DcNetwork
from topology.grid import Case, Grid
from topology.units import watts

_PARTS = (*pairwise((0, 1 / 16, 1 / 4, 1 / 2, 3 / 4, 1)),)
"""The parts of a store's power that each get a price."""
_STEPS_MAX = 128
_CYCLES, _WEEK_S = 10, 7 * 24 * SECONDS_PER_HOUR
"""A store's value hardly depends on what comes after a week, if it could fill and empty this often until then."""


def hours_after(intervals: Sequence[MarketInterval], day: range, hours: int) -> range:
    """Return the intervals that follow a day without a gap, and begin within these hours and within the next day."""
    end_s, last = intervals[day[-1]].end_s, day.stop
    while last < len(intervals) and intervals[last].start_s < end_s + hours * SECONDS_PER_HOUR:
        last += 1
    if last == day.stop or intervals[day.stop].start_s != end_s:
        return range(day.stop, day.stop)
    return range(day.stop, day.stop + len(days(intervals[day.stop : last])[0]))


def with_refilled_stores(assets: Assets) -> Assets:
    """Return assets whose stores end the day with their first energy or more, as they do before protocol version 3."""
    stores = (replace(one, final_wh=max(one.final_wh, one.initial_wh)) for one in assets.stores)
    return replace(assets, stores=tuple(stores))


def looking_ahead(day: RegionDay, ahead: RegionDay | None, worth_of: Mapping[str, Worth]) -> RegionDay:
    """Return a day with a look-ahead, and with the value of what each of its stores has left after that.

    A unit or store that `ahead` lacks stays as it is at the end of the day. A store without a value is to end with its
    first energy.
    """
    assets = day.assets
    if ahead is not None:
        unit_of = {one.name: one for one in ahead.assets.units}
        store_of = {one.name: one for one in ahead.assets.stores}
        units = tuple(unit_of.get(one.name) or lasting_unit(one) for one in assets.units)
        stores = tuple(store_of.get(one.name) or lasting_store(one, ahead.assets.count) for one in assets.stores)
        ahead = replace(ahead, assets=replace(ahead.assets, units=units, stores=stores))
    own = {store.name: worth_of.get(store.name, Worth(store.initial_wh)) for store in assets.stores}
    return replace(day, ahead=ahead, worth_of=own)


@dataclass(frozen=True)
class StoredEnergy:
    """The value of the energy in the stores of a case. `offers` returns those of the interval with a number.

    What is left after the last interval is worth nothing. If time `goes_on` after it, or if the intervals have gaps,
    each store is to end with its first energy instead. `horizons` has the end of each plan's look-ahead.
    """

    case: Case
    intervals: Sequence[MarketInterval]
    horizons: Sequence[int]
    offers: Callable[[int], Sequence[Offer]]
    network_of: Callable[[Grid], DcNetwork]
    rules: MarketRules
    goes_on: bool = False

    def before(self, number: int) -> dict[str, Worth]:
        """Return the value in each store, by the name of its resource, as an interval among `horizons` begins."""
        return {name: own[number] for name, own in self._worths.items()}

    @cached_property
    def _worths(self) -> dict[str, dict[int, Worth]]:
        intervals, changes = self.intervals, [one.changes for one in self.intervals]
        stores = [CaseStore.of(row, changes).planned(case_intervals(intervals)) for row in self.case.stores]
        if not stores:
            return {}
        gaps = {
            number for number in range(1, len(intervals)) if intervals[number - 1].end_s != intervals[number].start_s
        }
        end = max(map(self._foreseen, stores)) if self.goes_on else len(intervals)
        numbers, wanted = range(min(self.horizons), end), set(self.horizons)
        prices, found = self._prices(stores, numbers), {}
        for row, store in zip(self.case.stores, stores, strict=True):
            final_wh = min(watts(row.initial_mwh), store.capacity_wh) if gaps or self.goes_on else 0
            final_wh = max(final_wh, store.limits_in(end - 1).least_wh)
            at_end = Value(final_wh * UNITS_PER_WH, (Segment(store.capacity_wh * UNITS_PER_WH, 0),))
            value, own = at_end, {end: _worth(at_end)}
            for number, at_powers in zip(reversed(numbers), reversed(prices[row.bus]), strict=True):
                trade = _trade(store, number, at_powers)
                value = _coarse(value_before(store, number, value, trade, intervals[0].duration_s))
                value = at_end if number in gaps else value
                own |= {number: _worth(value)} if number in wanted else {}
            found[store.name] = own
        return found

    def _foreseen(self, store: PlannedStore) -> int:
        """Return the number of the first interval that is too late to matter for a store."""
        first, charged_ws, discharged_ws = max(self.horizons), 0, 0
        for number, one in enumerate(self.intervals[first:], first):
            has_cycled = min(charged_ws, discharged_ws) >= _CYCLES * store.capacity_wh * SECONDS_PER_HOUR
            if has_cycled and one.start_s >= self.intervals[first].start_s + _WEEK_S:
                return number
            charged_ws += store.limits_in(number).charge_w * one.duration_s
            discharged_ws += store.limits_in(number).discharge_w * one.duration_s
        return len(self.intervals)

    def _prices(self, stores: Sequence[PlannedStore], numbers: range) -> dict[str, list[Sequence[int]]]:
        """Return for each bus and interval the prices while all stores charge, and then discharge, in each part."""
        networks = [*networks_of(self.case.grid, self.intervals[numbers.start : numbers.stop], self.network_of)]
        books = (book for pair in zip(numbers, networks, strict=True) for book in self._books(stores, *pair))
        buses, count = dict.fromkeys(row.bus for row in self.case.stores), 2 * len(_PARTS)
        repeated = (network for network in networks for _ in range(count))
        found = local_prices(repeated, books, buses, self.rules) if numbers else {}
        return {bus: [found[bus][at * count : (at + 1) * count] for at in range(len(numbers))] for bus in buses}

    def _books(self, stores: Sequence[PlannedStore], number: int, network: DcNetwork) -> Iterator[OfferBook]:
        offers, limits = self.offers(number), [store.limits_in(number) for store in stores]
        position = {site: place for place, site in enumerate(network.site_ids)}
        for powers_w in ([-one.charge_w for one in limits], [one.discharge_w for one in limits]):
            for low, high in _PARTS:
                own = zip(stores, self.case.stores, powers_w, strict=True)
                fixed = (Offer(store.name, row.bus, round(w * (low + high) / 2), ()) for store, row, w in own)
                yield build_book([*offers, *fixed], {}, position, self.rules)


def _trade(store: PlannedStore, number: int, prices: Sequence[int]) -> Trade:
    def parts(power_w: int, own: Iterable[int]) -> list[tuple[int, int]]:
        widths_w = (round(high * power_w) - round(low * power_w) for low, high in _PARTS)
        return [*zip(widths_w, map(store.charging_price, own), strict=False)]

    limits = store.limits_in(number)
    return Trade(parts(limits.charge_w, prices), parts(limits.discharge_w, prices[len(_PARTS) :]))


def _coarse(value: Value) -> Value:
    """Return a value with few segments. Those whose merging changes it least are merged."""
    segments = list(value.segments)
    while len(segments) > _STEPS_MAX:
        errors = [min(one.length, two.length) * (one.value_micro - two.value_micro) for one, two in pairwise(segments)]
        one, two = segments[(place := errors.index(min(errors))) : place + 2]
        length = one.length + two.length
        segments[place : place + 2] = [
            Segment(length, (one.length * one.value_micro + two.length * two.value_micro) // length)
        ]
    return Value(value.least, tuple(segments))


def _worth(value: Value) -> Worth:
    steps = ((high // UNITS_PER_WH - low // UNITS_PER_WH, price) for low, high, price in value.spans if price)
    return Worth(value.least // UNITS_PER_WH, tuple(step for step in steps if step[0]))
