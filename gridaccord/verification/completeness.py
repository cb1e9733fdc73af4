"""Checks that the ledgers hold the whole run. The other checks see only what is there, and would pass on a part."""

from __future__ import annotations

from collections import Counter
from datetime import UTC, datetime

from coordinator.interval.statements.topics import Interval
from gridaccord.results.collect import MANIFEST, RunRecord
from gridaccord.results.events import case_times
from gridaccord.results.feeder_outcome import FeederRecord
from gridaccord.results.region_history import RegionHistory
from gridaccord.runs.run_facts import FAULTS_OF_READINGS
from gridaccord.runs.run_folder import COMPLETE, RunFolder
from gridaccord.verification.verdict import Check


class Completeness:
    """In a finished run, a gap is a failure. In a market that goes on, a gap only limits what was verified."""

    def __init__(self, record: RunRecord) -> None:
        self._record = record
        path = record.folder.path
        self._is_finished = (path / MANIFEST).exists() and RunFolder(path).manifest().get("state") == COMPLETE
        self._gaps = Counter[str]()
        self.check = Check("complete", 0.0, "")

    @property
    def unchecked(self) -> list[str]:
        """The gaps that are no failures, one line for each kind."""
        return [f"{gap} ({count:,})" for gap, count in self._gaps.items()]

    def run(self) -> None:
        """Check every interval of the run, and any other that a ledger has."""
        record = self._record
        ended = {one.interval for one in record.hub.ended}
        intervals = sorted(ended.union(*(region.schedules for region in record.regions)))
        starts_ms = {interval.start_s * 1000 for interval in intervals}
        expected = case_times(record.events)
        if record.facts and self._is_finished:
            in_utc = {at_s * 1000: datetime.fromtimestamp(at_s, UTC).isoformat() for at_s in record.facts.starts_s}
            expected = {start_ms: expected.get(start_ms, start) for start_ms, start in in_utc.items()}
        for start_ms, start in expected.items():
            self._expect(start_ms in starts_ms, None, "", "an interval that no ledger has", start)
        for interval in intervals:
            self._expect(interval in ended, interval, "", "an interval that the hub has not ended")
        trading = {one: {region.name for region in record.trading(one)} for one in intervals}
        for region in record.regions:
            self._region(region, [one for one in intervals if region.name in trading[one]])
        lost = {event.get("region") for event in record.events if event["kind"] == "feeder_lost"}
        self._gaps.update(
            f"the intervals and bills that the lost feeder {name} lacks" for name in sorted(map(str, lost))
        )
        for feeder in (one for one in record.feeders if one.name not in lost):
            self._region(feeder.history, self._intervals_of(feeder, intervals))
        for name in record.unseen_feeders if self._is_finished else ():
            self._expect(name in lost, None, name, "a feeder without a ledger")
        undecided = (one for hub in record.hub.hubs.values() for one in hub.nettings.values() if one.outcome is None)
        self._gaps.update("a payment between regions that is still under way" for _ in undecided)

    def _intervals_of(self, feeder: FeederRecord, intervals: list[Interval]) -> list[Interval]:
        """Return the intervals that a feeder must have. A run with faults may keep it from its parent's prices."""
        facts = self._record.facts
        if facts and not any(facts.excused):
            return intervals
        first = min(feeder.history.gates, default=None)
        missed = [one for one in intervals if first and one >= first and one not in feeder.history.schedules]
        self._gaps.update("an interval in which a feeder has no schedule" for _ in missed)
        return sorted(feeder.history.schedules)

    def _region(self, region: RegionHistory, intervals: list[Interval]) -> None:
        billed = {bill.interval for bill in region.bills}
        lacks_readings = any(event.get("fault") in FAULTS_OF_READINGS for event in self._record.events)
        if self._record.facts:
            lacks_readings = self._record.facts.lacks_readings
        for interval in intervals:
            found = region.schedules.get(interval)
            self._expect(found is not None, interval, region.name, "an interval without a schedule")
            if found is None or not region.resources:
                continue
            is_whole = bool(found.schedule.rows) and interval not in region.unopened
            self._expect(is_whole, interval, region.name, "demand or supply whose offers never reached the market")
            if lacks_readings and interval not in billed:
                self._gaps["a bill that waits for the readings of faulty meters"] += 1
            else:
                self._expect(interval in billed, interval, region.name, "an interval without a bill")

    def _expect(self, holds: bool, interval: Interval | None, region: str, gap: str, element: str = "") -> None:
        if self._is_finished:
            self.check.add_condition(holds, interval, region, element, f"the run has {gap}")
        elif not holds:
            self._gaps[gap] += 1
