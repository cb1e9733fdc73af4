"""The processes of a run start while its day is planned."""

import os
import sys

import pytest
import ray

from actors.cluster.ray_backend import RayBackend
from actors.cluster.settings import Cluster

pytestmark = pytest.mark.slow


def test_actors_get_workers_that_have_imported_the_nodes_code(tmp_path):
    class Probe:
        def look(self):
            return "coordinator.node.node" in sys.modules, os.environ["OMP_NUM_THREADS"]

    with RayBackend(Cluster(address="local"), tmp_path).warming_up(organizations=1):
        probe = ray.remote(Probe).options(num_cpus=0).remote()
        assert ray.get(probe.look.remote()) == (True, os.environ.get("OMP_NUM_THREADS", "1"))
    assert not ray.is_initialized()


def test_a_running_cluster_is_not_joined_early(tmp_path):
    with RayBackend(Cluster(address="auto"), tmp_path).warming_up(organizations=1):
        assert not ray.is_initialized()
