"""Computes a node's statements about the market intervals of bidding feeders. These need no chain but their own."""

from __future__ import annotations

from collections.abc import Sequence

from coordinator.consensus.signing import Scheme, Signer
from coordinator.interval.validator.feeder_duty import FeederDuty
from coordinator.node.cross_chain.region_seat import RegionSeat
from coordinator.node.cross_chain.signing_engine import Post, SigningEngine
from coordinator.node.cross_chain.turns import Absent, Moment
from coordinator.node.setup.log import Log


class FeederEngine(SigningEngine):
    """Takes part in market intervals for all bidding feeders that the node validates."""

    def __init__(
        self,
        me: str,
        signer: Signer,
        seats: Sequence[RegionSeat],
        post: Post,
        log: Log,
        absent: Absent,
        scheme: Scheme | None,
    ) -> None:
        targets = {(seat.chain_id, seat.chain_id): seat.side for seat in seats}
        super().__init__(me, signer, seats, targets, post, log, absent, scheme)
        self._has_begun = False

    async def run(self) -> None:
        """Run until cancelled."""
        await self._work([seat.side for seat in self.seats])

    def _follow_chains(self) -> None:
        for seat in self.seats:
            if seat.blocks or not self._has_begun:
                assert isinstance(seat.duty, FeederDuty), "this engine has only feeders"
                seat.take_blocks()
                home = seat.at_home()
                drafts = seat.duty.due(seat.state.view, home.target, seat.state.header.time_ms)
                self._follow_own_chain(seat, home, drafts)
        self._has_begun = True

    def _now(self, source: bytes, target: bytes) -> Moment:
        feeder = self._targets[source, target].host
        height = feeder.durable_state.header.height
        return Moment(self._waited_s, 0, height, self._absent(), is_region_idle=feeder.is_idle)
