"""Feeders with roofs, batteries and voltages: their curves, their answers to prices, and their workers."""

from dataclasses import replace

import numpy as np
import pandas as pd
import pytest
import ray

import gridaccord as ga
from coordinator.scheduling.programs.look_ahead import LookAhead
from coordinator.scheduling.turn.search import Search
from gridaccord.planning import feeder_plans
from gridaccord.planning.storage_plans.feeder import FeederDay
from gridaccord.simulation.feeder_clearing import FeederClearing
from gridaccord.simulation.market import RegionalMarket
from gridaccord.studies.tasks.holders import Holders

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


def answered_and_joint(given, monkeypatch):
    """Return the results of a study whose feeders answer prices, and of one program for all of them."""
    answered = given.simulate(workers=1)
    with monkeypatch.context() as patch:
        patch.setattr(feeder_plans, "_LEAST_FEEDERS", 1000)
        joint = given.simulate(workers=1)
    assert answered.totals["shed_mwh"] == 0
    more = answered.totals["total_cost"] - joint.totals["total_cost"]
    assert more <= sum(answered.cost_errors.values()) <= 1e-4 * joint.totals["total_cost"]
    return answered, joint


@pytest.mark.heavy(keep=["plain"])
@pytest.mark.parametrize("keys", [{}, {"commitment": True}], ids=["plain", "committed"])
def test_ten_feeders_store_their_curtailed_power_for_the_evening_and_no_program_has_two(lane, keys, monkeypatch):
    store_counts = set()
    begin = LookAhead.__init__

    def counting(program, periods, sites, *others, **keywords):
        store_counts.add(len(sites))
        begin(program, periods, sites, *others, **keywords)

    monkeypatch.setattr(LookAhead, "__init__", counting)
    result = study(lane, 10, **keys).simulate(workers=1)
    assert store_counts == {1}
    assert batteries(result.payments).sum().tolist() == pytest.approx([0.03 * 120] * 10, abs=0.02)
    assert result.cost_errors["stores"] < 0.01


@pytest.mark.heavy
def test_the_answers_find_the_price_that_the_stores_themselves_make(lane, monkeypatch):
    """With idle stores, gas gives 0.16 MW in the last hour. Ten batteries with 0.3 MW more than replace it."""
    answered, _ = answered_and_joint(study(lane, 10, town(demand_mw=(50, 50, 100.1))), monkeypatch)
    assert answered.prices["town"].tolist() == pytest.approx([40, 40, 40], abs=0.01)


@pytest.mark.heavy
def test_the_stores_of_many_feeders_carry_energy_into_the_next_day(lane, monkeypatch):
    """The plan of the first day sees no later hour, so only the value of the last energy fills the batteries."""
    hours = pd.date_range("2030-06-21 22:00", periods=3, freq="h", tz="UTC")
    series = pd.DataFrame({"time": hours, "available:roof": [0.08, 0.02, 0]})
    series.to_csv(lane / "series.csv", index=False)
    case = town() | {"series": town()["series"].set_axis(hours)}
    answered, _ = answered_and_joint(study(lane, 10, case, commitment=True, look_ahead_h=0), monkeypatch)
    assert batteries(answered.dispatch).iloc[-1].tolist() == pytest.approx([0.03] * 10, abs=2e-4)


def with_a_start(case):
    """Let gas need a start that costs 500, and give at least 30 MW."""
    return case | {
        "units": case["units"].assign(min_mw=[0, 30]),
        "commitment/units": pd.DataFrame({"on_before": False}, index=["gas"]),
        "commitment/starts": pd.DataFrame({"cost": 500}, index=["gas"]),
    }


def over_days(lane, start, step, demand_mw):
    """Return the town in these intervals, in which no sun shines."""
    times = pd.date_range(f"2030-06-21 {start}", periods=len(demand_mw), freq=step, tz="UTC")
    pd.DataFrame({"time": times, "available:roof": 0}).to_csv(lane / "series.csv", index=False)
    return town() | {"series": pd.DataFrame({"demand:town": demand_mw}, index=times)}


def with_lossy_batteries(lane, case, **keys):
    battery = BATTERY | {"energy_mwh": 0.4, "efficiency": 0.81}
    feeders = [{"case": lane, "buses": ["town"], "copies": 10}]
    return ga.Study(case, feeders=feeders, batteries=[battery], voltage=True, **keys).simulate(workers=1)


def with_cheap_gas(case):
    """At 45, gas is cheaper than stored coal at 40 / 0.81. So only its start makes the batteries charge."""
    return with_a_start(case) | {"cost_polynomials": case["cost_polynomials"].assign(c1=[40, 45])}


def test_the_price_after_midnight_pays_for_the_energy_that_was_stored_before(lane):
    case = with_cheap_gas(over_days(lane, "22:00", "h", [50, 50, 100.1]))
    result = with_lossy_batteries(lane, case, commitment=True)
    assert result.prices["town"].tolist() == pytest.approx([40, 40, 40 / 0.81], abs=0.01)


@pytest.mark.heavy
@pytest.mark.parametrize("keys", [{}, {"part_days": 2}], ids=["whole", "parts"])
def test_the_stated_error_covers_a_start_that_energy_from_an_earlier_day_could_save(lane, keys):
    """Coal lacks 0.16 MW in the fourth interval. It has room only in the first, whose plan does not see that far."""
    demand_mw = [50, 99.94, 99.94, 100.1, 50]
    result = with_lossy_batteries(
        lane, with_cheap_gas(over_days(lane, "12:00", "12h", demand_mw)), commitment=True, **keys
    )
    optimum = 12 * 40 * (sum(demand_mw) + 5 * 0.06 + 0.16 * (1 / 0.81 - 1))
    excess = result.totals["total_cost"] - optimum
    assert excess <= sum(result.cost_errors.values()) <= excess + 25


@pytest.mark.heavy
@pytest.mark.parametrize("keys", [{}, {"part_days": 2}], ids=["whole", "parts"])
def test_the_stated_error_covers_energy_that_is_stored_for_a_later_day_in_vain(lane, keys):
    """A forecast without stores has gas at 120 in the last interval, but 0.06 MW from the batteries replace it."""
    demand_mw = [50, 99.94, 99.94, 100]
    result = with_lossy_batteries(lane, over_days(lane, "12:00", "12h", demand_mw), **keys)
    optimum = 12 * 40 * (sum(demand_mw) + 4 * 0.06 + 0.06 * (1 / 0.81 - 1))
    excess = result.totals["total_cost"] - optimum
    assert excess <= sum(result.cost_errors.values()) <= excess + 10


def test_an_answer_exports_only_what_its_true_losses_leave(lane, monkeypatch):
    """A small change of a price moves the battery so little that the old tangents are within their tolerance."""
    monkeypatch.setattr(feeder_plans, "_LEAST_FEEDERS", 1)
    days = recorded(monkeypatch, FeederDay, "most_export_mw")
    case = over_days(lane, "15:00", "h", [50, 50, 50])
    feeders = [{"case": lane, "buses": ["town"]}]
    ga.Study(case, feeders=feeders, batteries=[BATTERY], losses=True).simulate(workers=1)
    day = replace(days[0])
    for price_per_mwh in np.arange(70, 72, 0.1):
        answer = day.answer(np.array([20, 70, price_per_mwh]))
        for export_mw, power_w in zip(answer.export_mw, answer.power_w[:, 0], strict=True):
            # A line with 0.5 pu loses 0.5 * flow**2, half at each end.
            arriving_mw = power_w / 1e6
            for demand_mw in (0.002, 0.004):
                flow_mw = 2 * (np.sqrt(1 + arriving_mw - demand_mw) - 1)
                arriving_mw = flow_mw - 0.25 * flow_mw**2
            assert export_mw == pytest.approx(arriving_mw, abs=2e-6)


@pytest.mark.heavy
@pytest.mark.parametrize("losses", [False, True])
def test_ten_feeders_save_a_start(lane, losses, monkeypatch):
    """Without the batteries' 0.3 MW, coal lacks 0.16 MW in the last hour."""
    given = study(lane, 10, with_a_start(town(demand_mw=(50, 50, 100.1))), commitment=True, losses=losses)
    answered, _ = answered_and_joint(given, monkeypatch)
    assert answered.dispatch["gas"].tolist() == [0, 0, 0]
    assert batteries(answered.dispatch).iloc[-1].sum() >= 0.16 - 1e-4


@pytest.mark.heavy
@pytest.mark.parametrize(("peak_mw", "gas_mw"), [(100.35, 0), (100.6, 30)])
def test_the_answers_correct_a_sketch_that_lacks_the_voltage_limit(lane, peak_mw, gas_mw, monkeypatch):
    """The sketch exports 0.74 MW in the last hour, but the voltages let only 0.4 MW out."""
    battery = BATTERY | {"power_mw": 0.08, "energy_mwh": 0.2, "efficiency": 0.81}
    feeders = [{"case": lane, "buses": ["town"], "copies": 10}]
    case = with_a_start(town(demand_mw=(50, 50, peak_mw)))
    given = ga.Study(case, feeders=feeders, batteries=[battery], voltage=True, commitment=True)
    answered, joint = answered_and_joint(given, monkeypatch)
    assert answered.dispatch["gas"].tolist() == pytest.approx([0, 0, gas_mw], abs=1e-4)
    assert answered.prices["town"].tolist() == pytest.approx(joint.prices["town"].tolist(), abs=0.05)


def recorded(monkeypatch, kind, method):
    """Return a list that gets the object of each call of a method."""
    called = []
    original = getattr(kind, method)
    monkeypatch.setattr(kind, method, lambda instance, *given: called.append(instance) or original(instance, *given))
    return called


@pytest.mark.heavy
@pytest.mark.parametrize(("efficiency", "peak_mw", "search_count"), [(0.81, 100.6, 1), (0.25, 100.25, 2)])
def test_a_sketch_knows_the_limit_of_export_and_learns_that_of_import(
    lane, efficiency, peak_mw, search_count, monkeypatch
):
    """Each lane lets 40 kW in or out. At the low efficiency, two hours of that give back only about 20 kW."""
    pd.read_csv(lane / "series.csv").assign(**{"available:roof": 0}).to_csv(lane / "series.csv", index=False)
    battery = BATTERY | {"power_mw": 0.08, "energy_mwh": 0.2, "efficiency": efficiency}
    feeders = [{"case": lane, "buses": ["town"], "copies": 10}]
    case = with_a_start(town(demand_mw=(50, 50, peak_mw)))
    searches = recorded(monkeypatch, Search, "best")
    result = ga.Study(case, feeders=feeders, batteries=[battery], voltage=True, commitment=True).simulate(workers=1)
    assert result.dispatch["gas"].tolist() == pytest.approx([0, 0, 30], abs=1e-4)
    assert len(searches) == search_count


@pytest.mark.heavy(keep=["False"])
@pytest.mark.parametrize("losses", [False, True])
def test_an_answer_does_not_depend_on_the_earlier_prices(lane, losses, monkeypatch):
    """At the first prices, a full battery would burn energy. The later ones take more than 16 passes in all."""
    monkeypatch.setattr(feeder_plans, "_LEAST_FEEDERS", 1)
    days = recorded(monkeypatch, FeederDay, "most_export_mw")
    feeders = [{"case": lane, "buses": ["town"]}]
    battery = BATTERY | {"energy_mwh": 0.02, "efficiency": 0.81}
    ga.Study(town(), feeders=feeders, batteries=[battery], voltage=True, losses=losses).simulate(workers=1)
    used = replace(days[0])
    used.answer(np.array([-50.0, -50, -50]))
    for prices in np.random.default_rng(0).uniform(10, 100, (12, 3)):
        later, first = (
            prices @ one.export_mw - one.cost for one in (used.answer(prices), replace(used).answer(prices))
        )
        assert later == pytest.approx(first, abs=0.005)


@pytest.mark.heavy
@pytest.mark.parametrize("keys", [{}, {"commitment": True}], ids=["plain", "committed"])
def test_a_battery_above_the_feeders_answers_too(lane, keys, monkeypatch):
    """Coal lacks 5.16 MW in the last hour. The lanes give 0.3 MW, and the town's battery sets the price: 40 / 0.8."""
    large = {"name": "large", "bus": "town", "power_mw": 10, "energy_mwh": 20, "initial": 0, "efficiency": 0.8}
    case = town(demand_mw=(50, 50, 105.1))
    feeders = [{"case": lane, "buses": ["town"], "copies": 10}]
    days = recorded(monkeypatch, FeederDay, "most_export_mw")
    given = ga.Study(
        with_a_start(case) if keys else case, feeders=feeders, batteries=[BATTERY, large], voltage=True, **keys
    )
    answered, _ = answered_and_joint(given, monkeypatch)
    assert len(days) == 11
    assert answered.dispatch["gas"].tolist() == [0, 0, 0]
    assert answered.dispatch["battery-large"].iloc[-1] == pytest.approx(4.86, abs=1e-3)
    assert answered.prices["town"].tolist() == pytest.approx([40, 40, 50], abs=0.01)


@pytest.mark.heavy
def test_a_run_saves_the_start_too(lane, tmp_path, monkeypatch):
    monkeypatch.setattr(feeder_plans, "_LEAST_FEEDERS", 2)
    keys = {"commitment": True, "organizations": 1, "devices": {"meters": 20, "flexible_share": 0}}
    given = study(lane, 2, with_a_start(town(demand_mw=(50, 50, 100.02))), **keys)
    run = given.run(output=tmp_path / "run", in_process=True)
    assert run.verified, run.verification.failures
    assert run.dispatch["gas"].tolist() == [0, 0, 0]
    assert run.prices["town"].tolist() == pytest.approx([40, 40, 40], abs=0.01)


def test_large_stores_answer_too(lane):
    result = study(lane, 10, town(demand_mw=(1, 1, 100.1))).simulate(workers=1)
    assert result.prices["town"].tolist() == pytest.approx([40, 40, 40], abs=0.01)


def test_a_small_study_starts_no_ray(lane, monkeypatch):
    monkeypatch.setattr(ray, "init", None)
    assert study(lane, 2).simulate(workers=2).dispatch.equals(study(lane, 2).simulate(workers=1).dispatch)


@pytest.mark.processes
def test_workers_change_no_result_even_if_one_is_lost_between_a_curve_and_its_division(lane, monkeypatch):
    answers = Holders.answers
    batches = []
    killed = []

    def with_a_kill(holders, *arguments):
        batches.append(len(holders.handles))
        if in_market and not killed:
            killed.append(ray.kill(holders.handles[1]))
        return answers(holders, *arguments)

    in_market = []
    joined = FeederClearing._offered
    monkeypatch.setattr(FeederClearing, "_offered", lambda *given: in_market.append(True) or joined(*given))
    monkeypatch.setattr(Holders, "answers", with_a_kill)
    monkeypatch.setattr("gridaccord.studies.tasks.feeders._FEEDERS_PER_CALL", 2)
    given = study(lane, 11, entry={"spread": 0.3}, losses=True)
    spread = given.simulate(address="local", workers=2)
    assert killed
    assert {*batches} == {2}
    here = given.simulate(workers=1)
    for table in ("dispatch", "prices", "payments", "voltages"):
        pd.testing.assert_frame_equal(getattr(spread, table), getattr(here, table), check_exact=True)


@pytest.mark.heavy(keep=["0.0201-0.004", "0.0227-0.004"])
@pytest.mark.parametrize("far_mwh", [0.004, 0.04])
@pytest.mark.parametrize("rating_mw", [0.0201, 0.0227])
def test_a_store_that_makes_up_for_a_watt_on_another_line_sets_no_price_there(lane, rating_mw, far_mwh):
    """Both batteries sell at 120 for three hours, and the one at `side` fills its line in two of them.

    A watt at `far` raises the voltage, and so lowers that line's current by a hundredth of a watt.
    """
    for name, row in (
        ("buses.csv", "side,0.4,0.003"),
        ("branches.csv", f"third,near,side,0.6,0.2,{rating_mw}"),
        ("ac/buses.csv", "side,0,0.9,1.1"),
    ):
        (lane / name).write_text(f"{LANE[name].replace('0.95,1.04', '0.9,1.1')}{row}\n", encoding="utf-8")
    full = BATTERY | {"initial": 1}
    stores = [
        full | {"energy_mwh": far_mwh, "power_mw": 0.75 * far_mwh},
        full | {"name": "c", "bus": "lane-*-side", "energy_mwh": 0.064},
    ]
    feeders = [{"case": lane, "buses": ["town"]}]
    case = over_days(lane, "15:00", "h", [150, 150, 150, 50])
    result = ga.Study(case, feeders=feeders, batteries=stores, voltage=True).simulate(workers=1)
    assert result.prices.to_numpy()[:3] == pytest.approx(120, abs=0.01)
