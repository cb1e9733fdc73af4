"""Zones, overloads and bids give the prices that follow from a calculation by hand, or from a textbook."""

import numpy as np
import pandas as pd
import pytest

import gridaccord as ga
from gridaccord.api.studies import StudyWarning
from gridaccord.studies.sweep.columns import row_of_totals
from tests.gridaccord.markets.support.textbook_cases import folder_of, market, rows
from tests.gridaccord.simulation.support import Markup, frames
from tests.gridaccord.support import gridaccord

pytestmark = pytest.mark.filterwarnings("error::gridaccord.api.studies.StudyWarning")


@pytest.mark.parametrize("efficiency", [1, 0.9])
def test_a_zone_has_one_price_across_a_link(efficiency):
    link = {"from_bus": "north", "to_bus": "south", "min_mw": -60, "max_mw": 60, "efficiency": efficiency}
    units = {"cheap": ("north", 0, 200, 0, 10), "dear": ("south", 0, 200, 0, 50)}
    study = ga.Study(market({"north": 0, "south": 100}, units, links=pd.DataFrame(link, ["dc"])))
    result = study.simulate(pricing=ga.Zonal({"north": "z", "south": "z"}))
    assert np.allclose(result.prices, 10)
    assert result.redispatch.iloc[0][["cheap", "dear"]].tolist() == pytest.approx(
        [-40, 100 - 60 * efficiency], abs=1e-5
    )
    assert result.totals["extra_payments"] == pytest.approx(60 * 10 + (100 - 60 * efficiency) * 50 - 100 * 10)
    apart = study.simulate(pricing=ga.Zonal({"north": "n", "south": "s"}, tie_share=0))
    assert apart.redispatch["cheap"].tolist() == pytest.approx([60])


ZONE = market(
    {"north": 0, "south": 0},
    {"n1": ("north", 10, 100, 0, 10), "n2": ("north", 10, 150, 0, 20), "s1": ("south", 10, 200, 0, 80)},
    100,
    {"demand:south": [220] * 3},
)


@pytest.mark.slow
@pytest.mark.parametrize("commitment", [False, True])
def test_the_zonal_market_comes_before_redispatch(commitment):
    study = ga.Study(ZONE, commitment=commitment, pricing="zonal")
    result = study.simulate()
    assert np.allclose(result.prices, 20)
    totals = result.totals[["redispatch_mwh", "extra_payments", "consumer_payments"]].tolist()
    assert totals == pytest.approx([720, 21_600, 13_200])
    marked = study.simulate({"n2": Markup(5), "s1": Markup(0)})
    assert np.allclose(marked.prices, 25)
    for unit, strategy in marked.strategies.items():
        assert [one.profit for one in strategy.results] == pytest.approx(marked.profits[unit].tolist(), abs=1e-6)


@pytest.mark.slow
def test_the_zonal_market_keeps_minimums_and_refines_quadratic_costs():
    """At 105 MW the second unit runs at its minimum, and the first sets the price."""
    lower = ZONE | {"series": ZONE["series"].assign(**{"demand:south": 105})}
    assert np.allclose(ga.Study(lower, commitment=True).simulate(pricing="zonal").prices, 10)
    units = {"far": ("north", 0, 900, 0, 10, 0.05), "near": ("south", 0, 900, 0, 80)}
    result = ga.Study(market({"north": 0, "south": 333}, units, 100)).simulate(pricing="zonal")
    assert result.prices.iloc[0].tolist() == pytest.approx([43.3, 43.3], abs=1e-3)


@pytest.mark.slow
def test_results_show_overloads_and_shadow_prices():
    tables = market({"a": 0, "b": 0, "c": 100}, {"g": ("a", 0, 200, 0, 10)})
    lines = {"from_bus": [*"aab"], "to_bus": [*"cbc"], "reactance_pu": [0.01, 0.1, 0.1], "rating_a_mw": [500, 2, 500]}
    study = ga.Study(tables | {"branches": pd.DataFrame(lines | {"resistance_pu": 0}, ["ac", "ab", "bc"])})
    with pytest.warns(StudyWarning, match="Cause") as caught:
        result = study.simulate()
    assert "overloaded, by up to 2.76 MW (ab)" in str(caught[0].message)
    assert result.overloads.iloc[0].tolist() == pytest.approx([0, 100 / 21 - 2, 0], abs=1e-5)
    assert [result.totals["overload_mwh"], rows(study)[0]["overload_mwh"]] == pytest.approx(
        [100 / 21 - 2] * 2, abs=1e-5
    )
    for coupled in (False, True):
        assert np.allclose(ga.Study(frames()).simulate(coupled=coupled).shadow_prices[["ab", "bc"]], [[0, 0], [30, 0]])


def test_no_buyer_pays_more_than_its_bid():
    units = {"wind": ("north", 0, 200, 0, 0), "gas": ("south", 0, 300, 0, 80), "buyer": ("north", -50, 0, 0, 15)}
    result = ga.Study(market({"north": 0, "south": 200}, units, 20)).simulate(pricing="pay-as-bid")
    assert result.payments.iloc[0][["buyer", "load-south"]].tolist() == pytest.approx([-750, 750 - 180 * 80])
    assert result.totals["operator_surplus"] == pytest.approx(0, abs=1e-6)


def test_a_case_may_have_only_demand_that_bids():
    units = {"seller": ("b", 0, 100, 0, 10), "buyer": ("b", -50, 0, 0, 40)}
    assert ga.Study(market({"b": 0}, units)).simulate().prices["b"].tolist() == pytest.approx([10])


@pytest.mark.heavy
def test_a_study_from_frames_is_swept_over_pricing_rules():
    def free(_):
        return ga.Settlement(0.0)

    study, rules = ga.Study(frames()), ["nodal", "zonal", ga.Zonal({"a": 1, "b": 2, "c": 2}, 0.5), free]
    for row, rule in zip(rows(study.scenario, pricing=rules), rules, strict=True):
        totals = row_of_totals(study.simulate(pricing=rule).totals.to_dict())
        assert {name: row[name] for name in totals} == pytest.approx(totals, abs=1e-4)
    hashes = {
        ga.make_sweep("x", one, {"pricing": [rule]}).config_hash
        for one in (study, ga.Study(frames()), ga.Study(frames((1, 2))))
        for rule in rules
    }
    assert len(hashes) == 8


@pytest.mark.slow
@pytest.mark.parametrize(("sun_mw", "exported_mw"), [(0, 0), (10, 4)])
def test_only_the_power_that_a_unit_withdraws_is_demand(sun_mw, exported_mw, tmp_path):
    units = {"grid": ("a", -1000, 1000, 0, 40), "diesel": ("b", 0, 9, 0, 150), "sun": ("b", 0, sun_mw, 0, 0)}
    folder = folder_of(market({"a": 0, "b": 6}, units, 5), tmp_path)
    (region,), (row,) = gridaccord("clear", folder, "--json").json["by_region"], rows(ga.Study(folder))
    assert [region["demand_mw"], region["supply_mw"], row["demand_mwh"]] == pytest.approx([6 + exported_mw] * 3)
    assert [region["lmp_weighted"], row["lmp_weighted"]] == pytest.approx([40 if sun_mw else 150] * 2)
    assert [row["flexed_cost"], row["flexed_mwh"], ga.Study(folder).simulate().totals["flexed_cost"]] == [0, 0, 0]
    assert [row["net_cost"], row["foresight_cost"]] == pytest.approx([-160 if sun_mw else 350] * 2)


@pytest.mark.heavy
def test_a_run_may_have_an_area_without_resources(tmp_path):
    tables = frames()
    tables["buses"]["area"] = ["north", "transit", "south"]
    tables |= {"series": tables["series"].set_axis(["demand:c"], axis=1), "units": tables["units"].assign(bus=[*"acc"])}
    study = ga.Study(tables, organizations=1, devices={"meters": 9})
    run = study.run(output=tmp_path / "run", in_process=True)
    assert run.verified
    assert run.totals["production_cost_eur"] == pytest.approx(study.simulate().totals["production_cost"])
