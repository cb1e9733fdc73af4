"""With `extendable`, the least cost is that of `n.optimize()`, or the network is refused by name."""

import numpy as np
import pytest

import gridaccord as ga
from benchmarks.sizing import optimized
from tests.gridaccord.markets.support.pypsa_networks import town
from tests.support.diagnostics import codes_of, raised

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore")]
STEPS = 6


def random_network(seed):
    """A ring with hydrogen. Each rule of an extendable element is in about half of the networks."""
    draw = np.random.default_rng(seed)

    def maybe(**attributes):
        return attributes if draw.random() < 0.5 else {}

    def extendable(size, cost, most=150):
        keys = {f"{size}_extendable": True, "capital_cost": cost * draw.uniform(0.3, 2)}
        keys |= maybe(**{size: draw.uniform(0, 30)}) | maybe(**{f"{size}_min": draw.uniform(0, 15)})
        keys |= maybe(**{f"{size}_max": most}) | maybe(fom_cost=cost / 10)
        return keys | (maybe(**{f"{size}_mod": 20}) if seed % 3 == 0 else {})

    network = town(draw.uniform(40, 120, STEPS), STEPS, step_h=2)
    network.snapshot_weightings[["objective", "generators"]] *= draw.choice([1, 5])
    network.add("Carrier", ["gas", "wind", "AC"], co2_emissions=[0.2, 0, 0])
    network.add("Bus", ["coast", "hill"], v_nom=380)
    network.add("Bus", "tank", carrier="hydrogen")
    network.add("Load", "mill", bus="hill", p_set=20)
    network.add("Generator", "oil", bus="hill", p_nom=300, marginal_cost=300)
    gas = {"carrier": "gas", "efficiency": 0.5, "marginal_cost": 60, **maybe(p_min_pu=0.2)}
    network.add("Generator", "gas", bus="town", **gas, **extendable("p_nom", 200))
    wind_pu = draw.uniform(0, 1, STEPS)
    network.add("Generator", "wind", bus="coast", carrier="wind", p_max_pu=wind_pu, **extendable("p_nom", 150, 400))
    network.add(
        "Generator", "river", bus="town", p_min_pu=wind_pu / 2, p_max_pu=wind_pu / 2, **extendable("p_nom", 150)
    )
    network.add("Generator", "sink", bus="town", p_min_pu=-1, p_max_pu=0, marginal_cost=-2, **extendable("p_nom", 3))
    for near, far in (("coast", "town"), ("coast", "hill"), ("hill", "town")):
        line = {"bus0": near, "bus1": far, "x": draw.uniform(5, 20), "length": 10, "carrier": "AC"}
        network.add("Line", near + far, **line, **maybe(s_max_pu=0.7, num_parallel=2), **extendable("s_nom", 30))
    cable = maybe(p_min_pu=-1) or maybe(efficiency=0.9, marginal_cost=1)
    network.add("Link", "cable", bus0="coast", bus1="town", **cable, **extendable("p_nom", 60))
    network.add("Link", "split", bus0="coast", bus1="tank", efficiency=0.7, **extendable("p_nom", 10))
    network.add(
        "Link", "burn", bus0="tank", bus1="town", efficiency=0.6, **maybe(p_min_pu=0.1), **extendable("p_nom", 9)
    )
    level = maybe(e_cyclic=True) or maybe(e_initial=40)
    level |= maybe(standing_loss=0.01) | maybe(e_max_pu=0.9) | (maybe(e_min_pu=0.1) if "e_cyclic" in level else {})
    network.add("Store", "cavern", bus="tank", **level, **extendable("e_nom", 2, 900))
    battery = maybe(cyclic_state_of_charge=True) or maybe(state_of_charge_initial=30)
    battery |= maybe(inflow=3.0) | maybe(efficiency_store=0.9, marginal_cost=1)
    battery |= maybe(state_of_charge_set=[np.nan] * (STEPS - 2) + [25, np.nan])
    network.add("StorageUnit", "battery", bus="hill", max_hours=4, **battery, **extendable("p_nom", 90))
    limits = (
        ("primary_energy", "co2_emissions", 30 * network.snapshot_weightings["generators"].iloc[0]),
        ("tech_capacity_expansion_limit", "wind", 120),
        ("transmission_volume_expansion_limit", "AC", 1800),
        ("transmission_expansion_cost_limit", "AC", 7000),
    )
    for kind, attribute, constant in limits:
        if draw.random() < 0.5:
            network.add("GlobalConstraint", kind, type=kind, carrier_attribute=attribute, sense="<=", constant=constant)
    return network


@pytest.mark.heavy(keep=["15"])
@pytest.mark.sample(1, keep=[0, 15])
@pytest.mark.parametrize("seed", range(30))
def test_the_least_cost_is_that_of_pypsa(seed):
    network = random_network(seed)
    sizing = ga.Study(network, extendable=True, sizing_gap=1e-6).size()
    assert sizing.total_cost == pytest.approx(optimized(network), rel=3e-6)
    assert sizing.gap <= 1e-6


@pytest.mark.heavy
@pytest.mark.sample(1, keep=[3])
@pytest.mark.parametrize("seed", range(8))
def test_ramps_cost_what_they_cost_in_pypsa(seed):
    """Gas ramps by a share of its chosen size, and oil by a share of its fixed one."""
    network = random_network(seed)
    without = optimized(random_network(seed))
    network.generators.loc["gas", ["ramp_limit_up", "ramp_limit_down"]] = 0.1, 0.05
    network.generators.loc["oil", ["ramp_limit_down", "p_init"]] = 0.1, 50
    sizing = ga.Study(network, extendable=True, sizing_gap=1e-6).size()
    assert sizing.total_cost == pytest.approx(optimized(network), rel=3e-6)
    assert sizing.total_cost > 1.001 * without
    assert "commitment-ignored" not in codes_of(sizing.diagnostics)


@pytest.mark.heavy
def test_fifty_candidates_converge():
    draw = np.random.default_rng(1)
    network = town(0, periods=24)
    buses = [f"bus {number}" for number in range(10)]
    network.add("Bus", buses)
    for bus, neighbour in zip(buses, [*buses[1:], buses[0]], strict=True):
        network.add("Load", bus, bus=bus, p_set=draw.uniform(50, 150, 24))
        for kind, name, cost, attributes in (
            ("Generator", "wind", 400, {"bus": bus, "p_max_pu": draw.uniform(0, 1, 24) ** 2}),
            ("Generator", "base", 900, {"bus": bus, "marginal_cost": 20}),
            ("Generator", "peak", 200, {"bus": bus, "marginal_cost": 120}),
            ("StorageUnit", "battery", 150, {"bus": bus, "max_hours": 4, "cyclic_state_of_charge": True}),
            ("Link", "cable", 60, {"bus0": bus, "bus1": neighbour, "p_min_pu": -1}),
        ):
            cost_per_mw = cost * draw.uniform(0.7, 1.3)
            network.add(kind, f"{name} {bus}", p_nom_extendable=True, capital_cost=cost_per_mw, **attributes)
    sizing = ga.Study(network, extendable=True).size()
    expected = optimized(network)
    assert len(sizing.sizes) == 50
    assert sizing.gap <= 1e-4
    assert sizing.lower_bound - 0.1 <= expected <= sizing.total_cost + 0.1


def with_plant(**attributes):
    network = town([100, 40, 40, 40])
    network.add("Generator", "old", bus="town", p_nom=50, marginal_cost=90)
    keys = {"p_nom_extendable": True, "capital_cost": 100, "marginal_cost": 20} | attributes
    network.add("Generator", "new", bus="town", **keys)
    return network


def test_the_sizes_serve_a_later_study_with_commitment():
    """The old plant covers 50 MW of the peak. Beyond the other 50 MW, a new MW would save only 70."""
    sizing = ga.Study(with_plant(), extendable=True).size()
    assert sizing.sizes == {"new": 50}
    assert sizing.total_cost == pytest.approx(50 * 100 + 170 * 20 + 50 * 90)
    assert ga.Study(sizing.scenario).simulate().totals["total_cost"] == pytest.approx(sizing.operating_cost)
    committed = with_plant(committable=True, p_min_pu=0.5, stand_by_cost=10)
    later = ga.Study(committed, extendable=True, sizes=sizing.sizes, commitment=True).simulate()
    assert later.totals["total_cost"] == pytest.approx(sizing.operating_cost + 4 * 10)


def test_a_later_study_values_lost_load_as_the_search_did():
    """With at most 40 new MW, 10 MW of the peak are shed."""
    network = with_plant(p_nom_max=40)
    sizing = ga.Study(network, extendable=True).size()
    assert sizing.operating_cost == pytest.approx(160 * 20 + 50 * 90 + 10 * 1_000_000)
    later = ga.Study(network, extendable=True, sizes=sizing.sizes).simulate()
    assert later.totals["total_cost"] == pytest.approx(sizing.operating_cost)


def test_without_the_key_nothing_is_built():
    assert ga.Study(with_plant(p_nom=50)).case.expansion is None


def test_a_benefit_compares_with_the_existing_sizes():
    network = with_plant(p_nom=50, capital_cost=25)
    network.add("Bus", "tank", carrier="hydrogen")
    network.add("Load", "works", bus="tank", p_set=5)
    network.add("Generator", "truck", bus="tank", p_nom=5, marginal_cost=100)
    network.add("Link", "split", bus0="town", bus1="tank", efficiency=0.5, p_nom_extendable=True, capital_cost=10)
    result = ga.Study(network, extendable=True).benefit(workers=1)
    assert result.sizing.sizes == {"new": 110, "split": 10}
    assert result.benefit == pytest.approx(50 * 70 + 20 * (100 - 40))
    assert result.assets["energy_mwh"].to_dict() == pytest.approx({"new": 260, "split": 40})


def test_a_file_gives_the_power_of_each_mw(tmp_path):
    def sized(share):
        rows = "".join(f"2030-01-01T0{hour}:00Z,{share}\n" for hour in range(4))
        (tmp_path / "wind.csv").write_text(f"time,wind (MW)\n{rows}")
        entry = {"file": tmp_path / "wind.csv", "element": "available", "id": "new"}
        return ga.Study(with_plant(), extendable=True, series=[entry]).size()

    sizing = sized(0.5)
    assert sizing.sizes == {"new": 100}
    assert ga.Study(sizing.scenario).simulate().totals["total_cost"] == pytest.approx(sizing.operating_cost)
    with pytest.raises(ga.GridAccordError, match="for each MW of its size, but exceeds 2"):
        sized(40)


def test_first_energy_is_free_as_in_pypsa_and_is_reported():
    network = with_plant()
    network.add("StorageUnit", "cells", bus="town", p_nom=10, max_hours=1, state_of_charge_initial=10)
    sizing = ga.Study(network, extendable=True).size()
    assert sizing.total_cost == pytest.approx(optimized(network))
    assert raised("sizes-use-first-energy", sizing.diagnostics).subjects == ("cells",)


def test_a_piecewise_cost_needs_no_capacity():
    network = with_plant(p_nom_max=100)
    network.add("Generator", "closed", bus="town", p_nom=0, marginal_cost={0: 5, 0.5: 5, 1: 9})
    assert ga.Study(network, extendable=True).size().sizes == {"new": 50}


def test_free_capacity_is_only_as_large_as_its_use():
    assert ga.Study(with_plant(capital_cost=0), extendable=True).size().sizes == {"new": 100}


def test_endless_profit_and_a_broken_limit_are_reported():
    network = with_plant()
    network.add("Generator", "export", bus="town", p_nom=np.inf, p_min_pu=-1, p_max_pu=0, marginal_cost=80)
    assert raised("size-without-limit", ga.Study(network, extendable=True).size().diagnostics).subjects == ("new",)
    network = with_plant(p_nom_min=60, p_min_pu=1)
    raised("sizes-break-limit", ga.Study(network, extendable=True).size().diagnostics)


@pytest.mark.heavy(keep=["commitment-attributes0"])
@pytest.mark.parametrize(
    ("rule", "attributes"),
    [
        ("commitment", {"committable": True, "p_min_pu": 0.5}),
        ("ramp limits", {"ramp_limit_up": [0.1, 0.2, 0.1, 0.1]}),
        ("marginal_cost_quadratic", {"marginal_cost_quadratic": 0.1}),
        ("p_set", {"p_set": 5}),
        ("no extendable element", {"p_nom_extendable": False}),
        ("no size of whole modules", {"p_nom_mod": 30, "p_nom_min": 5, "p_nom_max": 20}),
    ],
    ids=lambda value: value if isinstance(value, str) else None,
)
def test_a_rule_is_refused_by_name(rule, attributes):
    with pytest.raises(ga.GridAccordError, match=rule):
        ga.Study(with_plant(**attributes), extendable=True).size()


def test_copies_are_refused_by_name():
    network = with_plant()
    with pytest.raises(ga.GridAccordError, match="unit new is extendable, so no entry can change or copy it"):
        ga.Study(network, extendable=True, changes=[{"add": "unit", "id": "twin", "like": "new"}])


def test_the_ramps_of_a_modular_plant_pass_strict():
    def network():
        return with_plant(p_nom_mod=20, p_nom_max=200, ramp_limit_up=0.1, ramp_limit_down=0.1)

    sizing = ga.Study(network(), extendable=True, strict=True).size()
    assert sizing.total_cost == pytest.approx(optimized(network()))
    assert sizing.total_cost > optimized(with_plant(p_nom_mod=20, p_nom_max=200))


def test_the_refusal_of_commitment_warns_of_sizes_without_it():
    with pytest.raises(ga.GridAccordError, match="without it can cost far more, so let PyPSA choose them"):
        ga.Study(with_plant(committable=True, p_min_pu=0.5), extendable=True)
