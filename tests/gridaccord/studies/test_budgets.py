"""Studies keep limits on CO2 and energy, and the costs of stores. Each value is worked out by hand.

Coal costs 20 per MWh and emits 1 t in the north. Gas costs 60 and emits 0.4 t in the south, which needs 300 MW.
"""

from dataclasses import replace

import numpy as np
import pandas as pd
import pytest

import gridaccord as ga
from gridaccord.simulation import budget_horizon
from tests.support.diagnostics import codes_of, raised
from tests.topology.pypsa.support import network_at
from tests.topology.test_case_archive import restored
from topology.pypsa.reading import case_of_network

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore")]
SECOND_TIE = {"add": "line", "id": "new", "like": "tie"}


def two_buses(limit_t=None, days=1, demand_mw=300, **coal):
    network = network_at()
    network.set_snapshots(pd.date_range("2030-01-07", periods=4 * days, freq="6h"))
    network.snapshot_weightings.loc[:, :] = 6.0
    network.add("Carrier", ["coal", "gas"], co2_emissions=[1, 0.4])
    network.add("Bus", ["north", "south"], v_nom=380)
    network.add("Line", "tie", bus0="north", bus1="south", x=10, s_nom=100)
    network.add("Load", "town", bus="south", p_set=demand_mw)
    network.add("Generator", "coal", bus="north", carrier="coal", p_nom=500, marginal_cost=20, **coal)
    network.add("Generator", "gas", bus="south", carrier="gas", p_nom=500, marginal_cost=60)
    if limit_t:
        network.add("GlobalConstraint", "cap", sense="<=", constant=limit_t)
    return network


@pytest.fixture(scope="module")
def capped(tmp_path_factory):
    """Gas alone would emit 2,880 t a day. So the cap lets coal replace 2,880 MWh, and the day costs 316,800."""
    return restored(case_of_network(two_buses(2 * 4608, days=2), "capped"), tmp_path_factory.mktemp("case"))


def kept(result, *names):
    assert "budget-not-kept" not in codes_of(result.diagnostics)
    return pytest.approx([result.totals[name] for name in names], rel=1e-5)


@pytest.mark.heavy
@pytest.mark.parametrize("plan", [False, True])
def test_a_line_is_worth_only_the_coal_that_the_cap_allows(plan, tmp_path):
    two_buses(4608).export_to_csv_folder(tmp_path)
    benefit = ga.Study(tmp_path, changes=[SECOND_TIE], plan=plan, strict=True).benefit(workers=1)
    assert abs(benefit.benefit - 480 * 40) < benefit.benefit_error < 1
    assert "0.00 per t without the project, and 66.67 with it" in benefit.notes[0]


def test_a_limit_on_energy_ends_with_its_unit():
    retired = ga.Study(two_buses(e_sum_min=1000), changes=[{"remove": "unit", "id": "coal"}])
    assert kept(retired.simulate(), "total_cost") == [432_000]


def test_a_quota_outlasts_its_last_unit():
    """Gas must make 6,000 of the 7,200 MWh. Only a unit that is `like` the removed unit counts as gas."""
    network = two_buses()
    network.add(
        "GlobalConstraint", "quota", type="operational_limit", carrier_attribute="gas", sense=">=", constant=6e3
    )
    case = case_of_network(network, "quota")
    retired = {"remove": "unit", "id": "gas"}
    new = {"add": "unit", "id": "new", "bus": "south", "max_mw": 300, "marginal_cost": 50}
    renewed = ga.Study(case, changes=[retired, new | {"like": "gas"}]).simulate()
    assert kept(renewed, "total_cost") == [6000 * 50 + 1200 * 20]
    replaced = ga.Study(case, changes=[retired, new]).simulate()
    assert "uses 0 instead of 6,000" in raised("budget-not-kept", replaced.diagnostics)


@pytest.mark.heavy
def test_a_limit_on_energy_holds_and_a_copy_gets_its_own():
    case = case_of_network(two_buses(e_sum_max=3000), "limited")
    assert ga.Study(case, changes=[SECOND_TIE]).benefit(workers=1).benefit == pytest.approx(600 * 40, abs=1)
    copy = {"add": "unit", "id": "small", "like": "coal", "max_mw": 100}
    assert kept(ga.Study(case, changes=[SECOND_TIE, copy]).simulate(), "total_cost") == [432_000 - 3600 * 40]


@pytest.mark.heavy(keep=["keys2"])
@pytest.mark.parametrize("keys", [{}, {"security": "n-1"}, {"part_days": 1}, {"commitment": True}, {"co2_price": 10}])
def test_prices_have_the_shadow_price_and_costs_do_not(capped, keys):
    result = ga.Study(capped, changes=[SECOND_TIE, SECOND_TIE | {"id": "third"}], **keys).simulate(
        workers=keys.get("part_days")
    )
    tax = keys.get("co2_price", 0)
    wanted = [2 * 316_800 + 9216 * tax, 9216, 40 / 0.6 - tax]
    assert kept(result, "production_cost", "co2_t", "co2_shadow_price") == wanted
    assert result.prices.to_numpy() == pytest.approx(20 + 40 / 0.6, abs=0.002)


def test_a_new_unit_counts_with_its_emissions(capped):
    """Against gas, peat saves 50 for 0.5 t, and so takes all 3,456 t from coal."""
    peat = {"add": "unit", "id": "peat", "bus": "south", "max_mw": 300, "marginal_cost": 10, "co2_t_per_mwh": 0.9}
    assert kept(ga.Study(capped, changes=[peat]).simulate(), "total_cost", "co2_shadow_price") == [518_400, 100]


@pytest.mark.heavy
@pytest.mark.parametrize("part_days", [None, 1])
def test_a_committed_unit_stops_to_keep_the_cap(part_days):
    """Coal may make 5,760 MWh at 150 to 200 MW, so it runs in five of eight steps. Each hour of these costs 100."""
    network = two_buses(9216, days=2, committable=True, p_min_pu=0.3, stand_by_cost=100)
    result = ga.Study(network, changes=[SECOND_TIE], commitment=True, part_days=part_days).simulate(workers=part_days)
    assert kept(result, "total_cost", "co2_t") == [2 * 316_800 + 3000, 9216]


@pytest.mark.heavy
def test_a_commitment_states_the_gap_that_the_cap_leaves():
    """Coal runs in blocks of 600 MWh, and the cap allows 800 MWh. Without a search, the bound counts the rest too."""
    network = two_buses(2880 + 0.6 * 800, committable=True, p_min_pu=0.2)
    searched = ga.Study(network, commitment=True).simulate()
    assert kept(searched, "total_cost") == [432_000 - 600 * 40]
    assert searched.totals["plan_gap_cost"] == pytest.approx(0, abs=0.01)
    result = ga.Study(network, commitment=True, plan_nodes=0).simulate()
    assert kept(result, "total_cost") == [432_000 - 600 * 40]
    assert result.totals["plan_gap_cost"] == pytest.approx(200 * 40, abs=5)
    assert "limits on CO2" in raised("plan-gap", result.diagnostics)


def test_each_investment_period_has_its_cap():
    """The cap of 2040 allows 1,200 MWh of coal in each of its ten years. In 2030, the tie allows 2,400 MWh."""
    network = two_buses()
    network.periods = [2030, 2040]
    network.investment_period_weightings[["objective", "years"]] = [[1.0, 10], [0.5, 10]]
    network.add("GlobalConstraint", "late", sense="<=", constant=10 * 3600, investment_period=2040)
    result = ga.Study(network).simulate()
    assert kept(result, "total_cost") == [336_000 + 0.5 * 384_000]
    assert kept(result, "co2_t", "demand_mwh") == [10 * 4320 + 10 * 3600, 20 * 7200]


@pytest.mark.heavy(keep=["2000"])
@pytest.mark.parametrize("size_t", [np.inf, 2000])
def test_a_store_of_co2_counts_in_the_cap(size_t):
    """The plant saves 50 per MWh for 0.1 t more than gas. So it gets the 300 t that gas leaves, and coal gets none."""
    network = two_buses(2880 + 300)
    network.add("Carrier", "co2", co2_emissions=-1)
    network.add("Bus", ["air", "oil"], carrier=["co2", "oil"])
    network.add("Store", "air", bus="air", carrier="co2", e_nom=size_t, e_min_pu=-1)
    network.add("Generator", "well", bus="oil", p_nom=500, marginal_cost=10)
    network.add("Link", "plant", bus0="oil", bus1="south", bus2="air", efficiency2=0.5, p_nom=200)
    assert kept(ga.Study(network).simulate(), "total_cost", "co2_shadow_price") == [432_000 - 3000 * 50, 500]


def test_demand_is_shed_before_a_cap_is_broken(capped):
    tight = replace(capped, budgets=(capped.budgets[0]._replace(highest=5000),))
    result = ga.Study(tight).simulate()
    assert kept(result, "co2_t", "shed_mwh") == [5000, 760 / 0.4]
    causes = [text.partition("Cause: ")[2] for text in result.warnings if "Cause: " in text]
    assert causes
    assert all(cause.startswith("a limit on the CO2 or energy of") and ";" not in cause for cause in causes), causes


def test_another_cap_makes_another_study(capped):
    tight = replace(capped, budgets=(capped.budgets[0]._replace(highest=5000),))
    assert ga.Study(tight).scenario.config_hash != ga.Study(capped).scenario.config_hash


def test_a_sample_of_the_intervals_plans_a_large_study(capped, monkeypatch):
    monkeypatch.setattr(budget_horizon, "EXACT_COLUMNS", 10)
    assert kept(ga.Study(capped, changes=[SECOND_TIE]).simulate(), "total_cost") == [2 * 316_800]


def test_a_market_without_an_allotment_says_so(capped):
    shorter = ga.Study(capped, changes=[SECOND_TIE], intervals=4)
    assert "whole period" in raised("budget-not-kept", shorter.simulate().diagnostics)


def test_a_day_ahead_market_keeps_the_limit_with_a_committed_unit(capped):
    committed = ga.Study(capped, changes=[SECOND_TIE, {"change": "unit", "id": "coal", "min_mw": 50}], day_ahead=True)
    assert kept(committed.simulate(), "total_cost") == [2 * 316_800]


@pytest.mark.heavy(keep=["None"])
@pytest.mark.parametrize("part_days", [None, 1])
def test_both_stages_keep_a_cap_at_the_same_price(capped, part_days):
    study = ga.Study(capped, changes=[SECOND_TIE], day_ahead=True, real_time_minutes=180, part_days=part_days)
    result = study.simulate(workers=part_days)
    assert kept(result, "production_cost", "planned_cost", "co2_shadow_price") == [633_600, 633_600, 40 / 0.6]
    for prices in (result.day_ahead_prices, result.prices):
        assert prices.to_numpy() == pytest.approx(20 + 40 / 0.6, abs=0.002)


@pytest.mark.heavy
def test_a_store_pays_for_discharging_in_studies_and_runs(tmp_path):
    network = two_buses(demand_mw=[50, 50, 150, 150])
    network.add("StorageUnit", "old", bus="south", p_nom=20, max_hours=4, marginal_cost=25)
    case = case_of_network(network, "store")
    benefit = ga.Study(case, changes=[{"add": "store", "id": "new", "like": "old"}]).benefit(workers=1)
    assert benefit.benefit == pytest.approx(80 * (40 - 25), abs=0.1)
    for keys in ({"commitment": True}, {"day_ahead": True, "real_time_minutes": 180}):
        assert kept(ga.Study(case, **keys).simulate(), "production_cost") == [72_000 - 1200]
    run = ga.Study(case).run(output=tmp_path / "run", in_process=True)
    assert run.totals["production_cost_eur"] == pytest.approx(72_000 - 1200, abs=0.1)


def test_a_stock_of_fuel_is_the_only_cost_and_loses_nothing_at_first():
    """The 1,800 MWh of the cheap stock just cover the first step."""
    network = two_buses()
    network.remove("Generator", ["coal", "gas"])
    stocks = {"e_nom": 9000, "e_initial": [1800, 5400], "standing_loss": [0.1, 0], "marginal_cost": [10, 50]}
    network.add("Store", ["cheap", "dear"], bus="south", **stocks)
    assert kept(ga.Study(network).simulate(), "production_cost") == [1800 * 10 + 5400 * 50]
