"""Computes the result of a round for a hub in a tree, from the statements of its members.

Everything follows from the statements on the hub's own chain. A validator that restarts, and anybody who audits the
chain, therefore reaches the same conclusions.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property

from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.hub_state import Running
from coordinator.interval.chain.tree.books import OWN, TreeBooks
from coordinator.interval.statements.decisions import Blamed, Committed, Computed, Transfer
from coordinator.interval.statements.groups import (
    WATCHED_MAX,
    Accepted,
    Results,
    Submitted,
    Watched,
    decode_member_message,
)
from coordinator.interval.statements.topics import Step, Topic, message_interval
from coordinator.interval.validator.borders import with_ends
from coordinator.interval.validator.transcript import Transcript
from coordinator.interval.validator.tree.rounding import is_same_in_tree
from coordinator.market.coupling.congestion_rent import InterregionalSettlement
from coordinator.market.coupling.public import WATCH_MARGIN, objection_margin
from coordinator.market.coupling.wire import HUB, expect
from coordinator.market.errors import CertificateError, ProtocolError
from coordinator.market.offers import MarketRules
from coordinator.market.tree.group import MemberGroup
from coordinator.market.tree.messages import Certified
from coordinator.market.tree.proof import Exchange, composed
from coordinator.market.tree.public import PublicTree
from coordinator.market.tree.settlement import group_outcome, settle_group
from coordinator.market.tree.stand_in import StandIn
from coordinator.market.tree.top import TopGroup


@dataclass(frozen=True, slots=True)
class GroupKnowledge:
    """The data that the validators of the hub `name` need besides its chain. All of it is public."""

    tree: PublicTree
    name: str
    rules: MarketRules = field(default_factory=MarketRules)

    def member_group(self) -> MemberGroup:
        """Return the hub of a group that is not the top one, before its first interval."""
        above, place = self.tree.places[self.name]
        group = MemberGroup(self.tree.networks[self.name], place, self.rules, self.tree.asset)
        group.join(self.tree.networks[above].public.topology_id)
        return group


class Round:
    """The conclusions of a hub in the state `running`. Round 0 has the first submissions, and no result yet.

    All members of this class raise ProtocolError and CertificateError, which name the member at fault if there is one.
    """

    def __init__(
        self, known: GroupKnowledge, transcript: Transcript, books: HubIntervals, running: Running, beacon: bytes = b""
    ) -> None:
        """`beacon` seeds the price rule of the top hub."""
        self.known, self.running = replace(known, rules=books.running_rules(known.rules)), running
        self._transcript, self._books, self._beacon = transcript, books, beacon
        self._network, self._chains = known.tree.networks[known.name], books.chains()
        self._interval = message_interval(running.interval)
        self._stand_ins = [
            StandIn(known.tree, known.name, member, self.known.rules) for member in range(len(self._chains))
        ]

    def blame(self, error: Exception) -> Blamed | None:
        """Return the exclusion of the member that caused an error, or None if no member did."""
        member = error.region if isinstance(error, ProtocolError | CertificateError) else HUB
        return Blamed((member,), str(error)) if member in self._books.taking_part(self.running) else None

    def _said(self, step: Step, number: int, excluded: Sequence[int]) -> dict[int, bytes]:
        """Return the message of each member that is not excluded."""
        found = self._transcript.region_messages.get(Topic(self.running.interval, step, 0, number), {})
        chains = {member: chain for member, chain in enumerate(self._chains) if member not in excluded}
        expect({*chains.values()} <= found.keys(), HUB, "this node began to follow the chain during the interval")
        return {member: found[chain] for member, chain in chains.items()}

    def commitments(self, excluded: Sequence[int]) -> list[bytes]:
        """Return each member's commitment to its offers."""
        said = self._said(Step.COMMIT, 0, excluded)
        return [
            Committed.decode(said[member]).message if member in said else one.commit(self._interval)
            for member, one in enumerate(self._stand_ins)
        ]

    def _submissions(self, number: int, excluded: Sequence[int]) -> tuple[list[bytes], tuple[int, ...]]:
        """Return each member's latest submission after a round, and the links that are idle."""
        latest, idle = dict[int, Submitted](), set[int]()
        for earlier in range(number + 1):
            for member, data in self._said(Step.VOTE if earlier else Step.SUBMIT, earlier, excluded).items():
                if isinstance(message := decode_member_message(data), Submitted):
                    latest[member] = message
        for member in range(len(self._chains)):
            own = self._network.links_of(member)
            stated = {*latest[member].idle_links} if member in latest else own
            expect(stated <= own, member, "it declares the link of another member idle")
            idle |= stated
        stand_ins = enumerate(self._stand_ins)
        return [latest[k].message if k in latest else one.submit(self._interval) for k, one in stand_ins], (
            *sorted(idle),
        )

    def _resumed(self, number: int, excluded: Sequence[int], ties: Sequence[int]) -> TopGroup | MemberGroup:
        """Return the hub after the round with this number, ready for the next."""
        known, commitments, (submissions, idle) = (
            self.known,
            self.commitments(excluded),
            self._submissions(number, excluded),
        )
        hub: TopGroup | MemberGroup
        if known.name == known.tree.top:
            hub = TopGroup(self._network.with_idle_links(idle), known.rules, known.tree.asset)
            hub.begin(self._interval, commitments, self._beacon)
        else:
            hub = known.member_group()
            hub.start(self._interval, commitments)
        hub.resume(submissions, ties, number)
        return hub

    # The round that has ended.

    @cached_property
    def results(self) -> Results:
        """The results on which the members have voted."""
        decided = self._transcript.hub_messages.get(
            Topic(self.running.interval, Step.DECISION, 0, self.running.round - 1)
        )
        if not isinstance(decided, Computed):
            raise ProtocolError(HUB, "this node began to follow the chain during the interval")
        return Results.decode(decided.message)

    @cached_property
    def hub(self) -> TopGroup | MemberGroup:
        """The hub with these results."""
        hub = self._resumed(self.running.round - 1, self.results.excluded, self.results.ties)
        hub.adopt(self.results.received or None, self.results.members)
        return hub

    def check_results(self) -> None:
        """Check that the results follow from the submissions. The votes prove an optimum, but not the price rule."""
        stated = self.results
        hub = self._resumed(self.running.round - 1, stated.excluded, stated.ties)
        if isinstance(hub, TopGroup):
            members = hub.clear_like(stated.members)
        else:
            hub.submission()
            members = hub.divide(stated.received)
        due = replace(stated, members=tuple(members))
        is_due = is_same_in_tree(Step.DECISION, Computed(due.encode()).encode(), Computed(stated.encode()).encode())
        expect(is_due, HUB, "its results differ from those that the submissions give")

    @cached_property
    def _votes(self) -> dict[int, Submitted | Accepted]:
        said = self._said(Step.VOTE, self.running.round, self.running.excluded)
        return {member: decode_member_message(data) for member, data in said.items()}

    @cached_property
    def is_accepted(self) -> bool:
        """True if no member objects or was excluded since the results, and no inner tie-line is overloaded."""
        if not self.running.round or self.results.excluded != self.running.excluded:
            return False
        is_overloaded = self.hub.is_balanced and bool(self.hub.loaded_ties(0))
        return not is_overloaded and all(isinstance(vote, Accepted) for vote in self._votes.values())

    @cached_property
    def exchanges(self) -> list[Exchange]:
        """The result and the certificate of each member. The round must be accepted and balanced."""
        votes, found = self._votes, []
        for member, (result, stand_in) in enumerate(zip(self.results.members, self._stand_ins, strict=True)):
            vote = votes.get(member)
            found.append(Exchange(result, vote.certificate if isinstance(vote, Accepted) else stand_in.certify(result)))
        self.hub.check_exports([one.certificate for one in found])
        return found

    @cached_property
    def certified(self) -> Certified:
        """The certificate of the whole group."""
        return composed(self._network, self.results.received or None, self.exchanges, self.known.rules)

    @cached_property
    def money(self) -> InterregionalSettlement:
        """The payments of an accepted round. Each member that takes part has enough collateral for its own."""
        money = settle_group(self.hub, self.certified.link_end_price, self.running.interval.duration_s)
        for member in self._books.taking_part(self.running):
            most = self._books.collateral_of(member)
            expect(-money.transfers[member].total <= most, member, f"would owe more than its collateral of {most}")
        return money

    @property
    def transfers(self) -> tuple[Transfer, ...]:
        """Each member receives one of these transfers."""
        transfers = tuple(Transfer(one.region, one.total) for one in self.money.transfers[:-1])
        if not self._books.has_sheet(self.running.interval):
            return transfers
        outcome = group_outcome(self.hub, self.certified.link_end_price)
        return with_ends(transfers, self.hub.network.public, outcome, self.running.excluded)

    @property
    def watched(self) -> Watched:
        """The inner tie-lines that are flowgates when the next interval begins."""
        return Watched((*self.results.ties, *self.hub.loaded_ties(WATCH_MARGIN))[-WATCHED_MAX:])

    # The next round.

    @cached_property
    def _next_ties(self) -> tuple[int, ...]:
        if not self.running.round:
            return TreeBooks(self._books).watched(OWN).lines
        if self.is_accepted or not self.hub.is_balanced:
            return self.results.ties
        return (*self.results.ties, *self.hub.loaded_ties(objection_margin(self.running.round)))

    @property
    def idle_links(self) -> tuple[int, ...]:
        """The links that can carry nothing in the next round."""
        return self._submissions(self.running.round, self.running.excluded)[1]

    def next_hub(self) -> TopGroup | MemberGroup:
        """Return a new hub with everything that is known for the next round."""
        return self._resumed(self.running.round, self.running.excluded, self._next_ties)

    def next_results(self, members: Sequence[bytes], received: bytes = b"") -> bytes:
        """Return the DECISION message that opens the next round with these results."""
        return Computed(Results(self.running.excluded, self._next_ties, tuple(members), received).encode()).encode()
