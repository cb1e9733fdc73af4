"""Ray nodes on one machine keep the sources of a job in the same folder."""

import subprocess
import sys

import pytest

from tests.actors.cluster.ray_nodes import WITHIN_S, environment, ray_nodes
from tests.gridaccord.support import ROOT

pytestmark = [pytest.mark.slow, pytest.mark.processes]

VISITS = """
import sys
from pathlib import Path

import ray
from ray.util.scheduling_strategies import NodeAffinitySchedulingStrategy

from actors.cluster.connection import alive_nodes, connected

@ray.remote
def visit(name):
    import actors
    sources = Path(actors.__file__).parents[1]
    assert sources == Path.cwd() and sources.name.startswith("_ray_pkg_")
    (sources / f"{name}.visit").touch()
    return len(list(sources.glob("*.visit")))

with connected(sys.argv[1]):
    places = [NodeAffinitySchedulingStrategy(node["NodeID"], soft=False) for node in alive_nodes()]
    counts = [ray.get(visit.options(scheduling_strategy=place).remote(name)) for name, place in enumerate(places * 2)]
print(counts)
"""


def test_no_node_replaces_the_sources_that_another_one_uses():
    """Each visit leaves a file among the sources. It would vanish if a node unpacked them again."""
    with ray_nodes() as nodes:
        nodes.add()
        nodes.add("127.0.0.2")
        command = [sys.executable, "-c", VISITS, nodes.address]
        shown = subprocess.check_output(command, cwd=ROOT, env=environment(), text=True, timeout=WITHIN_S)
    assert shown.splitlines()[-1] == "[1, 2, 3, 4, 5, 6]"
