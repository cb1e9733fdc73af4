"""Alerts about tie-lines whose two meters disagree."""

from __future__ import annotations

import datetime
from collections.abc import Collection, Iterator, Sequence
from typing import NamedTuple

from coordinator.escrow.protocol.netting import MeterRule
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.hub_ties import readings_agree, tie_rules
from coordinator.interval.chain.sheets.books import find_entry
from coordinator.interval.statements.changes import TieLine
from coordinator.interval.statements.shipments import Batch
from coordinator.interval.statements.signed import statements_in
from coordinator.interval.statements.topics import Interval, Step
from coordinator.ledger.storage.store import Finalized
from coordinator.node.cross_chain.differences import shown_time
from coordinator.node.services.alerts import Alert, Kind

_SHOWN_MS = 86_400_000


class _Disagreement(NamedTuple):
    line: TieLine
    interval: Interval
    text: str
    time_ms: int


class TieDisagreements:
    """Follows the readings on a hub's sheets. A disagreement counts for a day, or until it is corrected."""

    def __init__(self) -> None:
        self._latest: dict[str, _Disagreement] = {}

    def follow(self, blocks: Sequence[Finalized]) -> None:
        for final in blocks:
            header = final.block.header
            for statement, _ in statements_in(final.block, final.applied.receipts):
                if statement.topic.step is Step.SHIPMENTS and statement.chain_id != header.chain_id:
                    for one in Batch.decode(statement.message).shipments:
                        if one.declaration is not None and one.declaration.imports_wh:
                            self._compare(HubIntervals.of(final.applied.state.view), one.interval, header.time_ms)

    def _compare(self, books: HubIntervals, interval: Interval, time_ms: int) -> None:
        rules = tie_rules(books, interval)
        if rules is None or rules.meters.disagreement is MeterRule.MEAN:
            return
        rule = rules.meters.disagreement
        instead = "the regions' bills" if rule is MeterRule.SCHEDULE else f"the rule `{rule.name.lower()}`"
        declared = (find_entry(books, interval, number).declaration for number in range(len(books.parameters.regions)))
        imports_wh = {
            name: dict(own.imports_wh) for name, own in zip(books.parameters.regions, declared, strict=True) if own
        }
        for line in rules.lines:
            into_near, into_far = (imports_wh.get(end, {}).get(line.name) for end in (line.from_region, line.to_region))
            if (
                into_near is not None
                and into_far is not None
                and not readings_agree(rules.meters, -into_near, into_far)
            ):
                apart = f"{abs(into_near + into_far):,} Wh at {shown_time(interval.start_s)}"
                text = (
                    f"the meters of {line.name} differ by {apart}, so the flow follows from {instead}: correct the"
                    f" readings, or raise `tie_meters.tolerance_per_mille` from {rules.meters.tolerance_per_mille}"
                    " by new terms"
                )
                self._latest[line.name] = _Disagreement(line, interval, text, time_ms)
            elif line.name in self._latest and self._latest[line.name].interval == interval:
                del self._latest[line.name]

    def alerts(self, own_chains: Collection[str], now: datetime.datetime) -> Iterator[Alert]:
        """Yield the alerts that concern these regions."""
        for name, found in self._latest.items():
            is_own = found.line.from_region in own_chains or found.line.to_region in own_chains
            if is_own and found.time_ms > now.timestamp() * 1000 - _SHOWN_MS:
                yield Alert(Kind.METER, found.text, name)
