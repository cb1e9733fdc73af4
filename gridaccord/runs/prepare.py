"""Prepare a run: the intervals of the case, the devices of each region, and the folders of the consortium."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace

from actors.cluster.machines.ports import free_ports
from actors.fleet.devices import device_keys
from actors.fleet.keys import PublicKeys
from actors.fleet.plan import PER_MILLE, FleetPlan, PlannedTie, shards
from actors.fleet.previews import preview_warnings
from actors.fleet.strategies import check_strategies
from actors.regions.part import Part
from coordinator.interval.chain.hub_state import MEMBERS_TO_BEGIN
from coordinator.interval.connections.ratings import unit_ratings_w
from coordinator.interval.statements.grids import GridChange
from coordinator.market.tree.layout import Groups
from coordinator.node.setup.consortium import initial_contract_warnings
from coordinator.node.setup.home import RUN_FACTS
from coordinator.scheduling.stage import Say, quiet
from gridaccord.planning.market import ScenarioMarket, market_of, stores_of
from gridaccord.planning.market_model import GuessedPlans
from gridaccord.planning.schedules.planning import PlannedDay, plan_warnings
from gridaccord.refusals import IN_RUNS, refuse
from gridaccord.runs.agreements import baseline_warnings, period_warnings
from gridaccord.runs.committees import Committees
from gridaccord.runs.consortium import HUB, case_for_chains, consortium_of, with_patience, write_consortium
from gridaccord.runs.daily_plans import DailyPlans
from gridaccord.runs.day_ahead import (
    PLANNED_DAILY,
    as_planned,
    check_sizes,
    feeders_with_plans,
    make_plans,
    plans_on_chains,
    store_plans,
    stored_plans,
)
from gridaccord.runs.driver import Run
from gridaccord.runs.grid_changes import feeder_changes, grid_changes, with_faults
from gridaccord.runs.grid_control import GridControl, check_deviations
from gridaccord.runs.groups import can_begin, check_fits, groups_of, runs_as_tree
from gridaccord.runs.network import check_network_faults, network_warnings
from gridaccord.runs.partitions import silent_in
from gridaccord.runs.real_time import (
    anchor_ratings_w,
    one_stage_of,
    rehearse,
    store_real_time,
    stored_real_time,
    two_stages_of,
)
from gridaccord.runs.rehearsed_strategies import store_strategies, stored_strategies
from gridaccord.runs.run_facts import checked_facts, store_facts
from gridaccord.runs.run_folder import RUNNING, RunFolder
from gridaccord.runs.run_market import store_case, store_market, stored_market, with_stored_targets
from gridaccord.runs.seams import check_seams
from gridaccord.runs.simulated import founding
from gridaccord.runs.stored_diagnostics import Origin, has_diagnostics, store_diagnostics, stored_diagnostics
from gridaccord.runs.workers import IN_THIS_PROCESS, Workers
from gridaccord.scenario.case_plan import case_intervals
from gridaccord.scenario.faults import FaultKind
from gridaccord.scenario.scenario import Scenario
from gridaccord.scenario.stores import Store
from gridaccord.simulation.budget_planning import binding_budget_doubts
from gridaccord.simulation.cycles import with_closed_cycles
from gridaccord_base.diagnostics import Diagnostic
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.grouping import grouped
from gridaccord_base.text import suggestion
from topology.budgets import is_about_budgets, without_budgets
from topology.grid import Branch, Case, ControllableLink, Grid, feeder_resource
from topology.regions import tie_name

_KEYS_OF_A_TASK = 20_000
"""About a second of work."""
_OF_TIE_LINES = {
    FaultKind.ISLANDED: "give its tie-line a `line_outage`",
    FaultKind.SLOW_TIE_METER: "choose a region of the hub",
}
"""The faults that no bidding feeder can have, each with its remedy."""


@dataclass(frozen=True, slots=True)
class PlannedRun:
    """A run whose chains do not exist yet, or else have begun. In that case, it has no `case`."""

    scenario: Scenario
    market: ScenarioMarket
    case: Case | None
    days: Sequence[PlannedDay]
    is_daily: bool
    committees: Committees
    tree: Groups | None
    changes: tuple[tuple[str, GridChange], ...]
    ties: Mapping[str, tuple[PlannedTie, ...]]
    about_input: Sequence[Diagnostic]


def prepare(
    scenario: Scenario,
    folder: RunFolder,
    *,
    resume: bool,
    begin_planning: Callable[[], Say] = lambda: quiet,
    workers: Workers = IN_THIS_PROCESS,
) -> Run:
    """Create the folder of a run, or check it if `resume` is true. Return the run, which can then start.

    A new run that must plan all days before it starts calls `begin_planning` after all quick checks. Its result gets
    the progress of the plans. Other runs with commitment leave their plans to `Run.daily`.

    Raises ConfigurationError, DayAheadRefused, GridError, OfferError, FleetError and FileExistsError. A strict scenario
    raises StrictError: for its input before anything is written, and for its plans once the run can be resumed.
    """
    if scenario.part_days:
        raise ConfigurationError("`part_days` gives each part its own chains; call `gridaccord.run`, or leave it out")
    return set_up(plan_run(scenario, folder, resume, begin_planning), folder, workers)


def plan_run(
    scenario: Scenario,
    folder: RunFolder,
    resume: bool,
    begin_planning: Callable[[], Say],
    guessed_plans: GuessedPlans | None = None,
) -> PlannedRun:
    """Do the steps of `prepare` that need no chain and no key. A run in parts shares them among its parts."""
    if resume:
        scenario = folder.with_gone_files(scenario)
    has_begun = resume and folder.has_chains(scenario)
    if has_begun and (facts := min(folder.consortium.glob(f"*/chains/{HUB}/{RUN_FACTS}"), default=None)):
        checked_facts(folder, facts)
    case = None if has_begun else with_closed_cycles(scenario, scenario.read_case(), for_chains=True)
    market = stored_market(folder, scenario) if case is None else market_of(scenario, case)
    if scenario.part_days:
        check_seams(scenario, market)
    for fleet in market.plans.values():
        check_strategies(fleet)
    has_plans = scenario.commitment or market.parameters.stores
    parents = {feeder.name: feeder.parent for feeder in market.bidding_feeders}
    groups = groups_of(scenario, market.case.grid, market.region_of_site, market.bidding_feeders)
    committees = Committees(scenario, market.regions, groups, parents)
    _check_faults(scenario, market, committees)
    check_deviations(scenario.faults, market)
    check_network_faults(scenario, committees)
    _check_silence(scenario, committees, len(market.intervals))
    changes = grid_changes(
        market.case.grid, market.region_of_site, market.intervals, scenario.faults, market.bidding_feeders
    )
    has_changes = bool(market.outages) or any(region not in parents for region, _ in changes)
    cut = market.cut_of(market.of_hub.network(market.network_of(market.case.grid)))
    changes += tuple(feeder_changes(market.case.grid, market.region_of_site, market.intervals))
    check_fits(scenario, groups, has_changes=has_changes, bidding=parents)
    is_tree, about_feeders = runs_as_tree(scenario, groups, cut, has_changes=has_changes, bidding=parents)
    tree = groups if is_tree else None
    heads = grouped((parent, PlannedTie(feeder_resource(feeder))) for feeder, parent in parents.items())
    ties = {region: (*_metered_ties(scenario, market, region), *heads.get(region, ())) for region in market.regions}
    resources = _resource_count(market)
    if case is None:
        about_input = stored_diagnostics(folder.path, Origin.INPUT)
    else:
        about_input = [
            *without_budgets(market.warnings, market.case),
            *about_feeders,
            *network_warnings(with_patience(scenario, resources), committees),
            *committees.diagnostics(),
            *(preview_warnings(market.plans.values()) if has_plans else ()),
            *period_warnings(scenario, case_intervals(market.intervals)),
            *baseline_warnings(scenario, case_intervals(market.intervals)),
            *_contract_warnings(scenario, market, case, tree, committees),
        ]
    scenario.strictness.check(about_input)
    if case is not None:
        binding = binding_budget_doubts(scenario, case, market.case.budgets)
        refuse(IN_RUNS, [*about_input, *binding], scenario.strictness)
    if not scenario.day_ahead:
        market = with_faults(market, scenario.faults)
    days = []
    rehearsal = None
    about_rehearsal: list[Diagnostic] = []
    if not has_begun:
        _ports(scenario, committees)  # Refuses a wrong address before anything is written. Planning may take long.
        folder.begin(scenario, again=resume)
    store_diagnostics(folder.path, Origin.INPUT, about_input)
    if undecided := [note for note in market.notes if is_about_budgets(note, market.case.budgets)]:
        store_diagnostics(folder.path, Origin.BUDGETS, undecided)
    scenario = folder.with_kept_series(scenario)
    is_daily = bool(folder.manifest().get(PLANNED_DAILY)) if has_begun else _can_plan_daily(scenario, market)
    if scenario.commitment and case is None and not is_daily:
        days, market = stored_plans(folder, market), as_planned(folder, market)
    elif case is not None and _needs_rehearsal(scenario, market):
        rehearsal = rehearse(scenario, case, begin_planning())
        about_rehearsal += rehearsal.planning_warnings
        if scenario.day_ahead:
            days, courses, targets = two_stages_of(rehearsal)
            store_real_time(folder, courses)
            market = as_planned(folder, market).with_targets(targets)
        else:
            days, targets = one_stage_of(rehearsal)
            market = (market.with_plans(days) if days else market).with_targets(targets)
    elif scenario.commitment and not is_daily:
        market = market.expecting(guessed_plans=guessed_plans) if guessed_plans else market
        market = market.with_plans(days := make_plans(market, begin_planning()))
    if has_begun and not is_daily:
        market = with_stored_targets(folder, market)
    if case is not None:
        store_strategies(folder, market, rehearsal)
        check_sizes(days)
        store_diagnostics(folder.path, Origin.PLANS, [*plan_warnings(days), *about_rehearsal])
        store_inputs(folder, scenario, case, market)
        if is_daily:
            folder.write_manifest(scenario, RUNNING, **{PLANNED_DAILY: True})
    return PlannedRun(scenario, market, case, days, is_daily, committees, tree, changes, ties, about_input)


def store_inputs(
    folder: RunFolder, scenario: Scenario, case: Case, market: ScenarioMarket, part: range | None = None
) -> None:
    """Write the case, the market and the stores of a new run, or of the `part` with these intervals."""
    store_case(folder, scenario, case)
    convention, relaxed = market.case.grid.convention, market.parameters.relax_minimum
    folder.write_manifest(scenario, RUNNING, places=market.places, convention=convention, relaxed_minimum=relaxed)
    store_market(folder, market, part)
    folder.write_stores([site.store for site in market.parameters.stores])


def set_up(planned: PlannedRun, folder: RunFolder, workers: Workers = IN_THIS_PROCESS) -> Run:
    """Create the consortium of a new run, and the fleets of any run."""
    scenario = planned.scenario
    market = planned.market
    case = planned.case
    days = planned.days
    committees = planned.committees
    rehearsed = stored_strategies(folder)
    plans = {name: replace(rehearsed.applied_to(plan), ties=planned.ties[name]) for name, plan in market.plans.items()}
    keys = _device_keys(plans, workers)
    if case is not None:
        resources = _resource_count(market)
        meters = {name: list(key_of.items()) for name, key_of in keys.items()}
        if scenario.commitment:
            store_plans(folder, days)
        ports = _ports(scenario, committees)
        cores = [worker.host for worker in workers.started()]
        with founding(scenario):
            write_consortium(
                with_patience(scenario, resources, len(committees.validators), cores),
                market.region_of_site,
                market.intervals,
                _extra_stores(scenario, market),
                meters,
                ports,
                folder.consortium,
                planned.tree,
                load_buses=_extra_load_buses(market, case),
                identities=market.identities,
                ratings_w=_raised_ratings_w(market, case) | anchor_ratings_w(market),
                case=_as_operated(case, market.case.grid),
                workers=workers,
                parents=committees.parents,
                planned_feeders=feeders_with_plans(market),
            )
            store_facts(folder, scenario, committees, case_intervals(market.intervals))
    parts = [_part(scenario, folder, market.owners[name], plan, PublicKeys(keys[name])) for name, plan in plans.items()]
    daily = DailyPlans(folder, market) if planned.is_daily else None
    if daily is not None:
        days = daily.days
        for offers in daily.offers():
            parts = [part.with_offers(offers) for part in parts]
    if not has_diagnostics(folder.path, Origin.PLANS):  # A part has only its own days.
        store_diagnostics(folder.path, Origin.PLANS, plan_warnings(days))
    diagnostics = stored_diagnostics(folder.path, Origin.INPUT, Origin.PLANS)
    scenario.strictness.check(diagnostics)
    real_time = stored_real_time(folder) if scenario.day_ahead else None
    return Run(
        scenario,
        folder,
        case_intervals(market.intervals),
        tuple(interval.time for interval in market.intervals),
        tuple(parts),
        committees,
        GridControl(market, scenario.faults),
        tuple(diagnostics),
        market.outages,
        grid_changes=planned.changes,
        plans=tuple(plans_on_chains(day, market) for day in days),
        instructions=real_time.instructions if real_time else (),
        derates=real_time.derates if real_time else (),
        shares=real_time.shares if real_time else (),
        daily=daily,
        is_new=case is not None,
    )


def _resource_count(market: ScenarioMarket) -> int:
    return len(market.case.grid.resources) + len(market.case.load_buses)


def _device_keys(plans: Mapping[str, FleetPlan], workers: Workers) -> dict[str, dict[str, bytes]]:
    """Return the public key of each device, by region."""
    meters = sum(plan.meters for plan in plans.values())
    batch = max(1, _KEYS_OF_A_TASK * len(plans) // max(1, meters))
    return dict(zip(plans, map(dict, workers.map(device_keys, plans.values(), batch)), strict=True))


def _contract_warnings(
    scenario: Scenario, market: ScenarioMarket, case: Case, tree: Groups | None, committees: Committees
) -> list[Diagnostic]:
    """Return the warnings about the terms of contracts. The real consortium comes too late: it needs the plans."""
    if not (scenario.contracts or scenario.communities or scenario.events):
        return []
    without_meters = consortium_of(
        scenario,
        case,
        market.region_of_site,
        market.intervals,
        _extra_stores(scenario, market),
        dict.fromkeys(market.regions, ()),
        _ports(scenario, committees),
        tree,
        _extra_load_buses(market, case),
        parents=committees.parents,
    )
    case = _as_operated(case, market.case.grid)
    return initial_contract_warnings(without_meters, case_for_chains(scenario, case, market.region_of_site))


def _extra_stores(scenario: Scenario, market: ScenarioMarket) -> list[Store]:
    with_grid = {store.resource for store in market.case.unit_stores}  # Genesis registers these by itself.
    return [store for store in stores_of(scenario, market.case, market.intervals) if store.resource not in with_grid]


def _raised_ratings_w(market: ScenarioMarket, case: Case) -> dict[str, int]:
    """Return the ratings that are higher in the market than in the case, as for a saved power beyond a limit."""
    stated_w = unit_ratings_w(case)
    needed_w = unit_ratings_w(market.case)
    return {name: rating_w for name, rating_w in needed_w.items() if rating_w > stated_w.get(name, rating_w)}


def _as_operated(case: Case, operated: Grid) -> Case:
    """Return the case with what the market has derived from the scenario's devices."""
    grid = replace(case.grid, buses_without_guess=operated.buses_without_guess, shared_buses=operated.shared_buses)
    grid = replace(grid, varying_demand_mw=operated.varying_demand_mw, lost_parts=operated.lost_parts)
    return replace(case, grid=replace(grid, devices=operated.devices, stated_losses=operated.stated_losses))


def _extra_load_buses(market: ScenarioMarket, case: Case) -> list[str]:
    return sorted({*market.case.load_buses} - {*case.load_buses}) if market.ahead else []


def _needs_rehearsal(scenario: Scenario, market: ScenarioMarket) -> bool:
    """Return whether a run's plans depend on its real time, or a strategy's profit on more than its schedule."""
    strategic = [entry for plan in market.plans.values() for entry in plan.entries if entry.strategy]
    gets_refund = scenario.losses and any(entry.withdrawn for entry in strategic)
    return scenario.day_ahead or bool(strategic and (scenario.commitment or market.parameters.stores or gets_refund))


def _can_plan_daily(scenario: Scenario, market: ScenarioMarket) -> bool:
    """Return whether a run may start without its plans. Other runs need a rehearsal, or all planned days."""
    has_price_takers = any(site.store.is_price_taker for site in market.parameters.stores)
    return bool(scenario.commitment) and not (
        scenario.day_ahead or scenario.strategies or has_price_takers or scenario.part_days
    )


def _part(scenario: Scenario, folder: RunFolder, owner: str, plan: FleetPlan, keys: Mapping[str, bytes]) -> Part:
    fleets = shards(plan, scenario.devices.fleets)
    is_killed = any(fault.kind is FaultKind.KILL_FLEET and fault.region == plan.region for fault in scenario.faults)
    return Part(plan.region, folder.home(owner), fleets, folder.snapshots(plan.region, len(fleets)), keys, is_killed)


def _check_faults(scenario: Scenario, market: ScenarioMarket, committees: Committees) -> None:
    """Raise ConfigurationError if a fault begins after the last interval, or names something that does not exist."""
    last = len(market.intervals) - 1
    for number, fault in enumerate(scenario.faults):
        if fault.interval > last:
            problem = f"{fault.interval} is after the last interval, which is {last} (the first is 0)"
            raise ConfigurationError(f"faults[{number}].interval: {problem}; start the fault earlier, or remove it")
        if fault.region in committees.parents and fault.kind in _OF_TIE_LINES:
            problem = f"{fault.kind} needs a tie-line between regions of the hub, but {fault.region} bids in its parent"
            raise ConfigurationError(f"faults[{number}].kind: {problem}; {_OF_TIE_LINES[fault.kind]}")
        ties = _joining(market, fault.region, market.case.grid.branches)
        if fault.kind is FaultKind.LINE_OUTAGE:
            lines: list[Branch | ControllableLink] = [*market.case.grid.branches, *market.case.grid.links]
            ends = ((one.id, (one.from_bus, one.to_bus)) for one in lines if one.in_service)
            ties = [name for name, buses in ends if fault.region in map(market.region_of_site.get, buses)]
        if fault.line is not None and ties.count(fault.line) > 1:
            raise ConfigurationError(f"faults[{number}].line: {fault.line} is both a branch and a link; rename one")
        kind = "line" if fault.kind is FaultKind.LINE_OUTAGE else "tie-line"
        for key, given, known, problem in (
            ("region", fault.region, market.regions, f"there is no region {fault.region}"),
            ("validators", fault.validators, committees.validators, f"there is no organization {fault.validators}"),
            ("line", fault.line, ties, f"region {fault.region} has no {kind} {fault.line}"),
        ):
            if given is not None and given not in known:
                raise ConfigurationError(f"faults[{number}].{key}: {problem}{suggestion(given, known)}")


def _joining(market: ScenarioMarket, region: str | None, lines: Sequence[Branch | ControllableLink]) -> list[str]:
    """Return the ids of those `lines` that are in service and connect this region to another one of a hub."""
    region_of = market.of_hub.region_of_site
    branches = [one for one in lines if one.in_service and one.from_bus in region_of and one.to_bus in region_of]
    ends = [(branch.id, (region_of[branch.from_bus], region_of[branch.to_bus])) for branch in branches]
    return [name for name, (near, far) in ends if near != far and region in (near, far)]


def _metered_ties(scenario: Scenario, market: ScenarioMarket, region: str) -> tuple[PlannedTie, ...]:
    """Return a region's tie-line meters, if the run has any."""
    faults = [one for one in scenario.faults if one.kind is FaultKind.SLOW_TIE_METER and one.region == region]
    slow = {one.line: one for one in faults}
    if len(slow) < len(faults):
        raise ConfigurationError(f"faults: region {region} has two `slow_tie_meter` faults on one line; remove one")
    if not scenario.has_tie_meters:
        return ()
    starts, found = [*(interval.start_s for interval in market.intervals), market.intervals[-1].end_s], []
    for line in _joining(market, region, market.case.grid.branches):
        fault, name = slow.get(line), tie_name(line)
        if fault is None:
            found.append(PlannedTie(name))
        else:
            end = min(fault.interval + fault.intervals, len(market.intervals))
            found.append(PlannedTie(name, round((fault.factor or 0) * PER_MILLE), starts[fault.interval], starts[end]))
    return tuple(found)


def _check_silence(scenario: Scenario, committees: Committees, intervals: int) -> None:
    """Raise ConfigurationError if fewer than two regions would take part in an interval.

    The hub begins an interval once two regions have sent it a hash of their offers. If only one of several regions took
    part, the interval would never begin.
    """
    groups = committees.groups
    regions = len(committees.regions)
    for number in range(intervals):
        silent = silent_in(scenario.faults, number).intersection(committees.regions)
        if silent and regions - len(silent) < MEMBERS_TO_BEGIN:
            problem = (
                f"only {regions - len(silent)} of {regions} regions take part in interval {number}, and two are needed"
            )
            raise ConfigurationError(f"fault silent: {problem}; silence fewer regions at a time")
        if len(groups) > 1 and not can_begin(groups, silent):
            problem = f"fewer than two members of the hub can begin interval {number}, and a group needs two of its own"
            raise ConfigurationError(f"fault silent: {problem}; silence fewer regions, or make larger groups")


def _ports(scenario: Scenario, committees: Committees) -> Sequence[int]:
    """Return a port for each organization. Pick free ports if the scenario sets none. Raises ConfigurationError."""
    count = len(committees.organizations)
    # Simulated nodes bind no port, but their addresses must be the same in each run.
    first = 1 if scenario.cluster.is_simulated else scenario.cluster.port
    if first is not None:
        return range(first, first + count)
    try:
        return free_ports(count, scenario.cluster.host)
    except OSError as error:
        remedy = "give an address of this machine, or set cluster.port"
        raise ConfigurationError(f"cluster.host {scenario.cluster.host}: {error}; {remedy}") from None
