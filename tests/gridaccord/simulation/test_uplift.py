"""Uplift covers what a unit loses by following the market, and nothing else. All values are worked out by hand."""

from dataclasses import replace

import pandas as pd
import pytest

import gridaccord as ga
from coordinator.extensions.day_ahead.books import PlanRules
from gridaccord.verification.plans.plans import DayAheadChecks
from tests.gridaccord.markets.support.markets import hourly, market_of
from tests.gridaccord.runs.support import events, of_kind
from tests.gridaccord.simulation.stages import random_days, series, two_areas
from tests.support.diagnostics import raised
from tests.support.run_records import read_run

pytestmark = pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")
OIL = {"oil": ("south", 0, 200, 300)}


class InRealTime(ga.Strategy):
    """Sells at cost a day ahead. In real time, it offers a share of its power at another price."""

    def __init__(self, price, share=1):
        self.price = price
        self.share = share

    def offer(self, unit):
        return unit.cost if unit.stage == "day_ahead" else [(mw * self.share, self.price) for mw, _ in unit.cost]


class Dear(InRealTime):
    def __init__(self):
        super().__init__(500)


class Free(InRealTime):
    def __init__(self):
        super().__init__(0)


class SuddenlyFree(Free):
    def offer(self, unit):
        return unit.cost if unit.is_preview else super().offer(unit)


class Withholding(InRealTime):
    def __init__(self):
        super().__init__(20, 0.5)


def coal(actual=None, **more):
    """The unit sells 90 MW at its cost of 20, for three hours."""
    return two_areas({"it": ("south", 20, 100, 20)} | OIL, {"demand:south": [90] * 3}, actual, **more)


def gas(actual=None, bus="south", demand_mw=120):
    """The unit starts for 1,000, and runs at its minimum of 50 MW for two hours. It costs 50, and the price is 20."""
    units = {"coal": ("north", 0, 100, 20), "it": (bus, 50, 100, 50)} | OIL
    rules = {"it": {"on_before": False}}
    return two_areas(units, {"demand:south": [demand_mw] * 2}, actual, rules=rules, starts={"it": 1000})


def wind():
    forecast = {"demand:south": [90] * 2, "available:it": 100}
    rules = {"it": {"ramp_up_mw_per_h": 1000}}
    return two_areas({"it": ("south", 0, 100, 2)} | OIL, forecast, {"available:it": [100, 60]}, rules=rules)


def priced_reserve():
    """The unit holds 10 MW, for which it asks 7 and gets 7."""
    frames = gas() | {"commitment/series": series({"reserve:all": [10, 10]})}
    frames["commitment/reserve_offers"] = pd.DataFrame({"up_price": {"it": 7}})
    return frames


def slow_gas():
    """Coal fails for an hour. The unit then has to run for four hours, at its minimum in three of them."""
    units = {"coal": ("south", 10, 100, 20), "it": ("south", 50, 100, 50)} | OIL
    rules = {"it": {"on_before": False, "min_up_h": 4, "min_down_h": 4}}
    actual = {"unit_in_service:coal": [1, 0, 1, 1, 1]}
    return two_areas(units, {"demand:south": [80] * 5}, actual, rules=rules, starts={"it": 1000})


def repaired():
    """The second day is sold without the unit, which has failed. It is back an hour after midnight."""
    frames = coal(rules={"it": {"on_before": False}}, starts={"it": 700})
    first = "2025-04-07T23:00:00+00:00"
    return frames | {
        "series": series({"demand:south": [0, 90, 90]}, first=first),
        "actual": series({"unit_in_service:it": [0, 0, 1]}, first=first),
    }


RAMP = {"it": {"ramp_up_mw_per_h": 30, "ramp_down_mw_per_h": 100}}
CASES = {
    # The case, the key, the unit's strategy, its uplift, and its profit.
    "fails": (coal({"unit_in_service:it": [1, 0, 0]}), "day_ahead", None, 0, -180 * 280),
    "restarts": (
        coal({"unit_in_service:it": [1, 0, 1]}, rules={"it": {"on_before": True}}, starts={"it": 700}),
        "day_ahead",
        None,
        0,
        -90 * 280 - 700,
    ),
    "raises its offer": (coal(), "day_ahead", Dear, 0, -210 * 280),
    "withholds": (coal(), "day_ahead", Withholding, 0, -90 * 280),
    "errs in its forecast": (wind(), "day_ahead", None, 0, -30 * 298),
    "ramps back from a derating": (coal({"available:it": [30, 100, 100]}, rules=RAMP), "day_ahead", None, 0, -90 * 280),
    "ramps back from low demand": (coal({"demand:south": [30, 90, 90]}, rules=RAMP), "day_ahead", None, 30 * 280, 0),
    "is committed": (gas(), "commitment", None, 4000, 0),
    "has sold ahead": (gas(), "day_ahead", None, 4000, 0),
    "fails after its start": (gas({"unit_in_service:it": [1, 0]}), "day_ahead", None, 2500, -50 * 280),
    "lowers its offer": (gas(), "day_ahead", Free, 4000, -100 * 30),
    "lowers its offer in its band": (gas(), "commitment", SuddenlyFree, 0, -200 * 30 - 1000),
    "lowers its offer in the plan": (gas(), "commitment", Free, 0, -200 * 30 - 1000),
    "is started in real time": (gas({"demand:south": [120, 120]}, demand_mw=90), "day_ahead", None, 4000, 0),
    "replaces a failed unit": (slow_gas(), "day_ahead", None, 1000 + 150 * 30, 0),
    "is stopped for low demand": (coal({"demand:south": [90, 90, 10]}), "day_ahead", None, 90 * 280, 0),
    "is repaired early": (repaired(), "day_ahead", None, 700, 0),
    "asks a price for reserve": (priced_reserve(), "day_ahead", None, 4000, 140),
}


def study_of(name):
    frames, key, strategy, uplift, profit = CASES[name]
    study = ga.Study(frames, organizations=1, devices={"meters": 8, "flexible_share": 0}, **{key: True})
    return study, study.simulate({"it": strategy} if strategy else {}), uplift, profit


@pytest.mark.heavy(keep=["raises its offer"])
@pytest.mark.parametrize("name", CASES)
def test_consumers_pay_a_unit_for_following_the_market(name):
    _, result, uplift, profit = study_of(name)
    assert result.totals["extra_payments"] == pytest.approx(uplift, abs=0.1)
    assert result.profits["it"].sum() == pytest.approx(profit, abs=0.1)
    assert result.totals["operator_surplus"] == pytest.approx(0, abs=0.01)


@pytest.mark.heavy
@pytest.mark.sample(3, of="name")
@pytest.mark.parametrize("name", CASES)
def test_chains_pay_the_same(name, tmp_path):
    study, _, uplift, _ = study_of(name)
    assert_paid(study.run(output=tmp_path / "run", in_process=True), uplift)
    assert not of_kind(events(tmp_path / "run"), "bills_open"), "nobody waits for a region without resources"


@pytest.mark.heavy
def test_a_refund_of_an_outage_is_verified_only_under_the_earlier_rule(tmp_path):
    study_of("fails")[0].run(output=tmp_path / "run", in_process=True)
    record = read_run(tmp_path / "run")
    (day,) = next(region for region in record.regions if region.name == "south").day_ahead.days.values()
    debit, credit = day.lines
    refund = credit.cost - credit.revenue
    assert refund / 1e6 == pytest.approx(50_400)
    day.lines = [replace(debit, amount=-refund), replace(credit, amount=refund)]
    for rules, failures in ((day.rules, 2), (PlanRules(), 0)):
        day.rules = rules
        (checks := DayAheadChecks(record, is_finished=True)).run()
        assert len(checks.payments.failures) == failures


def assert_paid(run, uplift):
    assert run.verified, [*run.verification.failures]
    lines = run.tables["side_payments"].to_pandas()
    assert lines["amount_micro"].sum() == 0
    assert lines.loc[lines["resource"] == "unit-it", "amount_micro"].sum() / 1e6 == pytest.approx(uplift, abs=0.1)


@pytest.mark.slow
@pytest.mark.parametrize("key", ["commitment", "day_ahead"])
def test_consumer_payments_include_uplift(key):
    assert ga.Study(gas(), **{key: True}).simulate().totals["consumer_payments"] == pytest.approx(240 * 20 + 4000)


def test_the_importer_pays_for_the_plan_of_a_region_without_consumers():
    result = ga.Study(gas(bus="north"), commitment=True).simulate()
    assert result.side_payments.sum()[["it", "load-south"]].tolist() == pytest.approx([4000, -4000])


def turbine_without_consumers(lines):
    units = {"coal": ("s", "coal", 0, 100, 0, 20), "turbine": ("n", "gas", 10, 100, 0, 60)}
    market = market_of({"n": "N", "s": "S"}, units, {"demand:s": [80]}, lines, {"turbine": 300})
    return market.with_keys(day_ahead=True)


@pytest.mark.heavy
def test_the_importer_pays_for_a_start_of_real_time_in_a_region_without_consumers(tmp_path):
    market = turbine_without_consumers({"ns": ("n", "s", 0.1, 500)}).with_tables(actual=hourly({"demand:s": [150]}))
    result = market.study().simulate()
    assert result.side_payments.sum().to_dict() == pytest.approx({"coal": 0, "turbine": 300, "load-s": -300}, abs=0.1)
    run = market.run(tmp_path)
    by_region = run.tables["side_payments"].to_pandas().groupby("region", observed=True).amount_eur.sum()
    assert by_region.to_dict() == pytest.approx({"N": 300, "S": -300}, abs=0.1)
    assert not result.warnings
    assert not run.warnings


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore")
def test_the_operator_of_an_island_without_consumers_pays_its_uplift(tmp_path):
    """The turbine starts to charge a battery, which is no consumer."""
    battery = {"name": "isle", "bus": "n", "power_mw": 50, "energy_mwh": 50, "initial": 0, "min_final": 0.4}
    market = turbine_without_consumers(None).with_keys(batteries=[battery])
    result = market.study().simulate()
    amounts = {"coal": 0, "turbine": 300, "load-s": 0, "battery-isle": 0}
    assert result.side_payments.sum().to_dict() == pytest.approx(amounts, abs=0.1)
    for way in (result, market.run(tmp_path)):
        assert raised("operator-pays-uplift", way.diagnostics).subjects == ("N",)


def after_an_outage(seed, minutes, hours=12):
    frames = random_days(seed, hours) | {"actual": series({"unit_in_service:g0": [1, 1, 0, 0] + [1] * (hours - 4)})}
    errors = {"available": 0.2 * (seed % 2)}
    return ga.Study(
        frames,
        day_ahead=True,
        real_time_minutes=minutes,
        forecast_errors=errors,
        organizations=1,
        devices={"meters": 20},
    )


@pytest.mark.heavy
@pytest.mark.sample(1)
@pytest.mark.parametrize("minutes", [60, 15])
@pytest.mark.parametrize("seed", range(8))
def test_no_healthy_unit_loses_through_the_outage_of_another(seed, minutes):
    profits = after_an_outage(seed, minutes).simulate().profits.sum()
    assert profits[["g1", "g2", "g3", "g4", "g5"]].min() > -0.5


@pytest.mark.heavy
def test_chains_pay_for_the_setpoints_of_a_new_commitment(tmp_path):
    study = after_an_outage(1, 30, hours=5)
    uplift = study.simulate(coupled=True).totals["extra_payments"]
    run = study.run(output=tmp_path / "run", in_process=True)
    assert run.verified, [*run.verification.failures]
    assert run.tables["side_payments"].to_pandas()["amount_micro"].clip(0).sum() / 1e6 == pytest.approx(uplift, abs=0.1)
    assert uplift > 0
