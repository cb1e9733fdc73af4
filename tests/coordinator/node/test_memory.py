"""After the correction window, a node and its caches stop growing. `benchmarks.soak` checks real processes."""

import asyncio
import contextvars
import functools
import gc
import shutil
import sys
from statistics import linear_regression
from types import CodeType, ModuleType

import pytest
import yaml

from benchmarks import soak
from coordinator.consensus.validators import known_set
from coordinator.node.node import Node
from coordinator.node.setup.pauses import forget_recent
from gridaccord.api.running import RunListener, run
from gridaccord.runs import consortium
from gridaccord.runs.driver import Driver

INTERVALS = 84
WINDOW = 8
STEADY_FROM = 44
LIMIT_BYTES_PER_INTERVAL = 5000
"""Half of what the soak allows. Pages and caches make single samples differ by up to 200 kB."""
SHORTER_CYCLES = {
    "coordinator.ledger.storage.state_pages.WRITES_PER_SWEEP": 64,
    "coordinator.node.hosting.host._FORGET_BLOCKS": 16,
    "coordinator.consensus.core.certify.STORED_PAYLOADS": 16,
    "coordinator.node.node._SHARED_SIGNATURES": 32,
    "actors.virtual_time.computer._VOTES_KEPT": 32,
    "coordinator.interval.metering.recent_theft._INTERVALS": 4,
}
"""With their real sizes, these stores take hundreds of intervals to fill."""
NOT_OF_A_NODE = (type, ModuleType, CodeType, asyncio.AbstractEventLoop, contextvars.Context)
Cache = type(functools.cache(print))


@pytest.fixture
def nodes(monkeypatch):
    """List the nodes as they are made. `gc.get_objects` would miss those that a slow collection has frozen."""
    made = []
    make = Node.__init__

    def make_and_list(node, *arguments, **keywords):
        make(node, *arguments, **keywords)
        made.append(node)

    monkeypatch.setattr(Node, "__init__", make_and_list)
    return made


def caches():
    """Return the caches of the package's own functions. The simulation adds one for signatures, which no node has."""
    modules = [module for name, module in [*sys.modules.items()] if name.startswith("coordinator.")]
    found = [one for module in modules for one in vars(module).values() if type(one) is Cache]
    return [one for one in found if one.__module__.startswith("coordinator.")]


def held_bytes(node):
    """Return the size of all that a node, and the caches of its package, refer to."""
    forget_recent()
    waiting = [node, *caches()]
    seen = {id(vars(module)) for module in [*sys.modules.values()] if isinstance(module, ModuleType)}
    size = 0
    while waiting:
        one = waiting.pop()
        is_simulation = str(type(one).__module__).startswith(("actors.virtual_time", "benchmarks", "tests"))
        if id(one) not in seen and not is_simulation and not isinstance(one, NOT_OF_A_NODE):
            seen.add(id(one))
            size += sys.getsizeof(one)
            waiting += gc.get_referents(one)
    return size


class Sizes(RunListener):
    def __init__(self, nodes):
        self.nodes = nodes
        self.ended = 0
        self.bytes_by_interval = {}

    def event(self, kind, fields):
        if kind == "interval_ended":
            self.ended += 1
            if self.ended >= STEADY_FROM and self.ended % 4 == 0:
                (node,) = self.nodes
                self.bytes_by_interval[self.ended] = held_bytes(node)


@pytest.mark.heavy
def test_a_node_stops_growing_after_the_correction_window(tmp_path, monkeypatch, nodes):
    for name, size in SHORTER_CYCLES.items():
        monkeypatch.setattr(name, size)
    monkeypatch.setattr(consortium, "_choices", lambda *_: {"late_limit_s": str(WINDOW * 300)})
    monkeypatch.setattr(Driver, "_pace_s", lambda driver: 3.0)  # Timers and settlements end only if time passes.
    shutil.copytree(soak.GRID, tmp_path / "grid", ignore=shutil.ignore_patterns("series.csv"))
    scenario = soak.scenario_of(INTERVALS, tmp_path / "grid", WINDOW, has_kills=False) | {"organizations": ["alpha"]}
    (tmp_path / "soak.yaml").write_text(yaml.safe_dump(scenario))
    sizes = Sizes(nodes)
    assert run(tmp_path / "soak.yaml", tmp_path / "run", in_process=True, listener=sizes).verified
    assert known_set in caches()
    slope = linear_regression(*zip(*sizes.bytes_by_interval.items(), strict=True)).slope
    assert slope < LIMIT_BYTES_PER_INTERVAL, f"bytes after each interval: {sizes.bytes_by_interval}"
