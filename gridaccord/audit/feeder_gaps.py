"""Reads the gaps that bidding feeders have signed, from the ledger of the region in which they bid.

A feeder's gap is the most that it, and the feeders below it, could have earned in addition at their parents' prices.
By weak duality, the hub's gap and the gaps of all feeders add up to a bound on the distance from the optimum.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region.feeder_books import feeders_in, parent_of
from coordinator.interval.chain.region.letters import GAP_EVENT, GapOfFeeder
from coordinator.interval.statements.letters import Gap
from coordinator.interval.statements.schedules import Schedule
from coordinator.interval.statements.signed import STATEMENT, Statement
from coordinator.interval.statements.topics import ALONE, Interval, Step
from coordinator.ledger.machine.view import View
from gridaccord.audit.ledger_blocks import LedgerBlock, blocks_of
from gridaccord.audit.run_ledgers import ChainFile, stored_view


@dataclass
class FeederGaps:
    """The gaps on one region's chain. `feeders` has the name of each feeder that bids there, by its resource."""

    region: str = ""
    asset: str = ""
    feeders: Mapping[str, str] = field(default_factory=dict)
    parent: str = ""
    """The region in which this one bids, if it is itself a feeder."""
    scheduled: dict[Interval, list[str]] = field(default_factory=dict)
    """The feeders that the region's schedule of each interval has a row for."""
    signed: dict[tuple[Interval, str], Gap] = field(default_factory=dict)
    own: dict[Interval, Gap] = field(default_factory=dict)
    """If the region is itself a feeder: the gap of its own division."""

    @staticmethod
    def empty(region: str, view: View) -> FeederGaps:
        """Return the gaps before the first block. `view` is the state after the last block."""
        books = RegionIntervals.of(view)
        feeders = {feeder.resource: feeder.terms.name for feeder in feeders_in(books)}
        parent = parent_of(books)
        return FeederGaps(region, books.parameters.asset, feeders, parent.name if parent else "")

    def __bool__(self) -> bool:
        return bool(self.feeders or self.parent)

    def add_block(self, block: LedgerBlock) -> None:
        for transaction, receipt in block.done():
            if transaction.kind == STATEMENT:
                self._add_statement(Statement.decode(transaction.content))
            for stated in (GapOfFeeder.decode(event.payload) for event in receipt.events if event.kind == GAP_EVENT):
                self.signed[stated.gap.interval, stated.feeder] = stated.gap

    def _add_statement(self, statement: Statement) -> None:
        topic = statement.topic
        if topic.step is Step.SCHEDULE:
            schedule = Schedule.decode(statement.message)
            resources = (row.resource for row in (*schedule.rows, *schedule.unoffered))
            self.scheduled[topic.interval] = [self.feeders[name] for name in resources if name in self.feeders]
            if division := schedule.division:
                self.own[topic.interval] = Gap(topic.interval, division.gap_micro_per_h, int(topic.attempt == ALONE))

    def total(self, interval: Interval) -> Gap:
        """Return the sum of all gaps. A feeder that has signed none counts as unproven."""
        unsigned = Gap(interval, 0, 1)
        names = self.scheduled.get(interval, self.feeders.values())
        gaps = [self.signed.get((interval, name), unsigned) for name in names]
        gaps += [self.own.get(interval, unsigned)] if self.parent else []
        return Gap(interval, sum(gap.micro_per_h for gap in gaps), sum(gap.unproven for gap in gaps))


def highest_feeders(regions: Sequence[FeederGaps]) -> list[FeederGaps]:
    """Return the feeders whose gaps are not already a part of another one's."""
    feeders = [region for region in regions if region.parent]
    names = {feeder.region for feeder in feeders}
    return [feeder for feeder in feeders if feeder.parent not in names]


def read_feeder_gaps(chain: ChainFile) -> FeederGaps:
    """Read the gaps in a region's ledger, without verifying it."""
    with chain.reading() as connection:
        gaps = FeederGaps.empty(chain.name, stored_view(connection))
        for block in blocks_of(connection) if gaps else ():
            gaps.add_block(block)
    return gaps
