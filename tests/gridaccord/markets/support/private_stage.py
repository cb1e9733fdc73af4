"""Lets a study plan its days as a consortium does, in which no region sees another's lines."""

from functools import partial

from coordinator.commitment.stage import NEWEST_PROTOCOL
from coordinator.commitment.whole_day import plan_as_consortium
from gridaccord.scenario.day_ahead import planning


def plan_privately(monkeypatch, protocol=NEWEST_PROTOCOL):
    monkeypatch.setattr(planning, "plan_day", partial(plan_as_consortium, protocol=protocol))
