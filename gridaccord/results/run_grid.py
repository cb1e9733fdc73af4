"""The ledgers of a run together with its grid.

Everything is read from the folder of one organization: the hub's chain and the chain of every region, from genesis on.
"""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.market.coupling.public import PublicNetwork
from coordinator.node.setup.home import GRID
from coordinator.node.setup.interval_files import read_public
from gridaccord.results.run_ledgers import ChainFile, chains_folder, complete_chains
from topology.region_files import check_same_cut, read_region
from topology.regions import RegionGrid


@dataclass(frozen=True, slots=True)
class RunLedgers:
    """The chains of one organization in a run, and the grid. `regions` are in the order of the interconnection."""

    path: Path
    organization: str
    hub: ChainFile
    regions: tuple[ChainFile, ...]
    public: PublicNetwork
    grids: tuple[RegionGrid, ...]

    @property
    def chains(self) -> tuple[ChainFile, ...]:
        """The hub's chain, then those of the regions."""
        return self.hub, *self.regions


def open_run(run: Path) -> RunLedgers:
    """Return the ledgers and the grid of a run. Raises RunError if no organization has every chain."""
    found = complete_chains(run)
    folder = chains_folder(run, found.organization)
    public = read_public(folder / found.hub.name, HubIntervals.of(found.hub.view()).parameters.topology)
    grids = tuple(read_region(folder / chain.name / GRID) for chain in found.regions)
    for grid in grids:
        check_same_cut(grid, public.interconnection, str(folder / grid.name / GRID))
    return RunLedgers(run, found.organization, found.hub, found.regions, public, grids)
