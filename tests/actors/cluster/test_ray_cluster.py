"""Runs on a Ray cluster of several nodes, one of which is lost with its validators."""

from __future__ import annotations

import asyncio
import os
import time
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

import pytest
import ray

from actors.backends import ray_backend
from actors.backends.ray_backend import RayBackend
from actors.cluster.connection import confined_to_machine, forking_beside_grpc
from actors.cluster.settings import Cluster
from coordinator.node.setup.errors import ServiceError
from gridaccord.results.run_grid import open_run
from gridaccord.runs.driver import Driver
from gridaccord.runs.events import Events, Value
from gridaccord.runs.prepare import prepare
from gridaccord.runs.run_folder import RunFolder
from gridaccord.scenario.reading import read_scenario
from tests.actors.cluster.ray_nodes import ENVIRONMENT, WITHIN_S, ray_nodes
from tests.gridaccord.runs.support import ORGANIZATIONS, PATIENT, convicted, scenario_file
from tests.gridaccord.support import folder_that_hides_modules

pytestmark = [pytest.mark.slow, pytest.mark.processes]

# A killed node refuses the checks at once. A node that is only slow has time to answer.
_NOTICED_FAST = {"health_check_period_ms": 500, "health_check_timeout_ms": 30_000, "health_check_failure_threshold": 6}


@pytest.fixture
def cluster() -> Iterator[Any]:
    """Start five nodes: one for each process with validators, and one more."""
    os.environ |= {"RAY_USAGE_STATS_ENABLED": "0", "RAY_worker_niceness": "0"}
    from ray.cluster_utils import Cluster as RayCluster

    with confined_to_machine(), forking_beside_grpc():
        started = RayCluster(
            initialize_head=True,
            head_node_args={"num_cpus": 2, "include_dashboard": False, "_system_config": dict(_NOTICED_FAST)},
        )
        for _ in ORGANIZATIONS:
            started.add_node(num_cpus=2)
    yield started
    started.shutdown()  # type: ignore[no-untyped-call]


def test_a_node_of_the_cluster_is_lost_with_its_validators_and_the_run_goes_on(cluster: Any, tmp_path: Path) -> None:
    machines = {"address": cluster.address, "spread": True}
    scenario = read_scenario(scenario_file(tmp_path, intervals=3, market=PATIENT, cluster=machines))
    folder = RunFolder(tmp_path / "run")
    run = prepare(scenario, folder, resume=False)
    backend = RayBackend(scenario.cluster, folder.logs)
    ended: list[Mapping[str, Value]] = []
    lost: list[str] = []

    def starts() -> int:
        return (folder.logs / f"{lost[0]}.log").read_text(encoding="utf-8").count('"event": "opened"')

    def heard(kind: str, fields: Mapping[str, Value]) -> None:
        if kind != "interval_ended":
            return
        ended.append(fields)
        if len(ended) == 1:
            here = ray.get_runtime_context().get_node_id()
            name, place = next(item for item in backend.places().items() if item[1] != here)
            lost.append(name)
            cluster.remove_node(
                next(node for node in cluster.list_all_nodes() if node.node_id == place), allow_graceful=False
            )
        if len(ended) == 3:
            # On a busy machine, the last intervals can end before Ray has started the validators again.
            deadline = time.monotonic() + WITHIN_S
            while starts() < 2 * (len(run.parts) + 1) and time.monotonic() < deadline:
                time.sleep(0.2)

    with Events(folder.events, heard) as events:
        asyncio.run(Driver(run, backend, events).run())
    assert [fields["number"] for fields in ended] == [0, 1, 2]
    assert all(fields["alone"] == [] for fields in ended)
    assert starts() == 2 * len(open_run(folder.path).chains)


def test_a_cluster_that_is_too_small_is_refused(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ray_backend, "_PLACE_S", 2.0)
    for name, value in ENVIRONMENT.items():
        monkeypatch.setenv(name, value)
    monkeypatch.setattr(ray_backend, "validated_chains", lambda home: {"hub"})

    async def start_and_stop(**settings: Any) -> None:
        backend = RayBackend(Cluster(**settings), tmp_path)
        try:
            await backend.start(dict.fromkeys(ORGANIZATIONS, tmp_path), ())
        finally:
            await backend.stop()

    with pytest.raises(ServiceError, match=r"but the cluster has only 1; add nodes, or leave out cluster"):
        asyncio.run(start_and_stop(spread=True))
    with (
        ray_nodes() as nodes,
        pytest.raises(ServiceError, match=r"need 1\.2 CPUs; the Ray cluster has 1 on 1 nodes"),
    ):
        asyncio.run(start_and_stop(address=nodes.address, processes=1))


@pytest.mark.processes(ci="attack")
def test_an_organization_that_equivocates_is_convicted_and_stops_nobody(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(folder_that_hides_modules(tmp_path))
    faults = [{"kind": "byzantine", "interval": 0, "validators": "delta"}]
    file = scenario_file(tmp_path, intervals=2, market=PATIENT, faults=faults, cluster={"actors": 1})
    scenario = read_scenario(file)
    folder = RunFolder(tmp_path / "run")
    run = prepare(scenario, folder, resume=False)
    backend = RayBackend(scenario.cluster, folder.logs)
    ended: list[object] = []

    def heard(kind: str, fields: Mapping[str, Value]) -> None:
        if kind == "interval_ended":
            ended.append(fields["alone"])

    with Events(folder.events, heard) as events:
        asyncio.run(Driver(run, backend, events).run())
    assert ended == [[], []]
    assert convicted(folder.path) == {"delta"}
