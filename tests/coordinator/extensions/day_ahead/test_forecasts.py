"""A planned store or unit follows its plan, although its meter would give a forecast."""

from coordinator.extensions.day_ahead.books import PLAN, DayPlan
from coordinator.interval.statements.schedules import Bill, Curve, Metered, Schedule, Scheduled
from coordinator.interval.statements.topics import Interval, Step, Topic
from coordinator.scheduling.model import Assets, Plan, Store
from tests.coordinator.extensions.day_ahead.test_region import M, planning_region, register
from tests.coordinator.interval.interval_chain import register_meter
from tests.coordinator.interval.test_interval_region import PRICE, books, offer, state


def test_a_store_without_offers_follows_its_plan_instead_of_its_standby_power():
    chain = planning_region(stepper="")
    register_meter(chain, "battery.withdrawn", "alice")
    day = Interval(7200, 7200)
    assets = Assets(2, 3600, (), (Store("battery", 0, 2 * M, 0, 0, (M,) * 2, (M,) * 2, (0,) * 2),))
    assert register(chain, assets, day) == ""
    assert chain.block((PLAN, DayPlan(day, assets, Plan((), ((-M, M),)), (0, 0)).encode()), signer="carol") == [""]
    before = Interval(3600, 3600)
    assert state(chain, Topic(before, Step.GATE), b"") == ""
    rows = tuple(Scheduled(name, 0, PRICE) for name in books(chain).unoffered(before))
    assert state(chain, Topic(before, Step.SCHEDULE, 0, 1), Schedule(0, (), rows).encode()) == ""
    assert state(chain, Topic(before, Step.METERED, 0, 1), Bill(1, (Metered("battery", -50),)).encode()) == ""
    first = Interval(7200, 3600)
    assert offer(chain, "bob", first, load=Curve(-M, ())) == ""
    assert state(chain, Topic(first, Step.GATE), b"") == ""
    assert books(chain).own_offers(first)["battery"].fixed_w == -M
