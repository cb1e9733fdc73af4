"""Cut or freeze a validator's host at random moments of runs, and compare with an undisturbed run.

    sudo .venv/bin/python -m benchmarks.lost_hosts [--count 10] [--seed 1]

`ray up` starts four test hosts, which first carry out a sweep. In each run, one worker then fails and stays away until
the run has ended. Time counts from the moment at which the chains are ready until the ledgers are collected. The exit
code is 1 if a price, a schedule or a bill differs, or if a failure costs 20 s or more.
"""

from __future__ import annotations

import random
import shutil
import statistics
import subprocess
import time
from pathlib import Path
from typing import Annotated

import pyarrow.parquet as pq
import typer

from benchmarks.cases import progress
from benchmarks.host_cluster import HEAD, REMEDIES, WORKERS, HostCluster, host_cluster
from benchmarks.interruptions import RECOVERY_S, differences
from gridaccord.results.events import read_events
from gridaccord.studies.sweep.sweep_folder import SweepFolder

ATTEMPTS = 3
SCENARIO = "small.yaml"
_PACE = "{delay_ms: 200, heartbeat_ms: 1000}"
"""The pace of a run with faults. By default, validators would wait about 70 s in all before they skip a lost one."""
_FILES = {
    SCENARIO: "{name: small, case: gridaccord/examples/five_buses/grid, intervals: 3, devices: {meters: 20},"
    f" pace: {_PACE}, hub_pace: {_PACE}}}",
    "sweep.yaml": f"{{name: seeds, scenario: {SCENARIO}, seeds: [1, 2, 3, 4]}}",
}


def write_inputs(cluster: HostCluster) -> None:
    """Write the scenario and the sweep into the home folder of the head."""
    for name, text in _FILES.items():
        (cluster.home(HEAD) / name).write_text(text, encoding="utf-8")


def sweep_rows(cluster: HostCluster) -> int:
    """Run a small sweep, and return the number of its results. Raises RuntimeError if it fails."""
    cluster.finish(cluster.gridaccord("sweep sweep.yaml -o sweep"))
    return len(pq.read_table(SweepFolder(cluster.home(HEAD) / "sweep").results))


def _seconds_to(run: Path, kind: str) -> float:
    """Return the time from the readiness of the chains to an event."""
    elapsed_s = {event["kind"]: float(str(event["elapsed_s"])) for event in read_events(run)}
    return elapsed_s[kind] - elapsed_s["chains_ready"]


def _start_with_all_nodes(cluster: HostCluster, name: str) -> subprocess.Popen[bytes]:
    """Start a run in which every node takes part. On a busy machine, a node may start too late."""
    for _ in range(ATTEMPTS):
        cluster.wait_for_workers()
        process = cluster.gridaccord(f"run {SCENARIO} -o {name}")
        cluster.wait_for_event(process, name, "interval_opened")
        if all(event["kind"] != "validators_absent" for event in read_events(cluster.home(HEAD) / name)):
            return process
        progress(f"{name}: a node was absent before the failure; repeating the run")
        cluster.finish(process)
        shutil.rmtree(cluster.home(HEAD) / name)
    raise RuntimeError(f"{name}: a node was absent at each of {ATTEMPTS} starts")


def _disturbed_run(cluster: HostCluster, name: str, failure: str, host: int, after_s: float) -> Path:
    process = _start_with_all_nodes(cluster, name)
    time.sleep(after_s)
    cluster.do(failure, host)
    cluster.finish(process)
    cluster.do(REMEDIES[failure], host)
    cluster.restart_ray(host)
    return cluster.home(HEAD) / name


def main(
    count: Annotated[int, typer.Option(min=1, help="Number of disturbed runs.")] = 10,
    seed: Annotated[int, typer.Option(help="Seed for the hosts and the moments.")] = 1,
) -> None:
    """Disturb runs on four test hosts, and print the results."""
    chance, lost_s, wrong = random.Random(seed), list[float](), list[str]()
    progress("starting four hosts")
    with host_cluster() as cluster:
        write_inputs(cluster)
        progress(f"the sweep has {sweep_rows(cluster)} results")
        cluster.finish(cluster.gridaccord(f"run {SCENARIO} -o whole"))
        whole = cluster.home(HEAD) / "whole"
        whole_s = _seconds_to(whole, "run_ended")
        print(f"undisturbed: {whole_s:.1f} s", flush=True)
        for number in range(count):
            failure, host = [*REMEDIES][number % len(REMEDIES)], chance.choice(WORKERS)
            after_s = chance.uniform(0, _seconds_to(whole, "bills_made"))
            run = _disturbed_run(cluster, f"run-{number}", failure, host, after_s)
            wrong += [f"{run.name}: {text}" for text in differences(whole, run)]
            if all(event["kind"] != "ledgers_left" for event in read_events(run)):
                wrong.append(f"{run.name}: the failure came too late to hit a validator; repeat on an idle machine")
            lost_s.append(_seconds_to(run, "run_ended") - whole_s)
            moment = f"{failure} host {host} after {after_s:.1f} s"
            print(f"{moment}: {lost_s[-1]:.1f} s lost, {len(wrong)} differences", flush=True)
        has_failed = bool(wrong) or max(lost_s) >= RECOVERY_S
        if has_failed:
            progress(f"the logs of the hosts are in {cluster.keep_logs()}")
    print(f"{count} failures: {len(wrong)} differences from the undisturbed run", *wrong[:20], sep="\n")
    print(f"seconds lost: median {statistics.median(lost_s):.1f}, at most {max(lost_s):.1f}")
    raise typer.Exit(1 if has_failed else 0)


if __name__ == "__main__":
    typer.run(main)
