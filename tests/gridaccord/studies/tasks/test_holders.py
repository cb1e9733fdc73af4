"""Actors on a cluster that grows. It is a mock, and sizing/test_workers.py has a real one."""

from types import SimpleNamespace

import pytest
import ray

from gridaccord.studies.tasks import holders
from gridaccord.studies.tasks.holders import Holder, Holders
from gridaccord.studies.tasks.options import TaskOptions


class Cluster:
    """It gets its `cpus` after some time. The actors take them in turn."""

    def __init__(self, monkeypatch, cpus, after_s=0):
        self.now_s = 0
        self.cpus = cpus
        self.after_s = after_s
        self.requested = 0
        monkeypatch.setattr(ray, "available_resources", self.resources)
        monkeypatch.setattr(ray, "wait", self.wait)
        monkeypatch.setattr(ray, "remote", lambda _: SimpleNamespace(options=lambda **_: self))
        monkeypatch.setattr("actors.cluster.connection.alive_nodes", lambda: [{"Resources": self.resources()}])
        monkeypatch.setattr(holders, "time", SimpleNamespace(monotonic=lambda: self.now_s))

    def resources(self):
        return {"CPU": self.cpus if self.now_s >= self.after_s else 0}

    def remote(self):
        self.requested += 1
        number = self.requested
        return SimpleNamespace(begin=SimpleNamespace(remote=lambda: number))

    def wait(self, references, num_returns, timeout):
        self.now_s += timeout
        return [number for number in references if number <= self.resources()["CPU"]][:num_returns], []


def actors(programs, workers=None, address="auto", say=print, least_share=1):
    return Holders(Holder, (), programs, str, TaskOptions(say, address, workers), least_share)


def test_actors_wait_ten_minutes_for_a_machine_and_say_so_each_minute(monkeypatch):
    cluster = Cluster(monkeypatch, 2, after_s=600)
    lines = []
    waiting = actors(2, workers=2, say=lines.append)
    assert cluster.requested == 2
    assert waiting.places("ab") == {0: ["a"], 1: ["b"]}
    assert sum(line.startswith("the tasks wait for a machine") for line in lines) == 10


def test_a_late_actor_takes_its_share_and_the_other_programs_stay(monkeypatch):
    cluster = Cluster(monkeypatch, 2)
    growing = actors(6, workers=3)
    assert growing.places("abcdef") == {0: [*"ace"], 1: [*"bdf"]}
    assert growing.places("d") == {1: ["d"]}
    cluster.cpus = 8
    assert growing.places("abcdef") == {0: [*"ac"], 1: [*"bd"], 2: [*"ef"]}


@pytest.mark.parametrize(
    ("keys", "requested"),
    [({}, 50), ({"workers": 6}, 6), ({"least_share": 10}, 5), ({"least_share": 50}, 4), ({"address": "local"}, 4)],
)
def test_the_work_begins_on_the_free_cpus_while_further_actors_wait(monkeypatch, keys, requested):
    cluster = Cluster(monkeypatch, 4)
    assert len(actors(50, **keys).places(range(50))) == 4
    assert cluster.requested == requested
