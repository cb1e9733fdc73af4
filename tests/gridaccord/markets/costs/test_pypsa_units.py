"""The usual generators of PyPSA's networks give their right values without editing."""

import pytest

import gridaccord as ga
from tests.gridaccord.markets.support.pypsa_networks import cost_and_shed, town, with_dam, with_double_line
from tests.support.diagnostics import raised

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore")]


def test_wind_at_a_token_cost_is_curtailed():
    network = town()
    wind = {"carrier": "onwind", "p_nom": 300, "p_max_pu": [1, 0.9, 0.8, 0.7], "marginal_cost": 0.015}
    network.add("Generator", "wind", bus="town", **wind)
    assert ga.Study(network).simulate().totals["curtailed_mwh"] == pytest.approx(620)


@pytest.mark.heavy
@pytest.mark.parametrize("plan", [False, True])
def test_a_network_that_is_not_solved_keeps_its_capacities(plan):
    network = with_dam(with_double_line(town()), [0, 0, 20, 20])
    network.add("Generator", "wind", bus="town", p_nom=0, capital_cost=1)
    network.generators["p_nom_extendable"] = True
    network.lines["s_nom_extendable"] = True
    study = ga.Study(network, plan=plan)
    assert cost_and_shed(study) == (160 * 10 + 200 * 50, 0)
    assert (
        sum(text.startswith("5 extendable elements keep their existing capacity") for text in study.case.warnings) == 1
    )
    assert network.generators["p_nom_extendable"].all()


@pytest.mark.parametrize(
    "shedding",
    [{"carrier": "load", "p_nom": 1e5, "marginal_cost": 1e4}, {"carrier": "load", "sign": 1e-3, "p_nom": 1e9}],
)
def test_a_generator_for_load_shedding_is_no_supply(shedding):
    network = town()
    network.add("Generator", "gas", bus="town", p_nom=60, marginal_cost=50)
    network.add("Generator", "town load", bus="town", **shedding)
    result = ga.Study(network).adequacy(2, workers=1)
    assert (result.lole_h, result.eens_mwh) == (4, 160)
    assert raised("shedding-units", result.diagnostics).subjects == ("town load",)
