"""Emissions that are not in proportion to power count as in PyPSA, and pay the price of CO2."""

import numpy as np
import pandas as pd
import pytest

import gridaccord as ga
from tests.support.diagnostics import raised
from tests.topology.pypsa.support import HOURS, WITHOUT_ADVICE, network_at
from topology.plausibility import copy_warnings
from topology.pypsa.elements import divided

pytestmark = [pytest.mark.slow, WITHOUT_ADVICE, pytest.mark.filterwarnings("ignore::gridaccord.StudyWarning")]


def town(kind, snapshots=HOURS[:2], **attributes):
    """The town takes 10 MW, and clean power costs 100. A MWh of oil emits 0.5 t."""
    network = network_at()
    network.set_snapshots(snapshots)
    network.add("Carrier", "oil", co2_emissions=0.5)
    network.add("Bus", "town")
    network.add("Load", "town", bus="town", p_set=10.0)
    network.add("Generator", "clean", bus="town", p_nom=50, marginal_cost=100)
    network.add(kind, "oil", bus="town", carrier="oil", **attributes)
    return network


def tonnes_and_cost(case, **keys):
    return pytest.approx(ga.Study(case, **keys).simulate().totals[["co2_t", "production_cost"]].tolist(), abs=0.02)


TANK = {"p_nom": 4, "max_hours": 25, "state_of_charge_initial": 100, "efficiency_dispatch": 0.5}
TANK |= {"standing_loss": 0.1, "inflow": 2, "p_min_pu": 0}


@pytest.mark.parametrize("schedule", [{}, {"p_set": 4}])
def test_a_store_emits_by_the_fall_of_its_level(schedule):
    """The level falls to 100 - 8 + 2 = 94, and then to 0.9 * 94 - 8 + 2 = 78.6 MWh."""
    assert tonnes_and_cost(town("StorageUnit", **TANK, **schedule), co2_price=20) == [10.7, 1200 + 20 * 10.7]


def test_a_store_emits_in_a_network_without_times():
    assert tonnes_and_cost(town("Store", ["now"], e_nom=6, e_initial=6)) == [3, 400]


def test_a_piecewise_efficiency_gives_each_piece_its_emission():
    """The first 8 MW emit 1 t per MWh. The next 8 MW raise the fuel from 16 to 64 MW, and so emit 3 t per MWh."""
    network = town("Generator", p_nom=16, marginal_cost=[10, 20], efficiency={0.0: 0.5, 0.5: 0.5, 1.0: 0.25})
    case = ga.Study(network).case
    assert tonnes_and_cost(case) == [2 * 14, 300]
    assert tonnes_and_cost(case, co2_price=28) == [14 + 8, 10 * 10 + 8 * 20 + 2 * 100 + 22 * 28]
    halved = [{"change": "unit", "id": "oil", "max_mw": 8, "marginal_cost": 10}]
    assert tonnes_and_cost(case, co2_price=40, changes=halved) == [8, 8 * 50 + 12 * 100]
    assert "part load" in raised("lost-in-copy", copy_warnings(case))


def test_an_efficiency_of_zero_is_suspect_only_where_a_generator_can_run():
    network = town("Generator", p_nom=16, p_max_pu=[0, 1], efficiency=[0, 0.25])
    network.add("Generator", "wrong", bus="town", carrier="oil", p_nom=1, marginal_cost=200, efficiency=0)
    network.add("Generator", "flare", bus="town", carrier="oil", p_nom=3, p_min_pu=1, sign=0)
    case = ga.Study(network).case
    assert raised("zero-efficiency", case.diagnostics).subjects == ("wrong",)
    assert tonnes_and_cost(case, co2_price=1) == [20 + 3, 1000 + 23]


RISING = {"p_nom": 20, "marginal_cost": 10, "efficiency": {0.0: 0.25, 0.4: 0.25, 1.0: 0.4}}
"""The plant emits 16 t at 8 MW, and 25 t at 20 MW. At 10 MW, it therefore emits 17.5 t."""


@pytest.mark.heavy(keep=["False"])
@pytest.mark.parametrize("is_planned", [False, True])
def test_a_rising_efficiency_pays_for_each_tonne_above_the_minimum(is_planned):
    case = ga.Study(town("Generator", **RISING, p_min_pu=0.4, committable=is_planned), plan="never").case
    keys = {"commitment": is_planned, "strict": True, "accept": ["rare-rule-ignored"]}
    assert tonnes_and_cost(case, co2_price=20, **keys) == [35, 200 + 20 * 35]
    assert tonnes_and_cost(case, co2_price=60, **keys) == ([0, 2000] if is_planned else [35, 200 + 60 * 35])


def test_a_rising_efficiency_without_a_minimum_is_inexact():
    result = ga.Study(town("Generator", **RISING), co2_price=20).simulate()
    assert raised("cost-not-convex", result.diagnostics).subjects == ("oil",)


def test_a_unit_has_its_fixed_emission_only_while_it_runs():
    """The unit runs for an hour, is then out of service, and is finally too dear."""
    series = {"co2_t_per_h:gas": [2, 4, 8], "unit_in_service:gas": [1, 0, 1], "marginal_cost:gas": [20, 20, 200]}
    frames = {
        "buses": pd.DataFrame({"demand_mw": 10}, index=["town"]),
        "units": pd.DataFrame({"bus": "town", "min_mw": 0, "max_mw": 10}, index=["gas", "clean"]),
        "cost_polynomials": pd.DataFrame({"c0": 0, "c1": [20, 100]}, index=["gas", "clean"]),
        "series": pd.DataFrame(series, index=pd.DatetimeIndex(HOURS[:3], tz="UTC")),
    }
    assert tonnes_and_cost(frames, co2_price=30) == [2, 200 + 2 * 30 + 2000]


def test_a_divisor_that_is_zero_or_not_set_gives_nothing():
    assert divided(np.array([6.0]), np.array([2, -3, 0, np.nan])).tolist() == [3, -2, 0, 0]
