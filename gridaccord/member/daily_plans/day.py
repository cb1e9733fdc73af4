"""The calculations for one day: from the forecast to the models, from these to the talk, and on to the plan."""

from __future__ import annotations

import math
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cache, partial

from coordinator.extensions.day_ahead.books import DayAhead, DayPlan, Models, PlanPrices, names_of
from coordinator.extensions.day_ahead.day_grids import DayGrids
from coordinator.extensions.day_ahead.results import MARKET_INTERVALS_MAX
from coordinator.extensions.day_ahead.selling import offers_to_register, only_registered, with_registered
from coordinator.extensions.day_ahead.talking import Outcome, talk
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region.feeder_books import FEEDER_KIND
from coordinator.interval.statements.grids import FOREVER_S
from coordinator.interval.statements.schedules import Curve
from coordinator.interval.statements.topics import Interval
from coordinator.interval.validator.added_sites import Occupancy
from coordinator.interval.validator.own_grid import OwnGrid, Version
from coordinator.ledger.machine.versions import Rule
from coordinator.node.network.day_ahead_calls import (
    Talk,
)
from coordinator.scheduling.bands import held_intervals, tight_intervals
from coordinator.scheduling.disclosure import RegionDay
from coordinator.scheduling.model import Assets
from coordinator.scheduling.programs.feasibility import is_possible
from coordinator.scheduling.programs.shares import stated_shares
from coordinator.scheduling.stage import Say
from gridaccord.member import codes
from gridaccord.member.daily_plans.course import Course
from gridaccord.member.daily_plans.feeders import (
    RegisteredFeeder,
    fit_feeders,
    forecast_feeders,
    registered_feeders,
    with_feeders,
)
from gridaccord.member.daily_plans.forecast import Forecast, RegionForecast, reservoirs
from gridaccord.member.daily_plans.interchange import Interchange, expected_interchange, with_interchange
from gridaccord.member.daily_plans.sites import PlanSites
from gridaccord.member.daily_plans.states import FirstStates, Reports
from gridaccord.member.daily_plans.terms import RegionTerms, Views
from gridaccord.member.daily_plans.trade import expected_trades
from gridaccord.planning.schedules.holders import with_default_holders
from gridaccord.planning.schedules.inputs import committed_units, with_true_times
from gridaccord.planning.schedules.joined_feeders import resources_with_rules
from gridaccord.planning.schedules.offered import with_strategies
from gridaccord.planning.schedules.planning import (
    PlanCost,
    gap_warning,
    loss_price_warning,
    ramps_note,
)
from gridaccord.planning.schedules.reserves import counted_for, shortfall
from gridaccord.scenario.codes import PLAN_NOT_SETTLED, PLAN_SHORTFALL
from gridaccord_base.diagnostics import Diagnostic, warning_texts
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.grouping import grouped
from gridaccord_base.text import suggestion
from gridaccord_base.verdicts import Strictness
from topology.ac.demand_parts import with_parts_apart
from topology.grid import PART_OF_LOAD, feeder_resource, offering_site

Begin = Callable[[Collection[str]], Talk[Outcome]]


@dataclass(frozen=True)
class Request:
    """A day to plan. `without`, `alone` and `again` are the options of `gridaccord plan`."""

    forecast: Forecast
    day: Interval
    without: Collection[str] = ()
    alone: bool = False
    again: bool = False
    reports: Reports = field(default_factory=Reports)
    resumes: bool = False
    """Whether rounds have begun with the registered models, which must then stay as they are."""
    owners_wait_s: float = 0.0
    """How long the operator waits for other owners to register."""
    give_up_s: float = math.inf
    """The time at which the region stops waiting for the other regions and the hub."""
    approve: Callable[[Sequence[Diagnostic]], None] = Strictness().check
    """Gets the diagnostics before the registration, and again before the rounds. It may raise an error."""
    after: Interval | None = None
    """If new terms divide a day: the part before this one, for which the organization has just registered."""
    foreseen: Mapping[str, Sequence[int]] = field(default_factory=dict)
    """The prices in the look-ahead of the plan that ends as the day begins, in that plan's steps."""


@dataclass(frozen=True)
class Result:
    """The models that were `registered`, and the plan. An owner gets no new plan, and an earlier plan no models."""

    registered: Models | None = None
    planned: DayPlan | None = None
    cost: PlanCost | None = None
    left_out: Mapping[str, str] = field(default_factory=dict)
    diagnostics: tuple[Diagnostic, ...] = ()
    misses: bool = False
    views: Views | None = field(default=None, compare=False, repr=False)
    """The chains from which a new plan was made."""
    awaits_parent: bool = False
    """True if a feeder has sent its parent resources to plan."""

    @property
    def warnings(self) -> list[str]:
        return warning_texts(self.diagnostics)


class DayInPlanning:
    """`models` has what the organization registers."""

    def __init__(self, organization: str, terms: RegionTerms, request: Request, course: Course, say: Say) -> None:
        views = terms.views
        known = terms.knowledge(request.day.start_s)
        if terms.parts(request.forecast, request.day) != [request.day]:
            raise ConfigurationError("the hub has just got new terms for this day; plan the day again")
        self._terms = terms
        self._resources = RegionIntervals.of(views.region).resources()
        request.forecast.check_series(has_feeders=bool(known.grid.network.feeders))
        case = request.forecast.case
        if any(name.startswith(PART_OF_LOAD) for name in self._resources):
            case = with_parts_apart(case)
        case = with_default_holders(case, is_bought=request.forecast.is_priced, connected=self._resources)
        forecast = request.forecast if case is request.forecast.case else replace(request.forecast, case=case)
        fitted = forecast.fitted(request.day, course.parameters.duration_s)
        request = replace(request, forecast=terms.with_known_grids(fitted, request.day))
        self._known = known
        self._region = known.grid.name
        self._request = request
        self._views = views
        self._course = course
        self._say = say
        self._horizon = request.forecast.horizon(request.day)
        self._period_s = self._horizon[0].duration_s
        self.warnings = list(request.forecast.warnings)
        self._check_length()
        self._lines = terms.lines_in(request.forecast.case, request.day)
        self._is_whole = terms.border_buses(request.day.start_s) <= request.forecast.case.grid.bus_position.keys()
        self._read_grids()
        self._owned = {name: site for name, site in self._site_of.items() if self._resources[name].obeys(organization)}
        feeder_of = forecast_feeders(self._lines.case, known, self._resources, self._sites.planned)
        self._buses_in = grouped((feeder.name, bus) for bus, feeder in feeder_of.items())
        with_rules = (feeder_of.get(site) for _, site in resources_with_rules(self._lines.case, {}))
        self._awaited_feeders = {feeder.name for feeder in with_rules if feeder}
        self._feeders: list[RegisteredFeeder] = []
        first = FirstStates(request.forecast, request.day, course, request.reports)
        self._forecast = RegionForecast(
            request.forecast,
            request.day,
            self._grids.versions[0].known,
            self._sites,
            self._lines,
            first.levels(self._sites.planned),
            first.outages(),
            feeder_of,
        )
        self.models = self._models(first)
        self.warnings += first.warnings

    def _check_length(self) -> None:
        longest_s = MARKET_INTERVALS_MAX * self._course.parameters.duration_s
        if self._request.day.duration_s > longest_s:
            problem = f"a plan covers at most {MARKET_INTERVALS_MAX:,} intervals of the market, or {longest_s:,} s"
            raise ConfigurationError(f"{problem}; plan a shorter day with --hours (in a gateway, `day_s`)")

    def _read_grids(self) -> None:
        region = RegionIntervals.of(self._views.region)
        hub = HubIntervals.of(self._views.hub)
        day = self._request.day
        starts_s = [timed.start_s for timed in self._horizon]
        bases_s = {self._terms.basis_s(day, start_s) for start_s in starts_s} - {day.start_s}
        knowledge = {day.start_s: self._known} | {basis_s: self._terms.knowledge(basis_s) for basis_s in bases_s}
        version_with = {basis_s: cache(OwnGrid(known).with_sites) for basis_s, known in knowledge.items()}

        def version_at(start_s: int, shared: frozenset[str] = frozenset()) -> Version:
            basis_s = self._terms.basis_s(day, min(start_s, starts_s[-1]))
            rebuilt = self._terms.changes_since(basis_s, min(start_s, starts_s[-1]))
            return version_with[basis_s]((*rebuilt, *region.grids.at(start_s)), shared)

        # A position has one site for the whole day, so a load gets its site if any interval needs it.
        occupancy = Occupancy.of(region) if self._known.grid.network.feeders else Occupancy()
        grids = [version_at(start_s).known.grid for start_s in starts_s]
        shared = frozenset[str]().union(*(occupancy.lacking_sites(grid, FOREVER_S) for grid in grids))
        versions = [version_at(start_s, shared) for start_s in starts_s]
        first_sites = {*versions[0].known.grid.network.bus_ids} if Rule.LOAD_SITES.applies(self._views.region) else ()
        self._site_of = {name: offering_site(name, entry.bus, first_sites) for name, entry in self._resources.items()}
        self._grids = DayGrids(versions, hub.summaries(day.start_s))
        self._ties_out = [self._terms.ties_out(day, start_s) for start_s in starts_s]
        occupied = {*self._site_of.values(), *self._lines.buses}
        self._sites = PlanSites(lambda start_s: version_at(start_s, shared).known, starts_s, occupied)
        self._sites.planned -= self._terms.foreign_sites()
        if vacant := sorted(self._sites.vacant):
            problem = (
                "[bus comes or goes|buses come or go] during the plan, so [it trades|they trade] in real time only"
            )
            self.warnings.append(codes.TEMPORARY_BUS.counted(problem, vacant))
        for reason in dict.fromkeys(reason for version in versions for reason in version.skipped):
            self.warnings.append(codes.GRID_CHANGE_SKIPPED(f"the plan skips {reason}", [self._region]))

    def _models(self, first: FirstStates) -> Models:
        expected = self._forecast.expected
        for unknown in (name for name in names_of(expected.assets) if name not in self._resources):
            remedy = "remove it from the forecast, or connect it first"
            raise ConfigurationError(f"region {expected.region} has no resource {unknown}; {remedy}")
        reports = self._request.reports
        stores = {store.name for store in expected.assets.stores}
        if unplanned := sorted(stores & {*reports.available_w, *reports.strategies}):
            problem = "[store is|stores are] not planned, because [it has|they have] failed or [has|have] a strategy"
            self.warnings.append(codes.RESOURCE_NOT_PLANNED.counted(problem, unplanned))
        assets = Models(self._request.day, expected.assets).named(self._owned.keys() - unplanned).assets
        expected = replace(expected, assets=self._forecast.in_state(assets, first.of_units(assets)))

        def ask(name: str, period: int, cost: Curve) -> Curve:
            return reports.strategies[name](Interval(self._horizon[period].start_s, self._period_s), cost)

        if self._request.forecast.is_priced and not self._request.resumes:
            expected = with_strategies(expected, reports.strategies, ask)
        assets = expected.assets
        if self._period_s > self._course.parameters.duration_s:
            case = self._lines.case
            rules = {case.grid.resource_names[unit]: own for unit, own in committed_units(case).items()}
            assets = replace(assets, units=tuple(with_true_times(unit, rules[unit.name]) for unit in assets.units))
        bids, holders = offers_to_register(expected, self._owned)
        return Models(self._request.day, assets, tuple(bids), tuple(holders))

    def unregistered(self, on_chain: DayAhead) -> list[str]:
        """Return the resources of others that the forecast plans or the last plan had, and that are still missing."""
        expected = names_of(self._forecast.expected.assets)
        expected += (name for planned in self._course.plans[-1:] for name in planned.models.singles())
        registered = [*on_chain.models(self._request.day, self._period_s).singles()]
        joint = (on_chain.joint_plan(planned.day) for planned in self._course.plans[-1:])
        expected += map(feeder_resource, self._awaited_feeders.union(*(last.feeders for last in joint if last)))
        registered += (feeder_resource(feeder.name) for feeder in self._registered_feeders(on_chain))
        return sorted({*expected} - {*registered, *self._owned, *self._request.without})

    def _registered_feeders(self, on_chain: DayAhead) -> list[RegisteredFeeder]:
        return registered_feeders(on_chain, self._request.day, self._resources, self._request.without)

    def _take_feeders(self, feeders: list[RegisteredFeeder]) -> None:
        self._feeders = feeders
        for feeder in feeders:
            self._site_of |= dict.fromkeys(feeder.models.singles(), feeder.connection.bus)

    def _with_feeders(self, span: RegionDay, first: int = 0) -> RegionDay:
        """Return the day, or the look-ahead from its interval `first` on, with what the feeders have registered."""
        if not self._feeders:
            return span
        period = Interval(self._horizon[first].start_s, self._period_s)
        return with_feeders(span, period, self._feeders, self._selling)

    def _looking_ahead(self, day: RegionDay, count: int) -> RegionDay:
        day = self._forecast.looking_ahead(day, count)
        return replace(day, ahead=day.ahead and self._with_feeders(day.ahead, day.assets.count))

    def prepared(self, on_chain: DayAhead) -> Begin:
        """Return what begins the region's talk, given the regions that have joined."""
        request = self._request
        views = on_chain.records.view, self._terms.views.hub
        has_rules = all(rule.applies(view) for rule in (Rule.PRICING_RUN, Rule.REHEARSED_AWARDS) for view in views)
        day = replace(self._region_day(on_chain), is_before_v10=not has_rules)
        if has_rules and request.foreseen and self._course.plans[-1].assets.duration_s == self._period_s:
            day = replace(day, foreseen=request.foreseen)
        self.warnings += self.store_doubts(day.assets)
        interchange = self._interchange(day.assets)
        looking = cache(lambda count: with_interchange(self._looking_ahead(day, count), interchange))
        if day.assets.stores:
            self._say(f"region {day.region}: valuing the energy in its stores")
        # This may take long, so it is done before the other regions wait.
        looking(len(self._horizon) - day.assets.count)
        inputs = self._forecast, self._course, self._known, request.day, day.assets
        expect = None if request.alone else cache(partial(expected_trades, *inputs, is_whole=self._is_whole))

        def begin(joined: Collection[str]) -> Talk[Outcome]:
            return talk(self._known, day, self._ties_out, joined, looking, self._grids, expect=expect, say=self._say)

        return begin

    def _interchange(self, assets: Assets) -> dict[int, Interchange]:
        """Return the power on coming lines that the plan cannot couple. Warn if the forecast does not tell it."""
        starts_s = [timed.start_s for timed in self._horizon[assets.count :]]
        lines = [self._terms.uncoupled_lines(self._request.day, start_s) for start_s in starts_s]
        if self._request.alone or not any(lines):
            return {}
        self._say(f"region {self._region}: studying the trade under the coming terms")
        buses = {bus for start_s in starts_s for bus in self._terms.border_buses(start_s)}
        if not (expected := expected_interchange(self._forecast, self._lines, assets, lines, buses)):
            problem = "future [line is|lines are] expected to carry no trade, because the forecast lacks other regions"
            names = sorted({name for names in lines for name in names})
            remedy = codes.FORECAST_LACKS_REGIONS.remedy
            self.warnings.append(codes.FORECAST_LACKS_REGIONS.counted(problem, names, remedy))
        return expected

    def _region_day(self, on_chain: DayAhead) -> RegionDay:
        """Return the day with all that is registered and can be planned."""
        request = self._request
        self._registered = on_chain.models(request.day, self._period_s)
        self._takes_prices = Rule.PLANNED_PRICES.applies(on_chain.records.view)
        joining, unfit_feeders = fit_feeders(
            self._registered_feeders(on_chain),
            request.day,
            self._period_s,
            is_priced=request.forecast.is_priced,
            by_clock=not self._course.parameters.stepper,
        )
        self._take_feeders(joining)
        of_feeders = [feeder.models for feeder in self._feeders]
        assets = sum(of_feeders, Models(request.day, self._first_assets(on_chain))).assets
        self._registered = sum(of_feeders, self._registered)
        names = [*names_of(assets), *(bid.name for bid in self._registered.bids if request.forecast.is_priced)]
        for unknown in (name for name in request.without if name not in self._site_of):
            raise ConfigurationError(f"without: the region has no resource {unknown}{suggestion(unknown, names)}")
        foreign = (unit for unit in assets.units if unit.name not in self._owned)
        stranded = {*self._sites.stranded(self._registered, self._site_of)}
        unfit = {
            "[its owner has|their owners have] not registered [it|them]": self.unregistered(on_chain),
            "the plan's grid lacks [its bus|their buses]": [name for name in names if name in stranded],
            "[it|they] cannot keep [its|their] own limits": [
                unit.name for unit in foreign if not is_possible(unit, assets.count, assets.duration_s)
            ],
            **unfit_feeders,
        }
        self.warnings += (
            codes.RESOURCE_NOT_PLANNED.counted(f"[resource is|resources are] not planned, because {why}", left)
            for why, left in unfit.items()
            if left
        )
        feeders = (name for name, entry in self._resources.items() if entry.kind == FEEDER_KIND)
        expected = {*map(feeder_resource, (*self._buses_in, *(feeder.name for feeder in self._feeders)))}
        if lacking := [name for name in feeders if name not in {*expected, *request.without}]:
            problem = "[feeder is|feeders are] not in the forecast, so the plan expects no power from [it|them]"
            self.warnings.append(codes.FEEDER_NOT_FORECAST.counted(problem, lacking))
        left_out = {*request.without}.union(*unfit.values())
        self._selling = {name: self._site_of[name] for name in names if name not in left_out}
        self._assets = Models(request.day, assets).named(self._selling).assets
        day = self._forecast.with_assets(self._assets, {name: self._selling[name] for name in names_of(self._assets)})
        day = self._with_feeders(day)
        if day.reserves:
            case = request.forecast.case
            holders = (own for f in self._feeders for own in f.holders(case, self._buses_in.get(f.name, ())))
            day = replace(day, reserves=replace(day.reserves, holders=(*day.reserves.holders, *holders)))
        return with_registered(day, self._registered, self._selling, partial(counted_for, request.forecast.case, ""))

    def _first_assets(self, on_chain: DayAhead) -> Assets:
        """Return the units and stores in the states in which they begin the day.

        These are the registered states. But bands hold the units of a plan without prices, so these go on from the
        plan before.
        """
        registered = self._registered.assets
        if self._request.forecast.is_priced:
            return registered
        return replace(on_chain.assets(self._request.day, self._period_s), stores=registered.stores)

    def plan_of(self, outcome: Outcome) -> DayPlan:
        """Return the plan for the chain. Raises ConfigurationError if it would price a scarcity that is not real."""
        day = self._request.day
        planned = outcome.planned
        if planned.priced and planned.misses and outcome.ignores_trade:
            problem = f"without trade with {', '.join(outcome.left_out)}, the day would be sold at prices of scarcity"
            raise ConfigurationError(f"{problem}; plan together with them, or let real time settle the whole day")
        priced = planned.priced and only_registered(planned.priced, self._registered, self._selling)
        reserve_w = tuple(outcome.day.reserve_w)
        plan = DayPlan(day, self._assets, planned.plan, reserve_w, priced, outcome.expects_trade, planned.sharing)
        plan = replace(plan, feeders=self._planned_feeders(), shares=self._planned_shares())
        return replace(plan, plan_prices=self._plan_prices(outcome)) if self._takes_prices else plan

    def _planned_shares(self) -> tuple[tuple[str, tuple[int, ...]], ...]:
        """Return the stated shares of the planned units. The market then knows the room that their offers hide."""
        stated = stated_shares(self._known.grid.network)
        sites = ((unit.name, self._site_of[unit.name]) for unit in self._assets.units)
        return tuple((name, (stated[site],) * self._assets.count) for name, site in sorted(sites) if site in stated)

    def _planned_feeders(self) -> tuple[str, ...]:
        return tuple(feeder.name for feeder in self._feeders if feeder.has_any(self._selling))

    def _plan_prices(self, outcome: Outcome) -> PlanPrices | None:
        """Return the planned prices of the stores, and of the units that the plan holds."""
        day = outcome.day
        if outcome.planned.priced or not (at_sites := outcome.planned.prices):
            return None
        units = zip(self._assets.units, outcome.planned.plan.units, strict=True)
        free = {unit.name for unit, plan in units if not held_intervals(unit, plan)}
        prices = tuple(
            () if name in free else at_sites[day.site_of[name]][: day.assets.count] for name in names_of(self._assets)
        )
        return PlanPrices(prices, self._known.grid.network.resistance is not None)

    def result_of(self, outcome: Outcome, planned: DayPlan) -> Result:
        """Return the result for the caller."""
        members = self._terms.members(self._request.day.start_s)
        outcome = outcome._replace(left_out={name: why for name, why in outcome.left_out.items() if name in members})
        if planned.priced and planned.expects_trade:
            message = "regions are absent, so positions and reserve are not paid; real time settles the day"
            self.warnings.append(codes.POSITIONS_NOT_PAID(message, outcome.left_out))
        return Result(
            self.models,
            planned,
            PlanCost.of(self._horizon[0].time, outcome.day, outcome.planned.turn),
            dict.fromkeys(outcome.left_out, "--alone was given") if self._request.alone else outcome.left_out,
            (*self._diagnose(outcome, outcome.day), *self.warnings),
            outcome.planned.misses,
            self._views,
        )

    def _diagnose(self, outcome: Outcome, day: RegionDay) -> Iterator[Diagnostic]:
        if outcome.planned.misses:
            yield PLAN_SHORTFALL(shortfall(outcome.planned, [day]), [self._region])
        if warning := gap_warning(day, outcome.planned.turn):
            yield warning
        if not outcome.planned.is_settled:
            yield PLAN_NOT_SETTLED("limits or losses still changed in the last rehearsal", [self._region])
        if mispriced := loss_price_warning([outcome.planned]):
            yield mispriced
        has_prices = outcome.planned.priced or self._takes_prices
        units = () if has_prices else zip(day.assets.units, outcome.planned.plan.units, strict=True)
        if ramping := [unit.name for unit, plan in units if any(tight_intervals(unit, plan))]:
            yield ramps_note(ramping)
        if _requires_reserve(self._forecast.expected) and not _requires_reserve(day):
            problem = "the plan has no reserve, because the regions that took part cannot hold it"
            yield codes.PLAN_WITHOUT_RESERVE(problem, [self._region])

    def store_doubts(self, planned: Assets) -> Iterator[Diagnostic]:
        """Yield the reasons why the operator's forecast cannot tell what the energy in these stores is worth."""
        forecast = self._request.forecast
        in_forecast = {store.name for store in self._forecast.expected.assets.stores}
        stores = {store.name for store in planned.stores if store.name not in self._request.without} & in_forecast
        if not stores:
            return
        emptied = sorted(stores - reservoirs(forecast.case))
        ends_with_day = forecast.intervals[-1].end_s == self._request.day.end_s
        if emptied and ends_with_day:
            problem = "[store keeps|stores keep] nothing for later, because the forecast ends with the day"
            yield codes.FORECAST_ENDS_WITH_DAY.counted(problem, emptied)
        if not (ends_with_day or self._is_whole or self._request.alone):
            problem = "[store values its|stores value their] energy without trade, as the forecast lacks other regions"
            remedy = codes.FORECAST_LACKS_REGIONS.remedy
            yield codes.FORECAST_LACKS_REGIONS.counted(problem, sorted(stores), remedy)


def _requires_reserve(day: RegionDay) -> bool:
    requirements = day.reserves.requirements if day.reserves else ()
    return any(day.reserve_w) or any(any(reserve.required_w) for reserve in requirements)
