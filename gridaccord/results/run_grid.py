"""The ledgers of a run together with its grid.

Everything is read from the folder of one organization: the hub's chain and the chains of regions, from genesis on.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.region import GRID_CHANGE, GRID_EVENT, RegionIntervals
from coordinator.interval.party.own_grid import OwnGrid, Version, without_secret
from coordinator.interval.statements.grids import Announced, GridChange, Planned, changes_at
from coordinator.interval.statements.topics import Interval
from coordinator.market.coupling.public import PublicNetwork
from coordinator.market.tree.public import PublicTree
from coordinator.node.setup.home import GRID
from coordinator.node.setup.interval_files import PublicFiles
from gridaccord.results.errors import RunError
from gridaccord.results.ledger_blocks import read_blocks
from gridaccord.results.run_ledgers import ChainFile, chains_folder, complete_chains, open_view
from topology.region_files import check_same_cut, read_region
from topology.regions import RegionGrid


@dataclass(frozen=True, slots=True)
class RunLedgers:
    """The chains of one organization in a run, and the grid. `regions` are in the order of the interconnection.

    `public` and `grids` are those of genesis. `changes` has an entry for each region, unless no grid has changed.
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

    @property
    def chains(self) -> tuple[ChainFile, ...]:
        """The hub's chain, then those of the groups, then those of the regions."""
        return self.hub, *self.groups, *self.regions

    @property
    def unseen(self) -> tuple[str, ...]:
        """The regions whose ledgers and grids the organization lacks."""
        seen = {chain.name for chain in self.regions}
        return tuple(name for name in self.public.interconnection.region_names if name not in seen)

    def version(self, number: int, interval: Interval) -> Version:
        """Return a region's grid in an interval, as its validators derive it. The run must have `changes`."""
        own, planned = self.changes[self._place(number)]
        return own.version(changes_at(planned, interval.start_s))

    def grid_in(self, number: int, interval: Interval) -> RegionGrid:
        """Return a region's grid in an interval."""
        return self.version(number, interval).known.grid if self.changes else self.grids[self._place(number)]

    def _place(self, number: int) -> int:
        return [grid.index for grid in self.grids].index(number)


def open_run(run: Path) -> RunLedgers:
    """Return the ledgers and the grid of a run. Raises RunError if no organization has every chain."""
    found = complete_chains(run)
    with open_view(found.hub.path) as last:
        if HubIntervals.of(last).all_terms():
            remedy = "use `gridaccord audit`, `gridaccord bills` and `gridaccord trace`"
            raise RunError(f"{run}: a report cannot span new terms of a market; {remedy}")
    folder = chains_folder(run, found.organization)
    view, files = found.hub.view(), PublicFiles()
    parameters, (public, tree) = HubIntervals.of(view).parameters, files.read(folder / found.hub.name, view)
    for group in found.groups:
        files.read(folder / group.name, group.view())
    regions = tuple(sorted(found.regions, key=lambda chain: public.interconnection.region_names.index(chain.name)))
    grids = tuple(read_region(folder / chain.name / GRID) for chain in regions)
    for grid in grids:
        check_same_cut(grid, public.interconnection, str(folder / grid.name / GRID))
    planned, asset = [tuple(_planned(chain)) for chain in regions], parameters.asset
    changes = tuple((without_secret(grid, public, asset), own) for grid, own in zip(grids, planned, strict=True))
    changes = changes if any(planned) else ()
    return RunLedgers(run, found.organization, found.hub, regions, public, grids, changes, found.groups, tree)


def _planned(chain: ChainFile) -> Iterator[Planned]:
    """Yield all changes of a region's grid. They come from the blocks, because the state forgets old ones."""
    with open_view(chain.path) as view:
        if not RegionIntervals.of(view).grids.count:
            return
    for block in read_blocks(chain):
        for transaction, receipt in block.done():
            if transaction.kind == GRID_CHANGE:
                (event,) = (event for event in receipt.events if event.kind == GRID_EVENT)
                yield Planned(Announced.decode(event.payload), GridChange.decode(transaction.content))
