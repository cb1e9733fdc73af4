"""Tests of recovery: owners of metered resources share a large deficit of the neutral account; surpluses stay there."""

from __future__ import annotations

import pytest

from coordinator.escrow.ledger.handlers import ESCROW_REGION
from coordinator.escrow.protocol.types import NEUTRAL
from coordinator.interval.chain.region import INTERVAL_REGION, OFFERS, Paid
from coordinator.interval.chain.region.recovery import RECOVERED_EVENT, RECOVERY
from coordinator.interval.statements.schedules import (
    Bill,
    Curve,
    Metered,
    Offers,
    Schedule,
    Scheduled,
)
from coordinator.interval.statements.topics import Step, Topic
from coordinator.ledger.machine.accounts import balance
from coordinator.ledger.machine.handlers import CORE
from coordinator.ledger.machine.invariants import check_books
from protos.gridaccord.v1 import ledger_pb2 as pb
from tests.coordinator.interval.interval_chain import CREDIT, IntervalChain
from tests.coordinator.interval.test_interval_region import FIRST, PRICE, SECOND, UNIT, offer, region, state
from tests.coordinator.interval.test_sealing import OPENING_S, PENALTY, opened, seal, sealing_region
from tests.coordinator.ledger.support import MILLION

MWH_EUR = 40 * MILLION
"""The price of a MWh in micro-units."""


def billed(
    transfer: int, load_mwh: int, unit_mwh: int, threshold: int = MILLION, next_transfer: int | None = None
) -> IntervalChain:
    """Return a region with a bill for a load and a unit, which were both scheduled with 8 MW.

    The region receives `transfer` for the schedule. With `next_transfer` the next interval gets its schedule before
    this one gets its bill.
    """
    plain = region()
    sections = {**plain.sections, "recovery": {"threshold": threshold}}
    modules = (CORE, ESCROW_REGION, INTERVAL_REGION, RECOVERY)
    chain = IntervalChain(modules=modules, name="A", sections=sections)
    for signer, name, curve in (("alice", "unit", UNIT), ("bob", "load", Curve(-8 * MILLION, ()))):
        assert chain.block((OFFERS, Offers(FIRST, ((name, curve),)).encode()), signer=signer) == [""]
    rows = (Scheduled("load", -8 * MILLION, PRICE), Scheduled("unit", 8 * MILLION, PRICE))
    metered = [Metered("load", load_mwh * MILLION), Metered("unit", unit_mwh * MILLION)]
    following = (
        ()
        if next_transfer is None
        else (
            (Topic(SECOND, Step.GATE), b""),
            (Topic(SECOND, Step.SCHEDULE, 0, 1), Schedule(next_transfer, ()).encode()),
        )
    )
    for topic, message in (
        (Topic(FIRST, Step.GATE), b""),
        (Topic(FIRST, Step.SCHEDULE, 0, 1), Schedule(transfer, rows).encode()),
        *following,
        (Topic(FIRST, Step.METERED, 0, 1), Bill(1, tuple(metered)).encode()),
    ):
        assert chain.block(chain.statement(topic, message)) == [""]
    check_books(chain.state.tree)
    return chain


def recovered(chain: IntervalChain) -> int:
    """Return the sum that owners paid according to the events of the last block."""
    events = (event for receipt in chain.blocks[-1].applied.receipts for event in receipt.events)
    return sum(Paid.decode(one.payload).amount for one in events if one.kind == RECOVERED_EVENT)


@pytest.mark.parametrize("transfer", [0, -5 * MILLION, 5 * MILLION])
def test_owners_share_a_deficit_in_proportion_to_metered_energy(transfer: int) -> None:
    chain = billed(transfer, load_mwh=-7, unit_mwh=8)
    view, deficit = chain.state.view, MWH_EUR - transfer
    assert recovered(chain) == deficit
    share = round(deficit * 7 / 15)
    assert (balance(view, "bob", "EUR"), balance(view, "alice", "EUR")) == (
        -7 * MWH_EUR - share,
        8 * MWH_EUR - (deficit - share),
    )
    assert balance(view, NEUTRAL.decode(), "EUR") == -transfer, "the other regions have not paid yet"


def test_a_surplus_and_a_deficit_below_the_threshold_stay_on_the_account() -> None:
    assert recovered(billed(0, load_mwh=-9, unit_mwh=8)) == 0
    assert recovered(billed(MWH_EUR, load_mwh=-7, unit_mwh=8)) == 0
    assert recovered(billed(0, load_mwh=-7, unit_mwh=8, threshold=MWH_EUR)) == 0
    assert recovered(billed(0, load_mwh=-7, unit_mwh=8, threshold=MWH_EUR - 1)) == MWH_EUR


def test_the_cost_of_the_next_interval_is_not_part_of_the_deficit() -> None:
    """Regression: owners paid for the import of an hour that had no bill yet."""
    assert recovered(billed(0, load_mwh=-8, unit_mwh=8, next_transfer=-8 * MWH_EUR)) == 0


def test_only_the_first_version_of_a_bill_recovers_a_deficit() -> None:
    chain = billed(0, load_mwh=-8, unit_mwh=8)
    later = Bill(2, (Metered("load", -7 * MILLION),)).encode()
    assert chain.block(chain.statement(Topic(FIRST, Step.METERED, 0, 2), later)) == [""]
    assert recovered(chain) == 0


@pytest.mark.parametrize(("moved_away", "paid"), [(1, PENALTY), (CREDIT, 0)])
def test_a_penalty_reduces_the_deficit_only_if_it_is_paid(moved_away: int, paid: int) -> None:
    plain = sealing_region()
    sections = {**plain.sections, "recovery": {"threshold": 0}}
    chain = IntervalChain(modules=(*plain.modules, RECOVERY), name="A", sections=sections)
    assert offer(chain, "alice", FIRST, unit=UNIT) == seal(chain, "bob", opened(chain, "bob")) == ""
    transfer = pb.Transfer(to="alice", asset="EUR", amount=moved_away).SerializeToString()
    assert chain.block(("transfer", transfer), signer="bob") == [""]
    assert state(chain, Topic(FIRST, Step.GATE), b"") == ""
    for _ in range(OPENING_S):
        chain.block()
    schedule = Schedule(0, (Scheduled("unit", 8 * MILLION, PRICE),))
    assert state(chain, Topic(FIRST, Step.SCHEDULE, 0, 1), schedule.encode()) == ""
    assert state(chain, Topic(FIRST, Step.METERED, 0, 1), Bill(1, (Metered("unit", 8 * MILLION),)).encode()) == ""
    assert recovered(chain) == 8 * MWH_EUR - paid
    assert balance(chain.state.view, NEUTRAL.decode(), "EUR") == 0
