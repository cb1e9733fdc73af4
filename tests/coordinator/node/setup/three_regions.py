"""Four organizations found three regions, each from its own files.

The regions form a ring, and have a link with losses and two interfaces. Every private name has the form
`<thing>-of-<region>`, so that tests can search for it.
"""

import csv
import json
from pathlib import Path

import yaml

from tests.gridaccord.support import gridaccord

OWNERS = {"north": "alpha", "south": "beta", "west": "gamma"}
MEMBERS = (*OWNERS.values(), "delta")
SEATS = {"north": ["alpha"], "south": ["beta"], "west": ["gamma", "delta"]}
BALANCES = {"north": 911_111_111_111, "south": 922_222_222_222, "west": 933_333_333_333}
COSTS = {"north": 20, "south": 35, "west": 60}
DEMAND_MW = {"north": 40, "south": 70, "west": 110}
UNIT_MW = 200
OPENS_S = 1_893_456_000


def whole_grid():
    """Return the rows of the joined grid by file. The reactances make some regions scale their angles when alone."""
    grid = {name: [] for name in ("buses", "branches", "units", "cost_polynomials")}
    for (region, after), reactance_pu in zip(zip(OWNERS, [*OWNERS][1:] + ["north"]), (0.2, 0.05, 0.3), strict=True):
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


def terms(**market):
    common = {"assets": [{"name": "EUR", "issuer": "quorum"}], "pace": {"delay_ms": 250, "heartbeat_ms": 500}}
    regions = [
        {"name": name, "role": "region", "validators": seats, "limits": {"EUR": 10**12}, **common}
        for name, seats in SEATS.items()
    ]
    times = {"opens": "2030-01-01T00:00:00+00:00", "step_s": 600, "absent_s": 600, "opening_s": 600}
    return {
        "name": "ring",
        "members": [f"{name}/member.yaml" for name in MEMBERS],
        "chains": [{"name": "hub", "role": "hub", **common}, *regions],
        "intervals": {**times, "owners": OWNERS, "stepper": OWNERS, "collateral": 10**11, **market},
    }


def books(region):
    return {"accounts": [{"owner": OWNERS[region], "asset": "EUR", "balance": BALANCES[region]}]}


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
        self.terms = write_yaml(folder / "terms.yaml", terms(**market))
        self.parts = [folder / f"{name}.part" for name in MEMBERS]
        for number, name in enumerate(MEMBERS):
            if not (folder / name).exists():
                assert gridaccord("member", "keys", folder / name, "--address", f"127.0.0.1:{7001 + number}").code == 0
        for region in OWNERS:
            write_region(folder, region, own_grid(self.grid, region))

    def prepare(self, name):
        regions = [self.folder / f"{region}.yaml" for region, owner in OWNERS.items() if owner == name]
        return gridaccord("prepare", self.folder / name, self.terms, *regions, "-o", self.folder / f"{name}.part")

    def prepare_all(self):
        for name in MEMBERS:
            ran = self.prepare(name)
            assert ran.code == 0, ran.err
        return self

    def assemble(self, name, *parts):
        return gridaccord("assemble", self.folder / name, *(parts or self.parts), "--json")

    def fingerprint(self, name, *parts):
        ran = self.assemble(name, *parts)
        assert ran.code == 0, ran.err
        return json.loads(ran.out)["fingerprint"]

    def secrets(self):
        return {
            one: (self.folder / owner / f"chains/{one}/region.secret").read_bytes() for one, owner in OWNERS.items()
        }
