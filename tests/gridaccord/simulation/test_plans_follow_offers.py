"""Commitment and stores expect the offers of strategies and agents, and the prices of the pricing rule."""

import copy
import csv
import os
import threading

import numpy as np
import pandas as pd
import pytest

import gridaccord as ga
from gridaccord.api.studies import StudyWarning
from gridaccord.runs.prepare import prepare
from gridaccord.runs.run_folder import RunFolder
from tests.gridaccord.markets.support.markets import market_of
from topology.csv_folder import write_csv_folder

pytestmark = pytest.mark.filterwarnings("error::gridaccord.api.studies.StudyWarning")
DAY = [60] * 6 + [110] * 11 + [190] * 4 + [110] * 3
THREE = {"base": (0, 100, 20), "mid": (0, 60, 45), "peak": (0, 100, 90)}


def tables(units, demand_mw, starts=None, **series):
    """Return one bus from midnight on. A unit is (min_mw, max_mw, cost), and runs as the study begins."""
    rows = {name: ("a", "generator", least_mw, most_mw, 0, cost) for name, (least_mw, most_mw, cost) in units.items()}
    frames = market_of({"a": "A"}, rows, {"demand:a": demand_mw, **series}, starts=starts).tables
    frames.pop("commitment/units", None)
    return frames | {"series": frames["series"].shift(-7, "h")}


def battery(power_mw=20, energy_mwh=80, **more):
    return [ga.Battery(name="b", bus="a", power_mw=power_mw, energy_mwh=energy_mwh, **more)]


class Bid:
    def __init__(self, mark_up=0, share=1):
        self.mark_up = mark_up
        self.share = share

    def offer(self, unit):
        return [(self.share * power_mw, price + self.mark_up) for power_mw, price in unit.cost]


class Later(Bid):
    """Learns after a day to ask 200 more. It notes the hours that it is asked about."""

    def __init__(self):
        super().__init__()
        self.asked = []

    def offer(self, unit):
        self.asked.append(unit.start)
        return super().offer(unit)

    def operate(self, result):
        self.mark_up = 200 * (result.start.hour == 23 or self.mark_up > 0)


EVENING = tables(
    {"base": (40, 120, 20), "mid": (20, 100, 45), "peak": (10, 150, 90)}, DAY[14:22], {"mid": 500, "peak": 200}
)


@pytest.mark.slow
@pytest.mark.parametrize("key", ["commitment", "day_ahead"])
def test_a_rival_starts_if_a_unit_asks_too_much_or_withholds(key):
    """Four hours have 110 MW at 20, and four have 190 MW at 90. Consumers also pay the rival's start of 200."""
    study = ga.Study(EVENING, **{key: True})
    result = study.simulate({"mid": Bid(500)})
    assert result.prices["a"].max() == pytest.approx(90)
    assert result.totals["consumer_payments"] == pytest.approx(440 * 20 + 760 * 90 + 200)
    withheld = study.simulate({"mid": Bid(share=0.5)})
    assert withheld.totals["shed_mwh"] == 0
    assert withheld.dispatch[["mid", "peak"]].iloc[3].tolist() == pytest.approx([60, 10], abs=1e-4)


@pytest.mark.heavy(keep=["5-1000-commitment"])
@pytest.mark.parametrize("key", ["commitment", "day_ahead"])
@pytest.mark.parametrize(("mark_up", "profit"), [(5, 1000), (20, 5100), (40, 10_700), (-5, -1400)])
def test_an_agent_acts_in_the_plans_and_uplift_covers_no_mark_up_of_the_minimum(key, mark_up, profit):
    """The unit sets the price with 70 MW for four hours, and starts for 500.

    Uplift pays what the mark-up on its 80 MWh of minimum leaves of that start. It does not pay for a lower offer.
    """
    study = ga.Study(EVENING, **{key: True})
    environment = study.environment(["mid"])
    environment.reset()
    reward = sum(environment.step({"mid": [mark_up]})[1]["mid"] for _ in range(8))
    result = study.simulate({"mid": Bid(mark_up)})
    assert [reward, result.profits["mid"].sum()] == pytest.approx([profit] * 2, abs=0.1)


@pytest.mark.heavy
@pytest.mark.parametrize("key", ["commitment", "day_ahead"])
def test_chains_pay_no_uplift_for_the_mark_up_of_a_minimum(key, tmp_path):
    """For one hour, the mark-up on the minimum of 20 MW pays 400 of the start."""
    case = EVENING | {"series": EVENING["series"].iloc[2:4]}
    keys = {key: True, "organizations": ["alpha"], "devices": {"meters": 8}}
    study = ga.Study(case, strategies=[{"units": ["mid"], "class": Bid(20)}], **keys)
    run = study.run(output=tmp_path / "run", in_process=True)
    assert run.verified, run.verification.failures
    assert run.totals["side_payments_eur"] == pytest.approx(100, abs=0.01)


@pytest.mark.slow
def test_a_battery_trades_between_the_offered_prices():
    """It replaces the 20 MW of the peak unit for four hours on each of three days."""
    case = tables({"base": (0, 170, 40), "peak": (0, 100, 42)}, DAY * 3)
    result = ga.Study(case, stores=battery(25, 100, initial=0)).simulate({"peak": Bid(200)})
    assert result.dispatch["battery-b"].clip(lower=0).sum() == pytest.approx(240, abs=0.01)
    assert result.totals["consumer_payments"] == pytest.approx(329_333, abs=1)


@pytest.mark.slow
@pytest.mark.parametrize("commitment", [False, True])
def test_under_pay_as_bid_a_battery_asks_the_price_that_it_expects(commitment):
    """It buys while only the base unit runs, and sells at the LMP. So it earns what it would at nodal prices."""
    study = ga.Study(tables(THREE, DAY * 2), stores=battery(initial=0), commitment=commitment)
    result = study.simulate(pricing="pay-as-bid")
    sold_mw = result.dispatch["battery-b"].clip(lower=0)
    assert result.payments["battery-b"].clip(lower=0).sum() == pytest.approx((sold_mw * result.lmp["a"]).sum(), abs=1)
    assert result.totals["store_profits"] == pytest.approx(2 * 80 * (90 * 0.9**0.5 - 20 / 0.9**0.5), rel=1e-3)


@pytest.mark.slow
def test_under_pay_as_bid_a_battery_bids_its_lmp_where_other_buyers_pay_more():
    """Behind a full line, it buys 47.4 MWh of wind at 2, and sells 42.7 MWh at 30. Buyers share a price of over 50."""
    sizes = {"wind": ("n", 200, 2), "local": ("n", 100, 30), "gas": ("s", 300, 80)}
    units = {name: (bus, "generator", 0, most_mw, 0, cost) for name, (bus, most_mw, cost) in sizes.items()}
    series = {"demand:s": [250] * 8, "demand:n": [20] * 4 + [170] * 4}
    case = market_of({"n": "Z", "s": "Z"}, units, series, {"ns": ("n", "s", 0.2, 50)}).tables
    study = ga.Study(case, stores=[ga.Battery(name="b", bus="n", power_mw=15, energy_mwh=45, initial=0)])
    profit = study.simulate(pricing="pay-as-bid").totals["store_profits"]
    assert profit == pytest.approx(45 * (30 * 0.9**0.5 - 2 / 0.9**0.5), abs=0.5)


@pytest.mark.slow
def test_under_pay_as_bid_a_battery_does_not_pay_for_a_dear_minimum():
    """The LMP is 10 and then 40, but the unit that must run at 70 raises the price that buyers share."""
    case = tables({"must": (150, 150, 70), "cheap": (0, 45, 10), "mid": (0, 65, 40)}, [170] * 4 + [250] * 4)
    case["commitment/units"] = pd.DataFrame({"must_run": {"must": True}})
    result = ga.Study(case, stores=battery(15, 45, initial=0), commitment=True).simulate(pricing="pay-as-bid")
    assert result.totals["store_profits"] == pytest.approx(45 * (40 * 0.9**0.5 - 10 / 0.9**0.5), abs=0.5)


@pytest.mark.heavy(keep=["False"])
@pytest.mark.parametrize("commitment", [False, True])
def test_a_battery_plans_for_a_tariff(commitment):
    """Twice, it buys 84.3 MWh at 100, and sells 75.9 MWh at 400."""
    study = ga.Study(tables({"grid": (0, 500, 100)}, DAY * 2), stores=battery(initial=0), commitment=commitment)
    result = study.simulate(pricing=lambda auction: ga.Settlement(400 if 17 <= auction.start.hour < 21 else 100))
    assert result.totals["store_profits"] == pytest.approx(2 * 80 * (400 * 0.9**0.5 - 100 / 0.9**0.5), rel=1e-3)


@pytest.mark.slow
def test_a_battery_rests_under_a_flat_tariff_and_follows_a_rule_that_pays_lmps():
    study = ga.Study(tables(THREE, DAY), stores=battery(initial=0))
    assert study.simulate(pricing=lambda _: ga.Settlement(50)).dispatch["battery-b"].abs().max() < 1e-4
    own = study.simulate(pricing=lambda auction: ga.Settlement(auction.lmp))
    assert own.totals["store_profits"] == pytest.approx(study.simulate().totals["store_profits"], abs=0.1)


def test_a_battery_counts_its_own_effect_on_the_price_of_a_rule():
    """The price rises by 2 with each MW that the units make. At the prices without the battery, it would lose."""

    def steep(auction):
        return ga.Settlement(2 * auction.power_mw[auction.resources.index("grid")])

    study = ga.Study(tables({"grid": (0, 500, 30)}, [100, 120]), stores=battery(initial=0, efficiency=1))
    assert study.simulate(pricing=steep).totals["store_profits"] >= -0.01


@pytest.mark.slow
def test_a_strategy_changes_the_offer_of_a_battery_and_not_its_planner():
    study = ga.Study(tables(THREE, DAY[6:] + DAY[:6]), stores=battery())
    with pytest.warns(UserWarning, match="stored-value-estimate"):
        usual, unchanged, withheld = (
            study.simulate(given).totals for given in ({}, *({"battery-b": Bid(share=share)} for share in (1, 0.9)))
        )
    assert [usual["store_profits"], unchanged["store_profits"]] == pytest.approx([4090] * 2, abs=0.5)
    more = (withheld - usual)[["net_cost", "production_cost"]]
    assert more["net_cost"] == pytest.approx(more["production_cost"], abs=0.5)
    assert more["net_cost"] > 0
    prices = {"marginal_cost:market": [-1] * 10 + [-100] * 4 + [60] * 10}
    study = ga.Study(
        tables({"market": (-100, 100, 0)}, [0] * 24, **prices), stores=battery(10, 20, efficiency=0.81, initial=0)
    )
    profits = [study.simulate(given).profits["battery-b"].sum() for given in ({}, {"battery-b": Bid()})]
    assert profits == pytest.approx([3306] * 2, abs=0.5)


@pytest.mark.slow
@pytest.mark.parametrize("keys", [{}, {"commitment": True}, {"day_ahead": True}])
def test_the_strategy_of_a_battery_is_told_the_profit_that_the_study_shows(keys):
    """It buys 15 MW at 45 for an hour, and sells 13.5 MW at 90."""

    class Noting(Bid):
        profits = ()

        def operate(self, result):
            self.profits += (result.profit,)

    result = ga.Study(tables(THREE, [130, 190]), stores=battery(15, 45, initial=0), **keys).simulate(
        {"battery-b": Noting()}
    )
    assert result.strategies["battery-b"].profits == pytest.approx([-15 * 45, 13.5 * 90], abs=0.05)
    assert result.profits["battery-b"].tolist() == pytest.approx([-15 * 45, 13.5 * 90], abs=0.05)


@pytest.mark.slow
def test_the_commitment_does_not_count_on_a_store_that_withholds():
    case = tables({"base": (0, 170, 20), "peak": (10, 100, 90)}, DAY[14:22], {"peak": 200})
    study = ga.Study(case, stores=battery(25, 100, initial=1), commitment=True)
    with pytest.warns(UserWarning, match="stored-value-estimate"):
        assert study.simulate().dispatch["peak"].max() == 0
    assert study.simulate({"battery-b": Bid(share=0)}).dispatch["peak"].max() == pytest.approx(20)


RIVALS = tables({"base": (0, 170, 40), "mid": (10, 100, 42), "peak": (10, 100, 90)}, DAY * 3, {"mid": 10, "peak": 10})


@pytest.mark.heavy(keep=["commitment"])
@pytest.mark.parametrize("key", ["commitment", "day_ahead"])
def test_each_day_is_planned_with_what_a_strategy_has_learned_and_previews_teach_it_nothing(key):
    result = ga.Study(RIVALS, **{key: True}).simulate({"mid": Later()})
    by_day = result.dispatch[["mid", "peak"]].resample("D").sum()
    assert by_day.to_numpy() == pytest.approx(np.array([[80, 0], [0, 80], [0, 80]]), abs=1e-3)
    hours = list(result.dispatch.index)
    days = [hours[first : first + 24] for first in (0, 24, 48)]
    assert result.strategies["mid"].asked == [hour for day in days for hour in day * (1 + (key == "day_ahead"))]


@pytest.mark.slow
def test_previews_come_in_the_order_of_time():
    """The strategy counts its calls, and asks 200 more on the first day only. The plan looks into the second day."""

    class Counting(Bid):
        calls = 0

        def offer(self, unit):
            self.calls += 1
            self.mark_up = 200 * (self.calls <= 24)
            return super().offer(unit)

    case = RIVALS | {"series": RIVALS["series"].iloc[:48]}
    result = ga.Study(case, commitment=True, look_ahead_h=24).simulate({"mid": Counting()})
    by_day = result.dispatch[["mid", "peak"]].resample("D").sum()
    assert by_day.to_numpy() == pytest.approx(np.array([[0, 80], [80, 0]]), abs=1e-3)


LEARNING = tables({"base": (0, 170, 40), "peak": (0, 100, 42)}, DAY * 3)


@pytest.mark.slow
def test_stores_plan_anew_after_a_strategy_has_learned():
    result = ga.Study(LEARNING, stores=battery(25, 100, initial=0)).simulate({"peak": Later()})
    assert result.dispatch["battery-b"].clip(lower=0).resample("D").sum().tolist() == pytest.approx(
        [0, 80, 80], abs=0.01
    )


@pytest.mark.heavy
def test_the_seams_of_parts_expect_the_offers():
    """Only the first evening is cheap, and the peak follows after midnight. So the battery must be full at the seam."""
    case = tables({"base": (0, 170, 40), "peak": (0, 100, 42)}, [170] * 20 + [100] * 4 + [195] * 4 + [170] * 20)
    study = ga.Study(case, stores=battery(initial=0), part_days=1)
    result = study.simulate({"peak": Bid(200)}, workers=1)
    assert result.stored["battery-b"].iloc[23] == pytest.approx(80 * 0.9**0.5, abs=0.05)


@pytest.mark.heavy
def test_a_run_has_the_plans_and_the_forecast_of_a_strategy_that_learns(tmp_path):
    class Informed(Later):
        def offer(self, unit):
            return [(power_mw, price + unit.price_forecast[-1] / 100) for power_mw, price in super().offer(unit)]

    case = RIVALS | {"series": RIVALS["series"].iloc[22:26].assign(**{"demand:a": [110, 195, 110, 195]})}
    keys = {"commitment": True, "organizations": ["alpha"], "devices": {"meters": 8}}
    study = ga.Study(case, stores=battery(5, 5, initial=0), **keys)
    result = study.simulate({"mid": Informed()}, coupled=True)
    assert result.prices["a"].tolist() == pytest.approx([40, 42.42, 40, 90], abs=0.01)
    run = study.run(output=tmp_path / "run", in_process=True)
    assert run.verified, run.verification.failures
    assert np.allclose(run.prices, result.prices)
    assert run.totals["production_cost_eur"] == pytest.approx(result.totals["production_cost"])


@pytest.mark.heavy
def test_a_copied_environment_plans_with_its_own_actions():
    environment = ga.Study(RIVALS, commitment=True, stores=battery(5, 5)).environment(["mid"])
    assert environment.reset()[0]["mid"][2:4].tolist() == [100, 42]
    for _ in range(24):
        environment.step({"mid": 0})
    twin = copy.deepcopy(environment)
    for one, mark_up, sold_mw in ((environment, 100, 0), (twin, 10, 20)):
        assert max(one.step({"mid": mark_up})[4]["mid"]["power_mw"][0] for _ in range(24)) == pytest.approx(
            sold_mw, abs=0.01
        )


@pytest.mark.slow
def test_inc_dec_gaming_pays_with_commitment():
    """The northern unit costs 30, and sells 100 MW at the price of 50. It buys them back at its offer of 15."""
    units = {
        "wind": ("n", "wind", 0, 100, 0, 1),
        "coal": ("n", "coal", 10, 100, 0, 30),
        "gas": ("s", "gas", 10, 300, 0, 50),
    }
    case = market_of({"n": "Z", "s": "Z"}, units, {"demand:s": [250] * 2}, {"ns": ("n", "s", 0.2, 100)}).tables
    for commitment in (False, True):
        study = ga.Study(case, commitment=commitment, pricing="zonal")
        profits = [study.simulate({"coal": Bid(mark_up)}).profits["coal"].sum() for mark_up in (0, -15)]
        assert profits == pytest.approx([200 * (50 - 30), 200 * (50 - 15)])


class Cheapest:
    """Offers only the firm's cheapest unit."""

    def __init__(self):
        self.profit = {}

    def offer(self, unit):
        return unit.cost if unit.name == min(unit.firm, key=lambda name: unit.firm[name][0][1]) else []

    def operate(self, result):
        self.profit[result.name] = result.profit


@pytest.mark.slow
@pytest.mark.parametrize("keys", [{}, {"commitment": True}, {"day_ahead": True}])
def test_one_strategy_offers_for_a_firm(keys):
    result = ga.Study(tables(THREE, [130]), **keys).simulate({("base", "mid"): Cheapest})
    assert result.dispatch[["base", "mid", "peak"]].iloc[0].tolist() == pytest.approx([100, 0, 30], abs=1e-4)
    assert result.strategies["base", "mid"].profit == pytest.approx({"base": 100 * 70, "mid": 0}, abs=0.01)


def test_a_scenario_names_a_firm_and_chains_refuse_it(tmp_path):
    study = ga.Study(tables(THREE, [130]), strategies=[{"units": ["base", "mid"], "class": Cheapest, "firm": True}])
    assert study.simulate().prices["a"].tolist() == pytest.approx([90])
    with pytest.raises(ga.GridAccordError, match="one strategy for a `firm`"):
        study.run(output=tmp_path / "run")
    with pytest.raises(ga.GridAccordError, match="unit mid is listed twice"):
        study.simulate({("base", "mid"): Cheapest, "mid": Bid()})


def test_an_agent_may_be_a_firm_and_a_consumer_may_bid():
    study = ga.Study(tables(THREE, [130]), devices={"flexible_share": 0.3})
    environment = study.environment({"big": ["base", "mid"], "town": ["load-a"]})
    assert environment.resources == {"big": ["base", "mid"], "town": ["load-a"]}
    environment.reset()
    assert environment.step({"big": [0, 5], "town": 100})[1]["big"] == pytest.approx(100 * 30 + 30 * 5)
    served_mw = [-study.simulate({"load-a": Bid(mark_up)}).dispatch["load-a"].iloc[0] for mark_up in (0, 100)]
    assert served_mw == pytest.approx([117, 130])


@pytest.mark.slow
def test_a_strategy_reads_the_prices_of_the_forecast_and_not_those_of_real_time():
    class Reader(Bid):
        def offer(self, unit):
            self.seen = {**getattr(self, "seen", {}), (unit.stage, unit.start.hour): list(unit.price_forecast)}
            return super().offer(unit)

    case = tables(THREE, [60, 130, 190])
    case["actual"] = pd.DataFrame({"demand:a": [60, 60, 60]}, case["series"].index)
    seen = ga.Study(case, day_ahead=True).simulate({"mid": Reader(10)}).strategies["mid"].seen
    assert seen["day_ahead", 0] == seen["real_time", 0] == [20, 45, 90]
    assert seen["real_time", 2] == [90]


@pytest.mark.heavy
def test_a_strategy_without_a_copy_is_refused_unless_that_is_accepted(tmp_path):
    class Generating(Bid):
        def __init__(self):
            super().__init__(1)
            self.mark_ups = (mark_up for mark_up in range(9))

    with pytest.raises(ga.GridAccordError, match=r"no right result: .* at cost in plans.*mid"):
        ga.Study(EVENING, commitment=True).simulate({"mid": Generating})
    keys = {"commitment": True, "accept": ["uncopyable-strategy"]}
    with pytest.warns(StudyWarning, match="at cost in plans.*mid"):
        assert ga.Study(EVENING, **keys).simulate({"mid": Generating}).prices["a"].max() == pytest.approx(46)
    write_csv_folder(ga.Study(EVENING).case, tmp_path / "case")
    study = ga.Study(tmp_path / "case", strategies=[{"units": ["mid"], "class": Generating}], **keys)
    warnings = prepare(study.scenario, RunFolder(tmp_path / "run"), resume=False).warnings
    assert any("at cost in plans" in text for text in warnings)


FLAT = tables({"base": (0, 100, 20), "mid": (10, 100, 45), "peak": (0, 100, 90)}, [150] * 3)


@pytest.mark.slow
def test_plans_expect_the_mark_up_of_a_strategy_with_a_lock_and_leave_its_log_alone(tmp_path):
    """Mid asks 45 + 50, so the plan leaves it off for peak at 90. At cost, mid would run."""

    class Logging(Bid):
        def __init__(self):
            super().__init__(50)
            self.lock = threading.Lock()
            self.logs = {"file": log, "table": csv.DictWriter(log, ["is_preview"])}

        def offer(self, unit):
            with self.lock:
                self.logs["file"].write("preview: ")
                self.logs["table"].writerow({"is_preview": unit.is_preview})
                os.fsync(self.logs["file"].fileno())
            return super().offer(unit)

    with (tmp_path / "log").open("w") as log:
        result = ga.Study(FLAT, commitment=True, strict=True).simulate({"mid": Logging})
    assert result.dispatch["mid"].tolist() == [0] * 3
    assert (tmp_path / "log").read_text().splitlines() == ["preview: False"] * 3


class Undercutting(Bid):
    """Asks 30 more than its cost until it has its first result, and then 10 more."""

    def __init__(self):
        super().__init__(30)

    def operate(self, result):
        self.mark_up = 10


@pytest.mark.slow
@pytest.mark.parametrize("rule", ["nodal", "pay-as-bid", "zonal"])
def test_uplift_covers_no_preview_above_the_final_offer(rule):
    """The unit sets the price with 50 MW in each hour. It never sells at the 75 that the plan has expected."""
    study = ga.Study(FLAT, commitment=True)
    environment = study.environment(["mid"], rule)
    environment.reset()
    rewards = [environment.step({"mid": [mark_up]})[1]["mid"] for mark_up in (30, 10, 10)]
    result = study.simulate({"mid": Undercutting()}, rule)
    assert [*rewards, *result.profits["mid"]] == pytest.approx([1500, 500, 500] * 2, abs=0.01)
    assert result.totals["consumer_payments"] == pytest.approx(
        300 * 20 + 50 * 185 if rule == "pay-as-bid" else 150 * 185, abs=0.01
    )


@pytest.mark.heavy
def test_chains_pay_no_uplift_for_a_preview_above_the_final_offer(tmp_path):
    keys = {"commitment": True, "organizations": ["alpha"], "devices": {"meters": 8}}
    run = ga.Study(FLAT, **keys).run({"mid": Undercutting()}, output=tmp_path / "run", in_process=True)
    assert run.verified, run.verification.failures
    assert [run.totals["side_payments_eur"], run.totals["consumer_payments_eur"]] == pytest.approx(
        [0, 150 * 185], abs=0.01
    )


@pytest.mark.slow
@pytest.mark.parametrize("start", [0, 2])
def test_an_episode_that_begins_inside_a_planned_day_has_its_starts_and_uplift(start):
    """In the last hour, mid starts for 500, and gives its minimum at a cost of 45 and a price of 20."""
    case = tables({"base": (40, 120, 20), "mid": (20, 100, 45)}, [50, 50, 50, 130], {"mid": 500})
    environment = ga.Study(case, commitment=True).environment({"seller": "mid", "buyer": "load-a"})
    environment.reset(options={"start": start})
    rewards = [environment.step({})[1] for _ in range(start, 4)]
    assert rewards[-1] == pytest.approx({"seller": 0, "buyer": -130 * 20 - 500 - 20 * 25}, abs=0.01)
