"""Tests of recovery: owners of metered resources share a large deficit of the neutral account; surpluses stay there."""

from __future__ import annotations

from random import Random

import pytest

from coordinator.escrow.chain.handlers import ESCROW_REGION
from coordinator.escrow.protocol.types import NEUTRAL
from coordinator.interval.chain.region import INTERVAL_REGION, OFFERS, Paid, RegionIntervals, gross_demand, recovery
from coordinator.interval.chain.region.recovery import RECOVERED_EVENT, RECOVERY
from coordinator.interval.statements.schedules import (
    Bill,
    Curve,
    Metered,
    Offers,
    Schedule,
    Scheduled,
    ScheduledLosses,
)
from coordinator.interval.statements.topics import Interval, Step, Topic
from coordinator.ledger.machine.accounts import balance
from coordinator.ledger.machine.handlers import CORE
from coordinator.ledger.machine.invariants import check_books
from gridaccord.cli.accounts.bills import _rows
from gridaccord.results.region_history import RegionHistory
from gridaccord.verification.money import MoneyChecks
from protos.gridaccord.v1 import ledger_pb2 as pb
from tests.coordinator.interval.interval_chain import CREDIT, IntervalChain
from tests.coordinator.interval.test_interval_region import FIRST, PRICE, SECOND, UNIT, offer, region, state
from tests.coordinator.interval.test_sealing import OPENING_S, PENALTY, opened, seal, sealing_region
from tests.coordinator.ledger.support import MILLION

MWH_EUR = 40 * MILLION
"""The price of a MWh in micro-units."""


def billed(
    transfer: int,
    load_mwh: int,
    unit_mwh: int,
    threshold: int = MILLION,
    next_transfer: int | None = None,
    version: int = 3,
) -> IntervalChain:
    """Return a region with a bill for a load and a unit, which were both scheduled with 8 MW.

    The region receives `transfer` for the schedule. With `next_transfer` the next interval gets its schedule before
    this one gets its bill.
    """
    plain = region()
    sections = {**plain.sections, "recovery": {"threshold": threshold}}
    modules = (CORE, ESCROW_REGION, INTERVAL_REGION, RECOVERY)
    chain = IntervalChain(modules=modules, name="A", sections=sections, version=version)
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


@pytest.mark.parametrize("version", [2, 3])
@pytest.mark.parametrize("transfer", [0, -5 * MILLION, 5 * MILLION])
def test_owners_share_a_deficit_in_proportion_to_metered_energy(transfer: int, version: int) -> None:
    chain = billed(transfer, load_mwh=-7, unit_mwh=8, version=version)
    view, deficit = chain.state.view, MWH_EUR - transfer
    assert recovered(chain) == deficit
    share = round(deficit * 7 / 15) if version == 2 else deficit - deficit * 8 // 15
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


def test_under_version_2_only_the_first_version_of_a_bill_recovers_a_deficit() -> None:
    chain = billed(0, load_mwh=-8, unit_mwh=8, version=2)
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


class Town:
    """Alice's unit supplies the loads of Bob and Carol. `bill` takes their energy in MWh, withdrawal positive."""

    def __init__(self, hours: int, threshold: int = MILLION, surplus: int = 0, **chain: int) -> None:
        owners = {"early": "bob", "late": "carol", "unit": "alice"}
        resources = [{"name": name, "bus": "1", "owner": owner, "kind": "load"} for name, owner in owners.items()]
        sections = {**region(resources=resources).sections, "recovery": {"threshold": threshold}}
        self.chain = IntervalChain(
            modules=(CORE, ESCROW_REGION, INTERVAL_REGION, RECOVERY), name="A", sections=sections, **chain
        )
        self.hours = [Interval(3600 * (1 + hour), 3600) for hour in range(hours)]
        for interval in self.hours:
            assert state(self.chain, Topic(interval, Step.GATE), b"") == ""
            unoffered = tuple(Scheduled(name, 0, PRICE) for name in owners)
            schedule = Schedule(0, (), unoffered, losses=ScheduledLosses(surplus, *[()] * 6) if surplus else None)
            assert state(self.chain, Topic(interval, Step.SCHEDULE, 0, 1), schedule.encode()) == ""

    def bill(self, hour: int, early: int, late: int, unit: int) -> None:
        view, interval = self.chain.state.view, self.hours[hour]
        version = RegionIntervals.of(view).position(interval, "unit").version + 1
        rows = Metered("early", -early * MILLION), Metered("late", -late * MILLION), Metered("unit", unit * MILLION)
        assert state(self.chain, Topic(interval, Step.METERED, 0, version), Bill(1, rows).encode()) == ""
        check_books(self.chain.state.tree)
        for owner, amount in self.balances().items():
            listed = sum(row.paid or 0 for row in _rows(self.chain.state.view, "A", owner, 99))
            assert round(listed * MILLION) == amount or owner == "neutral", "every payment is a line of `bills`"

    def balances(self) -> dict[str, int]:
        view = self.chain.state.view
        found = {name: balance(view, name, "EUR") for name in ("alice", "bob", "carol", "neutral")}
        owed = {name: RegionIntervals.of(view).owed(name) for name in found}
        return {name: found[name] + (-sum(owed.values()) if name == "neutral" else owed[name]) for name in found}


@pytest.mark.parametrize(("lost", "surplus"), [(0, 0), (1, 0), (0, 900)])
def test_a_late_file_ends_like_a_punctual_one(lost: int, surplus: int) -> None:
    punctual, late = Town(1, 0, surplus), Town(1, 0, surplus)
    punctual.bill(0, 2, 2, 4 + lost)
    late.bill(0, 2, 0, 4 + lost)
    assert late.balances()["bob"] < punctual.balances()["bob"]
    late.bill(0, 2, 2, 4 + lost)
    assert late.balances() == punctual.balances()


def test_a_deficit_that_a_late_file_reveals_is_covered_by_its_own_interval() -> None:
    punctual, late = Town(1), Town(1)
    punctual.bill(0, 2, 1, 4)
    late.bill(0, 2, 2, 4)
    late.bill(0, 2, 1, 4)
    assert late.balances() == punctual.balances()


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(6))
def test_after_late_files_in_any_order_each_has_paid_for_its_own_energy(seed: int) -> None:
    draw, hours = Random(seed), 5
    town = Town(hours, threshold=draw.choice((0, 3 * MWH_EUR)))
    true = [(early, late, early + late) for early, late in (draw.sample(range(1, 5), 2) for _ in range(hours))]
    billed, unbilled = {}, list(range(hours))
    while unbilled or any(tuple(billed[hour]) != true[hour] for hour in billed):
        if (unbilled and draw.random() < 0.6) or not billed:
            hour = unbilled.pop(0)
            billed[hour] = [draw.choice((energy, 0, 3)) for energy in true[hour]]
        else:
            hour, place = draw.choice([*billed]), draw.randrange(3)
            billed[hour][place] = true[hour][place]
        town.bill(hour, *billed[hour])
    early, late, unit = (sum(energies) * MWH_EUR for energies in zip(*true, strict=True))
    assert town.balances() == {"alice": unit, "bob": -early, "carol": -late, "neutral": 0}


@pytest.mark.parametrize(("version", "alice_mwh", "bob_mwh", "neutral_mwh"), [(5, 8, -4, 3), (6, 10, -3, 0)])
def test_energy_that_turns_up_in_a_later_bill_repays_the_newest_deficit(version, alice_mwh, bob_mwh, neutral_mwh):
    town = Town(4, version=version)
    town.bill(0, 0, 3, 6)  # 3 MWh are lost. Alice covers 2, and Carol 1.
    town.bill(1, 3, 0, 6)  # Carol's meter hides 3 MWh. Alice covers 2, and Bob 1.
    town.bill(2, 0, 3, 0)
    assert town.balances()["neutral"] == 3 * MWH_EUR, "another region may still claim this"
    town.bill(3, 0, 0, 0)
    expected_mwh = {"alice": alice_mwh, "bob": bob_mwh, "carol": -7, "neutral": neutral_mwh}
    assert town.balances() == {name: energy * MWH_EUR for name, energy in expected_mwh.items()}


def test_a_large_correction_is_returned_over_several_bills(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(recovery, "_INTERVALS_AT_ONCE", 1)
    town = Town(4)
    town.bill(0, 0, 0, 0)
    town.bill(1, 1, 0, 2)
    town.bill(2, 1, 0, 2)
    town.bill(0, 0, 3, 0)
    assert town.balances()["neutral"] == 2 * MWH_EUR
    town.bill(3, 1, 0, 1)
    assert town.balances() == {"alice": 5 * MWH_EUR, "bob": -3 * MWH_EUR, "carol": -3 * MWH_EUR, "neutral": MWH_EUR}


@pytest.mark.parametrize("fault", ["", "stale shares", "missing line"])
def test_the_verification_follows_the_shares(monkeypatch: pytest.MonkeyPatch, fault: str) -> None:
    if fault == "stale shares":
        monkeypatch.setattr(gross_demand, "follow_withdrawals", lambda *arguments: None)
    town = Town(1, 0, surplus=900)
    town.bill(0, 2, 0, 5)
    town.bill(0, 2, 2, 5)
    (hour,), view, checks = town.hours, town.chain.state.view, MoneyChecks(None)
    deficits = {hour: MWH_EUR + 900 + (fault == "missing line")}
    moved = {"deficits_micro": deficits, "loss_refunds_micro": {hour: 900}, "schedules": {hour: None}}
    checks._shares(RegionHistory("A", view, RegionIntervals.of(view).parameters, {}, **moved))
    assert bool(checks.paid.failures) == bool(fault)
