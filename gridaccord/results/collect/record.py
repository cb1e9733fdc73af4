"""Reads the history of a run from its ledgers, and keeps its manifest."""

from __future__ import annotations

from bisect import bisect
from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from coordinator.interval.statements.topics import Interval
from coordinator.ledger.storage.files import replace_file
from gridaccord.audit.errors import RunError
from gridaccord.audit.feeder_gaps import highest_feeders
from gridaccord.audit.joint_optimum import feeder_optimum, joint_optimum
from gridaccord.audit.run_ledgers import is_home
from gridaccord.results.events import Event, read_events
from gridaccord.results.feeder_outcome import FeederRecord, divisions_of
from gridaccord.results.hub_history import EndedInterval, HubHistory, read_kept_hubs
from gridaccord.results.interval_outcome import ChangedStudy, GridStudy, IntervalOutcome, connected, rules_of
from gridaccord.results.region_history import RegionHistory, read_kept_history
from gridaccord.results.run_grid import FeederGrid, RunLedgers, known_changes, open_run
from gridaccord.results.whole_grid import WholeGrid, join, side_by_side, without_regions
from gridaccord.runs.run_facts import RunFacts, bound_facts
from gridaccord.runs.run_folder import FORMAT, RunFolder
from gridaccord_base.json_text import json_text
from gridaccord_base.stamps import FormatError

MANIFEST = "manifest.json"


@dataclass(frozen=True)
class RunRecord:
    """The history of a run, read from its ledgers. `outcomes` has the intervals that every region has scheduled.

    If the folder `is_apart`, there are no outcomes, and `study` has only the grids of its own regions.
    """

    folder: RunLedgers
    study: GridStudy
    hub: HubHistory
    regions: tuple[RegionHistory, ...]
    outcomes: dict[Interval, IntervalOutcome]
    events: list[Event]
    facts: RunFacts | None = None
    """None for the folder of a node, and for a run whose hub binds none. The checks then go by the `events`."""
    feeders: tuple[FeederRecord, ...] = ()
    """The regions that bid in a parent, each after that parent. There, each is one resource."""

    @property
    def histories(self) -> tuple[RegionHistory, ...]:
        """The histories of the hub's regions and then of the feeders, as their ledgers have them."""
        return *self.regions, *(feeder.history for feeder in self.feeders)

    @property
    def addresses(self) -> dict[str, str]:
        """The address of each region and feeder, such as `south/village`, unless the folder lacks a parent."""
        addresses = {region.name: region.name for region in self.histories if not region.feeder_gaps.parent}
        for feeder in self.feeders:
            if feeder.parent in addresses:
                addresses[feeder.name] = f"{addresses[feeder.parent]}/{feeder.name}"
        return addresses

    @property
    def unseen_feeders(self) -> list[str]:
        """The feeders that bid in one of these regions, but whose ledgers the folder lacks."""
        seen = {feeder.name for feeder in self.feeders}
        return [name for region in self.histories for name in region.feeder_gaps.feeders.values() if name not in seen]

    def trading(self, interval: Interval) -> list[RegionHistory]:
        """Return the regions that trade under an interval's terms."""
        names = {self.hub.parameters.regions[number] for number in self.hub.members(interval)}
        return [region for region in self.regions if region.name in names]

    def at(self, ended: EndedInterval, *, as_coupled: bool = False) -> RunRecord:
        """Return the record with the grid of an interval as its `study`, which is otherwise the grid of genesis.

        With `as_coupled`, the grid and the outcome lack the changes that did not reach the hub.
        """
        if self.folder.is_apart:
            return self
        if not self.folder.changes:
            regions = _at_terminals(self.study.grid, self.regions, ended.interval)
            return self if regions is self.regions else replace(self, regions=regions)
        found = ChangedStudy.of(self.folder, self.study.grid, ended, self.regions)
        if as_coupled and found.coupled is not found.real and (outcome := found.coupled.outcome(ended, found.regions)):
            return replace(self, study=found.coupled, regions=found.regions, outcomes={ended.interval: outcome})
        return replace(self, study=found.real, regions=found.regions)


def _at_terminals(grid: WholeGrid, regions: tuple[RegionHistory, ...], interval: Interval) -> tuple[RegionHistory, ...]:
    """Return the histories with each unit at its terminal. Without terminals, this is the same tuple."""
    if not grid.network.terminals:
        return regions
    return tuple(connected(region, own.network, interval) for region, own in zip(regions, grid.regions, strict=True))


def read_kept_days(folder: RunLedgers) -> RunRecord:
    """Read the intervals of which a node without old blocks still has all offers, plans and messages."""
    chains = (*reversed(folder.feeders), *folder.regions)
    histories = {chain.name: read_kept_history(chain) for chain in chains}
    hub = read_kept_hubs(folder)
    from_s = _first_whole_s([*histories.values()], folder.kept_from_ms)
    hub.ended = [ended for ended in hub.ended if ended.interval.start_s >= from_s]
    hub.messages = [message for message in hub.messages if message.topic.interval.start_s >= from_s]
    feeders = []
    for chain in folder.feeders:
        history = histories[chain.name].since(from_s)
        grid = FeederGrid.read(chain)
        divisions = () if known_changes(chain) is None else divisions_of(history, grid)
        feeders.append(FeederRecord.of(history, grid, divisions))
    regions = tuple(histories[chain.name].since(from_s) for chain in folder.regions)
    return record_of(folder, None, regions, hub, tuple(feeders))


def _first_whole_s(histories: Sequence[RegionHistory], kept_from_ms: int) -> int:
    """Return the time from which on all intervals are whole. The hub's messages follow the closure of a gate."""
    from_s = 0
    for history in histories:
        from_s = max(from_s, history.incomplete_until_s or 0, history.day_ahead.incomplete_until_s)
        from_s = max(
            [from_s, *(bill.interval.end_s for bill in history.bills if bill.interval not in history.schedules)]
        )
        for interval, signed in history.schedules.items():
            gate_ms = history.gates.get(interval, 0 if signed.has_dispatch else signed.time_ms)
            if gate_ms < kept_from_ms:
                from_s = max(from_s, interval.end_s)
    first_s = min((interval.start_s for history in histories for interval in history.schedules), default=2**62)
    from_s = max(from_s, first_s)
    # The payments of a plan belong to its whole day.
    for day in sorted({day for history in histories for day in history.day_ahead.days}):
        if day.start_s < from_s:
            from_s = max(from_s, day.end_s)
    return from_s


def open_with_facts(run: Path) -> tuple[RunLedgers, RunFacts | None]:
    """Find the ledgers of a run, and check the files that they bind. Raises RunError and ConfigurationError."""
    _manifest(run)  # Refuses the run of a later release.
    folder = open_run(run)
    return folder, None if is_home(run) else bound_facts(RunFolder(run), folder.hub)


def record_of(
    folder: RunLedgers,
    facts: RunFacts | None,
    regions: tuple[RegionHistory, ...],
    hub: HubHistory,
    feeders: tuple[FeederRecord, ...] = (),
) -> RunRecord:
    """Join the histories of the hub and its regions on their grid."""
    if not folder.hubs:
        times_ms = {at: signed.time_ms for feeder in feeders for at, signed in feeder.history.schedules.items()}
        hub.ended = [EndedInterval(at, True, (), None, time_ms, ()) for at, time_ms in sorted(times_ms.items())]
        hub.optimum = feeder_optimum(highest_feeders([feeder.history.feeder_gaps for feeder in feeders]))
        study = GridStudy(without_regions(folder.public.interconnection), rules_of(folder))
        return RunRecord(folder, study, hub, regions, {}, [], feeders=feeders)
    _add_suspended(hub, regions)
    if any(region.feeder_gaps for region in regions) and not folder.kept_from_ms:
        hub.optimum = joint_optimum(hub.replays, [region.feeder_gaps for region in regions])
    if folder.is_apart:
        study = GridStudy(side_by_side(folder.public.interconnection, folder.grids), rules_of(folder))
        return RunRecord(folder, study, hub, regions, {}, [], feeders=feeders)
    study = GridStudy(join(folder.public.interconnection, folder.grids), rules_of(folder))
    found = ((one.interval, study.outcome(one, _at_terminals(study.grid, regions, one.interval))) for one in hub.ended)
    if folder.changes:
        found = ((one.interval, ChangedStudy.of(folder, study.grid, one, regions).outcome(one)) for one in hub.ended)
    outcomes = {interval: outcome for interval, outcome in found if outcome is not None}
    return RunRecord(folder, study, hub, regions, outcomes, read_events(folder.path), facts, feeders)


def _add_suspended(hub: HubHistory, regions: Sequence[RegionHistory]) -> None:
    """List the intervals that regions went through without the hub as not coupled, on the hub's last known grid."""
    schedules = [item for region in regions for item in region.schedules.items()]
    known = {ended.interval for ended in hub.ended} | {at for at, signed in schedules if not signed.is_alone}
    times_ms = {at: signed.time_ms for at, signed in schedules if signed.suspension is not None and at not in known}
    for interval, time_ms in sorted(times_ms.items()):
        ended = EndedInterval(interval, False, hub.members(interval), None, time_ms, ())
        if place := bisect(hub.ended, interval, key=lambda earlier: earlier.interval):
            before = hub.ended[place - 1]
            ended = replace(ended, ties_out=before.ties_out, summaries=before.summaries, of_terms=before.of_terms)
        hub.ended.insert(place, ended)


def complete_manifest(run: Path, counts: dict[str, int]) -> dict[str, int]:
    """Add row counts to manifest.json, under `tables`, and return them. Raises RunError if the file is not JSON."""
    path, manifest = run / MANIFEST, FORMAT.stamped(_manifest(run))
    manifest["tables"] = {**manifest.get("tables", {}), **counts}
    replace_file(path, json_text(manifest, indent=2, ensure_ascii=False).encode() + b"\n")
    return counts


def price_reference(run: Path) -> str:
    """Return the reference of the parts of prices. The ledgers do not depend on it, so only the manifest has it."""
    return str(_manifest(run).get("price_reference", "first-bus"))


def _manifest(run: Path) -> dict[str, Any]:
    try:
        return FORMAT.read_json(run / MANIFEST) if (run / MANIFEST).is_file() else {}
    except FormatError as error:
        raise RunError(str(error)) from None
