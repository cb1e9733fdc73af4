"""A simulation has the offers of a run, the prices of the coupling and of PyPSA, and the totals of a sweep."""

from dataclasses import replace

import numpy as np
import pandas as pd
import pytest

import gridaccord as ga
from gridaccord.planning.market import market_of
from gridaccord.simulation.setting import Setting
from gridaccord.studies.sweep.columns import row_of
from gridaccord.studies.sweep.combinations import Study
from gridaccord.studies.sweep.market_day import run_day
from tests.gridaccord.simulation.support import TIMES, Markup, frames
from tests.gridaccord.test_commitment import COST, case_folder
from topology.grid import CostRow
from topology.pypsa.reading import pypsa_library

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")]
BATTERY = ga.Battery(name="hill", bus="101", power_mw=50, energy_mwh=200)


def varying(**series):
    tables = frames()
    tables["series"] = tables["series"].assign(**{key.replace("__", ":"): values for key, values in series.items()})
    return tables


def quadratic():
    case = ga.Study(frames()).case
    return replace(case, costs=(CostRow("wind", (5.0, 10.0, 0.1)), *case.costs[1:]))


COUPLING = Study(foresight=False, count_rounds=True)
STUDIES = {
    "rts": lambda: ga.example("rts", hours=8, stores=[BATTERY], devices={"flexible_share": 0.1}),
    "carriers": lambda: ga.example("carriers", hours=3),
    "community": lambda: ga.example("community", hours=8),
    "flexibility": lambda: ga.example("flexibility", hours=6),
    "strategies": lambda: ga.example("strategies"),
    "costs": lambda: ga.Study(varying(marginal_cost__gas=[5, 80], must_take__gas=[0, 7], available__wind=[30, 200])),
    "outages": lambda: ga.Study(varying(unit_in_service__gas=[1, 0], rating__ab=[35, 45])),
    "secure": lambda: ga.example("five_buses", hours=2, security="n-1"),
    "lossy": lambda: ga.example("five_buses", hours=2, losses=True),
    "quadratic": lambda: ga.Study(quadratic()),
}


@pytest.mark.parametrize("name", STUDIES)
def test_offers_and_forecasts_are_those_of_a_run(name):
    study = STUDIES[name]()
    plans = market_of(study.scenario, study.case, on_chains=False).plans.values()
    tables = Setting(study.scenario, study.case, is_steered=True).tables
    assert tables.outlook.targets() == {store.name: list(store.targets) for plan in plans for store in plan.stores}
    for number in range(len(tables.market.intervals)):
        own = [curves[number] for curves in tables.curves.values()]
        found = tables.book(number, own, [len(curve.steps) for curve in own]).curves()
        wanted = {one.name: one.curves[number] for plan in plans for one in plan.resources}
        assert dict(zip(tables.names, found, strict=False)) == wanted


@pytest.mark.heavy(keep=["carriers"])
@pytest.mark.parametrize("name", STUDIES)
def test_prices_are_those_of_the_coupling_and_totals_those_of_a_sweep(name):
    study = STUDIES[name]()
    direct, row = study.simulate(), row_of(run_day(study.scenario, COUPLING, study.case))
    coupled = study.simulate(coupled=True)
    # With losses, the two ways end at different points within the tolerance of the loss factors.
    assert np.allclose(direct.lmp, coupled.lmp, rtol=1e-4 if study.scenario.losses else 0, atol=1e-5)
    wanted = [row[key] for key in ("production_cost", "flexed_cost", "shed_mwh", "profit")]
    # Two examples have equal offers of different kinds. Only the coupling picks the same ones as a sweep.
    for result in (coupled,) if name in ("strategies", "community") else (coupled, direct):
        totals = result.totals[["production_cost", "flexed_cost", "shed_mwh", "unit_profits"]].tolist()
        assert totals == pytest.approx(wanted, rel=1e-5, abs=0.01)


@pytest.mark.heavy(keep=["True"])
@pytest.mark.parametrize("has_store", [False, True])
def test_committed_units_have_the_costs_and_side_payments_of_a_sweep(has_store, tmp_path):
    store = {"stores.csv": "id,bus,max_mwh,charge_mw,discharge_mw\nlake,east-bus,20,10,10\n"}
    study = ga.Study(case_folder(tmp_path, store if has_store else {}), commitment=True)
    row = row_of(run_day(study.scenario, Study(foresight=False), study.case))
    totals = study.simulate().totals[["production_cost", "extra_payments", "unit_profits"]].tolist()
    assert totals == pytest.approx([row["production_cost"], row["side_payments"], row["profit"]], abs=0.01)
    assert has_store or totals[0] == pytest.approx(COST)
    assert study.simulate(pricing="pay-as-bid").profits["gas"].sum() == pytest.approx(0, abs=0.01)


@pytest.mark.heavy(keep=["1"])
@pytest.mark.parametrize("seed", range(4))
def test_the_price_rule_of_chains_decides_between_equally_good_prices(seed):
    study = ga.Study(frames((50.0, 150.0)), seed=seed)
    assert study.simulate().prices.equals(study.simulate(coupled=True).prices)


def test_prices_stay_right_while_the_solver_drops_and_adds_limits():
    tables, hours = frames(), 330
    demand_mw = np.where(np.arange(hours) % 250 < 5, 90.0, 40.0)
    tables["series"] = pd.DataFrame({"demand:b": demand_mw}, pd.date_range(TIMES[0], periods=hours, freq="h"))
    assert np.allclose(ga.Study(tables).simulate().prices["b"], np.where(demand_mw > 50, 40, 10))


@pytest.mark.heavy
def test_a_pypsa_network_has_the_prices_and_flows_of_pypsa():
    network = pypsa_library("test").Network()
    network.set_snapshots(pd.date_range("2030-01-01", periods=3, freq="h"))
    network.add("Bus", ["a", "b", "c"], v_nom=380)
    network.add("Line", ["ab", "bc", "ca"], bus0=[*"abc"], bus1=[*"bca"], x=[10, 20, 15], s_nom=[60, 200, 200])
    network.add("Generator", ["coal", "gas"], bus=["a", "c"], p_nom=300, marginal_cost=[20, 55])
    network.add("Load", "town", bus="b", p_set=[50, 85, 95])
    result = ga.Study(network).simulate()
    network.optimize(include_objective_constant=False)
    assert result.prices.to_numpy().max() > 55
    assert np.allclose(result.prices, network.buses_t.marginal_price[result.prices.columns])
    assert np.allclose(result.flows, network.lines_t.p0[result.flows.columns], atol=1e-4)


def test_strategies_see_the_profits_of_the_result_and_the_given_object_stays_as_it_was():
    given = Markup()
    result = ga.Study(frames()).simulate({"wind": given, "gas": given})
    assert given.results == []
    for unit, copy in result.strategies.items():
        assert [one.profit for one in copy.results] == pytest.approx(result.profits[unit].tolist())
    assert result.profits["gas"].tolist() == pytest.approx([0, 200])
