"""The ledgers of a run together with its grid.

One copy of each chain is read from genesis on, with the grid files beside it.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cache, partial
from pathlib import Path
from typing import TYPE_CHECKING

from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.region import GRID_CHANGE, GRID_EVENT, RegionIntervals
from coordinator.interval.chain.region import NAME as REGION
from coordinator.interval.statements.changes import MarketTerms
from coordinator.interval.statements.grids import Announced, GridChange, Planned, changes_at
from coordinator.interval.statements.topics import Interval
from coordinator.interval.validator.added_sites import Occupancy
from coordinator.interval.validator.own_grid import OwnGrid, Version, without_secret
from coordinator.ledger.machine.file_digests import bound_digests
from coordinator.market.coupling.public import PublicNetwork
from coordinator.market.coupling.region import RegionAgent
from coordinator.market.offers import MarketRules
from coordinator.market.tree.public import PublicTree
from coordinator.node.setup.bound_files import checked_files
from coordinator.node.setup.home import GRID, INTERCONNECTION
from coordinator.node.setup.interval_files import PublicFiles, first_files, grid_file, read_own_grid, read_terms
from gridaccord.audit.ledger_blocks import kept_blocks
from gridaccord.audit.run_ledgers import (
    ChainFile,
    chain_files,
    complete_chains,
    feeders_among,
    has_module,
    is_home,
    open_view,
)
from gridaccord.results.whole_grid import numbered_together
from topology.dc import DcNetwork
from topology.region_files import read_region
from topology.regions import RegionGrid, cut_network

if TYPE_CHECKING:
    from coordinator.node.setup.founding.documents import Spread


@dataclass(frozen=True, slots=True)
class LaterGrids:
    """The grids under new terms. `own` has those of the organization's regions that trade, by their numbers."""

    from_s: int
    public: PublicNetwork
    own: Mapping[int, OwnGrid]


@dataclass(frozen=True, slots=True)
class FeederGrid:
    """The grid of a feeder that bids in its parent, with its head as bus 0. Only a changed grid has `versions`."""

    first: RegionGrid
    versions: OwnGrid | None
    planned: Sequence[Planned]
    occupancy: Occupancy

    @staticmethod
    def read(chain: ChainFile) -> FeederGrid:
        """Read the grid beside a feeder's ledger. Raises FileChanged and GridError."""
        with open_view(chain.path) as view:
            checked_files(chain.path.parent, bound_digests(view))
            asset = RegionIntervals.of(view).parameters.asset
        grid = read_region(chain.path.parent / GRID)
        planned = known_changes(chain) or ()
        occupancy = _occupancy(chain, [grid])
        has_changed = planned or occupancy.may_move_loads(grid)
        versions = without_secret(grid, _as_public(grid, asset), asset) if has_changed else None
        return FeederGrid(grid, versions, planned, occupancy)

    def network_in(self, interval: Interval) -> DcNetwork:
        if self.versions is None:
            return self.first.network
        changes = changes_at(self.planned, interval.start_s)
        return self.versions.trading(changes, self.occupancy, interval.start_s).known.grid.network


def _occupancy(chain: ChainFile, grids: Sequence[RegionGrid]) -> Occupancy:
    """Return when a region's buses got their resources. That matters only if one of these grids has feeders."""
    if not any(grid.network.feeders for grid in grids):
        return Occupancy()
    with open_view(chain.path) as view:
        return Occupancy.of(RegionIntervals.of(view))


def _as_public(feeder: RegionGrid, asset: str) -> PublicNetwork:
    """Return the public grid of a market that has only this feeder."""
    cut = cut_network(feeder.network, [feeder.name] * feeder.network.bus_count)
    return PublicNetwork(cut.interconnection, [RegionAgent(feeder, MarketRules(), b"", asset).boundary_equivalent()])


@dataclass(frozen=True, slots=True)
class RunLedgers:
    """The chains of a run or of a node, and the grid. `regions` are in the order of the interconnection.

    `public` and `grids` are those of genesis. `changes` has an entry for each region, unless no grid has changed, the
    market has no new terms, and each load is registered at its site. The node of a feeder has no hub and no `regions`.
    Its highest feeder is then the `hub`.
    """

    path: Path
    organization: str
    hub: ChainFile
    regions: tuple[ChainFile, ...]
    public: PublicNetwork
    grids: tuple[RegionGrid, ...]
    changes: tuple[tuple[OwnGrid, tuple[Planned, ...]], ...] = ()
    groups: tuple[ChainFile, ...] = ()
    tree: PublicTree | None = None
    later: tuple[LaterGrids, ...] = ()
    """One entry for each of the market's new terms, in the order of time."""
    feeders: tuple[ChainFile, ...] = ()
    """The regions that bid in a parent, each after that parent. They are not among the `regions`."""
    kept_from_ms: int = 0
    """If a node lacks old blocks, the time from which on it has those of all chains. No hub can then be executed."""
    occupancies: tuple[Occupancy, ...] = ()
    """One entry for each region. It decides the load sites of an interval."""

    @property
    def hubs(self) -> tuple[ChainFile, ...]:
        """The hub's chain, then those of the groups."""
        return (self.hub, *self.groups) if self.regions else ()

    @property
    def chains(self) -> tuple[ChainFile, ...]:
        """The chains of the hubs, then those of the regions, then those of the feeders."""
        return *self.hubs, *self.regions, *self.feeders

    @property
    def unseen(self) -> tuple[str, ...]:
        """The regions whose ledgers and grids the organization lacks."""
        if not self.regions:
            return (self.hub.parent,)
        seen = {chain.name for chain in self.regions}
        latest = self.later[-1].public if self.later else self.public
        return tuple(name for name in latest.interconnection.region_names if name not in seen)

    @property
    def is_apart(self) -> bool:
        """True if the grids do not join into one for all intervals. Each region is then checked against the hub.

        A node without old blocks lacks the agreements that join the grids.
        """
        sites = [site for grid in self.grids for site in grid.network.site_ids]
        branches = [branch for grid in self.grids for branch in grid.network.branch_ids]
        has_equal_ids = any(len({*ids}) < len(ids) for ids in (sites, branches))
        return bool(self.unseen or self.later or self.kept_from_ms) or has_equal_ids

    def unbound(self, spread: Spread = map) -> list[str]:
        """Return the chains with a grid file that could not be compared with a digest on their ledgers."""
        later = [terms for terms in HubIntervals.of(self.hub.view()).all_terms() if terms.files] if self.hubs else []
        ledgers = ((chain.path.absolute(), has_module(chain, REGION)) for chain in self.chains)
        answers = spread(partial(_is_unbound, later), ledgers)
        return [chain.name for chain, is_unbound in zip(self.chains, answers, strict=True) if is_unbound]

    def public_in(self, interval: Interval) -> PublicNetwork:
        """Return the public grid of an interval's terms."""
        return next((one.public for one in reversed(self.later) if one.from_s <= interval.start_s), self.public)

    def version(self, number: int, interval: Interval) -> Version:
        """Return a region's grid in an interval, as its validators derive it. The run must have `changes`."""
        own, planned = self.changes[self._place(number)]
        for later in self.later:
            own = later.own.get(number, own) if later.from_s <= interval.start_s else own
        occupancy = self.occupancies[self._place(number)]
        return own.trading(changes_at(planned, interval.start_s), occupancy, interval.start_s)

    def grid_in(self, number: int, interval: Interval) -> RegionGrid:
        """Return a region's grid in an interval."""
        return self.version(number, interval).known.grid if self.changes else self.grids[self._place(number)]

    def earlier_grids(self, number: int, interval: Interval) -> list[RegionGrid]:
        """Return a region's grid in an interval under each of the terms before, the latest first."""
        begun = [one for one in self.later if one.from_s <= interval.start_s]
        earlier = (replace(self, later=tuple(begun[:count])) for count in reversed(range(len(begun))))
        return [one.grid_in(number, interval) for one in earlier]

    def _place(self, number: int) -> int:
        return [grid.index for grid in self.grids].index(number)


def _is_unbound(later: Sequence[MarketTerms], ledger: tuple[Path, bool]) -> bool:
    path, is_region = ledger
    folder = path.parent
    with open_view(path) as view:
        used = {folder / (GRID if is_region else INTERCONNECTION)}
        used.update(grid_file(folder, view, terms.files) for terms in later if folder.name in terms.members)
        return not used <= {folder / name for name in checked_files(folder, bound_digests(view))}


def open_run(run: Path) -> RunLedgers:
    """Return the ledgers and the grid of a run. Raises RunError if a chain is missing, and FileChanged."""
    if is_home(run) and (of_feeders := _feeders_alone(run)):
        return of_feeders
    found = complete_chains(run)
    chains = (found.hub, *found.groups, *found.regions, *found.feeders)
    shortened = [chain for chain in chains if not chain.is_whole]
    for chain in () if is_home(run) else shortened:
        chain.check_whole()
    view, files = found.hub.view(), PublicFiles()
    parameters, (public, tree) = HubIntervals.of(view).parameters, files.read(found.hub.path.parent, view)
    for group in found.groups:
        files.read(group.path.parent, group.view())
    names = public.interconnection.region_names if tree else parameters.regions
    regions = tuple(sorted(found.regions, key=lambda chain: names.index(chain.name)))
    public_under = cache(lambda files: read_terms(found.hub.path.parent, view, files) if files else public)
    firsts = [_grid_under(chain, None, public_under) for chain in regions]
    grids = numbered_together([grid for grid, _ in firsts], len(public.interconnection.tie_ids))
    later = []
    every_grid = [*grids]
    for terms in (one for one in HubIntervals.of(view).all_terms() if one.files):
        members = [_grid_under(chain, terms.files, public_under) for chain in regions if chain.name in terms.members]
        every_grid += (grid for grid, _ in members)
        own = {grid.index: without_secret(grid, under, parameters.asset) for grid, under in members}
        later.append(LaterGrids(terms.from_s, public_under(terms.files), own))
    planned = [known_changes(chain) or () for chain in regions]
    versions = (without_secret(grid, under, parameters.asset) for grid, (_, under) in zip(grids, firsts, strict=True))
    occupancies = tuple(_occupancy(chain, every_grid) for chain in regions)
    moves_loads = any(map(Occupancy.may_move_loads, occupancies, grids))
    changes = tuple(zip(versions, planned, strict=True)) if any(planned) or later or moves_loads else ()
    return RunLedgers(
        run,
        found.organization,
        found.hub,
        regions,
        public,
        grids,
        changes,
        found.groups,
        tree,
        (*later,),
        found.feeders,
        max((chain.kept_from_ms() for chain in shortened), default=0),
        occupancies,
    )


def _feeders_alone(home: Path) -> RunLedgers | None:
    """Return the ledgers of a node whose only regions bid in a parent, or None for any other node."""
    regions = {name: chain for name, chain in chain_files(home, home.name).items() if has_module(chain, REGION)}
    feeders = feeders_among(regions)
    if not feeders or len(feeders) < len(regions):
        return None
    kept_from_ms = max(chain.kept_from_ms() for chain in feeders)
    highest = feeders[0]
    public = _as_public(FeederGrid.read(highest).first, RegionIntervals.of(highest.view()).parameters.asset)
    return RunLedgers(home, highest.organization, highest, (), public, (), feeders=feeders, kept_from_ms=kept_from_ms)


def _grid_under(
    chain: ChainFile, files: bytes | None, public_under: Callable[[bytes], PublicNetwork]
) -> tuple[RegionGrid, PublicNetwork]:
    """Return a region's own and the public grid under some terms. None stands for the region's first terms."""
    with open_view(chain.path) as view:
        files = first_files(view) if files is None else files
        return read_own_grid(chain.path.parent, view, files, public_under(files)), public_under(files)


def known_changes(chain: ChainFile) -> tuple[Planned, ...] | None:
    """Return all changes of a region's grid, or None if both its state and its blocks have lost one."""
    with open_view(chain.path) as view:
        grids = RegionIntervals.of(view).grids
        if not (count := grids.count):
            return ()
        # The state forgets the changes that are over.
        changes = {planned.announced.number: planned for planned in grids.planned()}
    for block in kept_blocks(chain):
        for transaction, receipt in block.done():
            if transaction.kind == GRID_CHANGE:
                (event,) = (event for event in receipt.events if event.kind == GRID_EVENT)
                announced = Announced.decode(event.payload)
                changes[announced.number] = Planned(announced, GridChange.decode(transaction.content))
    return tuple(changes[number] for number in sorted(changes)) if len(changes) >= count else None
