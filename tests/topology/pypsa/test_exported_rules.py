"""Rules for which PyPSA has no attribute hold in its plain optimization, and again when the export is read back."""

from dataclasses import replace
from math import degrees

import pytest

import gridaccord as ga
from tests.topology.pypsa.support import HOURS, WITHOUT_ADVICE, cost_of, network_at, optimum
from tests.topology.pypsa.test_writing import rows
from topology.grid import Branch, Bus, Case, Converter, CostRow, Grid, Interface, Output, Ratings, Resource, StoreRow
from topology.pypsa.reading import case_of_network
from topology.pypsa.writing import write_pypsa

pytestmark = [pytest.mark.slow, WITHOUT_ADVICE]


def angle_deg(flow_mw):
    return degrees(flow_mw / 1000)


# Each island has a free line and a limited line, both with 1,000 MW/rad. The numbers are the transfers in two hours.
ISLANDS = {
    "1": ({"ratings": Ratings(100), "reverse": Ratings(30)}, [200, -40]),
    "one way": ({"ratings": Ratings(10), "reverse": Ratings()}, [20, -300]),
    "angle": ({"angle_min_deg": angle_deg(-25)}, [300, -50]),
    "shift": ({"shift_deg": angle_deg(10), "angle_min_deg": angle_deg(-40), "angle_max_deg": angle_deg(40)}, [70, -90]),
    "range": (
        {"shift_min_deg": angle_deg(-15), "angle_min_deg": angle_deg(-20), "angle_max_deg": angle_deg(50)},
        [115, -40],
    ),
    "sum": ({}, [120, -16]),
}
INTERFACES = (
    Interface("west", (("sum", 1.0), ("sum free", 0.5)), None, 90),
    Interface("east", (("sum", -1.0),), -99, 8),
)


@pytest.mark.heavy
def test_each_direction_and_each_interface_keeps_its_limit(tmp_path):
    """Energy is free in the north first, and then in the south. The other end needs 300 MW, and pays 1 per MWh."""
    buses = tuple(Bus(f"{name} {end}", 300) for name in ISLANDS for end in "ns")
    units = tuple(Resource(bus.id, bus.id, 0, 900) for bus in buses)
    branches = []
    series = {("reverse_rating", "1"): [30, 20]}
    for name, (limits, _) in ISLANDS.items():
        free = Branch(f"{name} free", f"{name} n", f"{name} s", 0, 0.1)
        branches += [replace(free, id=name, **limits), free]
        series |= {("marginal_cost", f"{name} n"): [0, 1], ("marginal_cost", f"{name} s"): [1, 0]}
    grid = Grid("islands", 100, buses, tuple(branches), units, convention="matpower", interfaces=INTERFACES)
    case = Case(grid, series=rows({" ".join(key): values for key, values in series.items()}))
    assert write_pypsa(case, tmp_path / "folder") == ()
    network = network_at(tmp_path / "folder")
    back = case_of_network(network, "back")
    assert [bus.id for bus in back.grid.buses] == [bus.id for bus in buses]
    assert (back.grid.interfaces, back.grid.links) == (INTERFACES, ())
    assert not any("auxiliary" in warning for warning in back.warnings)
    optimum(network)
    for power_mw in (network.generators_t.p, *(ga.Study(form).simulate().dispatch for form in (case, back))):
        for name, (_, transfer_mw) in ISLANDS.items():
            assert list(power_mw[f"{name} n"] - 300) == pytest.approx(transfer_mw, abs=1e-3), name


@pytest.mark.heavy
@pytest.mark.filterwarnings("ignore:.*stored-value-estimate")
def test_a_store_keeps_its_lowest_level_and_its_costs(tmp_path):
    """The lake keeps half of 20 MWh, and gains 2 + 0.8 * 10. Half of 20 MWh is left again, and 2 MWh flow in.

    Down to 4 MWh, it gives 0.9 * 8 MWh. In the last hour, it must rise from 2 to 8 MWh, and so buys 5 MWh.
    """
    grid = Grid("town", 100, (Bus("town", 50),), (), (Resource("gas", "town", 0, 100),))
    lake = StoreRow("lake", "town", 40, 10, 30, 0.8, 0.9, 0.5, initial_mwh=20, inflow_mw=2)
    series = {"marginal_cost gas": [10, 100, 20], "min_mwh lake": [4, 4, 8], "charge_per_mwh lake": [1, 1, 2]}
    series |= {"discharge_per_mwh lake": [5] * 3, "spill_per_mwh lake": [3] * 3}
    case = Case(grid, series=rows(series), stores=(lake,))
    assert write_pypsa(case, tmp_path / "case.nc") == ()
    network = network_at(tmp_path / "case.nc")
    expected = 60 * 10 + (50 - 7.2) * 100 + 55 * 20 + 10 * 1 + 7.2 * 5 + 5 * 2
    costs = [ga.Study(form).simulate().totals["production_cost"] for form in (case, network)]
    assert [*costs, optimum(network)] == pytest.approx([expected] * 3, abs=0.05)


def test_the_emissions_of_a_converter_count_in_a_cap(tmp_path):
    """The boiler would burn 50 MWh an hour. A cap of 14 t leaves 10 MWh for the second hour, which give 8 of 40."""
    buses = (Bus("grid"), Bus("heat", 40, carrier="heat"))
    boiler = Resource("boiler", "boiler", 0, 100)
    units = (Resource("fuel", "grid", 0, 100), Resource("wood", "heat", 0, 100, "heat"), boiler)
    grid = Grid("town", 100, buses, (), units, converters=(Converter("boiler", "grid", (Output("heat", 0.8),)),))
    case = Case(grid, (CostRow("fuel", (0, 10)), CostRow("wood", (0, 50))), rows({"co2_t_per_mwh boiler": [0.2, 0.4]}))
    assert write_pypsa(case, tmp_path / "case.nc") == ()
    network = network_at(tmp_path / "case.nc")
    assert case_of_network(network, "back").grid.converters == grid.converters
    network.add("GlobalConstraint", "cap", sense="<=", constant=14)
    result = ga.Study(network).simulate()
    assert list(result.emissions["boiler"]) == pytest.approx([10, 4], abs=0.01)
    costs = [optimum(network), cost_of(case_of_network(network, "back", plan=True)), result.totals["total_cost"]]
    assert costs == pytest.approx([60 * 10 + 32 * 50] * 3, rel=1e-3)


@pytest.mark.heavy
@pytest.mark.filterwarnings("ignore:.*stored-value-estimate")
def test_a_store_of_fuel_emits_and_pays_for_it(tmp_path):
    """The tank covers 30 of 40 MWh, at 0.2 t each. At 100 per t, it only pays to cover the last 10 MWh."""
    network = network_at()
    network.set_snapshots(HOURS)
    network.add("Carrier", "gas", co2_emissions=0.2)
    network.add("Bus", "town")
    network.add("Load", "town", bus="town", p_set=10.0)
    network.add("Generator", "clean", bus="town", p_nom=50, marginal_cost=[15, 16, 17, 90])
    network.add("Bus", "tank", carrier="gas")
    network.add("Link", "engine", bus0="tank", bus1="town", p_nom=20)
    network.add("Store", "tank", bus="tank", e_nom=30, e_initial=30)
    case = case_of_network(network, "fuel")
    assert case.warnings == write_pypsa(case, tmp_path / "case.nc") == ()
    for form, price, co2_t, cost in ((case, 0, 6, 150), (case, 100, 2, 680), (tmp_path / "case.nc", 100, 2, 680)):
        result = ga.Study(form, co2_price=price).simulate()
        found = result.totals["co2_t"], result.emissions.sum().sum(), result.totals["production_cost"]
        assert found == pytest.approx((co2_t, co2_t, cost), abs=0.01)
