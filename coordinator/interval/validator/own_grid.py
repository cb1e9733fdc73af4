"""The grid with which a region's validator computes in an interval, and the summary of it that the hub needs."""

from __future__ import annotations

import hashlib
from dataclasses import dataclass, replace

from cachetools import LRUCache

from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.statements.grids import AS_AT_GENESIS, GridChange, GridSummary, Summaries, summary_topic
from coordinator.interval.statements.topics import Interval, Topic
from coordinator.interval.validator.added_sites import Occupancy, with_sites
from coordinator.interval.validator.changed_grid import changed_grid, with_feeders
from coordinator.interval.validator.changed_public import changed_public
from coordinator.interval.validator.region_party import UNUSABLE, RegionKnowledge
from coordinator.ledger.formats.sizes import SMALL
from coordinator.market.coupling.interval_state import PublicationWindow
from coordinator.market.coupling.public import PublicNetwork
from coordinator.market.coupling.region import RegionAgent
from coordinator.market.coupling.wire import expect
from coordinator.market.offers import MarketRules
from topology.region_files import encode_region
from topology.regions import RegionGrid


@dataclass(frozen=True, slots=True)
class Version:
    """A region's grid with some changes. `known` has the public data of genesis.

    `summary` is the encoded `GridSummary`. `skipped` says why changes were left out.
    """

    known: RegionKnowledge
    summary: bytes
    skipped: tuple[str, ...] = ()


class OwnGrid:
    """The versions of one region's grid. `first` is the knowledge of genesis, or of the terms with these `files`."""

    def __init__(self, first: RegionKnowledge, files: bytes = b"") -> None:
        self._first = first
        self.files = files
        self._number = first.grid.index
        self._versions: LRUCache[tuple[GridChange, ...], Version] = LRUCache(4)
        self._with_sites: LRUCache[tuple[tuple[GridChange, ...], frozenset[str]], Version] = LRUCache(4)
        self._lacking: tuple[Interval | None, frozenset[str]] = None, frozenset()

    def version(self, changes: tuple[GridChange, ...]) -> Version:
        """Return the grid with these changes. If the market cannot use it, leave out the last changes until it can."""
        if changes not in self._versions:
            skipped = []
            for count in range(len(changes), -1, -1):
                try:
                    found = self._changed(changes[:count])
                    break
                except UNUSABLE as error:
                    skipped.append(f"change {changes[count - 1].name}: {error}")
            self._versions[changes] = replace(found, skipped=(*found.skipped, *skipped))
        return self._versions[changes]

    def with_sites(self, changes: tuple[GridChange, ...], buses: frozenset[str]) -> Version:
        """Return the grid with these changes, and with a load site at each of these buses. Its summary is the same."""
        version = self.version(changes)
        if not buses:
            return version
        if (changes, buses) not in self._with_sites:
            known = replace(version.known, grid=with_sites(version.known.grid, buses))
            self._with_sites[changes, buses] = replace(version, known=known)
        return self._with_sites[changes, buses]

    def trading(self, changes: tuple[GridChange, ...], occupancy: Occupancy, start_s: int) -> Version:
        """Return the grid on which the interval from `start_s` clears."""
        return self.with_sites(changes, occupancy.lacking_sites(self.version(changes).known.grid, start_s))

    def at_gate(self, here: RegionIntervals, gate: Interval) -> Version:
        """Return the grid on which an interval with a closed gate clears. Later resources do not change it."""
        changes = here.grids.at(gate.start_s)
        if self._lacking[0] != gate and self._first.grid.network.feeders:
            self._lacking = gate, Occupancy.of(here).lacking_sites(self.version(changes).known.grid, gate.start_s)
        return self.with_sites(changes, self._lacking[1])

    def _changed(self, changes: tuple[GridChange, ...]) -> Version:
        known, equivalent = self._first, b""
        if not changes:
            return Version(known, AS_AT_GENESIS)
        changed = changed_grid(known.grid, known.public.interconnection, changes)
        if changed.grid is not known.grid:
            # With the old salts, the hashes in a flowgate's proof would show which other lines have changed.
            secret = hashlib.sha256(known.secret + encode_region(changed.grid)).digest()
            known = replace(known, grid=changed.grid, secret=secret)
            equivalent = RegionAgent(known.grid, known.rules, secret, known.asset).boundary_equivalent()
        summary = GridSummary(
            equivalent, *(tuple(sorted(one.items())) for one in (changed.ties, changed.links))
        ).encode()
        # This limit decides which changes count, so it is the same under all protocol versions.
        expect(len(summary) <= SMALL.statement_bytes, self._number, "its grid has too many islands for a statement")
        problem = changed_public(known.public, ((self._number, summary),)).unusable.get(self._number)
        expect(problem is None, self._number, f"the others would refuse its grid ({problem})")
        known = replace(known, grid=with_feeders(known.grid, changed.feeders))
        return Version(known, summary, tuple(changed.skipped.values()))

    def summaries(self, on_hub: HubIntervals, version: Version, interval: Interval) -> Summaries:
        """Return the hub's summaries for an interval, as they will be once the hub has this version."""
        merged = dict(on_hub.summaries(interval.start_s)) | {self._number: version.summary}
        return tuple(sorted((region, summary) for region, summary in merged.items() if summary != AS_AT_GENESIS))

    def is_on_hub(self, on_hub: HubIntervals, here: RegionIntervals, interval: Interval) -> bool:
        """Return whether the hub has the summary of the region's grid in an interval."""
        stated = dict(on_hub.summaries(interval.start_s)).get(self._number, AS_AT_GENESIS)
        return stated == self.version(here.grids.at(interval.start_s)).summary

    def due(self, on_hub: HubIntervals, here: RegionIntervals) -> dict[Topic, bytes]:
        """Return the summary for the next interval that the region will couple, unless the hub has it."""
        gate, scheduled, running = here.gate, here.scheduled_topic, on_hub.running
        is_waiting = gate is not None and (scheduled is None or scheduled.interval != gate)
        start_s = max(on_hub.first_open_s, gate.start_s if gate is not None and is_waiting else here.first_open_s)
        interval = Interval(start_s, here.parameters.duration_s)
        if running is not None and on_hub.takes_summary(self._number, running.interval):
            interval = running.interval
        if on_hub.grid_files(interval.start_s) != self.files:
            return {}
        if not on_hub.takes_summary(self._number, interval) or self.is_on_hub(on_hub, here, interval):
            return {}
        topic = summary_topic(interval, on_hub.grids.last_statement(self._number) + 1)
        return {topic: self.version(here.grids.at(interval.start_s)).summary}


def without_secret(grid: RegionGrid, public: PublicNetwork, asset: str) -> OwnGrid:
    """Return the versions of a region's grid for a reader. Their summaries have other salts than the validators'."""
    return OwnGrid(RegionKnowledge(grid, public, MarketRules(), b"", asset, PublicationWindow()))
