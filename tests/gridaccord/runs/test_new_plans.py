"""A run plans the rest of its day again when a fault takes lines out of service, and when they are back."""

from collections import Counter

import pandas as pd
import pytest

import gridaccord as ga
from coordinator.scheduling.check import check_plan
from gridaccord.planning.market import market_of as scenario_market
from gridaccord.planning.new_plans import days_with_outages
from gridaccord.runs.grid_changes import with_faults
from gridaccord.simulation.two_settlement.schedules import schedules
from tests.gridaccord.markets.support.markets import market_of, rows
from tests.gridaccord.simulation.stages import random_days

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore::gridaccord.DiagnosticWarning")]
ISLANDED = {"kind": "islanded", "interval": 1, "region": "south"}
LINE_OUTAGE = ISLANDED | {"kind": "line_outage", "line": "line"}
COSTS = {"coal": 20, "gas": 50, "oil": 150}


def importing(hours, fault, **keys):
    """The south imports its 50 MW from coal. Without the line, gas is cheaper than oil, but the plan leaves it off."""
    units = {
        "coal": ("a", "coal", 0, 200, 0, COSTS["coal"]),
        "gas": ("b", "gas", 40, 100, 0, COSTS["gas"]),
        "oil": ("b", "oil", 0, 100, 0, COSTS["oil"]),
    }
    series = {"demand:a": [10] * hours, "demand:b": 50}
    market = market_of({"a": "north", "b": "south"}, units, series, {"line": ("a", "b", 0.1, 100)}, {"gas": 500})
    return market.with_keys(devices={"flexible_share": 0}, faults=[fault], **keys)


@pytest.mark.heavy(keep=["False"])
@pytest.mark.parametrize("has_strategy", [False, True])
def test_a_run_starts_a_unit_for_an_island(tmp_path, monkeypatch, has_strategy):
    """With a strategy, the plans come from a rehearsal."""
    (tmp_path / "at_cost.py").write_text("class AtCost:\n    def offer(self, unit):\n        return unit.cost\n")
    monkeypatch.syspath_prepend(tmp_path)
    strategies = [{"units": ["coal"], "class": "at_cost:AtCost"}] * has_strategy
    result = importing(2, ISLANDED, commitment=True, strategies=strategies).run(tmp_path)
    assert sum(cost * result.dispatch[unit].sum() for unit, cost in COSTS.items()) + 500 == pytest.approx(4400)
    uplift = result.tables["side_payments"].to_pandas().set_index("resource")["amount_eur"]
    assert uplift["unit-gas"] == pytest.approx(500, abs=0.01)


@pytest.mark.heavy
def test_units_stop_again_when_the_line_is_back_and_nothing_foresees_the_fault(tmp_path):
    """Coal can fall by only 50 MW an hour, so the fault uses up its ramp. The first hour has its usual price."""
    market = importing(4, LINE_OUTAGE | {"intervals": 2}, commitment=True)
    rules = rows(["on_before", "ramp_down_mw_per_h"], gas=(False, None), coal=(True, 50))
    result = market.with_tables(**{"commitment/units": rules}).run(tmp_path)
    assert result.dispatch["gas"].tolist() == pytest.approx([0, 50, 50, 0])
    assert result.dispatch["coal"].tolist() == pytest.approx([60, 10, 10, 60])
    assert result.prices["b"].tolist() == pytest.approx([20, 50, 50, 20], abs=0.01)


@pytest.mark.heavy
def test_two_stages_start_a_slow_unit_and_sell_the_next_day_without_the_line(tmp_path):
    market = importing(3, ISLANDED | {"intervals": 2}, day_ahead=True)
    series = market.tables["series"].set_axis(pd.date_range("2030-01-07 22:00", periods=3, freq="h", tz="UTC"))
    rules = rows(["on_before", "quick"], gas=(False, False))
    result = market.with_tables(series=series, **{"commitment/units": rules}).run(tmp_path)
    assert result.dispatch["gas"].tolist() == pytest.approx([0, 50, 50])
    sold = result.tables["positions"].to_pandas().query("resource == 'unit-gas'")
    assert sold["position_mw"].tolist() == pytest.approx([0, 0, 50])
    assert sold["price_eur_per_mwh"].tolist() == pytest.approx([20, 20, 50])


@pytest.mark.heavy(keep=["1-14-4"])
@pytest.mark.parametrize(("seed", "first", "count"), [(0, 3, 4), (1, 14, 4), (2, 15, 1)])
def test_the_old_and_the_new_plan_together_keep_all_rules(seed, first, count):
    """The first day has 16 hours."""
    faults = [ISLANDED | {"interval": first, "intervals": count}]
    study = ga.Study(random_days(seed, hours=19), commitment=True, look_ahead_h=2, faults=faults)
    market = scenario_market(study.scenario, study.case, with_plans=False)
    calm = next(days_with_outages(market))
    days = [*days_with_outages(with_faults(market, study.scenario.faults))]
    for (_, _, before), (_, _, after) in zip(calm.units, days[0].units, strict=True):
        assert after.power_w[:first] == before.power_w[:first]
    exports_w = Counter()
    for day, numbers in zip(days, market.days, strict=True):
        for region, inputs in day.inputs.items():
            check_plan(inputs.assets, day.stage.planned[region].plan)
        assert [own.on[: len(numbers)] for own in schedules(day)] == [plan.on for _, _, plan in day.units]
        plan = day.stage.planned["south"].plan
        for place, number in enumerate(numbers):
            exports_w[number] = sum(power_w[place] for power_w in (*(own.power_w for own in plan.units), *plan.stores))
            exports_w[number] += sum(offer.fixed_w for offer in day.inputs["south"].offers[place])
    assert not days[1].cut_off
    assert max(abs(exports_w[number]) for number in range(first, first + count)) < 1000 or days[0].misses
    assert max(map(abs, exports_w.values())) > 10**6
