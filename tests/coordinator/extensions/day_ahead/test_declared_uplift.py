"""The uplift and the demand that a region declares on the sheet of a day."""

from dataclasses import replace

import pytest

from coordinator.extensions.day_ahead.books import INSTRUCT, PLAN, DayPlan, Instruction, Instructions, SidePayment
from coordinator.extensions.day_ahead.uplift import uplift_parts
from coordinator.interval.chain.region.pools import contributed
from coordinator.interval.statements.pools import Pool
from coordinator.interval.statements.responders import PlannedShares
from coordinator.interval.statements.schedules import Curve, Schedule, Scheduled
from coordinator.interval.statements.sheets import Borders
from coordinator.interval.statements.topics import Step, Topic
from coordinator.market.offers import Step as OfferStep
from coordinator.scheduling.model import Plan
from coordinator.scheduling.pricing.sharing import Sharing
from tests.coordinator.extensions.day_ahead.test_region import ASSETS, DAY, RUNNING, M, bill, planning_region, register
from tests.coordinator.interval.test_interval_region import FIRST, PRICE, SECOND, books, offer, state

ALONE = DayPlan(DAY, ASSETS, Plan((RUNNING,)), (0, 0), sharing=Sharing(("A",)))


def scheduled_region():
    """Return a region that has planned alone, but has a tie-line. Its unit loses 720."""
    chain = planning_region()
    assert [register(chain), *chain.block((PLAN, ALONE.encode()), signer="carol")] == ["", ""]
    for interval, power_w in ((FIRST, 6 * M), (SECOND, 8 * M)):
        powers_w = {"load": -3 * power_w // 4, "mill": -power_w // 4, "unit": power_w}
        curves = {"mill": Curve(powers_w["mill"], ()), "unit": Curve(0, (OfferStep(10 * M, 1),))}
        assert offer(chain, "bob", interval, load=Curve(powers_w["load"], ())) == ""
        assert offer(chain, "alice", interval, **curves) == ""
        assert state(chain, Topic(interval, Step.GATE), b"") == ""
        rows = tuple(Scheduled(name, own_w, PRICE) for name, own_w in powers_w.items())
        schedule = Schedule(0, rows).encode() + Borders(0, ("electricity",)).encode()
        assert state(chain, Topic(interval, Step.SCHEDULE, 0, 1), schedule) == ""
    return chain


def declared(chain):
    (part,) = contributed(books(chain), DAY, Pool.UPLIFT).parts
    return part.amount_micro / M, part.demand / M


def test_the_declared_demand_follows_corrections_before_and_after_the_day_is_paid():
    chain = scheduled_region()
    bill(chain, FIRST, 6 * M)
    bill(chain, FIRST, 12 * M, version=2)
    bill(chain, SECOND, 8 * M)
    assert declared(chain) == (-720, 20)
    bill(chain, FIRST, 4 * M, version=3)
    assert declared(chain) == (-720, 12)
    bill(chain, SECOND, 0, version=2)
    assert declared(chain) == (-720, 4)


@pytest.mark.parametrize(("instructed", "shared"), [((), 5000), (("unit",), 1100)])
def test_an_instructed_unit_shares_only_the_uplift_that_its_plan_explains(instructed, shared):
    """The plan forces a start of 500, and two hours at the minimum for 300 each."""
    plan = replace(ALONE, plan=Plan((replace(RUNNING, power_w=(4 * M, 4 * M)),)))
    (part,) = uplift_parts(plan, [SidePayment("alice", 5000 * M, "unit")], instructed)
    assert part.amount_micro == -shared * M


@pytest.mark.parametrize(("version", "code"), [(9, "malformed"), (10, "bad_plan")])
def test_a_plan_names_only_feeders_of_its_region_and_only_from_version_10(version, code):
    plan = replace(ALONE, sharing=Sharing(("A",), feeders_micro=(("village", M),)))
    chain = planning_region(version)
    assert [register(chain), *chain.block((PLAN, plan.encode()), signer="carol")] == ["", code]


@pytest.mark.parametrize(("version", "code"), [(9, "malformed"), (10, "not_planned")])
def test_only_version_10_reads_an_instruction_for_the_market(version, code):
    content = Instructions((Instruction("unit", 3600, 7200, True, for_market=True),)).encode()
    assert planning_region(version).block((INSTRUCT, content), signer="carol") == [code]


@pytest.mark.parametrize(("version", "code"), [(9, "malformed"), (10, "not_planned")])
def test_only_version_10_reads_new_shares(version, code):
    content = Instructions((), (PlannedShares(FIRST, ()),)).encode()
    assert planning_region(version).block((INSTRUCT, content), signer="carol") == [code]
