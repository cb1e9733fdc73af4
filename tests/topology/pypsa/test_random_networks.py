"""200 random networks cost what PyPSA finds for each of them.

PyPSA's time goes into setting a problem up, so it gets several unconnected networks at once. Each network's cost is its
part of PyPSA's own objective. The market clears each network separately. Every second one links its snapshots.
"""

from collections import defaultdict
from dataclasses import replace
from datetime import timedelta
from itertools import accumulate, product
from math import inf, nan
from random import Random

import numpy as np
import pytest

from tests.topology.pypsa.islands import operating_costs
from tests.topology.pypsa.support import HOURS, WITHOUT_ADVICE, cost_of, network_at, optimum
from topology.case_files import read_case
from topology.series import WHOLE_CASE, Series

pytestmark = [pytest.mark.slow, WITHOUT_ADVICE]
BATCHES = ("unsolved", "unequal steps", "numbered with commitment", "periods")
NETWORKS = 50
AT_ONCE = 5
SNAPSHOTS = 4


def elements(random, *, is_linked, is_solved, commits):
    """Yield the kind, name and attributes of each element of a network."""
    draw = random.uniform

    def varying(low, high):
        return [draw(low, high) for _ in range(SNAPSHOTS)]

    def sometimes(value, otherwise):
        return [value if random.random() < 0.3 else otherwise for _ in range(SNAPSHOTS)]

    grid = [f"bus {number}" for number in range(random.randint(3, 6))]

    def anywhere():
        return random.choice(grid)

    for bus in grid:
        yield "Bus", bus, {"carrier": "AC", "v_nom": 220.0, "country": random.choice("ABC"), "x": draw(1e5, 9e5)}
    for bus in ("heat", "gas", "co2", "low voltage"):
        yield "Bus", bus, {"carrier": bus, "v_nom": 1.0, "country": "", "x": 0.0}
    for bus in (*grid, "heat", "low voltage"):
        yield "Load", bus, {"bus": bus, "p_set": varying(25, 70), "sign": -1.0}
        sign, size, cost = random.choice([(1.0, inf, draw(200, 900)), (1e-3, 1e9, draw(5, 15))])
        yield "Generator", f"{bus} shedding", {"bus": bus, "sign": sign, "p_nom": size, "marginal_cost": cost}
        yield "Generator", bus, {"bus": bus, "p_nom": draw(30, 160), "marginal_cost": varying(-5, 120)}
    for near, far in zip(grid, [*grid[1:], grid[0]], strict=True):
        limits = {"s_nom": random.choice([draw(30, 60), draw(30, 60), inf]), "s_max_pu": varying(0.4, 1)}
        yield "Line", near, {"bus0": near, "bus1": far, "x": draw(10, 60), "r": draw(0, 9), **limits}
    yield "Generator", "well", {"bus": "gas", "p_nom": inf, "marginal_cost": varying(10, 30)}
    yield "Carrier", "coal", {}
    shifter = {"x": 0.1, "s_nom": 60.0, "tap_ratio": draw(0.9, 1.1), "phase_shift": varying(-1, 1)}
    cable = {"bus0": grid[0], "bus1": grid[-1], "p_nom": draw(5, 30), "p_min_pu": random.choice([0.0, -1.0])}
    plant = {"bus0": "gas", "bus1": anywhere(), "bus2": "co2", "efficiency": varying(0.4, 0.6), "efficiency2": 0.2}
    unit = {"p_nom": 8.0, "marginal_cost": varying(20, 150)}
    yield "Link", "plant", {"p_nom": draw(20, 90), "p_max_pu": sometimes(0.0, 1.0), **plant}
    yield "Store", "sky", {"bus": "co2", "e_nom": draw(5, 40) if is_linked else inf, "marginal_cost": -draw(0, 80)}
    features = [
        ("Transformer", grid[0], {"bus0": grid[0], "bus1": grid[2], **shifter}),
        ("Line", "new", {"bus0": grid[1], "bus1": grid[2], "x": 30.0, "s_nom": 40.0, "build_year": 2040}),
        ("Load", "roof", {"bus": anywhere(), "p_set": varying(0, 3), "sign": 1.0}),
        ("Generator", "wind", {"bus": anywhere(), "p_nom": 90.0, "p_max_pu": varying(0, 1), "lifetime": 2035.0}),
        ("Generator", "closed", {"bus": anywhere(), "p_nom": 90.0, "active": False}),
        ("Generator", "exchange", {"bus": anywhere(), "p_min_pu": varying(-1, 1), **unit}),
        ("Generator", "export", {"bus": anywhere(), "p_min_pu": -1.0, "p_max_pu": varying(-1, 0), **unit}),
        ("Generator", "scheduled", {"bus": anywhere(), "p_set": sometimes(nan, draw(0, 8)), **unit}),
        ("Generator", "smelter", {"bus": anywhere(), "sign": -1.0, "p_nom": 30.0, "marginal_cost": -draw(20, 90)}),
        ("Link", "cable", {"p_max_pu": sometimes(0.0, 1.0), "p_set": sometimes(0.0, nan), **cable}),
        ("Link", "lossy", {"efficiency": varying(0.9, 1), "marginal_cost": varying(0, 3), **cable}),
        ("Link", "heat", {"bus0": anywhere(), "bus1": "heat", "p_nom": 15.0, "efficiency": varying(2, 4)}),
        ("Link", "feeder", {"bus0": anywhere(), "bus1": "low voltage", "p_nom": 50.0, "p_min_pu": -1.0}),
        ("Link", "boiler", {"bus0": "gas", "bus1": "heat", "bus2": anywhere(), "p_nom": 20.0, "efficiency2": -0.1}),
        ("Process", "engine", {"bus0": "gas", "bus1": anywhere(), "p_nom": 10.0, "rate0": varying(-3, -2)}),
    ]
    if is_linked:
        lake = {"inflow": varying(0, 9), "efficiency_store": 0.8, "standing_loss": 0.01, "spill_cost": 2.0}
        lake |= {"cyclic_state_of_charge": random.random() < 0.5, "marginal_cost": 3.0, "marginal_cost_storage": 0.1}
        coal = {"bus": anywhere(), "p_nom": 60.0, "marginal_cost": varying(10, 70)}
        budget = {"type": "operational_limit", "carrier_attribute": "coal", "sense": "<=", "constant": draw(20, 200)}
        yield "Generator", "coal", {"carrier": "coal", **coal}
        features += [
            ("StorageUnit", "lake", {"bus": anywhere(), "p_nom": 20.0, "max_hours": 3.0, **lake}),
            ("Store", "heat", {"bus": "heat", "e_nom": 50.0, "e_max_pu": varying(0.5, 1), "e_cyclic": True}),
            ("Generator", "slow", {"ramp_limit_up": 0.2, "ramp_limit_down": 0.3, **coal}),
            ("Generator", "biogas", {"e_sum_max": draw(20, 200), **coal}),
            ("GlobalConstraint", "budget", budget),
        ]
        if commits and random.random() < 0.5:
            switching = {
                "start_up_cost": draw(0, 500),
                "shut_down_cost": 40.0,
                "stand_by_cost": 90.0,
                "min_down_time": 2,
            }
            features.append(("Generator", "steam", {"committable": True, "p_min_pu": 0.6, **switching, **coal}))
    if is_solved:
        features.append(
            ("Generator", "built", {"bus": anywhere(), "p_nom_extendable": True, "capital_cost": 99.0, **unit})
        )
    yield from (feature for feature in features if random.random() < 0.7)


def batch(seed, first):
    """Return unconnected networks, from the number `first` on. Elements' names begin with that number and a slash."""
    random, network = Random(f"pypsa batch {seed}"), network_at()
    hours = [random.choice([0.25, 1.0, 3.0]) for _ in range(SNAPSHOTS)]
    unequal = [HOURS[0] + timedelta(hours=start) for start in accumulate([0, *hours[:-1]])]
    network.set_snapshots([HOURS, unequal, range(SNAPSHOTS), HOURS[:2]][BATCHES.index(seed)])
    if len(network.snapshots) < SNAPSHOTS:
        network.periods = [2031, 2040]
        network.investment_period_weightings["objective"] = [1.0, 0.6]
    for column in network.snapshot_weightings:
        network.snapshot_weightings[column] = hours
    alike = defaultdict(dict)
    for number in range(NETWORKS):
        for kind, name, row in elements(
            random, is_linked=number % 2, is_solved=seed != "unsolved", commits="commitment" in seed
        ):
            own = {
                key: f"{number}/{one}" if key.startswith("bus") or one == "coal" else one for key, one in row.items()
            }
            if first <= number < first + AT_ONCE:
                alike[kind, *((key, type(one)) for key, one in own.items())][f"{number}/{name}"] = own
    for (kind, *columns), rows in alike.items():
        values = {key: [row[key] for row in rows.values()] for key, _ in columns}
        network.add(kind, list(rows), **values | {key: np.transpose(values[key]) for key, of in columns if of is list})
    return network


def part(case, number):
    """Return one network of a batch."""

    def is_own(name):
        return name == WHOLE_CASE or name.split("/")[0].split()[-1] == number

    fields = ("buses", "branches", "resources", "links", "converters")
    grid = replace(case.grid, **{f: tuple(one for one in getattr(case.grid, f) if is_own(one.id)) for f in fields})
    columns = {key: values for key, values in case.table.columns.items() if is_own(key[1])}
    return replace(case, grid=grid, series=Series(case.table.times, columns))


@pytest.mark.heavy
@pytest.mark.sample(2, of="start")
@pytest.mark.parametrize("start", [*product(BATCHES, range(0, NETWORKS, AT_ONCE))], ids="{0[0]}-{0[1]}".format)
def test_random_networks_cost_what_pypsa_finds(tmp_path, start):
    seed, first = start
    network = batch(seed, first)
    path = tmp_path / ("networks.nc" if seed in BATCHES[:2] else "networks")
    save = network.export_to_netcdf if path.suffix else network.export_to_csv_folder
    if seed == "unsolved":
        save(path)
    optimum(network)
    if seed != "unsolved":
        save(path)
    expected, case = operating_costs(network), read_case(path, plan=True)
    assert len(expected) == AT_ONCE
    assert any("the saved" in warning for warning in case.warnings) == (seed != "unsolved")
    assert {number: cost_of(part(case, number)) for number in expected} == pytest.approx(dict(expected), rel=1e-6)
