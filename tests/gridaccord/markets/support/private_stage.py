"""Lets a study plan its days as a consortium does, in which no region sees another's lines."""

from coordinator.commitment.rehearsal import Rehearsal, rehearse
from coordinator.commitment.stage import NEWEST_PROTOCOL, region_stage
from coordinator.commitment.whole_day import Stage
from gridaccord.scenario.day_ahead import planning


def plan_privately(monkeypatch, protocol=NEWEST_PROTOCOL):
    def plan_day(days, sessions, rules, say):
        names = [day.region for day in days]
        regions = [region_stage(day, names, rules, say, protocol) for day in days]
        replies = [None] * len(regions)
        planned = {}
        while not planned:
            said = []
            for name, region, reply in zip(names, regions, replies, strict=True):
                try:
                    said.append(region.send(reply))
                except StopIteration as end:
                    planned[name] = end.value
            if said and isinstance(said[0], Rehearsal):
                replies = rehearse(sessions, said)
            elif said:
                replies = [dict(zip(names, said, strict=True))] * len(regions)
        networks = [session.cut.network for session in sessions]
        return Stage(planned, 0, {}, rules, networks[0].resistance is not None, networks)

    monkeypatch.setattr(planning, "plan_day", plan_day)
