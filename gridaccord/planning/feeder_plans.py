"""Plans the stores of many feeders day by day, from their answers to the prices at their heads.

One look-ahead over the whole grid grows much faster than the number of feeders with voltages or losses. Here, each
feeder solves only its own grid, and `feeder_mix` finds the prices at which all answers fit the market above them.
The stores at a bus above the feeders answer too, as a feeder without lines.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from typing import Any

from actors.fleet.plan import MILLION, Target
from actors.fleet.storage import UNITS_PER_WH, lowest_levels
from coordinator.market.offers import Offer, Step, build_book
from coordinator.scheduling.bands import continued
from coordinator.scheduling.disclosure import RegionDay, own_plan
from coordinator.scheduling.feeder_mix import HeadPrices, Mix, SketchedFeeder, mixed_day
from coordinator.scheduling.model import Assets, Plan, Worth
from coordinator.scheduling.outcome import checked_day
from coordinator.scheduling.programs.feeder_answers import Answer
from gridaccord.planning.feeder_workers import expect_feeders, for_each_feeder
from gridaccord.planning.market_model import Expectation, ScenarioMarket
from gridaccord.planning.market_stages import DayPlanner
from gridaccord.planning.schedules.joined_feeders import with_parents
from gridaccord.planning.storage_plans.feeder import FeederDay, FeederHorizon, lone_bus
from gridaccord.planning.storage_plans.outlook import Excerpt, MixedInterval
from gridaccord.scenario.cases import SECONDS_PER_HOUR
from gridaccord.scenario.forecast import Forecast, local_prices
from gridaccord.scenario.horizon import networks_of
from gridaccord.scenario.store_sites import StoreSite
from gridaccord_base.grouping import grouped
from topology.bidding_feeders import BiddingFeeder
from topology.dc import DcNetwork
from topology.grid import feeder_resource

_LEAST_FEEDERS = 10
"""For fewer feeders, one program is quicker."""
_MOST_FEEDER_INTERVALS = 200_000
"""The networks and offers of all feeders in all intervals must fit into memory."""


def with_planned_feeder_stores(market: ScenarioMarket) -> ScenarioMarket:
    """Return the market in which the feeders with stores answer prices, or else are regions of the one plan."""
    planning = (site for site in market.parameters.stores if not site.store.is_price_taker)
    regions = {market.region_of_site[site.bus] for site in planning}
    if _can_answer(market, regions):
        return market.expecting(mixed_plan=_mixed_plan)
    joined = with_parents({*market.joined_feeders, *regions}, market.bidding_feeders)
    if not market.planning.is_committed or joined == market.joined_feeders:
        return market
    return replace(market, joined_feeders=joined, ahead=market.ahead and replace(market.ahead, joined_feeders=joined))


def _can_answer(market: ScenarioMarket, regions: Collection[str]) -> bool:
    """Return whether the feeders among the `regions` are too many for one program, and all stores can answer."""
    grid = market.case.grid
    count = sum(feeder.name in regions for feeder in market.bidding_feeders)
    if count < _LEAST_FEEDERS or not (grid.voltage or grid.losses):
        return False
    upper = market.upper
    if market.ahead or market.case.budgets or len(upper.heads) < len(upper.feeders):
        return False
    # A store that answers for its bus alone would keep no margin to the limits of a feeder around it.
    with_voltages = {bus for circuit in market.network_of(grid).feeders for bus in circuit.bus_ids[1:]}
    in_other_feeders = (market.of_hub.feeder_sites | with_voltages) - upper.feeder_sites
    if any(site.store.is_price_taker or site.bus in in_other_feeders for site in market.parameters.stores):
        return False
    return count * len(market.intervals) <= _MOST_FEEDER_INTERVALS


def _mixed_plan(market: ScenarioMarket, numbers: range, sites: Sequence[StoreSite], ends: Mapping[str, Any]) -> Excerpt:
    """Return the plan of these stores in intervals without a gap. Raises SolverError, CommitmentError."""
    days = _MixedDays(market, numbers, sites, ends)
    # Only at the start of a stretch does the case say which units run. A plan above the feeders knows no strategy.
    has_first_states = market.outlook().number_after_cut(market.intervals[numbers.start].start_s) is None
    is_binding = market.planning.is_committed and has_first_states and not market.expectation.previews
    mixed = [interval._replace(is_binding=is_binding) for day in days.days for interval in days.plan(day)]
    targets = [days.targets[site.store.name] for site in sites]
    return Excerpt(targets, [0.0] * len(numbers), days.excess_cost(ends), mixed=mixed)


class _MixedDays:
    """The `days` of some intervals, counted from the first of these. `targets` has those of the days planned so far."""

    def __init__(
        self, market: ScenarioMarket, numbers: range, sites: Sequence[StoreSite], ends: Mapping[str, Any]
    ) -> None:
        feeder_of = {site.bus: _answering_feeder(market, site.bus) for site in sites}
        sites_in = grouped((feeder_of[site.bus].name, site) for site in sites)
        expect_feeders(len(sites_in))
        self._numbers = numbers
        self._rules = market.parameters.rules
        self._feeders = {feeder.name: feeder for feeder in feeder_of.values()}
        self._horizons = _horizons(market, numbers, sites_in)
        above = _without_stores(market.during(numbers), frozenset(sites_in.keys() & market.upper.top_feeder_of.keys()))
        self._planner = DayPlanner(above)
        self._networks = _upper_networks(above)
        if not market.planning.is_committed:
            self._networks = [*map(market.secured, numbers, self._networks)]
        self.days = above.days
        stops = [numbers.start + self._planner.look_ahead(day).stop for day in self.days]
        self._terminal = self._terminal_values(above, stops, ends)
        duration_s = market.intervals[0].duration_s
        self._lowest = {site.store.name: lowest_levels(site.store, numbers, duration_s) for site in sites}
        self._left: dict[str, tuple[Assets, Plan]] = {}
        self._foreseen: dict[str, tuple[int, ...]] = {}
        """By head: the prices that the last plan has expected after its day."""
        self.targets: dict[str, list[Target]] = {site.store.name: [] for site in sites}

    def _terminal_values(
        self, above: ScenarioMarket, stops: Sequence[int], ends: Mapping[str, Any]
    ) -> dict[str, dict[int, list[Worth]]]:
        """Return the value of the stores' energy after each look-ahead, by feeder. It rests on a forecast of prices."""
        horizons = self._horizons
        if stops[0] == self._numbers.stop:
            values = {name: horizon.terminal_values(stops, (), ends) for name, horizon in horizons.items()}
        else:
            prices = _head_prices(above, dict.fromkeys(feeder.head for feeder in self._feeders.values()))

            def arguments(name: str) -> tuple[Any, ...]:
                return horizons[name], stops, prices[self._feeders[name].head], ends

            values = for_each_feeder(FeederHorizon.terminal_values, [*horizons], arguments)
        return {name: dict(zip(stops, own, strict=True)) for name, own in values.items()}

    def plan(self, day: range) -> list[MixedInterval]:
        """Plan the next day, and add its targets."""
        inputs = self._inputs(day)
        rows = slice(day.start, day.start + inputs[0].horizon)
        spans = (span for span in (inputs[0], inputs[0].ahead) if span)
        hours = inputs[0].assets.duration_s / SECONDS_PER_HOUR
        weights_h = [weight_ppm / MILLION * hours for span in spans for weight_ppm in span.weights_ppm]
        feeders = {name: self._feeder_day(name, self._numbers[rows], weights_h) for name in self._feeders}

        def ask(prices: HeadPrices) -> dict[str, Answer]:
            at_heads = {name: prices[feeder.head] for name, feeder in self._feeders.items()}
            return for_each_feeder(FeederDay.answer, [*feeders], lambda name: (feeders[name], at_heads[name]))

        most_export_mw = for_each_feeder(FeederDay.most_export_mw, [*feeders], lambda name: (feeders[name],))
        sketched = [
            SketchedFeeder(name, feeder.parent, feeder.head, feeders[name].sketch(most_export_mw[name]))
            for name, feeder in self._feeders.items()
        ]
        mix = mixed_day(inputs, self._networks[rows], sketched, ask, self._rules)
        self._add_targets(feeders, mix, rows, len(day))
        self._left = {region.region: (region.assets, own_plan(region, mix.turn)) for region in inputs}
        prices = {head: tuple(round(price * MILLION) for price in own.tolist()) for head, own in mix.prices.items()}
        self._foreseen = {head: own[len(day) :] for head, own in prices.items()}
        by_interval = [{head: own[number] for head, own in prices.items()} for number in range(len(day))]
        units = [pair for assets, plan in self._left.values() for pair in zip(assets.units, plan.units, strict=True)]
        return [
            MixedInterval(
                frozenset(unit.name for unit, plan in units if plan.on[number]),
                at_heads,
                round(mix.gap * MILLION / len(day)),
                self._leeway(day[number], at_heads),
            )
            for number, at_heads in enumerate(by_interval)
        ]

    def _leeway(self, place: int, prices: Mapping[str, int]) -> Mapping[str, list[Offer]]:
        """Return an offer for each head, whose power is 0 if all stores keep to their plan."""
        ranges_w: dict[tuple[str, str], list[list[int]]] = {}
        for name, feeder in self._feeders.items():
            for store in (site.store for site in self._horizons[name].sites):
                limits = store.limits_in(self._numbers[place])
                ends_w = sorted(
                    store.direction * end_w for end_w in (limits.charge_w, -limits.discharge_w - limits.solar_w)
                )
                planned_w = self.targets[store.name][place].power_w
                ranges_w.setdefault((feeder.parent, feeder.head), []).append([end_w - planned_w for end_w in ends_w])
        offers = []
        for (region, head), own_w in ranges_w.items():
            low_w, high_w = map(sum, zip(*own_w, strict=True))
            offers.append((region, Offer(f"stores at {head}", head, low_w, (Step(high_w - low_w, prices[head]),))))
        return grouped(offers)

    def excess_cost(self, ends: Mapping[str, Any]) -> float:
        """Return the most that one plan of all days could save with the same units running. Raises SolverError."""
        if len(self.days) == 1 and ends["is_undivided"]:
            return 0.0
        last_rows = [day[-1] for day in self.days]

        def arguments(name: str) -> tuple[Any, ...]:
            targets = [self.targets[site.store.name] for site in self._horizons[name].sites]
            return self._horizons[name], targets, last_rows, self._terminal[name][self._numbers.stop], ends

        return sum(for_each_feeder(FeederHorizon.forgone_profit, [*self._horizons], arguments).values())

    def _inputs(self, day: range) -> list[RegionDay]:
        """Return the regions without the answering feeders. Their units begin as the day before has left them."""
        answering = {*map(feeder_resource, self._feeders)}
        is_committed = self._planner.market.planning.is_committed

        def above(span: RegionDay) -> RegionDay:
            offers = [[offer for offer in own if offer.id not in answering] for own in span.offers]
            reserve_w = span.reserve_w if is_committed else [0] * len(offers)
            return replace(span, offers=offers, reserve_w=reserve_w, ahead=span.ahead and above(span.ahead))

        def begun(region: RegionDay) -> RegionDay:
            left = self._left.get(region.region)
            if not left:
                return region
            # Among optimal prices, the stores get those for which they have charged on the day before.
            heads = (feeder.head for feeder in self._feeders.values() if feeder.parent == region.region)
            foreseen = {head: self._foreseen[head] for head in heads}
            return replace(region, assets=continued(region.assets, *left), foreseen=foreseen)

        given = self._planner.inputs(day.start, len(day))
        return [checked_day(begun(above(given[region])), self._rules) for region in sorted(given)]

    def _feeder_day(self, name: str, numbers: range, weights_h: Sequence[float]) -> FeederDay:
        horizon = self._horizons[name].during(numbers, weights_h)
        stores = ((site.store, self.targets[site.store.name]) for site in horizon.sites)
        levels = [max(targets[-1].level, 0) if targets else store.stored_wh * UNITS_PER_WH for store, targets in stores]
        return FeederDay(horizon, levels, self._terminal[name][numbers.stop])

    def _add_targets(self, feeders: Mapping[str, FeederDay], mix: Mix, rows: slice, count: int) -> None:
        def arguments(name: str) -> tuple[Any, ...]:
            lowest = [self._lowest[site.store.name][rows] for site in feeders[name].horizon.sites]
            return feeders[name], mix.prices[self._feeders[name].head], mix.power_w[name], lowest

        for name, of_stores in for_each_feeder(FeederDay.targets, [*feeders], arguments).items():
            for site, targets in zip(feeders[name].horizon.sites, of_stores, strict=True):
                self.targets[site.store.name] += targets[:count]


def _answering_feeder(market: ScenarioMarket, bus: str) -> BiddingFeeder:
    """Return the feeder that answers for a store at a bus. A bus above the feeders gets one of its own."""
    region = market.region_of_site[bus]
    return market.upper.top_feeder_of.get(region) or BiddingFeeder(f"at bus {bus}", region, bus)


def _horizons(
    market: ScenarioMarket, numbers: range, sites_in: Mapping[str, Sequence[StoreSite]]
) -> dict[str, FeederHorizon]:
    intervals = market.intervals[numbers.start : numbers.stop]
    networks = [*map(market.upper.feeder_networks, networks_of(market.case.grid, intervals, market.network_of))]
    offers = [_by_region(market, market.expected_offers(number)) for number in numbers]
    place_of = {feeder.name: place for place, feeder in enumerate(market.upper.feeders)}

    def own_networks(name: str) -> list[DcNetwork]:
        if name in place_of:
            return [of_interval[place_of[name]] for of_interval in networks]
        return [lone_bus(name, sites_in[name][0].bus)] * len(numbers)

    return {
        name: FeederHorizon(
            numbers,
            intervals[0].duration_s,
            [timed.hours for timed in intervals],
            own_networks(name),
            [of_interval.get(name, []) for of_interval in offers],
            sites,
            market.parameters.rules,
        )
        for name, sites in sites_in.items()
    }


def _by_region(market: ScenarioMarket, offers: Sequence[Offer]) -> Mapping[str, list[Offer]]:
    return grouped((market.region_of_site[offer.bus], offer) for offer in offers)


def _without_stores(market: ScenarioMarket, answering: frozenset[str]) -> ScenarioMarket:
    """Return the market in which these feeders are sums of their offers. Without commitment, it plans no unit."""
    case = market.case
    if not market.planning.is_committed:
        case = replace(case, commitment=replace(case.commitment, unplanned_sites=frozenset(market.region_of_site)))
    parameters = replace(market.parameters, stores=(), planned={})
    return replace(
        market, case=case, parameters=parameters, expectation=Expectation(), plans={}, rough_feeders=answering
    )


def _upper_networks(market: ScenarioMarket) -> list[DcNetwork]:
    whole = [*networks_of(market.case.grid, market.upper.intervals(market.intervals), market.network_of)]
    upper_of = {key: market.upper.network(network) for key, network in {id(same): same for same in whole}.items()}
    return [upper_of[id(network)] for network in whole]


def _head_prices(market: ScenarioMarket, heads: Collection[str]) -> Forecast:
    """Return the prices at the heads without stores and commitment, and without the limits of feeders."""
    rough = replace(market, rough_feeders=frozenset(feeder.name for feeder in market.upper.feeders))
    networks = _upper_networks(rough)
    position = {site: place for place, site in enumerate(networks[0].site_ids)}
    offers = map(rough.upper.offers, networks, map(rough.offers, range(len(networks))))
    books = (build_book(of_interval, {}, position, market.parameters.rules) for of_interval in offers)
    return local_prices(networks, books, heads, market.parameters.rules)
