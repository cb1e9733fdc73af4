"""A sweep, a run and a study on four hosts without a shared folder. Hosts fail, but no result is lost."""

import os
import sys
from dataclasses import replace

import pandas as pd
import pytest
import yaml

import gridaccord as ga
from actors.cluster.machines.homes import elsewhere
from benchmarks.divided_run import write_scenario
from benchmarks.host_cluster import HEAD, WITHIN_S, WORKERS, host_cluster
from benchmarks.interruptions import RunProcess, differences
from benchmarks.lost_hosts import SCENARIO, sweep_rows, write_inputs
from benchmarks.many_regions import lattice
from tests.actors.cluster.ray_nodes import descendants, end, title
from tests.gridaccord.runs.support import PATIENT, events, of_kind, scenario_file
from tests.gridaccord.studies.parts.support import BATTERY, assert_same, towns
from tests.support.programs import needs
from tests.support.run_records import verify
from topology.csv_folder import write_csv_folder
from topology.grid import SeriesRow

pytestmark = [
    pytest.mark.slow,
    pytest.mark.processes,
    pytest.mark.skipif(sys.platform != "linux" or os.geteuid() != 0, reason="creates network namespaces"),
]
GATE = """
import pathlib, time

class Gate:
    def offer(self, unit):
        closed = pathlib.Path.home() / f"closed-day-{unit.start.day}"
        while closed.exists():
            closed.with_suffix(".reached").touch()
            time.sleep(0.1)
        return unit.cost
"""
"""A strategy that holds its part on a day, for as long as its host has a file for that day."""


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
        assert verify(run).unchecked == ("the ledgers of bravo: coast is missing, hub is missing, valley is missing",)
        assert elsewhere(run / "consortium/bravo").host == "10.213.0.2"

        cluster.restart_ray(2)
        cluster.wait_for_workers()
        cluster.finish(cluster.gridaccord(f"run {SCENARIO} -o run --resume"))
        assert {chain.agreeing for chain in verify(run).chains} == {("alpha", "bravo", "charlie", "delta")}
        assert not [path for host in WORKERS for path in (cluster.home(host) / ".local/state/gridaccord").iterdir()]


@needs("unshare", "ip", "pgrep", "rsync", "sshd")
def test_committees_in_shared_actors_keep_their_bills_through_a_kill_a_lost_host_and_a_resume(tmp_path):
    """Each host has one actor, with one validator of each region, and with the devices of one or two regions."""
    with host_cluster("--num-cpus=1", "--num-cpus=1") as cluster:
        head = cluster.home(HEAD)
        run = head / "run"
        hours = (SeriesRow(f"2035-05-01T0{hour}:00:00+00:00", "demand", "c0", 60.0 + 9 * hour) for hour in range(4))
        write_csv_folder(replace(lattice(5), series=tuple(hours)), head / "grid")
        keys = {"name": "five", "case": "grid", "committee": 4, "devices": {"meters": 25}}
        # On a busy machine, twenty nodes would spend their time on timeouts.
        keys |= {pace: {"delay_ms": 1_000, "heartbeat_ms": 4_000} for pace in ("pace", "hub_pace")}
        (head / "five.yaml").write_text(yaml.safe_dump(keys))

        def wait_for(kind, number):
            cluster.wait_until(process, lambda: of_kind(events(run), kind, number=number), f"{kind} {number}")
            if process.poll() is not None:
                cluster.finish(process)

        def starts(host):
            logs = cluster.home(host).glob(".local/state/gridaccord/*/node.log")
            return [log.read_text().count('"serving"') for log in logs]

        process = cluster.gridaccord("run five.yaml -o run")
        wait_for("interval_opened", 0)
        assert all(any(cluster.home(host).glob(".local/state/gridaccord/*/gateways/*")) for host in WORKERS)
        (actor,) = (member for member in descendants(cluster.first_process(3)) if "ValidatorHosts" in title(member))
        end(actor)
        wait_for("interval_opened", 1)
        cluster.wait_until(process, lambda: starts(3) == [2] * 5, "restart of the nodes")
        assert starts(4) == [1] * 5

        cluster.do("crash", 2)
        wait_for("interval_ended", 1)
        for member in descendants(process.pid):
            end(member)
        assert process.wait(WITHIN_S)
        assert not of_kind(events(run), "bills_made")

        cluster.restart_ray(2)
        cluster.wait_for_workers()
        cluster.finish(cluster.gridaccord("run five.yaml -o run --resume"))
        (head / "five.yaml").write_text(yaml.safe_dump(keys | {"cluster": {"network": "simulated"}}))
        RunProcess(head / "five.yaml", tmp_path / "whole").finish()
        assert differences(tmp_path / "whole", run) == []
        assert {len(chain.agreeing) for chain in verify(run).chains} <= {4, 20}
        assert not [path for host in WORKERS for path in (cluster.home(host) / ".local/state/gridaccord").iterdir()]


@needs("unshare", "ip", "pgrep", "rsync", "sshd")
def test_a_study_loses_a_worker_and_then_its_head_and_resumes_to_the_same_tables():
    with host_cluster("--num-cpus=0") as cluster:
        head = cluster.home(HEAD)
        write_csv_folder(towns(), head / "grid")
        (head / "gate.py").write_text(GATE)
        (head / "regions.csv").write_text("bus,region\nw,hills\ne,coast\n")
        keys = {"name": "towns", "case": "grid", "regions": "regions.csv", "batteries": [BATTERY], "part_days": 2}
        strategies = [{"units": ["gas"], "class": "gate:Gate"}]
        (head / "towns.yaml").write_text(yaml.safe_dump(keys | {"strategies": strategies, "commitment": False}))
        gates = {day: {host: cluster.home(host) / f"closed-day-{day}" for host in WORKERS} for day in (3, 6)}
        for gate in (*gates[3].values(), *gates[6].values()):
            gate.touch()

        def hosts_of_second_part():
            return [host for host, gate in gates[3].items() if gate.with_suffix(".reached").exists()]

        def kept():
            return {file.stem: file.stat().st_mtime_ns for file in head.glob("study/parts/*.json")}

        process = cluster.gridaccord("study towns.yaml -o study")
        cluster.wait_until(process, hosts_of_second_part, "second part begun")
        lost = hosts_of_second_part()[0]
        cluster.do("cut", lost)
        for gate in gates[3].values():
            gate.unlink()
        cluster.wait_until(process, lambda: len(kept()) == 2, "two parts kept")
        cluster.do("crash", HEAD)
        assert process.wait(WITHIN_S)
        before = kept()
        assert before.keys() == {"0000", "0001"}

        for gate in gates[6].values():
            gate.unlink()
        cluster.restart_ray(HEAD)
        cluster.wait_for_workers(len(WORKERS) - 1)
        cluster.finish(cluster.gridaccord("study towns.yaml -o study --resume"))
        assert before.items() < kept().items()
        assert_same(ga.read_study(head / "study"), ga.Study(head / "towns.yaml").simulate(workers=1))


@needs("unshare", "ip", "pgrep", "rsync", "sshd")
def test_the_parts_of_a_run_spread_over_the_workers_and_survive_the_loss_of_one(tmp_path):
    with host_cluster("--num-cpus=0", "--num-cpus=1") as cluster:
        head = cluster.home(HEAD)
        scenario = write_scenario(head, days=4, minutes=480)

        def trading_hosts():
            return [
                host for host in WORKERS if any(cluster.home(host).glob(".local/state/gridaccord/*/run/consortium"))
            ]

        process = cluster.gridaccord(f"run {scenario.name} --part-days 1 -o run")
        cluster.wait_until(process, trading_hosts, "a part begun")
        lost = trading_hosts()[0]
        cluster.do("freeze", lost)
        assert lost in trading_hosts(), "the host has not finished its part"
        cluster.finish(process)
        cluster.do("thaw", lost)

        assert ga.run(scenario, tmp_path / "whole").verified
        assert differences(tmp_path / "whole", head / "run") == []
        checks = ga.read_tables(head / "run")["checks"].to_pandas().set_index("check")
        assert checks.loc["seams", "checked"] > 0 == checks["failures"].sum()


@needs("unshare", "ip", "pgrep", "rsync", "sshd")
def test_ray_down_leaves_no_process_of_ray():
    with host_cluster() as cluster:
        cluster.stop_ray()


@needs("unshare", "ip", "pgrep", "rsync", "sshd")
def test_the_runs_of_a_sweep_spread_over_the_workers_and_survive_the_loss_of_one():
    with host_cluster("--num-cpus=0", "--num-cpus=2") as cluster:
        head = cluster.home(HEAD)
        (head / "gate.py").write_text(GATE)
        strategies = [{"units": ["G"], "class": "gate:Gate"}]
        scenario_file(head, intervals=1, organizations=1, batteries=[], strategies=strategies, market=PATIENT)
        (head / "runs.yaml").write_text("{name: runs, scenario: scenario.yaml, chains: true, seeds: [1, 2, 3]}")
        gates = [cluster.home(host) / "closed-day-1" for host in WORKERS]
        for gate in gates:
            gate.touch()

        process = cluster.gridaccord("sweep runs.yaml -o runs --in-process")
        cluster.wait_until(process, lambda: all(gate.with_suffix(".reached").exists() for gate in gates), "all begun")
        assert process.poll() is None
        lookups = [cluster.failed_routes(host) for host in (HEAD, *WORKERS)]
        cluster.do("cut", WORKERS[0])
        for gate in gates[1:]:
            gate.unlink()
        cluster.finish(process)

        rows = pd.read_parquet(head / "runs/results.parquet")
        assert rows["verified"].tolist() == [True] * 3
        assert {*rows["machine"]} == {"host3", "host4"}
        assert all(verify(head / "runs" / folder).passed for folder in rows["folder"])
        assert lookups == [0] * 4, "no process has looked for an outside address"
        cluster.do("on", WORKERS[0], "ip link set eth0 down && ! (: >/dev/udp/host1/6379)")
        assert cluster.failed_routes(WORKERS[0]) > 0, "such a search would have been counted"
