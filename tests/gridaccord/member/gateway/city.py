"""A market as in the founding guide, inside `simulated()`: four members on the hub, and regions of one validator.

The hill (alpha) has hydro power at 30. The city (beta) takes 132 MW: 72 over its full tie-line, and 60 from gas at 80.
"""

import asyncio
import json
import re
import shutil
import time
from pathlib import Path

from tests.gridaccord.member.gateway.town import write_files
from tests.gridaccord.pilot import succeed
from tests.gridaccord.support import gridaccord
from tests.support.simulation import START_S, Program, launch

STEP_S = 60
OPENS_S = START_S + STEP_S
MEMBERS = {"alpha": ["hill.yaml"], "beta": ["city.yaml"], "gamma": [], "delta": []}
GATEWAYS = {"hill": "alpha/gateway-hill.yaml", "city": "beta/gateway-city.yaml"}
_PACE = "pace: {delay_ms: 2000, heartbeat_ms: 5000}"
_CHAIN = "assets: [{name: EUR, issuer: quorum}], " + _PACE
_TERMS = f"""name: union
members: [{", ".join(f"{name}/member.yaml" for name in MEMBERS)}]
chains:
  - {{name: hub, role: hub, {_CHAIN}}}
  - {{name: hill, role: region, validators: [alpha], limits: {{EUR: 1_000_000 EUR}}, {_CHAIN}}}
  - {{name: city, role: region, validators: [beta], limits: {{EUR: 1_000_000 EUR}}, {_CHAIN}}}
intervals:
  opens: 2025-01-01T00:01:00+00:00
  duration_s: {STEP_S}
  timing: auto
  owners: {{hill: alpha, city: beta}}
  collateral: 100_000 EUR
"""


def _write_region(region, owner, unit, bus, price, demands_mw):
    grid = {
        "system.csv": "key,value\nbase_mva,100\n",
        "buses.csv": "id,area,demand_mw\nvillage,hill,{}\ncentre,city,{}\n".format(*demands_mw),
        "branches.csv": "id,from_bus,to_bus,resistance_pu,reactance_pu,rating_a_mw\nvc,village,centre,0,0.1,72\n",
        "units.csv": f"id,bus,kind,min_mw,max_mw\n{unit},{bus},{unit},0,240\n",
        "cost_polynomials.csv": f"unit,c0,c1\n{unit},0,{price}\n",
    }
    write_files(Path(region), grid)
    account = {"owner": owner, "asset": "EUR", "balance": "5_000_000 EUR"}
    Path(f"{region}.yaml").write_text(json.dumps({"region": region, "grid": region, "accounts": [account]}))


def write_regions():
    _write_region("hill", "alpha", "hydro", "village", 30, (24, 0))
    _write_region("city", "beta", "gas", "centre", 80, (0, 132))


def give_own_folder(folder, nodes):
    """Copy only what the city's gateway needs on another machine."""
    shutil.copytree("beta/gateway-key", folder / "gateway-key")
    for file in (Path("beta/node.yaml"), *Path("beta").glob("chains/*/genesis.json")):
        (folder / file.relative_to("beta")).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(file, folder / file.relative_to("beta"))
    listed = f"nodes: {json.dumps(nodes)}\n" if nodes else ""
    (folder / "gateway-city.yaml").write_text(Path(GATEWAYS["city"]).read_text() + listed)


def sleep_until(interval, second):
    wait_s = OPENS_S + interval * STEP_S + second - time.time()
    assert wait_s >= 0
    time.sleep(wait_s)


def gas_mw():
    """Return all set points of the gas plant since the market opened."""
    rows = (line.split(",") for line in Path("unit-gas.control.csv").read_text().split()[1:])
    return [round(int(power_w) / 1e6) for time_s, power_w in rows if int(time_s) >= OPENS_S]


def alerts(member):
    return [text for text in re.findall("ALERT: (.*)", gridaccord("status", member).out) if "the disk has" not in text]


async def _count_energy():
    """Shortly before the end of each interval, let the registers show that end."""
    registers_wh = {}
    while True:
        await asyncio.sleep(STEP_S - (time.time() + 2) % STEP_S)
        gas = (gas_mw() or [0])[-1]
        powers_mw = {"load-village.withdrawn": 24, "load-centre.withdrawn": 132}
        for name, power_mw in (powers_mw | {"unit-gas.injected": gas, "unit-hydro.injected": 156 - gas}).items():
            registers_wh[name] = registers_wh.get(name, 10**8) + power_mw * 10**6 * STEP_S // 3600
            Path(f"{name}.csv").write_text(f"register_wh\n{registers_wh[name]}\n")
        await asyncio.sleep(1)


class City:
    """Founds the market in the current folder, and starts its nodes and gateways."""

    def __init__(self, chain_keys=_PACE):
        write_regions()
        Path("terms.yaml").write_text(_TERMS.replace(_PACE, chain_keys))
        for port, name in enumerate(MEMBERS, 7131):
            succeed("member", "keys", name, "--address", f"127.0.0.1:{port}")
        for name, regions in MEMBERS.items():
            succeed("prepare", name, "terms.yaml", *regions)
        for name in MEMBERS:
            succeed("assemble", name, *(f"{member}.part" for member in MEMBERS))
        for file in map(Path, GATEWAYS.values()):
            file.write_text(re.sub("FILL_IN: ([a-z.-]+)", r"csv: {file: ../\1.csv}", file.read_text()))
        self.programs = {}
        Program("meters", _count_energy, Path("meters.log"))
        self.start(*MEMBERS)
        time.sleep(7)
        self.start(*GATEWAYS)

    def start(self, *names):
        for name in names:
            command = ("gateway", GATEWAYS[name]) if name in GATEWAYS else ("serve", name)
            self.programs[name] = launch(["-m", "gridaccord.cli", *command], Path(f"{name}.log"))

    def end(self, name, number):
        self.programs[name].send_signal(number)
        assert self.programs[name].wait() == 0
