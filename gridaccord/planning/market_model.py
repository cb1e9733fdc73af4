"""A market as data: its grid, regions and intervals, the offers in each, and what its stores expect."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from statistics import fmean
from typing import Any, NamedTuple

from actors.fleet.bidders import as_curve, at_plan
from actors.fleet.day_offers import with_planned_prices
from actors.fleet.plan import Course, FleetPlan, PlannedPrice, PlannedStore, Target
from actors.fleet.previews import Previews
from actors.fleet.roles import Identity
from coordinator.interval.statements.schedules import Curve
from coordinator.market.offers import Offer, OfferBook, build_book
from coordinator.market.pickup import shares_of
from coordinator.scheduling.disclosure import RegionDay
from coordinator.scheduling.model import USUAL_EFFORT, Effort
from coordinator.scheduling.programs.look_ahead import Plan
from coordinator.scheduling.programs.periods import Spreads
from coordinator.scheduling.programs.shares import offered_ranges_w, stated_shares
from gridaccord.planning.allotment import Allotment
from gridaccord.planning.market_checks import pricing_warnings
from gridaccord.planning.schedules.handover import UnitStates
from gridaccord.planning.schedules.inputs import (
    days,
    idle_offers,
    region_days,
    running_costs,
    unrefined_offers,
)
from gridaccord.planning.schedules.planning import DayPlans, PlannedDay
from gridaccord.planning.schedules.reserves import reserve_rows
from gridaccord.planning.schedules.store_outlook import Excerpts, Levels, Powers, Revision, StoreOutlook, WaterValues
from gridaccord.planning.storage_plans.outlook import Excerpt, Optimum
from gridaccord.planning.upper_market import UpperMarket
from gridaccord.scenario.case_plan import (
    FleetParameters,
    StoreSite,
    buses_of_resources,
    expected_dispatch,
    plans_of_case,
    prices_of_stores,
)
from gridaccord.scenario.cases import (
    SECONDS_PER_HOUR,
    MarketInterval,
)
from gridaccord.scenario.faults import Fault
from gridaccord.scenario.forecast import Forecast, local_prices
from gridaccord.scenario.horizon import (
    networks_of,
)
from gridaccord.scenario.shares import (
    Responding,
    awarded_shares,
    from_minimum,
    last_resort_of_stores,
    minimum_w,
    units_with_minimum,
)
from gridaccord.scenario.units import error_warnings, has_quadratic_costs
from gridaccord_base.diagnostics import Diagnostic
from gridaccord_base.grouping import grouped
from topology.ac.feeders import market_network, with_reactive_of
from topology.bidding_feeders import BiddingFeeder
from topology.csv_folder.layout import BORDERS, SHIFT_KEYS
from topology.dc import DcNetwork
from topology.grid import Case, Grid, Resource
from topology.pickup import running_responders
from topology.regions import RegionCut, cut_network, joined_cut, outages_across_regions
from topology.varying import Values, of_network, varied_grid

Reshape = Callable[[Grid, Mapping[str, str]], Grid]
"""Takes the grid of an interval and the region of each site, and returns the grid that a market sees instead."""
GuessedPlans = Callable[["ScenarioMarket", Sequence[Mapping[str, RegionDay]]], Mapping[str, PlannedDay]]
"""Takes a market and the inputs of all its days. Returns plans that others have made ahead, by their beginnings."""


class Planning(NamedTuple):
    """How the days of a market are planned, if it `is_committed`. A plan that `is_priced` also has positions."""

    is_committed: bool = False
    look_ahead_h: int = 0
    effort: Effort = USUAL_EFFORT
    is_priced: bool = False
    warm_up_until_s: int | None = None
    """In a part of a study: the time at which its results begin."""
    left: tuple[UnitStates, ...] = ()
    """The true states as the warm-up ends: in this market's plan, and then in that of any zonal market before it."""
    is_honest: bool = False
    """True for a market in memory with LMPs, and without strategies or agents."""
    has_slack: bool = True
    """False under a rule that may pay for offers. A unit that its plan holds then adds only an anchor to its offer."""


class Expectation(NamedTuple):
    """What the plans of a market know besides true costs and LMPs. `StoreOutlook` explains the parts."""

    previews: Previews | None = None
    revision: Revision | None = None
    leader: StoreOutlook | None = None
    spreads_in: Callable[[ScenarioMarket, range, Plan | None], Spreads] | None = None
    mixed_plan: Callable[[ScenarioMarket, range, Sequence[StoreSite], Mapping[str, Any]], Excerpt] | None = None
    guessed_plans: GuessedPlans | None = None


class NewerForecast(NamedTuple):
    """A market with what has become known since, and the powers of the stores that plans cannot move."""

    market: ScenarioMarket
    revised_w: Powers


@dataclass(frozen=True, slots=True)
class ScenarioMarket:
    """The market that a scenario describes. `plans` and `owners` have an entry for each region, in the same order."""

    case: Case
    region_of_site: Mapping[str, str]
    intervals: tuple[MarketInterval, ...]
    owners: Mapping[str, str]
    parameters: FleetParameters
    plans: Mapping[str, FleetPlan]
    outages: tuple[Fault, ...] = ()
    """The outages in the series of the case, which regions announce on their chains."""
    notes: tuple[Diagnostic, ...] = ()
    """The warnings about the case, and about what the market leaves out of it."""
    is_stored: bool = False
    """Whether a stored run has chosen the focus and the forecast."""
    is_saved: bool = False
    """Whether the units of `case` have the costs of leaving their saved dispatch."""
    reshapes: tuple[Reshape, ...] = ()
    planning: Planning = field(default_factory=Planning)
    ahead: ScenarioMarket | None = None
    """With two stages: the market that is expected a day ahead. This one then has the intervals of real time."""
    forced_outages: Mapping[int, Values] = field(default_factory=dict)
    """With two stages: the outages and derates that the forecast lacks, by the number of the interval."""
    unplanned: StoreOutlook | None = field(default=None, compare=False, repr=False)
    """If offers follow plans: what stores expected before these were made."""
    refilled: frozenset[str] = frozenset()
    """The stores that are to end the last interval with their first energy."""
    levels_wh: Levels = field(default_factory=dict)
    """In a part of a study: the levels of all stores at its seams."""
    seam_values: WaterValues = field(default_factory=dict)
    """The water values at these seams, and those of cyclic stores at both ends of the whole study."""
    excerpts: Excerpts = field(default_factory=dict, repr=False)
    identities: Mapping[str, Identity] = field(default_factory=dict, repr=False)
    """What each resource is, by its name."""
    expectation: Expectation = field(default_factory=Expectation, compare=False, repr=False)
    allotment: Allotment | None = field(default=None, compare=False, repr=False)
    """The shares of the case's budgets, with which units offer."""
    built_network: tuple[Grid, DcNetwork] | None = field(default=None, compare=False, repr=False, kw_only=True)
    """A grid with its network, which this market and its copies need not build again."""
    bidding_feeders: tuple[BiddingFeeder, ...] = field(default=(), kw_only=True)
    """The regions that bid in their parents, children first. They are among the `regions`."""
    joined_feeders: frozenset[str] = field(default=frozenset(), kw_only=True)
    """Those of them that are regions of the plans. A plan sees any other feeder as one curve."""
    optimum: Optimum | None = field(default=None, compare=False, repr=False, kw_only=True)
    """The plan of all intervals, if it was found together with the cycles or the `allotment`."""
    rough_feeders: frozenset[str] = frozenset()
    """The bidding feeders that have no limits and no losses in a forecast."""
    _outlook: list[StoreOutlook] = field(default_factory=list, init=False, compare=False, repr=False)
    _usual: list[DcNetwork] = field(default_factory=list, init=False, compare=False, repr=False)
    _awarded: dict[int, Mapping[str, int]] = field(default_factory=dict, init=False, compare=False, repr=False)
    _with_minimum: list[Mapping[str, Resource]] = field(default_factory=list, init=False, compare=False, repr=False)
    _upper: list[UpperMarket] = field(default_factory=list, init=False, compare=False, repr=False)

    @property
    def upper(self) -> UpperMarket:
        """The market on which the days are planned: the hub's regions, and the `joined_feeders`."""
        return self._uppers[0]

    @property
    def of_hub(self) -> UpperMarket:
        """The market of the hub's regions alone, which couple in each interval."""
        return self._uppers[-1]

    @property
    def _uppers(self) -> list[UpperMarket]:
        if not self._upper:
            curves = tuple(feeder for feeder in self.bidding_feeders if feeder.name not in self.joined_feeders)
            for feeders in dict.fromkeys((curves, self.bidding_feeders)):
                parts = self.case.grid, self.region_of_site, feeders, self.parameters.rules
                self._upper.append(UpperMarket(*parts, self.rough_feeders))
        return self._upper

    @property
    def regions(self) -> list[str]:
        """The names of the regions."""
        return list(self.owners)

    @property
    def days(self) -> list[range]:
        """The numbers of the intervals in each market day."""
        return days(self.intervals)

    @property
    def parts(self) -> int:
        """The number of intervals in a period of the plans."""
        return len(self.intervals) // len((self.ahead or self).intervals)

    @property
    def is_as_planned(self) -> bool:
        """True if honest offers and the limits of the grid are just those that the look-ahead expects."""
        grid = self.case.grid
        is_estimated = grid.losses or grid.voltage or has_quadratic_costs(self.case)
        has_price_takers = any(site.store.is_price_taker for site in self.parameters.stores)
        return not (is_estimated or has_price_takers or self.planning.is_committed or self.planning.is_priced)

    @property
    def has_exact_plan(self) -> bool:
        """True if one program plans the stores even in a long study, so that each price is optimal."""
        return self.is_as_planned or any(self.budget_prices)

    @property
    def repetitions(self) -> float:
        """How many times the intervals count in totals, on average. Without weights, this is 1."""
        return fmean(one.hours / (one.duration_s / SECONDS_PER_HOUR) for one in self.intervals)

    @property
    def warnings(self) -> tuple[Diagnostic, ...]:
        """The `notes`, the files that chains do not use, and a bound for the error of the steps of quadratic costs."""
        grid = self.case.grid
        unused = [name for name, rows in ((BORDERS, grid.borders), (SHIFT_KEYS, grid.shift_keys)) if rows]
        return (*self.notes, *pricing_warnings(unused), *self.step_warnings(grid.resource_names.values()))

    def step_warnings(self, units: Iterable[str], strategic: Iterable[str] = ()) -> tuple[Diagnostic, ...]:
        """Return a bound for the error that steps cause, if no clearing refines those of these `units`.

        Plans do not refine the steps of `strategic` resources either.
        """
        if not has_quadratic_costs(self.case):
            return ()
        names = set(units)
        parameters = self.parameters
        planned = {}
        if self.planning.is_committed and not (self.ahead or parameters.segments):
            marked_up = {*strategic, *parameters.strategies_by_resource(self.case), *self.marked_up_in_plans}
            planned = unrefined_offers(self.case, self.intervals, parameters.rules, marked_up)

        def stepped(number: int) -> list[Offer]:
            offers = parameters.unit_offers(self.case, self.intervals[number]) if names else []
            running = (replace(offer, id=name) for name, own in planned.items() if (offer := own[number]))
            return [*(offer for offer in offers if offer.id in names and offer.id not in planned), *running]

        return error_warnings(map(stepped, range(len(self.intervals))))

    def network_of(self, grid: Grid) -> DcNetwork:
        """Return the network that the market sees, given the grid of an interval. Raises GridError."""
        usual = self.case.grid
        if grid is not usual:
            is_same = usual.voltage and not self.reshapes and replace(grid, voltage=usual.voltage) == usual
            return with_reactive_of(self.network_of(usual), grid) if is_same else self._built(grid)
        if not self._usual:
            self._usual.append(self._built(grid))
        return self._usual[0]

    def _built(self, grid: Grid) -> DcNetwork:
        for reshape in self.reshapes:
            grid = reshape(grid, self.region_of_site)
        if self.built_network and self.built_network[0] is grid:
            return self.built_network[1]
        return market_network(grid)

    def responding(self, number: int) -> Responding:
        """Return the shares in the pick-up of lost power in an interval. Raises SolverError.

        A market that has yet to make its plans knows only the stated shares.
        """
        if not self.case.grid.terminals:
            return Responding()
        timed = self.intervals[number]
        if isinstance(plans := self.parameters.planned, DayPlans):
            day, place = plans.place(timed.start_s)
            return day.responding(place)
        if not self._awards_alone:
            return Responding(stated_shares(self.network_of(self.case.grid)))
        if number not in self._awarded:
            offers = self.offers(number)
            offers += last_resort_of_stores(self.parameters.stores, number, offers)
            least_w = {unit.bus: minimum_w(unit, timed) for unit in self.held_at_minimum.values()}
            network = self.network_of(varied_grid(self.case.grid, of_network(timed.changes)))
            self._awarded[number] = awarded_shares(network, offers, least_w, timed.duration_s, self.parameters.rules)
        return Responding(self._awarded[number])

    @property
    def _awards_alone(self) -> bool:
        """True if each interval awards its own shares, because no plan does."""
        has_plans = self.planning.is_committed or self.planning.is_priced or self.ahead
        return not has_plans and any(terminal.share is None for terminal in self.case.grid.terminals)

    @property
    def held_at_minimum(self) -> Mapping[str, Resource]:
        """The units that may run below their minimum, except while they have an award. They are by resource."""
        if not self._with_minimum:
            self._with_minimum.append(units_with_minimum(self.case) if self._awards_alone else {})
        return self._with_minimum[0]

    def as_responder(self, name: str, number: int, offer: Curve) -> Curve:
        """Return an offer that keeps a unit running while it has an award. An idle unit could not pick up."""
        if (unit := self.held_at_minimum.get(name)) and unit.bus in self.responding(number).shares:
            return from_minimum(offer, minimum_w(unit, self.intervals[number]))
        return offer

    def cut_of(self, network: DcNetwork, border_buses: Collection[str] = ()) -> RegionCut:
        """Divide a network into the regions that couple. In memory, `central_outages` join them."""
        regions = [self.region_of_site[bus] for bus in network.bus_ids]
        inner_buses = (inner.id for inner in self.case.grid.shifters if inner.bus in border_buses)
        border_buses = {*border_buses, *inner_buses}
        if not self.parameters.on_chains and (self.central_outages or outages_across_regions(network, regions)):
            return joined_cut(network, regions, border_buses)
        return cut_network(network, regions, border_buses)

    @property
    def central_outages(self) -> list[str]:
        """The outages that a coupling of the regions cannot carry. In memory, the regions then clear as one."""
        if not self.case.grid.security:
            return []
        network = self.network_of(self.case.grid)
        return outages_across_regions(network, [self.region_of_site[bus] for bus in network.bus_ids])

    def offers(self, number: int) -> list[Offer]:
        """Return the honest offers of an interval, without those of stores."""
        return self.parameters.offers(self.case, self.intervals[number], number)

    def during(self, numbers: range) -> ScenarioMarket:
        """Return the market in some intervals, without its market `ahead`. Random draws are those of the whole."""
        parameters = self.parameters
        stores = tuple(replace(site, store=site.store.during(numbers)) for site in parameters.stores)
        homes = tuple(replace(home, resource=home.resource.during(numbers)) for home in parameters.homes)
        outages = (fault for fault in self.outages if fault.interval in numbers)
        return replace(
            self._with(stores=stores, homes=homes),
            intervals=self.intervals[numbers.start : numbers.stop],
            plans={region: plan.during(numbers) for region, plan in self.plans.items()},
            outages=tuple(fault.model_copy(update={"interval": fault.interval - numbers.start}) for fault in outages),
            ahead=None,
            forced_outages={at - numbers.start: out for at, out in self.forced_outages.items() if at in numbers},
        )

    def with_allotment(self, allotment: Allotment | None) -> ScenarioMarket:
        """Return the market of all intervals in which units and stores keep to their shares of the budgets."""
        if allotment is None:
            return self
        ahead = self.ahead and self.ahead.with_allotment(allotment)
        if ahead:
            allotment = allotment.in_parts(self.parts, self.intervals[0].duration_s)
        time = len(self.intervals), self.intervals[0].duration_s
        stores = tuple(replace(site, store=allotment.limited(site.store, *time)) for site in self.parameters.stores)
        return replace(self._with(stores=stores), allotment=allotment, ahead=ahead)

    @property
    def budgeted(self) -> Collection[str]:
        """The units whose offers follow the `allotment`."""
        return self.allotment.places if self.allotment else ()

    @property
    def marked_up_in_plans(self) -> Collection[str]:
        """The units that are committed with the price of a budget on top of their costs."""
        return self.budgeted if any(self.budget_prices) else ()

    @property
    def budget_prices(self) -> tuple[float, ...]:
        return self.allotment.prices if self.allotment else ()

    def within_budgets(self, name: str, number: int, offer: Curve) -> Curve:
        """Return an offer with the shadow prices of budgets."""
        if (allotment := self.allotment) is None:
            return offer
        return allotment.offer(name, self.intervals[number].start_s, offer, self.parameters.rules)

    def held_units(self, number: int) -> Mapping[str, PlannedPrice]:
        """Return the units that offer their planned power at the planned price in an interval."""
        if isinstance(plans := self.parameters.planned, DayPlans):
            day, place = plans.place(self.intervals[number].start_s)
            held = day.held_units[place]
            return held if self.planning.has_slack else {name: one._replace(slack_w=0) for name, one in held.items()}
        return {}

    def with_planned_price(self, name: str, number: int, offer: Curve) -> Curve:
        return at_plan(offer, self.held_units(number).get(name))

    def expected_offer(self, name: str, number: int, honest: Curve) -> Curve:
        """Return what plans expect a resource to offer, given its honest offer."""
        offer = self.as_responder(name, number, self._previewed_offer(name, number, honest))
        return self.with_planned_price(name, number, offer)

    def _previewed_offer(self, name: str, number: int, honest: Curve) -> Curve:
        previews = self.expectation.previews
        if previews is None or name not in previews:
            return self.within_budgets(name, number, honest)
        if isinstance(plans := self.parameters.planned, DayPlans):
            day, place = plans.place(self.intervals[number].start_s)
            if name in day.outputs:
                return as_curve(day.outputs[name][place])
        return self.within_budgets(name, number, previews.offer(name, number, honest))

    def expected_offers(self, number: int) -> list[Offer]:
        """Return the `offers` of an interval as plans expect them."""
        changed = self.expectation.previews or (), self.budgeted, self.held_units(number), self.held_at_minimum
        return [
            self.expected_offer(one.id, number, Curve.of(one)).offer(one.id, one.bus)
            if any(one.id in names for names in changed)
            else one
            for one in self.offers(number)
        ]

    def secured(self, number: int, network: DcNetwork) -> DcNetwork:
        """Return a network of an interval, or its upper part, with the responders that plans expect."""
        if not network.terminals:
            return network
        shares, available_w = self.responding(number)
        responders = running_responders(shares, offered_ranges_w(self.expected_offers(number)), available_w)
        return network.with_shares(shares_of(responders, self.parameters.rules))

    def book(self, number: int) -> OfferBook:
        """Return the `expected_offers` of an interval as arrays."""
        return build_book(self.expected_offers(number), {}, self.case.grid.site_position, self.parameters.rules)

    def honest_prices(self, buses: Collection[str], numbers: range) -> Forecast:
        """Return the prices that strategies are told: those of a market without plans, stores and strategies."""
        networks = networks_of(self.case.grid, self.intervals[numbers.start : numbers.stop], self.network_of)
        books = (build_book(self.offers(at), {}, self.case.grid.site_position, self.parameters.rules) for at in numbers)
        return local_prices(map(self.secured, numbers, networks), books, buses, self.parameters.rules)

    def outlook(self, book_of: Callable[[int], OfferBook] | None = None) -> StoreOutlook:
        """Return the look-ahead of the stores. The first caller may give a quicker way to the same `book`."""
        if not self._outlook:
            parameters = self.parameters
            # An allotment has planned the stores across days, so the plans of single days do not guide them.
            plans = parameters.planned if isinstance(parameters.planned, DayPlans) and not self.allotment else None
            inputs = self.case.grid, self.intervals, parameters.stores, book_of or self.book, self.network_of
            previews, revision, leader, spreads_in, mixed_plan, _ = self.expectation
            outlook = StoreOutlook(
                *inputs,
                rules=parameters.rules,
                responding=self.responding,
                refilled=self.refilled,
                plans=plans,
                unplanned=self.unplanned,
                levels_wh=self.levels_wh,
                seam_values=self.seam_values,
                excerpts=self.excerpts,
                is_exact=self.has_exact_plan,
                is_certain=self.planning.is_honest and self.is_as_planned and not self.case.grid.terminals,
                previews=previews,
                revision=revision,
                leader=leader,
                spreads_of=partial(spreads_in, self) if spreads_in else None,
                feeder_sites=self.upper.feeder_sites,
                optimum=self.optimum,
                mixed_plan=partial(mixed_plan, self) if mixed_plan else None,
            )
            self._outlook.append(outlook)
        return self._outlook[0]

    def region_days(
        self,
        first: int,
        count: int,
        newer: NewerForecast | None = None,
        effort: Effort | None = None,
        *,
        is_whole_market: bool = True,
    ) -> dict[str, RegionDay]:
        """Return what each region of the plans brings to the day-ahead stage for these intervals.

        Raises CommitmentError, SolverError.
        """
        numbers = range(first, first + count)
        intervals = (newer.market if newer else self).intervals[first : numbers.stop]
        outlook = self.outlook()
        offers = [self.offers_and_bids(number, newer) for number in numbers]
        if self.upper.feeders:
            seen = self.upper.intervals(intervals) if self.upper.is_rough else intervals
            networks = networks_of(self.case.grid, seen, self.network_of)
            offers = [*map(self.upper.offers, networks, map(self.as_feeders_expect, numbers, offers))]
        stores = outlook.records(numbers)
        if stores and any(row.is_down for row in reserve_rows(self.case)):
            stores = [(replace(store, has_true_room=True), bus) for store, bus in stores]
        days = region_days(
            self.case,
            intervals,
            self.upper.region_of_site,
            offers,
            self.parameters.rules,
            self.parameters.segments,
            day_ahead=self.planning.is_priced,
            stores=stores,
            effort=effort or self.planning.effort,
            is_whole_market=is_whole_market,
        )
        # In a consortium, owners register their stores and bids, and nobody may state prices for them.
        if not (self.planning.is_priced and is_whole_market):
            return days
        # Without planned units and reserve, the look-ahead solves the same market, so both choose the same prices.
        is_plain = not any(day.assets.units or (day.reserves and day.reserves.requirements) for day in days.values())
        anchors = outlook.anchors(numbers, of_all=is_plain)
        by_region = grouped((self.region_of_site[bus], (bus, prices)) for bus, prices in anchors)
        return {region: replace(day, anchors=by_region.get(region, ())) for region, day in days.items()}

    def offers_and_bids(self, number: int, newer: NewerForecast | None = None) -> list[Offer]:
        """Return the `offers` of an interval, and the expected powers of the stores that plans cannot move."""
        known, revised_w = newer or NewerForecast(self, {})
        return known.offers(number) + self.outlook().bids(number, revised_w)

    def as_feeders_expect(self, number: int, offers: Iterable[Offer]) -> list[Offer]:
        """Return honest offers, of which those in feeders get the previews of strategies and the prices of budgets."""
        previews = self.expectation.previews or ()
        stores = {site.store.name for site in self.parameters.stores}
        return [
            self._previewed_offer(offer.id, number, Curve.of(offer)).offer(offer.id, offer.bus)
            if (offer.id in previews or offer.id in self.budgeted)
            and (offer.bus in self.upper.feeder_sites and offer.id not in stores)
            else offer
            for offer in offers
        ]

    def expecting(self, **parts: Any) -> ScenarioMarket:
        """Return the market with these parts of its `Expectation`."""
        return replace(self, expectation=self.expectation._replace(**parts))

    def running_costs(self, names: Collection[str]) -> dict[str, tuple[Curve, ...]]:
        """Return the cost of those of these resources that plans commit, in each interval if they run."""
        names = names if self.planning.is_committed else ()
        return running_costs(self.case, self.intervals, self.parameters.rules, self.parameters.segments, names)

    def with_plans(self, days: Iterable[PlannedDay] | DayPlans) -> ScenarioMarket:
        """Return the market in which units offer what these plans allow, and stores keep near them."""
        return self.with_offers(days if isinstance(days, DayPlans) else DayPlans(days))

    def briefed(self, forecast: Forecast | None = None) -> ScenarioMarket:
        """Return the market whose fleets tell their strategies the costs of running and a forecast of prices."""
        parameters = self.parameters
        names = parameters.strategies_by_resource(self.case).keys()
        if not names:
            return self
        if forecast is None:
            site_of = buses_of_resources(self.case, parameters)
            buses = dict.fromkeys(site_of[name] for name in names if site_of[name] in self.case.grid.bus_position)
            expected = self.ahead or self
            prices = expected.honest_prices(buses, range(len(expected.intervals)))
            forecast = {bus: tuple(price for price in own for _ in range(self.parts)) for bus, own in prices.items()}
        return self._with(strategy_forecast=forecast, running={} if self.ahead else self.running_costs(names))

    def with_offers(
        self, planned: Mapping[int, Mapping[str, Offer]], courses: Mapping[str, Course] | None = None
    ) -> ScenarioMarket:
        """Return the market with these offers of planned resources, by the start of the interval, and their courses."""
        market = replace(self._with(planned=planned, courses=courses or {}), unplanned=self.outlook())
        return market.with_fleets() if self.plans else market

    def with_idle_units(self) -> ScenarioMarket:
        """Return a market that has places for the offers of plans, if it is to get any."""
        starts_s = (timed.start_s for timed in self.intervals)
        return self.with_offers(dict.fromkeys(starts_s, idle_offers(self.case))) if self.planning.is_committed else self

    def with_targets(self, targets: Mapping[str, Sequence[Target]]) -> ScenarioMarket:
        """Return the market whose stores, also those in its fleets, have these targets."""

        def aimed(store: PlannedStore) -> PlannedStore:
            return replace(store, targets=tuple(targets.get(store.name, ())))

        def with_prices(plan: FleetPlan) -> FleetPlan:
            stores = tuple(map(aimed, plan.stores))
            prices = {store.name: store.planned_prices for store in stores if store.targets}
            return replace(plan, stores=stores, forecast_micro_per_mwh={**plan.forecast_micro_per_mwh, **prices})

        stores = tuple(replace(site, store=aimed(site.store)) for site in self.parameters.stores)
        plans = {region: with_prices(plan) for region, plan in self.plans.items()}
        return replace(self._with(stores=stores), plans=plans)

    def priced(self) -> ScenarioMarket:
        """Return the market whose plans have prices and positions."""
        return replace(self, planning=self.planning._replace(is_priced=True))

    def focused(self) -> ScenarioMarket:
        """Return the market in which quadratic costs have narrow steps around their expected dispatch."""
        market = self._with(focus_w=expected_dispatch(self.case, self.intervals, self.parameters, self.network_of))
        return replace(market, ahead=self.ahead and self.ahead.focused())

    def reshaped(self, reshapes: tuple[Reshape, ...]) -> ScenarioMarket:
        """Return the market that sees another grid, in both stages."""
        return replace(self, reshapes=reshapes, ahead=self.ahead and self.ahead.reshaped(reshapes))

    def with_fleets(self) -> ScenarioMarket:
        """Return the market with a forecast for price takers, and with the `plans` of its fleets.

        The other stores get their targets, unless a stored run has them, or the day-ahead stage must come first.
        """
        forecast = self.parameters.forecast if self.is_stored else self.forecast()
        market = self._with(forecast=forecast)
        plans = plans_of_case(self.case, self.intervals, self.region_of_site, self.owners, market.parameters)
        held = {number: market.held_units(number) for number in range(len(self.intervals))}
        market = replace(market, plans={region: with_planned_prices(plan, held) for region, plan in plans.items()})
        if self.is_stored or self.ahead or (self.planning.is_committed and not self.parameters.planned):
            return market
        return market.with_targets(self.outlook().targets())

    def forecast(self) -> Forecast:
        """Return the prices at the buses of price takers. With two stages, they are those expected a day ahead."""
        expected = (self.ahead or self).outlook().forecast
        return {bus: tuple(price for price in prices for _ in range(self.parts)) for bus, prices in expected.items()}

    def _with(self, **parameters: Any) -> ScenarioMarket:
        return replace(self, parameters=replace(self.parameters, **parameters))

    def expected_prices(self) -> dict[str, tuple[int, ...]]:
        """Return the prices that each store would expect if its forecast had no random error."""
        resources = [one for plan in self.plans.values() for one in plan.resources]
        return prices_of_stores(self.case, self.parameters, resources)

    @property
    def places(self) -> dict[str, tuple[float, float]]:
        """Mean latitude and longitude of each region's buses, in degrees. Regions without coordinates are left out."""
        found: dict[str, list[tuple[float, float]]] = {}
        for bus in self.case.grid.buses:
            if bus.latitude_deg is not None and bus.longitude_deg is not None:
                found.setdefault(self.region_of_site[bus.id], []).append((bus.latitude_deg, bus.longitude_deg))
        return {region: (fmean(at[0] for at in spots), fmean(at[1] for at in spots)) for region, spots in found.items()}
