"""Feeders with roofs, batteries and voltages: their curves, their own plans, and their workers."""

import pandas as pd
import pytest
import ray

import gridaccord as ga
from gridaccord.scenario import feeder_plans
from gridaccord.simulation.market import RegionalMarket
from gridaccord.simulation.setting import Setting
from gridaccord.studies.tasks.holders import Holders
from tests.support.diagnostics import codes_of, raised

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")]
BATTERY = {"name": "b", "bus": "lane-*-far", "power_mw": 0.03, "energy_mwh": 0.03, "initial": 0, "efficiency": 1}
LANE = {
    "system.csv": "key,value\nbase_mva,1\n",
    "buses.csv": "id,base_kv,demand_mw\nhead,0.4,0\nnear,0.4,0.004\nfar,0.4,0.002\n",
    "branches.csv": "id,from_bus,to_bus,resistance_pu,reactance_pu,rating_a_mw\n"
    "first,head,near,0.5,0.2,0.2\nsecond,near,far,0.5,0.2,0.2\n",
    "units.csv": "id,bus,kind,min_mw,max_mw\ngrid,head,ext_grid,-1,1\nroof,far,pv,0,0.08\n",
    "cost_polynomials.csv": "unit,c0,c1\ngrid,0,0\nroof,0,0\n",
    "series.csv": "time,available:roof\n"
    + "".join(f"2030-06-21T{hour}:00+00:00,{mw}\n" for hour, mw in ((15, 0.08), (16, 0.02), (17, 0))),
    "ac/units.csv": "id,voltage_pu\ngrid,1.0\n",
    "ac/buses.csv": "id,demand_mvar,min_voltage_pu,max_voltage_pu\nnear,0,0.95,1.04\nfar,0,0.95,1.04\n",
}
"""At 15:00, the voltage limits the export to about 45 kW, so the battery can store 30 kW of the roof for free."""


@pytest.fixture
def lane(tmp_path):
    (tmp_path / "lane" / "ac").mkdir(parents=True)
    for name, text in LANE.items():
        (tmp_path / "lane" / name).write_text(text, encoding="utf-8")
    return tmp_path / "lane"


def town(demand_mw=(50, 50, 150)):
    """Return one bus with 100 MW of coal at 40, and with gas at 120."""
    hours = pd.date_range("2030-06-21 15:00", periods=3, freq="h", tz="UTC")
    return {
        "buses": pd.DataFrame({"area": "town", "base_kv": 20}, index=["town"]),
        "units": pd.DataFrame({"bus": "town", "min_mw": 0, "max_mw": 100}, index=["coal", "gas"]),
        "cost_polynomials": pd.DataFrame({"c0": 0, "c1": [40, 120]}, index=["coal", "gas"]),
        "ac/units": pd.DataFrame({"voltage_pu": 1.0}, index=["coal"]),
        "series": pd.DataFrame({"demand:town": demand_mw}, index=hours),
    }


def study(lane, copies, case=None, entry=None, **keys):
    feeders = [{"case": lane, "buses": ["town"], "copies": copies, **(entry or {})}]
    return ga.Study(case or town(), feeders=feeders, batteries=[BATTERY], voltage=True, **keys)


def batteries(frame):
    return frame.filter(like="battery-")


@pytest.mark.parametrize("losses", [False, True])
def test_a_feeder_that_bids_has_the_cost_and_the_prices_of_one_market(lane, losses):
    bidding, whole = (study(lane, 1, entry={"bids": bids}, losses=losses).simulate() for bids in (True, False))
    assert bidding.totals["total_cost"] == pytest.approx(whole.totals["total_cost"], abs=0.01)
    assert bidding.prices.to_numpy() == pytest.approx(whole.prices[bidding.prices.columns].to_numpy(), abs=0.05)
    assert batteries(bidding.dispatch).iloc[:, 0].tolist() == pytest.approx([-0.03, 0, 0.03], abs=2e-4)
    assert bidding.voltages["lane-001-far"].iloc[0] == pytest.approx(1.04, abs=1e-4)
    assert "store-price-in-feeder" not in codes_of(bidding.diagnostics)


def test_a_parent_without_lines_gives_the_result_of_its_coupling(lane):
    direct, coupled = (study(lane, 2, losses=True).simulate(coupled=coupled) for coupled in (False, True))
    pd.testing.assert_frame_equal(direct.dispatch, coupled.dispatch)
    pd.testing.assert_frame_equal(direct.prices, coupled.prices)
    pd.testing.assert_series_equal(direct.totals, coupled.totals)


def test_the_reactive_demand_of_a_feeder_does_not_restart_the_coupling_of_its_parent(lane, monkeypatch):
    header, *rows = LANE["series.csv"].splitlines()
    lines = [f"{header},demand_mvar:far", *(f"{row},{number / 100}" for number, row in enumerate(rows, 1))]
    (lane / "series.csv").write_text("\n".join(lines), encoding="utf-8")
    markets = set()
    couple = RegionalMarket.couple
    monkeypatch.setattr(RegionalMarket, "couple", lambda market, *rest: markets.add(market) or couple(market, *rest))
    coupled = study(lane, 1).simulate(coupled=True)
    assert len(markets) == 1
    whole = study(lane, 1, entry={"bids": False}).simulate()
    assert coupled.voltages.to_numpy() == pytest.approx(whole.voltages.to_numpy(), abs=1e-4)


@pytest.mark.parametrize("keys", [{}, {"commitment": True}], ids=["plain", "committed"])
def test_ten_feeders_plan_alone_and_store_their_curtailed_power_for_the_evening(lane, keys, monkeypatch):
    planned = []
    targets = feeder_plans.FeederHorizon.targets
    monkeypatch.setattr(feeder_plans.FeederHorizon, "targets", lambda own: planned.append(own) or targets(own))
    result = study(lane, 10, **keys).simulate()
    assert [own.head_micro_per_mwh for own in planned] == [(40_000_000, 40_000_000, 120_000_000)] * 10
    assert batteries(result.payments).sum().tolist() == pytest.approx([0.03 * 120] * 10, abs=0.02)
    assert result.cost_errors["stores"] < 0.01


@pytest.mark.parametrize(("commitment", "kept_for"), [(True, 120 * 0.9), (False, 40 / 0.9)])
def test_a_commitment_can_rely_on_a_store_behind_a_full_limit(lane, commitment, kept_for, monkeypatch):
    """The voltage limits the sale at 120, so further energy is worth only its cost. Missing energy loses that sale."""
    plans = []
    targets = feeder_plans.FeederHorizon.targets
    monkeypatch.setattr(feeder_plans.FeederHorizon, "targets", lambda own: plans.append(targets(own)) or plans[-1])
    battery = BATTERY | {"power_mw": 0.08, "energy_mwh": 0.2, "efficiency": 0.81}
    feeders = [{"case": lane, "buses": ["town"], "copies": 10}]
    ga.Study(town(), feeders=feeders, batteries=[battery], voltage=True, commitment=commitment).simulate()
    charging, _, selling = next(iter(plans[0].values()))
    assert charging.power_w < 0 < selling.power_w < 60_000
    assert charging.highest_micro_per_mwh / 1e6 == pytest.approx(kept_for, abs=0.5)


def test_a_commitment_counts_on_all_purchases_of_a_lone_store_but_not_on_all_its_sales(lane):
    given = study(lane, 10, commitment=True)
    outlook = Setting(given.scenario, given.case).market.outlook()
    name = outlook.sites[0].store.name
    assert [outlook.expected_power_w(name, hour) for hour in (0, 2)] == pytest.approx([-30_000, 29_850], abs=2)


def test_the_stated_error_covers_a_forecast_that_the_stores_themselves_make_wrong(lane, monkeypatch):
    # With idle stores, gas gives 0.16 MW in the last hour. Ten batteries with 0.3 MW more than replace it.
    case = town(demand_mw=(50, 50, 100.1))
    alone = study(lane, 10, case).simulate()
    monkeypatch.setattr(feeder_plans, "_LEAST_FEEDERS", 11)
    together = study(lane, 10, case).simulate()
    assert alone.prices["town"].iloc[-1] < 120
    assert alone.cost_errors["stores"] > together.cost_errors["stores"] + 1
    assert 0 <= alone.totals["total_cost"] - together.totals["total_cost"] + 0.01 <= alone.cost_errors["stores"]


def with_a_start(case):
    """Let gas need a start that costs 500, and give at least 30 MW."""
    return case | {
        "units": case["units"].assign(min_mw=[0, 30]),
        "commitment/units": pd.DataFrame({"on_before": False}, index=["gas"]),
        "commitment/starts": pd.DataFrame({"cost": 500}, index=["gas"]),
    }


def test_ten_feeders_save_the_start_of_one_of_few_units(lane):
    # Without the batteries' 0.3 MW, coal lacks 0.16 MW in the last hour.
    result = study(lane, 10, with_a_start(town(demand_mw=(50, 50, 100.1))), commitment=True).simulate()
    assert result.dispatch["gas"].tolist() == [0, 0, 0]
    assert batteries(result.dispatch).iloc[-1].sum() >= 0.16 - 1e-4
    assert "feeder-stores-save-no-start" not in codes_of(result.diagnostics)


def test_feeders_that_plan_alone_say_that_they_save_no_start(lane, monkeypatch):
    monkeypatch.setattr(feeder_plans, "_FEW_FEEDERS", 9)
    result = study(lane, 10, with_a_start(town()), commitment=True).simulate()
    assert raised("feeder-stores-save-no-start", result.diagnostics).is_note


def test_large_stores_are_planned_together(lane, monkeypatch):
    monkeypatch.setattr(feeder_plans.FeederHorizon, "targets", None)
    result = study(lane, 10, town(demand_mw=(1, 1, 100.1))).simulate()
    assert result.prices["town"].tolist() == pytest.approx([40, 40, 40], abs=0.01)


def test_a_small_study_starts_no_ray(lane, monkeypatch):
    monkeypatch.setattr(ray, "init", None)
    assert study(lane, 2).simulate(workers=2).dispatch.equals(study(lane, 2).simulate(workers=1).dispatch)


@pytest.mark.processes
def test_workers_change_no_result_even_if_one_is_lost_between_a_curve_and_its_division(lane, monkeypatch):
    answers = Holders.answers
    batches = []

    def with_a_kill(holders, *arguments):
        batches.append(len(holders.handles))
        if len(batches) == 3:
            ray.kill(holders.handles[1])
        return answers(holders, *arguments)

    monkeypatch.setattr(Holders, "answers", with_a_kill)
    monkeypatch.setattr("gridaccord.studies.tasks.feeders._FEEDERS_PER_CALL", 2)
    given = study(lane, 11, entry={"spread": 0.3}, losses=True)
    spread = given.simulate(address="local", workers=2)
    # The batches are the plans, and then the curves and the divisions of each hour.
    assert batches == [2] * 7
    here = given.simulate(workers=1)
    for table in ("dispatch", "prices", "payments", "voltages"):
        pd.testing.assert_frame_equal(getattr(spread, table), getattr(here, table), check_exact=True)
