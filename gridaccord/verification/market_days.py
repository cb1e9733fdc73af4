"""Checks the market of a run day by day. Each day is a task that needs neither files nor the other days."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import groupby

from coordinator.ledger.formats.state_tree import StateTree
from coordinator.ledger.machine.view import View
from gridaccord.results.collect import RunRecord
from gridaccord.results.hub_history import EndedInterval, HubHistory
from gridaccord.results.interval_outcome import GridStudy
from gridaccord.results.region_history import RegionHistory
from gridaccord.verification.market import MarketChecks, MarketFindings

_DAY_S = 86_400
Spread = Callable[[Callable[[RunRecord], MarketFindings], Sequence[RunRecord]], Iterable[MarketFindings]]
"""Calls a function for each day, and returns the results in their order, as `map` does."""


def checked_market(record: RunRecord, spread: Spread = map) -> MarketChecks:
    """Return the market checks of a run, after they have run. `spread` may check the days on other machines."""
    checks = MarketChecks(record)
    checks.check_coupling()
    for found in spread(_check_day, list(_days(record))):
        checks.add(found)
    checks.lines.check_room(record)
    checks.check_own_regions()
    return checks


def _check_day(day: RunRecord) -> MarketFindings:
    checks = MarketChecks(day)
    checks.check_outcomes()
    return checks.findings


def _days(record: RunRecord) -> Iterator[RunRecord]:
    cleared = [ended for ended in record.hub.ended if ended.interval in record.outcomes]
    for _, day in groupby(cleared, lambda ended: (ended.interval.start_s - cleared[0].interval.start_s) // _DAY_S):
        yield _only(record, list(day))


def _only(record: RunRecord, day: list[EndedInterval]) -> RunRecord:
    """Return the grids of a run with the offers, schedules and outcomes of some intervals."""
    intervals = [ended.interval for ended in day]
    regions = tuple(
        RegionHistory(
            region.name,
            View(StateTree()),
            region.parameters,
            region.resources,
            offers={interval: region.offers[interval] for interval in intervals},
            schedules={interval: region.schedules[interval] for interval in intervals},
        )
        for region in record.regions
    )
    outcomes = {interval: record.outcomes[interval] for interval in intervals}
    hub = HubHistory(record.hub.parameters, day)
    return RunRecord(record.folder, GridStudy(record.study.grid, record.study.rules), hub, regions, outcomes, [])
