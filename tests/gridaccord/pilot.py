"""A utility's pilot: two regions whose gates close by the clock, with nodes, gateways and a meter."""

import asyncio
import json
import subprocess
import sys
import threading
import time
from datetime import UTC, datetime

from actors.cluster.machines.ports import free_ports
from benchmarks.processes import ROOT, environment
from coordinator.interval.chain.region import RegionIntervals
from gridaccord.audit.run_ledgers import chain_file, read_ledger
from gridaccord.results.region_history import read_region_history
from tests.gridaccord.support import gridaccord
from tests.support.simulation import Program, is_simulated, launch

MEMBERS = ("grid", "works", "office", "rival")
OWNERS = {"east": "grid", "west": "rival"}
YEARS = {"begins": "2020-01-01T00:00:00+00:00", "ends": "2090-01-01T00:00:00+00:00"}
_GRID = {
    "buses": "id,area,demand_mw,base_kv\ne1,east,0,110\ne2,east,1,110\nw1,west,0,110\nw2,west,9,110",
    "branches": "id,from_bus,to_bus,resistance_pu,reactance_pu,rating_a_mw\n"
    "L1,e1,e2,0,0.08,100\nL2,w1,w2,0,0.08,100\nT1,e2,w2,0,0.1,50",
    "units": "id,bus,kind,min_mw,max_mw\nchp,e1,gas,0,90\npeak,w1,oil,0,40\nwind,e1,wind,0,30",
    "system": "key,value\nbase_mva,100",
}


def succeed(*arguments):
    ran = gridaccord(*arguments)
    assert ran.code == 0, ran.out + ran.err
    return ran.out


def selling(power_mw, price):
    return {"offer": {"steps": [{"power_w": power_mw * 10**6, "price_per_mwh": price}]}}


class Pilot:
    """`settings` and `devices` are the contents of the files; change them before `init` and `gateway`."""

    def __init__(self, folder, east_seats, **intervals):
        self.folder, self.processes, self._ended = folder, {}, threading.Event()
        *addresses, self.spare_address = (f"127.0.0.1:{port}" for port in free_ports(len(MEMBERS) + 1))
        self.meter_kw = 3600
        common = {"pace": {"delay_ms": 400, "heartbeat_ms": 500}, "assets": [{"name": "EUR"}], "epoch_length": 20}
        accounts = [{"owner": name, "asset": "EUR", "balance": 10**12} for name in MEMBERS]
        region = {**common, "role": "region", "limits": {"EUR": 10**12}, "accounts": accounts}
        market = {"grid": "case", "opens": YEARS["begins"], "owners": OWNERS, "collateral": 10**10, "opening_s": 4}
        self.settings = {
            "name": "pilot",
            "organizations": [{"name": name, "address": at} for name, at in zip(MEMBERS, addresses, strict=True)],
            "chains": [
                {"name": "hub", "role": "hub", **common},
                {"name": "east", "validators": east_seats, **region},
                {"name": "west", "validators": ["rival"], **region},
            ],
            "intervals": {**market, "billing_delay_s": 4, "step_s": 8, "absent_s": 5, **intervals},
        }
        meters = {"withdrawn": {"csv": {"file": "meter.csv", "unit": "kWh"}}}
        self.devices = {
            "east": {"unit-chp": selling(90, 50), "load-e2": {"offer": {"fixed_w": -3_000_000}, "meters": meters}},
            "west": {"unit-peak": selling(40, 90), "load-w2": {"offer": {"fixed_w": -9_000_000}}},
        }
        (folder / "case").mkdir()
        for name, text in _GRID.items():
            (folder / "case" / f"{name}.csv").write_text(text + "\n")

    def __enter__(self):
        if is_simulated():
            self._join_meter = Program("meter", self._count, self.folder / "meter.log").wait
        else:
            meter = threading.Thread(target=asyncio.run, args=(self._count(),))
            meter.start()
            self._join_meter = meter.join
        return self

    def __exit__(self, *_):
        self._ended.set()
        self._join_meter()
        for process in self.processes.values():
            process.kill()
            process.wait()

    async def _count(self):
        """Write the register of a load that uses `meter_kw`, by default 1 kWh a second."""
        first_s = int(time.time())
        with (self.folder / "meter.csv").open("w", buffering=1) as file:
            file.write("time,total\n")
            while not self._ended.is_set():
                await asyncio.sleep(1.01 - time.time() % 1)
                now_s = int(time.time())
                total_kwh = 1000 + (now_s - first_s) * self.meter_kw / 3600
                file.write(f"{datetime.fromtimestamp(now_s, UTC).isoformat()},{total_kwh:.3f}\n")

    def write(self, name, content):
        (self.folder / name).write_text(json.dumps(content))
        return self.folder / name

    def home(self, name):
        return self.folder / "homes" / name

    def start(self, name, *arguments, source=ROOT):
        """Run a command with the code in `source`, in place of the process with this name."""
        self.stop(name)
        if source == ROOT:
            self.processes[name] = launch(("-m", "gridaccord.cli", *map(str, arguments)), self.folder / f"{name}.log")
            return
        with (self.folder / f"{name}.log").open("a") as log:
            command = [sys.executable, "-m", "actors.cli", *map(str, arguments)]
            self.processes[name] = subprocess.Popen(command, cwd=source, env=environment(), stdout=log, stderr=log)

    def stop(self, name):
        if name in self.processes:
            self.processes[name].terminate()
            self.processes[name].wait(60)
            del self.processes[name]

    def log(self, name):
        return (self.folder / f"{name}.log").read_text()

    def init(self, source=ROOT):
        command = ("init", self.write("pilot.yaml", self.settings), "-o", self.folder / "homes")
        if source == ROOT:
            ran = gridaccord(*command)
            (self.folder / "init.log").write_text(ran.out + ran.err)
            code = ran.code
        else:
            self.start("init", *command, source=source)
            code = self.processes.pop("init").wait(120)
        assert code == 0, self.log("init")

    def serve(self, *names, source=ROOT):
        def votes(name):
            ran = gridaccord("status", self.home(name), "--json")
            return ran.code == 0 and all(one["may_vote"] and one["healthy"] for one in ran.json["chains"])

        for name in names:
            self.start(name, "serve", self.home(name), source=source)
        self.until(lambda: all(map(votes, names)))

    def gateway(self, region, source=ROOT):
        settings = {"home": str(self.home(OWNERS[region])), "chain": region, "devices": self.devices[region]}
        self.start(region, "gateway", self.write(f"{region}.yaml", settings), source=source)

    def ledger(self, chain):
        return self.home(OWNERS.get(chain, "grid")) / "chains" / chain / "ledger.sqlite"

    def view(self, chain):
        return read_ledger(self.ledger(chain))

    def history(self, region):
        return read_region_history(chain_file(self.ledger(region)))

    def bills(self, resource):
        """Return the bills of a resource in the east, by interval."""
        books = RegionIntervals.of(self.view("east"))
        return {at: one for at in books.scheduled() if (one := books.position(at, resource)) and one.version}

    def until(self, find, patience_s=150):
        """Return the first result that is true. Fail if a process ends meanwhile."""
        deadline = time.monotonic() + patience_s
        while not (found := find()):
            for name, process in self.processes.items():
                assert process.poll() is None, self.log(name)[-3000:]
            assert time.monotonic() < deadline, f"see the logs in {self.folder}"
            time.sleep(0.5)
        return found
