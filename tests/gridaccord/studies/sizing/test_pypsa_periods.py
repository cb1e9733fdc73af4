"""A PyPSA network with investment periods costs what PyPSA finds, or is refused by name."""

import numpy as np
import pytest

import gridaccord as ga
from tests.gridaccord.markets.support.pypsa_networks import town

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore")]
STEPS = 4
YEARS = [2030, 2040, 2045]


def optimized(network):
    options = {"threads": 1, "output_flag": False, "mip_rel_gap": 1e-7}
    _, outcome = network.optimize(
        multi_investment_periods=True, solver_options=options, io_api="direct", include_objective_constant=True
    )
    assert outcome == "optimal"
    return network.objective


def random_network(seed):
    """A growing town whose plants, stores and lines come and go. Each rule is in about half of the networks."""
    draw = np.random.default_rng(seed)
    count = STEPS * len(YEARS)

    def maybe(**attributes):
        return attributes if draw.random() < 0.5 else {}

    def extendable(size, cost):
        keys = {f"{size}_extendable": True, "capital_cost": cost * draw.uniform(0.3, 2)}
        return keys | maybe(**{size: draw.uniform(0, 10)}) | maybe(**{f"{size}_min": draw.uniform(0, 5)})

    network = town(0, STEPS, step_h=2)
    network.investment_periods = YEARS
    network.investment_period_weightings["years"] = [10, 5, 8]
    network.investment_period_weightings["objective"] = [8.5, 3, 3.5]
    network.add("Carrier", ["gas", "AC"], co2_emissions=[0.2, 0])
    growth = maybe(max_growth=40, max_relative_growth=0.5) or maybe(max_growth=50)
    network.add("Carrier", "wind", **growth)
    network.add("Bus", ["coast", "hill"], v_nom=380)
    network.add("Load", "works", bus="town", p_set=draw.uniform(40, 120, count) * np.repeat([1, 1.3, 1.6], STEPS))
    network.add("Generator", "oil", bus="town", p_nom=300, marginal_cost=300)
    network.add("Generator", "coal", bus="hill", p_nom=40, marginal_cost=30, build_year=2000, lifetime=42)
    ramps = maybe(ramp_limit_up=0.1, ramp_limit_down=0.1, up_time_before=0)
    gas = {"carrier": "gas", "efficiency": 0.5, "marginal_cost": 60, **ramps, **maybe(p_nom_mod=20, p_nom_max=200)}
    network.add("Generator", "gas", bus="town", **gas, **extendable("p_nom", 200))
    for year in YEARS:
        life = {"build_year": year - 1, "lifetime": draw.choice([4, 13, 30])}
        wind = {"bus": "coast", "carrier": "wind", "p_max_pu": draw.uniform(0, 1, count)}
        network.add("Generator", f"wind {year}", **wind, **life, **extendable("p_nom", 100))
    for near, far, year in (("coast", "town", 0), ("coast", "hill", 2040), ("hill", "town", 0)):
        line = {"bus0": near, "bus1": far, "x": draw.uniform(5, 20), "length": 10, "carrier": "AC"}
        network.add("Line", near + far, build_year=year, **line, **extendable("s_nom", 30))
    battery = maybe(cyclic_state_of_charge_per_period=True) or {
        "state_of_charge_initial_per_period": True,
        **maybe(cyclic_state_of_charge=True),
    }
    network.add("StorageUnit", "cells", bus="town", max_hours=4, build_year=2035, **battery, **extendable("p_nom", 40))
    # A store that lives in one period carries nothing into the next. It shares its name with a later plant.
    network.add(
        "Store", "wind 2045", bus="coast", build_year=2030, lifetime=5, **maybe(e_cyclic=True), **extendable("e_nom", 9)
    )
    limits = (
        ("primary_energy", "co2_emissions", 300, {"investment_period": 2040}),
        ("operational_limit", "gas", 1500, {"investment_period": 2045}),
        ("tech_capacity_expansion_limit", "wind", 120, maybe(investment_period=2040)),
        ("transmission_volume_expansion_limit", "AC", 900, maybe(investment_period=2030)),
        ("transmission_expansion_cost_limit", "AC", 30000, {}),
    )
    for kind, attribute, constant, period in limits:
        if draw.random() < 0.5:
            keys = {"type": kind, "carrier_attribute": attribute, "sense": "<=", "constant": constant}
            network.add("GlobalConstraint", kind, **keys, **period)
    return network


@pytest.mark.heavy(keep=["8"])
@pytest.mark.sample(1, keep=[1, 8])
@pytest.mark.parametrize("seed", range(12))
def test_the_least_cost_is_that_of_pypsa(seed):
    network = random_network(seed)
    sizing = size(network, sizing_gap=1e-6)
    assert sizing.total_cost == pytest.approx(optimized(network), rel=3e-6)


def test_a_study_of_the_sized_network_costs_what_the_search_has_found():
    sizing = size(random_network(1), sizing_gap=1e-6)
    totals = ga.Study(sizing.scenario).simulate().totals
    assert (totals["total_cost"], totals["shed_mwh"]) == pytest.approx((sizing.operating_cost, 0), rel=1e-5)


def two_plants(**first):
    """100 MW for 4 h in each period. A MW of oil costs 400 in a period, `early` 300 in both, and `late` 50."""
    network = town(100)
    network.investment_periods = [2030, 2040]
    network.investment_period_weightings["objective"] = [1, 2]
    network.investment_period_weightings["years"] = [10, 10]
    network.add("Generator", "oil", bus="town", p_nom=100, marginal_cost=100)
    new = {"bus": "town", "carrier": "new", "p_nom_extendable": True}
    network.add("Generator", "early", **new | {"capital_cost": 300, "build_year": 2030} | first)
    network.add("Generator", "late", **new, capital_cost=50, build_year=2040)
    return network


def size(network, **keys):
    return ga.Study(network, extendable=True, strict=True, **keys).size(workers=1)


def test_foresight_waits_for_the_cheaper_plant():
    sizing = size(two_plants())
    assert sizing.sizes == {"early": 0, "late": 100}
    assert sizing.total_cost == pytest.approx(100 * 400 + 2 * 100 * 50)
    assert sizing.periods[["years", "weight"]].to_numpy().tolist() == [[10, 1], [10, 2]]
    myopic = size(two_plants(), foresight=False)
    assert myopic.sizes == {"early": 100, "late": 0}
    assert myopic.total_cost == pytest.approx(3 * 100 * 300)


def test_a_period_needs_no_candidate():
    assert size(two_plants(active=False)).sizes == {"late": 100}


def test_a_price_of_co2_outlasts_the_last_plant_that_emits():
    network = two_plants(active=False)
    network.add("Carrier", "oil", co2_emissions=0.5)
    network.generators.loc["oil", ["carrier", "build_year", "lifetime"]] = "oil", 2000, 35
    assert size(network, co2_price=20).total_cost == pytest.approx(400 * 110 + 2 * 100 * 50)


def test_a_period_without_foresight_leaves_room_for_later_sizes():
    network = two_plants()
    network.generators.loc["late", "p_nom_min"] = 30
    limit = {"type": "tech_capacity_expansion_limit", "carrier_attribute": "new", "sense": "<=", "constant": 80}
    network.add("GlobalConstraint", "land", **limit)
    assert size(network, foresight=False).sizes == {"early": 50, "late": 30}


def test_growth_builds_on_the_period_before():
    """Each early MW costs 500 more than it saves in 2030, but allows two late ones. All three save 400 twice."""
    network = two_plants()
    network.add("Carrier", "new", max_growth=40, max_relative_growth=2)
    sizing = size(network)
    assert sizing.sizes == pytest.approx({"early": 20, "late": 80})
    assert sizing.total_cost == pytest.approx(optimized(network))


def test_rules_and_alternatives_name_the_elements():
    """With 60 late MW, the other 40 are early, at 900 each. Each that oil replaces costs 300 more."""
    rule = {"name": "site", "sizes": {"late": 1}, "at_most": 60, "years": [2040]}
    sizing = size(two_plants(), rules=[rule], alternatives={"of": ["early"], "within": 0.05})
    assert sizing.sizes == {"early": 40, "late": 60}
    assert sizing.total_cost == pytest.approx(66000)
    assert sizing.alternatives.loc[("early", "least"), "size"] == pytest.approx(40 - 3300 / 300, rel=2e-3)


def test_the_sized_scenario_is_the_whole_network_with_its_retired_plants(tmp_path):
    network = two_plants(lifetime=10, marginal_cost=5)
    network.export_to_netcdf(tmp_path / "plan.nc")
    stored = ga.Study(tmp_path / "plan.nc", extendable=True, strict=True).size(output=tmp_path / "out", workers=1)
    held = size(network)
    assert stored.sizes == held.sizes == held.candidates["size"].to_dict() == {"early": 100, "late": 100}
    assert [file.name for file in (tmp_path / "out").glob("*.yaml")] == ["sized.yaml"]
    for source in (tmp_path / "out" / "sized.yaml", held.scenario):
        assert ga.Study(source).simulate().totals["total_cost"] == pytest.approx(held.operating_cost) == 400 * 5


def evening_peaks():
    """Each period begins with 2 h of darkness and ends with 2 h of sun. Only a cycle can serve its first 20 MWh."""
    network = town(10)
    network.investment_periods = [2030, 2040]
    network.add("Generator", "sun", bus="town", p_nom=20, marginal_cost=5, p_max_pu=[0, 0, 1, 1] * 2)
    cells = {"max_hours": 2, "p_nom_extendable": True, "capital_cost": 7, "cyclic_state_of_charge_per_period": True}
    network.add("StorageUnit", "cells", bus="town", **cells)
    return network


def test_a_study_of_the_sized_network_keeps_the_cycle_of_each_period():
    sizing = size(evening_peaks())
    assert sizing.sizes == {"cells": 10}
    totals = ga.Study(sizing.scenario).simulate().totals
    assert (totals["total_cost"], totals["shed_mwh"]) == pytest.approx((2 * 40 * 5, 0), abs=0.01)


def test_sizes_that_cannot_serve_all_demand_still_get_a_plan():
    totals = ga.Study(evening_peaks(), extendable=True, sizes={"cells": 9}).simulate().totals
    assert totals["shed_mwh"] == pytest.approx(2 * 2, abs=0.01)


def test_only_without_foresight_does_each_period_close_a_long_cycle():
    network = two_plants()
    network.add("Store", "tank", bus="town", e_nom=10, e_cyclic=True)
    with pytest.raises(ga.GridAccordError, match=r"cycle spans several investment periods \(tank\)"):
        size(network)
    assert size(network, foresight=False).total_cost == pytest.approx(3 * 100 * 300)


@pytest.mark.parametrize(
    ("problem", "kind", "attributes"),
    [
        ("carries energy", "Store", {"bus": "town", "e_nom": 10}),
        ("across all investment periods", "GlobalConstraint", {"sense": "<=", "constant": 5}),
        ("e_sum_max across", "Generator", {"bus": "town", "p_nom": 5, "e_sum_max": 5}),
        ("rule of commitment", "Generator", {"bus": "town", "p_nom": 5, "committable": True, "p_min_pu": 0.5}),
    ],
    ids=["store", "co2", "energy", "commitment"],
)
def test_a_rule_is_refused_by_name(problem, kind, attributes):
    network = two_plants()
    network.add(kind, "odd", **attributes)
    with pytest.raises(ga.GridAccordError, match=f"odd.*{problem}"):
        size(network)


def test_keys_that_contradict_the_periods_are_refused():
    network = two_plants()
    with pytest.raises(ga.GridAccordError, match="has its own investment periods"):
        size(network, periods=[{"year": 2030}])
    with pytest.raises(ga.GridAccordError, match="`start` or `intervals`"):
        size(network, intervals=2)
    with pytest.raises(ga.GridAccordError, match="`benefit` cannot follow a search over investment periods"):
        ga.Study(network, extendable=True).benefit(workers=1)
