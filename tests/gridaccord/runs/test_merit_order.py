import random

import pytest

from coordinator.interval.statements.schedules import Curve
from coordinator.market.offers import Step
from gridaccord.runs.merit_order import Areas, Injector, Link, balance

KW = 1000


def unit(power_kw, *steps, area=0, fixed_kw=0):
    offer = Curve(fixed_kw * KW, tuple(Step(width_kw * KW, price) for width_kw, price in steps))
    return Injector(power_kw * KW, {area: 1.0}, offer)


def rigid(power_kw, area=0, **keys):
    return Injector(power_kw * KW, {area: 1.0}, **keys)


def balanced_kw(*injectors, areas=1, links=()):
    balance(injectors, [0] * areas, links)
    return [injector.power_w / KW for injector in injectors]


def test_steps_of_several_units_rise_and_fall_in_the_order_of_their_prices():
    def units():
        return unit(10, (20, 1), (20, 5)), unit(5, (10, 3))

    assert balanced_kw(*units(), rigid(-32)) == [22, 10, -32]
    assert balanced_kw(*units(), rigid(-8)) == [8, 0, -8]


def test_a_curtailed_unit_rises_first_and_a_minimum_falls_last():
    assert balanced_kw(unit(4, fixed_kw=10), unit(0, (9, 1)), rigid(-12)) == [10, 2, -12]
    assert balanced_kw(unit(30, fixed_kw=30), unit(15, (5, 1), fixed_kw=10), rigid(-20)) == [15, 5, -20]


def test_loads_lose_equal_shares_before_a_store_loses_anything():
    assert balanced_kw(unit(0, (25, 1)), rigid(-30), rigid(-10), rigid(-5, cut_last=True)) == [25, -15, -5, -5]
    assert balanced_kw(unit(0, (2, 1)), rigid(-30), rigid(-5, cut_last=True)) == [2, 0, -2]


def test_a_turbine_without_gas_leaves_its_power_to_another_unit():
    turbine = Injector(100 * KW, {1: -1.0, 0: 0.4}, cut_last=True)
    assert balanced_kw(rigid(50, area=1), turbine, unit(0, (90, 1)), rigid(-40), areas=2) == [50, 50, 20, -40]


def test_a_link_carries_balancing_power_up_to_its_limit():
    injectors = unit(10, (99, 1)), unit(0, (99, 9), area=1), rigid(-30, area=1)
    assert balanced_kw(*injectors, areas=2, links=[Link(1, 0, 0, 25 * KW)]) == [25, 5, -30]


def test_the_rounding_of_a_schedule_moves_no_unit():
    assert balanced_kw(unit(10, (99, 1)), Injector(-10_030, {0: 1.0})) == [10, -10.03]


@pytest.mark.parametrize("seed", range(40))
def test_any_powers_end_in_balance_and_within_the_offers(seed):
    draw = random.Random(seed).randrange
    units = [unit(draw(20), (20, draw(9)), (draw(20), 9), area=draw(4)) for _ in range(5)]
    injectors = [*units, *(rigid(-draw(30), draw(4)) for _ in range(6))]
    links = [Link(draw(4), draw(4), draw(15) * KW, draw(15) * KW) for _ in range(4)]
    balance(injectors, [0] * 4, links)
    surplus_w = [sum(one.power_w for one in injectors if area in one.ratios) for area in range(4)]
    assert not any(Areas(surplus_w, links).surplus_w)
    assert all(0 <= one.power_w <= one.offer.highest_w for one in units)
