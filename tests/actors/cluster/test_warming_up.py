"""The cluster of a run starts while its day is planned."""

import pytest
import ray

from actors.backends.ray_backend import RayBackend
from actors.cluster.settings import Cluster


@pytest.mark.processes
@pytest.mark.slow
def test_an_own_cluster_runs_until_the_end_of_the_block(tmp_path):
    with RayBackend(Cluster(address="local"), tmp_path).warming_up():
        assert ray.get(ray.remote(lambda: 7).remote()) == 7
    assert not ray.is_initialized()


def test_a_running_cluster_is_not_joined_early(tmp_path):
    with RayBackend(Cluster(address="auto"), tmp_path).warming_up():
        assert not ray.is_initialized()
