"""Tasks on a cluster whose machines come and go. The cluster is a mock, and test_lost_hosts.py has a real one."""

from itertools import count
from types import SimpleNamespace

import pytest
from ray.exceptions import NodeDiedError, WorkerCrashedError

from gridaccord.studies.tasks import ray_queue
from gridaccord.studies.tasks.pool import TaskPool
from gridaccord.studies.tasks.task import Crash


class Cluster:
    """It has one machine, which gets its CPUs after some time. The attempts at tasks fail with `errors` in turn."""

    def __init__(self, cpus, after_s=0, errors=()):
        self.now_s = 0
        self.requests = []
        self._cpus = cpus
        self._after_s = after_s
        self._errors = iter(errors)

    def nodes(self):
        return [{"NodeID": "head", "Resources": {"CPU": self._cpus} if self.now_s >= self._after_s else {}}]

    def remote(self, _):
        def options(num_cpus, name, **_):
            self.requests.append((name, num_cpus))
            return SimpleNamespace(remote=lambda *_: count())

        return SimpleNamespace(options=options)

    def wait(self, references, timeout):
        self.now_s += timeout
        return references[:1] if self.now_s > self._after_s else [], []

    def get(self, _):
        if error := next(self._errors, None):
            raise error
        return "done"

    def is_initialized(self):
        return True


def outcome(monkeypatch, cluster, cpus=1, **options):
    monkeypatch.setattr(ray_queue, "ray", cluster)
    monkeypatch.setattr(ray_queue, "alive_nodes", cluster.nodes)
    monkeypatch.setattr(ray_queue, "time", SimpleNamespace(monotonic=lambda: cluster.now_s))
    with TaskPool("auto", **options) as tasks:
        tasks.submit("key", "task", int, cpus=cpus)
        ((key, result),) = tasks.results()
    assert key == "key"
    return result


def test_a_task_waits_ten_minutes_for_a_machine_and_says_so_each_minute(monkeypatch):
    lines = []
    assert outcome(monkeypatch, Cluster(4, after_s=600), notice=lines.append) == "done"
    assert len(lines) == 10
    assert lines[0].startswith("the tasks wait for a machine, because the Ray cluster has no CPU")


def test_a_program_without_progress_gets_a_warning(monkeypatch):
    with pytest.warns(RuntimeWarning, match="the tasks wait for a machine"):
        outcome(monkeypatch, Cluster(4, after_s=10))


@pytest.mark.parametrize(("wanted", "reserved"), [(6, 6), (12, 8)])
def test_a_wide_task_first_asks_for_a_machine_and_then_takes_what_it_has(monkeypatch, wanted, reserved):
    cluster = Cluster(8, after_s=10)
    outcome(monkeypatch, cluster, wanted, notice=print)
    assert cluster.requests == [("the request for a machine", 1), ("task", reserved)]


def test_lost_machines_use_up_no_attempt(monkeypatch):
    lines = []
    errors = [WorkerCrashedError()] * 2 + [NodeDiedError("gone")] * 5
    assert outcome(monkeypatch, Cluster(1, errors=errors), notice=lines.append) == "done"
    assert lines[2:] == ["task: its machine was lost, so it begins again on another one"] * 5


def test_only_crashes_suggest_a_lack_of_memory(monkeypatch):
    lost = outcome(monkeypatch, Cluster(1, errors=[NodeDiedError("gone")] * 10))
    assert lost == Crash("its machine was lost 10 times", "check the machines, and resume")
    assert "memory" in outcome(monkeypatch, Cluster(1, errors=[WorkerCrashedError()] * 3)).remedy
