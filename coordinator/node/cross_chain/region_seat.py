"""A region that a node validates, and the bills that follow from its own chain."""

from __future__ import annotations

from collections import deque
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from coordinator.consensus.validators import ValidatorSet
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.metering.billing import Billing
from coordinator.interval.metering.recent_registers import RecentRegisters
from coordinator.interval.metering.suspicion import SuspectSearch
from coordinator.interval.metering.witness import Witness
from coordinator.interval.statements.schedules import Bill
from coordinator.interval.statements.topics import Interval, Step, Topic
from coordinator.interval.validator.feeder_duty import FeederDuty
from coordinator.interval.validator.marks_before_v10 import mark_of_bill
from coordinator.interval.validator.region_duty import RegionDuty
from coordinator.ledger.machine.registry import CURRENT, committee
from coordinator.ledger.machine.state import LedgerState
from coordinator.ledger.machine.view import View
from coordinator.ledger.storage.store import Finalized
from coordinator.node.cross_chain.relay import Side


class AtHome(NamedTuple):
    """These facts change only with a region's own chain. `drafts` are the due statements about its meters."""

    drafts: dict[Topic, bytes]
    target: Interval | None
    validators: ValidatorSet
    names: Sequence[str]


@dataclass(slots=True)
class RegionSeat:
    """A region whose chain this node validates. `duty` computes the region's statements."""

    side: Side
    duty: RegionDuty | FeederDuty
    witness: Witness
    blocks: deque[Finalized] = field(default_factory=deque)
    billing: Billing = field(init=False)
    search: SuspectSearch = field(init=False)
    skipped: tuple[str, ...] = ()
    """The skipped changes of the grid that the log has reported."""
    is_held: bool = False
    """True while a restored region must first compare its sums with the hub's. It then makes no statements."""
    state: LedgerState = field(init=False)
    """The state after the last block that `billing` has processed. Bills use no readings from later blocks."""
    _recent: RecentRegisters = field(init=False)
    _at_home: tuple[LedgerState, AtHome] | None = field(default=None, init=False)

    def __post_init__(self) -> None:
        self._recent = RecentRegisters(self._registers_wh)
        self.billing = Billing(self._recent.registers_wh, self._around_wh)
        self.search = SuspectSearch(lambda devices, at_s: self.billing.counting.unbroken_wh(devices, at_s))

    def next_bill_ms(self) -> int:
        """Return the UTC time from which the billing needs a block. Any thread may call this."""
        return self.billing.again_ms

    def take_blocks(self) -> None:
        """Pass the new final blocks to the billing."""
        while self.blocks:
            final = self.blocks.popleft()
            for place in sorted(final.batches):
                self._recent.add(final.batches[place].arrays)
            self.billing.on_block(final)
            self.state = final.applied.state

    def at_home(self, hub: View | None = None) -> AtHome:
        """Return what follows from `state`. Most blocks are the hub's, so this is computed once for each state."""
        state = self.state
        if self._at_home is None or self._at_home[0] is not state:
            region, time_ms, drafts = state.view, state.header.time_ms, {}
            if hub is not None:
                self.billing.follow_hub(hub)
            if (bill := self.billing.due(region, time_ms)) is not None:
                books = RegionIntervals.of(region)
                mark = 0 if hub is None else mark_of_bill(HubIntervals.of(hub), books, bill.interval, bill.rows)
                topic = Topic(bill.interval, Step.METERED, mark, bill.version)
                drafts[topic] = Bill(state.header.height, tuple(bill.rows), bill.flows).encode()
                if bill.version == 1:
                    self.witness.on_first_bill(bill.interval)
            if (found := self.search.due(region, time_ms)) is not None:
                drafts[Topic(found[0], Step.SUSPECTS)] = found[1].encode()
            validators, names = state.epoch_configs()[0].validators, committee(region, CURRENT).names
            self._at_home = state, AtHome(drafts, RegionIntervals.of(region).due(time_ms), validators, names)
        return self._at_home[1]

    def _registers_wh(self, devices: Sequence[str], at_s: int) -> Mapping[str, int]:
        reader = self.side.reader
        return reader.submit(reader.registers_wh, devices, at_s, self.state.header.height).result()

    def _around_wh(self, devices: Sequence[str], at_s: int) -> Mapping[str, Mapping[int, int]]:
        reader = self.side.reader
        return reader.submit(reader.around_wh, devices, at_s, self.state.header.height).result()

    @property
    def chain_id(self) -> bytes:
        return self.side.host.genesis.chain_id
