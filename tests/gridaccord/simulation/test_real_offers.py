"""Real time answers the offers that strategies and agents really make, and tells them what they have really earned."""

import copy

import numpy as np
import pandas as pd
import pytest

import gridaccord as ga
from coordinator.scheduling.check import check_plan
from gridaccord.planning.schedules.planning import plans_for_chains
from gridaccord.runs.prepare import prepare
from gridaccord.runs.run_folder import RunFolder
from gridaccord.simulation.setting import Setting
from gridaccord.simulation.simulation import Simulation
from tests.gridaccord.markets.support.markets import market_of
from topology.csv_folder import write_csv_folder

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")]
both_keys = pytest.mark.parametrize("key", ["commitment", "day_ahead"])
SMALL_RUN = {"organizations": 1, "devices": {"meters": 12}}


def tables(units, demand_mw, starts=None, rules=None, first_hour=0):
    """Return one bus. A unit is (min_mw, max_mw, cost), and those in `starts` are off."""
    rows = {name: ("a", "generator", least_mw, most_mw, 0, cost) for name, (least_mw, most_mw, cost) in units.items()}
    frames = market_of({"a": "A"}, rows, {"demand:a": demand_mw}, starts=starts).tables
    if rules:
        states = {name: {"on_before": name not in (starts or ())} | own for name, own in rules.items()}
        frames["commitment/units"] = pd.DataFrame.from_dict(states, orient="index")
    return frames | {"series": frames["series"].shift(first_hour - 7, "h")}


def rivals(hours, first_hour=0, **rules):
    units = {"big": (20, 200, 45), "rival": (20, 150, 90)}
    return tables(units, [120] * hours, {"rival": 500}, {"rival": rules}, first_hour)


class Learned:
    """Takes the next of its mark-ups after each result, so no preview foresees them. With None, it offers nothing."""

    def __init__(self, *mark_ups):
        self.mark_ups = mark_ups
        self.profits = []

    def offer(self, unit):
        mark_up = self.mark_ups[min(len(self.profits), len(self.mark_ups) - 1)]
        return [] if mark_up is None else [(power_mw, price + mark_up) for power_mw, price in unit.cost]

    def operate(self, result):
        self.profits.append(result.profit)


class Climber(Learned):
    def operate(self, result):
        self.mark_ups = (self.mark_ups[0] + (10 if result.power_mw > 100 else -10),)


def assert_close(values, expected):
    assert list(values) == pytest.approx(list(expected), abs=0.01)


@pytest.mark.heavy(keep=["others0-keys2"])
@pytest.mark.parametrize("keys", [{"commitment": True}, {"day_ahead": True}, {"commitment": True, "pricing": "zonal"}])
@pytest.mark.parametrize("others", [{}, {"rival": Learned(0)}])
def test_a_fast_start_rival_answers_a_climbing_price(keys, others):
    """The rival replaces 100 MW at 90 and starts for 500, which pays above 95. It stops at 85, and is made whole."""
    result = ga.Study(rivals(10), **keys).simulate({"big": Climber(0)} | others)
    assert_close(result.prices["a"], [45, 55, 65, 75, 85, 95, 90, 90, 85, 95])
    assert_close(result.dispatch["rival"], [0] * 6 + [100, 100, 0, 0])
    assert_close(result.profits["rival"], [0] * 10)
    assert_close(result.totals[["switching_cost", "side_payments"]], [500, 500])


@both_keys
@pytest.mark.parametrize(
    ("rival", "rules", "rival_mw"),
    [
        (Learned(0, 200), {}, [0, 0, 0, 0]),
        (Learned(0, None), {}, [0, 0, 0, 0]),
        (Learned(None, 0, 0, None), {}, [0, 100, 100, 0]),
        (Learned(0), {"min_up_h": 4}, [0, 0, 0, 0]),
        (Learned(0), {"ramp_up_mw_per_h": 30}, [0, 30, 60, 90]),
    ],
)
def test_a_start_follows_the_real_offer_and_the_rules_of_the_rival(key, rival, rules, rival_mw):
    result = ga.Study(rivals(4, **rules), **{key: True}).simulate({"big": Learned(0, 100), "rival": rival})
    assert_close(result.dispatch["rival"], rival_mw)


@both_keys
def test_a_slow_unit_starts_before_demand_is_shed(key):
    result = ga.Study(rivals(3, min_up_h=4), **{key: True}).simulate({"big": Learned(0, None, 0)})
    assert_close(result.dispatch["rival"], [0, 100, 20])


@pytest.mark.parametrize(
    ("rules", "last_mw", "rival_mw"), [({"min_up_h": 2}, 30, [0, 0, 0]), ({"ramp_down_mw_per_h": 30}, 50, [0, 60, 30])]
)
def test_with_commitment_a_start_leaves_room_for_the_later_minimums_of_the_plan(rules, last_mw, rival_mw):
    """The planned unit needs 20 MW of the last hour's demand."""
    case = rivals(3, **rules)
    case["series"]["demand:a"] = [120, 120, last_mw]
    assert_close(ga.Study(case, commitment=True).simulate({"big": Learned(0, 100)}).dispatch["rival"], rival_mw)


class Checking(Learned):
    """Fails unless it is told the profits of the rival in the test below."""

    def operate(self, result):
        assert abs(result.profit - [0, 80, -900, 900][len(self.profits)]) < 0.01, result
        super().operate(result)


@pytest.mark.heavy
@both_keys
def test_chains_follow_a_start_over_midnight_and_tell_its_settled_profit(key, tmp_path):
    """At 23:00, the rival asks 1 more for 100 MW. Uplift pays its start of 500, less the mark-up on 20 MW of minimum.

    Its minimum time then keeps it at 20 MW for an hour of the next day. It loses 900 there, and gets them back.
    """
    write_csv_folder(ga.Study(rivals(4, 22, min_up_h=2)).case, tmp_path / "case")
    strategies = {"big": Learned(0, 100, 0), "rival": Checking(1)}
    entries = [{"units": [unit], "class": strategy} for unit, strategy in strategies.items()]
    study = ga.Study(tmp_path / "case", strategies=entries, **{key: True}, **SMALL_RUN)
    run = study.run(output=tmp_path / "run", in_process=True)
    assert run.verified, run.verification.failures
    assert_close(run.prices["a"], [45, 91, 45, 45])
    assert run.totals["side_payments_eur"] == pytest.approx(480 + 900, abs=0.01)
    assert run.totals["production_cost_eur"] == pytest.approx(360 * 45 + 120 * 90 + 500, abs=0.01)
    folder = RunFolder(tmp_path / "again")
    begun, resumed = (prepare(study.scenario, folder, resume=resume).parts[0] for resume in (False, True))
    assert [plan.digest for plan in begun.fleets] == [plan.digest for plan in resumed.fleets]


def erratic_market(seed):
    """Return ten hours around midnight in which units with ramps and minimum times change their minds."""
    random = np.random.default_rng(seed)
    units = {"big": (20, 150, 45), "mid": (20, 80, 60), "peak": (10, 90, 90), "oil": (0, 300, 400)}
    choices = {
        "min_up_h": [1, 2, 3],
        "min_down_h": [1, 2, 4],
        "ramp_up_mw_per_h": [20, 90],
        "ramp_down_mw_per_h": [20, 90],
    }
    rules = {name: {rule: random.choice(values) for rule, values in choices.items()} for name in ("mid", "peak")}
    case = tables(units, random.uniform(110, 220, 10).round(1), {"mid": 300, "peak": 100}, rules, 18)
    return case, {name: Learned(0, *random.choice([0, 0, 7, 150, None], 9)) for name in ("big", "mid")}


@pytest.mark.sample(2)
@pytest.mark.parametrize("seed", [0, 1, 2, 4, 5, 6, 7, 8, 9, 16])
def test_a_plan_with_the_starts_of_real_time_passes_the_checks_of_validators(seed):
    case, strategies = erratic_market(seed)
    study = ga.Study(case, commitment=True)
    simulation = Simulation(Setting(study.scenario, study.case, strategies), strategies)
    while not simulation.is_over:
        simulation.step()
    assert simulation.days.starts.costs
    for day in simulation.days.accounts.passed:
        assert not day.planned.cut_off
        for planned in plans_for_chains(day.planned).values():
            check_plan(planned.assets, planned.plan)


class AfterMidnight:
    def __init__(self, mark_up):
        self.mark_up = mark_up

    def offer(self, unit):
        return [(power_mw, price + self.mark_up * (unit.start.hour > 0)) for power_mw, price in unit.cost]


@pytest.mark.heavy(keep=["40-4800-commitment"])
@both_keys
@pytest.mark.parametrize(("mark_up", "profit_per_h"), [(40, 40 * 120), (100, 0)])
def test_an_agent_makes_the_offers_of_a_strategy_for_a_day(key, mark_up, profit_per_h):
    """At 85 the unit serves all demand, and at 145 the plans leave it off. The study begins at 22:00."""
    study = ga.Study(rivals(6, 22), **{key: True})
    environment = study.environment(["big"], daily=True)
    environment.reset()
    assert environment.action_space("big").shape == (24, 1)
    with pytest.raises(ga.GridAccordError, match="give 24 rows of 1 finite mark-ups"):
        environment.step({"big": [0, mark_up]})
    rewards = [environment.step({"big": [0] + [mark_up] * 23})[1]["big"] for _ in range(2)]
    assert not environment.agents
    assert_close(rewards, [2 * profit_per_h, 3 * profit_per_h])
    assert_close(study.simulate({"big": AfterMidnight(mark_up)}).profits["big"].resample("D").sum(), rewards)


@both_keys
def test_a_rival_answers_each_action_of_an_agent_and_of_its_copy(key):
    environment = ga.Study(rivals(3), **{key: True}).environment()
    environment.reset()
    prices = [environment.step({"big": mark_up})[4]["big"]["price"][0] for mark_up in (0, 100)]
    twin = copy.deepcopy(environment)
    prices.append(environment.step({"big": 100})[4]["big"]["price"][0])
    assert_close(prices, [45, 90, 90])
    assert twin.step({"big": 100, "rival": 100})[4]["rival"]["power_mw"][0] == 0


def test_a_unit_is_told_its_start():
    """It earns (20 - 50) * 30 at its minimum and (120 - 50) * 60 at its maximum, and starts for 2,500."""
    case = tables({"coal": (0, 100, 20), "gas": (30, 60, 50), "oil": (0, 100, 120)}, [80, 110, 170, 80], {"gas": 2500})
    result = ga.Study(case, commitment=True).simulate({"gas": Learned(0)})
    assert_close(result.strategies["gas"].profits, [0, -900, 4200, -2500])
    assert_close(result.profits["gas"], [0, -900, 4200, -2500])


def test_a_store_is_told_the_price_of_its_position():
    """It has sold 20 MW at 50, so it gains nothing from a real-time price of 300."""
    case = tables({"coal": (0, 100, 20), "gas": (0, 60, 50), "oil": (0, 100, 300)}, [70, 140])
    case["actual"] = pd.DataFrame({"demand:a": [70, 190]}, case["series"].index)
    battery = ga.Battery(name="b", bus="a", power_mw=20, energy_mwh=20, initial=0, efficiency=1)
    result = ga.Study(case, day_ahead=True, stores=[battery]).simulate({"battery-b": Learned(0)})
    assert_close(result.strategies["battery-b"].profits, [-400, 1000])


PLANTS = {"big": (80, 200, 20), "block": (50, 50, 30), "rival": (0, 300, 90)}


@pytest.mark.heavy
@both_keys
def test_a_withheld_unit_and_a_dear_block_stay_off_also_on_chains(key, tmp_path):
    study = ga.Study(tables(PLANTS, [280] * 2), **{key: True}, **SMALL_RUN)
    assert_close(study.simulate({"block": Learned(50)}).dispatch["block"], [50, 50])
    assert_close(study.simulate({"big": Learned(None), "block": Learned(500)}).dispatch["rival"], [280, 280])
    run = study.run(output=tmp_path / "run", in_process=True)
    assert run.verified, run.verification.failures
    assert run.totals["production_cost_eur"] == pytest.approx(560 * 90, abs=0.01)


@pytest.mark.heavy(keep=["rules1-big_mw1-commitment"])
@both_keys
@pytest.mark.parametrize(
    ("rules", "big_mw"),
    [
        ({"must_run": True}, [80] * 4),
        ({"min_up_h": 4, "hours_before": 1}, [80, 80, 80, 0]),
        ({"ramp_down_mw_per_h": 50, "power_before_mw": 200}, [150, 100, 80, 0]),
    ],
)
def test_a_withheld_unit_keeps_its_own_rules_over_midnight(key, rules, big_mw):
    case = tables(PLANTS, [280] * 4, rules={"big": rules}, first_hour=23)
    assert_close(ga.Study(case, **{key: True}).simulate({"big": Learned(None)}).dispatch["big"], big_mw)


class DearMinimum:
    def __init__(self, mark_up):
        self.mark_up = mark_up

    def offer(self, unit):
        return ga.UnitOffer(unit.cost, minimum_price=unit.minimum_cost + self.mark_up)


@both_keys
def test_a_strategy_prices_its_minimum_apart_from_its_steps(key):
    """The unit saves 200 * (90 - 20) an hour, which is 175 for each of its 80 MW of minimum."""
    study = ga.Study(tables(PLANTS, [280]), **{key: True})
    assert_close((study.simulate({"big": DearMinimum(more)}).dispatch["big"].sum() for more in (165, 185)), [200, 0])
    with pytest.raises(ga.GridAccordError, match="a price of nan per MWh is out of range"):
        study.simulate({"big": DearMinimum(np.nan)})


@both_keys
@pytest.mark.parametrize(("later_mw", "shed_mwh"), [(30, 10), (40, 0)])
def test_a_shortage_starts_no_unit_that_leaves_more_energy_without_a_taker(key, later_mw, shed_mwh):
    """A withheld unit leaves 10 MW short. Gas would then have to give 40 MW for three hours."""
    units = {"coal": (0, 100, 20), "hydro": (0, 20, 30), "gas": (40, 100, 50)}
    frames = tables(units, [110, 110, later_mw, later_mw], {"gas": 0}, {"gas": {"min_up_h": 3}})
    result = ga.Study(frames, **{key: True}).simulate({"hydro": Learned(0, None, 0)})
    assert result.totals["shed_mwh"] == pytest.approx(shed_mwh, abs=0.01)
    assert_close(result.dispatch["gas"], [0, *[0 if shed_mwh else 40] * 3])
