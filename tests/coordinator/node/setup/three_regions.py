"""Four organizations found three regions, each from its own files.

The regions form a ring, and have a link with losses and two interfaces. Every private name has the form
`<thing>-of-<region>`, so that tests can search for it.
"""

import csv
import json
from itertools import pairwise
from pathlib import Path

import yaml

from actors.cluster.machines.ports import free_ports
from coordinator.consensus.signing import Ed25519Scheme
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.machine.genesis import decode_genesis, machine_of
from coordinator.ledger.storage.store import Store
from coordinator.market.fixed_point import PRICE_BITS
from coordinator.node.setup.modules import MODULES
from gridaccord.audit.run_ledgers import read_ledger
from tests.gridaccord.support import gridaccord

OWNERS = {"north": "alpha", "south": "beta", "west": "gamma"}
MEMBERS = (*OWNERS.values(), "delta")
SEATS = {"north": ["alpha"], "south": ["beta"], "west": ["gamma", "delta"]}
BALANCES = {"north": 911_111_111_111, "south": 922_222_222_222, "west": 933_333_333_333, "east": 944_444_444_444}
NEWCOMER = "epsilon"
ALL_OWNERS = OWNERS | {"east": NEWCOMER}
ALL_SEATS = SEATS | {"east": [NEWCOMER, "delta"]}
COSTS = {"north": 20, "south": 35, "west": 60}
DEMAND_MW = {"north": 40, "south": 70, "west": 110}
UNIT_MW = 200
OPENS_S = 1_893_456_000


def with_east(grid):
    """Add a fourth region, with cheap power and tie-lines to two others."""
    grid["buses"] += [{"id": bus, "area": "east", "demand_mw": 10} for bus in ("east-out", "bus-of-east")]
    ends = [("line-of-east", "bus-of-east", "east-out", 300)]
    ends += [(f"east-{far}", "east-out", f"{far}-in", 30) for far in ("south", "west")]
    for name, near, far, rating_mw in ends:
        impedance = {"resistance_pu": 0.01, "reactance_pu": 0.1}
        grid["branches"].append({"id": name, "from_bus": near, "to_bus": far, **impedance, "rating_a_mw": rating_mw})
    grid["units"].append({"id": "plant-of-east", "bus": "bus-of-east", "min_mw": 0, "max_mw": UNIT_MW})
    grid["cost_polynomials"].append({"unit": "plant-of-east", "c0": 0, "c1": 5})
    return grid


def without(grid, region):
    """Return the rows that remain when a region has left."""
    gone = {bus["id"] for bus in grid["buses"] if bus["area"] == region}
    for _ in ("the rows at its buses", "the rows that name these"):
        grid = {name: [one for one in rows if gone.isdisjoint(one.values())] for name, rows in grid.items()}
        known = {one["id"] for name in ("units", "branches") for one in grid[name]}
        gone = {one.get("unit") or one["branch"] for name in ("cost_polynomials", "interfaces") for one in grid[name]}
        gone -= known
    return grid


def whole_grid():
    """Return the rows of the joined grid by file. The reactances make some regions scale their angles when alone."""
    grid = {name: [] for name in ("buses", "branches", "units", "cost_polynomials")}
    for (region, after), reactance_pu in zip(pairwise([*OWNERS, "north"]), (0.2, 0.05, 0.3), strict=True):
        inner = f"bus-of-{region}"
        for bus in (f"{region}-in", f"{region}-out", inner):
            grid["buses"].append({"id": bus, "area": region, "demand_mw": DEMAND_MW[region] * (bus == f"{region}-in")})
        ends = [(f"{end}line-of-{region}", inner, f"{region}-{end}", 300) for end in ("in", "out")]
        for name, near, far, rating_mw in (*ends, (f"{region}-{after}", f"{region}-out", f"{after}-in", 45)):
            impedance = {"resistance_pu": 0.01, "reactance_pu": reactance_pu}
            grid["branches"].append(
                {"id": name, "from_bus": near, "to_bus": far, **impedance, "rating_a_mw": rating_mw}
            )
        grid["units"].append({"id": f"plant-of-{region}", "bus": inner, "min_mw": 0, "max_mw": UNIT_MW})
        grid["cost_polynomials"].append({"unit": f"plant-of-{region}", "c0": 0, "c1": COSTS[region]})
    grid["links"] = [
        {"id": "cable", "from_bus": "south-out", "to_bus": "west-in", "min_mw": -5, "max_mw": 5},
        {"id": "strait", "from_bus": "north-out", "to_bus": "west-in", "min_mw": -10, "max_mw": 10},
    ]
    grid["interfaces"] = [
        {"id": "into-west", "branch": "south-west", "weight": 1, "max_mw": 50},
        {"id": "into-west", "branch": "west-north", "weight": -1, "max_mw": 50},
        {"id": "into-south", "branch": "north-south", "weight": 1, "max_mw": 40},
    ]
    return grid


def own_grid(grid, region):
    """Return the rows that a region knows: its own, and the far buses of its tie-lines and links."""
    own = {bus["id"] for bus in grid["buses"] if bus["area"] == region}
    rows = {
        name: [one for one in grid[name] if own & {one["from_bus"], one["to_bus"]}] for name in ("branches", "links")
    }
    known = {one[end] for joints in rows.values() for one in joints for end in ("from_bus", "to_bus")} | own
    rows["buses"] = [bus if bus["id"] in own else bus | {"demand_mw": 0} for bus in grid["buses"] if bus["id"] in known]
    rows["units"] = [unit for unit in grid["units"] if unit["bus"] in own]
    rows["cost_polynomials"] = [one for one in grid["cost_polynomials"] if one["unit"].endswith(region)]
    branches = {one["id"] for one in rows["branches"]}
    rows["interfaces"] = [one for one in grid["interfaces"] if one["branch"] in branches]
    return json.loads(json.dumps(rows))


def write_grid(folder, grid, base_mva=100):
    folder.mkdir(parents=True, exist_ok=True)
    for name, rows in (grid | {"system": [{"key": "base_mva", "value": base_mva}]}).items():
        with (folder / f"{name}.csv").open("w", newline="") as stream:
            writer = csv.DictWriter(stream, dict.fromkeys(key for row in rows for key in row))
            writer.writeheader()
            writer.writerows(rows)
        if not rows:
            (folder / f"{name}.csv").unlink()


def write_yaml(path, content):
    path.write_text(yaml.safe_dump(content, sort_keys=False))
    return path


def members_with(regions):
    return (*MEMBERS, NEWCOMER) if "east" in regions else MEMBERS


def terms(regions=tuple(OWNERS), **market):
    pace = {"delay_ms": 250, "heartbeat_ms": 500}
    common = {"assets": [{"name": "EUR", "issuer": "quorum"}], "pace": pace, "epoch_length": 20}
    chains = [
        {"name": name, "role": "region", "validators": ALL_SEATS[name], "limits": {"EUR": 10**12}, **common}
        for name in regions
    ]
    owners = {name: ALL_OWNERS[name] for name in regions}
    times = {"opens": "2030-01-01T00:00:00+00:00", "step_s": 600, "absent_s": 600, "opening_s": 600}
    return {
        "name": "ring",
        "members": [f"{name}/member.yaml" for name in members_with(regions)],
        "chains": [{"name": "hub", "role": "hub", "validators": [*MEMBERS], **common}, *chains],
        "intervals": {**times, "owners": owners, "stepper": dict(owners), "collateral": 10**11, **market},
    }


def books(region):
    return {"accounts": [{"owner": ALL_OWNERS[region], "asset": "EUR", "balance": BALANCES[region]}]}


def write_region(folder, region, grid, **keys):
    """Write a region's grid and its own file."""
    write_grid(folder / region, grid)
    return write_yaml(folder / f"{region}.yaml", {"region": region, "grid": region, **books(region), **keys})


def leaks(files, regions, secrets):
    """Return the private words of these regions that occur in some files, plainly or in hexadecimal."""
    words = [f"-of-{region}".encode() for region in regions] + [str(BALANCES[region]).encode() for region in regions]
    words += [secrets[region] for region in regions]
    contents = {path: path.read_bytes() for path in files if path.is_file()}
    return [
        (path, word) for path, data in contents.items() for word in words if word in data or word.hex().encode() in data
    ]


class Founding:
    """The files of all members in one folder."""

    def __init__(self, folder: Path, grid=None, **market):
        self.folder = folder
        self.grid = grid or whole_grid()
        self.regions = [*dict.fromkeys(bus["area"] for bus in self.grid["buses"])]
        self.members = members_with(self.regions)
        self.terms = write_yaml(folder / "terms.yaml", terms(self.regions, **market))
        self.parts = [folder / f"{name}.part" for name in self.members]
        for name, port in zip(self.members, free_ports(len(self.members)), strict=True):
            if not (folder / name).exists():
                assert gridaccord("member", "keys", folder / name, "--address", f"127.0.0.1:{port}").code == 0
        for region in self.regions:
            write_region(folder, region, own_grid(self.grid, region))

    def prepare(self, name, *options):
        regions = [self.folder / f"{region}.yaml" for region in self.regions if ALL_OWNERS[region] == name]
        part = self.folder / f"{name}.part"
        return gridaccord("prepare", self.folder / name, self.terms, *regions, "-o", part, *options)

    def prepare_all(self):
        for name in self.members:
            ran = self.prepare(name)
            assert ran.code == 0, ran.err
        return self

    def assemble(self, name, *parts):
        return gridaccord("assemble", self.folder / name, *(parts or self.parts), "--json")

    def fingerprint(self, name, *parts):
        ran = self.assemble(name, *parts)
        assert ran.code == 0, ran.err
        return json.loads(ran.out)["fingerprint"]

    def amend(self, name, *options):
        return gridaccord("amend", self.folder / name, *self.parts, *options)

    def secrets(self):
        return {
            one: (self.folder / ALL_OWNERS[one] / f"chains/{one}/region.secret").read_bytes() for one in self.regions
        }

    def offers(self, region, hour):
        """Return the content of a region's offers: its plant at cost, and its loads."""
        (cost,) = (one["c1"] for one in self.grid["cost_polynomials"] if one["unit"].endswith(region))
        plant = {"resource": f"unit-plant-of-{region}", "fixed_w": 0, "steps": [[UNIT_MW * 10**6, cost * 10**6]]}
        loads = [
            {"resource": f"load-{bus['id']}", "fixed_w": -bus["demand_mw"] * 10**6, "steps": []}
            for bus in self.grid["buses"]
            if bus["area"] == region and bus["demand_mw"]
        ]
        return json.dumps(interval(hour) | {"offers": [plant, *loads]})

    def joined_prices(self):
        """Return the price of each resource with power, from one clearing of the whole grid."""
        write_grid(self.folder / "joined", self.grid)
        ran = gridaccord("clear", self.folder / "joined", "--regions", "1", "--prices", "--json")
        at_bus = {row["bus"]: row["lmp"] for row in ran.json["prices"]}
        units = {f"unit-{one['id']}": at_bus[one["bus"]] for one in self.grid["units"]}
        return units | {f"load-{bus['id']}": at_bus[bus["id"]] for bus in self.grid["buses"] if bus["demand_mw"]}


def interval(hour):
    return {"start_s": OPENS_S + 3600 * hour, "duration_s": 3600}


def prices_in(ledger, hour):
    """Return the price of each resource in a region's ledger. The result is empty until the hour has a schedule."""
    positions = RegionIntervals.of(read_ledger(ledger)).positions(Interval(**interval(hour)))
    return {name: one.price / (10**6 << PRICE_BITS) for name, one in positions.items()}


def start_ledgers(home):
    """Give a node the ledgers that it has after its first start."""
    for path in home.glob("chains/*/genesis.json"):
        genesis = decode_genesis(path.read_bytes())
        Store.create(path.with_name("ledger.sqlite"), genesis, machine_of(genesis, MODULES, Ed25519Scheme())).close()
