"""The state of the current interval on the hub, and the order of its steps. This module does not use the ledger."""

from __future__ import annotations

from dataclasses import dataclass, replace

from coordinator.interval.statements.decisions import Numbers
from coordinator.interval.statements.moment import Moment
from coordinator.interval.statements.topics import REGION_STEPS, Interval, Step, Topic
from coordinator.ledger.formats.codec import Hash, Height, Record, Uint32

MEMBERS_TO_BEGIN = 2
"""A hub begins an interval once this many members have committed to it, or all if it has fewer."""


@dataclass(frozen=True, slots=True)
class Running(Record):
    """The current interval.

    `waiting_for` is the current step, which began in the block `since`. `gate_height` is the height of the block that
    ended the first COMMIT step. This height does not change in later attempts. The digest of that block is the random
    seed for choosing among equally good prices. `excluded` lists the numbers of the excluded regions.
    """

    interval: Interval
    attempt: Uint32
    round: Uint32
    waiting_for: Step
    since: Moment
    gate_height: Height
    excluded: Numbers

    @property
    def topic(self) -> Topic:
        """The topic of the statements that the hub waits for."""
        return Topic(self.interval, self.waiting_for, self.attempt, self.round)

    @property
    def waits_for_regions(self) -> bool:
        """True if the hub waits for regions, False if it waits for its own validators."""
        return self.waiting_for in REGION_STEPS

    def next(self, step: Step, now: Moment) -> Running:
        """Return the state at the beginning of the given step."""
        return replace(self, waiting_for=step, since=now)

    def next_round(self, now: Moment) -> Running:
        """Return the state at the beginning of another round, which has more flowgates or more published offers."""
        return replace(self, waiting_for=Step.SUBMIT, round=self.round + 1, since=now)

    def next_attempt(self, without: tuple[int, ...], now: Moment) -> Running:
        """Return the state at the beginning of another attempt, which starts with the COMMIT step.

        The attempt also excludes the regions in `without`.
        """
        excluded = tuple(sorted({*self.excluded, *without}))
        return replace(
            self,
            attempt=self.attempt + 1,
            round=0,
            waiting_for=Step.COMMIT,
            since=now,
            excluded=excluded,
        )


@dataclass(frozen=True, slots=True)
class Session(Record):
    """A series of coupled intervals with the same regions and topology. `age` is the number of completed intervals.

    Flowgates stay active during a session. The chain stores the announcements that activated the flowgates, so a
    validator that restarts can find out which ones are active.
    """

    age: Uint32
    excluded: Numbers
    topology: Hash


@dataclass(frozen=True, slots=True)
class Member(Record):
    """A member of a hub in a tree: its number of regions, and the levels of groups in it. A region has no levels."""

    regions: Uint32 = 1
    levels: Uint32 = 0


@dataclass(frozen=True, slots=True)
class TreeRules(Record):
    """The place of a hub in a tree. `topology` is the id of the network that its members share."""

    topology: Hash
    members: tuple[Member, ...]
    is_top: bool


FOLLOWING = {
    Step.SUBMIT: Step.RESULT,
    Step.RESULT: Step.INJECT,
    Step.INJECT: Step.STATE,
    Step.STATE: Step.VOTE,
    Step.VOTE: Step.DECISION,
}
"""Maps each step of a round to the next step."""
