"""Events on a real ledger: the baseline, customers who try to raise it, and meters that correct themselves."""

from __future__ import annotations

from dataclasses import replace

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from coordinator.extensions.contracts.templates import TEMPLATES
from coordinator.extensions.contracts.terms import Terms
from coordinator.interval.statements.schedules import Bill, Metered
from coordinator.interval.statements.topics import Interval, Step, Topic
from tests.coordinator.extensions.contracts.economy_support import HOUR_S, Region, hour
from tests.coordinator.ledger.support import MILLION

RESPONSE = TEMPLATES["demand_response"]
DAYS = 3
USUAL_WH = 6 * MILLION


def noon(day: int) -> Interval:
    """Return the hour from 12:00 on."""
    return hour(24 * day + 12)


def event(day: int, noticed_s: int | None = None, **values: int) -> Terms:
    """Return an event of an hour: Alice pays Bob 100 for each MWh that he uses less, for up to 5 MW."""
    at = noon(day)
    given = {"premium": 100 * MILLION, "wanted_w": 5 * MILLION, **values}
    return Terms(
        f"event of day {day}", "alice", "bob", ("load",), at.start_s, at.end_s, RESPONSE.formula,
        tuple(sorted(given.items())), baseline_days=DAYS,
        noticed_s=noon(day - 1).end_s if noticed_s is None else noticed_s,
    )  # fmt: skip


def run_day(region: Region, day: int, used_wh: int) -> None:
    region.clear(noon(day))
    region.bill(noon(day), used_wh, used_wh)


def paid(region: Region, day: int) -> int:
    """Return what all contracts have paid for an hour, in whole units of money."""
    return sum(region.contracts.paid(noon(day)).values()) // MILLION


def region_after(*used_wh: int) -> Region:
    """Return a region after some days, the first one being day 1."""
    region = Region()
    for day, energy_wh in enumerate(used_wh, 1):
        run_day(region, day, energy_wh)
    return region


def test_the_response_is_measured_against_the_mean_of_earlier_days() -> None:
    region = region_after(8 * MILLION, 5 * MILLION, 6 * MILLION, 7 * MILLION)
    assert region.agree(event(5), parties=("alice", "bob")) == ["", ""]
    before = region.balances()
    run_day(region, 5, 2 * MILLION)
    assert paid(region, 5) == 400, "the mean of 5, 6 and 7 MWh, less 2 MWh"
    energy = 2 * 40 * MILLION
    assert region.balances()["bob"] - before["bob"] == 400 * MILLION - energy


def test_use_after_the_notice_does_not_raise_the_baseline() -> None:
    region = region_after(*3 * [USUAL_WH])
    assert region.agree(event(6, noticed_s=noon(3).end_s), parties=("alice", "bob")) == ["", ""]
    for day in (4, 5):
        run_day(region, day, 9 * MILLION)
    run_day(region, 6, 4 * MILLION)
    assert paid(region, 6) == 200


def test_days_with_events_do_not_count() -> None:
    region = region_after(*3 * [USUAL_WH])
    assert region.agree(event(4), parties=("alice", "bob")) == ["", ""]
    run_day(region, 4, 0)
    assert region.agree(event(5), parties=("alice", "bob")) == ["", ""]
    run_day(region, 5, 4 * MILLION)
    assert (paid(region, 4), paid(region, 5)) == (500, 200), "at most 5 MW; the day with no use is left out"


def test_an_event_among_friends_does_not_hide_a_day_of_low_use() -> None:
    region = region_after(*3 * [USUAL_WH])
    assert region.agree(replace(event(4, premium=0), payer="carol"), parties=("bob", "carol")) == ["", ""]
    run_day(region, 4, 0)
    assert region.agree(event(5), parties=("alice", "bob")) == ["", ""]
    run_day(region, 5, 4 * MILLION)
    assert paid(region, 5) == 0, "the mean of 6, 6 and 0 MWh is no more than it used"


def test_nobody_agrees_on_a_notice_in_the_future() -> None:
    region = region_after(*3 * [USUAL_WH])
    assert region.agree(event(6, noticed_s=noon(5).start_s), parties=("alice", "bob")) == ["too_late"]


def test_too_few_earlier_days_pay_nothing() -> None:
    region = region_after(9 * MILLION, 9 * MILLION)
    assert region.agree(event(3), parties=("alice", "bob")) == ["", ""]
    run_day(region, 3, 0)
    assert paid(region, 3) == 0


def bill_without_readings(region: Region, day: int, scheduled_wh: int) -> None:
    region.clear(noon(day))
    rows = (Metered("load", -scheduled_wh, substituted=True), Metered("unit", scheduled_wh))
    assert region.state(Topic(noon(day), Step.METERED, 0, 1), Bill(1, rows).encode()) == ""


def test_hidden_readings_earn_nothing_until_they_arrive() -> None:
    """The schedule replaces missing readings, and follows from the customer's own offer."""
    region = region_after(*3 * [USUAL_WH])
    assert region.agree(event(4), parties=("alice", "bob")) == ["", ""]
    bill_without_readings(region, 4, scheduled_wh=0)
    assert paid(region, 4) == 0
    region.bill(noon(4), 4 * MILLION, 4 * MILLION, version=2)
    assert paid(region, 4) == 200


def test_a_schedule_without_readings_does_not_raise_the_baseline() -> None:
    region = region_after(USUAL_WH, USUAL_WH)
    bill_without_readings(region, 3, scheduled_wh=8 * MILLION)
    assert region.agree(event(4), parties=("alice", "bob")) == ["", ""]
    run_day(region, 4, MILLION)
    assert paid(region, 4) == 300, "the mean of 6, 6 and 0 MWh, less 1 MWh"


@pytest.mark.heavy
@settings(max_examples=12, deadline=None)
@given(
    wrong=st.lists(st.integers(0, 8 * MILLION), min_size=DAYS + 1, max_size=DAYS + 1),
    right=st.lists(st.integers(0, 8 * MILLION), min_size=DAYS + 1, max_size=DAYS + 1),
    order=st.permutations(range(1, DAYS + 2)),
)
def test_corrected_meters_lead_to_the_same_balances_as_right_ones(
    wrong: list[int], right: list[int], order: list[int]
) -> None:
    found = []
    for first in (wrong, right):
        region = region_after(*first[:DAYS])
        assert region.agree(event(DAYS + 1), parties=("alice", "bob")) == ["", ""]
        run_day(region, DAYS + 1, first[-1])
        for day in order:
            if first[day - 1] != right[day - 1]:
                region.bill(noon(day), right[day - 1], right[day - 1], version=2)
        region.chain.block()
        found.append(region.balances())
    assert found[0] == found[1]


@pytest.mark.parametrize(
    "changes",
    [{"baseline_days": 0}, {"baseline_days": 31}, {"until_s": noon(9).start_s}, {"noticed_s": noon(7).start_s}],
)
def test_bad_events_are_refused(changes: dict[str, int]) -> None:
    terms = replace(event(6, noticed_s=HOUR_S), **changes)  # type: ignore[arg-type]
    assert Region().agree(terms, parties=("alice", "bob")) == ["malformed"]
