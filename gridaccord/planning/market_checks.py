"""Refuses the keys of a scenario that do not fit its case or each other, and warns of those without effect."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from fnmatch import fnmatchcase

from actors.fleet.plan import MILLION
from coordinator.interval.statements.schedules import STEPS_MAX
from coordinator.market.offers import MICRO, MarketRules
from coordinator.settings.security import security_options
from gridaccord.inputs.variants.stores import free_energy_warnings
from gridaccord.planning.schedules.inputs import (
    committed_units,
    stores_known_by_id,
)
from gridaccord.planning.schedules.reserves import unbought_warnings
from gridaccord.scenario import codes
from gridaccord.scenario.case_plan import (
    FleetParameters,
)
from gridaccord.scenario.cases import (
    MarketInterval,
    tied_inverters,
)
from gridaccord.scenario.feeder_keys import tie_line_of
from gridaccord.scenario.scenario import DEFAULT_MIN_MARGIN, Scenario
from gridaccord.scenario.sections import DEFAULT_WINDOW_PER_MWH
from gridaccord.scenario.stores import Store
from gridaccord.scenario.units import HIGHEST_COST_PER_MWH, dearest_per_mwh, rules_for
from gridaccord_base.combinations import Option, check_combination
from gridaccord_base.diagnostics import Diagnostic
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.text import suggestion
from topology.ac.feeders import feeder_warnings, loss_warnings
from topology.csv_folder.layout import BORDERS
from topology.dc import DcNetwork
from topology.grid import Case, CostRow, Grid, load_name
from topology.plausibility import (
    convention_warnings,
    cut_off_warnings,
    outage_warnings,
    slope,
    voltage_warnings,
    warnings_with_commitment,
    warnings_with_stores,
)
from topology.varying import COSTS

_NOTABLE_COST_PER_H = 0.005


def pricing_warnings(unused: Sequence[str]) -> list[Diagnostic]:
    """Return a warning for each of these files and keys for zones."""
    rules = {name: "zonal" if name == BORDERS else "flow-based" for name in unused}
    remedy = "it is for studies and sweeps with `pricing: {}`, and a rule's own argument replaces it"
    return [codes.UNUSED_ZONAL_INPUT(f"{name} is not used", [name], remedy.format(rules[name])) for name in rules]


def check_keys(scenario: Scenario, on_chains: bool) -> None:
    """Raise ConfigurationError for a key that chains or the day-ahead stage cannot follow."""
    scenario.check_has_sizes()
    used = {
        Option.CHAINS: on_chains,
        Option.COMMITMENT: scenario.commitment,
        Option.DAY_AHEAD: scenario.day_ahead,
        Option.MANY_SEGMENTS: (scenario.segments or 0) > STEPS_MAX,
        # A simulation can replace the scenario's rule, so it checks its own.
        Option.OTHER_PRICING: on_chains and scenario.pricing != "nodal",
        Option.MIN_MARGIN: scenario.min_margin != DEFAULT_MIN_MARGIN,
        Option.PLAN: scenario.plan is True,
        Option.FIRM: any(strategy.firm for strategy in scenario.strategies),
        Option.WINDOW: scenario.market.window_per_mwh != DEFAULT_WINDOW_PER_MWH,
    }
    check_combination(ConfigurationError, used, {Option.OTHER_PRICING: f"`pricing: {scenario.pricing}`"})


def penalties_per_mwh(scenario: Scenario, *, on_chains: bool = False) -> tuple[int | None, int | None]:
    """Return the value of lost load and the violation price. None stands for the usual one."""
    stated = scenario.value_of_lost_load, scenario.violation_price
    if any(stated) or not scenario.extendable or on_chains or scenario.groups:
        return stated
    # PyPSA serves all demand and keeps all ratings, whatever that costs. These are the highest penalties in memory.
    return HIGHEST_COST_PER_MWH, HIGHEST_COST_PER_MWH + 50_000


def checked_rules(scenario: Scenario, case: Case, on_chains: bool) -> MarketRules:
    """Return the rules of a market, with the scenario's penalties. Raises ConfigurationError, OfferError."""
    # A candidate counts even if it is not built, so that all sizes have the same value of lost load.
    candidate_per_mwh = max((abs(entry.marginal_cost or 0) for entry in scenario.candidates), default=0)
    usual = MarketRules() if on_chains or scenario.cap_offers else rules_for(case, candidate_per_mwh)
    used = {
        Option.CHAINS: on_chains,
        Option.DAY_AHEAD_ON_CHAINS: on_chains and scenario.day_ahead,
        # The tree itself refuses `security`, and only if it has more than one hub.
        Option.GROUPS: scenario.groups and (scenario.value_of_lost_load or scenario.violation_price),
    }
    check_combination(ConfigurationError, security_options(scenario, usual) | used)
    rules = usual.with_penalties(*penalties_per_mwh(scenario, on_chains=on_chains))
    is_lowered = rules.price_cap_micro_per_mwh < usual.price_cap_micro_per_mwh
    if (
        is_lowered
        and not scenario.cap_offers
        and (cost := dearest_per_mwh(case)) * MICRO > rules.price_cap_micro_per_mwh
    ):
        problem = f"offers may reach only 90 % of it, but a unit costs {cost:,.2f} per MWh"
        raise ConfigurationError(f"value_of_lost_load: {problem}; give a higher value")
    return rules


def _sites_without_voltage(scenario: Scenario, region_of_site: Mapping[str, str]) -> set[str]:
    """Return the sites of the regions that a list under `voltage` leaves out. Raises ConfigurationError."""
    if isinstance(scenario.voltage, bool):
        return set()
    regions = dict.fromkeys(region_of_site.values())
    named = set[str]()
    for name in scenario.voltage:
        if not (matches := [region for region in regions if region == name or fnmatchcase(region, name)]):
            raise ConfigurationError(f"voltage: no region matches {name}{suggestion(name, regions)}")
        named.update(matches)
    return {site for site, region in region_of_site.items() if region not in named}


def warnings_about(
    scenario: Scenario,
    case: Case,
    network: DcNetwork,
    parameters: FleetParameters,
    intervals: Sequence[MarketInterval],
    region_of_site: Mapping[str, str],
) -> Iterator[Diagnostic]:
    """Yield the warnings about the case, and about what its market leaves out."""
    rules = parameters.rules
    of_case = {row.resource for row in case.stores}
    added = (site.store for site in parameters.stores if site.store.name not in of_case)
    added_w = sum(
        max(limits.charge_w if store.direction > 0 else limits.discharge_w + limits.solar_w for limits in store.limits)
        for store in added
    )
    yield from warnings_with_commitment(
        warnings_with_stores(case, added_w / MILLION), is_committed=bool(scenario.commitment)
    )
    stores = (site.store for site in parameters.stores)
    refilled = {store.name for store in stores if 0 < store.stored_wh <= store.limits_in(len(intervals) - 1).least_wh}
    yield from free_energy_warnings(case, refilled)
    yield from convention_warnings(case.grid)
    yield from outage_warnings(case.grid, network, (site.bus for site in parameters.stores))
    yield from cut_off_warnings(case, (bus for group in scenario.placed_households for bus in group.buses))
    yield from feeder_warnings(case.grid, network, _sites_without_voltage(scenario, region_of_site))
    yield from loss_warnings(case.grid, case.reactive, network)
    yield from voltage_warnings(case)
    if parameters.relax_minimum and scenario.minimums is None:
        yield from _fixed_cost_notes(case, is_committed=bool(scenario.commitment))
    if case.series and (tied := tied_inverters(case)):
        yield codes.TIED_INVERTERS.counted("[unit|units] may be curtailed needlessly, because costs are equal", tied)
    if case.stores and scenario.idle_stores and not scenario.commitment and len(intervals) == 1:
        problem = "[store stays|stores stay] idle, but would bid in runs, sweeps, studies and `couple --bidding-stores`"
        yield codes.STORES_IN_ONE_INTERVAL.counted(problem, [store.id for store in case.stores])
    if case.commitment_tables and not scenario.commitment:
        remedy = "set `commitment` or `day_ahead` to keep its rules"
        yield codes.UNUSED_COMMITMENT_FOLDER("the folder `commitment` is not used", case.commitment_tables, remedy)
    if not scenario.day_ahead:
        yield from unbought_warnings(case, is_planned=bool(scenario.commitment))
        if case.actual is not None:
            problem = f"the actual values ({case.actual.name}) are not used"
            yield codes.UNUSED_ACTUAL_VALUES(problem, [case.actual.name], "they are for a market with `day_ahead`")
    if rules.price_cap_micro_per_mwh > MarketRules().price_cap_micro_per_mwh and not scenario.value_of_lost_load:
        lost = rules.value_of_lost_load_micro_per_mwh // MICRO
        problem = f"some costs are beyond the usual price cap, so unserved demand counts {lost:,} per MWh"
        yield codes.RAISED_VALUE_OF_LOST_LOAD(problem, ["value_of_lost_load"])


def _fixed_cost_notes(case: Case, *, is_committed: bool) -> Iterator[Diagnostic]:
    """Name the units that ask more than their marginal cost, because relaxed minimums spread their fixed cost."""
    costly = {cost.resource for cost in case.costs if _no_load_cost_per_h(cost) > _NOTABLE_COST_PER_H}
    costly |= {unit for unit, costs in case.table.of_element(COSTS[0]).items() if costs.max() > _NOTABLE_COST_PER_H}
    costly -= {*case.table.of_element("committed"), *(committed_units(case) if is_committed else ())}
    costly -= {unit for unit, power_mw in case.table.of_element("must_take").items() if power_mw.all()}
    if units := [unit.id for unit in case.grid.resources if unit.id in costly and unit.in_service and unit.max_mw > 0]:
        problem = "[unit has its|units have their] fixed cost in [its|their] price"
        remedy = "add rows to commitment/units.csv" if is_committed else "give `minimums: kept` or --keep-minimum"
        yield codes.FIXED_COST_IN_OFFER.counted(problem, units, f"for marginal costs, {remedy}")


def _no_load_cost_per_h(cost: CostRow) -> float:
    """Return the cost at which the curve, or its extended first piece, reaches 0 MW."""
    if len(cost.points) < 2:
        return sum(cost.polynomial[:1])
    power_mw, cost_per_h = cost.points[0]
    return cost_per_h - power_mw * slope(*cost.points[:2])


def check_devices_fit(scenario: Scenario, case: Case, stores: Sequence[Store]) -> None:
    """Raise ConfigurationError if a device or a strategy names something that the case lacks."""
    for key, store in scenario.stores.items():
        if store.bus not in case.grid.bus_position:
            known = suggestion(store.bus, case.grid.bus_position)
            problem = f"there is no bus {store.bus} in {scenario.shown_case}{known}"
            raise ConfigurationError(f"{key}.bus: {problem}")
    _check_households(scenario, case.grid.bus_position)
    _check_strategies(scenario, case, stores)


def check_heads_hold_only_copies(scenario: Scenario, grid: Grid, network: DcNetwork) -> None:
    """Raise ConfigurationError if `voltage` would take the case for a feeder that hangs on the head of a copy."""
    tie_lines = {tie_line_of(copy): (copy, bus) for entry in scenario.feeders for copy, bus in entry.places.items()}
    for feeder in network.feeders if tie_lines else ():
        for copy, bus in (tie_lines[line] for line in feeder.branch_ids if line in tie_lines):
            if feeder.bus_ids[0] != bus:
                problem = f"with `voltage`, the head of {copy} would hold the voltage of {grid.name}, as no unit does"
                raise ConfigurationError(f"feeders: {problem}; give a unit of the case its voltage_pu in ac/units.csv")


def _check_households(scenario: Scenario, buses: Collection[str]) -> None:
    """Raise ConfigurationError if households are at an unknown bus, or if a group or community name is taken."""
    taken = {*scenario.organizations}
    names = {f"households[{number}]": one.name for number, one in enumerate(scenario.households)}
    names |= {f"communities[{number}]": one.name for number, one in enumerate(scenario.communities)}
    for key, name in names.items():
        if name in taken:
            raise ConfigurationError(f"{key}.name: {name} is taken; choose another name")
        taken.add(name)
    for number, group in enumerate(scenario.placed_households):
        for bus in group.buses:
            if bus not in buses:
                problem = f"there is no bus {bus} in {scenario.shown_case}{suggestion(bus, buses)}"
                raise ConfigurationError(f"households[{number}].buses: {problem}")


def store_aliases(case: Case, stores: Sequence[Store]) -> dict[str, str]:
    """Return the resource of each store by its own id or name, unless that also means something else."""
    uses = Counter(name for store in stores for name in (store.name, store.resource))
    uses.update([*case.grid.resource_names, *map(load_name, case.load_buses)])
    return {store.name: store.resource for store in stores if uses[store.name] == 1} | stores_known_by_id(case)


def _check_strategies(scenario: Scenario, case: Case, stores: Sequence[Store]) -> None:
    """Raise ConfigurationError if a strategy names an unknown unit, or if a unit has two strategies."""
    known, seen = [unit.id for unit in case.grid.resources if unit.in_service], set[str]()
    known += [store.resource for store in stores]
    aliases = store_aliases(case, stores)
    known += aliases
    known += map(load_name, case.load_buses)
    for number, strategy in enumerate(scenario.strategies):
        for unit in strategy.units:
            key = f"strategies[{number}].units"
            if unit not in known:
                problem = f"there is no unit {unit} in service in {scenario.shown_case}{suggestion(unit, known)}"
                raise ConfigurationError(f"{key}: {problem}")
            if aliases.get(unit, unit) in seen:
                raise ConfigurationError(f"{key}: unit {unit} is listed twice; give it only one strategy")
            seen.add(aliases.get(unit, unit))
