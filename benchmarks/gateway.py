"""Does a gateway with 10,000 meters lose or double readings if it is killed, or its node, broker or disk fails?

    python -m benchmarks.gateway [--meters 10000] [--minutes 60] [--seed 1]

`gridaccord gateway`, `gridaccord serve` and Mosquitto run as processes, and end by SIGKILL. This program publishes the
register of each meter in the middle of every minute. The clock skips the time in which everybody waits.

A register counts only just after its interval ends. It stays "unread" if no fresh message has come by then, or if the
gateway is killed before it has stored the reading. Any other reading that the ledger lacks is "lost".
"""

from __future__ import annotations

import json
import os
import resource
import socket
import sqlite3
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import closing
from datetime import UTC, datetime
from enum import StrEnum
from pathlib import Path
from random import Random
from typing import Annotated, Any

import typer

from actors.cluster.machines.ports import free_ports
from benchmarks.cases import Column, Criterion, Row, conclude, print_table, progress, values
from benchmarks.process_clocks import clocks, peak_mb
from benchmarks.processes import ROOT, environment
from benchmarks.skipping_clock import SkippingClock
from coordinator.ledger.storage.keys import create_key
from coordinator.node.setup.consortium import Consortium, create_consortium

MINUTE_S, _HALF_S, _POLL_S, _PATIENCE_S = 60, 30, 0.1, 120
_IDLE_S = 3.0
"""A gateway that does nothing for this time has no work, because it looks for work every second."""
_CONNECT, _DISCONNECT = b"\x10\x0c\x00\x04MQTT\x04\x02\x00\x3c\x00\x00", b"\xe0\x00"
_PREFIX, _WH_PER_METER = "load-town.withdrawn.", 1000
"""The register of a meter is its number times `_WH_PER_METER`, plus the minute."""


class Part(StrEnum):
    """A thing that can fail."""

    BROKER = "broker"
    NODE = "node"
    GATEWAY = "gateway"
    DISK = "disk"


FAILURES = (
    (Part.GATEWAY, 2, 0),
    (Part.NODE, 4, 1),
    (Part.DISK, 6, 1),
    (Part.BROKER, 8, 1),
    *((Part.GATEWAY, minute, 0) for minute in (12, 14, 16, 18)),
    (Part.NODE, 22, 10),
    (Part.GATEWAY, 26, 0),
    (Part.DISK, 38, 5),
    (Part.BROKER, 50, 4),
)
"""The part, the minute after which it fails, and the minutes until it is back."""


def create_files(folder: Path, meters: int) -> int:
    """Write the files of a node, its gateway and the broker. Genesis has the meters. Return the broker's port."""
    (node_port, port), keys = free_ports(2), folder / "keys"
    keys.mkdir()
    public = {name: create_key(keys / f"{name}.key").public_key for name in (f"{_PREFIX}{n}" for n in range(meters))}
    devices = [{"name": name, "owner": "a", "account": "a", "public_key": key.hex()} for name, key in public.items()]
    hub = {"name": "hub", "role": "hub", "assets": [{"name": "EUR", "issuer": "a"}]}
    region = {**hub, "role": "region", "limits": {"EUR": 10**12}}
    intervals = {"grid": "examples/five_buses/grid", "opens": "2025-01-01T00:00:00Z", "duration_s": MINUTE_S}
    consortium = {
        "name": "gateway",
        "organizations": [{"name": "a", "address": f"127.0.0.1:{node_port}"}],
        "chains": [hub, {**region, "name": "coast"}, {**region, "name": "valley", "devices": devices}],
        "intervals": {**intervals, "gate_closure_s": 20, "opening_s": 5, "collateral": 10**11},
    }
    create_consortium(Consortium.model_validate(consortium), folder / "homes", datetime.now(UTC), ROOT)
    (folder / "homes/a/gateway/valley").mkdir(parents=True, mode=0o700)
    keys.rename(folder / "homes/a/gateway/valley/keys")
    broker = {"address": f"127.0.0.1:{port}"}
    topics = {f"withdrawn.{n}": {"mqtt": {"broker": broker, "topic": f"meter/{n}"}} for n in range(meters)}
    settings = {"home": "homes/a", "chain": "valley", "devices": {"load-town": {"meters": topics}}}
    (folder / "gateway.yaml").write_text(json.dumps(settings, indent=1), encoding="utf-8")
    lines = (f"listener {port} 127.0.0.1", "allow_anonymous true", "max_queued_messages 0", "log_type subscribe")
    (folder / "broker.conf").write_text("\n".join(lines) + "\n", encoding="utf-8")
    return port


def _packet(topic: str, value: int) -> bytes:
    """Return a short PUBLISH packet of MQTT 3.1.1. A client library would need as much CPU time as the receiver."""
    body = len(topic).to_bytes(2) + f"{topic}{value}".encode()
    return bytes((0x30, len(body))) + body


def _wait(is_done: Callable[[], object], what: str) -> None:
    deadline_s = time.monotonic() + _PATIENCE_S
    while not is_done():
        if time.monotonic() > deadline_s:
            raise TimeoutError(f"waited {_PATIENCE_S} s for {what}")
        time.sleep(_POLL_S)


class Site:
    """The processes of a utility. `cpu_s` and `peak_mb` count those that have ended."""

    def __init__(self, folder: Path, meters: int) -> None:
        self.folder, self.meters, self._port = folder, meters, create_files(folder, meters)
        self.clock, self.down = SkippingClock(folder / "clock"), set(Part)
        self.cpu_s, self.peak_mb = defaultdict[Part, float](float), defaultdict[Part, float](float)
        self.unread: dict[int, int] = {}
        """The number of meters that the gateway could not read, by the end of the interval."""
        self._processes: dict[Part, subprocess.Popen[bytes]] = {}

    def log(self, part: Part) -> str:
        return (self.folder / f"{part}.log").read_text(encoding="utf-8")

    def query(self, file: str, statement: str) -> list[Any]:
        """Return rows of a database in the node's folder."""
        with closing(sqlite3.connect(f"file:{self.folder}/homes/a/{file}?mode=ro", uri=True)) as connection:
            return connection.execute(statement).fetchall()

    def readings(self, end_s: int) -> tuple[int, int]:
        """Return how many readings of one interval the gateway has stored, and how many of all are not final yet."""
        statement = f"SELECT total(start_s = {end_s - MINUTE_S}), count(refusal) FROM readings"
        ((stored, waiting),) = self.query("gateway/valley/gateway.sqlite", statement)
        return int(stored), waiting

    def start(self, part: Part) -> None:
        """Start a part, and wait until it works."""
        self.down.remove(part)
        if part is Part.DISK:
            self._limit_files(resource.RLIM_INFINITY)
            return
        python = (sys.executable, "-m", "benchmarks.skipping_clock", f"{self.folder}/clock")
        command = {
            Part.BROKER: ("mosquitto", "-c", f"{self.folder}/broker.conf"),
            Part.NODE: (*python, "serve", f"{self.folder}/homes/a"),
            Part.GATEWAY: (*python, "gateway", f"{self.folder}/gateway.yaml"),
        }[part]
        variables = {**environment(), "PATH": f"{os.environ['PATH']}:/usr/sbin"}
        with (self.folder / f"{part}.log").open("ab") as log:
            witness, sign = (part, '"serving"') if part is Part.NODE else (Part.BROKER, f"meter/{self.meters - 1}\n")
            before = self.log(witness).count(sign)
            self._processes[part] = subprocess.Popen(command, cwd=ROOT, env=variables, stdout=log, stderr=log)
        if part is Part.NODE or Part.GATEWAY not in self.down:
            _wait(lambda: self.log(witness).count(sign) > before, f"the {part}")

    def fail(self, part: Part) -> None:
        """Kill a process, or let all writes of the gateway fail."""
        self.down.add(part)
        if part is Part.DISK:
            self._limit_files(0)
            return
        with self._processes.pop(part) as process:
            self.cpu_s[part] += sum(clocks(process.pid).values())
            self.peak_mb[part] = max(self.peak_mb[part], peak_mb(process.pid))
            process.kill()

    def close(self) -> None:
        for part in list(self._processes):
            self.fail(part)

    def _limit_files(self, size: int) -> None:
        resource.prlimit(self._processes[Part.GATEWAY].pid, resource.RLIMIT_FSIZE, (size, resource.RLIM_INFINITY))

    def publish(self, minute: int) -> None:
        """Publish the registers, and wait until the gateway has received them."""
        packets = b"".join(_packet(f"meter/{n}", n * _WH_PER_METER + minute) for n in range(self.meters))
        with socket.create_connection(("127.0.0.1", self._port)) as connection:
            connection.sendall(_CONNECT + packets + _DISCONNECT)
            while connection.recv(16):
                pass
        self._wait_until_idle(2 * _POLL_S)

    def _wait_until_idle(self, idle_s: float) -> None:
        def is_idle() -> bool:
            before_s = sum(clocks(self._processes[Part.GATEWAY].pid).values())
            time.sleep(idle_s)
            return sum(clocks(self._processes[Part.GATEWAY].pid).values()) - before_s < idle_s / 10

        _wait(is_idle, "an idle gateway")

    def work(self, end_s: int, until_s: int) -> None:
        """Let the gateway work on the interval that ends at `end_s`, but not after `until_s`."""
        if Part.DISK in self.down:
            self._wait_until_idle(_IDLE_S)
            return
        while self.clock.now_s() < until_s:
            assert self._processes[Part.GATEWAY].poll() is None, self.log(Part.GATEWAY)[-2000:]
            stored, waiting = self.readings(end_s)
            if stored + self.unread.get(end_s, 0) >= self.meters and (not waiting or Part.NODE in self.down):
                return
            time.sleep(2 * _POLL_S)


def run(site: Site, minutes: int, chance: Random) -> int:
    """Run the minutes with their failures. Return the time at which the first one begins."""
    for part in Part:
        site.start(part)
    _wait(lambda: '"started"' in site.log(Part.GATEWAY), "the gateway")
    opens_s, work_s, has_messages = (int(site.clock.now_s()) // MINUTE_S + 1) * MINUTE_S, 0.0, True
    site.clock.skip_to(opens_s + _HALF_S)
    site.publish(0)
    for minute in range(1, minutes + 1):
        end_s = opens_s + minute * MINUTE_S
        site.clock.skip_to(end_s)
        site.unread[end_s] = 0 if has_messages else site.meters
        for part, first, length in FAILURES:
            if minute == first:
                time.sleep(0 if part is Part.DISK else chance.uniform(0, work_s))
                site.fail(part)
                if part is Part.GATEWAY:
                    site.unread[end_s] = site.meters - site.readings(end_s)[0]
            if minute == min(first + length, minutes) and part in site.down and first <= minute:
                site.start(part)
                has_messages &= part is not Part.GATEWAY
        if has_messages:
            site.work(end_s, end_s + _HALF_S)
        work_s = work_s or site.clock.now_s() - end_s
        site.clock.skip_to(end_s + _HALF_S)
        if has_messages := Part.BROKER not in site.down:
            site.publish(minute)
            site.work(end_s, end_s + (MINUTE_S if minute < minutes else _PATIENCE_S))
        progress(f"minute {minute} of {minutes}")
    return opens_s


def rows(site: Site, opens_s: int, minutes: int) -> Iterator[Row]:
    """Yield the readings in the node's ledger, from each failure until the next one."""
    minute = f"(start_s + duration_s - {opens_s}) / {MINUTE_S}"
    age = f"{minute} + substr(device, {len(_PREFIX) + 1}) * {_WH_PER_METER} - register_wh"
    counts = f"count(DISTINCT device), count(*) - count(DISTINCT device), sum({age} != 1)"
    found = site.query("chains/valley/ledger.sqlite", f"SELECT {minute}, {counts} FROM readings GROUP BY 1")
    begins = {1: "no failure"} | {
        first: f"{part} lost for {length} min" if length else f"{part} killed"
        for part, first, length in FAILURES
        if first <= minutes
    }
    for (first, name), until in zip(begins.items(), [*begins, minutes + 1][1:], strict=True):
        final, doubled, wrong = (sum(row[n] for row in found if first <= row[0] < until) for n in (1, 2, 3))
        unread = sum(site.unread[opens_s + minute * MINUTE_S] for minute in range(first, until))
        lost = (until - first) * site.meters - unread - final
        yield {"failure": name, "final": final, "unread": unread, "lost": lost, "doubled": doubled, "wrong": wrong}


def main(
    meters: Annotated[int, typer.Option(min=1)] = 10_000,
    minutes: Annotated[int, typer.Option(min=1, max=60)] = 60,
    seed: int = 1,
) -> None:
    """Count the final readings, and measure the CPU time and memory of the processes."""
    with tempfile.TemporaryDirectory() as folder:
        with closing(Site(Path(folder), meters)) as site:
            opens_s = run(site, minutes, Random(seed))
        found, log = list(rows(site, opens_s, minutes)), site.log(Part.GATEWAY)
    columns = [Column("", "failure"), *(Column(key, key, ",.0f") for key in list(found[0])[1:])]
    print_table(f"A gateway with {meters:,} meters", columns, found)
    for part, cpu_s in site.cpu_s.items():
        print(f"{part}: {cpu_s:.0f} s of CPU, {site.peak_mb[part]:.0f} MB of memory")
    sums = {key: sum(map(abs, values(found, key))) for key in ("lost", "doubled", "wrong")}
    sums["refused"] = log.count('"readings refused"') + log.count('"the chain already has a different reading"')
    conclude([Criterion(f"no reading is {key}", not count, f"{count:,.0f}") for key, count in sums.items()])


if __name__ == "__main__":
    typer.run(main)
