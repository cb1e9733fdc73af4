"""Only the elements with a rare rule follow PyPSA's plan, and no rule that holds casts doubt.

A plant of 60 MW at 20 meets prices of 50, 5, 90 and 15. It saves 1,800 in the first hour, and 4,200 in the third.
"""

import pandas as pd
import pytest

import gridaccord as ga
from gridaccord.studies.adequacy.inputs import inputs_of
from gridaccord_base.verdicts import doubts
from tests.gridaccord.support import gridaccord
from tests.support.diagnostics import codes_of, raised
from tests.topology.pypsa.islands import network_of
from tests.topology.pypsa.support import WITHOUT_ADVICE, network_at, optimum
from topology.csv_folder import write_csv_folder
from topology.pypsa.edits import has_edited_budgets, has_edited_costs
from topology.pypsa.elements import Elements
from topology.pypsa.snapshots import Snapshots
from topology.pypsa.stores import Stores

pytestmark = [pytest.mark.slow, WITHOUT_ADVICE, pytest.mark.filterwarnings("ignore::gridaccord.StudyWarning")]
FREE_COST = 16_000 - 1_800 - 4_200


def plant(**attributes):
    network = network_of([{f"generators.{name}": value for name, value in attributes.items()}])
    network.remove("Line", network.lines.index)
    return network


def cost_and_doubts(source, **keys):
    result = ga.Study(source, **keys).simulate()
    return round(result.totals["total_cost"]), codes_of(doubts(result.diagnostics))


@pytest.mark.heavy
def test_maintenance_follows_a_plan_that_may_not_suit_a_variant():
    """The cheapest two hours in a row are the first. A plant of half the size saves half as much in the third."""
    network = plant(maintainable=True, maintenance_duration=2)
    study = ga.Study(network)
    assert study.case.planned_by_pypsa == ("0/generators",)
    assert not network.is_solved, "the caller's network stays as it is"
    assert cost_and_doubts(study.case) == (FREE_COST + 1_800, [])
    halved = [{"change": "unit", "id": "0/generators", "max_mw": 30}]
    with pytest.raises(ga.StrictError, match=r"no right result.*plan-of-other-market"):
        cost_and_doubts(study.case, changes=halved)
    accepted = cost_and_doubts(study.case, changes=halved, accept="plan-of-other-market")
    assert accepted == (16_000 - 2_100, ["plan-of-other-market"])
    assert "adequacy" in raised("plan-of-other-market", inputs_of(study.scenario, study.case).warnings).subjects
    assert cost_and_doubts(network, plan="never") == (FREE_COST, ["rare-rule-ignored"])


def test_a_network_that_pypsa_cannot_solve_has_a_result_only_without_its_rules():
    network = plant(maintainable=True, maintenance_duration=3, maintenance_events=2)
    with pytest.raises(ga.GridAccordError, match=r"PyPSA finds no plan.*`plan: never`"):
        ga.Study(network)
    assert cost_and_doubts(network, plan="never") == (FREE_COST, ["rare-rule-ignored"])


def test_a_start_counts_once_in_weighted_snapshots():
    network = plant(committable=True, p_min_pu=0.5, start_up_cost=100)
    network.snapshot_weightings["objective"] = 3.0
    assert cost_and_doubts(network, commitment=True, plan_gap=0) == (3 * FREE_COST + 100, [])


@pytest.mark.heavy(keep=["attributes1-expected1", "attributes2-expected2"])
@pytest.mark.parametrize(
    ("attributes", "expected"),
    [
        ({"ramp_limit_up": 0.5, "p_max_pu": 0.5}, []),
        ({"ramp_limit_up": 0.4, "p_max_pu": 0.5}, ["commitment-ignored"]),
        ({"committable": True, "p_min_pu": 0.5}, []),
        ({"committable": True, "p_min_pu": [0, 0, 0.9, 0], "p_nom": 200}, ["commitment-ignored"]),
        ({"committable": True, "p_min_pu": 0.5, "min_down_time": 2}, ["commitment-ignored"]),
        ({"committable": True, "p_min_pu": 0.5, "start_up_cost": 1}, ["commitment-ignored"]),
    ],
)
def test_an_ignored_rule_casts_doubt_only_if_the_dispatch_breaks_it(attributes, expected):
    assert cost_and_doubts(plant(**attributes), commitment=False, strict=not expected)[1] == expected


@pytest.mark.slow
def test_a_study_pays_for_a_start_by_default():
    assert cost_and_doubts(plant(committable=True, p_min_pu=0.5, start_up_cost=100)) == (FREE_COST + 100, [])


def town(demand_mw, hours=1, **coal):
    """Coal costs 20 and emits 1 t per MWh, and gas costs 60."""
    network = network_at()
    network.set_snapshots(pd.date_range("2031-05-05", periods=len(demand_mw), freq=f"{hours}h"))
    network.snapshot_weightings.loc[:, :] = float(hours)
    network.add("Carrier", "coal", co2_emissions=1)
    network.add("Bus", "town")
    network.add("Load", "town", bus="town", p_set=demand_mw)
    network.add("Generator", "coal", bus="town", carrier="coal", p_nom=100, marginal_cost=20, **coal)
    network.add("Generator", "gas", bus="town", p_nom=100, marginal_cost=60)
    return network


@pytest.mark.heavy(keep=["50-expected0"])
@pytest.mark.parametrize(("third_day_mw", "expected"), [(50, []), (60, ["commitment-ignored"])])
def test_a_ramp_is_judged_across_the_seams_of_parts(third_day_mw, expected):
    network = town([10, 20, 30, 40, third_day_mw, 60], hours=12, ramp_limit_up=0.1, p_init=10)
    result = ga.Study(network, part_days=1, commitment=False, strict=not expected).simulate(workers=1)
    assert codes_of(doubts(result.diagnostics)) == expected


@pytest.mark.heavy
def test_maintenance_is_planned_again_after_a_cost_is_edited():
    """Coal rests while demand is low. Once it is dearer than gas in the second hour, it rests then."""
    network = town([10, 50], maintainable=True, maintenance_duration=1)
    optimum(network)
    assert "the saved results" in raised("pypsa-results-used", ga.Study(network, plan=True).case.diagnostics)
    assert "PyPSA's optimization" in raised("pypsa-results-used", ga.Study(network).case.diagnostics)
    network.generators_t.marginal_cost["coal"] = [20.0, 70.0]
    assert cost_and_doubts(network) == cost_and_doubts(network, plan=True) == (10 * 20 + 50 * 60, [])


@pytest.mark.heavy
def test_a_whole_plan_is_made_again_after_a_budget_is_edited():
    network = town([10, 50])
    network.add("GlobalConstraint", "cap", sense="<=", constant=40)
    optimum(network)
    for limit_t, limit_mwh, is_edited in ((40, 40, False), (40, 39, True), (41, 99, True), (30, 99, True)):
        network.global_constraints.loc["cap", "constant"] = limit_t
        network.generators.loc["coal", "e_sum_max"] = limit_mwh
        assert has_edited_budgets(Elements("town", network), Snapshots(network)) == is_edited
    assert cost_and_doubts(network, plan=True) == (30 * 20 + 30 * 60, [])


@pytest.mark.heavy
def test_the_cost_of_a_forced_withdrawal_belongs_to_its_unit(tmp_path):
    """The export earns 5 per MWh, which is less than coal costs. So it takes only the 10 MW that it must."""
    network = town([10, 50])
    network.add("Generator", "export", bus="town", p_nom=20, p_min_pu=-1, p_max_pu=-0.5, marginal_cost=5)
    network.add("GlobalConstraint", "cap", sense="<=", constant=70)
    study = ga.Study(network)
    assert study.simulate().costs.sum().to_dict() == pytest.approx({"coal": 1400, "gas": 600, "export": -100}, abs=0.01)
    assert cost_and_doubts(study.case, changes=[{"remove": "unit", "id": "export"}]) == (1200, [])
    write_csv_folder(study.case, tmp_path / "copy")
    assert cost_and_doubts(tmp_path / "copy") == (80 * 20 - 100, []), "a copy has no cap"
    run = ga.Study(study.case, accept="budget-not-kept").run(output=tmp_path / "run", in_process=True)
    assert run.totals["production_cost_eur"] == pytest.approx(80 * 20 - 100)
    assert "uses 80 instead of 70" in raised("budget-not-kept", run.diagnostics), "chains plan no budgets"


def test_commitment_is_a_rare_rule_in_steps_of_a_day():
    network = plant(committable=True, p_min_pu=0.5)
    assert raised("commitment-ignored", ga.Study(network).case.diagnostics).subjects == ("0/generators",)
    network.set_snapshots(pd.date_range("2031-05-05", periods=4, freq="D"))
    assert raised("rare-rule-ignored", ga.Study(network, plan="never").case.diagnostics).subjects == ("0/generators",)


@pytest.mark.heavy
def test_a_unit_whose_daily_rules_never_bind_answers_a_change():
    """Coal has room in its ramp and above its minimum. Cheap peat rises by its whole ramp, from 0 to 5 and 10 MW."""
    network = town([45, 80], hours=24, ramp_limit_up=0.5, committable=True, p_min_pu=0.2)
    case = ga.Study(network).case
    wind = {"add": "unit", "id": "wind", "bus": "town", "max_mw": 10, "marginal_cost": 0}
    assert cost_and_doubts(case, changes=[wind]) == (24 * 20 * (35 + 70), [])
    assert set(cost_and_doubts(case, changes=[wind | {"max_mw": 30}], commitment=False)[1]) == {"commitment-ignored"}
    network.add("Generator", "peat", bus="town", p_nom=50, marginal_cost=10, ramp_limit_up=0.1, p_init=0)
    assert ga.Study(network).case.planned_by_pypsa == ("peat",)


def ramping_under_a_cap(hours):
    """Coal saves 10 and 40 in turn, so it runs at 30 and 50 MW. One more tonne raises both powers, and saves 25."""
    network = town([100] * 4, hours, ramp_limit_up=0.2, ramp_limit_down=0.2)
    network.generators_t.marginal_cost["gas"] = [30.0, 60.0, 30.0, 60.0]
    network.add("GlobalConstraint", "cap", sense="<=", constant=160 * hours)
    return ga.Study(network, commitment=True, strict=True).simulate().totals


@pytest.mark.heavy
def test_a_cap_has_the_price_of_the_intervals_that_a_ramp_joins():
    totals = ramping_under_a_cap(hours=1)[["total_cost", "co2_shadow_price"]]
    assert totals.tolist() == pytest.approx([18_000 - 60 * 10 - 100 * 40, 25], rel=1e-5)


def test_a_cap_has_its_true_price_if_a_ramp_joins_two_days():
    totals = ramping_under_a_cap(hours=12)[["total_cost", "co2_shadow_price"]]
    assert totals.tolist() == pytest.approx([12 * (18_000 - 60 * 10 - 100 * 40), 25], rel=1e-5)


@pytest.mark.heavy
def test_a_whole_plan_is_made_again_after_a_cost_is_edited():
    """The battery turns 20 MWh of coal into 10 MWh. This pays against gas at 60, but not against gas at 30."""
    network = town([10, 150])
    network.add("StorageUnit", "battery", bus="town", p_nom=20, efficiency_store=0.5)
    optimum(network)
    network._objective = 100 * 20 + 40 * 60  # A rolling horizon saves only the cost of its last part.
    assert "the saved results" in raised("pypsa-results-used", ga.Study(network, plan=True).case.diagnostics)
    network.generators.loc["gas", "marginal_cost"] = 30
    assert cost_and_doubts(network, plan=True) == (110 * 20 + 50 * 30, [])


@pytest.mark.heavy
def test_by_default_an_edit_that_the_saved_results_hide_changes_the_plan(tmp_path):
    """The battery turns 20 MWh of coal into 10 MWh, and saves 200. At 30 per MWh, it stayed idle."""
    network = town([10, 150])
    network.add("StorageUnit", "battery", bus="town", p_nom=20, efficiency_store=0.5, marginal_cost=30)
    optimum(network)
    network.storage_units.loc["battery", "marginal_cost"] = 0
    network.export_to_netcdf(tmp_path / "town.nc")

    def cost(*options):
        return gridaccord("couple", tmp_path / "town.nc", "--json", *options).json["scenarios"][0]["totals"][
            "total_cost"
        ]

    assert cost() == pytest.approx(130 * 20 + 40 * 60, abs=0.1)
    assert cost("--plan") == pytest.approx(110 * 20 + 50 * 60, abs=0.1)


def test_an_idle_unit_with_a_ramp_shows_its_lowered_cost():
    """At 10 per MWh, peat replaces 5 and 10 MW of coal. Only a saved plan can be out of date."""
    network = town([10, 50])
    network.add("Generator", "peat", bus="town", p_nom=50, marginal_cost=30, ramp_limit_up=0.1, p_init=0)
    optimum(network)
    saved = ga.Study(network, plan=True, strict=True).simulate()
    assert raised("saved-plan-unchecked", saved.diagnostics).subjects == ("peat",)
    network.generators.loc["peat", "marginal_cost"] = 10
    edited = ga.Study(network, plan=True).simulate()
    assert edited.totals["total_cost"] == pytest.approx(15 * 10 + 45 * 20, abs=0.01)
    assert "saved-plan-unchecked" not in codes_of(edited.diagnostics)


@pytest.mark.heavy
def test_the_saved_objective_or_prices_show_an_edited_cost():
    """The cap gives coal the price of gas, which is 60. Lignite at 30 + 40, oil at 90 and imports at 70 stay idle."""
    network = town([10, 50], hours=2)
    network.add("GlobalConstraint", "cap", sense="<=", constant=40)
    network.add("Generator", ["lignite", "oil"], bus="town", carrier=["coal", ""], p_nom=9, marginal_cost=[30, 90])
    network.add("Generator", "hydro", bus="town", p_nom=5, e_sum_max=8, marginal_cost=5)
    network.add("Bus", "abroad")
    network.add("Load", "abroad", bus="abroad", p_set=1)
    network.add("Generator", "abroad", bus="abroad", p_nom=50, marginal_cost=40)
    network.add("Link", "import", bus0="abroad", bus1="town", p_nom=10, marginal_cost=30)
    optimum(network)

    def is_edited(name, cost):
        table = network.links if name == "import" else network.generators
        saved_cost = table.loc[name, "marginal_cost"]
        table.loc[name, "marginal_cost"] = cost
        elements = Elements("town", network)
        table.loc[name, "marginal_cost"] = saved_cost
        snapshots = Snapshots(network)
        return has_edited_costs(elements, snapshots, Stores(elements, snapshots))

    for name, harmless, harmful in (("lignite", 21, 19), ("oil", 61, 59), ("import", 21, 19), ("hydro", 5, 70)):
        assert (is_edited(name, harmless), is_edited(name, harmful)) == (False, True), name
    network.buses_t.marginal_price.loc[:, :] = 0.0
    assert (is_edited("gas", 60), is_edited("gas", 10)) == (False, True)


@pytest.mark.heavy
def test_stores_that_the_market_cannot_hold_follow_the_plan():
    """Without stores, the town takes 110 MWh of coal and 90 MWh of gas."""
    network = town([10, 190])
    names = ["river", "evaporating", "gaining", "endless"]
    units = {"max_hours": [0, 2, 2, float("inf")], "inflow": [3, -1, 0, 0], "efficiency_store": [1, 1, 2, 1]}
    network.add("StorageUnit", names, bus="town", p_nom=10, **units)
    coal_mwh = 110 - 3 + 10 + 0 + 10  # The third store gains 10 MWh by charging and discharging at once.
    gas_mwh = 90 - 3 - 8 - 10 - 10
    assert cost_and_doubts(network) == (coal_mwh * 20 + gas_mwh * 60, [])
