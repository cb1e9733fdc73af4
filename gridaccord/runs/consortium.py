"""The consortium of a scenario: a hub, a chain for each region, and the organizations that validate these chains."""

from __future__ import annotations

import datetime
import math
from collections.abc import Container, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path

from actors.fleet.plan import BATTERY, LOAD, drawn
from actors.fleet.roles import HOUSEHOLD, Identity
from coordinator.consensus.signing import Ed25519Signer
from coordinator.escrow.protocol.types import REGION_BYTES_MAX
from coordinator.extensions.contracts.terms import RENT
from coordinator.extensions.day_ahead.books import NAME as DAY_AHEAD
from coordinator.interval.chain.region.books import GATES_FOR_READINGS, LAST_GATE
from coordinator.interval.conduct.meter_names import parse_register_name
from coordinator.interval.statements.changes import WAIT_MAX_S
from coordinator.interval.statements.pools import KINDS_WITHOUT_DEMAND
from coordinator.interval.validator.patience import HUB_SILENCE
from coordinator.ledger.formats.codec import INT64_MAX
from coordinator.ledger.machine.gateway_batches import GATEWAY_BATCHES, OWNERS
from coordinator.market.tree.layout import Groups
from coordinator.node.setup.consortium import (
    AccountSettings,
    AssetSettings,
    Consortium,
    ConsortiumChain,
    DeviceSettings,
    ParticipantSettings,
    create_consortium,
)
from coordinator.node.setup.day_ahead_genesis import DayAheadSettings
from coordinator.node.setup.home import checked_chain_name
from coordinator.node.setup.interval_settings import (
    RENEWABLE_KINDS,
    Connection,
    ExtraResource,
    IntervalSettings,
    TieMeters,
)
from coordinator.node.setup.members import Organization
from coordinator.node.setup.roles import ChainRole
from coordinator.runtime import runtime
from coordinator.settings.amounts import agreed_spread
from coordinator.settings.contract_file import ContractTerms
from coordinator.settings.security import SECURITY_KEYS
from gridaccord.runs.agreements import contracts_of
from gridaccord.runs.committees import Committees
from gridaccord.runs.partitions import waiting_regions
from gridaccord.runs.workers import IN_THIS_PROCESS, Workers
from gridaccord.scenario.case_plan import case_intervals
from gridaccord.scenario.cases import MarketInterval, price_seed
from gridaccord.scenario.owners import owners_of
from gridaccord.scenario.scenario import PACE_KEYS, Scenario
from gridaccord.scenario.stores import Store
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.grouping import grouped
from gridaccord_base.text import suggestion
from topology.case_files import BY_AREA
from topology.grid import Case, Grid, load_name
from topology.units import W_PER_MW

HUB = "hub"
CREDIT = 10**15
"""Credit limit of resource owners, in micro-units. Owners start without money, so they pay their bills on credit."""
_LIMIT = 10**15
_ANY_TIME_S = 10**11
"""About 3,000 years. This disables the time limits for readings, because a run may simulate any date."""
_FOUNDED_TOGETHER = 16
"""The organizations of one task. So few get their keys sooner than a worker starts."""
PATIENT_PACE = {"delay_ms": 2_000, "heartbeat_ms": 15_000}
"""An interval needs no empty block. A lost leader costs 19 s a turn, until it has been silent for 50 s."""
_PATIENT_OPENING_S = 120
"""So many heartbeats are half an hour. The wait must end, because a resumed strategy may not repeat its offers."""
_DELAY_MS_PER_NEIGHBOUR = 50
"""A message may wait while each node on its core handles a block."""
_CROWDED_DELAY_MAX_MS = 30_000
_FEW_NEIGHBOURS = 8
_NEIGHBOURS_PER_WAITED_S = 4
_MOVING_S = 60
"""The time in which Ray gives up a lost machine, and its regions start on other ones."""
_FEW_RESOURCES = 400
_RESOURCES_PER_WAITED_S = 2
_EXTRA_WAIT_MAX_S = 3600
_DELAY_MS_PER_RESOURCE = 1
_DELAY_MAX_MS = 3_000
"""Each lost message of consensus costs a few delays, as when the nodes start."""
_HEARTBEAT_MS_PER_RESOURCE = 20
_QUIET_MS = 4_000
"""A region makes no block while a short coupling lasts. Its readings and bills then share the blocks of its market."""


def _of_households(
    scenario: Scenario, region_of_bus: Mapping[str, str], owners: Mapping[str, str]
) -> list[ExtraResource]:
    """Return the resources of households. The organization that owns the region's units bids for the households."""
    found = []
    for group in scenario.placed_households:
        kinds = {LOAD: HOUSEHOLD, **({BATTERY: "battery"} if group.battery_kwh else {})}
        for name, bus in group.places.items():
            agent = owners[region_of_bus[bus]]
            found += [
                ExtraResource(name=prefix + name, bus=bus, kind=kind, owner=name, agent=agent)
                for prefix, kind in kinds.items()
            ]
    return found


def _interval_settings(
    scenario: Scenario,
    intervals: Sequence[MarketInterval],
    owners: dict[str, str],
    extra: tuple[ExtraResource, ...],
    contracts: tuple[ContractTerms, ...],
    ratings_w: Mapping[str, int],
    identities: Mapping[str, Identity],
) -> IntervalSettings:
    market, first = scenario.market, intervals[0]
    connections = {
        name: Connection(withdraws_mw=rating_w / W_PER_MW, injects_mw=rating_w / W_PER_MW)
        for name, rating_w in ratings_w.items()
    }
    for name, identity in identities.items():
        if identity.is_demand == (identity.kind in KINDS_WITHOUT_DEMAND):
            connections[name] = connections.get(name, Connection()).model_copy(update={"is_demand": identity.is_demand})
    tolerance = market.tie_meters.model_dump() if market.tie_meters else {}
    tie_meters = TieMeters(**tolerance, patience_s=WAIT_MAX_S) if is_patient(scenario) else TieMeters(**tolerance)
    return IntervalSettings(
        grid=scenario.case,
        allow_unread=scenario.allow_unread,
        convention=scenario.convention,
        security=scenario.security,
        **scenario.model_dump(include={*SECURITY_KEYS}, exclude_defaults=True),
        losses=scenario.losses,
        connection_limits=scenario.connection_limits,
        voltage=bool(scenario.voltage),
        split_loads=scenario.splits_loads,
        regions=BY_AREA if scenario.feeders else scenario.regions,
        asset=market.asset,
        opens=datetime.datetime.fromtimestamp(first.start_s, datetime.UTC),
        duration_s=first.duration_s,
        stepper=owners,
        owners=owners,
        resources=extra,
        connections=connections,
        renewable_kinds=(*RENEWABLE_KINDS, HOUSEHOLD),
        collateral=market.collateral,
        opening_s=_PATIENT_OPENING_S if is_patient(scenario) else IntervalSettings.model_fields["opening_s"].default,
        step_s=market.step_s,
        absent_s=market.absent_s,
        round_limit=market.round_limit,
        fallback=market.fallback,
        suspects=market.suspects,
        contracts=contracts,
        tie_meters=tie_meters if scenario.has_tie_meters else None,
        price_seed=price_seed(scenario.seed).hex(),
        imbalance_spread=agreed_spread(market.imbalance_spread_per_mwh),
    )


def _public_key(scenario: Scenario, participant: str) -> str:
    """Return the key of a household or a community. Like the meters' keys, it is derived from the seed."""
    return Ed25519Signer(drawn(scenario.seed, "", "account", participant, 32)).public_key.hex()


def _devices(
    meters: Sequence[tuple[str, bytes]], households: Mapping[str, str | None], others: str
) -> Iterator[DeviceSettings]:
    """Yield the meters of a region. `households` maps resources to their owners; `others` is the default owner."""
    for name, key in meters:
        register = parse_register_name(name)
        owner = (households.get(register[0]) if register else None) or others
        yield DeviceSettings(name=name, owner=owner, account=owner, public_key=key.hex())


def _choices(scenario: Scenario, last: MarketInterval) -> dict[str, str]:
    """Return the parameters that a scenario chooses for the chains of its regions."""
    batches = {GATEWAY_BATCHES: OWNERS} if scenario.devices.gateway_batches else {}
    # With an overlap, readings arrive while the next interval trades, so a bill must wait for one more gate.
    return batches | {GATES_FOR_READINGS: "2", LAST_GATE: str(last.start_s)} if scenario.overlap else batches


def is_patient(scenario: Scenario) -> bool:
    """Return whether a run's chains wait for slow machines. Faults need deadlines, and no simulated machine is slow."""
    return not (scenario.faults or scenario.cluster.is_simulated)


def with_patience(scenario: Scenario, resources: int, nodes: int = 0, cores: Sequence[str] = ()) -> Scenario:
    """Return the scenario with its default timeouts. Stated timeouts stay.

    Only a run with deadlines depends on the other arguments.
    """
    if not is_patient(scenario):
        return _with_deadlines(scenario, resources, nodes, cores)
    pace = PATIENT_PACE | {"delay_ms": max(PATIENT_PACE["delay_ms"], scenario.cluster.longest_delay_ms)}
    defaults = {"market": {"step_s": WAIT_MAX_S, "absent_s": WAIT_MAX_S}, **dict.fromkeys(PACE_KEYS, pace)}
    changes = {}
    for key, values in defaults.items():
        given = getattr(scenario, key)
        stated = given.model_fields_set if key in scenario.model_fields_set else ()
        changes[key] = given.model_copy(update={name: value for name, value in values.items() if name not in stated})
    return scenario.model_copy(update=changes)


def _with_deadlines(scenario: Scenario, resources: int, nodes: int, cores: Sequence[str]) -> Scenario:
    """Return the scenario with timeouts that are short, but that a party without a fault can meet.

    Busy validators answer late, and the hub excludes a region that computes too long. On Ray, the `nodes` share
    some cores, and `cores` has the machine of each.
    """
    # An actor has one event loop, so its nodes share a core even if others are idle.
    used_cores = min(len(cores), (scenario.cluster.actors or len(cores)) * len({*cores}))
    crowd = nodes // used_cores if cores and scenario.cluster.shares_processes else 0
    crowded_ms = min(_DELAY_MS_PER_NEIGHBOUR * crowd, _CROWDED_DELAY_MAX_MS)
    on_ray_s = max(0, crowd - _FEW_NEIGHBOURS) // _NEIGHBOURS_PER_WAITED_S
    if scenario.committee is not None and len({*cores}) > 1:
        on_ray_s += _MOVING_S
    extra = max(0, resources - _FEW_RESOURCES)
    market = scenario.market
    waits_s = {
        key: getattr(market, key) + min(extra // _RESOURCES_PER_WAITED_S, _EXTRA_WAIT_MAX_S) + on_ray_s
        for key in ("step_s", "absent_s")
        if key not in market.model_fields_set
    }
    changes: dict[str, object] = {"market": market.model_copy(update=waits_s)}
    for key in ("pace", "hub_pace"):
        pace = getattr(scenario, key)
        if key not in scenario.model_fields_set or pace.model_fields_set.isdisjoint(("delay_ms", "heartbeat_ms")):
            delay_ms = min(pace.delay_ms + _DELAY_MS_PER_RESOURCE * extra, _DELAY_MAX_MS)
            delay_ms = max(delay_ms, scenario.cluster.longest_delay_ms, crowded_ms)
            # The hub's waits count at most a second for each block.
            heartbeat_ms = max(pace.heartbeat_ms, 2 * delay_ms) if key == "pace" else pace.heartbeat_ms
            if key == "pace":
                heartbeat_ms = max(heartbeat_ms, min(_HEARTBEAT_MS_PER_RESOURCE * resources, _QUIET_MS))
            # The empty blocks of many chains must leave a core time for the market.
            heartbeat_ms = max(heartbeat_ms, crowded_ms)
            changes[key] = pace.model_copy(update={"delay_ms": delay_ms, "heartbeat_ms": heartbeat_ms})
    return scenario.model_copy(update=changes)


def _check_region_name(scenario: Scenario, region: str) -> None:
    place = f"{scenario.shown_case}: area"
    if region == HUB:
        raise ConfigurationError(f"{place} {region!r} has the name of the chain between regions; rename the area")
    if len(region.encode()) > REGION_BYTES_MAX:
        raise ConfigurationError(
            f"{place} {region[:60]!r} has over {REGION_BYTES_MAX} bytes in UTF-8; shorten its name"
        )
    try:
        checked_chain_name(region)
    except ValueError as error:
        raise ConfigurationError(f"{place} {error}") from None


def _check_parties(scenario: Scenario, grid: Grid) -> None:
    """Raise ConfigurationError if a party does not exist, or if a community's members use different carriers."""
    groups = {group.name: group for group in scenario.households}
    members = (name for group in scenario.households for name in group.members)
    known = dict.fromkeys((*scenario.organizations, *groups, *(one.name for one in scenario.communities), *members))
    for number, contract in enumerate(scenario.contracts):
        for side, name in (("payer", contract.payer), ("payee", contract.payee)):
            if name not in known and name != RENT:
                problem = f"there is no organization, household or community {name}{suggestion(name, known)}"
                remedy = "a party without a validator can be one of the `households`"
                raise ConfigurationError(f"contracts[{number}].{side}: {problem} ({remedy})")
    for number, community in enumerate(scenario.communities):
        carriers = sorted({grid.carrier_of[bus] for name in community.households for bus in groups[name].buses})
        if len(carriers) > 1:
            problem = f"members cannot share energy between {' and '.join(carriers)}"
            raise ConfigurationError(f"communities[{number}].households: {problem}; make a community for each carrier")


def write_consortium(
    scenario: Scenario,
    region_of_bus: Mapping[str, str],
    intervals: Sequence[MarketInterval],
    stores: Sequence[Store],
    meters: Mapping[str, Sequence[tuple[str, bytes]]],
    ports: Sequence[int],
    output: Path,
    groups: Groups | None = None,
    *,
    load_buses: Sequence[str] = (),
    ratings_w: Mapping[str, int] | None = None,
    identities: Mapping[str, Identity] | None = None,
    case: Case | None = None,
    workers: Workers = IN_THIS_PROCESS,
    parents: Mapping[str, str] | None = None,
    planned_feeders: Container[str] = (),
) -> None:
    """Write the folders of the `consortium_of` a run to `output`, which must not exist yet. Raises ConfigurationError.

    `case` is the scenario's case, if it has been read.
    """
    case = case or scenario.read_case()
    consortium = consortium_of(
        scenario,
        case,
        region_of_bus,
        intervals,
        stores,
        meters,
        ports,
        groups,
        load_buses,
        ratings_w,
        identities,
        parents,
        planned_feeders,
    )
    case = case_for_chains(scenario, case, region_of_bus)
    create_consortium(
        consortium, output, runtime().utc_now(), case=case, spread=partial(workers.map, batch=_FOUNDED_TOGETHER)
    )


def case_for_chains(scenario: Scenario, case: Case, region_of_bus: Mapping[str, str]) -> Case:
    """Return the case that a consortium divides. It knows no `feeders`, so with these the areas name the regions."""
    if not scenario.feeders:
        return case
    buses = tuple(replace(bus, area=region_of_bus[bus.id]) for bus in case.grid.buses)
    return replace(case, grid=replace(case.grid, buses=buses))


def consortium_of(
    scenario: Scenario,
    case: Case,
    region_of_bus: Mapping[str, str],
    intervals: Sequence[MarketInterval],
    stores: Sequence[Store],
    meters: Mapping[str, Sequence[tuple[str, bytes]]],
    ports: Sequence[int],
    groups: Groups | None,
    load_buses: Sequence[str],
    ratings_w: Mapping[str, int] | None = None,
    identities: Mapping[str, Identity] | None = None,
    parents: Mapping[str, str] | None = None,
    planned_feeders: Container[str] = (),
) -> Consortium:
    """Return the organizations, chains and contracts of a run. Raises ConfigurationError.

    `meters` has the names and public keys of the devices by region. `groups` has the members of each hub, if they form
    a tree. `load_buses` have loads that the case's files lack, and `ratings_w` replace the most power of units.
    `identities` tell which stores count as demand, where their kinds do not. `parents` has the parent of each bidding
    feeder. The chains of the `planned_feeders` take a plan for each day, as those of the hub's regions do.
    """
    market, regions = scenario.market, list(dict.fromkeys(region_of_bus.values()))
    for region in regions:
        _check_region_name(scenario, region)
    parents = parents or {}
    owners = owners_of(scenario, regions, parents)
    one_hub = {HUB: [region for region in regions if region not in parents]}
    committees = Committees(scenario, regions, groups or one_hub, parents)
    has_own_seats = scenario.committee is not None or bool(parents)
    scenario = scenario.model_copy(update={"organizations": committees.organizations})
    silence_s = max(market.step_s, math.ceil(scenario.hub_pace.stalled_after_s))
    # A parent may wait for other feeders, and then for a silent region, before its instruction is due.
    gives_up = {
        region: {HUB_SILENCE: str(silence_s + 2 * market.step_s * (region in parents))}
        for region in waiting_regions(committees, scenario.faults)
    }
    homes = _of_households(scenario, region_of_bus, owners)
    loads = (ExtraResource(name=load_name(bus), bus=bus, kind="load") for bus in load_buses)
    extra = (*(ExtraResource(name=one.resource, bus=one.bus, kind=one.kind) for one in stores), *homes, *loads)
    contracts = contracts_of(scenario, case_intervals(intervals))
    _check_parties(scenario, case.grid)
    parties = {party for one in contracts for party in (one.payer, one.payee)} & {*scenario.organizations}
    communities = [one.name for one in scenario.communities]
    places = (place for group in scenario.placed_households for place in group.places.items())
    households = grouped((region_of_bus[bus], name) for name, bus in places)
    others = {region: [*communities, *households.get(region, ())] for region in regions}
    owner_of_home = {one.name: one.owner for one in homes}
    assets = (AssetSettings(name=market.asset, issuer=scenario.organizations[0]),)
    any_time = {"late_limit_s": str(_ANY_TIME_S), "early_limit_s": str(_ANY_TIME_S)}
    hub = ConsortiumChain(
        name=HUB,
        role=ChainRole.HUB,
        epoch_length=scenario.epoch_length,
        pace=scenario.hub_pace.for_run(),
        assets=assets,
        parameters=any_time,
    )
    tree = groups or {}
    group_of = {member: name for name, members in tree.items() for member in members if name != HUB}
    limits = {market.asset: min(_LIMIT * len(regions), INT64_MAX)}
    chains = {
        name: hub.model_copy(
            update={"name": name, "role": ChainRole.GROUP, "group": group_of.get(name), "limits": limits}
        )
        for name in tree
        if name != HUB
    } | {
        region: ConsortiumChain(
            name=region,
            role=ChainRole.REGION,
            group=group_of.get(region),
            parent=parents.get(region),
            modules={DAY_AHEAD: {}} if region in planned_feeders else {},
            epoch_length=scenario.epoch_length,
            pace=scenario.pace.for_run(),
            assets=assets,
            accounts=tuple(
                AccountSettings(owner=owner, asset=market.asset, credit_limit=CREDIT)
                for owner in sorted({owners[region], *parties, *others[region]})
            ),
            participants=tuple(
                ParticipantSettings(name=name, public_key=_public_key(scenario, name)) for name in others[region]
            ),
            limits={market.asset: _LIMIT},
            devices=tuple(_devices(meters[region], owner_of_home, owners[region])),
            parameters=any_time | _choices(scenario, intervals[-1]) | gives_up.get(region, {}),
        )
        for region in regions
    }
    chains = {HUB: hub, **chains}
    if has_own_seats:
        chains = {name: one.model_copy(update={"validators": committees.seats[name]}) for name, one in chains.items()}
    return Consortium(
        name="gridaccord",
        organizations=tuple(
            Organization(name=name, address=f"{scenario.cluster.host_of(name)}:{port}")
            for name, port in zip(scenario.organizations, ports, strict=True)
        ),
        chains=tuple(chains.values()),
        intervals=_interval_settings(scenario, intervals, owners, extra, contracts, ratings_w or {}, identities or {}),
        # A run has made its plans, so it knows which feeders need the module.
        day_ahead=DayAheadSettings(without_feeders=True) if scenario.commitment else None,
        tree=bool(tree),
        neighbours_only=has_own_seats,
    )
