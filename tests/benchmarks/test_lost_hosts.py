"""A sweep and a run on four hosts without a shared folder. One host freezes, and its ledgers are collected later."""

import os
import sys

import pytest

from actors.cluster.machines.homes import elsewhere
from benchmarks.host_cluster import HEAD, WORKERS, host_cluster
from benchmarks.interruptions import RunProcess, differences
from benchmarks.lost_hosts import SCENARIO, sweep_rows, write_inputs
from gridaccord.results.checks.verification import verify
from tests.support.programs import needs

pytestmark = pytest.mark.skipif(sys.platform != "linux" or os.geteuid() != 0, reason="creates network namespaces")


@needs("unshare", "ip", "pgrep", "rsync", "sshd")
def test_a_run_loses_a_host_but_no_result_and_no_ledger(tmp_path):
    with host_cluster() as cluster:
        scenario, run = cluster.home(HEAD) / SCENARIO, cluster.home(HEAD) / "run"
        write_inputs(cluster)
        assert sweep_rows(cluster) == 4

        # Host 2 has bravo, whose node serves the gateway of the second region.
        process = cluster.gridaccord(f"run {SCENARIO} -o run")
        cluster.wait_for_event(process, "run", "chains_ready")
        cluster.do("freeze", 2)
        cluster.finish(process)
        cluster.do("thaw", 2)
        RunProcess(scenario, tmp_path / "whole", "--in-process").finish()
        assert differences(tmp_path / "whole", run) == []
        assert verify(run).unchecked == ("the ledgers of bravo: hub is missing, coast is missing, valley is missing",)
        assert elsewhere(run / "consortium/bravo").host == "10.213.0.2"

        cluster.restart_ray(2)
        cluster.wait_for_workers()
        cluster.finish(cluster.gridaccord(f"run {SCENARIO} -o run --resume"))
        assert {chain.agreeing for chain in verify(run).chains} == {("alpha", "bravo", "charlie", "delta")}
        assert not [path for host in WORKERS for path in (cluster.home(host) / ".local/state/gridaccord").iterdir()]


@needs("unshare", "ip", "pgrep", "rsync", "sshd")
def test_ray_down_leaves_no_process_of_ray():
    with host_cluster() as cluster:
        cluster.stop_ray()
