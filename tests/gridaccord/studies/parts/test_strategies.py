"""Parts accept a strategy only if it does not learn."""

import pytest

import gridaccord as ga
from tests.gridaccord.studies.parts.support import towns


class Listener(ga.Strategy):
    def operate(self, result):
        self.price = result.price


class Historian(ga.Strategy):
    def offer(self, unit):
        return unit.cost if unit.past else []


class Counter(ga.Strategy):
    offers = 0

    def offer(self, unit):
        self.offers += 1
        return unit.cost


class Gambler(ga.Strategy):
    def offer(self, unit):
        return [(power_mw, price + unit.random.random()) for power_mw, price in unit.cost]


@pytest.mark.parametrize("strategy", [Listener, Historian, Counter])
def test_a_strategy_that_learns_is_refused_by_name(strategy):
    with pytest.raises(ga.GridAccordError, match=f"`part_days` does not work .* learns: {strategy.__name__}") as raised:
        ga.Study(towns(), part_days=3).simulate({"gas": strategy()}, workers=1)
    assert "unit gas" in str(raised.value)


def test_an_environment_is_refused():
    with pytest.raises(ga.GridAccordError, match="`part_days` does not work with an environment"):
        ga.Study(towns(), part_days=3).environment()


@pytest.mark.heavy
def test_random_offers_neither_repeat_nor_depend_on_the_parts():
    studies = (ga.Study(towns([120] * 36), part_days=days) for days in (2, 3))
    prices, others = (study.simulate({"gas": Gambler}, workers=1).prices["e"] for study in studies)
    assert prices.equals(others)
    assert prices.is_unique
