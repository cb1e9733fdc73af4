"""A plan keeps its gap and its limit of nodes, and the methods for large days keep its bound true."""

import json
import random
import re
from dataclasses import replace

import pytest

import gridaccord as ga
from benchmarks import central_commitment as central
from coordinator.market.offers import Offer
from coordinator.scheduling import model
from coordinator.scheduling.costs import coarse, cost_micro_per_h
from coordinator.scheduling.model import Effort, Output, State, Unit
from coordinator.scheduling.reserves import Reserves
from coordinator.scheduling.turn import search
from coordinator.scheduling.whole_day import plan_day
from gridaccord.api.studies import StudyWarning
from gridaccord.planning.market import market_of
from gridaccord.planning.market_stages import DayPlanner
from tests.benchmarks.test_commitment import random_instance
from tests.coordinator.scheduling.test_stage import EUR, MW, RULES, days, in_order, sessions
from tests.gridaccord.support import gridaccord
from tests.support.diagnostics import raised


@pytest.fixture
def all_days_are_large(monkeypatch):
    monkeypatch.setattr(model, "LARGE_FROM", 0)
    monkeypatch.setattr(model, "SMALL_UP_TO", 0)


@pytest.fixture(scope="module")
def lumpy(tmp_path_factory):
    """A day whose relaxation is far from whole, and its optimum by a program that shares no code with the stage."""
    instance = random_instance(1, 8)
    path = tmp_path_factory.mktemp("lumpy") / "day.json"
    path.write_text(json.dumps(instance))
    return path, central.solve(instance, 8, None, 1e-7, 10_000, tight=False).cost


@pytest.mark.heavy(keep=["keys0-False"])
@pytest.mark.parametrize("is_large", [False, True])
@pytest.mark.parametrize(
    "keys",
    [{"plan_gap": 0}, {"plan_gap": 0.05}, {"plan_nodes": 0}, {"plan_nodes": 1}],
)
def test_the_optimum_lies_between_the_bound_and_the_cost(lumpy, keys, is_large, request):
    path, optimum = lumpy
    if is_large:
        request.getfixturevalue("all_days_are_large")
    study = ga.Study(path, commitment=True, **keys)
    lines = []
    market = market_of(study.scenario, study.case, on_chains=False, with_plans=False)
    (day,) = DayPlanner(market).planned_days(lines.append)
    assert day.cost.bound - 0.01 <= optimum <= day.cost.cost + 0.01
    used_nodes = re.findall(r"gap [\d.]+% after (\d+) of", "\n".join(lines))
    assert max(map(int, used_nodes)) <= study.scenario.plan_nodes
    if "plan_gap" in keys:
        assert 1 - day.cost.bound / day.cost.cost <= keys["plan_gap"] + 5e-5
        assert not day.missed_gap


@pytest.mark.slow
@pytest.mark.parametrize("good_gap", [0, 1], ids=["poor rounding", "good rounding"])
def test_a_search_from_the_rounded_relaxation_keeps_the_bound_true(lumpy, good_gap, monkeypatch):
    path, optimum = lumpy
    monkeypatch.setattr(model, "SMALL_UP_TO", 0)
    monkeypatch.setattr(search, "_GOOD_GAP", good_gap)
    study = ga.Study(path, commitment=True)
    (day,) = DayPlanner(market_of(study.scenario, study.case, on_chains=False, with_plans=False)).planned_days()
    assert day.cost.bound - 0.01 <= optimum <= day.cost.cost + 0.01
    assert day.cost.cost <= 1.005 * optimum


@pytest.mark.heavy(keep=["day_ahead"])
@pytest.mark.parametrize("stage", ["commitment", "day_ahead"])
def test_a_plan_that_misses_its_gap_says_so(lumpy, stage):
    warning = "misses that of 0.1%; raise `plan_nodes`"
    with pytest.warns(StudyWarning) as caught:
        result = ga.Study(lumpy[0], plan_gap=0.001, plan_nodes=0, **{stage: True}).simulate()
    assert any(warning in str(entry.message) for entry in caught)
    shown = gridaccord("couple", lumpy[0], f"--{stage}".replace("_", "-"), "--plan-gap=0.001", "--plan-nodes=0")
    assert warning in " ".join((shown.out + shown.err).split())
    assert "after 0 of at most 0 nodes" in shown.err
    assert warning in raised("plan-gap", result.diagnostics)


@pytest.mark.slow
@pytest.mark.parametrize("text", ["1", "-0.1", "nan"])
def test_a_gap_must_be_a_small_share(lumpy, text):
    assert "give a share" in gridaccord("couple", lumpy[0], "--commitment", f"--plan-gap={text}").err


def planned(regions):
    cut, coupling = sessions()
    return plan_day(in_order(cut, regions), coupling, RULES).planned


@pytest.mark.slow
def test_lazy_rows_give_the_same_plan_and_prices(request):
    regions = [replace(day, reserve_w=[0] * 3, reserves=Reserves()) for day in days()]
    usual = planned(regions)["east"]
    request.getfixturevalue("all_days_are_large")
    large = planned(regions)["east"]
    assert large.turn.cost_micro == pytest.approx(usual.turn.cost_micro)
    assert large.priced.prices == usual.priced.prices == (("secret-b", (10 * EUR, 30 * EUR, 10 * EUR)),)


@pytest.mark.usefixtures("all_days_are_large")
def test_rounding_stops_a_unit_whose_minimum_overloads_a_line():
    coal = Unit("coal", (Output(120 * MW, ((80 * MW, 10 * EUR),), 1200 * EUR),), State(True, 9))
    gas = Unit("gas", (Output(0, ((200 * MW, 30 * EUR),)),), State(True, 9))
    west, east = (replace(day, effort=Effort(nodes=2)) for day in days(coal, gas))
    east = replace(east, offers=[[Offer("load", "secret-b", -150 * MW, ())]] * 3)
    outcome = planned([west, east])["west"]
    assert outcome.plan.units[0].on == (False,) * 3
    assert outcome.turn.cost_micro == 3 * 150 * 30 * EUR


@pytest.mark.parametrize("share", [0, 0.001, 0.05])
def test_coarse_costs_are_never_dearer_and_little_cheaper(share):
    draw = random.Random(1)
    prices = sorted(draw.randint(-5 * EUR, 90 * EUR) for _ in range(40))
    output = Output(MW, tuple((draw.randint(1, 9 * MW), price) for price in prices), 500 * EUR)
    fewer = coarse(output, share)
    assert fewer.max_w == output.max_w
    assert (len(fewer.steps) < len(output.steps)) == bool(share)
    for power_w in range(MW, output.max_w, MW // 2):
        saved = cost_micro_per_h(output, power_w) - cost_micro_per_h(fewer, power_w)
        assert 0 <= saved <= share * cost_micro_per_h(output, output.max_w)
