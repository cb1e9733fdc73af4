"""Tells a validator how far the hub is in an interval: which attempt is running, and which steps are over."""

from __future__ import annotations

from dataclasses import replace

from coordinator.interval.chain.hub_state import Running
from coordinator.interval.statements.topics import Step, Topic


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
