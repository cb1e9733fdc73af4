"""Makes a region's part from its own files.

    region: north                      # the name of the region's chain in the terms
    grid: north-grid                   # the region's own grid, with its tie-lines and their far buses
    rename_branches: {"12": AB1}       # if the file has other ids for tie-lines than the agreed ones
    accounts: [{owner: alpha, asset: EUR, balance: 50000000000}]

Each far bus has the name of its region as its area. The grid needs nothing else of the neighbours.
"""

from __future__ import annotations

import hashlib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from pydantic import Field

from coordinator.interval.connections.limits import check_limitable
from coordinator.node.setup.first_approvers import ApproverChoice
from coordinator.node.setup.founding.parts import PrivatePart, PublicGrid, public_grid
from coordinator.node.setup.founding.terms import OWN_MARKET_KEYS, Consortium, RegionBooks
from coordinator.node.setup.home import ChainName
from coordinator.node.setup.interval_genesis import (
    PublicMarket,
    check_contracts,
    check_sizes,
    contract_warnings,
    equivalent_of,
    market_case,
    own_market,
    resources_of,
    with_added_sites,
)
from coordinator.node.setup.interval_settings import Connection, ExtraResource, IntervalSettings
from coordinator.node.setup.members import Retention
from coordinator.node.setup.roles import Sections
from coordinator.settings.chains import OutageList
from coordinator.settings.contract_file import ContractTerms
from coordinator.settings.security import BranchList
from gridaccord_base.diagnostics import Diagnostic
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.settings import File
from gridaccord_base.text import suggestion
from topology.ac.feeders import market_network
from topology.case_files import BY_AREA, regions_file
from topology.chain_outages import STATE_SHARES, check_stated_shares
from topology.codes import UNUSED_RECORD
from topology.composites import BACK
from topology.contingencies import JointOutage
from topology.dc import DcNetwork
from topology.grid import Case, Grid
from topology.lost_infeed import split_rule
from topology.regions import cut_network, regions_by_area, regions_from_file

_GRID_KEYS = (*OWN_MARKET_KEYS, "security", "rename_branches", "rename_links")


class RegionFile(RegionBooks):
    """The file in which a region describes itself for `gridaccord prepare`. Only its validators learn the content."""

    region: ChainName
    """The name of the region's chain in the terms."""
    approvers: ApproverChoice = None
    """Your approvers on this region, on your other chains and on the hub, or `none`. All members see this key."""
    retain_days: Retention = None
    """The days after which your node erases blocks, or `forever`. All members see this key."""
    grid: File | None = None
    """The region's grid, with its tie-lines and their far buses."""
    regions: str = BY_AREA
    """The source of each bus's region: `area`, or a CSV file with the columns `bus` and `region`."""
    rename_branches: dict[str, str] = Field(default_factory=dict)
    """Maps ids in the grid to the agreed ids. Both regions of a tie-line must use the same id."""
    rename_links: dict[str, str] = Field(default_factory=dict)
    """The same for controllable links."""
    security: OutageList = "n-1"
    """If the terms have `security: n-1`, a list selects the region's own outages, such as `[n-1, units, links]`."""
    monitored: BranchList = ()
    """As in `intervals`. Both regions of a tie-line must monitor it, or neither."""
    allow_unread: bool = False
    """As in `intervals`."""
    split_loads: bool = False
    """As in `intervals`."""
    resources: tuple[ExtraResource, ...] = ()
    connections: dict[str, Connection] = Field(default_factory=dict)
    contracts: tuple[ContractTerms, ...] = ()

    def market_settings(self, agreed: IntervalSettings) -> IntervalSettings:
        """Return the agreed settings of the market, with the region's own keys."""
        own = {key: getattr(self, key) for key in OWN_MARKET_KEYS}
        return agreed.model_copy(update=own | {"security": self.security if agreed.security else ()})


@dataclass(frozen=True, slots=True)
class RegionPart:
    """Both parts of a region, and warnings about its files. Without a market, `public` is None."""

    public: PublicGrid | None
    private: PrivatePart
    warnings: tuple[Diagnostic, ...] = ()
    trial_sections: Sections = field(default_factory=dict)
    """The market's sections of the region's genesis document, apart from the ids that depend on the other regions."""
    case: Case | None = None
    """The region's grid as the market operates it."""


def prepare_region(terms: Consortium, own: RegionFile, base: Path, secret: bytes) -> RegionPart:
    """Return a region's part. Paths are relative to `base`. Raises ConfigurationError and GridError."""
    salt = hashlib.sha256(b"gridaccord/genesis-salt" + secret).hexdigest()[:32]
    if terms.intervals is None:
        for key in sorted(own.model_fields_set.intersection(_GRID_KEYS)):
            raise ConfigurationError(f"{key}: the terms have no market; remove this key, or agree on `intervals`")
        return RegionPart(None, PrivatePart(RegionBooks.of(own), salt, None))
    _check_keys(own, terms.intervals)
    settings = own.market_settings(terms.intervals)
    case = market_case(settings, base, can_import=len(terms.regions) > 1)
    region_of_bus = _regions_of_buses(case.grid, own, base, [*terms.regions])
    network = _network(case.grid, settings, own, region_of_bus)
    others = {*terms.regions} - {own.region}
    case, region_of_bus = with_added_sites(case, network, settings, region_of_bus, others, is_part=bool(others))
    if case.grid.load_sites or case.grid.terminals:
        _check_terminals(case.grid, own)
        network = _network(case.grid, settings, own, region_of_bus)
    check_stated_shares(network, STATE_SHARES)
    is_split_later = bool(others) and network.security is not None
    # Its line may cut off a plant of another region. A region that secures only branches keeps its demand to itself.
    if is_split_later and (case.grid.terminals or settings.security != "n-1"):
        rule = split_rule(case.grid, network.real_bus_count)
        named = tuple(own.rename_branches.get(name, name) for name in rule.named)
        network = replace(network, split_rule=rule._replace(named=named))
    cut = cut_network(_without_splits(network, own) if is_split_later else network, region_of_bus)
    grid = cut.regions[cut.interconnection.region_names.index(own.region)]
    if settings.connection_limits and grid.network.feeders:
        check_limitable(replace(cut.network, feeders=grid.network.feeders))
    resources, foreign = _own_resources(case, settings, own, region_of_bus)
    check_sizes(resources, 0)
    check_contracts(own.contracts, resources)
    market = own_market(settings, grid, secret, resources)
    public = public_grid(cut.interconnection, grid.index, equivalent_of(grid, secret, settings))
    problem = "[unit or load is|units or loads are] outside this region, so [it is|they are] left out"
    unused = [UNUSED_RECORD.counted(problem, foreign)] if foreign else []
    warnings = [*unused, *contract_warnings(own.contracts, resources, grid.network)]
    trial = PublicMarket(settings, cut.interconnection, (), "").region_sections(market)
    return RegionPart(public, PrivatePart(RegionBooks.of(own), salt, market), tuple(warnings), trial, case)


def _without_splits(network: DcNetwork, own: RegionFile) -> DcNetwork:
    """Return the network without the outages that seem to cut off a part. Only the joined grid shows which do."""

    def is_bridge(joint: JointOutage) -> bool:
        return bool(joint.cut_off) and joint.choices[0] == (own.rename_branches.get(joint.name, joint.name),)

    joints = (joint for joint in network.joint_outages if not is_bridge(joint))
    return replace(network, joint_outages=tuple(replace(joint, cut_off=()) for joint in joints))


def _check_keys(own: RegionFile, agreed: IntervalSettings) -> None:
    if own.grid is None:
        raise ConfigurationError("grid: is missing; name the region's grid, with its tie-lines and their far buses")
    if own.monitored and not agreed.security:
        raise ConfigurationError("monitored: the terms secure no outages; remove this key")
    if "security" in own.model_fields_set and not (agreed.security and own.security):
        raise ConfigurationError("security: the terms decide whether outages count; list some only if they have n-1")
    for one in own.contracts:
        if one.payer_region or one.payee_region:
            remedy = "propose it after the start, with `gridaccord contract propose`"
            raise ConfigurationError(f"contract {one.name}: an account in another region needs its consent; {remedy}")


def _check_terminals(grid: Grid, own: RegionFile) -> None:
    for unit in grid.resources if grid.terminals else ():
        if (unit.pickup_share or 0) > 1:
            problem = "no region knows the others' shares, so each pickup_share must be a part of 1"
            raise ConfigurationError(f"unit {unit.id}: {problem}; agree on the parts, and write such as 0.05")
    for terminal in grid.terminals:
        if terminal.kind == "link" and terminal.element in own.rename_links:
            problem = f"the outage of link {terminal.element} is secured, so the link cannot be renamed"
            raise ConfigurationError(f"rename_links: {problem}; give it the agreed id in the grid's file")


def _regions_of_buses(grid: Grid, own: RegionFile, base: Path, regions: Sequence[str]) -> tuple[str, ...]:
    file = regions_file(own.regions)
    if file is None and own.regions != BY_AREA:
        raise ConfigurationError("regions: a number divides only a whole grid; give `area` or a CSV file")
    region_of_bus = regions_by_area(grid) if file is None else regions_from_file(grid, base / file)
    for bus, region in zip(grid.buses, region_of_bus, strict=True):
        if region not in regions:
            raise ConfigurationError(f"bus {bus.id}: the terms have no region {region}{suggestion(region, regions)}")
    if own.region not in region_of_bus:
        raise ConfigurationError(f"grid: no bus is in region {own.region}; give its buses this area")
    return region_of_bus


def _network(grid: Grid, settings: IntervalSettings, own: RegionFile, region_of_bus: Sequence[str]) -> DcNetwork:
    outside = {bus.id for bus, region in zip(grid.buses, region_of_bus, strict=True) if region != own.region}
    # An outage that cuts off only idle buses does not count. A neighbour is not idle.
    buses = tuple(replace(bus, demand_mw=1.0) if bus.id in outside else bus for bus in grid.buses)
    return _renamed(market_network(replace(grid, buses=buses), settings.convention, outside), own)


def _renamed(network: DcNetwork, own: RegionFile) -> DcNetwork:
    """Return a network with the agreed ids of its branches and links."""
    backward = {old + BACK: new + BACK for old, new in own.rename_links.items() if old + BACK in network.link_ids}
    link_ids = _new_ids("rename_links", network.link_ids, own.rename_links | backward)
    branch_ids = _new_ids("rename_branches", network.branch_ids, own.rename_branches)
    new_id = dict(zip(network.branch_ids, branch_ids, strict=True))

    def renamed(branches: Sequence[str]) -> tuple[str, ...]:
        return tuple(new_id.get(branch, branch) for branch in branches)

    labels = zip(network.branch_labels, network.branch_ids, strict=True)
    return replace(
        network,
        link_ids=link_ids,
        branch_ids=branch_ids,
        branch_labels=tuple(label.replace(f"branch {old} ", f"branch {new_id[old]} ", 1) for label, old in labels),
        sums=tuple(replace(one, branches=renamed(one.branches)) for one in network.sums),
        joint_outages=tuple(replace(one, choices=tuple(map(renamed, one.choices))) for one in network.joint_outages),
        feeders=tuple(
            replace(
                one,
                branch_ids=renamed(one.branch_ids),
                taps=tuple(tap._replace(branch=new_id[tap.branch]) for tap in one.taps),
            )
            for one in network.feeders
        ),
    )


def _new_ids(key: str, ids: Sequence[str], renaming: Mapping[str, str]) -> tuple[str, ...]:
    new_ids = tuple(renaming.get(one, one) for one in ids)
    for old, new in renaming.items():
        if old not in ids:
            raise ConfigurationError(f"{key}: the grid has no {old} in service{suggestion(old, ids)}")
        if new_ids.count(new) > 1:
            raise ConfigurationError(f"{key}: the id {new} would be used twice; choose another one")
    return new_ids


def _own_resources(
    case: Case, settings: IntervalSettings, own: RegionFile, region_of_bus: Sequence[str]
) -> tuple[dict[str, list[dict[str, Any]]], list[str]]:
    """Return the region's resources under its name, and the names of those that its file has in other regions."""
    found = resources_of(case, case.grid.region_of_site(region_of_bus), settings, "")
    resources = {own.region: found.pop(own.region)}
    foreign = {one["name"]: one for others in found.values() for one in others}
    for name in sorted(foreign.keys() & {*own.connections, *(one.name for one in own.resources)}):
        raise ConfigurationError(f"resource {name}: its bus {foreign[name]['bus']} is in another region; remove it")
    # The model of a link with losses has a unit at each end.
    lossy = {one.id for one in case.grid.converters if one.from_bus in case.grid.link_ends}
    return resources, [name for name, one in foreign.items() if one["bus"] not in lossy]
