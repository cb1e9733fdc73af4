"""A sweep with commitment finds what `couple` finds, and its fleets offer what the plan allows."""

import pytest

from gridaccord.scenario.scenario import Scenario
from gridaccord.scenario.sections import Devices
from gridaccord.studies.sweep.columns import row_of
from gridaccord.studies.sweep.combinations import Study
from gridaccord.studies.sweep.exchange import ExchangeKind
from gridaccord.studies.sweep.market_day import run_day
from tests.gridaccord.test_commitment import COST, DEMAND_MW, case_folder
from topology.case_files import read_case

pytestmark = pytest.mark.slow


def row(folder, **study):
    scenario = Scenario(name="day", case=folder, commitment=True, devices=Devices(meters=10, flexible_share=0))
    return row_of(run_day(scenario, Study(**study), read_case(folder)))


def test_starts_count_in_the_cost_and_no_unit_makes_a_loss(tmp_path):
    found = row(case_folder(tmp_path))
    assert (found["production_cost"], found["objective"]) == pytest.approx((COST, COST))
    assert found["switching_cost"] == 500
    assert found["plan_gap_cost"] == 0
    assert found["side_payments"] > 500
    assert found["profit_unit-gas"] == pytest.approx(0, abs=1e-3)


@pytest.mark.heavy
def test_the_plan_knows_the_ties_of_the_study(tmp_path):
    folder = case_folder(
        tmp_path,
        {
            "units.csv": "id,bus,min_mw,max_mw\ncoal,west-bus,20,300\ngas,east-bus,30,200\n",
            "cost_polynomials.csv": "unit,c0,c1\ncoal,0,10\ngas,100,30\n",
        },
    )
    assert row(folder, tie_line_scale=2)["production_cost"] == pytest.approx(10 * sum(DEMAND_MW))
    assert row(folder, exchange=ExchangeKind.NONE)["production_cost"] == pytest.approx(30 * sum(DEMAND_MW) + 600 + 500)


def test_a_store_of_the_case_follows_the_plan(tmp_path):
    store = "id,bus,max_mwh,charge_mw,discharge_mw\nlake,east-bus,100,60,60\n"
    link = "id,from_bus,to_bus,min_mw,max_mw\ncable,west-bus,east-bus,-30,30\n"
    found = row(case_folder(tmp_path, {"stores.csv": store, "links.csv": link}))
    assert (found["charged_mwh"], found["discharged_mwh"], found["switching_cost"]) == pytest.approx(
        (60, 60, 0), abs=0.01
    )
