"""Default studies of 100 random networks with budgets and stores' rules give PyPSA's cost, benefit and prices."""

from collections import defaultdict
from math import nan
from random import Random

import numpy as np
import pandas as pd
import pytest

import gridaccord as ga
from tests.support.diagnostics import codes_of
from tests.topology.pypsa.support import network_at
from tests.topology.pypsa.test_random_networks import operating_costs

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore")]
COUNT = 8
BUSES = ["a", "b", "c"]
WEIGHTINGS = [(6.0, 6.0, 6.0), (6.0, 1.0, 3.0), (1.0, 6.0, 6.0), (3.0, 3.0, 1.0)]
"""The weightings `objective`, `stores` and `generators`, each for 25 seeds."""


def drawn(seed):
    """Return the elements of a feasible network, and a project as a change and as an element. Even seeds are round."""
    random = Random(f"study {seed}")

    def draw(low, high):
        return round(random.uniform(low, high), 3) if seed % 2 else low + (high - low) * random.randint(0, 4) / 4

    def varying(low, high):
        return [draw(low, high) for _ in range(COUNT)]

    def some(**attributes):
        return {"bus": random.choice(BUSES)} | {
            key: value for key, value in attributes.items() if random.random() < 0.5
        }

    def once(value):
        place = random.randrange(3, COUNT)
        return [value if number == place else nan for number in range(COUNT)]

    elements = []

    def add(kind, name, **attributes):
        elements.append((kind, name, attributes))

    hours = COUNT * WEIGHTINGS[seed // 25][2]
    line = {"x": 20, "s_nom": draw(20, 60)}
    add("Carrier", "coal", co2_emissions=0.35)
    add("Carrier", "gas", co2_emissions=0.2)
    for bus, neighbour in zip(BUSES, "bca", strict=True):
        add("Bus", bus, v_nom=220)
        add("Load", bus, bus=bus, p_set=varying(40, 120))
        add("Generator", bus, bus=bus, p_nom=300, marginal_cost=draw(140, 220))
        add("Line", bus, bus0=bus, bus1=neighbour, **line)
    add("Line", "unbuilt", bus0="a", bus1="c", type="Al/St 240/40 2-bundle 220.0", length=50, num_parallel=0)
    coal = some(efficiency=varying(0.3, 0.5), e_sum_max=hours * draw(40, 120), p_min_pu=0.02)
    add("Generator", "coal", carrier="coal", p_nom=200, marginal_cost=draw(20, 40), **coal)
    add("Generator", "gas", carrier="gas", p_nom=200, marginal_cost=varying(50, 90), **some(efficiency=0.5))
    add("Generator", "wood", carrier="wood", p_nom=20, marginal_cost=draw(60, 160), **some(e_sum_min=hours * 4))
    add("Generator", "wind", p_nom=60, p_max_pu=varying(0, 1), marginal_cost=8, **some())
    add("GlobalConstraint", "cap", carrier_attribute="co2_emissions", sense="<=", constant=hours * draw(20, 100))
    quota = {"sense": random.choice(["<=", ">=", "=="]), "constant": hours * draw(6, 14)}
    add("GlobalConstraint", "quota", type="operational_limit", carrier_attribute="wood", **quota)
    battery = some(marginal_cost=varying(0, 12), cyclic_state_of_charge=True, state_of_charge_set=once(30))
    battery |= some(marginal_cost_storage=0.1, standing_loss=0.01, efficiency_store=0.9)
    add("StorageUnit", "battery", p_nom=15, max_hours=6, **battery)
    lake = some(spill_cost=varying(1, 5), marginal_cost=draw(2, 82), marginal_cost_storage=0.5)
    lake |= some(cyclic_state_of_charge=True, state_of_charge_initial=40, state_of_charge_set=once(15))
    add("StorageUnit", "lake", carrier="water", p_nom=12, p_min_pu=0, max_hours=8, inflow=varying(4, 20), **lake)
    if "state_of_charge_set" not in lake:
        add("GlobalConstraint", "water", type="operational_limit", carrier_attribute="water", sense="<=", constant=0)
    tank = some(marginal_cost=varying(0, 8), e_cyclic=True, e_set=once(12), e_max_pu=varying(0.6, 1))
    add("Store", "tank", e_nom=30, e_min_pu=random.choice([0, -0.5, varying(0, 0.2)]), **tank)
    unit = {"bus": "b", "marginal_cost": draw(10, 50)}
    projects = [
        ({"add": "line", "like": "a"}, "Line", {"bus0": "a", "bus1": "b", **line}),
        ({"add": "store", "like": "battery"}, "StorageUnit", {"p_nom": 15, "max_hours": 6, **battery}),
        (
            {"add": "unit", "max_mw": 50, "co2_t_per_mwh": 0.2, **unit},
            "Generator",
            {"p_nom": 50, "carrier": "gas", **unit},
        ),
    ]
    change, kind, attributes = random.choice(projects)
    return elements, {"id": "new", **change}, (kind, "new", attributes)


def network_of(elements, seed):
    """Add each kind of element at once, because PyPSA takes long for each call."""
    network = network_at()
    network.set_snapshots(pd.date_range("2030-01-01", periods=COUNT, freq="6h") if seed % 5 else range(COUNT))
    network.snapshot_weightings[["objective", "stores", "generators"]] = WEIGHTINGS[seed // 25]
    kinds = defaultdict(dict)
    for kind, name, attributes in elements:
        kinds[kind][name] = attributes
    for kind, rows in kinds.items():
        defaults = network.c[kind].defaults["default"]
        columns = {}
        for key in dict.fromkeys(key for row in rows.values() for key in row):
            cells = [row.get(key, defaults.get(key, 0.0)) for row in rows.values()]
            varies = any(isinstance(cell, list) for cell in cells)
            columns[key] = np.array([np.resize(cell, COUNT) for cell in cells], float).T if varies else cells
        network.add(kind, list(rows), **columns)
    return network


def apart(elements, prefix):
    """Yield elements that share no bus, carrier or emission with those of another prefix."""
    for kind, name, attributes in elements:
        own = {key: prefix + cell if key.startswith(("bus", "carrier")) else cell for key, cell in attributes.items()}
        yield kind, prefix + name, {key.replace("co2", f"{prefix}co2"): cell for key, cell in own.items()}


def solved_by_pypsa(seeds):
    """Return the costs without and with the project, and the prices with it, for seeds of equal weightings."""
    together = []
    for seed in seeds:
        elements, _, project = drawn(seed)
        together += (*apart(elements, f"base{seed}/"), *apart([*elements, project], f"project{seed}/"))
    network = network_of(together, seeds[0])
    assert network.optimize(io_api="direct", solver_options={"threads": 1, "output_flag": False}) == ("ok", "optimal")
    costs = operating_costs(network)
    prices = unique_prices(network)
    buses = {seed: [f"project{seed}/{bus}" for bus in BUSES] for seed in seeds}
    return [(costs[f"base{seed}"], costs[f"project{seed}"], prices[buses[seed]].to_numpy()) for seed in seeds]


def unique_prices(network):
    """Return the prices of a solved network, with NaN for each that jumps if demands move by about a kilowatt."""
    solver = network.model.solver_model
    labels = network.model.constraints["Bus-nodal_balance"].labels.transpose("snapshot", ...).to_pandas()
    rows = pd.Index(network.model.matrices.clabels).get_indexer(labels.to_numpy().ravel()).astype(np.int32)
    demand_mw = np.array(solver.getLp().row_lower_)[rows]
    shifts_mw = np.random.default_rng(0).normal(0, 1e-3, (10, len(rows)))
    duals = []
    for moved_mw in (*(demand_mw + shifts_mw), *(demand_mw - shifts_mw)):
        solver.changeRowsBounds(len(rows), rows, moved_mw, moved_mw)
        solver.run()
        duals.append(np.array(solver.getSolution().row_dual)[rows])
    return network.buses_t.marginal_price[labels.columns].where(np.ptp(duals, axis=0).reshape(labels.shape) < 1e-6)


@pytest.mark.heavy(keep=["30"])
@pytest.mark.sample(1, keep=[30, 33, 92])
@pytest.mark.parametrize("seed", range(100))
def test_cost_benefit_and_prices_equal_those_of_pypsa(seed):
    check(seed, *solved_by_pypsa([seed])[0])


def check(seed, without, with_project, prices):
    elements, change, _ = drawn(seed)
    case = ga.Study(network_of(elements, seed)).case
    assert not case.planned_by_pypsa
    base = ga.Study(case).simulate()
    study = ga.Study(case, changes=[change], part_days=None if seed % 7 else 1)
    project = study.simulate(workers=study.scenario.part_days)
    assert "budget-not-kept" not in codes_of((*base.diagnostics, *project.diagnostics))
    # PyPSA gives no value to the energy that stores have left. A benefit states at least this error for each cost.
    costs = [result.totals["total_cost"] + result.totals["stored_value"] for result in (base, project)]
    assert costs == pytest.approx([without, with_project], rel=1e-6)
    assert np.nanmax(np.abs(project.prices[BUSES].to_numpy() - prices)) < 0.01
