"""The statements of a group's validators: as the hub of its members, and as a member of the hub above it.

A group decides nothing by itself. It agrees exactly if the hub above has agreed with it, and gives up exactly if that
hub has gone on without it. So the agreement of the top hub fixes the payments on all levels at once.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import cached_property

import numpy as np

from coordinator.consensus.errors import DecodeError
from coordinator.escrow.protocol.types import NEUTRAL
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.hub_claims import amount_to_repay, due_repayment
from coordinator.interval.chain.hub_shipments import channel
from coordinator.interval.chain.hub_state import Running
from coordinator.interval.chain.sheets.books import channel_above
from coordinator.interval.chain.tree.books import TreeBooks
from coordinator.interval.chain.tree.steps import GO_ON, repayment_nonce
from coordinator.interval.statements.decisions import READY_FOR_SHEETS, Agreed, Blamed, Committed, Computed, Transfer
from coordinator.interval.statements.groups import LARGER_GROUP, Accepted, Results, Submitted, Watched
from coordinator.interval.statements.signed import digest_of
from coordinator.interval.statements.topics import Amount, Step, Topic, message_interval
from coordinator.interval.validator.region_duty import Drafts
from coordinator.interval.validator.region_party import UNUSABLE
from coordinator.interval.validator.transcript import Transcript
from coordinator.interval.validator.tree.round import GroupKnowledge, Round
from coordinator.interval.validator.tree.rounding import is_same_in_tree
from coordinator.interval.validator.verdicts import Verdicts
from coordinator.ledger.machine.versions import Rule
from coordinator.ledger.machine.view import View
from coordinator.market.certificate import gap_micro_per_h
from coordinator.market.coupling.congestion_rent import SECONDS_PER_HOUR
from coordinator.market.coupling.wire import HUB, expect
from coordinator.market.fixed_point import PRICE_BITS
from coordinator.market.offers import MICRO, Objective
from coordinator.market.tree.group import MemberGroup

_ROUNDING_PER_TIE = 64
"""The micro-units that rounding may leave for each tie-line of a group, besides the price of two watts."""


def group_agreement(ended: Round, received: int) -> Agreed:
    """Return the agreement of a group that receives this amount. Raises ProtocolError and CertificateError."""
    expect(ended.is_accepted and ended.hub.is_balanced, HUB, "it agreed on a result that the group has not accepted")
    shared, transfers, certified = ended.hub.shared, ended.transfers, ended.certified
    price = int(np.abs(np.concatenate([shared.price, ended.hub.shadow_price])).max()) >> PRICE_BITS
    watt = price * ended.running.interval.duration_s // (SECONDS_PER_HOUR * MICRO)
    allowed = (_ROUNDING_PER_TIE + 2 * watt) * (1 + len(ended.hub.network.ties))
    is_fair = abs(received - sum(one.amount for one in transfers)) <= allowed
    expect(is_fair, HUB, "the amount for the group differs from the sum of its members' transfers")
    numbers = Objective(certified.objective_exact).micro_per_h, gap_micro_per_h(certified.gap_exact)
    return Agreed(*numbers, transfers, (Transfer(LARGER_GROUP, -received),), (), ended.watched.encode())


class _Step:
    """The messages of a group while it waits for the hub above. Each is computed once."""

    def __init__(self, ended: Round, topology: bytes) -> None:
        self.ended, self._topology = ended, topology
        self.blamed: Blamed | None = None
        self.fault = ""
        self._decisions: dict[bytes | int, bytes | None] = {}
        self.upwards = self._guarded(self._upwards)
        """The group's COMMIT, SUBMIT or VOTE message, or None if a member is `blamed` or there is a `fault`."""

    def _guarded(self, compute: Callable[[], bytes]) -> bytes | None:
        try:
            return compute()
        except (DecodeError, *UNUSABLE) as error:
            self.blamed = self.ended.blame(error)
            self.fault = "" if self.blamed else f"{self.ended.running.topic}: {error}"
            return None

    @cached_property
    def _next(self) -> tuple[MemberGroup, bytes]:
        """The hub for the next round, and its submission. After an acceptance, both are the same as before."""
        group = self.ended.next_hub()
        assert isinstance(group, MemberGroup), "a group with a hub above it is not the top"
        return group, group.submission()

    def _upwards(self) -> bytes:
        ended, running = self.ended, self.ended.running
        if running.waiting_for is Step.GATE:
            group, commitments = ended.known.member_group(), ended.commitments(running.excluded)
            return Committed(self._topology, group.commit(message_interval(running.interval), commitments)).encode()
        if not ended.is_accepted:
            return Submitted(ended.idle_links, self._next[1]).encode()
        # The transfers are needed only later, but a member that cannot pay its own must be excluded now.
        is_final = ended.hub.is_balanced and bool(ended.transfers)
        return Accepted(Watched(), ended.certified.encode() if is_final else b"").encode()

    def divided(self, result: bytes) -> bytes | None:
        """Return the DECISION message that passes the group's next result on to its members."""
        if result not in self._decisions:
            self._decisions[result] = self._guarded(
                lambda: self.ended.next_results(self._next[0].divide(result), result)
            )
        return self._decisions[result]

    def agreed(self, received: int) -> bytes | None:
        """Return the DECISION message that passes an agreement on to the members."""
        if received not in self._decisions:
            self._decisions[received] = self._guarded(lambda: group_agreement(self.ended, received).encode())
        return self._decisions[received]


def group_blame(ended: Round) -> Blamed | None:
    """Return the exclusion that the messages of a group's members call for, or None."""
    return _Step(ended, ended.known.tree.public.topology_id).blamed


class GroupDuty:
    """One validator's part in a group. It is used like a `HubDuty`, and also makes statements on the hub above."""

    def __init__(
        self, known: GroupKnowledge, transcript: Transcript, above: Transcript, verdicts: Verdicts | None = None
    ) -> None:
        """`transcript` has the statements on the group's chain, and `above` those on the hub above it.

        With `verdicts` about that hub, the group passes on only those agreements that they confirm.
        """
        self._verdicts = verdicts
        self._known, self._transcript, self._above = known, transcript, above
        self._place = known.tree.places[known.name][1]
        self._step: _Step | None = None
        self._own = Drafts({})
        self.upwards = Drafts({})
        """The messages that are due on the hub above."""

    @property
    def fault(self) -> str:
        """The reason why this validator has no message, or an empty string."""
        return "" if self._step is None else self._step.fault

    def follow(self, view: View, above_view: View) -> None:
        """Process the statements that were added to the transcripts. The views are the states after these blocks."""
        own, above = HubIntervals.of(view), HubIntervals.of(above_view)
        running = own.running
        if running is None or running.waits_for_regions:
            self._step = None
        elif self._step is None or self._step.ended.running != running:
            self._step = _Step(Round(self._known, self._transcript, own, running), own.parameters.topology)
        for_own, for_above = self._repayment(own, above)
        results, declarations = self._shipments(own, above)
        self._own = Drafts(self._for_own(own, above) or for_own or results, is_same_in_tree)
        self.upwards = Drafts(self._for_above(own, above) | for_above | declarations, is_same_in_tree)

    def topic(self, _view: View) -> Topic | None:
        """Return the topic on which the group's validators must make a statement on their own chain, or None."""
        return next(iter(self._own.messages), None)

    def message(self, topic: Topic) -> bytes | None:
        """Return this validator's proposal, or None if it has none."""
        return self._own.message(topic)

    def agrees(self, topic: Topic, message: bytes) -> bool:
        """Return True if this validator can sign a proposal for the group's own chain."""
        return self._own.agrees(topic, message)

    # On the group's own chain.

    def _for_own(self, own: HubIntervals, above: HubIntervals) -> dict[Topic, bytes]:
        running = own.running
        if running is None:
            begun = [one.interval for one in own.ready().values() if one.interval.start_s < above.first_open_s]
            return {Topic(max(begun), Step.COMMIT): GO_ON} if begun else {}
        message = None if running.waiting_for is Step.SCHEDULE else self._decision(own, running, above)
        return {} if message is None else {running.topic: message}

    def _decision(self, own: HubIntervals, running: Running, above: HubIntervals) -> bytes | None:
        step, share = self._step, TreeBooks(above).share(self._place)
        given_up = Blamed(own.taking_part(running), f"the {LARGER_GROUP} has gone on without this group").encode()
        if share is not None and share.interval == running.interval:
            is_ready = step is not None and running.waiting_for is Step.DECISION
            is_ready &= self._verdicts is None or self._verdicts.confirms(running.interval)
            return (step.agreed(share.amount) if step and is_ready else None) or given_up
        if self._is_left_out(running, above):
            return given_up
        if step is None or step.upwards is None:
            return step.blamed.encode() if step and step.blamed else None
        if running.waiting_for is Step.GATE:
            there = above.running
            is_closed = there is not None and there.waiting_for not in (Step.COMMIT, Step.GATE)
            return GO_ON if is_closed and there and there.interval == running.interval else None
        decided = self._above.hub_messages.get(running.topic)
        return (
            step.divided(Results.decode(decided.message).members[self._place])
            if isinstance(decided, Computed)
            else None
        )

    def _is_left_out(self, running: Running, above: HubIntervals) -> bool:
        """Return True if the hub above goes on without this group, or does not begin the interval in time."""
        there, tree = above.running, self._known.tree
        if there is not None and there.interval == running.interval:
            return self._place in there.excluded
        # Without this limit, groups that wait for different intervals would never meet.
        patience_s = above.parameters.step_s * (1 + tree.levels(tree.places[self._known.name][0]))
        is_overdue = (
            running.waiting_for is Step.GATE and self._transcript.now.waited_ms(running.since) >= 1000 * patience_s
        )
        return is_overdue or running.interval.start_s < above.first_open_s

    # On the hub above.

    def _for_above(self, own: HubIntervals, above: HubIntervals) -> dict[Topic, bytes]:
        there, running, step = above.running, own.running, self._step
        if there is not None and (self._place in there.excluded or above.has_received(self._place)):
            return {}
        if there is not None and there.waiting_for is Step.SCHEDULE:
            is_settling = running is not None and running.topic == there.topic
            has_settled = own.ended is not None and own.ended.coupled and own.ended.interval == there.interval
            is_ready = above.waits_for_sheets and own.has_sheet(there.interval)
            return {there.topic: READY_FOR_SHEETS * is_ready} if is_settling or has_settled else {}
        if running is None or step is None or step.upwards is None:
            return {}
        answers = Step.COMMIT if running.waiting_for is Step.GATE else Step.VOTE if running.round else Step.SUBMIT
        topic = Topic(running.interval, answers, 0, running.round)
        if there is not None:
            return {topic: step.upwards} if topic == there.topic else {}
        is_known = above.has_commitment(self._place, topic.interval, digest_of(step.upwards))
        is_open = answers is Step.COMMIT and running.interval.start_s >= above.first_open_s
        return {topic: step.upwards} if is_open and not is_known else {}

    def _shipments(self, own: HubIntervals, above: HubIntervals) -> tuple[dict[Topic, bytes], dict[Topic, bytes]]:
        """Return the batch of results for the own chain, and that of declarations for the hub above."""
        if own.sheets_from_s is None or not Rule.SHEETS.applies(above.context.view):
            return {}, {}
        here = channel_above(own)
        there = channel(above, self._place)
        return {topic: Computed(batch).encode() for topic, batch in there.due(here).items()}, here.due(there)

    def _repayment(self, own: HubIntervals, above: HubIntervals) -> tuple[dict[Topic, bytes], dict[Topic, bytes]]:
        """Return the REPAY statement for the own chain. Once that chain has it, return it for the hub above instead."""
        topic, running = due_repayment(above, self._place), own.running
        if self._verdicts is not None and self._verdicts.is_disputed:
            return {}, {}
        # A statement about a later interval would remove those of the current one from the transcripts.
        if topic is None or (running is not None and running.interval < topic.interval):
            return {}, {}
        amount, books, asset = amount_to_repay(above, self._place), TreeBooks(own).as_member, own.parameters.asset
        if books.expected_amount(repayment_nonce(own, topic), NEUTRAL, asset) == amount:
            return {}, {topic: Amount(amount).encode()}
        can_pay = books.can_take(NEUTRAL, asset, amount)
        return ({topic: Computed(Amount(amount).encode()).encode()} if can_pay else {}), {}
