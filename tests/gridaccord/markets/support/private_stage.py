"""Lets a study plan its days as a consortium does, in which no region sees another's lines."""

from coordinator.commitment.whole_day import plan_as_consortium
from gridaccord.scenario.day_ahead import planning


def plan_privately(monkeypatch):
    monkeypatch.setattr(planning, "plan_day", plan_as_consortium)
