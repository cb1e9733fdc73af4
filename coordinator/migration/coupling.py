"""Reads the public outcome of each coupling from the messages on a hub's chain of format 2.

Unlike a validator of the hub, it does not check the rounds. A report checks each outcome on the whole grid.
"""

from __future__ import annotations

from collections.abc import Sequence

from coordinator.interval.statements.decisions import Agreed, Blamed, Computed, decode_hub_message
from coordinator.interval.statements.outages import Breaker, Outage
from coordinator.interval.statements.signed import Statement
from coordinator.interval.statements.topics import HUB_STEPS, Interval, Step
from coordinator.interval.validator.fallback import stand_in
from coordinator.ledger.formats.receipt import Event
from coordinator.market.coupling.agreement import PublicOutcome, public_outcome
from coordinator.market.coupling.announcement import Announcement
from coordinator.market.coupling.boundary_state import BoundaryState
from coordinator.market.coupling.excluded_region import ExcludedRegion
from coordinator.market.coupling.public import PublicNetwork
from coordinator.market.coupling.wire import HUB, from_fine, integers, scattered
from protos.gridaccord.v1 import coupling_pb2 as pb


class Couplings:
    """Follows a hub's statements and events. `outcome` and `stand_ins` belong to the last agreement."""

    def __init__(self, public: PublicNetwork, chains: Sequence[bytes], *, holds: bool) -> None:
        self._public = public
        self._chains = chains
        self._holds = holds
        self._breakers: dict[tuple[str, bytes], Breaker] = {}
        self._openings: list[bytes] = []
        self._of_hub: dict[Step, bytes] = {}
        self._of_regions: dict[Step, dict[int, bytes]] = {}
        self._last_agreed: dict[int, bytes] = {}
        self.outcome: PublicOutcome | None = None
        self.stand_ins: tuple[ExcludedRegion, ...] = ()
        self.fault = ""

    def add_event(self, event: Event) -> None:
        """Note the outage of a tie-line, and ignore other events."""
        if event.kind == "tie_outage":
            region, outage = event.payload[:4], Outage.decode(event.payload[4:])
            before = self._breakers.get((outage.tie, region), Breaker())
            self._breakers[outage.tie, region] = before.changed(outage.from_s, outage.out, 0)

    def ties_out(self, interval: Interval) -> tuple[str, ...]:
        """Return the names of the tie-lines that are out of service."""
        return tuple(sorted({tie for (tie, _), one in self._breakers.items() if one.is_open(interval.start_s)}))

    def add_statement(self, statement: Statement) -> None:
        """Follow a translated statement of the hub or of a region."""
        step = statement.topic.step
        if step is Step.SUBMIT:
            self._of_regions = {Step.INJECT: {}, Step.VOTE: {}}
            # A submission has a flow for every flowgate, so one without any shows that a new session has begun.
            if not pb.Submission.FromString(statement.message).intervals[0].flowgate_loading_fine:
                self._openings.clear()
        elif step in self._of_regions:
            self._of_regions[step][self._chains.index(statement.chain_id)] = statement.message
        elif step in HUB_STEPS:
            message = decode_hub_message(statement.message)
            if isinstance(message, Agreed):
                self._agree(self._public.without_ties(self.ties_out(statement.topic.interval)))
            if isinstance(message, Computed):
                self._of_hub[step] = message.message
            elif not isinstance(message, Blamed):
                self._openings.append(message.opening)

    def _agree(self, public: PublicNetwork) -> None:
        openings = (pb.RoundOpening.FromString(one).intervals[0] for one in self._openings)
        gates = [gate for opening in openings for gate in public.opened_flowgates(opening)]
        state = pb.BoundaryState.FromString(self._of_hub[Step.STATE]).intervals[0]
        boundary = BoundaryState(integers(state.angle), integers(state.price_difference))
        votes, result = self._of_regions[Step.VOTE], self._of_hub[Step.RESULT]
        excluded = [number for number in range(len(self._chains)) if number not in votes]
        self.stand_ins = tuple(self._stand_in(number, public, boundary) for number in excluded)
        votes = votes | {region.index: region.vote(result) for region in self.stand_ins}
        prices = {number: iter(pb.Vote.FromString(vote).intervals[0].link_end_price) for number, vote in votes.items()}
        at_link_ends = integers(next(prices[end.region]) for end in public.link_ends)
        self.outcome = public_outcome(public, gates, _announced(result, len(gates)), boundary, at_link_ends)
        if self._holds:
            self._last_agreed |= self._of_regions[Step.INJECT]

    def _stand_in(self, number: int, public: PublicNetwork, boundary: BoundaryState) -> ExcludedRegion:
        """The hub held an excluded region at its last exchange, or at zero. The flows over its tie-lines show which."""
        grid, flow_w = public.interconnection, public.tie_flow_w(boundary.angle)
        leaving_w, entering_w = (
            flow_w[grid.boundary_region[end] == number].sum() for end in (grid.tie_from, grid.tie_to)
        )
        choices = [stand_in(number, public, "", held) for held in (self._last_agreed.get(number), None)]
        return min(choices, key=lambda one: abs(from_fine(one.fixed_injection_fine).sum() - leaving_w + entering_w))


def nonce_topology(topology: bytes, asset: str) -> bytes:
    """Return the topology with which today's `netting_nonce` gives the nonces of format 2, which hashed lengths too."""
    return len(topology).to_bytes(2, "big") + topology + len(asset.encode()).to_bytes(2, "big")


def _announced(result: bytes, gates: int) -> Announcement:
    message = pb.CouplingResult.FromString(result).intervals[0]
    return Announcement(
        message=message,
        energy_price=integers(message.energy_price),
        shadow_price=scattered(gates, message.priced_flowgate, message.shadow_price, HUB, "shadow prices"),
        violation_w=scattered(gates, message.violated_flowgate, message.violation_w, HUB, "violations"),
        accepted_w=integers(()),
        link_w=integers(message.link_w),
        imbalance_w=integers(message.imbalance_w),
    )
