"""A case as the forecast of a day. A region's inputs come from the same market as those of a study."""

from __future__ import annotations

import math
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import datetime, time, timedelta
from functools import cached_property, partial
from pathlib import Path

from actors.fleet.storage import UNITS_PER_WH
from coordinator.interval.statements.topics import Interval
from coordinator.interval.validator.region_party import RegionKnowledge
from coordinator.market.offers import Offer, OfferBook, build_book
from coordinator.scheduling.bands import begun
from coordinator.scheduling.disclosure import RegionDay
from coordinator.scheduling.model import INTERVALS_MAX, USUAL_EFFORT, Assets, Effort, State
from gridaccord.inputs.variants.co2_limit import check_emits
from gridaccord.member.daily_plans.new_lines import AgreedLines
from gridaccord.member.daily_plans.resampling import resampled
from gridaccord.member.daily_plans.sites import PlanSites
from gridaccord.planning.market_model import Planning, ScenarioMarket
from gridaccord.planning.market_stages import DayPlanner
from gridaccord.planning.schedules.inputs import SECONDS_PER_DAY, sites_of_case, store_name
from gridaccord.planning.schedules.joined_feeders import with_unplanned_feeders
from gridaccord.planning.schedules.look_ahead import hours_after, looking_ahead
from gridaccord.planning.schedules.outages import with_outages
from gridaccord.planning.schedules.planning import PlannedDay
from gridaccord.planning.schedules.reserves import unbought_warnings
from gridaccord.planning.schedules.stores import beginning_at, with_reachable_limits
from gridaccord.scenario.case_plan import FleetParameters
from gridaccord.scenario.cases import SECONDS_PER_HOUR, MarketInterval, interval_at, run_intervals
from gridaccord.scenario.scenario import LOOK_AHEAD_H
from gridaccord.scenario.store_sites import StoreSite
from gridaccord_base.diagnostics import Diagnostic
from gridaccord_base.errors import ConfigurationError
from topology.bidding_feeders import BiddingFeeder
from topology.case_files import read_case
from topology.codes import UNUSED_FILE
from topology.dc import DcNetwork
from topology.feeder_model import Feeder
from topology.grid import LOAD_SITE, Case, Grid, load_site, real_bus
from topology.load_sites import with_load_sites
from topology.plausibility import warnings_with_commitment
from topology.terminals import with_terminals_of
from topology.varying import FEEDER_SERIES, QUANTITIES, Emissions, Values, varied_grid

_ELSEWHERE = "(elsewhere)"
PAST_S = 14 * SECONDS_PER_DAY
"""Stores are valued from the start of the forecast, as in a study, but from no longer ago than this."""
_REFILL_H = 24
"""A store that the grid cannot fill in this time is a reservoir."""
_RESAMPLED_DAYS = 30
"""A forecast gets other steps for this many times the length of its day. Very short steps would else be too many."""


@dataclass(frozen=True)
class Forecast:
    """A case with series, and how to plan with it. `source` names it in messages."""

    case: Case
    source: str
    is_priced: bool = False
    look_ahead_h: int = LOOK_AHEAD_H
    look_ahead_most_s: int = SECONDS_PER_DAY
    effort: Effort = USUAL_EFFORT
    starts_s: range | None = None
    """The starts of the intervals, if these are not the `rows`."""
    reaches_s: int = 0
    """If new terms divide a day: the end of the whole day. The plan of each part looks at least this far ahead."""

    @cached_property
    def rows(self) -> Sequence[MarketInterval]:
        """The intervals of the case's series. Raises GridError."""
        return run_intervals(self.case, self.source, None)

    @cached_property
    def intervals(self) -> Sequence[MarketInterval]:
        """The intervals that a plan uses. Raises GridError."""
        return self.rows if self.starts_s is None else tuple(resampled(self.rows, self.starts_s))

    def _within(self, day: Interval) -> list[MarketInterval]:
        return [timed for timed in self.intervals if day.start_s < timed.end_s and timed.start_s < day.end_s]

    def step_s(self, day: Interval, length_s: int) -> int:
        """Return the length of a plan's steps, if the market has intervals of `length_s`.

        A plan with prices keeps the length of the forecast's steps if it can, because all regions need the same.
        """
        within = self._within(day)
        step_s = within[0].duration_s if within and self.is_priced else length_s
        return length_s if step_s % length_s or day.duration_s % step_s else step_s

    def fitted(self, day: Interval, length_s: int) -> Forecast:
        """Return the forecast in steps that begin with the day, and fit the market's intervals of `length_s`."""
        within = self._within(day)
        step_s = self.step_s(day, length_s)
        if all(timed.duration_s == step_s and (timed.start_s - day.start_s) % step_s == 0 for timed in within):
            return self
        end_s = max(day.start_s + _RESAMPLED_DAYS * day.duration_s, self.reaches_s + SECONDS_PER_DAY)
        return replace(self, starts_s=range(day.start_s, end_s, step_s))

    def time_at(self, time_s: int) -> datetime:
        """Return a time with the offset that the forecast has then."""
        row = next((timed for timed in self.rows if time_s < timed.end_s), self.rows[-1])
        return datetime.fromtimestamp(time_s, datetime.fromisoformat(row.time).tzinfo)

    def written_time(self, time_s: int) -> str:
        """Return a time as the forecast writes it, or in ISO 8601 if no row begins then."""
        return next((row.time for row in self.rows if row.start_s == time_s), self.time_at(time_s).isoformat())

    def _start_s(self, start: str) -> int:
        """Return an ISO 8601 time, which may lie within a row. Raises GridError unless the series have it."""
        with suppress(ValueError):
            moment = datetime.fromisoformat(start)
            if moment.tzinfo and any(timed.start_s <= moment.timestamp() < timed.end_s for timed in self.rows):
                return int(moment.timestamp())
        return interval_at(self.rows, start, self.source).start_s

    def day_from(self, start: str, hours: int | None) -> Interval:
        """Return the day from an ISO 8601 time. By default it has 24 hours, or lasts from midnight to midnight."""
        start_s = self._start_s(start)
        begin = self.time_at(start_s)
        if hours or begin.time() != time():
            return Interval(start_s, (hours or 24) * SECONDS_PER_HOUR)
        times = (datetime.fromisoformat(timed.time) for timed in self.rows)
        last = [moment for moment in times if moment.date() == begin.date()][-1]
        end = begin.replace(tzinfo=last.tzinfo) + timedelta(days=1)
        return Interval(start_s, round(end.timestamp()) - start_s)

    def numbers(self, day: Interval) -> range:
        """Return the places of a day's intervals. Raises ConfigurationError unless they cover it in equal steps."""
        first = next((number for number, timed in enumerate(self.intervals) if timed.start_s == day.start_s), None)
        if first is not None:
            count, rest_s = divmod(day.duration_s, self.intervals[first].duration_s)
            if count > INTERVALS_MAX:
                problem = f"the day has {count} intervals, and a plan at most {INTERVALS_MAX}"
                steps = "longer steps" if self.starts_s is None else "longer steps that begin with the day"
                prices = "" if self.is_priced else " and add --day-ahead (in a gateway, `day_ahead: true`)"
                raise ConfigurationError(f"{self.source}: {problem}; give {steps}{prices}, or a shorter day")
            if not rest_s and first + count <= self.stretch(first).stop:
                return range(first, first + count)
        start = self.time_at(day.start_s).isoformat()
        problem = f"the series do not cover {day.duration_s / SECONDS_PER_HOUR:.4g} hours from {start}"
        raise ConfigurationError(f"{self.source}: {problem}; give series in equal steps for the whole day")

    def stretch(self, number: int) -> range:
        """Return the intervals around one that have its length, and no gap between them."""
        middle = self.intervals[number]
        breaks = [
            place
            for place, timed in enumerate(self.intervals)
            if timed.duration_s != middle.duration_s
            or timed.start_s != middle.start_s + (place - number) * middle.duration_s
        ]
        first = max((place + 1 for place in breaks if place < number), default=0)
        return range(first, min((place for place in breaks if place > number), default=len(self.intervals)))

    def horizon(self, day: Interval) -> Sequence[MarketInterval]:
        """Return the intervals of a day and of its look-ahead. Raises ConfigurationError."""
        numbers = self.numbers(day)
        hours = max(self.look_ahead_h, math.ceil((self.reaches_s - day.end_s) / SECONDS_PER_HOUR))
        ahead = hours_after(self.intervals[: self.stretch(numbers.start).stop], numbers, hours)
        until_s = day.end_s + self.look_ahead_most_s
        return [timed for timed in self.intervals[numbers.start : ahead.stop] if timed.start_s < until_s]

    @property
    def warnings(self) -> Iterator[Diagnostic]:
        """The diagnostics of the case's files, and the parts of the case that no plan uses."""
        yield from warnings_with_commitment(self.case.diagnostics, is_committed=True)
        if not self.is_priced:
            yield from unbought_warnings(self.case, is_planned=True)
        if self.case.actual is not None:
            problem = f"the actual values ({self.case.actual.name}) are not used; a plan knows only the forecast"
            yield UNUSED_FILE(problem, [self.case.actual.name])

    def check_series(self, *, has_feeders: bool = False) -> None:
        """Raise ConfigurationError if series change the grid, because the market clears on that of the chains."""
        grid = self.case.grid
        for key, values in self.case.table.columns.items():
            is_of_network = QUANTITIES[key[0]].changes_network
            varies = is_of_network and any(
                varied_grid(grid, {key: end}) != grid for end in (values.min(), values.max())
            )
            if varies or (has_feeders and key[0] in FEEDER_SERIES.values()):
                problem = f"the series {':'.join(key)} changes the grid, but a plan takes its grid from the chains"
                remedy = "remove this series, and announce changes with `gridaccord grid change`"
                raise ConfigurationError(f"{self.source}: {problem}; {remedy}")


def read_priced_case(path: Path, co2_price: float, *, allow_unread: bool) -> Case:
    """Read a case, and add the price of CO2 to its costs. Raises GridError."""
    case = read_case(path, plan="never", allow_unread=allow_unread)
    if not co2_price:
        return case
    check_emits("co2_price", [case], ())
    return Emissions(case).priced_case(co2_price)


@dataclass(frozen=True, slots=True)
class _RegionMarket(ScenarioMarket):
    """A forecast of the region alone needs no lines, because it has the region's `network`.

    A forecast of the whole grid gets the region's `feeders`, as far as it has their buses and lines.
    """

    network: DcNetwork | None = None
    feeders: tuple[Feeder, ...] = ()

    def network_of(self, grid: Grid) -> DcNetwork:
        if self.network is not None:
            return self.network
        whole = ScenarioMarket.network_of(self, grid)
        feeders = tuple(
            feeder
            for feeder in self.feeders
            if {*feeder.bus_ids} <= {*whole.bus_ids} and {*feeder.branch_ids} <= {*whole.branch_ids}
        )
        return replace(whole, feeders=feeders) if feeders else whole

    def book(self, number: int) -> OfferBook:
        if self.network is None:
            return ScenarioMarket.book(self, number)
        position = {site: place for place, site in enumerate(self.network.site_ids)}
        return build_book(self.offers(number), {}, position, self.parameters.rules)


class RegionForecast:
    """One region's part of a day's forecast. `expected` has its units in the state that the case gives."""

    def __init__(
        self,
        forecast: Forecast,
        day: Interval,
        known: RegionKnowledge,
        sites: PlanSites,
        lines: AgreedLines,
        levels: Mapping[str, int],
        outages: Values,
        feeder_of: Mapping[str, BiddingFeeder],
    ) -> None:
        """`sites` are the region's. `levels` has the energy in its stores as the day begins, in `UNITS_PER_WH`.

        `feeder_of` has the buses that lie in the region's bidding feeders.
        Raises ConfigurationError, GridError, OfferError, CommitmentError, SolverError.
        """
        self._region = known.grid.name
        self._sites = sites
        self._update = partial(with_outages, outages=outages)
        self._market = _market(forecast, day, known, sites, lines, levels, feeder_of)
        self.region_of_site = self._market.region_of_site
        first = [timed.start_s for timed in self._market.intervals].index(day.start_s)
        self._numbers = range(first, first + len(forecast.numbers(day)))
        outlook = self._market.outlook()
        self._stores = {site.store.name: site.store for site in outlook.followers}
        self._levels = {
            name: outlook.target(name, first - 1).level if first else store.stored_wh * UNITS_PER_WH
            for name, store in self._stores.items()
            if name not in levels
        } | dict(levels)
        horizon = range(first, first + len(forecast.horizon(day)))
        self._known = DayPlanner(self._market).updated(horizon, self._update, self._levels)
        self.expected = self._span(self._numbers)

    def _span(self, numbers: range) -> RegionDay:
        return self._market.region_days(numbers.start, len(numbers), self._known, is_whole_market=False)[self._region]

    def in_state(self, assets: Assets, states: Mapping[str, State]) -> Assets:
        """Return assets whose stores begin at their levels, and whose units begin in these states."""
        # A missing bus cuts a unit off, whatever first state the forecast gives it.
        temporary = (unit for unit in assets.units if self.expected.site_of.get(unit.name) in self._sites.temporary)
        states = {unit.name: unit.before for unit in temporary} | dict(states)
        units = (begun(unit, states[unit.name]) if unit.name in states else unit for unit in assets.units)
        stores = (beginning_at(store, self._stores[store.name], self._levels[store.name]) for store in assets.stores)
        return with_reachable_limits(replace(assets, units=tuple(units), stores=tuple(stores)))

    def with_assets(self, assets: Assets, site_of: Mapping[str, str]) -> RegionDay:
        """Return the day in which these units and stores are planned. Other units are expected to offer freely."""
        offers = self._offers(self._numbers, self.expected, site_of)
        return replace(self.expected, assets=assets, site_of=site_of, offers=offers)

    def _offers(self, numbers: range, span: RegionDay, planned: Collection[str]) -> list[list[Offer]]:
        known, revised_w = self._known
        offered = (known.offers(number) + self._market.outlook().bids(number, revised_w) for number in numbers)
        return [
            [offer for offer in offers if known.region_of_site[offer.bus] == self._region and offer.id not in planned]
            + [curve for curve in with_curves if curve.id in known.upper.heads]
            for offers, with_curves in zip(offered, span.offers, strict=True)
        ]

    def looking_ahead(self, day: RegionDay, count: int) -> RegionDay:
        """Return a day with a look-ahead of `count` intervals, and the value of what its stores have left then."""
        later = range(self._numbers.stop, self._numbers.stop + count)
        day_stop = later.start if self._market.planning.is_priced else None
        worth_of = self._market.outlook().recorded_values(later.stop, day_stop) if day.assets.stores else {}
        if not later:
            return looking_ahead(day, None, worth_of)
        ahead = self._span(later)
        ahead = replace(ahead, site_of=day.site_of, offers=self._offers(later, ahead, day.site_of))
        day = looking_ahead(day, ahead, worth_of)
        assert day.ahead is not None
        # A resource that the forecast lacks stays as it ends the day, but its bus may go.
        assets = self._sites.connected(day.ahead.assets, day.site_of, day.assets.count)
        return replace(day, ahead=replace(day.ahead, assets=assets))

    def studied(self, states: Mapping[str, State], ahead: int = 0) -> PlannedDay:
        """Plan and price all regions of the forecast in this process, for the day and `ahead` more intervals.

        If these are too many for one plan, the study begins later. Raises the errors of `planned_days`.
        """
        numbers = range(self._numbers.start, self._numbers.stop + ahead)[-INTERVALS_MAX:]

        def begin(day: RegionDay) -> RegionDay:
            return replace(day, assets=self.in_state(day.assets, states))

        return DayPlanner(self._market.priced()).planned_day(numbers, begin, self._update, self._levels)


def reservoirs(case: Case) -> frozenset[str]:
    """Return the stores that are to end the forecast with their first energy. The next plan can refill any other."""
    return frozenset(store_name(row) for row in case.stores if row.max_mwh > _REFILL_H * row.charge_mw)


def _market(
    forecast: Forecast,
    day: Interval,
    known: RegionKnowledge,
    sites: PlanSites,
    lines: AgreedLines,
    levels: Mapping[str, int],
    feeder_of: Mapping[str, BiddingFeeder],
) -> ScenarioMarket:
    case = _with_load_sites(with_terminals_of(lines.case, known.grid.network.terminals), sites)
    # Only a feeder itself can bring its units into a plan.
    feeder_names = {bus: feeder.name for bus, feeder in feeder_of.items()}
    case = with_unplanned_feeders(case, feeder_names, feeder_names.values())
    region = known.grid.name
    others = {name: name for name in known.public.interconnection.region_names if name != region}
    region_of_bus = [region if bus.id in sites.planned else others.get(bus.area, _ELSEWHERE) for bus in case.grid.buses]
    for bus, feeder in feeder_of.items():
        region_of_bus[case.grid.bus_position[bus]] = feeder.name
    if region not in region_of_bus:
        raise ConfigurationError(f"the forecast has no bus of region {region}; give the region's own case")
    refilled = reservoirs(case)
    # The value of a reservoir's water depends on its real level, even weeks later.
    from_s = day.start_s if refilled else day.start_s - PAST_S
    stretch = forecast.stretch(forecast.numbers(day).start)
    stated = forecast.intervals[stretch.start : stretch.stop]
    intervals = tuple(sites.forecast_in(case, lines.forecast_in(timed)) for timed in stated if timed.start_s >= from_s)
    network = sites.network()
    first_levels = levels if intervals[0].start_s == day.start_s else {}
    stores = tuple(_at_level(site, first_levels) for site in sites_of_case(case, intervals))
    look_ahead_h = min(forecast.look_ahead_h, forecast.look_ahead_most_s // SECONDS_PER_HOUR)
    return _RegionMarket(
        case,
        case.grid.region_of_site(region_of_bus),
        intervals,
        owners={},
        parameters=FleetParameters(flexible_per_mille=0, stores=stores, rules=known.rules, cap_offers=True),
        plans={},
        planning=Planning(look_ahead_h=look_ahead_h, effort=forecast.effort, is_priced=forecast.is_priced),
        refilled=refilled,
        bidding_feeders=tuple(dict.fromkeys(feeder_of.values())),
        network=network if {*region_of_bus} == {region} and sites.planned <= {*network.site_ids} else None,
        feeders=known.grid.network.feeders,
    )


def _with_load_sites(case: Case, sites: PlanSites) -> Case:
    """Return a forecast with the region's load sites. Without `Rule.LOAD_SITES`, a load may not be at its site."""
    buses = {real_bus(site) for site in sites.planned if site.endswith(LOAD_SITE)}
    if not buses:
        return case
    shared = frozenset(bus for bus in buses if load_site(bus) in sites.occupied)
    return replace(case, grid=replace(with_load_sites(case.grid, buses), shared_buses=shared))


def _at_level(site: StoreSite, levels: Mapping[str, int]) -> StoreSite:
    if site.store.name not in levels:
        return site
    return replace(site, store=replace(site.store, stored_wh=levels[site.store.name] // UNITS_PER_WH))
