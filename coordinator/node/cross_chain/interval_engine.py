"""Computes a node's statements about the market intervals of a hub and its regions.

The engine works out which statements are due. It uses each chain's final state, and the blocks that the hub has added
since the last interval ended. A node reads these blocks from its ledger when it starts.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence

from coordinator.consensus.signing import Scheme, Signer
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.hub_totals import unbilled_in
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.statements.schedules import Metered, TieMeters
from coordinator.interval.statements.shipments import Batch
from coordinator.interval.statements.signed import Statement
from coordinator.interval.statements.topics import Interval, Step
from coordinator.interval.validator.hub_duty import HubDuty
from coordinator.interval.validator.region_duty import Drafts, RegionDuty
from coordinator.interval.validator.rehearsal import Passes, Rehearsal
from coordinator.interval.validator.transcript import Transcript
from coordinator.interval.validator.tree.group_duty import GroupDuty
from coordinator.interval.validator.tree.top_duty import TopDuty
from coordinator.ledger.errors import Rejected
from coordinator.ledger.machine.registry import CURRENT, committee, holder_of, participant_of
from coordinator.ledger.storage.store import Finalized
from coordinator.node.cross_chain.hub_blocks import HubBlocks
from coordinator.node.cross_chain.region_seat import RegionSeat
from coordinator.node.cross_chain.relay import Side
from coordinator.node.cross_chain.signing_engine import Post, SigningEngine
from coordinator.node.cross_chain.statement_signer import Agenda
from coordinator.node.cross_chain.turns import Absent, Moment
from coordinator.node.setup.log import Log
from coordinator.runtime import runtime

Duty = HubDuty | TopDuty | GroupDuty


class IntervalEngine(SigningEngine):
    """Takes part in market intervals for one hub, and for those of its regions that the node validates."""

    def __init__(
        self,
        me: str,
        signer: Signer,
        hub: Side,
        transcript: Transcript,
        duty: Duty | None,
        seats: Sequence[RegionSeat],
        post: Post,
        log: Log,
        absent: Absent = frozenset,
        above: HubBlocks | None = None,
        scheme: Scheme | None = None,
        blocks: HubBlocks | None = None,
    ) -> None:
        """`duty` computes the hub's statements; it is None if this node does not validate the hub.

        `transcript` collects the statements about the current interval from the hub's blocks. The engine adds each new
        block to the transcript, and `HubDuty` and `RegionDuty` read from it. A `GroupDuty` also needs the hub `above`.
        `blocks` are those of the hub, if the node checks them.
        """
        self._hub, self._above = blocks or HubBlocks(hub, transcript), above
        self._duty = duty
        hub_id = self._hub.chain_id
        targets = {(hub_id, hub_id): hub} | ({} if above is None else {(hub_id, above.chain_id): above.side})
        for seat in seats:
            targets |= {(seat.chain_id, hub_id): hub, (seat.chain_id, seat.chain_id): seat.side}
        super().__init__(me, signer, seats, targets, post, log, absent, scheme)
        self._seen_root = b""
        regions = {seat.chain_id: seat.duty for seat in seats if isinstance(seat.duty, RegionDuty)}
        self._rehearsal = Rehearsal(me, hub_id, duty if isinstance(duty, HubDuty) else None, regions)
        hub.host.followers.append(self._log_unbilled)

    @property
    def has_work(self) -> bool:
        """True if a statement is due, or if a chain has changed since the last round."""
        is_behind = any(side.state_root != root for side, root in self._last_read)
        return is_behind or self._rehearsal.is_waiting or any(signer.has_work for signer in self._signers.values())

    async def run(self) -> None:
        """Run until cancelled."""
        hubs = [self._hub] if self._above is None else [self._hub, self._above]
        for hub in hubs:
            await hub.read_earlier()
        await self._work([*(hub.side for hub in hubs), *(seat.side for seat in self.seats)])

    def _log_unbilled(self, finalized: Sequence[Finalized]) -> None:
        for one in unbilled_in(receipt for final in finalized for receipt in final.applied.receipts):
            start_s = one.interval.start_s
            self._log.warning("bills do not fit", region=one.region, start_s=start_s, missing_wh=one.missing_wh)

    # These methods run in the thread.

    def _follow_chains(self) -> None:
        is_new, duty = False, self._duty
        for statements in self._hub.take():
            is_new = True
            for statement in statements:
                self._pass_ties(statement)
            if isinstance(duty, HubDuty | TopDuty) and duty is not self._hub.watch:
                duty.follow(self._hub.state.view)
        if isinstance(duty, GroupDuty):
            self._follow_group(duty, is_new)
        elif is_new and duty is not None:
            self._follow_hub(duty)
        has_news = self._has_news_for_regions()
        if has_news:
            self._seen_root = self._hub.state.header.state_root
        for seat in self.seats:
            if not seat.is_held and (has_news or seat.blocks):
                self._follow_region(seat)

    def _rehearse(self, received: Passes) -> Passes:
        seats = {seat.chain_id: seat for seat in self.seats if not seat.is_held}
        views = {chain_id: seat.state.view for chain_id, seat in seats.items()}
        views[self._hub.chain_id] = self._hub.state.view
        passes, ended = self._rehearsal.work(received, views, self._absent, runtime().monotonic_s)
        for chain_id in ended:
            self._follow_region(seats[chain_id])
        return passes

    def _has_news_for_regions(self) -> bool:
        """Return whether the regions must follow the hub's state now. There can be many, so this is worth avoiding.

        A block that hands the turn to the hub's own validators can wait, because their statement brings the next block.
        """
        state = self._hub.state
        if state.header.state_root == self._seen_root:
            return False
        running = HubIntervals.of(state.view).running
        return running is None or running.waits_for_regions or running.since.height != state.header.height

    def _pass_ties(self, statement: Statement) -> None:
        """Give the readings of a region's tie-lines to the other regions."""
        for interval, rows in _tie_readings(statement, self._hub.chain_id):
            for seat in self.seats:
                if statement.chain_id != seat.chain_id:
                    seat.witness.on_ties(interval, rows)

    def _now(self, source: bytes, target: bytes) -> Moment:
        hub = self._above if self._above is not None and target == self._above.chain_id else self._hub
        region = self._targets[source, source].host
        heights = hub.state.header.height, region.durable_state.header.height
        return Moment(self._waited_s, *heights, self._absent(), hub.side.host.is_idle, region.is_idle)

    def _follow_hub(self, duty: Duty) -> None:
        state, hub_id = self._hub.state, self._hub.chain_id
        topic = duty.topic(state.view)
        validators, _ = state.epoch_configs()
        names = committee(state.view, CURRENT).names
        due = () if topic is None else (topic,)
        self._follow(hub_id, hub_id, Agenda(duty, due, validators.validators, names, shares_turns=False))

    def _follow_group(self, duty: GroupDuty, has_own_blocks: bool) -> None:
        above = self._above
        assert above is not None, "a group has a hub above it"
        if [*above.take()] or has_own_blocks:
            duty.follow(self._hub.state.view, above.state.view)
            self._follow_hub(duty)
            self._follow_member(self._hub.side, above, lambda: duty.upwards)

    def _follow_region(self, seat: RegionSeat) -> None:
        seat.take_blocks()
        hub, state = self._hub.state.view, seat.state
        region = state.view
        duty = seat.duty
        assert isinstance(duty, RegionDuty), "a hub's members are no bidding feeders"
        duty.advance(hub, region)
        seat.witness.follow_terms(region, duty.known.grid, duty.known.public.interconnection)
        home, billing = seat.at_home(hub), seat.billing
        drafts = duty.for_region(
            hub,
            region,
            home.target,
            billing.tie_intervals(HubIntervals.of(hub), RegionIntervals.of(region)),
            lambda interval, urgent: billing.tie_rows(interval, is_urgent=urgent),
            state.header.time_ms,
        )
        self._follow_own_chain(seat, home, drafts)
        durable = seat.side.host.durable_state.view
        self._follow_member(seat.side, self._hub, lambda: duty.drafts(duty.for_hub(hub, durable, billing.recent)))

    def _follow_member(self, member: Side, hub: HubBlocks, due: Callable[[], Drafts]) -> None:
        """Update the statements that a region or group must send to its hub.

        The hub learns of a member's new validators with a delay. The statements must therefore be signed by the
        validators that the hub already knows.
        """
        chain_id, own, there = member.host.genesis.chain_id, member.host.durable_state.view, hub.state.view
        chains = HubIntervals.of(there).escrow.chains
        try:
            validators = chains.validators(chain_id, chains.epoch(chain_id))
        except Rejected:
            return  # The member is not registered yet.
        drafts = due()
        # Around a rotation, the hub knows another key of the same validator.
        holders = {holder.name for key in validators.public_keys if (holder := holder_of(own, key))}
        signing = [name for name in committee(own, CURRENT).names if name in holders]
        seated, known = committee(there, CURRENT).names, [name for name in signing if participant_of(there, name)]
        ring, others = ([name for name in known if (name in seated) is is_seated] for is_seated in (True, False))
        agenda = Agenda(drafts, drafts.messages.keys(), validators, ring, others)
        self._follow(chain_id, hub.chain_id, agenda)

    def _faults(self) -> list[str]:
        return ["" if self._duty is None else self._duty.fault, *super()._faults()]


def _tie_readings(statement: Statement, hub_id: bytes) -> Iterator[tuple[Interval, Sequence[Metered]]]:
    """Yield the readings in a statement on the hub, by interval."""
    if statement.topic.step is Step.TIES:
        yield statement.topic.interval, TieMeters.decode(statement.message).rows
    elif statement.topic.step is Step.SHIPMENTS and statement.chain_id != hub_id:
        for shipment in Batch.decode(statement.message).shipments:
            if shipment.declaration is not None and shipment.declaration.imports_wh:
                yield shipment.interval, [Metered(*reading) for reading in shipment.declaration.imports_wh]
