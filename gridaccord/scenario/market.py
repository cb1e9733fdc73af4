"""The market of a scenario: the case divided into regions, its intervals, and the fleet of each region."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import timedelta
from functools import partial
from statistics import fmean
from typing import Any

import numpy as np

from actors.fleet.plan import BATTERY, MILLION, PER_MILLE, Course, FleetPlan, Late, Lie, Lying, PlannedStore, Target
from actors.fleet.roles import HOUSEHOLD, Identity, Role, unit_identities
from actors.fleet.storage import check_store
from coordinator.commitment.disclosure import RegionDay
from coordinator.commitment.model import LARGE_FROM, USUAL_EFFORT, Effort
from coordinator.commitment.stage import Say, quiet
from coordinator.interval.statements.schedules import STEPS_MAX
from coordinator.market.offers import MICRO, MarketRules, Offer, OfferBook, build_book
from coordinator.node.setup.errors import ConfigurationError
from gridaccord.scenario.case_plan import (
    FleetParameters,
    Focus,
    StoreSite,
    case_intervals,
    expected_dispatch,
    plans_of_case,
    prices_of_stores,
)
from gridaccord.scenario.cases import (
    SECONDS_PER_HOUR,
    UNDATED,
    MarketInterval,
    run_intervals,
    tied_inverters,
    with_free_inverters,
    with_load_profile,
)
from gridaccord.scenario.clock import Clock
from gridaccord.scenario.day_ahead.actual import in_parts, in_real_time, series_of
from gridaccord.scenario.day_ahead.inputs import (
    committed_units,
    days,
    region_days,
    store_name,
    stores_known_by_id,
)
from gridaccord.scenario.day_ahead.look_ahead import hours_after, look_ahead_hours, looking_ahead
from gridaccord.scenario.day_ahead.outages import with_outages
from gridaccord.scenario.day_ahead.planning import DayPlans, PlannedDay, planned_day, planned_days
from gridaccord.scenario.day_ahead.reserves import unbought_warnings
from gridaccord.scenario.day_ahead.store_outlook import Levels, Powers, StoreOutlook
from gridaccord.scenario.day_ahead.stores import in_periods
from gridaccord.scenario.forecast import Forecast
from gridaccord.scenario.horizon import (
    announced_outages,
    check_devices,
    check_feeders_stay,
    check_gapless,
    check_store_series,
    of_one_length,
    switches_between_regions,
    without_series,
)
from gridaccord.scenario.households import battery_sites, homes_of
from gridaccord.scenario.saved import at_saved_point, keeps_saved, with_saved_links
from gridaccord.scenario.scenario import (
    DEFAULT_MIN_MARGIN,
    DEFAULT_WINDOW_PER_MWH,
    STORE_KEYS,
    Fault,
    FaultKind,
    Scenario,
    owner_of,
)
from gridaccord.scenario.stores import Battery, CaseStore, Store, doubts_about, planned_at
from gridaccord.scenario.units import error_warnings, has_quadratic_costs, rules_for
from gridaccord_base.combinations import Option, check_combination
from topology.ac.demand_parts import with_parts_apart
from topology.ac.feeders import check_has_feeders, feeder_warnings, market_network, with_reactive_of
from topology.arrays import FloatArray
from topology.case_files import choose_regions
from topology.csv_folder.batteries import with_batteries_as_stores
from topology.csv_folder.layout import BORDERS, SHIFT_KEYS
from topology.dc import DcNetwork
from topology.errors import suggestion
from topology.grid import Case, Convention, Grid, load_name
from topology.plausibility import convention_warnings, outage_warnings, voltage_warnings, warnings_with_stores
from topology.regions import RegionCut, check_feeders, cut_network
from topology.validation import counted
from topology.varying import Emissions, Values, varied_grid, with_feeder_values

MOST_UNDATED_HOURS = 87_840
_BRIEF_EFFORT = Effort(gap=0.02, nodes=1)
_BRIEF_FROM = 600
"""With fewer choices, a full search is quick. A large day needs its nodes to find any good plan."""


@dataclass(frozen=True, slots=True)
class Choices:
    """The parts of a market that another release or solver might derive differently from the same scenario."""

    convention: Convention
    region_of_site: Mapping[str, str]
    focus_w: Focus | None
    forecast: Forecast | None = None
    is_before_0_5: bool = True
    """Whether a release before 0.5.0 began the run. Those did not write this field."""
    is_before_0_6: bool = True
    """Whether a release before 0.6.0 began the run. Its devices did not follow the clock of the case."""


Reshape = Callable[[Grid, Mapping[str, str]], Grid]
"""Takes the grid of an interval and the region of each site, and returns the grid that a market sees instead."""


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
    notes: tuple[str, ...] = ()
    """The warnings about the case, and about what the market leaves out of it."""
    is_stored: bool = False
    """Whether a stored run has chosen the focus and the forecast."""
    is_saved: bool = False
    """Whether the units of `case` have the costs of leaving their saved dispatch."""
    reshapes: tuple[Reshape, ...] = ()
    look_ahead_h: int = 0
    ahead: ScenarioMarket | None = None
    """With two stages: the market that is expected a day ahead. This one then has the intervals of real time."""
    is_priced: bool = False
    """Whether the plans of this market have prices and positions."""
    forced_outages: Mapping[int, Values] = field(default_factory=dict)
    """With two stages: the outages and derates that the forecast lacks, by the number of the interval."""
    is_before_0_5: bool = False
    """Whether this is a stored run of a release before 0.5.0. It keeps that release's days, actual values and bids."""
    is_committed: bool = False
    """Whether the market has a day-ahead stage."""
    unplanned: StoreOutlook | None = field(default=None, compare=False, repr=False)
    """If offers follow plans: what stores expected before these were made."""
    revised_w: Powers = field(default_factory=dict)
    """In a market with a newer forecast: the powers of the stores that plans cannot move."""
    refilled: frozenset[str] = frozenset()
    """The stores that are to end the last interval with their first energy."""
    effort: Effort = USUAL_EFFORT
    levels_wh: Levels = field(default_factory=dict)
    """In a part of a study: the levels of all stores at its seams."""
    warm_up_until_s: int | None = None
    """In a part of a study: the time at which its results begin."""
    identities: Mapping[str, Identity] = field(default_factory=dict, repr=False)
    """What each resource is, by its name."""
    _outlook: list[StoreOutlook] = field(default_factory=list, init=False, compare=False, repr=False)
    _usual: list[DcNetwork] = field(default_factory=list, init=False, compare=False, repr=False)

    @property
    def regions(self) -> list[str]:
        """The names of the regions."""
        return list(self.owners)

    @property
    def days(self) -> list[range]:
        """The numbers of the intervals in each market day."""
        return days(self.intervals, from_midnight=not self.is_before_0_5)

    @property
    def has_long_plans(self) -> bool:
        """Whether a day to plan is large, or the user has chosen the effort."""
        return self.is_committed and (self._choices > LARGE_FROM or self.effort != USUAL_EFFORT)

    @property
    def _choices(self) -> int:
        """The committed units times the intervals of a day."""
        return len(committed_units(self.case)) * max(map(len, (self.ahead or self).days))

    def _effort_in(self, number: int) -> Effort:
        """Return the effort for the plan of an interval. A warm-up only has to show which units run as it ends."""
        is_warm_up = self.warm_up_until_s is not None and self.intervals[number].start_s < self.warm_up_until_s
        if is_warm_up and self.effort == USUAL_EFFORT and _BRIEF_FROM < self._choices <= LARGE_FROM:
            return _BRIEF_EFFORT
        return self.effort

    @property
    def parts(self) -> int:
        """The number of intervals in a period of the plans."""
        return len(self.intervals) // len((self.ahead or self).intervals)

    def outages_before(self, period: int) -> Values:
        """Return the forced outages that a day-ahead plan knows if it begins with this period."""
        first = period * self.parts
        follows = first and self.intervals[first - 1].end_s == self.intervals[first].start_s
        return self.forced_outages.get(first - 1, {}) if follows else {}

    def as_sold(self) -> ScenarioMarket | None:
        """Return the market `ahead`, in which each day has the outages that its plan knew."""
        if (ahead := self.ahead) is None:
            return None
        known = (with_outages(ahead.intervals[at], self.outages_before(day.start)) for day in ahead.days for at in day)
        return replace(ahead, intervals=tuple(known))

    @property
    def repetitions(self) -> float:
        """How many times the intervals count in totals, on average. Without weights, this is 1."""
        return fmean(one.hours / (one.duration_s / SECONDS_PER_HOUR) for one in self.intervals)

    @property
    def warnings(self) -> tuple[str, ...]:
        """The `notes`, the files that chains do not use, and a bound for the error of the steps of quadratic costs."""
        grid = self.case.grid
        unused = [name for name, rows in ((BORDERS, grid.borders), (SHIFT_KEYS, grid.shift_keys)) if rows]
        return (*self.notes, *pricing_warnings(unused), *self.step_warnings(grid.resource_names.values()))

    def step_warnings(self, units: Iterable[str]) -> tuple[str, ...]:
        """Return a bound for the error that steps cause, if no clearing refines those of these resources."""
        names = set(units)
        intervals = self.intervals if names and has_quadratic_costs(self.case) else ()
        offers = (self.parameters.unit_offers(self.case, one) for one in intervals)
        return error_warnings([one for one in given if one.id in names] for given in offers)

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
        return market_network(grid)

    def cut_of(self, network: DcNetwork) -> RegionCut:
        """Divide a network into the market's regions."""
        return cut_network(network, [self.region_of_site[bus] for bus in network.bus_ids])

    def offers(self, number: int) -> list[Offer]:
        """Return the honest offers of an interval, without those of stores."""
        return self.parameters.offers(self.case, self.intervals[number], number)

    def book(self, number: int) -> OfferBook:
        """Return the `offers` of an interval as arrays."""
        return build_book(self.offers(number), {}, self.case.grid.site_position, self.parameters.rules)

    def books(self) -> Iterator[OfferBook]:
        """Yield the `book` of each interval."""
        return map(self.book, range(len(self.intervals)))

    def outlook(self, book_of: Callable[[int], OfferBook] | None = None) -> StoreOutlook:
        """Return the look-ahead of the stores. The first caller may give a quicker way to the same `book`."""
        if not self._outlook:
            parameters = self.parameters
            plans = parameters.planned if isinstance(parameters.planned, DayPlans) else None
            inputs = self.case.grid, self.intervals, parameters.stores, book_of or self.book, self.network_of
            self._outlook.append(
                StoreOutlook(*inputs, parameters.rules, self.refilled, plans, self.unplanned, self.levels_wh)
            )
        return self._outlook[0]

    def region_days(self, first: int, count: int, known: ScenarioMarket | None = None) -> dict[str, RegionDay]:
        """Return what each region brings to the day-ahead stage for these intervals. Raises CommitmentError.

        `known` is this market with a newer forecast. Before 0.5.0, the stage knew only the stores of the case.
        """
        known = known or self
        numbers = range(first, first + count)
        outlook = None if self.is_before_0_5 else self.outlook()
        return region_days(
            self.case,
            known.intervals[first : numbers.stop],
            self.region_of_site,
            [known.offers(number) + (outlook.bids(number, known.revised_w) if outlook else []) for number in numbers],
            self.parameters.rules,
            self.parameters.segments,
            day_ahead=self.is_priced,
            stores=outlook.records(numbers) if outlook else None,
            effort=self._effort_in(first),
        )

    def planned_days(self, say: Say = quiet) -> Iterator[PlannedDay]:
        """Plan each day from the true costs. Raises the errors of `planning.planned_days`."""
        return planned_days(
            self.intervals, self._looking_ahead, self._cut_with, self.parameters.rules, say, self.levels_wh
        )

    def planned_day(
        self,
        numbers: range,
        begin: Callable[[RegionDay], RegionDay],
        update: Callable[[MarketInterval], MarketInterval],
        levels: Mapping[str, int],
        say: Say = quiet,
    ) -> PlannedDay:
        """Plan one of the `days`, or its rest. Raises as `planned_days`.

        `begin` gives each region its first state, and `update` adds to a forecast what has become known since.
        `levels` has the real energy in each store.
        """
        known = self.updated(range(numbers.start, self._look_ahead(numbers).stop), update, levels)
        inputs = {region: begin(day) for region, day in self._looking_ahead(numbers.start, len(numbers), known).items()}
        return planned_day(known.intervals[numbers.start :], inputs, self._cut_with, self.parameters.rules, say)

    def updated(
        self, numbers: range, update: Callable[[MarketInterval], MarketInterval], levels: Mapping[str, int]
    ) -> ScenarioMarket:
        """Return the market with a newer forecast of these intervals, given the real `levels` as they begin."""
        intervals = list(self.intervals)
        intervals[numbers.start : numbers.stop] = (update(self.intervals[number]) for number in numbers)
        known = replace(self, intervals=tuple(intervals))
        return replace(known, revised_w=self.outlook().revised_powers(numbers, known.outlook(), levels))

    def _look_ahead(self, day: range) -> range:
        hours = look_ahead_hours(self.case, self.look_ahead_h, has_stores=bool(self.outlook().followers))
        return hours_after(self.intervals, day, hours)

    def _looking_ahead(self, first: int, count: int, known: ScenarioMarket | None = None) -> dict[str, RegionDay]:
        given = self.region_days(first, count, known)
        later = self._look_ahead(range(first, first + count))
        ahead = self.region_days(later.start, len(later), known) if later else {}
        worth_of = self.outlook().recorded_values(later.stop, later.start if self.is_priced else None)
        return {region: looking_ahead(day, ahead.get(region), worth_of) for region, day in given.items()}

    def _cut_with(self, values: Values) -> RegionCut:
        return self.cut_of(self.network_of(varied_grid(self.case.grid, values)))

    def with_plans(self, days: Iterable[PlannedDay] | DayPlans) -> ScenarioMarket:
        """Return the market in which units offer what these plans allow, and stores keep near them."""
        return self.with_offers(days if isinstance(days, DayPlans) else DayPlans(days))

    def with_offers(
        self, planned: Mapping[int, Mapping[str, Offer]], courses: Mapping[str, Course] | None = None
    ) -> ScenarioMarket:
        """Return the market with these offers of planned resources, by the start of the interval, and their courses."""
        market = replace(self._with(planned=planned, courses=courses or {}), unplanned=self.outlook())
        # Before 0.5.0, a planned store had its offers from the plan, like a unit.
        fixed = next(iter(planned.values())) if self.is_before_0_5 else ()
        stores = tuple(site for site in self.parameters.stores if site.store.name not in fixed)
        return market.with_fleets(stores) if self.plans else market._with(stores=stores)

    def with_price_takers(self, names: Collection[str]) -> ScenarioMarket:
        """Return the market in which the stores with these names plan alone. Raises ConfigurationError."""
        check_store_series(self.case, "strategies", {row.id for row in self.case.stores if store_name(row) in names})
        sites = self.parameters.stores
        stores = tuple(replace(at, store=at.store.as_price_taker()) if at.store.name in names else at for at in sites)
        return replace(self._with(stores=stores), ahead=self.ahead and self.ahead.with_price_takers(names))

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

    def focused(self) -> ScenarioMarket:
        """Return the market in which quadratic costs have narrow steps around their expected dispatch."""
        market = self._with(focus_w=expected_dispatch(self.case, self.intervals, self.parameters, self.network_of))
        return replace(market, ahead=self.ahead and self.ahead.focused())

    def reshaped(self, reshapes: tuple[Reshape, ...]) -> ScenarioMarket:
        """Return the market that sees another grid, in both stages."""
        return replace(self, reshapes=reshapes, ahead=self.ahead and self.ahead.reshaped(reshapes))

    def with_fleets(self, stores: tuple[StoreSite, ...]) -> ScenarioMarket:
        """Return the market with a forecast for price takers, and with the `plans` of fleets that have `stores`.

        The other stores get their targets, unless a stored run has them, or the day-ahead stage must come first.
        """
        forecast = self.parameters.forecast if self.is_stored else self.forecast()
        market = self._with(stores=stores, forecast=forecast)
        plans = plans_of_case(self.case, self.intervals, self.region_of_site, self.owners, market.parameters)
        market = replace(market, plans=plans)
        if self.is_stored or self.ahead or (self.is_committed and not self.parameters.planned):
            return market
        return market.with_targets(self.outlook().targets())

    def forecast(self) -> Forecast:
        """Return the prices at the buses of price takers. With two stages, they are those expected a day ahead."""
        expected = (self.ahead or self).outlook().forecast
        return {bus: tuple(price for price in prices for _ in range(self.parts)) for bus, prices in expected.items()}

    def forecast_and_actual(self) -> tuple[dict[str, FloatArray], dict[str, FloatArray]]:
        """Return the expected and the real MW of each series of demand and available power, in each real interval."""
        grid, known = self.case.grid, self.ahead or self
        usual = {("demand", bus.id): bus.demand_mw for bus in grid.buses}
        usual |= {("available", unit.id): unit.max_mw for unit in grid.resources}
        expected = in_parts(self.case, known.intervals, self.parts, is_stepped=self.is_before_0_5)
        real = series_of(self.intervals)
        keys = [key for key in real if key in usual]
        return (
            {":".join(key): expected.get(key, np.full(len(self.intervals), usual[key])) for key in keys},
            {":".join(key): real[key] for key in keys},
        )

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


def market_of(
    scenario: Scenario,
    case: Case,
    *,
    on_chains: bool = True,
    choices: Choices | None = None,
    with_plans: bool = True,
    intervals: Sequence[MarketInterval] = (),
) -> ScenarioMarket:
    """Return the market of a scenario and its case. A market that is not `on_chains` is free of their limits.

    Unless it is `with_plans`, it has no `plans`, focus or forecast. `intervals` replaces those that the scenario
    chooses. Raises ConfigurationError, GridError, OfferError, FleetError.
    """
    _check_keys(scenario, on_chains)
    if scenario.splits_loads and not intervals:  # Given intervals have the demand of the case as it is.
        case = with_parts_apart(case)
    if scenario.load_profile or (scenario.intervals or 1) > 1:
        case = with_batteries_as_stores(case)
    if scenario.voltage and not (keeps_saved(scenario, case) or (choices and choices.is_before_0_5)):
        case = with_free_inverters(case)
    case = without_series(case, scenario.ignore_series).with_convention((choices or scenario).convention)
    case = case.operated_with(scenario.security, scenario.losses, scenario.voltage)
    of_intervals = partial(_market, on_chains=on_chains, choices=choices)
    if scenario.day_ahead:
        expected = tuple(of_one_length(intervals, scenario.shown_case)) or _intervals(scenario, case)
        is_before_0_5 = bool(choices and choices.is_before_0_5)
        case, real, outages, notes = in_real_time(scenario, case, expected, is_before_0_5=is_before_0_5)
        # The lists of these keys count the intervals of real time.
        of_forecast = scenario.model_copy(update=dict.fromkeys((*STORE_KEYS, "strategies", "events", "faults"), ()))
        market = of_intervals(scenario, case, real)
        ahead = replace(of_intervals(of_forecast, case, expected), is_priced=True)
        ahead = replace(ahead, parameters=replace(ahead.parameters, stores=_expected_stores(market, ahead)))
        market = replace(market, ahead=ahead, forced_outages=outages, notes=(*market.notes, *notes))
    else:
        market = of_intervals(scenario, case, intervals)
    stores = (site.store for site in market.parameters.stores)
    market = market.with_price_takers({store.name for store in stores if store.strategy or market.is_before_0_5})
    return (market if choices else market.focused()).with_fleets(market.parameters.stores) if with_plans else market


def _expected_stores(real: ScenarioMarket, ahead: ScenarioMarket) -> tuple[StoreSite, ...]:
    """Return all stores in the periods of the plans. Those that the forecast does not describe are as in real time."""
    forecast = {site.store.name: site for site in ahead.parameters.stores}
    count = len(ahead.intervals)
    return tuple(
        forecast.get(site.store.name)
        or replace(site, store=in_periods(site.store, count, len(real.intervals) // count))
        for site in real.parameters.stores
    )


def _market(
    scenario: Scenario, case: Case, intervals: Sequence[MarketInterval], *, on_chains: bool, choices: Choices | None
) -> ScenarioMarket:
    network, is_saved = market_network(case.grid), keeps_saved(scenario, case)
    check_has_feeders(case.grid, network)
    if scenario.co2_price:
        case, intervals = _with_co2_price(scenario, case, intervals, is_saved=is_saved)
    if is_saved:
        case, scenario = at_saved_point(case, network), scenario.model_copy(update={"minimums": "kept"})
    if on_chains:
        check_devices(case, scenario.shown_case)
    chosen = zip(network.bus_ids, choose_regions(case.grid, network, scenario.regions), strict=True)
    kept = choices.region_of_site if choices else {}
    region_of_site = case.grid.region_of_site([kept.get(bus, region) for bus, region in chosen])
    check_feeders(network, [region_of_site[bus] for bus in network.bus_ids])
    for key, store in scenario.stores.items():
        if store.bus not in case.grid.bus_position:
            known = suggestion(store.bus, case.grid.bus_position)
            problem = f"there is no bus {store.bus} in {scenario.shown_case}{known}"
            raise ConfigurationError(f"{key}.bus: {problem}")
    _check_households(scenario, case.grid.bus_position)
    _check_strategies(scenario, case)
    regions = list(dict.fromkeys(region_of_site.values()))
    owners = {region: owner_of(scenario, regions, region) for region in regions}
    has_devices = on_chains or scenario.households or stores_of(scenario, case)
    if has_devices or not intervals:
        intervals = tuple(of_one_length(intervals, scenario.shown_case)) or _intervals(scenario, case)
    if on_chains or scenario.households or (has_devices and not scenario.commitment):
        check_gapless(intervals, scenario.shown_case)
    intervals = with_saved_links(case.grid, network, intervals) if is_saved else intervals
    if inside := {bus for feeder in network.feeders for bus in feeder.bus_ids[1:]}:
        intervals = [replace(one, changes=with_feeder_values(one.changes, one.demand_mw, inside)) for one in intervals]
    if on_chains:
        check_feeders_stay(
            network,
            switches_between_regions(case.grid, region_of_site),
            intervals,
            scenario.faults,
            scenario.shown_case,
        )
    outages = announced_outages(case.grid, region_of_site, intervals, scenario.shown_case) if on_chains else ()
    clock = _clock(scenario, case, intervals, is_plain=bool(choices and choices.is_before_0_6))
    parameters = replace(
        fleet_parameters(scenario, case, intervals, network, clock),
        rules=MarketRules() if on_chains or scenario.cap_offers else rules_for(case),
        focus_w=choices.focus_w if choices else {},
        forecast=choices.forecast if choices else None,
        on_chains=on_chains,
    )
    for name, count in Counter(site.store.name for site in parameters.stores).items():
        if count > 1:
            raise ConfigurationError(f"{count} stores have the name {name}; rename all but one")
    for site in parameters.stores:
        check_store(site.store, len(intervals), intervals[0].duration_s)
    notes = tuple(_notes(scenario, case, network, parameters, len(regions)))
    for key, store in scenario.stores.items():
        notes += tuple(f"{key}: {doubt}" for doubt in doubts_about(store, clock))
    market = ScenarioMarket(
        case, region_of_site, (*intervals,), owners, parameters, {}, outages, notes, bool(choices), is_saved
    )
    return replace(
        market,
        look_ahead_h=scenario.look_ahead_h,
        effort=Effort(scenario.plan_gap, scenario.plan_nodes),
        is_committed=scenario.commitment,
        is_before_0_5=bool(choices and choices.is_before_0_5),
        identities=_identities(scenario, case, parameters, intervals[0]),
    )


def _identities(
    scenario: Scenario, case: Case, parameters: FleetParameters, first: MarketInterval
) -> dict[str, Identity]:
    identities = unit_identities(case.grid)
    identities |= {load_name(bus): Identity(Role.LOAD, bus, "load") for bus in (*case.load_buses, *first.demand_mw)}
    identities |= {home.resource.name: Identity(Role.LOAD, home.name, HOUSEHOLD) for home in parameters.homes}
    declared = {BATTERY + home.name: (home.name, Battery.kind) for home in parameters.homes}
    declared |= {store.resource: (store.name, store.kind) for store in stores_of(scenario, case)}
    stores = (site.store for site in parameters.stores)
    return identities | {store.name: Identity.of_store(store, *declared[store.name]) for store in stores}


def _with_co2_price(
    scenario: Scenario, case: Case, intervals: Sequence[MarketInterval], *, is_saved: bool
) -> tuple[Case, list[MarketInterval]]:
    """Return the case, and some of its intervals, with the price of CO2 in their costs."""
    emissions, price = Emissions(case), scenario.co2_price
    check_combination(ConfigurationError, {Option.CO2_PRICE: price, Option.SAVED: is_saved, Option.PLAN: scenario.plan})
    priced = [replace(one, changes=emissions.priced_values(one.changes, price)) for one in intervals]
    return emissions.priced_case(price), priced


def pricing_warnings(unused: Sequence[str]) -> list[str]:
    """Return a warning for each of these files and keys for zones."""
    rules = {name: "zonal" if name == BORDERS else "flow-based" for name in unused}
    return [f"{name} is not used; it is for studies and sweeps with `pricing: {rule}`" for name, rule in rules.items()]


def _check_keys(scenario: Scenario, on_chains: bool) -> None:
    """Raise ConfigurationError for a key that chains or the day-ahead stage cannot follow."""
    used = {
        Option.CHAINS: on_chains,
        Option.COMMITMENT: scenario.commitment,
        Option.DAY_AHEAD: scenario.day_ahead,
        Option.MANY_SEGMENTS: (scenario.segments or 0) > STEPS_MAX,
        # A simulation can replace the scenario's rule, so it checks its own.
        Option.OTHER_PRICING: on_chains and scenario.pricing != "nodal",
        Option.MIN_MARGIN: scenario.min_margin != DEFAULT_MIN_MARGIN,
        Option.PLAN: scenario.plan,
        Option.PART_DAYS: scenario.part_days,
        Option.WINDOW: scenario.market.window_per_mwh != DEFAULT_WINDOW_PER_MWH,
    }
    check_combination(ConfigurationError, used, {Option.OTHER_PRICING: f"`pricing: {scenario.pricing}`"})


def _notes(
    scenario: Scenario, case: Case, network: DcNetwork, parameters: FleetParameters, regions: int
) -> Iterator[str]:
    rules = parameters.rules
    of_case = {CaseStore.of(row).resource for row in case.stores}
    added = (site.store for site in parameters.stores if site.store.name not in of_case)
    added_w = sum(
        max(limits.charge_w if store.direction > 0 else limits.discharge_w + limits.solar_w for limits in store.limits)
        for store in added
    )
    yield from warnings_with_stores(case, added_w / MILLION)
    yield from (*convention_warnings(case.grid), *outage_warnings(case.grid, network))
    yield from feeder_warnings(case.grid, network)
    yield from voltage_warnings(case)
    if case.series and (tied := tied_inverters(case)):
        yield counted("units that may be curtailed without need, because all cost the same (give costs)", tied)
    if case.stores and scenario.idle_stores and not scenario.commitment:
        problem = "stores that stay idle (they bid in runs, sweeps, studies and `couple --bidding-stores`)"
        yield counted(problem, [store.id for store in case.stores])
    if not scenario.day_ahead:
        yield from unbought_warnings(case, is_planned=scenario.commitment)
        if case.actual is not None:
            yield f"the actual values ({case.actual.name}) are not used; they are for a market with `day_ahead`"
    if scenario.commitment and not (scenario.day_ahead or scenario.segments):
        planned = committed_units(case)
        if curved := [one.resource for one in case.costs if one.resource in planned and any(one.polynomial[2:])]:
            problem = "planned units whose quadratic costs set prices in ten steps (`day_ahead` or `segments` is finer)"
            yield counted(problem, curved)
    if rules != MarketRules():
        lost = rules.value_of_lost_load_micro_per_mwh // MICRO
        yield f"some costs are beyond the usual price cap, so unserved demand counts {lost:,} per MWh"
    if scenario.regions.isdecimal() and int(scenario.regions) != regions:
        yield f"automatic regions: asked for {scenario.regions}, but the grid is divided into {regions}"


def _check_households(scenario: Scenario, buses: Collection[str]) -> None:
    """Raise ConfigurationError if households are at an unknown bus, or if a group or community name is taken."""
    taken = {*scenario.organizations}
    names = {f"households[{number}]": one.name for number, one in enumerate(scenario.households)}
    names |= {f"communities[{number}]": one.name for number, one in enumerate(scenario.communities)}
    for key, name in names.items():
        if name in taken:
            raise ConfigurationError(f"{key}.name: {name} is taken; choose another name")
        taken.add(name)
    for number, group in enumerate(scenario.households):
        for bus in group.buses:
            if bus not in buses:
                problem = f"there is no bus {bus} in {scenario.shown_case}{suggestion(bus, buses)}"
                raise ConfigurationError(f"households[{number}].buses: {problem}")


def _check_strategies(scenario: Scenario, case: Case) -> None:
    """Raise ConfigurationError if a strategy names an unknown unit, or if a unit has two strategies."""
    known, seen = [unit.id for unit in case.grid.resources if unit.in_service], set[str]()
    known += [store.resource for store in stores_of(scenario, case)]
    known += stores_known_by_id(case)
    for number, strategy in enumerate(scenario.strategies):
        for unit in strategy.units:
            key = f"strategies[{number}].units"
            if unit not in known:
                problem = f"there is no unit {unit} in service in {scenario.shown_case}{suggestion(unit, known)}"
                raise ConfigurationError(f"{key}: {problem}")
            if unit in seen:
                raise ConfigurationError(f"{key}: unit {unit} is listed twice; give it only one strategy")
            seen.add(unit)


def _dated(scenario: Scenario, case: Case) -> Case:
    """Return the case with times. Without series or a load profile, it has its constant demand in each hour."""
    profile, wanted, source = scenario.load_profile, scenario.intervals, scenario.shown_case
    if profile is not None:
        used = {Option.LOAD_PROFILE: True, Option.SERIES: case.series}
        check_combination(ConfigurationError, used, {Option.SERIES: f"the series of {source}"})
        case = with_load_profile(case, profile.start, timedelta(minutes=profile.minutes), profile.factors)
    elif not case.series:
        if (wanted or 1) > MOST_UNDATED_HOURS:
            raise ConfigurationError(f"intervals: {source} has no series; give at most {MOST_UNDATED_HOURS}")
        case = with_load_profile(case, scenario.start or UNDATED, timedelta(hours=1), [1.0] * (wanted or 1))
    return case


def _clock(scenario: Scenario, case: Case, intervals: Sequence[MarketInterval], *, is_plain: bool = False) -> Clock:
    if is_plain or not (scenario.stores or scenario.households):
        return Clock.of(case_intervals(intervals))
    times = [interval.time for interval in intervals]
    return Clock.of_case(_dated(scenario, case).table, case_intervals(intervals), times)


def _intervals(scenario: Scenario, case: Case) -> tuple[MarketInterval, ...]:
    """Return the intervals to run."""
    wanted = scenario.intervals
    source = scenario.shown_case
    start = scenario.start.isoformat() if scenario.start else None
    intervals = tuple(of_one_length(run_intervals(_dated(scenario, case), source, None, start), source))
    if wanted is not None and wanted > len(intervals):
        problem = f"{wanted} is more than the {len(intervals)} intervals of {scenario.shown_case}"
        raise ConfigurationError(f"intervals: {problem}; give at most {len(intervals)}, or leave this key out")
    return intervals[:wanted]


def relaxes_minimums(scenario: Scenario, case: Case) -> bool:
    """Return whether the units that no day-ahead stage plans may run below their minimum power."""
    if scenario.minimums is None:
        return bool(case.series or scenario.load_profile or scenario.commitment) and not keeps_saved(scenario, case)
    return scenario.minimums == "relaxed"


def fleet_parameters(
    scenario: Scenario, case: Case, intervals: Sequence[MarketInterval], network: DcNetwork, clock: Clock | None = None
) -> FleetParameters:
    """Return the scenario's settings for devices, converted to whole numbers such as per mille and Wh."""
    lying, slow, late = (
        _timed(scenario, kind, intervals)
        for kind in (FaultKind.LYING_METERS, FaultKind.SLOW_METERS, FaultKind.LATE_READINGS)
    )
    strategies = {unit: given.class_for(unit) for given in scenario.strategies for unit in given.units}
    strategies |= {name: strategies[store] for store, name in stores_known_by_id(case).items() if store in strategies}
    of_units = {unit.id: strategies.pop(unit.id) for unit in case.grid.resources if unit.id in strategies}
    devices = stores_of(scenario, case, intervals)
    clock = clock or _clock(scenario, case, intervals)
    stores = [(one.bus, planned_at(network, one, clock)) for one in devices]
    return FleetParameters(
        seed=scenario.seed,
        meters=scenario.devices.meters,
        flexible_per_mille=round(scenario.devices.flexible_share * PER_MILLE),
        stores=(
            *(StoreSite(bus, replace(one, strategy=strategies.get(one.name))) for bus, one in stores),
            *battery_sites(scenario.households),
        ),
        homes=homes_of(scenario.households, scenario.events, scenario.seed, clock),
        strategies=tuple(of_units.values()),
        lying=(
            *(Lying(one.share_ppm, from_s=one.from_s, until_s=one.until_s) for one in lying),
            *(Lying(one.share_ppm, (Lie.SLOW,), one.from_s, one.until_s, one.factor_per_mille) for one in slow),
        ),
        late=tuple(Late(one.share_ppm, one.from_s, one.until_s) for one in late),
        cap_offers=scenario.cap_offers,
        relax_minimum=relaxes_minimums(scenario, case),
        segments=scenario.segments,
    )


@dataclass(frozen=True, slots=True)
class _MeterFault:
    share_ppm: int
    factor_per_mille: int
    from_s: int
    until_s: int


def _timed(scenario: Scenario, kind: FaultKind, intervals: Sequence[MarketInterval]) -> list[_MeterFault]:
    """Return the faults of one kind, with shares converted to integers and interval numbers converted to times."""
    starts = [*(interval.start_s for interval in intervals), intervals[-1].end_s]
    return [
        _MeterFault(
            round((fault.share or 0) * MILLION),
            round((fault.factor or 0) * PER_MILLE),
            starts[fault.interval],
            starts[min(fault.interval + fault.intervals, len(intervals))],
        )
        for fault in scenario.faults
        if fault.kind is kind and fault.interval < len(intervals)
    ]


def stores_of(scenario: Scenario, case: Case, intervals: Sequence[MarketInterval] = ()) -> list[Store]:
    """Return the stores of a scenario, then those of its case, with their series in these intervals."""
    changes = [one.changes for one in intervals]
    rows = () if scenario.idle_stores and not scenario.commitment else case.stores
    return [*scenario.stores.values(), *(CaseStore.of(row, changes) for row in rows)]
