"""The computations and statements of a region's validator, if the region's hub is part of a tree."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.region.books import RegionIntervals
from coordinator.interval.chain.tree.books import TreeBooks
from coordinator.interval.statements.decisions import Agreed, Blamed, Computed, HubMessage
from coordinator.interval.statements.groups import WATCHED_MAX, Accepted, Results, Submitted, Watched
from coordinator.interval.statements.topics import Step, Topic
from coordinator.interval.validator.region_duty import Drafts, RegionDuty
from coordinator.interval.validator.region_party import UNUSABLE, RegionKnowledge, RegionParty
from coordinator.interval.validator.transcript import Transcript
from coordinator.interval.validator.tree.rounding import is_same_in_tree
from coordinator.interval.validator.verdicts import Verdicts
from coordinator.ledger.machine.versions import Rule
from coordinator.market.coupling.wire import integers
from coordinator.market.tree.feeder import member_region
from coordinator.market.tree.messages import ACCEPT
from coordinator.market.tree.public import PublicTree
from coordinator.market.tree.region import MemberRegion
from protos.gridaccord.v1 import tree_pb2


class MemberParty(RegionParty):
    """One validator's computations for a region in a tree."""

    def __init__(self, known: RegionKnowledge, tree: PublicTree) -> None:
        super().__init__(known)
        grid, whole, (group, self.place) = known.grid, known.public.interconnection, tree.places[known.grid.name]
        own = replace(grid, index=self.place)
        self._member = member_region(own, tree.outlines[grid.name], whole, known.rules, known.secret, known.asset)
        self._member.join(tree.networks[group].public.topology_id)

    def _agent_without(self, ties_out: tuple[str, ...]) -> MemberRegion:
        assert not ties_out, "the hubs of a tree accept no outages"
        return self._member

    def state_costs(self, *, is_allowed: bool) -> None:
        """Set whether the region may state the curvature of its losses."""
        self._member.may_state_costs = is_allowed

    def submit(self, commit: Topic, watched: Watched) -> None:
        """Compute the SUBMIT message, once every hub has all hashes of offers. `commit` is the topic of that step."""
        lines = [line for line in watched.lines if line < self._known.grid.network.branch_count]
        try:
            # The hub has fixed the interval's rules by now.
            self._member.use_rules(self._known.rules)
            self._member.watch(integers(lines))
            self._messages[replace(commit, step=Step.SUBMIT)] = Submitted((), self._member.submit()).encode()
            self._awaits = replace(commit, step=Step.DECISION)
        except UNUSABLE as error:
            self._abstain(commit, error)

    def on_hub_message(self, topic: Topic, message: HubMessage) -> None:
        """Process the hub's results or its agreement. If that fails, abstain for the rest of the interval."""
        self._awaits = None
        try:
            if isinstance(message, Agreed):
                self._schedule(topic, message.regions[self.place], self._member.clearing)
            elif isinstance(message, Computed):
                self._vote(replace(topic, step=Step.VOTE, round=topic.round + 1), Results.decode(message.message))
        except UNUSABLE as error:
            self._abstain(topic, error)

    def _vote(self, topic: Topic, results: Results) -> None:
        if self.place in results.excluded:
            return
        member, result = self._member, results.members[self.place]
        objection = member.vote(result)
        if objection != ACCEPT:
            self._messages[topic] = Submitted((), objection).encode()
        elif tree_pb2.MemberResult.FromString(result).balanced:
            watched = Watched(tuple(member.lines_to_watch()[-WATCHED_MAX:].tolist()))
            self._messages[topic] = Accepted(watched, member.certify()).encode()
        else:
            self._messages[topic] = Accepted(Watched(), b"").encode()
        self._awaits = replace(topic, step=Step.DECISION)


class MemberDuty(RegionDuty):
    """Works out which statements one validator must sign for a region in a tree."""

    _party: MemberParty

    def __init__(
        self, known: RegionKnowledge, tree: PublicTree, transcript: Transcript, verdicts: Verdicts | None = None
    ) -> None:
        """`transcript` has the statements on the chain of the region's group."""
        self._tree = tree
        super().__init__(known, transcript, tree.places[known.grid.name][1], verdicts=verdicts)

    def _party_with(self, known: RegionKnowledge) -> MemberParty:
        return MemberParty(known, self._tree)

    def drafts(self, messages: Mapping[Topic, bytes]) -> Drafts:
        """Return the messages, ready to be compared with those of other validators."""
        return Drafts(messages, is_same_in_tree)

    def _begin(self, attempt: Topic, on_hub: HubIntervals, here: RegionIntervals) -> None:
        self._party.state_costs(is_allowed=here.applies(Rule.CURVED_GROUPS, attempt.interval))
        super()._begin(attempt, on_hub, here)

    def _close_gate(self, on_hub: HubIntervals) -> None:
        topic, running = self._party.awaits, on_hub.running
        if topic is None or topic.step is not Step.COMMIT or running is None or running.interval != topic.interval:
            return
        if running.waiting_for not in (Step.COMMIT, Step.GATE) and self._number not in running.excluded:
            self._party.submit(topic, TreeBooks(on_hub).watched(self._number))

    def _follow_hub(self) -> None:
        """Process the hub's decisions. One that excludes members is followed by another on the same topic."""
        while (topic := self._party.awaits) is not None and topic.step is Step.DECISION:
            message = self._transcript.hub_messages.get(topic)
            if message is None or isinstance(message, Blamed):
                return
            self._party.on_hub_message(topic, message)
