"""Makes the market of a scenario: divides the case into regions, chooses the intervals, and plans the devices."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import timedelta
from functools import partial
from itertools import compress

import numpy as np

from actors.fleet.plan import BATTERY, MILLION, PER_MILLE, Late, Lie, Lying
from actors.fleet.roles import HOUSEHOLD, Identity, Role, unit_identities
from actors.fleet.storage import check_store
from coordinator.scheduling.model import Effort
from coordinator.settings.security import monitoring_of
from gridaccord.inputs.variants.co2_limit import check_emits, with_co2_limit
from gridaccord.planning.feeder_plans import with_planned_feeder_stores
from gridaccord.planning.market_checks import (
    check_devices_fit,
    check_heads_hold_only_copies,
    check_keys,
    checked_rules,
    store_aliases,
    warnings_about,
)
from gridaccord.planning.market_model import Planning
from gridaccord.planning.market_model import ScenarioMarket as ScenarioMarket
from gridaccord.planning.schedules.actual import in_real_time
from gridaccord.planning.schedules.holders import with_default_holders
from gridaccord.planning.schedules.inputs import committed_units
from gridaccord.planning.schedules.joined_feeders import (
    feeders_with_rules,
    with_unplanned_feeders,
)
from gridaccord.planning.schedules.outages import with_closed_switches
from gridaccord.planning.schedules.reserves import stand_in_holders
from gridaccord.planning.schedules.stores import in_periods, with_spillway
from gridaccord.planning.store_time import in_store_time, needs_store_time, with_case_times
from gridaccord.scenario import codes
from gridaccord.scenario.case_plan import (
    FleetParameters,
    Focus,
    StoreSite,
    case_intervals,
)
from gridaccord.scenario.cases import (
    UNDATED,
    MarketInterval,
    run_intervals,
    with_free_inverters,
    with_load_profile,
)
from gridaccord.scenario.clock import Clock
from gridaccord.scenario.faults import FaultKind
from gridaccord.scenario.forecast import Forecast
from gridaccord.scenario.horizon import (
    announced_outages,
    check_devices,
    check_feeder_ties,
    check_gapless,
    of_one_length,
    switches_between_regions,
    without_series,
)
from gridaccord.scenario.households import battery_sites, homes_of
from gridaccord.scenario.owners import owners_of
from gridaccord.scenario.pypsa_plan import with_plan_doubt
from gridaccord.scenario.saved import at_saved_point, keeps_saved, with_saved_links
from gridaccord.scenario.scenario import STORE_KEYS, Scenario
from gridaccord.scenario.stores import Battery, CaseStore, Store, doubts_about, planned_at
from gridaccord_base.combinations import Option, check_combination
from gridaccord_base.errors import ConfigurationError
from topology.ac.demand_parts import with_parts_apart
from topology.ac.feeders import check_has_feeders, market_network
from topology.bidding_feeders import BiddingFeeder, bidding_feeders
from topology.case_files import choose_regions
from topology.chain_outages import check_stated_shares
from topology.csv_folder.batteries import with_batteries_as_stores, with_batteries_for_one_hour
from topology.dc import DcNetwork
from topology.feeder_outages import FeederOutages
from topology.grid import (
    ELECTRICITY,
    TERMINAL,
    Case,
    Convention,
    Device,
    Grid,
    Measure,
    load_name,
    load_site,
    offering_site,
    real_bus,
)
from topology.load_sites import with_needed_sites, with_shared_buses
from topology.plausibility import guessed_limit_warnings
from topology.regions import check_feeders, outages_across_regions
from topology.shifters import fixed_shifter_warnings, with_shifters
from topology.terminals import case_with_terminals, with_varying_demand
from topology.units import W_PER_MW
from topology.varying import Emissions, with_feeder_values

MOST_UNDATED_HOURS = 87_840


@dataclass(frozen=True, slots=True)
class Choices:
    """The parts of a market that another release or solver might derive differently from the same scenario."""

    convention: Convention
    region_of_site: Mapping[str, str]
    focus_w: Focus | None
    forecast: Forecast | None = None
    strategy_forecast: Forecast | None = None
    part: tuple[int, int] | None = None
    """In a part of a run: the number of its first interval, and the number after its last."""
    plans_feeders: bool = False
    """Whether feeders can join a plan with positions. In the runs of earlier releases, they cannot."""


def market_of(
    scenario: Scenario,
    case: Case,
    *,
    on_chains: bool = True,
    choices: Choices | None = None,
    with_plans: bool = True,
    intervals: Sequence[MarketInterval] = (),
    for_chains: bool = False,
) -> ScenarioMarket:
    """Return the market of a scenario and its case. A market that is not `on_chains` is free of their limits.

    Unless it is `with_plans`, it has no `plans`, focus or forecast. `intervals` replaces those that the scenario
    chooses. A market in memory that plans `for_chains` moves no shifter.
    Raises ConfigurationError, GridError, OfferError, FleetError.
    """
    check_keys(scenario, on_chains)
    if scenario.splits_loads and not intervals:  # Given intervals have the demand of the case as it is.
        case = with_parts_apart(case)
    if scenario.load_profile or (scenario.intervals or 1) > 1:
        case = with_batteries_as_stores(case)
    else:
        case = with_batteries_for_one_hour(case)
    if scenario.voltage and not keeps_saved(scenario, case):
        case = with_free_inverters(case)
    case = without_series(case, scenario.ignore_series).with_convention((choices or scenario).convention)
    case = case.operated_with(scenario.security, scenario.losses, bool(scenario.voltage), monitoring_of(scenario))
    if scenario.voltage:
        case = replace(case, grid=replace(case.grid, buses_without_guess=_buses_without_guess(scenario, case)))
    if scenario.commitment:
        case = with_default_holders(case, is_bought=bool(scenario.day_ahead))
    given_series = case.table
    if is_moved := needs_store_time(scenario, case, has_chains=on_chains or for_chains):
        case, intervals = in_store_time(scenario, case, intervals or _intervals(scenario, case))
    of_intervals = partial(_market, on_chains=on_chains, choices=choices, is_for_chains=on_chains or for_chains)
    store_buses = {store.resource: store.bus for store in scenario.stores.values()}
    stand_ins = stand_in_holders(case, committed_units(case)) if scenario.day_ahead else set()
    of_intervals = partial(of_intervals, joining=partial(feeders_with_rules, case, store_buses, stand_ins))
    if scenario.day_ahead:
        expected = tuple(of_one_length(intervals, scenario.shown_case)) or _intervals(scenario, case)
        case, real, outages, notes = in_real_time(scenario, case, expected)
        case = _with_devices(scenario, _with_shared_buses(scenario, case, choices), real)
        outages = with_closed_switches(case.grid, outages, expected, real)
        # The lists of these keys count the intervals of real time.
        of_forecast = scenario.model_copy(update=dict.fromkeys((*STORE_KEYS, "strategies", "events", "faults"), ()))
        of_intervals = partial(of_intervals, actual=real)
        market = of_intervals(scenario, case, real)
        ahead = of_intervals(of_forecast, case, expected).priced()
        ahead = replace(ahead, parameters=replace(ahead.parameters, stores=_expected_stores(market, ahead)))
        market = replace(market, ahead=ahead, forced_outages=outages, notes=(*market.notes, *notes))
    else:
        case = _with_devices(scenario, _with_shared_buses(scenario, case, choices), intervals)
        market = of_intervals(scenario, case, intervals)
    if not _has_no_feeder_positions(scenario, choices):
        market = with_planned_feeder_stores(market)
    if is_moved:
        market = with_case_times(market, given_series)
    market = market.during(range(*choices.part)) if choices and choices.part else market
    if not with_plans:
        return market
    market = market if choices else market.focused()
    market = market.briefed(choices.strategy_forecast if choices else None)
    return market.with_fleets()


def _has_no_feeder_positions(scenario: Scenario, choices: Choices | None) -> bool:
    """Return True for a run with `day_ahead` that an earlier release has made. It has planned no feeder."""
    return bool(scenario.day_ahead and choices and not choices.plans_feeders)


def _buses_without_guess(scenario: Scenario, case: Case) -> frozenset[str]:
    """Return the buses that serve demand at another time or place.

    A feeder gives up a guessed minimum voltage when it sheds its own demand. It would not notice that the guess leaves
    a car empty tomorrow, or a house behind a heat pump cold.
    """
    buses = {store.bus for store in stores_of(scenario, case)}
    buses |= {site.bus for site in battery_sites(scenario.placed_households)}
    buses |= {converter.from_bus for converter in case.grid.converters}
    return frozenset(buses | {bus for link in case.grid.links for bus in (link.from_bus, link.to_bus)})


def _with_shared_buses(scenario: Scenario, case: Case, choices: Choices | None) -> Case:
    """Return the case with its `shared_buses`. A stored run keeps its load sites, and a saved point has none."""
    if not scenario.voltage:
        return case
    if choices or keeps_saved(scenario, case):
        sites = choices.region_of_site if choices else ()
        shared = frozenset(bus.id for bus in case.grid.buses if load_site(bus.id) in sites)
        return replace(case, grid=replace(case.grid, shared_buses=shared))
    homes = [bus for group in scenario.placed_households for bus in group.places.values()]
    stores = [store.bus for store in stores_of(scenario, case)]
    stores += (site.bus for site in battery_sites(scenario.placed_households))
    return with_shared_buses(case, homes, stores)


def _with_devices(scenario: Scenario, case: Case, intervals: Sequence[MarketInterval]) -> Case:
    """Return the case whose grid knows the ranges of its stores, and of its households if feeders bid."""
    grid = case.grid
    groups = scenario.placed_households if scenario.bidders else ()
    has_lost_power = grid.security and (grid.security != "n-1" or grid.named_outages)
    if not (has_lost_power and (groups or stores_of(scenario, case))):
        return case
    check_devices_fit(scenario, case, stores_of(scenario, case))
    intervals = tuple(of_one_length(intervals, scenario.shown_case)) or _intervals(scenario, case)
    clock = _clock(scenario, case, intervals)
    electric = (store for store in stores_of(scenario, case, intervals) if grid.carrier_of[store.bus] == ELECTRICITY)
    sites = (StoreSite(store.bus, store.planned_for(Measure(ELECTRICITY), clock)) for store in electric)
    unit_of = {store.resource: store.id for store in case.unit_stores}
    stores = (site.device._replace(id=unit_of.get(site.store.name, site.store.name)) for site in sites)
    devices = [store._replace(can_fail=store.highest_mw > 0) for store in stores]
    devices += (site.device for site in battery_sites(groups))
    for home in homes_of(groups, scenario.events, scenario.seed, clock):
        lowest_w = min(0, *(curve.fixed_w for curve in home.resource.curves))
        highest_w = max(0, *(curve.highest_w for curve in home.resource.curves))
        name = home.resource.name
        devices.append(Device(name, home.bus, lowest_w / W_PER_MW, highest_w / W_PER_MW, name))
    return replace(case, grid=replace(grid, devices=tuple(devices)))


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
    scenario: Scenario,
    case: Case,
    intervals: Sequence[MarketInterval],
    *,
    on_chains: bool,
    choices: Choices | None,
    is_for_chains: bool,
    joining: Callable[[Mapping[str, str], Sequence[BiddingFeeder]], frozenset[str]],
    actual: Sequence[MarketInterval] = (),
) -> ScenarioMarket:
    network, is_saved = market_network(case.grid), keeps_saved(scenario, case)
    check_has_feeders(case.grid, network)
    check_heads_hold_only_copies(scenario, case.grid, network)
    if scenario.co2_price:
        case, intervals = _with_co2_price(scenario, case, intervals, is_saved=is_saved)
    if is_saved:
        case = at_saved_point(case, network)
        scenario = scenario.model_copy(update={"minimums": "kept"})
    if on_chains:
        check_devices(case, scenario.shown_case)
    chosen = _regions(scenario, case.grid, network).items()
    kept = choices.region_of_site if choices else {}
    region_of_site = case.grid.region_of_site([kept.get(bus, region) for bus, region in chosen])
    check_devices_fit(scenario, case, stores_of(scenario, case))
    case = with_varying_demand(case, (store.bus for store in stores_of(scenario, case)))
    feeders = bidding_feeders(network, [region_of_site[bus] for bus in network.bus_ids], scenario.bidders)
    names = {feeder.name for feeder in feeders}
    in_feeders = {site for site, region in region_of_site.items() if region in names}
    switching = [real.changes for real in actual]
    # The runs of earlier releases have secured no outage of a unit or a link.
    is_old = bool(choices) and not any(site.endswith((TERMINAL, ":from")) for site in kept)
    firm_share = 1 - scenario.devices.flexible_share
    of_feeders = FeederOutages(case, region_of_site, () if is_old else feeders, switching, firm_share)
    secured = case_with_terminals(of_feeders.stated(case), switching, in_feeders)
    if secured is not case and not is_old:
        case = secured
        network = market_network(case.grid)
        region_of_site |= {terminal.id: region_of_site[terminal.bus] for terminal in case.grid.terminals}
        if on_chains and not scenario.commitment:
            check_stated_shares(network, "give these units a `pickup_share`, or let `commitment` award the shares")
    if (with_sites := with_needed_sites(case, network)) is not case:
        case = with_sites
        network = market_network(case.grid)
        region_of_site |= {site: region_of_site[real_bus(site)] for site in case.grid.load_sites}
    # Day-ahead prices come from one pass with linear losses, which would drive a shifter to the end of its range.
    moves_shifters = not is_for_chains and not (scenario.losses and scenario.day_ahead)
    if moves_shifters and (shifting := with_shifters(case.grid, network)) is not case.grid:
        case = replace(case, grid=shifting)
        network = market_network(shifting)
        region_of_site |= {inner.id: region_of_site[inner.bus] for inner in shifting.shifters}
    central = outages_across_regions(network, [region_of_site[bus] for bus in network.bus_ids])
    check_feeders(network, [region_of_site[bus] for bus in network.bus_ids])
    feeders = bidding_feeders(network, [region_of_site[bus] for bus in network.bus_ids], scenario.bidders)
    joined = joining(region_of_site, feeders) if scenario.commitment and feeders else frozenset()
    if _has_no_feeder_positions(scenario, choices):
        joined = frozenset()
    # With `day_ahead`, a feeder may still join for its stores, which then hold reserve.
    if not scenario.day_ahead or _has_no_feeder_positions(scenario, choices):
        case = with_unplanned_feeders(case, region_of_site, {feeder.name for feeder in feeders} - joined)
    regions = list(dict.fromkeys(region_of_site.values()))
    owners = owners_of(scenario, regions, {feeder.name for feeder in feeders})
    has_devices = on_chains or scenario.households or stores_of(scenario, case)
    if has_devices or not intervals:
        intervals = tuple(of_one_length(intervals, scenario.shown_case)) or _intervals(scenario, case)
    if on_chains or scenario.households:
        check_gapless(intervals, scenario.shown_case)
    intervals = with_saved_links(case.grid, network, intervals) if is_saved else intervals
    if inside := {bus for feeder in network.feeders for bus in feeder.bus_ids[1:]}:
        intervals = [replace(one, changes=with_feeder_values(one.changes, one.demand_mw, inside)) for one in intervals]
    if case.grid.stated_losses:
        losses = of_feeders.series((timed.demand_mw, timed.available_mw, timed.changes) for timed in intervals)
        pairs = zip(intervals, losses, strict=True)
        intervals = [replace(timed, changes={**timed.changes, **lost_mw}) for timed, lost_mw in pairs]
    if scenario.co2_limit_t is not None:
        used = {Option.CO2_LIMIT: True, Option.SAVED: is_saved, Option.PLAN: scenario.plan is True}
        check_combination(ConfigurationError, used)
        hours = [timed.hours for timed in intervals]
        case = with_co2_limit(case, scenario.co2_limit_t, hours, [timed.changes for timed in intervals])
    upper_sites = {site: region for site, region in region_of_site.items() if region not in names}
    if on_chains:
        check_feeder_ties(network, switches_between_regions(case.grid, upper_sites), intervals, scenario.shown_case)
    outages = announced_outages(case.grid, upper_sites, intervals, scenario.shown_case) if on_chains else ()
    clock = _clock(scenario, case, intervals)
    parameters = replace(
        fleet_parameters(scenario, case, intervals, network, clock),
        rules=checked_rules(scenario, case, on_chains),
        focus_w=choices.focus_w if choices else {},
        forecast=choices.forecast if choices else None,
        on_chains=on_chains,
    )
    if scenario.commitment:
        parameters = replace(
            parameters, stores=tuple(replace(site, store=with_spillway(site.store)) for site in parameters.stores)
        )
    for name, count in Counter(site.store.name for site in parameters.stores).items():
        if count > 1:
            raise ConfigurationError(f"{count} stores have the name {name}; rename all but one")
    for site in parameters.stores:
        check_store(site.store, len(intervals), intervals[0].duration_s)
    notes = tuple(warnings_about(scenario, case, network, parameters, intervals, region_of_site))
    notes = with_plan_doubt(notes, case, scenario.keys_unknown_to_pypsa())
    notes += tuple(fixed_shifter_warnings(case.grid, network))
    notes += () if is_saved else tuple(guessed_limit_warnings(case))
    if central:
        problem = "[outage|outages] cannot be secured by market coupling, so the grid is solved centrally"
        notes += (codes.SOLVED_CENTRALLY.counted(problem, central),)
    for key, store in scenario.stores.items():
        notes += tuple(doubt.at(key) for doubt in doubts_about(store, clock))
    planning = Planning(
        bool(scenario.commitment), scenario.look_ahead_h, Effort(scenario.plan_gap, scenario.plan_nodes)
    )
    ends_s = (intervals[0].start_s, intervals[-1].end_s) if case.cycle_values else ()
    return ScenarioMarket(
        case,
        region_of_site,
        tuple(intervals),
        owners,
        parameters,
        plans={},
        outages=outages,
        notes=notes,
        is_stored=bool(choices),
        is_saved=is_saved,
        built_network=None if is_saved else (case.grid, network),
        bidding_feeders=feeders,
        joined_feeders=joined,
        planning=planning,
        seam_values=dict.fromkeys(ends_s, case.cycle_values),
        identities=_identities(scenario, case, parameters, intervals[0]),
    )


def _regions(scenario: Scenario, grid: Grid, network: DcNetwork) -> dict[str, str]:
    """Return the region of each bus. The key `regions` divides the case without the copies of `feeders`."""
    areas = {bus.id: bus.area for bus in grid.buses}
    if copies := scenario.feeder_copies:
        is_upper = np.array([area not in copies for area in areas.values()])
        branches = np.flatnonzero(is_upper[network.from_bus] & is_upper[network.to_bus])
        network = network.subnetwork(network.name, np.flatnonzero(is_upper), branches)
        grid = replace(grid, buses=tuple(compress(grid.buses, is_upper)))
    return areas | dict(zip(network.bus_ids, choose_regions(grid, network, scenario.regions), strict=True))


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
    used = {Option.CO2_PRICE: price, Option.SAVED: is_saved, Option.PLAN: scenario.plan is True}
    check_combination(ConfigurationError, used)
    entries = (*scenario.changes, *scenario.candidates)
    # A period of a plan may have retired all that emits, by an entry or by the lifetimes of a PyPSA network.
    if not (case.investment_periods or any(entry.kind == "unit" and not entry.add for entry in entries)):
        check_emits("co2_price", [case], entries)
    priced = [replace(one, changes=emissions.priced_values(one.changes, price)) for one in intervals]
    return emissions.priced_case(price), priced


def _dated(scenario: Scenario, case: Case) -> Case:
    """Return the case with times. Without series or a load profile, it has its constant demand in each hour."""
    profile, wanted, source = scenario.load_profile, scenario.intervals, scenario.shown_case
    if profile is not None:
        used = {Option.LOAD_PROFILE: True, Option.SERIES: case.series and not scenario.feeders}
        check_combination(ConfigurationError, used, {Option.SERIES: f"the series of {source}"})
        case = with_load_profile(case, profile.start, timedelta(minutes=profile.minutes), profile.factors)
    elif not case.series:
        if (wanted or 1) > MOST_UNDATED_HOURS:
            raise ConfigurationError(f"intervals: {source} has no series; give at most {MOST_UNDATED_HOURS}")
        case = with_load_profile(case, scenario.start or UNDATED, timedelta(hours=1), [1.0] * (wanted or 1))
    return case


def _clock(scenario: Scenario, case: Case, intervals: Sequence[MarketInterval]) -> Clock:
    if not (scenario.stores or scenario.households):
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
    scenario: Scenario,
    case: Case,
    intervals: Sequence[MarketInterval],
    network: DcNetwork,
    clock: Clock | None = None,
) -> FleetParameters:
    """Return the scenario's settings for devices, converted to whole numbers such as per mille and Wh."""
    lying, late = _meter_faults(scenario, intervals)
    strategies = {
        unit: replace(given.class_for(unit), firm=given.units if given.firm else (), prices_minimum=True)
        for given in scenario.strategies
        for unit in given.units
    }
    devices = stores_of(scenario, case, intervals)
    strategies |= {
        name: strategies[store] for store, name in store_aliases(case, devices).items() if store in strategies
    }
    of_units = {unit.id: strategies.pop(unit.id) for unit in case.grid.resources if unit.id in strategies}
    of_units |= {name: strategies.pop(name) for name in map(load_name, case.load_buses) if name in strategies}
    clock = clock or _clock(scenario, case, intervals)
    sites = case.grid.bus_position
    stores = [(offering_site(one.resource, one.bus, sites), planned_at(network, one, clock)) for one in devices]
    return FleetParameters(
        seed=scenario.seed,
        meters=scenario.devices.meters,
        flexible_per_mille=round(scenario.devices.flexible_share * PER_MILLE),
        stores=(
            *(StoreSite(site, replace(one, strategy=strategies.get(one.name))) for site, one in stores),
            *battery_sites(scenario.placed_households),
        ),
        homes=homes_of(scenario.placed_households, scenario.events, scenario.seed, clock),
        strategies=tuple(of_units.values()),
        lying=tuple(lying),
        late=tuple(late),
        cap_offers=scenario.cap_offers,
        relax_minimum=relaxes_minimums(scenario, case),
        segments=scenario.segments,
    )


def _meter_faults(scenario: Scenario, intervals: Sequence[MarketInterval]) -> tuple[list[Lying], list[Late]]:
    """Return the faults of meters, with shares converted to integers and interval numbers converted to times."""
    starts = [*(interval.start_s for interval in intervals), intervals[-1].end_s]
    lying = []
    slow = []
    late = []
    for fault in (fault for fault in scenario.faults if fault.interval < len(intervals)):
        share_ppm = round((fault.share or 0) * MILLION)
        from_s = starts[fault.interval]
        until_s = starts[min(fault.interval + fault.intervals, len(intervals))]
        if fault.kind is FaultKind.LYING_METERS:
            lying.append(Lying(share_ppm, from_s=from_s, until_s=until_s))
        elif fault.kind is FaultKind.SLOW_METERS:
            slow.append(Lying(share_ppm, (Lie.SLOW,), from_s, until_s, round((fault.factor or 0) * PER_MILLE)))
        elif fault.kind is FaultKind.LATE_READINGS:
            late.append(Late(share_ppm, from_s, until_s))
    return lying + slow, late


def stores_of(scenario: Scenario, case: Case, intervals: Sequence[MarketInterval] = ()) -> list[Store]:
    """Return the stores of a scenario, then those of its case, with their series in these intervals."""
    changes = [one.changes for one in intervals]
    rows = () if scenario.idle_stores and not scenario.commitment else case.stores
    of_case = (
        CaseStore.of(row, changes, is_refilled=row.id in case.refilled, cost=case.store_costs.get(row.id))
        for row in rows
    )
    of_scenario = (
        store.model_copy(update={"min_final": store.initial}) if store.resource in case.refilled else store
        for store in scenario.stores.values()
    )
    return [*of_scenario, *of_case]
