"""A market of five resources by the clock, founded from parts as in the founding guide. Use it inside `simulated()`.

Alpha alone validates the hill, which has hydro power and a village. Beta alone validates the city, which has gas, a
centre and a mill. The tie-line is full, so gas gives 60 MW while the regions trade, and 132 MW otherwise.
"""

import asyncio
import json
import re
import time
from contextlib import chdir
from functools import partial
from pathlib import Path

from tests.coordinator.node.consortium_harness import durable_state
from tests.gridaccord.member.gateway.town import write_files
from tests.gridaccord.pilot import succeed
from tests.gridaccord.support import gridaccord
from tests.support.simulation import Program, launch

OWNERS = {"hill": "alpha", "city": "beta"}
_POWER_MW = {
    "load-village.withdrawn": 24,
    "load-centre.withdrawn": 96,
    "load-mill.withdrawn": 36,
    "load-mill.injected": 0,
    "unit-gas.injected": 60,
    "unit-hydro.injected": 96,
}


def _region_files(region, unit, bus, price, demands_mw, **more):
    accounts = [{"owner": OWNERS[region], "asset": "EUR", "balance": "5_000_000 EUR"}]
    tables = {
        "system": "key,value\nbase_mva,100",
        "buses": "id,area,demand_mw\nvillage,hill,{}\ncentre,city,{}".format(*demands_mw),
        "branches": "id,from_bus,to_bus,resistance_pu,reactance_pu,rating_a_mw\nvc,village,centre,0,0.1,72",
        "units": f"id,bus,kind,min_mw,max_mw\n{unit},{bus},{unit},0,240",
        "cost_polynomials": f"unit,c0,c1\n{unit},0,{price}",
    }
    files = {f"{region}/{name}.csv": f"{text}\n" for name, text in tables.items()}
    return files | {f"{region}.yaml": json.dumps({"region": region, "grid": region, "accounts": accounts, **more})}


class TwoTowns:
    """Founds the market, and starts its nodes, gateways and meters."""

    def __init__(self, folder: Path, duration_s: int, hub_seats=("gamma",)):
        self.folder = folder
        self.nodes = {}
        self.gateways = {}
        members = sorted({*OWNERS.values(), *hub_seats})
        with chdir(folder):
            self._found(members, duration_s, hub_seats)
        Program("meters", partial(self._count, duration_s), folder / "meters.log")
        self.start(*members)
        time.sleep(1)
        for file in sorted(folder.glob("*/gateway-*.yaml")):
            text = re.sub(r"FILL_IN: ([a-z.-]+)", rf"csv: {{file: {folder}/\1.csv}}", file.read_text())
            file.write_text(text.replace("offer: FILL_IN", "offer: {fixed_w: -36000000}"))
            self.start_gateway(file)

    def start_gateway(self, file):
        self.gateways[file] = launch(("-m", "gridaccord.cli", "gateway", str(file)), self.folder / f"{file.stem}.log")

    def _found(self, members, duration_s, hub_seats):
        euro = {"assets": [{"name": "EUR", "issuer": "quorum"}]}
        region = {"role": "region", "limits": {"EUR": "1_000_000 EUR"}, **euro}
        times = {"opens": "2025-01-01T00:00:00+00:00", "duration_s": duration_s, "timing": "auto"}
        terms = {
            "name": "union",
            "members": [f"{name}/member.yaml" for name in members],
            "chains": [
                {"name": "hub", "role": "hub", "validators": hub_seats, **euro},
                *({"name": name, "validators": [owner], **region} for name, owner in OWNERS.items()),
            ],
            "intervals": {**times, "owners": OWNERS, "collateral": "100_000 EUR"},
            "day_ahead": {},
        }
        mill = {"name": "load-mill", "bus": "centre", "kind": "load"}
        write_files(self.folder, {"terms.yaml": json.dumps(terms)})
        write_files(self.folder, _region_files("hill", "hydro", "village", 30, (24, 0)))
        write_files(self.folder, _region_files("city", "gas", "centre", 80, (0, 96), resources=[mill]))
        for port, name in enumerate(members, 7131):
            succeed("member", "keys", name, "--address", f"127.0.0.1:{port}")
        for name in members:
            succeed("prepare", name, "terms.yaml", *(f"{one}.yaml" for one, owner in OWNERS.items() if owner == name))
        for name in members:
            succeed("assemble", name, *(f"{member}.part" for member in members))

    async def _count(self, duration_s):
        """Let each register show the nearest end of an interval."""
        first_s = time.time()
        while True:
            hours = round((time.time() - first_s) / duration_s) * duration_s / 3600
            for name, power_mw in _POWER_MW.items():
                (self.folder / f"{name}.csv").write_text(f"register_wh\n{round(5e8 + power_mw * 1e6 * hours)}\n")
            await asyncio.sleep(duration_s / 5)

    def start(self, *names):
        for name in names:
            arguments = ("-m", "gridaccord.cli", "serve", str(self.folder / name))
            self.nodes[name] = launch(arguments, self.folder / f"{name}.log")

    def stop(self, *names):
        for name in names:
            self.nodes[name].terminate()
            assert self.nodes.pop(name).wait() == 0

    def state(self, chain):
        """Return the last state of a chain on the city's node."""
        return durable_state(self.folder / "beta" / "chains" / chain / "ledger.sqlite")

    def alerts(self, name):
        texts = gridaccord("status", self.folder / name, "--json").json["alerts"]
        return [text for text in texts if "disk has" not in text]

    def gas_mw(self):
        return int((self.folder / "unit-gas.control.csv").read_text().split()[-1].split(",")[1]) / 1e6
