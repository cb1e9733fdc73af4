"""Checks the statements of one hub in a tree, from the ledger of that hub alone.

Only the results of the last round bind anybody, so a node checks just those, together with the agreement. An audit
checks every round, because a false result can also drive a member out of the interval.
"""

from __future__ import annotations

from coordinator.consensus.errors import DecodeError
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.hub_state import Running
from coordinator.interval.statements.decisions import Agreed, Blamed
from coordinator.interval.statements.topics import Step, Topic
from coordinator.interval.validator.following import Beacon
from coordinator.interval.validator.region_party import UNUSABLE
from coordinator.interval.validator.transcript import Transcript
from coordinator.interval.validator.tree.audit import HubAgreement
from coordinator.interval.validator.tree.group_duty import group_blame
from coordinator.interval.validator.tree.round import GroupKnowledge, Round
from coordinator.interval.validator.tree.top_duty import top_blame
from coordinator.interval.validator.verdicts import Refutation, Verdicts, difference
from coordinator.ledger.machine.view import View


class TreeWatch:
    """A `HubWatch` for the top hub or for a group."""

    def __init__(self, known: GroupKnowledge, transcript: Transcript, *, every_round: bool = False) -> None:
        self._every_round = every_round
        self._checked: Topic | None = None
        self.verdicts = Verdicts()
        self.agreement: HubAgreement | None = None
        """The agreement of the interval that `verdicts` has confirmed last."""
        self._known = known
        self._transcript = transcript
        self._beacon = Beacon(transcript)
        self._before: tuple[HubIntervals, Running] | None = None

    def follow(self, view: View) -> None:
        """Check the new statements. Call this after each block, with the state after it."""
        books = HubIntervals.of(view)
        running = books.running
        if self._before is not None:
            if self._before[1] == running:
                return
            self._check_exclusion(*self._before)
        self._before = None
        if running is not None:
            self._before = books, running
            self._beacon.follow(books, running)
            self._check_round(books, running)

    def _round(self, books: HubIntervals, running: Running) -> Round | None:
        """Return the round, or None if the transcript begins after the interval's gate."""
        beacon = self._beacon.of(running.interval)
        has_commitments = Topic(running.interval, Step.COMMIT) in self._transcript.region_messages
        return Round(self._known, self._transcript, books, running, beacon) if beacon and has_commitments else None

    def _check_exclusion(self, books: HubIntervals, running: Running) -> None:
        stated = self._transcript.hub_messages.get(running.topic)
        if not isinstance(stated, Blamed) or {*stated.regions} <= {*running.excluded}:
            return
        is_top = self._known.name == self._known.tree.top
        if not is_top and stated.regions == books.taking_part(running):
            return  # The group gives up. Only the hub above could tell why.
        if ended := self._round(books, running):
            due = None if running.waits_for_regions else (top_blame if is_top else group_blame)(ended)
            if reason := difference(stated, due):
                self.verdicts.refuted = Refutation(running.topic, reason)

    def _check_round(self, books: HubIntervals, running: Running) -> None:
        topic = Topic(running.interval, Step.DECISION, 0, running.round)
        stated = self._transcript.hub_messages.get(topic)
        is_due = isinstance(stated, Agreed) or (self._every_round and running.round and topic != self._checked)
        if not is_due or (ended := self._round(books, running)) is None:
            return
        try:
            if topic != self._checked:
                self._checked = topic
                ended.check_results()
            if isinstance(stated, Agreed):
                self.agreement = HubAgreement.checked(ended, stated)
                self.verdicts.agreed.append(running.interval)
        except (DecodeError, LookupError, *UNUSABLE) as error:
            self.verdicts.refuted = Refutation(topic, str(error))
