"""Each rule of a network that the market leaves out casts doubt, unless it holds anyway."""

from dataclasses import replace

import numpy as np
import pytest

import gridaccord as ga
from gridaccord.scenario.pypsa_plan import KEYS_THAT_KEEP_PLAN, PYPSA_VALUES
from gridaccord.scenario.scenario import MARKET_KEYS
from gridaccord.simulation.setting import Setting
from gridaccord.studies.clearing.study import Settings
from gridaccord_base.verdicts import doubts
from tests.gridaccord.support import gridaccord
from tests.support.diagnostics import codes_of, raised
from tests.topology.pypsa.support import WITHOUT_ADVICE
from tests.topology.pypsa.test_reading import saved
from tests.topology.test_case_archive import restored
from topology.budgets import usage_of_dispatch, without_kept_budgets
from topology.case_files import read_case
from topology.grid import Resource
from topology.plausibility import warnings_with_stores

pytestmark = [pytest.mark.slow, WITHOUT_ADVICE]
GENERATORS = """name,bus,p_nom,marginal_cost,ramp_limit_up,e_sum_max,maintainable,p_nom_extendable,carrier
coal,north,200,20,0.5,100,True,False,
gas,south,200,70,1,inf,False,True,
shed,south,200,9000,,inf,False,False,load
"""
LIMITED = {
    "carriers": "name,co2_emissions\ncoal,0.4\n",
    "generators": "name,bus,p_nom,marginal_cost,carrier,efficiency,e_sum_min\n"
    "coal,north,200,20,coal,0.5,-inf\ngas,south,200,70,,1,10\n",
    "global_constraints": "name,type,carrier_attribute,sense,constant\n"
    "tight,primary_energy,co2_emissions,<=,100\nloose,primary_energy,co2_emissions,<=,330\n"
    "fuel,operational_limit,coal,<=,150\n",
}


@pytest.mark.heavy
def test_each_rule_of_each_element_has_its_code(tmp_path):
    files = {
        "generators": GENERATORS,
        "links": "name,bus0,bus1,p_nom,p_min_pu,efficiency,committable,ramp_limit_up\ndc,north,south,9,-1,0.9,True,1\n",
        "carriers": "name,co2_emissions\noil,0.3\n",
        "storage_units": "name,bus,p_nom,marginal_cost,carrier,efficiency_store\n"
        "tank,south,5,3,oil,1\ngaining,south,5,0,,2\nunbuilt,south,0,0,,1\n",
    }
    diagnostics = read_case(saved(tmp_path, **files), plan="never").diagnostics
    assert "commitment-ignored" not in codes_of(diagnostics), "the ramp of gas cannot bind"
    assert raised("budget-not-kept", diagnostics).subjects == ("coal",)
    assert raised("rare-rule-ignored", diagnostics).subjects == ("coal", "dc")
    assert raised("network-not-expanded", diagnostics).subjects == ("gas",)
    assert raised("shedding-generator", diagnostics).subjects == ("shed",)
    assert raised("link-gains-energy", diagnostics).subjects == ("dc",)
    assert raised("unused-record", diagnostics).subjects == ("unbuilt",)


def test_a_budget_casts_doubt_only_if_it_may_be_broken(tmp_path):
    """Coal emits 0.8 t per MWh, and so at most 320 t in the two hours."""

    def in_doubt(case, **energy_mwh):
        power_mw = {unit: np.full(2, total_mwh / 2) for unit, total_mwh in energy_mwh.items()}
        usages = [usage_of_dispatch(budget, case, power_mw, np.ones(2)) for budget in case.budgets if power_mw]
        return [doubt.subjects[0] for doubt in without_kept_budgets(warnings_with_stores(case, 0), case, usages)]

    case = restored(read_case(saved(tmp_path, **LIMITED)), tmp_path)
    assert "emissions" in raised("budget-not-kept", case.diagnostics).affects
    assert in_doubt(case) == in_doubt(case, coal=180, gas=0) == ["tight", "fuel", "gas"]
    assert in_doubt(case, coal=126, gas=54) == ["tight"]
    assert in_doubt(case, coal=124, gas=56) == []
    units = (*case.grid.resources, Resource("oil", "south", 0, 10, co2_t_per_mwh=1))
    assert "loose" in in_doubt(replace(case, grid=replace(case.grid, resources=units)))
    assert "loose" in in_doubt(replace(case, series=())), "another period says nothing about the budget"


@pytest.fixture(scope="module")
def planned(tmp_path_factory):
    return read_case(saved(tmp_path_factory.mktemp("network"), **LIMITED), plan=True)


def test_a_plan_keeps_the_budgets(planned):
    diagnostics = planned.diagnostics
    assert raised("pypsa-results-used", diagnostics).subjects == ("coal",)
    assert doubts(diagnostics) == []


@pytest.mark.parametrize(
    ("causes", "keys", "options"),
    [
        ("security", {"security": "n-1"}, {}),
        ("devices.flexible_share", {"devices": {"flexible_share": 0.05}}, {}),
        ("pricing", {"pricing": "pay-as-bid"}, {}),
        (
            "changes losses strategies",
            {"losses": True, "changes": [{"remove": "unit", "id": "gas"}]},
            {"strategic": ["coal"]},
        ),
        ("study", {}, {"reshapes": [lambda grid, _: replace(grid, branches=())]}),
    ],
)
def test_a_plan_is_inexact_in_another_market(planned, causes, keys, options):
    study = ga.Study(planned, **keys)
    diagnostics = Setting(study.scenario, study.case, **options).diagnostics
    assert raised("plan-of-other-market", diagnostics).subjects == tuple(causes.split())


def test_a_plan_is_exact_in_the_same_market(planned):
    assert {*KEYS_THAT_KEEP_PLAN, *PYPSA_VALUES} <= set(MARKET_KEYS)
    study = ga.Study(planned, plan=True, seed=3, intervals=1, convention="matpower")
    for scenario in (study.scenario, Settings().scenario("clear")):
        assert doubts(Setting(scenario, planned, reshapes=[lambda grid, _: replace(grid)]).diagnostics) == []


def test_convert_says_what_the_copy_loses(tmp_path):
    ran = gridaccord("convert", saved(tmp_path, **LIMITED), tmp_path / "copy", "--quiet")
    assert "budget-not-kept" in raised("lost-in-copy", ran.err)


@pytest.mark.heavy
def test_a_cost_of_zero_casts_doubt_only_in_a_network_without_costs(tmp_path):
    generators = "name,bus,p_nom,marginal_cost\ncoal,north,200,0\ngas,south,200,{}\n"
    assert doubts(read_case(saved(tmp_path, generators=generators.format(70))).diagnostics) == []
    doubt = raised("unit-without-cost", read_case(saved(tmp_path, generators=generators.format(0))).diagnostics)
    assert doubt.subjects == ("coal", "gas")
