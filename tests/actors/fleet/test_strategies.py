"""Strategies of users: they decide the offers, learn from results, continue after a restart, and errors name them."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest

from actors.fleet.errors import FleetError
from actors.fleet.plan import FleetPlan, PlannedStrategy
from actors.fleet.resources import Resources
from coordinator.interval.statements.schedules import Curve
from coordinator.market.fixed_point import PRICE_BITS
from coordinator.market.offers import Step
from gridaccord.scenario.reading import read_scenario
from gridaccord.studies.sweep.combinations import Study
from gridaccord.studies.sweep.market_day import run_day
from tests.actors.fleet.support import plan
from tests.gridaccord.support import ROOT
from topology.case_files import read_case

EXAMPLE = ROOT / "examples" / "strategies"
LEARNER = (EXAMPLE / "learner.py").read_text(encoding="utf-8")
HONEST = "class Own:\n    def offer(self, unit):\n        return unit.cost\n"
MILLION = 1_000_000


def with_strategy(code: str | None, name: str = "Own", **parameters: object) -> FleetPlan:
    """Return a plan whose unit has a strategy. The unit must inject 1 MW, and offers 10 MW more."""
    made = plan()
    strategy = PlannedStrategy("1", "own", name, parameters, code)
    return replace(made, resources=(replace(made.resources[0], strategy=strategy), *made.resources[1:]))


def operate(resources: Resources, price_per_mwh: int) -> None:
    """Operate the next interval. The unit injects all that it offers."""
    interval = resources.next_interval
    assert interval is not None
    power_w = resources.idle_w()
    power_w[resources.names.index("unit-1")] = resources.curve("unit-1").highest_w
    resources.operate(interval, power_w, np.full(len(power_w), price_per_mwh * MILLION << PRICE_BITS))


def test_a_unit_that_offers_its_cost_offers_the_same_as_without_a_strategy() -> None:
    honest, plain = Resources(with_strategy(HONEST)), Resources(plan())
    for interval in plan().intervals:
        assert honest.offers(interval) == plain.offers(interval)
        operate(honest, 40)
        operate(plain, 40)


def test_a_strategy_sees_the_results_of_earlier_intervals() -> None:
    code = HONEST.replace("return", "assert [(one.price, one.power_mw) for one in unit.past] == self.seen; return")
    code += "    seen = []\n    def operate(self, result):\n"
    code += "        assert abs(result.profit - (11.000003 * 40 - 5 * 30 - 5 * 50)) < 1e-6, result.profit\n"
    code += "        self.seen.append((40, 11.000003))\n"
    resources = Resources(with_strategy(code))
    for _ in plan().intervals:
        operate(resources, 40)


def test_steps_may_come_in_any_order_and_withhold_power() -> None:
    offered = Resources(with_strategy(HONEST.replace("unit.cost", "[(2, 70), (0, 5), (3, 60.5)]"))).curve("unit-1")
    assert offered.fixed_w == 1_000_003, "the power that it must inject"
    assert offered.steps == ((3 * MILLION, 60_500_000), (2 * MILLION, 70 * MILLION))


def test_a_device_of_a_user_buys_and_sells() -> None:
    cost = Curve(-4 * MILLION, (Step(9 * MILLION, 0),))
    code = HONEST.replace("return unit.cost", "assert unit.cost == [(-4, 0), (5, 0)]; return [(2, 50), (-3, 20)]")
    made = with_strategy(code)
    device = replace(made.resources[0], curves=(cost,) * len(made.intervals))
    resources = Resources(replace(made, resources=(device,), stores=()))
    steps = (Step(3 * MILLION, 20 * MILLION), Step(2 * MILLION, 50 * MILLION))
    assert resources.curve("unit-1") == Curve(-3 * MILLION, steps)
    assert resources.idle_w().tolist() == [0]


def test_rounded_steps_fit_into_the_available_power() -> None:
    code = HONEST.replace("unit.cost", "[(unit.available_mw / 6, 50)] * 6")
    assert sum(step.width_w for step in Resources(with_strategy(code)).curve("unit-1").steps) == 10 * MILLION


def test_a_restored_strategy_makes_the_same_offers() -> None:
    made = with_strategy(LEARNER, "Learner", epsilon=0.5)
    resources, offers = Resources(made), []
    for number, price in enumerate((20, 90, 45, 60, 70)):
        again = Resources(made)
        again.resume(*resources.state().values())
        assert again.curve("unit-1") == resources.curve("unit-1"), number
        offers.append(resources.curve("unit-1"))
        operate(resources, price)
    assert len(set(offers)) > 1, "it did not learn"


@pytest.mark.parametrize(
    ("code", "problem"),
    [
        (None, "there is no module own; put own.py beside the scenario"),
        (
            "class Owm:\n    def offer(self, unit): ...\n",
            "no class Own with a method `offer`; did you mean Owm?",
        ),
        ("class Own\n", r"own.py:1 \(unit 1\): SyntaxError"),
        ("import nowhere\n", r"own.py:1 \(unit 1\): ModuleNotFoundError: No module named 'nowhere'"),
        (HONEST.replace("unit.cost", "1 / 0"), r"own.py:3 \(unit 1, interval 1970-01-01T01:00:00\+00:00\): ZeroDiv"),
        (HONEST.replace("unit.cost", "None"), r"own.py \(unit 1, interval .*\): TypeError"),
        (
            HONEST.replace("unit.cost", "[(11, 5)]"),
            "unit 1, interval .*: the offer sells 11 MW in total; offer at most 10",
        ),
        (HONEST.replace("unit.cost", "[(-1, 5)]"), "the offer buys 1 MW in total; buy at most 0 MW"),
        (
            HONEST.replace("unit.cost", "[(6, float('nan'))]"),
            "a price of nan per MWh is out of range; offer -9000 to 9000",
        ),
    ],
)
def test_errors_name_the_place(code: str | None, problem: str) -> None:
    with pytest.raises(FleetError, match=problem) as raised:
        Resources(with_strategy(code)).curve("unit-1")
    assert "\n" not in str(raised.value)


@pytest.mark.slow
def test_six_learners_earn_more_than_honest_units() -> None:
    learning = read_scenario(EXAMPLE / "market.yaml")
    case, study = read_case(learning.case), Study(foresight=False)
    honest = learning.model_copy(update={"strategies": ()})
    profits = [
        sum(sum(one.profits.values()) for one in run_day(given, study, case).intervals) for given in (learning, honest)
    ]
    assert profits[0] > 1.2 * profits[1] > 0
    lines = LEARNER.partition("class ")[2].splitlines()
    assert len([line for line in lines if line.strip()]) < 20


def test_the_scenario_keeps_the_code(tmp_path: Path) -> None:
    given = read_scenario(EXAMPLE / "market.yaml")
    (tmp_path / "again.yaml").write_text(given.resolved, encoding="utf-8")
    assert given.strategies[0].code == LEARNER
    assert read_scenario(tmp_path / "again.yaml").config_hash == given.config_hash
