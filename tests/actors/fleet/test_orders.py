"""Devices obey only final instructions of their region's chain, only for the next interval, and only once."""

from __future__ import annotations

from dataclasses import replace

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from actors.fleet.fleet import Fleet
from actors.fleet.orders import DispatchOrder, Instruction, Reason
from actors.fleet.plan import FleetPlan, Limits, shards
from coordinator.interval.chain.region import BILLED_EVENT, DISPATCH_EVENT
from coordinator.interval.statements.schedules import Bill, Metered, Scheduled, Setpoint, setpoints
from coordinator.interval.statements.topics import Interval, Step, Topic
from coordinator.ledger.proofs.proofs import decode_event_proof
from protos.gridaccord.v1 import ledger_pb2 as pb
from tests.actors.fleet.support import Region, plan
from tests.coordinator.interval.interval_chain import event_proof
from tests.coordinator.ledger.support import MILLION

POWERS = {"unit-1": 6 * MILLION, "load-1": -7_700_000, "battery": 1 * MILLION}


class Site:
    """A region with a fleet, and an order for the fleet's first interval."""

    def __init__(self, made: FleetPlan | None = None) -> None:
        self.plan = plan() if made is None else made
        self.region = Region(self.plan)
        self.fleet = Fleet.make(self.plan, self.region.chain.genesis)
        self.order = self.region.schedule([self.fleet], POWERS)

    def fresh(self) -> Fleet:
        return Fleet.make(self.plan, self.region.chain.genesis)


@pytest.fixture(scope="module")
def site() -> Site:
    return Site()


def energy_wh(fleet: Fleet, interval: Interval, resource: str) -> int:
    """Operate the first interval of a new fleet and return a resource's metered energy, injection positive."""
    batch = fleet.operate(interval)
    assert batch is not None
    energy = 0
    for column in (signed.column for signed in batch.columns):
        name, _, direction = column.device.partition(".")
        if name == resource:
            grown = column.registers_wh[-1] - column.registers_wh[-2]
            energy += grown if direction == "injected" else -grown
    return energy


def reasons(fleet: Fleet, order: DispatchOrder) -> set[Reason]:
    return {refusal.reason for refusal in fleet.instruct(order)}


def only(order: DispatchOrder, resource: str) -> Instruction:
    return next(row for row in order.instructions if row.resource == resource)


def test_an_order_is_obeyed_and_metered(site: Site) -> None:
    for resource, power_w in POWERS.items():
        fleet = site.fresh()
        assert fleet.instruct(site.order) == []
        assert energy_wh(fleet, site.plan.intervals[0], resource) == power_w


def test_without_an_order_devices_follow_the_fixed_power_of_their_offers(site: Site) -> None:
    for resource, power_w in (("unit-1", 1_000_003), ("load-1", -8_000_001), ("load-2", -700_017), ("battery", 0)):
        assert energy_wh(site.fresh(), site.plan.intervals[0], resource) == power_w


def test_an_order_is_obeyed_once(site: Site) -> None:
    fleet = site.fresh()
    assert fleet.instruct(site.order) == []
    before = fleet.snapshot()
    assert reasons(fleet, site.order) == {Reason.REPLAYED}
    assert fleet.snapshot() == before
    fleet.operate(site.plan.intervals[0])
    assert reasons(fleet, site.order) == {Reason.REPLAYED}
    resumed = Fleet.restore(site.plan, site.region.chain.genesis, fleet.snapshot())
    assert reasons(resumed, site.order) == {Reason.REPLAYED}


def test_an_order_for_an_interval_that_is_over_has_expired(site: Site) -> None:
    fleet = site.fresh()
    fleet.operate(site.plan.intervals[0])
    assert reasons(fleet, site.order) == {Reason.EXPIRED}
    for interval in site.plan.intervals[1:]:
        fleet.operate(interval)
    assert reasons(fleet, site.order) == {Reason.EXPIRED}


def test_an_order_for_a_later_interval_is_too_early() -> None:
    site = Site()
    ahead = site.fresh()
    ahead.operate(site.plan.intervals[0])
    order = site.region.schedule([ahead], POWERS)
    behind = site.fresh()
    assert reasons(behind, order) == {Reason.EARLY}
    assert ahead.instruct(order) == []


def test_a_restored_fleet_obeys_earlier_instructions(site: Site) -> None:
    fleet = site.fresh()
    fleet.instruct(site.order)
    resumed = Fleet.restore(site.plan, site.region.chain.genesis, fleet.snapshot())
    assert resumed.operate(site.plan.intervals[0]) == fleet.operate(site.plan.intervals[0])
    assert resumed.stored_wh == fleet.stored_wh != site.fresh().stored_wh


def test_an_order_of_another_chain_is_refused(site: Site) -> None:
    other = Region(site.plan, "B")
    order = other.schedule([Fleet.make(site.plan, other.chain.genesis)], POWERS)
    assert [one.resource for one in order.instructions] == [one.resource for one in site.order.instructions]
    refused = site.fresh().instruct(order)
    assert {refusal.reason for refusal in refused} == {Reason.NOT_FINAL}
    assert len(refused) == len(order.instructions)
    assert "another chain" in refused[0].detail


def test_an_event_that_is_no_dispatch_is_refused(site: Site) -> None:
    resource, interval = site.order.instructions[0].resource, site.plan.intervals[0]
    site.region.state(Topic(interval, Step.METERED, 0, 1), Bill(1, (Metered(resource, 0),)).encode())
    refused = site.fresh().instruct(replace(site.order, proof=event_proof(site.region.chain, BILLED_EVENT)))
    assert {refusal.reason for refusal in refused} == {Reason.NOT_FINAL}
    assert "is not a dispatch event" in refused[0].detail


def test_a_power_that_the_chain_did_not_decide_is_refused(site: Site) -> None:
    real = only(site.order, "battery")
    rows = [Scheduled("battery", 2 * MILLION, 0)]
    forged = replace(real, leaf=next(iter(setpoints(site.plan.intervals[0], rows, site.region.chain.genesis.secret))))
    fleet = site.fresh()
    refused = fleet.instruct(replace(site.order, instructions=(forged, only(site.order, "unit-1"))))
    assert [(refusal.resource, refusal.reason) for refusal in refused] == [("battery", Reason.NOT_IN_ROOT)]
    assert energy_wh(fleet, site.plan.intervals[0], "battery") == 0, "the unit obeys, the battery rests"


def test_another_resource_s_instruction_is_refused(site: Site) -> None:
    taken = replace(only(site.order, "unit-1"), resource="battery")
    unknown = replace(only(site.order, "unit-1"), resource="unit-9")
    refused = site.fresh().instruct(replace(site.order, instructions=(taken, unknown)))
    assert [refusal.reason for refusal in refused] == [Reason.NOT_IN_ROOT, Reason.UNKNOWN]


def test_a_device_refuses_a_power_outside_its_offer(site: Site) -> None:
    """The chain may have another offer of the device, which somebody submitted in the owner's name."""
    smaller = replace(site.plan.stores[0], limits=(Limits(4 * MILLION, MILLION // 2),))
    fleet = Fleet.make(replace(site.plan, stores=(smaller,)), site.region.chain.genesis)
    refused = fleet.instruct(site.order)
    assert [(refusal.resource, refusal.reason) for refusal in refused] == [("battery", Reason.BEYOND_OFFER)]


def test_shards_verify_orders_and_obey_their_part(site: Site) -> None:
    for part in shards(site.plan, 3):
        fleet = Fleet.make(part, site.region.chain.genesis)
        names = {entry.name for entry in part.entries}
        own = tuple(row for row in site.order.instructions if row.resource in names)
        assert fleet.instruct(replace(site.order, instructions=own)) == []
        batch = fleet.operate(site.plan.intervals[0])
        assert batch is not None
        assert len(batch.columns) == part.meters


@pytest.mark.slow
@given(st.data())
@settings(max_examples=60, deadline=None)
def test_an_order_with_any_byte_changed_is_refused(site: Site, data: st.DataObject) -> None:
    fleet, real = site.fresh(), only(site.order, "unit-1")

    def changed(value: bytes) -> bytes:
        place, bit = data.draw(st.integers(0, len(value) - 1)), data.draw(st.integers(0, 7))
        return value[:place] + bytes([value[place] ^ 1 << bit]) + value[place + 1 :]

    part = data.draw(st.sampled_from(("leaf", "path", "place", "certificate", "certified", "receipt")))
    if part == "leaf":
        order = replace(site.order, instructions=(replace(real, leaf=changed(real.leaf)),))
    elif part == "path":
        path = (changed(real.path[0]), *real.path[1:])
        order = replace(site.order, instructions=(replace(real, path=path),))
    elif part == "place":
        place = data.draw(st.integers(-1, 2**33).filter(lambda place: place != real.place))
        order = replace(site.order, instructions=(replace(real, place=place),))
    else:
        message = pb.EventProof.FromString(site.order.proof)
        setattr(message, part, changed(getattr(message, part)))
        order = replace(site.order, proof=message.SerializeToString(), instructions=(real,))
    before = fleet.snapshot()
    assert reasons(fleet, order) <= {Reason.NOT_FINAL, Reason.NOT_IN_ROOT}
    assert fleet.instruct(order)
    assert fleet.snapshot() == before


def test_a_root_for_another_interval_does_not_move_an_instruction(site: Site) -> None:
    """The instructions under an event's root must be for the interval of the event."""
    proof = decode_event_proof(site.order.proof)
    assert proof.receipts >= 1
    fields = Setpoint(site.plan.intervals[1], "unit-1", 6 * MILLION, 0, bytes(16)).encode()
    moved = replace(only(site.order, "unit-1"), leaf=fields)
    assert reasons(site.fresh(), replace(site.order, instructions=(moved,))) == {Reason.NOT_IN_ROOT}
    assert DISPATCH_EVENT == "dispatch"


@pytest.mark.slow
@given(st.data())
@settings(max_examples=8, deadline=None)
def test_state_of_charge_keeps_its_bounds_under_any_dispatch(data: st.DataObject) -> None:
    made = plan()
    region = Region(made)
    fleet = Fleet.make(made, region.chain.genesis)
    capacity = made.stores[0].capacity_wh
    for interval in made.intervals[:4]:
        curve = dict(fleet.offers(interval).curves)["battery"]
        power_w = data.draw(st.sampled_from((curve.lowest_w, curve.highest_w)) | st.integers(-MILLION, MILLION))
        power_w = min(max(power_w, curve.lowest_w), curve.highest_w)
        assert fleet.instruct(region.schedule([fleet], {"battery": power_w})) == []
        fleet.operate(interval)
        assert 0 <= fleet.stored_wh["battery"] <= capacity
