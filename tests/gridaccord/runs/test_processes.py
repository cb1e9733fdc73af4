"""Runs in which each organization divides its chains among several processes."""

from __future__ import annotations

import json
from collections import Counter
from pathlib import Path

import pytest

from actors.cluster.machines.homes import elsewhere
from tests.actors.cluster.ray_nodes import descendants, end, ray_nodes, title, wait
from tests.gridaccord.runs.support import (
    METERS,
    PATIENT,
    WITHIN_S,
    events,
    of_kind,
    run,
    scenario_file,
    start_run,
)
from tests.gridaccord.runs.test_runs import objectives, readings
from tests.support.run_records import read_run

pytestmark = pytest.mark.slow

WORKERS = ("127.0.0.2", "127.0.0.3", "127.0.0.4", "127.0.0.5")
"""Addresses of this machine, which stand for other machines."""


def logged(folder: Path, organization: str) -> Counter[str]:
    lines = (folder / "logs" / f"{organization}.log").read_text(encoding="utf-8").splitlines()
    return Counter(json.loads(line)["event"] for line in lines)


def test_divided_chains_give_the_results_of_one_node(tmp_path: Path) -> None:
    # With this fault, the gateways read the flows on tie-lines from the hub.
    faults = [{"kind": "slow_tie_meter", "interval": 1, "region": "south", "line": "1", "factor": 0.99}]
    for count in (1, 3):
        (tmp_path / str(count)).mkdir()
        scenario = scenario_file(
            tmp_path / str(count), intervals=2, organizations=2, faults=faults, cluster={"processes": count}
        )
        ended = of_kind(run(scenario, tmp_path / f"run{count}", "--in-process"), "interval_ended")
        assert [one["alone"] for one in ended] == [[], []]
    whole, divided = read_run(tmp_path / "run1"), read_run(tmp_path / "run3")
    assert objectives(divided) == pytest.approx(objectives(whole), rel=1e-6)
    assert [one.offers for one in divided.regions] == [one.offers for one in whole.regions]
    assert [*map(readings, divided.folder.regions)] == [*map(readings, whole.folder.regions)]
    found = logged(tmp_path / "run3", "alpha")
    assert (found["serving"], found["opened"], found["following"]) == (3, 3, 2)
    assert not list(tmp_path.glob("run3/consortium/*/processes"))


@pytest.mark.processes
def test_an_organization_uses_two_machines_and_survives_kills(tmp_path: Path) -> None:
    """Alpha gets the fifth machine. Its processes are killed, then the run is killed and resumed."""
    folder, disk = tmp_path / "run", tmp_path / "disk"
    with ray_nodes() as nodes:
        machines = [nodes.head, *map(nodes.add, WORKERS)]
        cluster = {"address": nodes.address, "processes": 2, "folder": str(disk)}
        faults = [{"kind": "kill_validators", "interval": 0, "validators": "alpha"}]
        scenario = scenario_file(tmp_path, intervals=2, cluster=cluster, faults=faults, market=PATIENT)
        running = start_run(scenario, folder)
        wait(lambda: of_kind(events(folder), "interval_ended") or running.poll() is not None, "an interval", WITHIN_S)
        assert running.poll() is None, folder.with_suffix(".err").read_text(encoding="utf-8")
        end(running.pid)
        running.wait()
        place = elsewhere(folder / "consortium" / "alpha")
        assert place is not None
        assert place.host == WORKERS[-1]

        def validators() -> list[int]:
            processes = (one for machine in machines for one in descendants(machine))
            return [one for one in processes if title(one).startswith(("ray::ValidatorHost", "ray::validators-"))]

        wait(lambda: not validators(), "the end of the validators")
        log = run(scenario, folder, "--resume")
    ended = of_kind(log, "interval_ended")
    assert [(one["number"], one["alone"]) for one in ended] == [(0, []), (1, [])]
    assert sum(len(readings(chain)) for chain in read_run(folder).folder.regions) == METERS * 3
    assert not list(disk.iterdir())
    assert not list(folder.glob("consortium/*/processes"))
    assert len(list(folder.glob("consortium/*/chains/*/ledger.sqlite"))) == 4 * 3
