"""Each pair of PyPSA's attributes gives PyPSA's cost within a day. Each pair has an island in a shared network."""

import pandas as pd
import pytest

import gridaccord as ga
from topology.pypsa.reading import pypsa_library

pytestmark = [pytest.mark.filterwarnings("ignore"), pytest.mark.slow]
DEMAND_MW = [135, 60, 170, 70, 50, 180]
USUAL = {
    "coal": {"p_nom": 100, "marginal_cost": 20},
    "gas": {"p_nom": 60, "marginal_cost": 45, "committable": True, "p_min_pu": 0.2, "up_time_before": 0},
    "oil": {"p_nom": 200, "marginal_cost": 90},
    "battery": {"p_nom": 30, "max_hours": 1.5},
}
ATTRIBUTES = {
    "start": ("gas", {"start_up_cost": 1400}),
    "stop": ("gas", {"shut_down_cost": 200}),
    "stand-by": ("gas", {"stand_by_cost": 150}),
    "up time": ("gas", {"min_up_time": 2}),
    "down time": ("gas", {"min_down_time": 3, "down_time_before": 3}),
    "start ramp": ("gas", {"ramp_limit_start_up": 0.4}),
    "stop ramp": ("gas", {"ramp_limit_shut_down": 0.45}),
    "minimum": ("gas", {"p_min_pu": 0.7}),
    "ramp up": ("coal", {"ramp_limit_up": 0.15}),
    "ramp down": ("coal", {"ramp_limit_down": 0.14}),
    "most energy": ("coal", {"e_sum_max": 490}),
    "least energy": ("oil", {"e_sum_min": 55}),
    "wear": ("battery", {"marginal_cost": 7}),
    "holding": ("battery", {"marginal_cost_storage": 1.5}),
    "inflow": ("battery", {"inflow": [0, 0, 0, 90, 20, 0], "spill_cost": 2}),
    "standing loss": ("battery", {"standing_loss": [0.01, 0.02, 0.1, 0.03, 0.01, 0.2]}),
    "charging": ("battery", {"efficiency_store": [1, 0.8, 1, 1, 1, 1]}),
    "discharging": ("battery", {"efficiency_dispatch": [1, 1, 0.9, 1, 1, 0.7]}),
    "power": ("battery", {"p_max_pu": [1, 1, 0.4, 1, 1, 0.6]}),
    "first energy": ("battery", {"state_of_charge_initial": 17}),
    "cycle": ("battery", {"cyclic_state_of_charge": True}),
    "tank": ("tank", {"e_nom": 12, "e_min_pu": [0, 0, 0.5, 0, 0, 0], "e_max_pu": [1, 1, 1, 1, 0.4, 1]}),
}
COMPONENTS = {"battery": "StorageUnit", "tank": "Store"}


def islands(attributes_of_islands):
    network = pypsa_library("test").Network()
    network.set_snapshots(pd.date_range("2030-01-01", periods=len(DEMAND_MW), freq="h"))
    for number, attributes in enumerate(attributes_of_islands):
        bus = f"island{number}"
        network.add("Bus", bus)
        network.add("Load", bus, bus=bus, p_set=DEMAND_MW)
        elements = dict(USUAL)
        for element, values in map(ATTRIBUTES.get, attributes):
            elements[element] = elements.get(element, {}) | values
        for element, values in elements.items():
            network.add(COMPONENTS.get(element, "Generator"), f"{bus}_{element}", bus=bus, **values)
    return network


def own_cost(network, key):
    totals = ga.Study(network, **{key: True}, plan_gap=0, plan_nodes=10_000).simulate().totals
    assert totals["shed_mwh"] == 0
    return totals["production_cost"]


def pypsas_cost(network):
    solved = network.copy()
    solved.optimize(solver_options={"mip_rel_gap": 0, "threads": 1, "output_flag": False}, io_api="direct")
    return solved.objective


@pytest.mark.heavy(keep=["most energy"])
@pytest.mark.parametrize("first", [*ATTRIBUTES][:-1])
def test_each_pair_gives_pypsas_cost(first):
    later = [*ATTRIBUTES][[*ATTRIBUTES].index(first) + 1 :]
    network = islands((first, second) for second in later)
    costs = [own_cost(network, key) for key in ("commitment", "day_ahead")]
    assert costs == pytest.approx([pypsas_cost(network)] * 2, abs=0.5)


@pytest.mark.heavy
def test_each_attribute_binds():
    usual = own_cost(islands([()]), "commitment")
    assert [name for name in ATTRIBUTES if abs(own_cost(islands([(name,)]), "commitment") - usual) < 5] == []
