"""`ray up` starts four test hosts from cluster.yaml, and a run on them loses one. Both tests share the cluster."""

import os
import sys

import pytest

from actors.cluster.machines.homes import elsewhere
from benchmarks.host_cluster import HEAD, WORKERS, host_cluster
from benchmarks.interruptions import differences
from tests.actors.cluster.ray_nodes import descendants, title
from tests.gridaccord.runs.support import run, scenario_file
from tests.support.programs import needs

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(sys.platform != "linux" or os.geteuid() != 0, reason="creates network namespaces"),
    needs("unshare", "ip", "pgrep", "rsync", "sshd"),
]
QUICK = {"delay_ms": 200, "heartbeat_ms": 1_000}
"""With the default pace, each turn of the lost validator would take 19 s."""


@pytest.fixture(scope="module")
def cluster():
    with host_cluster("--num-cpus=1", "--num-cpus=1") as started:
        yield started


@pytest.mark.processes(ci="launcher")
def test_ray_up_gives_each_host_the_source_and_a_node_of_ray(cluster):
    for host in (HEAD, *WORKERS):
        assert (cluster.home(host) / "gridaccord/gridaccord/results/tables.py").is_file()
        assert sum("raylet/raylet " in title(one) for one in descendants(cluster.first_process(host))) == 1


@pytest.mark.processes(ci="loss")
def test_a_run_that_loses_a_node_of_ray_has_the_bills_of_an_undisturbed_one(cluster, tmp_path):
    head = cluster.home(HEAD)
    scenario = scenario_file(head, intervals=2, pace=QUICK, hub_pace=QUICK)
    run(scenario, tmp_path / "whole", "--in-process")
    process = cluster.gridaccord("run scenario.yaml -o run")
    cluster.wait_for_event(process, "run", "chains_ready")
    cluster.do("crash", 4)
    cluster.finish(process)
    assert differences(tmp_path / "whole", head / "run") == []
    assert [place.host for home in head.glob("run/consortium/*/") if (place := elsewhere(home))] == ["10.213.0.4"]
