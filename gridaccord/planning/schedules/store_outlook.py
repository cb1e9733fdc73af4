"""Gives the look-ahead of stores the offers and the networks of a case, with or without a day-ahead stage."""

from __future__ import annotations

from bisect import bisect_right
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from itertools import accumulate, pairwise, product, tee
from typing import Any, NamedTuple

import numpy as np

from actors.fleet.bidders import as_output
from actors.fleet.plan import MILLION, PlannedStore, Target
from actors.fleet.previews import Previews
from actors.fleet.storage import UNITS_PER_WH, expected_powers_w, stored_after
from actors.fleet.store_offers import ROUNDING_W, offer_from_target
from coordinator.interval.statements.schedules import Curve
from coordinator.market.offers import MICRO, MarketRules, Offer, OfferBook, Step, tabulate
from coordinator.scheduling.bands import Band, within
from coordinator.scheduling.model import Store, Worth
from coordinator.scheduling.programs.clearings import PlannedClearing
from coordinator.scheduling.programs.look_ahead import OUTAGE_DOUBT, LookAhead
from coordinator.scheduling.programs.periods import Period
from gridaccord.planning.schedules.inputs import SECONDS_PER_DAY
from gridaccord.planning.schedules.planning import DayPlans
from gridaccord.planning.schedules.stores import ending_at, energy_per_recorded, record_of, recorded_worth
from gridaccord.planning.storage_plans.outlook import Excerpt, Guide, MixedInterval, Optimum, Outlook, SpreadsOf
from gridaccord.scenario.cases import SECONDS_PER_HOUR, MarketInterval
from gridaccord.scenario.forecast import Forecast, local_prices
from gridaccord.scenario.horizon import gaps
from gridaccord.scenario.shares import Responding
from gridaccord.scenario.store_sites import StoreSite, followers, store_limits
from gridaccord_base.copies import SharedByCopies
from topology.dc import DcNetwork
from topology.grid import Grid
from topology.varying import Values, of_network, varied_grid

Powers = Mapping[tuple[int, str], int]
"""The power in W by the number of the interval and the name of the store."""
Levels = Mapping[int, Mapping[str, int]]
"""The energy in Wh by the time in seconds and the name of the store."""
WaterValues = Mapping[int, Mapping[str, float]]
"""The value of a stored MWh, in the same form. Price takers have none."""
Excerpts = Mapping[int, Excerpt]
"""The plan of the stores from a time in seconds up to the next fixed levels."""
_FEW = 100
_LARGE_WH = MILLION
"""A plan must fit into a transaction. So it has small stores, such as those of homes, only among the largest few."""


def _is_same(offer: Curve, other: Curve) -> bool:
    """Return whether two offers have the same power at each price, in whatever steps."""
    widths_w = Counter[int]()
    for sign, curve in ((1, offer), (-1, other)):
        for width_w, price in curve.steps:
            widths_w[price] += sign * width_w
    return offer.fixed_w == other.fixed_w and not any(widths_w.values())


def _added(honest: Curve, asked: Curve, rules: MarketRules) -> set[int | None]:
    """Return the amounts that an offer adds to the honest prices. None stands for another range of power."""
    if abs(honest.fixed_w - asked.fixed_w) + abs(honest.highest_w - asked.highest_w) > ROUNDING_W:
        return {None}
    ends_w = [*accumulate(width_w for width_w, _ in asked.steps)]
    added: set[int | None] = set()
    for end_w, (width_w, price) in zip(accumulate(width_w for width_w, _ in honest.steps), honest.steps, strict=True):
        if width_w > 4 * ROUNDING_W:
            new_price = asked.steps[bisect_right(ends_w, end_w - width_w // 2)][1]
            # The cap and the floor may have cut off a part of the amount.
            added |= {new_price - price} if rules.capped(new_price, 1) == new_price else set()
    return added


def _largest(stores: Iterable[PlannedStore]) -> set[str]:
    """Return the names of those stores that fit into a plan."""
    ranked = sorted(stores, key=lambda store: -store.capacity_wh)
    return {store.name for rank, store in enumerate(ranked) if rank < _FEW or store.capacity_wh >= _LARGE_WH}


class _Steered(NamedTuple):
    """What a store's strategy sells at the planned price, its level afterwards, and its whole offer."""

    power_w: int
    level: int
    offer: Curve


class Revision(NamedTuple):
    """From the interval `first` on, stores plan anew from their real levels. They keep their earlier `targets`."""

    first: int
    levels_wh: Mapping[str, int]
    targets: Mapping[str, Sequence[Target]]
    original: StoreOutlook


@dataclass(frozen=True)
class StoreOutlook(SharedByCopies):
    """What the stores at `sites` expect in some intervals. `book_of` returns the offers of all other resources.

    The stores named in `refilled` are to end with their first energy. If the intervals have gaps, all are.
    With `plans`, stores keep near these, and `unplanned` is the outlook from which the plans were made.
    Stores are to reach `levels_wh`, and go on from exactly these levels. `seam_values` has the water values there,
    and at the ends of a cycle. Between these levels, stores follow the `excerpts` of a longer plan, or plan themselves.

    The day-ahead stage takes the power of a store as given if its strategy changes its offers in the `previews`, if it
    plans for the prices of a rule (`spreads_of`), or if it has planned in another market, that of the `leader`.
    It does not see the stores at `feeder_sites` at all.
    A `mixed_plan` has planned the stores of many feeders together with the units, so the `plans` change no target.
    """

    grid: Grid
    intervals: Sequence[MarketInterval]
    sites: Sequence[StoreSite]
    book_of: Callable[[int], OfferBook]
    network_of: Callable[[Grid], DcNetwork]
    rules: MarketRules
    refilled: frozenset[str] = frozenset()
    plans: DayPlans | None = None
    unplanned: StoreOutlook | None = None
    levels_wh: Levels = field(default_factory=dict)
    seam_values: WaterValues = field(default_factory=dict)
    excerpts: Excerpts = field(default_factory=dict)
    is_exact: bool = False
    is_certain: bool = False
    previews: Previews | None = None
    revision: Revision | None = None
    leader: StoreOutlook | None = None
    spreads_of: SpreadsOf | None = None
    feeder_sites: frozenset[str] = frozenset()
    optimum: Optimum | None = None
    mixed_plan: Callable[[range, Sequence[StoreSite], Mapping[str, Any]], Excerpt] | None = None
    responding: Callable[[int], Responding] = field(default=lambda number: Responding(), kw_only=True)
    """Returns the shares in the pick-up of lost power, so that stores plan with the limits of the market."""
    _last_shared: list[tuple[DcNetwork, DcNetwork]] = field(default_factory=list, init=False)
    _steered_paths: dict[str, list[_Steered]] = field(default_factory=dict, init=False)
    _last_network: list[tuple[Values, DcNetwork]] = field(default_factory=list, init=False)

    @cached_property
    def followers(self) -> list[StoreSite]:
        return followers(self.sites)

    def target(self, name: str, number: int) -> Target:
        """Return what is planned for a store in an interval. Raises SolverError."""
        if self.leader:
            return self.leader.target(name, number)
        if self.revision and number < self.revision.first:
            return self.revision.targets[name][number]
        return self._outlook_at(number).target(self._columns[name], number)

    def clearing(self, number: int) -> PlannedClearing | None:
        """Return the clearing of an interval, if the plan of the stores has found it. Raises SolverError."""
        return self._outlook_at(number).clearing(number) if self.is_certain and self.followers else None

    def mixed(self, numbers: range) -> list[MixedInterval]:
        """Return what the `mixed_plan` has decided for these intervals, or nothing unless it has decided all."""
        found = [self._outlook_at(number).mixed(number) for number in numbers if self.mixed_plan]
        return [*filter(None, found)] if all(found) else []

    def revised(self, first: int, levels: Mapping[str, int]) -> Revision:
        """Return what a new plan from an interval on keeps of this one. `levels` has the real energy in each store."""
        targets = {}
        for name in () if self.leader else self._columns:
            kept = self.revision.targets[name][:first] if self.revision else ()
            targets[name] = [*kept, *(self.target(name, number) for number in range(len(kept), first))]
        stores = (site.store for site in self.followers)
        levels_wh = {one.name: min(max(levels[one.name], 0) // UNITS_PER_WH, one.capacity_wh) for one in stores}
        return Revision(first, levels_wh, targets, self.revision.original if self.revision else self)

    def expects(self, previews: Previews, first: int) -> bool:
        """Return whether the stores' strategies make the offers that this plan expects, from an interval on."""
        return all(
            _is_same(previews.offer(*question), self._expected_offer(*question))
            for site in self.followers
            if site.store.name in previews
            for question in self._questions(site.store, first)
        )

    def _expected_offer(self, name: str, number: int, honest: Curve) -> Curve:
        return self.previews.offer(name, number, honest) if self.previews and name in self._changed else honest

    def _questions(self, store: PlannedStore, first: int) -> Iterator[tuple[str, int, Curve]]:
        """Yield a store's honest offers in the two days from an interval on, if it keeps to its plan."""
        level = 0
        for number in range(first, len(self.intervals))[: 2 * SECONDS_PER_DAY // self.intervals[0].duration_s or 1]:
            level = self._level_before(store, number, self.target(store.name, max(number - 1, 0)).level)
            yield store.name, number, self._honest_offer(store, number, level)

    def _honest_offer(self, store: PlannedStore, number: int, level: int) -> Curve:
        target = self.target(store.name, number)
        return offer_from_target(store, number, target, level, self.intervals[0].duration_s, self.rules)

    def _level_before(self, store: PlannedStore, number: int, reached: int) -> int:
        """Return the level with which an interval begins: the one that the store has reached, unless it is fixed."""
        is_fixed = number == self._first or number in self._ends
        return self._begun(store, number).stored_wh * UNITS_PER_WH if is_fixed else reached

    @property
    def _first(self) -> int:
        return self.revision.first if self.revision else 0

    @cached_property
    def _changed(self) -> set[str]:
        """The stores whose strategies change their offers."""
        previews = self.previews
        return {
            site.store.name
            for site in self.followers
            if previews and site.store.name in previews
            if not all(_is_same(previews.offer(*asked), asked[2]) for asked in self._questions(site.store, self._first))
        }

    @cached_property
    def mark_ups(self) -> dict[str, int]:
        """The stores whose strategies add one amount to all their prices. A plan counts that amount as a cost."""

        def added_to(name: str, number: int, honest: Curve) -> set[int | None]:
            return _added(honest, self._expected_offer(name, number, honest), self.rules)

        found = {}
        for store in (site.store for site in self.followers if site.store.name in self._changed):
            questions = [*self._questions(store, self._first)]
            amounts = {added for asked in questions for added in added_to(*asked)}
            if len(amounts) == 1:
                # If all honest prices are equal, a factor looks like an amount. Other prices tell them apart.
                _, number, honest = questions[0]
                dearer = (Step(width_w, self.rules.capped(price + MICRO)) for width_w, price in honest.steps)
                amounts |= added_to(store.name, number, replace(honest, steps=tuple(dearer)))
            if len(amounts) == 1 and (added := amounts.pop()) is not None:
                found[store.name] = added
        return found

    @cached_property
    def steered(self) -> set[str]:
        """The stores whose strategies decide their powers."""
        return self._changed - self.mark_ups.keys()

    @property
    def is_steered(self) -> bool:
        """Whether the positions of some stores follow from their strategies, and not from their plans."""
        return bool(self.steered)

    def _steered_in(self, store: PlannedStore, number: int) -> _Steered:
        path = self._steered_paths.setdefault(store.name, [])
        for step in range(self._first + len(path), number + 1):
            level = self._level_before(store, step, path[-1].level if path else 0)
            offer = self._expected_offer(store.name, step, self._honest_offer(store, step, level))
            price = self.target(store.name, step).price_micro_per_mwh
            power_w = offer.fixed_w + sum(width_w for width_w, asked in offer.steps if asked < price)
            level = stored_after(store, step, level, power_w, self.intervals[0].duration_s)
            path.append(_Steered(power_w, level, offer))
        return path[number - self._first]

    def targets(self) -> dict[str, list[Target]]:
        """Return the targets of each store in all intervals. Raises SolverError."""
        return {name: [self.target(name, number) for number in range(len(self.intervals))] for name in self._columns}

    def terminal_values(self, stop: int) -> dict[str, Worth]:
        """Return the value of each store's energy to a plan that ends before the interval `stop`."""
        return dict(zip(self._columns, self._outlook_at(stop - 1).terminal_values(stop), strict=True))

    def within_stretch(self, numbers: range) -> range:
        """Return the first of these intervals, up to a gap or to fixed levels."""
        return range(numbers.start, min(numbers.stop, self._outlook_at(numbers.start).numbers.stop))

    def excess_cost(self, start_s: int, end_s: int) -> float:
        """Return how much more the plans between two seams can cost than the best ones. Raises SolverError."""
        outlooks = self._outlooks if self.followers else ()
        return sum(at.excess_cost() for at in outlooks if start_s <= self.intervals[at.numbers.start].start_s < end_s)

    def states_around(self, seams: Sequence[tuple[range, range]]) -> tuple[Levels, WaterValues]:
        """Return the expected levels and values before, between and after each pair of days, and the first levels.

        The intervals must have no gap. Raises SolverError.
        """
        first = self.intervals[0]
        numbers = {0, *(number for before, after in seams for number in (before.start, after.start, after.stop))}
        levels_wh: dict[int, dict[str, int]] = {number: {} for number in sorted(numbers)}
        levels_wh[0] = {site.store.name: site.store.stored_wh for site in self.followers}
        values = {}
        for number, state in self._outlooks[0].states_around(seams).items() if self.followers else ():
            time_s = first.start_s + number * first.duration_s
            levels_wh[number] = dict(zip(self._columns, state.levels_wh, strict=True))
            values[time_s] = dict(zip(self._columns, state.values_per_mwh, strict=True))
        for store in (site.store for site in self._price_takers):
            levels = [store.stored_wh * UNITS_PER_WH]
            for number, power_w in enumerate(self._price_takers_w[store.name]):
                levels.append(stored_after(store, number, levels[-1], power_w, first.duration_s))
            for number in numbers:
                levels_wh[number][store.name] = max(levels[number], 0) // UNITS_PER_WH
        return {first.start_s + number * first.duration_s: by_name for number, by_name in levels_wh.items()}, values

    def excerpts_of(self, stretches: Iterable[range]) -> Excerpts:
        """Return the plan behind `states_around` in each stretch, if it covers all days. Raises SolverError."""
        plans = ((numbers, self._outlooks[0].excerpt(numbers)) for numbers in stretches if numbers and self.followers)
        return {self.intervals[numbers.start].start_s: excerpt for numbers, excerpt in plans if excerpt}

    def recorded_values(self, stop: int, day_stop: int | None = None, weight: float = 1.0) -> dict[str, Worth]:
        """Return the `terminal_values` for the day-ahead stage, with the water values before `day_stop`."""
        values: dict[str, Worth] = {}
        if not self._recordable:
            return values
        for site, (name, worth) in zip(self.followers, self.terminal_values(stop).items(), strict=True):
            # After the last day, energy has a value only if the store must keep some.
            is_worthless = day_stop in self._ends and day_stop == stop and worth == Worth()
            price = self.target(name, day_stop - 1).value_micro_per_mwh if day_stop and not is_worthless else 0
            values[name] = recorded_worth(site.store, worth, price, weight)
        return values

    def water_value(self, name: str, stop: int) -> int:
        """Return the marginal value of a store's energy before the interval `stop`, in micro-units per MWh."""
        is_end = stop in self._ends and self.intervals[stop - 1].end_s not in self.levels_wh
        return 0 if is_end else self.target(name, stop - 1).value_micro_per_mwh

    def number_after_cut(self, time_s: int) -> int | None:
        """Return the number of the interval that begins at a time, if another one ends then."""
        number = bisect_right(self.intervals, time_s, key=lambda timed: timed.start_s) - 1
        return number if number > 0 and self.intervals[number - 1].end_s == time_s else None

    def traded_values(self, time_s: int) -> dict[str, float]:
        """Return the weighted value of a recorded MWh at a cut or at the end of a cycle, by the name of the store."""
        values = self.seam_values.get(time_s, {})
        if not values and (stop := self.number_after_cut(time_s)):
            values = {name: self.water_value(name, stop) / MILLION for name in self._recordable}
        near = self.intervals[self.number_after_cut(time_s) or 0]
        weight = near.hours * SECONDS_PER_HOUR / near.duration_s
        stores = (site.store for site in self.followers if site.store.name in values)
        return {store.name: values[store.name] * weight * energy_per_recorded(store) for store in stores}

    def records(self, numbers: range) -> list[tuple[Store, str]]:
        """Return the stores that the day-ahead stage plans in these intervals, each with its bus."""
        duration_s = self.intervals[0].duration_s
        sites = (site for site in self.followers if site.store.name in self._recordable)
        final_wh = self.levels_wh.get(self.intervals[numbers[-1]].end_s, {})
        records = []
        for site in sites:
            record = record_of(self._begun(site.store, numbers.start), numbers, duration_s)
            records.append((ending_at(record, site.store, final_wh.get(record.name, 0)), site.bus))
        return records

    def _begun(self, store: PlannedStore, number: int) -> PlannedStore:
        """Return the store with the level that is fixed before an interval, if there is one."""
        if self.revision and number == self.revision.first and store.name in self.revision.levels_wh:
            return replace(store, stored_wh=self.revision.levels_wh[store.name])
        levels_wh = self.levels_wh.get(self.intervals[number].start_s)
        return replace(store, stored_wh=levels_wh[store.name]) if levels_wh else store

    def revised_powers(self, numbers: range, known: StoreOutlook, levels: Mapping[str, int]) -> Powers:
        """Return new powers for the `bids` in some intervals, from the real levels and the forecast of `known`."""
        if self._columns.keys() <= self._recordable:
            return {}
        numbers = self.within_stretch(numbers)
        periods = [self.period(number, known.intervals[number], known.book_of(number)) for number in numbers]
        limits = store_limits([site.store for site in self.followers], numbers)
        initial_wh = np.array([max(levels[name], 0) / UNITS_PER_WH for name in self._columns])
        terminal = list(self.terminal_values(numbers.stop).values())
        doubt = OUTAGE_DOUBT if known.intervals[numbers[-1]] != self.intervals[numbers[-1]] else 0.0
        power_w = (
            LookAhead(periods, self.followers, limits, initial_wh, terminal, self.rules, doubt=doubt).plan().power_w
        )
        return dict(zip(product(numbers, self._columns), map(round, power_w.ravel().tolist()), strict=True))

    def bids(self, number: int, revised_w: Powers) -> list[Offer]:
        """Return what the stage expects of the other stores."""
        others = (site for site in self.sites if site.store.name not in self._recordable)
        return [
            self._bid(at, number, revised_w)
            for at in others
            if at.store.physics or at.store.expected_micro_per_mwh is not None
        ]

    def anchors(self, numbers: range, *, of_all: bool) -> list[tuple[str, tuple[int, ...]]]:
        """Return the bus and the expected prices of all stores, or of those whose fixed `bids` set no price."""

        def expected(store: PlannedStore, number: int) -> int:
            asked = self._steered_in(store, number).offer.anchor_micro_per_mwh if store.name in self.steered else None
            return self.target(store.name, number).price_micro_per_mwh if asked is None else asked

        seen = (site for site in self.followers if site.bus not in self.feeder_sites)
        sites = (site for site in seen if of_all or site.store.name not in self._recordable)
        return [(site.bus, tuple(expected(site.store, number) for number in numbers)) for site in sites]

    @cached_property
    def _recordable(self) -> set[str]:
        """The stores that plans move. No strategy, other pricing rule or feeder's answer decides their power."""
        sites = () if self.leader or self.spreads_of or self.mixed_plan else self.followers
        seen = (site.store for site in sites if site.bus not in self.feeder_sites)
        return _largest(store for store in seen if store.name not in self.steered)

    def _bid(self, site: StoreSite, number: int, revised_w: Powers) -> Offer:
        """Return the expected power of a store as an offer. Only solar power and a strategy's changes have prices."""
        store = site.store
        if store.is_price_taker:
            power_w = self._price_takers_w[store.name][number]
        elif store.name in self.steered:
            power_w, _, offer = self._steered_in(store, number)
            output = as_output(offer.anchored_at(None))
            planned_w = min(max(self.target(store.name, number).power_w, output.min_w), output.max_w)
            if abs(power_w - planned_w) > ROUNDING_W:
                # Leaving the plan moves the price, so the store leaves it only as far as its own offer says.
                change = within(output, Band(*sorted((power_w, planned_w))))
                fuel_micro_per_h = (store.fuel_micro_per_mwh or 0) * change.min_w // MILLION
                return replace(change, min_cost_micro_per_h=fuel_micro_per_h).offer(store.name, site.bus)
        elif (number, store.name) in revised_w:
            power_w = revised_w[number, store.name]
        else:
            power_w = self.target(store.name, number).power_w
        solar_w = min(store.limits_in(number).solar_w, max(power_w, 0))
        fuel_micro_per_h = (store.fuel_micro_per_mwh or 0) * power_w // MILLION
        return Offer(store.name, site.bus, power_w - solar_w, (Step(solar_w, 0),) if solar_w else (), fuel_micro_per_h)

    def period(
        self,
        number: int,
        interval: MarketInterval | None = None,
        book: OfferBook | None = None,
        responding: Responding | None = None,
    ) -> Period:
        """Return an interval with the expected power of price takers. Newer knowledge may replace its parts."""
        interval = interval or self.intervals[number]
        book = book or self.book_of(number)
        network = self._shared_network(interval, book, responding or self.responding(number))
        if self._price_takers:
            buses = [self.grid.site_position[site.bus] for site in self._price_takers]
            power_w = np.zeros_like(book.injection_w)
            np.add.at(power_w, buses, [*self.price_takers_w(number).values()])
            taken_w = np.maximum(-power_w, 0)
            book = replace(
                book,
                injection_w=book.injection_w + np.maximum(power_w, 0),
                withdrawal_w=book.withdrawal_w + taken_w,
                sheddable_w=book.sheddable_w + taken_w,
            )
        steps = tabulate(book, self.rules).steps
        return Period(network, steps, interval.duration_s / SECONDS_PER_HOUR, interval.hours)

    @cached_property
    def forecast(self) -> Forecast:
        """The prices that price takers expect at their buses: those of a market without stores."""
        if self.revision:
            return self.revision.original.forecast
        buses = dict.fromkeys(site.bus for site in self._price_takers)
        numbers = range(len(self.intervals))
        books, same_books = tee(map(self.book_of, numbers))
        networks = map(self._shared_network, self.intervals, same_books, map(self.responding, numbers))
        return local_prices(networks, books, buses, self.rules)

    def price_takers_w(self, number: int) -> dict[str, int]:
        """Return the expected power of each store that plans alone."""
        return {name: powers_w[number] for name, powers_w in self._price_takers_w.items()}

    @cached_property
    def _price_takers(self) -> list[StoreSite]:
        return [site for site in self.sites if site.store.is_price_taker]

    @cached_property
    def _price_takers_w(self) -> Mapping[str, Sequence[int]]:
        if self.revision:
            return self.revision.original._price_takers_w
        duration_s = self.intervals[0].duration_s
        return {
            site.store.name: expected_powers_w(self._begun(site.store, 0), self.forecast[site.bus], duration_s)
            for site in self._price_takers
        }

    @cached_property
    def _columns(self) -> dict[str, int]:
        return {site.store.name: column for column, site in enumerate(self.followers)}

    @cached_property
    def _ends(self) -> list[int]:
        """The number after each stretch of intervals without a gap or fixed levels."""
        fixed = (number for number, timed in enumerate(self.intervals) if number and timed.start_s in self.levels_wh)
        return sorted({*gaps(self.intervals), *fixed, len(self.intervals)})

    @cached_property
    def _outlooks(self) -> list[Outlook]:
        return [self._outlook_of(range(*ends)) for ends in pairwise([0, *self._ends])]

    def _outlook_of(self, numbers: range) -> Outlook:
        refilled = self._columns if len(self._ends) > 1 and not self.levels_wh else self.refilled
        first_wh = {site.store.name: site.store.stored_wh for site in self.followers if site.store.name in refilled}
        final_wh = self.levels_wh.get(self.intervals[numbers[-1]].end_s, first_wh)
        earlier = None
        if self.revision and self.revision.first in numbers:
            earlier = self.revision.original._outlook_at(self.revision.first)
            numbers = range(self.revision.first, numbers.stop)
        sites = [replace(site, store=self._begun(site.store, numbers.start)) for site in self.followers]
        guide = None if self.plans is None else self._guide
        ends: dict[str, Any] = {
            "final_wh": final_wh,
            "first_values": self.seam_values.get(self.intervals[numbers.start].start_s, {}),
            "final_values": self.seam_values.get(self.intervals[numbers[-1]].end_s, {}),
            "is_undivided": not self.levels_wh,
        }
        excerpt = self.excerpts.get(self.intervals[numbers.start].start_s)
        if self.mixed_plan and not excerpt:
            before = self.unplanned._outlook_at(numbers.start) if self.unplanned and not self.revision else None
            excerpt = before.excerpt(numbers) if before else self.mixed_plan(numbers, sites, ends)
        return Outlook(
            numbers,
            self.intervals[0].duration_s,
            self.period,
            sites,
            self.rules,
            guide,
            earlier=earlier,
            spreads_of=self.spreads_of,
            excerpt=excerpt,
            is_exact=self.is_exact,
            is_certain=self.is_certain,
            optimum=self.optimum,
            **ends,
        )

    def _outlook_at(self, number: int) -> Outlook:
        return self._outlooks[bisect_right(self._ends, number)]

    def _guide(self, first: int) -> Guide:
        assert self.plans is not None
        assert self.unplanned is not None
        day = self.plans.place(self.intervals[first].start_s)[0]
        numbers = range(first, first + len(day.intervals))
        powers_w = [
            [output.min_w for output in day.outputs[name]]
            if name in day.outputs
            else [self.unplanned.target(name, number).power_w for number in numbers]
            for name in self._columns
        ]
        values = [self.unplanned.water_value(name, numbers.stop) for name in self._columns]
        prices = [day.planned_prices(name) if name in day.outputs else () for name in self._columns]
        if not all(prices):
            return Guide(powers_w, values)
        return Guide(powers_w, values, prices, [self.unplanned.mark_ups.get(name, 0) for name in self._columns])

    def _shared_network(self, interval: MarketInterval, book: OfferBook, responding: Responding) -> DcNetwork:
        """Return the network with its responders. It is the same object until they or the series change."""
        plain = self._network(interval)
        network = responding.network(plain, book, self.rules)
        if not any(last is plain and shared.shares == network.shares for last, shared in self._last_shared):
            self._last_shared[:] = [(plain, network)]
        return self._last_shared[0][1]

    def _network(self, interval: MarketInterval) -> DcNetwork:
        values = of_network(interval.changes)
        if not self._last_network or self._last_network[0][0] != values:
            self._last_network[:] = [(values, self.network_of(varied_grid(self.grid, values)))]
        return self._last_network[0][1]
