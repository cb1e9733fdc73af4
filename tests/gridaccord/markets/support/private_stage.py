"""Lets a study plan its days as a consortium does, in which no region sees another's lines."""

from dataclasses import replace

from coordinator.scheduling.whole_day import plan_as_consortium
from gridaccord.planning.schedules import planning


def plan_privately(monkeypatch, version=10):
    def plan_day(days, *arguments):
        return plan_as_consortium([replace(day, is_before_v10=version < 10) for day in days], *arguments)

    monkeypatch.setattr(planning, "plan_day", plan_day)
