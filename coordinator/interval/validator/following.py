"""Tells a validator how far the hub is in an interval: which attempt is running, and which steps are over."""

from __future__ import annotations

from dataclasses import replace

from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.hub_state import Running
from coordinator.interval.statements.topics import Interval, Step, Topic
from coordinator.interval.validator.transcript import Transcript


class Beacon:
    """The random seed that chose among equally good prices before protocol version 6.

    It is `price_seed` from genesis, or else the digest of the hub block that closed the gate. Later rounds need the
    beacon too, but by then the transcript may have dropped that digest.
    """

    def __init__(self, transcript: Transcript) -> None:
        self._transcript = transcript
        self._kept: dict[Interval, bytes] = {}

    def follow(self, books: HubIntervals, running: Running) -> None:
        """Keep the beacon of the current interval, once its gate has closed."""
        if running.gate_height and running.interval not in self._kept:
            beacon = books.parameters.price_seed or self._transcript.digests.get(running.gate_height)
            self._kept = {running.interval: beacon} if beacon else self._kept

    def of(self, interval: Interval) -> bytes | None:
        """Return the beacon of an interval, or None if this node has not seen its gate close."""
        return self._kept.get(interval)


def follow_attempt(last: Topic | None, running: Running | None) -> Topic | None:
    """Return the topic of the current attempt's COMMIT step. If no interval is running, return `last`."""
    if running is None:
        return last
    return replace(running.topic, step=Step.COMMIT, round=0)


def has_passed(topic: Topic, running: Running | None) -> bool:
    """Return True if the hub has completed this step or skipped it."""
    if running is None or running.interval > topic.interval:
        return True
    return _order(running.topic) > _order(topic)


def _order(topic: Topic) -> tuple[int, int, int]:
    return topic.attempt, topic.round, topic.step
