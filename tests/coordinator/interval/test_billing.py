"""Tests of billing: when a bill is due, which rows it has, and that unchanged data is not read again."""

from __future__ import annotations

import hashlib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial

import pytest

from coordinator.interval.chain.region import RESOURCE, RegionIntervals
from coordinator.interval.chain.region_records import NamedResource, Resource
from coordinator.interval.metering.billing import Billing, DueBill
from coordinator.interval.metering.energy import devices, meters_by_owner, meters_of_owners
from coordinator.interval.statements.schedules import Metered, Schedule, Scheduled
from coordinator.interval.statements.topics import Interval, Step, Topic
from coordinator.ledger.formats.column import Column, SignedColumn
from coordinator.ledger.formats.meter_batch import MeterBatch
from coordinator.ledger.machine.meter_log import METER_LOG, MeterLog
from coordinator.ledger.machine.registry import add_device
from coordinator.ledger.machine.state import SIGNAL, Change
from tests.coordinator.interval import test_interval_region
from tests.coordinator.interval.interval_chain import IntervalChain
from tests.coordinator.interval.test_interval_region import (
    FIRST,
    LOAD,
    PRICE,
    SECOND,
    UNIT,
    bill,
    offer,
    scheduled_region,
    state,
)
from tests.coordinator.ledger.support import MILLION, VALIDATORS

MW = MILLION
"""In an interval of an hour, power in W and energy in Wh have the same value."""


@dataclass
class Household:
    """A region with a scheduled load and a scheduled unit, meters with given readings, and its billing."""

    chain: IntervalChain = field(default_factory=scheduled_region)
    energy_wh: dict[str, int] = field(default_factory=dict)
    reads: int = 0

    def __post_init__(self) -> None:
        self.billing = Billing(self.registers_wh)

    def registers_wh(self, devices: Sequence[str], at_s: int) -> Mapping[str, int]:
        self.reads += 1
        return {name: self.energy_wh[name] * (at_s - FIRST.start_s) for name in devices if name in self.energy_wh}

    def register(self, owner: str, *names: str) -> None:
        view = self.chain.state.view
        for name in names:
            add_device(view, name, owner, owner, hashlib.sha256(name.encode()).digest())
        self.chain.state = replace(self.chain.state, tree=view.tree)

    def read(self, **energy_wh: int) -> None:
        """Add a block with readings of the load's metering points, or else of all meters."""
        self.energy_wh |= {f"load.withdrawn.{point}": energy // FIRST.duration_s for point, energy in energy_wh.items()}
        names = [f"load.withdrawn.{point}" for point in energy_wh] or self.energy_wh
        columns = (Column(name, FIRST.start_s, FIRST.duration_s, 0, (0,), (0,)) for name in names)
        batch = MeterBatch(bytes(16), tuple(SignedColumn(column, b"") for column in columns))
        self.billing.on_block(replace(self.chain.make(), batches={0: batch}))

    def due(self, at_s: int = 0) -> DueBill | None:
        return self.billing.due(self.chain.state.view, 1000 * at_s)


def metered_household(*points: str, **changes: object) -> Household:
    household = Household(scheduled_region(**changes))
    household.register("bob", *(f"load.withdrawn.{point}" for point in points))
    return household


def test_without_meters_the_schedule_is_billed_at_once() -> None:
    rows = (Metered("load", -8 * MW, substituted=True), Metered("unit", 8 * MW, substituted=True))
    assert Household().due() == DueBill(FIRST, 1, rows)


def test_a_bill_waits_for_the_last_meter_until_the_next_gate_is_closed() -> None:
    household = metered_household("h1", "h2")
    household.read(h1=3 * 3600)
    assert household.due() is None
    state(household.chain, Topic(SECOND, Step.GATE), b"")
    due = household.due()
    assert due is not None
    assert due.rows[0] == Metered("load", -3 * 3600 - 4 * MW, True, 4 * MW)


def test_nothing_is_counted_while_a_meter_is_known_to_be_behind() -> None:
    household, names = metered_household("h1", "h2", "h3"), [f"load.withdrawn.h{n}" for n in (1, 2, 3)]
    assert household.due() is None
    household.billing.counting.newest_s |= dict.fromkeys(names, FIRST.start_s)
    reads = household.reads
    for point in ("h1", "h2"):
        household.read(**{point: 3600})
        assert (household.due(), household.reads) == (None, reads)
    household.read(h3=3600)
    assert household.due().rows[0] == Metered("load", -3 * 3600)


def test_late_readings_correct_the_bill_in_further_versions() -> None:
    household = metered_household("h1", "h2", "h3")
    household.read(h1=3600)
    state(household.chain, Topic(SECOND, Step.GATE), b"")
    first = household.due()
    assert first is not None
    assert bill(household.chain, 1, *first.rows) == ""
    assert household.due() is None
    household.read(h2=7200)
    half = household.due()
    assert half is not None
    assert (half.version, [row.substituted for row in half.rows]) == (2, [True])
    assert bill(household.chain, 2, *half.rows) == ""
    household.read(h3=36000)
    assert household.due() == DueBill(FIRST, 3, (Metered("load", -3600 - 7200 - 36000),))
    assert bill(household.chain, 3, Metered("load", -3600 - 7200 - 36000)) == ""
    household.read(h1=360000)
    assert household.due() == DueBill(FIRST, 4, (Metered("load", -360000 - 7200 - 36000),)), "a corrected reading"


def test_gates_that_follow_the_clock_make_no_bill_before_its_interval_is_over() -> None:
    """Regression: bills replaced all readings by the schedule, because they were made before the interval began."""
    household = metered_household("h1", stepper="")
    assert household.due(FIRST.end_s) is None, "the meter still has time"
    late = household.due(FIRST.end_s + 1800)
    assert late is not None
    assert all(row.substituted for row in late.rows)
    unmetered = Household(scheduled_region(stepper=""))
    assert unmetered.due(FIRST.end_s - 1) is None
    assert unmetered.due(FIRST.end_s) is not None


def test_readings_correct_a_bill_long_after_its_interval() -> None:
    """Regression: readings that came more than four intervals late never changed a bill."""
    household = metered_household("h1")
    for number in range(1, 12):
        gate = Interval(FIRST.start_s + number * FIRST.duration_s, FIRST.duration_s)
        assert state(household.chain, Topic(gate, Step.GATE), b"") == ""
        if number == 1:
            first = household.due()
            assert first is not None
            assert bill(household.chain, 1, *first.rows) == ""
        assert household.due() is None
    household.read(h1=3600)
    assert household.due() == DueBill(FIRST, 2, (Metered("load", -3600),))


def test_registers_are_read_again_only_after_changes_of_devices_readings_or_schedules() -> None:
    household = metered_household("h1", "h2")
    household.due()
    reads = household.reads
    for _ in range(50):
        household.billing.on_block(household.chain.make())
        household.due()
    assert household.reads == reads
    household.read(h1=3600)
    household.due()
    assert household.reads == reads + 2, "once for each end of the interval"
    household.register("bob", "load.withdrawn.h3")
    household.due()
    assert household.reads == reads + 4


def test_a_node_that_runs_and_one_that_restarts_know_the_same_meters_of_a_new_owner() -> None:
    household = metered_household("h1")
    household.read(h1=3600)
    household.due()
    change = Change(RESOURCE, NamedResource("load", Resource("1", "alice", "load")).encode()).encode()
    for name in VALIDATORS[:3]:
        assert household.chain.block((SIGNAL, change), signer=name) == [""]
    state(household.chain, Topic(SECOND, Step.GATE), b"")
    restarted = Billing(household.registers_wh)
    assert household.due() == restarted.due(household.chain.state.view, 0)


@pytest.mark.parametrize("version", [7, 8])
def test_an_owners_new_meter_leaves_the_bills_that_the_operator_has_measured(version: int, monkeypatch) -> None:
    """Regression: its mere registration, also by a gateway, replaced these bills by the schedule."""
    monkeypatch.setattr(test_interval_region, "IntervalChain", partial(IntervalChain, version=version))
    household = Household(scheduled_region(operator="carol"))
    household.register("carol", "load.withdrawn.grid")
    household.read(grid=3600)
    first = household.due()
    assert first.rows[0] == Metered("load", -3600)
    assert bill(household.chain, 1, *first.rows) == ""
    household.register("bob", "load.withdrawn.own")
    view = household.chain.state.view
    view.put(METER_LOG + b"load.withdrawn.own", MeterLog(household.chain.state.header.height).encode())
    household.chain.state = replace(household.chain.state, tree=view.tree)
    assert household.due() == (None if version == 8 else DueBill(FIRST, 2, (Metered("load", -8 * MW, True),)))

    assert state(household.chain, Topic(SECOND, Step.GATE), b"") == ""
    view = household.chain.state.view
    later = meters_of_owners(RegionIntervals.of(view), meters_by_owner(view), {"load": "bob"}, SECOND)
    assert devices(later) == ["load.withdrawn.own"]


def test_registers_are_not_read_if_no_bill_depends_on_them() -> None:
    household = Household()
    due = household.due()
    assert due is not None
    assert bill(household.chain, 1, *due.rows) == ""
    household.read(h1=3600)
    assert household.due() is None
    assert household.reads == 2, "only for the first bill"
    assert RegionIntervals.of(household.chain.state.view).positions(FIRST)


def test_tie_line_readings_are_stated_once_they_are_complete_or_urgent() -> None:
    ties = [{"name": name, "owner": "bob"} for name in ("tie-1", "tie-2", "tie-3")]
    household = Household(scheduled_region(ties=ties))
    household.due()
    assert household.billing.recent == (FIRST,)
    assert household.billing.tie_rows(FIRST, is_urgent=True) is None, "there are no meters"
    household.register("bob", "tie-1.injected", "tie-1.withdrawn", "tie-2.injected")
    household.register("alice", "tie-3.injected")
    household.due()
    assert household.billing.tie_rows(FIRST, is_urgent=True) is None, "they have no readings"
    household.energy_wh = {"tie-1.injected": 1, "tie-1.withdrawn": 3}
    household.read()
    household.due()
    assert household.billing.tie_rows(FIRST, is_urgent=False) is None
    assert household.billing.tie_rows(FIRST, is_urgent=True) == (Metered("tie-1", -7200),)
    household.energy_wh["tie-2.injected"] = 5
    household.read()
    household.due()
    rows = (Metered("tie-1", -7200), Metered("tie-2", 18_000))
    assert household.billing.tie_rows(FIRST, is_urgent=False) == rows


def test_new_readings_make_the_billing_look_up_only_their_own_meters() -> None:
    household, asked = metered_household("h1", "h2", "h3"), set[str]()

    def registers_wh(devices: Sequence[str], at_s: int) -> Mapping[str, int]:
        asked.update(devices)
        return household.registers_wh(devices, at_s)

    household.billing = Billing(registers_wh)
    household.read(h1=3600, h2=7200)
    assert household.due() is None
    asked.clear()
    household.read(h3=36000)
    due = household.due()
    assert due is not None
    assert (due.rows[0], asked) == (Metered("load", -3600 - 7200 - 36000), {"load.withdrawn.h3"})


def test_the_next_reading_of_a_meter_does_not_reopen_the_interval_before() -> None:
    household = metered_household("h1")
    household.due()
    counting, name = household.billing.counting, "load.withdrawn.h1"
    counting.newest_s[name] = FIRST.end_s
    assert counting.add_marks([name], SECOND.end_s, SECOND.end_s) == (FIRST.end_s + 1, SECOND.end_s)


@pytest.mark.parametrize("batch_is_large", [False, True])
def test_a_run_corrects_its_estimates_before_its_newest_bill(batch_is_large: bool, monkeypatch) -> None:
    """Regression: corrections waited for a pause after large batches, but a run ends with its newest bill."""
    monkeypatch.setattr("coordinator.interval.metering.billing._BULK_READINGS", 1 if batch_is_large else 2)
    household = metered_household("h1")
    assert offer(household.chain, "alice", SECOND, unit=UNIT) == offer(household.chain, "bob", SECOND, load=LOAD) == ""
    state(household.chain, Topic(SECOND, Step.GATE), b"")
    assert bill(household.chain, 1, *household.due().rows) == ""
    rows = (Scheduled("load", -8 * MW, PRICE), Scheduled("unit", 8 * MW, PRICE))
    assert state(household.chain, Topic(SECOND, Step.SCHEDULE, 0, 1), Schedule(0, rows).encode()) == ""
    assert household.due() is None
    household.read(h1=3600)
    assert household.due() == DueBill(FIRST, 2, (Metered("load", -3600),))
