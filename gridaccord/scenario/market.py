"""The market of a scenario: the case divided into regions, its intervals, and the fleet of each region."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import timedelta
from statistics import fmean

from actors.fleet.plan import MILLION, PER_MILLE, FleetPlan, Late, Lie, Lying
from actors.fleet.storage import check_store
from coordinator.commitment.disclosure import RegionDay
from coordinator.node.setup.errors import ConfigurationError
from gridaccord.scenario.case_plan import (
    FleetParameters,
    Focus,
    StoreSite,
    buses_of_resources,
    case_intervals,
    expected_dispatch,
    plans_of_case,
    prices_of_stores,
)
from gridaccord.scenario.cases import SECONDS_PER_HOUR, MarketInterval, run_intervals, with_load_profile
from gridaccord.scenario.consortium import owner_of
from gridaccord.scenario.day_ahead.inputs import region_days
from gridaccord.scenario.day_ahead.planning import PlannedDay
from gridaccord.scenario.horizon import (
    announced_outages,
    check_devices,
    check_gapless,
    of_one_length,
    without_gaps,
    without_series,
)
from gridaccord.scenario.households import battery_sites, homes_of
from gridaccord.scenario.price_caps import rules_for
from gridaccord.scenario.scenario import Fault, FaultKind, Scenario
from gridaccord.scenario.stores import CaseStore, Store, planned_at
from gridaccord.scenario.units import error_warnings, has_quadratic_costs
from topology.case_files import choose_regions
from topology.dc import DcNetwork, build_dc_network
from topology.errors import suggestion
from topology.grid import Case, Convention
from topology.plausibility import convention_warnings, outage_warnings


@dataclass(frozen=True, slots=True)
class Choices:
    """The parts of a market that another release or solver might derive differently from the same scenario."""

    convention: Convention
    region_of_site: Mapping[str, str]
    focus_w: Focus | None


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

    @property
    def regions(self) -> list[str]:
        """The names of the regions."""
        return list(self.plans)

    @property
    def repetitions(self) -> float:
        """How many times the intervals count in totals, on average. Without weights, this is 1."""
        return fmean(one.hours / (one.duration_s / SECONDS_PER_HOUR) for one in self.intervals)

    @property
    def warnings(self) -> tuple[str, ...]:
        """The warnings about the case, and about what a run leaves out of it."""
        intervals = self.intervals if has_quadratic_costs(self.case) else ()
        errors = error_warnings(self.parameters.unit_offers(self.case, one) for one in intervals)
        grid = self.case.grid
        left_out = outage_warnings(grid, build_dc_network(grid)) if grid.security or grid.losses else ()
        return (*self.case.warnings, *convention_warnings(grid), *left_out, *errors)

    def region_days(self, first: int, count: int) -> dict[str, RegionDay]:
        """Return what each region brings to the day-ahead stage for these intervals. Raises CommitmentError.

        The stage plans the stores of the case. It expects those of the scenario to stay idle.
        """
        bus_of = buses_of_resources(self.case, self.parameters)
        resources = [one for plan in self.plans.values() for one in plan.resources]
        numbers = range(first, first + count)
        offers = [[one.curves[number].offer(one.name, bus_of[one.name]) for one in resources] for number in numbers]
        intervals = self.intervals[first : first + count]
        return region_days(self.case, intervals, self.region_of_site, offers, self.parameters.rules)

    def with_plans(self, days: Iterable[PlannedDay]) -> ScenarioMarket:
        """Return the market in which units, and the stores of the case, offer what these plans allow."""
        planned = {one.start_s: day.offers(number) for day in days for number, one in enumerate(day.intervals)}
        names = next(iter(planned.values()))
        stores = tuple(site for site in self.parameters.stores if site.store.name not in names)
        parameters = replace(self.parameters, planned=planned, stores=stores)
        plans = plans_of_case(self.case, self.intervals, self.region_of_site, self.owners, parameters)
        return replace(self, parameters=parameters, plans=plans)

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
    scenario: Scenario, case: Case, *, on_chains: bool = True, choices: Choices | None = None, with_plans: bool = True
) -> ScenarioMarket:
    """Return the market of a scenario and its case. A sweep is not `on_chains`, so it is free of their limits.

    Unless it is `with_plans`, its `plans` are empty. Raises ConfigurationError, GridError, OfferError, FleetError.
    """
    case = without_series(case, scenario.ignore_series).with_convention((choices or scenario).convention)
    case = case.operated_with(scenario.security, scenario.losses)
    check_devices(case, scenario.shown_case)
    network = build_dc_network(case.grid)
    chosen = zip(network.bus_ids, choose_regions(case.grid, network, scenario.regions), strict=True)
    kept = choices.region_of_site if choices else {}
    region_of_site = case.grid.region_of_site([kept.get(bus, region) for bus, region in chosen])
    for key, store in scenario.stores.items():
        if store.bus not in case.grid.bus_position:
            known = suggestion(store.bus, case.grid.bus_position)
            problem = f"there is no bus {store.bus} in {scenario.shown_case}{known}"
            raise ConfigurationError(f"{key}.bus: {problem}")
    _check_households(scenario, case.grid.bus_position)
    _check_strategies(scenario, case)
    regions = list(dict.fromkeys(region_of_site.values()))
    owners = {region: owner_of(scenario, regions, region) for region in regions}
    intervals = _intervals(scenario, case)
    if not (on_chains or scenario.households or stores_of(scenario, case)):
        intervals = without_gaps(intervals)
    check_gapless(intervals, scenario.shown_case)
    outages = announced_outages(case.grid, region_of_site, intervals, scenario.shown_case) if on_chains else ()
    parameters = fleet_parameters(scenario, case, intervals, network)
    if not (on_chains or scenario.cap_offers):
        parameters = replace(parameters, rules=rules_for(case))
    for site in parameters.stores:
        check_store(site.store, len(intervals), intervals[0].duration_s)
    focus_w = choices.focus_w if choices else expected_dispatch(case, intervals, parameters)
    parameters = replace(parameters, focus_w=focus_w)
    plans = plans_of_case(case, intervals, region_of_site, owners, parameters) if with_plans else {}
    return ScenarioMarket(case, region_of_site, intervals, owners, parameters, plans, outages)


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
    for number, strategy in enumerate(scenario.strategies):
        for unit in strategy.units:
            key = f"strategies[{number}].units"
            if unit not in known:
                problem = f"there is no unit {unit} in service in {scenario.shown_case}{suggestion(unit, known)}"
                raise ConfigurationError(f"{key}: {problem}")
            if unit in seen:
                raise ConfigurationError(f"{key}: unit {unit} is listed twice; give it only one strategy")
            seen.add(unit)


def _intervals(scenario: Scenario, case: Case) -> tuple[MarketInterval, ...]:
    """Return the intervals to run, from the case's series or from the scenario's load profile."""
    profile, wanted = scenario.load_profile, scenario.intervals
    if profile is not None:
        if case.series:
            raise ConfigurationError(f"load_profile: {scenario.shown_case} has series.csv; use only one of the two")
        case = with_load_profile(case, profile.start, timedelta(minutes=profile.minutes), profile.factors)
    intervals = tuple(of_one_length(run_intervals(case, scenario.shown_case, None), scenario.shown_case))
    if profile is not None:
        intervals = tuple(replace(interval, duration_s=60 * profile.minutes) for interval in intervals)
    if wanted is not None and wanted > len(intervals):
        problem = f"{wanted} is more than the {len(intervals)} intervals of {scenario.shown_case}"
        raise ConfigurationError(f"intervals: {problem}; give at most {len(intervals)}, or leave this key out")
    return intervals[:wanted]


def fleet_parameters(
    scenario: Scenario, case: Case, intervals: Sequence[MarketInterval], network: DcNetwork
) -> FleetParameters:
    """Return the scenario's settings for devices, converted to whole numbers such as per mille and Wh."""
    lying, slow, late = (
        _timed(scenario, kind, intervals)
        for kind in (FaultKind.LYING_METERS, FaultKind.SLOW_METERS, FaultKind.LATE_READINGS)
    )
    strategies = {unit: given.class_for(unit) for given in scenario.strategies for unit in given.units}
    of_units = {unit.id: strategies.pop(unit.id) for unit in case.grid.resources if unit.id in strategies}
    devices = stores_of(scenario, case, intervals)
    stores = [(one.bus, planned_at(network, one, case_intervals(intervals))) for one in devices]
    return FleetParameters(
        seed=scenario.seed,
        meters=scenario.devices.meters,
        flexible_per_mille=round(scenario.devices.flexible_share * PER_MILLE),
        stores=(
            *(StoreSite(bus, replace(one, strategy=strategies.get(one.name))) for bus, one in stores),
            *battery_sites(scenario.households),
        ),
        homes=homes_of(scenario.households, scenario.events, scenario.seed, intervals),
        strategies=tuple(of_units.values()),
        lying=(
            *(Lying(one.share_ppm, from_s=one.from_s, until_s=one.until_s) for one in lying),
            *(Lying(one.share_ppm, (Lie.SLOW,), one.from_s, one.until_s, one.factor_per_mille) for one in slow),
        ),
        late=tuple(Late(one.share_ppm, one.from_s, one.until_s) for one in late),
        cap_offers=scenario.cap_offers,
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
    return [*scenario.stores.values(), *(CaseStore.of(row, changes) for row in case.stores)]
