"""A node, its mirror and its gateway have no common disk. The mirror goes on after a cut at a seeded moment.

The market is that of `city.py`. Beta alone validates the city, whose gas plant gives 60 MW while the regions trade.
"""

import asyncio
import json
import os
import random
import re
import shlex
import shutil
import sys
import threading
import time
from contextlib import chdir
from datetime import UTC, datetime
from pathlib import Path
from unittest.mock import patch

import pytest

from benchmarks.host_cluster import ROOT
from coordinator.interval.chain.region import RegionIntervals
from coordinator.ledger.formats.records import ACCOUNT, ESCROW, Account, Escrow
from gridaccord.audit.run_ledgers import open_view
from gridaccord.backup.losses import settled_micro
from tests.coordinator.node.consortium_harness import durable_state
from tests.coordinator.node.setup.test_founding_hosts import cluster  # noqa: F401
from tests.gridaccord.backup.test_mirror import rows
from tests.gridaccord.member.gateway.city import MEMBERS, give_own_folder, write_regions
from tests.gridaccord.pilot import succeed
from tests.gridaccord.support import gridaccord
from tests.support.programs import needs
from tests.support.simulation import Program, launch, simulated

pytestmark = pytest.mark.slow

OTHERS, NODE, MIRROR, GATEWAY = 1, 2, 3, 4
STEP_S = 12
_POWERS_MW = {
    (OTHERS, "load-village.withdrawn"): 24,
    (OTHERS, "unit-hydro.injected"): 96,
    (GATEWAY, "load-centre.withdrawn"): 132,
    (GATEWAY, "unit-gas.injected"): 60,
}


class SimulatedHosts:
    def __init__(self, folder, network):
        self._folder = folder
        self._network = network
        self._programs = {}

    def home(self, host):
        (self._folder / str(host)).mkdir(exist_ok=True)
        return self._folder / str(host)

    def address(self, host, port):
        return f"127.0.0.1:{port + 10 * host}"

    def start(self, host, command, path):
        home = self.home(host)
        program = launch(("-m", "gridaccord.cli", command, str(home / path)), home / f"{Path(path).stem}.log")
        program._process.organization = f"host {host}"  # The network cuts by this name.
        self._programs.setdefault(host, []).append(program)
        return program

    def do(self, host, *arguments):
        code, errors = self.run(host, *arguments)
        assert code == 0, errors

    def cut(self, host):
        self._network.cut_off.add(f"host {host}")
        self._network.end_broken_calls()

    def join(self, host):
        self._network.cut_off.clear()

    def run(self, host, *arguments):
        """Return the exit code and the errors of a command, which cannot reach a host that is cut off."""
        hidden = {at for at, one in self._network.servers.items() if one.process.organization in self._network.cut_off}
        connects = self._network.connects
        with (
            chdir(self.home(host)),
            patch.object(self._network, "connects", lambda by, at: connects(by, at) and (by or at not in hidden)),
        ):
            ran = gridaccord(*arguments)
        return ran.code, ran.err

    def crash(self, host):
        for program in self._programs.pop(host):
            program.kill()
            program.wait()


class RealHosts:
    def __init__(self, cluster):  # noqa: F811
        self._cluster = cluster
        self.home = cluster.home
        self._processes = {}

    def address(self, host, port):
        return f"10.213.0.{host}:{port}"

    def _command(self, *arguments):
        return f"PYTHONPATH={ROOT} {sys.executable} -m gridaccord.cli {shlex.join(arguments)}"

    def start(self, host, command, path):
        process = self._cluster.start("on", host, f"{self._command(command, path)} 2>> {Path(path).stem}.log")
        self._processes.setdefault(host, []).append(process)
        return process

    def do(self, host, *arguments):
        self._cluster.do("on", host, self._command(*arguments))

    def cut(self, host):
        self._cluster.do("cut", host)

    def join(self, host):
        self._cluster.do("join", host)

    def run(self, host, *arguments):
        code = self._cluster.start("on", host, f"{self._command(*arguments)} 2> errors.txt").wait(300)
        return code, (self.home(host) / "errors.txt").read_text()

    def crash(self, host):
        self._cluster.do("crash", host)
        for process in self._processes.pop(host):
            process.wait()


def until(find, patience_s=300):
    deadline_s = time.monotonic() + patience_s
    while not (result := find()):
        assert time.monotonic() < deadline_s
        time.sleep(0.5)
    return result


def found_market(hosts, hub_seats):
    """Found the market in the current folder, and move each program's files to its host."""
    members = sorted({"alpha", "beta", *hub_seats})
    opens_s = (int(time.time()) // STEP_S + 1) * STEP_S
    chain = {"assets": [{"name": "EUR", "issuer": "quorum"}], "pace": {"delay_ms": 1000, "heartbeat_ms": 2000}}
    region = {"role": "region", "limits": {"EUR": "1_000_000 EUR"}, **chain}
    owners = {"hill": "alpha", "city": "beta"}
    times = {"opens": datetime.fromtimestamp(opens_s, UTC).isoformat(), "duration_s": STEP_S, "gate_closure_s": 10}
    deadlines = {"opening_s": 3, "billing_delay_s": 4, "step_s": 6, "absent_s": 4}
    terms = {
        "name": "union",
        "members": [f"{name}/member.yaml" for name in members],
        "chains": [
            {"name": "hub", "role": "hub", "validators": hub_seats, **chain},
            *({"name": name, "validators": [owner], **region} for name, owner in owners.items()),
        ],
        "intervals": {**times, **deadlines, "owners": owners, "collateral": "100_000 EUR"},
    }
    write_regions()
    Path("terms.yaml").write_text(json.dumps(terms))
    for port, name in enumerate(members, 7100):
        succeed("member", "keys", name, "--address", hosts.address(NODE if name == "beta" else OTHERS, port))
    for name in members:
        succeed("prepare", name, "terms.yaml", *MEMBERS[name])
    for name in members:
        succeed("assemble", name, *(f"{member}.part" for member in members))
    for file in map(Path, ("alpha/gateway-hill.yaml", "beta/gateway-city.yaml")):
        file.write_text(re.sub("FILL_IN: ([a-z.-]+)", r"csv: {file: ../\1.csv}", file.read_text()))
    addresses = [hosts.address(host, 7101) for host in (NODE, MIRROR)]
    give_own_folder(hosts.home(GATEWAY) / "field", addresses)
    succeed("backup", "beta", "-o", "backup")
    succeed("restore", "backup", hosts.home(MIRROR) / "beta", "--mirror", addresses[1])
    for name in members:
        shutil.move(name, hosts.home(NODE if name == "beta" else OTHERS))
    return members


async def count_energy(hosts, ended):
    """Let each register show the nearest end of an interval."""
    first = round(time.time() / STEP_S)
    while not ended.is_set():
        hours = (round(time.time() / STEP_S) - first) * STEP_S / 3600
        for (host, name), power_mw in _POWERS_MW.items():
            file = hosts.home(host) / f"{name}.csv"
            file.with_suffix(".new").write_text(f"register_wh\n{round(5e8 + power_mw * 1e6 * hours)}\n")
            file.with_suffix(".new").replace(file)
        await asyncio.sleep(STEP_S / 6)


def count_starts(home):
    """Return how often a node has begun to serve. `status --wait` would cost another process."""
    log = home.with_suffix(".log")
    return log.read_text().count('"event": "serving"') if log.exists() else 0


def gas_mw(hosts, time_s):
    """Return the set point that the plant had at a time."""
    lines = (hosts.home(GATEWAY) / "unit-gas.control.csv").read_text().split()[1:]
    return [int(power_w) / 1e6 for at_s, power_w in (line.split(",") for line in lines) if int(at_s) <= time_s][-1]


def traded_intervals(home, since_s):
    """Return the intervals in which the plant was scheduled at 60 MW, and was then billed by its meter."""
    ledger = home / "chains/city/ledger.sqlite"
    if not ledger.exists():
        return []
    with open_view(ledger) as view:
        books = RegionIntervals.of(view)
        bills = {at: books.position(at, "unit-gas") for at in books.scheduled() if at.start_s >= since_s}
    measured = {at: bill for at, bill in bills.items() if bill and bill.version and not bill.substituted}
    return [at for at, bill in measured.items() if round(bill.power_w / 1e6) == 60]


def adds_up(city, hill, hub):
    """Return whether each region has its first money, plus what the hub has settled, and the city also the deposit."""
    settled = settled_micro(durable_state(hub / "ledger.sqlite"))
    expected_micro = {city: 5_007_000 * 10**6, hill: 5_000_000 * 10**6}
    held_micro = {}
    for region in (city, hill):
        expected_micro[region] += settled[region.name]["EUR"]
        with open_view(region / "ledger.sqlite") as view:
            held_micro[region] = sum(Account.decode(value).balance for _, value in view.items(ACCOUNT))
            held_micro[region] += sum(Escrow.decode(value).amount for _, value in view.items(ESCROW))
    return held_micro == expected_micro and settled["hill"]["EUR"] == -settled["city"]["EUR"] > 0


def fail_over(hosts, members, seed):
    old, new, others = hosts.home(NODE) / "beta", hosts.home(MIRROR) / "beta", hosts.home(OTHERS)
    nodes = {name: hosts.start(NODE if name == "beta" else OTHERS, "serve", name) for name in members}
    hosts.start(MIRROR, "serve", "beta")
    until(lambda: count_starts(old) and count_starts(new) and count_starts(others / "alpha"))
    hosts.start(OTHERS, "gateway", "alpha/gateway-hill.yaml")
    gateway = hosts.start(GATEWAY, "gateway", "field/gateway-city.yaml")
    deposit = ("--from", "city:beta", "--to", "city", "--amount", "7000", "--reference", "first", "--deposit")
    hosts.do(NODE, "bank", "record", "beta", *deposit)
    until(lambda: traded_intervals(new, 0))
    time.sleep((random.Random(seed).uniform(0, STEP_S) - time.time()) % STEP_S)
    hosts.cut(NODE)

    # The mirror has the node's blocks up to the last moment, each with its readings.
    blocks = "SELECT digest FROM blocks ORDER BY height"
    height = len(rows(old, blocks))
    time.sleep(1)
    mirrored = rows(new, blocks)
    assert mirrored == rows(old, blocks)[: len(mirrored)]
    assert height - len(mirrored) <= 16
    readings = f"SELECT * FROM readings WHERE height < {len(mirrored)} ORDER BY 1, 2"
    assert rows(new, readings) == rows(old, readings) != []

    hosts.do(MIRROR, "recover", "beta", "reports", "--accept-loss", "--wait")
    promoted_s = time.time()
    until(lambda: count_starts(new) == 2)

    # The old machine has run all along. It returns, and never serves again.
    assert nodes["beta"].poll() is None
    hosts.join(NODE)
    assert nodes["beta"].wait(300) == 1
    old_blocks = rows(old, blocks)
    assert hosts.start(NODE, "serve", "beta").wait(300) == 1
    assert len(re.findall('"failed".*has taken over', (hosts.home(NODE) / "beta.log").read_text())) == 2
    code, errors = hosts.run(NODE, "bank", "record", "beta", *deposit[:-2], "second", "--deposit")
    assert (code, "has taken over" in errors) == (1, True)
    assert (count_starts(old), rows(old, blocks)) == (1, old_blocks)

    def plant_follows():
        """On a slow machine, the first instruction may come late."""
        assert gateway.poll() is None
        return any(round(gas_mw(hosts, at.start_s + STEP_S / 2)) == 60 for at in traded_intervals(new, promoted_s))

    until(plant_follows)
    hosts.do(MIRROR, "member", "rotate", "beta", "--validator")

    # Money is under way between the regions for a moment in each interval.
    until(lambda: adds_up(new / "chains/city", others / "alpha/chains/hill", others / "alpha/chains/hub"))
    for host in (GATEWAY, MIRROR, OTHERS):
        hosts.crash(host)
    assert rows(new, blocks)[: len(mirrored)] == mirrored
    assert rows(new, readings) == rows(old, readings)
    assert not list(hosts.home(GATEWAY).rglob("ledger.sqlite"))
    for ledger in (new / "chains/city", new / "chains/hub", others / "alpha/chains/hub", others / "alpha/chains/hill"):
        succeed("audit", ledger, "--quiet")


@pytest.mark.heavy
@pytest.mark.sample(1, keep=[1])
@pytest.mark.parametrize("seed", range(20))
def test_the_mirror_takes_over_on_the_simulated_clock(seed, tmp_path, monkeypatch):
    """With an odd seed, beta also has a seat on a hub of four."""
    monkeypatch.chdir(tmp_path)
    with simulated(seed) as simulation:
        hosts = SimulatedHosts(tmp_path, simulation.network)
        members = found_market(hosts, list(MEMBERS) if seed % 2 else ["alpha"])
        Program("meters", lambda: count_energy(hosts, threading.Event()), tmp_path / "meters.log")
        fail_over(hosts, members, seed)


@pytest.mark.skipif(sys.platform != "linux" or os.geteuid() != 0, reason="creates network namespaces")
@needs("unshare", "ip", "pgrep")
@pytest.mark.heavy
@pytest.mark.sample(1, keep=[0])
@pytest.mark.processes
@pytest.mark.parametrize("seed", range(20))
def test_the_mirror_takes_over_on_test_hosts(seed, cluster, tmp_path, monkeypatch):  # noqa: F811
    monkeypatch.chdir(tmp_path)
    hosts = RealHosts(cluster)
    members = found_market(hosts, ["alpha"])
    ended = threading.Event()
    meters = threading.Thread(target=asyncio.run, args=(count_energy(hosts, ended),))
    meters.start()
    try:
        fail_over(hosts, members, seed)
    finally:
        ended.set()
        meters.join()
        for log in hosts.home(OTHERS).parents[1].glob("*/home/*.log"):
            shutil.copy(log, tmp_path / f"host-{log.parts[-3]}-{log.name}")
